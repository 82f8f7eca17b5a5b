//! Requests to the Kubernetes API with the service account of a pod.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::Value;

use crate::tls::plain_client;

/// The directory in which a pod has the `token` and `ca.crt` of its service account.
pub const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A client of the API. Its errors are messages for operators.
#[derive(Debug)]
pub struct Kubernetes {
    client: Client,
    server: String,
    /// Read for each request, because the kubelet rotates it.
    token_file: PathBuf,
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
        let tls = plain_client(Some(&account.join("ca.crt")))?;
        let builder = Client::builder().tls_backend_preconfigured(tls).no_proxy().timeout(timeout);
        let client = builder.build().map_err(|error| error.to_string())?;
        Ok(Self { client, server, token_file: account.join("token") })
    }

    /// The object at `path`; `None` if it does not exist.
    ///
    /// Fails if the API is unreachable or refuses the request.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, String> {
        let url = format!("{}{path}", self.server);
        self.send(self.client.get(&url), &url).await
    }

    /// Creates the object at `path` or sets its `fields`, by server-side apply. Returns the object.
    ///
    /// Fails if the API is unreachable or refuses the request.
    pub async fn apply(&self, path: &str, manager: &str, fields: &Value) -> Result<Value, String> {
        let url = format!("{}{path}?force=true&fieldManager={manager}", self.server);
        let request = self.client.patch(&url).header(CONTENT_TYPE, "application/apply-patch+yaml");
        let object = self.send(request.body(fields.to_string()), &url).await?;
        object.ok_or_else(|| format!("{url}: {}", StatusCode::NOT_FOUND))
    }

    async fn send(&self, request: RequestBuilder, url: &str) -> Result<Option<Value>, String> {
        let token = std::fs::read_to_string(&self.token_file)
            .map_err(|error| format!("{}: {error}", self.token_file.display()))?;
        let response = request.bearer_auth(token.trim()).send().await;
        let response = response.map_err(|error| format!("{url}: {error:?}"))?;
        match response.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if !status.is_success() => Err(format!("{url}: {status}")),
            _ => response.json().await.map_err(|error| format!("{url}: {error}")),
        }
    }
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
