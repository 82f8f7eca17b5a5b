//! States among the siblings of a record: their join for a reader, and the version that a change,
//! a touch or a delete makes of them.
//!
//! Invariants: a join is never stored under an old dot. A new state supersedes every sibling of its
//! coordinator. So all that a state has seen is in it, or was removed.

use xxhash_rust::xxh3::xxh3_64;

use super::change::Change;
use super::form::{self, STATE_CONTENT_TYPE};
use super::receipts::{Attempt, Receipts};
use super::{EditRefusal, Event, Mark, SeenDots, State};
use crate::id::{ActorId, NodeId, PutId};
use crate::limits::CLOCK_TRUNCATE_AGE_MS;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::record::{Content, Record, Sibling, Value};
use crate::versions::dedup_cache::Fingerprint;
use crate::versions::dedup_cache::fingerprint;
use crate::versions::edit::Edit;
use crate::versions::replica::PutCommand;

/// The expiry of a deleted state. It reads as absent, and is reaped like a tombstone. Unlike one, it
/// still knows what the delete has seen.
const DELETED: WallMs = WallMs(1);

/// The exact fingerprint of the write that made a state; `None` for other content.
pub(crate) fn request_of(content: &Content) -> Option<u128> {
    match content {
        Content::Value(value) if value.content_type.as_deref() == Some(STATE_CONTENT_TYPE) => {
            form::request_of(&value.bytes)
        }
        _ => None,
    }
}

/// True if the sibling is a state.
pub fn is_state(sibling: &Sibling) -> bool {
    request_of(&sibling.content).is_some()
}

/// True for a tombstone or a deleted state.
pub fn is_delete(sibling: &Sibling) -> bool {
    match &sibling.content {
        Content::Value(value) => value.expires_at == Some(DELETED) && is_state(sibling),
        Content::Tombstone => true,
    }
}

/// True if a delete has made this version. If it had not seen all entries of a state, the version is
/// a state with the rest. A full disk still takes these.
pub fn is_made_by_delete(sibling: &Sibling) -> bool {
    let is_of_delete = |request| request == fingerprint(&Content::Tombstone).exact;
    is_delete(sibling) || request_of(&sibling.content).is_some_and(is_of_delete)
}

/// True if several siblings are states. Then only their join tells if there is a value.
pub(crate) fn has_several(record: &Record) -> bool {
    record.sibling_count() > 1 && record.siblings().filter(|s| is_state(s)).count() > 1
}

/// The states of a record with their dots; none if one cannot be read.
fn states(record: &Record) -> Vec<(Dot, State)> {
    let read = |sibling: &Sibling| match &sibling.content {
        Content::Value(value) => Some((sibling.dot, form::decode(value.bytes.clone()).ok()?)),
        Content::Tombstone => None,
    };
    let all: Option<_> = record.siblings().filter(|sibling| is_state(sibling)).map(read).collect();
    all.unwrap_or_default()
}

/// The join of the states of a record; `None` if it has none.
///
/// A state that had expired before another began is left out. The coordinator of the other may not
/// have known it.
pub fn joined(record: &Record) -> Option<State> {
    let states = states(record).into_iter().map(|(_, state)| state);
    let states: Vec<State> = states.collect();
    let began = |state: &State| state.root.marks.first().map(|mark| mark.stamp.wall());
    let latest = states.iter().filter_map(began).max();
    let (over, alive): (Vec<State>, Vec<State>) = states.into_iter().partition(|state| {
        began(state) != latest && state.expires_at().is_some_and(|at| Some(at) <= latest)
    });
    let is_join = alive.len() > 1;
    let mut joined = alive.into_iter().reduce(|all, state| all.join(&state))?;
    if is_join {
        joined.settle();
    }
    over.iter().for_each(|state| joined.seen.merge(&state.seen));
    Some(joined)
}

/// True if a state of `record` has a receipt that this write made the version `dot`.
pub(crate) fn has_receipt(record: &Record, dot: Dot, put: PutId, request: Fingerprint) -> bool {
    let attempt = Attempt::new(put, request, WallMs::default());
    let states = states(record);
    let mut receipts = states.iter().filter_map(|(_, state)| state.receipts.0.get(&dot));
    receipts.any(|receipt| receipt.attempt.is_same_change(attempt))
}

/// True if a delete with this context makes a state. It must have seen the plain values, if any.
pub(crate) fn is_deleted_as_state(local: &Record, context: &CausalContext, now: WallMs) -> bool {
    let is_unseen = |s: &Sibling| !is_state(s) && s.is_live(now) && !context.clock.covers(&s.dot);
    local.siblings().any(is_state) && !local.siblings().any(is_unseen) && joined(local).is_some()
}

/// Checks that `change` can make a state of an absent key.
///
/// # Errors
/// The state would be beyond its limits.
pub fn check_first_change(change: &Change, bytes_max: usize) -> Result<(), EditRefusal> {
    let dot = Dot { actor: ActorId { node: NodeId(0), epoch: u64::MAX }, counter: 1 };
    let (mut state, stamp) = (State::default(), Hlc::at(WallMs(1 << 42)));
    let event = Event {
        dot,
        stamp,
        name: u64::MAX,
        is_repeated: false,
        may_create: true,
        has_seen: &|_| true,
    };
    state.take(
        change,
        event,
        Attempt { name: u64::MAX, at_s: stamp.wall().0 / 1_000, alias: Some(u64::MAX) },
    )?;
    state.expiry = [Mark { stamp, dot, value: Some(stamp.wall()) }].into();
    state.seen.insert_up_to(dot);
    if form::encode(&state, u128::MAX).len() > bytes_max {
        return Err(EditRefusal::TooLarge(bytes_max));
    }
    Ok(())
}

/// Fills an empty state from a plain version. The entries get the dot of that version, so all
/// coordinators that convert it make the same.
fn convert(state: &mut State, plain: &Sibling) -> Result<(), EditRefusal> {
    let Sibling { dot, stamp, put_id, content: Content::Value(value) } = plain else {
        return Err(EditRefusal::Inconvertible);
    };
    let change = Change::of_plain(&value.bytes).ok_or(EditRefusal::Inconvertible)?;
    let (dot, stamp, name) = (*dot, *stamp, xxh3_64(&put_id.0.to_be_bytes()));
    let event =
        Event { dot, stamp, name, is_repeated: false, may_create: true, has_seen: &|_| true };
    state.apply(&change, event)?;
    state.expiry = [Mark { stamp, dot, value: value.expires_at }].into();
    state.seen.insert_up_to(dot);
    Ok(())
}

/// The next state of a key, before it has a dot.
pub(crate) struct Draft<'a> {
    local: &'a Record,
    command: &'a PutCommand,
    state: State,
    /// True if the state has the command's effect already, and only needs a later stamp.
    is_applied: bool,
    now: WallMs,
}

impl<'a> Draft<'a> {
    /// Begins with the join of the states of `local`. After its expiry nothing is left of it.
    pub(crate) fn of(
        local: &'a Record,
        command: &'a PutCommand,
        now: WallMs,
    ) -> Result<Self, EditRefusal> {
        let joined = joined(local);
        let is_plain = |sibling: &Sibling| joined.is_none() || !is_state(sibling);
        let plain: Vec<&Sibling> =
            local.siblings().filter(|s| is_plain(s) && s.is_live(now)).collect();
        let is_applied = command.after.is_some() && joined.is_some();
        let mut state = joined.unwrap_or_default();
        if !state.is_live(now) {
            // After a delete, the twins of what it took may still arrive.
            let has_expired = state.expires_at().is_some_and(|at| at <= now);
            let receipts = if has_expired { Receipts::default() } else { state.receipts };
            state = State { seen: state.seen, receipts, ..State::default() };
        }
        match (&command.edit, plain.as_slice()) {
            (None, _) | (_, []) => {}
            _ if command.after.is_some() => {}
            // Twins of one put, and equal values, are one version for a reader.
            _ if local.visible(now).len() > 1 || state.kind().is_some() => {
                return Err(EditRefusal::Siblings);
            }
            (Some(Edit::Change(edit)), [first, ..]) if edit.converts && edit.has_asked => {
                convert(&mut state, first)?;
            }
            (Some(_), _) => return Err(EditRefusal::Plain),
        }
        Ok(Self { local, command, state, is_applied, now })
    }

    /// Adds the versions that the new one supersedes to `past`. Actors that were truncated from the
    /// record's clock stay out: their dots would look like lost writes.
    pub(crate) fn supersede(&self, past: &mut Dvv) {
        let clock = self.local.clock();
        for dot in self.state.seen.dots().filter(|dot| clock.covers(dot)) {
            past.insert_up_to(
                dot.actor,
                dot.counter,
                clock.updated_at(dot.actor).unwrap_or(self.now),
            );
        }
        for sibling in self.local.siblings() {
            past.insert(sibling.dot, sibling.stamp.wall());
        }
    }

    /// The content of the version with this dot and stamp. `request` is the command's fingerprint.
    pub(crate) fn finish(
        mut self,
        dot: Dot,
        stamp: Hlc,
        request: Fingerprint,
    ) -> Result<Content, EditRefusal> {
        let command = self.command;
        let shown = command.context.as_ref().map(|context| (&context.clock, self.shown(context)));
        let has_seen = |dot: Dot| {
            shown.as_ref().is_none_or(|(clock, all)| all.covers(dot) || clock.covers(&dot))
        };
        let asked = match &command.content {
            Content::Value(value) => value.expires_at,
            Content::Tombstone => None,
        };
        let expiry = [Mark { stamp, dot, value: asked }];
        let mut bytes_max = usize::MAX;
        let name = xxh3_64(&command.put_id.0.to_be_bytes());
        let attempt = Attempt::new(command.put_id, request, self.now);
        match &command.edit {
            _ if self.is_applied || self.state.receipts.has(attempt) => {}
            Some(Edit::Change(edit)) => {
                let (is_repeated, may_create) =
                    (edit.is_repeated, edit.has_asked || command.after.is_some());
                let event =
                    Event { dot, stamp, name, is_repeated, may_create, has_seen: &has_seen };
                self.state.take(&edit.change, event, attempt)?;
                if asked.is_some() {
                    self.state.expiry = expiry.into();
                }
                if edit.change.adds() {
                    bytes_max = edit.bytes_max;
                }
            }
            Some(Edit::Touch) if self.state.kind().is_none() => return Err(EditRefusal::Absent),
            Some(Edit::Touch) => self.state.expiry = expiry.into(),
            None => {
                self.state.forget(&has_seen);
                // So the delete also takes what has not arrived here yet.
                shown.iter().for_each(|(_, all)| self.state.seen.merge(all));
            }
        }
        self.state.seen.insert_up_to(dot);
        self.state.receipts.trim();
        let bytes = form::encode(&self.state, request.exact);
        if bytes.len() > bytes_max {
            return Err(EditRefusal::TooLarge(bytes_max));
        }
        Ok(Content::Value(Value {
            bytes,
            content_type: Some(STATE_CONTENT_TYPE.to_owned()),
            meta: Vec::new(),
            expires_at: self.state.kind().map_or(Some(DELETED), |_| self.state.expires_at()),
        }))
    }

    /// The dots that the reader with this context has seen. Its clock lacks truncated actors. It has
    /// seen these if it was shown a state that has, or a version from after their last writes.
    fn shown(&self, context: &CausalContext) -> SeenDots {
        let mut shown = SeenDots::default();
        for (actor, entry) in context.clock.vector() {
            shown.insert_up_to(Dot { actor, counter: entry.counter });
        }
        let truncated = self.state.seen.dots().filter(|dot| !self.local.clock().covers(dot));
        if context.stamp.wall().0.saturating_add(CLOCK_TRUNCATE_AGE_MS) >= self.now.0 {
            truncated.for_each(|dot| shown.insert_up_to(dot));
        }
        for (_, state) in states(self.local).iter().filter(|(dot, _)| context.clock.covers(dot)) {
            shown.merge(&state.seen);
        }
        shown
    }
}
