//! `/v1/cluster/upgrade`: asks every process for its release, and finalizes the upgrade if all of
//! them are ready.

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::membership::FINALIZE_PATH;
use dynamo_core::operators::messages::log_level::ProcessName;
use dynamo_core::operators::messages::upgrade::{UpgradeStatus, VERSION_PATH};
use dynamo_core::operators::upgrade::{self, Reply};
use http::Method;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::OF_OLDER_RELEASE;

use super::call::Call;
use super::fresh_json;
use crate::agent::AgentRequest;
use crate::fan_out::{HostRequest, Process};
use crate::node_reply::{NodeReply, NodeResponse};
use crate::refused::Refused;
use crate::state::App;

/// The state of an upgrade
///
/// The cluster version, the release of each process, and what prevents finalizing.
#[utoipa::path(get, operation_id = "get_upgrade", path = "/v1/cluster/upgrade", tag = "cluster",
    responses((status = 200, description = "The state of the upgrade", body = Object)))]
pub async fn status(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = survey(&call).await.map(fresh_json);
    call.conclude(result)
}

/// Finalize an upgrade
///
/// Raises the cluster version. This cannot be undone: older releases are refused from then on.
/// Repeating it changes nothing.
#[utoipa::path(post, operation_id = "finalize_upgrade", path = "/v1/cluster/upgrade/finalize",
    tag = "cluster",
    responses((status = 200, description = "The cluster version, and whether it changed", body = Object),
              (status = 409, description = "A host runs an older release or does not respond")))]
pub async fn finalize(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = raise(&call).await;
    call.conclude(result)
}

async fn raise(call: &Call<'_>) -> Result<Response, Refused> {
    let status = survey(call).await?;
    let request = status.finalize_request().ok_or_else(|| {
        let detail = format!("the upgrade cannot be finalized: {}", status.obstacles.join("; "));
        Problem::new(ErrorCode::Conflict, detail)
    })?;
    let body = serde_json::to_vec(&request).expect("ids and numbers are always JSON").into();
    let (method, path) = (Method::POST, FINALIZE_PATH);
    call.app.ask_agent(AgentRequest { method, path, body, if_match: None, id: call.id() }).await
}

async fn survey(call: &Call<'_>) -> Result<UpgradeStatus, Problem> {
    call.no_parameters()?;
    let (app, ring) = (call.app, call.app.ring()?);
    let (agents, stores, workers) = tokio::join!(
        ask(app, &ring.view, ProcessName::MembershipSvc, Process::Membership),
        ask(app, &ring.view, ProcessName::StorageNode, Process::Storage),
        ask(app, &ring.view, ProcessName::AntiEntropyWorker, Process::Worker),
    );
    let asked = [agents, stores, workers];
    Ok(upgrade::status(&ring.view, |node, process| {
        let of_process = asked.iter().filter(|(name, _)| *name == process);
        let answer = of_process.flat_map(|(_, answers)| answers).find(|answer| answer.node == node);
        answer.map_or(Reply::Unreachable, |answer| reply(&answer.said))
    }))
}

async fn ask(
    app: &App,
    view: &ClusterView,
    name: ProcessName,
    process: Process,
) -> (ProcessName, Vec<NodeReply>) {
    let question = HostRequest { process, ..HostRequest::storage(Method::GET, VERSION_PATH) };
    let questions: Vec<_> =
        upgrade::to_ask(view, name).map(|node| (node, question.clone())).collect();
    (name, app.ask_each(questions.into_iter()).await)
}

fn reply(said: &NodeResponse) -> Reply {
    match said {
        NodeResponse::Ok(json) => {
            serde_json::from_value(json.clone()).map_or(Reply::Unreachable, Reply::Version)
        }
        NodeResponse::Error(problem) if OF_OLDER_RELEASE.contains(&problem.code()) => Reply::Older,
        NodeResponse::Error(_) | NodeResponse::Unreachable => Reply::Unreachable,
    }
}
