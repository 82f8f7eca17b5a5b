//! Random walks: events come in any order. An operation must conclude once, end last, and answer
//! only with a quorum. It may refuse early only if no quorum is possible any more. The tests count
//! the quorums again from the reports, by another method than the tally's.

mod get;
mod put;

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::quorum::{ReplicaFailure, ReplicaReport, Reported};
use dynamo_core::ring::{ReplicaSets, Role};
use dynamo_core::time::Mono;
use simulation::strategy;

use crate::quorum::script::at_ms;

const DEADLINE_MS: u64 = 1000;
const NODES: u64 = 11;
const STEPS: u64 = 24;

fn for_seeds(walk: impl Fn(u64)) {
    strategy::for_cases(1000, &proptest::num::u64::ANY, walk);
}

#[test]
fn every_get_concludes_once_with_a_correct_answer() {
    for_seeds(get::walk);
}

#[test]
fn every_put_concludes_once_with_a_correct_answer() {
    for_seeds(put::walk);
}

#[test]
fn a_strict_put_fails_early_without_a_majority_of_former_and_new_replicas() {
    put::walk(13_330_191_754_742_881_651);
}

/// A random world: the owners and holders of the partition, and the reachable nodes.
struct World {
    rng: SplitMix,
    me: NodeId,
    replicas: ReplicaSets,
    down: BTreeSet<NodeId>,
    suspect: BTreeSet<NodeId>,
    slow: BTreeSet<NodeId>,
    now: Mono,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = SplitMix::new(seed);
        let mut order: Vec<NodeId> = (1..=NODES).map(|id| NodeId(id.into())).collect();
        for index in (1..order.len()).rev() {
            let other = usize::try_from(rng.below(index as u64 + 1)).unwrap();
            order.swap(index, other);
        }
        let n = usize::try_from(1 + rng.below(4)).unwrap();
        let owners: Vec<NodeId> = order.drain(..n).collect();
        let settled = rng.chance(1, 2);
        let (mut holders, pending): (Vec<_>, Vec<_>) =
            owners.iter().partition(|_| settled || rng.chance(1, 2));
        let former = usize::try_from(rng.below(pending.len() as u64 + 1)).unwrap();
        holders.extend(order.drain(..former));
        let me = NodeId((1 + rng.below(NODES)).into());
        let fallbacks = order.drain(..usize::try_from(rng.below(4)).unwrap()).collect();
        let all = 1..=NODES;
        let down = all.clone().filter(|_| rng.chance(1, 5)).map(|id| NodeId(id.into()));
        let down: Vec<NodeId> = down.filter(|node| *node != me).collect();
        let (suspect, down) = down.into_iter().partition(|_| rng.chance(1, 2));
        let slow = all.filter(|_| rng.chance(1, 6)).map(|id| NodeId(id.into())).collect();
        let replicas = ReplicaSets { owners, pending, holders, fallbacks };
        Self { rng, me, replicas, down, suspect, slow, now: at_ms(0) }
    }

    fn n(&self) -> u8 {
        u8::try_from(self.replicas.owners.len()).unwrap()
    }

    fn count_to(&mut self, most: u8) -> u8 {
        u8::try_from(1 + self.rng.below(most.into())).unwrap()
    }

    fn perhaps(&mut self, most: u8) -> u8 {
        if self.rng.chance(1, 3) { self.count_to(most) } else { 0 }
    }

    fn node(&mut self) -> NodeId {
        NodeId((1 + self.rng.below(NODES)).into())
    }

    fn state(&self) -> impl Fn(NodeId) -> PeerState + use<'_> {
        |node| match (self.down.contains(&node), self.suspect.contains(&node)) {
            (true, _) => PeerState::Down,
            (_, true) => PeerState::Suspect,
            _ => PeerState::Up,
        }
    }

    /// Checks the suspects of a failed request. The request must have asked every suspect whose
    /// place no other node can fill, unless asking could not have helped.
    fn check_suspects(&self, places: &[NodeId], reports: &[ReplicaReport], asked: &[NodeId]) {
        for place in places.iter().filter(|place| self.suspect.contains(place)) {
            let is_cared_for = |report: &ReplicaReport| match report.role {
                Role::Primary => report.node == *place && is_open(report),
                Role::Fallback { for_node } => {
                    for_node == *place && !matches!(report.reported, Reported::Failed(_))
                }
            };
            let is_cared_for = reports.iter().any(is_cared_for);
            assert!(is_cared_for || asked.contains(place), "{place} might have answered");
        }
    }

    fn hedge_delay(&self) -> impl Fn(NodeId) -> Duration + use<'_> {
        |node| Duration::from_millis(if self.slow.contains(&node) { 0 } else { 50 })
    }

    fn wait(&mut self) {
        self.now = self.now.plus(Duration::from_millis(self.rng.below(40)));
    }

    fn failure(&mut self) -> ReplicaFailure {
        match self.rng.below(3) {
            0 => ReplicaFailure::Timeout,
            1 => ReplicaFailure::Overloaded,
            _ => ReplicaFailure::Unreachable,
        }
    }
}

/// Number of `places` that the reports fill: by any node, and by the place's own node. Reports that
/// satisfy `counts` fill their places.
fn recount(
    places: &[NodeId],
    reports: &[ReplicaReport],
    counts: impl Fn(&ReplicaReport) -> bool,
    is_full: impl Fn(NodeId) -> bool,
) -> (usize, usize) {
    let mut any = BTreeSet::new();
    let mut own = BTreeSet::new();
    for report in reports.iter().filter(|report| counts(report)) {
        match report.role {
            Role::Primary => {
                any.insert(report.node);
                if is_full(report.node) {
                    own.insert(report.node);
                }
            }
            Role::Fallback { for_node } => {
                any.insert(for_node);
            }
        }
    }
    let within = |set: &BTreeSet<NodeId>| places.iter().filter(|p| set.contains(p)).count();
    (within(&any), within(&own))
}

fn is_open(report: &ReplicaReport) -> bool {
    matches!(report.reported, Reported::Waiting | Reported::NotAsked)
}
