//! Requests to the Kubernetes API with the service account of a pod.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use http::HeaderMap;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::Value;

use crate::tls::plain_client;

/// The directory in which a pod has the `token` and `ca.crt` of its service account.
pub const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The longest `Retry-After` that is honoured, so that a wrong one cannot end the requests for good.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// A client of the API. Its errors are messages for operators.
#[derive(Debug)]
pub struct Kubernetes {
    /// The client, and the CA file that it was made from.
    client: Mutex<(Client, Vec<u8>)>,
    ca_file: PathBuf,
    timeout: Duration,
    server: String,
    /// Read for each request, because the kubelet rotates it.
    token_file: PathBuf,
    /// The end of the pause that the API has asked for.
    paused_until: Mutex<Option<Instant>>,
}

impl Kubernetes {
    /// A client of `server`, or of the API in the pod's environment.
    ///
    /// Fails if there is no server, or `account` has no CA.
    pub fn new(server: Option<&str>, account: &Path, timeout: Duration) -> Result<Self, String> {
        let server = match server {
            Some(url) => url.trim_end_matches('/').to_owned(),
            None => server_of_the_pod()?,
        };
        let ca_file = account.join("ca.crt");
        let ca = std::fs::read(&ca_file).unwrap_or_default();
        Ok(Self {
            client: Mutex::new((client(&ca_file, timeout)?, ca)),
            ca_file,
            timeout,
            server,
            token_file: account.join("token"),
            paused_until: Mutex::default(),
        })
    }

    /// A client with the present CA: the kubelet replaces that file too.
    fn client(&self) -> Client {
        let mut known = self.client.lock();
        if let Ok(ca) = std::fs::read(&self.ca_file)
            && ca != known.1
            && let Ok(client) = client(&self.ca_file, self.timeout)
        {
            *known = (client, ca);
        }
        known.0.clone()
    }

    /// True while the API has asked for no requests. They then fail without being sent.
    pub fn is_paused(&self) -> bool {
        self.paused_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// The object at `path`; `None` if it does not exist.
    ///
    /// Fails if the API is unreachable or refuses the request.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, String> {
        let url = format!("{}{path}", self.server);
        self.send(self.client().get(&url), &url).await
    }

    /// Creates the object at `path` or sets its `fields`, by server-side apply. Returns the object.
    ///
    /// Fails if the API is unreachable or refuses the request.
    pub async fn apply(&self, path: &str, manager: &str, fields: &Value) -> Result<Value, String> {
        let url = format!("{}{path}?force=true&fieldManager={manager}", self.server);
        let request =
            self.client().patch(&url).header(CONTENT_TYPE, "application/apply-patch+yaml");
        let object = self.send(request.body(fields.to_string()), &url).await?;
        object.ok_or_else(|| format!("{url}: {}", StatusCode::NOT_FOUND))
    }

    async fn send(&self, request: RequestBuilder, url: &str) -> Result<Option<Value>, String> {
        if self.is_paused() {
            return Err(format!("{url}: the API has asked to retry later"));
        }
        let token = std::fs::read_to_string(&self.token_file)
            .map_err(|error| format!("{}: {error}", self.token_file.display()))?;
        let response = request.bearer_auth(token.trim()).send().await;
        let response = response.map_err(|error| format!("{url}: {error:?}"))?;
        match response.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if !status.is_success() => {
                *self.paused_until.lock() =
                    retry_after(response.headers()).map(|it| Instant::now() + it);
                Err(format!("{url}: {status}"))
            }
            _ => response.json().await.map_err(|error| format!("{url}: {error}")),
        }
    }
}

fn client(ca_file: &Path, timeout: Duration) -> Result<Client, String> {
    let tls = plain_client(Some(ca_file))?;
    let builder = Client::builder().tls_backend_preconfigured(tls).no_proxy().timeout(timeout);
    builder.build().map_err(|error| error.to_string())
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds).min(RETRY_AFTER_MAX))
}

/// The address of the API, which Kubernetes sets in the environment of every pod.
fn server_of_the_pod() -> Result<String, String> {
    let variable = |name| {
        std::env::var(name).map_err(|_| format!("{name} is not set: run this in a Kubernetes pod"))
    };
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    Ok(format!("https://{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn no_request_is_sent_before_the_time_that_the_api_has_asked_for() {
        let requests = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&requests);
        let router = axum::Router::new().fallback(async move || {
            counted.fetch_add(1, Ordering::Relaxed);
            (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, "100")])
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, router).into_future());
        let token = tempfile::NamedTempFile::new().unwrap();
        let builder = Client::builder().tls_backend_preconfigured(plain_client(None).unwrap());
        let (client, token_file) = (builder.no_proxy().build().unwrap(), token.path().into());
        let (client, ca_file) = (Mutex::new((client, Vec::new())), PathBuf::new());
        let (timeout, paused_until) = (Duration::ZERO, Mutex::default());
        let api = Kubernetes { client, ca_file, timeout, server, token_file, paused_until };
        for _ in 0..3 {
            assert!(api.get("/lease").await.is_err() && api.is_paused());
        }
        assert_eq!(requests.load(Ordering::Relaxed), 1);
    }
}
