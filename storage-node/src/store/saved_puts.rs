//! The put ids on disk. Each commit appends one row with the changes of the
//! [cache](super::applied) since the last commit, so an id is as durable as the write that brought it.
//! Rows are removed from the front, and are read only at a start. A row that is damaged is skipped.
//!
//! ```text
//! key:    number of the row (8)
//! value:  version (1) │ time (8) │ change* │ CRC32C of the rest (4)
//! change: flags (1) │ key hash (16) │ put id (16) │ node (16) │ epoch │ counter │ stamp │ age │ fingerprint (16) │ alias (16)?
//! ```
//!
//! The time is that of the host's own clock, because a start does not know the cluster's yet.

use std::ops::Bound;

use bytes::Bytes;
use dynamo_core::binary::{DecodeError, Reader, Writer};
use dynamo_core::id::{ActorId, KeyHash, NodeId, PutId};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::idempotency::cache::{AppliedPut, CacheChange};
use dynamo_core::versions::record::fingerprint::Fingerprint;

use super::Store;
use super::shared::StoreShared;
use super::tables::PUTS;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Engine, Rows, Tables};
use crate::limits::{BACKGROUND_READERS_MAX, PUT_IDS_PER_JOB, SCAN_BYTES_MAX};

const VERSION: u8 = 1;
const FLAG_REMOVED: u8 = 1;
const FLAG_ALIAS: u8 = 2;

/// The usual bytes of a change with an alias, and of the rest of a row with its key and its place in a page.
const CHANGE_BYTES: usize = 104;
const ROW_BYTES: usize = 16;

/// The state of the table.
#[derive(Debug, Default)]
pub(super) struct SavedPuts {
    /// The numbers of the first row that may exist, and of the next one.
    first: u64,
    next: u64,
    /// The size of all rows, by [`size_of_row`].
    bytes: usize,
    /// The number of changes in the running transaction, and the size of their row.
    sealed: Option<(usize, usize)>,
}

impl StoreShared {
    /// Adds the row of a transaction.
    pub(super) fn seal_puts(&self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let mut saved = self.saved_puts.lock();
        let cache = self.puts.lock();
        let count = cache.unsaved().len();
        if count == 0 {
            return Ok(());
        }
        let row = encode(self.clock.own_wall(), cache.unsaved());
        drop(cache);
        saved.sealed = Some((count, size_of_row(row.as_slice())));
        tables.insert(PUTS, &saved.next.to_be_bytes(), row.as_slice())
    }

    /// Ends a transaction. If it has failed, the next one saves its changes.
    pub(super) fn end_puts(&self, is_committed: bool) {
        let mut saved = self.saved_puts.lock();
        if let Some((count, bytes)) = saved.sealed.take().filter(|_| is_committed) {
            saved.next += 1;
            saved.bytes += bytes;
            self.puts.lock().mark_saved(count);
        }
    }

    /// Continues behind the last row of a file that was just opened.
    pub(super) fn find_last_put_row(&self, engine: &dyn Engine) {
        let last = engine.last_rows(PUTS, (Bound::Unbounded, Bound::Unbounded), 1);
        let mut saved = self.saved_puts.lock();
        match last.as_ref().map(|rows| rows.first()) {
            Ok(None) => saved.bytes = 0,
            Ok(Some((key, _))) => saved.next = saved.next.max(number_of(key).saturating_add(1)),
            // No store commits once a microsecond, so no row has this number.
            Err(_) => saved.next = saved.next.max(self.clock.own_wall().0.saturating_mul(1_000)),
        }
    }
}

impl Store {
    /// Makes a commit if ids are waiting for one.
    pub(crate) async fn save_puts(&self) -> Result<(), StoreError> {
        if self.dedup_cache().unsaved().is_empty() {
            return Ok(());
        }
        self.writer.run(JobOptions::BUFFERED, |_| Ok(())).await
    }

    /// Durably appends a row for each time and its changes. Call it before [`Self::restore_puts`], and
    /// before any write.
    pub(crate) async fn import_puts(
        &self,
        rows: impl Iterator<Item = (WallMs, Vec<CacheChange>)>,
    ) -> Result<(), StoreError> {
        for (at, changes) in rows {
            let row = encode(at, &changes);
            let number = self.shared.saved_puts.lock().next;
            self.shared.saved_puts.lock().next += 1;
            let insert = move |tables: &mut dyn Tables| {
                tables.insert(PUTS, &number.to_be_bytes(), row.as_slice())
            };
            self.writer.run(JobOptions::BUFFERED, insert).await?;
        }
        self.writer.run(JobOptions::DURABLE, |_| Ok(())).await
    }

    /// Fills the cache from the rows. Blocks.
    pub(crate) fn restore_puts(&self) -> Result<(), StoreError> {
        let last = self.engine.last_rows(PUTS, (Bound::Unbounded, Bound::Unbounded), 1);
        let last = last.map_err(|error| self.read_failed(&error))?;
        let latest = last.first().and_then(|(_, row)| open(row).ok()).map(|(at, _)| at);
        // If the clock was set back, at least the time between the rows has passed.
        let wall = self.shared.clock.own_wall().max(latest.unwrap_or_default());
        let now = self.shared.clock.mono();
        let mut rows = self.put_rows(0)?;
        while let Some((last, _)) = rows.last() {
            let bytes: usize = rows.iter().map(|(_, row)| size_of_row(row)).sum();
            self.shared.saved_puts.lock().bytes += bytes;
            let mut cache = self.dedup_cache();
            // The age of a row from the future is unknown.
            let decoded = rows.iter().filter_map(|(_, row)| decode(row).ok());
            for (at, changes) in decoded.filter(|(at, _)| *at <= wall) {
                changes.into_iter().for_each(|change| cache.restore(change, wall.since(at), now));
            }
            drop(cache);
            let Some(next) = number_of(last).checked_add(1) else { break };
            self.preload_put_rows(next);
            rows = self.put_rows(next)?;
        }
        Ok(())
    }

    /// Removes some of the rows that the cache would not restore, or of the oldest beyond `bytes_max`.
    /// True if there may be more. Blocks.
    pub(crate) fn trim_puts(&self, bytes_max: usize) -> Result<bool, StoreError> {
        let retention = self.dedup_cache().retention();
        let now = self.shared.clock.own_wall();
        let SavedPuts { first, bytes, .. } = *self.shared.saved_puts.lock();
        let mut freed = 0;
        let mut keys = Vec::new();
        let mut has_more = true;
        for (key, row) in self.put_rows(first)? {
            let is_needed = open(&row).is_ok_and(|(at, _)| now.since(at) <= retention);
            if is_needed && bytes.saturating_sub(freed) <= bytes_max {
                has_more = false;
                break;
            }
            freed += size_of_row(&row);
            keys.push(key);
        }
        let Some(last) = keys.last().map(|key| number_of(key)) else { return Ok(false) };
        let removal = self.writer.run(JobOptions::BUFFERED, move |tables| {
            keys.iter().try_for_each(|key| tables.remove(PUTS, key))
        });
        removal.wait()?;
        let mut saved = self.shared.saved_puts.lock();
        saved.first = last.saturating_add(1);
        saved.bytes = saved.bytes.saturating_sub(freed);
        Ok(has_more)
    }

    /// Reads the page that begins at `from` with several readers. One would wait for each leaf in turn.
    fn preload_put_rows(&self, from: u64) {
        const ROWS: usize = PUT_IDS_PER_JOB / BACKGROUND_READERS_MAX;
        let starts = Vec::from_iter((from..=u64::MAX).step_by(ROWS).take(BACKGROUND_READERS_MAX));
        self.writer.readers().preload_blocking(&starts, |start| {
            // The read that this prepares reports errors.
            self.engine.page(PUTS, rows_from(*start), ROWS, SCAN_BYTES_MAX).ok();
        });
    }

    fn put_rows(&self, from: u64) -> Result<Rows, StoreError> {
        let rows = self.engine.page(PUTS, rows_from(from), PUT_IDS_PER_JOB, SCAN_BYTES_MAX);
        rows.map_err(|error| self.read_failed(&error))
    }
}

fn rows_from(number: u64) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    (Bound::Included(number.to_be_bytes().to_vec()), Bound::Unbounded)
}

fn number_of(key: &[u8]) -> u64 {
    key.first_chunk().map_or(u64::MAX, |number| u64::from_be_bytes(*number))
}

fn size_of_row(row: &[u8]) -> usize {
    row.len() + ROW_BYTES
}

fn encode(at: WallMs, changes: &[CacheChange]) -> Writer {
    let mut row = Writer::with_capacity(ROW_BYTES + changes.len() * CHANGE_BYTES);
    row.u8(VERSION);
    row.u64(at.0);
    for CacheChange { key, put, applied, age_s, is_removed } in changes {
        let AppliedPut { dot, content, stamp } = applied;
        let removed = if *is_removed { FLAG_REMOVED } else { 0 };
        row.u8(removed | content.alias().map_or(0, |_| FLAG_ALIAS));
        for id in [key.0, put.0, dot.actor.node.0] {
            row.u128(id);
        }
        for number in [dot.actor.epoch, dot.counter, stamp.0, u64::from(*age_s)] {
            row.varint(number);
        }
        row.u128(content.exact);
        if let Some(alias) = content.alias() {
            row.u128(alias);
        }
    }
    let crc = crc32c::crc32c(row.as_slice());
    row.raw(&crc.to_be_bytes());
    row
}

/// Verifies a row. Returns its time, and a reader of its changes.
fn open(row: &Bytes) -> Result<(WallMs, Reader), DecodeError> {
    let (rest, crc) = row.split_last_chunk().ok_or(DecodeError::Truncated)?;
    if crc32c::crc32c(rest) != u32::from_be_bytes(*crc) {
        return Err(DecodeError::Checksum);
    }
    let mut input = Reader::new(row.slice(..rest.len()));
    match input.u8()? {
        VERSION => Ok((WallMs(input.u64()?), input)),
        other => Err(DecodeError::Version(other)),
    }
}

fn decode(row: &Bytes) -> Result<(WallMs, Vec<CacheChange>), DecodeError> {
    let (at, mut input) = open(row)?;
    let mut changes = Vec::new();
    while let Ok(flags) = input.u8() {
        let key = KeyHash(input.u128()?);
        let put = PutId(input.u128()?);
        let actor = ActorId { node: NodeId(input.u128()?), epoch: input.varint()? };
        let dot = Dot { actor, counter: input.varint()? };
        let stamp = Hlc(input.varint()?);
        let age_s = u32::try_from(input.varint()?).map_err(|_| DecodeError::Invalid("age"))?;
        let exact = input.u128()?;
        let canonical = if flags & FLAG_ALIAS == 0 { exact } else { input.u128()? };
        let applied = AppliedPut { dot, content: Fingerprint { exact, canonical }, stamp };
        changes.push(CacheChange {
            key,
            put,
            applied,
            age_s,
            is_removed: flags & FLAG_REMOVED != 0,
        });
    }
    Ok((at, changes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_matches_its_golden_file_and_rejects_damage() {
        let dot = Dot { actor: ActorId { node: NodeId(3), epoch: 4 }, counter: 5 };
        let content = Fingerprint { exact: 6, canonical: 7 };
        let applied = AppliedPut { dot, content, stamp: Hlc(8) };
        let gain =
            CacheChange { key: KeyHash(1), put: PutId(2), applied, age_s: 9, is_removed: false };
        let applied = AppliedPut::undated(dot, Fingerprint::exact(0));
        let changes = vec![gain, CacheChange { applied, is_removed: true, ..gain }];
        let row = encode(WallMs(10), &changes).finish();
        let hex: String = row.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("saved_puts_v1.txt").trim());
        assert_eq!(decode(&row), Ok((WallMs(10), changes)));
        for at in 0..row.len() {
            let mut damaged = row.to_vec();
            damaged[at] ^= 1;
            assert!(decode(&damaged.into()).is_err() && decode(&row.slice(..at)).is_err());
        }
    }
}
