//! Opening and closing the engine.
//!
//! A start leaves the replayed changes in the memtable. It first *drains* the log, which means that
//! it writes all changes into the main file, only if it could not accept a write otherwise: the disk
//! may lack the room for their pages, or the memtable or the log is at its bound. Reopening after a
//! failure does the same. Only after a full disk does it always drain the log, which proves that there
//! is room: a quota does not show in the free space.

use std::sync::atomic::Ordering;
use std::time::Instant;

use service_kit::disk::synced_file::IfMissing;

use super::super::error::EngineError;
use super::super::redb_engine::RedbEngine;
use super::budget::Fill;
use super::checkpoint::{Next, POSITION_KEY, Position};
use super::log::{Log, Tip};
use super::memtable::{Generation, Memtable};
use super::replay::Replayed;
use super::{Journal, LoggedEngine};
use crate::engine::{Acceptance, Commit, Engine, TableId};
use crate::limits::COMPACTION_ROOM_BYTES;

impl LoggedEngine {
    /// True if a main file that is open without its log, and without the log's `table`, may lack changes.
    pub(crate) fn is_log_needed(file: &RedbEngine, table: &str) -> Result<bool, EngineError> {
        let position = Position::of_row(file.get_by_name(table, POSITION_KEY)?)?;
        Ok(position.is_some_and(|position| !position.is_closed))
    }

    /// Replays the log, and prepares it for appends.
    pub(super) fn load(
        &self,
        journal: &mut Journal,
        must_drain: bool,
        acceptance: Option<Acceptance<'_>>,
    ) -> Result<(), EngineError> {
        let (mut log, position) = self.open_log(journal.tip)?;
        log.settle()?;
        let replayed = self.replay(&mut log, position, journal.tip, acceptance)?;
        log.fill_blank_files()?;
        if replayed.is_unreadable {
            tracing::warn!("the commit log is unreadable, but not needed; check the disk");
            // A write makes the disk replace a bad sector, which could cost the store after a crash.
            if let Err(error) = log.erase_released() {
                tracing::warn!(%error, "the commit log could not be overwritten");
            }
        }
        let memtable = match replayed {
            Replayed { too_large: Some(spans), memtable, .. } => {
                drop(memtable);
                self.drain(&mut log, |log| self.write_in_parts(log, &spans))?
            }
            Replayed { memtable, .. }
                if must_drain || !self.can_append(journal, &log, &memtable) =>
            {
                // Reads go on meanwhile.
                *self.recent_mut() = Some(memtable.clone());
                let end = Position { log: log.id, next: log.next, is_closed: false };
                self.drain(&mut log, |_| self.write_part(memtable.into_changes(), end, 0.0..1.0))?
            }
            Replayed { mut memtable, .. } => {
                let position = Position { is_closed: false, ..position };
                let table = TableId(self.tables);
                self.base.transact(Commit::Durable, &mut |tables| position.write(tables, table))?;
                // A full generation must not grow with every start.
                let fill = self.fill_of(journal, &log, &memtable);
                if fill.bytes >= fill.full && !log.needs_other_file() {
                    log.turn();
                    memtable.turn(self.next_generation());
                }
                memtable
            }
        };
        *self.recent_mut() = Some(memtable);
        journal.frame.clear();
        journal.tip = Some(log.tip());
        journal.log = Ok(log);
        Ok(())
    }

    fn fill_of(&self, journal: &Journal, log: &Log, memtable: &Memtable) -> Fill {
        self.budget.fill(journal.is_long, memtable.memory(self.budget.carry_bytes), log.unmarked())
    }

    fn can_append(&self, journal: &Journal, log: &Log, memtable: &Memtable) -> bool {
        let fill = self.fill_of(journal, log, memtable);
        let is_at_bound = log.needs_other_file() && fill.room() == 0;
        !is_at_bound && self.base.room() >= memtable.page_bytes() + COMPACTION_ROOM_BYTES
    }

    /// Has `write` take all changes of `log` into the main file. Returns the empty memtable.
    fn drain(
        &self,
        log: &mut Log,
        write: impl FnOnce(&Log) -> Result<(), EngineError>,
    ) -> Result<Memtable, EngineError> {
        log.shorten(self.file_bytes_max(false))?;
        write(log)?;
        self.release_log(log)?;
        // A commit that found the disk full has left its pages in the file.
        if self.base.room() < COMPACTION_ROOM_BYTES && self.base.can_release() {
            self.base.release(&|| true)?;
        }
        let mut memtable =
            Memtable::new(self.next_generation(), Generation::new(self.tables), None);
        memtable.rows = self.stored_rows()?;
        Ok(memtable)
    }

    /// Replays the log on a disk that cannot be written. The main file is reopened first, because
    /// redb refuses reads after a failed write.
    pub(super) fn load_for_reads(
        &self,
        journal: &mut Journal,
        why: String,
        acceptance: Option<Acceptance<'_>>,
    ) -> Result<(), EngineError> {
        self.suspend(journal);
        self.base.reopen_for_reads()?;
        journal.log = Err(EngineError::Full(why));
        let (mut log, position) = self.open_log(journal.tip)?;
        let replayed = self.replay(&mut log, position, journal.tip, acceptance)?;
        let Replayed { memtable, too_large: None, .. } = replayed else {
            let why =
                "the commit log fits neither into the data file nor into `store.memtable_bytes`";
            return Err(EngineError::Full(why.to_owned()));
        };
        *self.recent_mut() = Some(memtable);
        Ok(())
    }

    /// The log of the main file, or a new one if that had none so far. With a `tip`, it must be the
    /// log that this process has written.
    fn open_log(&self, tip: Option<Tip>) -> Result<(Log, Position), EngineError> {
        let position = Position::read(self.base.as_ref(), TableId(self.tables))?;
        let position = position.unwrap_or_else(Position::new);
        if tip.is_some_and(|tip| tip.log != position.log) {
            return Err(EngineError::Damaged("it is not the file that was open before".to_owned()));
        }
        let if_missing = if tip.is_some() { IfMissing::Fail } else { IfMissing::Create };
        let log = Log::open(&self.open_segment, position.log, position.next, if_missing)?;
        if log.is_incomplete() && !position.is_closed {
            return Err(EngineError::Damaged("its commit log is missing or cut short".to_owned()));
        }
        Ok((log, position))
    }

    /// Ends all writes and reads until the log is replayed. The main file may come back without its
    /// last commits, or be another one.
    pub(super) fn suspend(&self, journal: &mut Journal) {
        // The replay finds its changes again.
        journal.carrying = None;
        journal.checkpoint.iter_mut().for_each(|running| running.end_by(Instant::now()));
        self.end_checkpoint(journal, true);
        journal.log = Err(EngineError::Closed);
        self.drop_memtable();
    }

    /// Ends the reads, and frees the memory that a replay needs.
    fn drop_memtable(&self) {
        let _dropped_after_unlocking = self.recent_mut().take();
        self.withdrawals.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns most of the log's space, once the main file durably has all changes.
    fn release_log(&self, log: &mut Log) -> Result<(), EngineError> {
        log.release_all();
        log.shorten(self.file_bytes_max(false))
    }

    /// Syncs the log, drains it until `deadline`, and closes the files.
    ///
    /// Succeeds only if the main file has all changes. Returns [`EngineError::Closed`] if the time
    /// was too short, or if the engine was closed before.
    pub(crate) fn close_by(&self, deadline: Option<Instant>) -> Result<(), EngineError> {
        let mut journal = self.journal();
        let synced = self.sync_log(&mut journal);
        if let (Some(running), Some(deadline)) = (&mut journal.checkpoint, deadline) {
            running.end_by(deadline);
        }
        self.end_checkpoint(&mut journal, true);
        let memtable = self.recent_mut().take().ok_or(EngineError::Closed);
        let log = std::mem::replace(&mut journal.log, Err(EngineError::Closed));
        let drained = synced.and(log).and_then(|mut log| {
            let position = Position { log: log.id, next: log.next, is_closed: true };
            let checkpoint = self.checkpoint_of(memtable?.into_changes(), position);
            checkpoint.run(|_| deadline.map_or(Next::Hurry, Next::until))?;
            self.release_log(&mut log)
        });
        self.base.close();
        drained
    }
}
