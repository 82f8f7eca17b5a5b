//! Expired values give up their bytes, and the index that finds them follows the records.

use std::ops::Bound;

use dynamo_core::params::Reconciliation;
use dynamo_core::repair::messages::reap::{ReapAction, ReapItem, ReapResult};
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::digest::RecordDigest;

use super::*;
use crate::engine::memory::MemoryEngine;
use crate::store::expiries::{SettledTimes, timer_key};
use crate::store::tables::EXPIRIES;

const LARGE: usize = 200;
const MARK: usize = 25;
const HOUR: u64 = 3_600_000;

/// Replaces the value of `key` by one that expires at `at`.
fn write(store: &Store, key: &str, id: u128, at: Option<u64>) {
    let seen = store.read(&object(key)).unwrap().as_ref().map(context);
    let (bytes, expires_at) = (vec![b'x'; LARGE].into(), at.map(WallMs));
    let content = Content::Value(Value { bytes, expires_at, ..Value::default() });
    let command = PutCommand { action: content.into(), ..command(id, "", seen) };
    put(store, key, command, Durability::Fsync).unwrap();
}

/// The times under which no value waits.
pub(super) fn never_waiting() -> SettledTimes {
    Arc::new(|_| None)
}

pub(super) fn shed_all(store: &Store, until: u64) {
    shed_settled(store, until, &never_waiting());
}

fn shed_settled(store: &Store, until: u64, settled: &SettledTimes) {
    let mut cursor = None;
    while let Some(next) = store.shed(WallMs(until), settled, cursor.as_ref()).unwrap() {
        cursor = Some(next);
    }
    assert!(!store.has_expired(WallMs(until), settled).unwrap());
}

fn timers(engine: &MemoryEngine) -> u64 {
    let range = (Bound::Unbounded, Bound::Excluded(timer_key(WallMs(u64::MAX), &[])));
    engine.page(EXPIRIES, range, usize::MAX, usize::MAX).unwrap().len() as u64
}

#[test]
fn a_value_is_shed_at_the_expiry_of_its_last_write() {
    // Expiries of the writes, rows afterwards, and bytes after the passes at 100, 200 and 300.
    type Case = (&'static [Option<u64>], u64, [usize; 3]);
    let cases: [Case; 6] = [
        (&[None], 0, [LARGE; 3]),
        (&[Some(200)], 1, [LARGE, MARK, MARK]),
        (&[Some(100), Some(200), Some(300)], 1, [LARGE, LARGE, MARK]),
        (&[Some(300), Some(100)], 1, [MARK; 3]),
        (&[Some(100), None], 0, [LARGE; 3]),
        (&[Some(100), Some(200), None], 1, [LARGE; 3]),
    ];
    for (writes, rows, expected) in cases {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
        let start = store.shared.clock.wall().0 + HOUR;
        (1..).zip(writes).for_each(|(id, at)| write(&store, "k", id, at.map(|at| start + at)));
        assert_eq!(timers(&engine), rows, "{writes:?}");
        let read = || store.read(&object("k")).unwrap().unwrap();
        let digest = RecordDigest::of(&read());
        let bytes = [100, 200, 300].map(|until| {
            shed_all(&store, start + until);
            read().payload_bytes()
        });
        assert_eq!(bytes, expected, "{writes:?}");
        assert_eq!((RecordDigest::of(&read()), timers(&engine)), (digest, 0));
    }
}

#[test]
fn a_pass_takes_many_steps_and_drops_rows_without_a_record() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let (store, metrics) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    (0..300).for_each(|id| write(&store, &id.to_string(), id, Some(100)));
    for stray in [vec![0], timer_key(WallMs(5), &object("gone").storage_key())] {
        let mut add = |tables: &mut dyn crate::engine::Tables| tables.put(EXPIRIES, &stray, &[1]);
        engine.transact(crate::engine::Commit::Durable, &mut add).unwrap();
    }
    shed_all(&store, 100);
    assert_eq!(metrics.store.shed_bytes.get(), 300 * (LARGE - MARK) as u64);
    assert_eq!(timers(&engine), 0);
}

/// Writes a value that expires in an hour, and returns the time of the write.
fn write_for_an_hour(store: &Store, key: &str, id: u128) -> u64 {
    write(store, key, id, Some(store.shared.clock.wall().0 + HOUR));
    store.read(&object(key)).unwrap().unwrap().latest_stamp().wall().0
}

fn settled_at(time: u64) -> SettledTimes {
    Arc::new(move |_| Some(WallMs(time)))
}

#[test]
fn a_session_keeps_its_bytes_for_an_early_removal_which_leaves_no_trace() {
    for is_removed in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let (store, metrics) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
        let expiry = store.shared.clock.wall().0;
        let expires_at = Some(WallMs(expiry));
        let value = Value { bytes: vec![b'x'; LARGE].into(), expires_at, ..Value::default() };
        let mut login = PutCommand::new(PutId(1), Content::Value(value));
        login.reconciliation = Reconciliation::Lww;
        login.deletes.wins = true;
        let record = put(&store, "k", login, Durability::Fsync).unwrap().record;
        shed_settled(&store, expiry + 2 * HOUR, &settled_at(expiry + 2 * HOUR));
        assert_eq!(metrics.store.shed_bytes.get(), 0);

        if is_removed {
            let digest = RecordDigest::of(&record);
            let item = ReapItem { object: object("k"), digest, action: ReapAction::RemoveExpired };
            let results = block_on(store.reap(vec![item], Default::default()));
            assert_eq!(results, Ok(vec![ReapResult::Done]));
            assert_eq!(engine.rows(EXPIRIES).unwrap(), 0);
            assert_eq!((store.horizon(), store.reaped_at()), (Ok(None), Ok(None)));
        } else {
            shed_settled(&store, expiry + 4 * HOUR, &settled_at(expiry + 4 * HOUR));
            assert_eq!(metrics.store.shed_bytes.get(), (LARGE - MARK) as u64);
        }
    }
}

#[test]
fn an_expired_value_keeps_its_bytes_until_its_write_has_settled_or_the_disk_fills() {
    for is_disk_filling in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let (store, metrics) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
        let written: Vec<u64> =
            (0..300).map(|id| write_for_an_hour(&store, &id.to_string(), id)).collect();
        let later = written[299] + 2 * HOUR;
        shed_settled(&store, later, &settled_at(written[0]));
        assert_eq!((metrics.store.shed_bytes.get(), timers(&engine)), (0, 0));
        assert_eq!(engine.rows(EXPIRIES).unwrap(), 600, "each is dead, and waits");

        let settled = if is_disk_filling { never_waiting() } else { settled_at(written[299] + 1) };
        shed_settled(&store, later, &settled);
        assert_eq!(metrics.store.shed_bytes.get(), 300 * (LARGE - MARK) as u64);
        assert_eq!(engine.rows(EXPIRIES).unwrap(), 300);
    }
}

#[test]
fn a_value_that_replaces_a_waiting_one_gets_a_timer() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    let written = write_for_an_hour(&store, "k", 1);
    shed_settled(&store, written + 2 * HOUR, &settled_at(0));
    write(&store, "k", 2, Some(written + 3 * HOUR));
    let bytes = [2, 3].map(|hours| {
        shed_all(&store, written + hours * HOUR);
        store.read(&object("k")).unwrap().unwrap().payload_bytes()
    });
    assert_eq!(bytes, [LARGE, MARK]);
}

#[test]
fn a_bucket_that_waits_does_not_hold_up_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    let later = write_for_an_hour(&store, "k", 1) + 2 * HOUR;
    shed_settled(&store, later, &settled_at(0));
    let earlier_bucket = [&[0xF2, b'a', 0][..], &later.to_be_bytes()].concat();
    let mut add =
        |tables: &mut dyn crate::engine::Tables| tables.put(EXPIRIES, &earlier_bucket, &[1]);
    engine.transact(crate::engine::Commit::Durable, &mut add).unwrap();
    shed_settled(&store, later, &settled_at(later));
    assert_eq!(store.read(&object("k")).unwrap().unwrap().payload_bytes(), MARK);
    assert!(engine.get(EXPIRIES, &earlier_bucket).unwrap().is_some());
}

#[test]
fn a_reserve_goes_when_its_retry_has_settled() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    for id in [1, 2] {
        let reconciliation = Reconciliation::Lww;
        let mut command = PutCommand { reconciliation, ..command(id, "value", None) };
        command.attempt.is_retry = id == 2;
        put(&store, "k", command, Durability::Fsync).unwrap();
    }
    let reserve_until = || store.read(&object("k")).unwrap().unwrap().reserve_until();
    let end = reserve_until().expect("the first value is in reserve").0;
    shed_all(&store, end - 1);
    shed_settled(&store, end + HOUR, &settled_at(end));
    assert_eq!((reserve_until(), timers(&engine)), (Some(WallMs(end)), 0));
    shed_settled(&store, end + HOUR, &settled_at(end + 1));
    assert_eq!((reserve_until(), engine.rows(EXPIRIES).unwrap()), (None, 0));
}
