//! Tracks a suspect file, from the first sign of damage to the end of its integrity check.
//!
//! Invariant: the file stays marked until a check passes, so a check interrupted by a shutdown or
//! crash is repeated at the next start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use prometheus::Gauge;
use service_kit::disk::suspect::Mark;
use service_kit::readiness::report_activity;

use super::super::error::EngineError;
use super::RedbEngine;
use super::check::check;
use super::errors::read_error;
use super::file::Blocks;
use crate::limits::CHECK_LOG_INTERVAL;

/// The offset and the length of the last read that has failed.
pub(super) type FailedRead = Arc<Mutex<Option<(u64, usize)>>>;

pub(super) struct Suspicion {
    /// `None` if the file has no path of its own.
    pub(super) mark: Option<Mark>,
    pub(super) failed_read: FailedRead,
    /// Shows the finished fraction of a check.
    checked: Option<Gauge>,
    /// See [`RedbEngine::note_failure`].
    is_raised: AtomicBool,
    /// See [`RedbEngine::begin_stop`].
    is_stopping: AtomicBool,
}

impl Suspicion {
    /// The opening of a marked file counts as a part of its check.
    pub(super) fn new(mark: Option<Mark>, checked: Option<Gauge>) -> Self {
        let suspicion = Self {
            mark,
            failed_read: Arc::default(),
            checked,
            is_raised: false.into(),
            is_stopping: false.into(),
        };
        suspicion.show(if suspicion.is_marked() { 0.0 } else { 1.0 });
        suspicion
    }

    pub(super) fn is_marked(&self) -> bool {
        self.mark.as_ref().is_some_and(Mark::is_made)
    }

    fn show(&self, part: f64) {
        self.checked.iter().for_each(|gauge| gauge.set(part));
        if part < 1.0 {
            report_activity(format!("checking a suspect file: {:.0} %", (100.0 * part).floor()));
        }
    }

    /// Repeats the read that has failed. Opening a large file reads few pages, so it would otherwise
    /// succeed despite a bad sector, and the file would fail again and again.
    pub(super) fn repeat_failed_read(&self, blocks: &dyn Blocks) -> Result<(), EngineError> {
        let mut failed = self.failed_read.lock();
        let Some((offset, length)) = *failed else { return Ok(()) };
        let read = blocks.read(offset, &mut vec![0; length]).map_err(read_error);
        if matches!(read, Err(EngineError::Unreadable(_))) {
            return read;
        }
        *failed = None;
        Ok(())
    }

    /// Checks the file, and shows the progress.
    pub(super) fn check(&self, blocks: &dyn Blocks) -> Result<(), EngineError> {
        if let Some(Err(error)) = self.mark.as_ref().map(Mark::make) {
            tracing::warn!(%error, "a file could not be marked as suspect");
        }
        let mut logged = Instant::now();
        self.show(0.0);
        let checked = check(blocks, &mut |part| {
            self.show(part);
            if logged.elapsed() >= CHECK_LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!(percent = (100.0 * part) as u8, "checking the file");
            }
            if self.is_stopping.load(Ordering::Acquire) { Err(EngineError::Closed) } else { Ok(()) }
        });
        self.show(1.0);
        checked?;
        if let Some(Err(error)) = self.mark.as_ref().map(Mark::remove) {
            tracing::warn!(%error, "failed to remove the marker of a suspect file");
        }
        Ok(())
    }
}

impl RedbEngine {
    /// Tells the writer of a failure in other work than its own, if that is a sign of damage.
    pub(crate) fn note_failure(&self, error: &EngineError) {
        if matches!(error, EngineError::Damaged(_)) {
            self.suspicion.is_raised.store(true, Ordering::Release);
        }
    }

    /// True if [`Self::note_failure`] has seen damage since the last call.
    pub(crate) fn take_damage(&self) -> bool {
        self.suspicion.is_raised.swap(false, Ordering::AcqRel)
    }

    /// True after [`Self::begin_stop`].
    pub(crate) fn is_stopping(&self) -> bool {
        self.suspicion.is_stopping.load(Ordering::Acquire)
    }

    /// Ends a running check and all later ones with [`EngineError::Closed`]. For a process that
    /// stops, since a check may take hours. Flushes no longer wait for their checkpoint either.
    pub(crate) fn begin_stop(&self) {
        self.suspicion.is_stopping.store(true, Ordering::Release);
    }
}
