//! Stray copies: records on a node that is no replica of their key.
//!
//! A node that coordinates a write in place of the replicas stores a copy, and deletes it when it
//! delivers a hint for the key. A copy stays without a hint if none was needed, or if the hint could not
//! be stored in time or at all. It may be the only copy of a write. It may also become outdated, block
//! the removal of the key's tombstone, and return with a snapshot.
//!
//! Invariants:
//! - A stray copy is handed over to the replicas, and never just deleted. A node looks for such copies
//!   whenever it has no hints. One that always has some finds them when a reaping round asks.
//! - A store that may be an old snapshot hands over nothing, because its copies may have been deleted since.

use crate::class::Class;
use crate::id::{NodeId, PartitionId};
use crate::key::ObjectKey;
use crate::membership::cluster_view::ClusterView;
use crate::regions::recovery::Gap;
use crate::regions::restore::DataStatus;
use crate::repair::messages::reap::ReapPresence;
use crate::repair::transfer::Inventory;

/// True if a node looks for stray copies now. Hints have records too, which its Merkle tree cannot tell from those.
pub fn is_search_due(has_hints: bool, status: DataStatus) -> bool {
    !has_hints && status.is_checked()
}

/// What a node knows about itself when it has found a copy.
#[derive(Debug, Clone, Copy)]
pub struct Finder<'a> {
    pub me: NodeId,
    pub view: &'a ClusterView,
    pub inventory: &'a Inventory,
    pub status: DataStatus,
    pub gap: Option<&'a Gap>,
}

impl Finder<'_> {
    /// The nodes for which it must store a hint that refers to its record of `object`. Empty unless
    /// that record is a stray copy, which no hint or partition transfer will hand over.
    pub fn hint_targets(&self, object: &ObjectKey, presence: ReapPresence) -> Vec<NodeId> {
        let Self { me, view, inventory, status, gap } = *self;
        let partition = view.partitions().of(object.position());
        let targets = view.replica_sets(object).write_targets();
        let is_stray = presence.digest.is_some()
            && !presence.hint
            && !targets.contains(&me)
            && !inventory.accepts(partition, object.bucket())
            && !inventory.is_leftover(partition);
        let may_be_deleted = status == DataStatus::Unverified
            || gap.is_some_and(|gap| gap.fences(view, object.bucket()));
        if is_stray && !may_be_deleted { targets } else { Vec::new() }
    }
}

/// True if records of `class` in `partition` can be stray copies.
pub fn may_be_stray(inventory: &Inventory, partition: PartitionId, class: Class) -> bool {
    inventory.refuses_any(partition, class.n()) && !inventory.is_leftover(partition)
}
