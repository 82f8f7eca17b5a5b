//! The format of the commit log: a sequence of frames. One sync makes one frame durable.
//!
//! | bytes | what |
//! |---|---|
//! | 0..7 | `ATOLLOG` |
//! | 7 | version of the format, [`LOG_FORMAT`] |
//! | 8..16 | identifier of the log |
//! | 16..24 | number of the frame: one more than that of the frame before |
//! | 24..28 | bytes of the changes |
//! | 28..32 | CRC32C of bytes 0..28 and of the changes |
//! | 32.. | the changes, in order |
//!
//! A change consists of the table (one byte), the length of the key, the length of the value plus
//! one (four bytes each), the key, and the value. A value length of 0 means that the key is
//! removed. Numbers are big-endian. A frame begins at a multiple of [`BLOCK`], so that no write
//! touches a block that was synced before.
//!
//! Later versions of the format keep the layout of the first 32 bytes.

use std::ops::Range;

use bytes::Bytes;
use dynamo_core::binary::{DecodeError, Reader};

use super::super::error::EngineError;
use crate::engine::TableId;

/// The version of the format that this build writes.
pub(super) const LOG_FORMAT: u8 = 1;

/// Alignment of frames, in bytes: the unit in which disks and file systems write.
pub(super) const BLOCK: usize = 4096;

/// The number of a frame that only shows that its file belongs to the log. Every release skips it,
/// because commits count from 1.
pub(super) const PLACEHOLDER: u64 = 0;

/// Maximum capacity in bytes that a buffer keeps for the next frame.
const KEPT_BYTES: usize = 1024 * 1024;

const MAGIC: &[u8] = b"ATOLLOG";
const HEADER: usize = 32;
const CRC_AT: usize = 28;

/// A frame that is being built.
#[derive(Debug)]
pub(super) struct FrameBuffer(Vec<u8>);

impl FrameBuffer {
    pub(super) fn new() -> Self {
        Self(vec![0; HEADER])
    }

    /// Adds a change: a value, or `None` if the key is removed.
    pub(super) fn add(
        &mut self,
        table: TableId,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), EngineError> {
        let table = u8::try_from(table.0).map_err(|_| too_large())?;
        let value_length = value.map_or(0, |value| value.len() + 1);
        self.0.push(table);
        for length in [key.len(), value_length] {
            let length = u32::try_from(length).map_err(|_| too_large())?;
            self.0.extend_from_slice(&length.to_be_bytes());
        }
        self.0.extend_from_slice(key);
        self.0.extend_from_slice(value.unwrap_or_default());
        Ok(())
    }

    /// Bytes of the changes.
    pub(super) fn len(&self) -> usize {
        self.0.len() - HEADER
    }

    /// Removes the changes after the first `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        self.0.truncate(HEADER + len);
    }

    /// Empties the buffer for the next frame.
    pub(super) fn clear(&mut self) {
        self.truncate(0);
        self.0.shrink_to(KEPT_BYTES);
    }

    /// The finished frame, as it is written.
    pub(super) fn seal(&mut self, log: u64, number: u64) -> Result<&[u8], EngineError> {
        let length = u32::try_from(self.len()).map_err(|_| too_large())?;
        let mut header = Vec::with_capacity(HEADER);
        header.extend_from_slice(MAGIC);
        header.push(LOG_FORMAT);
        header.extend_from_slice(&log.to_be_bytes());
        header.extend_from_slice(&number.to_be_bytes());
        header.extend_from_slice(&length.to_be_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&header), &self.0[HEADER..]);
        header.extend_from_slice(&crc.to_be_bytes());
        self.0[..HEADER].copy_from_slice(&header);
        self.0.resize(self.0.len().next_multiple_of(BLOCK), 0);
        Ok(&self.0)
    }
}

/// Commits are bounded far below this; see `COMMIT_BYTES_MAX`.
fn too_large() -> EngineError {
    EngineError::Io("a commit is too large for the log".to_owned())
}

/// A frame that was read from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) number: u64,
    changes: Bytes,
}

/// One change: a value, or `None` if the key is removed.
pub(super) type Change = (TableId, Bytes, Option<Bytes>);

impl Frame {
    /// Bytes that the frame takes in the log.
    pub(super) fn size(&self) -> usize {
        (HEADER + self.changes.len()).next_multiple_of(BLOCK)
    }

    /// The changes of the frame, in order.
    pub(super) fn changes(self) -> Result<Vec<Change>, EngineError> {
        let mut reader = Reader::new(self.changes);
        let mut changes = Vec::new();
        while let Ok(table) = reader.u8() {
            let change = read_change(&mut reader, TableId(usize::from(table)));
            changes.push(change.map_err(|error| EngineError::Damaged(error.to_string()))?);
        }
        Ok(changes)
    }
}

fn read_change(reader: &mut Reader, table: TableId) -> Result<Change, DecodeError> {
    let lengths = [reader.u32()? as usize, reader.u32()? as usize];
    let key = reader.raw(lengths[0])?;
    let value = lengths[1].checked_sub(1).map(|length| reader.raw(length)).transpose()?;
    Ok((table, key, value))
}

/// What the header of a frame says.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) number: u64,
    /// Bytes that the frame takes in the log.
    pub(super) size: usize,
}

impl Header {
    /// The header of a frame of `log` at the start of `block`, regardless of its checksum.
    pub(super) fn unverified(block: &[u8], log: u64) -> Option<Self> {
        let header = header_at(block, 0, log)?;
        let number = u64::from_be_bytes(*header[16..].first_chunk()?);
        let length = u32::from_be_bytes(*header[24..].first_chunk()?);
        Some(Self { number, size: (HEADER + length as usize).next_multiple_of(BLOCK) })
    }
}

fn header_at(file: &[u8], at: usize, log: u64) -> Option<&[u8]> {
    let header = file.get(at..at + HEADER)?;
    (header.starts_with(MAGIC) && header[8..16] == log.to_be_bytes()).then_some(header)
}

/// The frame of `log` that begins at `at`; `None` if there is none, or if it is incomplete or
/// damaged.
///
/// Returns [`EngineError::Format`] for a frame that a newer build wrote.
pub(super) fn read_frame(file: &Bytes, at: usize, log: u64) -> Result<Option<Frame>, EngineError> {
    let Some(header) = header_at(file, at, log) else { return Ok(None) };
    let number = |range: Range<usize>| {
        header[range].iter().fold(0, |sum: u64, byte| sum << 8 | u64::from(*byte))
    };
    let changes = at + HEADER..at + HEADER + number(24..CRC_AT) as usize;
    let Some(content) = file.get(changes.clone()) else { return Ok(None) };
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), content);
    if number(CRC_AT..HEADER) != u64::from(crc) {
        return Ok(None);
    }
    let format = header[MAGIC.len()];
    if format > LOG_FORMAT {
        return Err(EngineError::Format(format));
    }
    Ok(Some(Frame { number: number(16..24), changes: file.slice(changes) }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Bytes of the sample without its padding.
    const CONTENT: usize = HEADER + 39;

    fn frame(changes: &[Change], log: u64, number: u64) -> Vec<u8> {
        let mut buffer = FrameBuffer::new();
        for (table, key, value) in changes {
            buffer.add(*table, key, value.as_deref()).unwrap();
        }
        buffer.seal(log, number).unwrap().to_vec()
    }

    fn sample() -> Vec<Change> {
        vec![
            (TableId(0), Bytes::from_static(b"key"), Some(Bytes::from_static(b"value"))),
            (TableId(2), Bytes::from_static(b"gone"), None),
            (TableId(1), Bytes::new(), Some(Bytes::new())),
        ]
    }

    #[test]
    fn the_form_is_the_golden_one() {
        let written = frame(&sample(), 7, 300);
        assert_eq!(written.len(), BLOCK);
        let (content, padding) = written.split_at(CONTENT);
        let hex = service_kit::text::hex(content);
        assert_eq!(hex, include_str!("golden/log_v1.txt").trim());
        assert!(padding.iter().all(|byte| *byte == 0));
    }

    #[test]
    fn a_damaged_frame_is_ignored_and_a_newer_format_is_refused() {
        let good = frame(&sample(), 7, 300);
        for bit in 0..CONTENT * 8 {
            let mut flipped = good.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read_frame(&flipped.into(), 0, 7), Ok(None), "bit {bit}");
        }
        assert_eq!(read_frame(&good.clone().into(), 0, 8), Ok(None), "of another log");
        let short = Bytes::copy_from_slice(&good[..CONTENT - 1]);
        assert_eq!(read_frame(&short, 0, 7), Ok(None), "cut short");
        let mut newer = good;
        newer[MAGIC.len()] = LOG_FORMAT + 1;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&newer[..CRC_AT]), &newer[HEADER..CONTENT]);
        newer[CRC_AT..HEADER].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(read_frame(&newer.into(), 0, 7), Err(EngineError::Format(LOG_FORMAT + 1)));
    }

    proptest! {
        #[test]
        fn written_frames_are_read_back(
            changes in prop::collection::vec(
                (0..4usize, prop::collection::vec(any::<u8>(), 0..40),
                    prop::option::of(prop::collection::vec(any::<u8>(), 0..3_000))), 0..8),
            log in any::<u64>(),
            number in any::<u64>(),
        ) {
            let changes: Vec<Change> = changes
                .into_iter()
                .map(|(table, key, value)| (TableId(table), key.into(), value.map(Bytes::from)))
                .collect();
            // After another frame, as in a log.
            let mut file = frame(&sample(), 7, 300);
            let at = file.len();
            file.extend(frame(&changes, log, number));
            let length = file.len();
            let read = read_frame(&file.into(), at, log).unwrap().unwrap();
            prop_assert_eq!((read.number, at + read.size()), (number, length));
            prop_assert_eq!(read.changes().unwrap(), changes);
        }
    }
}
