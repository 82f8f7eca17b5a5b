//! Probes, apart from user requests. A peer that is considered down is asked `GET /v1/ping` at
//! intervals, so that no user's request has to find out if it is back.
//!
//! A starting node sends the same request to every peer before it is ready. So no peer still
//! considers it down when a rolling restart stops the next node.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::ring::RingVersion;
use serde::Deserialize;
use service_kit::peer::probes::Probes;
use service_kit::peer::{PeerClient, PeerRequest};
use service_kit::shutdown::Shutdown;
use service_kit::time::Clock;
use tokio::task::JoinSet;

use super::health::PeerHealth;
use crate::limits::{PING_TIMEOUT, PROBE_TICK, SHORT_CALL_TIMEOUT};
use crate::node::Node;

/// Path of the probe.
pub const PING_PATH: &str = "/v1/ping";

/// Probes peers until the stop.
#[derive(Clone)]
pub struct Prober {
    pub me: NodeId,
    /// The client that calls peers.
    pub client: PeerClient,
    pub clock: Clock,
    /// The ring with the addresses of the peers.
    pub view: Arc<ArcSwapOption<ClusterView>>,
    /// The failure detector. It lists the peers to probe and gets the results.
    pub health: Arc<PeerHealth>,
}

impl std::fmt::Debug for Prober {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Prober")
    }
}

impl Prober {
    pub fn of(node: &Node) -> Self {
        Self {
            me: node.me,
            client: node.peers.client().clone(),
            clock: node.clock.clone(),
            view: Arc::clone(&node.view),
            health: Arc::clone(&node.health),
        }
    }

    /// Tells every node that takes part in requests that this node is up. Returns when all have
    /// responded, or after [`PING_TIMEOUT`]. A missing response has no effect: later requests to
    /// that node will find out.
    pub async fn announce(&self, view: &ClusterView) {
        let silent = self.ping_all(view, |_| true).await;
        tracing::debug!(?silent, "notified the peers that this node is up");
    }

    /// Pings the nodes that take part in requests and are `wanted`. Returns those that have not responded.
    pub async fn ping_all(
        &self,
        view: &ClusterView,
        wanted: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut pings = JoinSet::new();
        let peers = view.nodes().filter(|info| info.status.may_hold()).map(|info| info.id);
        for peer in peers.filter(|peer| *peer != self.me && wanted(*peer)) {
            let (prober, address) = (self.clone(), address_of(view, peer));
            pings.spawn(async move { (!prober.ping(peer, address).await).then_some(peer) });
        }
        pings.join_all().await.into_iter().flatten().collect()
    }

    /// The ring of the first node of `view` that responds with one, within [`SHORT_CALL_TIMEOUT`].
    pub async fn ring_of_a_peer(&self, view: &ClusterView) -> Option<RingVersion> {
        #[derive(Deserialize)]
        struct Pong {
            ring: Option<RingVersion>,
        }
        let mut pings = JoinSet::new();
        for peer in view.nodes().filter(|info| info.status.may_hold() && info.id != self.me) {
            let (client, node, address) =
                (self.client.clone(), peer.id, peer.addresses.storage.clone());
            pings.spawn(async move {
                let request = PeerRequest::get(address.as_deref()?, PING_PATH, SHORT_CALL_TIMEOUT);
                let response = client.call(request.to(node)).await.ok()?;
                serde_json::from_slice::<Pong>(&response.body).ok()?.ring
            });
        }
        while let Some(response) = pings.join_next().await {
            if let Ok(Some(ring)) = response {
                return Some(ring);
            }
        }
        None
    }

    /// Probes the peers that are due, until the stop.
    pub async fn run(self, shutdown: Shutdown) {
        let start_due = |probes: &mut Probes| {
            for node in self.health.due_probes(self.clock.mono()) {
                let prober = self.clone();
                probes.start(node, async move { prober.probe(node).await });
            }
        };
        Probes::default().run(PROBE_TICK, &shutdown, start_due).await;
    }

    async fn probe(&self, node: NodeId) {
        let address = self.view.load().as_deref().and_then(|view| address_of(view, node));
        let ok = self.ping(node, address).await;
        self.health.on_probe(node, self.clock.mono(), ok);
    }

    async fn ping(&self, node: NodeId, address: Option<String>) -> bool {
        let Some(address) = address else { return false };
        let request = PeerRequest::get(&address, PING_PATH, PING_TIMEOUT).to(node);
        self.client.call(request).await.is_ok_and(|answer| answer.status.is_success())
    }
}

fn address_of(view: &ClusterView, node: NodeId) -> Option<String> {
    view.node(node)?.addresses.storage.clone()
}
