//! A get that waits for a change.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use dynamo_core::versions::messages::watch::WatchMessage;
use dynamo_core::wire::frame::decode_frame;
use http::HeaderMap;
use service_kit::auth::lasting::while_permitted;
use service_kit::auth::scope::Scope;
use service_kit::http::entrance::LongPoll;
use service_kit::http::error::Problem;

use super::Api;
use super::caller::Caller;
use super::coordinate::{bad_frame, frame, may_get};
use crate::coordinator::watch as coordinate_watch;

/// `POST /v1/coordinate/watch`.
pub async fn watch(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let message = read(&api, &head.headers, body).await?;
    may_get(&caller, &message.get)?;
    api.node.check_coordinator(&head.headers)?;
    let bucket = message.get.bucket.clone();
    let waiting = coordinate_watch::watch(&api.node, message, caller.peer().deadline);
    let permitted = || caller.permit_again(&head.headers, Scope::Read, &bucket);
    let (answer, values) =
        while_permitted(permitted, waiting).await?.map_err(|problem| caller.shown(problem))?;
    let mut response = frame(&answer, &values)?;
    response.extensions_mut().insert(LongPoll);
    Ok(response)
}

/// Reads the message. Its body is released before the wait.
async fn read(api: &Api, headers: &HeaderMap, body: Body) -> Result<WatchMessage, Problem> {
    let held = api.bodies.read(headers, body).await?;
    let (message, rest) = decode_frame::<WatchMessage>(held.bytes().clone()).map_err(bad_frame)?;
    rest.finish().map_err(bad_frame)?;
    Ok(message)
}
