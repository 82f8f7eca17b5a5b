//! Reads the frames in one file of the log, past blocks that the disk cannot read.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::{Buf, Bytes};
use redb::StorageBackend;

use super::super::error::EngineError;
use super::super::redb_engine::errors::read_error;
use super::frame::{BLOCK, Frame, Header, PLACEHOLDER, read_frame};
use crate::limits::{LOG_BAD_BLOCKS_MAX, LOG_READ_BYTES};

/// What a scan has found besides the intact frames.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// Offsets of the unreadable blocks.
    pub(super) bad_blocks: BTreeSet<u64>,
    /// True if a block begins like a frame of the log.
    pub(super) has_header: bool,
    /// The number and the end of the newest frame that is intact, or has an unreadable block.
    pub(super) newest: Option<(u64, u64)>,
}

impl Scan {
    /// Calls `each` with every intact frame of `log` in these `bytes` of `file`, and its offset.
    pub(super) fn run(
        file: &dyn StorageBackend,
        bytes: Range<u64>,
        log: u64,
        mut each: impl FnMut(u64, Frame) -> Result<(), EngineError>,
    ) -> Result<Self, EngineError> {
        let mut scan = Self::default();
        let mut at = bytes.start;
        let mut buffer = Bytes::new();
        while at < bytes.end {
            let left = usize::try_from(bytes.end - at).unwrap_or(usize::MAX);
            let header = Header::unverified(&buffer, log);
            let wanted = header.map_or(BLOCK, |header| header.size).min(left);
            if buffer.len() < wanted {
                buffer = scan.read(file, at, wanted.max(LOG_READ_BYTES).min(left))?;
                continue;
            }
            scan.has_header |= header.is_some();
            let frame = read_frame(&buffer, 0, log)?;
            let end = at + wanted as u64;
            let header = header.filter(|header| header.number != PLACEHOLDER);
            if frame.is_some() || scan.bad_blocks.range(at..end).next().is_some() {
                scan.newest = scan.newest.max(header.map(|header| (header.number, end)));
            }
            let size = frame.as_ref().map_or(BLOCK, Frame::size);
            if let Some(frame) = frame {
                each(at, frame)?;
            }
            buffer.advance(size.min(left));
            at += size as u64;
        }
        Ok(scan)
    }

    /// Unreadable blocks are returned as zeros.
    fn read(
        &mut self,
        file: &dyn StorageBackend,
        at: u64,
        length: usize,
    ) -> Result<Bytes, EngineError> {
        let mut bytes = vec![0; length];
        if file.read(at, &mut bytes).is_ok() {
            return Ok(bytes.into());
        }
        for (block, at) in bytes.chunks_mut(BLOCK).zip((at..).step_by(BLOCK)) {
            match file.read(at, block).map_err(read_error) {
                Err(EngineError::Unreadable(_)) if self.bad_blocks.len() < LOG_BAD_BLOCKS_MAX => {
                    block.fill(0);
                    self.bad_blocks.insert(at);
                }
                read => read?,
            }
        }
        Ok(bytes.into())
    }
}
