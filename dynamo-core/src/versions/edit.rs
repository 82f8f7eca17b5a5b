//! Writes that depend on the stored value: CRDT changes and touches.
//!
//! A touch sets the expiry. It copies a plain value with the *same* timestamp, so that it loses to
//! every later write or delete on any node. Touches of one value are ordered by their own time,
//! which is encoded in the copy's put id.

use crate::id::PutId;
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::record::{Content, Record, Sibling};
use crate::versions::state::EditRefusal;
use crate::versions::state::change::Change;
use crate::versions::state::stored::{is_delete, is_state};

/// The upper half of the put id of a touched value. The lower half is the time of the touch.
const TOUCHED: u128 = u64::from_be_bytes(*b"\0touched") as u128;

/// The effect of a write whose content is no value. The content has the expiry to set, and tells
/// the write from others with the same put id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// Changes a CRDT. Without an expiry in the content, the CRDT keeps its own.
    Change(Box<ChangeEdit>),
    /// Sets the expiry and nothing else.
    Touch,
}

/// A change at its coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeEdit {
    pub change: Change,
    /// Bytes that the CRDT may have after a change that adds to it.
    pub bytes_max: usize,
    /// True if another coordinator may have taken an attempt of it.
    pub is_repeated: bool,
    /// True if the client has chosen its id, and so may use that again for another change.
    pub is_named: bool,
    /// True if the coordinator has merged the records of the replicas that respond.
    pub has_asked: bool,
    /// True if a plain JSON value becomes a CRDT first.
    pub converts: bool,
    /// True if the change states the initial value of an absent key, as an import does. Several of
    /// them at once give the value of one.
    pub is_initial: bool,
}

impl Edit {
    /// True if the coordinator must first merge the records of the other replicas into its own,
    /// which `local` reads. A removal can only take what is there, unless its context lets it wait.
    pub fn reads_first(
        &self,
        context: Option<&CausalContext>,
        mut local: impl FnMut() -> Record,
    ) -> bool {
        match self {
            Self::Touch => true,
            // Without a confirmed absence it could begin with nothing, beside the value to take over.
            Self::Change(edit)
                if edit.converts && !local().siblings().any(|s| is_state(s) && !is_delete(s)) =>
            {
                true
            }
            Self::Change(edit) => {
                let cannot_wait = |c: &CausalContext| c.seen.is_none() && lacks(&local(), c);
                edit.change.removes() && context.is_none_or(cannot_wait)
            }
        }
    }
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
pub fn may_hide_state(local: &Record, context: &CausalContext, now: WallMs) -> bool {
    lacks(local, context) && !local.siblings().any(|s| is_state(s) || s.is_live(now))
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
    match visible.iter().find(|sibling| !is_state(sibling)) {
        Some(plain) if last.is_some() => Ok(Some((*plain).clone())),
        Some(_) => Err(EditRefusal::PlainSibling),
        None if visible.is_empty() => Err(EditRefusal::Absent),
        None => Ok(None),
    }
}

/// The copy of a plain value with the expiry of `asked`.
pub(crate) fn touched(mut value: Sibling, asked: &Content, dot: Dot, now: WallMs) -> Sibling {
    if let (Content::Value(value), Content::Value(asked)) = (&mut value.content, asked) {
        value.expires_at = asked.expires_at;
    }
    let time = Hlc::after(touched_at(&value), now);
    Sibling { dot, put_id: PutId(TOUCHED << 64 | u128::from(time.0)), ..value }
}

/// The time of the touch that made a version; the least one if none did.
pub(crate) fn touched_at(sibling: &Sibling) -> Hlc {
    let time = u64::try_from(sibling.put_id.0 ^ TOUCHED << 64).map(Hlc);
    time.ok().filter(|time| time.is_valid()).unwrap_or_default()
}
