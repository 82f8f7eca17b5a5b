//! The space that a writer has claimed, and estimates of the space that writes take.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dynamo_core::time::Mono;

use super::super::error::EngineError;
use super::{Shortage, Space};
use crate::engine::{KeyRange, Rows, Snapshot, TableId, Tables};
use crate::limits::{SPACE_RESERVE_CALM, STORE_PAGE_BYTES};

/// Bytes that redb or the log add to a key and its value, rounded up.
const ROW_OVERHEAD: u64 = 16;

/// Bytes by which a row of `length` bytes may make a redb file grow. redb rounds a large row up to
/// a power of two. Small rows share pages, which a split may leave a third full.
pub(crate) fn page_bytes_of_row(length: usize) -> u64 {
    let bytes = length as u64 + ROW_OVERHEAD;
    if bytes > STORE_PAGE_BYTES {
        bytes.next_power_of_two()
    } else {
        STORE_PAGE_BYTES.min(3 * bytes)
    }
}

/// Bytes that a job with `length` bytes of values may need: three times that in pages, once in the
/// log, and a page for keys, clocks and indexes.
pub(crate) fn bytes_of_job(length: usize) -> u64 {
    4 * length as u64 + STORE_PAGE_BYTES
}

/// The part of the reserve that belongs to one writer.
#[derive(Debug)]
pub(crate) struct Claim {
    space: Arc<Space>,
    /// Bytes for the pages of changes that only the commit log has.
    owed: u64,
    /// The part of that which a running checkpoint has written.
    written: u64,
    /// Bytes that new values may take before the writer has to ask again.
    allowance: u64,
    renewed: Mono,
}

impl Claim {
    pub(crate) fn new(space: Arc<Space>) -> Self {
        Self { space, owed: 0, written: 0, allowance: 0, renewed: Mono(0) }
    }

    pub(crate) fn allowance(&self) -> u64 {
        self.allowance
    }

    /// Notes that writes have `spent` bytes of the allowance, and that the log now `owes` so many.
    pub(crate) fn settle(&mut self, spent: u64, owes: u64) {
        self.set(owes, self.allowance.saturating_sub(spent));
    }

    /// Notes that so many of the owed `bytes` are in the file already. They stay claimed until their
    /// checkpoint ends, but must not make the disk look full by counting twice.
    pub(crate) fn note_written(&mut self, bytes: u64) {
        self.space.written.fetch_add(bytes.wrapping_sub(self.written), Ordering::Relaxed);
        self.written = bytes;
    }

    /// True if the allowance is old, so that the reserve should no longer keep it.
    pub(crate) fn has_lapsed(&self, now: Mono) -> bool {
        now.since(self.renewed) >= SPACE_RESERVE_CALM
    }

    /// Replaces the allowance by one of at least `least` bytes, and of `wanted` bytes if there is room.
    pub(crate) fn renew(&mut self, least: u64, wanted: u64, now: Mono) -> Result<(), Shortage> {
        self.set(self.owed, 0);
        self.renewed = now;
        // The space adds the grant to its claims itself, under its lock.
        self.allowance = self.space.grant(least, wanted, now)?;
        Ok(())
    }

    fn set(&mut self, owed: u64, allowance: u64) {
        let change = (owed + allowance).wrapping_sub(self.owed + self.allowance);
        self.space.claimed.fetch_add(change, Ordering::Relaxed);
        (self.owed, self.allowance) = (owed, allowance);
    }
}

/// The tables of a transaction, with an estimate of the space that its writes take.
pub(crate) struct Metered<'a> {
    tables: &'a mut dyn Tables,
    /// Bytes of pages and of the log.
    pub(crate) bytes: u64,
}

impl<'a> Metered<'a> {
    pub(crate) fn new(tables: &'a mut dyn Tables) -> Self {
        Self { tables, bytes: 0 }
    }

    fn count(&mut self, key: &[u8], value: &[u8]) {
        let length = key.len() + value.len();
        self.bytes += page_bytes_of_row(length) + length as u64 + ROW_OVERHEAD;
    }
}

impl Snapshot for Metered<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.tables.get(table, key)
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        self.tables.page(table, range, rows, bytes)
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.tables.rows(table)
    }
}

impl Tables for Metered<'_> {
    fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.count(key, value);
        self.tables.put(table, key, value)
    }

    fn put_owned(&mut self, table: TableId, key: &[u8], value: Bytes) -> Result<(), EngineError> {
        self.count(key, &value);
        self.tables.put_owned(table, key, value)
    }

    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.count(key, value);
        self.tables.insert(table, key, value)
    }

    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        to: Option<&[u8]>,
    ) -> Result<(), EngineError> {
        self.count(key, to.unwrap_or_default());
        self.tables.replace(table, key, to)
    }

    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), EngineError> {
        self.count(key, &[]);
        self.tables.remove(table, key)
    }

    fn remove_range(&mut self, table: TableId, range: KeyRange) -> Result<(), EngineError> {
        self.tables.remove_range(table, range)
    }
}
