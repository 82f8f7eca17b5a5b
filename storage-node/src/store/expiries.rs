//! The expiry index, which finds expired values without a scan so that their space can be reclaimed
//! ([`dynamo_core::versions::apply::shed`]).
//!
//! | part of a row | bytes |
//! |---|---|
//! | key | a time in milliseconds, `u64` big-endian, then the storage key of a record |
//! | value | version of this form |
//!
//! A row only says when to check its record. The record is authoritative, so a row may be early,
//! stale or damaged. A write that extends a TTL, such as a touch, leaves the row unchanged: it is
//! moved when it comes due. Earlier builds write no rows, so their values use space until the grace
//! period ends.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::shed;
use dynamo_core::versions::record::codec::encode_record;

use super::Store;
use super::shared::{Derived, StoreShared};
use super::tables::{EXPIRIES, RECORDS};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::readers::read_ahead;
use crate::engine::writer::JobOptions;
use crate::engine::{Rows, Tables};
use crate::limits::BACKGROUND_READERS_MAX;

const FORMAT: u8 = 1;

/// Records of one step. Requests wait in the writer's queue for about a millisecond behind it.
const STEP_ROWS: usize = 128;

/// Bytes of records after which a step ends, for the same reason.
const STEP_BYTES: usize = 1024 * 1024;

pub(super) fn row_key(at: WallMs, key: &[u8]) -> Vec<u8> {
    [&at.0.to_be_bytes(), key].concat()
}

fn record_key(row: &[u8]) -> &[u8] {
    row.get(size_of::<u64>()..).unwrap_or_default()
}

/// Updates the index for the record under `key`, whose next expiry was `before` and is `after`.
pub(super) fn change(
    key: &[u8],
    before: Option<WallMs>,
    after: Option<WallMs>,
    tables: &mut dyn Tables,
) -> Result<(), EngineError> {
    if before.zip(after).is_some_and(|(before, after)| before <= after) {
        return Ok(());
    }
    if let Some(before) = before {
        tables.remove(EXPIRIES, &row_key(before, key))?;
    }
    after.map_or(Ok(()), |after| tables.put(EXPIRIES, &row_key(after, key), &[FORMAT]))
}

impl StoreShared {
    /// Reclaims the expired values that `row` points to, and moves or removes the row. Returns the
    /// bytes freed.
    fn reclaim(
        &self,
        row: &[u8],
        until: WallMs,
        tables: &mut dyn Tables,
    ) -> Result<usize, EngineError> {
        tables.remove(EXPIRIES, row)?;
        let key = record_key(row);
        let Ok(object) = ObjectKey::from_storage_key(key) else { return Ok(0) };
        let Some(stored) = tables.get(RECORDS, key)? else { return Ok(0) };
        let Ok(record) = self.decode(key, stored) else { return Ok(0) };
        let marked = shed(&record, until);
        let (before, after) = (Derived::of(&record), Derived::of(&marked));
        let freed = record.payload_bytes().saturating_sub(marked.payload_bytes());
        if freed > 0 {
            tables.put_owned(RECORDS, key, encode_record(key, &marked))?;
            self.record_changed(&object, key, Some(before), Some(after), tables)?;
        }
        change(key, None, after.shed_at, tables)?;
        Ok(freed)
    }
}

impl Store {
    fn due_rows(
        &self,
        after: Option<&Bytes>,
        until: WallMs,
        rows: usize,
    ) -> Result<Rows, StoreError> {
        let from = after.map_or(Bound::Unbounded, |row| Bound::Excluded(row.to_vec()));
        let to = Bound::Excluded(row_key(WallMs(until.0.saturating_add(1)), &[]));
        let rows = self.engine.page(EXPIRIES, (from, to), rows, STEP_BYTES);
        rows.map_err(|error| self.read_failed(&error))
    }

    /// True if a value may have expired at `until` and still have its bytes. Blocks.
    pub fn has_expired(&self, until: WallMs) -> Result<bool, StoreError> {
        Ok(!self.due_rows(None, until, 1)?.is_empty())
    }

    /// Replaces some values that have expired at `until` with markers. Returns the `cursor` of the
    /// next step; `None` at the end. Blocks; not for the async runtime.
    ///
    /// May be retried after an error.
    pub fn shed(&self, until: WallMs, cursor: Option<&Bytes>) -> Result<Option<Bytes>, StoreError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let due = self.due_rows(cursor, until, STEP_ROWS)?;
        if self.is_cold() {
            let records: Vec<_> = due.iter().map(|(row, _)| (RECORDS, record_key(row))).collect();
            read_ahead(self.engine.as_ref(), &records, BACKGROUND_READERS_MAX);
        }
        for (row, _) in due {
            // This thread waits for the pages, so that the writer finds them in memory.
            let stored = self.engine.get(RECORDS, record_key(&row));
            bytes += stored.map_err(|error| self.read_failed(&error))?.map_or(0, |all| all.len());
            rows.push(row);
            if bytes >= STEP_BYTES {
                break;
            }
        }
        let Some(last) = rows.last().cloned() else { return Ok(None) };
        let shared = Arc::clone(&self.shared);
        let options =
            JobOptions { bytes: rows.iter().map(Bytes::len).sum(), ..JobOptions::BUFFERED };
        let reclaimed = self.writer.run(options, move |tables| {
            rows.iter().map(|row| shared.reclaim(row, until, tables)).sum()
        });
        let freed: usize = reclaimed.wait()?;
        self.shared.metrics.shed_bytes.inc_by(freed as u64);
        Ok(Some(last))
    }
}
