//! `/v1/anti-entropy…`: the progress of the comparison of replicas, and repairs on demand, over the
//! workers of all nodes.

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::key::Bucket;
use dynamo_core::operators::messages::operations::{ClusterAntiEntropy, ClusterRepair};
use dynamo_core::repair::messages::worker::{
    ANTI_ENTROPY_PATH, PAUSE_PATH, REPAIR_PATH, RESUME_PATH, RepairRequest,
};
use http::header::LOCATION;
use http::{HeaderValue, Method, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use uuid::Uuid;

use super::call::Call;
use super::fresh_json;
use crate::fan_out::{HostRequest, reports};
use crate::limits::ADMIN_BODY_BYTES_MAX;
use crate::node_reply::{NodeReply, NodeResponse};
use crate::request::query::Query;
use crate::state::App;

/// Progress of anti-entropy
///
/// Progress of the comparison of replicas on all nodes, and the time since all were equal.
#[utoipa::path(get, path = "/v1/anti-entropy", tag = "cluster",
    params(("summary" = Option<bool>, Query, description = "leave out partners and partitions")),
    responses((status = 200, description = "The state of all workers that respond", body = Object)))]
pub async fn anti_entropy(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = status(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn status(call: &Call<'_>) -> Result<ClusterAntiEntropy, Problem> {
    let query = Query::parse(call.query(), &["summary"])?;
    let summary = query.switch("summary")?.unwrap_or(false);
    let ring = call.app.ring()?;
    let question = HostRequest::workers(Method::GET, ANTI_ENTROPY_PATH);
    let mut status = ClusterAntiEntropy::of(reports(call.app.ask_all(&ring, question).await));
    // For hundreds of nodes these lists take megabytes.
    for report in
        status.nodes.iter_mut().filter_map(|node| node.report.as_mut()).filter(|_| summary)
    {
        report.peers = Vec::new();
        report.partitions = Vec::new();
    }
    Ok(status)
}

/// Pause workers
///
/// They compare, move and remove nothing until they are resumed or restarted.
#[utoipa::path(post, operation_id = "pause_workers", path = "/v1/anti-entropy/pause", tag = "cluster",
    params(("node" = Option<String>, Query, description = "id or name; default: all")),
    responses((status = 200, description = "The state of these workers; one without a report has not confirmed", body = Object),
              (status = 404, description = "No such node"),
              (status = 503, description = "No worker has confirmed")))]
pub async fn pause(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = switch(&call, body, PAUSE_PATH).await.map(fresh_json);
    call.conclude(result)
}

/// Resume paused workers
#[utoipa::path(post, operation_id = "resume_workers", path = "/v1/anti-entropy/resume", tag = "cluster",
    params(("node" = Option<String>, Query, description = "id or name; default: all")),
    responses((status = 200, description = "The state of these workers; one without a report has not confirmed", body = Object),
              (status = 404, description = "No such node"),
              (status = 503, description = "No worker has confirmed")))]
pub async fn resume(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = switch(&call, body, RESUME_PATH).await.map(fresh_json);
    call.conclude(result)
}

async fn switch(call: &Call<'_>, body: Body, path: &str) -> Result<ClusterAntiEntropy, Problem> {
    let query = Query::parse(call.query(), &["node"])?;
    // Ignoring a node that is named in the body would pause all workers.
    if !matches!(call.body(body, ADMIN_BODY_BYTES_MAX).await?.bytes().trim_ascii(), b"" | b"{}") {
        return Err(Problem::new(ErrorCode::BadRequest, "send no body; name a node with ?node="));
    }
    let ring = call.app.ring()?;
    let question = HostRequest::workers(Method::POST, path);
    let answers = match query.text("node")? {
        Some(name) => {
            let node = ring.view.node(super::resolve(&ring.view, name)?);
            call.app.ask_each(node.zip(Some(question)).into_iter()).await
        }
        None => call.app.ask_all(&ring, question).await,
    };
    match none_took_it(&answers) {
        Some(problem) => Err(problem.outcome(Outcome::Unknown)),
        None => Ok(ClusterAntiEntropy::of(reports(answers))),
    }
}

/// Compare and repair at once
///
/// Every node compares one partition, one bucket, or everything, ahead of its schedule.
#[utoipa::path(post, path = "/v1/anti-entropy/repair", tag = "cluster",
    request_body(content = Object, description = "{}, {\"partition\":7} or {\"bucket\":\"carts\"}"),
    responses((status = 202, description = "Started; Location has the path of the repair", body = Object),
              (status = 422, description = "The body names no valid part of the data"),
              (status = 503, description = "No worker could be reached, or none accepted it")))]
pub async fn repair(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = start(&call, body).await;
    call.conclude(result)
}

async fn start(call: &Call<'_>, body: Body) -> Result<Response, Problem> {
    call.no_parameters()?;
    let (scope, bytes) = call.json::<RepairRequest>(body).await?;
    let ring = call.app.ring()?;
    let unprocessable = |why: String| Problem::new(ErrorCode::Unprocessable, why);
    scope.check().map_err(|error| unprocessable(error.to_string()))?;
    let partitions = ring.view.partitions();
    if let Some(partition) = scope.partition.filter(|p| !partitions.contains(*p)) {
        return Err(super::no_partition(partition.0, partitions));
    }
    if let Some(bucket) = &scope.bucket {
        bucket.parse::<Bucket>().map_err(|error| unprocessable(error.to_string()))?;
    }
    let id = Uuid::new_v4().to_string();
    let answers = ask(call, Method::PUT, &id, bytes).await?;
    if let Some(problem) = none_took_it(&answers) {
        return Err(problem);
    }
    let location = HeaderValue::try_from(format!("{REPAIR_PATH}/{id}"));
    let mut response = fresh_json(ClusterRepair::of(id, reports(answers)));
    *response.status_mut() = StatusCode::ACCEPTED;
    if let Ok(location) = location {
        response.headers_mut().insert(LOCATION, location);
    }
    Ok(response)
}

/// The refusal to pass on if no worker took a request; `None` if at least one did.
fn none_took_it(answers: &[NodeReply]) -> Option<Problem> {
    if answers.iter().any(|answer| matches!(answer.said, NodeResponse::Ok(_))) {
        return None;
    }
    let refusal = answers.iter().find_map(|answer| match &answer.said {
        NodeResponse::Error(problem) => Some(problem.clone()),
        NodeResponse::Ok(_) | NodeResponse::Unreachable => None,
    });
    let nobody = || Problem::new(ErrorCode::NotReady, "no anti-entropy worker could be reached");
    Some(refusal.unwrap_or_else(nobody))
}

/// Progress of a repair
#[utoipa::path(get, path = "/v1/anti-entropy/repair/{id}", tag = "cluster",
    params(("id" = String, Path, description = "the id of the repair")),
    responses((status = 200, description = "How far it is", body = Object),
              (status = 404, description = "No node knows it")))]
pub async fn repair_status(
    State(app): State<App>,
    Path(repair): Path<String>,
    request: Request,
) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = look(&call, &repair).await.map(fresh_json);
    call.conclude(result)
}

async fn look(call: &Call<'_>, id: &str) -> Result<ClusterRepair, Problem> {
    call.no_parameters()?;
    let unknown = || Problem::new(ErrorCode::NotFound, "there is no repair with this id");
    let id = id.parse::<Uuid>().map_err(|_| unknown())?.to_string();
    let answers = ask(call, Method::GET, &id, Bytes::new()).await?;
    if answers.iter().all(|answer| matches!(answer.said, NodeResponse::Error(_))) {
        return Err(unknown());
    }
    Ok(ClusterRepair::of(id, reports(answers)))
}

async fn ask(
    call: &Call<'_>,
    method: Method,
    id: &str,
    body: Bytes,
) -> Result<Vec<NodeReply>, Problem> {
    let ring = call.app.ring()?;
    let question = HostRequest::workers(method, format!("{REPAIR_PATH}/{id}")).with_body(body);
    Ok(call.app.ask_all(&ring, question).await)
}
