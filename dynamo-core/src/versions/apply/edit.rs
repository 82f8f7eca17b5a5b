//! Writes that depend on the stored value: CRDT changes and touches.
//!
//! A touch sets the expiry. It copies a plain value with the *same* timestamp, so that it loses to
//! every later write or delete on any node. Touches of one value are ordered by their own time,
//! which is encoded in the copy's put id. A touch that loses can still extend the winner
//! ([`Record::expiry_source`]).

use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::crdt::EditRefusal;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::stored::{is_crdt, is_delete};
use crate::versions::record::{Record, Sibling};

/// True if the coordinator of a change must first merge the records of the other replicas into its
/// own, which `local` reads. A removal can only take what is there, unless its context lets it wait.
pub fn reads_first(
    action: &ChangeAction,
    context: Option<&CausalContext>,
    mut local: impl FnMut() -> Record,
) -> bool {
    // Without a confirmed absence it could begin with nothing, beside the value to take over.
    if action.converts && !local().siblings().any(|s| is_crdt(s) && !is_delete(s)) {
        return true;
    }
    let cannot_wait = |c: &CausalContext| c.seen.is_none() && lacks(&local(), c);
    action.change.removes() && context.is_none_or(cannot_wait)
}

/// True if a client has seen versions that `record` does not know.
pub fn lacks(record: &Record, context: &CausalContext) -> bool {
    !record.clock().descends(&context.clock)
}

/// True if a removal with this context must be refused after a read found `seen` at `primaries` of
/// `n`: a replica that did not respond may have entries that the removal should cancel.
pub fn is_out_of_reach(seen: &Record, context: &CausalContext, primaries: u8, n: u8) -> bool {
    primaries < n && lacks(seen, context)
}

/// True if the coordinator of a delete cannot tell from `local` if the client has seen a CRDT.
pub fn may_hide_crdt(local: &Record, context: &CausalContext, now: WallMs) -> bool {
    lacks(local, context) && !local.siblings().any(|s| is_crdt(s) || s.is_live(now))
}

/// The plain value that a touch is for; `None` if it is for a CRDT.
///
/// Returns [`EditRefusal`] if there is no value, or one that cannot be touched.
pub fn to_touch(
    record: &Record,
    reconciliation: Reconciliation,
    now: WallMs,
) -> Result<Option<Sibling>, EditRefusal> {
    let last = (reconciliation == Reconciliation::Lww).then(|| record.clone().last_write());
    let visible = last.as_ref().unwrap_or(record).visible(now);
    match visible.iter().find(|sibling| !is_crdt(sibling)) {
        Some(plain) if last.is_some() => Ok(Some((*plain).clone())),
        Some(_) => Err(EditRefusal::PlainSibling),
        None if visible.is_empty() => Err(EditRefusal::Absent),
        None => Ok(None),
    }
}
