//! Returns free space of the files to the file system, on one thread, while the node serves.
//!
//! - The thread measures the pages in use.
//! - If the disk is nearly full and the free pages would end that, it punches holes for them. So
//!   free pages count as room.
//! - On request it compacts the files, see `run`.
//!
//! Not here: pages and rows (`redb_engine`), the levels of free space ([`super::space`]).

mod run;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use dynamo_core::time::WallMs;
use parking_lot::{Condvar, Mutex};
use service_kit::time::Clock;

use super::Engine;
use super::error::EngineError;
use super::redb_engine::RedbEngine;
use super::redb_engine::holes::Usage;
use super::space::{Headroom, Level, Space};
use crate::limits::{
    COMPACTION_ROOM_BYTES, ROOM_PART_OF_FILE, SPACE_CHECK_INTERVAL, USAGE_FLUSH_BYTES_MIN,
    USAGE_FLUSH_FILE_BYTES_MAX, USAGE_FLUSH_INTERVAL, USAGE_INTERVAL,
};
use crate::metrics::SpaceMetrics;

/// The reason why a compaction did not start or did not finish. No data is lost by any.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CompactionError {
    /// The disk has too few free bytes.
    #[error(
        "compaction needs {:.1} MB free on the disk, which has {:.1} MB: enlarge the volume, or remove other files from it",
        *.needed as f64 / 1e6,
        *.free as f64 / 1e6
    )]
    NoRoom { needed: u64, free: u64 },
    /// The process is stopping.
    #[error("the storage node is stopping")]
    Stopped,
    /// A file could not be read or written.
    #[error("compaction failed: {0}")]
    Engine(#[from] EngineError),
}

/// The end of a compaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactionOutcome {
    pub ended: WallMs,
    pub took: Duration,
    /// Bytes of the files on the disk.
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// `None` if it finished.
    pub error: Option<CompactionError>,
}

/// The sizes of the files, and their compaction.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CompactionStatus {
    pub is_running: bool,
    /// The finished fraction of the running compaction.
    pub progress: f64,
    /// Bytes that the files take on the disk, with the commit log.
    pub file_bytes: u64,
    /// Bytes of their pages in use. A compaction returns about the rest.
    pub used_bytes: u64,
    /// Free bytes without which a compaction is refused.
    pub room_needed: u64,
    /// Free bytes of the disk. The reserve counts if the disk is full.
    pub room_free: u64,
    /// The last compaction of this process.
    pub last: Option<CompactionOutcome>,
}

/// [`Engine::flush`] or [`Engine::checkpoint`].
type Flush = fn(&dyn Engine) -> Result<(), EngineError>;

/// The handle on the thread.
#[derive(Debug)]
pub struct Compactor {
    upkeep: Arc<Upkeep>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// The files, and the state that the thread shares with its handle.
#[derive(Debug)]
struct Upkeep {
    engines: Vec<Arc<dyn Engine>>,
    space: Arc<Space>,
    clock: Clock,
    metrics: SpaceMetrics,
    control: Mutex<Control>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Control {
    status: CompactionStatus,
    /// True from a request until its compaction begins.
    is_requested: bool,
    is_stopped: bool,
}

impl Compactor {
    /// Starts the thread for the files of one data directory.
    pub fn new(
        engines: Vec<Arc<dyn Engine>>,
        space: Arc<Space>,
        clock: Clock,
        metrics: SpaceMetrics,
    ) -> std::io::Result<Self> {
        let (control, changed) = (Mutex::default(), Condvar::new());
        let upkeep = Arc::new(Upkeep { engines, space, clock, metrics, control, changed });
        let own = Arc::clone(&upkeep);
        let builder = std::thread::Builder::new().name("store-compactor".to_owned());
        Ok(Self { upkeep, thread: Mutex::new(Some(builder.spawn(move || own.serve())?)) })
    }

    /// Starts a compaction. If one is running, another follows it, because the running one may keep
    /// values that were deleted after it began. The status shows both as one.
    pub fn start(&self) -> Result<(), CompactionError> {
        let mut control = self.upkeep.control.lock();
        let Control { status, is_requested, is_stopped } = &mut *control;
        if *is_stopped {
            return Err(CompactionError::Stopped);
        }
        if status.is_running {
            *is_requested = true;
            return Ok(());
        }
        if status.room_free < status.room_needed {
            let (needed, free) = (status.room_needed, status.room_free);
            return Err(CompactionError::NoRoom { needed, free });
        }
        *is_requested = true;
        (status.is_running, status.progress) = (true, 0.0);
        self.upkeep.changed.notify_all();
        Ok(())
    }

    /// The state at the last measurement.
    pub fn status(&self) -> CompactionStatus {
        self.upkeep.control.lock().status.clone()
    }

    /// Ends the thread, and a compaction after its current step. Blocks.
    pub fn stop(&self) {
        self.upkeep.control.lock().is_stopped = true;
        // The thread may be waiting for a check.
        self.upkeep
            .engines
            .iter()
            .filter_map(|engine| engine.file())
            .for_each(RedbEngine::begin_stop);
        self.upkeep.changed.notify_all();
        if let Some(Err(_)) = self.thread.lock().take().map(JoinHandle::join) {
            tracing::error!("the compactor thread panicked");
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Upkeep {
    fn serve(&self) {
        let (mut measured, mut flushed) = (None::<Instant>, Instant::now());
        let mut unflushed = 0;
        loop {
            let begun = Instant::now();
            let is_short = self.headroom().is_ok_and(|room| room.free < room.ample);
            if is_short || measured.is_none_or(|at| at.elapsed() >= USAGE_INTERVAL) {
                let before = std::mem::replace(&mut unflushed, self.unflushed_of_small_files());
                let is_at_rest = unflushed == before && unflushed >= USAGE_FLUSH_BYTES_MIN;
                let is_old = is_at_rest || flushed.elapsed() >= USAGE_FLUSH_INTERVAL;
                (measured, flushed) = (Some(begun), if is_old { begun } else { flushed });
                let is_pressing = is_at_rest || self.space.level() != Level::Ample;
                let flush: Flush = if is_pressing { |it| it.flush() } else { |it| it.checkpoint() };
                let usage = self.measure((is_old || is_pressing).then_some(flush));
                if let Err(error) = usage.and_then(|usage| self.relieve(usage)) {
                    // The writer reports a file that fails, and reopens it.
                    tracing::debug!(%error, "free pages could not be counted");
                }
            }
            let pause = SPACE_CHECK_INTERVAL.max(4 * begun.elapsed());
            let mut control = self.control.lock();
            let is_idle = |control: &mut Control| !control.is_stopped && !control.status.is_running;
            self.changed.wait_while_for(&mut control, is_idle, pause);
            match (control.is_stopped, control.status.is_running) {
                (_, true) => {
                    drop(control);
                    self.compact();
                }
                (true, false) => return,
                (false, false) => {}
            }
        }
    }

    fn unflushed_of_small_files(&self) -> u64 {
        let is_small = self.control.lock().status.file_bytes <= USAGE_FLUSH_FILE_BYTES_MAX;
        if is_small { self.engines.iter().map(|engine| engine.unflushed()).sum() } else { 0 }
    }

    fn is_stopped(&self) -> bool {
        self.control.lock().is_stopped
    }

    fn headroom(&self) -> Result<Headroom, EngineError> {
        let room = self.space.headroom().map_err(|error| EngineError::Io(error.to_string()))?;
        self.control.lock().status.room_free = room.free + room.reserve;
        Ok(room)
    }

    /// Free bytes for a few commits.
    fn working_room(&self, room: &Headroom) -> u64 {
        let files = self.engines.iter().filter_map(|engine| engine.file());
        let length = files.map(|file| file.length()).max().unwrap_or(0);
        COMPACTION_ROOM_BYTES.max(length.min(room.total) / ROOM_PART_OF_FILE)
    }

    /// True if `bytes` can be written. The reserve counts if the disk is full.
    fn has_room(&self, bytes: u64) -> Result<bool, EngineError> {
        let room = self.headroom()?;
        Ok(room.free + room.reserve >= bytes && self.space.level() != Level::Exhausted)
    }

    /// Measures all files and shows the result. With a `flush` it includes the latest deletes.
    fn measure(&self, flush: Option<Flush>) -> Result<Usage, EngineError> {
        let room = self.headroom()?;
        let working = self.working_room(&room);
        self.space.keep_free(working);
        let (mut all, mut needed) = (Usage::default(), 0);
        for engine in &self.engines {
            let Some(file) = engine.file() else { continue };
            // Measuring may write. It must not be the write that finds the disk full.
            if let Some(flush) = flush
                && self.has_room(engine.unflushed() + working / 2)?
            {
                flush(engine.as_ref())?;
            }
            let usage = file.usage(flush.is_some(), self.has_room(working / 2)?)?;
            all.allocated += usage.allocated;
            all.used += usage.used.min(usage.allocated);
            needed = needed.max(if file.can_release() { working } else { usage.used + room.low });
        }
        self.metrics.reclaimable_bytes.set(i64::try_from(all.reclaimable()).unwrap_or(i64::MAX));
        let log_bytes = self.space.log_bytes();
        let status = &mut self.control.lock().status;
        status.file_bytes = all.allocated + log_bytes;
        status.used_bytes = all.used;
        status.room_needed = needed;
        Ok(all)
    }

    /// Punches holes for the free pages if the disk is nearly full and then is not, or if the reserve
    /// runs out. Otherwise they stay, as deletes need them and other programs might take their blocks.
    fn relieve(&self, usage: Usage) -> Result<(), EngineError> {
        let room = self.headroom()?;
        let helps = room.free < room.ample && room.free + usage.reclaimable() >= room.ample;
        // A few pages are always free, between two commits.
        let pays =
            (helps || room.is_draining) && usage.reclaimable() >= 2 * self.working_room(&room);
        // It begins with a commit. If that failed, redb would refuse reads.
        if !pays || self.space.level() == Level::Exhausted {
            return Ok(());
        }
        let files = self.engines.iter().filter_map(|engine| engine.file());
        for file in files.filter(|file| file.can_release()) {
            file.release(&|| !self.is_stopped())?;
        }
        self.space.check_now();
        let bytes = usage.allocated.saturating_sub(self.measure(None)?.allocated);
        if bytes > 0 {
            tracing::info!(bytes, "the disk is nearly full: free pages were returned to it");
        }
        Ok(())
    }
}
