//! A node's outbox: for each region, the keys with unsent writes that this node coordinated. A key
//! that is written many times has one row, and its current record is sent.
//!
//! | part of a row | bytes |
//! |---|---|
//! | key | the cluster of the region, `u128`; the [`Lane`]; the storage key of the record |
//! | value | version of this form; [`Row::since`], `u64`; [`Row::digest`], `u128`; [`Row::bytes`], `u32`; all big-endian |
//!
//! Invariant: a row is removed only if its key has not been written since the row was read.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::id::ClusterId;
use crate::key::Bucket;
use crate::limits::{
    EXCHANGE_BATCH_BYTES, OUTBOX_PAGE_BYTES_MAX, OUTBOX_PAGE_ROWS_MAX, REPLICA_BATCH_MAX,
};
use crate::membership::cluster_view::ClusterView;
use crate::time::WallMs;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// The row format version.
const FORMAT: u8 = 1;

/// Rejected rows have a separate queue, so that they do not block other rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lane {
    Fresh = 0,
    Refused = 1,
}

/// A queued key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The time of its first write that was not sent.
    pub since: WallMs,
    /// The digest and the size of its record after the last one.
    pub digest: RecordDigest,
    pub bytes: u32,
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

/// The number of these rows that fit into a page of `bytes`.
pub fn page_len(rows: impl Iterator<Item = Row>, bytes: usize) -> usize {
    fitting(rows.take(OUTBOX_PAGE_ROWS_MAX), bytes.min(OUTBOX_PAGE_BYTES_MAX))
}

/// The parts of a page that are sent as one message each.
pub fn messages(rows: &[Row]) -> Vec<Range<usize>> {
    let (mut parts, mut first) = (Vec::new(), 0);
    while first < rows.len() {
        let rest = rows.iter().copied().skip(first).take(REPLICA_BATCH_MAX);
        let end = first + fitting(rest, EXCHANGE_BATCH_BYTES);
        parts.push(std::mem::replace(&mut first, end)..end);
    }
    parts
}

/// The number of leading rows whose records fit into `bytes_max`. The first row always counts.
fn fitting(rows: impl Iterator<Item = Row>, bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |(place, row): &(usize, Row)| {
        bytes += row.bytes as usize;
        *place == 0 || bytes <= bytes_max
    };
    rows.enumerate().take_while(fits).count()
}

impl Row {
    /// The row for a write at `now` that produced `record`.
    pub fn of_write(record: &Record, now: WallMs) -> Self {
        let bytes = u32::try_from(record.payload_bytes()).unwrap_or(u32::MAX);
        Self { since: now, digest: RecordDigest::of(record), bytes }
    }

    /// Combines the row of a new write with the key's previous row.
    #[must_use]
    pub fn after(self, before: Option<Self>) -> Self {
        Self { since: before.unwrap_or(self).since, ..self }
    }

    /// The new lane and content of this row of `lane`, after the region responded to `sent`, which
    /// was read at `read_at`. The row is removed if the region accepted it and there is no newer
    /// write.
    pub fn after_answer(
        self,
        lane: Lane,
        sent: Self,
        is_refused: bool,
        read_at: WallMs,
    ) -> Option<(Lane, Self)> {
        if self.digest != sent.digest {
            return Some((lane, Self { since: read_at, ..self }));
        }
        is_refused.then_some((Lane::Refused, self))
    }

    pub fn encode(self) -> Vec<u8> {
        let (since, digest) = (self.since.0.to_be_bytes(), self.digest.0.to_be_bytes());
        [&[FORMAT][..], &since, &digest, &self.bytes.to_be_bytes()].concat()
    }

    /// Decodes a row. A corrupt row is treated as a write of unknown age, since resending is safe.
    pub fn decode(bytes: &[u8]) -> Self {
        let read = || {
            let (since, rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
            let (digest, size) = rest.split_first_chunk()?;
            Some(Self {
                since: WallMs(u64::from_be_bytes(*since)),
                digest: RecordDigest(u128::from_be_bytes(*digest)),
                bytes: u32::from_be_bytes(size.try_into().ok()?),
            })
        };
        read().unwrap_or(Self { since: WallMs(u64::MAX), digest: RecordDigest(0), bytes: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: Row = Row { since: WallMs(0x0102), digest: RecordDigest(0x0a0b), bytes: 12 };

    #[test]
    fn a_row_has_a_fixed_form() {
        let bytes = [&[1, 0, 0, 0, 0, 0, 0, 1, 2][..], &[0; 14], &[10, 11, 0, 0, 0, 12]].concat();
        assert_eq!((ROW.encode(), Row::decode(&bytes)), (bytes.clone(), ROW));
        assert_eq!(Row::decode(&bytes[1..]).digest, RecordDigest(0));
        assert_eq!(
            row_key(ClusterId(7), Lane::Refused, b"k"),
            [&[0; 15][..], b"\x07\x01k"].concat()
        );
    }

    #[test]
    fn pages_and_messages_are_bounded_in_rows_and_in_bytes() {
        const MIB: u32 = 1024 * 1024;
        let rows = |bytes, count| vec![Row { bytes, ..ROW }; count];
        let pages = [(1, 2_000), (MIB, 2_000), (100 * MIB, 2), (1, 0)]
            .map(|(bytes, count)| page_len(rows(bytes, count).into_iter(), usize::MAX));
        assert_eq!(pages, [OUTBOX_PAGE_ROWS_MAX, 8, 1, 0]);
        assert_eq!(messages(&rows(1, 200)), [0..128, 128..200]);
        assert_eq!(messages(&[rows(MIB, 5), rows(7 * MIB, 1)].concat()), [0..4, 4..5, 5..6]);
    }

    #[test]
    fn a_row_stays_if_it_was_refused_or_a_write_came_after_it_was_read() {
        let left =
            |row: Row, is_refused| row.after_answer(Lane::Fresh, ROW, is_refused, WallMs(500));
        assert_eq!((left(ROW, false), left(ROW, true)), (None, Some((Lane::Refused, ROW))));
        let later = Row { since: WallMs(600), digest: RecordDigest(1), bytes: 0 }.after(Some(ROW));
        assert_eq!(later.since, ROW.since);
        let fresh = Some((Lane::Fresh, Row { since: WallMs(500), ..later }));
        assert_eq!((left(later, false), left(later, true)), (fresh, fresh));
    }
}
