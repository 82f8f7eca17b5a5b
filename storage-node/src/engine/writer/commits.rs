//! The writer thread: batches and their commits.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::time::Mono;
use service_kit::time::Clock;

use super::super::custody::Custody;
use super::super::error::{EngineError, StoreError};
use super::super::queue::{Gather, Taken};
use super::super::space::{Claim, Metered};
use super::admission::{Flush, apply_within};
use super::delayed::{Batch, Delayed};
use super::recovery::Recovery;
use super::{CommitHook, OnFailure, ReplacementPolicy, WriteJob, WriterParts, WriterState};
use crate::engine::{Commit, Engine, Headroom};
use crate::limits::{
    BUFFER_AGE_MAX, BUFFER_JOBS_MAX, COMMIT_BYTES_MAX, COMMIT_GATHER_TIME, COMMIT_JOBS_MAX,
    SPACE_CHECK_INTERVAL, UPKEEP_PAUSE,
};

/// The writer thread.
pub(super) struct Loop {
    pub(super) shared: Arc<WriterState>,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) place: Arc<dyn super::super::aside::Place>,
    pub(super) custody: Option<Arc<Custody>>,
    pub(super) clock: Clock,
    pub(super) on_failure: OnFailure,
    pub(super) commit_hook: Box<dyn CommitHook>,
    pub(super) replacement: Box<dyn ReplacementPolicy>,
    /// A failure from which the writer has not recovered yet.
    pub(super) broken: Option<EngineError>,
    pub(super) recovery: Recovery,
    pub(super) claim: Claim,
    /// Jobs that are committed before the queued ones.
    pub(super) first: Vec<Box<dyn WriteJob>>,
    pub(super) delayed: Delayed,
    pub(super) flush: Flush,
    /// Expected size of the next batch.
    expected: usize,
    /// Jobs that are committed to memory only.
    pub(super) unsynced: usize,
    pub(super) unsynced_since: Option<Mono>,
}

impl Loop {
    pub(super) fn new(shared: Arc<WriterState>, parts: WriterParts) -> Self {
        let mut claim = Claim::new(parts.home.space);
        // The replayed rows get their part of the reserve before any job is accepted.
        let replayed = parts.engine.unflushed();
        if replayed > 0 {
            claim.settle(0, replayed);
            shared.space.check_now();
        }
        let recovery = Recovery::new(parts.home.custody.as_deref());
        Self {
            claim,
            shared,
            engine: parts.engine,
            place: parts.home.place,
            custody: parts.home.custody,
            clock: parts.clock,
            on_failure: parts.on_failure,
            commit_hook: parts.commit_hook,
            replacement: parts.replacement,
            broken: None,
            recovery,
            first: Vec::new(),
            delayed: Delayed::default(),
            flush: Flush::default(),
            expected: 0,
            unsynced: 0,
            unsynced_since: None,
        }
    }

    pub(super) fn run(mut self) {
        loop {
            if let Some(error) = self.broken.take() {
                self.refuse_delayed(StoreError::Unavailable);
                if !self.recover(&error) {
                    return;
                }
                continue;
            }
            if !self.first.is_empty() {
                let first = std::mem::take(&mut self.first);
                self.commit(first);
                continue;
            }
            if self.is_in_doubt() {
                continue;
            }
            self.look_for_space();
            if self.broken.is_some() {
                continue;
            }
            let wait = match self.unsynced_since {
                Some(since) => BUFFER_AGE_MAX.saturating_sub(self.clock.mono().since(since)),
                None => SPACE_CHECK_INTERVAL,
            };
            if self.unsynced_since.is_some() && wait.is_zero() {
                self.commit(Vec::new());
                continue;
            }
            let (gather, wait) =
                (self.gather(), if self.delayed.len() > 0 { wait.min(UPKEEP_PAUSE) } else { wait });
            let no_room = self.flush.delays_values.then_some(Headroom { free: 0, bytes_per_s: 0 });
            let headroom = no_room.or_else(|| self.engine.headroom());
            // Small values may be queued behind many large ones.
            let bytes = if headroom.is_some() { usize::MAX } else { COMMIT_BYTES_MAX };
            match self.shared.queue.take(COMMIT_JOBS_MAX, bytes, Some(wait), gather) {
                Taken::Items(jobs) => self.commit_within(headroom, jobs),
                // Time to sync, to look at the disk, or to commit delayed values.
                Taken::Nothing => self.commit_within(headroom, Vec::new()),
                Taken::Closed => break,
            }
        }
        self.refuse_delayed(StoreError::Closed);
        self.end_flush();
        if self.unsynced > 0 {
            self.commit(Vec::new());
        }
    }

    /// Commits those of the `new` and the delayed jobs that fit into `headroom`.
    fn commit_within(&mut self, headroom: Option<Headroom>, new: Vec<Box<dyn WriteJob>>) {
        let Batch { jobs, waited_bytes, delay } =
            self.delayed.batch(new, headroom, self.clock.mono());
        for job in self.delayed.take_excess() {
            self.shared.metrics.rejected.inc();
            job.finish(Err(StoreError::Overloaded));
        }
        if !delay.is_zero() {
            self.shared.metrics.checkpoint_wait_seconds.observe(delay.as_secs_f64());
        }
        if waited_bytes > 0 {
            self.engine.note_waited(waited_bytes);
        }
        if !jobs.is_empty() {
            let durable = jobs.iter().any(|job| job.is_durable());
            self.expected = expected(self.expected, jobs.len(), durable);
            self.commit(jobs);
        }
    }

    fn refuse_delayed(&mut self, error: StoreError) {
        self.delayed.take_all().into_iter().for_each(|job| job.finish(Err(error)));
    }

    /// The number of jobs to wait for before the next batch, and the time limit; `None` if jobs
    /// come one by one.
    fn gather(&self) -> Option<Gather> {
        let together = self.expected > 1;
        together.then_some(Gather { items: self.expected, time: COMMIT_GATHER_TIME })
    }

    /// Commits one batch and answers it. An empty batch syncs the buffered writes.
    fn commit(&mut self, jobs: Vec<Box<dyn WriteJob>>) {
        let queued =
            i64::try_from(self.shared.queue.len() + self.delayed.len()).unwrap_or(i64::MAX);
        self.shared.metrics.queue_depth.set(queued);
        let now = self.clock.mono();
        self.shared.taken(now);
        let mut jobs = self.admit(jobs);
        if jobs.is_empty() && self.unsynced == 0 {
            return;
        }
        let buffered = self.unsynced + jobs.len();
        let durable = jobs.is_empty()
            || buffered >= BUFFER_JOBS_MAX
            || jobs.iter().any(|job| job.is_durable());
        let how = if durable { Commit::Durable } else { Commit::Buffered };
        let (commit_hook, metrics) = (&mut self.commit_hook, &self.shared.metrics);
        let (allowance, mut applied, mut spent) = (self.claim.allowance(), jobs.len(), 0);
        let result = self.shared.readers.inline(|| {
            self.engine.transact(how, &mut |tables| {
                let mut tables = Metered::new(tables);
                applied = apply_within(allowance, &mut jobs, &mut tables)?;
                jobs[..applied].iter_mut().for_each(|job| job.applied());
                commit_hook.seal(&mut tables)?;
                spent = tables.bytes;
                Ok(())
            })
        });
        commit_hook.end(result.is_ok());
        self.claim.settle(spent, self.engine.unflushed());
        let deferred = jobs.split_off(applied);
        metrics.batch_jobs.observe(jobs.len() as f64);
        metrics.commit_seconds.observe(self.clock.mono().since(now).as_secs_f64());
        metrics.log_bytes.set(i64::try_from(self.engine.log_bytes()).unwrap_or(i64::MAX));
        if let Some(wait) = self.engine.checkpoint_wait() {
            metrics.checkpoint_wait_seconds.observe(wait.as_secs_f64());
        }
        match result {
            Ok(()) => {
                if durable {
                    (self.unsynced, self.unsynced_since) = (0, None);
                } else {
                    self.unsynced += applied;
                    self.unsynced_since.get_or_insert(now);
                }
                jobs.into_iter().for_each(|job| job.finish(Ok(())));
                self.first = deferred;
            }
            Err(error) => {
                self.fail(error, jobs);
                deferred.into_iter().for_each(|job| job.finish(Err(StoreError::Unavailable)));
            }
        }
    }

    /// Refuses the queued jobs for `time`. False if the queue was closed and the writer must end.
    pub(super) fn refuse_for(&self, time: Duration) -> bool {
        let until = self.clock.mono().plus(time);
        loop {
            let left = self.clock.remaining(until);
            match self.shared.queue.take(COMMIT_JOBS_MAX, COMMIT_BYTES_MAX, Some(left), None) {
                Taken::Items(jobs) => {
                    for job in jobs {
                        let error = self.shared.refusal(job.as_ref());
                        job.finish(Err(error.unwrap_or(StoreError::Unavailable)));
                    }
                }
                Taken::Nothing => {}
                Taken::Closed => return false,
            }
            if self.clock.remaining(until).is_zero() {
                return true;
            }
        }
    }
}

/// The expected size of the next batch, after a batch of `jobs` for which `before` were expected.
/// Batches vary, so the number falls by at most about a quarter at a time. Buffered writes do not
/// wait: they share no sync.
pub(super) fn expected(before: usize, jobs: usize, durable: bool) -> usize {
    if durable { jobs.max(before - before.div_ceil(4)) } else { 0 }
}
