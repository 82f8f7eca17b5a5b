//! The failure detector for storage nodes, behind a lock. It uses only this process's own calls and
//! probes. A successful probe makes a node reachable again. An outage is logged once when it begins
//! and once when it ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::{FailureDetector, FailureKind, PeerChange};
use dynamo_core::time::Mono;
use parking_lot::{Mutex, MutexGuard};
use service_kit::rng::OsEntropy;
use service_kit::telemetry::hosts::{DownPeers, host_name};
use tokio::sync::Notify;

/// The failure detector.
#[derive(Debug)]
pub struct Reach {
    view: Mutex<FailureDetector>,
    recovered: Mutex<BTreeSet<NodeId>>,
    wake: Arc<Notify>,
    down: DownPeers,
}

impl Reach {
    /// Starts with all nodes reachable. `wake` is notified when a node is reachable again.
    pub fn new(wake: Arc<Notify>, down: DownPeers) -> Self {
        Self { wake, down, view: Mutex::default(), recovered: Mutex::default() }
    }

    /// True if `node` is considered reachable.
    pub fn reachable(&self, node: NodeId) -> bool {
        self.view().reachable(node)
    }

    /// Notes that a node responded.
    pub fn on_success(&self, node: NodeId, now: Mono, latency: Duration) {
        let change = self.view().on_success(node, now, latency);
        self.note(change);
    }

    /// Notes that a call to a node failed.
    pub fn on_failure(&self, node: NodeId, now: Mono, kind: FailureKind) {
        let change = self.view().on_failure(node, now, kind, &mut OsEntropy);
        self.note(change);
    }

    /// Notes the result of a probe.
    pub fn on_probe(&self, node: NodeId, now: Mono, ok: bool) {
        let change = self.view().on_probe(node, now, ok, &mut OsEntropy);
        self.note(change);
    }

    /// The nodes to probe now.
    pub fn due_probes(&self, now: Mono) -> Vec<NodeId> {
        self.view().due_probes(now, &mut OsEntropy)
    }

    /// Forgets nodes that are not part of the ring any more.
    pub fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        self.view().retain(&keep);
        self.down.retain(keep);
    }

    /// The nodes that became reachable again since the last call.
    pub fn take_recovered(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut *self.recovered.lock())
    }

    fn note(&self, change: Option<PeerChange>) {
        let Some(PeerChange { node, up }) = change else { return };
        self.down.update(node, &self.view());
        if up {
            tracing::info!(host = host_name(node), %node, "a storage node is reachable again");
            self.recovered.lock().insert(node);
            self.wake.notify_waiters();
        } else {
            tracing::warn!(host = host_name(node), %node, "a storage node is not reachable");
        }
    }

    fn view(&self) -> MutexGuard<'_, FailureDetector> {
        self.view.lock()
    }
}
