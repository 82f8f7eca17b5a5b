//! Waiting until started processes are ready.

use std::path::Path;
use std::time::{Duration, Instant};

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use service_kit::tls::plain_client;
use storage_node::standing::MEMBER_READY;

use crate::dev::args::Service;
use crate::dev::layout::Place;
use crate::dev::security;

/// Pause between two polls.
pub(super) const POLL: Duration = Duration::from_millis(25);

/// Time for one poll.
const LOOK: Duration = Duration::from_secs(1);

/// What is required of a router. Its `/readyz` is too little: that passes before the first
/// heartbeats, while the router still refuses Redis connections.
#[derive(Debug, Clone, Copy)]
pub(super) enum RouterCheck {
    /// It can serve. A router learns of the founding a moment later than its membership agent.
    Serving,
    /// It has had its first heartbeats. Other hosts may have been stopped on purpose.
    Started,
}

/// Waits until every place passes its readiness check, over TLS if there is a `ca_file`.
/// A storage node need not be a complete member: that may take a command, which needs the cluster.
///
/// # Errors
/// The process that is not ready, and the reason, when `timeout` is over.
pub(super) async fn wait_until_ready(
    places: &[Place],
    check: RouterCheck,
    ca_file: Option<&Path>,
    timeout: Duration,
) -> Result<(), String> {
    let http = http(None, ca_file, LOOK)?;
    let scheme = security::scheme(ca_file);
    let deadline = Instant::now() + timeout;
    for place in places {
        loop {
            let Err(reason) = look(&http, scheme, place, check).await else { break };
            if Instant::now() >= deadline {
                return Err(format!("{} of host {}: {reason}", place.service.name(), place.host));
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

/// A client for processes of this machine. It presents `api_key` and trusts `ca_file`.
pub(super) fn http(
    api_key: Option<&str>,
    ca_file: Option<&Path>,
    timeout: Duration,
) -> Result<reqwest::Client, String> {
    let mut headers = HeaderMap::new();
    // A valid key is plain text. Any other key is not sent, and the request is refused.
    if let Some(Ok(value)) = api_key.map(|key| HeaderValue::try_from(format!("Bearer {key}"))) {
        headers.insert(AUTHORIZATION, value);
    }
    let builder = reqwest::Client::builder().tls_backend_preconfigured(plain_client(ca_file)?);
    let built = builder.no_proxy().timeout(timeout).default_headers(headers).build();
    built.map_err(|error| error.to_string())
}

async fn look(
    http: &reqwest::Client,
    scheme: &str,
    place: &Place,
    check: RouterCheck,
) -> Result<(), String> {
    let path = match (place.service, check) {
        (Service::Router, RouterCheck::Serving) => "servingz",
        (Service::Router, RouterCheck::Started) => "servingz/or-last-resort",
        _ => "readyz",
    };
    let url = format!("{scheme}://{}/{path}", place.metrics);
    let response = http.get(url).send().await.map_err(|error| {
        if error.is_connect() { "not listening yet".to_owned() } else { error.to_string() }
    })?;
    if response.status().is_success() {
        return Ok(());
    }
    let text = response.text().await.unwrap_or_default();
    let problem: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let is_membership = |pending: &str| pending.starts_with(MEMBER_READY);
    if problem["detail"].as_str().is_some_and(|detail| detail.split("; ").all(is_membership)) {
        return Ok(());
    }
    Err(text.split_whitespace().collect::<Vec<_>>().join(" "))
}
