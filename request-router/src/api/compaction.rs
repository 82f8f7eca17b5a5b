//! `/v1/admin/compaction`: the sizes of the files of all nodes, and the compaction of one.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::operators::messages::compaction::{
    COMPACTION_PATH, ClusterCompaction, CompactionRequest,
};
use http::Method;
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::call::Call;
use super::{fresh_json, resolve};
use crate::fan_out::{HostRequest, reports};
use crate::node_reply::NodeResponse;
use crate::state::App;

/// Sizes of the files, and their compaction
#[utoipa::path(get, operation_id = "get_compaction", path = "/v1/admin/compaction", tag = "admin",
    responses((status = 200, description = "For each node: file_bytes, used_bytes, room_needed, \
        room_free, the percentage of a running compaction, and the last one", body = Object)))]
pub async fn status(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        let question = HostRequest::storage(Method::GET, COMPACTION_PATH);
        let answers = app.ask_all(&app.ring()?, question).await;
        Ok(fresh_json(ClusterCompaction { nodes: reports(answers) }))
    };
    let result: Result<Response, Problem> = result.await;
    call.conclude(result)
}

/// Compact the files of one node
///
/// It returns their free space to the file system, while the node serves.
#[utoipa::path(post, operation_id = "start_compaction", path = "/v1/admin/compaction", tag = "admin",
    request_body(content = Object, description = "node: its name or id"),
    responses((status = 200, description = "The compaction runs; the state of that node", body = Object),
              (status = 422, description = "There is no such node"),
              (status = 503, description = "The node does not respond, or its disk has too little free space")))]
pub async fn start(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = start_one(&call, body).await.map(fresh_json);
    call.conclude(result)
}

async fn start_one(call: &Call<'_>, body: Body) -> Result<ClusterCompaction, Problem> {
    call.no_parameters()?;
    let (request, _) = call.json::<CompactionRequest>(body).await?;
    let ring = call.app.ring()?;
    let node = ring.view.node(resolve(&ring.view, &request.node)?);
    let asked = node.map(|node| (node, HostRequest::storage(Method::POST, COMPACTION_PATH)));
    let answers = call.app.ask_each(asked.into_iter()).await;
    match answers.first().map(|answer| &answer.said) {
        Some(NodeResponse::Ok(_)) => Ok(ClusterCompaction { nodes: reports(answers) }),
        Some(NodeResponse::Error(problem)) => Err(problem.clone()),
        Some(NodeResponse::Unreachable) | None => {
            let problem = Problem::new(ErrorCode::NotReady, "the storage node does not respond");
            Err(problem.outcome(Outcome::Unknown))
        }
    }
}
