//! Calls to the membership agent of this host. The agent owns everything about membership and
//! buckets. The router only checks the requests of clients, and passes on the agent's responses.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::wire::headers::WARNING;
use http::header::{CONTENT_TYPE, ETAG, HeaderName, IF_MATCH, LOCATION};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::request_id::{RequestId, X_REQUEST_ID};
use service_kit::peer::{PeerRequest, PeerResponse};

use crate::limits::AGENT_TIMEOUT;
use crate::refused::Refused;
use crate::state::Router;

/// Headers of the agent's responses that are for clients.
const KEPT: [HeaderName; 4] = [CONTENT_TYPE, ETAG, LOCATION, HeaderName::from_static(WARNING)];

/// One request to the agent.
#[derive(Debug)]
pub struct AgentRequest<'a> {
    pub method: Method,
    /// The path, the same as the client's.
    pub path: &'a str,
    /// The checked body; empty for none.
    pub body: Bytes,
    /// The client's `If-Match`.
    pub if_match: Option<HeaderValue>,
    /// The id of the client's request.
    pub id: Option<&'a RequestId>,
}

impl Router {
    /// Asks the agent and passes on its response.
    ///
    /// # Errors
    /// The agent's refusal; 503 if it does not respond.
    pub async fn ask_agent(&self, ask: AgentRequest<'_>) -> Result<Response, Refused> {
        let response = self.call_agent(ask).await?;
        let mut answer = Response::new(Body::from(response.body));
        *answer.status_mut() = response.status;
        for name in KEPT {
            for value in response.headers.get_all(&name) {
                answer.headers_mut().append(&name, value.clone());
            }
        }
        Ok(answer)
    }

    /// Asks the agent.
    pub async fn call_agent(&self, ask: AgentRequest<'_>) -> Result<PeerResponse, Refused> {
        let mut headers = HeaderMap::new();
        if !ask.body.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        if let Some(plan) = ask.if_match {
            headers.insert(IF_MATCH, plan);
        }
        if let Some(id) = ask.id {
            headers.insert(X_REQUEST_ID, id.to_header());
        }
        let reads = ask.method == Method::GET;
        let request = PeerRequest {
            address: &self.config.membership,
            receiver: None,
            method: ask.method,
            path: ask.path,
            headers,
            body: ask.body,
            timeout: AGENT_TIMEOUT,
            idempotent: reads,
            // The client can ask another host, if it learns of a frozen agent within its timeout.
            fails_over: true,
        };
        let response = self.peers.call(request).await.map_err(|error| {
            tracing::warn!(%error, "the membership agent of this host did not respond");
            let outcome = if reads { Outcome::NotApplied } else { error.outcome() };
            let detail = "the membership agent of this host does not respond";
            Problem::new(ErrorCode::NotReady, detail).outcome(outcome)
        })?;
        if !response.status.is_success() && response.status != StatusCode::NOT_MODIFIED {
            let problem =
                Problem::from_response(response.status, &response.headers, &response.body);
            return Err(Refused { problem, headers: response.headers, by_peer: true });
        }
        Ok(response)
    }
}
