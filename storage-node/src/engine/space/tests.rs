//! The levels on a simulated disk, and the reserve on a real one.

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
    /// Bytes that can really be written, whatever `free` says.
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
        if self.quota.lock().is_some_and(|quota| bytes > quota) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        *self.reserve.lock() = bytes;
        Ok(())
    }

    fn release(&self) -> io::Result<()> {
        *self.reserve.lock() = 0;
        Ok(())
    }

    fn aside(&self) -> io::Result<usize> {
        Ok(*self.aside.lock())
    }

    fn remove_aside(&self) -> io::Result<usize> {
        Ok(std::mem::take(&mut *self.aside.lock()))
    }
}

/// An event that may change the level.
enum SpaceEvent {
    Free(u64),
    RanOut,
    Quota(Option<u64>),
}

#[test]
fn levels_fall_at_once_and_rise_when_space_was_proved() {
    use Level::{Ample, Exhausted, Low};
    let steps = [
        (SpaceEvent::Free(1_000), Ample, true, "plenty"),
        (SpaceEvent::Free(64), Ample, true, "just enough"),
        (SpaceEvent::Free(63), Low, true, "the reserve is not needed yet"),
        (SpaceEvent::Free(100), Low, true, "not twice the mark"),
        (SpaceEvent::Free(128), Ample, true, "twice the mark"),
        (SpaceEvent::Free(0), Low, false, "the reserve is given back"),
        (SpaceEvent::RanOut, Exhausted, false, "and used up"),
        (SpaceEvent::Free(1_000), Ample, true, "space again"),
        (SpaceEvent::RanOut, Low, false, "a quota that nobody told of"),
        (SpaceEvent::Quota(Some(20 * MIB)), Low, false, "there is said to be space, and is none"),
        (SpaceEvent::RanOut, Exhausted, false, "nor for deletes"),
        (SpaceEvent::Quota(Some(100)), Exhausted, false, "still none"),
        (SpaceEvent::Quota(Some(2 * MIB)), Low, false, "for deletes"),
        (SpaceEvent::Quota(None), Ample, true, "for all"),
    ];
    let volume = Arc::new(Numbers { free: Mutex::new(1_000 * MIB), ..Numbers::default() });
    let metrics = Metrics::register(&Registry::new()).unwrap().space;
    let mut now = Mono(0);
    let space = Space::new(Box::new(Arc::clone(&volume)), metrics, now);
    for (step, level, reserved, what) in steps {
        now = now.plus(Duration::from_secs(2));
        match step {
            SpaceEvent::Free(mib) => *volume.free.lock() = mib * MIB,
            SpaceEvent::Quota(quota) => *volume.quota.lock() = quota,
            SpaceEvent::RanOut => space.ran_out(now),
        }
        if !matches!(step, SpaceEvent::RanOut) {
            space.check(now);
        }
        let has = volume.reserved().unwrap() == SPACE_RESERVE_BYTES;
        assert_eq!((space.level(), has), (level, reserved), "{what}");
    }
}

#[test]
fn files_set_aside_are_removed_before_the_reserve() {
    let volume = Arc::new(Numbers { free: Mutex::new(1_000 * MIB), ..Numbers::default() });
    *volume.aside.lock() = 2;
    let metrics = Metrics::register(&Registry::new()).unwrap().space;
    let space = Space::new(Box::new(Arc::clone(&volume)), metrics.clone(), Mono(0));
    assert_eq!((metrics.set_aside.get(), metrics.reserve_bytes.get() > 0), (2, true));
    *volume.free.lock() = 63 * MIB;
    space.check(Mono(0).plus(Duration::from_secs(2)));
    assert_eq!((metrics.set_aside.get(), metrics.reserve_bytes.get() > 0), (0, true));
}

#[test]
fn the_reserve_is_really_allocated() {
    let dir = tempfile::tempdir().unwrap();
    let volume = DirVolume { dir: dir.path().to_owned() };
    assert_eq!(volume.reserved().unwrap(), 0);
    volume.release().unwrap();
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
    volume.release().unwrap();
    assert_eq!(volume.reserved().unwrap(), 0);
}
