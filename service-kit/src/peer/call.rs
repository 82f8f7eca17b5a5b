//! One call to a peer as values: the request, the response, and the outcome that an error implies.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use crate::http::error::{Outcome, Problem};

/// One call.
#[derive(Debug, Clone)]
pub struct PeerRequest<'a> {
    /// `host:port` of the peer.
    pub address: &'a str,
    /// The intended node, if no other may act on the message. If another node has the address now,
    /// it refuses the message, which counts as not sent.
    pub receiver: Option<NodeId>,
    pub method: Method,
    /// Path and query.
    pub path: &'a str,
    /// Headers besides those of the identity and the deadline.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
    /// Time for the whole call; the peer is told a little less.
    pub timeout: Duration,
    /// True if acting on it twice is the same as once. Only then is it sent again if a pooled
    /// connection turns out to be dead.
    pub idempotent: bool,
    /// True if the caller or its client turns elsewhere, but only after this call has ended. The call then
    /// waits for a new connection, with its handshake, no longer than the connect timeout.
    pub fails_over: bool,
}

impl<'a> PeerRequest<'a> {
    /// A request that is safe to send twice, without a body, for any node at `address`.
    pub fn idempotent(method: Method, address: &'a str, path: &'a str, timeout: Duration) -> Self {
        let (headers, body) = (HeaderMap::new(), Bytes::new());
        Self {
            address,
            receiver: None,
            method,
            path,
            headers,
            body,
            timeout,
            idempotent: true,
            fails_over: false,
        }
    }

    /// A `GET` for any node at `address`.
    pub fn get(address: &'a str, path: &'a str, timeout: Duration) -> Self {
        Self::idempotent(Method::GET, address, path, timeout)
    }

    /// Sets the only node that may act on the request.
    pub fn to(self, node: NodeId) -> Self {
        Self { receiver: Some(node), ..self }
    }

    /// Replaces the headers and the body.
    pub fn with(self, headers: HeaderMap, body: Bytes) -> Self {
        Self { headers, body, ..self }
    }

    /// Sets a JSON body, and its content type unless it is empty.
    pub fn json(mut self, body: Bytes) -> Self {
        if !body.is_empty() {
            self.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        Self { body, ..self }
    }
}

/// The response of a peer, with any status.
#[derive(Debug, Clone)]
pub struct PeerResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
    /// True if the request was sent twice. The first may have had an effect, whatever this says.
    pub is_resent: bool,
}

impl PeerResponse {
    pub fn new(status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        Self { status, headers, body, is_resent: false }
    }

    /// Returns the response if its status is 2xx, else the peer's refusal.
    pub fn into_success(self) -> Result<Self, Problem> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(Problem::from_response(self.status, &self.headers, &self.body))
    }
}

/// Reason for not sending a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotSentReason {
    /// The address, path or a header is invalid.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// The peer could not be resolved or refused the connection, or another node has its address.
    #[error("connect: {0}")]
    Connect(String),
    /// No connection was established within the time for one.
    #[error("connect timeout")]
    ConnectTimeout,
    /// The deadline passed first, for example while all connections were in use.
    #[error("the deadline passed before a connection was free")]
    Deadline,
}

/// Error of a call that got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// Nothing left this process: certainly not applied.
    #[error("not sent: {0}")]
    NotSent(NotSentReason),
    /// Sent at least in part, and the connection ended without a whole response, or a proxy
    /// responded.
    #[error("sent, no response: {0}")]
    Unknown(String),
    /// Sent, and the deadline passed before a whole response.
    #[error("sent, no response before the deadline")]
    Deadline,
    /// The response is larger than the cap.
    #[error("the response is larger than {limit} bytes")]
    TooLarge {
        /// The cap.
        limit: usize,
    },
    /// The response is not allowed between peers (a redirect).
    #[error("not a peer response: {0}")]
    BadResponse(String),
}

impl PeerError {
    /// The effect that the call may have had.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::NotSent(_) => Outcome::NotApplied,
            _ => Outcome::Unknown,
        }
    }

    /// The error's word in metrics and replica results.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotSent(_) => "not_sent",
            Self::Unknown(_) => "no_answer",
            Self::Deadline => "timeout",
            Self::TooLarge { .. } => "too_large",
            Self::BadResponse(_) => "bad_response",
        }
    }
}
