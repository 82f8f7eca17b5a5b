//! One file of a backup from before 0.4.0: the records of one partition. Numbers are big-endian.
//!
//! ```text
//! header  "ATAR" │ version u16 │ 0 u16 │ cluster u128 │ partitions u32 │ partition u32 │ crc32c u32
//! block   length u32 │ crc32c u32 │ a page of records as it travels between processes
//! …
//! end     0 u32 │ records u64 │ blocks u32 │ crc32c u32
//! ```
//! Every part carries the CRC32C of its own bytes. The checksum of the end also covers the
//! checksums of the header and of all blocks, so that no block can be missing, doubled or moved.
//! Nothing follows the end. A reader checks every length before it uses it.

use std::io::{self, Read};

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use dynamo_core::id::{ClusterId, PartitionId};
use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;
use dynamo_core::repair::messages::partition::{Page, decode_page};
use dynamo_core::wire::frame::FrameError;

/// The version that this build reads.
pub const VERSION: u16 = 1;

/// Bytes of one block: the maximum of a message with records. Larger ones are refused.
pub const BLOCK_BYTES_MAX: usize = RECORD_MESSAGE_BYTES_MAX;

const MAGIC: [u8; 4] = *b"ATAR";
const END_BYTES: usize = 16;

/// An archive that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// An error of the file system. An early end is [`ArchiveError::Truncated`] instead.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Not an archive at all.
    #[error("not a partition file of a backup")]
    Magic,
    /// Written by another version.
    #[error("archive version {0} is not supported by this build (it reads {VERSION})")]
    Version(u16),
    /// The file ends early.
    #[error("the archive is incomplete")]
    Truncated,
    /// There is trailing data.
    #[error("there are extra bytes after the end of the archive")]
    Trailing,
    /// A checksum does not match.
    #[error("the checksum of the {0} does not match")]
    Checksum(&'static str),
    /// A block larger than [`BLOCK_BYTES_MAX`].
    #[error("a block of {0} bytes is larger than any block")]
    BlockTooLarge(u64),
    /// The numbers of records or blocks differ from those stated at the end.
    #[error("the record count of the archive does not match its trailer")]
    Count,
    /// The content of a block is not a page of records.
    #[error("a block does not contain records: {0}")]
    Page(#[from] FrameError),
}

/// The partition of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The cluster that it was read from.
    pub cluster: ClusterId,
    /// The number of partitions of that cluster.
    pub partitions: u32,
    pub partition: PartitionId,
}

/// Size and checksum of a complete file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub records: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// CRC32C of the whole file.
    pub crc32c: u32,
}

/// Reads one file and checks all of it.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    header: Header,
    records: u64,
    blocks: u32,
    chain: u32,
    bytes: u64,
    whole: u32,
    ended: bool,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    pub fn open(input: R) -> Result<Self, ArchiveError> {
        let header = Header { cluster: ClusterId(0), partitions: 0, partition: PartitionId(0) };
        let (records, blocks, chain, bytes, whole) = (0, 0, 0, 0, 0);
        let mut reader = Self { input, header, records, blocks, chain, bytes, whole, ended: false };
        let magic: [u8; 4] = reader.take()?;
        if magic != MAGIC {
            return Err(ArchiveError::Magic);
        }
        let version: [u8; 2] = reader.take()?;
        let reserved: [u8; 2] = reader.take()?;
        let cluster: [u8; 16] = reader.take()?;
        let (partitions, partition): ([u8; 4], [u8; 4]) = (reader.take()?, reader.take()?);
        let seen = reader.whole;
        let checksum: [u8; 4] = reader.take()?;
        let version = u16::from_be_bytes(version);
        if version != VERSION {
            return Err(ArchiveError::Version(version));
        }
        if u32::from_be_bytes(checksum) != seen || reserved != [0, 0] {
            return Err(ArchiveError::Checksum("header"));
        }
        reader.chain = crc32c(&checksum);
        reader.header = Header {
            cluster: ClusterId(u128::from_be_bytes(cluster)),
            partitions: u32::from_be_bytes(partitions),
            partition: PartitionId(u32::from_be_bytes(partition)),
        };
        Ok(reader)
    }

    /// The partition of this file.
    pub fn header(&self) -> Header {
        self.header
    }

    /// The next page of records. `None` at the end, after the end has been checked.
    pub fn page(&mut self) -> Result<Option<Page>, ArchiveError> {
        if self.ended {
            return Ok(None);
        }
        let length = u32::from_be_bytes(self.take()?);
        if length == 0 {
            self.end()?;
            return Ok(None);
        }
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > BLOCK_BYTES_MAX {
            return Err(ArchiveError::BlockTooLarge(length as u64));
        }
        let checksum: [u8; 4] = self.take()?;
        let mut payload = vec![0; length];
        self.fill(&mut payload)?;
        if crc32c(&payload) != u32::from_be_bytes(checksum) {
            return Err(ArchiveError::Checksum("block"));
        }
        self.chain = crc32c_append(self.chain, &checksum);
        let page = decode_page(Bytes::from(payload))?;
        self.records += page.records.len() as u64;
        self.blocks = self.blocks.checked_add(1).ok_or(ArchiveError::Count)?;
        Ok(Some(page))
    }

    /// Reads the rest, and returns the size and checksum of the whole file.
    pub fn summary(mut self) -> Result<Summary, ArchiveError> {
        while self.page()?.is_some() {}
        Ok(Summary { records: self.records, bytes: self.bytes, crc32c: self.whole })
    }

    fn end(&mut self) -> Result<(), ArchiveError> {
        let form: [u8; END_BYTES] = self.take()?;
        let (counts, checksum) = form.split_at(END_BYTES - 4);
        let expected = crc32c_append(self.chain, counts).to_be_bytes();
        if checksum != expected {
            return Err(ArchiveError::Checksum("end"));
        }
        let mut own = [0; END_BYTES - 4];
        let (records, blocks) = own.split_at_mut(8);
        records.copy_from_slice(&self.records.to_be_bytes());
        blocks.copy_from_slice(&self.blocks.to_be_bytes());
        if counts != own {
            return Err(ArchiveError::Count);
        }
        if self.input.read(&mut [0])? > 0 {
            return Err(ArchiveError::Trailing);
        }
        self.ended = true;
        Ok(())
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], ArchiveError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), ArchiveError> {
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => ArchiveError::Truncated,
            _ => ArchiveError::Io(error),
        })?;
        self.bytes += bytes.len() as u64;
        self.whole = crc32c_append(self.whole, bytes);
        Ok(())
    }
}
