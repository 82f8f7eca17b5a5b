//! The expiry index. It finds expired values, dead records and long clocks without a scan. A record
//! is *dead* if it is deleted or expired.
//!
//! | row | key, followed by the storage key of a record |
//! |---|---|
//! | timer | the time at which to look at the record |
//! | dead record | `0xF0`, the first byte of its position, the time of its death |
//! | long clock | `0xF1`, the first byte of its position, the time 0 |
//! | expired value or reserve that waits | `0xF2`, its bucket, the time that must settle |
//! | dead record that may be [removed early](dynamo_core::repair::reap::early) | `0xF3`, and then as for `0xF0` |
//!
//! Times are milliseconds as a big-endian `u64`, and the value is the version of this form. New rows
//! therefore gather in few pages. Earlier releases take dead records and long clocks, the *candidates*, for
//! timers that are never due.
//!
//! | module | subject |
//! |---|---|
//! | `timers` | a due timer reclaims the space of expired values and of a reserve, lists a dead record, and tells the feed |
//! | `waiting` | expired values that a stale touch may still extend, and reserves that may still win |
//! | `candidates` | the rows of a partition, for the reaper |
//! | `build` | the walk after an earlier release has written |
//!
//! Invariant: a record that is or will be dead has the row of that time, or a timer that is not later.
//! So a write that extends a TTL changes no row. A candidate's row goes only when its record changes.
//! A record with a reserve has a second timer for that, or a row that waits.
//! The record is authoritative: a stale or damaged row costs a read, and never removes anything.
//!
//! An expiry that a feed has yet to report also has a timer that is not later. Release 0.5.0 wrote only
//! some of these rows. So until the index is complete, the walk of a feed adds them for its own records.

mod build;
mod candidates;
mod timers;
mod waiting;

use std::time::Duration;

use dynamo_core::key::ObjectKey;
use dynamo_core::limits::CLOCK_TOLERANCE_MS;
use dynamo_core::repair::reap::candidate::{dead_at, has_long_clock};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::{early_removal_limit, next_shed};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::decode_record;

pub(super) use self::build::{is_complete, keep_progress, write_complete};
pub use self::waiting::SettledTimes;
use super::Store;
use super::tables::{EXPIRIES, RECORDS};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Snapshot, Tables};

const FORMAT: u8 = 1;

/// The first bytes of candidates.
const DEAD: u8 = 0xF0;
const LONG_CLOCK: u8 = 0xF1;
const EXPIRED: u8 = 0xF3;

/// The first byte of the row that replaces the timer of a dead record until its write has settled.
const WAITING: u8 = 0xF2;

/// Records of one step. Requests wait in the writer's queue for about a millisecond behind it.
const STEP_ROWS: usize = 128;

/// Bytes of records after which a step ends, for the same reason.
const STEP_BYTES: usize = 1024 * 1024;

pub(super) fn timer_key(at: WallMs, key: &[u8]) -> Vec<u8> {
    // Whatever expiry a client has set, timers sort before candidates.
    [&at.0.min(u64::MAX / 2).to_be_bytes(), key].concat()
}

fn candidate_prefix(kind: u8, position: u8, at: WallMs) -> Vec<u8> {
    [&[kind, position][..], &at.0.to_be_bytes()].concat()
}

fn candidate_key(kind: u8, at: WallMs, key: &[u8]) -> Vec<u8> {
    [&candidate_prefix(kind, key.first().copied().unwrap_or(0), at), key].concat()
}

fn is_timer(row: &[u8]) -> bool {
    row.first() < Some(&DEAD)
}

fn record_key(row: &[u8]) -> &[u8] {
    if row.first() == Some(&WAITING) {
        return waiting::parts(row).map_or(&[], |(_, _, key)| key);
    }
    row.get(size_of::<u64>() + if is_timer(row) { 0 } else { 2 }..).unwrap_or_default()
}

/// What decides the rows of a record. The default stands for no record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    shed_at: Option<WallMs>,
    dead_at: Option<WallMs>,
    early_removal_limit: Option<WallMs>,
    reserve_until: Option<WallMs>,
    has_long_clock: bool,
}

impl Schedule {
    pub(super) fn of(record: &Record) -> Self {
        Self {
            shed_at: next_shed(record),
            dead_at: dead_at(record),
            early_removal_limit: early_removal_limit(record),
            reserve_until: record.reserve_until(),
            has_long_clock: has_long_clock(record),
        }
    }

    /// True if the record gets the row of its death at `now`. The stamp of a delete may be a little ahead.
    fn is_dead(self, now: WallMs) -> bool {
        self.dead_at.is_some_and(|at| at.since(now) <= Duration::from_millis(CLOCK_TOLERANCE_MS))
    }

    /// The latest time for its timer. `is_listed` says that it has the row of its death.
    fn timer(self, is_listed: bool) -> Option<WallMs> {
        self.shed_at.into_iter().chain(self.dead_at.filter(|_| !is_listed)).min()
    }

    fn reserve_timer(self, key: &[u8]) -> Option<Vec<u8>> {
        self.reserve_until.map(|at| timer_key(at, key))
    }

    fn dead_row(self, key: &[u8]) -> Option<Vec<u8>> {
        let kind = if self.early_removal_limit.is_some() { EXPIRED } else { DEAD };
        self.dead_at.map(|at| candidate_key(kind, at, key))
    }

    fn clock_row(self, key: &[u8]) -> Option<Vec<u8>> {
        self.has_long_clock.then(|| candidate_key(LONG_CLOCK, WallMs(0), key))
    }

    fn has_candidate(self, row: &[u8]) -> bool {
        let key = record_key(row);
        [self.dead_row(key), self.clock_row(key)].iter().flatten().any(|own| own == row)
    }

    /// The rows of a record that is written at `now`.
    pub(super) fn rows(self, key: &[u8], now: WallMs) -> impl Iterator<Item = Vec<u8>> + use<> {
        let timer = self.timer(self.is_dead(now)).map(|at| timer_key(at, key));
        self.candidates(key, now).chain(timer).chain(self.reserve_timer(key))
    }

    /// The same without its timers.
    pub(super) fn candidates(
        self,
        key: &[u8],
        now: WallMs,
    ) -> impl Iterator<Item = Vec<u8>> + use<> {
        self.dead_row(key).filter(|_| self.is_dead(now)).into_iter().chain(self.clock_row(key))
    }
}

/// Updates the rows of the record under `key`, which the current transaction changes.
pub(super) fn change(
    (object, key): (&ObjectKey, &[u8]),
    (before, after): (Schedule, Schedule),
    now: WallMs,
    tables: &mut dyn Tables,
) -> Result<(), EngineError> {
    if before == after {
        return Ok(());
    }
    let listed = match before.dead_row(key) {
        Some(row) => tables.get(EXPIRIES, &row)?.map(|_| row),
        None => None,
    };
    let is_dead = after.is_dead(now);
    let (old, new) = (before.timer(listed.is_some()), after.timer(is_dead));
    // A dead record may be waiting, without a timer.
    let keeps_timer = listed.is_none() && old.zip(new).is_some_and(|(old, new)| old <= new);
    // The row that waits for the removal would cost a read.
    let is_removed = listed.is_some() && after == Schedule::default();
    let awaited = before.shed_at.and(before.early_removal_limit).filter(|_| is_removed);
    replace(awaited.map(|limit| waiting::row(object, limit)), None, tables)?;
    replace(listed, is_dead.then(|| after.dead_row(key)).flatten(), tables)?;
    replace(before.clock_row(key), after.clock_row(key), tables)?;
    if !keeps_timer {
        replace(old.map(|at| timer_key(at, key)), new.map(|at| timer_key(at, key)), tables)?;
    }
    // An earlier one stays, because it may be the other timer too.
    replace(None, after.reserve_timer(key), tables)
}

/// Makes sure that a record has a timer that is not later than `at`, for its change feed. Its own nearly
/// always is. This assumes that the record has its rows; see [`add_missing`].
pub(super) fn ensure_timer(
    (object, record): (&ObjectKey, &Record),
    at: WallMs,
    now: WallMs,
    tables: &mut dyn Tables,
) -> Result<(), EngineError> {
    let schedule = Schedule::of(record);
    if schedule.timer(schedule.is_dead(now)).is_some_and(|own| own <= at) {
        return Ok(());
    }
    tables.put(EXPIRIES, &timer_key(at, &object.storage_key()), &[FORMAT])
}

fn replace(
    old: Option<Vec<u8>>,
    new: Option<Vec<u8>>,
    tables: &mut dyn Tables,
) -> Result<(), EngineError> {
    if old == new {
        return Ok(());
    }
    old.map_or(Ok(()), |row| tables.remove(EXPIRIES, &row))?;
    new.map_or(Ok(()), |row| tables.put(EXPIRIES, &row, &[FORMAT]))
}

/// Those of `rows` that the index lacks.
pub(super) fn missing(
    rows: impl Iterator<Item = Vec<u8>>,
    tables: &dyn Snapshot,
) -> Result<Vec<Vec<u8>>, EngineError> {
    let lacks =
        |row: Vec<u8>| tables.get(EXPIRIES, &row).map(|it| it.is_none().then_some(row)).transpose();
    rows.filter_map(lacks).collect()
}

/// Adds the rows that the record under `key` lacks.
pub(super) fn add_missing(
    key: &[u8],
    schedule: Schedule,
    now: WallMs,
    tables: &mut dyn Tables,
) -> Result<(), EngineError> {
    let rows = missing(schedule.rows(key, now), tables)?;
    rows.iter().try_for_each(|row| tables.insert(EXPIRIES, row, &[FORMAT]))
}

/// The schedule of the record under `key`; `None` if that is unreadable.
fn stored_schedule(key: &[u8], tables: &dyn Snapshot) -> Result<Option<Schedule>, EngineError> {
    let Some(stored) = tables.get(RECORDS, key)? else { return Ok(Some(Schedule::default())) };
    Ok(decode_record(key, stored).ok().as_ref().map(Schedule::of))
}

/// Corrects the index for the records of `rows`, which a reader has found missing or stale.
fn correct(rows: &[Vec<u8>], now: WallMs, tables: &mut dyn Tables) -> Result<(), EngineError> {
    for row in rows {
        let Some(schedule) = stored_schedule(record_key(row), tables)? else { continue };
        if !is_timer(row) && !schedule.has_candidate(row) {
            tables.remove(EXPIRIES, row)?;
        }
        add_missing(record_key(row), schedule, now, tables)?;
    }
    Ok(())
}

impl Store {
    /// Runs [`correct`] on the writer. Blocks.
    pub(super) fn correct_expiries(&self, rows: &[Vec<u8>]) -> Result<(), StoreError> {
        rows.chunks(STEP_ROWS).try_for_each(|rows| {
            let (rows, now) = (rows.to_vec(), self.shared.clock.wall());
            let options =
                JobOptions { bytes: rows.iter().map(Vec::len).sum(), ..JobOptions::BUFFERED };
            self.writer.run(options, move |tables| correct(&rows, now, tables)).wait()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_the_golden_ones() {
        let schedule = Schedule {
            shed_at: Some(WallMs(0x0102)),
            dead_at: Some(WallMs(3)),
            early_removal_limit: None,
            reserve_until: None,
            has_long_clock: true,
        };
        let rows: Vec<_> = schedule.rows(b"key", WallMs(3)).collect();
        let golden: [&[u8]; 3] = [
            b"\xF0k\0\0\0\0\0\0\0\x03key",
            b"\xF1k\0\0\0\0\0\0\0\0key",
            b"\0\0\0\0\0\0\x01\x02key",
        ];
        assert_eq!(rows, golden);
        let session = Schedule { early_removal_limit: Some(WallMs(9)), ..schedule };
        assert_eq!(session.dead_row(b"key").unwrap(), b"\xF3k\0\0\0\0\0\0\0\x03key");
        assert!(rows.iter().all(|row| record_key(row) == b"key"));
        assert!(is_timer(&timer_key(WallMs(u64::MAX), b"key")));
    }

    #[test]
    fn a_waiting_row_is_the_golden_one() {
        let object = ObjectKey::parse("b", "key").unwrap();
        let key = object.storage_key();
        let row = waiting::row(&object, WallMs(9));
        assert_eq!(row, [&b"\xF2b\0\0\0\0\0\0\0\0\x09"[..], &key].concat());
        assert_eq!(record_key(&row), &key[..]);
    }
}
