//! The times at which checkpoints begin and end, and at which the log switches files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::super::error::EngineError;
use super::checkpoint::{Checkpoint, Position, Running};
use super::memtable::{Changes, Memtable};
use super::{Journal, LoggedEngine};
use crate::limits::{
    CHECKPOINT_BYTES, CHECKPOINT_PART_OF_TIME, CHECKPOINT_TIME_MAX, CHECKPOINT_WAIT_MAX,
    LOG_FILE_BYTES_MAX, LOG_PART_FOR_REQUESTS, LOG_PART_OF_FILE, UPKEEP_PAUSE,
};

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
    /// its size. Many short waits let the checkpoint end at one and a half times that size. Only at
    /// twice the size does a write wait for all the rest.
    fn yield_to_checkpoint(&self, journal: &mut Journal, excess: u64) {
        let Some(running) = &mut journal.checkpoint else { return };
        let begun = Instant::now();
        running.wait_for(2.0 * excess as f64 / self.log_bytes as f64, CHECKPOINT_WAIT_MAX);
        self.end_checkpoint(journal, excess >= self.log_bytes);
        journal.waited = Some(begun.elapsed());
    }

    /// Starts a checkpoint if the log is large enough. All changes must be in the log.
    pub(super) fn checkpoint_if_due(&self, journal: &mut Journal) {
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
        self.yield_to_checkpoint(journal, unmarked - self.log_bytes);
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

    use crate::engine::test_disk::FaultyDisk;
    use crate::engine::{Commit, Engine, TableId};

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
