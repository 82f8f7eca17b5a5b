//! The levels on a simulated disk, and the reserve on a real one.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use prometheus::Registry;

use super::*;
use crate::metrics::Metrics;

const MIB: u64 = 1024 * 1024;

#[derive(Debug, Default)]
struct Numbers {
    free: Mutex<u64>,
    reserve: Mutex<u64>,
    aside: Mutex<usize>,
    /// Bytes that can really be reserved, whatever `free` says.
    quota: Mutex<Option<u64>>,
}

impl Volume for Arc<Numbers> {
    fn room(&self) -> io::Result<Room> {
        Ok(Room { free: *self.free.lock(), total: 100_000 * MIB })
    }

    fn reserved(&self) -> io::Result<u64> {
        Ok(*self.reserve.lock())
    }

    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let (mut free, mut reserve) = (self.free.lock(), self.reserve.lock());
        if bytes > *reserve && self.quota.lock().is_some_and(|quota| bytes > quota) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        *free = (*free + *reserve).checked_sub(bytes).ok_or(io::ErrorKind::StorageFull)?;
        *reserve = bytes;
        Ok(())
    }

    fn release(&self, bytes: u64) -> io::Result<bool> {
        let before = self.reserved()?;
        self.reserve(before.saturating_sub(bytes))?;
        Ok(before > 0)
    }

    fn aside(&self) -> io::Result<usize> {
        Ok(*self.aside.lock())
    }

    fn remove_aside(&self) -> io::Result<usize> {
        Ok(std::mem::take(&mut *self.aside.lock()))
    }
}

fn space_with(free: u64) -> (Arc<Numbers>, Arc<Space>, SpaceMetrics) {
    let volume = Arc::new(Numbers { free: Mutex::new(free), ..Numbers::default() });
    let metrics = Metrics::register(&Registry::new()).unwrap().space;
    let space = Space::new(Box::new(Arc::clone(&volume)), metrics.clone(), Mono(0));
    (volume, Arc::new(space), metrics)
}

fn at(seconds: u64) -> Mono {
    Mono(0).plus(Duration::from_secs(seconds))
}

#[test]
fn a_disk_is_crowded_below_a_third_of_free_space_and_free_pages() {
    let (volume, space, metrics) = space_with(50_000 * MIB);
    let rows = [(40_000, 0, false), (33_400, 0, false), (33_300, 0, true), (5_000, 30_000, false)];
    for (free, free_pages, expected) in rows {
        *volume.free.lock() = free * MIB;
        metrics.reclaimable_bytes.set(free_pages << 20);
        assert_eq!(space.check_crowded(), expected, "{free} and {free_pages} MiB");
        assert_eq!(metrics.renewals_at_risk.get(), i64::from(expected));
    }
}

/// An event that may change the level.
enum SpaceEvent {
    Free(u64),
    /// A write has used so many MiB of the reserve.
    Used(u64),
    RanOut,
    Quota(Option<u64>),
}

#[test]
fn levels_fall_at_once_and_rise_when_space_was_proved() {
    use Level::{Ample, Exhausted, Low};
    use SpaceEvent::{Free, Quota, RanOut, Used};
    let steps = [
        (Free(1_000), Ample, 16, "plenty"),
        (Free(64), Ample, 16, "just enough"),
        (Free(63), Low, 16, "the reserve is not needed yet"),
        (Free(100), Low, 16, "not twice the mark"),
        (Free(128), Ample, 16, "twice the mark"),
        (Free(0), Low, 16, "another program does not get the reserve"),
        (Used(10), Low, 6, "deletes do"),
        (Free(5), Low, 10, "it takes free space, and leaves a little"),
        (Used(10), Low, 0, "it is used up"),
        (RanOut, Exhausted, 0, "a delete has failed"),
        (Free(1_000), Ample, 16, "space again"),
        (RanOut, Low, 0, "a quota that the file system does not report"),
        (Quota(Some(20 * MIB)), Low, 16, "no space for values"),
        (Quota(Some(100)), Low, 16, "the reserve stays"),
        (Used(16), Low, 0, "it cannot be refilled"),
        (RanOut, Exhausted, 0, "no space for deletes"),
        (Quota(Some(100)), Exhausted, 0, "still none"),
        (Quota(Some(2 * MIB)), Low, 1, "space for deletes"),
        (Quota(None), Ample, 16, "space for all writes"),
    ];
    let (volume, space, _) = space_with(1_000 * MIB);
    for (number, (step, level, reserve, what)) in (1..).zip(steps) {
        let now = at(2 * number);
        match step {
            Free(mib) => *volume.free.lock() = mib * MIB,
            Used(mib) => *volume.reserve.lock() -= mib * MIB,
            Quota(quota) => *volume.quota.lock() = quota,
            RanOut => space.ran_out(now),
        }
        assert_eq!(
            (space.check(now), volume.reserved().unwrap()),
            (level, reserve * MIB),
            "{what}"
        );
    }
}

#[test]
fn a_claim_is_in_the_reserve_until_its_pages_are_written() {
    let (volume, space, _) = space_with(1_000 * MIB);
    let claimed = || (volume.reserved().unwrap() - SPACE_RESERVE_BYTES) / MIB;
    let mut claim = Claim::new(Arc::clone(&space));
    claim.renew(1, 1, at(0)).unwrap();
    assert_eq!((claim.allowance(), claimed()), (SPACE_CLAIM_BYTES, 4));
    claim.settle(u64::MAX, 100 * MIB);
    claim.renew(MIB, 20 * MIB, at(0)).unwrap();
    assert_eq!((claim.allowance(), claimed()), (20 * MIB, 120));
    assert_eq!(claim.renew(900 * MIB, 900 * MIB, at(0)), Err(Shortage::TooLarge));
    claim.settle(0, 40 * MIB);
    assert_eq!((space.check(at(1)), claimed()), (Level::Ample, 120), "the next claims need it");
    assert_eq!((space.check(at(60)), claimed()), (Level::Ample, 40));
    *volume.quota.lock() = Some(0);
    assert_eq!(claim.renew(1, 1, at(60)), Err(Shortage::Low), "a quota");
    (*volume.quota.lock(), *volume.free.lock()) = (None, 0);
    assert_eq!(claim.renew(1, 1, at(60)), Err(Shortage::Low), "another program");
    assert_eq!((space.check(at(120)), claimed()), (Level::Low, 40));
}

#[test]
fn a_write_on_a_full_disk_takes_no_more_of_the_reserve_than_it_needs() {
    let (volume, _, _) = space_with(SPACE_RESERVE_BYTES + MIB);
    let write = |bytes: u64| {
        *volume.free.lock() = 0;
        with_reserve(&volume, bytes, || {
            let mut free = volume.free.lock();
            *free = free.checked_sub(bytes).ok_or(io::ErrorKind::StorageFull)?;
            Ok(())
        })
    };
    write(MIB).unwrap();
    assert_eq!(volume.reserved().unwrap(), SPACE_RESERVE_BYTES - MIB);
    assert!(is_full(&write(SPACE_RESERVE_BYTES).unwrap_err()));
}

#[test]
fn files_set_aside_are_removed_before_the_reserve() {
    let (volume, space, metrics) = space_with(1_000 * MIB);
    *volume.aside.lock() = 2;
    space.check(at(2));
    assert_eq!((metrics.set_aside.get(), metrics.reserve_bytes.get() > 0), (2, true));
    *volume.free.lock() = 63 * MIB;
    space.check(at(4));
    assert_eq!((metrics.set_aside.get(), metrics.reserve_bytes.get() > 0), (0, true));
}

#[test]
fn the_reserve_is_really_allocated() {
    let dir = tempfile::tempdir().unwrap();
    let volume = DirVolume { dir: dir.path().to_owned() };
    assert_eq!(volume.reserved().unwrap(), 0);
    assert!(!volume.release(MIB).unwrap());
    for bytes in [MIB, 3 * MIB, 2 * MIB] {
        volume.reserve(bytes).unwrap();
        let metadata = std::fs::metadata(volume.path()).unwrap();
        assert_eq!(metadata.len(), bytes);
        assert!(metadata.blocks() * 512 >= bytes, "not sparse");
    }
    let room = volume.room().unwrap();
    assert!(room.free > 0 && room.free < room.total);
    // No file can have this size, so the file system refuses at once. A size that is merely too
    // large would fill the disk on which this test runs.
    let too_much = volume.reserve(u64::MAX);
    assert!(too_much.is_err());
    assert_eq!(volume.reserved().unwrap(), 2 * MIB, "it stays as it was");
    for (released, left) in [(true, MIB / 2), (true, 0), (false, 0)] {
        assert_eq!(volume.release(3 * MIB / 2).unwrap(), released);
        assert_eq!(volume.reserved().unwrap(), left);
    }
}
