//! Stray copies: records on a node that is no replica of their key.
//!
//! A node that coordinates a write in place of the replicas stores a copy, and deletes it when it
//! delivers a hint for the key. If no hint was needed, the copy stays and becomes outdated. It would
//! then block the removal of the key's tombstone and the retirement of its epochs. So a node that a
//! reaping round asks about such a copy stores hints for it.
//!
//! Invariant: no stray copy outlasts a start. The settled time says nothing of such a copy, so a
//! snapshot could bring one back after the tombstone of its value is gone. A start can delete them all:
//! it ends the epoch and every running write, and no write was acknowledged with a copy that has no hint.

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
    let targets = view.replica_sets(object).write_targets();
    let is_due = presence.digest.is_some() && !targets.contains(&me);
    if is_due && is_stray(inventory, object, presence.hint) { targets } else { Vec::new() }
}

/// True if a record of `object` is a stray copy in a store with this inventory.
pub fn is_stray(inventory: &Inventory, object: &ObjectKey, has_hint: bool) -> bool {
    let partition = inventory.partitions().of(object.position());
    let has_place =
        inventory.accepts(partition, object.bucket()) || inventory.is_leftover(partition);
    inventory.knows_buckets() && !has_place && !has_hint
}

/// True if records of `class` in `partition` can be stray copies.
pub fn may_be_stray(inventory: &Inventory, partition: PartitionId, class: Class) -> bool {
    inventory.refuses_any(partition, class.n()) && !inventory.is_leftover(partition)
}
