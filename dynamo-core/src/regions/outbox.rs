//! The outbox of a node: for each region, the keys that the node has coordinated a write of, and has
//! not sent since. A key that is written many times has one row, and its present record is sent.
//!
//! | part of a row | bytes |
//! |---|---|
//! | key | the cluster of the region, `u128`; the [`Lane`]; the storage key of the record |
//! | value | version of this form; [`Row::since`], `u64`; [`Row::digest`], `u128`; all big-endian |
//!
//! Invariant: a row goes only if no write has come since it was read.

use serde::{Deserialize, Serialize};

use crate::id::ClusterId;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::time::WallMs;
use crate::versions::clock::digest::RecordDigest;

/// The version of the form of a row.
const FORMAT: u8 = 1;

/// Rows that were refused wait apart, so that they hold up no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lane {
    Fresh = 0,
    Refused = 1,
}

/// A key that waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The time of its first write that was not sent.
    pub since: WallMs,
    /// The digest of its record after the last one.
    pub digest: RecordDigest,
}

/// The regions that get a write to `bucket`.
pub fn destinations<'v>(
    view: &'v ClusterView,
    bucket: &'v Bucket,
) -> impl Iterator<Item = ClusterId> + 'v {
    view.links().filter(|_| !view.class(bucket).is_local()).map(|link| link.cluster)
}

/// The key of a row. With an empty `storage_key` it is the beginning of the lane.
pub fn row_key(region: ClusterId, lane: Lane, storage_key: &[u8]) -> Vec<u8> {
    [&region.0.to_be_bytes()[..], &[lane as u8], storage_key].concat()
}

impl Row {
    /// The row after a write at `now` that has left a record with this digest.
    pub fn after_write(before: Option<Self>, digest: RecordDigest, now: WallMs) -> Self {
        Self { since: before.map_or(now, |row| row.since), digest }
    }

    /// The lane and the form of this row of `lane`, after the region has answered for `sent`, which
    /// was read at `read_at`. It goes if the region has taken it, and no write has come since.
    pub fn after_answer(
        self,
        lane: Lane,
        (sent, is_refused): (Self, bool),
        read_at: WallMs,
    ) -> Option<(Lane, Self)> {
        if self.digest != sent.digest {
            return Some((lane, Self { since: read_at, ..self }));
        }
        is_refused.then_some((Lane::Refused, self))
    }

    pub fn encode(self) -> Vec<u8> {
        [&[FORMAT][..], &self.since.0.to_be_bytes(), &self.digest.0.to_be_bytes()].concat()
    }

    /// Reads a row. One that is damaged stands for a write of unknown age: sending does no harm.
    pub fn decode(bytes: &[u8]) -> Self {
        let read = || {
            let (since, digest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
            let digest = RecordDigest(u128::from_be_bytes(digest.try_into().ok()?));
            Some(Self { since: WallMs(u64::from_be_bytes(*since)), digest })
        };
        read().unwrap_or(Self { since: WallMs(u64::MAX), digest: RecordDigest(0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: Row = Row { since: WallMs(0x0102), digest: RecordDigest(0x0a0b) };

    #[test]
    fn a_row_has_a_fixed_form() {
        let bytes = [&[1, 0, 0, 0, 0, 0, 0, 1, 2][..], &[0; 14], &[10, 11]].concat();
        assert_eq!((ROW.encode(), Row::decode(&bytes)), (bytes.clone(), ROW));
        assert_eq!(Row::decode(&bytes[1..]).digest, RecordDigest(0));
        assert_eq!(
            row_key(ClusterId(7), Lane::Refused, b"k"),
            [&[0; 15][..], b"\x07\x01k"].concat()
        );
    }

    #[test]
    fn a_row_stays_if_it_was_refused_or_a_write_came_after_it_was_read() {
        let left =
            |row: Row, is_refused| row.after_answer(Lane::Fresh, (ROW, is_refused), WallMs(500));
        assert_eq!((left(ROW, false), left(ROW, true)), (None, Some((Lane::Refused, ROW))));
        let later = Row::after_write(Some(ROW), RecordDigest(1), WallMs(600));
        assert_eq!(later.since, ROW.since);
        let fresh = Some((Lane::Fresh, Row { since: WallMs(500), ..later }));
        assert_eq!((left(later, false), left(later, true)), (fresh, fresh));
    }
}
