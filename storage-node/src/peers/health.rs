//! The state of the peers as this process sees it: the pure failure detector behind a lock. It
//! learns from this process's own traffic, and from the probes that tell when a peer is up again.

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::operators::messages::peers::{PeerMark, PeerSight};
use dynamo_core::requests::failure_detector::{FailureDetector, FailureKind, PeerChange};
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use prometheus::Registry;
use service_kit::metrics::MetricsError;
use service_kit::rng::OsEntropy;
use service_kit::telemetry::hosts::{DownPeers, host_name};
use tokio::sync::Notify;

use super::times::PeerTimes;
use crate::metrics::PeerMetricsSet;

/// The failure detector of this process.
#[derive(Debug)]
pub struct PeerHealth {
    view: Mutex<FailureDetector>,
    recovered: Mutex<BTreeSet<NodeId>>,
    wake: Notify,
    metrics: PeerMetricsSet,
    down: DownPeers,
    /// Recent response times of the peers.
    pub times: PeerTimes,
}

impl PeerHealth {
    /// Creates a detector that considers every peer up.
    pub fn register(metrics: PeerMetricsSet, registry: &Registry) -> Result<Self, MetricsError> {
        Ok(Self {
            view: Mutex::new(FailureDetector::new()),
            recovered: Mutex::default(),
            wake: Notify::new(),
            times: PeerTimes::new(metrics.p99.clone()),
            metrics,
            down: DownPeers::register(registry)?,
        })
    }

    /// Reads the failure detector, for example to start an operation.
    pub fn with<T>(&self, look: impl FnOnce(&FailureDetector) -> T) -> T {
        look(&self.view.lock())
    }

    /// Notes that a peer responded.
    pub fn on_success(&self, node: NodeId, now: Mono, latency: Duration) {
        self.times.observe(node, latency);
        let change = self.view.lock().on_success(node, now, latency);
        self.note(change);
    }

    /// Notes that a peer failed.
    pub fn on_failure(&self, node: NodeId, now: Mono, kind: FailureKind) {
        if let FailureKind::Timeout { waited } = kind {
            self.times.observe(node, waited);
        }
        let change = self.view.lock().on_failure(node, now, kind, &mut OsEntropy);
        self.note(change);
    }

    /// Notes that a peer took longer than it was given.
    pub fn on_overdue(&self, node: NodeId, now: Mono) {
        self.view.lock().on_overdue(node, now);
    }

    /// True if a fallback may be asked because `late` has exceeded its hedge delay.
    pub fn may_bypass(&self, late: NodeId, now: Mono) -> bool {
        self.view.lock().may_bypass(late, now)
    }

    /// Notes that a peer sent a message to this node.
    pub fn on_heard(&self, node: NodeId, now: Mono) {
        self.view.lock().on_heard(node, now);
    }

    /// Notes the end of a probe.
    pub fn on_probe(&self, node: NodeId, now: Mono, ok: bool) {
        let change = self.view.lock().on_probe(node, now, ok, &mut OsEntropy);
        self.note(change);
    }

    /// The peers to probe now.
    pub fn due_probes(&self, now: Mono) -> Vec<NodeId> {
        self.view.lock().due_probes(now, &mut OsEntropy)
    }

    /// Forgets peers that are not part of the ring any more.
    pub fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        self.view.lock().retain(&keep);
        self.down.retain(&keep);
        self.times.retain(keep);
    }

    /// The measured response times and the state of each of `peers`.
    pub fn sights(&self, peers: impl Iterator<Item = NodeId>) -> Vec<PeerSight> {
        let recent = self.times.recent();
        let view = self.view.lock();
        let micros = |took: Duration| u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let sight = |node| {
            let took = recent.get(&node).copied().unwrap_or_default();
            PeerSight {
                node,
                state: PeerMark::of(&view, node),
                messages: took.messages,
                p50_us: took.p50.map(micros),
                p99_us: took.p99.map(micros),
            }
        };
        peers.map(sight).collect()
    }

    /// The peers that came back since the last call.
    pub fn take_recovered(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut *self.recovered.lock())
    }

    /// Returns when a peer has come back.
    pub async fn recovery(&self) {
        self.wake.notified().await;
    }

    fn note(&self, change: Option<PeerChange>) {
        let Some(PeerChange { node, up }) = change else { return };
        self.down.update(node, &self.view.lock());
        if up {
            tracing::info!(host = host_name(node), %node, "a peer is reachable again");
            self.metrics.came_up.inc();
            self.metrics.up.inc();
            self.metrics.down.dec();
            self.recovered.lock().insert(node);
            self.wake.notify_one();
        } else {
            tracing::warn!(host = host_name(node), %node, "a peer is not reachable");
            self.metrics.went_down.inc();
            self.metrics.up.dec();
            self.metrics.down.inc();
        }
    }
}
