//! hyper answers a head that it cannot parse with an empty body; here that becomes a problem like
//! any other. The reason comes from hyper's status.

use http::header::RETRY_AFTER;

use super::error::{ErrorCode, Problem};
use super::request_id::RequestId;

/// True for the response that hyper itself writes to a head it cannot parse.
pub(super) fn is_bare_refusal(bytes: &[u8]) -> bool {
    bytes.starts_with(b"HTTP/1.1 4")
        && !bytes.windows(12).any(|window| window == b"x-request-id")
        && bytes.windows(17).any(|window| window == b"content-length: 0")
}

/// Builds the problem that replaces hyper's empty response, as the bytes of a whole response.
pub(super) fn full_refusal(bare: &[u8]) -> Vec<u8> {
    let (code, detail) = match bare.get(9..12) {
        Some(b"414" | b"431") => {
            (ErrorCode::HeaderTooLarge, "the request line and the headers are too large")
        }
        _ => (ErrorCode::BadRequest, "this is not a well-formed HTTP/1.1 request head"),
    };
    closing_response(Problem::new(code, detail))
}

/// The bytes of a whole response with `problem`, after which the connection is closed.
pub(super) fn closing_response(problem: Problem) -> Vec<u8> {
    let id = RequestId::mint();
    let problem = problem.request_id(id.as_str());
    let seconds = problem.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
    let retry_after = seconds.map(|s| format!("retry-after: {s}\r\n")).unwrap_or_default();
    let (status, json) = (problem.status(), problem.to_json());
    let head = format!(
        "HTTP/1.1 {} {}\r\ncontent-type: application/problem+json\r\ncontent-length: {}\r\n\
         {retry_after}connection: close\r\nx-request-id: {id}\r\n\r\n",
        status.as_u16(),
        status.canonical_reason().unwrap_or("Error"),
        json.len(),
    );
    [head.into_bytes(), json].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_answers_of_hyper_are_replaced() {
        let bare = b"HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-length: 0\r\n\r\n";
        assert!(is_bare_refusal(bare));
        assert!(full_refusal(bare).starts_with(b"HTTP/1.1 431 "));
        assert!(!is_bare_refusal(
            b"HTTP/1.1 404 Not Found\r\nx-request-id: a\r\ncontent-length: 0\r\n\r\n"
        ));
        assert!(!is_bare_refusal(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"));
    }
}
