//! Free space on the disk. A copy-on-write file needs space even for deletes. So the node keeps a
//! *reserve*: a file whose blocks are really allocated. The reserve is removed when the disk is
//! full, so that deletes go on. It is created again when there is space.
//!
//! | level | accepted writes |
//! |---|---|
//! | ample | all |
//! | low | writes that add no values: deletes, bookkeeping |
//! | exhausted | none: even a delete found no space, and every failed commit ends an epoch |
//!
//! The free space that the file system reports is only a hint, because of quotas and sparse files.
//! A commit that finds no space lowers the level. The level rises only after the space was really
//! allocated. Files set aside for an operator are removed first: live data matters more than
//! evidence. Free pages of the files become free space, see [`super::compaction`].

use std::fmt::Debug;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use dynamo_core::time::Mono;
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::aside::{count_aside, remove_all_aside, sync_dir};
use super::disk_file::STAT_BLOCK_BYTES;
use crate::limits::{
    SPACE_CHECK_INTERVAL, SPACE_CHECK_NEAR_INTERVAL, SPACE_COMMIT_BYTES, SPACE_LOW_BYTES,
    SPACE_NEAR_LOWS, SPACE_RESERVE_BYTES,
};
use crate::metrics::SpaceMetrics;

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

/// Free space, and the amounts at which the level changes. In bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Headroom {
    pub(crate) free: u64,
    pub(crate) total: u64,
    /// The reserve, which is not part of `free`. 0 while values are taken, as they must not get it.
    pub(crate) reserve: u64,
    /// Values are refused below this,
    pub(crate) low: u64,
    /// and taken again from this.
    pub(crate) ample: u64,
}

/// The disk under a data directory.
pub(crate) trait Volume: Debug + Send + Sync {
    /// Free and total space.
    fn room(&self) -> io::Result<Room>;

    /// Bytes that the files of the data directory take.
    fn used(&self) -> io::Result<u64> {
        Ok(0)
    }

    /// Bytes of the reserve.
    fn reserved(&self) -> io::Result<u64>;

    /// Resizes the reserve and allocates its blocks. If that fails, the reserve keeps its size.
    fn reserve(&self, bytes: u64) -> io::Result<()>;

    /// Removes the reserve.
    fn release(&self) -> io::Result<()>;

    /// Number of damaged files that are kept for an operator.
    fn aside(&self) -> io::Result<usize>;

    /// Removes the damaged files kept for an operator, and returns their number.
    fn remove_aside(&self) -> io::Result<usize>;
}

/// The writes for which the disk has room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Level {
    /// All writes.
    Ample = 0,
    /// Only writes that add no values.
    Low = 1,
    /// No writes.
    Exhausted = 2,
}

/// Thresholds in bytes: fixed on a large file system, a fraction of its size on a small one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Marks {
    reserve: u64,
    low: u64,
    commit: u64,
}

impl Marks {
    /// `working`: see [`Space::keep_free`].
    fn of(total: u64, working: u64) -> Self {
        Self {
            reserve: SPACE_RESERVE_BYTES.min(total / 16),
            low: SPACE_LOW_BYTES.max(2 * working).min(total / 20),
            commit: SPACE_COMMIT_BYTES.min(total / 64),
        }
    }

    /// Free bytes from which values are taken again, if the reserve has `reserve` bytes.
    fn ample(self, reserve: u64) -> u64 {
        self.reserve.saturating_sub(reserve) + 2 * self.low
    }
}

/// The room under one data directory, shared by the writers of its files.
#[derive(Debug)]
pub struct Space {
    volume: Box<dyn Volume>,
    metrics: SpaceMetrics,
    level: AtomicU8,
    working: AtomicU64,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    checked: Option<Mono>,
    /// True if the last check failed, so that the failure is logged once.
    blind: bool,
    /// True if values are taken, and may fill the disk soon.
    is_near: bool,
}

impl Space {
    /// The room under the data directory `dir`. Creates the reserve if there is room for it.
    pub fn of_dir(dir: PathBuf, metrics: SpaceMetrics, now: Mono) -> Self {
        Self::new(Box::new(DirVolume { dir }), metrics, now)
    }

    pub(crate) fn new(volume: Box<dyn Volume>, metrics: SpaceMetrics, now: Mono) -> Self {
        let level = AtomicU8::new(Level::Ample as u8);
        let space =
            Self { volume, metrics, level, working: AtomicU64::new(0), inner: Mutex::default() };
        space.check(now);
        space
    }

    /// The level at the last check.
    pub(crate) fn level(&self) -> Level {
        match self.level.load(Ordering::Acquire) {
            0 => Level::Ample,
            1 => Level::Low,
            _ => Level::Exhausted,
        }
    }

    /// Makes values leave twice `working` bytes free, which the commits of a large file need.
    pub(crate) fn keep_free(&self, working: u64) {
        self.working.store(working, Ordering::Relaxed);
    }

    fn marks(&self, room: Room) -> Marks {
        Marks::of(room.total, self.working.load(Ordering::Relaxed))
    }

    /// The free space now.
    pub(crate) fn headroom(&self) -> io::Result<Headroom> {
        // A check allocates space for a moment, to prove that it is there.
        let _inner = self.inner.lock();
        let (room, reserve) = (self.volume.room()?, self.volume.reserved()?);
        let (marks, Room { free, total }) = (self.marks(room), room);
        let ample = marks.ample(reserve);
        let reserve = if self.level() == Level::Ample { 0 } else { reserve };
        Ok(Headroom { free, total, reserve, low: marks.low, ample })
    }

    /// Removes the files set aside and the reserve, for a compaction on a full disk.
    pub(crate) fn use_reserve(&self) -> io::Result<()> {
        let _inner = self.inner.lock();
        self.give_back().map(drop)
    }

    /// Checks the disk, at most once per [`SPACE_CHECK_INTERVAL`] unless it may be full soon.
    pub(crate) fn check(&self, now: Mono) -> Level {
        let mut inner = self.inner.lock();
        let interval = if inner.is_near { SPACE_CHECK_NEAR_INTERVAL } else { SPACE_CHECK_INTERVAL };
        if inner.checked.is_none_or(|at| now.since(at) >= interval) {
            inner.checked = Some(now);
            match self.look() {
                Ok(is_near) => (inner.blind, inner.is_near) = (false, is_near),
                Err(error) => {
                    if !std::mem::replace(&mut inner.blind, true) {
                        tracing::warn!(%error, "the free space of the disk could not be read");
                    }
                }
            }
        }
        self.level()
    }

    /// Call this when a write found no space. Removes the files set aside and the reserve.
    pub(crate) fn ran_out(&self, now: Mono) {
        let mut inner = self.inner.lock();
        (inner.checked, inner.is_near) = (Some(now), false);
        self.metrics.ran_out.inc();
        let level = match self.give_back() {
            Ok(true) => Level::Low,
            Ok(false) => Level::Exhausted,
            Err(error) => {
                tracing::error!(%error, "the reserved space could not be freed");
                Level::Exhausted
            }
        };
        self.set(level, "a write failed for lack of space");
    }

    /// Removes the files set aside and the reserve. True if there were any.
    fn give_back(&self) -> io::Result<bool> {
        let files = self.volume.remove_aside()?;
        let reserve = self.volume.reserved()?;
        if reserve > 0 {
            self.volume.release()?;
        }
        self.metrics.reserve_bytes.set(0);
        if files > 0 || reserve > 0 {
            tracing::warn!(files, reserve, "reserved space and files set aside were freed");
        }
        Ok(files > 0 || reserve > 0)
    }

    /// Updates the level. True if values are taken, and may fill the disk soon.
    fn look(&self) -> io::Result<bool> {
        let mut room = self.volume.room()?;
        let reserve = self.volume.reserved()?;
        let marks = self.marks(room);
        if room.free < marks.low && self.volume.aside()? > 0 {
            let files = self.volume.remove_aside()?;
            tracing::warn!(files, "the disk is nearly full: files set aside were removed");
            room = self.volume.room()?;
        }
        let level = self.level();
        if level == Level::Ample {
            if room.free < marks.low {
                self.set(Level::Low, "little free space is left");
            } else if reserve < marks.reserve && room.free >= marks.reserve + marks.low {
                self.volume.reserve(marks.reserve)?;
            }
        } else if room.free >= marks.ample(reserve) && self.grows_again(marks) {
            self.set(Level::Ample, "there is space again");
        }
        if self.level() != Level::Ample {
            if room.free < marks.commit && reserve > 0 {
                self.give_back()?;
                self.set(Level::Low, "the reserve is in use");
            } else if level == Level::Exhausted && self.could_commit(reserve, marks)? {
                self.set(Level::Low, "there is space for deletes");
            }
        }
        self.show()?;
        Ok(self.level() == Level::Ample && room.free < SPACE_NEAR_LOWS * marks.low)
    }

    fn show(&self) -> io::Result<()> {
        let show = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let room = self.volume.room()?;
        self.metrics.free_bytes.set(show(room.free));
        self.metrics.total_bytes.set(show(room.total));
        self.metrics.data_bytes.set(show(self.volume.used()?));
        self.metrics.reserve_bytes.set(show(self.volume.reserved()?));
        self.metrics.set_aside.set(show(self.volume.aside()? as u64));
        Ok(())
    }

    /// Creates the reserve again, and proves that there is space beyond it.
    fn grows_again(&self, marks: Marks) -> bool {
        let proved = self.volume.reserve(marks.reserve + marks.low);
        proved.and_then(|()| self.volume.reserve(marks.reserve)).is_ok()
    }

    /// Proves that one commit could be written.
    fn could_commit(&self, reserve: u64, marks: Marks) -> io::Result<bool> {
        if self.volume.reserve(reserve + marks.commit).is_err() {
            return Ok(false);
        }
        self.volume.release()?;
        Ok(true)
    }

    fn set(&self, level: Level, why: &str) {
        let before = self.level();
        if before == level {
            return;
        }
        self.level.store(level as u8, Ordering::Release);
        match level {
            Level::Ample => tracing::info!(why, "the disk takes all writes again"),
            Level::Low => tracing::error!(why, "the disk takes deletes only"),
            Level::Exhausted => tracing::error!(why, "the disk takes no writes"),
        }
    }
}

/// The file system that a directory lies on.
#[derive(Debug)]
pub(crate) struct DirVolume {
    pub(crate) dir: PathBuf,
}

impl DirVolume {
    fn path(&self) -> PathBuf {
        self.dir.join(RESERVE_FILE)
    }
}

impl Volume for DirVolume {
    fn room(&self) -> io::Result<Room> {
        let stat = statvfs(&self.dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Room { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) })
    }

    fn used(&self) -> io::Result<u64> {
        // A file may be renamed or removed meanwhile.
        let files = std::fs::read_dir(&self.dir)?.filter_map(|entry| entry.ok()?.metadata().ok());
        Ok(files.map(|file| file.blocks() * STAT_BLOCK_BYTES).sum())
    }

    fn reserved(&self) -> io::Result<u64> {
        match std::fs::metadata(self.path()) {
            Ok(metadata) => Ok(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let path = self.path();
        let mut options = OpenOptions::new();
        let file =
            options.read(true).write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        let before = file.metadata()?.len();
        if bytes <= before {
            return file.set_len(bytes);
        }
        let grown = allocate(&file, before, bytes).and_then(|()| file.sync_all());
        match grown {
            Ok(()) => sync_dir(&self.dir),
            Err(error) if before == 0 => {
                std::fs::remove_file(&path)?;
                Err(error)
            }
            Err(error) => {
                file.set_len(before)?;
                Err(error)
            }
        }
    }

    fn release(&self) -> io::Result<()> {
        match std::fs::remove_file(self.path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // Some file systems free the blocks of a removed file only after this.
            _ => sync_dir(&self.dir),
        }
    }

    fn aside(&self) -> io::Result<usize> {
        count_aside(&self.dir)
    }

    fn remove_aside(&self) -> io::Result<usize> {
        remove_all_aside(&self.dir)
    }
}

/// Allocates the blocks from `from` to `to`, with `fallocate`, or by writing zeros.
fn allocate(file: &File, from: u64, to: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), from, to - from) {
        Ok(()) => return Ok(()),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {}
        Err(error) => return Err(error.into()),
    }
    use std::os::unix::fs::FileExt;
    let zeros = vec![0u8; ZEROS];
    let mut at = from;
    while at < to {
        let length = usize::try_from(to - at).unwrap_or(ZEROS).min(ZEROS);
        let (part, _) = zeros.split_at(length);
        file.write_all_at(part, at)?;
        at += length as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
