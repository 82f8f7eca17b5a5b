//! Tracks which partitions each node's response covers, and how many responses each partition has.
//!
//! A response counts for a partition if the current ring makes the node one of its readers *and*
//! the node reports that it holds the partition. A pending owner therefore does not count, and a
//! former holder counts instead. While a partition moves, its other nodes must respond too
//! ([`ReplicaSets::is_heard`]).

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{NodeId, PartitionId};
use crate::ring::{PartitionSet, ReplicaSets, Replication};

/// The responses to one request to all nodes of all partitions.
#[derive(Debug, Clone)]
pub struct Cover {
    /// For each node that is asked, the partitions of which it is a reader.
    holders: BTreeMap<NodeId, PartitionSet>,
    moving: BTreeMap<PartitionId, ReplicaSets>,
    /// Responses that each partition needs.
    required: u8,
    /// Responses that each partition has.
    got: Vec<u8>,
    heard: BTreeSet<NodeId>,
}

impl Cover {
    /// No response yet. Every partition of the bucket needs `required` of its holders.
    pub fn new(bucket: &Replication, required: u8) -> Self {
        let partitions = bucket.placement.ring().partitions();
        let mut holders: BTreeMap<NodeId, PartitionSet> = BTreeMap::new();
        let mut add = |nodes: &[NodeId], readers: &[NodeId], partition| {
            for node in nodes {
                let held = holders.entry(*node).or_insert_with(|| PartitionSet::empty(partitions));
                if readers.contains(node) {
                    held.insert(partition);
                }
            }
        };
        let mut moving = BTreeMap::new();
        for partition in partitions.iter() {
            if bucket.placement.is_at_rest(partition, bucket.n) {
                add(bucket.owners(partition), bucket.owners(partition), partition);
            } else {
                let sets = bucket.replica_sets(partition);
                add(&sets.read_targets(), sets.readers(), partition);
                moving.insert(partition, sets);
            }
        }
        Self { holders, moving, required, got: vec![0; partitions.len()], heard: BTreeSet::new() }
    }

    /// The nodes whose responses matter.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.holders.keys().copied()
    }

    /// Living keys that a node is asked for, so that all pages together have `limit` of them: its
    /// share of them, half as much again, and 32 more, as keys are spread unevenly.
    pub fn share(&self, node: NodeId, limit: usize) -> usize {
        let held = self.holders.get(&node).map_or(0, PartitionSet::len);
        let held = held + self.moving.keys().filter(|p| self.takes_part(node, **p)).count();
        let share = limit * held / self.got.len().max(1);
        (share + share / 2 + 32).min(limit)
    }

    /// True if the response of `node`, which says that it holds `held`, counts for `partition`.
    pub fn counts(&self, node: NodeId, held: &PartitionSet, partition: PartitionId) -> bool {
        let is_holder = self.holders.get(&node).is_some_and(|own| own.contains(partition));
        is_holder && held.contains(partition)
    }

    /// True if the partition moves, and `node` owns or holds it.
    pub fn takes_part(&self, node: NodeId, partition: PartitionId) -> bool {
        let sets = self.moving.get(&partition);
        sets.is_some_and(|sets| sets.holders.contains(&node) || sets.pending.contains(&node))
    }

    /// True if the response of `node`, which says that it holds `held`, matters for any partition.
    pub fn matters(&self, node: NodeId, held: &PartitionSet) -> bool {
        held.iter().any(|partition| self.counts(node, held, partition))
            || self.moving.keys().any(|partition| self.takes_part(node, *partition))
    }

    /// Adds the response of `node`, which says that it holds `held`.
    pub fn add(&mut self, node: NodeId, held: &PartitionSet) {
        let Some(own) = self.holders.get(&node) else { return };
        if self.matters(node, held) {
            self.heard.insert(node);
        }
        for partition in own.iter().filter(|partition| held.contains(*partition)) {
            if let Some(got) = self.got.get_mut(partition.0 as usize) {
                *got = got.saturating_add(1);
            }
        }
    }

    /// True if every partition has the responses that it needs.
    pub fn is_reached(&self) -> bool {
        let is_reached = |(index, got): (u32, &u8)| match self.moving.get(&PartitionId(index)) {
            None => *got >= self.required,
            Some(sets) => {
                *got >= sets.readers_needed(self.required)
                    && sets.is_heard(self.required, |node| self.heard.contains(&node))
            }
        };
        (0..).zip(&self.got).all(is_reached)
    }

    /// True if every partition will have the responses that it needs, provided that the nodes
    /// `open` answer for all that they should hold.
    pub fn is_possible(&self, open: impl Iterator<Item = NodeId>) -> bool {
        let mut all = self.clone();
        for node in open {
            if let Some(own) = self.holders.get(&node) {
                all.add(node, own);
            }
        }
        all.is_reached()
    }

    /// Responses that each partition needs.
    pub fn required(&self) -> u8 {
        self.required
    }

    /// Responses of the partition that has the fewest.
    pub fn least(&self) -> u8 {
        self.got.iter().copied().min().unwrap_or_default()
    }
}
