//! The commit log: two files that are written in turn. While a checkpoint writes the changes of one
//! into the main file, the other takes new frames. Then the first is overwritten from its start,
//! which costs the file system less than growing a file.
//!
//! The main file stores a position: it has all frames with smaller numbers. The other frames must
//! follow each other without a gap. A frame is synced before the next one is written, so only the
//! last one can be torn, and it was not acknowledged. Any other missing frame means damage.

use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use redb::StorageBackend;

use super::super::error::EngineError;
use super::super::redb_engine::errors::{read_error, write_error};
use super::frame::{BLOCK, Frame, FrameBuffer, claimed_size, read_frame};
use crate::limits::LOG_READ_BYTES;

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
    /// The end of the last frame that the main file may lack. Nothing before it is overwritten or
    /// cut off.
    end: u64,
}

/// The consecutive frames of one file that the main file lacks.
struct Span {
    file: usize,
    numbers: Range<u64>,
    bytes: Range<u64>,
}

impl Segment {
    /// The length, rounded up to one that a file in use can have.
    fn regular_length(&self) -> u64 {
        self.length.max(1).next_multiple_of(GROWTH)
    }

    /// Calls `each` with every intact frame of `log` and its offset. It reads to the end of the
    /// file, because only a later frame tells a damaged frame from a torn one.
    fn scan(
        &self,
        log: u64,
        mut each: impl FnMut(u64, Frame) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut at = 0;
        let mut buffer = Bytes::new();
        while at < self.length {
            let left = usize::try_from(self.length - at).unwrap_or(usize::MAX);
            let wanted = claimed_size(&buffer, log).unwrap_or(BLOCK).min(left);
            if buffer.len() < wanted {
                let mut bytes = vec![0; wanted.max(LOG_READ_BYTES).min(left)];
                self.file.read(at, &mut bytes).map_err(read_error)?;
                buffer = bytes.into();
                continue;
            }
            let frame = read_frame(&buffer, 0, log)?;
            let size = frame.as_ref().map_or(BLOCK, Frame::size);
            if let Some(frame) = frame {
                each(at, frame)?;
            }
            buffer.advance(size.min(left));
            at += size as u64;
        }
        Ok(())
    }
}

fn expect_frame(expected: u64, found: u64) -> Result<(), EngineError> {
    if found == expected {
        return Ok(());
    }
    Err(EngineError::Damaged(format!("commit {expected} is missing in the log")))
}

/// An open log.
#[derive(Debug)]
pub(super) struct Log {
    segments: [Segment; SEGMENTS],
    /// Identifies the log. Frames of other logs in its files are ignored.
    pub(super) id: u64,
    /// Number of the next frame.
    pub(super) next: u64,
    /// The file that is written.
    current: usize,
    /// The start of the current generation: its offset in that file, its first frame, and the time.
    mark: u64,
    pub(super) marked_frame: u64,
    begun: Instant,
}

impl Log {
    /// Opens the files of log `id`, whose frames count from number `next`.
    pub(super) fn open(open: &OpenSegment, id: u64, next: u64) -> Result<Self, EngineError> {
        let segment = |number| {
            let file = open(number).map_err(read_error)?;
            let length = file.len().map_err(read_error)?;
            Ok(Segment { file, length, end: 0 })
        };
        let segments = [segment(0)?, segment(1)?];
        Ok(Self {
            segments,
            id,
            next,
            current: 0,
            mark: 0,
            marked_frame: next,
            begun: Instant::now(),
        })
    }

    /// True if a file of the log is missing or was cut short by another program.
    pub(super) fn is_incomplete(&self) -> bool {
        self.segments.iter().any(|segment| segment.length != segment.regular_length())
    }

    /// Gives the files a regular length, so that a later start notices if one is incomplete. Syncs
    /// both, because the last process may have ended before the sync of its last frame.
    pub(super) fn settle(&mut self) -> Result<(), EngineError> {
        for segment in &mut self.segments {
            let length = segment.regular_length();
            if segment.length != length {
                segment.file.set_len(length).map_err(write_error)?;
                segment.length = length;
            }
            segment.file.sync_data().map_err(write_error)?;
        }
        Ok(())
    }

    /// Calls `each` with the frames from number `next` and their file, in order within each file.
    /// Returns the file with the last frame, after which new frames are appended.
    ///
    /// Returns [`EngineError::Damaged`] if a frame is missing.
    pub(super) fn read(
        &mut self,
        each: &mut dyn FnMut(usize, Frame) -> Result<(), EngineError>,
    ) -> Result<usize, EngineError> {
        let mut spans = Vec::new();
        for (file, segment) in self.segments.iter().enumerate() {
            let mut span = None;
            segment.scan(self.id, |at, frame| {
                if frame.number < self.next {
                    return Ok(());
                }
                let numbers = frame.number..frame.number;
                let span = span.get_or_insert(Span { file, numbers, bytes: at..at });
                expect_frame(span.numbers.end, frame.number)?;
                span.numbers.end += 1;
                span.bytes.end = at + frame.size() as u64;
                each(file, frame)
            })?;
            spans.extend(span);
        }
        spans.sort_by_key(|span| span.numbers.start);
        for Span { file, numbers, bytes } in spans {
            expect_frame(self.next, numbers.start)?;
            self.segments[file].end = bytes.end;
            self.current = file;
            self.mark = bytes.start;
            self.marked_frame = numbers.start;
            self.next = numbers.end;
        }
        Ok(self.current)
    }

    /// Writes and syncs a frame. After an error no further frame may be written.
    ///
    /// If `has_room`, a file grows by zeros instead of a hole. The syncs of the next small frames then
    /// allocate no blocks, which would cost a commit of the file system's journal each.
    pub(super) fn append(
        &mut self,
        frame: &mut FrameBuffer,
        has_room: bool,
    ) -> Result<(), EngineError> {
        let bytes = frame.seal(self.id, self.next)?;
        let segment = &mut self.segments[self.current];
        let end = segment.end + bytes.len() as u64;
        if segment.length < end {
            let length = end.next_multiple_of(GROWTH);
            segment.file.set_len(length).map_err(write_error)?;
            segment.length = length;
            if has_room && length - end >= 2 * bytes.len() as u64 {
                segment.file.write(end, &vec![0; (length - end) as usize]).map_err(write_error)?;
            }
        }
        segment.file.write(segment.end, bytes).map_err(write_error)?;
        segment.file.sync_data().map_err(write_error)?;
        frame.clear();
        segment.end = end;
        self.next += 1;
        Ok(())
    }

    /// Bytes written since the last switch of files.
    pub(super) fn written(&self) -> u64 {
        self.segments[self.current].end
    }

    /// Bytes written since the last checkpoint began.
    pub(super) fn unmarked(&self) -> u64 {
        self.written() - self.mark
    }

    /// Notes that a checkpoint begins.
    pub(super) fn mark(&mut self) {
        self.mark = self.written();
        self.marked_frame = self.next;
        self.begun = Instant::now();
    }

    /// Time since the last checkpoint began.
    pub(super) fn age(&self) -> Duration {
        self.begun.elapsed()
    }

    /// True until the main file durably has the changes of the file that is not written.
    pub(super) fn needs_other_file(&self) -> bool {
        self.segments[1 - self.current].end > 0
    }

    /// Notes that the main file durably has the changes of the file that is not written.
    pub(super) fn release_other_file(&mut self) {
        self.segments[1 - self.current].end = 0;
    }

    /// Notes that the main file durably has all changes.
    pub(super) fn release_all(&mut self) {
        self.segments.iter_mut().for_each(|segment| segment.end = 0);
        self.mark();
    }

    /// Switches to the other file, which must be released, and overwrites it from its start.
    pub(super) fn turn(&mut self) {
        debug_assert!(!self.needs_other_file());
        self.current = 1 - self.current;
        self.mark();
    }

    /// Shortens each file to `bytes`, or to the frames that are still needed.
    pub(super) fn shorten(&mut self, bytes: u64) -> Result<(), EngineError> {
        for segment in &mut self.segments {
            let length = bytes.max(segment.end).next_multiple_of(GROWTH);
            if segment.length > length {
                segment.file.set_len(length).map_err(write_error)?;
                segment.length = length;
            }
        }
        Ok(())
    }
}
