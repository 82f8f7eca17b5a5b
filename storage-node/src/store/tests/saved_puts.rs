//! Put ids are as durable as their writes, and leave the disk in time.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::entropy::SplitMix;
use dynamo_core::limits::PUT_ID_MEMORY_S;
use dynamo_core::params::Durability::Fsync;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::rules::MergeRules;
use service_kit::time::Clock;

use super::{MAIN_TABLES, ME, command, context, no_home, put, store, store_on};
use crate::engine::Engine;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::FaultyDisk;
use crate::store::tables::PUTS;

#[test]
fn a_replaced_put_is_known_after_a_power_failure() {
    for is_finalized in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let disk = FaultyDisk::default();
        let (before, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
        if is_finalized {
            before.begin_saving_puts();
        }
        let first = put(&before, "k", command(1, "one", None), Fsync).unwrap();
        put(&before, "k", command(2, "two", Some(context(&first.record))), Fsync).unwrap();
        disk.lose_power(&mut SplitMix::new(1));
        drop(before);

        let engine = disk.open().unwrap();
        assert_eq!(engine.rows(PUTS), Ok(if is_finalized { 2 } else { 0 }));
        let (after, _) = store(engine, dir.path(), Actor::restarted(ME, 1));
        after.restore_puts().unwrap();
        let retry = put(&after, "k", command(1, "one", None), Fsync).unwrap();
        assert_eq!(retry.replayed, is_finalized);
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
    store.begin_saving_puts();
    let window = Duration::from_secs(PUT_ID_MEMORY_S);
    for id in 0..4 {
        put(&store, &id.to_string(), command(id, "value", None), Fsync).unwrap();
        time.advance(window);
    }
    let rows_left = |settled, bytes_max| {
        store.dedup_cache().follow(MergeRules::Version8 { settled }, clock.mono(), clock.wall());
        store.trim_puts(bytes_max).unwrap();
        engine.rows(PUTS).unwrap()
    };
    assert_eq!(rows_left(WallMs(0), usize::MAX), 4);
    assert_eq!(rows_left(start.plus(2 * window), usize::MAX), 3);
    assert_eq!(rows_left(WallMs(0), 150), 1);
    assert_eq!(rows_left(clock.wall(), usize::MAX), 1, "its ten minutes end just now");
}
