//! Choice of the coordinator for a request: the nodes that may coordinate it, in the order in which
//! they are tried (paper sections 4.5, 5 and 6.4).
//!
//! A put is coordinated by a node of the key's active list, as it mints the version; a get by any
//! of its replicas. The first choice is the fastest reader named by the client's context. If that
//! is overloaded, it is the better of two picked at random, by requests in flight and latency.
//! Otherwise all clients would crowd onto the fastest replica. Requests that arrive together share
//! that choice ([`Bursts`]). A [`Race`] decides when the next one is asked.
//!
//! Not here: measuring reachability, requests in flight and latency; sending.

mod burst;
mod race;

use std::time::Duration;

pub use self::burst::Bursts;
pub use self::race::{
    AttemptCause, AttemptEnd, Coordinators, Race, RaceEffect, RaceEvent, RaceFailure, RaceKind,
};
use crate::entropy::Entropy;
use crate::id::NodeId;
use crate::limits::COORDINATOR_HERD_MIN;
use crate::membership::host_status::HostStatus;
use crate::params::Reconciliation;
use crate::requests::failure_detector::PeerState;
use crate::ring::ReplicaSets;

/// The kind of a request, as far as the choice of its coordinator depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A get: every replica that holds the key's partition is as good as the next.
    Read,
    /// A put or delete: only a node that should store the key may mint a version.
    Write,
    /// A get that waits for a change: only a node that gets every write of the key notices it.
    Watch,
}

/// State and load of one node, as one process sees them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeLoad {
    /// State of the node in the failure detector.
    pub state: PeerState,
    /// True if it is known to be much slower than usual. It is tried after the others.
    pub slow: bool,
    /// Requests of this process that it has not responded yet.
    pub in_flight: u32,
    /// Its usual time for a response in microseconds; 0 if unknown.
    pub latency_us: u64,
}

impl NodeLoad {
    /// Expected wait of one more request, in an arbitrary unit. An unknown node looks fast, so it
    /// is tried and becomes known. Latencies are rounded up to powers of two: nodes that are nearly
    /// as fast share the load.
    fn score(self) -> u64 {
        let latency = self.latency_us.clamp(1, 1 << 40).next_power_of_two();
        latency.saturating_mul(u64::from(self.in_flight) + 1)
    }

    /// True if one more request would find many others waiting here, and far fewer at `other`.
    fn is_herded(self, other: Self) -> bool {
        self.in_flight >= COORDINATOR_HERD_MIN
            && u64::from(self.in_flight) > 2 * u64::from(other.in_flight)
    }
}

/// True if a router [proposes](crate::versions::lww::proposal) the ranks of a bucket's writes. One
/// that lacks the cluster's time or settings leaves that to the coordinator.
pub fn is_proposer(status: HostStatus, reconciliation: Reconciliation) -> bool {
    status == HostStatus::Current && reconciliation == Reconciliation::Lww
}

/// The latency in microseconds that is assumed for a node with its last response `since_answer`
/// ago. It halves every two seconds without a response. Otherwise a node that was slow once would
/// never be chosen, and so never be seen to be fast again.
pub fn aged_latency(latency: Duration, since_answer: Duration) -> u64 {
    let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
    let halvings = u32::try_from(since_answer.as_secs() / 2).unwrap_or(u32::MAX);
    latency_us.checked_shr(halvings).unwrap_or(0)
}

/// The reason why the first coordinator of an order is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChoiceReason {
    /// The context names it as the fastest reader.
    Fastest,
    BetterOfTwo,
    /// Requests that arrived just before went to it.
    Burst,
    /// It is the only reachable primary.
    OnlyPrimary,
    /// No primary is reachable; it is a fallback.
    Fallback,
    /// No node is known to be reachable. The failure detector may be out of date.
    LastResort,
}

impl ChoiceReason {
    /// Every reason, for metrics.
    pub const ALL: [Self; 6] = [
        Self::Fastest,
        Self::BetterOfTwo,
        Self::Burst,
        Self::OnlyPrimary,
        Self::Fallback,
        Self::LastResort,
    ];

    /// Its word in metrics and explanations.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fastest => "fastest_reader",
            Self::BetterOfTwo => "better_of_two",
            Self::Burst => "burst",
            Self::OnlyPrimary => "only_primary",
            Self::Fallback => "fallback",
            Self::LastResort => "last_resort",
        }
    }
}

/// The coordinators of one request in the order in which they are tried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorOrder {
    /// Distinct nodes; empty only if the ring is empty.
    pub nodes: Vec<NodeId>,
    /// The reason why the first is the first.
    pub reason: ChoiceReason,
}

impl CoordinatorOrder {
    /// The first `attempts` nodes, for a caller that runs no [`Race`]. If all owners are new, they may
    /// all lack the ring, so the former owners follow.
    pub fn limited_to(self, attempts: usize, sets: &ReplicaSets) -> impl Iterator<Item = NodeId> {
        let are_all_new = sets.pending.len() == sets.owners.len();
        self.nodes.into_iter().enumerate().filter_map(move |(index, node)| {
            (index < attempts || (are_all_new && sets.holders.contains(&node))).then_some(node)
        })
    }
}

/// Orders the nodes that may coordinate a request.
///
/// 1. Nodes that are up and have the key's data. For a write they must also own the key.
/// 2. Pending owners.
/// 3. Fallbacks in preference-list order, but not for a watch.
/// 4. Suspects, then nodes that are down.
///
/// `preferred` is the fastest reader of the client's context.
pub fn coordinator_order(
    sets: &ReplicaSets,
    purpose: Purpose,
    preferred: Option<NodeId>,
    load: impl Fn(NodeId) -> NodeLoad,
    entropy: &mut impl Entropy,
) -> CoordinatorOrder {
    let mut best: Vec<(NodeId, NodeLoad)> = first_choice(sets, purpose)
        .map(|node| (node, load(node)))
        .filter(|(_, load)| load.state == PeerState::Up)
        .collect();
    let mut reason = rank(&mut best, preferred, entropy);
    let mut nodes: Vec<NodeId> = best.into_iter().map(|(node, _)| node).collect();
    let had_primary = !nodes.is_empty();
    // A former holder serves reads as well as an owner does. For a write it is the last one to ask.
    let (second, third): (&[NodeId], &[NodeId]) = match purpose {
        Purpose::Read => (&sets.holders, &sets.fallbacks),
        Purpose::Write => (&sets.fallbacks, &sets.holders),
        Purpose::Watch => (&sets.holders, &[]),
    };
    let others = sets.owners.iter().chain(second).chain(third).filter(|node| !nodes.contains(node));
    let others: Vec<_> = others.map(|node| (*node, load(*node).state)).collect();
    for wanted in [PeerState::Up, PeerState::Suspect, PeerState::Down] {
        for (node, state) in &others {
            if *state == wanted && !nodes.contains(node) {
                nodes.push(*node);
            }
        }
        if wanted == PeerState::Up && !had_primary {
            reason =
                if nodes.is_empty() { ChoiceReason::LastResort } else { ChoiceReason::Fallback };
        }
    }
    CoordinatorOrder { nodes, reason }
}

/// The nodes that are best placed to coordinate.
fn first_choice(sets: &ReplicaSets, purpose: Purpose) -> impl Iterator<Item = NodeId> {
    let holding = move |node: &&NodeId| match purpose {
        Purpose::Read | Purpose::Watch => true,
        Purpose::Write => !sets.pending.contains(node),
    };
    let candidates = match purpose {
        Purpose::Read | Purpose::Watch if !sets.holders.is_empty() => &sets.holders,
        _ => &sets.owners,
    };
    // If no owner holds the partition, all of them are equally good.
    let all = !candidates.iter().any(|node| holding(&node));
    candidates.iter().filter(move |node| all || holding(node)).copied()
}

/// Puts the coordinator of choice first and the others behind it by expected wait.
fn rank(
    nodes: &mut [(NodeId, NodeLoad)],
    preferred: Option<NodeId>,
    entropy: &mut impl Entropy,
) -> ChoiceReason {
    if nodes.len() < 2 {
        return ChoiceReason::OnlyPrimary;
    }
    nodes.sort_by_key(|(_, load)| (load.slow, load.score()));
    // Slow nodes are chosen only if all are slow.
    let prompt = nodes.iter().filter(|(_, load)| !load.slow).count();
    let choices = if prompt == 0 { nodes.len() } else { prompt };
    let (first, second) = two_of(choices, entropy);
    let load = |index: usize| nodes.get(index).map(|(_, load)| *load);
    let fastest = nodes.iter().take(choices).position(|(node, _)| Some(*node) == preferred);
    let (chosen, reason) = match fastest.and_then(|at| Some((at, load(at)?))) {
        Some((at, of_fastest)) => {
            let other = if first == at { second } else { first };
            if load(other).is_some_and(|of_other| of_fastest.is_herded(of_other)) {
                (other, ChoiceReason::BetterOfTwo)
            } else {
                (at, ChoiceReason::Fastest)
            }
        }
        None => {
            let wait = |index| load(index).map(NodeLoad::score);
            let better = if wait(second) < wait(first) { second } else { first };
            (better, ChoiceReason::BetterOfTwo)
        }
    };
    if let Some(front) = nodes.get_mut(..=chosen) {
        front.rotate_right(1);
    }
    reason
}

/// Two distinct indexes below `count`, uniformly drawn; twice the same if there is only one.
fn two_of(count: usize, entropy: &mut impl Entropy) -> (usize, usize) {
    if count < 2 {
        return (0, 0);
    }
    let draw = |bound: usize, entropy: &mut _| {
        usize::try_from(Entropy::below(entropy, bound as u64)).unwrap_or(0)
    };
    let first = draw(count, entropy);
    let second = draw(count - 1, entropy);
    (first, if second >= first { second + 1 } else { second })
}

#[cfg(test)]
mod tests;
