//! The writer and the free space: it claims room before it accepts values, see
//! [`super::super::space`].
//!
//! Claims are estimates, which a checkpoint turns into facts. So values that find no room wait for a
//! checkpoint before they are refused. Invariant: the writer itself, and so a delete, waits for one only
//! when the reserve runs out.

use std::sync::Arc;
use std::thread::JoinHandle;

use dynamo_core::operators::store_status::StoreStatus;

use super::super::error::{EngineError, StoreError};
use super::super::space::{Level, Metered, Shortage, bytes_of_job};
use super::WriteJob;
use super::commits::Loop;
use crate::limits::SPACE_COMMIT_BYTES;

/// A checkpoint that the writer has asked for because the disk is nearly full.
#[derive(Default)]
pub(super) struct Flush {
    /// The thread that waits for it.
    thread: Option<JoinHandle<Result<(), EngineError>>>,
    /// True while values wait for it.
    pub(super) delays_values: bool,
    /// True if values have waited for one, and none has been granted room since.
    is_tried: bool,
}

/// Bytes of the allowance that a job needs.
fn needs(job: &dyn WriteJob) -> u64 {
    if job.adds_values() { bytes_of_job(job.bytes()) } else { 0 }
}

/// Applies the first job, and the next ones while `allowance` lasts. Returns their number. A small
/// change rewrites its whole record, so the space that a job takes is known only afterwards.
pub(super) fn apply_within(
    allowance: u64,
    jobs: &mut [Box<dyn WriteJob>],
    tables: &mut Metered<'_>,
) -> Result<usize, EngineError> {
    for (done, job) in jobs.iter_mut().enumerate() {
        if done > 0 && needs(job.as_ref()) > allowance.saturating_sub(tables.bytes) {
            return Ok(done);
        }
        job.apply(tables)?;
    }
    Ok(jobs.len())
}

impl Loop {
    /// Checks the free space of the disk, and updates the state.
    pub(super) fn look_for_space(&mut self) {
        if self.flush.thread.as_ref().is_some_and(JoinHandle::is_finished) {
            self.end_flush();
        }
        let now = self.clock.mono();
        // Neither a full disk nor an idle writer needs an allowance.
        let keeps = self.shared.space.level() == Level::Ample && !self.claim.has_lapsed(now);
        let owed = self.engine.unflushed();
        self.claim.settle(if keeps { 0 } else { u64::MAX }, owed);
        let unwritten = if self.flush.delays_values { self.engine.unwritten() } else { owed };
        self.claim.note_written(owed.saturating_sub(unwritten));
        let level = self.shared.space.check(now);
        self.show_level(level);
        self.engine.fit_log(self.shared.space.spare());
        self.flush.delays_values &= level == Level::Ample;
        // Early checkpoints keep the log from growing into the room for deletes.
        if level == Level::Low && self.engine.log_bytes() >= SPACE_COMMIT_BYTES {
            self.begin_flush();
            if !self.shared.space.has_room_for_deletes(self.engine.unwritten()) {
                self.end_flush();
            }
        }
    }

    fn show_level(&self, level: Level) {
        let state = self.shared.state();
        let next = if level == Level::Ample { StoreStatus::Healthy } else { StoreStatus::Full };
        if state.takes_writes() && state != next {
            self.shared.set_state(next);
        }
    }

    /// Begins to write the changes of the log into the file. False if that is not possible.
    fn begin_flush(&mut self) -> bool {
        if self.flush.thread.is_none() && self.broken.is_none() {
            let engine = Arc::clone(&self.engine);
            let builder = std::thread::Builder::new().name("store-flush".to_owned());
            match builder.spawn(move || engine.flush()) {
                Ok(thread) => self.flush.thread = Some(thread),
                Err(error) => self.fail(EngineError::Io(error.to_string()), Vec::new()),
            }
        }
        self.flush.thread.is_some()
    }

    /// Waits for the end of that. The log then returns its space.
    pub(super) fn end_flush(&mut self) {
        let Some(thread) = self.flush.thread.take() else { return };
        self.flush.is_tried |= std::mem::take(&mut self.flush.delays_values);
        match thread.join().unwrap_or(Err(EngineError::Closed)) {
            Ok(()) => {
                self.engine.fit_log(0);
                self.claim.settle(0, self.engine.unflushed());
            }
            Err(error) => self.fail(error, Vec::new()),
        }
    }

    /// Answers the jobs that have expired or for which there is no room, and returns the others,
    /// unless it delays them.
    /// The allowance covers at least the first of these that adds values.
    pub(super) fn admit(&mut self, mut jobs: Vec<Box<dyn WriteJob>>) -> Vec<Box<dyn WriteJob>> {
        loop {
            jobs = self.sort_out(jobs);
            let wanted = jobs.iter().map(|job| needs(job.as_ref())).sum();
            let first = jobs.iter().position(|job| job.adds_values());
            let Some(first) = first.filter(|_| wanted > self.claim.allowance()) else {
                return jobs;
            };
            if self.flush.delays_values {
                // It cannot wait, because a delete of its key follows.
                self.shared.refuse(jobs.remove(first), StoreError::Full);
                continue;
            }
            let least = needs(jobs[first].as_ref());
            let Err(shortage) = self.claim.renew(least, wanted, self.clock.mono()) else {
                self.flush.is_tried = false;
                return jobs;
            };
            if !self.flush.is_tried && self.engine.unflushed() > 0 && self.begin_flush() {
                self.flush.delays_values = true;
                self.delayed.put_back(jobs, self.clock.mono());
                return Vec::new();
            }
            if shortage == Shortage::Low {
                self.shared.space.refuse_values();
                self.show_level(self.shared.space.level());
            }
            self.shared.refuse(jobs.remove(first), StoreError::Full);
        }
    }

    fn sort_out(&self, jobs: Vec<Box<dyn WriteJob>>) -> Vec<Box<dyn WriteJob>> {
        let now = self.clock.mono();
        let mut kept = Vec::with_capacity(jobs.len());
        for job in jobs {
            if job.deadline().is_some_and(|at| at <= now) {
                job.finish(Err(StoreError::Expired));
            } else if let Some(error) = self.shared.refusal(job.as_ref()) {
                self.shared.refuse(job, error);
            } else {
                kept.push(job);
            }
        }
        kept
    }
}
