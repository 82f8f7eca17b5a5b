//! The ids of a key that a host gives up. A repair brings ids only with a record that differs, and only
//! the last few, so this host may be the only one that knows of a replaced put.
//!
//! Invariant: a host removes a record that belongs elsewhere only after an
//! owner has stored [all ids that the record hides](super::cache::PutsOf::hidden_in). They travel as merges
//! of an empty record, so the owner also drops the duplicates that they show. One owner is enough, because
//! every duplicate reaches it.

use crate::id::{NodeId, PutId};
use crate::versions::idempotency::cache::{AppliedPut, NO_VERSION};

/// The owner that takes the ids of the node `me`.
pub fn heir(
    me: NodeId,
    owners: &[NodeId],
    is_reachable: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    owners.iter().copied().find(|node| *node != me && is_reachable(*node))
}

/// True if the merge of an empty record with these ids is acknowledged only after a commit. The outcome
/// of a delete that found nothing waits for none.
pub fn needs_commit(ids: &[(PutId, AppliedPut)]) -> bool {
    ids.iter().any(|(_, applied)| applied.dot != NO_VERSION)
}
