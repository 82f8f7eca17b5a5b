//! One compaction. It first empties the commit log, so that no file keeps a value that was deleted
//! before. Each file then uses the first strategy for which the disk has room:
//!
//! 1. It is copied.
//! 2. Its free pages are released, and it is copied.
//! 3. Its rows are packed in place, the free pages are released, and it is copied if that fits now.
//!    If not, it keeps its length, but takes no more blocks than a copy would.
//!
//! A copy never uses space that values need. After each step the thread sleeps for as long as the
//! step took, leaving most of the disk and CPU to requests.
//!
//! If it finds damage, the writer of that file has it checked.

use std::time::Instant;

use super::super::Engine;
use super::super::redb_engine::RedbEngine;
use super::super::space::{Headroom, Level};
use super::{CompactionError, CompactionOutcome, Control, Upkeep};

/// A part of the whole work, as the fractions at which it begins and ends.
#[derive(Debug, Clone, Copy)]
struct Span(f64, f64);

impl Span {
    fn at(self, part: f64) -> f64 {
        self.0 + part * (self.1 - self.0)
    }
}

impl Upkeep {
    /// Compacts all files, and records the outcome.
    pub(super) fn compact(&self) {
        let begun = Instant::now();
        self.control.lock().is_requested = false;
        self.metrics.compacting.set(1);
        let bytes = |flush| {
            let measured =
                self.measure(flush).map(|usage| usage.allocated + self.space.log_bytes());
            measured.unwrap_or_else(|_| self.control.lock().status.file_bytes)
        };
        let bytes_before = bytes(Some(|engine| engine.flush()));
        tracing::info!(bytes = bytes_before, "compaction begins");
        let error = self.compact_files().err();
        let bytes_after = bytes(None);
        match &error {
            None => tracing::info!(bytes_before, bytes_after, "compaction is done"),
            Some(error) => {
                tracing::warn!(%error, bytes_before, bytes_after, "compaction ended early")
            }
        }
        self.metrics.compacting.set(0);
        let (ended, took) = (self.clock.wall(), begun.elapsed());
        let Control { status, is_requested, .. } = &mut *self.control.lock();
        status.last = Some(CompactionOutcome { ended, took, bytes_before, bytes_after, error });
        (status.is_running, status.progress) = (*is_requested, 0.0);
    }

    fn compact_files(&self) -> Result<(), CompactionError> {
        let total = self.control.lock().status.used_bytes.max(1) as f64;
        let mut done = 0.0;
        for engine in &self.engines {
            let Some(file) = engine.file() else { continue };
            let used = file.usage(false, false).inspect_err(|error| file.note_failure(error))?.used;
            let end = (done + used as f64 / total).min(1.0);
            let compacted = self.compact_with_log(engine.as_ref(), file, Span(done, end));
            if let Err(CompactionError::Engine(error)) = &compacted {
                file.note_failure(error);
            }
            compacted?;
            done = end;
        }
        Ok(())
    }

    fn compact_with_log(
        &self,
        engine: &dyn Engine,
        file: &RedbEngine,
        span: Span,
    ) -> Result<(), CompactionError> {
        let working = self.working_room(&self.headroom()?);
        if !self.has_room(engine.unflushed() + working / 2)? {
            // This makes room for the checkpoint.
            self.compact_file(file, span)?;
        }
        self.ensure_available(engine.unflushed() + working / 2)?;
        engine.empty_log()?;
        self.compact_file(file, span)
    }

    fn compact_file(&self, file: &RedbEngine, span: Span) -> Result<(), CompactionError> {
        self.ensure_working_room()?;
        match self.copy(file, span) {
            Err(CompactionError::NoRoom { .. }) if file.can_release() => {}
            copied => return copied,
        }
        self.release(file)?;
        // The latest deletes may have lacked room until now.
        self.measure(Some(|engine| engine.flush()))?;
        match self.copy(file, span) {
            Err(CompactionError::NoRoom { .. }) => {}
            copied => return copied,
        }
        self.pack(file, Span(span.0, span.at(0.6)))?;
        self.release(file)?;
        match self.copy(file, Span(span.at(0.6), span.1)) {
            Err(CompactionError::NoRoom { .. }) => Ok(()),
            copied => copied,
        }
    }

    /// Makes sure that a few commits find room, with the reserve if necessary.
    fn ensure_working_room(&self) -> Result<(), CompactionError> {
        self.ensure_available(self.working_room(&self.headroom()?))
    }

    fn ensure_available(&self, needed: u64) -> Result<(), CompactionError> {
        let room = self.headroom()?;
        let free = room.free + room.reserve;
        if self.has_room(needed)? { Ok(()) } else { Err(CompactionError::NoRoom { needed, free }) }
    }

    /// Makes sure that `bytes` can be written without making the node refuse more than it does.
    fn ensure_room(&self, bytes: u64) -> Result<(), CompactionError> {
        let room = self.headroom()?;
        let takes_values = self.space.level() == Level::Ample || room.free >= room.ample;
        let needed = bytes + self.working_room(&room) + if takes_values { room.low } else { 0 };
        if room.free < needed {
            return Err(CompactionError::NoRoom { needed, free: room.free });
        }
        Ok(())
    }

    fn release(&self, file: &RedbEngine) -> Result<(), CompactionError> {
        self.ensure_working_room()?;
        Ok(file.release(&|| !self.is_stopped())?)
    }

    fn copy(&self, file: &RedbEngine, span: Span) -> Result<(), CompactionError> {
        self.ensure_room(file.usage(true, true)?.used)?;
        let mut cursor = file.cursor()?;
        let mut copy = || {
            file.begin_copy(&cursor)?;
            while !cursor.is_done() {
                let begun = Instant::now();
                self.ensure_room(0)?;
                file.copy_step(&mut cursor)?;
                self.rest(begun, span.at(cursor.progress()))?;
            }
            Ok(file.adopt_copy()?)
        };
        let copied: Result<(), CompactionError> = copy();
        let dropped = file.drop_copy();
        copied.and(dropped.map_err(CompactionError::from))
    }

    fn pack(&self, file: &RedbEngine, span: Span) -> Result<(), CompactionError> {
        let mut cursor = file.cursor()?;
        let available = |room: Headroom| room.free + room.reserve;
        let mut after_release = available(self.headroom()?);
        while !cursor.is_done() {
            let begun = Instant::now();
            // New pages may fill holes, while the replaced ones keep their blocks.
            let room = self.headroom()?;
            let is_short = self.ensure_room(self.working_room(&room)).is_err();
            if is_short && available(room) + self.working_room(&room) / 2 < after_release {
                self.release(file)?;
                after_release = available(self.headroom()?);
            }
            self.ensure_working_room()?;
            file.pack_step(&mut cursor)?;
            self.rest(begun, span.at(cursor.progress()))?;
        }
        Ok(())
    }

    /// Shows the `progress` after a step, and rests for as long as the step took.
    fn rest(&self, begun: Instant, progress: f64) -> Result<(), CompactionError> {
        let mut control = self.control.lock();
        control.status.progress = control.status.progress.max(progress);
        let goes_on = |control: &mut Control| !control.is_stopped;
        self.changed.wait_while_for(&mut control, goes_on, begun.elapsed());
        if control.is_stopped { Err(CompactionError::Stopped) } else { Ok(()) }
    }
}
