//! The undo of a span of time: a rollback of only what was written in it.
//!
//! Invariants:
//! - It reverts no write that may be outside the span.
//! - An object that may have been written in the span gets its earlier state, or is reported.
//! - It writes values, never differences, so a second undo doubles nothing.
//! - Where deletes win, it brings back no object and no field.

pub mod evidence;
mod fields;
mod timeline;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use self::fields::{Fields, removals, value_of};
use self::timeline::{Position, Timeline, last_write};
use super::Author;
use super::rollback::{Rollback, Step};
use crate::time::WallMs;
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::merge::reconciled;
use crate::versions::apply::put::coordinate_put;
use crate::versions::clock::actor::Actor;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::RESTORER;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::change::{Change, Kind};
use crate::versions::crdt::stored::{has_crdt, is_crdt, joined};
use crate::versions::crdt::visible::{expiries, read_context};
use crate::versions::record::expiry::ExpiryRule;
use crate::versions::record::{Content, Record, Sibling};

/// The bits of a restorer's epoch that name the span, if its write has undone all of it.
const SPAN_BITS: u64 = 0xffff;

/// The place of the bits that [`Author`] adds to an epoch, in its random number.
const EPOCH_SHIFT: u32 = 40;

/// What is equal for all objects of an undo.
#[derive(Debug, Clone, Copy)]
pub struct Undo {
    /// The rollback to the last backup before the span. Its `saved_at` is `from`.
    pub rollback: Rollback,
    /// The first and the last moment of the span.
    pub from: WallMs,
    pub to: WallMs,
    /// That backup has the writes before this time, and none after `saved_until`.
    pub unsaved_from: WallMs,
    pub saved_until: WallMs,
}

/// An object in a later backup, or in the cluster. It shows when the object was written.
#[derive(Debug, Clone)]
pub struct Witness {
    pub record: Record,
    /// The record has all writes before this time.
    pub complete_until: WallMs,
    /// It was read before this time.
    pub ended_at: WallMs,
}

/// Why an object, or a part of it, stays as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// It was written after the span.
    Changed,
    /// It may have been written between the backup and the span, so its earlier state is unknown.
    EarlierWrites,
    /// It was written after the span, and it is unknown if it was also written in it.
    LaterWrites,
    /// The backup has a write with a time after its own.
    WrongClock,
    /// The undo would bring back a session, or a field of one.
    Session,
    /// Its tombstone has been removed, so it may have been deleted after the span.
    Forgotten,
    /// Its earlier value has expired.
    Expired,
    /// It was written after the span, and expires earlier than it did before the span.
    EarlierExpiry,
    /// It was written while the undo wrote it.
    Raced,
    /// No replica can read it.
    Unreadable,
}

/// What an undo does with an object.
#[derive(Debug, Clone)]
pub struct Verdict {
    pub step: Step,
    pub left: Option<Reason>,
    /// The paths of the fields that stay absent, and of those that stay as they are.
    pub missing: Vec<Vec<Bytes>>,
    pub changed: Vec<Vec<Bytes>>,
    /// The writes that may be in the span.
    pub writes: u64,
    /// True if the step brings back an object, a field or a member that is gone.
    pub brings_back: bool,
}

impl Verdict {
    fn of(step: Step, left: Option<Reason>) -> Self {
        Self { step, left, missing: Vec::new(), changed: Vec::new(), writes: 0, brings_back: false }
    }

    pub fn leave(reason: Reason) -> Self {
        Self::of(Step::Absent, Some(reason))
    }
}

/// An object at three times. An absent one is empty.
struct Case<'a> {
    saved: &'a Record,
    after: &'a Record,
    present: &'a Record,
    timeline: &'a Timeline<'a>,
    position: Position,
    now: WallMs,
    random: u64,
}

impl Undo {
    /// `later` has the object in later backups, oldest first, and then in the cluster. That must have
    /// every write before `now`, which is after the span. Later writes win over the undo.
    pub fn verdict(&self, saved: &Record, later: &[Witness], now: WallMs, random: u64) -> Verdict {
        let present = later.last().map(|it| it.record.clone()).unwrap_or_default();
        let present = &reconciled(present, self.rollback.rule);
        let restores = present.clock().vector().filter(|(actor, _)| actor.node == RESTORER);
        if restores.last().is_some_and(|(actor, _)| self.has_finished(actor.epoch)) {
            return Verdict::of(Step::Identical, None);
        }
        let timeline = &Timeline::new(self, saved, later);
        let position = timeline.of_object();
        let after = self.after(later).unwrap_or(present);
        let case = Case { saved, after, present, timeline, position, now, random };
        let verdict = if self.is_misdated(saved, present) {
            Verdict::leave(Reason::WrongClock)
        } else if position.possible == 0 || self.is_only_renewed(&case) {
            Verdict::of(Step::Absent, None)
        } else {
            self.decide(&case)
        };
        Verdict { writes: position.possible, ..verdict }
    }

    /// The record among `later` that is nearest to the end of the span, and has all of its writes.
    pub fn after<'a>(&self, later: &'a [Witness]) -> Option<&'a Record> {
        let present = &later.last()?.record;
        let is_unchanged = !present.is_empty() && last_write(present) <= self.to;
        let first = later.iter().find(|it| it.ended_at > self.to && !is_unchanged);
        Some(first.map_or(present, |it| &it.record))
    }

    /// True if the times of the hosts put a write of the backup into the span, or beyond it.
    pub fn is_misdated(&self, saved: &Record, present: &Record) -> bool {
        let written = last_write(saved);
        written > self.saved_until.max(self.from) && (written <= self.to || saved != present)
    }

    /// True for a plain value whose expiry has been extended, and that has no other write in the span.
    fn is_only_renewed(&self, case: &Case<'_>) -> bool {
        let is_old = |it: &Sibling| !is_crdt(it) && it.stamp.wall() < self.from;
        !case.present.is_empty()
            && case.present.siblings().all(is_old)
            && (case.saved.visible(self.from).is_empty()
                || end_of(case.present) >= end_of(case.saved))
    }

    fn decide(&self, case: &Case<'_>) -> Verdict {
        let Case { saved, after, present, position, now, .. } = *case;
        let was_live = !saved.visible(self.from).is_empty();
        let is_live = !present.visible(now).is_empty();
        // A renewal is no change of a plain value, but shows that a new key is in use.
        let written = if was_live { present.latest_stamp().wall() } else { last_write(present) };
        let is_changed =
            written > self.to || joined(present).is_some_and(|it| it.expiry_set_at() > self.to);
        let wanted = self.with_renewal(saved, present);
        let random = self.marked([present, &wanted], now, case.random, true);
        let step = self.rollback.step(present, &wanted, now, random);
        let is_logged_out = !is_live || present.generation() != saved.generation();
        let [old, new] = [saved, present].map(|it| joined(it).as_ref().and_then(value_of));
        let adds_fields = old.is_some_and(|old| removals(&old, new.as_ref()).is_some());
        let is_session = self.rollback.delete_wins && was_live;
        let is_dated_inside = (self.from..=self.to).contains(&after.latest_stamp().wall());
        let reason = match step {
            _ if position.may_precede => Reason::EarlierWrites,
            Step::Absent | Step::Identical => return Verdict::of(Step::Identical, None),
            Step::Expired if !is_live => return Verdict::of(Step::Identical, None),
            _ if is_session && is_logged_out => Reason::Session,
            _ if present.is_empty() => Reason::Forgotten,
            _ if is_changed && (position.has_inside || is_dated_inside) => Reason::Changed,
            _ if is_changed => Reason::LaterWrites,
            Step::Expired => Reason::Expired,
            _ if is_session && adds_fields => Reason::Session,
            step => {
                let brings_back = was_live && (adds_fields || !is_live);
                return Verdict { brings_back, ..Verdict::of(step, None) };
            }
        };
        let is_map = |record: &Record, at| {
            record.visible(at).into_iter().all(is_crdt)
                && joined(record).is_some_and(|it| it.kind() == Some(Kind::Map))
        };
        let was_map = !was_live || is_map(saved, self.from);
        match is_live && was_map && is_map(present, now) && !(is_session && is_logged_out) {
            true => self.by_fields(case, reason),
            false => Verdict::leave(reason),
        }
    }

    /// `saved` with the expiry of `present`, if a touch has set that after the span.
    fn with_renewal(&self, saved: &Record, present: &Record) -> Record {
        let touch = present.siblings().find(|it| it.touched_at().wall() > self.to);
        let Some(touch) = touch.filter(|_| !has_crdt(saved)) else { return saved.clone() };
        let renew = |mut version: Sibling| {
            if let Content::Value(value) = &mut version.content {
                value.expires_at = present.expiry_of(touch);
            }
            version
        };
        Record::new(saved.clock().clone(), saved.visible(self.from).into_iter().cloned().map(renew))
    }

    fn by_fields(&self, case: &Case<'_>, reason: Reason) -> Verdict {
        let Case { saved, after, present, timeline, position, now, random } = *case;
        let before = joined(saved).filter(|state| state.is_live(self.from));
        let states = [before, joined(after), joined(present)];
        let mut fields = Fields {
            timeline,
            saved,
            states: states.each_ref().map(Option::as_ref),
            is_outdated: position.may_precede,
            missing: Vec::new(),
            changed: Vec::new(),
        };
        let change = fields.change();
        let Fields { missing, changed, .. } = fields;
        let is_whole = missing.is_empty()
            && changed.is_empty()
            && change.is_some()
            && !matches!(reason, Reason::EarlierWrites | Reason::Session);
        let ends_early = states[0].is_some() && end_of(present) < end_of(saved);
        let left =
            if is_whole { ends_early.then_some(Reason::EarlierExpiry) } else { Some(reason) };
        let random = self.marked([present, present], now, random, left.is_none());
        let step = match change.map(|change| self.changed(present, present, change, now, random)) {
            Some(Some(record)) => Step::Restore(record),
            Some(None) => return Verdict::leave(reason),
            None => Step::Identical,
        };
        Verdict { missing, changed, ..Verdict::of(step, left) }
    }

    /// `local` after an ordinary change with the context of `seen`; `None` if that is refused.
    fn changed(
        &self,
        local: &Record,
        seen: &Record,
        change: Change,
        now: WallMs,
        random: u64,
    ) -> Option<Record> {
        let (dot, put_id) = Author::after([local, seen], now, random).version(1);
        let json = change.canonical_json().into();
        let action = ChangeAction { is_initial: true, ..ChangeAction::new(change, json) };
        let mut command = PutCommand {
            context: read_context(seen, None),
            has_read: true,
            reconciliation: self.rollback.rule,
            ..PutCommand::new(put_id, action)
        };
        command.deletes.hints.expiry = ExpiryRule::Kept;
        let mut actor = Actor::resumed(RESTORER, dot.actor.epoch);
        coordinate_put(local, &command, &mut actor, now).ok().map(|minted| minted.delta)
    }

    /// The record that repeats what an application has removed from `read` while the undo has `written`
    /// it anew. Otherwise a line that was ordered at that moment would stay in its cart.
    pub fn after_race(
        &self,
        [read, written, later]: [&Record; 3],
        now: WallMs,
        random: u64,
    ) -> Option<Record> {
        let (own, others): (Vec<_>, Vec<_>) =
            later.siblings().cloned().partition(|it| written.sibling(&it.dot).is_some());
        let theirs =
            joined(&Record::new(later.clock().clone(), others)).filter(|_| !own.is_empty());
        let change = removals(&value_of(&joined(read)?)?, value_of(&theirs?).as_ref())?;
        self.changed(later, written, change, now, random)
    }

    fn name(&self) -> u64 {
        xxh3_64(&[self.from.0, self.to.0].map(u64::to_be_bytes).concat()) & SPAN_BITS
    }

    /// The random number with which the author after `records` gets an epoch that names the span, or one
    /// that does not. The clock keeps the epoch, so a repeated undo knows the objects that are done.
    fn marked(&self, records: [&Record; 2], now: WallMs, random: u64, is_finished: bool) -> u64 {
        let random = random >> 1;
        let wanted = self.name() ^ u64::from(!is_finished);
        let epoch = Author::after(records, now, random).epoch;
        random + ((wanted.wrapping_sub(epoch) & SPAN_BITS) << EPOCH_SHIFT)
    }

    fn has_finished(&self, epoch: u64) -> bool {
        Hlc(epoch).wall() > self.to && epoch & SPAN_BITS == self.name()
    }
}

fn end_of(record: &Record) -> WallMs {
    expiries(record).min().unwrap_or(WallMs(u64::MAX))
}

/// True if the object that an undo has `written` has `later` had a write that the undo has not read.
pub fn has_raced(written: &Record, later: &Record) -> bool {
    !written.clock().descends(later.clock())
}
