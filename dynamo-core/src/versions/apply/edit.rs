//! Writes that depend on the stored value: CRDT changes and touches.

use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::put::PutRefusal;
use crate::versions::clock::context::CausalContext;
use crate::versions::crdt::EditRefusal;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::stored::{is_crdt, is_delete, is_joined};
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

/// A touch of a plain value.
pub(super) struct Touch<'r> {
    /// The record in which it was read.
    pub(super) record: &'r Record,
    pub(super) value: Sibling,
    pub(super) expires_at: Option<WallMs>,
}

/// Finds what a write that is made from the stored version applies to. `None` if that is the CRDT in `local`.
pub(super) fn plain_touch<'r>(
    local: &'r Record,
    command: &'r PutCommand,
    now: WallMs,
) -> Result<Option<Touch<'r>>, PutRefusal> {
    let find = |record: &'r Record| {
        let Action::Touch { expires_at } = command.action else { return Ok(None) };
        let value = to_touch(record, command.reconciliation, now)?;
        Ok(value.map(|value| Touch { record, value, expires_at }))
    };
    // The copy of the value that was read loses to every write that has arrived since.
    if let Some(Ok(Some(touch))) = command.base.as_ref().map(|base| find(&base.record)) {
        return Ok(Some(touch));
    }
    check_base(local, command)?;
    find(local)
}

/// Refuses an edit if a put or delete has replaced its base. Changes of the same CRDT merge.
///
/// It is also refused if the base is gone: a coordinator that is no replica removes its record when it has
/// delivered a hint.
fn check_base(local: &Record, command: &PutCommand) -> Result<(), PutRefusal> {
    let Some(base) = &command.base else { return Ok(()) };
    let stored = local.rank();
    // A tombstone would merge too, but it may have followed another attempt of the edit.
    let is_in_base = |version: &Sibling| version.rank() <= base.rank && is_joined(local, version);
    let merges = stored.generation == base.rank.generation
        && local.siblings().all(|version| is_crdt(version) || is_in_base(version));
    let is_replaced = stored > base.rank && !merges;
    let is_gone = !local.clock().descends(base.record.clock());
    if is_replaced || is_gone { Err(PutRefusal::Replaced(stored.max(base.rank))) } else { Ok(()) }
}
