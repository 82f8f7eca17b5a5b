//! A redb file on a real disk.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use redb::DatabaseError;
use service_kit::disk::damage::read_naming_block;
use service_kit::disk::synced_file::{IfMissing, Unsynced};

use super::aside::{directory_of, sync_dir};
use super::redb_engine::file::{Blocks, DataFile, OpenFile};
use super::space::{DirVolume, ReservedFile, Volume};
use super::timed::{Ages, PendingCalls, TimedFile};
use crate::limits::{CHECK_READ_PAGES, QUICK_REPAIR_FILE_BYTES, STORE_PAGE_BYTES};

/// Suffix of the copy that a compaction makes.
const COPY: &str = ".compacting";

/// Bytes of the unit in which `stat` counts blocks.
pub(super) const STAT_BLOCK_BYTES: u64 = 512;

pub(super) struct DiskFile {
    path: PathBuf,
    copy: PathBuf,
    /// The writes that a failed sync may have lost: of the file, and of its copy.
    unsynced: Mutex<(Unsynced, Unsynced)>,
    is_paced: bool,
    /// Those of the file, its copy and its commit log.
    pub(super) calls: PendingCalls,
}

impl DiskFile {
    pub(super) fn new(path: PathBuf) -> Self {
        let mut copy = path.clone().into_os_string();
        copy.push(COPY);
        Self {
            path,
            copy: copy.into(),
            unsynced: Mutex::default(),
            is_paced: false,
            calls: PendingCalls::default(),
        }
    }

    /// A file behind a commit log. No request waits for its syncs.
    pub(super) fn paced(path: PathBuf) -> Self {
        Self { is_paced: true, ..Self::new(path) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn open_at(
        &self,
        path: &Path,
        unsynced: &Unsynced,
        if_missing: IfMissing,
    ) -> Result<OpenFile, DatabaseError> {
        let file = unsynced.open_paged(path, if_missing)?;
        let volume = DirVolume::of_file(path);
        let file = ReservedFile { file, volume };
        let backend = Box::new(TimedFile { file, calls: self.calls.clone() });
        // A handle of its own, for which the system reads ahead.
        let blocks = Box::new(OpenOptions::new().read(true).write(true).open(path)?);
        let file = OpenFile { backend, blocks };
        Ok(if self.is_paced { file.paced() } else { file })
    }
}

impl DataFile for DiskFile {
    fn open(&self, if_missing: IfMissing) -> Result<OpenFile, DatabaseError> {
        let file = self.open_at(&self.path, &self.unsynced.lock().0, if_missing)?;
        // After a crash redb reads all pages of a small file, one by one. Now they are in the cache.
        let length = self.length();
        if length < QUICK_REPAIR_FILE_BYTES {
            let mut buffer = vec![0; length.min(CHECK_READ_PAGES * STORE_PAGE_BYTES) as usize];
            for at in (0..length).step_by(buffer.len().max(1)) {
                // Only the errors of pages in use count, and redb reports them.
                let part = buffer.len().min((length - at) as usize);
                file.blocks.read(at, &mut buffer[..part]).ok();
            }
        }
        Ok(file)
    }

    fn length(&self) -> u64 {
        // If the size is unknown, the file counts as large enough for quick repair, which is safe.
        std::fs::metadata(&self.path).map_or(QUICK_REPAIR_FILE_BYTES, |file| file.len())
    }

    fn room(&self) -> u64 {
        DirVolume::of_file(&self.path).available()
    }

    fn create_copy(&self) -> Result<OpenFile, DatabaseError> {
        self.remove_copy()?;
        self.open_at(&self.copy, &self.unsynced.lock().1, IfMissing::Create)
    }

    fn adopt_copy(&self) -> io::Result<()> {
        let mut unsynced = self.unsynced.lock();
        std::fs::rename(&self.copy, &self.path)?;
        unsynced.0 = std::mem::take(&mut unsynced.1);
        Ok(())
    }

    fn remove_copy(&self) -> io::Result<()> {
        self.unsynced.lock().1 = Unsynced::default();
        match std::fs::remove_file(&self.copy) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn settle(&self) -> io::Result<()> {
        sync_dir(directory_of(&self.path))
    }

    fn tick_calls(&self) -> Ages {
        self.calls.tick()
    }
}

impl Blocks for File {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        read_naming_block(offset, out, |at, out| self.read_exact_at(out, at))
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn allocated(&self) -> io::Result<u64> {
        Ok(self.metadata()?.blocks() * STAT_BLOCK_BYTES)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        match rustix::fs::seek(self, rustix::fs::SeekFrom::Data(offset)) {
            Ok(found) => Ok(Some(found)),
            Err(rustix::io::Errno::NXIO) => Ok(None),
            // A file system that does not tell its holes.
            Err(_) => Ok(Some(offset)),
        }
    }

    #[cfg(target_os = "linux")]
    fn punch(&self, bytes: Range<u64>) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        if !super::space::is_on_supported_file_system(self) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(self, flags, bytes.start, bytes.end - bytes.start)?)
    }

    #[cfg(not(target_os = "linux"))]
    fn punch(&self, _: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
