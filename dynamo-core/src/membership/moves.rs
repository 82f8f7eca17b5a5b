//! Pending replica moves: the differences between what nodes advertise and what the ring and each
//! bucket's N require.

use std::collections::BTreeSet;

use super::cluster_view::ClusterView;
use super::member::MemberStatus;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::ring::Replication;

/// Copies on the move, by partition and node. One counts once, however many buckets it concerns.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Moves {
    /// Copies that an owner does not hold yet.
    pub incoming: BTreeSet<(PartitionId, NodeId)>,
    /// Copies that a node holds without owning them.
    pub outgoing: BTreeSet<(PartitionId, NodeId)>,
}

impl Moves {
    /// The moves of all buckets.
    pub fn of(view: &ClusterView) -> Self {
        Self::among(view, view.replication().values())
    }

    pub fn of_bucket(view: &ClusterView, bucket: &Bucket) -> Self {
        Self::among(view, [view.replication().get(Some(bucket))])
    }

    fn among<'a>(view: &ClusterView, buckets: impl IntoIterator<Item = &'a Replication>) -> Self {
        let mut moves = Self::default();
        for bucket in buckets {
            let is_moving = |p: &PartitionId| !bucket.placement.is_at_rest(*p, bucket.n);
            for partition in view.partitions().iter().filter(is_moving) {
                let sets = bucket.replica_sets(partition);
                let former = sets.holders.iter().filter(|node| !sets.owners.contains(node));
                moves.outgoing.extend(former.map(|node| (partition, *node)));
                moves.incoming.extend(sets.pending.iter().map(|node| (partition, *node)));
            }
        }
        moves
    }

    /// The copies that members have to get or to give up. Those of a node that leaves do not count:
    /// it may be dead.
    pub fn of_members(self, view: &ClusterView) -> BTreeSet<(PartitionId, NodeId)> {
        let is_member = |node| view.node(node).is_some_and(|n| n.status == MemberStatus::Member);
        self.incoming
            .into_iter()
            .chain(self.outgoing)
            .filter(|(_, node)| is_member(*node))
            .collect()
    }

    /// Number of partitions of which an owner does not hold the data yet.
    pub fn unsettled(&self) -> usize {
        self.incoming.iter().map(|(partition, _)| partition).collect::<BTreeSet<_>>().len()
    }

    /// Number of partitions that `node` owns and does not hold yet.
    pub fn pending_at(&self, node: NodeId) -> usize {
        self.incoming.iter().filter(|(_, owner)| *owner == node).count()
    }
}
