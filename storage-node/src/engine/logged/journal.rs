//! The open log, and the changes that are on their way into it.

use std::time::Duration;

use super::super::error::EngineError;
use super::carry::Carrying;
use super::checkpoint::Running;
use super::counts;
use super::frame::FrameBuffer;
use super::log::{Log, Tip};

/// The state that only writers use.
pub(super) struct Journal {
    /// The log, or the error that prevents writes until the engine is reopened.
    pub(super) log: Result<Log, EngineError>,
    /// It outlasts a failure of the log.
    pub(super) tip: Option<Tip>,
    /// Changes that are not in the log yet: buffered ones, and those of the current transaction.
    pub(super) frame: FrameBuffer,
    /// A checkpoint is either waiting here, or running.
    pub(super) carrying: Option<Carrying>,
    pub(super) checkpoint: Option<Running>,
    /// Bytes that the main file took on the disk when that checkpoint began.
    pub(super) allocated_before: Option<u64>,
    /// True if the current generation may have a long log. It is cleared only when a generation
    /// begins, since writes would otherwise find the log beyond its bound.
    pub(super) is_long: bool,
    /// True if the next generation must begin in the other file of the log.
    pub(super) must_turn: bool,
    /// True while the disk has no room for a long log.
    pub(super) is_disk_low: bool,
    /// See [`crate::engine::Engine::checkpoint_wait`].
    pub(super) waited: Option<Duration>,
    /// See [`crate::engine::Engine::note_waited`].
    pub(super) waited_bytes: u64,
}

impl Journal {
    pub(super) fn new() -> Self {
        Self {
            log: Err(EngineError::Closed),
            tip: None,
            frame: FrameBuffer::new(),
            carrying: None,
            checkpoint: None,
            allocated_before: None,
            is_long: true,
            must_turn: false,
            is_disk_low: false,
            waited: None,
            waited_bytes: 0,
        }
    }

    /// Bytes of the log since the last checkpoint began.
    pub(super) fn unmarked(&self) -> u64 {
        self.log.as_ref().map_or(0, Log::unmarked)
    }

    /// Changes the log. After an error it accepts nothing more.
    pub(super) fn change_log(
        &mut self,
        change: impl FnOnce(&mut Log, &mut FrameBuffer) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let log = self.log.as_mut().map_err(|error| error.clone())?;
        change(log, &mut self.frame).inspect_err(|error| self.log = Err(error.clone()))
    }

    /// Writes and syncs the pending changes, after which the tables have so many `rows`.
    pub(super) fn append(&mut self, rows: &[u64]) -> Result<(), EngineError> {
        let has_room = self.is_long && !self.is_disk_low;
        self.tip = self.log.as_ref().ok().map(Log::tip).or(self.tip);
        self.change_log(|log, frame| {
            if frame.len() == 0 {
                return Ok(());
            }
            counts::write(frame, rows)?;
            log.append(frame, has_room)
        })?;
        if let (Some(tip), Ok(log)) = (&mut self.tip, &self.log) {
            tip.synced = log.next;
        }
        Ok(())
    }
}
