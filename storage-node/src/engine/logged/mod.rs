//! The engine with a commit log in front of redb. A write is durable as soon as the log is synced,
//! which is one short write to the end of a file. A checkpoint later writes it into the main file,
//! together with some thousand others. So a sync costs little, and a page of the main file is
//! written once for many changes.
//!
//! | module | what |
//! |---|---|
//! | `frame` | the format of the log |
//! | `log`, `scan`, `counts` | its two files; reading one of them; the numbers of rows in each frame |
//! | `journal` | the state that only writers use |
//! | `memtable` | the memtable: changes that are not in the main file yet, and reads over both |
//! | `transaction` | the changes of a write until it is committed |
//! | `checkpoint` | writing the memtable into the main file |
//! | `carry` | the changes of the key index that a checkpoint leaves for a later one |
//! | `plan`, `window` | its commits; their size on a nearly full disk |
//! | `schedule`, `budget` | the times of checkpoints; the sizes that cause them |
//! | `lifecycle`, `replay` | start and stop; reading the log into the memtable |
//!
//! ```text
//! transact ─► log, synced ─► memtable ─► checkpoint, on a thread of its own ─► main file
//! reads    ◄──────────────── memtable ◄─────────────────────────────────────── main file
//! ```
//!
//! Invariants:
//! - A write is acknowledged, and visible to readers, only after it is in the log. Buffered writes
//!   are the exception: the next durable write, or a stop, takes them to the log.
//! - A start appends after the last frame that the main file lacks. No frame is overwritten or cut
//!   off before a durable checkpoint covers it.
//! - The main file says `is_closed` only if it has all changes. That is durably cleared before the
//!   first append, so a log that is needed and missing is detected.
//! - A log is replayed only over the main file it was written for, without looking up its records there.
//!   They count as [`Engine::unflushed`], for which the writer reserves space before its first job.
//! - The memtable has at most two generations, each within the [`Budget`] and one commit, however
//!   often the process crashes. Writes slow down before that bound, and wait at it. The carried changes
//!   have a budget of their own.
//!
//! After a failure the engine accepts no writes until it is reopened, as with redb alone.

mod budget;
mod carry;
mod checkpoint;
mod counts;
mod frame;
mod journal;
mod lifecycle;
mod log;
mod memtable;
mod plan;
mod replay;
mod scan;
mod schedule;
#[cfg(test)]
mod tests;
mod transaction;
mod window;

use std::fmt;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockWriteGuard};

pub(crate) use self::budget::Budget;
use self::journal::Journal;
pub(crate) use self::log::{OpenSegment, SEGMENTS};
use self::memtable::{Memtable, Over, Row, RowKey, change, page};
use self::transaction::Transaction;
use super::error::EngineError;
use super::memory::is_empty_range;
use super::redb_engine::RedbEngine;
use crate::engine::{
    Acceptance, Commit, Engine, Headroom, KeyRange, Look, Newest, Rows, Snapshot, TableId, Work,
};
use crate::limits::COMMIT_BYTES_MAX;

/// A redb file behind a commit log.
pub(crate) struct LoggedEngine {
    /// The main file. Its last table is the engine's own, see [`checkpoint`].
    base: Arc<RedbEngine>,
    open_segment: OpenSegment,
    budget: Budget,
    /// Number of tables, without the engine's own.
    tables: usize,
    /// `None` while the engine is closed. Change it only while holding the journal.
    memtable: RwLock<Option<Memtable>>,
    /// Number of generations so far. No generation number is used twice.
    generations: AtomicU64,
    journal: Mutex<Journal>,
    /// Number of times that the memtable was dropped before the main file had its changes.
    withdrawals: AtomicU64,
    /// Can be upgraded while a checkpoint runs although the next one is nearly due.
    behind: Mutex<Weak<()>>,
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
        budget: Budget,
        acceptance: Option<Acceptance<'_>>,
    ) -> Result<Self, EngineError> {
        let engine = Self {
            base: Arc::new(base),
            open_segment,
            budget,
            tables,
            memtable: RwLock::new(None),
            generations: AtomicU64::new(0),
            journal: Mutex::new(Journal::new()),
            withdrawals: AtomicU64::new(0),
            behind: Mutex::default(),
        };
        // Unlock the journal first: the code below locks it again.
        let loaded = engine.load(&mut engine.journal(), false, acceptance);
        match loaded {
            // The existing data can be read on a full disk too. The next write reports the full
            // disk.
            Err(EngineError::Full(why)) => {
                engine.load_for_reads(&mut engine.journal(), why, acceptance)?
            }
            // If another thread has met a bad sector, redb reports only that something has failed.
            Err(error @ EngineError::Io(_)) => engine.base.reopen_for_reads().and(Err(error))?,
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

    /// Takes the buffered writes to the log.
    fn sync_log(&self, journal: &mut Journal) -> Result<(), EngineError> {
        journal.append(&self.with(|memtable| Ok(memtable.rows.clone()))?)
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
        with_removals: bool,
    ) -> Result<Vec<Row>, EngineError> {
        self.with(|memtable| memtable.changes(table, range, rows, with_removals))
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
        journal.log.as_ref().map_err(Clone::clone)?;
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
        let has_note = journal.postpone_note(&changes)?;
        let length = journal.frame.len();
        let is_due = commit == Commit::Durable || length >= COMMIT_BYTES_MAX;
        if is_due {
            journal.append(&rows)?;
        }
        let grown = self.recent_mut().as_mut().map_or(0, |memtable| memtable.apply(changes, rows));
        if has_note {
            self.resume_checkpoint(journal);
        }
        if is_due {
            let waited = std::mem::take(&mut journal.waited_bytes);
            let bytes = grown.max(length as u64).saturating_sub(waited);
            self.checkpoint_if_due(journal, bytes);
        }
        Ok(())
    }

    fn reopen(&self) -> Result<(), EngineError> {
        let mut journal = self.journal();
        let was_full = matches!(journal.log, Err(EngineError::Full(_)));
        self.suspend(&mut journal);
        self.base.reopen()?;
        self.load(&mut journal, was_full, None)
    }

    fn create(&self) -> Result<(), EngineError> {
        let mut journal = self.journal();
        self.suspend(&mut journal);
        journal.tip = None;
        self.base.create()?;
        self.load(&mut journal, false, None)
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
        self.load_for_reads(&mut journal, why, None)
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

    fn fit_log(&self, spare_bytes: u64) {
        // The journal keeps an error, and the next commit reports it.
        self.fit_log_into(&mut self.journal(), spare_bytes).ok();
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

    fn unwritten(&self) -> u64 {
        let journal = self.journal();
        let before = journal.checkpoint.as_ref().and(journal.allocated_before);
        let grown =
            self.base.allocated().zip(before).map_or(0, |(now, then)| now.saturating_sub(then));
        let left = self.with(|memtable| {
            let written = memtable.old.as_ref().map_or(0, |old| old.page_bytes().min(grown));
            Ok(memtable.page_bytes() - written)
        });
        left.unwrap_or(0)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.checkpoint_now(0)
    }

    fn checkpoint(&self) -> Result<(), EngineError> {
        self.checkpoint_now(self.budget.carry_bytes)
    }

    fn empty_log(&self) -> Result<(), EngineError> {
        let withdrawals = self.withdrawals.load(Ordering::SeqCst);
        self.journal().must_turn = true;
        self.checkpoint_now(0)?;
        let mut journal = self.journal();
        // A reopening has abandoned the checkpoint.
        if self.withdrawals.load(Ordering::SeqCst) != withdrawals {
            return Err(EngineError::Closed);
        }
        journal.change_log(|log, _| log.erase_released())
    }

    fn abandon(&self) {
        self.suspend(&mut self.journal());
        self.base.close();
    }

    fn close(&self) {
        let was_open = self.journal().log.is_ok();
        match self.close_by(Instant::now().checked_add(self.budget.stop_time)) {
            Err(EngineError::Closed) if was_open => {
                tracing::info!("the last commits stay in the commit log until the next start");
            }
            Err(error) if was_open => {
                tracing::warn!(%error, "the last checkpoint failed; the commit log has its changes");
            }
            _ => {}
        }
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
