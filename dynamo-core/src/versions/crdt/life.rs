//! One life of a CRDT: its content from its creation until its expiry.
//!
//! A host that missed a TTL extension considers the life expired, and starts a new life. That may
//! be wrong, so it removes nothing. When the extension arrives, the two lives overlap in time and
//! are merged.
//!
//! Invariant: an expired life is the only record of the removals from it, so a new life does not
//! replace it. It is dropped only at a limit: see [`CRDT_PAST_KEPT_S`](crate::limits::CRDT_PAST_KEPT_S).

use std::collections::BTreeSet;

use super::change::Change;
use super::field::Field;
use super::receipts::{Attempt, Receipts};
use super::{EditRefusal, Event, Mark, SeenDots, join_entries};
use crate::limits::CRDT_ENTRIES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Life {
    /// The time of its creation. The first format has [`Self::began`] instead.
    pub(super) since: WallMs,
    pub(super) seen: SeenDots,
    pub(super) root: Field,
    /// A requested expiry has a second mark with the same dot and stamp 0.
    pub(super) expiry: BTreeSet<Mark<Option<WallMs>>>,
    pub(super) receipts: Receipts,
}

impl Mark<Option<WallMs>> {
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
        let (ours, theirs) = ((&self.expiry, &self.seen), (&other.expiry, &other.seen));
        let mut expiry = join_entries(ours, theirs, |mark| mark.dot);
        if self.since != other.since {
            // An expiry that was set for one life must not end the other early.
            let is_endless = self.adds_without_expiry(other) || other.adds_without_expiry(self);
            let longest = expiry.iter().max_by_key(|mark| mark.value.unwrap_or(WallMs(u64::MAX)));
            let kept = if is_endless { None } else { longest.map(|mark| mark.dot) };
            expiry.retain(|mark| Some(mark.dot) == kept);
        }
        Self {
            since: self.since.min(other.since),
            seen,
            root: Field::join((&self.root, &self.seen), (&other.root, &other.seen)),
            expiry,
            receipts: self.receipts.join(&other.receipts),
        }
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

    pub(super) fn expires_at(&self) -> Option<WallMs> {
        self.expiry.last().and_then(|mark| mark.value)
    }

    pub(super) fn has_requested_expiry(&self) -> bool {
        self.expiry.last().is_some_and(|mark| self.expiry.contains(&mark.request()))
    }

    /// Replaces all expiries.
    pub(super) fn set_expiry(&mut self, mark: Mark<Option<WallMs>>, is_requested: bool) {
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
        attempt: Attempt,
    ) -> Result<(), EditRefusal> {
        // An idempotency key reused after its window is a new write. All attempts derive the same
        // new id.
        while event.has_idempotency_key && self.root.has_lapsed(change, event.name, event.at_s) {
            event.name = event.name.wrapping_add(1);
        }
        let replaced = self.apply(change, event)?;
        if change.removes() {
            self.after_removal(event.has_seen);
        }
        if change.adds() {
            let is_lasting = event.is_retry || change.adds_members();
            self.receipts.insert(event.dot, attempt, &replaced, is_lasting);
        }
        Ok(())
    }

    /// Applies a change. Returns the dots of the members, registers and fields that it replaced.
    pub(super) fn apply(
        &mut self,
        change: &Change,
        event: Event<'_>,
    ) -> Result<BTreeSet<Dot>, EditRefusal> {
        let (before, mut replaced) = (self.root.entries(), BTreeSet::new());
        self.root.apply(change, event, &mut replaced, &|| "the object".to_owned())?;
        if self.root.entries() > CRDT_ENTRIES_MAX.max(before) {
            return Err(EditRefusal::TooManyEntries);
        }
        Ok(replaced)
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
            self.root.settle(&duplicates);
        }
    }
}
