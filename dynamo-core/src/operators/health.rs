//! Health of the cluster: the number of partitions that the reachable nodes can serve.
//!
//! Not here: the availability of a node ([`super::hosts`]); whether a node may stop ([`super::stopping`]).

use std::collections::BTreeSet;

use super::hosts::Availability;
use crate::id::{NodeId, PartitionId};
use crate::membership::cluster_view::ClusterView;
use crate::membership::moves::Moves;
use crate::ring::ReplicaSets;

/// Partitions, counted by what they can still serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PartitionHealth {
    /// Partitions of the ring.
    pub partitions: u32,
    /// Partitions whose N owners all hold them, and all store writes.
    pub all_ok: u32,
    /// Partitions with enough writable owners for a write and enough reachable holders for a read
    /// that confirms absence. Both need a majority of N, without any fallback.
    pub quorum_ok: u32,
    /// Members that still have to get or to give up a copy, summed over the partitions.
    pub pending_moves: u32,
}

/// The health of the cluster in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HealthStatus {
    /// Every replica is on its node, and reachable.
    Healthy,
    /// Some replica is missing, but every partition has its quorum.
    Degraded,
    /// Some partition has lost its quorum of primaries (fallbacks may still take writes).
    Unavailable,
}

impl HealthStatus {
    /// Its word in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

impl PartitionHealth {
    /// Health of a cluster at the default N of its buckets. Moves count for all buckets: a partition
    /// is not complete while a member has to get or to give up a copy of it.
    pub fn of_cluster(view: &ClusterView, availability: impl Fn(NodeId) -> Availability) -> Self {
        if view.ring().is_empty() {
            return Self::default();
        }
        let moves = Moves::of(view).of_members(view);
        let moving: BTreeSet<PartitionId> = moves.iter().map(|(partition, _)| *partition).collect();
        let default = view.replication().get(None);
        let of = |is_moving: bool| {
            let partitions = view.partitions().iter().filter(|p| moving.contains(p) == is_moving);
            Self::of(partitions.map(|p| default.replica_sets(p)), default.n, &availability)
        };
        let (resting, moving) = (of(false), of(true));
        Self {
            partitions: resting.partitions + moving.partitions,
            all_ok: resting.all_ok,
            quorum_ok: resting.quorum_ok + moving.quorum_ok,
            pending_moves: u32::try_from(moves.len()).unwrap_or(u32::MAX),
        }
    }

    /// Sums over the replica sets of every partition, each computed for `n` replicas.
    pub fn of(
        sets: impl IntoIterator<Item = ReplicaSets>,
        n: u8,
        availability: impl Fn(NodeId) -> Availability,
    ) -> Self {
        let mut health = Self::default();
        for sets in sets {
            health.partitions += 1;
            let owners = writable(&sets.owners, &availability);
            let all = usize::from(n) == owners && sets.is_settled() && !sets.holders.is_empty();
            health.all_ok += u32::from(all);
            health.quorum_ok += u32::from(has_quorum(&sets, n, &availability));
            health.pending_moves = health
                .pending_moves
                .saturating_add(u32::try_from(sets.pending.len()).unwrap_or(u32::MAX));
        }
        health
    }

    /// The status in one word. A cluster without partitions is unavailable.
    pub fn status(&self) -> HealthStatus {
        if self.partitions == 0 || self.quorum_ok < self.partitions {
            HealthStatus::Unavailable
        } else if self.all_ok < self.partitions {
            HealthStatus::Degraded
        } else {
            HealthStatus::Healthy
        }
    }
}

/// True if a majority of N is available twice: among the owners for writes, and among the holders
/// for reads.
fn has_quorum(sets: &ReplicaSets, n: u8, availability: impl Fn(NodeId) -> Availability) -> bool {
    let quorum = n / 2 + 1;
    writable(&sets.owners, &availability) >= quorum.into()
        && sets.is_read_quorum(quorum, |node| availability(node) > Availability::Down)
}

fn writable(nodes: &[NodeId], availability: impl Fn(NodeId) -> Availability) -> usize {
    nodes.iter().filter(|node| availability(**node) == Availability::Up).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(owners: &[u128], holders: &[u128]) -> ReplicaSets {
        let nodes = |ids: &[u128]| ids.iter().map(|id| NodeId(*id)).collect::<Vec<_>>();
        let pending = owners.iter().filter(|id| !holders.contains(id)).copied().collect::<Vec<_>>();
        ReplicaSets {
            owners: nodes(owners),
            pending: nodes(&pending),
            holders: nodes(holders),
            fallbacks: Vec::new(),
        }
    }

    #[test]
    fn health_counts_partitions() {
        let full = || set(&[1, 2, 3], &[1, 2, 3]);
        let moving = || set(&[1, 2, 9], &[1, 2, 3]);
        let unheld = || set(&[1, 2, 3], &[]);
        type Row = (Vec<ReplicaSets>, &'static [u128], (u32, u32, u32), HealthStatus);
        let rows: [Row; 7] = [
            (vec![full(), full()], &[], (2, 2, 0), HealthStatus::Healthy),
            (vec![full(), full()], &[1], (0, 2, 0), HealthStatus::Degraded),
            (
                vec![full(), set(&[4, 5, 6], &[4, 5, 6])],
                &[1, 2],
                (1, 1, 0),
                HealthStatus::Unavailable,
            ),
            (vec![moving()], &[], (0, 1, 1), HealthStatus::Degraded),
            (vec![moving()], &[1, 3], (0, 0, 1), HealthStatus::Unavailable),
            (vec![unheld()], &[], (0, 0, 3), HealthStatus::Unavailable),
            (vec![], &[], (0, 0, 0), HealthStatus::Unavailable),
        ];
        for (sets, down, expected, status) in rows {
            let health = PartitionHealth::of(sets.clone(), 3, |node| {
                Availability::of(!down.contains(&node.0))
            });
            let got = (health.all_ok, health.quorum_ok, health.pending_moves);
            assert_eq!((got, health.status()), (expected, status), "{sets:?} {down:?}");
        }
    }
}
