//! The comparison of a node with another region. It finds what no outbox has brought there: the
//! writes of a lost disk, of a node that is away, and those from before the link.
//!
//! Every node compares all that it holds, as a write may be on any replica. It begins with the
//! partitions that it owns first. So a new region gets each record about once.

use xxhash_rust::xxh3::xxh3_64;

use crate::id::{NodeId, PartitionId};
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::exchange::{ClassPart, ExchangeMode, ExchangePlan};
use crate::ring::Partitions;

/// The exchanges of `me` with a region of `far` partitions, in their order.
pub fn plans(view: &ClusterView, me: NodeId, far: Partitions) -> [ExchangePlan; 2] {
    // By the smaller partitions of the two, so that one node on either side has each subtree.
    let finer = view.partitions().max(far);
    let pieces = finer.get() / view.partitions().get();
    let (mut first, mut others) = (Vec::<ClassPart>::new(), Vec::new());
    for class in view.classes().iter().filter(|class| !class.is_local()) {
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
/// crashed, has lost its disk or is away, keys have moved, or a bucket has changed. A comparison is due then.
pub fn occasion(view: &ClusterView, is_reachable: impl Fn(NodeId) -> bool) -> u64 {
    let nodes = view.nodes().filter(|node| node.status.may_hold());
    let nodes: Vec<_> =
        nodes.map(|node| (node.store_id, node.epoch, &node.holds, is_reachable(node.id))).collect();
    let all = (view.version(), view.classes_hash(), view.buckets_changed(), nodes);
    xxh3_64(&serde_json::to_vec(&all).expect("ids and numbers are always JSON"))
}
