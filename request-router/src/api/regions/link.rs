//! `/v1/link/…`: this cluster as the workers of another region see it. Each route checks its caller,
//! and has the messages of a route of storage nodes.
//!
//! Not here: the questions to the nodes (`nodes`), and how their answers make one
//! ([`dynamo_core::regions::far`]).

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use dynamo_core::id::NodeId;
use dynamo_core::limits::NODES_EVER_MAX;
use dynamo_core::regions::far::{self, LinkRefusal};
use dynamo_core::regions::linking::AgentRequest;
use dynamo_core::regions::messages::{
    CALLER_HEADER, CALLER_NODE_HEADER, Caller, HandshakeRequest, HandshakeResponse,
};
use dynamo_core::regions::removed;
use dynamo_core::repair::admission::Kind;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::{decode_request, encode_response};
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, FrameError};
use dynamo_core::wire::headers::BACKGROUND;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::parse_strict;
use tokio::time::timeout;

use super::nodes::Nodes;
use super::setup::agent_links;
use crate::api::call::Call;
use crate::api::fresh_json;
use crate::limits::{LINK_CONFIG_TIMEOUT, LINK_JSON_BYTES_MAX, MERGE_BODY_BYTES_MAX};
use crate::request::query::Query;
use crate::request::{bad_header, bad_parameter};
use crate::state::App;

/// Handshake with this region
///
/// For the workers of other regions, as are all routes below /v1/link.
#[utoipa::path(post, operation_id = "link_hello", path = "/v1/link/hello", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "The cluster, its partitions and its buckets", body = Object),
        (status = 409, description = "The caller's cluster was forgotten"),
        (status = 410, description = "The calling node was force-removed")))]
pub async fn hello(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        let request: HandshakeRequest = json(&call, body).await?;
        let from = request.from;
        let node = calling_node(call.headers())?;
        let ring = app.ring()?;
        far::check_remembered(&ring.view, from).map_err(unwelcome)?;
        removed::admit(&ring.view, from, node).map_err(unwelcome)?;
        store_removed(&app, node, request).await?;
        let ring = app.ring()?;
        Ok::<_, Problem>(fresh_json(HandshakeResponse {
            time_ms: Some(app.clock.wall()),
            without_quorum: far::without_quorum(&ring.view, |node| {
                app.balance.state(node) != PeerState::Down
            }),
            ..far::hello(&ring.view, from)
        }))
    };
    let result = result.await;
    call.conclude(result)
}

/// Passes the force-removed nodes in a handshake to the agent. If that fails, the link stays up:
/// tombstones are kept, and the next handshake tries again.
async fn store_removed(
    app: &App,
    sender: Option<NodeId>,
    request: HandshakeRequest,
) -> Result<(), Problem> {
    let cluster = request.from;
    let Some((sender, nodes)) = sender.zip(request.force_removed) else { return Ok(()) };
    if nodes.len() > NODES_EVER_MAX {
        let detail = format!("force_removed has more than {NODES_EVER_MAX} nodes");
        return Err(Problem::new(ErrorCode::Unprocessable, detail));
    }
    if removed::is_news(&app.ring()?.view, cluster, &nodes) {
        let storing = agent_links(app, AgentRequest::Removed { cluster, sender, nodes });
        if !matches!(timeout(LINK_CONFIG_TIMEOUT, storing).await, Ok(Ok(_))) {
            tracing::warn!(%cluster, "the agent has not stored the force-removed nodes of a region");
        }
    }
    Ok(())
}

/// Digests of subtrees in this region
#[utoipa::path(post, operation_id = "link_digests", path = "/v1/link/digests", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "The digests", body = Object),
        (status = 409, description = "The caller's cluster is not linked")))]
pub async fn digests(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async { admitted(&call, false)?.digests(&json(&call, body).await?).await }.await;
    call.conclude(result.map(fresh_json))
}

/// Keys of leaves in this region
#[utoipa::path(post, operation_id = "link_keys", path = "/v1/link/keys", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "A page of keys with digests", body = Object),
        (status = 409, description = "The caller's cluster is not linked")))]
pub async fn keys(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async { admitted(&call, false)?.keys(&json(&call, body).await?).await }.await;
    call.conclude(result.map(fresh_json))
}

/// Read or merge records in this region
#[utoipa::path(post, operation_id = "link_records", path = "/v1/link/records", tag = "regions",
    params(("X-Atoll-Background" = Option<String>, Header,
        description = "Present if the request is part of a comparison, which yields to clients.")),
    request_body(content = Vec<u8>, content_type = "application/vnd.atoll.frame"), responses(
        (status = 200, description = "A result for each", content_type = "application/vnd.atoll.frame"),
        (status = 409, description = "The caller's cluster is not linked")))]
pub async fn records(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = read_or_merge(&call, body, None).await;
    call.conclude(result)
}

/// Read or merge the records of a region that is back from old snapshots
#[utoipa::path(post, operation_id = "link_restored", path = "/v1/link/restored", tag = "regions",
    params(("horizon" = u64, Query, description = "Versions up to this time count as deleted if this region lacks them.")),
    request_body(content = Vec<u8>, content_type = "application/vnd.atoll.frame"), responses(
        (status = 200, description = "A result for each", content_type = "application/vnd.atoll.frame"),
        (status = 409, description = "The caller's cluster is not linked"),
        (status = 503, description = "Some record has no quorum")))]
pub async fn restored(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        let query = Query::parse(call.query(), &["horizon"])?;
        let horizon = query.text("horizon")?.and_then(|text| text.parse().ok());
        let horizon = horizon.ok_or_else(|| bad_parameter("horizon", "must be a number"))?;
        read_or_merge(&call, body, Some(WallMs(horizon))).await
    };
    let result = result.await;
    call.conclude(result)
}

/// Ask whether this region has sent everything
#[utoipa::path(post, operation_id = "link_sync", path = "/v1/link/sync", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "The result, and the horizon of removed tombstones", body = Object),
        (status = 409, description = "The caller's cluster is not linked"),
        (status = 503, description = "Some partition has no quorum")))]
pub async fn sync(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async { admitted(&call, false)?.sync(json(&call, body).await?).await }.await;
    call.conclude(result.map(fresh_json))
}

async fn read_or_merge(
    call: &Call<'_>,
    body: Body,
    missed: Option<WallMs>,
) -> Result<Response, Problem> {
    let nodes = admitted(call, false)?;
    let held = call.body(body, MERGE_BODY_BYTES_MAX).await?;
    let bad = |error: FrameError| Problem::new(ErrorCode::BadFrame, error.to_string());
    let operations = decode_request(held.bytes().clone()).map_err(bad)?;
    // Writes of clients need no permit; a comparison does.
    let work = call.headers().contains_key(BACKGROUND).then_some(Kind::Exchange);
    let frame = encode_response(&nodes.records(operations, work, missed).await?)
        .map_err(|_| Problem::new(ErrorCode::PayloadTooLarge, "ask for fewer records at once"))?;
    Ok(([(CONTENT_TYPE, FRAME_CONTENT_TYPE)], frame).into_response())
}

/// Ask all nodes of this region about dead records
#[utoipa::path(post, operation_id = "link_check", path = "/v1/link/check", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "The state of each record", body = Object),
        (status = 409, description = "The caller is not linked with the same regions"),
        (status = 503, description = "Some node does not answer")))]
pub async fn check(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async { admitted(&call, true)?.check(&json(&call, body).await?).await }.await;
    call.conclude(result.map(fresh_json))
}

/// Remove dead records in this region
#[utoipa::path(post, operation_id = "link_reap", path = "/v1/link/reap", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "A result for each", body = Object),
        (status = 409, description = "The caller is not linked with the same regions"),
        (status = 503, description = "Some node does not answer")))]
pub async fn reap(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async { admitted(&call, true)?.reap(json(&call, body).await?).await }.await;
    call.conclude(result.map(fresh_json))
}

/// The nodes of this cluster, if the caller is a region that may use them.
pub(super) fn admitted<'a>(call: &Call<'a>, is_removal: bool) -> Result<Nodes<'a>, Problem> {
    let (caller, ring) = (caller(call.headers())?, call.app.ring()?);
    far::admit(&ring.view, caller, is_removal).map_err(unwelcome)?;
    removed::admit(&ring.view, caller.from, calling_node(call.headers())?).map_err(unwelcome)?;
    Ok(Nodes { app: call.app, ring: Arc::clone(&ring), caller: caller.from })
}

/// The refusal for a region that this cluster has forgotten, and whose key it has therefore erased.
/// Only a caller that knows the random IDs of both clusters gets it.
pub(crate) fn refusal_if_forgotten(app: &App, headers: &HeaderMap) -> Option<Problem> {
    let (caller, ring) = (caller(headers).ok()?, app.ring().ok()?);
    let refusal = far::admit(&ring.view, caller, false).err();
    refusal.filter(|why| matches!(why, LinkRefusal::Forgotten(_))).map(unwelcome)
}

fn caller(headers: &HeaderMap) -> Result<Caller, Problem> {
    let text = headers.get(CALLER_HEADER).and_then(|value| value.to_str().ok());
    text.unwrap_or_default().parse().map_err(|why| bad_header(CALLER_HEADER, why))
}

fn calling_node(headers: &HeaderMap) -> Result<Option<NodeId>, Problem> {
    let node =
        headers.get(CALLER_NODE_HEADER).map(|value| value.to_str().unwrap_or_default().parse());
    node.transpose().map_err(|_| bad_header(CALLER_NODE_HEADER, "expected the ID of a node"))
}

#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn unwelcome(why: LinkRefusal) -> Problem {
    // Workers take a conflict in a handshake to mean that their whole region was forgotten.
    let is_of_node = matches!(why, LinkRefusal::Removed(_) | LinkRefusal::Unnamed);
    Problem::new(if is_of_node { ErrorCode::Gone } else { ErrorCode::Conflict }, why.to_string())
}

pub(super) async fn json<T: DeserializeOwned>(call: &Call<'_>, body: Body) -> Result<T, Problem> {
    call.no_parameters()?;
    parse_strict(call.body(body, LINK_JSON_BYTES_MAX).await?.bytes())
}
