//! Partition ownership versus possession of the data.
//!
//! The ring and a bucket's N decide which nodes *own* a partition of the bucket, from the moment a
//! change is committed. Each node advertises the partitions that it *holds* of each bucket: those of
//! which it has every record that an owner must have. While the two differ, the partition *moves*:
//!
//! - an owner that does not hold it is *pending*: it accepts writes, but cannot confirm absence;
//! - a *former holder* holds it without owning it. It gets every write until it gives its copy up,
//!   and answers reads in the place of a pending owner;
//! - a write must reach its quorum among the owners and, while one is pending, among the holders;
//! - a read asks owners and holders. All but N − R of them must respond, as usual. So it meets
//!   every quorum of a write, whichever of these nodes the writer took for owners and holders.
//!
//! Every former holder takes part, also one that is leaving the cluster. It may have the only copy of a
//! write among the nodes that respond: another former holder can become an owner again without a
//! transfer. So a dead one counts as a failed replica until it is back, or force-removed.
//!
//! Any chain of changes of the ring or of N works, as no history of moves is kept.
//!
//! If no node advertises a partition (the advertisements have not arrived, or the data is lost
//! everywhere), reads still ask the owners and found values are served. But no node can confirm
//! that a key is absent: an empty response proves nothing ([`ReplicaSets::confirmable`]).
//!
//! Not here: reachability, and the order to drop a former holder's copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::id::{NodeId, PartitionId};
use crate::ring::partition_set::PartitionSet;
use crate::ring::ring::Ring;

/// Per node the partitions of a bucket that it advertises to hold. A node that advertises nothing,
/// or a set for another ring size, holds nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Holdings {
    by_node: BTreeMap<NodeId, PartitionSet>,
}

impl Holdings {
    /// No advertisement at all.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the partitions that `node` advertises, in place of its earlier ones.
    pub fn set(&mut self, node: NodeId, held: PartitionSet) {
        self.by_node.insert(node, held);
    }

    /// Forgets a node.
    pub fn remove(&mut self, node: NodeId) {
        self.by_node.remove(&node);
    }

    /// The partitions that `node` advertises.
    pub fn get(&self, node: NodeId) -> Option<&PartitionSet> {
        self.by_node.get(&node)
    }

    /// True if `node` advertises the partition.
    pub fn holds(&self, node: NodeId, partition: PartitionId) -> bool {
        self.by_node.get(&node).is_some_and(|held| held.contains(partition))
    }

    /// All advertisements, by node.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &PartitionSet)> {
        self.by_node.iter().map(|(node, held)| (*node, held))
    }

    /// The nodes that advertise the partition, by node.
    pub fn holders_of(&self, partition: PartitionId) -> impl Iterator<Item = NodeId> + '_ {
        self.iter().filter(move |(_, held)| held.contains(partition)).map(|(node, _)| node)
    }
}

impl FromIterator<(NodeId, PartitionSet)> for Holdings {
    fn from_iter<I: IntoIterator<Item = (NodeId, PartitionSet)>>(items: I) -> Self {
        Self { by_node: items.into_iter().collect() }
    }
}

/// The nodes that take part in requests for one partition at a given N.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaSets {
    /// The first N of the preference list: those that shall hold the partition.
    pub owners: Vec<NodeId>,
    /// Owners that do not hold it yet, in order.
    pub pending: Vec<NodeId>,
    /// The nodes that hold it: owners, then former holders, each in the order of the preference
    /// list. Empty if no node advertises the partition.
    pub holders: Vec<NodeId>,
    /// The rest of the preference list, in the order in which nodes become fallbacks.
    pub fallbacks: Vec<NodeId>,
}

impl ReplicaSets {
    /// The sets in each of which a write must reach its quorum: the owners, and the holders if
    /// those are other nodes.
    pub fn write_sets(&self) -> Vec<Vec<NodeId>> {
        if self.pending.is_empty() || self.holders.is_empty() {
            return vec![self.owners.clone()];
        }
        vec![self.owners.clone(), self.readers().to_vec()]
    }

    /// The holders whose responses count for reads: the first N.
    pub fn readers(&self) -> &[NodeId] {
        self.holders.get(..self.owners.len()).unwrap_or(&self.holders)
    }

    /// The number of [`Self::readers`] that a quorum of `r` needs. If N was raised or disks were
    /// lost, there may be fewer than `r`. Then all of them are enough, as they are for a write.
    pub fn readers_needed(&self, r: u8) -> u8 {
        let is_short = !self.holders.is_empty() && usize::from(r) <= self.owners.len();
        u8::try_from(self.holders.len()).ok().filter(|_| is_short).map_or(r, |all| r.min(all))
    }

    /// True if enough of the [`Self::read_targets`] have responded for a read with quorum `r`.
    pub fn is_heard(&self, r: u8, has_replied: impl Fn(NodeId) -> bool) -> bool {
        let silent = self.holders.iter().chain(&self.pending).filter(|node| !has_replied(**node));
        silent.count() <= self.owners.len().saturating_sub(r.into())
    }

    /// True if the nodes that have replied are a quorum of `r`, provided that the holders among
    /// them confirm what they advertise.
    pub fn is_read_quorum(&self, r: u8, has_replied: impl Fn(NodeId) -> bool) -> bool {
        let readers = self.readers().iter().filter(|node| has_replied(**node)).count();
        readers >= self.readers_needed(r).into() && self.is_heard(r, has_replied)
    }

    /// All nodes that a write is sent to: owners in order, then the other holders.
    pub fn write_targets(&self) -> Vec<NodeId> {
        let mut targets = self.owners.clone();
        targets.extend(self.holders.iter().filter(|node| !self.owners.contains(node)));
        targets
    }

    /// The receivers of a hint that was kept for `target`: the target while it takes part in
    /// writes, and otherwise the nodes that do now. A node that has left, or that has given the
    /// partition away since, would refuse it forever.
    pub fn hint_receivers(&self, target: NodeId) -> Vec<NodeId> {
        let targets = self.write_targets();
        if targets.contains(&target) { vec![target] } else { targets }
    }

    /// The nodes that a read asks, in order: holders, then pending owners. The values of pending
    /// owners may be used, but their responses do not count.
    pub fn read_targets(&self) -> Vec<NodeId> {
        self.holders.iter().chain(&self.pending).copied().collect()
    }

    /// True if `node` saying "absent" is evidence of absence: only a holder's word is.
    pub fn confirmable(&self, node: NodeId) -> bool {
        self.holders.contains(&node)
    }

    /// True if every owner holds the partition.
    pub fn is_settled(&self) -> bool {
        self.pending.is_empty()
    }

    /// True if the owners are the holders.
    pub fn is_at_rest(&self) -> bool {
        self.is_settled() && self.holders.len() <= self.owners.len()
    }
}

/// A ring together with the partitions that its nodes hold of a bucket: all that routing needs to know.
/// Immutable; a new one is built whenever the ring or an advertisement changes.
#[derive(Debug, Clone, PartialEq)]
pub struct Placement {
    ring: Arc<Ring>,
    holdings: Holdings,
    /// Per partition the number of nodes from the start of its list that hold it without gap, at
    /// most 255: the fast path of every request.
    held_prefix: Vec<u8>,
    /// Per partition the number of nodes that hold it.
    held_by: Vec<usize>,
}

impl Placement {
    /// Combines the two.
    pub fn new(ring: Arc<Ring>, mut holdings: Holdings) -> Self {
        let size = ring.partitions();
        holdings.by_node.retain(|_, held| held.partitions() == size);
        let held_prefix = size
            .iter()
            .map(|partition| {
                let list = ring.preference_list(partition).as_slice();
                let held = list.iter().take_while(|node| holdings.holds(**node, partition));
                u8::try_from(held.count()).unwrap_or(u8::MAX)
            })
            .collect();
        let mut held_by = vec![0; size.len()];
        for partition in holdings.iter().flat_map(|(_, held)| held.iter()) {
            if let Some(holders) = held_by.get_mut(partition.0 as usize) {
                *holders += 1;
            }
        }
        Self { ring, holdings, held_prefix, held_by }
    }

    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// The partitions that each node advertises.
    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    /// True if the first `n` nodes of the partition's list all hold it. Constant time, no
    /// allocation. False on an empty ring.
    pub fn is_settled(&self, partition: PartitionId, n: u8) -> bool {
        let owners = self.ring.preference_list(partition).primaries(n).len();
        let held = self.held_prefix.get(partition.0 as usize).copied().unwrap_or(0);
        owners > 0 && usize::from(held) >= owners
    }

    /// True if the first `n` nodes of the partition's list hold it, and no others take part. Then the
    /// preference list says everything.
    pub fn is_at_rest(&self, partition: PartitionId, n: u8) -> bool {
        let holders = self.held_by.get(partition.0 as usize).copied().unwrap_or_default();
        let owners = self.ring.preference_list(partition).primaries(n).len();
        self.is_settled(partition, n) && holders <= owners
    }

    /// The replica sets of a partition.
    pub fn replica_sets(&self, partition: PartitionId, n: u8) -> ReplicaSets {
        let list = self.ring.preference_list(partition);
        let owners = list.primaries(n).to_vec();
        let holds = |node: &NodeId| self.holdings.holds(*node, partition);
        let (mut holders, pending): (Vec<_>, Vec<_>) = owners.iter().partition(|node| holds(node));
        let mut fallbacks = list.fallbacks(n).to_vec();
        if !self.is_at_rest(partition, n) {
            holders.extend(self.former_holders(partition, &owners));
            fallbacks.retain(|node| !holders.contains(node));
        }
        ReplicaSets { owners, pending, holders, fallbacks }
    }

    /// The nodes that advertise the partition without being among its `owners`: in preference-list
    /// order, then those that own nothing any more, by node.
    fn former_holders(&self, partition: PartitionId, owners: &[NodeId]) -> Vec<NodeId> {
        let mut former: Vec<NodeId> =
            self.holdings.holders_of(partition).filter(|node| !owners.contains(node)).collect();
        if former.len() > 1 {
            let near = self.ring.preference_list(partition).as_slice();
            let full;
            let list = if former.iter().all(|node| near.contains(node)) {
                near
            } else {
                full = self.ring.full_preference_list(partition);
                &full
            };
            former.sort_by_key(|node| {
                (list.iter().position(|other| other == node).unwrap_or(usize::MAX), *node)
            });
        }
        former
    }
}

/// The N of a bucket, and the nodes that hold its partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct Replication {
    /// Copies of each object.
    pub n: u8,
    /// The ring, and the holders of the bucket.
    pub placement: Placement,
}

impl Replication {
    /// The nodes that take part in requests for a partition.
    pub fn replica_sets(&self, partition: PartitionId) -> ReplicaSets {
        self.placement.replica_sets(partition, self.n)
    }

    /// The nodes that should have the partition.
    pub fn owners(&self, partition: PartitionId) -> &[NodeId] {
        self.placement.ring.preference_list(partition).primaries(self.n)
    }

    /// True if writes of the partition go to `node`. If not, its copy grows stale.
    pub fn writes_to(&self, node: NodeId, partition: PartitionId) -> bool {
        self.owners(partition).contains(&node)
            || self.replica_sets(partition).holders.contains(&node)
    }

    /// True if `node` advertises the partition.
    pub fn holds(&self, node: NodeId, partition: PartitionId) -> bool {
        self.placement.holdings.holds(node, partition)
    }
}
