//! One operation as a request of its own, from a client that knows the ring. Its scopes are checked
//! here.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Attempt as WriteAttempt;
use dynamo_core::versions::messages::coordinate::{ContentDto, GetMessage, PutMessage};
use dynamo_core::versions::messages::operations::OperationResult;
use dynamo_core::wire::frame::{
    FRAME_CONTENT_TYPE, FrameError, Parts as FrameParts, decode_frame, encode_frame,
};
use dynamo_core::wire::headers::{REPEATED, SENT, number};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use serde::Serialize;
use service_kit::auth::api_keys::source_of;
use service_kit::auth::scope::Scope;
use service_kit::bulk_deletes::Requester;
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::telemetry::trace::{trace_id, traceparent};

use super::caller::Caller;
use super::{Api, senders_ring};
use crate::coordinator::operation::{self, Attempt};

/// `POST /v1/coordinate/get`.
pub async fn get(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let held = api.bodies.read(&headers, body).await?;
    let (message, parts) = decode_frame::<GetMessage>(held.bytes().clone()).map_err(bad_frame)?;
    parts.finish().map_err(bad_frame)?;
    may_get(&caller, &message)?;
    api.node.check_coordinator(&headers)?;
    let attempt = attempt(&caller, &headers);
    let mut runner = api.node.runner(Arc::clone(&attempt.group));
    answer(&caller, runner.run(operation::get(&api.node, attempt, &message)).await)
}

/// `POST /v1/coordinate/put`.
pub async fn put(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let source = Some(source_of(&request));
    let (Parts { headers, .. }, body) = request.into_parts();
    let held = api.bodies.read(&headers, body).await?;
    let (message, parts) = decode_frame::<PutMessage>(held.bytes().clone()).map_err(bad_frame)?;
    let value = value(&message, parts).map_err(bad_frame)?;
    may_put(&caller, &message)?;
    api.node.check_coordinator(&headers)?;
    // Routers use the route for operations, and count the deletes of their own clients.
    if let (ContentDto::Tombstone, Ok(bucket)) = (&message.content, message.bucket.parse()) {
        api.node.deletes.count(Requester { api_key: caller.api_key(), source, id: None }, &bucket);
    }
    let attempt = attempt(&caller, &headers);
    let mut runner = api.node.runner(Arc::clone(&attempt.group));
    let written = runner.run(operation::put(&api.node, attempt, message, value)).await;
    let written = written.and_then(|(result, values)| match result {
        OperationResult::Written(response) => Ok((response, values)),
        _ => Err(Problem::new(ErrorCode::Internal, "a write without a proposal was outranked")),
    });
    answer(&caller, written)
}

/// What the head of a request says about its operations.
pub(super) fn attempt(caller: &Caller, headers: &HeaderMap) -> Attempt {
    let sent = headers.get(header_name!(SENT)).and_then(|sent| number(sent.to_str().ok()?));
    Attempt {
        group: Arc::default(),
        deadline: caller.peer().deadline,
        ring: senders_ring(headers),
        trace_id: traceparent(headers).and_then(|value| trace_id(value.as_bytes())),
        write: WriteAttempt {
            is_retry: headers.contains_key(header_name!(REPEATED)),
            sent: sent.map(WallMs),
            ..WriteAttempt::default()
        },
    }
}

/// The bytes of the value of a write.
fn value(message: &PutMessage, mut parts: FrameParts) -> Result<Bytes, FrameError> {
    let value = match message.content {
        ContentDto::Value { len, .. } => parts.take(len)?,
        ContentDto::Tombstone => Bytes::new(),
    };
    parts.finish().map(|()| value)
}

fn answer(
    caller: &Caller,
    result: Result<(impl Serialize, Vec<Bytes>), Problem>,
) -> Result<Response, Problem> {
    let (answer, values) = result.map_err(|problem| caller.shown(problem))?;
    frame(&answer, &values)
}

/// Checks the scopes for a get.
pub(super) fn may_get(caller: &Caller, message: &GetMessage) -> Result<(), Problem> {
    caller.permit(Scope::Read, &message.bucket)?;
    if message.explain { caller.permit_admin() } else { Ok(()) }
}

/// Checks the scopes for a put. It needs `read` too if the response reveals stored data.
fn may_put(caller: &Caller, message: &PutMessage) -> Result<(), Problem> {
    let scope = match message.content {
        ContentDto::Value { .. } => Scope::Write,
        ContentDto::Tombstone => Scope::Delete,
    };
    caller.permit(scope, &message.bucket)?;
    if message.return_body || message.condition.is_some() {
        caller.permit(Scope::Read, &message.bucket)?;
    }
    Ok(())
}

/// The refusal of a malformed frame.
#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
pub(super) fn bad_frame(error: FrameError) -> Problem {
    Problem::new(ErrorCode::BadFrame, error.to_string())
}

/// Encodes a response as a frame.
pub(super) fn frame(header: &impl Serialize, values: &[Bytes]) -> Result<Response, Problem> {
    encode_frame(header, values).map(frame_response).map_err(|error| {
        tracing::error!(%error, "failed to encode a response");
        Problem::new(ErrorCode::Internal, "failed to encode the response").outcome(Outcome::Unknown)
    })
}

/// Wraps a frame in a response.
pub(super) fn frame_response(frame: Bytes) -> Response {
    let mut response = Response::new(Body::from(frame));
    let kind = const { HeaderValue::from_static(FRAME_CONTENT_TYPE) };
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}
