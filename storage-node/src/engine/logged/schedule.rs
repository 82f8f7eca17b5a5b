//! The times at which checkpoints begin and end, and at which the log switches files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::super::error::EngineError;
use super::checkpoint::{Checkpoint, Position, Running};
use super::frame::BLOCK;
use super::memtable::{Changes, Memtable};
use super::{Journal, LoggedEngine};
use crate::engine::Headroom;
use crate::limits::{
    CHECKPOINT_BYTES, CHECKPOINT_PART_OF_TIME, CHECKPOINT_TIME_MARGIN, CHECKPOINT_TIME_MAX,
    CHECKPOINT_WAIT, COMMIT_BYTES_MAX, LOG_FILE_BYTES_MAX, LOG_PART_FOR_REQUESTS, LOG_PART_OF_FILE,
    UPKEEP_PAUSE,
};

/// The bytes per second at which the `room` in the log outlasts the time that is `left` of the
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
    pub(super) fn checkpoint(&self, changes: Vec<Arc<Changes>>, position: Position) -> Checkpoint {
        let commit_bytes = self.log_bytes.min(CHECKPOINT_BYTES);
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
        match running.end() {
            Ok(()) => {
                // Drop the old changes after unlocking, since that takes a while.
                let _old = self.recent_mut().as_mut().map(Memtable::forget_old);
            }
            Err(error) => journal.log = Err(error),
        }
    }

    /// Slows writes down if the previous checkpoint still runs, and the log is `excess` bytes beyond
    /// its size after a commit of `bytes`. Many short waits let the checkpoint end at one and a half
    /// times that size. Only at twice the size does a write wait for all the rest.
    fn yield_to_checkpoint(&self, journal: &mut Journal, excess: u64, bytes: u64) {
        let Some(running) = &mut journal.checkpoint else { return };
        let (begun, room) = (Instant::now(), self.log_bytes.saturating_sub(excess));
        let wait = wait_of_commit(bytes, room, running.time_left());
        running.wait_for(2.0 * excess as f64 / self.log_bytes as f64, wait);
        self.end_checkpoint(journal, excess >= self.log_bytes);
        journal.waited = Some(begun.elapsed());
    }

    /// The writes that [`Self::yield_to_checkpoint`] would let pass.
    pub(super) fn headroom_of(&self, journal: &mut Journal) -> Option<Headroom> {
        let used = journal.unmarked() + journal.frame.len() as u64;
        let running = journal.checkpoint.as_mut().filter(|running| !running.is_finished())?;
        let allowed = self.log_bytes as f64 * (1.0 + running.done() / 2.0);
        let room = (2 * self.log_bytes).saturating_sub(used);
        let free = (allowed as u64).saturating_sub(used);
        (free < COMMIT_BYTES_MAX as u64)
            .then(|| Headroom { free, bytes_per_s: rate(room, running.time_left()) })
    }

    /// Starts a checkpoint if the log is large enough after a commit of `bytes`. All changes must be in
    /// the log.
    pub(super) fn checkpoint_if_due(&self, journal: &mut Journal, bytes: u64) {
        let unmarked = journal.unmarked();
        if let Some(running) = &mut journal.checkpoint
            && unmarked >= self.log_bytes - self.log_bytes / LOG_PART_FOR_REQUESTS
        {
            running.hurry();
            *self.behind.lock() = running.alive.clone();
        }
        if unmarked < self.log_bytes {
            return;
        }
        self.yield_to_checkpoint(journal, unmarked - self.log_bytes, bytes);
        let Ok(log) = &journal.log else { return };
        let time = (log.age() / CHECKPOINT_PART_OF_TIME).min(CHECKPOINT_TIME_MAX);
        self.begin_checkpoint(journal, time);
    }

    /// Starts a checkpoint that is spread over `time`, unless one runs.
    fn begin_checkpoint(&self, journal: &mut Journal, time: Duration) {
        let Journal { log: Ok(log), checkpoint: checkpoint @ None, .. } = journal else { return };
        let file_bytes = (self.base.length() / LOG_PART_OF_FILE).min(LOG_FILE_BYTES_MAX);
        // The checkpoint that began with the last switch has ended durably. So the other file is
        // not needed any more.
        let ends_durably = log.written() >= file_bytes;
        log.mark();
        if ends_durably && let Err(error) = log.turn(file_bytes + 2 * self.log_bytes) {
            journal.log = Err(error);
            return;
        }
        let position = Position { log: log.id, next: log.next, is_closed: false };
        let changes = match self.recent_mut().as_mut() {
            Some(memtable) => {
                memtable.turn(self.next_generation());
                memtable.old.clone()
            }
            None => return,
        };
        let work = Checkpoint { ends_durably, ..self.checkpoint(changes, position) };
        match Running::start(work, time) {
            Ok(running) => *checkpoint = Some(running),
            Err(error) => journal.log = Err(EngineError::Io(error.to_string())),
        }
    }

    /// See [`Engine::flush`](crate::engine::Engine::flush).
    pub(super) fn checkpoint_now(&self) -> Result<(), EngineError> {
        self.await_checkpoint()?;
        let mut guard = self.journal();
        let journal = &mut *guard;
        let log = journal.log.as_mut().map_err(|error| error.clone())?;
        if journal.frame.len() > 0
            && let Err(error) = log.append(&mut journal.frame)
        {
            journal.log = Err(error.clone());
            return Err(error);
        }
        if log.unmarked() > 0 {
            self.begin_checkpoint(journal, Duration::ZERO);
        }
        drop(guard);
        self.await_checkpoint()
    }

    /// Hurries the current checkpoint and waits for its end. Writes go on meanwhile.
    fn await_checkpoint(&self) -> Result<(), EngineError> {
        let generation = || self.with(|memtable| Ok(memtable.generation));
        let awaited = generation()?;
        loop {
            let mut journal = self.journal();
            self.end_checkpoint(&mut journal, false);
            match &mut journal.checkpoint {
                Some(running) if generation()? == awaited => running.hurry(),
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
            (FaultyDisk::default().open_with_log(1 << 20).unwrap(), Barrier::new(2));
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
