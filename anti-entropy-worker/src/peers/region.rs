//! Calls to the routers of another region, over HTTP with an API key of that cluster.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwapOption;
use bytes::{Bytes, BytesMut};
use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;
use dynamo_core::regions::messages::{CALLER_HEADER, Caller};
use dynamo_core::wire::headers::BACKGROUND;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use service_kit::config::Secret;
use service_kit::http::error::Problem;
use service_kit::tls::plain_client;

use super::call::{Ask, CallError};
use crate::config::RegionSettings;
use crate::limits::{REGION_CONNECT_TIMEOUT, REGION_GREET_TIMEOUT, REGION_SILENCE_MAX};

/// The routers of one region. Calls stay with a router until it fails.
#[derive(Debug)]
pub struct Routers {
    settings: RegionSettings,
    client: ArcSwapOption<reqwest::Client>,
    current: AtomicUsize,
}

impl Routers {
    /// `first` spreads the hosts of this cluster over the routers.
    pub fn new(settings: RegionSettings, first: usize) -> Self {
        Self { settings, client: ArcSwapOption::empty(), current: AtomicUsize::new(first) }
    }

    /// Sends `ask` to `path`. If a router does not answer, the others are tried once each. Only a
    /// greeting has no `caller`.
    pub async fn call(
        &self,
        path: &str,
        caller: Option<Caller>,
        ask: &Ask,
    ) -> Result<Bytes, CallError> {
        let (routers, mut tries) = (&self.settings.routers, 1);
        loop {
            let turn = self.current.load(Ordering::Relaxed);
            let url = format!("{}{path}", routers[turn % routers.len()].trim_end_matches('/'));
            let error = match self.once(&url, caller, ask).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_routers = match &error {
                CallError::Refused(problem) => problem.status().is_server_error(),
                _ => true,
            };
            if is_routers {
                let next = turn.wrapping_add(1);
                self.current
                    .compare_exchange(turn, next, Ordering::Relaxed, Ordering::Relaxed)
                    .ok();
            }
            if !is_routers || tries == routers.len() {
                return Err(error);
            }
            tries += 1;
        }
    }

    /// Makes the next call read the key and the CA again, as they may have been replaced.
    pub fn reload(&self) {
        self.client.store(None);
    }

    async fn once(&self, url: &str, caller: Option<Caller>, ask: &Ask) -> Result<Bytes, CallError> {
        let client = match self.client.load_full() {
            Some(client) => client,
            None => Arc::new(client(&self.settings).map_err(CallError::Region)?),
        };
        self.client.store(Some(Arc::clone(&client)));
        let mut request = client.post(url).header(CONTENT_TYPE, ask.content_type);
        request = match caller {
            Some(caller) => request.header(CALLER_HEADER, caller.to_string()),
            None => request.timeout(REGION_GREET_TIMEOUT),
        };
        if let Some(work) = ask.work {
            request = request.header(BACKGROUND, work.as_str());
        }
        let mut response = request.body(ask.body.clone()).send().await.map_err(failed)?;
        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > RECORD_MESSAGE_BYTES_MAX {
                return Err(CallError::TooLarge);
            }
            body.extend_from_slice(&chunk);
        }
        if response.status().is_success() {
            return Ok(body.freeze());
        }
        Err(CallError::Refused(Problem::from_response(
            response.status(),
            response.headers(),
            &body,
        )))
    }
}

/// A client with the key and the CA of these settings.
///
/// # Errors
/// One line that names the file.
pub fn client(settings: &RegionSettings) -> Result<reqwest::Client, String> {
    let key = Secret::resolve(&Secret::default(), settings.key_file.as_deref(), "key")
        .map_err(|invalid| invalid.to_string())?;
    let mut headers = HeaderMap::new();
    if !key.is_empty() {
        let mut value = HeaderValue::from_bytes(&[b"Bearer ", key.expose().trim_ascii()].concat())
            .map_err(|_| "key_file has no API key".to_owned())?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    reqwest::Client::builder()
        .default_headers(headers)
        .tls_backend_preconfigured(plain_client(settings.ca_file.as_deref())?)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(REGION_CONNECT_TIMEOUT)
        .read_timeout(REGION_SILENCE_MAX)
        .build()
        .map_err(|error| error.to_string())
}

/// The error with its deepest cause, which names what an operator can mend.
#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn failed(error: reqwest::Error) -> CallError {
    let deepest =
        std::iter::successors(Some(&error as &dyn Error), |error| (*error).source()).last();
    let router = error.url().map(|url| url.origin().ascii_serialization()).unwrap_or_default();
    CallError::Region(format!("{router}: {}", deepest.unwrap_or(&error)))
}

#[cfg(test)]
mod tests {
    use axum::routing::post;
    use http::Method;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_greeting_passes_a_router_that_hangs() {
        let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let good = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let routers = [&hanging, &good].map(|at| format!("http://{}", at.local_addr().unwrap()));
        let app = axum::Router::new().route("/hello", post(async || "hello"));
        tokio::spawn(async move { axum::serve(good, app).await });

        let settings = RegionSettings { routers: routers.into(), ca_file: None, key_file: None };
        let (path, body) = (String::new(), Bytes::new());
        let ask = Ask { work: None, method: Method::POST, path, content_type: "text/plain", body };
        let routers = Routers::new(settings, 0);
        let greeting = tokio::time::timeout(REGION_SILENCE_MAX, routers.call("/hello", None, &ask));
        assert_eq!(greeting.await.unwrap().unwrap(), "hello");
    }
}
