//! The times at which checkpoints begin and end, and at which the log switches files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::super::error::EngineError;
use super::budget::Fill;
use super::checkpoint::{Checkpoint, Position, Running};
use super::frame::BLOCK;
use super::log::{Log, SEGMENTS};
use super::memtable::Changes;
use super::{Journal, LoggedEngine};
use crate::engine::Headroom;
use crate::limits::{
    CHECKPOINT_BYTES, CHECKPOINT_PART_OF_TIME, CHECKPOINT_TIME_MARGIN, CHECKPOINT_TIME_MAX,
    CHECKPOINT_WAIT, COMMIT_BYTES_MAX, LOG_FILE_BYTES_MAX, LOG_PART_FOR_REQUESTS, LOG_PART_OF_FILE,
    UPKEEP_PAUSE,
};

/// The bytes per second at which the `room` of a generation outlasts the time that is `left` of the
/// checkpoint, however slow the disk is.
fn rate(room: u64, left: Duration) -> u64 {
    ((room as f64 / (CHECKPOINT_TIME_MARGIN * left.as_secs_f64())) as u64).max(1)
}

/// The longest wait of a commit of `bytes` that has left this `room`.
fn wait_of_commit(bytes: u64, room: u64, left: Duration) -> Duration {
    let bytes = bytes.next_multiple_of(BLOCK as u64);
    Duration::from_secs_f64(bytes as f64 / rate(bytes + room, left) as f64).max(CHECKPOINT_WAIT)
}

impl LoggedEngine {
    /// A checkpoint that ends durably.
    pub(super) fn checkpoint_of(
        &self,
        changes: Vec<Arc<Changes>>,
        position: Position,
    ) -> Checkpoint {
        let commit_bytes = self.budget.short_log_bytes.min(CHECKPOINT_BYTES);
        Checkpoint {
            base: Arc::clone(&self.base),
            changes,
            position,
            commit_bytes,
            ends_durably: true,
        }
    }

    /// Finishes a checkpoint that has ended. With `must_end` it waits for the end.
    pub(super) fn end_checkpoint(&self, journal: &mut Journal, must_end: bool) {
        let is_due = |running: &mut Running| must_end || running.is_finished();
        let Some(running) = journal.checkpoint.take_if(is_due) else { return };
        match running.end().and_then(|()| self.stored_rows()) {
            Ok(stored) => {
                // If the other file was needed, this checkpoint was for it, and has ended durably.
                journal.log.iter_mut().for_each(Log::release_other_file);
                // Drop the old changes after unlocking, since that takes a while.
                let _old = self.recent_mut().as_mut().map(|memtable| memtable.forget_old(&stored));
            }
            Err(error) => journal.log = Err(error),
        }
    }

    fn fill(&self, journal: &Journal) -> Fill {
        let memory =
            self.with(|memtable| Ok(memtable.memory(self.budget.carry_bytes))).unwrap_or(0);
        self.budget.fill(journal.is_long, memory, journal.unmarked() + journal.frame.len() as u64)
    }

    /// Bytes in a file of the log from which the next checkpoint is durable, and switches files.
    fn file_bytes_min(&self) -> u64 {
        (self.base.length() / LOG_PART_OF_FILE).min(LOG_FILE_BYTES_MAX)
    }

    /// Bytes that a file of the log keeps for reuse.
    pub(super) fn file_bytes_max(&self, is_long: bool) -> u64 {
        self.file_bytes_min() + self.budget.log_bytes_max(is_long)
    }

    /// See [`Engine::fit_log`](crate::engine::Engine::fit_log).
    pub(super) fn fit_log_into(
        &self,
        journal: &mut Journal,
        spare: u64,
    ) -> Result<(), EngineError> {
        self.end_checkpoint(journal, false);
        // The space that the log has returned must not make it long again.
        let growth = SEGMENTS as u64 * self.budget.log_bytes_max(true);
        let wanted = self.budget.long_log_bytes + if journal.is_disk_low { growth } else { 0 };
        journal.is_disk_low = spare < wanted;
        if !journal.is_disk_low {
            journal.is_long = true;
            return Ok(());
        }
        let bytes = self.file_bytes_max(false);
        journal.change_log(|log, _| log.shorten(bytes))?;
        let is_due = journal.is_long && journal.unmarked() >= self.budget.short_log_bytes;
        if is_due && journal.checkpoint.is_none() {
            self.sync_log(journal)?;
            self.begin_checkpoint(journal, Duration::ZERO, 0);
        }
        Ok(())
    }

    /// Slows writes down if the previous checkpoint still runs, and the current generation is full
    /// after a commit of `bytes`. Many short waits let the checkpoint end at one and a half times
    /// that size. Only at twice the size does a write wait for all the rest.
    fn yield_to_checkpoint(&self, journal: &mut Journal, fill: Fill, bytes: u64) {
        let Some(running) = &mut journal.checkpoint else { return };
        let begun = Instant::now();
        let wait = wait_of_commit(bytes, fill.room(), running.time_left());
        running.wait_for(2.0 * (fill.bytes - fill.full) as f64 / fill.full as f64, wait);
        self.end_checkpoint(journal, fill.room() == 0);
        journal.waited = Some(begun.elapsed());
    }

    /// The writes that [`Self::yield_to_checkpoint`] would let pass.
    pub(super) fn headroom_of(&self, journal: &mut Journal) -> Option<Headroom> {
        let fill = self.fill(journal);
        let running = journal.checkpoint.as_mut().filter(|running| !running.is_finished())?;
        let allowed = fill.full as f64 * (1.0 + running.done() / 2.0);
        let free = (allowed as u64).saturating_sub(fill.bytes);
        (free < COMMIT_BYTES_MAX as u64)
            .then(|| Headroom { free, bytes_per_s: rate(fill.room(), running.time_left()) })
    }

    /// Starts a checkpoint if the memtable or the log is full after a commit of `bytes`. All changes
    /// must be in the log.
    pub(super) fn checkpoint_if_due(&self, journal: &mut Journal, bytes: u64) {
        if journal.carrying.is_some() {
            self.continue_carrying(journal, bytes);
        } else {
            self.resume_checkpoint(journal);
        }
        let fill = self.fill(journal);
        if let Some(running) = &mut journal.checkpoint
            && fill.bytes >= fill.full - fill.full / LOG_PART_FOR_REQUESTS
        {
            running.hurry();
            *self.behind.lock() = running.alive.clone();
        }
        if fill.bytes < fill.full {
            return;
        }
        self.yield_to_checkpoint(journal, fill, bytes);
        let Ok(log) = &journal.log else { return };
        let time = (log.age() / CHECKPOINT_PART_OF_TIME).min(CHECKPOINT_TIME_MAX);
        self.begin_checkpoint(journal, time, self.budget.carry_bytes);
    }

    /// Starts the checkpoint that waits for carried rows, or repeats the one that the last process did not
    /// finish. That follows the first commit, so that damage which it finds does not fail the start, but
    /// reaches the writer's recovery.
    pub(super) fn resume_checkpoint(&self, journal: &mut Journal) {
        self.continue_carrying(journal, u64::MAX);
        if journal.log.as_ref().is_ok_and(Log::needs_other_file) {
            self.spawn_checkpoint(journal, Duration::ZERO);
        }
    }

    /// Begins a generation, and a checkpoint that is spread over `time`, unless one is unfinished.
    /// It may [carry](super::carry) `carry_bytes`.
    fn begin_checkpoint(&self, journal: &mut Journal, time: Duration, carry_bytes: u64) {
        self.resume_checkpoint(journal);
        if journal.checkpoint.is_some() {
            return;
        }
        journal.is_long = !journal.is_disk_low;
        let kept = self.file_bytes_max(journal.is_long);
        let must_turn = std::mem::take(&mut journal.must_turn);
        let marked = journal.change_log(|log, _| {
            if must_turn || log.written() >= self.file_bytes_min() {
                log.turn();
            } else {
                log.mark();
            }
            log.shorten(kept)
        });
        let carry_bytes = if journal.is_long && !must_turn { carry_bytes } else { 0 };
        if marked.is_ok() {
            self.turn_memtable(journal, carry_bytes, time);
        }
    }

    /// Starts to write the previous generation, unless a checkpoint runs.
    pub(super) fn spawn_checkpoint(&self, journal: &mut Journal, time: Duration) {
        let Journal { log: Ok(log), checkpoint: checkpoint @ None, .. } = journal else { return };
        let Ok(Some(old)) = self.with(|memtable| Ok(memtable.old.clone())) else { return };
        let position = Position { log: log.id, next: log.marked_frame, is_closed: false };
        let ends_durably = log.needs_other_file();
        let work = Checkpoint { ends_durably, ..self.checkpoint_of(old.tables, position) };
        journal.allocated_before = self.base.allocated();
        match Running::start(work, time) {
            Ok(running) => *checkpoint = Some(running),
            Err(error) => journal.log = Err(EngineError::Io(error.to_string())),
        }
    }

    /// See [`Engine::flush`](crate::engine::Engine::flush). It leaves out up to `carry_bytes`.
    pub(super) fn checkpoint_now(&self, carry_bytes: u64) -> Result<(), EngineError> {
        self.resume_checkpoint(&mut self.journal());
        self.await_checkpoint()?;
        let mut journal = self.journal();
        self.sync_log(&mut journal)?;
        if journal.unmarked() > 0 || journal.must_turn {
            self.begin_checkpoint(&mut journal, Duration::ZERO, carry_bytes);
        }
        self.resume_checkpoint(&mut journal);
        drop(journal);
        self.await_checkpoint()
    }

    /// Hurries the current checkpoint and waits for its end, or for a stop. Writes go on meanwhile.
    fn await_checkpoint(&self) -> Result<(), EngineError> {
        let generation = || self.with(|memtable| Ok(memtable.generation));
        let awaited = generation()?;
        loop {
            let mut journal = self.journal();
            self.end_checkpoint(&mut journal, false);
            match &mut journal.checkpoint {
                Some(running) if generation()? == awaited && !self.base.is_stopping() => {
                    running.hurry()
                }
                _ => return journal.log.as_ref().map(drop).map_err(Clone::clone),
            }
            drop(journal);
            std::thread::sleep(UPKEEP_PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::time::Duration;

    use super::{CHECKPOINT_WAIT, wait_of_commit};
    use crate::engine::test_disk::FaultyDisk;
    use crate::engine::{Commit, Engine, TableId};

    #[test]
    fn short_waits_let_the_log_outlast_a_checkpoint_of_a_minute() {
        let (mut left, mut room, commit) = (Duration::from_secs(60), 24 << 20, 128 << 10);
        while left > CHECKPOINT_WAIT {
            assert!(room > commit, "a write waits for the last {left:?}");
            room -= commit;
            let wait = wait_of_commit(commit, room, left);
            assert!(wait < Duration::from_millis(500), "{wait:?}");
            left = left.saturating_sub(wait);
        }
    }

    #[test]
    fn a_checkpoint_is_reported_as_behind_before_a_write_waits_for_it() {
        let (engine, gate) =
            (FaultyDisk::default().open_with_memtable(1 << 20).unwrap(), Barrier::new(2));
        std::thread::scope(|scope| {
            // No checkpoint can end while this commit lasts.
            scope.spawn(|| {
                engine.file().unwrap().transact(Commit::Buffered, &mut |_| {
                    gate.wait();
                    gate.wait();
                    Ok(())
                })
            });
            gate.wait();
            let write = |row: &u32| {
                let (key, value) = (row.to_be_bytes(), [0; 8_000]);
                let put =
                    engine.transact(Commit::Durable, &mut |it| it.put(TableId(0), &key, &value));
                put.is_ok() && engine.checkpoint_wait().is_none() && !engine.is_checkpoint_behind()
            };
            let rows = (0..1_000).take_while(write).count();
            let seen = (engine.is_checkpoint_behind(), engine.checkpoint_wait());
            gate.wait();
            assert_eq!(seen, (true, None));
            assert!(rows > 200, "only {rows} rows: it was not behind");
        });
        engine.flush().unwrap();
        assert!(!engine.is_checkpoint_behind());
    }
}
