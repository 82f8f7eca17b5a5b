//! The versions that have lost by their rank, but may win again.
//!
//! Where the last write wins, a second attempt of a put can outrank a write that has followed the first.
//! A replica that finds this out drops the [void](crate::versions::crdt::void) attempt. Other
//! replicas must not have destroyed the write in the meantime, so they keep it in *reserve*.
//!
//! Invariants:
//! - Of two attempts with different ranks, at least one records that it is a retry
//!   ([`Provenance::retried`](super::provenance::Provenance::retried)). So does every write that has seen
//!   such a version, until the retry has settled.
//! - A record with such a version keeps its best [`RESERVE_LEVELS`] losers. Any other record has no reserve.
//! - Only a join looks at the reserve. It is never shown, and is no part of the record's digest or of a backup.

use std::borrow::Cow;
use std::time::Duration;

use super::{Record, Sibling};
use crate::limits::{PUT_ID_MEMORY_S, RECORD_BYTES_MAX, RESERVE_LEVELS};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;

/// The time that must settle before the retry at `retried` is forgotten. No replica can prove an attempt
/// void after that.
pub fn end_of_retry(retried: WallMs) -> WallMs {
    retried.plus(Duration::from_secs(PUT_ID_MEMORY_S))
}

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

    /// The time that must settle before the reserve goes; `None` if there is none.
    pub fn reserve_until(&self) -> Option<WallMs> {
        (!self.reserve.is_empty()).then(|| end_of_retry(self.retried().unwrap_or_default()))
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

    /// Splits the siblings into those that `winners` keeps and a reserve of the next best.
    pub(crate) fn keep_losers(self, winners: impl Fn(Self) -> Self) -> Self {
        let best = winners(self.clone());
        let (mut rest, mut level, mut reserve) = (self, best.clone(), Vec::new());
        let mut bytes = best.payload_bytes();
        for _ in 0..RESERVE_LEVELS {
            // The attempts of one round have the same rank, and are void together or not at all.
            let is_taken = |version: &Sibling| {
                let is_alike =
                    |kept: &Sibling| kept.put_id == version.put_id && kept.rank() == version.rank();
                level.siblings().any(is_alike)
            };
            rest = rest.without(is_taken);
            level = winners(rest.clone());
            bytes += level.payload_bytes();
            if bytes > RECORD_BYTES_MAX {
                break;
            }
            reserve.extend(level.siblings().cloned());
        }
        best.with_reserve(reserve)
    }
}
