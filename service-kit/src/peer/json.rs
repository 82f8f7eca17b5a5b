//! Calls with JSON in both directions, for rare messages between the processes of a host.

use std::time::Duration;

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{PeerClient, PeerRequest};
use crate::http::error::{ErrorCode, Problem};

impl PeerClient {
    /// Makes a call that may be repeated. A `GET` has no body, and an empty response reads as `null`.
    ///
    /// # Errors
    /// The refusal; `not_ready` without a response. No error quotes a body, which may be secret.
    pub async fn json<T: DeserializeOwned>(
        &self,
        address: &str,
        (method, path): (Method, &str),
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, Problem> {
        let invalid = |_| Problem::new(ErrorCode::Internal, format!("{path}: unexpected JSON"));
        let body = if method == Method::GET { Ok(Vec::new()) } else { serde_json::to_vec(body) };
        let request = PeerRequest::idempotent(method, address, path, timeout)
            .json(body.map_err(invalid)?.into());
        let down = |error| Problem::new(ErrorCode::NotReady, format!("{address}: {error}"));
        let body = self.call(request).await.map_err(down)?.into_success()?.body;
        serde_json::from_slice(if body.is_empty() { b"null" } else { &body }).map_err(invalid)
    }
}
