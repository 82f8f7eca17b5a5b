//! The membership agent of this host. The worker asks it for the identity of this node if the data
//! directory is empty, and always follows its ring.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::membership::{NODE_PATH, NodeView};
use dynamo_core::membership::messages::ring::RingSnapshot;
use service_kit::disk::state_file::StateFileError;
use service_kit::peer::{PeerClient, PeerIdentity, PeerRequest};
use service_kit::readiness::Readiness;
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::hosts::learn_names;
use tokio::sync::{Notify, watch};

use crate::limits::{AGENT_RETRY, AGENT_TIMEOUT};
use crate::peers::reach::Reach;
use crate::progress::ProgressFile;

/// The readiness condition: a ring is known.
pub const RING_READY: &str = "ring";

/// Reads a ring snapshot.
pub fn parse_view(json: &[u8]) -> Result<ClusterView, String> {
    let snapshot: RingSnapshot = serde_json::from_slice(json).map_err(|e| e.to_string())?;
    ClusterView::for_process(snapshot).map_err(|e| e.to_string())
}

/// Asks the local agent for the identity of this host, until it responds or the process stops
/// (`None`).
pub async fn learn_node(client: &PeerClient, agent: &str, shutdown: &Shutdown) -> Option<NodeId> {
    let mut told = false;
    loop {
        match shutdown.unless_requested(ask_node(client, agent)).await? {
            Ok(node) => return Some(node),
            Err(error) if !told => {
                told = true;
                tracing::warn!(error, "waiting for the membership agent of this host");
            }
            Err(error) => tracing::debug!(error, "still waiting for the membership agent"),
        }
        shutdown.unless_requested(tokio::time::sleep(AGENT_RETRY)).await?;
    }
}

async fn ask_node(client: &PeerClient, agent: &str) -> Result<NodeId, String> {
    let request = PeerRequest::get(agent, NODE_PATH, AGENT_TIMEOUT);
    let answer = client.call(request).await.map_err(|error| error.to_string())?;
    let answer = answer.into_success().map_err(|problem| problem.to_string())?;
    let view: NodeView = serde_json::from_slice(&answer.body).map_err(|error| error.to_string())?;
    Ok(view.node)
}

/// Follows the ring, and passes every new one on.
#[derive(Debug)]
pub struct Follower {
    /// The current ring, for all other tasks.
    pub view: Arc<ArcSwapOption<ClusterView>>,
    /// The identity of this worker. Gets the id of the cluster.
    pub identity: PeerIdentity,
    /// The failure detector. Forgets nodes that are gone.
    pub reach: Arc<Reach>,
    /// The saved progress, which must belong to the same cluster.
    pub progress: Arc<ProgressFile>,
    /// The readiness of the process, which needs a first ring.
    pub readiness: Readiness,
    /// Notified of every change.
    pub changed: Arc<Notify>,
}

impl Follower {
    /// Takes over every new ring, until shutdown.
    ///
    /// Fails if the ring and the progress belong to different clusters.
    pub async fn run(
        self,
        mut rings: watch::Receiver<Option<Arc<ClusterView>>>,
        shutdown: Shutdown,
    ) -> Result<(), StateFileError> {
        let mut joined = None;
        loop {
            let view = rings.borrow_and_update().clone();
            if let Some(view) = view {
                if joined != Some(view.cluster()) {
                    self.progress.join_cluster(view.cluster())?;
                    joined = Some(view.cluster());
                }
                self.identity.set_cluster(view.cluster(), view.cluster_version());
                learn_names(&view);
                self.reach.retain(|node| view.is_present(node));
                self.view.store(Some(view));
                self.readiness.set(RING_READY);
                self.changed.notify_waiters();
            }
            match shutdown.unless_requested(rings.changed()).await {
                None | Some(Err(_)) => return Ok(()),
                Some(Ok(())) => {}
            }
        }
    }
}
