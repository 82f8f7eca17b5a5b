//! `/v1/transfers…`: transfers of partitions, over the workers of all nodes. A node that did not
//! respond is listed, but not counted.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::operators::messages::operations::{ClusterTransfers, LossAccepted, NodeReport};
use dynamo_core::repair::messages::worker::{
    ACCEPT_LOSS_PATH, AcceptLossRequest, TRANSFERS_PATH, TransferState, TransfersDocument,
};
use http::Method;
use service_kit::http::error::{ErrorCode, Problem};

use super::call::Call;
use super::fresh_json;
use crate::fan_out::{HostRequest, reports};
use crate::state::App;

/// Transfers of partitions
///
/// The partitions that every worker copies, compares and gives up, with totals and an estimate of
/// the time left.
#[utoipa::path(get, path = "/v1/transfers", tag = "cluster",
    responses((status = 200, description = "The transfers of all nodes that respond", body = Object)))]
pub async fn transfers(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = all(&call).await.map(|nodes| fresh_json(ClusterTransfers::of(nodes)));
    call.conclude(result)
}

async fn all(call: &Call<'_>) -> Result<Vec<NodeReport<TransfersDocument>>, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    let question = HostRequest::workers(Method::GET, TRANSFERS_PATH);
    Ok(reports(call.app.ask_all(&ring, question).await))
}

/// Accept the loss of partitions without a holder
///
/// Every node that waits for one of these partitions starts over without its data. The request is
/// refused unless each partition is in the state no_holder at some node.
#[utoipa::path(post, path = "/v1/transfers/accept-loss", tag = "cluster",
    request_body(content = Object, description = "{\"partitions\":[7]}"),
    responses((status = 200, description = "The nodes that accepted the loss", body = Object),
              (status = 409, description = "A partition is not known to have lost every copy"),
              (status = 422, description = "The body names no partition")))]
pub async fn accept_loss(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = accept(&call, body).await.map(fresh_json);
    call.conclude(result)
}

async fn accept(call: &Call<'_>, body: Body) -> Result<LossAccepted, Problem> {
    let (request, _) = call.json::<AcceptLossRequest>(body).await?;
    request.check().map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))?;
    let named: BTreeSet<PartitionId> = request.partitions.iter().copied().collect();
    let waiting = waiting_for(&all(call).await?, &named);
    let waited: BTreeSet<PartitionId> = waiting.values().flatten().copied().collect();
    if let Some(partition) = named.difference(&waited).next() {
        let detail = format!(
            "no reachable node reports partition {} as lost; accept lost ones only",
            partition.0
        );
        return Err(Problem::new(ErrorCode::Conflict, detail));
    }
    let ring = call.app.ring()?;
    let questions = waiting.into_iter().filter_map(|(node, partitions)| {
        // Encoding numbers cannot fail. If it did, this node would be left out, and asked by the
        // next request.
        let body = serde_json::to_vec(&AcceptLossRequest { partitions }).ok()?;
        let question = HostRequest::workers(Method::POST, ACCEPT_LOSS_PATH);
        Some((ring.view.node(node)?, question.with_body(Bytes::from(body))))
    });
    let nodes = reports(call.app.ask_each(questions).await);
    tracing::warn!(target: "audit", partitions = named.len(), "the loss of partitions was accepted");
    Ok(LossAccepted { partitions: named.into_iter().collect(), nodes })
}

/// For each node, the `named` partitions for which it knows no holder.
fn waiting_for(
    nodes: &[NodeReport<TransfersDocument>],
    named: &BTreeSet<PartitionId>,
) -> BTreeMap<NodeId, Vec<PartitionId>> {
    let mut waiting = BTreeMap::new();
    for node in nodes {
        let views = node.report.iter().flat_map(|report| &report.partitions);
        let without = views.filter(|view| {
            view.state == TransferState::NoHolder && named.contains(&view.partition)
        });
        let without: Vec<PartitionId> = without.map(|view| view.partition).collect();
        if !without.is_empty() {
            waiting.insert(node.node, without);
        }
    }
    waiting
}
