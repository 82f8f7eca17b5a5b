//! The readiness of single processes, for health checks of containers: `atoll health --process` and
//! `atoll health --local`.

use std::error::Error;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use reqwest::{Client, ClientBuilder};
use serde::Serialize;
use serde_json::json;
use service_kit::tls::plain_client;

use crate::exit;
use crate::output::{Done, Failure, Output};

/// Default addresses of the metrics listeners of a host: router, storage node, membership agent and
/// worker.
const LOCAL: [&str; 4] = ["127.0.0.1:7701", "127.0.0.1:7711", "127.0.0.1:7721", "127.0.0.1:7731"];

/// Maximum length of the part of a refusal that is shown.
const SHOWN_CHARS: usize = 200;

/// TLS settings for the metrics listeners of processes. Each has the same environment variable as
/// in the services, so that a check beside them uses their settings.
#[derive(Debug, Args)]
pub struct MetricsTls {
    /// With --process or --local: metrics listeners use TLS (`tls.metrics` of the services).
    #[arg(
        long,
        env = "ATOLL_TLS__METRICS",
        num_args = 0..=1,
        default_value_t = false,
        default_missing_value = "true",
        action = clap::ArgAction::Set
    )]
    pub metrics_tls: bool,
    /// Server name expected in their certificates.
    #[arg(long, value_name = "NAME", env = "ATOLL_TLS__CLUSTER_NAME", default_value = "atoll")]
    pub cluster_name: String,
}

/// Settings for checking processes.
#[derive(Debug)]
pub(crate) struct Looks {
    /// Time for one check.
    pub(crate) timeout: Duration,
    /// The name in the certificates, if TLS is used.
    pub(crate) tls_name: Option<String>,
    /// The CA that issued the certificates.
    pub(crate) ca_file: Option<PathBuf>,
}

/// The result of checking one process.
enum Look {
    Ready,
    NotReady(String),
    /// No process listens there.
    Nobody,
}

/// Checks that all of these are ready: exit 0, else 75.
pub(crate) async fn processes(addresses: &[String], looks: &Looks, output: Output) -> Done {
    for address in addresses {
        match looks.at(address).await? {
            Look::Ready => {}
            Look::NotReady(why) => return Err(not_ready(address, &why)),
            Look::Nobody => return Err(not_ready(address, "no process listens there")),
        }
    }
    tell(addresses, "ready", output)
}

/// Checks the processes on this host. Exit 0 if at least one process is there and all that are
/// there are ready, else 75.
pub(crate) async fn local(looks: &Looks, output: Output) -> Done {
    let mut ready = Vec::new();
    for address in LOCAL {
        match looks.at(address).await? {
            Look::Ready => ready.push(address),
            Look::Nobody => {}
            Look::NotReady(why) => return Err(not_ready(address, &why)),
        }
    }
    if ready.is_empty() {
        return Err(Failure::new(exit::UNAVAILABLE, "no Atoll process is listening here"));
    }
    tell(&ready, &format!("{} processes are ready", ready.len()), output)
}

/// Prints the result. JSON output lists the addresses of the ready processes.
fn tell(ready: &[impl Serialize], note: &str, output: Output) -> Done {
    if output.is_json() {
        output.document(&json!({ "ready": ready }))?;
    } else {
        output.note(note);
    }
    Ok(exit::OK)
}

impl Looks {
    async fn at(&self, address: &str) -> Result<Look, Failure> {
        let mut client = self.client()?;
        let mut url = format!("http://{address}/readyz");
        if let Some(name) = &self.tls_name {
            // A certificate names the cluster, not the address of the process.
            let met = match tokio::net::lookup_host(address).await.map(|mut found| found.next()) {
                Ok(Some(met)) => met,
                Ok(None) => return Ok(Look::NotReady("the hostname does not resolve".to_owned())),
                Err(error) => return Ok(Look::NotReady(error.to_string())),
            };
            client = client.resolve(name, met);
            url = format!("https://{name}:{}/readyz", met.port());
        }
        let client = client.build().map_err(|error| failed(&error))?;
        Ok(look(&client, &url).await)
    }

    fn client(&self) -> Result<ClientBuilder, Failure> {
        let tls = plain_client(self.ca_file.as_deref()).map_err(|error| failed(&error))?;
        let builder = Client::builder().tls_backend_preconfigured(tls);
        Ok(builder.no_proxy().timeout(self.timeout))
    }
}

async fn look(client: &Client, url: &str) -> Look {
    let response = match client.get(url).send().await {
        Ok(response) => response,
        Err(error) if error.is_timeout() => return Look::NotReady("request timed out".to_owned()),
        Err(error) if is_refusal(&error) => return Look::Nobody,
        Err(error) => return Look::NotReady(cause(&error).to_string()),
    };
    if response.status().is_success() {
        return Look::Ready;
    }
    let status = response.status();
    let text = response.text().await.unwrap_or_default();
    let words: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    Look::NotReady(format!("{status}: {}", words.chars().take(SHOWN_CHARS).collect::<String>()))
}

/// The innermost of the errors.
fn cause(error: &reqwest::Error) -> &(dyn Error + 'static) {
    let mut inner: &(dyn Error + 'static) = error;
    while let Some(source) = inner.source() {
        inner = source;
    }
    inner
}

/// True if no process listens at the address. A failed handshake means that one does.
fn is_refusal(error: &reqwest::Error) -> bool {
    cause(error)
        .downcast_ref::<std::io::Error>()
        .is_some_and(|io| io.kind() == ErrorKind::ConnectionRefused)
}

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(exit::FAILURE, error.to_string())
}

fn not_ready(address: &str, why: &str) -> Failure {
    Failure::new(exit::UNAVAILABLE, format!("{address} is not ready: {why}"))
}
