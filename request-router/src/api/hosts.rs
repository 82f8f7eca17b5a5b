//! `/v1/cluster/hosts`, and the survey of all hosts behind it and the health checks.
//!
//! Not here: what a response means ([`dynamo_core::operators::hosts`]).

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus};
use dynamo_core::operators::hosts::Diagnosis;
use dynamo_core::operators::messages::hosts::{ClusterHosts, HOST_PATH, HostDocument};
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::operators::messages::peers::{PEERS_PING_PATH, PeerList};
use dynamo_core::operators::reachability::Reachability;
use http::Method;
use service_kit::http::error::Problem;

use super::call::Call;
use super::fresh_json;
use crate::fan_out::{HostRequest, reports};
use crate::limits::{FAN_OUT_TIMEOUT, LINK_CHECK_TIMEOUT};
use crate::node_reply::{NodeReply, NodeResponse};
use crate::serving::processes;
use crate::state::App;

/// The hosts
///
/// Version, capacity, objects and requests of each host that may hold data. A host that is down, or
/// runs an earlier release, has no `report`. `problems` lists the hosts that cannot do their job,
/// including those that run without being members.
#[utoipa::path(get, operation_id = "list_hosts", path = "/v1/cluster/hosts", tag = "cluster",
    responses((status = 200, description = "The hosts", body = Object)))]
pub async fn hosts(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = list(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn list(call: &Call<'_>) -> Result<ClusterHosts, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    let (app, view) = (call.app, &ring.view);
    let (mut nodes, failed) = tokio::join!(survey(app, view), processes::failed(app, view));
    let problems = Diagnosis::new(view, &nodes).with_processes(&failed).problems();
    nodes.retain(|host| ring.view.node(host.node).is_some_and(|info| info.status.may_hold()));
    Ok(ClusterHosts { nodes, problems })
}

/// The reports of all hosts that may be running. Simultaneous callers share one round.
pub(super) async fn survey(app: &App, view: &ClusterView) -> Vec<NodeReport<HostDocument>> {
    parse(app.hosts.join(&app.clock, ask(app, view)).await.to_vec())
}

/// Lets the hosts that have responded ping each other. Simultaneous callers share one round.
pub(super) async fn check_links(
    app: &App,
    view: &ClusterView,
    diagnosis: &Diagnosis<'_>,
) -> Reachability {
    let running =
        || view.nodes().filter(|node| node.status.may_hold() && diagnosis.is_reachable(node.id));
    let list = PeerList { peers: running().map(|node| node.id).collect() };
    // Ids always encode.
    let body = serde_json::to_vec(&list).unwrap_or_default().into();
    let question = HostRequest::storage(Method::POST, PEERS_PING_PATH).with_body(body);
    let question = HostRequest { timeout: LINK_CHECK_TIMEOUT, ..question };
    let questions = Vec::from_iter(running().map(|node| (node, question.clone())));
    let answers = app.pings.join(&app.clock, app.ask_each(questions.into_iter())).await;
    Reachability::of(&reports(answers.to_vec()))
}

async fn ask(app: &App, view: &ClusterView) -> Vec<NodeReply> {
    let question = HostRequest::storage(Method::GET, HOST_PATH);
    let present = view.nodes().filter(|node| node.status != MemberStatus::Removed);
    let mut answers = app.ask_each(present.map(|node| (node, question.clone()))).await;
    let first = parse(answers.clone());
    let removed: Vec<_> = Diagnosis::new(view, &first).removed_to_ask().collect();
    // Most of these are switched off, and must not delay the response much more.
    let question = HostRequest { timeout: FAN_OUT_TIMEOUT / 2, ..question };
    answers.extend(app.ask_each(removed.into_iter().map(|node| (node, question.clone()))).await);
    answers
}

/// A node that rejects the protocol version of the cluster counts as unreachable.
fn parse(mut answers: Vec<NodeReply>) -> Vec<NodeReport<HostDocument>> {
    for answer in answers.iter_mut().filter(|answer| !answer.is_reachable()) {
        answer.said = NodeResponse::Unreachable;
    }
    reports(answers)
}
