//! The times of the writes that an object has had since a backup.
//!
//! Clocks count all writes, but a record knows the times of only some. The others lie between the known
//! writes of their actor, and between the backups that lack them and those that have them.
//!
//! Invariant: a write is outside the span, or inside it, only if all of its possible times are.

use std::collections::{BTreeMap, BTreeSet};

use super::{Undo, Witness};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::crdt::Crdt;
use crate::versions::crdt::history::Entry;
use crate::versions::crdt::stored::joined;
use crate::versions::record::{Record, Sibling};

/// The earliest and the latest possible time.
type Bounds = (WallMs, WallMs);

const NEVER: WallMs = WallMs(u64::MAX);

/// Where some writes lie.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    /// The number of those that may be in the span.
    pub(super) possible: u64,
    /// True if one is surely in the span.
    pub(super) has_inside: bool,
    pub(super) may_precede: bool,
    pub(super) may_follow: bool,
}

impl Position {
    pub(super) fn is_inside(self) -> bool {
        self.has_inside && !self.may_precede && !self.may_follow
    }
}

pub(super) struct Timeline<'a> {
    undo: &'a Undo,
    saved: &'a Record,
    /// The later records, with the present one last.
    later: &'a [Witness],
    known: BTreeMap<Dot, Bounds>,
    states: Vec<Crdt>,
}

fn written_at(version: &Sibling) -> WallMs {
    version.stamp.max(version.touched_at()).wall()
}

/// The time of the last write or touch.
pub(super) fn last_write(record: &Record) -> WallMs {
    record.siblings().map(written_at).max().unwrap_or_default()
}

impl<'a> Timeline<'a> {
    pub(super) fn new(undo: &'a Undo, saved: &'a Record, later: &'a [Witness]) -> Self {
        let states: Vec<_> = later.iter().filter_map(|it| joined(&it.record)).collect();
        let versions = later.iter().flat_map(|it| it.record.siblings());
        let exact = versions.map(|it| (it.dot, (written_at(it), written_at(it))));
        let mut known = BTreeMap::new();
        for (dot, (first, last)) in exact.chain(states.iter().flat_map(Crdt::dated_writes)) {
            let bounds = known.entry(dot).or_insert((first, last));
            if first == last {
                *bounds = (first, last);
            }
        }
        Self { undo, saved, later, known, states }
    }

    /// The position of all writes since the backup.
    pub(super) fn of_object(&self) -> Position {
        let clocks = || self.later.iter().map(|it| it.record.clock());
        let loose = clocks().flat_map(|clock| clock.loose().map(|run| run.actor));
        let vectors = clocks().flat_map(|clock| clock.vector().map(|(actor, _)| actor));
        let mut position = Position::default();
        for actor in vectors.chain(loose).collect::<BTreeSet<_>>() {
            let last = clocks().map(|clock| clock.highest(actor)).max().unwrap_or_default();
            self.add(&mut position, self.first_write(Dot { actor, counter: last }), last);
        }
        // The object was deleted, and its tombstone was removed before any backup saw it.
        let is_seen = |dot| clocks().any(|clock| clock.covers(dot));
        let next = self.later.first().map_or(NEVER, |it| it.ended_at);
        if self.saved.visible(next).iter().any(|version| !is_seen(&version.dot)) {
            self.count(&mut position, (self.undo.unsaved_from, next), 1);
        }
        position
    }

    /// The position of the writes since the backup that have left these entries.
    pub(super) fn of_entries(&self, entries: &[Entry]) -> Position {
        let mut position = Position::default();
        entries.iter().for_each(|entry| self.add(&mut position, entry.first, entry.last));
        position
    }

    /// An actor's counters for a key need not begin at 1. Only a CRDT tells where they do.
    fn first_write(&self, last: Dot) -> Dot {
        let is_seen = |counter| self.states.iter().any(|it| it.has_seen(Dot { counter, ..last }));
        let (mut low, mut high) = (1, last.counter);
        if self.saved.clock().highest(last.actor) == 0 && is_seen(high) {
            while low < high {
                let middle = u64::midpoint(low, high);
                (low, high) = if is_seen(middle) { (low, middle) } else { (middle + 1, high) };
            }
        }
        Dot { counter: low, ..last }
    }

    /// Adds the writes from `first` to `last` that the backup lacks.
    fn add(&self, position: &mut Position, first: Dot, last: u64) {
        let dot = |counter| Dot { counter, ..first };
        let saved = self.saved.clock().highest(first.actor);
        if saved >= last || first.counter > last {
            return;
        }
        let begin = first.counter.max(saved + 1);
        // The bounds change only around a known write, and after the last one that a record has.
        let known = self.known.range(dot(begin)..=dot(last)).map(|(dot, _)| dot.counter);
        let around = known.flat_map(|counter| [counter - 1, counter]);
        let highest = self.later.iter().map(|it| it.record.clock().highest(first.actor));
        let ends: BTreeSet<u64> = around.chain(highest).chain([last]).collect();
        let mut previous = begin - 1;
        for end in ends.range(begin..=last) {
            self.count(position, self.bounds(dot(*end)), end - previous);
            previous = *end;
        }
    }

    fn count(&self, position: &mut Position, (earliest, latest): Bounds, writes: u64) {
        let (may_precede, may_follow) = (earliest < self.undo.from, latest > self.undo.to);
        if earliest <= self.undo.to && latest >= self.undo.from {
            position.possible = position.possible.saturating_add(writes);
        }
        position.has_inside |= !may_precede && !may_follow;
        position.may_precede |= may_precede;
        position.may_follow |= may_follow;
    }

    fn bounds(&self, dot: Dot) -> Bounds {
        if let Some(bounds) = self.known.get(&dot) {
            return *bounds;
        }
        let previous = self.known.range(Dot { counter: 0, ..dot }..dot).next_back();
        let next = self.known.range(dot..=Dot { counter: u64::MAX, ..dot }).next();
        let mut earliest = previous.map(|(_, it)| it.0).unwrap_or_default();
        let mut latest = next.map_or(NEVER, |(_, it)| it.1);
        earliest = earliest.max(self.undo.unsaved_from);
        for Witness { record, complete_until, .. } in self.later {
            if record.clock().covers(&dot) {
                latest = latest.min(last_write(record));
            } else {
                earliest = earliest.max(*complete_until);
            }
        }
        // If the clock of a backup contradicts those of the hosts, these count.
        (earliest.min(latest), latest)
    }
}
