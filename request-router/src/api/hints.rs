//! `/v1/hints…`: writes that wait for a node to come back, over all storage nodes. A sync point
//! tells when all hints of a moment have been delivered. Nodes that do not respond are listed as
//! unreachable.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::id::PutId;
use http::header::LOCATION;
use http::{HeaderValue, Method, StatusCode};
use serde::Serialize;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::rng::OsEntropy;

use super::call::Call;
use super::fresh_json;
use crate::fan_out::HostRequest;
use crate::node_reply::{NodeReply, NodeResponse};
use crate::state::App;

/// The route of sync points, here and at storage nodes.
const SYNC_POINT: &str = "/v1/hints/sync-point";

/// Hints of all nodes.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Hints {
    /// Hints that the reachable nodes keep.
    hints: u64,
    /// Their bytes.
    bytes: u64,
    /// Nodes that did not respond; their hints are not counted.
    unreachable: usize,
    /// The response of each node.
    nodes: Vec<NodeHints>,
}

/// Hints of one node.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct NodeHints {
    /// The node.
    node: String,
    /// Its name.
    name: String,
    /// True if it responded.
    reachable: bool,
    /// The error code of a node that answered without a report.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<&'static str>,
    /// Its own report.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    report: Option<serde_json::Value>,
}

/// Writes that wait for a node to come back
#[utoipa::path(get, path = "/v1/hints", tag = "cluster",
    responses((status = 200, description = "The hints of all reachable nodes", body = Hints)))]
pub async fn hints(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = all(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn all(call: &Call<'_>) -> Result<Hints, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    Ok(summary(&call.app.ask_for_hints(&ring).await))
}

fn summary(answers: &[NodeReply]) -> Hints {
    let sum = |field: &str| answers.iter().filter_map(|answer| answer.number(field)).sum();
    Hints {
        hints: sum("hints"),
        bytes: sum("bytes"),
        unreachable: answers.iter().filter(|answer| !answer.is_reachable()).count(),
        nodes: answers.iter().map(node_hints).collect(),
    }
}

fn node_hints(answer: &NodeReply) -> NodeHints {
    let (refused, report) = match &answer.said {
        NodeResponse::Ok(json) => (None, Some(json.clone())),
        NodeResponse::Error(problem) => (Some(problem.code().as_str()), None),
        NodeResponse::Unreachable => (None, None),
    };
    NodeHints {
        node: answer.node.to_string(),
        name: answer.name.clone(),
        reachable: answer.is_reachable(),
        refused,
        report,
    }
}

/// A point in time up to which hints are to be delivered.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct SyncPoint {
    /// Its id, for `GET /v1/hints/sync-point/{id}`.
    id: String,
    /// True if every node has delivered all hints from before the point.
    done: bool,
    /// Hints from before the point that still wait, at the nodes that responded.
    hints: u64,
    /// Each node's part.
    nodes: Vec<NodePoint>,
}

/// One node's part of a sync point.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct NodePoint {
    /// The node.
    node: String,
    /// Its name.
    name: String,
    /// `drained`, `draining`, `unreachable`, or `unknown` if the node responded with an error.
    state: &'static str,
    /// Hints that still wait.
    hints: Option<u64>,
}

/// Set a sync point for hints
///
/// Every reachable node remembers the hints that it has now. The response names the sync point.
#[utoipa::path(post, path = "/v1/hints/sync-point", tag = "cluster",
    responses((status = 201, description = "The sync point; Location has its path", body = SyncPoint),
              (status = 503, description = "No storage node could be reached")))]
pub async fn set_sync_point(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = set(&call).await;
    call.conclude(result)
}

/// Sets the sync point at a node that does not have it yet.
fn setting(id: &str) -> HostRequest {
    let body = Bytes::from(format!("{{\"id\":\"{id}\"}}"));
    HostRequest::storage(Method::POST, SYNC_POINT).with_body(body)
}

async fn set(call: &Call<'_>) -> Result<Response, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    let id = PutId::random(&mut OsEntropy).to_string();
    let answers = call.app.ask_all(&ring, setting(&id)).await;
    if !answers.iter().any(|answer| matches!(answer.said, NodeResponse::Ok(_))) {
        let detail = "no storage node could be reached to set a sync point";
        return Err(Problem::new(ErrorCode::NotReady, detail));
    }
    let location = HeaderValue::try_from(format!("{SYNC_POINT}/{id}"));
    let mut response = fresh_json(point(id, &answers));
    *response.status_mut() = StatusCode::CREATED;
    if let Ok(location) = location {
        response.headers_mut().insert(LOCATION, location);
    }
    Ok(response)
}

/// Progress of a sync point
#[utoipa::path(get, path = "/v1/hints/sync-point/{id}", tag = "cluster",
    params(("id" = String, Path, description = "the id of the point")),
    responses((status = 200, description = "How far it is", body = SyncPoint),
              (status = 404, description = "No node knows it")))]
pub async fn sync_point(
    State(app): State<App>,
    Path(point_id): Path<String>,
    request: Request,
) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = look(&call, &point_id).await.map(fresh_json);
    call.conclude(result)
}

async fn look(call: &Call<'_>, id: &str) -> Result<SyncPoint, Problem> {
    call.no_parameters()?;
    let unknown = || Problem::new(ErrorCode::NotFound, "there is no sync point with this id");
    let id: PutId = id.parse().map_err(|_| unknown())?;
    let ring = call.app.ring()?;
    let question = HostRequest::storage(Method::GET, format!("{SYNC_POINT}/{id}"));
    let mut answers = call.app.ask_all(&ring, question).await;
    let lacks_point = |answer: &NodeReply| matches!(answer.said, NodeResponse::Error(_));
    if answers.iter().all(lacks_point) {
        return Err(unknown());
    }
    // A node that missed the point, or has restarted, gets it now. That covers its older hints too.
    let exists = answers.iter().any(|answer| matches!(answer.said, NodeResponse::Ok(_)));
    if exists && answers.iter().any(lacks_point) {
        answers = call.app.ask_all(&ring, setting(&id.to_string())).await;
    }
    Ok(point(id.to_string(), &answers))
}

fn point(id: String, answers: &[NodeReply]) -> SyncPoint {
    let nodes: Vec<NodePoint> = answers
        .iter()
        .map(|answer| {
            let done = match &answer.said {
                NodeResponse::Ok(json) => json.get("done").and_then(serde_json::Value::as_bool),
                NodeResponse::Error(_) | NodeResponse::Unreachable => None,
            };
            let state = match (&answer.said, done) {
                (NodeResponse::Unreachable, _) => "unreachable",
                (_, Some(true)) => "drained",
                (_, Some(false)) => "draining",
                (_, None) => "unknown",
            };
            NodePoint {
                node: answer.node.to_string(),
                name: answer.name.clone(),
                state,
                hints: answer.number("hints"),
            }
        })
        .collect();
    SyncPoint {
        id,
        done: nodes.iter().all(|node| node.state == "drained"),
        hints: nodes.iter().filter_map(|node| node.hints).sum(),
        nodes,
    }
}
