//! This node's part in its cluster: it follows the ring, takes over its partitions, and reports its
//! store to the local membership agent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::membership::{
    LOCAL_STORAGE_PATH, NODE_PATH, NodeView, StorageReport,
};
use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::membership::successions::Successions;
use dynamo_core::operators::messages::upgrade::{ProcessVersion, VERSION_PATH};
use dynamo_core::repair::transfer::Inventory;
use http::Method;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::launch::ServiceContext;
use service_kit::peer::gate::PeerGate;
use service_kit::peer::{PeerClient, PeerIdentity, PeerRequest, PeerResponse, ProcessRole};
use service_kit::readiness::Readiness;
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::hosts::learn_names;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::background::age::AgeKeeper;
use crate::host::AgentContact;
use crate::limits::{ADVERTISE_INTERVAL, AGENT_RETRY, AGENT_TIMEOUT, RING_CATCH_UP, SIZE_INTERVAL};
use crate::node::Node;
use crate::node_file::NodeFileError;
use crate::peers::probe::Prober;
use crate::store::StoreError;

/// Readiness condition: a ring is known, this node may serve under it, and its peers know that it
/// is up.
pub const RING_READY: &str = "ring";

/// Reads a ring snapshot.
pub fn parse_view(json: &[u8]) -> Result<ClusterView, String> {
    let snapshot: RingSnapshot = serde_json::from_slice(json).map_err(|e| e.to_string())?;
    ClusterView::for_process(snapshot).map_err(|e| e.to_string())
}

/// The identity of a process whose files are not open yet: a random node id, in the role of a router,
/// which may have any id.
pub(crate) fn anonymous<C>(context: &ServiceContext<C>) -> PeerIdentity {
    let nobody = NodeId::random(&mut context.entropy.clone());
    PeerIdentity::new(nobody, Incarnation(0), ProcessRole::Router, None)
        .proven_by(context.peer_auth.clone())
}

/// Asks the local agent for this host's identity until it responds. `None` if the process stops
/// first.
pub async fn learn_node(client: &PeerClient, agent: &str, shutdown: &Shutdown) -> Option<NodeId> {
    let mut told = String::new();
    loop {
        let answer = shutdown.unless_requested(agent_get(client, agent, NODE_PATH)).await?;
        let node = answer.and_then(|answer| {
            serde_json::from_slice::<NodeView>(&answer.body).map_err(|error| {
                Problem::new(
                    ErrorCode::BadJson,
                    format!("invalid response from the membership agent: {error}"),
                )
            })
        });
        match node {
            Ok(view) => return Some(view.node),
            Err(error) if error.detail() != told => {
                error.detail().clone_into(&mut told);
                tracing::warn!(%error, "waiting for the membership agent of this host");
            }
            Err(error) => tracing::debug!(%error, "still waiting for the membership agent"),
        }
        shutdown.unless_requested(tokio::time::sleep(AGENT_RETRY)).await?;
    }
}

/// Waits until the local agent knows a cluster version at which this build works.
pub(crate) async fn until_upgraded(client: &PeerClient, agent: &str) {
    loop {
        let response = agent_get(client, agent, VERSION_PATH).await.ok();
        let version =
            response.and_then(|it| serde_json::from_slice::<ProcessVersion>(&it.body).ok());
        if version.is_some_and(|version| version.cluster_version.is_current()) {
            return;
        }
        tokio::time::sleep(AGENT_RETRY).await;
    }
}

async fn agent_get(client: &PeerClient, agent: &str, path: &str) -> Result<PeerResponse, Problem> {
    call(client, agent, Method::GET, path, Bytes::new()).await
}

async fn call(
    client: &PeerClient,
    agent: &str,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<PeerResponse, Problem> {
    let request = PeerRequest::idempotent(method, agent, path, AGENT_TIMEOUT).json(body);
    // A stop must not wait for the handshake of a frozen agent.
    let request = PeerRequest { fails_over: true, ..request };
    let answer = client.call(request).await.map_err(|error| {
        Problem::new(
            ErrorCode::NotReady,
            format!("the membership agent is not responding: {error}"),
        )
    })?;
    answer.into_success()
}

/// Takes over every new ring, until the stop.
///
/// Returns [`NodeFileError::Foreign`] if the ring belongs to another cluster than the data.
pub async fn follow(
    node: Arc<Node>,
    identity: PeerIdentity,
    mut rings: watch::Receiver<Option<Arc<ClusterView>>>,
    readiness: Readiness,
    prober: Prober,
    changed: Arc<tokio::sync::Notify>,
    shutdown: Shutdown,
) -> Result<(), NodeFileError> {
    // They end with this function. New rings do not wait for silent peers.
    let mut tasks = JoinSet::new();
    if shutdown.unless_requested(catch_up(&node, &mut rings, &prober)).await.is_none() {
        return Ok(());
    }
    let mut unready = Some((prober, readiness));
    loop {
        let view = rings.borrow_and_update().clone();
        if let Some(view) = view {
            *node.adopting_since.lock() = Some(node.clock.mono());
            learn_names(&view);
            node.epochs.join_cluster(view.cluster())?;
            let noting = node.initialize_spread(&view);
            let Some(()) = shutdown.unless_requested(noting).await else { return Ok(()) };
            node.epochs.raise_version(view.cluster_version());
            identity.set_cluster(view.cluster(), view.cluster_version());
            if unready.is_some() {
                let checking = AgeKeeper::start(Arc::clone(&node), &view);
                let Some(keeper) = shutdown.unless_requested(checking).await else { return Ok(()) };
                tasks.spawn(keeper.run());
            }
            let mut told = false;
            while let Err(error) = adopt(&node, &view).await {
                // Until the store accepts writes again, the node uses the previous ring.
                if !std::mem::replace(&mut told, true) {
                    tracing::error!(%error, "a new ring could not be applied; trying again");
                }
                let pause = tokio::time::sleep(AGENT_RETRY);
                if shutdown.unless_requested(pause).await.is_none() {
                    return Ok(());
                }
            }
            *node.adopting_since.lock() = None;
            if let Some((prober, readiness)) = unready.take() {
                tasks.spawn(async move {
                    prober.announce(&view).await;
                    readiness.set(RING_READY);
                });
            }
            changed.notify_one();
        }
        match shutdown.unless_requested(rings.changed()).await {
            None | Some(Err(_)) => return Ok(()),
            Some(Ok(())) => {}
        }
    }
}

/// Lets `gate` accept the processes of a host that has started over, until the stop.
pub(crate) async fn follow_successions(
    gate: PeerGate,
    mut rings: watch::Receiver<Option<Arc<ClusterView>>>,
    shutdown: Shutdown,
) {
    let mut successions = Successions::default();
    loop {
        let view = rings.borrow_and_update().clone();
        for node in view.iter().flat_map(|view| view.nodes()) {
            if successions.has_started_over(node) {
                gate.start_over(node.id, node.incarnation);
            }
        }
        let Some(Ok(())) = shutdown.unless_requested(rings.changed()).await else { return };
    }
}

/// Waits for the first ring, and then briefly for a newer one if a peer uses that. The node may have
/// been replaced while it was down, and would acknowledge writes that the cluster rejects.
async fn catch_up(
    node: &Node,
    rings: &mut watch::Receiver<Option<Arc<ClusterView>>>,
    prober: &Prober,
) {
    let stored = rings.wait_for(Option::is_some).await.ok().and_then(|view| view.clone());
    let Some(stored) = stored else { return };
    tokio::time::sleep(node.remaining_wait(Some(&stored))).await;
    let theirs = prober.ring_of_a_peer(&stored).await;
    let is_current = |view: &Option<Arc<ClusterView>>| {
        view.as_ref().is_some_and(|view| !view.is_behind(theirs, None))
    };
    if tokio::time::timeout(RING_CATCH_UP, rings.wait_for(is_current)).await.is_err() {
        tracing::warn!("a peer has a newer ring, which the agent of this host does not provide");
    }
}

/// Uses `view` from now on. First the inventory and the tree of each replication factor are changed
/// to fit the new ring.
async fn adopt(node: &Node, view: &Arc<ClusterView>) -> Result<(), StoreError> {
    node.adopt_inventory(view).await?;
    node.store.follow_links(view);
    node.use_view(view);
    // Set after the view, so that the metric never names a ring that is not in use yet.
    let number = i64::try_from(view.version().number).unwrap_or(i64::MAX);
    node.metrics.ring_version.set(number);
    let known = |peer: NodeId| view.is_present(peer);
    node.health.retain(known);
    node.peers.retain(known);
    let (mut up, mut down) = (0, 0);
    node.health.with(|health| {
        for peer in view.members().filter(|peer| peer.id != node.me) {
            *(if health.reachable(peer.id) { &mut up } else { &mut down }) += 1;
        }
    });
    node.metrics.peers.up.set(up);
    node.metrics.peers.down.set(down);
    node.handoff.wake();
    node.age.new_ring.notify_one();
    node.store.feed_wake().notify_one();
    Ok(())
}

/// Reports the store to the local agent each second and on every change, until the stop.
pub async fn advertise(
    node: Arc<Node>,
    client: PeerClient,
    agent: String,
    changed: Arc<tokio::sync::Notify>,
    shutdown: Shutdown,
) {
    let mut healthy = true;
    let (mut bytes, mut size_due) = (None, node.clock.mono());
    loop {
        if node.clock.mono() >= size_due {
            // The sample may be a hundred reads from the disk, so it runs apart from the requests.
            let sampled = Arc::clone(&node);
            let estimate = tokio::task::spawn_blocking(move || sampled.store.estimated_bytes());
            bytes = estimate.await.unwrap_or(bytes);
            size_due = node.clock.deadline(SIZE_INTERVAL);
        }
        let file = node.epochs.file();
        let inventory = node.possession.inventory();
        let local = StorageReport {
            node: node.me,
            store_id: file.store_id,
            epoch: node.epochs.actor().epoch,
            incarnation: file.incarnation,
            holds: inventory.as_deref().map(Inventory::advertised),
            buckets: inventory.as_deref().and_then(Inventory::held),
            leftover: inventory.as_deref().is_some_and(Inventory::has_leftover),
            bytes,
        };
        // Ids, numbers and text always encode. The agent would refuse an empty body.
        let body = serde_json::to_vec(&local).unwrap_or_default().into();
        let sent = node.clock.mono();
        match call(&client, &agent, Method::POST, LOCAL_STORAGE_PATH, body).await {
            Ok(response) => {
                healthy = true;
                let view = serde_json::from_slice::<NodeView>(&response.body).ok();
                let lacks_history = view.as_ref().is_some_and(|view| view.lacks_history);
                let awaits_cluster = view.as_ref().is_some_and(|view| view.cluster.is_none());
                let join_obstacle = view.and_then(|view| view.join_obstacle);
                *node.agent.lock() = AgentContact {
                    failing_since: None,
                    join_obstacle,
                    lacks_history,
                    awaits_cluster,
                };
            }
            Err(problem) => {
                node.agent.lock().failing_since.get_or_insert(sent);
                // One line per outage, not one per second.
                if std::mem::replace(&mut healthy, false) {
                    tracing::warn!(%problem, "the report to the membership agent failed");
                }
            }
        }
        tokio::select! {
            () = shutdown.requested() => return,
            () = changed.notified() => {}
            () = tokio::time::sleep(pause(healthy)) => {}
        }
    }
}

fn pause(healthy: bool) -> Duration {
    if healthy { ADVERTISE_INTERVAL } else { AGENT_RETRY }
}
