//! Opening and closing the file.
//!
//! Invariant: a reopening creates nothing, and no reader sees the file before it has passed its checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use dynamo_core::entropy::Entropy;
use redb::Builder;
use service_kit::disk::synced_file::IfMissing;
use service_kit::rng::OsEntropy;

use super::super::error::EngineError;
use super::errors::{open_error, read_error, table_error, write_error};
use super::file::OpenFile;
use super::holes::{Punchable, WatchedFile};
use super::tables::{definition, value_of};
use super::{Open, RedbEngine, begin, commit};
use crate::engine::{Commit, Engine, TableId, Tables};

/// The row with the number of the last commit: eight bytes, big-endian.
const COMMIT_KEY: &[u8] = b"commit";

/// Numbers the commits of a file that has no log to do that. The first number is random, so it also
/// tells the file from others.
pub(super) struct CommitNumbers {
    table: TableId,
    /// The last commit that is on disk; 0 if there is none.
    durable: AtomicU64,
    begun: AtomicU64,
}

fn number_of(row: &[u8]) -> Option<u64> {
    row.try_into().ok().map(u64::from_be_bytes)
}

impl CommitNumbers {
    pub(super) fn begin(&self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
        tables.put(self.table, COMMIT_KEY, &number.to_be_bytes())
    }

    /// Notes that the commit that was begun last is on disk.
    pub(super) fn note_durable(&self) {
        self.durable.store(self.begun.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl RedbEngine {
    /// Numbers all further commits in `table`, so that a reopening notices if the last one is missing.
    pub(crate) fn number_commits(&mut self, table: TableId) -> Result<(), EngineError> {
        let stored = self.get(table, COMMIT_KEY)?.and_then(|row| number_of(&row));
        let durable = stored.unwrap_or(0).into();
        let begun = stored.unwrap_or_else(|| OsEntropy.next_u64() / 2).into();
        self.numbers = Some(CommitNumbers { table, durable, begun });
        Ok(())
    }

    fn find_last_commit(&self, open: &Open, if_missing: IfMissing) -> Result<(), EngineError> {
        let Some(numbers) = &self.numbers else { return Ok(()) };
        if if_missing == IfMissing::Create {
            numbers.durable.store(0, Ordering::Relaxed);
        }
        let durable = numbers.durable.load(Ordering::Relaxed);
        if durable == 0 {
            return Ok(());
        }
        let expected = durable..=numbers.begun.load(Ordering::Relaxed);
        let row = value_of(&open.table(self.name(numbers.table)?)?, COMMIT_KEY)?;
        if row.and_then(|row| number_of(&row)).is_some_and(|found| expected.contains(&found)) {
            return Ok(());
        }
        Err(EngineError::Damaged("it lacks the last commit of this process".to_owned()))
    }

    pub(super) fn open_database(&self, file: OpenFile) -> Result<Open, EngineError> {
        let punchable = Punchable::default();
        let backend = WatchedFile {
            file: file.backend,
            punchable: Arc::clone(&punchable),
            written: Arc::clone(&self.written),
            failed_read: Arc::clone(&self.suspicion.failed_read),
        };
        let database = Builder::new().set_cache_size(self.cache_bytes).create_with_backend(backend);
        let views = self.tables.iter().map(|_| ArcSwapOption::empty()).collect();
        Ok(Open { views, database: database.map_err(open_error)?, blocks: file.blocks, punchable })
    }

    /// Creates the tables durably, since readers can only open existing ones.
    pub(super) fn make_tables(&self, open: &Open) -> Result<(), EngineError> {
        let transaction = begin(&open.database, Commit::Durable, self.is_large())?;
        for name in self.tables {
            transaction.open_table(definition(name)).map_err(table_error)?;
        }
        commit(transaction)
    }

    pub(super) fn has_tables(&self, open: &Open) -> Result<(), EngineError> {
        self.tables.iter().try_for_each(|name| open.table(name).map(drop))
    }

    /// Closes the file and its copy.
    pub(super) fn shut(&self, slot: &mut Option<ArcSwap<Open>>) -> Result<(), EngineError> {
        let old = (std::mem::take(&mut *self.writing.lock()), slot.take());
        // Closing a damaged file may panic too.
        self.guarded(|| {
            drop(old);
            Ok(())
        })
    }

    /// Empties a file whose creation has failed. The next attempt would take it for a damaged one.
    fn undo_creation(&self) {
        let file = self.file.open(IfMissing::Fail).map_err(open_error);
        if let Err(error) = file.and_then(|file| file.backend.set_len(0).map_err(write_error)) {
            tracing::warn!(%error, "an unfinished data file could not be emptied");
        }
    }

    /// Closes the file and opens it again. The new handle is used only if `check` passes.
    pub(super) fn replace(
        &self,
        if_missing: IfMissing,
        check: impl FnOnce(&Open) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut slot = self.open.write();
        // The old handle holds the file's lock, so it is dropped before the file is opened again.
        self.shut(&mut slot)?;
        let open = self.guarded(|| {
            let file = self.file.open(if_missing).map_err(open_error)?;
            let is_empty = file.blocks.length().map_err(read_error)? == 0;
            // redb would make a new database of it.
            if is_empty && if_missing == IfMissing::Fail {
                return Err(EngineError::Damaged("it is empty".to_owned()));
            }
            self.suspicion.repeat_failed_read(file.blocks.as_ref())?;
            let opened = self.open_database(file);
            if is_empty && matches!(opened, Err(EngineError::Full(_))) {
                self.undo_creation();
            }
            let open = opened?;
            // Only the process that has the lock may remove it. It may fill the disk.
            if let Err(error) = self.file.remove_copy() {
                tracing::warn!(%error, "the copy of an unfinished compaction could not be removed");
            }
            self.find_last_commit(&open, if_missing)?;
            check(&open)?;
            Ok(open)
        })?;
        *slot = Some(ArcSwap::from_pointee(open));
        Ok(())
    }
}
