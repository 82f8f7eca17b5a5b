//! The file below the engine: on a real disk (`files`), or on a simulated one.

use std::io;
use std::ops::Range;

use redb::{DatabaseError, StorageBackend};
use service_kit::disk::synced_file::IfMissing;

use crate::engine::paced::PacedFile;
use crate::engine::timed::Ages;

/// A redb file, and the copy that a compaction makes of it.
pub(crate) trait DataFile: Send + Sync {
    /// Opens the file: at the start, and again after a failure.
    fn open(&self, if_missing: IfMissing) -> Result<OpenFile, DatabaseError>;

    /// Length of the file in bytes, which determines the cost of a durable commit.
    fn length(&self) -> u64;

    /// Bytes by which the file can grow: the free space of the disk, and the reserve.
    fn room(&self) -> u64;

    /// Creates an empty copy.
    fn create_copy(&self) -> Result<OpenFile, DatabaseError>;

    /// Gives the copy the name of the file, atomically. Durable after [`Self::settle`].
    fn adopt_copy(&self) -> io::Result<()>;

    /// Removes the copy, if there is one.
    fn remove_copy(&self) -> io::Result<()>;

    /// Makes the name of the file durable.
    fn settle(&self) -> io::Result<()>;

    /// Advances the time of the pending reads, writes and syncs by one tick, and returns the age of
    /// the oldest.
    fn tick_calls(&self) -> Ages {
        Ages::default()
    }
}

/// Two handles on one file.
pub(crate) struct OpenFile {
    /// The handle for redb.
    pub(crate) backend: Box<dyn StorageBackend>,
    pub(crate) blocks: Box<dyn Blocks>,
}

impl OpenFile {
    /// The same file for an engine behind a commit log.
    pub(crate) fn paced(self) -> Self {
        Self { backend: Box::new(PacedFile::new(self.backend)), ..self }
    }
}

/// An open file as the file system has it.
pub(crate) trait Blocks: Send + Sync {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Length in bytes, holes included.
    fn length(&self) -> io::Result<u64>;

    /// Bytes that the file takes on the disk.
    fn allocated(&self) -> io::Result<u64>;

    /// The first offset from `offset` on that is not in a hole; `None` if there is none.
    fn next_data(&self, offset: u64) -> io::Result<Option<u64>>;

    /// Returns the blocks of `bytes` to the file system. They read as zeros afterwards.
    fn punch(&self, bytes: Range<u64>) -> io::Result<()>;
}
