//! Status of this process, its store, its load and its peers.

use axum::extract::State;
use axum::{Extension, Json};
use dynamo_core::id::{ClusterId, Incarnation, NodeId, StoreId};
use dynamo_core::limits::{PEER_SIGHT_WINDOW_S, TREE_LEAF_BITS};
use dynamo_core::operators::messages::load::LoadDocument;
use dynamo_core::operators::messages::peers::{PeerList, PeersDocument};
use dynamo_core::operators::messages::upgrade::ProcessVersion;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::WallMs;
use serde::{Deserialize, Serialize};
use service_kit::http::error::Problem;
use service_kit::http::json::StrictJson;
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::PeerContext;

use super::Api;
use crate::node::Node;
use crate::peers::probe::Prober;

/// Identity and state of the responding node.
#[derive(Debug, Serialize, Deserialize)]
pub struct PingDocument {
    pub node: NodeId,
    /// Its cluster, if known.
    pub cluster: Option<ClusterId>,
    /// The incarnation of this process.
    pub incarnation: Incarnation,
    /// The ring in use.
    pub ring: Option<RingVersion>,
    pub store: StoreStatus,
    /// The result of `/readyz`.
    #[serde(default)]
    pub ready: bool,
}

/// The store of a node.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoreDocument {
    pub store_id: StoreId,
    pub state: StoreStatus,
    /// The state of the hint file.
    pub hints_state: StoreStatus,
    /// The actor epoch.
    pub epoch: u64,
    /// Records, tombstones included. Absent while they cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// Writes waiting for the disk.
    pub queue: usize,
    /// Keys whose record is unreadable.
    pub corrupt_keys: usize,
    /// Partitions held completely.
    pub partitions_held: usize,
    /// The Merkle tree and the scrub.
    pub tree: TreeDocument,
}

/// The Merkle tree of a store, and the progress of the scrub.
#[derive(Debug, Serialize, Deserialize)]
pub struct TreeDocument {
    /// `built` or `building`.
    pub state: TreeState,
    /// Changes that are not folded into the tree's blocks yet.
    pub log_entries: usize,
    /// Leaves that the current pass has compared with their records.
    pub scrubbed_leaves: u32,
    /// Leaves of a full pass.
    pub leaves: u32,
    /// Suspect leaves, which are compared next.
    pub suspects: usize,
    /// Start of the current pass.
    pub pass_started_ms: WallMs,
    /// End of the last full pass. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_full_ms: Option<WallMs>,
}

/// `GET /v1/ping`. A ping from a storage node counts as evidence that the sender is up, and may have news
/// of the age of this store.
pub async fn ping(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
) -> Result<Json<PingDocument>, Problem> {
    let node = &api.node;
    node.check_identity()?;
    if let Some(peer) = peer.sender.filter(|peer| peer.role == ProcessRole::Storage) {
        node.health.on_heard(peer.node, node.clock.mono());
        node.ask_again(peer.node).await;
    }
    let file = node.epochs.file();
    Ok(Json(PingDocument {
        node: node.me,
        cluster: file.cluster_id,
        incarnation: file.incarnation,
        ring: node.view.load().as_deref().map(|view| view.version()),
        store: node.store_status(),
        ready: node.standing.is_ready(),
    }))
}

/// `GET /v1/store`. Reports the store's state, so it responds in any state.
pub async fn store(State(api): State<Api>) -> Json<StoreDocument> {
    let node: &Node = &api.node;
    let stats = node.store.stats();
    let tree = node.store.tree_stats();
    Json(StoreDocument {
        store_id: node.epochs.file().store_id,
        state: node.store_status(),
        hints_state: node.hints.state(),
        epoch: node.epochs.actor().epoch,
        records: stats.records,
        queue: stats.queue,
        corrupt_keys: stats.corrupt_keys,
        partitions_held: node.possession.inventory().map_or(0, |all| all.advertised().len()),
        tree: TreeDocument {
            state: tree.state,
            log_entries: tree.log_entries,
            scrubbed_leaves: tree.scrubbed_leaves,
            leaves: 1 << TREE_LEAF_BITS,
            suspects: tree.suspects,
            pass_started_ms: tree.pass_started,
            last_full_ms: tree.last_full,
        },
    })
}

/// `GET /v1/load`.
pub async fn load(State(api): State<Api>) -> Json<LoadDocument> {
    Json(LoadDocument { node: api.node.me, windows: api.node.load.windows() })
}

/// `GET /v1/peers`.
pub async fn peers(State(api): State<Api>) -> Json<PeersDocument> {
    let node: &Node = &api.node;
    let view = node.view.load_full();
    let nodes = view.iter().flat_map(|view| view.nodes());
    let others = nodes.filter(|info| info.id != node.me && info.status.may_hold());
    let peers = node.health.sights(others.map(|info| info.id));
    let store = node.store_status();
    Json(PeersDocument { node: node.me, window_s: PEER_SIGHT_WINDOW_S, store, peers })
}

/// `POST /v1/peers/ping`.
pub async fn ping_peers(
    State(Api { node, .. }): State<Api>,
    StrictJson(wanted): StrictJson<PeerList>,
) -> Result<Json<PeerList>, Problem> {
    let view = node.ring()?;
    let peers = Prober::of(&node).ping_all(&view, |peer| wanted.peers.contains(&peer)).await;
    Ok(Json(PeerList { peers }))
}

/// `GET /v1/version`.
pub async fn version(State(api): State<Api>) -> Json<ProcessVersion> {
    Json(ProcessVersion::new(api.node.epochs.file().cluster_version))
}
