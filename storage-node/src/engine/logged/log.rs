//! The commit log: two files that are written in turn. While a checkpoint writes the changes of one
//! into the main file, the other takes new frames. Then the first is overwritten from its start,
//! which costs the file system less than growing a file.
//!
//! The main file stores a position: it has all frames with smaller numbers. The other frames must
//! follow each other without a gap. A frame is synced before the next one is written, so only the
//! last one can be torn, and it was not acknowledged. Any other missing frame means damage.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use redb::StorageBackend;

use super::super::error::EngineError;
use super::super::redb_engine::errors::{read_error, write_error};
use super::frame::{BLOCK, Change, Frame, FrameBuffer, read_frame};

/// Number of files.
pub(crate) const SEGMENTS: usize = 2;

/// Bytes by which a file grows.
const GROWTH: u64 = 256 * 1024;

/// Opens a file of the log, or creates it durably.
pub(crate) type OpenSegment =
    Box<dyn Fn(usize) -> io::Result<Box<dyn StorageBackend>> + Send + Sync>;

#[derive(Debug)]
struct Segment {
    file: Box<dyn StorageBackend>,
    length: u64,
}

/// An open log.
#[derive(Debug)]
pub(super) struct Log {
    segments: [Segment; SEGMENTS],
    /// Identifies the log. Frames of other logs in its files are ignored.
    pub(super) id: u64,
    /// Number of the next frame.
    pub(super) next: u64,
    /// The file that is written, and the offset of its next frame.
    current: usize,
    end: u64,
    /// The offset in that file at which the last checkpoint began, and the time.
    mark: u64,
    begun: Instant,
}

impl Log {
    /// Opens the files of log `id`, whose frames count from number `next`.
    pub(super) fn open(open: &OpenSegment, id: u64, next: u64) -> Result<Self, EngineError> {
        let segment = |number| {
            let file = open(number).map_err(read_error)?;
            let length = file.len().map_err(read_error)?;
            Ok(Segment { file, length })
        };
        let segments = [segment(0)?, segment(1)?];
        Ok(Self { segments, id, next, current: 0, end: 0, mark: 0, begun: Instant::now() })
    }

    /// True if a file of the log is empty. A file that was ever in use is not.
    pub(super) fn is_missing(&self) -> bool {
        self.segments.iter().any(|segment| segment.length == 0)
    }

    /// Grows empty files, so that a later start notices if one is missing.
    pub(super) fn settle(&mut self) -> Result<(), EngineError> {
        for segment in self.segments.iter_mut().filter(|segment| segment.length == 0) {
            segment.file.set_len(GROWTH).map_err(write_error)?;
            segment.file.sync_data().map_err(write_error)?;
            segment.length = GROWTH;
        }
        Ok(())
    }

    /// The changes of the frames from number `next`, in order. New frames get the numbers after
    /// them.
    ///
    /// Returns [`EngineError::Damaged`] if one is missing.
    pub(super) fn read(&mut self) -> Result<Vec<Vec<Change>>, EngineError> {
        let mut frames = Vec::new();
        for segment in &self.segments {
            let mut file = vec![0; usize::try_from(segment.length).unwrap_or(usize::MAX)];
            segment.file.read(0, &mut file).map_err(read_error)?;
            let file = Bytes::from(file);
            let mut at = 0;
            while at < file.len() {
                let frame = read_frame(&file, at, self.id)?;
                at += frame.as_ref().map_or(BLOCK, Frame::size);
                frames.extend(frame.filter(|frame| frame.number >= self.next));
            }
        }
        frames.sort_by_key(|frame| frame.number);
        for frame in &frames {
            if frame.number != self.next {
                let what = format!("commit {} is missing in the log", self.next);
                return Err(EngineError::Damaged(what));
            }
            self.next += 1;
        }
        frames.into_iter().map(Frame::changes).collect()
    }

    /// Writes and syncs a frame. After an error no further frame may be written.
    pub(super) fn append(&mut self, frame: &mut FrameBuffer) -> Result<(), EngineError> {
        let bytes = frame.seal(self.id, self.next)?;
        let segment = &mut self.segments[self.current];
        let end = self.end + bytes.len() as u64;
        if segment.length < end {
            let length = end.next_multiple_of(GROWTH);
            segment.file.set_len(length).map_err(write_error)?;
            segment.length = length;
        }
        segment.file.write(self.end, bytes).map_err(write_error)?;
        segment.file.sync_data().map_err(write_error)?;
        frame.clear();
        (self.end, self.next) = (end, self.next + 1);
        Ok(())
    }

    /// Bytes written since the last switch of files.
    pub(super) fn written(&self) -> u64 {
        self.end
    }

    /// Bytes written since the last checkpoint began.
    pub(super) fn unmarked(&self) -> u64 {
        self.end - self.mark
    }

    /// Notes that a checkpoint begins.
    pub(super) fn mark(&mut self) {
        (self.mark, self.begun) = (self.end, Instant::now());
    }

    /// Time since the last checkpoint began.
    pub(super) fn age(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Switches to the other file and overwrites it from its start. The main file must have all of
    /// its changes durably. A file longer than `bytes` is shortened.
    pub(super) fn turn(&mut self, bytes: u64) -> Result<(), EngineError> {
        (self.current, self.end) = (1 - self.current, 0);
        self.mark();
        let segment = &mut self.segments[self.current];
        if segment.length > bytes.next_multiple_of(GROWTH) {
            segment.length = bytes.next_multiple_of(GROWTH);
            segment.file.set_len(segment.length).map_err(write_error)?;
        }
        Ok(())
    }
}
