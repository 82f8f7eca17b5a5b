//! Refusals on the client port. A coordinator writes its refusals for the router, not for clients.
//! This module decides which parts a client may see. It hides the results of replicas unless the
//! router is set to show them. It hides errors between our own processes.

use dynamo_core::wire::headers::{CONTEXT, DELETED, RECONCILIATION, SIBLINGS};
use http::header::{ETAG, HeaderName};
use service_kit::http::error::{ErrorCode, Problem};

use crate::refused::Refused;

/// Headers of a refusal that are for the client. All other headers of a coordinator's response are
/// only for our own processes.
const KEPT: [HeaderName; 13] = [
    HeaderName::from_static(CONTEXT),
    HeaderName::from_static(SIBLINGS),
    HeaderName::from_static(DELETED),
    HeaderName::from_static(RECONCILIATION),
    HeaderName::from_static("x-atoll-acks"),
    HeaderName::from_static("x-atoll-primaries"),
    HeaderName::from_static("x-atoll-hinted"),
    HeaderName::from_static("x-atoll-coordinator"),
    HeaderName::from_static("x-atoll-durability"),
    HeaderName::from_static("server-timing"),
    HeaderName::from_static("x-content-type-options"),
    HeaderName::from_static("last-modified"),
    ETAG,
];

/// Codes with which one of our processes refuses another. A client neither causes nor can fix them.
const BETWEEN_PROCESSES: [ErrorCode; 9] = [
    ErrorCode::WrongCluster,
    ErrorCode::StaleIncarnation,
    ErrorCode::BadFrame,
    ErrorCode::BadHeader,
    ErrorCode::BadHost,
    ErrorCode::BadFraming,
    ErrorCode::Unauthorized,
    ErrorCode::Forbidden,
    ErrorCode::MethodNotAllowed,
];

/// The parts of a refusal that its caller may see, with the headers for clients.
pub fn for_caller(refused: Refused, expose_replicas: bool) -> Problem {
    let mut problem = if refused.by_peer { for_client(refused.problem) } else { refused.problem };
    if !expose_replicas {
        problem = problem.replicas(Vec::new());
    }
    for name in KEPT {
        if let Some(value) = refused.headers.get(&name) {
            problem = problem.header(name, value.clone());
        }
    }
    problem
}

/// Replaces errors between our own processes by an error for clients.
fn for_client(problem: Problem) -> Problem {
    let outcome = problem.known_outcome();
    if problem.code() == ErrorCode::NotOwner {
        let detail = "the ring is changing, and no replica of the key took the request";
        return Problem::new(ErrorCode::QuorumUnavailable, detail).outcome(outcome);
    }
    if problem.code() == ErrorCode::ProtocolVersion {
        let detail =
            "a host runs a release that this one does not support; see `atoll upgrade status`";
        return Problem::new(ErrorCode::NotReady, detail).outcome(outcome);
    }
    if BETWEEN_PROCESSES.contains(&problem.code()) || problem.code() == ErrorCode::Internal {
        let (code, detail) = (problem.code().as_str(), problem.detail());
        tracing::warn!(code, detail, "a process of this cluster refused the router or failed");
        let detail = "the cluster failed to handle the request; its logs have the request id";
        return Problem::new(ErrorCode::Internal, detail).outcome(outcome);
    }
    problem
}

#[cfg(test)]
mod tests {
    use axum::response::{IntoResponse, Response};
    use http::{HeaderMap, HeaderValue};
    use http_body_util::BodyExt;
    use service_kit::http::error::{Outcome, ReplicaResult};

    use super::*;

    async fn answer(refused: Refused, expose: bool) -> (Response<()>, String) {
        let (parts, body) = for_caller(refused, expose).into_response().into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        (Response::from_parts(parts, ()), String::from_utf8(body.to_vec()).unwrap())
    }

    fn of_peer(code: ErrorCode) -> Refused {
        let replicas = vec![ReplicaResult { node: "ab".repeat(16), result: "timeout".into() }];
        let mut headers = HeaderMap::new();
        headers.insert(CONTEXT, HeaderValue::from_static("ctx"));
        headers.insert("x-atoll-ring", HeaderValue::from_static("1-0"));
        headers.insert("connection", HeaderValue::from_static("keep-alive"));
        let problem = Problem::new(code, "10.0.0.7:7710 said so")
            .counts(2, 1)
            .outcome(Outcome::Unknown)
            .replicas(replicas);
        Refused { problem, headers, by_peer: true }
    }

    #[tokio::test]
    async fn replica_results_are_hidden_unless_exposed() {
        let (_, text) = answer(of_peer(ErrorCode::QuorumUnavailable), false).await;
        assert!(!text.contains("abab") && text.contains("\"required\":2"), "{text}");
        let (_, text) = answer(of_peer(ErrorCode::QuorumUnavailable), true).await;
        assert!(text.contains("abab"), "{text}");
    }

    #[tokio::test]
    async fn only_headers_for_clients_pass() {
        let (head, _) = answer(of_peer(ErrorCode::TooManySiblings), false).await;
        assert_eq!(head.headers().get(CONTEXT).unwrap(), "ctx");
        assert!(!head.headers().contains_key("x-atoll-ring"));
        assert!(!head.headers().contains_key("connection"));
    }

    #[tokio::test]
    async fn errors_between_processes_are_hidden() {
        for code in BETWEEN_PROCESSES.into_iter().chain([ErrorCode::Internal]) {
            let (head, text) = answer(of_peer(code), false).await;
            assert_eq!(head.status(), 500, "{text}");
            assert!(text.contains("\"internal\"") && !text.contains("10.0.0.7"), "{text}");
        }
        let (head, text) = answer(of_peer(ErrorCode::NotOwner), false).await;
        assert_eq!(head.status(), 503, "{text}");
        assert!(text.contains("\"outcome\":\"not_applied\""), "{text}");
    }
}
