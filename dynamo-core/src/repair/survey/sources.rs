//! Chooses the nodes from which a backup reads a partition, and decides when it is complete.

use std::collections::BTreeSet;

use crate::class::Class;
use crate::id::{NodeId, PartitionId};
use crate::key::ObjectKey;
use crate::membership::cluster_view::ClusterView;
use crate::ring::ReplicaSets;
use crate::versions::messages::replica::ReplicaResult;
use crate::versions::record::Record;

/// The replica sets of all buckets in one partition.
#[derive(Debug, Clone)]
pub struct Sources {
    sets: Vec<ReplicaSets>,
    needs_all: bool,
}

impl Sources {
    fn new(sets: Vec<ReplicaSets>) -> Self {
        Self { sets, needs_all: false }
    }

    /// The same sources, of which all must respond if `needs_all`. A rollback asks for that: a version
    /// that it does not read would stay.
    pub fn needing_all(self, needs_all: bool) -> Self {
        Self { needs_all, ..self }
    }

    /// The sources of a partition.
    pub fn of(view: &ClusterView, partition: PartitionId) -> Self {
        Self::new(
            view.replication().values().map(|bucket| bucket.replica_sets(partition)).collect(),
        )
    }

    /// The sources of the buckets of one class in a partition.
    pub fn of_class(view: &ClusterView, partition: PartitionId, class: Class) -> Self {
        let buckets = view.replication().values().filter(|bucket| bucket.n == class.n());
        Self::new(buckets.map(|bucket| bucket.replica_sets(partition)).collect())
    }

    /// The sources of one object.
    pub fn of_object(view: &ClusterView, object: &ObjectKey) -> Self {
        Self::new(vec![view.replica_sets(object)])
    }

    /// Joins the reads of one object. Also counts the holders that could not read it. The copy of a
    /// node that is no holder does not replace theirs: it may have only later writes.
    pub fn join_reads(
        &self,
        results: Vec<(NodeId, ReplicaResult)>,
    ) -> Result<(Option<Record>, u64), (usize, usize)> {
        let (mut answered, mut records, mut unreadable) = (Vec::new(), Vec::new(), 0);
        let mut has_intact_copy = false;
        for (node, result) in results {
            match result {
                ReplicaResult::Record { record, holds, .. } => {
                    has_intact_copy |= holds;
                    records.push(record);
                }
                ReplicaResult::Absent { holds } => {
                    let should_hold = self.sets.iter().any(|sets| sets.confirmable(node));
                    unreadable += u64::from(should_hold && !holds);
                }
                _ => continue,
            }
            answered.push(node);
        }
        let record = records.into_iter().reduce(|all, record| all.sync(&record));
        let record =
            record.filter(|_| has_intact_copy || unreadable == 0).map(Record::without_reserve);
        self.shortfall(&answered).map_or(Ok((record, unreadable)), Err)
    }

    /// The nodes that are up, if they are enough; otherwise all. So not every page of a backup
    /// waits for the timeout of a dead host.
    pub fn reachable(&self, is_up: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let up: Vec<NodeId> = self.nodes().into_iter().filter(|node| is_up(*node)).collect();
        if self.shortfall(&up).is_none() { up } else { self.nodes() }
    }

    /// The nodes to ask.
    pub fn nodes(&self) -> Vec<NodeId> {
        let nodes: BTreeSet<NodeId> =
            self.sets.iter().flat_map(ReplicaSets::read_targets).collect();
        nodes.into_iter().collect()
    }

    /// `None` if the nodes that have `answered` meet every majority of every bucket. Otherwise the
    /// responses that some bucket has, and those that it needs.
    pub fn shortfall(&self, answered: &[NodeId]) -> Option<(usize, usize)> {
        if self.needs_all {
            let nodes = self.nodes();
            let got = nodes.iter().filter(|node| answered.contains(node)).count();
            if got < nodes.len() {
                return Some((got, nodes.len()));
            }
        }
        self.sets.iter().find_map(|sets| {
            let r = u8::try_from(sets.owners.len().div_ceil(2)).unwrap_or(u8::MAX);
            let got = sets.readers().iter().filter(|node| answered.contains(node)).count();
            let is_whole = sets.is_read_quorum(r, |node| answered.contains(&node));
            (!is_whole).then_some((got, usize::from(r).max(got + 1)))
        })
    }
}
