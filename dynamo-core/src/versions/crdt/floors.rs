//! Floors: how much a removal has taken from each share of a counter.
//!
//! The actor of a share may not know of a removal yet, and add the removed increments and later ones
//! into one sum. Its version of the share then cannot be cut by dots alone. A floor has the share's
//! running total at the last removed increment, so every join can subtract it.
//!
//! Invariant: a floor stays until its removal has settled, or until [`CRDT_FLOORS_MAX`] are newer.

use std::collections::BTreeMap;

use super::retention::Retention;
use super::share::Point;
use crate::id::ActorId;
use crate::limits::CRDT_FLOORS_MAX;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::totals::{Place, Totals};

/// What the client of a removal has seen, at one field.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    pub(super) has_seen: &'a dyn Fn(Dot) -> bool,
    /// True for the epochs whose shares are about to be folded.
    pub(super) is_retired: &'a dyn Fn(ActorId) -> bool,
    pub(super) totals: Option<&'a Totals>,
    pub(super) place: Place,
    /// The time of the removal.
    pub(super) at_s: u64,
}

impl Observed<'_> {
    /// A removal of the whole object that has seen all of it.
    pub(super) fn everything(at_s: u64) -> Self {
        let place = Place::default();
        Self { has_seen: &|_| true, is_retired: &|_| false, totals: None, place, at_s }
    }

    pub(super) fn in_field(self, name: &[u8]) -> Self {
        Self { place: self.place.of_field(name), ..self }
    }
}

/// The last removed increment of a share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Floor {
    pub(super) point: Point,
    pub(super) removed_s: u64,
}

/// By the place of their counter, and the first dot of their run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Floors(pub(super) BTreeMap<(Place, Dot), Floor>);

impl Floors {
    pub(super) fn raise(&mut self, share: (Place, Dot), floor: Floor) {
        let known = self.0.entry(share).or_insert(floor);
        *known = floor.max(*known);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(share, floor)| self.raise(*share, *floor));
    }

    /// The time of the latest removal.
    pub(super) fn latest_s(&self) -> u64 {
        self.0.values().map(|floor| floor.removed_s).max().unwrap_or_default()
    }

    /// Drops the settled floors, and the oldest beyond the limit.
    pub(super) fn trim(&mut self, retention: Retention<'_>) {
        self.0.retain(|_, floor| !retention.is_settled(floor.removed_s));
        let excess = self.0.len().saturating_sub(CRDT_FLOORS_MAX);
        if excess > 0 {
            // Of one removal's floors, those of the most recent increments are the likeliest to be needed.
            let age =
                |(share, floor): (&(Place, Dot), &Floor)| (floor.removed_s, floor.point.at, *share);
            let mut all: Vec<_> = self.0.iter().map(age).collect();
            for (.., share) in all.select_nth_unstable(excess).0 {
                self.0.remove(share);
            }
        }
    }
}
