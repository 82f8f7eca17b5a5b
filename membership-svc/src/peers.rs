//! Requests to other hosts before a membership change. Each runs in parallel with a short timeout,
//! and the core decides what a missing response means.

use std::collections::BTreeMap;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::limits::GOSSIP_TIMEOUT_MS;
use dynamo_core::membership::auto_join::{SeedResponse, Waiting};
use dynamo_core::membership::capacity::Disks;
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo};
use dynamo_core::membership::messages::membership::{NODE_PATH, NodeView};
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::membership::state::NodeState;
use dynamo_core::operators::messages::hosts::{HINTS_PATH, HOST_PATH, HintsDocument, HostDocument};
use dynamo_core::operators::messages::upgrade::VERSION_PATH;
use dynamo_core::operators::replacement::{Inventories, has_handed_off, witnesses};
use dynamo_core::operators::upgrade::Reply;
use dynamo_core::repair::messages::partition::PARTITIONS_PATH;
use serde::de::DeserializeOwned;
use service_kit::peer::OF_OLDER_RELEASE;
use service_kit::peer::{PeerClient, PeerError, PeerRequest};
use tokio::task::JoinSet;

use crate::agent::Agent;
use crate::seeds::look_up;

/// Time for a response if an operator is waiting. Clients wait 2 s for a plan or a commit.
pub(crate) const PROMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// Time for a response to a node that joins by itself.
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The disks of the members and candidates that respond.
pub(crate) async fn disks(agent: &Agent, client: &PeerClient) -> Disks {
    let Some(view) = agent.view().cluster_view() else { return Disks::new() };
    let nodes = view.nodes().filter(|node| node.status != MemberStatus::Removed);
    let hosts = ask_stores::<HostDocument>(client, nodes, HOST_PATH, PROMPT_TIMEOUT).await;
    hosts.into_iter().filter_map(|(node, host)| Some((node, host.disk()?))).collect()
}

/// Checks that this node, and the candidates with these `names`, respond at their storage addresses.
pub(crate) async fn check_addresses(
    agent: &Agent,
    client: &PeerClient,
    names: &[String],
) -> Result<(), Waiting> {
    let nodes: Vec<NodeInfo> = {
        let view = agent.view();
        let is_new = |node| view.status(node) == Some(MemberStatus::Candidate);
        // An earlier node of this host may still be known.
        let is_meant = |state: &&NodeState| match state.name == view.my_state().name {
            true => state.node == view.me(),
            false => names.contains(&state.name) && is_new(state.node),
        };
        view.states().iter().filter(is_meant).map(NodeInfo::candidate).collect()
    };
    let found = ask_stores::<HostDocument>(client, &nodes, HOST_PATH, JOIN_TIMEOUT).await;
    match nodes.into_iter().find(|node| !found.contains_key(&node.id)) {
        Some(NodeInfo { name, addresses, .. }) => {
            Err(Waiting::Address { name, address: addresses.storage.unwrap_or_default() })
        }
        None => Ok(()),
    }
}

/// The partitions of the nodes that decide whether `new` may replace `old`.
pub(crate) async fn inventories(
    view: &ClusterView,
    client: &PeerClient,
    old: NodeId,
    new: NodeId,
) -> Inventories {
    // The old node goes first: its address is the new one's, whose refusal closes the connection.
    let mut all = ask_stores(client, view.node(old), PARTITIONS_PATH, JOIN_TIMEOUT).await;
    let others = witnesses(view, old).chain(view.node(new));
    all.extend(ask_stores(client, others, PARTITIONS_PATH, JOIN_TIMEOUT).await);
    all
}

/// Those of `nodes` that keep no hints for others than `old`.
pub(crate) async fn handed_off(
    client: &PeerClient,
    nodes: Vec<&NodeInfo>,
    old: NodeId,
) -> Vec<NodeId> {
    let all = ask_stores::<HintsDocument>(client, nodes, HINTS_PATH, JOIN_TIMEOUT).await;
    let is_done = |hints: &HintsDocument| {
        has_handed_off(old, hints.targets.iter().filter(|it| it.hints > 0).map(|it| it.node))
    };
    all.into_iter().filter(|(_, hints)| is_done(hints)).map(|(node, _)| node).collect()
}

/// Asks the `listed` seeds, and the current addresses of `name` unless it is empty, for their cluster.
pub(crate) async fn seeds(client: &PeerClient, listed: &[String], name: &str) -> Vec<SeedResponse> {
    let (mut found, mut responses) = (Vec::new(), Vec::new());
    if !name.is_empty() {
        match look_up(name).await {
            Ok(addresses) if !addresses.is_empty() => found = addresses,
            // A name without addresses counts as a host that does not respond.
            failed => {
                let has_cluster = Err(failed.err().unwrap_or_else(|| "no addresses".to_owned()));
                responses.push(SeedResponse {
                    address: name.to_owned(),
                    exists: true,
                    has_cluster,
                });
            }
        }
    }
    let listed = listed.iter().map(|address| (address.clone(), false));
    let mut asking = JoinSet::new();
    for (address, exists) in listed.chain(found.into_iter().map(|address| (address, true))) {
        let client = client.clone();
        asking.spawn(async move {
            let request = PeerRequest::get(&address, NODE_PATH, JOIN_TIMEOUT);
            let node = get::<NodeView>(&client, request).await;
            SeedResponse { has_cluster: node.map(|node| node.cluster.is_some()), address, exists }
        });
    }
    responses.extend(asking.join_all().await);
    responses.sort_by(|a, b| a.address.cmp(&b.address));
    responses
}

/// The version of the agent at `address`, which must be that of `node` if one is given.
///
/// Fails with the reason why it is unknown.
pub(crate) async fn version(
    client: &PeerClient,
    address: &str,
    node: Option<NodeId>,
) -> Result<Reply, String> {
    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
    let mut request = PeerRequest::get(address, VERSION_PATH, timeout);
    if let Some(node) = node {
        request = request.to(node);
    }
    let response = client.call(request).await.map_err(|error| error.to_string())?;
    match response.into_success() {
        Ok(response) => serde_json::from_slice(&response.body)
            .map(Reply::Version)
            .map_err(|error| error.to_string()),
        Err(problem) if OF_OLDER_RELEASE.contains(&problem.code()) => Ok(Reply::Older),
        Err(problem) => Err(problem.to_string()),
    }
}

/// The ring of the agent at `address`; `None` if it does not serve one.
pub(crate) async fn ring(client: &PeerClient, address: &str) -> Option<ClusterView> {
    let request = PeerRequest::get(address, RING_PATH, Duration::from_millis(GOSSIP_TIMEOUT_MS));
    ClusterView::from_snapshot(get(client, request).await.ok()?).ok()
}

async fn ask_stores<T: DeserializeOwned + Send + 'static>(
    client: &PeerClient,
    nodes: impl IntoIterator<Item = &NodeInfo>,
    path: &'static str,
    timeout: Duration,
) -> BTreeMap<NodeId, T> {
    let mut asking = JoinSet::new();
    for info in nodes {
        let (client, node, address) = (client.clone(), info.id, info.addresses.storage.clone());
        asking.spawn(async move {
            let request = PeerRequest::get(address.as_deref()?, path, timeout).to(node);
            Some((node, get(&client, request).await.ok()?))
        });
    }
    asking.join_all().await.into_iter().flatten().collect()
}

/// The document in the response, or the reason why there is none.
pub(crate) async fn get<T: DeserializeOwned>(
    client: &PeerClient,
    request: PeerRequest<'_>,
) -> Result<T, String> {
    let response = client.call(request).await.map_err(|error| match error {
        PeerError::NotSent(reason) => reason.to_string(),
        error => error.to_string(),
    })?;
    let response = response.into_success().map_err(|problem| problem.to_string())?;
    serde_json::from_slice(&response.body).map_err(|error| error.to_string())
}
