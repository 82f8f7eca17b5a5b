//! `/v1/buckets`: the buckets with their sizes.
//!
//! Not here: how the counts of the nodes add up ([`dynamo_core::operators::usage`]).

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::NodeInfo;
use dynamo_core::membership::messages::membership::{BUCKETS_PATH, BucketsDocument};
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::operators::messages::usage::{
    BucketList, USAGE_PATH, UsageDocument, UsageRequest,
};
use dynamo_core::operators::usage::estimate::{Estimate, absent};
use dynamo_core::requests::failure_detector::PeerState;
use http::Method;
use service_kit::http::error::{ErrorCode, Problem};

use super::call::Call;
use super::fresh_json;
use crate::agent::AgentRequest;
use crate::answer::siblings::to_json;
use crate::fan_out::{HostRequest, reports};
use crate::limits::{LIST_DOWN_NODE_TIMEOUT, USAGE_TIMEOUT};
use crate::openapi::documents;
use crate::refused::Refused;
use crate::ring_view::RingView;
use crate::state::App;

type Reports = Vec<NodeReport<UsageDocument>>;

/// The buckets
///
/// Each bucket that has objects or properties of its own, with its approximate number of objects
/// and bytes. A key without the scope `admin` sees only its own buckets.
#[utoipa::path(get, operation_id = "list_buckets", path = "/v1/buckets", tag = "buckets",
    responses((status = 200, description = "The buckets", body = documents::BucketList)))]
pub async fn buckets(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = list(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn list(call: &Call<'_>) -> Result<BucketList, Refused> {
    call.no_parameters()?;
    let props = properties(call).await?;
    let (estimate, nodes) = match call.app.ring() {
        Ok(ring) => count(call.app, &ring).await?,
        Err(_) => Default::default(),
    };
    let mut list = BucketList::new(props, &estimate, |bucket| call.sees(bucket));
    for NodeReport { name, refused, report, .. } in nodes {
        match (report, refused) {
            (Some(report), _) => list.counting.extend(report.counting.then_some(name)),
            (None, Some(code)) if code == ErrorCode::ProtocolVersion.as_str() => {
                list.outdated.push(name)
            }
            (None, _) => list.silent.push(name),
        }
    }
    for names in [&mut list.counting, &mut list.outdated, &mut list.silent] {
        names.sort();
    }
    Ok(list)
}

/// The properties as the agent has them. The ring of this router may lack the latest change.
async fn properties(call: &Call<'_>) -> Result<BucketsDocument, Refused> {
    let (method, body, id) = (Method::GET, Bytes::new(), call.id());
    let request = AgentRequest { method, path: BUCKETS_PATH, body, if_match: None, id };
    let response = call.app.call_agent(request).await?;
    serde_json::from_slice(&response.body).map_err(|error| {
        tracing::warn!(%error, "the agent's list of buckets cannot be read");
        Problem::new(ErrorCode::Internal, "the response of the membership agent cannot be read")
            .into()
    })
}

/// The estimate, and the first responses of all nodes.
pub(crate) async fn count(app: &App, ring: &RingView) -> Result<(Estimate, Reports), Problem> {
    let partitions = ring.view.partitions();
    let first = ask(app, ring, Vec::new()).await?;
    let absent = absent(partitions, &first);
    if !absent.is_empty() {
        let second = ask(app, ring, absent).await?;
        if second.iter().all(|node| node.report.is_some()) {
            return Ok((Estimate::of(partitions, &second), first));
        }
    }
    Ok((Estimate::of(partitions, &first), first))
}

/// Asks all nodes that may hold data, except the `absent` ones.
pub(super) async fn ask(
    app: &App,
    ring: &RingView,
    absent: Vec<NodeId>,
) -> Result<Reports, Problem> {
    let takes_part = |node: &&NodeInfo| node.status.may_hold() && !absent.contains(&node.id);
    let nodes: Vec<&NodeInfo> = ring.view.nodes().filter(takes_part).collect();
    let body = to_json(&UsageRequest { absent })?;
    let question = HostRequest::storage(Method::POST, USAGE_PATH).with_body(body.into());
    let mut questions = Vec::new();
    for node in nodes {
        let is_down = app.balance.state(node.id) == PeerState::Down;
        let timeout = if is_down { LIST_DOWN_NODE_TIMEOUT } else { USAGE_TIMEOUT };
        questions.push((node, HostRequest { timeout, ..question.clone() }));
    }
    Ok(reports(app.ask_each(questions.into_iter()).await))
}
