//! The engine on redb: one file, copy-on-write B-trees, one writer.
//!
//! | module | what |
//! |---|---|
//! | `file`, `tables`, `errors` | the file below redb; rows; redb's errors as ours |
//! | `opening` | opening and closing it |
//! | `format`, `page_set` | reading redb's pages without redb |
//! | `check`, `suspicion` | the check of the whole file; its cause, progress and end |
//! | `holes`, `rewrite` | returning free pages; writing all rows into full pages |
//!
//! Durability and quick repair are properties of each redb transaction, so both are set on every
//! one. A durable commit syncs; a buffered one is in memory until the next durable commit. Quick
//! repair saves the allocator's state with every durable commit, so that after a crash the file
//! opens at once. Without it, redb first reads the whole file. Quick repair costs a second sync and
//! more pages per commit, so only files of at least [`QUICK_REPAIR_FILE_BYTES`] use it. Either way
//! a crash loses no acknowledged write.
//!
//! After a failed write redb refuses all writes until the file is reopened. It may also panic on a
//! damaged page. Both become an [`EngineError`] here, and the caller handles it. All readers of
//! single values share a view of the newest commit, since opening a transaction and a table costs
//! as much as the read itself. Invariant: every write first ends the views, and so does closing the
//! file. No other read transaction outlives its call. So long reads do not make the file grow.

mod check;
pub(super) mod errors;
pub(super) mod file;
mod format;
pub(super) mod holes;
mod opening;
mod page_set;
pub(super) mod rewrite;
mod suspicion;
mod tables;
#[cfg(test)]
mod tests;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use prometheus::Gauge;
use redb::{Database, Durability, ReadableDatabase, WriteTransaction};
use service_kit::disk::suspect::Mark;
use service_kit::disk::synced_file::IfMissing;

use self::errors::{storage_error, table_error, transaction_error, write_error};
use self::file::{Blocks, DataFile};
use self::holes::Punchable;
use self::opening::CommitNumbers;
use self::rewrite::FileCopy;
use self::suspicion::Suspicion;
use self::tables::{OpenTables, ReadTable, definition, no_table, page_of, rows_of, value_of};
use super::error::EngineError;
use crate::engine::timed::Ages;
use crate::engine::{Commit, Engine, KeyRange, Look, Rows, TableId, Work};
use crate::limits::{QUICK_REPAIR_FILE_BYTES, UNSYNCED_EXCESS, UNSYNCED_PART_OF_FILE};

/// One redb file with a fixed set of tables.
pub struct RedbEngine {
    file: Box<dyn DataFile>,
    cache_bytes: usize,
    tables: &'static [&'static str],
    suspicion: Suspicion,
    /// `None` while the file is closed. A compaction swaps it without making readers wait.
    open: RwLock<Option<ArcSwap<Open>>>,
    /// Held during every write transaction.
    writing: Mutex<Writing>,
    /// Number of writes. Incremented before a write is acknowledged.
    writes: AtomicU64,
    /// Bytes that were written to the file.
    written: Arc<AtomicU64>,
    /// Held while free pages are released.
    releasing: Mutex<()>,
    /// See [`Self::take_doubt`].
    is_in_doubt: AtomicBool,
    numbers: Option<CommitNumbers>,
}

/// An open file.
struct Open {
    /// The newest view of each table; empty if nothing was read since the last write. Dropped before
    /// the database.
    views: Vec<ArcSwapOption<View>>,
    database: Database,
    blocks: Box<dyn Blocks>,
    punchable: Punchable,
}

/// A table as it was after some write.
struct View {
    writes: u64,
    table: ReadTable,
}

/// The state that only writers use. It ends when the file is closed.
#[derive(Default)]
struct Writing {
    /// The copy that a compaction is making, or the error that ended it.
    copy: Option<Result<FileCopy, EngineError>>,
    /// True if the name of the file is durable. No commit may begin before.
    is_settled: bool,
    /// Bytes of pages that [`RedbEngine::pace`] has counted since the last durable commit.
    unsynced: u64,
    /// [`RedbEngine::written`] after the last durable commit.
    synced_at: u64,
    /// True if pages may have become free since the allocator's state was saved.
    is_changed: bool,
    /// Bytes of the pages in use, and true if that is of the last durable commit.
    used: Option<u64>,
    is_measured: bool,
}

impl Open {
    fn table(&self, name: &str) -> Result<ReadTable, EngineError> {
        self.begin_read()?.open_table(definition(name)).map_err(table_error)
    }

    /// It may wait for the disk, because redb holds a lock while it grows and syncs the file.
    fn begin_read(&self) -> Result<redb::ReadTransaction, EngineError> {
        let begun = service_kit::disk::blocking::read(|| self.database.begin_read());
        begun.map_err(|error| transaction_error(&error))
    }
}

impl fmt::Debug for RedbEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedbEngine").field("tables", &self.tables).finish_non_exhaustive()
    }
}

impl RedbEngine {
    /// Opens the file, and creates it and its tables if they are missing. Checks the file first if
    /// it is marked as suspect.
    pub(crate) fn open(
        file: Box<dyn DataFile>,
        cache_bytes: usize,
        tables: &'static [&'static str],
        mark: Option<Mark>,
        checked: Option<Gauge>,
    ) -> Result<Self, EngineError> {
        let engine = Self {
            file,
            cache_bytes,
            tables,
            suspicion: Suspicion::new(mark, checked),
            open: RwLock::new(None),
            writing: Mutex::default(),
            writes: AtomicU64::new(0),
            written: Arc::default(),
            releasing: Mutex::default(),
            is_in_doubt: AtomicBool::new(false),
            numbers: None,
        };
        match engine.create() {
            // The existing data can be read on a full disk too. The next write reports the full
            // disk.
            Err(full @ EngineError::Full(_)) => engine.reopen_for_reads().or(Err(full))?,
            opened => opened?,
        }
        if engine.suspicion.is_marked() {
            tracing::warn!("this file was suspect at its last use; checking the file");
            engine.verify()?;
        }
        Ok(engine)
    }

    fn is_large(&self) -> bool {
        self.length() >= QUICK_REPAIR_FILE_BYTES
    }

    /// Length of the file in bytes.
    pub(crate) fn length(&self) -> u64 {
        self.file.length()
    }

    /// Bytes by which the file can grow.
    pub(crate) fn room(&self) -> u64 {
        self.file.room()
    }

    /// See [`DataFile::tick_calls`].
    pub(crate) fn tick_calls(&self) -> Ages {
        self.file.tick_calls()
    }

    /// Bytes that were written so far. Those of a buffered commit may still be in the cache.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    fn name(&self, table: TableId) -> Result<&'static str, EngineError> {
        self.tables.get(table.0).copied().ok_or_else(no_table)
    }

    /// Runs `work` on the open file, with panics of the engine turned into errors.
    fn with<T>(
        &self,
        work: impl FnOnce(&Open) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        // The write lock is held for long while the file is reopened or checked: do not wait for
        // it.
        let guard = self.open.try_read().ok_or(EngineError::Closed)?;
        let open = guard.as_ref().ok_or(EngineError::Closed)?.load();
        self.guarded(|| work(&open))
    }

    /// As [`Self::with`], for one writer at a time.
    fn with_writing<T>(
        &self,
        work: impl FnOnce(&Open, &mut Writing) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let mut writing = self.writing.lock();
        let result = self.with(|open| work(open, &mut writing));
        MutexGuard::unlock_fair(writing);
        result
    }

    /// As [`Self::with_writing`], for work whose failure the writer of the file does not see.
    fn maintain<T>(
        &self,
        work: impl FnOnce(&Open, &mut Writing) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.doubted(self.with_writing(work))
    }

    /// Notes a failure for [`Self::take_doubt`].
    pub(crate) fn doubted<T>(&self, result: Result<T, EngineError>) -> Result<T, EngineError> {
        result.inspect_err(|_| self.is_in_doubt.store(true, Ordering::Release))
    }

    /// True if a read or maintenance has failed since the last call. redb may then refuse all calls
    /// until it is reopened.
    pub(crate) fn take_doubt(&self) -> bool {
        self.is_in_doubt.swap(false, Ordering::AcqRel)
    }

    /// Runs `work`; a panic inside redb means that it read a damaged page.
    fn guarded<T>(&self, work: impl FnOnce() -> Result<T, EngineError>) -> Result<T, EngineError> {
        let caught = || catch_unwind(AssertUnwindSafe(work));
        let ended = match &self.suspicion.mark {
            Some(mark) => mark.watch(caught),
            None => caught(),
        };
        ended.unwrap_or_else(|_| Err(EngineError::Damaged("the engine panicked".to_owned())))
    }

    /// The newest view of a table.
    fn view(&self, open: &Open, table: TableId) -> Result<Arc<View>, EngineError> {
        // Read the counter first: a table opened afterwards shows at least this many writes.
        let writes = self.writes.load(Ordering::Acquire);
        let slot = open.views.get(table.0).ok_or_else(no_table)?;
        if let Some(view) = slot.load_full().filter(|view| view.writes == writes) {
            return Ok(view);
        }
        let view = Arc::new(View { writes, table: open.table(self.name(table)?)? });
        slot.store(Some(Arc::clone(&view)));
        Ok(view)
    }

    fn settle(&self, writing: &mut Writing) -> Result<(), EngineError> {
        if !writing.is_settled {
            self.file.settle().map_err(write_error)?;
            writing.is_settled = true;
        }
        Ok(())
    }

    /// Runs `work` in a write transaction and commits it. A durable commit saves the allocator's
    /// state if the file is large, or with `saves_allocator`.
    fn write<T>(
        &self,
        open: &Open,
        writing: &mut Writing,
        how: Commit,
        saves_allocator: bool,
        work: impl FnOnce(&WriteTransaction) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.settle(writing)?;
        // So that redb can reuse their pages.
        open.views.iter().for_each(|view| view.store(None));
        let is_durable = how == Commit::Durable;
        let is_quick = is_durable && (saves_allocator || self.is_large());
        let transaction = begin(&open.database, how, is_quick)?;
        let worked = work(&transaction)?;
        let committed = commit(transaction);
        self.writes.fetch_add(1, Ordering::Release);
        committed?;
        writing.is_changed = true;
        if is_durable {
            (writing.unsynced, writing.synced_at, writing.is_measured) = (0, self.written(), false);
        }
        Ok(worked)
    }

    /// The kind of a commit of about `bytes` of pages that need not be durable. It is durable if
    /// enough pages have gathered to pay for saving the allocator's state, and at `least` so many bytes.
    fn pace(&self, writing: &mut Writing, bytes: u64, least: u64) -> Commit {
        writing.unsynced += bytes;
        // Small rows beside large values write far more than their estimate.
        let written = (self.written() - writing.synced_at) / UNSYNCED_EXCESS;
        let is_due =
            writing.unsynced.max(written) >= least.max(self.length() / UNSYNCED_PART_OF_FILE);
        if is_due || !self.is_large() { Commit::Durable } else { Commit::Buffered }
    }

    /// As [`Engine::transact`], for changes of about `bytes` of pages that a log has durably. See
    /// [`Self::pace`].
    pub(crate) fn transact_paced(
        &self,
        bytes: u64,
        least: u64,
        work: &mut Work<'_>,
    ) -> Result<(), EngineError> {
        let how = self.pace(&mut self.writing.lock(), bytes, least);
        self.transact(how, work)
    }

    /// True if the file is open, and redb has seen no failure since.
    pub(crate) fn is_intact(&self) -> bool {
        self.with_writing(|open, _| begin(&open.database, Commit::Buffered, false).map(drop))
            .is_ok()
    }

    /// The value under `key` in a table that the file may not have.
    pub(crate) fn get_by_name(&self, name: &str, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.with(|open| {
            let begun = open.begin_read()?;
            match begun.open_table(definition(name)) {
                Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
                table => value_of(&table.map_err(table_error)?, key),
            }
        })
    }

    /// True if reopening the file would undo commits of a checkpoint.
    #[cfg(test)]
    pub(crate) fn has_unsynced(&self) -> bool {
        self.writing.lock().unsynced > 0
    }
}

fn begin(
    database: &Database,
    commit: Commit,
    saves_allocator: bool,
) -> Result<WriteTransaction, EngineError> {
    let mut transaction = database.begin_write().map_err(|error| transaction_error(&error))?;
    let durability = match commit {
        Commit::Durable => Durability::Immediate,
        Commit::Buffered => Durability::None,
    };
    transaction
        .set_durability(durability)
        .map_err(|error| EngineError::Io(format!("durability refused: {error}")))?;
    transaction.set_quick_repair(saves_allocator);
    Ok(transaction)
}

fn commit(transaction: WriteTransaction) -> Result<(), EngineError> {
    transaction.commit().map_err(|error| match error {
        redb::CommitError::Storage(error) => storage_error(&error),
        other => EngineError::Io(other.to_string()),
    })
}

impl Engine for RedbEngine {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.with(|open| value_of(&self.view(open, table)?.table, key))
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        self.with(|open| page_of(&open.table(self.name(table)?)?, &range, rows, bytes))
    }

    fn last_rows(&self, table: TableId, range: KeyRange, rows: usize) -> Result<Rows, EngineError> {
        self.with(|open| tables::last_rows_of(&open.table(self.name(table)?)?, &range, rows))
    }

    fn snapshot(&self, look: &mut Look<'_>) -> Result<(), EngineError> {
        self.with(|open| {
            let begun = open.begin_read()?;
            let mut tables = Vec::with_capacity(self.tables.len());
            for name in self.tables {
                tables.push(begun.open_table(definition(name)).map_err(table_error)?);
            }
            look(&OpenTables { tables, changes: None })
        })
    }

    fn transact(&self, how: Commit, work: &mut Work<'_>) -> Result<(), EngineError> {
        self.with_writing(|open, writing| {
            let changes = matches!(writing.copy, Some(Ok(_))).then(Vec::new);
            let changes = self.write(open, writing, how, false, |transaction| {
                let tables =
                    self.tables.iter().map(|name| transaction.open_table(definition(name)));
                let tables = tables.collect::<Result<_, _>>().map_err(table_error)?;
                let mut tables = OpenTables { tables, changes };
                work(&mut tables)?;
                if let Some(numbers) = &self.numbers {
                    numbers.begin(&mut tables)?;
                }
                Ok(tables.changes)
            })?;
            if let (Some(numbers), Commit::Durable) = (&self.numbers, how) {
                numbers.note_durable();
            }
            // A failure of the copy ends the compaction, and nothing else.
            if let (Some(changes), Some(Ok(copy))) = (changes, &mut writing.copy)
                && let Err(error) = copy.follow(self.tables, &changes)
            {
                writing.copy = Some(Err(error));
            }
            Ok(())
        })
    }

    fn reopen(&self) -> Result<(), EngineError> {
        // Creating the tables also proves that the file accepts writes.
        self.replace(IfMissing::Fail, |open| self.make_tables(open))
    }

    fn create(&self) -> Result<(), EngineError> {
        self.replace(IfMissing::Create, |open| self.make_tables(open))
    }

    fn reopen_for_reads(&self) -> Result<(), EngineError> {
        self.replace(IfMissing::Fail, |open| self.has_tables(open))
    }

    fn verify(&self) -> Result<(), EngineError> {
        let slot = self.open.write();
        let open = slot.as_ref().ok_or(EngineError::Closed)?.load();
        self.suspicion.check(open.blocks.as_ref())
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.with(|open| rows_of(&open.table(self.name(table)?)?))
    }

    fn file(&self) -> Option<&RedbEngine> {
        Some(self)
    }

    fn close(&self) {
        if let Err(error) = self.shut(&mut self.open.write()) {
            tracing::error!(%error, "the store file could not be closed cleanly");
        }
    }
}

impl Drop for RedbEngine {
    fn drop(&mut self) {
        // redb writes when it closes, which may also panic on a damaged file.
        self.close();
    }
}
