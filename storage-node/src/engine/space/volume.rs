//! The disk under a data directory, and the reserve file on it.

use std::fmt::Debug;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::super::aside::{count_aside, directory_of, remove_spare};
use super::super::disk_file::STAT_BLOCK_BYTES;
use super::super::files::log_paths;

/// Name of the reserve in the data directory.
pub const RESERVE_FILE: &str = "reserve";

/// Bytes per write if the file system has no `fallocate`.
const ZEROS: usize = 256 * 1024;

/// Free and total space of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Room {
    /// Bytes that may still be written.
    pub(crate) free: u64,
    /// Bytes of the file system.
    pub(crate) total: u64,
}

/// The disk under a data directory.
pub(crate) trait Volume: Debug + Send + Sync {
    /// Free and total space.
    fn room(&self) -> io::Result<Room>;

    /// The same as `df` counts it: blocks that the file system reserves are no part of the total.
    fn usable(&self) -> io::Result<Room> {
        self.room()
    }

    /// Bytes that the files of the data directory take.
    fn used(&self) -> io::Result<u64> {
        Ok(0)
    }

    /// The part of that which the commit log takes.
    fn log_bytes(&self) -> u64 {
        0
    }

    /// Bytes of the reserve.
    fn reserved(&self) -> io::Result<u64>;

    /// Free and reserved bytes; unlimited if they are unknown.
    fn available(&self) -> u64 {
        self.room().and_then(|room| Ok(room.free + self.reserved()?)).unwrap_or(u64::MAX)
    }

    /// Resizes the reserve and allocates its blocks. If that fails, the reserve keeps its size.
    fn reserve(&self, bytes: u64) -> io::Result<()>;

    /// Returns up to `bytes` of the reserve to the file system. False if the reserve is empty.
    fn release(&self, bytes: u64) -> io::Result<bool>;

    /// Number of damaged files that are kept for an operator.
    fn aside(&self) -> io::Result<usize>;

    /// Removes those of them that have no records, and returns their number.
    fn remove_aside(&self) -> io::Result<usize>;
}

/// The file system that a directory lies on. It has no state, so any number may exist.
#[derive(Debug)]
pub(crate) struct DirVolume {
    pub(crate) dir: PathBuf,
}

impl DirVolume {
    /// The volume of a file in a data directory.
    pub(crate) fn of_file(path: &Path) -> Self {
        Self { dir: directory_of(path).to_owned() }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join(RESERVE_FILE)
    }

    /// Opens and locks the reserve, and returns its size. Without the lock, a concurrent release
    /// could make a shrinking resize extend the file by a hole.
    fn lock(&self, creates: bool) -> io::Result<(File, u64)> {
        let mut options = OpenOptions::new();
        let file =
            options.write(true).create(creates).truncate(false).mode(0o600).open(self.path())?;
        file.lock()?;
        let bytes = file.metadata()?.len();
        Ok((file, bytes))
    }
}

impl Volume for DirVolume {
    fn room(&self) -> io::Result<Room> {
        let stat = statvfs(&self.dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Room { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) })
    }

    fn usable(&self) -> io::Result<Room> {
        let stat = statvfs(&self.dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        Ok(Room { free: bytes(stat.f_bavail), total: bytes(used + stat.f_bavail) })
    }

    fn used(&self) -> io::Result<u64> {
        // A file may be renamed or removed meanwhile.
        let files = std::fs::read_dir(&self.dir)?.filter_map(|entry| entry.ok()?.metadata().ok());
        Ok(files.map(|file| file.blocks() * STAT_BLOCK_BYTES).sum())
    }

    fn log_bytes(&self) -> u64 {
        let files = log_paths(&self.dir).filter_map(|path| path.metadata().ok());
        files.map(|file| file.blocks() * STAT_BLOCK_BYTES).sum()
    }

    fn reserved(&self) -> io::Result<u64> {
        match std::fs::metadata(self.path()) {
            Ok(metadata) => Ok(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let (file, before) = self.lock(true)?;
        if bytes <= before {
            return file.set_len(bytes);
        }
        allocate(&file, before, bytes).or_else(|error| file.set_len(before).and(Err(error)))
    }

    fn release(&self, bytes: u64) -> io::Result<bool> {
        let (file, before) = match self.lock(false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            locked => locked?,
        };
        // No sync: a write that needs these blocks makes the file system commit their release, and
        // during a sync another program could take them.
        file.set_len(before.saturating_sub(bytes))?;
        Ok(before > 0)
    }

    fn aside(&self) -> io::Result<usize> {
        count_aside(&self.dir)
    }

    fn remove_aside(&self) -> io::Result<usize> {
        remove_spare(&self.dir)
    }
}

/// Allocates the blocks from `from` to `to`, with `fallocate`, or by writing zeros.
fn allocate(file: &File, from: u64, to: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), from, to - from) {
        Ok(()) => return Ok(()),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {}
        Err(error) => return Err(error.into()),
    }
    let zeros = vec![0u8; ZEROS];
    let mut at = from;
    while at < to {
        let length = usize::try_from(to - at).unwrap_or(ZEROS).min(ZEROS);
        let (part, _) = zeros.split_at(length);
        file.write_all_at(part, at)?;
        at += length as u64;
    }
    file.sync_all()
}

/// True if `file` is on ext4, XFS or tmpfs. These overwrite blocks in place, and free the blocks of a
/// hole at once. Copy-on-write file systems such as btrfs and ZFS do neither: a hole lowers the
/// block count of the file, but frees an extent only if no part of it is in use.
#[cfg(target_os = "linux")]
pub(crate) fn is_on_supported_file_system(file: &File) -> bool {
    const EXT4: u32 = 0xef53;
    const XFS: u32 = 0x5846_5342;
    const TMPFS: u32 = 0x0102_1994;
    let kind = rustix::fs::fstatfs(file).map(|stat| u32::try_from(stat.f_type));
    matches!(kind, Ok(Ok(EXT4 | XFS | TMPFS)))
}

/// Only file systems of Linux are supported.
#[cfg(not(target_os = "linux"))]
pub(crate) fn is_on_supported_file_system(_: &File) -> bool {
    false
}
