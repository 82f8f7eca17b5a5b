//! Free space on the disk. The node keeps a *reserve*, a file whose blocks are really allocated, for
//! two kinds of writes that must succeed on a full disk:
//!
//! - Deletes. A copy-on-write file needs space even for them.
//! - Checkpoints. An acknowledged change in the commit log has no pages yet.
//!
//! Invariant: a writer accepts values only within its [`Claim`], and the reserve has grown by a
//! claim before that is granted. So acknowledged values find their pages, whoever fills the disk.
//!
//! | level | accepted writes |
//! |---|---|
//! | ample | all |
//! | low | writes that add no values: deletes, bookkeeping |
//! | exhausted | none: even a delete found no space, and every failed commit ends an epoch |
//!
//! The free space that the file system reports is only a hint, because of quotas and sparse files.
//! The level rises only after the space was really allocated. Files that were set aside are removed
//! first, but records only by [`crate::last_copy`]. Free pages of the files become free space,
//! see [`super::compaction`].
//!
//! | module | subject |
//! |---|---|
//! | `claim` | a writer's part of the reserve; estimates of the space that writes take |
//! | `fallback` | writes that use the reserve when the disk is full |
//! | `volume` | the file system and the reserve file |

mod claim;
mod fallback;
mod volume;

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use dynamo_core::time::Mono;
use dynamo_core::versions::apply::shed::is_crowded;
use parking_lot::Mutex;

pub(crate) use self::claim::{Claim, Metered, bytes_of_job, page_bytes_of_row};
pub(crate) use self::fallback::{ReservedFile, is_full, with_reserve};
pub use self::volume::RESERVE_FILE;
pub(crate) use self::volume::{DirVolume, Room, Volume, is_on_supported_file_system};
use crate::limits::{
    SPACE_CHECK_INTERVAL, SPACE_CLAIM_BYTES, SPACE_COMMIT_BYTES, SPACE_LOW_BYTES,
    SPACE_RESERVE_BYTES, SPACE_RESERVE_CALM,
};
use crate::metrics::SpaceMetrics;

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
    /// True if more than half of the room for deletes is used up.
    pub(crate) is_draining: bool,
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

/// The reason why a claim is not granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// There is no room for any value.
    Low,
    /// There is room for smaller values only.
    TooLarge,
}

/// Thresholds in bytes: fixed on a large file system, a fraction of its size on a small one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Marks {
    /// The part of the reserve that is for deletes.
    deletes: u64,
    low: u64,
    claim: u64,
    commit: u64,
}

impl Marks {
    /// `working`: see [`Space::keep_free`].
    fn of(total: u64, working: u64) -> Self {
        Self {
            deletes: SPACE_RESERVE_BYTES.max(working).min(total / 16),
            low: SPACE_LOW_BYTES.max(2 * working).min(total / 20),
            claim: SPACE_CLAIM_BYTES.min(total / 64).max(1),
            commit: SPACE_COMMIT_BYTES.min(total / 64),
        }
    }
}

/// The disk and the claims on it at one moment, in bytes.
#[derive(Debug, Clone, Copy)]
struct Balance {
    free: u64,
    total: u64,
    reserve: u64,
    claimed: u64,
    marks: Marks,
}

impl Balance {
    /// The size that the reserve should have with `more` bytes claimed. It changes in steps.
    fn reserve_with(self, more: u64) -> u64 {
        self.marks.deletes + (self.claimed + more).next_multiple_of(self.marks.claim)
    }

    /// Free and reserved bytes beyond the claims and the room for deletes.
    fn unclaimed(self) -> u64 {
        (self.free + self.reserve).saturating_sub(self.marks.deletes + self.claimed)
    }

    /// Free bytes from which values are taken again.
    fn ample(self) -> u64 {
        (self.marks.deletes + self.claimed + 2 * self.marks.low).saturating_sub(self.reserve)
    }
}

/// The room under one data directory, shared by the writers of its files.
#[derive(Debug)]
pub struct Space {
    volume: Box<dyn Volume>,
    metrics: SpaceMetrics,
    level: AtomicU8,
    working: AtomicU64,
    /// The sum of all [`Claim`]s.
    claimed: AtomicU64,
    /// The part of that which a running checkpoint has already taken from the free space.
    written: AtomicU64,
    /// See [`Self::spare`].
    spare: AtomicU64,
    is_stalled: AtomicBool,
    has_late_call: AtomicBool,
    lacks_inodes: AtomicBool,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// The times of the last check, and of the last grant.
    checked: Mono,
    granted: Mono,
    /// True if the last check failed, so that the failure is logged once.
    blind: bool,
}

impl Space {
    /// The room under the data directory `dir`. Creates the reserve if there is room for it.
    pub fn of_dir(dir: PathBuf, metrics: SpaceMetrics, now: Mono) -> Self {
        if File::open(&dir).is_ok_and(|dir| !is_on_supported_file_system(&dir)) {
            tracing::warn!(
                data_dir = %dir.display(),
                "the file system is not ext4 or XFS: a full disk may refuse deletes, and compaction needs room for a copy of the data"
            );
        }
        Self::new(Box::new(DirVolume { dir }), metrics, now)
    }

    /// True while the disk does not complete writes.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Sets [`Self::is_stalled`], and returns its previous value.
    pub(crate) fn set_stalled(&self, is_stalled: bool) -> bool {
        self.is_stalled.swap(is_stalled, Ordering::Relaxed)
    }

    /// True while a read of the records hangs, or any call for the hints.
    pub(crate) fn has_late_call(&self) -> bool {
        self.has_late_call.load(Ordering::Relaxed)
    }

    pub(crate) fn set_has_late_call(&self, has_late_call: bool) {
        self.has_late_call.store(has_late_call, Ordering::Relaxed);
    }

    /// True while no file can be created, because the file system has no free inode.
    pub(crate) fn lacks_inodes(&self) -> bool {
        self.lacks_inodes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_lacks_inodes(&self, lacks_inodes: bool) {
        self.lacks_inodes.store(lacks_inodes, Ordering::Relaxed);
    }

    pub(crate) fn new(volume: Box<dyn Volume>, metrics: SpaceMetrics, now: Mono) -> Self {
        let space = Self {
            volume,
            metrics,
            level: AtomicU8::new(Level::Ample as u8),
            working: AtomicU64::new(0),
            claimed: AtomicU64::new(0),
            written: AtomicU64::new(0),
            spare: AtomicU64::new(u64::MAX),
            is_stalled: AtomicBool::new(false),
            has_late_call: AtomicBool::new(false),
            lacks_inodes: AtomicBool::new(false),
            inner: Mutex::new(Inner { checked: now, granted: now, blind: false }),
        };
        // The reserve does not shrink yet: it has the room for the log of the last process.
        space.note(&mut space.inner.lock(), space.look());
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

    /// Bytes that could be used at the last check without coming close to refusing values.
    pub(crate) fn spare(&self) -> u64 {
        if self.level() == Level::Ample { self.spare.load(Ordering::Relaxed) } else { 0 }
    }

    /// Makes values leave twice `working` bytes free, which the commits of a large file need.
    pub(crate) fn keep_free(&self, working: u64) {
        self.working.store(working, Ordering::Relaxed);
    }

    fn balance(&self) -> io::Result<Balance> {
        let (Room { free, total }, reserve) = (self.volume.room()?, self.volume.reserved()?);
        let marks = Marks::of(total, self.working.load(Ordering::Relaxed));
        Ok(Balance { free, total, reserve, claimed: self.claimed.load(Ordering::Relaxed), marks })
    }

    /// True if the disk [is crowded](is_crowded), or if that is unknown. The free pages of the store
    /// count as free. It updates the metric, and blocks.
    pub(crate) fn check_crowded(&self) -> bool {
        let free_pages = u64::try_from(self.metrics.reclaimable_bytes.get()).unwrap_or(0);
        let has_room = self
            .volume
            .usable()
            .is_ok_and(|room| !is_crowded(room.free.saturating_add(free_pages), room.total));
        self.metrics.renewals_at_risk.set((!has_room).into());
        !has_room
    }

    /// The free space now.
    pub(crate) fn headroom(&self) -> io::Result<Headroom> {
        // A check allocates space for a moment, to prove that it is there.
        let _inner = self.inner.lock();
        let balance = self.balance()?;
        let Balance { free, total, reserve, marks, .. } = balance;
        Ok(Headroom {
            free,
            total,
            reserve: if self.level() == Level::Ample { 0 } else { reserve },
            low: marks.low,
            ample: balance.ample(),
            is_draining: free + reserve < marks.deletes / 2,
        })
    }

    /// True if half of the room for deletes is left beside the `owed` bytes of a checkpoint.
    pub(crate) fn has_room_for_deletes(&self, owed: u64) -> bool {
        let _inner = self.inner.lock();
        self.balance().is_ok_and(|it| it.free + it.reserve >= owed + it.marks.deletes / 2)
    }

    /// Bytes that the files of the commit log take on the disk.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.volume.log_bytes()
    }

    /// Claims at least `least` bytes for values, and `wanted` bytes if there is room. Returns the
    /// bytes by which the claims and the reserve have grown.
    fn grant(&self, least: u64, wanted: u64, now: Mono) -> Result<u64, Shortage> {
        let mut inner = self.inner.lock();
        inner.granted = now;
        // If the free space is unknown, the writes themselves show whether there is any.
        let granted = self.balance().map_or(Ok(wanted), |balance| {
            // Claims count twice: they are in the reserve, and a checkpoint takes free space first.
            let room = balance.unclaimed().saturating_sub(balance.claimed);
            let marks = balance.marks;
            if room < marks.low {
                return Err(Shortage::Low);
            }
            if room < least {
                return Err(Shortage::TooLarge);
            }
            let bytes = wanted.max(marks.claim).min(room / 2).max(least);
            let size = balance.reserve_with(bytes).min(balance.free + balance.reserve);
            if balance.reserve < size && self.volume.reserve(size).is_err_and(|why| is_full(&why)) {
                return Err(Shortage::Low);
            }
            Ok(bytes)
        })?;
        self.claimed.fetch_add(granted, Ordering::Relaxed);
        Ok(granted)
    }

    /// Refuses values until there is space again. Call this after [`Shortage::Low`].
    pub(crate) fn refuse_values(&self) {
        let _inner = self.inner.lock();
        self.set(self.level().max(Level::Low), "disk space is low");
    }

    /// Checks the disk, at most once per [`SPACE_CHECK_INTERVAL`].
    pub(crate) fn check(&self, now: Mono) -> Level {
        let mut inner = self.inner.lock();
        if now.since(inner.checked) >= SPACE_CHECK_INTERVAL {
            inner.checked = now;
            let is_calm = now.since(inner.granted) >= SPACE_RESERVE_CALM;
            self.note(&mut inner, self.trim_reserve(is_calm).and_then(|()| self.look()));
        }
        self.level()
    }

    /// Checks the disk at once, so that the reserve gets freed space before another program does.
    pub(crate) fn check_now(&self) -> Level {
        let mut inner = self.inner.lock();
        self.note(&mut inner, self.look());
        self.level()
    }

    fn note(&self, inner: &mut Inner, looked: io::Result<()>) {
        let was_blind = std::mem::replace(&mut inner.blind, looked.is_err());
        if let (Err(error), false) = (looked, was_blind) {
            tracing::warn!(%error, "the free space of the disk could not be read");
        }
    }

    /// Call this when a write found no space. Removes spare files and empties the reserve.
    pub(crate) fn ran_out(&self, now: Mono) {
        let mut inner = self.inner.lock();
        inner.checked = now;
        self.metrics.ran_out.inc();
        let freed = self.volume.remove_aside().and_then(|files| {
            let had_reserve = self.volume.release(u64::MAX)?;
            Ok(files > 0 || had_reserve)
        });
        self.metrics.reserve_bytes.set(0);
        let freed = freed.unwrap_or_else(|error| {
            tracing::error!(%error, "the reserved space could not be freed");
            false
        });
        let level = if freed { Level::Low } else { Level::Exhausted };
        self.set(level, "a write failed for lack of space");
    }

    /// Shrinks the reserve to what is claimed. Under load the claims rise and fall with every
    /// checkpoint, so it keeps its largest size then, unless the disk is nearly full.
    fn trim_reserve(&self, is_calm: bool) -> io::Result<()> {
        let balance = self.balance()?;
        let surplus = balance.reserve.saturating_sub(balance.reserve_with(0));
        if surplus > 0 && (is_calm || balance.free < 2 * balance.marks.low) {
            self.volume.release(surplus)?;
        }
        Ok(())
    }

    /// Grows the reserve towards its size, and leaves room for the small files of other processes.
    /// False if the disk lacks the space.
    fn fill_reserve(&self, balance: Balance) -> io::Result<bool> {
        let Balance { free, reserve, marks, .. } = balance;
        let size = balance.reserve_with(0);
        let most = size.min(reserve + free.saturating_sub(marks.commit));
        // A quota may allow less than the file system reports.
        for bytes in [most, most.min(reserve + marks.commit)].into_iter().filter(|b| *b > reserve) {
            match self.volume.reserve(bytes) {
                Err(error) if is_full(&error) => {}
                grown => return grown.map(|()| bytes == size),
            }
        }
        Ok(reserve >= size)
    }

    /// Updates the reserve and the level.
    fn look(&self) -> io::Result<()> {
        let mut balance = self.balance()?;
        let marks = balance.marks;
        if balance.unclaimed() < marks.low && self.volume.remove_aside()? > 0 {
            balance = self.balance()?;
        }
        self.spare.store(balance.unclaimed().saturating_sub(2 * marks.low), Ordering::Relaxed);
        let is_reserved = self.fill_reserve(balance)?;
        let claimed = balance.claimed.saturating_sub(self.written.load(Ordering::Relaxed));
        let unclaimed = Balance { claimed, ..balance }.unclaimed();
        match self.level() {
            Level::Ample if is_reserved && unclaimed >= marks.low => {}
            Level::Ample => self.set(Level::Low, "disk space is low"),
            _ if balance.free >= balance.ample() && self.has_space_beyond_reserve(balance) => {
                self.set(Level::Ample, "there is space again");
            }
            Level::Exhausted if self.volume.reserved()? >= marks.commit => {
                self.set(Level::Low, "there is space for deletes");
            }
            Level::Low | Level::Exhausted => {}
        }
        self.show()
    }

    fn show(&self) -> io::Result<()> {
        let show = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let room = self.volume.room()?;
        self.metrics.free_bytes.set(show(room.free));
        self.metrics.total_bytes.set(show(room.total));
        self.metrics.data_bytes.set(show(self.volume.used()?));
        self.metrics.log_disk_bytes.set(show(self.log_bytes()));
        self.metrics.reserve_bytes.set(show(self.volume.reserved()?));
        self.metrics.set_aside.set(show(self.volume.aside()? as u64));
        Ok(())
    }

    /// Proves that there is space for values, by allocating it for a moment.
    fn has_space_beyond_reserve(&self, balance: Balance) -> bool {
        let size = balance.reserve_with(0);
        let proved = self.volume.reserve(size + balance.marks.low);
        proved.and_then(|()| self.volume.reserve(size)).is_ok()
    }

    fn set(&self, level: Level, why: &str) {
        let before = self.level();
        if before == level {
            return;
        }
        self.level.store(level as u8, Ordering::Release);
        match level {
            Level::Ample => tracing::info!(why, "the disk accepts all writes again"),
            Level::Low => tracing::error!(why, "the disk accepts only deletes"),
            Level::Exhausted => tracing::error!(why, "the disk accepts no writes"),
        }
    }
}

#[cfg(test)]
mod tests;
