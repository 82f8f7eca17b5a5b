//! Tombstones beside CRDTs. The coordinator of a delete may know the key only as a plain value, while
//! another converts that value, or creates a CRDT.
//!
//! Invariant: a delete removes from a CRDT exactly what it has observed, unless it begins a generation. So
//! a tombstone records the clock of its context. Beside a CRDT, it is a waiting
//! removal of these writes. The entries of a converted value have the dot of its put, also after a touch.
//!
//! A delete that has found no version at all records nothing. Where the last write wins, it wins by time.

use std::sync::Arc;

use super::removal::{Removal, Target};
use super::stored::is_crdt;
use super::{Crdt, Format, SeenDots};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::totals::Totals;
use crate::versions::record::{Record, Sibling};

/// What a new tombstone with this `past` records. It also stands for the tombstones of `local`, which it
/// may outrank.
pub(crate) fn observed(local: &Record, past: &Dvv) -> Arc<Dvv> {
    let mut all = past.clone();
    local.siblings().filter_map(Sibling::observed).for_each(|earlier| all.merge(earlier));
    Arc::new(all)
}

/// True if the version merges with CRDTs: it is one, or a tombstone that records what it has observed.
pub(crate) fn joins_crdts(version: &Sibling) -> bool {
    version.observed().is_some() || is_crdt(version)
}

/// True if `loser` stays beside `winner` where the last write wins.
pub(crate) fn merges_with(loser: &Sibling, winner: &Sibling) -> bool {
    let clocks = winner.observed().zip(loser.observed());
    loser.generation == winner.generation
        && joins_crdts(winner)
        && joins_crdts(loser)
        && !clocks.is_some_and(|(winner, loser)| winner.descends(loser))
}

/// The tombstones on which the value of a CRDT among the `visible` versions depends.
pub(crate) fn tombstones_in_value<'r>(
    record: &'r Record,
    visible: &[&Sibling],
) -> impl Iterator<Item = &'r Sibling> + use<'r> {
    let merges = record.sibling_count() > 1 && visible.iter().any(|version| is_crdt(version));
    record.siblings().filter(move |version| merges && version.observed().is_some())
}

impl Record {
    /// The versions that a copy needs to show what a reader at `now` is shown.
    pub(crate) fn parts_of_value(&self, now: WallMs) -> Vec<&Sibling> {
        let mut parts = self.visible(now);
        if parts.iter().all(|version| is_crdt(version)) {
            parts.extend(tombstones_in_value(self, &parts));
        }
        parts
    }
}

impl Crdt {
    /// Applies the tombstones of `record`, and keeps them as one waiting removal.
    pub(super) fn add_tombstones(&mut self, record: &Record) {
        let tombstones = record.siblings().filter(|version| version.observed().is_some());
        let Some(latest) = tombstones.max_by_key(|version| version.stamp) else { return };
        let mut seen = SeenDots::default();
        for clock in record.siblings().filter_map(Sibling::observed) {
            seen.merge(&SeenDots::of_clock(clock));
        }
        let targets = Target::all_of(None);
        let removal = Removal { at: latest.stamp.wall(), seen, totals: Totals::default(), targets };
        self.upgrade(Format::Second);
        self.past.iter_mut().chain([&mut self.life]).for_each(|life| removal.apply(life));
        self.waiting.insert(latest.dot, removal);
    }
}
