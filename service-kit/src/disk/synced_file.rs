//! A database file that loses no data if a sync fails.
//!
//! If `fdatasync` fails, Linux still marks the pages as written. They can be read as if they were
//! on disk, but no later sync writes them, and the next power cut loses them. So everything written
//! since the last good sync is kept in memory, and written again after a failed one: by the next
//! sync, or before the file is opened again. If the process ends first, the next one drops the
//! cached pages ([`drop_cached_pages`]).
//!
//! Not here: the reaction of a process to a disk that keeps failing.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::ops::Bound;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use redb::backends::FileBackend;
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

use super::damage::read_naming_block;
use crate::limits::UNSYNCED_BYTES_MAX;

/// File mode: only the owner may read the data.
const MODE: u32 = 0o600;

/// What opening a file does if there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    Create,
    /// For a file that was open before. Its volume may be unmounted, and an empty file in the mount
    /// point would pass for it.
    Fail,
}

/// The writes of one file since its last good sync. They outlive the open file; clones share them.
#[derive(Debug, Clone, Default)]
pub struct Unsynced(Arc<Mutex<Kept>>);

#[derive(Debug, Default)]
struct Kept {
    /// Offsets and bytes, in the order in which they were written.
    writes: Vec<(u64, Box<[u8]>)>,
    bytes: usize,
    /// True if a sync has failed, so that the disk may have none of them.
    is_lost: bool,
}

impl Kept {
    fn clear(&mut self) {
        *self = Self::default();
    }

    /// Writes everything again if the disk may not have it. After that the result of the next sync
    /// can be trusted.
    fn restore(&self, file: &impl StorageBackend) -> io::Result<()> {
        if !self.is_lost {
            return Ok(());
        }
        // The file may have been truncated since. Writes beyond its end are not needed.
        let length = file.len()?;
        let is_inside = |at: u64, bytes: &[u8]| at.saturating_add(bytes.len() as u64) <= length;
        let mut writes = self.writes.iter().filter(|(at, bytes)| is_inside(*at, bytes));
        Ok(writes.try_for_each(|(at, bytes)| file.write(*at, bytes))?)
    }

    fn sync(&mut self, file: &impl StorageBackend) -> io::Result<()> {
        let synced = self.restore(file).and_then(|()| Ok(file.sync_data()?)).map_err(write_error);
        match synced {
            Ok(()) => self.clear(),
            Err(_) => self.is_lost = true,
        }
        synced
    }
}

/// Hides the error number of a failed write or sync. Callers take `EIO` for a file that cannot be
/// read, but this file is intact.
fn write_error(error: impl Into<io::Error>) -> io::Error {
    let error = error.into();
    let is_eio = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
    if is_eio { io::Error::other(error) } else { error }
}

impl Unsynced {
    /// Wraps `file`, and first writes the data that it may have lost. A full disk is no error here,
    /// because the file can still be read.
    ///
    /// Fails if writing fails for another reason than a full disk.
    pub fn guard<F: StorageBackend>(&self, file: F) -> io::Result<SyncedFile<F>> {
        let mut kept = self.kept();
        if kept.is_lost
            && let Err(error) = kept.sync(&file)
            && error.kind() != io::ErrorKind::StorageFull
        {
            return Err(error);
        }
        drop(kept);
        Ok(SyncedFile { file, unsynced: self.clone() })
    }

    /// Opens the file at `path`.
    ///
    /// Fails if it cannot be opened.
    pub fn open(
        &self,
        path: &Path,
        if_missing: IfMissing,
    ) -> Result<SyncedFile<FileBackend>, DatabaseError> {
        let file = open_private(path, if_missing)?;
        Ok(self.guard(FileBackend::new(file))?)
    }

    /// Opens the database at `path`.
    ///
    /// Fails if it cannot be opened.
    pub fn database(
        &self,
        builder: &Builder,
        path: &Path,
        if_missing: IfMissing,
    ) -> Result<Database, DatabaseError> {
        builder.create_with_backend(self.open_paged(path, if_missing)?)
    }

    /// As [`Self::open`], for a file that is read page by page.
    ///
    /// Fails if it cannot be opened.
    pub fn open_paged(
        &self,
        path: &Path,
        if_missing: IfMissing,
    ) -> Result<SyncedFile<FileBackend>, DatabaseError> {
        let file = open_private(path, if_missing)?;
        // Neighbours in the file are no neighbours in the tree, so reading ahead only keeps the disk
        // busy. A file system that takes no advice works all the same.
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Random).ok();
        Ok(self.guard(FileBackend::new(file))?)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        // A write that panicked was not recorded, and needs no repetition.
        self.0.lock()
    }
}

/// Makes reads of the file at `path` return what the disk has, not pages that a failed sync of an
/// earlier process has left in the cache. Errors are left to the open that follows.
pub fn drop_cached_pages(path: &Path) {
    let Ok(file) = File::open(path) else { return };
    // Only clean pages are dropped. They are clean after a failed sync too.
    file.sync_data().ok();
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).ok();
}

/// True if a database is open on the file at `path`, in any process.
///
/// Fails if the file cannot be opened, or its locks cannot be read.
pub fn is_in_use(path: &Path) -> io::Result<bool> {
    let file = FileBackend::new(File::open(path)?);
    Ok(file.query_lock_range(Bound::Unbounded, Bound::Unbounded)?)
}

/// Opens or creates a file with access for its owner only. Earlier releases left the mode to the
/// `umask`.
fn open_private(path: &Path, if_missing: IfMissing) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(if_missing == IfMissing::Create).truncate(false);
    let file = options.mode(MODE).open(path)?;
    let metadata = file.metadata()?;
    // A file of another user is usable through its group, and only that user may change its mode.
    let is_own = metadata.uid() == rustix::process::geteuid().as_raw();
    if is_own && metadata.permissions().mode() & 0o777 != MODE {
        file.set_permissions(Permissions::from_mode(MODE))?;
    }
    Ok(file)
}

/// The methods of a [`StorageBackend`] that lock and close it, passed on to its field `$file`.
#[macro_export]
macro_rules! forward_locks {
    ($file:ident) => {
        $crate::forward_locks!($file: try_lock_range bool, try_lock_shared_range bool, lock_range (),
            lock_shared_range (), unlock_range (), query_lock_range bool);

        fn close(&self) -> Result<(), redb::BackendError> {
            self.$file.close()
        }
    };
    ($file:ident: $($method:ident $result:ty),+) => {$(
        fn $method(
            &self,
            start: std::ops::Bound<u64>,
            end: std::ops::Bound<u64>,
        ) -> Result<$result, redb::BackendError> {
            self.$file.$method(start, end)
        }
    )+};
}

/// An open file that keeps its writes in memory until they are on disk.
#[derive(Debug)]
pub struct SyncedFile<F> {
    file: F,
    unsynced: Unsynced,
}

impl<F: StorageBackend> StorageBackend for SyncedFile<F> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let read = || read_naming_block(offset, out, |at, out| Ok(self.file.read(at, out)?));
        Ok(super::blocking::read(|| super::misses::tallied(read))?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.file.set_len(len).map_err(write_error)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut kept = self.unsynced.kept();
        let Err(error) = kept.sync(&self.file) else { return Ok(()) };
        // A disk often fails once. If it keeps failing, the store handles that.
        kept.sync(&self.file)?;
        tracing::error!(%error, "a sync failed; the data that it may have lost was written again");
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.file.write(offset, data).map_err(write_error)?;
        let mut kept = self.unsynced.kept();
        kept.writes.push((offset, data.into()));
        kept.bytes += data.len();
        if kept.bytes > UNSYNCED_BYTES_MAX {
            kept.sync(&self.file)?;
        }
        Ok(())
    }

    crate::forward_locks!(file);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file that behaves as on Linux: after a failed sync its pages are clean, but the disk does
    /// not have them.
    #[derive(Debug, Clone, Default)]
    struct Linux(Arc<Mutex<Pages>>);

    #[derive(Debug, Default)]
    struct Pages {
        cache: Vec<u8>,
        disk: Vec<u8>,
        dirty: Vec<(usize, usize)>,
        failures: u32,
    }

    impl StorageBackend for Linux {
        fn len(&self) -> Result<u64, BackendError> {
            Ok(self.0.lock().cache.len() as u64)
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            let from = usize::try_from(offset).unwrap();
            out.copy_from_slice(&self.0.lock().cache[from..from + out.len()]);
            Ok(())
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            let mut pages = self.0.lock();
            let len = usize::try_from(len).unwrap();
            pages.cache.resize(len, 0);
            pages.disk.resize(len, 0);
            Ok(())
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            let pages = &mut *self.0.lock();
            let dirty = std::mem::take(&mut pages.dirty);
            if pages.failures > 0 {
                pages.failures -= 1;
                return Err(io::Error::from_raw_os_error(5).into());
            }
            for (from, to) in dirty {
                pages.disk[from..to].copy_from_slice(&pages.cache[from..to]);
            }
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            let mut pages = self.0.lock();
            let (from, to) = (offset as usize, offset as usize + data.len());
            pages.cache[from..to].copy_from_slice(data);
            pages.dirty.push((from, to));
            Ok(())
        }
    }

    impl Linux {
        fn fail(&self, syncs: u32) {
            self.0.lock().failures = syncs;
        }

        fn disk(&self) -> Vec<u8> {
            self.0.lock().disk.clone()
        }
    }

    #[test]
    fn writes_of_a_failed_sync_reach_the_disk_with_the_next_good_one() {
        let (linux, unsynced) = (Linux::default(), Unsynced::default());
        linux.set_len(4).unwrap();
        let file = unsynced.guard(linux.clone()).unwrap();
        file.write(0, b"ab").unwrap();
        linux.fail(1);
        file.sync_data().unwrap();
        assert_eq!(linux.disk(), b"ab\0\0", "one failure is mended at once");
        file.write(2, b"cd").unwrap();
        file.write(2, b"C").unwrap();
        linux.fail(2);
        file.sync_data().unwrap_err();
        assert_eq!(linux.disk(), b"ab\0\0");
        drop(file);
        linux.fail(1);
        unsynced.guard(linux.clone()).unwrap_err();
        drop(unsynced.guard(linux.clone()).unwrap());
        assert_eq!(linux.disk(), b"abCd", "before anybody reads it");
        assert!(unsynced.kept().writes.is_empty());
    }

    #[test]
    fn memory_is_bounded_and_files_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        std::fs::write(&path, b"").unwrap();
        std::fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let unsynced = Unsynced::default();
        let file = unsynced.open(&path, IfMissing::Fail).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, MODE);
        let chunk = vec![7; UNSYNCED_BYTES_MAX / 2];
        file.set_len(chunk.len() as u64).unwrap();
        for _ in 0..5 {
            file.write(0, &chunk).unwrap();
            assert!(unsynced.kept().bytes <= UNSYNCED_BYTES_MAX);
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn dropped_pages_must_be_read_from_the_disk() {
        use nix::sys::resource::{UsageWho, getrusage};
        let block_reads = || getrusage(UsageWho::RUSAGE_THREAD).unwrap().block_reads();
        // The directory for temporary files may be in memory.
        let file = tempfile::NamedTempFile::new_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        std::fs::write(file.path(), [7; 4096]).unwrap();
        drop_cached_pages(file.path());
        // A read with `RWF_NOWAIT` cannot tell: it asks the disk too, and succeeds if that is quick.
        let before = block_reads();
        assert_eq!(std::fs::read(file.path()).unwrap(), [7; 4096]);
        assert!(block_reads() > before, "the page came from the cache");
    }
}
