//! The walk that completes the index after an earlier release has written, while the store serves. It
//! removes stale candidates, and then adds the rows that records lack.
//!
//! Release 0.6.0 listed records as dead without the timers that their feeds needed. So a shorter walk
//! comes first, which reads only the dead records of buckets with a feed. Both walks add such timers.
//!
//! Each walk has its progress in a row in `meta`, so a restart continues it. The row counts only in the
//! incarnation of the seal. A release that does not know it does not carry it over at its start, so the
//! walk is repeated after a downgrade.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::codec::decode_record;

use super::{
    DEAD, FORMAT, LONG_CLOCK, STEP_BYTES, STEP_ROWS, Schedule, correct, is_timer, missing,
    record_key, stored_schedule, timer_key,
};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Newest, Snapshot, Tables};
use crate::limits::{EXPIRY_BUILD_PAUSE, EXPIRY_BUILD_UNPACED_ROWS};
use crate::store::Store;
use crate::store::seal_row::life_of;
use crate::store::tables::{EXPIRIES, META, RECORDS};

/// The keys of the progress of the two walks.
const INDEX_WALK: &[u8] = b"expiries";
const FEED_WALK: &[u8] = b"feed_timers";

/// Pages that a step reads while it finds little to correct. On a slow disk its commit takes longer.
const STEP_PAGES: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Progress {
    /// The candidates up to this row are checked.
    Sweeping(Vec<u8>),
    /// Each record up to this storage key has its rows.
    Adding(Vec<u8>),
    Complete,
}

/// What a step has found.
#[derive(Default)]
struct Found {
    /// Stale or missing rows.
    wrong: Vec<Vec<u8>>,
    /// The storage keys of dead records. They need no timer of their own, but a feed may need one.
    dead: Vec<Vec<u8>>,
}

impl Progress {
    /// Version, phase, incarnation, key, and CRC32C of all these.
    fn encode(&self, life: u64) -> Vec<u8> {
        let (phase, key) = match self {
            Self::Sweeping(row) => (0, row.as_slice()),
            Self::Adding(key) => (1, key.as_slice()),
            Self::Complete => (2, &[][..]),
        };
        let mut form = [&[FORMAT, phase][..], &life.to_be_bytes(), key].concat();
        form.extend(crc32c::crc32c(&form).to_be_bytes());
        form
    }

    fn decode(stored: &[u8], life: u64) -> Option<Self> {
        let key = stored.split_last_chunk::<4>()?.0.get(2 + size_of::<u64>()..)?.to_vec();
        let progress = match stored[1] {
            0 => Self::Sweeping(key),
            1 => Self::Adding(key),
            _ => Self::Complete,
        };
        (progress.encode(life) == stored).then_some(progress)
    }

    fn read(walk: &[u8], tables: &dyn Snapshot) -> Result<Self, EngineError> {
        let stored = tables.get(META, walk)?;
        let life = life_of(tables)?;
        let progress = stored.and_then(|stored| Self::decode(&stored, life));
        Ok(progress.unwrap_or_else(|| Self::Sweeping(vec![DEAD])))
    }

    fn write(&self, walk: &[u8], tables: &mut dyn Tables) -> Result<(), EngineError> {
        tables.put(META, walk, &self.encode(life_of(tables)?))
    }

    /// Reads the next page of the walk for feeds. Returns the progress after it.
    fn step_for_feeds(self, tables: &dyn Snapshot, found: &mut Found) -> Result<Self, EngineError> {
        let Self::Sweeping(after) = self else { return Ok(Self::Complete) };
        let range = (Bound::Excluded(after), Bound::Excluded(vec![LONG_CLOCK]));
        let rows = tables.page(EXPIRIES, range, STEP_ROWS, STEP_BYTES)?;
        found.dead.extend(rows.iter().map(|(row, _)| record_key(row).to_vec()));
        Ok(rows.last().map_or(Self::Complete, |(row, _)| Self::Sweeping(row.to_vec())))
    }

    /// Reads the next page of the walk for the index. Returns the progress after it.
    fn step(
        self,
        now: WallMs,
        tables: &dyn Snapshot,
        found: &mut Found,
    ) -> Result<Self, EngineError> {
        let page = |table, after| {
            tables.page(table, (Bound::Excluded(after), Bound::Unbounded), STEP_ROWS, STEP_BYTES)
        };
        let mut next = Self::Complete;
        match self {
            Self::Sweeping(after) => {
                next = Self::Adding(Vec::new());
                for (row, _) in page(EXPIRIES, after)? {
                    if stored_schedule(record_key(&row), tables)?
                        .is_some_and(|it| !it.has_candidate(&row))
                    {
                        found.wrong.push(row.to_vec());
                    }
                    next = Self::Sweeping(row.to_vec());
                }
            }
            Self::Adding(after) => {
                for (key, stored) in page(RECORDS, after)? {
                    // An unreadable record gets its rows when it is repaired.
                    if let Ok(record) = decode_record(&key, stored) {
                        let schedule = Schedule::of(&record);
                        found.wrong.extend(missing(schedule.rows(&key, now), tables)?);
                        found.dead.extend(schedule.is_dead(now).then(|| key.to_vec()));
                    }
                    next = Self::Adding(key.to_vec());
                }
            }
            Self::Complete => {}
        }
        Ok(next)
    }
}

/// Carries the progress over a `change` of the seal.
pub(in crate::store) fn keep_progress(
    tables: &mut dyn Tables,
    change: impl FnOnce(&mut dyn Tables) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let of_index = Progress::read(INDEX_WALK, tables)?;
    let of_feeds = Progress::read(FEED_WALK, tables)?;
    change(tables)?;
    of_index.write(INDEX_WALK, tables)?;
    of_feeds.write(FEED_WALK, tables)
}

/// True if every record has its own rows.
pub(in crate::store) fn is_complete(tables: &dyn Snapshot) -> Result<bool, EngineError> {
    Ok(Progress::read(INDEX_WALK, tables)? == Progress::Complete)
}

/// Notes that the index of a new file is complete.
pub(in crate::store) fn write_complete(tables: &mut dyn Tables) -> Result<(), EngineError> {
    Progress::Complete.write(INDEX_WALK, tables)?;
    Progress::Complete.write(FEED_WALK, tables)
}

impl Store {
    /// Takes one step of the walk. Returns the pause that the disk needs for its rows, or `None` if the
    /// index is complete. Blocks; not for the async runtime.
    pub fn build_expiries(&self) -> Result<Option<Duration>, StoreError> {
        let (tables, failed) = (&Newest(self.engine.as_ref()), |error| self.read_failed(&error));
        let (shared, life, now) = (Arc::clone(&self.shared), self.life(), self.shared.clock.wall());
        let is_for_feeds = Progress::read(FEED_WALK, tables).map_err(failed)? != Progress::Complete;
        let walk = if is_for_feeds { FEED_WALK } else { INDEX_WALK };
        let mut next = Progress::read(walk, tables).map_err(failed)?;
        if next == Progress::Complete {
            return Ok(None);
        }
        let mut found = Found::default();
        let mut followed = Vec::new();
        for _ in 0..STEP_PAGES {
            next = match is_for_feeds {
                true if shared.feeds.are_none() => Progress::Complete,
                true => next.step_for_feeds(tables, &mut found).map_err(failed)?,
                false => next.step(now, tables, &mut found).map_err(failed)?,
            };
            let dead =
                found.dead.drain(..).filter_map(|key| ObjectKey::from_storage_key(&key).ok());
            followed.extend(dead.filter(|object| shared.feeds.may_have(object.bucket())));
            if found.wrong.len() + followed.len() >= STEP_ROWS {
                break;
            }
        }
        let timers = self.feed_timers(&followed)?;
        let rows = || found.wrong.iter().chain(&timers);
        let is_large = tables.rows(EXPIRIES).map_err(failed)? > EXPIRY_BUILD_UNPACED_ROWS;
        let pause =
            rows().filter(|row| is_large && is_timer(row)).map(|_| EXPIRY_BUILD_PAUSE).sum();
        let bytes = rows().map(Vec::len).sum();
        let step = self.writer.run(JobOptions { bytes, ..JobOptions::BUFFERED }, move |tables| {
            correct(&found.wrong, now, tables)?;
            timers.iter().try_for_each(|row| tables.put(EXPIRIES, row, &[FORMAT]))?;
            if shared.is_in_life(life) { next.write(walk, tables) } else { Ok(()) }
        });
        step.wait().map(|()| Some(pause))
    }

    /// The timers for the expiries of `objects` that their feeds have yet to report.
    fn feed_timers(&self, objects: &[ObjectKey]) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut timers = Vec::new();
        for object in objects {
            let record = match self.read_stored(object) {
                Err(StoreError::Corrupt) => continue,
                read => read?.unwrap_or_default(),
            };
            let expiry = self
                .read_feed(object.bucket(), |index| index.pending_expiry(object.key(), &record))?;
            timers.extend(expiry.map(|at| timer_key(at, &object.storage_key())));
        }
        Ok(timers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_has_the_golden_form_and_counts_in_one_incarnation() {
        assert_eq!(Progress::Adding(vec![9]).encode(7)[..11], [1, 1, 0, 0, 0, 0, 0, 0, 0, 7, 9]);
        for progress in
            [Progress::Sweeping(vec![DEAD]), Progress::Adding(vec![9]), Progress::Complete]
        {
            let stored = progress.encode(7);
            assert_eq!(Progress::decode(&stored, 7), Some(progress));
            assert_eq!(Progress::decode(&stored, 8), None);
            assert!((0..stored.len()).all(|end| Progress::decode(&stored[..end], 7).is_none()));
        }
    }
}
