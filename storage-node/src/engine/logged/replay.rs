//! Rebuilds the memtable from the log.
//!
//! The file that was written last becomes the current generation, and the other file the previous
//! one, whose checkpoint was interrupted. That is the state before the crash. So the limits of the
//! memtable and of the log hold across any number of crashes.

use bytes::Bytes;

use super::super::error::EngineError;
use super::super::readers::read_ahead;
use super::log::{Log, SEGMENTS};
use super::memtable::{Generation, Memtable, RowKey};
use super::{LoggedEngine, counts};
use crate::engine::{Engine, TableId};
use crate::limits::{CHECKPOINT_AHEAD_ROWS, CHECKPOINT_READERS};

impl LoggedEngine {
    /// The changes that only `log` has.
    pub(super) fn replay(&self, log: &mut Log) -> Result<Memtable, EngineError> {
        let mut files: [_; SEGMENTS] = std::array::from_fn(|_| Generation::new(self.tables));
        let mut counted: [_; SEGMENTS] = Default::default();
        let current = log.read(&mut |file, frame| {
            let changes = frame.changes()?;
            counted[file] = changes.last().and_then(|last| counts::read(last, self.tables));
            for (table, key, to) in changes {
                // A slice would keep the whole buffer of the read in memory.
                let to = to.as_deref().map(Bytes::copy_from_slice);
                files[file].set(table, RowKey::of(&key), to);
            }
            Ok(())
        })?;
        files.swap(0, current);
        let [new, old] = files;
        let old = log.needs_other_file().then_some(old);
        let mut memtable = Memtable::new(self.next_generation(), new, old);
        memtable.rows = match counted[current].take() {
            Some(rows) => rows,
            None => self.count_rows(&memtable)?,
        };
        Ok(memtable)
    }

    /// The number of rows of each table in the main file.
    pub(super) fn stored_rows(&self) -> Result<Vec<u64>, EngineError> {
        (0..self.tables).map(|table| self.base.rows(TableId(table))).collect()
    }

    /// Counts by looking up each changed row. Only the short log of an earlier release needs that.
    fn count_rows(&self, memtable: &Memtable) -> Result<Vec<u64>, EngineError> {
        let mut rows = self.stored_rows()?;
        for (table, changes) in (0..).map(TableId).zip(memtable.clone().into_changes()) {
            let count = &mut rows[table.0];
            *count += changes.values().flatten().count() as u64;
            let keys: Vec<_> = changes.keys().map(|row| (table, row.key.as_ref())).collect();
            for part in keys.chunks(CHECKPOINT_AHEAD_ROWS) {
                read_ahead(self.base.as_ref(), part, CHECKPOINT_READERS);
                for (_, key) in part {
                    *count = count.saturating_sub(self.base.get(table, key)?.is_some().into());
                }
            }
        }
        Ok(rows)
    }
}
