//! The undo of a span of time: a rollback of only what was written in it.
//!
//! Invariants:
//! - It reverts no write that is known to be outside the span, or that may be.
//! - An object that may have been written in the span gets its earlier state, or is reported.
//! - It writes values, never differences, so a second undo doubles nothing.
//! - Where deletes win, it brings back no object and no field.

mod fields;
mod timeline;

use bytes::Bytes;

use self::fields::{Fields, removals, value_of};
use self::timeline::{Position, Timeline, last_write};
use super::Author;
use super::rollback::{Rollback, Step};
use crate::time::WallMs;
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::merge::reconciled;
use crate::versions::apply::put::coordinate_put;
use crate::versions::clock::actor::Actor;
use crate::versions::crdt::RESTORER;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::change::{Change, Kind};
use crate::versions::crdt::stored::{has_crdt, is_crdt, is_delete, joined};
use crate::versions::crdt::visible::{expiries, read_context};
use crate::versions::record::expiry::ExpiryRule;
use crate::versions::record::{Content, Record, Sibling};

/// The bits of a put id's random part that name the span, if the put has undone all of it.
const SPAN_BITS: u64 = (1 << 32) - 1;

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
    /// Its earlier value has expired.
    Expired,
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
}

impl Verdict {
    fn of(step: Step, left: Option<Reason>) -> Self {
        Self { step, left, missing: Vec::new(), changed: Vec::new(), writes: 0 }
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
    /// `later` has the object in later backups, oldest first, and then in the cluster. That was read
    /// after `now`.
    pub fn verdict(&self, saved: &Record, later: &[Witness], now: WallMs, random: u64) -> Verdict {
        let present = later.last().map(|it| it.record.clone()).unwrap_or_default();
        let present = &reconciled(present, self.rollback.rule);
        if !present.is_empty() && present.siblings().all(|version| self.has_written(version)) {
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
        let end = |record| expiries(record).min().unwrap_or(WallMs(u64::MAX));
        let is_old = |it: &Sibling| !is_crdt(it) && it.stamp.wall() < self.from;
        !case.present.is_empty()
            && case.present.siblings().all(is_old)
            && (case.saved.visible(self.from).is_empty() || end(case.present) >= end(case.saved))
    }

    fn decide(&self, case: &Case<'_>) -> Verdict {
        let Case { saved, after, present, position, now, .. } = *case;
        let was_live = !saved.visible(self.from).is_empty();
        let is_live = !present.visible(now).is_empty();
        // A renewal is no change of a value, but shows that a new key is in use.
        let written = if was_live { present.latest_stamp().wall() } else { last_write(present) };
        let is_changed = match present.is_empty() {
            true => !after.siblings().all(is_delete) || last_write(after) > self.to,
            false => written > self.to,
        };
        let random = self.marked(case.random);
        let step = self.rollback.step(present, &self.with_renewal(saved, present), now, random);
        let is_logged_out = !is_live || present.generation() != saved.generation();
        let [old, new] = [saved, present].map(|it| joined(it).as_ref().and_then(value_of));
        let adds_fields = old.is_some_and(|old| removals(&old, new.as_ref()).is_some());
        let is_session = self.rollback.delete_wins && was_live;
        let reason = match step {
            _ if position.may_precede => Reason::EarlierWrites,
            Step::Absent | Step::Identical => return Verdict::of(Step::Identical, None),
            Step::Expired if !is_live => return Verdict::of(Step::Identical, None),
            _ if is_session && is_logged_out => Reason::Session,
            _ if is_changed && position.has_inside => Reason::Changed,
            _ if is_changed => Reason::LaterWrites,
            Step::Expired => Reason::Expired,
            _ if is_session && adds_fields => Reason::Session,
            step => return Verdict::of(step, None),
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
        let mut restores = present.clock().vector().filter(|(actor, _)| actor.node == RESTORER);
        let mut fields = Fields {
            timeline,
            saved,
            states: states.each_ref().map(Option::as_ref),
            is_outdated: position.may_precede,
            was_restored: restores.any(|(actor, _)| after.clock().highest(actor) == 0),
            missing: Vec::new(),
            changed: Vec::new(),
        };
        let change = fields.change();
        let Fields { missing, changed, was_restored, .. } = fields;
        let is_whole = missing.is_empty()
            && changed.is_empty()
            && !matches!(reason, Reason::EarlierWrites | Reason::Session)
            && (change.is_some() || was_restored);
        let random = if is_whole { self.marked(random) } else { random };
        let step = match change.map(|change| self.changed(present, present, change, now, random)) {
            Some(Some(record)) => Step::Restore(record),
            Some(None) => return Verdict::leave(reason),
            None => Step::Identical,
        };
        Verdict { missing, changed, ..Verdict::of(step, (!is_whole).then_some(reason)) }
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
            rules: self.rollback.rules,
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

    fn marked(&self, random: u64) -> u64 {
        let span = self.from.0.wrapping_mul(1_000_003) ^ self.to.0;
        (random & !SPAN_BITS) | (span & SPAN_BITS)
    }

    /// True if an undo of this span has written the version, and has left nothing.
    fn has_written(&self, version: &Sibling) -> bool {
        let random = u64::try_from(version.put_id.0 >> 64).unwrap_or_default();
        version.dot.actor.node == RESTORER && self.marked(random) == random
    }
}

/// True if the object that an undo has `written` has `later` had a write that the undo has not read.
pub fn has_raced(written: &Record, later: &Record) -> bool {
    !written.clock().descends(later.clock())
}
