//! The time by which all versions of a key have expired, including those that were replaced.
//!
//! Invariant: if a record has a *lifespan*, every version that its clock covers is a plain value of the first
//! generation that expires by then, or has been reaped. So no copy of such a version, on any disk or in any
//! backup, is alive afterwards, and the record can be [removed early](crate::repair::reap::early).
//!
//! A record has no lifespan unless it is proven. Only a [put or touch](crate::versions::apply::minting) in a
//! session bucket gives one, and only a join passes it on. Each copy proves it for its own clock, so it
//! survives hints, transfers and backups, and one replica that knows it is enough.
//!
//! It is no part of a record's digest, and equal records may differ in it.

use super::Record;
use crate::time::WallMs;

/// The end of a lifespan; 0 if there is none.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub(super) struct Lifespan(WallMs);

impl PartialEq for Lifespan {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Record {
    /// The end of its lifespan, if it has one.
    pub fn lifespan(&self) -> Option<WallMs> {
        Some(self.lifespan.0).filter(|end| *end > WallMs(0))
    }

    /// The record with a lifespan that was proven for its clock.
    pub(crate) fn with_lifespan(mut self, end: Option<WallMs>) -> Self {
        self.lifespan = Lifespan(end.unwrap_or_default());
        self
    }

    /// The lifespan of its join with `other`. A record without one does no harm if it adds no version.
    pub(super) fn joint_lifespan(&self, other: &Self) -> Option<WallMs> {
        match (self.lifespan(), other.lifespan()) {
            (Some(own), Some(theirs)) => Some(own.max(theirs)),
            (Some(own), None) => self.clock.descends(&other.clock).then_some(own),
            (None, Some(theirs)) => other.clock.descends(&self.clock).then_some(theirs),
            (None, None) => None,
        }
    }
}
