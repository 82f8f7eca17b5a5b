//! Stray copies: records on a node that is no replica of their key.
//!
//! A node that coordinates a write in place of the replicas stores a copy, and deletes it when it
//! delivers a hint for the key. A copy stays without a hint if none was needed, or if the hint could not
//! be stored in time or at all. It may be the only copy of a write. It may also become outdated, block
//! the removal of the key's tombstone, and return with a snapshot.
//!
//! Invariant: a stray copy is handed over to the replicas, and never just deleted. A node looks for such
//! copies whenever it has no hints. One that always has some finds them when a reaping round asks.

use crate::class::Class;
use crate::id::{NodeId, PartitionId};
use crate::key::ObjectKey;
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::reap::ReapPresence;
use crate::repair::transfer::Inventory;

/// The nodes for which `me` must store a hint that refers to its record of `object`. Empty unless
/// that record is a stray copy, which no hint or partition transfer will hand over.
pub fn hint_targets(
    me: NodeId,
    view: &ClusterView,
    inventory: &Inventory,
    object: &ObjectKey,
    presence: ReapPresence,
) -> Vec<NodeId> {
    let partition = view.partitions().of(object.position());
    let targets = view.replica_sets(object).write_targets();
    let is_stray = presence.digest.is_some()
        && !presence.hint
        && !targets.contains(&me)
        && !inventory.accepts(partition, object.bucket())
        && !inventory.is_leftover(partition);
    if is_stray { targets } else { Vec::new() }
}

/// True if records of `class` in `partition` can be stray copies.
pub fn may_be_stray(inventory: &Inventory, partition: PartitionId, class: Class) -> bool {
    inventory.refuses_any(partition, class.n()) && !inventory.is_leftover(partition)
}
