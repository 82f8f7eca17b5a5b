//! The counts equal what the records say: while they change, after a count, and after a restart.

use std::sync::Arc;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{Incarnation, KeyHash, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::operators::usage::tally::{Amount, Footprint};
use dynamo_core::params::Durability;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::record::{Content, Record, Value};
use simulation::strategy::count;

use super::{BUCKETS_COUNTED_MAX, Tally, saved};
use crate::engine::memory::MemoryEngine;
use crate::node_file::NodeFile;
use crate::store::Store;
use crate::store::seal::{Seal, seal_open, write_seal_of};
use crate::store::tests::{MAIN_TABLES, ME, command, context, object, put, store};

/// Checks that the counts are those of the records, unless a count is due or a record unreadable.
pub(in crate::store) fn check(store: &Store) {
    let (mut expected, mut cursor) = (Tally::default(), None);
    loop {
        let page = store.scan(KeyHash(0), KeyHash(u128::MAX), cursor).unwrap();
        for (object, record) in page.records {
            let Some(record) = record else { return };
            expected.change(&object, None, Footprint::of(&record));
        }
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    let counts = store.shared.usage.0.lock();
    assert!(counts.recount.is_some() || counts.whole == Some(expected), "the counts are wrong");
}

/// Deletes a key, or writes a value or a sibling of any size that may expire.
fn change(store: &Store, random: &mut SplitMix) {
    let key = format!("k{}", random.below(900));
    let seen = store.read(&object(&key)).unwrap().as_ref().map(context);
    let content = if random.chance(1, 4) {
        Content::Tombstone
    } else {
        let expires_at = random.chance(1, 3).then(|| WallMs(random.below(1 << 42)));
        let bytes = vec![0; random.below(50) as usize].into();
        Content::Value(Value { bytes, expires_at, ..Value::default() })
    };
    let (id, seen) = (random.below(u64::MAX).into(), seen.filter(|_| random.chance(3, 4)));
    put(
        store,
        &key,
        PutCommand { action: content.into(), ..command(id, "", seen) },
        Durability::Buffered,
    )
    .unwrap();
}

/// Starts a store in a life of its node.
fn start(engine: &Arc<MemoryEngine>, dir: &tempfile::TempDir, life: u64) -> Store {
    write_seal_of(engine.as_ref(), Seal::new(StoreId(5), Incarnation(life), false)).unwrap();
    store(engine.clone(), dir.path(), Actor::restarted(ME, life)).0
}

#[test]
fn records_are_counted_while_they_change() {
    for seed in 0..u64::from(count(6)) {
        println!("seed {seed}");
        let (mut random, dir) = (SplitMix::new(seed), tempfile::tempdir().unwrap());
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let first = start(&engine, &dir, 1);
        (0..1_000).for_each(|_| change(&first, &mut random));
        assert!(!first.is_counting());
        check(&first);
        drop(first);
        let second = start(&engine, &dir, 2);
        assert!(second.is_counting(), "after a crash");
        while second.is_counting() {
            (0..50).for_each(|_| change(&second, &mut random));
            second.count_records().unwrap();
        }
        check(&second);
    }
}

#[test]
fn saved_counts_survive_a_start_that_skips_incarnations() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let first = start(&engine, &dir, 1);
    put(&first, "a", command(1, "abc", None), Durability::Fsync).unwrap();
    first.save_usage();
    drop(first);
    seal_open(engine.as_ref(), &NodeFile { incarnation: Incarnation(99), ..NodeFile::sample() })
        .unwrap();
    assert_eq!(start(&engine, &dir, 99).total_usage(), Amount { objects: 1, bytes: 3 });
}

#[test]
fn saved_counts_serve_only_the_next_life_and_only_if_nothing_followed() {
    for (next_life, is_last_write, is_used) in
        [(2, true, true), (3, true, false), (2, false, false)]
    {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let first = start(&engine, &dir, 1);
        put(&first, "a", command(1, "abc", None), Durability::Fsync).unwrap();
        first.save_usage();
        if !is_last_write {
            put(&first, "b", command(2, "d", None), Durability::Fsync).unwrap();
        }
        drop(first);
        let second = start(&engine, &dir, next_life);
        assert_eq!(second.is_counting(), !is_used);
        assert_eq!(second.total_usage() == Amount { objects: 1, bytes: 3 }, is_used);
    }
}

fn footprint() -> Option<Footprint> {
    let dir = tempfile::tempdir().unwrap();
    let store = start(&Arc::new(MemoryEngine::new(MAIN_TABLES.len())), &dir, 1);
    let record: Record =
        put(&store, "a", command(1, "abc", None), Durability::Fsync).unwrap().record;
    Footprint::of(&record)
}

#[test]
fn the_saved_form_is_the_golden_one_and_damage_is_noticed() {
    let mut tally = Tally::default();
    tally.change(&object("a"), None, footprint());
    let form = saved::encode(300, &tally).unwrap();
    assert_eq!(form[..9], [1, 0, 0, 0, 0, 0, 0, 1, 44]);
    let json = std::str::from_utf8(&form[9..form.len() - 4]).unwrap();
    assert_eq!(
        json.replace("0,", "").replace(",0", ""),
        r#"{"b":{"records":1,"slices":[1],"lasting":{"objects":1,"bytes":3},"expiring":{}}}"#
    );
    assert_eq!(saved::decode(300, &form), Some(tally));
    for byte in 0..form.len() {
        let mut flipped = form.clone();
        flipped[byte] ^= 1;
        assert_eq!(saved::decode(300, &flipped), None, "byte {byte}");
    }
}

#[test]
fn buckets_beyond_the_limit_are_left_out() {
    let (mut tally, footprint) = (Tally::default(), footprint());
    let object = |index: usize| ObjectKey::parse(&format!("b{index}"), "k").unwrap();
    (0..BUCKETS_COUNTED_MAX).for_each(|index| tally.change(&object(index), None, footprint));
    assert!(!tally.truncated);
    tally.change(&object(BUCKETS_COUNTED_MAX), None, footprint);
    tally.change(&object(0), footprint, None);
    tally.change(&object(BUCKETS_COUNTED_MAX), footprint, footprint);
    assert_eq!((tally.buckets.len(), tally.truncated), (BUCKETS_COUNTED_MAX - 1, true));
}
