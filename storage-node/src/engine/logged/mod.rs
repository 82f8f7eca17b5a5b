//! The engine with a commit log in front of redb. A write is durable as soon as the log is synced,
//! which is one short write to the end of a file. A checkpoint later writes it into the main file,
//! together with some thousand others. So a sync costs little, and a page of the main file is
//! written once for many changes.
//!
//! | module | what |
//! |---|---|
//! | `frame` | the format of the log |
//! | `log` | its two files |
//! | `memtable` | the memtable: changes that are not in the main file yet, and reads over both |
//! | `transaction` | the changes of a write until it is committed |
//! | `checkpoint` | writing the memtable into the main file |
//! | `plan`, `window` | its commits; their size on a nearly full disk |
//! | `schedule` | the times of checkpoints |
//!
//! ```text
//! transact ─► log, synced ─► memtable ─► checkpoint, on a thread of its own ─► main file
//! reads    ◄──────────────── memtable ◄─────────────────────────────────────── main file
//! ```
//!
//! Invariants: a write is acknowledged, and visible to readers, only after it is in the log.
//! Buffered writes are the exception: the next durable write takes them to the log. When the engine
//! is opened, it replays the log into the main file before the first write. A log is replayed only
//! into the main file it was written for.
//!
//! After a failure the engine accepts no writes until it is reopened, as with redb alone.

mod checkpoint;
mod frame;
mod log;
mod memtable;
mod plan;
mod schedule;
mod transaction;
mod window;

use std::fmt;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockWriteGuard};

use self::checkpoint::{Position, Running};
use self::frame::{Change, FrameBuffer};
use self::log::Log;
pub(crate) use self::log::{OpenSegment, SEGMENTS};
use self::memtable::{Changes, Memtable, Over, Row, RowKey, change, page};
use self::transaction::Transaction;
use super::error::EngineError;
use super::memory::is_empty_range;
use super::redb_engine::RedbEngine;
use crate::engine::{
    Commit, Engine, Headroom, KeyRange, Look, Newest, Rows, Snapshot, TableId, Work,
};
use crate::limits::{COMMIT_BYTES_MAX, COMPACTION_ROOM_BYTES};

/// A redb file behind a commit log.
pub(crate) struct LoggedEngine {
    /// The main file. Its last table is the engine's own, see [`checkpoint`].
    base: Arc<RedbEngine>,
    open_segment: OpenSegment,
    /// Size of the log in bytes at which a checkpoint begins.
    log_bytes: u64,
    /// Number of tables, without the engine's own.
    tables: usize,
    /// `None` while the engine is closed. Change it only while holding the journal.
    memtable: RwLock<Option<Memtable>>,
    /// Number of generations so far. No generation number is used twice.
    generations: AtomicU64,
    journal: Mutex<Journal>,
    /// Number of times that the memtable was dropped before the main file had its changes.
    withdrawals: AtomicU64,
    /// Can be upgraded while a checkpoint runs although the log is nearly full again.
    behind: Mutex<Weak<()>>,
}

/// The state that only writers use.
struct Journal {
    /// The log, or the error that prevents writes until the engine is reopened.
    log: Result<Log, EngineError>,
    /// Changes that are not in the log yet: buffered ones, and those of the current transaction.
    frame: FrameBuffer,
    checkpoint: Option<Running>,
    /// See [`Engine::checkpoint_wait`].
    waited: Option<Duration>,
    /// See [`Engine::note_waited`].
    waited_bytes: u64,
}

impl Journal {
    /// Bytes of the log since the last checkpoint began.
    fn unmarked(&self) -> u64 {
        self.log.as_ref().map_or(0, Log::unmarked)
    }
}

impl fmt::Debug for LoggedEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoggedEngine").field("base", &self.base).finish_non_exhaustive()
    }
}

impl LoggedEngine {
    /// Puts a log in front of `base`, which has `tables` + 1 tables. The last one is for the log
    /// alone.
    pub(crate) fn open(
        base: RedbEngine,
        tables: usize,
        open_segment: OpenSegment,
        log_bytes: u64,
    ) -> Result<Self, EngineError> {
        let journal = Journal {
            log: Err(EngineError::Closed),
            frame: FrameBuffer::new(),
            checkpoint: None,
            waited: None,
            waited_bytes: 0,
        };
        let engine = Self {
            base: Arc::new(base),
            open_segment,
            log_bytes,
            tables,
            memtable: RwLock::new(None),
            generations: AtomicU64::new(0),
            journal: Mutex::new(journal),
            withdrawals: AtomicU64::new(0),
            behind: Mutex::default(),
        };
        // Unlock the journal first: the code below locks it again.
        let loaded = engine.load(&mut engine.journal());
        match loaded {
            // The existing data can be read on a full disk too. The next write reports the full
            // disk.
            Err(EngineError::Full(why)) => engine.load_for_reads(&mut engine.journal(), why)?,
            loaded => loaded?,
        }
        Ok(engine)
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        // Code that can panic runs inside `catch_unwind` and does not change the journal.
        self.journal.lock()
    }

    fn recent_mut(&self) -> RwLockWriteGuard<'_, Option<Memtable>> {
        self.memtable.write()
    }

    /// Runs `look` on the current memtable.
    fn with<T>(
        &self,
        look: impl FnOnce(&Memtable) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let memtable = self.memtable.read();
        look(memtable.as_ref().ok_or(EngineError::Closed)?)
    }

    fn next_generation(&self) -> u64 {
        self.generations.fetch_add(1, Ordering::Relaxed)
    }

    /// Replays the log into the main file, and begins with an empty memtable.
    fn load(&self, journal: &mut Journal) -> Result<(), EngineError> {
        let (mut log, replayed) = self.read_log()?;
        log.settle()?;
        // Nothing is looked up: the checkpoint reads the pages, many at once.
        let mut changes = vec![Changes::new(); self.tables];
        for (table, key, to) in replayed {
            if let Some(changes) = changes.get_mut(table.0) {
                changes.insert(RowKey::new(key), to);
            }
        }
        let position = Position { log: log.id, next: log.next, is_closed: false };
        self.checkpoint(changes.into_iter().map(Arc::new).collect(), position).run(|_| true)?;
        // A commit that found the disk full has left its pages in the file.
        if self.base.room() < COMPACTION_ROOM_BYTES && self.base.can_release() {
            self.base.release(&|| true)?;
        }
        *self.recent_mut() = Some(self.empty_memtable()?);
        journal.frame.clear();
        journal.log = Ok(log);
        Ok(())
    }

    /// Replays the log into the memtable only, for a disk that cannot be written. The main file is
    /// reopened first, because redb refuses reads after a failed write.
    fn load_for_reads(&self, journal: &mut Journal, why: String) -> Result<(), EngineError> {
        self.suspend(journal);
        self.base.reopen_for_reads()?;
        let (mut memtable, mut frame) = (self.empty_memtable()?, FrameBuffer::new());
        let mut transaction = Transaction::new(&self.base, &memtable, &mut frame);
        for (table, key, to) in self.read_log()?.1 {
            transaction.set(table, &key, to)?;
        }
        let Transaction { changes, rows, .. } = transaction;
        memtable.apply(changes, rows);
        *self.recent_mut() = Some(memtable);
        journal.log = Err(EngineError::Full(why));
        Ok(())
    }

    fn empty_memtable(&self) -> Result<Memtable, EngineError> {
        let rows = (0..self.tables).map(|table| self.base.rows(TableId(table)));
        Ok(Memtable::none(self.next_generation(), rows.collect::<Result<_, _>>()?))
    }

    /// The log of the main file, and the changes that only the log has, in order.
    fn read_log(&self) -> Result<(Log, Vec<Change>), EngineError> {
        let table = TableId(self.tables);
        let Some(position) = Position::read(self.base.as_ref(), table)? else {
            // A new main file, or one that had no log so far.
            let position = Position::new();
            return Ok((Log::open(&self.open_segment, position.log, position.next)?, Vec::new()));
        };
        let mut log = Log::open(&self.open_segment, position.log, position.next)?;
        if log.is_missing() && !position.is_closed {
            return Err(EngineError::Damaged("its commit log is missing".to_owned()));
        }
        let changes = log.read()?.into_iter().flatten().collect();
        Ok((log, changes))
    }

    /// Ends all writes before the main file is reopened. If that may undo commits, it ends the reads
    /// too, until the log is replayed.
    fn suspend(&self, journal: &mut Journal) {
        self.end_checkpoint(journal, true);
        journal.log = Err(EngineError::Closed);
        if self.base.has_unsynced() {
            *self.recent_mut() = None;
            self.withdrawals.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// True if a checkpoint began after `memtable` was copied. The main file may then have later
    /// changes.
    fn is_past(&self, memtable: &Memtable) -> bool {
        self.with(|now| Ok(now.generation != memtable.generation)).unwrap_or(true)
    }
}

impl Over for LoggedEngine {
    fn changes(
        &self,
        table: TableId,
        range: &KeyRange,
        rows: usize,
    ) -> Result<Vec<Row>, EngineError> {
        self.with(|memtable| memtable.changes(table, range, rows))
    }
}

impl Engine for LoggedEngine {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let (row, withdrawals) = (RowKey::of(key), self.withdrawals.load(Ordering::SeqCst));
        match self.with(|memtable| Ok(change(memtable.layers(table), &row).cloned()))? {
            Some(to) => Ok(to),
            None => {
                let found = self.base.doubted(self.base.get(table, key));
                let is_current = self.withdrawals.load(Ordering::SeqCst) == withdrawals;
                if is_current { found } else { Err(EngineError::Closed) }
            }
        }
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        loop {
            let mark = self.with(|memtable| Ok(memtable.mark()))?;
            let below = Newest(self.base.as_ref());
            let page = self.base.doubted(page(self, &below, table, range.clone(), rows, bytes))?;
            if self.with(|memtable| Ok(memtable.mark() == mark))? {
                return Ok(page);
            }
        }
    }

    fn last_rows(
        &self,
        table: TableId,
        mut range: KeyRange,
        rows: usize,
    ) -> Result<Rows, EngineError> {
        let mut found = Rows::new();
        while found.len() < rows && !is_empty_range(&range) {
            let mark = self.with(|memtable| Ok(memtable.mark()))?;
            let below = self.base.doubted(self.base.last_rows(table, range.clone(), rows))?;
            let joined = self.with(|memtable| {
                Ok((memtable.mark() == mark)
                    .then(|| memtable.last_rows(table, &range, rows, below)))
            });
            let Some((more, least)) = joined? else { continue };
            found.extend(more);
            let Some(least) = least else { break };
            range.1 = Bound::Excluded(least.to_vec());
        }
        found.truncate(rows);
        Ok(found)
    }

    fn snapshot(&self, look: &mut Look<'_>) -> Result<(), EngineError> {
        loop {
            let memtable = self.with(|memtable| Ok(memtable.clone()))?;
            let mut is_past = false;
            self.base.doubted(self.base.snapshot(&mut |below| {
                is_past = self.is_past(&memtable);
                if is_past { Ok(()) } else { look(&Moment { memtable: &memtable, below }) }
            }))?;
            if !is_past {
                return Ok(());
            }
        }
    }

    fn transact(&self, commit: Commit, work: &mut Work<'_>) -> Result<(), EngineError> {
        let mut guard = self.journal();
        self.end_checkpoint(&mut guard, false);
        let journal = &mut *guard;
        journal.waited = None;
        let log = journal.log.as_mut().map_err(|error| error.clone())?;
        if self.base.take_doubt() {
            self.base.transact(Commit::Durable, &mut |_| Ok(()))?;
        }
        let before = journal.frame.len();
        let worked = self.with(|memtable| {
            let mut transaction = Transaction::new(&self.base, memtable, &mut journal.frame);
            catch_unwind(AssertUnwindSafe(|| work(&mut transaction)))
                .unwrap_or_else(|_| Err(EngineError::Damaged("a write panicked".to_owned())))?;
            Ok((transaction.changes, transaction.rows))
        });
        let (changes, rows) = worked.inspect_err(|_| journal.frame.truncate(before))?;
        let length = journal.frame.len();
        let is_due = commit == Commit::Durable || length >= COMMIT_BYTES_MAX;
        if is_due
            && length > 0
            && let Err(error) = log.append(&mut journal.frame)
        {
            journal.log = Err(error.clone());
            return Err(error);
        }
        if let Some(memtable) = self.recent_mut().as_mut() {
            memtable.apply(changes, rows);
        }
        if is_due {
            let bytes = (length as u64).saturating_sub(std::mem::take(&mut journal.waited_bytes));
            self.checkpoint_if_due(journal, bytes);
        }
        Ok(())
    }

    fn reopen(&self) -> Result<(), EngineError> {
        let mut journal = self.journal();
        self.suspend(&mut journal);
        self.base.reopen()?;
        self.load(&mut journal)
    }

    fn reopen_for_reads(&self) -> Result<(), EngineError> {
        let mut journal = self.journal();
        let why = "the file was opened read-only".to_owned();
        self.end_checkpoint(&mut journal, true);
        // If only the log has failed, reads go on without a pause.
        if self.memtable.read().is_some() && self.base.is_intact() {
            journal.log = Err(EngineError::Full(why));
            return Ok(());
        }
        self.load_for_reads(&mut journal, why)
    }

    fn verify(&self) -> Result<(), EngineError> {
        let mut journal = self.journal();
        self.end_checkpoint(&mut journal, true);
        self.base.verify().inspect_err(|error| journal.log = Err(error.clone()))
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.with(|memtable| memtable.rows_of(table))
    }

    fn log_bytes(&self) -> u64 {
        self.journal().unmarked()
    }

    fn checkpoint_wait(&self) -> Option<Duration> {
        self.journal().waited
    }

    fn headroom(&self) -> Option<Headroom> {
        self.headroom_of(&mut self.journal())
    }

    fn note_waited(&self, bytes: u64) {
        self.journal().waited_bytes += bytes;
    }

    fn is_checkpoint_behind(&self) -> bool {
        self.behind.lock().strong_count() > 0
    }

    fn file(&self) -> Option<&RedbEngine> {
        Some(&self.base)
    }

    fn unflushed(&self) -> u64 {
        self.with(|memtable| Ok(memtable.page_bytes())).unwrap_or(0)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.checkpoint_now()
    }

    fn close(&self) {
        let mut journal = self.journal();
        self.end_checkpoint(&mut journal, true);
        let memtable = self.recent_mut().take();
        if let (Ok(log), Some(memtable)) = (&journal.log, memtable) {
            let position = Position { log: log.id, next: log.next, is_closed: true };
            if let Err(error) = self.checkpoint(memtable.new, position).run(|_| true) {
                tracing::warn!(%error, "the last commits stay in the commit log until the next start");
            }
        }
        journal.log = Err(EngineError::Closed);
        self.base.close();
    }
}

impl Drop for LoggedEngine {
    fn drop(&mut self) {
        self.close();
    }
}

/// A snapshot of all tables: the memtable over the main file.
struct Moment<'a> {
    memtable: &'a Memtable,
    below: &'a dyn Snapshot,
}

impl Snapshot for Moment<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match change(self.memtable.layers(table), &RowKey::of(key)) {
            Some(to) => Ok(to.clone()),
            None => self.below.get(table, key),
        }
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        page(self.memtable, self.below, table, range, rows, bytes)
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.memtable.rows_of(table)
    }
}
