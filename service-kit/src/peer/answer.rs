//! Reads peer responses, and classifies their failures.

use bytes::{Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};

use super::call::{PeerError, PeerResponse};
use crate::http::error::{ErrorCode, Problem};
use crate::http::problem::PROBLEM_JSON;
use crate::pipe::BodySink;

/// Reads a whole response of at most `limit` bytes. The body of a success goes to `sink`, if there
/// is one.
pub(super) async fn read(
    response: Response<Incoming>,
    limit: usize,
    sink: Option<&dyn BodySink>,
) -> Result<PeerResponse, PeerError> {
    let (parts, mut body) = response.into_parts();
    if is_no_answer(parts.status) {
        return Err(no_answer(parts.status));
    }
    if let Some(sink) = sink.filter(|_| parts.status.is_success()) {
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| PeerError::Unknown(chain(&error)))?;
            frame.into_data().into_iter().for_each(|part| sink.receive(part));
        }
        return Ok(PeerResponse::new(parts.status, parts.headers, Bytes::new()));
    }
    let announced = body.size_hint().lower();
    if announced > limit as u64 {
        return Err(PeerError::TooLarge { limit });
    }
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| PeerError::Unknown(chain(&error)))?;
        let Ok(data) = frame.into_data() else { continue };
        let received = first.len() + rest.len();
        if received + data.len() > limit {
            return Err(PeerError::TooLarge { limit });
        }
        if received == 0 {
            first = data;
            continue;
        }
        if rest.is_empty() {
            let expected = usize::try_from(announced).unwrap_or(0);
            rest.reserve(expected.max(first.len() + data.len()));
            rest.extend_from_slice(&first);
            first = Bytes::new();
        }
        rest.extend_from_slice(&data);
    }
    let body = if rest.is_empty() { first } else { rest.freeze() };
    Ok(PeerResponse::new(parts.status, parts.headers, body))
}

/// True for a redirect, and for anything that comes before a response.
pub(super) fn is_no_answer(status: StatusCode) -> bool {
    matches!(status.as_u16(), 301 | 302 | 303 | 305 | 306 | 307 | 308) || status.is_informational()
}

pub(super) fn no_answer(status: StatusCode) -> PeerError {
    PeerError::BadResponse(format!("status {}", status.as_u16()))
}

/// The response, unless it is a refusal without a problem document. That comes from a proxy, as in
/// a service mesh, and is no sign of life. The proxy may have passed the request on.
///
/// # Errors
/// [`PeerError::Unknown`], as if the connection had broken.
pub(super) fn of_peer(answer: PeerResponse) -> Result<PeerResponse, PeerError> {
    let status = answer.status.as_u16();
    // The response to HEAD has only the type of its document.
    let is_bare_problem =
        answer.body.is_empty() && answer.headers.get(CONTENT_TYPE) == Some(&PROBLEM_JSON);
    if status < 400 || is_bare_problem || Problem::is_document(&answer.body) {
        return Ok(answer);
    }
    Err(PeerError::Unknown(format!("status {status} is not from Atoll, perhaps from a proxy")))
}

/// True if a node refused the message because it is for another node.
pub(super) fn is_elsewhere(answer: &PeerResponse) -> bool {
    answer.status == ErrorCode::WrongNode.status()
        && Problem::from_response(answer.status, &answer.headers, &answer.body).code()
            == ErrorCode::WrongNode
}

/// True if the peer or the kernel closed the connection before the first byte of a response.
pub(super) fn is_closed(error: &hyper::Error) -> bool {
    if error.is_closed() || error.is_canceled() || error.is_incomplete_message() {
        return true;
    }
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if let Some(io) = cause.downcast_ref::<std::io::Error>() {
            use std::io::ErrorKind::{
                BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof,
            };
            return matches!(
                io.kind(),
                BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof
            );
        }
        source = cause.source();
    }
    false
}

/// An error with its causes, on one line.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}
