//! Client requests, from routers and from clients that know the ring. A router has checked the
//! scopes of its client already. For a client that comes directly they are checked here.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::versions::edit::{ChangeEdit, Edit};
use dynamo_core::versions::messages::coordinate::{
    ContentDto, EditMessage, GetMessage, PutMessage,
};
use dynamo_core::versions::repetition::WriteShape;
use dynamo_core::versions::state::change::Change;
use dynamo_core::wire::frame::{
    FRAME_CONTENT_TYPE, FrameError, Parts as FrameParts, decode_frame, encode_frame,
};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use serde::Serialize;
use service_kit::auth::scope::Scope;
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::caller::Caller;
use super::{Api, senders_ring};
use crate::coordinator::refusal::not_owner;
use crate::coordinator::repeated;
use crate::coordinator::request::Request;
use crate::coordinator::{get as coordinate_get, write as coordinate_write};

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
    let key = message.key.clone();
    let ring = senders_ring(&headers);
    let request = Request::new(&api.node, &message.bucket, key, caller.peer().deadline, ring)?;
    let (answer, values) = coordinate_get::get(&api.node, &Arc::new(request), &message)
        .await
        .map_err(|problem| caller.shown(problem))?;
    frame(&answer, &values)
}

/// `POST /v1/coordinate/put`.
pub async fn put(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let held = api.bodies.read(&headers, body).await?;
    let (message, parts) = decode_frame::<PutMessage>(held.bytes().clone()).map_err(bad_frame)?;
    let (request, value) = admit(&api, &caller, &headers, &message, parts)?;
    if repeated::may_be_applied(&api.node, &request, &headers).await {
        api.node.metrics.coordinator.repeated.inc();
        let is_harmful = WriteShape::of(&message, request.props.reconciliation).is_harmful_twice();
        // Boxed because it is rare: inline it would enlarge every request's future.
        Box::pin(repeated::catch_up(&api.node, &request, message.put_id, is_harmful)).await;
    }
    let written = coordinate_write::put(&api.node, &Arc::new(request), message, None, value).await;
    let (answer, values) = written.map_err(|problem| caller.shown(problem))?;
    frame(&answer, &values)
}

/// `POST /v1/coordinate/edit`. Only routers send it: they have checked that all hosts read states.
pub async fn edit(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let held = api.bodies.read(&headers, body).await?;
    let (EditMessage { write, touch, is_named, convert }, parts) =
        decode_frame(held.bytes().clone()).map_err(bad_frame)?;
    if write.content == ContentDto::Tombstone {
        return Err(Problem::new(ErrorCode::BadFrame, "a delete is no change"));
    }
    let (request, json) = admit(&api, &caller, &headers, &write, parts)?;
    let is_repeated = repeated::may_be_applied(&api.node, &request, &headers).await;
    let has_asked = is_repeated || is_named;
    let edit = if touch {
        Edit::Touch
    } else {
        let change = Change::parse(&json)
            .map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))?;
        let bytes_max = api.node.value_bytes_max;
        Edit::Change(Box::new(ChangeEdit {
            change,
            bytes_max,
            is_repeated,
            has_asked,
            converts: convert,
        }))
    };
    if has_asked {
        api.node.metrics.coordinator.repeated.inc();
        repeated::catch_up(&api.node, &request, write.put_id, true).await;
    }
    let written =
        coordinate_write::put(&api.node, &Arc::new(request), write, Some(edit), json).await;
    let (answer, values) = written.map_err(|problem| caller.shown(problem))?;
    frame(&answer, &values)
}

/// Checks that the caller may make a write here. Returns it with the bytes of its value.
fn admit(
    api: &Api,
    caller: &Caller,
    headers: &HeaderMap,
    message: &PutMessage,
    mut parts: FrameParts,
) -> Result<(Request, Bytes), Problem> {
    let value = match message.content {
        ContentDto::Value { len, .. } => parts.take(len).map_err(bad_frame)?,
        ContentDto::Tombstone => Bytes::new(),
    };
    parts.finish().map_err(bad_frame)?;
    may_put(caller, message)?;
    let (key, ring) = (message.key.clone(), senders_ring(headers));
    let request = Request::new(&api.node, &message.bucket, key, caller.peer().deadline, ring)?;
    if api.node.gives_up(&request.view, &request.object) {
        // The data here is being deleted, so new writes are refused.
        return Err(not_owner(&request));
    }
    Ok((request, value))
}

/// Checks the scopes for a get.
pub(super) fn may_get(caller: &Caller, message: &GetMessage) -> Result<(), Problem> {
    caller.permit(Scope::Read, &message.bucket)?;
    if message.explain { caller.permit_admin() } else { Ok(()) }
}

/// Checks the scopes for a put. It needs `read` too if the answer reveals stored data.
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

/// Encodes an answer as a frame.
pub(super) fn frame(header: &impl Serialize, values: &[Bytes]) -> Result<Response, Problem> {
    encode_frame(header, values).map(frame_response).map_err(|error| {
        tracing::error!(%error, "an answer could not be encoded");
        Problem::new(ErrorCode::Internal, "the answer could not be encoded")
            .outcome(Outcome::Unknown)
    })
}

/// Wraps a frame in a response.
pub(super) fn frame_response(frame: Bytes) -> Response {
    let mut response = Response::new(Body::from(frame));
    let kind = const { HeaderValue::from_static(FRAME_CONTENT_TYPE) };
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}
