//! Put ids are as durable as their writes, and leave the disk in time.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::entropy::SplitMix;
use dynamo_core::id::PutId;
use dynamo_core::limits::PUT_ID_MEMORY_S;
use dynamo_core::params::Durability::Fsync;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::idempotency::cache::{AppliedPut, CacheChange};
use service_kit::time::Clock;

use super::{MAIN_TABLES, ME, block_on, command, context, no_home, object, put, store, store_on};
use crate::engine::Engine;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::FaultyDisk;
use crate::store::tables::PUTS;

#[test]
fn a_replaced_put_is_known_after_a_power_failure() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let (before, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
    before.dedup_cache().list_changes();
    let first = put(&before, "k", command(1, "one", None), Fsync).unwrap();
    put(&before, "k", command(2, "two", Some(context(&first.record))), Fsync).unwrap();
    disk.lose_power(&mut SplitMix::new(1));
    drop(before);

    let engine = disk.open().unwrap();
    assert_eq!(engine.rows(PUTS), Ok(2));
    let (after, _) = store(engine, dir.path(), Actor::restarted(ME, 1));
    after.restore_puts().unwrap();
    assert!(put(&after, "k", command(1, "one", None), Fsync).unwrap().replayed);
}

#[test]
fn imported_ids_count_for_the_rest_of_their_ten_minutes() {
    for (age_s, is_replayed) in [(PUT_ID_MEMORY_S - 60, true), (PUT_ID_MEMORY_S + 60, false)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let (clock, time) = Clock::manual(WallMs(1_800_000_000_000));
        let open = |epoch| {
            let actor = Actor::restarted(ME, epoch);
            store_on(clock.clone(), engine.clone(), dir.path(), actor, no_home).0
        };
        let before = open(0);
        let first = put(&before, "k", command(1, "one", None), Fsync).unwrap();
        put(&before, "k", command(2, "two", Some(context(&first.record))), Fsync).unwrap();
        drop(before);
        assert_eq!(engine.rows(PUTS), Ok(0));

        let (key, applied) =
            (object("k").position(), AppliedPut::undated(first.dot, first.request));
        let change = CacheChange { key, put: PutId(1), applied, age_s: 0, is_removed: false };
        let row = (clock.wall(), vec![change]);
        time.advance(Duration::from_secs(age_s));
        let after = open(1);
        block_on(after.import_puts([row].into_iter())).unwrap();
        after.restore_puts().unwrap();
        let retry = put(&after, "k", command(1, "one", None), Fsync).unwrap();
        assert_eq!(retry.replayed, is_replayed);
    }
}

#[test]
fn rows_stay_until_they_have_settled_or_exceed_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let start = WallMs(1_800_000_000_000);
    let (clock, time) = Clock::manual(start);
    let actor = Actor::restarted(ME, 0);
    let (store, _) = store_on(clock.clone(), engine.clone(), dir.path(), actor, no_home);
    store.dedup_cache().list_changes();
    let window = Duration::from_secs(PUT_ID_MEMORY_S);
    for id in 0..4 {
        put(&store, &id.to_string(), command(id, "value", None), Fsync).unwrap();
        time.advance(window);
    }
    let rows_left = |settled, bytes_max| {
        store.dedup_cache().follow(settled, clock.mono(), clock.wall());
        store.trim_puts(bytes_max).unwrap();
        engine.rows(PUTS).unwrap()
    };
    assert_eq!(rows_left(WallMs(0), usize::MAX), 4);
    assert_eq!(rows_left(start.plus(2 * window), usize::MAX), 3);
    assert_eq!(rows_left(WallMs(0), 150), 1);
    assert_eq!(rows_left(clock.wall(), usize::MAX), 1, "its ten minutes end just now");
}
