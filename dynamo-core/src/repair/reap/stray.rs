//! Stray copies: records on a node that is no replica of their key.
//!
//! A node that coordinates a write in place of the replicas stores a copy, and deletes it when it
//! delivers a hint for the key. If no hint was needed, the copy stays and becomes outdated. It would
//! then block the removal of the key's tombstone and the retirement of its epochs. So a node that a
//! reaping round asks about such a copy stores hints for it.

use crate::id::NodeId;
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
