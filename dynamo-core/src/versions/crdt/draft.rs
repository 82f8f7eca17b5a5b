//! Builds the new version that a change, touch or delete produces from the CRDTs in a record.
//!
//! Invariant: a new version supersedes every sibling of its coordinator. So all that it has seen is
//! in it, or was removed.

use std::cell::Cell;

use xxhash_rust::xxh3::xxh3_64;

use super::action::ChangeAction;
use super::change::Change;
use super::codec::{self, CRDT_CONTENT_TYPE};
use super::field::Field;
use super::floors::Observed;
use super::life::{Expiry, Life};
use super::receipts::{Attempt, Remembered};
use super::removal::{Removal, Target};
use super::retention::{Retention, seconds};
use super::stored::{crdts, is_crdt, joined};
use super::{Crdt, EditRefusal, Event, Format, Mark, RESTORER};
use crate::id::{ActorId, NodeId, PutId};
use crate::limits::RENEWAL_LAG_MS;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::seen::SeenDots;
use crate::versions::clock::totals::Totals;
use crate::versions::record::expiry::{AskedExpiry, ExpiryRule};
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Content, Record, Sibling, Value};

/// The write that creates an object with all its content, and has seen everything.
pub(super) fn creation(dot: Dot, stamp: Hlc, put: PutId) -> Event<'static> {
    Event {
        dot,
        run: Dot { counter: 1, ..dot },
        stamp,
        at_s: seconds(stamp.wall()),
        name: xxh3_64(&put.0.to_be_bytes()),
        is_retry: false,
        has_idempotency_key: false,
        has_read: true,
        is_initial: true,
        converts: false,
        observed: Observed::everything(seconds(stamp.wall())),
        retention: Retention::new(WallMs::default(), None),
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
    let attempt = Attempt { name: u64::MAX, at_s: event.at_s, alias: Some(u64::MAX) };
    life.take(change, event, (PutId(0), attempt))?;
    let value = Expiry { at: Some(stamp.wall()), written: stamp.wall() };
    life.set_expiry(Mark { stamp, dot, value }, false);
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
    pub(crate) asked: Option<AskedExpiry>,
    /// True if another coordinator may have taken an attempt of it.
    pub(crate) is_retry: bool,
    /// True if the client has chosen its id, and so may use that again for another change.
    pub(crate) has_idempotency_key: bool,
    /// True if the coordinator has merged the records of the replicas that respond.
    pub(crate) has_read: bool,
    /// True for a delete whose client has sent no context.
    pub(crate) deletes_all: bool,
    pub(crate) on_restored: OnRestored,
    pub(crate) settled: WallMs,
    /// The writes that the coordinator's read has found at other replicas.
    pub(crate) replicated: Option<&'a Dvv>,
}

/// The next version of a key, before it has a dot.
pub(crate) struct Draft<'a> {
    local: &'a Record,
    command: CrdtWrite<'a>,
    state: Crdt,
    retention: Retention<'a>,
    /// The stamp of an expiry that only outranks those of deleted content.
    least_stamp: Hlc,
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
            local.siblings().filter(|s| is_plain(s) && local.has_live(s, now)).collect();
        let mut state = joined.unwrap_or_else(|| {
            let mut empty = Crdt::default();
            empty.add_tombstones(local);
            empty
        });
        state.upgrade(Format::Third);
        let retention = Retention::new(command.settled, command.replicated);
        let mut draft = Self { local, command, state, retention, least_stamp: Hlc(1), now };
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
            let marks = std::mem::take(&mut state.life.expiry);
            self.least_stamp = marks.last().map_or(self.least_stamp, |mark| mark.stamp.next());
        }
    }

    /// Fills an empty life from a plain version. The entries get the dot of its put, so all
    /// coordinators that convert it make the same.
    fn convert(&mut self, plain: &Sibling) -> Result<(), EditRefusal> {
        let Sibling { dot, stamp, put_id, content: Content::Value(value), .. } = plain else {
            return Err(EditRefusal::Inconvertible);
        };
        let change = Change::of_plain(&value.bytes).ok_or(EditRefusal::Inconvertible)?;
        let life = &mut self.state.life;
        life.apply(&change, creation(plain.put_dot(), *stamp, *put_id))?;
        // The mark has no lead: a join would drop two different marks with this dot.
        let source = self.local.expiry_source(plain);
        let is_requested = source.has_recorded_request()
            || (!self.command.expiry.is_replace() && source.has_requested_expiry());
        let stamp = if source.dot == *dot { *stamp } else { source.renewed_at() };
        let value = Expiry { at: self.local.expiry_of(plain), ..Expiry::default() };
        life.set_expiry(Mark { stamp, dot: source.dot, value }, is_requested);
        life.seen.insert_up_to(plain.put_dot());
        life.seen.insert_up_to(*dot);
        life.seen.insert_up_to(source.dot);
        Ok(())
    }

    /// The dot of an earlier attempt of the write, if the CRDT has its receipt.
    pub(crate) fn earlier_attempt(&self, request: Fingerprint) -> Option<Dot> {
        self.state.life.receipts.find(Attempt::new(self.command.put_id, request, self.now))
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
        remembered: Remembered<'_>,
    ) -> Result<(Content, usize), EditRefusal> {
        let shown = self.command.context.map(|context| self.shown(context));
        let life = &mut self.state.life;
        if life.receipts.look_up(remembered, &life.seen, self.now) {
            life.settle();
        }
        self.state.forget_old(self.local.clock(), self.retention, self.now);
        let growing = self.edit().filter(|edit| edit.change.adds());
        let needs_life = self.asked_expiry().is_some() || growing.is_some();
        let seen = &mut self.state.life.seen;
        let run = if seen.is_empty() && !needs_life { dot } else { seen.insert(dot) };
        let event = Event { run, ..creation(dot, stamp, self.command.put_id) };
        let had_value = self.state.kind().is_some();
        self.apply(event, request, shown.as_ref())?;
        self.set_expiry(dot, stamp, had_value);
        if let Some(shown) = shown {
            self.remove_later(dot, shown)?;
        }
        let bytes_max = growing.map_or(usize::MAX, |edit| edit.bytes_max);
        let value = Value {
            bytes: self.state.encode_within(request.exact, bytes_max, self.retention)?,
            content_type: Some(CRDT_CONTENT_TYPE.to_owned()),
            meta: Vec::new(),
            expires_at: self.state.version_expiry(),
        };
        Ok((Content::Value(value), self.state.life.root.entries()))
    }

    /// Applies the command to the current life.
    fn apply(
        &mut self,
        event: Event<'_>,
        request: Fingerprint,
        shown: Option<&SeenDots>,
    ) -> Result<(), EditRefusal> {
        let command = self.command;
        // A context with only a clock does not tell if its reader has seen a retired epoch.
        let clock_only = command.context.filter(|context| context.seen.is_none());
        let all = shown.map(|_| self.state.life.seen.clone());
        let known = clock_only.map(|context| &context.clock).zip(all.as_ref());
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
        let is_retired = |actor| all.as_ref().is_some_and(|all| all.is_retired(actor));
        let observed = Observed {
            has_seen: &has_seen,
            is_retired: &is_retired,
            totals: command.context.and_then(|context| context.totals.as_deref()),
            ..Observed::everything(seconds(self.now))
        };
        let life = &mut self.state.life;
        match command.operation {
            Operation::Change(edit) => {
                let event = Event {
                    is_retry: command.is_retry,
                    has_idempotency_key: command.has_idempotency_key,
                    at_s: observed.at_s,
                    has_read: command.has_read,
                    is_initial: edit.is_initial,
                    converts: edit.converts,
                    observed,
                    retention: self.retention,
                    ..event
                };
                let attempt = Attempt::new(command.put_id, request, self.now);
                life.take(&edit.change, event, (command.put_id, attempt))?;
            }
            Operation::Touch(_) if life.root.kind().is_none() => return Err(EditRefusal::Absent),
            Operation::Touch(_) => {}
            Operation::Delete => {
                EditRefusal::unless_exact(life.remove(observed, Field::forget))?;
                life.after_removal(&has_seen);
                // A delete without a context also erases the content that has expired.
                if command.deletes_all {
                    self.state.past.iter_mut().for_each(|past| past.clear(observed.at_s));
                }
            }
        }
        EditRefusal::unless_exact(!is_unsure.get())
    }

    /// Marks the expiry that the current life has after the write.
    fn set_expiry(&mut self, dot: Dot, stamp: Hlc, had_value: bool) {
        let CrdtWrite { expiry: rule, asked, .. } = self.command;
        let is_default = asked == Some(AskedExpiry::Nothing) && self.edit().is_some();
        let is_renewal = (is_default || rule == ExpiryRule::OnlyDefault) && had_value;
        let is_requested = rule == ExpiryRule::Requested || asked == Some(AskedExpiry::Fixed);
        if self.sets_expiry(had_value) {
            let lag = Hlc::at(WallMs(if is_renewal { RENEWAL_LAG_MS } else { 0 }));
            // Stamp 0 marks a request.
            let stamp = Hlc(stamp.0.saturating_sub(lag.0).max(1));
            let value = Expiry { at: self.asked_expiry(), written: self.now };
            self.state.life.set_expiry(Mark { stamp, dot, value }, is_requested);
        } else if self.edit().is_some_and(|it| it.change.adds()) {
            self.state.life.confirm_expiry(dot, self.now, self.least_stamp);
        }
    }

    /// True if the write, which has been applied, replaces the expiry of the current life.
    fn sets_expiry(&self, had_value: bool) -> bool {
        let Some(edit) = self.edit() else {
            return matches!(self.command.operation, Operation::Touch(_));
        };
        match (self.command.expiry, edit.expires_at) {
            (ExpiryRule::OnlyDefault, Some(default)) => !self.state.life.keeps_expiry(default),
            (ExpiryRule::Kept, default) => default.is_some() && !had_value && edit.change.adds(),
            (ExpiryRule::Requested, None) => edit.change.adds(),
            (_, Some(_)) if self.command.asked == Some(AskedExpiry::Nothing) => {
                !self.state.life.has_requested_expiry()
            }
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
        let context = self.command.context;
        let totals = context.and_then(|context| context.totals.as_deref());
        let state = &mut self.state;
        let mut removal = Removal { at: self.now, seen, totals: Totals::default(), targets };
        let totals = totals.filter(|_| removal.may_take_counters());
        removal.totals.known = totals.map(|totals| totals.known.clone()).unwrap_or_default();
        state.past.iter_mut().for_each(|past| removal.apply(past));
        if state.has_arrived(&removal) {
            return Ok(());
        }
        // A fallback lacks even a CRDT that nobody has changed for long, and must take its removals.
        let is_idle = context.is_some_and(|it| self.retention.is_settled(seconds(it.stamp.wall())));
        EditRefusal::unless_exact(
            is_idle || totals.iter().flat_map(|it| &it.omitted).all(|dot| state.has_seen(*dot)),
        )?;
        state.defer(dot, removal, self.retention)
    }

    /// The dots that the reader with this context has seen.
    ///
    /// A context may have only a clock, which lacks truncated actors. Its reader has seen these if it
    /// was shown a version that has.
    fn shown(&self, context: &CausalContext) -> SeenDots {
        if let Some(seen) = &context.seen {
            return SeenDots::clone(seen);
        }
        let mut shown = SeenDots::of_clock(&context.clock);
        for (_, state) in crdts(self.local).iter().filter(|(dot, _)| context.clock.covers(dot)) {
            shown.merge(&state.life.seen);
        }
        shown
    }
}
