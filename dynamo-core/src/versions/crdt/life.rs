//! One life of a CRDT: its content from its creation until its expiry.
//!
//! A host that missed a TTL extension considers the life expired, and starts a new life. That may
//! be wrong, so it removes nothing. When the extension arrives, the two lives overlap in time and
//! are merged.
//!
//! Invariant: an expired life is the only record of the removals from it, so a new life does not
//! replace it. It is dropped when its end has settled, or at a [limit](super::forgetting).
//!
//! Invariant: a life has expired only if no host has accepted a write to it after the deadline. So every
//! change that adds writes the expiry again, with the time at which its host still took the life for valid.

use std::cell::Cell;
use std::collections::BTreeSet;

use super::change::Change;
use super::field::{Field, Traces};
use super::floors::{Floors, Observed};
use super::receipts::{Attempt, Receipts, Retry};
use super::small::SmallSet;
use super::{EditRefusal, Event, Mark, SeenDots, join_entries};
use crate::id::PutId;
use crate::limits::CRDT_ENTRIES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::totals::Place;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Life {
    /// The time of its creation. The first format has [`Self::began`] instead.
    pub(super) since: WallMs,
    pub(super) seen: SeenDots,
    pub(super) root: Field,
    /// A requested expiry has a second mark with the same dot and stamp 0.
    pub(super) expiry: SmallSet<Mark<Expiry>>,
    pub(super) receipts: Receipts,
    pub(super) floors: Floors,
    /// The times of the last removal from it, and of the last retirement of an epoch.
    pub(super) removed_s: u64,
    pub(super) retired_s: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Expiry {
    pub(super) at: Option<WallMs>,
    /// The time of the write of the mark. Only the third format has it.
    pub(super) written: WallMs,
}

impl Mark<Expiry> {
    /// The second mark, which says that this expiry was requested.
    fn request(&self) -> Self {
        Self { stamp: Hlc::default(), ..*self }
    }
}

impl Life {
    /// Joins two versions of a life, or two lives that overlap.
    pub(super) fn join(&self, other: &Self) -> Self {
        let mut seen = self.seen.clone();
        seen.merge(&other.seen);
        let [ours, theirs] = [self, other].map(|life| (life.expiry.iter(), &life.seen));
        let mut expiry: SmallSet<_> = join_entries(ours, theirs, |mark| mark.dot);
        if self.since != other.since {
            // An expiry that was set for one life must not end the other early.
            let is_endless = self.adds_without_expiry(other) || other.adds_without_expiry(self);
            let is_needed = |mark: &&Mark<Expiry>| !self.is_idle(mark) && !other.is_idle(mark);
            let end = |at: &Option<WallMs>| at.unwrap_or(WallMs(u64::MAX));
            let longest = expiry.iter().filter(is_needed).map(|mark| mark.value.at).max_by_key(end);
            let kept = longest.flatten().filter(|_| !is_endless);
            expiry.retain(|mark| mark.value.at == kept);
        }
        let mut root = Field::join((&self.root, &self.seen), (&other.root, &other.seen));
        let mut floors = self.floors.clone();
        if floors != other.floors {
            floors.merge(&other.floors);
            root.cut_at_floors(Place::default(), &floors);
        }
        Self {
            since: self.since.min(other.since),
            seen,
            root,
            expiry,
            receipts: self.receipts.join(&other.receipts),
            floors,
            removed_s: self.removed_s.max(other.removed_s),
            retired_s: self.retired_s.max(other.retired_s),
        }
    }

    /// True if `mark` says that this life never expires, although it is empty.
    fn is_idle(&self, mark: &Mark<Expiry>) -> bool {
        mark.value.at.is_none() && self.root.marks.is_empty() && self.expiry.contains(mark)
    }

    /// True if it was never given an expiry, and has content that `other` has not seen.
    fn adds_without_expiry(&self, other: &Self) -> bool {
        self.expiry.is_empty() && self.root.marks.iter().any(|mark| !other.seen.covers(mark.dot))
    }

    /// Joins the lives that overlap. Returns the remaining lives in their order.
    pub(super) fn join_overlapping(mut lives: Vec<Self>) -> Vec<Self> {
        lives.retain(|life| !life.seen.is_empty());
        lives.sort_by_key(|life| life.since);
        let mut apart: Vec<Self> = Vec::new();
        for life in lives {
            match apart.last_mut() {
                Some(last) if last.since == life.since || !last.has_expired(life.since) => {
                    *last = last.join(&life);
                }
                _ => apart.push(life),
            }
        }
        apart
    }

    /// The time of the oldest mark, which the first format has kept.
    pub(super) fn began(&self) -> Option<WallMs> {
        self.root.marks.first().map(|mark| mark.stamp.wall())
    }

    /// The latest mark after whose deadline no other was written.
    fn expiry_mark(&self) -> Option<&Mark<Expiry>> {
        let is_overruled = |mark: &Mark<Expiry>| {
            let mut others = self.expiry.iter().filter(|other| other.dot != mark.dot);
            mark.value.at.is_some_and(|at| others.any(|other| other.value.written > at))
        };
        self.expiry.iter().rev().find(|mark| !is_overruled(mark)).or(self.expiry.last())
    }

    pub(super) fn expires_at(&self) -> Option<WallMs> {
        self.expiry_mark().and_then(|mark| mark.value.at)
    }

    /// The time from which a host that knows all its marks takes it for expired.
    pub(super) fn ends_at(&self) -> Option<WallMs> {
        let written = self.expiry.iter().map(|mark| mark.value.written);
        self.expires_at().map(|at| written.fold(at, WallMs::max))
    }

    pub(super) fn has_requested_expiry(&self) -> bool {
        self.expiry_mark().is_some_and(|mark| self.expiry.contains(&mark.request()))
    }

    /// Writes the expiry again, as the write `dot` has found it. It keeps its stamp, so it loses to any
    /// that is set meanwhile. A life that has none gets a mark with the stamp `least`.
    pub(super) fn confirm_expiry(&mut self, dot: Dot, written: WallMs, least: Hlc) {
        let stamp = self.expiry_mark().map_or(least, |mark| mark.stamp);
        let value = Expiry { at: self.expires_at(), written };
        self.set_expiry(Mark { stamp, dot, value }, self.has_requested_expiry());
    }

    /// Replaces all expiries.
    pub(super) fn set_expiry(&mut self, mark: Mark<Expiry>, is_requested: bool) {
        self.expiry = is_requested.then(|| mark.request()).into_iter().chain([mark]).collect();
    }

    /// True if a change leaves the expiry alone, although the TTL of the bucket ends at `default`.
    pub(super) fn keeps_expiry(&self, default: WallMs) -> bool {
        self.has_requested_expiry() || self.expires_at().is_some_and(|at| at > default)
    }

    pub(super) fn has_expired(&self, now: WallMs) -> bool {
        self.expires_at().is_some_and(|at| at <= now)
    }

    /// Applies an attempt of a change, and keeps its receipt. After a refusal the life is useless.
    pub(super) fn take(
        &mut self,
        change: &Change,
        mut event: Event<'_>,
        (put, attempt): (PutId, Attempt),
    ) -> Result<(), EditRefusal> {
        // An idempotency key reused after its window is a new write. All attempts derive the same
        // new id.
        while event.has_idempotency_key && self.root.has_lapsed(change, event.name, event.at_s) {
            event.name = event.name.wrapping_add(1);
        }
        let replaced = self.apply(change, event)?;
        // An assignment removes increments too, and then leaves a floor.
        let has_reset = !replaced.is_empty() && self.floors.latest_s() >= event.at_s;
        if change.removes() || has_reset {
            self.after_removal(event.observed.has_seen);
        }
        if change.adds() {
            let is_lasting = event.is_retry || change.adds_members();
            let retry =
                event.is_retry.then(|| Retry::new(put, (!event.is_initial).then_some(change)));
            self.receipts.insert(event.dot, attempt, &replaced, is_lasting, retry);
        }
        Ok(())
    }

    /// Applies a change. Returns the dots of the members, registers and fields that it replaced.
    pub(super) fn apply(
        &mut self,
        change: &Change,
        event: Event<'_>,
    ) -> Result<BTreeSet<Dot>, EditRefusal> {
        // A join may have left more than the limit. Such an object takes changes that add nothing to it.
        let entries_max = CRDT_ENTRIES_MAX.max(self.root.entries());
        if change.least_entries() > entries_max {
            return Err(EditRefusal::TooManyEntries);
        }
        let replaced = self.remove(event.observed, |root, observed, floors| {
            let mut traces = Traces { replaced: BTreeSet::new(), floors };
            let subject = || "the object".to_owned();
            root.apply(change, Event { observed, ..event }, &mut traces, &subject)?;
            Ok::<_, EditRefusal>(traces.replaced)
        })?;
        if self.root.entries() > entries_max {
            return Err(EditRefusal::TooManyEntries);
        }
        Ok(replaced)
    }

    /// Lets `work` remove observed entries, and notes the time if it finds any.
    pub(super) fn remove<T>(
        &mut self,
        observed: Observed<'_>,
        work: impl FnOnce(&mut Field, Observed<'_>, &mut Floors) -> T,
    ) -> T {
        let has_found = Cell::new(false);
        let has_seen = |dot| {
            let is_seen = (observed.has_seen)(dot);
            has_found.set(has_found.get() || is_seen);
            is_seen
        };
        let noting = Observed { has_seen: &has_seen, ..observed };
        let result = work(&mut self.root, noting, &mut self.floors);
        if has_found.get() {
            self.removed_s = self.removed_s.max(observed.at_s);
        }
        result
    }

    /// Removes all content.
    pub(super) fn clear(&mut self, at_s: u64) {
        self.remove(Observed::everything(at_s), Field::forget);
    }

    /// Completes a removal of entries that `has_seen` matches.
    pub(super) fn after_removal(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        self.receipts.keep(has_seen);
        self.settle();
    }

    /// Removes the entries whose duplicates are gone. It follows every join and every removal.
    pub(super) fn settle(&mut self) {
        let duplicates = self.receipts.duplicates();
        if !duplicates.is_empty() {
            let removed_s = self.floors.latest_s();
            self.root.settle(&duplicates, (Place::default(), removed_s), &mut self.floors);
        }
    }
}
