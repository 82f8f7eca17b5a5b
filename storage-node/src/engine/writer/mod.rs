//! The one writer of a file. It takes all waiting jobs, applies them in one transaction, commits,
//! and only then answers (group commit). During a commit the next batch gathers. A sync costs the
//! same for one job as for many. So if several jobs came together lately, the writer waits for as
//! many again, at most [`COMMIT_GATHER_TIME`]. If jobs come one by one, it does not wait.
//!
//! | module | what |
//! |---|---|
//! | `admission` | room on the disk for the jobs of a batch |
//! | `closure` | jobs made of closures |
//! | `commits` | the thread: batches and commits |
//! | `delayed` | values that wait for a checkpoint without blocking smaller ones |
//! | `recovery` | recovery after a failure |
//! | `renewal` | replacing a damaged file by an empty one |
//!
//! A batch of buffered jobs is committed to memory. It is synced after [`BUFFER_AGE_MAX`], or with
//! the [`BUFFER_JOBS_MAX`]th such job, whichever is first.
//!
//! After any failure the file accepts no writes until it is reopened. A failed sync may have
//! dropped the dirty pages, so a second sync could acknowledge lost data. Reads go on.
//!
//! [`COMMIT_GATHER_TIME`]: crate::limits::COMMIT_GATHER_TIME
//! [`BUFFER_AGE_MAX`]: crate::limits::BUFFER_AGE_MAX
//! [`BUFFER_JOBS_MAX`]: crate::limits::BUFFER_JOBS_MAX

mod admission;
mod closure;
mod commits;
mod delayed;
mod recovery;
mod renewal;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::thread::JoinHandle;

use dynamo_core::id::KeyHash;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::time::Clock;
use tokio::sync::watch;

use self::commits::Loop;
use super::aside::Place;
use super::custody::Custody;
use super::error::{EngineError, StoreError};
use super::queue::{Queue, Rejected};
use super::readers::Readers;
use super::space::{Level, Space};
use crate::engine::{Engine, Tables};
use crate::limits::{STORE_QUEUE_BYTES_MAX, STORE_QUEUE_MAX};
use crate::metrics::FileMetrics;

pub(crate) use self::closure::{JobOptions, Queued, job};
#[cfg(test)]
pub(crate) use self::renewal::RenewStep;
pub(crate) use self::renewal::{ReplacementPolicy, SuspectedDamage};

/// One change of the file, from the request to the response.
pub(crate) trait WriteJob: Send {
    /// Bytes it holds in memory, for the queue's bound.
    fn bytes(&self) -> usize;

    /// True if its response must wait for the sync.
    fn is_durable(&self) -> bool;

    /// True if it adds values. A full disk refuses such jobs.
    fn adds_values(&self) -> bool {
        false
    }

    /// The keys that it writes. It never overtakes a job with one of them.
    fn keys(&self) -> Vec<KeyHash> {
        Vec::new()
    }

    /// The time after which no caller waits for the response.
    fn deadline(&self) -> Option<Mono> {
        None
    }

    /// Reads and writes the tables. An error aborts the whole batch. So the job keeps a failure of
    /// its own (a refusal, an unreadable record) for [`Self::finish`].
    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError>;

    /// Called when the whole batch is applied, before its sync. Tasks that are woken here run
    /// together, so their operations share messages.
    fn applied(&mut self) {}

    /// Answers the request, after the commit or instead of it.
    fn finish(self: Box<Self>, committed: Result<(), StoreError>);
}

/// Called after a failed commit, before its jobs are answered.
pub(crate) type OnFailure = Box<dyn Fn() + Send>;

/// A commit hook: adds its own writes to the transaction of each batch.
pub(crate) trait CommitHook: Send {
    /// Makes the last writes of the transaction, after all jobs of the batch.
    fn seal(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError>;

    /// Called after the commit, before the jobs are answered. If it failed, the content of the disk
    /// is unknown until [`Self::reopened`].
    fn end(&mut self, committed: bool);

    /// Called after the file was reopened. Unsynced writes may be missing, and the file may be
    /// empty.
    fn reopened(&mut self, engine: &dyn Engine);
}

/// The no-op commit hook, for files whose jobs make all writes themselves.
pub(crate) struct NoHook;

impl CommitHook for NoHook {
    fn seal(&mut self, _: &mut dyn Tables) -> Result<(), EngineError> {
        Ok(())
    }

    fn end(&mut self, _: bool) {}

    fn reopened(&mut self, _: &dyn Engine) {}
}

/// The location of a file, and the free space there.
#[derive(Debug, Clone)]
pub struct Location {
    /// The location of the file.
    pub(crate) place: Arc<dyn Place>,
    /// The free space on its disk.
    pub(crate) space: Arc<Space>,
    /// The consent that setting the file aside needs; `None` if its content can be spared.
    pub(crate) custody: Option<Arc<Custody>>,
}

impl Location {
    /// A file at `place`. All files of its directory share `space`.
    pub fn new(
        place: super::aside::FilePlace,
        space: Arc<Space>,
        custody: Option<Arc<Custody>>,
    ) -> Self {
        Self { place: Arc::new(place), space, custody }
    }
}

/// The parts that a writer needs.
pub(crate) struct WriterParts {
    /// Name of the thread.
    pub(crate) name: &'static str,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) home: Location,
    pub(crate) clock: Clock,
    pub(crate) metrics: FileMetrics,
    pub(crate) on_failure: OnFailure,
    pub(crate) commit_hook: Box<dyn CommitHook>,
    pub(crate) replacement: Box<dyn ReplacementPolicy>,
}

/// The handle on a writer thread.
pub(crate) struct Writer {
    shared: Arc<WriterState>,
    engine: Arc<dyn Engine>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("state", &self.state()).finish_non_exhaustive()
    }
}

struct WriterState {
    queue: Queue<Box<dyn WriteJob>>,
    state: AtomicU8,
    watch: watch::Sender<StoreStatus>,
    /// See [`Writer::reopen_failure`]. A change of `state` follows each change.
    reopen_failure: Mutex<Option<String>>,
    space: Arc<Space>,
    /// True while a check is queued.
    checking: AtomicBool,
    /// Arrival time of the oldest waiting job in microseconds; 0 if no job waits.
    first_at: AtomicU64,
    readers: Readers,
    clock: Clock,
    metrics: FileMetrics,
}

impl WriterState {
    /// Notes that a job was queued.
    fn came(&self) {
        if self.first_at.load(Ordering::Relaxed) == 0 {
            self.first_at.store(self.clock.mono().0.max(1), Ordering::Relaxed);
        }
    }

    /// Notes that a batch was taken, and records the longest waiting time in it.
    fn taken(&self, now: Mono) {
        let first = self.first_at.swap(0, Ordering::Relaxed);
        if first > 0 {
            self.metrics.queue_wait_seconds.observe(now.since(Mono(first)).as_secs_f64());
        }
    }

    fn state(&self) -> StoreStatus {
        StoreStatus::from_number(self.state.load(Ordering::Acquire))
    }

    fn set_state(&self, state: StoreStatus) {
        self.state.store(state as u8, Ordering::Release);
        self.metrics.state.set(i64::from(state as u8));
        self.watch.send_replace(state);
    }

    /// Answers a job with its refusal.
    fn refuse(&self, job: Box<dyn WriteJob>, error: StoreError) {
        if error == StoreError::Full {
            self.metrics.refused_full.inc();
        }
        job.finish(Err(error));
    }

    /// The reason why a job is refused now; `None` if it is not.
    fn refusal(&self, job: &dyn WriteJob) -> Option<StoreError> {
        match self.state() {
            StoreStatus::Healthy => None,
            StoreStatus::Full => {
                let room = match self.space.level() {
                    Level::Ample => true,
                    Level::Low => !job.adds_values(),
                    Level::Exhausted => false,
                };
                (!room).then_some(StoreError::Full)
            }
            _ => {
                // A full disk is reported as such. All other reasons are reported as unavailable.
                let full = self.space.level() == Level::Exhausted;
                Some(if full { StoreError::Full } else { StoreError::Unavailable })
            }
        }
    }
}

impl Writer {
    /// Starts the writer of an open file.
    pub(crate) fn start(parts: WriterParts) -> std::io::Result<Self> {
        let shared = Arc::new(WriterState {
            queue: Queue::new(STORE_QUEUE_MAX, STORE_QUEUE_BYTES_MAX),
            state: AtomicU8::new(StoreStatus::Healthy as u8),
            watch: watch::channel(StoreStatus::Healthy).0,
            reopen_failure: Mutex::default(),
            space: Arc::clone(&parts.home.space),
            checking: AtomicBool::new(false),
            first_at: AtomicU64::new(0),
            readers: Readers::new(
                Arc::clone(&parts.engine),
                parts.clock.clone(),
                parts.metrics.clone(),
            ),
            clock: parts.clock.clone(),
            metrics: parts.metrics.clone(),
        });
        let (name, engine) = (parts.name.to_owned(), Arc::clone(&parts.engine));
        let run = Loop::new(Arc::clone(&shared), parts);
        let thread = std::thread::Builder::new().name(name).spawn(move || run.run())?;
        Ok(Self { shared, engine, thread: Mutex::new(Some(thread)) })
    }

    /// Queues a job; one that cannot be queued is finished at once, with the reason.
    pub(crate) fn submit(&self, job: Box<dyn WriteJob>) {
        let stalled = self.shared.space.is_stalled().then_some(StoreError::Unavailable);
        if let Some(error) = stalled.or_else(|| self.shared.refusal(job.as_ref())) {
            self.shared.refuse(job, error);
            return;
        }
        let bytes = job.bytes();
        if let Err((job, rejected)) = self.shared.queue.push(job, bytes) {
            job.finish(Err(match rejected {
                Rejected::Full => {
                    self.shared.metrics.rejected.inc();
                    StoreError::Overloaded
                }
                Rejected::Closed => StoreError::Closed,
            }));
            return;
        }
        self.shared.came();
    }

    /// Queues an empty commit, after a read has failed. After some failures the engine answers no
    /// calls until the file is reopened, and only a commit detects this.
    pub(crate) fn check(&self) {
        if !self.shared.checking.swap(true, Ordering::AcqRel) {
            let shared = Arc::clone(&self.shared);
            let finish = move |_| shared.checking.store(false, Ordering::Release);
            self.submit(job(JobOptions::DURABLE, |_| Ok(()), finish));
        }
    }

    /// The readers of the file. Jobs preload their rows with them before they are queued.
    pub(crate) fn readers(&self) -> &Readers {
        &self.shared.readers
    }

    /// The current state of the file.
    pub(crate) fn state(&self) -> StoreStatus {
        self.shared.state()
    }

    /// The reason why the file could not be reopened, until it is open again.
    pub(crate) fn reopen_failure(&self) -> Option<String> {
        self.shared.reopen_failure.lock().clone()
    }

    /// Changes of the state.
    pub(crate) fn watch(&self) -> watch::Receiver<StoreStatus> {
        self.shared.watch.subscribe()
    }

    /// Jobs waiting.
    pub(crate) fn queue_len(&self) -> usize {
        self.shared.queue.len()
    }

    /// Finishes the queued jobs, syncs, and ends the thread. True if all acknowledged writes are on
    /// disk.
    pub(crate) fn stop(&self) -> bool {
        self.shared.queue.close();
        if let Some(file) = self.engine.file() {
            file.begin_stop();
        }
        let thread = self.thread.lock().take();
        let joined = thread.is_none_or(|thread| thread.join().is_ok());
        joined && self.state().takes_writes()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop();
    }
}
