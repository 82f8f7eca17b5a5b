//! Builds the new version that a change, touch or delete produces from the CRDTs in a record.
//!
//! Invariant: a new version supersedes every sibling of its coordinator. So all that it has seen is
//! in it, or was removed.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::action::ChangeAction;
use super::change::Change;
use super::codec::{self, CRDT_CONTENT_TYPE};
use super::field::Field;
use super::life::Life;
use super::receipts::Attempt;
use super::removal::{Removal, Target};
use super::stored::{crdts, is_crdt, joined};
use super::{Crdt, EditRefusal, Event, Mark, RESTORER};
use crate::id::{ActorId, NodeId, PutId};
use crate::limits::{
    CRDT_PAST_BYTES_MAX, CRDT_PAST_KEPT_S, CRDT_PAST_LIVES_MAX, CRDT_REMOVALS_BYTES_MAX,
    CRDT_REMOVALS_MAX, RENEWAL_LAG_MS,
};
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::seen::SeenDots;
use crate::versions::record::expiry::ExpiryRule;
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Content, Record, Sibling, Value};

const PAST_KEPT: Duration = Duration::from_secs(CRDT_PAST_KEPT_S);

/// The write that creates an object with all its content, and has seen everything.
pub(super) fn creation(dot: Dot, stamp: Hlc, put: PutId) -> Event<'static> {
    Event {
        dot,
        run: Dot { counter: 1, ..dot },
        stamp,
        at_s: stamp.wall().0 / 1_000,
        name: xxh3_64(&put.0.to_be_bytes()),
        is_retry: false,
        has_idempotency_key: false,
        has_read: true,
        is_initial: true,
        converts: false,
        has_seen: &|_| true,
    }
}

/// Checks that `change` can make a CRDT of an absent key.
///
/// Fails if the CRDT would exceed its limits.
pub fn check_first_change(change: &Change, bytes_max: usize) -> Result<(), EditRefusal> {
    let dot = Dot { actor: ActorId { node: NodeId(0), epoch: u64::MAX }, counter: 1 };
    let stamp = Hlc::at(WallMs(1 << 42));
    let mut life = Life { since: stamp.wall(), ..Life::default() };
    let event = Event { name: u64::MAX, ..creation(dot, stamp, PutId(0)) };
    life.take(change, event, Attempt { name: u64::MAX, at_s: event.at_s, alias: Some(u64::MAX) })?;
    life.expiry = [Mark { stamp, dot, value: Some(stamp.wall()) }].into();
    life.seen.insert_up_to(dot);
    if codec::encode(&Crdt { life, ..Crdt::default() }, u128::MAX).len() > bytes_max {
        return Err(EditRefusal::TooLarge(bytes_max));
    }
    Ok(())
}

/// The effect of a write on a CRDT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation<'a> {
    Change(&'a ChangeAction),
    /// Sets this expiry.
    Touch(Option<WallMs>),
    Delete,
}

/// What a removal does with entries that a restore has written, if its context is older.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnRestored {
    Refuse,
    /// Where deletes win, it may be a logout, which is never refused.
    Remove,
    /// It only deletes an object that its client has found empty.
    Keep,
}

/// One attempt of a write to a CRDT, at its coordinator.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CrdtWrite<'a> {
    pub(crate) put_id: PutId,
    pub(crate) operation: Operation<'a>,
    pub(crate) context: Option<&'a CausalContext>,
    pub(crate) expiry: ExpiryRule,
    /// True if another coordinator may have taken an attempt of it.
    pub(crate) is_retry: bool,
    /// True if the client has chosen its id, and so may use that again for another change.
    pub(crate) has_idempotency_key: bool,
    /// True if the coordinator has merged the records of the replicas that respond.
    pub(crate) has_read: bool,
    /// True for a delete whose client has sent no context.
    pub(crate) deletes_all: bool,
    pub(crate) on_restored: OnRestored,
}

/// The next version of a key, before it has a dot.
pub(crate) struct Draft<'a> {
    local: &'a Record,
    command: CrdtWrite<'a>,
    state: Crdt,
    now: WallMs,
}

impl<'a> Draft<'a> {
    /// Begins with the join of the CRDTs of `local`.
    pub(crate) fn of(
        local: &'a Record,
        command: CrdtWrite<'a>,
        now: WallMs,
    ) -> Result<Self, EditRefusal> {
        let joined = joined(local);
        let is_plain = |sibling: &Sibling| joined.is_none() || !is_crdt(sibling);
        let plain: Vec<&Sibling> =
            local.siblings().filter(|s| is_plain(s) && s.is_live(now)).collect();
        let mut draft = Self { local, command, state: joined.unwrap_or_default(), now };
        draft.state.upgrade();
        draft.renew_if_dead();
        match (command.operation, plain.as_slice()) {
            (Operation::Delete, _) | (_, []) => {}
            // Duplicates of one put, and equal values, are one version for a reader.
            _ if local.visible(now).len() > 1 || draft.state.kind().is_some() => {
                return Err(EditRefusal::Siblings);
            }
            (Operation::Change(edit), [first, ..]) if edit.converts && command.has_read => {
                draft.convert(first)?;
            }
            _ => return Err(EditRefusal::Plain),
        }
        Ok(draft)
    }

    fn edit(&self) -> Option<&'a ChangeAction> {
        match self.command.operation {
            Operation::Change(edit) => Some(edit),
            Operation::Touch(_) | Operation::Delete => None,
        }
    }

    /// The expiry that the write sets.
    fn asked_expiry(&self) -> Option<WallMs> {
        match self.command.operation {
            Operation::Change(edit) => edit.expires_at,
            Operation::Touch(expires_at) => expires_at,
            Operation::Delete => None,
        }
    }

    /// Begins a life if the write needs one. A removal alone needs none.
    fn renew_if_dead(&mut self) {
        let adds = self.edit().is_some_and(|edit| edit.change.adds());
        let converts = self.edit().is_some_and(|edit| edit.converts);
        let needs_life = adds || converts || self.asked_expiry().is_some();
        let state = &mut self.state;
        if !needs_life {
            return;
        }
        if state.life.seen.is_empty() || state.life.has_expired(self.now) {
            let new = Life { since: self.now, ..Life::default() };
            let past = std::mem::replace(&mut state.life, new);
            state.past.extend(Some(past).filter(|past| !past.seen.is_empty()));
        } else if state.kind().is_none() && adds {
            state.life.expiry.clear();
        }
    }

    /// Fills an empty life from a plain version. The entries get the dot of that version, so all
    /// coordinators that convert it make the same.
    fn convert(&mut self, plain: &Sibling) -> Result<(), EditRefusal> {
        let Sibling { dot, stamp, put_id, content: Content::Value(value), .. } = plain else {
            return Err(EditRefusal::Inconvertible);
        };
        let change = Change::of_plain(&value.bytes).ok_or(EditRefusal::Inconvertible)?;
        let life = &mut self.state.life;
        life.apply(&change, creation(*dot, *stamp, *put_id))?;
        // The mark has no lead: a join would drop two different marks with this dot.
        let is_requested = !self.command.expiry.is_replace() && plain.has_requested_expiry();
        life.set_expiry(Mark { stamp: *stamp, dot: *dot, value: value.expires_at }, is_requested);
        life.seen.insert_up_to(*dot);
        Ok(())
    }

    /// Adds the versions that the new one supersedes to `past`. `shown` is the clock of the client.
    pub(crate) fn supersede(&self, past: &mut Dvv, shown: &Dvv) {
        // A delete also replaces the versions that its client has seen and this node has not. If
        // they are CRDTs, it waits for them instead.
        let waits = self.command.context.is_some_and(|context| context.seen.is_some());
        if matches!(self.command.operation, Operation::Delete) && !waits {
            past.merge(shown);
        }
        past.merge(self.local.clock());
    }

    /// The content of the version with this dot and stamp. `request` is the command's fingerprint.
    /// Also returns the number of fields and members.
    pub(crate) fn finish(
        mut self,
        dot: Dot,
        stamp: Hlc,
        request: Fingerprint,
    ) -> Result<(Content, usize), EditRefusal> {
        let shown = self.command.context.map(|context| self.shown(context));
        self.forget_old();
        let needs_life =
            self.asked_expiry().is_some() || self.edit().is_some_and(|edit| edit.change.adds());
        let seen = &mut self.state.life.seen;
        let run = if seen.is_empty() && !needs_life { dot } else { seen.insert(dot) };
        let attempt = Attempt::new(self.command.put_id, request, self.now);
        let mut bytes_max = usize::MAX;
        if !self.state.life.receipts.has(attempt) {
            self.apply(dot, run, stamp, attempt, shown.as_ref())?;
            if let Some(shown) = shown {
                self.remove_later(dot, shown)?;
            }
            let growing = self.edit().filter(|edit| edit.change.adds());
            bytes_max = growing.map_or(bytes_max, |edit| edit.bytes_max);
        }
        self.state.life.receipts.trim();
        let value = Value {
            bytes: self.encode(request, bytes_max)?,
            content_type: Some(CRDT_CONTENT_TYPE.to_owned()),
            meta: Vec::new(),
            expires_at: self.state.version_expiry(),
        };
        Ok((Content::Value(value), self.state.life.root.entries()))
    }

    /// Encodes the state, without the oldest lives if they do not fit.
    fn encode(&mut self, request: Fingerprint, bytes_max: usize) -> Result<Bytes, EditRefusal> {
        loop {
            let (bytes, past) = (codec::encode(&self.state, request.exact), &mut self.state.past);
            if bytes.len() <= bytes_max && (past.len() <= 1 || bytes.len() <= CRDT_PAST_BYTES_MAX) {
                return Ok(bytes);
            }
            if past.is_empty() {
                return Err(EditRefusal::TooLarge(bytes_max));
            }
            past.remove(0);
        }
    }

    /// Applies the command to the current life.
    fn apply(
        &mut self,
        dot: Dot,
        run: Dot,
        stamp: Hlc,
        attempt: Attempt,
        shown: Option<&SeenDots>,
    ) -> Result<(), EditRefusal> {
        let command = self.command;
        // A context with only a clock does not tell if its reader has seen a retired epoch.
        let clock_only = command.context.filter(|context| context.seen.is_none());
        let known = clock_only.map(|context| (&context.clock, self.state.life.seen.clone()));
        let is_unsure = Cell::new(false);
        let has_seen = |dot: Dot| {
            shown.is_none_or(|shown| shown.covers(dot))
                || (dot.actor.node == RESTORER && command.on_restored == OnRestored::Remove)
                || known.as_ref().is_some_and(|(clock, all)| {
                    let is_unknown = all.is_retired(dot.actor) && clock.highest(dot.actor) == 0;
                    is_unsure.set(is_unsure.get() || is_unknown);
                    clock.covers(&dot)
                })
        };
        if command.on_restored == OnRestored::Refuse && shown.is_some() {
            self.check_restored(&has_seen)?;
        }
        let is_renewal = command.expiry == ExpiryRule::OnlyDefault && self.state.kind().is_some();
        let life = &mut self.state.life;
        match command.operation {
            Operation::Change(edit) => {
                let event = Event {
                    run,
                    is_retry: command.is_retry,
                    has_idempotency_key: command.has_idempotency_key,
                    at_s: attempt.at_s,
                    has_read: command.has_read,
                    is_initial: edit.is_initial,
                    converts: edit.converts,
                    has_seen: &has_seen,
                    ..creation(dot, stamp, command.put_id)
                };
                life.take(&edit.change, event, attempt)?;
            }
            Operation::Touch(_) if life.root.kind().is_none() => return Err(EditRefusal::Absent),
            Operation::Touch(_) => {}
            Operation::Delete => {
                EditRefusal::unless_exact(life.root.forget(&has_seen))?;
                life.after_removal(&has_seen);
                // A delete without a context also erases the content that has expired.
                if command.deletes_all {
                    self.state.past.iter_mut().for_each(|past| past.root = Field::default());
                }
            }
        }
        EditRefusal::unless_exact(!is_unsure.get())?;
        if self.sets_expiry() {
            let lag = Hlc::at(WallMs(if is_renewal { RENEWAL_LAG_MS } else { 0 }));
            // Stamp 0 marks a request.
            let stamp = Hlc(stamp.0.saturating_sub(lag.0).max(1));
            let mark = Mark { stamp, dot, value: self.asked_expiry() };
            self.state.life.set_expiry(mark, command.expiry == ExpiryRule::Requested);
        }
        Ok(())
    }

    /// True if the write, which has been applied, replaces the expiry of the current life.
    fn sets_expiry(&self) -> bool {
        let Some(edit) = self.edit() else {
            return matches!(self.command.operation, Operation::Touch(_));
        };
        match (self.command.expiry, edit.expires_at) {
            (ExpiryRule::OnlyDefault, Some(default)) => !self.state.life.keeps_expiry(default),
            (ExpiryRule::Requested, None) => edit.change.adds(),
            (_, asked) => asked.is_some(),
        }
    }

    /// Refuses a removal whose target would survive because a restore has given it a new dot.
    fn check_restored(&self, has_seen: &dyn Fn(Dot) -> bool) -> Result<(), EditRefusal> {
        let is_touch = matches!(self.command.operation, Operation::Touch(_));
        if is_touch || self.state.last_restore().is_none() || !self.state.is_live(self.now) {
            return Ok(());
        }
        let survives = |dot: Dot| dot.actor.node == RESTORER && !has_seen(dot);
        let targets = Target::all_of(self.edit().map(|edit| &edit.change));
        if targets.iter().any(|target| self.state.life.root.has_entry(target, &survives)) {
            return Err(EditRefusal::Restored);
        }
        Ok(())
    }

    /// Makes a removal also take what its client has seen and the current life lacks.
    fn remove_later(&mut self, dot: Dot, seen: SeenDots) -> Result<(), EditRefusal> {
        if matches!(self.command.operation, Operation::Touch(_)) {
            return Ok(());
        }
        let targets = Target::all_of(self.edit().map(|edit| &edit.change));
        if targets.is_empty() {
            return Ok(());
        }
        let (state, removal) = (&mut self.state, Removal { at: self.now, seen, targets });
        state.past.iter_mut().for_each(|past| removal.apply(past));
        if state.has_arrived(&removal) {
            return Ok(());
        }
        let is_full = |waiting: &BTreeMap<Dot, Removal>| {
            let bytes: usize = waiting.values().chain([&removal]).map(Removal::bytes).sum();
            waiting.len() >= CRDT_REMOVALS_MAX || bytes > CRDT_REMOVALS_BYTES_MAX
        };
        if is_full(&state.waiting) {
            state.waiting.retain(|_, removal| self.now.since(removal.at) < PAST_KEPT);
        }
        if is_full(&state.waiting) {
            return Err(EditRefusal::TooManyRemovals);
        }
        state.waiting.insert(dot, removal);
        Ok(())
    }

    /// Drops what only grows with age: retired epochs, old lives, and finished removals.
    fn forget_old(&mut self) {
        let (state, clock) = (&mut self.state, self.local.clock());
        let successors = state.lives().skip(1);
        let old = successors.take_while(|next| self.now.since(next.since) > PAST_KEPT).count();
        state.past.drain(..old.max(state.past.len().saturating_sub(CRDT_PAST_LIVES_MAX)));
        // An actor is truncated only when all replicas are equal. Nothing is left to arrive then.
        let is_open = |(dot, removal): &(Dot, Removal)| {
            clock.highest(dot.actor) > 0 && !state.has_arrived(removal)
        };
        let waiting = state.waiting.clone().into_iter().filter(is_open).collect();
        state.waiting = waiting;
        let Life { seen, root, receipts, .. } = &mut state.life;
        seen.retire(clock);
        root.compact(seen, clock, self.now);
        receipts.0.retain(|dot, _| !seen.is_retired(dot.actor));
    }

    /// The dots that the reader with this context has seen.
    ///
    /// A context may have only a clock, which lacks truncated actors. Its reader has seen these if it
    /// was shown a version that has.
    fn shown(&self, context: &CausalContext) -> SeenDots {
        if let Some(seen) = &context.seen {
            return SeenDots::clone(seen);
        }
        let mut shown = SeenDots::default();
        for (actor, entry) in context.clock.vector() {
            shown.insert_up_to(Dot { actor, counter: entry.counter });
        }
        for (_, state) in crdts(self.local).iter().filter(|(dot, _)| context.clock.covers(dot)) {
            shown.merge(&state.life.seen);
        }
        shown
    }
}
