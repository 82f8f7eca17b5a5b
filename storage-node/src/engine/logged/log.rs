//! The commit log: two files that are written in turn. While a checkpoint writes the changes of one
//! into the main file, the other takes new frames. Then the first is overwritten from its start,
//! which costs the file system less than growing a file.
//!
//! The main file stores a position: it has all frames with smaller numbers. The other frames must
//! follow each other without a gap. A frame is synced before the next one is written, so only the
//! last one can be torn, and it was not acknowledged. Any other missing frame means damage.
//!
//! A block that the disk cannot read matters only if a frame that the main file lacks may be in it.
//!
//! While the log is open, each file has a frame, if only a *placeholder* without changes. A file that
//! reads as blank after a crash is therefore damaged, and not merely unused.

use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use redb::StorageBackend;
use service_kit::disk::synced_file::IfMissing;
use service_kit::readiness::report_activity;

use super::super::error::EngineError;
use super::super::redb_engine::errors::{read_error, write_error};
use super::frame::{Frame, FrameBuffer, PLACEHOLDER};
use super::scan::Scan;

/// Number of files.
pub(crate) const SEGMENTS: usize = 2;

/// Bytes by which a file grows.
const GROWTH: u64 = 256 * 1024;

/// Opens a file of the log, or creates it durably.
pub(crate) type OpenSegment =
    Box<dyn Fn(usize, IfMissing) -> io::Result<Box<dyn StorageBackend>> + Send + Sync>;

#[derive(Debug)]
struct Segment {
    file: Box<dyn StorageBackend>,
    length: u64,
    /// The end of the last frame that the main file may lack. Nothing before it is overwritten or
    /// cut off.
    end: u64,
    /// True if [`Log::read`] has seen no trace of any frame in it.
    is_blank: bool,
}

/// Consecutive frames of one file that the main file lacks.
pub(super) struct Span {
    file: usize,
    numbers: Range<u64>,
    bytes: Range<u64>,
}

impl Segment {
    /// The length, rounded up to one that a file in use can have.
    fn regular_length(&self) -> u64 {
        self.length.max(1).next_multiple_of(GROWTH)
    }
}

fn placeholder(log: u64) -> Result<Vec<u8>, EngineError> {
    FrameBuffer::new().seal(log, PLACEHOLDER).map(<[u8]>::to_vec)
}

/// The text names the blocks, because only a repetition of the same error proves damage.
fn unreadable(commit: u64, scans: &[Scan]) -> EngineError {
    let first: Vec<_> = scans.iter().filter_map(|scan| scan.bad_blocks.first()).collect();
    EngineError::Unreadable(format!(
        "commit {commit} may be in bad blocks of the log, from offsets {first:?}"
    ))
}

/// The place of the latest frame that this process has written, or was about to write. No later frame
/// exists, which a start after a crash cannot know.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tip {
    pub(super) log: u64,
    number: u64,
    file: usize,
    /// All frames with smaller numbers are on disk, so a reopening must find them.
    pub(super) synced: u64,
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
    pub(super) fn open(
        open: &OpenSegment,
        id: u64,
        next: u64,
        if_missing: IfMissing,
    ) -> Result<Self, EngineError> {
        let segment = |number| {
            let file = open(number, if_missing).map_err(read_error)?;
            let length = file.len().map_err(read_error)?;
            Ok(Segment { file, length, end: 0, is_blank: false })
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

    pub(super) fn has_blank_file(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_blank)
    }

    /// Durably writes a placeholder into each blank file.
    pub(super) fn fill_blank_files(&mut self) -> Result<(), EngineError> {
        for segment in self.segments.iter_mut().filter(|segment| segment.is_blank) {
            segment.file.write(0, &placeholder(self.id)?).map_err(write_error)?;
            segment.file.sync_data().map_err(write_error)?;
            segment.is_blank = false;
        }
        Ok(())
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
    /// Returns their places, the oldest first. New frames are appended after them.
    ///
    /// It reads to the end of both files, because only a later frame tells a damaged frame from a
    /// torn one. Returns [`EngineError::Damaged`] if a frame is missing, and
    /// [`EngineError::Unreadable`] if one may be in an unreadable block.
    pub(super) fn read(
        &mut self,
        tip: Option<Tip>,
        each: &mut dyn FnMut(usize, Frame) -> Result<(), EngineError>,
    ) -> Result<Vec<Span>, EngineError> {
        let mut spans = Vec::<Span>::new();
        let mut scans = Vec::new();
        let total: u64 = self.segments.iter().map(|segment| segment.length).sum();
        let mut done = 0;
        for (file, segment) in self.segments.iter().enumerate() {
            scans.push(Scan::run(
                segment.file.as_ref(),
                0..segment.length,
                self.id,
                |at, frame| {
                    report_activity(format!(
                        "reading the commit log: {} %",
                        100 * (done + at) / total
                    ));
                    if frame.number < self.next {
                        return Ok(());
                    }
                    let end = at + frame.size() as u64;
                    match spans.last_mut() {
                        Some(span) if span.file == file && span.numbers.end == frame.number => {
                            span.numbers.end += 1;
                            span.bytes.end = end;
                        }
                        _ => spans.push(Span {
                            file,
                            numbers: frame.number..frame.number + 1,
                            bytes: at..end,
                        }),
                    }
                    each(file, frame)
                },
            )?);
            done += segment.length;
        }
        for (segment, scan) in self.segments.iter_mut().zip(&scans) {
            segment.is_blank = !scan.has_header && scan.bad_blocks.is_empty();
        }
        spans.sort_by_key(|span| span.numbers.start);
        self.check(&spans, &scans, tip)?;
        for Span { file, numbers, bytes } in &spans {
            self.segments[*file].end = bytes.end;
            self.current = *file;
            self.mark = bytes.start;
            self.marked_frame = numbers.start;
            self.next = numbers.end;
        }
        Ok(spans)
    }

    /// Checks that `spans` have all frames that the main file lacks.
    fn check(&self, spans: &[Span], scans: &[Scan], tip: Option<Tip>) -> Result<(), EngineError> {
        let blocks: usize = scans.iter().map(|scan| scan.bad_blocks.len()).sum();
        let missing = |commit| {
            if blocks > 0 {
                return unreadable(commit, scans);
            }
            EngineError::Damaged(format!("commit {commit} is missing in the log"))
        };
        let mut next = self.next;
        for (index, span) in spans.iter().enumerate() {
            let is_split = spans[..index].iter().any(|earlier| earlier.file == span.file);
            if span.numbers.start != next || is_split {
                return Err(missing(next));
            }
            next = span.numbers.end;
        }
        if tip.is_some_and(|tip| tip.synced > next) {
            return Err(missing(next));
        }
        // A further frame would follow the newest one, or begin a file that is not needed otherwise.
        let newest = scans.iter().filter_map(|scan| scan.newest).max();
        let tip = tip.filter(|tip| tip.number <= next);
        for (file, scan) in scans.iter().enumerate() {
            if tip.is_some_and(|tip| tip.number < next || tip.file != file) {
                continue;
            }
            let may_follow = |(number, end)| number >= next || scan.bad_blocks.contains(&end);
            let may_begin =
                scan.bad_blocks.contains(&0) && spans.iter().all(|span| span.file != file);
            if may_begin || (scan.newest == newest && newest.is_some_and(may_follow)) {
                return Err(unreadable(next, scans));
            }
        }
        if blocks > 0 {
            tracing::warn!(
                blocks,
                "unused blocks of the commit log are unreadable; check the disk"
            );
        }
        Ok(())
    }

    /// Calls `each` with the frames that [`Self::read`] has found, in order. It also gets the fraction of
    /// their bytes that has been read.
    pub(super) fn read_again(
        &self,
        spans: &[Span],
        mut each: impl FnMut(Frame, f64) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let total: u64 = spans.iter().map(|span| span.bytes.end - span.bytes.start).sum();
        let mut done = 0;
        for span in spans {
            let mut expected = span.numbers.clone();
            let file = self.segments[span.file].file.as_ref();
            let scan = Scan::run(file, span.bytes.clone(), self.id, |_, frame| {
                if frame.number != expected.start {
                    return Ok(());
                }
                expected.start += 1;
                done += frame.size();
                each(frame, done as f64 / total as f64)
            })?;
            if !expected.is_empty() {
                return Err(unreadable(expected.start, &[scan]));
            }
        }
        Ok(())
    }

    /// The place of the next frame.
    pub(super) fn tip(&self) -> Tip {
        Tip { log: self.id, number: self.next, file: self.current, synced: self.next }
    }

    /// The file that is written.
    pub(super) fn current(&self) -> usize {
        self.current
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

    /// Removes all that follows the needed frames from the files, durably.
    pub(super) fn erase_released(&mut self) -> Result<(), EngineError> {
        self.shorten(GROWTH)?;
        for Segment { file, length, end, .. } in &self.segments {
            let mut bytes = if *end == 0 { placeholder(self.id)? } else { Vec::new() };
            bytes.resize((length - end) as usize, 0);
            file.write(*end, &bytes).map_err(write_error)?;
            file.sync_data().map_err(write_error)?;
        }
        Ok(())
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
