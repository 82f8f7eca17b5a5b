//! Due timers. Each reclaims the space of expired values ([`dynamo_core::versions::apply::shed`]), and
//! is replaced by the rows that its record needs now.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::{awaited_time, shed};
use dynamo_core::versions::lww::reserve::{ReserveStep, reserve_step};
use dynamo_core::versions::record::codec::encode_record;

use super::{
    FORMAT, STEP_BYTES, STEP_ROWS, Schedule, SettledTimes, add_missing, is_timer, record_key,
    timer_key, waiting,
};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::readers::read_ahead;
use crate::engine::writer::JobOptions;
use crate::engine::{Rows, Tables};
use crate::limits::BACKGROUND_READERS_MAX;
use crate::store::Store;
use crate::store::shared::{Derived, StoreShared};
use crate::store::tables::{EXPIRIES, RECORDS};

impl StoreShared {
    /// Reclaims the expired values and the reserve that `row` points to, and moves or removes the row.
    /// Returns the bytes freed.
    fn reclaim(
        &self,
        row: &[u8],
        until: WallMs,
        settled: &SettledTimes,
        tables: &mut dyn Tables,
    ) -> Result<usize, EngineError> {
        tables.remove(EXPIRIES, row)?;
        let key = record_key(row);
        let Ok(object) = ObjectKey::from_storage_key(key) else { return Ok(0) };
        let Some(stored) = tables.get(RECORDS, key)? else { return Ok(0) };
        let Ok(record) = self.decode(key, stored) else { return Ok(0) };
        let now = until.max(self.clock.wall());
        let settled = settled(object.bucket());
        let unsettled = awaited_time(&record, until, settled, self.feeds.may_have(object.bucket()));
        let marked = if unsettled.is_some() { record.clone() } else { shed(&record, until) };
        let step = reserve_step(&record, until, settled);
        let (marked, reserve_waits) = match step {
            ReserveStep::Keep => (marked, None),
            ReserveStep::WaitFor(end) => (marked, Some(end)),
            ReserveStep::Drop => (marked.without_reserve(), None),
        };
        for time in unsettled.into_iter().chain(reserve_waits) {
            tables.put(EXPIRIES, &waiting::row(&object, time), &[FORMAT])?;
        }
        let freed = record.payload_bytes().saturating_sub(marked.payload_bytes());
        if freed > 0 || step == ReserveStep::Drop {
            let (before, after) = (Derived::of(&record), Derived::of(&marked));
            tables.put_owned(RECORDS, key, encode_record(key, &marked))?;
            self.record_changed(&object, key, Some(before), Some(after), tables)?;
        }
        let mut schedule = Schedule::of(&marked);
        schedule.shed_at.take_if(|_| unsettled.is_some());
        schedule.reserve_until.take_if(|_| reserve_waits.is_some());
        add_missing(key, schedule, now, tables)?;
        self.note_expiry_in_feed((&object, &marked), until, tables)?;
        Ok(freed)
    }
}

impl Store {
    fn due_rows(
        &self,
        after: Option<&Bytes>,
        until: WallMs,
        settled: &SettledTimes,
        count: usize,
    ) -> Result<Rows, StoreError> {
        if after.is_some_and(|row| !is_timer(row)) {
            return self.settled_rows(after, settled, count);
        }
        let from = after.map_or(Bound::Unbounded, |row| Bound::Excluded(row.to_vec()));
        let to = Bound::Excluded(timer_key(WallMs(until.0.saturating_add(1)), &[]));
        let rows = self.engine.page(EXPIRIES, (from, to), count, STEP_BYTES);
        let rows = rows.map_err(|error| self.read_failed(&error))?;
        if rows.is_empty() { self.settled_rows(None, settled, count) } else { Ok(rows) }
    }

    /// True if a timer is due at `until`, or a value waits no longer. Blocks.
    pub fn has_expired(&self, until: WallMs, settled: &SettledTimes) -> Result<bool, StoreError> {
        Ok(!self.due_rows(None, until, settled, 1)?.is_empty())
    }

    /// Handles some of the timers that are due at `until`, and then of the values that wait no
    /// longer. Returns the `cursor` of the next step; `None` at the end. Blocks; not for the async
    /// runtime.
    ///
    /// May be retried after an error.
    pub fn shed(
        &self,
        until: WallMs,
        settled: &SettledTimes,
        cursor: Option<&Bytes>,
    ) -> Result<Option<Bytes>, StoreError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let due = self.due_rows(cursor, until, settled, STEP_ROWS)?;
        if self.is_cold() {
            let records: Vec<_> = due.iter().map(|(row, _)| (RECORDS, record_key(row))).collect();
            read_ahead(self.engine.as_ref(), &records, BACKGROUND_READERS_MAX);
        }
        for (row, _) in due {
            // This thread waits for the pages, so that the writer finds them in memory.
            let stored = self.engine.get(RECORDS, record_key(&row));
            bytes += stored.map_err(|error| self.read_failed(&error))?.map_or(0, |all| all.len());
            if let Ok(object) = ObjectKey::from_storage_key(record_key(&row)) {
                self.preload_feed(&object);
            }
            rows.push(row);
            if bytes >= STEP_BYTES {
                break;
            }
        }
        let Some(last) = rows.last().cloned() else { return Ok(None) };
        let shared = Arc::clone(&self.shared);
        let settled = Arc::clone(settled);
        let options =
            JobOptions { bytes: rows.iter().map(Bytes::len).sum(), ..JobOptions::BUFFERED };
        let reclaimed = self.writer.run(options, move |tables| {
            rows.iter().map(|row| shared.reclaim(row, until, &settled, tables)).sum()
        });
        let freed: usize = reclaimed.wait()?;
        self.shared.metrics.shed_bytes.inc_by(freed as u64);
        Ok(Some(last))
    }
}
