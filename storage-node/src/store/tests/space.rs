//! A disk that fills up and then has free space again.

use std::sync::Arc;

use dynamo_core::entropy::SplitMix;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::actor::{Actor, Completeness};
use dynamo_core::versions::record::Content;
use service_kit::time::Clock;
use test_support::wait;

use super::super::Store;
use super::super::merge::MergeRequest;
use super::super::put::PutError;
use super::super::tables::EXPIRIES;
use super::faults::wait_for;
use super::{ME, block_on, command, context, object, put, store_at, texts};
use crate::engine::compaction::{CompactionError, CompactionOutcome, Compactor};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::space::{Level, Volume};
use crate::engine::test_disk::{FaultyDisk, places};
use crate::engine::{Commit, Engine, Tables};
use crate::metrics::Metrics;

const MIB: u64 = 1024 * 1024;

fn delete(store: &Store, key: &str, id: u128) -> Result<(), PutError> {
    let seen = store.read(&object(key))?.as_ref().map(context);
    let command = PutCommand { action: Content::Tombstone.into(), ..command(id, "", seen) };
    put(store, key, command, Durability::Fsync).map(|_| ())
}

/// Fills the disk, and returns the number of values written.
fn fill(store: &Store, first_id: u128) -> u128 {
    fill_with(store, first_id, 64 * 1024)
}

fn fill_with(store: &Store, first_id: u128, bytes: usize) -> u128 {
    let big = "x".repeat(bytes);
    let mut taken = 0;
    while put(
        store,
        &format!("big{taken}"),
        command(first_id + taken, &big, None),
        Durability::Fsync,
    )
    .is_ok()
    {
        taken += 1;
        assert!(taken < 10_000, "the disk never fills");
    }
    taken
}

#[test]
fn a_full_disk_takes_deletes_and_everything_again_when_it_has_space() {
    let disk = FaultyDisk::default();
    disk.set_capacity(24 * MIB, 0);
    let dir = tempfile::tempdir().unwrap();
    let actor = Actor::restarted(ME, 0);
    let (store, metrics) = store_at(disk.open().unwrap(), dir.path(), actor, |m| disk.home(m));
    assert!(metrics.space.reserve_bytes.get() > 0);
    put(&store, "k", command(1, "kept", None), Durability::Fsync).unwrap();
    assert!(fill(&store, 1_000) > 20);
    wait_for(&store, StoreStatus::Full);
    // Reads and deletes go on. Values are refused, which ends no epoch.
    let ended = metrics.epochs.ended.get();
    assert_eq!(ended, 0);
    for id in 0..20 {
        let refused = put(&store, "k", command(10_000 + id, "more", None), Durability::Fsync);
        assert_eq!(refused.unwrap_err(), PutError::Store(StoreError::Full));
        assert_eq!(delete(&store, &format!("big{id}"), 20_000 + id), Ok(()));
    }
    assert_eq!(texts(&store.read(&object("k")).unwrap().unwrap()), ["kept"]);
    assert_eq!(metrics.epochs.ended.get(), ended);
    let tombstone = store.read(&object("big0")).unwrap().unwrap();
    let merge = |key: &str, record| MergeRequest {
        object: object(key),
        record,
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge("elsewhere", tombstone)], Durability::Fsync, None)).unwrap();
    let value = store.read(&object("k")).unwrap().unwrap();
    let refused = store.merge(vec![merge("other", value.clone())], Durability::Fsync, None);
    assert_eq!(block_on(refused), Err(StoreError::Full));
    let deadline = Clock::system().deadline(wait::LIMIT);
    block_on(store.merge_for_delete(merge("other", value), deadline)).unwrap();
    assert!(!StoreError::Full.may_have_happened());
    assert!(metrics.records_file.refused_full.get() >= 21);
    // When there is space again, the store takes all writes again by itself.
    disk.set_capacity(64 * MIB, 0);
    wait_for(&store, StoreStatus::Healthy);
    put(&store, "k", command(30_000, "more", None), Durability::Fsync).unwrap();
    assert!(metrics.space.reserve_bytes.get() > 0);
    assert!(store.close());
}

/// A store whose log has room for several MiB, so that much is acknowledged before it has pages.
fn store_with_large_log(disk: &FaultyDisk, dir: &std::path::Path) -> (Store, Metrics) {
    let engine = disk.open_with_memtable(8 * MIB).unwrap();
    store_at(engine, dir, Actor::restarted(ME, 0), |metrics| disk.home(metrics))
}

/// Reads and deletes the values of [`fill`]. `between` runs before each.
fn check_reads_and_deletes(store: &Store, metrics: &Metrics, values: u128, between: impl Fn()) {
    for n in 0..values {
        between();
        let key = format!("big{n}");
        assert_eq!(texts(&store.read(&object(&key)).unwrap().unwrap()).len(), 1, "{key}");
        assert_eq!(delete(store, &key, 1_000_000 + n), Ok(()), "{key} of {values}");
    }
    assert_eq!((metrics.records_file.failures.get(), metrics.epochs.ended.get()), (0, 0));
}

#[test]
#[ignore = "slow: `just test-full`"]
fn values_in_the_log_count_with_the_pages_that_they_will_take() {
    // redb rounds the larger two up to nearly twice their size.
    for bytes in [9_000, 66_000, 530_000] {
        let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
        disk.set_capacity(128 * MIB, 90 * MIB);
        let (store, metrics) = store_with_large_log(&disk, dir.path());
        let values = fill_with(&store, 1_000, bytes);
        assert!(values as usize * bytes > 5 << 20, "only {values} values of {bytes} bytes");
        assert_eq!(store.state(), StoreStatus::Full);
        check_reads_and_deletes(&store, &metrics, values, || ());
        assert!(store.close());
    }
}

/// Each delete rewrites the leaf of a large value: together many times the free space.
#[test]
#[ignore = "slow: `just test-full`"]
fn small_values_between_large_ones_are_deleted_on_a_full_disk() {
    for has_holes in [false, true] {
        let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
        disk.set_capacity(256 * MIB, 160 * MIB);
        let engine = disk.open_with_memtable(8 * MIB).unwrap();
        let (store, metrics) =
            store_at(Arc::clone(&engine), dir.path(), Actor::restarted(ME, 0), |m| disk.home(m));
        let small = || (0..200).map(|n| (n, format!("small{n}")));
        for (n, key) in small() {
            put(&store, &key, command(n, "x", None), Durability::Buffered).unwrap();
        }
        let values = fill_with(&store, 1_000, 270_000);
        if has_holes {
            // New pages go into the holes, so the replaced ones are not used again.
            (0..values / 2).for_each(|n| delete(&store, &format!("big{n}"), 10_000 + n).unwrap());
            engine.flush().unwrap();
            engine.file().unwrap().release(&|| true).unwrap();
        }
        disk.fill_up();
        small().for_each(|(n, key)| delete(&store, &key, 20_000 + n).unwrap());
        engine.flush().unwrap();
        assert!(can_read(&store, values));
        assert_eq!(metrics.records_file.failures.get(), 0);
        assert!(store.close());
    }
}

#[test]
fn deletes_go_on_while_another_program_takes_every_free_byte() {
    let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
    disk.set_capacity(256 * MIB, 0);
    let (store, metrics) = store_with_large_log(&disk, dir.path());
    // Their pages take more than the room for deletes.
    let (values, big) = (200, "x".repeat(66_000));
    for n in 0..values {
        put(&store, &format!("big{n}"), command(n, &big, None), Durability::Fsync).unwrap();
    }
    // The store gives back a part of its reserve after each checkpoint.
    wait::until(|| {
        disk.fill_up();
        store.state() == StoreStatus::Full
    });
    check_reads_and_deletes(&store, &metrics, values, || disk.fill_up());
    assert!(store.close());
}

#[test]
fn deletes_do_not_wait_for_a_checkpoint_while_the_reserve_lasts() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    disk.set_capacity(512 * MIB, 0);
    let (store, _) = store_with_large_log(&disk, dir.path());
    let big = "x".repeat(66_000);
    for n in 0..20 {
        put(&store, &format!("big{n}"), command(n, &big, None), Durability::Fsync).unwrap();
    }
    std::thread::scope(|scope| {
        // No checkpoint can end while this commit lasts.
        let mut blocking = |_: &mut dyn Tables| {
            disk.fill_up();
            let writes = scope.spawn(|| {
                fill(&store, 1_000);
                (0..20).for_each(|n| delete(&store, &format!("big{n}"), 20_000 + n).unwrap());
            });
            wait::until(|| writes.is_finished());
            Ok(())
        };
        store.engine.file().unwrap().transact(Commit::Buffered, &mut blocking).unwrap();
    });
    assert!(store.close());
}

#[test]
fn a_log_that_the_disk_has_no_room_for_is_read_after_a_crash() {
    let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
    disk.set_capacity(256 * MIB, 0);
    let (values, big) = (100, "x".repeat(66_000));
    // The first half is in the main file, and larger than the cache. The second is only in the log.
    for half in [0..values / 2, values / 2..values] {
        let (store, _) = store_with_large_log(&disk, dir.path());
        let is_first = half.start == 0;
        for n in half {
            put(&store, &format!("big{n}"), command(n, &big, None), Durability::Fsync).unwrap();
        }
        if is_first {
            store.engine.flush().unwrap();
        }
        disk.lose_power(&mut SplitMix::new(1));
    }
    disk.release(u64::MAX).unwrap();
    disk.fill_up();
    let (store, _) = store_with_large_log(&disk, dir.path());
    assert!(can_read(&store, values));
    assert!(delete(&store, "big0", 1_000).is_err());
    assert!(can_read(&store, values), "a refused write interrupts no read");
    disk.set_capacity(256 * MIB, 0);
    wait::until(|| delete(&store, "big0", 1_000).is_ok());
}

#[test]
fn replayed_rows_have_their_reserve_before_the_first_write() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    disk.set_capacity(128 * MIB, 0);
    let (crashed, _) = store_with_large_log(&disk, dir.path());
    let big = "x".repeat(66_000);
    for n in 0..100 {
        put(&crashed, &format!("big{n}"), command(n, &big, None), Durability::Fsync).unwrap();
    }
    disk.lose_power(&mut SplitMix::new(1));
    drop(crashed);
    disk.release(u64::MAX).unwrap();
    let (store, metrics) = store_with_large_log(&disk, dir.path());
    // Their pages take more than the room for deletes.
    assert!(store.engine.unflushed() > 12 * MIB && disk.reserved().unwrap() > 20 * MIB);
    disk.fill_up();
    store.engine.flush().unwrap();
    check_reads_and_deletes(&store, &metrics, 100, || ());
}

#[test]
fn little_space_stops_values_before_a_commit_fails() {
    let disk = FaultyDisk::default();
    disk.set_capacity(64 * MIB, 0);
    let dir = tempfile::tempdir().unwrap();
    let actor = Actor::restarted(ME, 0);
    let (store, metrics) = store_at(disk.open().unwrap(), dir.path(), actor, |m| disk.home(m));
    put(&store, "k", command(1, "kept", None), Durability::Fsync).unwrap();
    let others = 58 * MIB;
    disk.set_capacity(64 * MIB, others);
    wait_for(&store, StoreStatus::Full);
    let refused = put(&store, "k", command(2, "more", None), Durability::Fsync).unwrap_err();
    assert_eq!(refused, PutError::Store(StoreError::Full));
    assert_eq!(delete(&store, "k", 3), Ok(()));
    assert_eq!((metrics.epochs.ended.get(), metrics.records_file.failures.get()), (0, 0));
    assert_eq!(metrics.space.ran_out.get(), 0);
    disk.set_capacity(64 * MIB, 0);
    wait_for(&store, StoreStatus::Healthy);
    assert!(store.close());
}

/// A store and its compactor on a disk of `capacity` bytes.
fn compacted(disk: &FaultyDisk, dir: &std::path::Path, capacity: u64) -> (Store, Compactor) {
    disk.set_capacity(capacity, 0);
    let (engine, mut space) = (disk.open().unwrap(), None);
    let (store, metrics) = store_at(Arc::clone(&engine), dir, Actor::restarted(ME, 0), |metrics| {
        let home = disk.home(metrics);
        space = Some(Arc::clone(&home.space));
        home
    });
    (store, Compactor::new(vec![engine], space.unwrap(), Clock::system(), metrics.space).unwrap())
}

fn compact(compactor: &Compactor) -> CompactionOutcome {
    wait::until(|| compactor.start().is_ok());
    wait::until(|| {
        let status = compactor.status();
        !status.is_running && status.last.is_some()
    });
    compactor.status().last.unwrap()
}

#[test]
#[ignore = "slow: `just test-full`"]
fn deletes_make_room_on_a_full_disk_and_compaction_returns_it() {
    let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
    let (store, compactor) = compacted(&disk, dir.path(), 64 * MIB);
    let values = fill(&store, 1_000);
    wait_for(&store, StoreStatus::Full);
    let delete_all = |tenths: std::ops::Range<u128>| {
        for n in (0..values).filter(|n| tenths.contains(&(n % 10))) {
            delete(&store, &format!("big{n}"), 20_000 + n).unwrap();
        }
    };
    delete_all(1..6);
    wait_for(&store, StoreStatus::Healthy);
    put(&store, "k", command(1, "more", None), Durability::Fsync).unwrap();
    delete_all(6..10);
    let outcome = compact(&compactor);
    assert!(outcome.error.is_none() && outcome.bytes_after < 10 * MIB, "{outcome:?}");
    assert!(can_read(&store, values));
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_compaction_needs_little_room_and_says_if_it_lacks_that() {
    let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
    let (store, compactor) = compacted(&disk, dir.path(), 64 * MIB);
    let values = fill(&store, 1_000);
    wait_for(&store, StoreStatus::Full);
    assert_eq!(compact(&compactor).error, None, "in place, as a copy has no room");
    assert!(can_read(&store, values));
    disk.set_capacity(64 * MIB, 64 * MIB);
    disk.release(u64::MAX).unwrap();
    wait::until(|| compactor.status().room_free == 0);
    let needed = compactor.status().room_needed;
    assert_eq!(compactor.start(), Err(CompactionError::NoRoom { needed, free: 0 }));
    compactor.stop();
    assert_eq!(compactor.start(), Err(CompactionError::Stopped));
}

#[test]
fn a_file_in_which_a_compaction_finds_damage_is_checked_and_replaced() {
    let (disk, dir) = (FaultyDisk::default(), tempfile::tempdir().unwrap());
    let engine = disk.open().unwrap();
    // Nothing but the compaction reads this table here.
    let keys = [b"row one", b"row two"];
    let work = &mut |tables: &mut dyn Tables| {
        keys.iter().try_for_each(|key| tables.put(EXPIRIES, *key, b""))
    };
    engine.transact(Commit::Durable, work).unwrap();
    engine.close();
    assert!(disk.replace(b"row onerow two", b"row tworow one") > 0);
    let (store, compactor) = compacted(&disk, dir.path(), 64 * MIB);
    let error = compact(&compactor).error;
    assert!(matches!(error, Some(CompactionError::Engine(EngineError::Damaged(_)))), "{error:?}");
    wait::until(|| disk.times_aside() == 1);
    wait_for(&store, StoreStatus::Healthy);
    assert_eq!(compact(&compactor).error, None);
}

#[test]
fn a_compaction_that_is_requested_during_another_erases_the_deletes_in_between() {
    const SECRET: &str = "the address of a former customer";
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let (store, compactor) = compacted(&disk, dir.path(), 256 * MIB);
    let filler = "x".repeat(64 * 1024);
    for n in 0..64 {
        put(&store, &format!("big{n}"), command(n + 1, &filler, None), Durability::Fsync).unwrap();
    }
    wait::until(|| compactor.start().is_ok());
    wait::until(|| {
        let status = compactor.status();
        status.progress > 0.0 || !status.is_running
    });
    put(&store, "k", command(100, SECRET, None), Durability::Fsync).unwrap();
    delete(&store, "k", 101).unwrap();
    assert_eq!(compact(&compactor).error, None);
    assert_eq!(disk.replace(SECRET.as_bytes(), b""), 0);
    for file in 0..2 {
        disk.change_log(file, |log| assert!(places(log, SECRET.as_bytes()).is_empty()));
    }
}

/// True if every value that [`fill`] wrote can be read. They are more than fit in memory.
fn can_read(store: &Store, values: u128) -> bool {
    (0..values)
        .all(|n| store.read(&object(&format!("big{n}"))).is_ok_and(|record| record.is_some()))
}

#[test]
fn an_exhausted_disk_refuses_writes_without_ending_epochs_and_still_reads() {
    let disk = FaultyDisk::default();
    disk.set_capacity(24 * MIB, 0);
    let dir = tempfile::tempdir().unwrap();
    let actor = Actor::restarted(ME, 0);
    let mut space = None;
    let (store, metrics) = store_at(disk.open().unwrap(), dir.path(), actor, |metrics| {
        let home = disk.home(metrics);
        space = Some(Arc::clone(&home.space));
        home
    });
    let space = space.unwrap();
    put(&store, "k", command(1, "kept", None), Durability::Fsync).unwrap();
    let values = fill(&store, 100_000);
    // Other files take all free space, and the reserve too once it is removed.
    disk.set_capacity(24 * MIB, 24 * MIB);
    let big = "x".repeat(256 * 1024);
    let mut id = 10;
    wait::until(|| {
        id += 1;
        // Deletes of new keys take space as well.
        put(&store, "k", command(id, &big, None), Durability::Fsync).ok();
        delete(&store, &format!("none{id}"), 1_000 + id).ok();
        space.level() == Level::Exhausted
    });
    // The level is set before the writer has handled its failure. It then reopens the file, once or
    // twice, and meanwhile the store is unavailable.
    let is_steady = || {
        let ended = metrics.epochs.ended.get();
        let refuses_and_reads = |id: u128| {
            let refused = delete(&store, &format!("never{id}"), 5_000 + id).unwrap_err();
            let kept = store.read(&object("k")).map(|record| texts(&record.unwrap()));
            refused == PutError::Store(StoreError::Full) && kept.is_ok_and(|it| it == ["kept"])
        };
        can_read(&store, values)
            && (0..200).all(refuses_and_reads)
            && metrics.epochs.ended.get() == ended
    };
    wait::until(is_steady);
    let ended = metrics.epochs.ended.get();
    assert!(ended <= 3, "{ended}");
    disk.set_capacity(64 * MIB, 0);
    wait_for(&store, StoreStatus::Healthy);
    put(&store, "k", command(9_999, "more", None), Durability::Fsync).unwrap();
    assert!(store.stats().records.is_some());
    assert!(store.close());
    assert_eq!(store.stats().records, None, "it tells of a closed file, too");
}
