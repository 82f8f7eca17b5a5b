//! The walk that completes the index after an earlier release has written, while the store serves. It
//! removes stale candidates, and then adds the rows that records lack.
//!
//! A row in `meta` has the progress, so a restart continues the walk. It counts only in the
//! incarnation of the seal. This release carries it over at each start, and earlier ones do not.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::time::WallMs;
use dynamo_core::versions::record::codec::decode_record;

use super::{
    DEAD, FORMAT, STEP_BYTES, STEP_ROWS, Schedule, correct, is_timer, missing, record_key,
    stored_schedule,
};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Newest, Snapshot, Tables};
use crate::limits::{EXPIRY_BUILD_PAUSE, EXPIRY_BUILD_UNPACED_ROWS};
use crate::store::Store;
use crate::store::seal_row::life_of;
use crate::store::tables::{EXPIRIES, META, RECORDS};

const PROGRESS_KEY: &[u8] = b"expiries";

/// Pages that a step reads while it finds little to correct. On a slow disk its commit takes longer.
const STEP_PAGES: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Progress {
    /// No candidate up to this row is stale.
    Sweeping(Vec<u8>),
    /// Each record up to this storage key has its rows.
    Adding(Vec<u8>),
    Complete,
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

    fn read(tables: &dyn Snapshot) -> Result<Self, EngineError> {
        let (stored, life) = (tables.get(META, PROGRESS_KEY)?, life_of(tables)?);
        let progress = stored.and_then(|stored| Self::decode(&stored, life));
        Ok(progress.unwrap_or_else(|| Self::Sweeping(vec![DEAD])))
    }

    fn write(&self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        tables.put(META, PROGRESS_KEY, &self.encode(life_of(tables)?))
    }

    /// Reads the next page. Returns its stale or missing rows, and the progress after it.
    fn step(self, now: WallMs, tables: &dyn Snapshot) -> Result<(Vec<Vec<u8>>, Self), EngineError> {
        let page = |table, after| {
            tables.page(table, (Bound::Excluded(after), Bound::Unbounded), STEP_ROWS, STEP_BYTES)
        };
        let (mut wrong, mut next) = (Vec::new(), Self::Complete);
        match self {
            Self::Sweeping(after) => {
                next = Self::Adding(Vec::new());
                for (row, _) in page(EXPIRIES, after)? {
                    if stored_schedule(record_key(&row), tables)?
                        .is_some_and(|it| !it.has_candidate(&row))
                    {
                        wrong.push(row.to_vec());
                    }
                    next = Self::Sweeping(row.to_vec());
                }
            }
            Self::Adding(after) => {
                for (key, stored) in page(RECORDS, after)? {
                    // An unreadable record gets its rows when it is repaired.
                    if let Ok(record) = decode_record(&key, stored) {
                        wrong.extend(missing(Schedule::of(&record).rows(&key, now), tables)?);
                    }
                    next = Self::Adding(key.to_vec());
                }
            }
            Self::Complete => {}
        }
        Ok((wrong, next))
    }
}

/// Carries the progress over a `change` of the seal.
pub(in crate::store) fn keep_progress(
    tables: &mut dyn Tables,
    change: impl FnOnce(&mut dyn Tables) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let progress = Progress::read(tables)?;
    change(tables)?;
    progress.write(tables)
}

/// Notes that the index of a new file is complete.
pub(in crate::store) fn write_complete(tables: &mut dyn Tables) -> Result<(), EngineError> {
    Progress::Complete.write(tables)
}

impl Store {
    /// Takes one step of the walk. Returns the pause that the disk needs for its rows, or `None` if the
    /// index is complete. Blocks; not for the async runtime.
    pub fn build_expiries(&self) -> Result<Option<Duration>, StoreError> {
        let (tables, failed) = (&Newest(self.engine.as_ref()), |error| self.read_failed(&error));
        let (shared, life, now) = (Arc::clone(&self.shared), self.life(), self.shared.clock.wall());
        let progress = Progress::read(tables).map_err(failed)?;
        if progress == Progress::Complete {
            return Ok(None);
        }
        let (mut wrong, mut next) = (Vec::new(), progress);
        for _ in 0..STEP_PAGES {
            let more;
            (more, next) = next.step(now, tables).map_err(failed)?;
            wrong.extend(more);
            if wrong.len() >= STEP_ROWS {
                break;
            }
        }
        let is_large = tables.rows(EXPIRIES).map_err(failed)? > EXPIRY_BUILD_UNPACED_ROWS;
        let pause =
            wrong.iter().filter(|row| is_large && is_timer(row)).map(|_| EXPIRY_BUILD_PAUSE).sum();
        let bytes = wrong.iter().map(Vec::len).sum();
        let step = self.writer.run(JobOptions { bytes, ..JobOptions::BUFFERED }, move |tables| {
            correct(&wrong, now, tables)?;
            if shared.is_in_life(life) { next.write(tables) } else { Ok(()) }
        });
        step.wait().map(|()| Some(pause))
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
