//! The counts of the cluster, from the reports of its nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::tally::Amount;
use crate::by_bucket::ByBucket;
use crate::id::NodeId;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::operators::messages::operations::NodeReport;
use crate::operators::messages::usage::UsageDocument;
use crate::ring::{PartitionSet, Partitions};

/// The objects of all buckets, each counted once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Estimate {
    /// The buckets that have objects.
    pub buckets: BTreeMap<Bucket, Amount>,
    /// True if each partition of each bucket was counted to its end by some node.
    pub complete: bool,
    /// True if some node has more buckets than it counts.
    pub truncated: bool,
}

impl Estimate {
    /// Adds the reports up.
    pub fn of(partitions: Partitions, nodes: &[NodeReport<UsageDocument>]) -> Self {
        let mut sums: BTreeMap<&Bucket, (f64, f64)> = BTreeMap::new();
        for share in NodeReport::reports(nodes).flat_map(|report| &report.buckets) {
            let (objects, bytes) = sums.entry(&share.bucket).or_default();
            (*objects, *bytes) = (*objects + share.objects, *bytes + share.bytes);
        }
        let scale = |(bucket, (objects, bytes)): (&Bucket, (f64, f64))| {
            let coverages = NodeReport::reports(nodes).map(|node| node.coverage.get(Some(bucket)));
            let share: f64 = coverages.map(|coverage| coverage.share).sum();
            let whole = |part: f64| (part / share).round() as u64;
            // An object that only one replica has must not hide its bucket.
            (bucket.clone(), Amount { objects: whole(objects).max(1), bytes: whole(bytes) })
        };
        let truncated = NodeReport::reports(nodes).any(|report| report.truncated);
        let complete = !truncated && is_covered(partitions, nodes);
        Self { buckets: sums.into_iter().map(scale).collect(), complete, truncated }
    }
}

/// The nodes to leave out of the estimate: those without a report, and those that are still counting
/// if the others suffice. If there are any, the others must be asked again for even weights.
pub fn absent(partitions: Partitions, nodes: &[NodeReport<UsageDocument>]) -> Vec<NodeId> {
    let others_suffice = is_covered(partitions, nodes);
    let is_absent = |node: &&NodeReport<UsageDocument>| {
        node.report.as_ref().is_none_or(|report| report.counting && others_suffice)
    };
    nodes.iter().filter(is_absent).map(|node| node.node).collect()
}

/// True if the nodes that have finished counting cover all partitions of all buckets.
fn is_covered(partitions: Partitions, nodes: &[NodeReport<UsageDocument>]) -> bool {
    let mut covered = ByBucket::all(PartitionSet::empty(partitions));
    for report in NodeReport::reports(nodes).filter(|report| !report.counting) {
        covered = covered.zip(&report.coverage).map(|(before, coverage)| {
            let mut after = (*before).clone();
            for partition in coverage.partitions.iter() {
                after.insert(partition);
            }
            after
        });
    }
    covered.values().all(|covered| covered.len() == partitions.len())
}

/// The buckets that have objects, from the `reports` of the storage nodes that responded. `None` if
/// all replicas of some object may be missing.
pub fn buckets_in_use(view: &ClusterView, reports: &[UsageDocument]) -> Option<BTreeSet<String>> {
    let nodes = view.nodes().filter(|node| node.status.may_hold()).count();
    let complete = reports.iter().filter(|report| !report.counting && !report.truncated).count();
    let copies = usize::from(*view.copies().first()?).min(nodes);
    let names = reports.iter().flat_map(|report| &report.buckets).map(|of| of.bucket.to_string());
    (nodes.saturating_sub(complete) < copies).then(|| names.collect())
}
