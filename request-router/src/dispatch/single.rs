//! One operation as a request of its own. Hosts of earlier releases take only these, and a watch is
//! always one.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::versions::messages::coordinate::{
    COORDINATE_GET_PATH, COORDINATE_PUT_PATH, GetAnswer, VersionsView,
};
use dynamo_core::versions::messages::operations::{OperationLine, OperationMessage};
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, FrameError, Parts, decode_frame, encode_frame};
use dynamo_core::wire::headers::{REPEATED, RING_VERSION, SENT};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use service_kit::http::request_id::X_REQUEST_ID;
use service_kit::peer::{NotSentReason, PeerClient, PeerError, PeerRequest};
use service_kit::telemetry::trace::TRACEPARENT;

use super::{Answer, Reply};
use crate::operations::not_upgraded;
use crate::ring_view::RingView;

/// Sends one attempt to the node at `address`.
pub(super) async fn send(
    peers: &PeerClient,
    address: &str,
    ring: &RingView,
    line: &OperationLine<'_>,
    value: &Bytes,
    timeout: Duration,
) -> Reply {
    let (path, body) = match &*line.op {
        OperationMessage::Get(get) => (COORDINATE_GET_PATH, encode_frame(get, [value])),
        OperationMessage::Put(put) => (COORDINATE_PUT_PATH, encode_frame(put, [value])),
        OperationMessage::Edit(_) => {
            let refusal = not_upgraded("a replica of the key").into();
            return Reply::Refused { refusal, is_resent: false };
        }
    };
    let body = match body {
        Ok(body) => body,
        Err(error) => return Reply::Failed(unsendable(&error)),
    };
    let mut request = request(address, path, ring, body, timeout);
    for (name, text) in [(X_REQUEST_ID, &line.id), (TRACEPARENT, &line.traceparent)] {
        request.headers.extend(text.as_deref().and_then(|text| Some((name, text.parse().ok()?))));
    }
    if line.repeated {
        request.headers.insert(REPEATED, HeaderValue::from_static("true"));
    }
    if let Some(sent) = line.sent {
        request.headers.insert(SENT, sent.0.into());
    }
    match peers.call(request).await {
        Ok(response) if response.status.is_success() => read(response.body)
            .map_or_else(|error| Reply::Failed(unreadable(&error)), Reply::Answered),
        Ok(response) => Reply::refused(response),
        Err(error) => Reply::Failed(error),
    }
}

/// A request to a coordinator, with a frame as its body.
pub(super) fn request<'a>(
    address: &'a str,
    path: &'a str,
    ring: &RingView,
    body: Bytes,
    timeout: Duration,
) -> PeerRequest<'a> {
    // With room for the headers of the caller, and of the peer client.
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(CONTENT_TYPE, const { HeaderValue::from_static(FRAME_CONTENT_TYPE) });
    headers.insert(const { http::HeaderName::from_static(RING_VERSION) }, ring.version.clone());
    // Any node with a replica may coordinate. Reads have no effect, and writes carry a put id.
    let (receiver, idempotent) = (None, true);
    PeerRequest {
        address,
        receiver,
        method: Method::POST,
        path,
        headers,
        body,
        timeout,
        idempotent,
    }
}

/// The response to a write has the fields of that to a get, as far as the router needs them.
fn read(frame: Bytes) -> Result<Answer, FrameError> {
    let (GetAnswer { versions, evidence, replicas }, parts) = decode_frame(frame)?;
    Ok(Answer { values: values(&versions, parts)?, versions, evidence, replicas })
}

/// The values of `versions` in the body of a frame.
pub(super) fn values(versions: &VersionsView, mut parts: Parts) -> Result<Vec<Bytes>, FrameError> {
    let carried = versions.siblings.iter().filter(|_| versions.values);
    let values = carried.map(|sibling| parts.take(sibling.len)).collect::<Result<_, _>>()?;
    parts.finish()?;
    Ok(values)
}

/// The error of a message that cannot be encoded.
pub(super) fn unsendable(error: &FrameError) -> PeerError {
    PeerError::NotSent(NotSentReason::Invalid(error.to_string()))
}

/// The error of a response that cannot be decoded.
pub(super) fn unreadable(error: &FrameError) -> PeerError {
    PeerError::BadResponse(error.to_string())
}
