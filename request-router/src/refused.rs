//! The refusal of a client request, on its way to the client.

use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::PeerResponse;

/// A refusal by another process or by the router itself, with its headers.
#[derive(Debug)]
pub struct Refused {
    /// The refusal.
    pub problem: Problem,
    /// Its headers. Only some of them are passed on to clients.
    pub headers: HeaderMap,
    /// True if another process refused, and not the router itself.
    pub by_peer: bool,
}

impl Refused {
    /// The refusal in the response of another process.
    pub fn by_peer(response: PeerResponse) -> Self {
        let problem = Problem::from_response(response.status, &response.headers, &response.body);
        Self { problem, headers: response.headers, by_peer: true }
    }

    /// True if the store of a replica has failed, as it does for an unreadable record.
    pub fn has_failed_store(&self) -> bool {
        let failed = ErrorCode::StoreUnavailable.as_str();
        self.problem.known_replicas().iter().any(|replica| replica.result == failed)
    }
}

impl From<Problem> for Refused {
    fn from(problem: Problem) -> Self {
        Self { problem, headers: HeaderMap::new(), by_peer: false }
    }
}
