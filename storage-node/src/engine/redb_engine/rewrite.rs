//! Two ways to write all rows again into full pages, step by step, while reads and commits go on.
//!
//! - *Packing* does it within the file. A step is a commit that changes no row. It needs hardly any
//!   room. It frees pages, but the file keeps its length.
//! - *Copying* does it into a new file, which then takes the name of the old one. Commits meanwhile
//!   change the rows that the copy has in both files. The copy is synced before it is renamed, and
//!   its name before the next commit. So a crash leaves either file, complete.

use std::ops::Bound;
use std::sync::Arc;

use redb::{ReadableDatabase, TableHandle, WriteTransaction};

use super::super::error::EngineError;
use super::errors::{open_error, storage_error, table_error, transaction_error, write_error};
use super::tables::{Change, definition, insert_run, page_of, remove_range, rows_of};
use super::{Open, RedbEngine, Writing, begin, commit};
use crate::engine::{Commit, KeyRange, Rows};
use crate::limits::{CHECKPOINT_BYTES, COPY_SYNC_BYTES, SCAN_ROWS_MAX, UPKEEP_PAUSE};

/// The position of a rewrite.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    /// All tables of the file, also those that this engine does not use.
    tables: Vec<String>,
    /// The tables before this one are done, and its rows up to this key.
    table: usize,
    after: Option<Vec<u8>>,
    rows_done: u64,
    rows: u64,
}

impl Cursor {
    pub(crate) fn is_done(&self) -> bool {
        self.table == self.tables.len()
    }

    /// The finished fraction.
    pub(crate) fn progress(&self) -> f64 {
        (self.rows_done as f64 / self.rows.max(1) as f64).min(1.0)
    }

    fn has_passed(&self, name: &str, key: &[u8]) -> bool {
        let table = self.tables.iter().position(|table| table == name).unwrap_or(usize::MAX);
        table < self.table || (table == self.table && Some(key) <= self.after.as_deref())
    }

    /// The rows of the next step; none at the end of a table.
    fn next_rows(&self, open: &Open) -> Result<Rows, EngineError> {
        let from = self.after.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let table = open.table(&self.tables[self.table])?;
        page_of(&table, &(from, Bound::Unbounded), SCAN_ROWS_MAX, CHECKPOINT_BYTES as usize)
    }

    /// Replaces the range of `rows` by them, in full pages.
    fn write(&self, transaction: &WriteTransaction, rows: &Rows) -> Result<(), EngineError> {
        let table = transaction.open_table(definition(&self.tables[self.table]));
        let mut table = table.map_err(table_error)?;
        let Some(((first, _), (last, _))) = rows.first().zip(rows.last()) else { return Ok(()) };
        let range: KeyRange = (Bound::Included(first.to_vec()), Bound::Included(last.to_vec()));
        remove_range(&mut table, &range)?;
        insert_run(&mut table, rows)
    }

    fn advance(&mut self, rows: &Rows) {
        self.rows_done += rows.len() as u64;
        self.after = rows.last().map(|(key, _)| key.to_vec());
        self.table += usize::from(rows.is_empty());
    }
}

fn bytes_of(rows: &Rows) -> u64 {
    rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
}

/// The new file of a compaction.
pub(super) struct FileCopy {
    open: Open,
    cursor: Cursor,
    /// Bytes written since its last sync.
    unsynced: u64,
}

impl FileCopy {
    fn write(
        &mut self,
        bytes: u64,
        work: impl FnOnce(&WriteTransaction, &Cursor) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        self.unsynced += bytes;
        let how = if self.unsynced < COPY_SYNC_BYTES { Commit::Buffered } else { Commit::Durable };
        if how == Commit::Durable {
            self.unsynced = 0;
        }
        let transaction = begin(&self.open.database, how, false)?;
        work(&transaction, &self.cursor)?;
        commit(transaction)
    }

    /// Repeats the changes of a commit to the tables `names`.
    pub(super) fn follow(&mut self, names: &[&str], changes: &[Change]) -> Result<(), EngineError> {
        self.write(changes.iter().map(Change::page_bytes).sum(), |transaction, cursor| {
            for changes in changes.chunk_by(|one, next| one.table() == next.table()) {
                let name = names[changes[0].table().0];
                let mut table = transaction.open_table(definition(name)).map_err(table_error)?;
                let mut due = changes
                    .iter()
                    .filter(|change| change.key().is_none_or(|key| cursor.has_passed(name, key)));
                due.try_for_each(|change| change.apply(&mut table))?;
            }
            Ok(())
        })
    }
}

impl Writing {
    fn copy(&mut self) -> Result<&mut FileCopy, EngineError> {
        self.copy.as_mut().ok_or(EngineError::Closed)?.as_mut().map_err(|error| error.clone())
    }
}

impl RedbEngine {
    /// The start of a rewrite.
    pub(crate) fn cursor(&self) -> Result<Cursor, EngineError> {
        self.with(|open| {
            let begun = open.database.begin_read().map_err(|error| transaction_error(&error))?;
            let tables = begun.list_tables().map_err(|error| storage_error(&error))?;
            let tables: Vec<String> = tables.map(|table| table.name().to_owned()).collect();
            let rows = tables.iter().map(|name| rows_of(&open.table(name)?));
            let rows = rows.sum::<Result<u64, EngineError>>()?;
            Ok(Cursor { tables, table: 0, after: None, rows_done: 0, rows })
        })
    }

    /// Brings the pages of the next step into the cache, so that no commit waits for the disk.
    fn read_step(&self, cursor: &Cursor) -> Result<(), EngineError> {
        self.doubted(self.with(|open| cursor.next_rows(open).map(drop)))
    }

    /// Packs the next rows.
    pub(crate) fn pack_step(&self, cursor: &mut Cursor) -> Result<(), EngineError> {
        self.read_step(cursor)?;
        self.maintain(|open, writing| {
            let rows = cursor.next_rows(open)?;
            if !rows.is_empty() {
                let how = self.pace(writing, bytes_of(&rows), 0);
                self.write(open, writing, how, false, |into| cursor.write(into, &rows))?;
            }
            cursor.advance(&rows);
            Ok(())
        })
    }

    /// Creates the copy. End it with [`Self::drop_copy`], also after [`Self::adopt_copy`].
    pub(crate) fn begin_copy(&self, cursor: &Cursor) -> Result<(), EngineError> {
        self.maintain(|_, writing| {
            let open = self.open_database(self.file.create_copy().map_err(open_error)?)?;
            writing.copy = Some(Ok(FileCopy { open, cursor: cursor.clone(), unsynced: 0 }));
            Ok(())
        })
    }

    /// Copies the next rows.
    pub(crate) fn copy_step(&self, cursor: &mut Cursor) -> Result<(), EngineError> {
        self.read_step(cursor)?;
        self.maintain(|open, writing| {
            let (copy, rows) = (writing.copy()?, cursor.next_rows(open)?);
            copy.write(bytes_of(&rows), |into, cursor| cursor.write(into, &rows))?;
            cursor.advance(&rows);
            copy.cursor = cursor.clone();
            Ok(())
        })
    }

    /// Replaces the file by its complete copy. Reads that are in progress end on the old file.
    pub(crate) fn adopt_copy(&self) -> Result<(), EngineError> {
        let (mut old, settled) = self.maintain(|open, writing| {
            let copy = writing.copy()?;
            for name in &copy.cursor.tables {
                if rows_of(&open.table(name)?)? != rows_of(&copy.open.table(name)?)? {
                    return Err(EngineError::Damaged(format!("rows of table {name} are missing")));
                }
            }
            commit(begin(&copy.open.database, Commit::Durable, true)?)?;
            // The caller holds the lock for reading, so waiting behind a reopening would deadlock.
            let slot = self.open.try_read().ok_or(EngineError::Closed)?;
            let slot = slot.as_ref().ok_or(EngineError::Closed)?;
            self.file.adopt_copy().map_err(write_error)?;
            let copy = std::mem::take(writing).copy.unwrap_or(Err(EngineError::Closed))?;
            let old = slot.swap(Arc::new(copy.open));
            Ok((old, self.settle(writing)))
        })?;
        // Closing takes long, so it is not left to the last reader.
        let old = loop {
            match Arc::try_unwrap(old) {
                Ok(old) => break old,
                Err(shared) => old = shared,
            }
            std::thread::sleep(UPKEEP_PAUSE);
        };
        self.guarded(|| {
            drop(old);
            settled
        })
    }

    /// Removes the copy, if there is one.
    pub(crate) fn drop_copy(&self) -> Result<(), EngineError> {
        let copy = self.writing.lock().copy.take();
        let removed = self.file.remove_copy().map_err(write_error);
        self.guarded(|| {
            drop(copy);
            removed
        })
    }
}
