//! How a record holds its [reserve](crate::versions::lww::reserve): versions that are no siblings, but may
//! become ones again.
//!
//! Invariant: only a join looks at the reserve. It is never shown, and is no part of the record's digest or of
//! a backup.

use std::borrow::Cow;

use super::{Record, Sibling};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;

impl Record {
    /// A record as it was read from a disk or a message. `None` if two versions have one dot, or if it has
    /// nothing but a reserve.
    pub(crate) fn of_parts(
        clock: Dvv,
        siblings: Vec<Sibling>,
        reserve: Vec<Sibling>,
    ) -> Option<Self> {
        let count = siblings.len();
        let record = Self::new(clock, siblings).with_reserve(reserve);
        let is_apart = |loser: &Sibling| count > 0 && record.sibling(&loser.dot).is_none();
        let is_valid = record.sibling_count() == count
            && record.reserve.is_sorted_by(|one, next| one.dot < next.dot)
            && record.reserve.iter().all(is_apart);
        is_valid.then_some(record)
    }

    /// The record with these versions in reserve. Its clock must cover them.
    pub(crate) fn with_reserve(mut self, reserve: Vec<Sibling>) -> Self {
        self.reserve = reserve.into();
        self.reserve.sort_by_key(|version| version.dot);
        self
    }

    /// The versions in reserve, in dot order.
    pub fn reserve(&self) -> &[Sibling] {
        &self.reserve
    }

    /// The siblings, and then the reserve.
    pub fn versions(&self) -> impl Iterator<Item = &Sibling> + '_ {
        self.siblings.iter().chain(self.reserve())
    }

    /// The time of the last retry that one of its versions is, or has seen.
    pub fn retried(&self) -> Option<WallMs> {
        self.versions().filter_map(|version| version.provenance.as_ref()?.retried).max()
    }

    /// The record without its reserve. The clock still covers it.
    #[must_use]
    pub fn without_reserve(self) -> Self {
        Self { reserve: Box::default(), ..self }
    }

    /// The record for a bucket with siblings, in which a reserve of its earlier kind must never be shown.
    pub(crate) fn as_siblings(&self) -> Cow<'_, Self> {
        if self.reserve.is_empty() {
            Cow::Borrowed(self)
        } else {
            Cow::Owned(self.clone().without_reserve())
        }
    }

    /// The record with all its versions as siblings, before they are ranked again.
    pub(crate) fn with_reserve_as_siblings(mut self) -> Self {
        if !self.reserve.is_empty() {
            let siblings = self.siblings.to_mut();
            siblings.extend(std::mem::take(&mut self.reserve));
            siblings.sort_by_key(|version| version.dot);
        }
        self
    }
}
