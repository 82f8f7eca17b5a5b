//! Measurements of each storage node from this router's own traffic: requests in flight, latency,
//! and if it responds at all. There is one lock, held for a few table look-ups per request.
//!
//! Not here: the choice of a coordinator from these measurements
//! ([`dynamo_core::requests::routing`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::limits::BURST_US_MAX;
use dynamo_core::requests::budget::Budget;
use dynamo_core::requests::failure_detector::{FailureDetector, FailureKind, PeerState};
use dynamo_core::requests::routing::{
    Bursts, CoordinatorOrder, Coordinators, NodeLoad, Purpose, aged_latency, coordinator_order,
};
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::rng::OsEntropy;
use service_kit::telemetry::hosts::host_name;

use crate::limits::{HEDGES, UNWRITABLE_CHECK, WATCH_CHECK};

/// The state and traffic of all storage nodes, as this process sees them.
#[derive(Debug)]
pub struct Balance {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    failures: FailureDetector,
    traffic: BTreeMap<NodeId, Traffic>,
    hedges: Budget,
    bursts: Bursts,
    /// Nodes that were late. They will be pinged to find out if they are still up.
    doubted: BTreeSet<NodeId>,
}

/// This router's traffic with one node.
#[derive(Debug, Default, Clone, Copy)]
struct Traffic {
    in_flight: u32,
    /// Gets that wait there for a change. They are no load.
    watches: u32,
    /// Time of its last response.
    answered: Mono,
    /// Time of the last ping on behalf of a watch, or to find out if it stores writes again.
    checked: Mono,
    /// True from a refusal by its store until a ping finds that healthy. Other nodes are preferred
    /// meanwhile, also for reads: it misses writes.
    is_unwritable: bool,
    /// True from a late request until the next response or ping. Other nodes are preferred meanwhile,
    /// because a change that a frozen node has taken waits until that counts as down.
    is_doubted: bool,
    /// True from a failed ping until the next response.
    is_silent: bool,
    /// The last response that the failure detector was told of.
    told_answer: Once,
}

/// Lets one observation of a moment pass. The operations of a message are answered together.
/// Counted singly, they would make the node's latency look steadier than it is, which causes needless
/// hedges.
#[derive(Debug, Default, Clone, Copy)]
struct Once(Option<Mono>);

impl Once {
    fn passes(&mut self, now: Mono) -> bool {
        let is_new = self.0.is_none_or(|at| now.since(at) >= Duration::from_micros(BURST_US_MAX));
        if is_new {
            self.0 = Some(now);
        }
        is_new
    }
}

/// One request that a node has not responded yet. Dropping it removes it from the count.
#[derive(Debug)]
pub struct InFlight<'a> {
    balance: &'a Balance,
    node: NodeId,
}

/// One get that waits at a node for a change. Dropping it removes it from the count.
#[derive(Debug)]
pub struct Watching<'a> {
    balance: &'a Balance,
    node: NodeId,
}

/// A balance without measurements: every node counts as up.
impl Default for Balance {
    fn default() -> Self {
        let inner = Inner {
            failures: FailureDetector::new(),
            traffic: BTreeMap::new(),
            hedges: Budget::new(HEDGES),
            bursts: Bursts::default(),
            doubted: BTreeSet::new(),
        };
        Self { inner: Mutex::new(inner) }
    }
}

impl Balance {
    /// The coordinators of one request in the order in which they are tried.
    pub fn order(
        &self,
        sets: &ReplicaSets,
        purpose: Purpose,
        preferred: Option<NodeId>,
        now: Mono,
    ) -> CoordinatorOrder {
        let mut inner = self.inner.lock();
        if purpose != Purpose::Watch {
            inner.hedges.earn();
        }
        let mut bursts = std::mem::take(&mut inner.bursts);
        let load = |node| inner.load(node, purpose, now);
        let mut order = coordinator_order(sets, purpose, preferred, load, &mut OsEntropy);
        bursts.join(&mut order, sets, purpose, load, now);
        inner.bursts = bursts;
        order
    }

    /// The state of `node`.
    pub fn state(&self, node: NodeId) -> PeerState {
        self.inner.lock().failures.state(node)
    }

    /// Counts a request on its way to `node`.
    pub fn sending(&self, node: NodeId) -> InFlight<'_> {
        self.inner.lock().traffic.entry(node).or_default().in_flight += 1;
        InFlight { balance: self, node }
    }

    /// Counts a get that waits at `node` for a change.
    pub fn watching(&self, node: NodeId) -> Watching<'_> {
        self.inner.lock().traffic.entry(node).or_default().watches += 1;
        Watching { balance: self, node }
    }

    /// Schedules a ping of `node` if it has not responded recently. A watch needs this, because it
    /// cannot tell a node that is gone from one at which nothing changes.
    pub fn check_silent(&self, node: NodeId, now: Mono) {
        let mut inner = self.inner.lock();
        let traffic = inner.traffic.entry(node).or_default();
        if now.since(traffic.answered.max(traffic.checked)) >= WATCH_CHECK {
            traffic.checked = now;
            inner.doubted.insert(node);
        }
    }

    /// `node` answered.
    pub fn answered(&self, node: NodeId, now: Mono, latency: Duration) {
        let mut inner = self.inner.lock();
        let traffic = inner.traffic.entry(node).or_default();
        (traffic.answered, traffic.is_doubted, traffic.is_silent) = (now, false, false);
        if !traffic.told_answer.passes(now) {
            return;
        }
        let change = inner.failures.on_success(node, now, latency);
        drop(inner);
        report(change);
    }

    /// `node` did not respond.
    pub fn failed(&self, node: NodeId, now: Mono, kind: FailureKind) {
        let mut inner = self.inner.lock();
        // The next response is news, however soon it comes.
        inner.traffic.entry(node).or_default().told_answer = Once::default();
        let change = inner.failures.on_failure(node, now, kind, &mut OsEntropy);
        drop(inner);
        report(change);
    }

    /// `node` is late with a request. It may be down or busy, or wait for replicas that are down.
    /// So its silence does not count as a failure. A ping finds out if the node is up.
    pub fn overdue(&self, node: NodeId, now: Mono) {
        let mut inner = self.inner.lock();
        inner.failures.on_overdue(node, now);
        inner.traffic.entry(node).or_default().is_doubted = true;
        inner.doubted.insert(node);
    }

    /// The store of `node` has refused a write, because its disk is full, stalled or failing. Or
    /// the node has declined to coordinate.
    pub fn unwritable(&self, node: NodeId) {
        self.inner.lock().traffic.entry(node).or_default().is_unwritable = true;
    }

    /// The nodes to ping that are not known to be down: those that were late since the last call,
    /// and now and then those that store no writes.
    pub fn doubted(&self, now: Mono) -> Vec<NodeId> {
        let mut inner = self.inner.lock();
        let mut doubted = std::mem::take(&mut inner.doubted);
        for (node, traffic) in &mut inner.traffic {
            if traffic.is_unwritable && now.since(traffic.checked) >= UNWRITABLE_CHECK {
                traffic.checked = now;
                doubted.insert(*node);
            }
        }
        doubted.into_iter().filter(|node| inner.failures.reachable(*node)).collect()
    }

    /// Reports the ping of a doubted node: whether it stores writes, or why it did not respond. In
    /// that case it is pinged again until it responds or counts as down.
    pub fn pinged(&self, node: NodeId, now: Mono, is_writable: Result<bool, FailureKind>) {
        self.inner.lock().traffic.entry(node).or_default().is_silent = is_writable.is_err();
        match is_writable {
            Ok(is_writable) => {
                let mut inner = self.inner.lock();
                let traffic = inner.traffic.entry(node).or_default();
                (traffic.is_unwritable, traffic.is_doubted) = (!is_writable, false);
            }
            Err(kind) => {
                self.failed(node, now, kind);
                self.inner.lock().doubted.insert(node);
            }
        }
    }

    /// The nodes that are to be probed now.
    pub fn due_probes(&self, now: Mono) -> Vec<NodeId> {
        self.inner.lock().failures.due_probes(now, &mut OsEntropy)
    }

    /// Reports the result of a probe.
    pub fn probed(&self, node: NodeId, now: Mono, ok: bool) {
        let mut inner = self.inner.lock();
        let traffic = inner.traffic.entry(node).or_default();
        traffic.is_doubted &= !ok;
        traffic.is_silent = !ok;
        let change = inner.failures.on_probe(node, now, ok, &mut OsEntropy);
        drop(inner);
        report(change);
    }

    /// Forgets nodes that the ring no longer knows.
    pub fn retain(&self, known: impl Fn(NodeId) -> bool) {
        let mut inner = self.inner.lock();
        inner.failures.retain(&known);
        let is_used = |traffic: &Traffic| traffic.in_flight > 0 || traffic.watches > 0;
        inner.traffic.retain(|node, traffic| is_used(traffic) || known(*node));
    }
}

impl Coordinators for Balance {
    fn state(&self, node: NodeId) -> PeerState {
        self.state(node)
    }

    fn hedge_delay(&self, node: NodeId) -> Duration {
        self.inner.lock().failures.hedge_delay(node)
    }

    fn is_silent(&self, node: NodeId) -> bool {
        let inner = self.inner.lock();
        !inner.failures.may_answer(node)
            || inner.traffic.get(&node).is_some_and(|traffic| traffic.is_silent)
    }

    fn may_repeat(&self, now: Mono) -> bool {
        self.inner.lock().hedges.spend(now)
    }
}

impl Inner {
    fn load(&self, node: NodeId, purpose: Purpose, now: Mono) -> NodeLoad {
        let traffic = self.traffic.get(&node).copied().unwrap_or_default();
        let latency = self.failures.latency(node).unwrap_or_default();
        let (in_flight, latency_us) = match purpose {
            // Watches are spread evenly: the wait is long wherever it is.
            Purpose::Watch => (traffic.watches, 0),
            _ => (traffic.in_flight, aged_latency(latency, now.since(traffic.answered))),
        };
        NodeLoad {
            state: self.failures.state(node),
            slow: traffic.is_unwritable || traffic.is_doubted || !self.failures.routable(node),
            in_flight,
            latency_us,
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut inner = self.balance.inner.lock();
        if let Some(traffic) = inner.traffic.get_mut(&self.node) {
            traffic.in_flight = traffic.in_flight.saturating_sub(1);
        }
    }
}

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        let mut inner = self.balance.inner.lock();
        if let Some(traffic) = inner.traffic.get_mut(&self.node) {
            traffic.watches = traffic.watches.saturating_sub(1);
        }
    }
}

/// Logs that a node went down or came back.
fn report(change: Option<dynamo_core::requests::failure_detector::PeerChange>) {
    match change {
        Some(change) if change.up => {
            tracing::info!(host = host_name(change.node), node = %change.node, "storage node is back")
        }
        Some(change) => {
            tracing::warn!(host = host_name(change.node), node = %change.node, "storage node does not respond")
        }
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::limits::{BURST_REQUESTS_MAX, PEER_SLOW_STRIKES};

    use super::*;

    #[test]
    fn requests_of_one_moment_share_a_coordinator_until_the_burst_is_full() {
        let owners = vec![NodeId(1), NodeId(2), NodeId(3)];
        let sets =
            ReplicaSets { holders: owners.clone(), owners, pending: vec![], fallbacks: vec![] };
        let balance = Balance::default();
        let send = || balance.sending(balance.order(&sets, Purpose::Read, None, Mono(0)).nodes[0]);
        let burst: Vec<_> = (0..BURST_REQUESTS_MAX).map(|_| send()).collect();
        assert!(burst.iter().all(|request| request.node == burst[0].node));
        assert_ne!(send().node, burst[0].node);
    }

    /// The hedge delay with a node after messages of `operations` each. `None` is one that was late.
    fn hedge_delay_after(messages: &[Option<u64>], operations: u64) -> Duration {
        let (balance, node) = (Balance::default(), NodeId(1));
        for (second, latency_ms) in (1..).zip(messages) {
            balance.answered(NodeId(2), Mono(second * 1_000_000), Duration::from_millis(1));
            for now in (0..operations).map(|index| Mono(second * 1_000_000 + index * 10)) {
                match latency_ms {
                    Some(ms) => balance.answered(node, now, Duration::from_millis(*ms)),
                    None => balance.overdue(node, now),
                }
            }
        }
        balance.hedge_delay(node)
    }

    #[test]
    fn the_operations_of_one_message_are_one_observation() {
        let always_late = [None; PEER_SLOW_STRIKES as usize];
        for messages in [&[Some(10), Some(40), Some(10)][..], &[Some(10), None], &[Some(500)]] {
            assert_eq!(
                hedge_delay_after(messages, 32),
                hedge_delay_after(messages, 1),
                "{messages:?}"
            );
        }
        assert_eq!(hedge_delay_after(&always_late, 32), Duration::ZERO);
    }

    #[test]
    fn a_cluster_that_is_busy_as_a_whole_is_given_its_usual_time() {
        let (balance, latency) = (Balance::default(), Duration::from_millis(300));
        for node in [1, 2, 3] {
            balance.answered(NodeId(node), Mono(0), latency);
        }
        assert!(balance.hedge_delay(NodeId(1)) > latency);
    }

    #[test]
    fn a_node_that_stores_no_writes_is_avoided_until_a_ping_finds_it_healthy() {
        let owners = vec![NodeId(1), NodeId(2)];
        let sets =
            ReplicaSets { holders: owners.clone(), owners, pending: vec![], fallbacks: vec![] };
        let (balance, node, now) = (Balance::default(), NodeId(1), Mono(0).plus(UNWRITABLE_CHECK));
        let is_chosen = || {
            (0..64).any(|_| balance.order(&sets, Purpose::Write, Some(node), now).nodes[0] == node)
        };
        balance.unwritable(node);
        balance.answered(node, now, Duration::ZERO);
        assert!(!is_chosen(), "a successful read proves nothing");
        assert_eq!((balance.doubted(now), balance.doubted(now)), (vec![node], vec![]));
        balance.pinged(node, now, Ok(true));
        assert!(is_chosen());
    }

    #[test]
    fn a_late_node_is_avoided_until_it_responds() {
        let (balance, node, now) = (Balance::default(), NodeId(1), Mono(0));
        let is_avoided = || balance.inner.lock().load(node, Purpose::Write, now).slow;
        balance.overdue(node, now);
        assert!(is_avoided());
        balance.pinged(node, now, Ok(true));
        assert!(!is_avoided());
    }

    #[test]
    fn an_answer_right_after_a_failure_counts() {
        let (balance, node, now) = (Balance::default(), NodeId(1), Mono(0));
        balance.answered(node, now, Duration::ZERO);
        balance.failed(node, now, FailureKind::Refused);
        balance.answered(node, now, Duration::ZERO);
        assert_eq!(balance.state(node), PeerState::Up);
    }
}
