//! The key index: one small row per record, sorted by bucket and key. Listings need it because
//! records are stored in hash order.
//!
//! | module | subject |
//! |---|---|
//! | `row` | the form of a row |
//! | `build` | adding the rows that a file of an earlier build lacks |
//! | [`page`] | reading the names of a bucket |
//!
//! A row has the [`NameState`] of its record and changes in the same commit, but only if the state
//! does. So overwriting a value does not touch the index.
//!
//! A row in `meta` records the incarnation in which the index was complete. An earlier build
//! changes records without updating the index. Its seal then has a later incarnation, which makes
//! this build rebuild the index.
//!
//! Invariant: while the index is complete, it has exactly one row per record, with its state.

mod build;
pub mod page;
#[cfg(test)]
mod page_tests;
mod row;
#[cfg(test)]
pub(in crate::store) mod tests;

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::versions::name_state::NameState;
use parking_lot::Mutex;

pub(super) use self::build::BuildJob;
pub(super) use self::row::row_key;
use super::seal_row::life_of;
use super::tables::{META, NAMES, RECORDS};
use crate::engine::error::EngineError;
use crate::engine::files::COMPLETE_KEY;
use crate::engine::{Engine, Newest, Snapshot, Tables};
use crate::metrics::NamesMetrics;

/// The version of the form of the row in `meta`, and of the rows of the index.
const FORMAT: u8 = 1;

/// The progress of building the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Progress {
    /// Each record up to this storage key has its row.
    Adding(Bytes),
    /// Each record has its row, and each row up to this one has its record.
    Sweeping(Bytes),
    /// The index is complete.
    Complete,
}

impl Progress {
    const BEGIN: Self = Self::Adding(Bytes::new());
}

/// The index of one store: its progress. It is in memory only, so each start restarts.
#[derive(Debug)]
pub(crate) struct NamesKeeper {
    progress: Mutex<Progress>,
    /// True from the first sign of damage until the index is built again.
    is_doubted: AtomicBool,
    pub(super) metrics: NamesMetrics,
}

impl NamesKeeper {
    pub(super) fn open(engine: &dyn Engine, metrics: NamesMetrics) -> Self {
        let (progress, is_doubted) = (Mutex::new(Progress::BEGIN), AtomicBool::new(false));
        let keeper = Self { progress, is_doubted, metrics };
        keeper.reload(engine);
        keeper
    }

    /// Finds out if the index of an open file is complete.
    pub(super) fn reload(&self, engine: &dyn Engine) {
        let is_complete = is_complete(&Newest(engine)).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to read the state of the key index");
            false
        });
        let is_complete = is_complete && !self.is_doubted.load(Ordering::Acquire);
        self.set(
            &mut self.progress.lock(),
            if is_complete { Progress::Complete } else { Progress::BEGIN },
        );
    }

    /// True if listings may rely on the index.
    pub(super) fn is_complete(&self) -> bool {
        *self.progress.lock() == Progress::Complete
    }

    /// Updates the row of `object` in the current transaction. `None` stands for no record, and in
    /// `before` also for an unreadable one. `is_new` says that there was no record.
    pub(super) fn change(
        &self,
        object: &ObjectKey,
        is_new: bool,
        before: Option<NameState>,
        after: Option<NameState>,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        if after.is_some() && before == after {
            return Ok(());
        }
        let key = row::row_key(object.bucket(), object.key());
        let value = after.map(|state| row::encode(&key, state));
        // A complete index has a row exactly if there was a record. Looking it up would read its leaf.
        match (&value, self.is_complete()) {
            (_, true) if before.is_some() => {
                tables.replace(NAMES, &key, value.as_ref().map(|it| &it[..]))
            }
            (Some(value), true) if is_new => tables.insert(NAMES, &key, value),
            (Some(value), _) => tables.put(NAMES, &key, value),
            (None, _) => tables.remove(NAMES, &key),
        }
    }

    fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Takes the progress of a job that began with `from`, unless the build restarted meanwhile.
    fn advance(&self, from: &Progress, to: Progress) {
        let mut progress = self.progress.lock();
        if *progress == *from {
            self.set(&mut progress, to);
        }
    }

    /// Has the index built again, because it may differ from the records.
    pub(super) fn invalidate(&self, why: &str) {
        let mut progress = self.progress.lock();
        self.is_doubted.store(true, Ordering::Release);
        if *progress == Progress::Complete {
            tracing::error!(why, "the key index may be inconsistent; rebuilding it");
        }
        self.set(&mut progress, Progress::BEGIN);
    }

    fn set(&self, progress: &mut Progress, to: Progress) {
        let is_complete = to == Progress::Complete;
        self.metrics.built.set(i64::from(is_complete));
        self.is_doubted.fetch_and(!is_complete, Ordering::AcqRel);
        *progress = to;
    }
}

/// True if the index was complete when the file was written last.
fn is_complete(tables: &dyn Snapshot) -> Result<bool, EngineError> {
    let (stored, complete) = (tables.get(META, COMPLETE_KEY)?, complete_in(life_of(tables)?));
    Ok(stored.is_some_and(|stored| stored == complete[..]))
}

/// Notes that the index is complete in the incarnation that the seal names.
fn write_complete(tables: &mut dyn Tables) -> Result<(), EngineError> {
    let form = complete_in(life_of(tables)?);
    tables.put(META, COMPLETE_KEY, &form)
}

/// The form of the row in `meta`: version, incarnation, and CRC32C of both.
fn complete_in(life: u64) -> [u8; 13] {
    let mut form = [0; 13];
    form[0] = FORMAT;
    form[1..9].copy_from_slice(&life.to_be_bytes());
    let crc = crc32c::crc32c(&form[..9]);
    form[9..].copy_from_slice(&crc.to_be_bytes());
    form
}

/// Writes a new seal with `seal`. If the index was complete under the last one, it stays so.
///
/// An earlier build replays the log of this one without the changes of the index. If it ended
/// before it sealed the file, only the number of rows can show that.
pub(super) fn keep_complete(
    tables: &mut dyn Tables,
    seal: impl FnOnce(&mut dyn Tables) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let is_complete = is_complete(tables)? && tables.rows(NAMES)? == tables.rows(RECORDS)?;
    seal(tables)?;
    if is_complete { write_complete(tables) } else { tables.remove(META, COMPLETE_KEY) }
}
