//! The comparison of a node with another region. It finds what no outbox has brought there: the
//! writes of a lost disk, of a node that is down, and those from before the link.
//!
//! Every node compares all that it holds, as a write may be on any replica. It begins with the
//! partitions that it owns first. So a new region gets each record about once.

use std::collections::BTreeSet;

use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use super::sync::Backlog;
use crate::by_bucket::BucketSet;
use crate::class::Class;
use crate::id::{ClusterId, NodeId, PartitionId};
use crate::limits::{BACKLOG_STALL_MAX, EXCHANGE_REQUESTS_MAX, REGION_LAG_MS_MAX};
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::exchange::{
    ClassPart, ExchangeEnd, ExchangeMode, ExchangePlan, ExchangeResult,
};
use crate::ring::Partitions;
use crate::time::Mono;

/// The exchanges of `me` with a region of `far` partitions, in their order. They leave out each
/// `n` that is `without_quorum` there.
pub fn plans(
    view: &ClusterView,
    me: NodeId,
    far: Partitions,
    without_quorum: &BTreeSet<u8>,
) -> [ExchangePlan; 2] {
    // By the smaller partitions of the two, so that one node on either side has each subtree.
    let finer = view.partitions().max(far);
    let pieces = finer.get() / view.partitions().get();
    let (mut first, mut others) = (Vec::<ClassPart>::new(), Vec::new());
    let is_compared = |class: &&Class| !class.is_local() && !without_quorum.contains(&class.n());
    for class in view.classes().iter().filter(is_compared) {
        let is_held = |partition: &PartitionId| view.holds_class(me, *partition, class.n());
        for partition in view.partitions().iter().filter(is_held) {
            let is_first = view.wanting(partition).first() == Some(&me);
            let piece = |index| (*class, PartitionId(partition.0 * pieces + index));
            if is_first { &mut first } else { &mut others }.extend((0..pieces).map(piece));
        }
    }
    [first, others].map(|parts| ExchangePlan::new(finer, parts, ExchangeMode::PushOnly))
}

/// A number that changes whenever an outbox of the cluster may have lost rows or stopped: a host has
/// restarted, has lost its disk or is down, keys have moved, or a bucket has changed. The regions are
/// not known to be equal until the next comparison.
pub fn topology_digest(view: &ClusterView, is_reachable: impl Fn(NodeId) -> bool) -> u64 {
    let nodes = view.nodes().filter(|node| node.status.may_hold());
    let nodes: Vec<_> = nodes
        .map(|node| (node.store_id, node.incarnation, &node.holds, is_reachable(node.id)))
        .collect();
    hash(&(view.version(), view.classes_hash(), view.buckets_changed(), nodes))
}

/// A number that changes whenever a comparison is due: when the [`topology_digest`] does, and when an epoch
/// ends. That may mean a lost record, but also happens whenever tombstones are removed.
pub fn occasion(view: &ClusterView, is_reachable: impl Fn(NodeId) -> bool) -> u64 {
    let epochs: Vec<u64> = view.nodes().map(|node| node.epoch).collect();
    hash(&(topology_digest(view, is_reachable), epochs))
}

fn hash(value: &impl Serialize) -> u64 {
    xxh3_64(&serde_json::to_vec(value).expect("ids and numbers are always JSON"))
}

/// The number of refused records, if the exchanges have offered every record to the region.
pub fn refused(results: &[ExchangeResult]) -> Option<u64> {
    let of = |result: &ExchangeResult| {
        let has_failed = matches!(result.end, ExchangeEnd::Failed { .. });
        let refused = if result.end == ExchangeEnd::Agreed { 0 } else { result.counts.refused };
        (!has_failed && result.counts.requests < EXCHANGE_REQUESTS_MAX).then_some(refused)
    };
    results.iter().map(of).sum()
}

/// True if another comparison would send nothing more. The arguments are the results of [`refused`]
/// for the last two. One refusal may be temporary.
pub fn is_complete(before: Option<u64>, last: Option<u64>) -> bool {
    last == Some(0) || before.is_some_and(|before| before > 0 && last >= Some(before))
}

/// What a complete comparison has not delivered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remainder {
    /// The number of records that the region has refused.
    pub refused: u64,
    /// See [`omitted`](super::mismatch::omitted).
    pub omitted: BucketSet,
}

impl Remainder {
    pub fn is_empty(&self) -> bool {
        self.refused == 0 && self.omitted.is_empty()
    }
}

/// True if some region may lack records of a node. `compared` returns `None` for a region whose
/// link is down, or whose last comparison no longer holds.
pub fn has_unsent(view: &ClusterView, compared: impl Fn(ClusterId) -> Option<Remainder>) -> bool {
    view.links().any(|link| compared(link.cluster).is_none_or(|left| !left.is_empty()))
}

/// Holds a comparison back while outboxes send a backlog, as it would send the same records.
#[derive(Debug, Default)]
pub struct BacklogWait {
    /// The smallest backlog so far, and when it was seen.
    least: Option<(u64, Mono)>,
}

impl BacklogWait {
    /// True if the comparison may start.
    pub fn is_over(&mut self, outboxes: impl Iterator<Item = Backlog>, now: Mono) -> bool {
        let late = outboxes.filter(|outbox| outbox.lag_ms > REGION_LAG_MS_MAX);
        let waiting: u64 = late.map(|outbox| outbox.waiting).sum();
        let least = self.least.filter(|(least, _)| *least <= waiting).unwrap_or((waiting, now));
        self.least = Some(least);
        waiting == 0 || now.since(least.1) > BACKLOG_STALL_MAX
    }
}
