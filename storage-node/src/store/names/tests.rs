//! The index equals what the records say. Pages of it equal a filter over all names.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{Incarnation, KeyHash, StoreId};
use dynamo_core::key::Bucket;
use dynamo_core::limits::NAMES_EXAMINED_MAX;
use dynamo_core::params::Durability;
use dynamo_core::requests::listing::message::Name;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::{Content, Value};
use simulation::strategy::count;
use test_support::wait;

use super::super::Store;
use super::super::seal::{Seal, seal_open, write_seal_of};
use super::super::tables::{META, NAMES, RECORDS};
use super::super::tests::{MAIN_TABLES, ME, command, context, object, put, store};
use super::page::{NamesFound, NamesRange};
use super::{COMPLETE_KEY, complete_in, is_complete, row, write_complete};
use crate::engine::error::StoreError;
use crate::engine::memory::MemoryEngine;
use crate::engine::{Commit, Engine, Newest};
use crate::node_file::NodeFile;

const NOW: WallMs = WallMs(2);

type Index = BTreeMap<Vec<u8>, Option<NameState>>;

/// The index that the records ask for. The row of an unreadable record may have any state: `None`.
fn expected(store: &Store) -> Index {
    let (mut index, mut cursor) = (Index::new(), None);
    loop {
        let page = store.scan(KeyHash(0), KeyHash(u128::MAX), cursor).unwrap();
        for (object, record) in page.records {
            let state = record.map(|record| NameState::of(&record));
            index.insert(row::row_key(object.bucket(), object.key()), state);
        }
        cursor = page.next;
        if cursor.is_none() {
            return index;
        }
    }
}

fn stored(engine: &dyn Engine) -> Index {
    let all = (Bound::Unbounded, Bound::Unbounded);
    let rows = engine.page(NAMES, all, usize::MAX, usize::MAX).unwrap();
    rows.into_iter().map(|(key, value)| (key.to_vec(), row::decode(&key, &value))).collect()
}

/// Checks that the index is complete and has exactly one row per record, with its state. Checks the
/// counts of the buckets too.
pub(in crate::store) fn check(store: &Store) {
    assert!(store.has_names());
    let (mut stored, expected) = (stored(store.engine.as_ref()), expected(store));
    for (key, _) in expected.iter().filter(|(_, state)| state.is_none()) {
        stored.entry(key.clone()).and_modify(|state| *state = None);
    }
    assert_eq!(stored, expected);
    crate::store::usage::tests::check(store);
}

/// Builds the index to its end.
pub(in crate::store) fn build(store: &Store) {
    let deadline = wait::Deadline::start();
    while !store.has_names() {
        deadline.check();
        match store.build_names() {
            // The file is being opened anew.
            Err(StoreError::Unavailable) => std::thread::sleep(Duration::from_millis(5)),
            built => built.unwrap(),
        }
    }
}

/// Waits until all jobs so far are committed.
fn settled(store: &Store) {
    put(store, "settled", command(u128::MAX, "", None), Durability::Fsync).unwrap();
}

/// Deletes `key`, or writes a value that lasts, or one that has expired.
fn change(store: &Store, key: &str, id: u128, random: &mut SplitMix) {
    let seen = store.read(&object(key)).unwrap().as_ref().map(context);
    let expires_at = random.chance(1, 2).then_some(WallMs(1));
    let content = match random.below(3) {
        0 => Content::Tombstone,
        _ => Content::Value(Value { expires_at, ..Value::default() }),
    };
    let change = PutCommand { action: content.into(), ..command(id, "", seen) };
    put(store, key, change, Durability::Buffered).unwrap();
}

/// Damages the index, and makes it look like that of a file which an earlier build has written.
fn forget(engine: &dyn Engine, random: &mut SplitMix) {
    let index = stored(engine);
    engine
        .transact(Commit::Durable, &mut |tables| {
            tables.remove(META, COMPLETE_KEY)?;
            for key in index.keys() {
                match random.below(5) {
                    0 => tables.remove(NAMES, key)?,
                    1 => tables.put(NAMES, key, &row::encode(key, NameState::Alive))?,
                    2 => tables.put(NAMES, key, b"damaged")?,
                    3 => {
                        let stray = [key.as_slice(), b"-"].concat();
                        tables.put(NAMES, &stray, &row::encode(&stray, NameState::Alive))?;
                    }
                    _ => {}
                }
            }
            Ok(())
        })
        .unwrap();
}

#[test]
fn the_index_is_built_while_records_change() {
    for seed in 0..u64::from(count(12)) {
        let mut random = SplitMix::new(seed);
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let (first, _) = store(engine.clone(), dir.path(), Actor::restarted(ME, 0));
        let mut id = 0;
        let mut key = |random: &mut SplitMix| {
            id += 1;
            (id, format!("k{}", random.below(900)))
        };
        for _ in 0..1_000 {
            let (id, key) = key(&mut random);
            change(&first, &key, id, &mut random);
        }
        assert_eq!(stored(engine.as_ref()), expected(&first), "seed {seed}");
        drop(first);
        forget(engine.as_ref(), &mut random);
        let (second, metrics) = store(engine.clone(), dir.path(), Actor::restarted(ME, 1));
        settled(&second);
        assert!(!second.has_names(), "seed {seed}");
        assert_eq!(metrics.store.names.built.get(), 0);
        while !second.has_names() {
            let (id, key) = key(&mut random);
            change(&second, &key, id, &mut random);
            second.build_names().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
        assert_eq!(stored(engine.as_ref()), expected(&second), "seed {seed}");
        assert_eq!(metrics.store.names.built.get(), 1);
    }
}

#[test]
fn the_index_is_complete_only_if_no_earlier_build_wrote_in_between() {
    let engine = MemoryEngine::new(MAIN_TABLES.len());
    let is_complete = || is_complete(&Newest(&engine)).unwrap();
    let node = |life| NodeFile { incarnation: Incarnation(life), ..NodeFile::sample() };
    seal_open(&engine, &node(1)).unwrap();
    assert!(!is_complete());
    engine.transact(Commit::Durable, &mut |tables| write_complete(tables)).unwrap();
    assert!(is_complete());
    seal_open(&engine, &node(2)).unwrap();
    assert!(is_complete(), "this build in its next life");
    // An earlier build knows the seal alone.
    write_seal_of(&engine, Seal::new(StoreId(7), Incarnation(3), true)).unwrap();
    assert!(!is_complete());
    seal_open(&engine, &node(4)).unwrap();
    assert!(!is_complete());
    // An earlier build that ended before it wrote the seal has replayed a log in part.
    engine.transact(Commit::Durable, &mut |tables| write_complete(tables)).unwrap();
    engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, b"k", b"v")).unwrap();
    seal_open(&engine, &node(5)).unwrap();
    assert!(!is_complete());
}

#[test]
fn the_note_of_a_complete_index_is_the_golden_one() {
    let form = complete_in(300);
    let hex = service_kit::text::hex(&form);
    assert_eq!(hex, "01000000000000012c31876792");
}

/// Writes rows without records, which is quick.
fn fill(engine: &dyn Engine, rows: impl Iterator<Item = (Vec<u8>, NameState)>) {
    let mut rows = rows.peekable();
    while rows.peek().is_some() {
        engine
            .transact(Commit::Durable, &mut |tables| {
                let mut chunk = rows.by_ref().take(10_000);
                chunk
                    .try_for_each(|(key, state)| tables.put(NAMES, &key, &row::encode(&key, state)))
            })
            .unwrap();
    }
}

#[test]
fn a_page_is_a_filter_over_all_names() {
    for seed in 0..u64::from(count(200)) {
        let mut random = SplitMix::new(seed);
        let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = store(engine.clone(), dir.path(), Actor::restarted(ME, 0));
        let mut name = || Bytes::from(format!("{:02}", random.below(100)));
        let names: BTreeMap<Bytes, bool> =
            (0..60).map(|_| name()).map(|name| (name.clone(), name[1] % 3 != 0)).collect();
        let (from, to) = (name(), name());
        let buckets = ["a", "b", "b-", "b0", "c"].map(|name| name.parse::<Bucket>().unwrap());
        let rows = buckets.iter().flat_map(|bucket| {
            names.iter().map(|(name, living)| {
                let state = if *living { NameState::Alive } else { NameState::Dead };
                (row::row_key(bucket, name), state)
            })
        });
        fill(engine.as_ref(), rows);
        let living = 1 + random.below(70) as usize;
        let to = random.chance(1, 2).then_some(to);
        let range = NamesRange {
            bucket: &buckets[1],
            from: &from,
            to: to.as_deref(),
            reverse: false,
            now: NOW,
        };
        let found = store.names(&range, living, None).unwrap();
        let all = names.iter().filter(|(name, _)| **name >= from);
        let all = all.filter(|(name, _)| to.as_ref().is_none_or(|to| *name < to));
        let mut expected = NamesFound::default();
        let mut left = living;
        for (name, living) in all {
            expected.names.push(Name { key: name.clone(), living: *living });
            left -= usize::from(*living);
            if left == 0 {
                expected.end = Some(name.clone());
                break;
            }
        }
        assert_eq!(found, expected, "seed {seed}");
    }
}

#[test]
fn a_long_run_of_deleted_keys_gives_pages_of_the_same_work() {
    const DEAD: usize = 100_000;
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let dir = tempfile::tempdir().unwrap();
    let (store, metrics) = store(engine.clone(), dir.path(), Actor::restarted(ME, 0));
    let bucket = "b".parse().unwrap();
    let key = |number: usize| row::row_key(&bucket, format!("k{number:06}").as_bytes());
    let state = |number| if number == DEAD { NameState::Alive } else { NameState::Dead };
    fill(engine.as_ref(), (0..=DEAD).map(|number| (key(number), state(number))));
    let (mut from, mut pages, mut names) = (Vec::new(), 0, 0);
    loop {
        let before = metrics.store.names.examined.get();
        let range = NamesRange { bucket: &bucket, from: &from, to: None, reverse: false, now: NOW };
        let found = store.names(&range, 1, None).unwrap();
        let examined = metrics.store.names.examined.get() - before;
        assert!(examined <= NAMES_EXAMINED_MAX as u64);
        (pages, names) = (pages + 1, names + found.names.len());
        let Some(end) = found.end else { break };
        from = [end.as_ref(), &[0]].concat();
    }
    assert_eq!((pages, names), (2 + DEAD / NAMES_EXAMINED_MAX, DEAD + 1));
}

#[test]
fn values_that_expire_are_looked_up_and_a_damaged_row_starts_a_build() {
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = store(engine.clone(), dir.path(), Actor::restarted(ME, 0));
    for (id, key, expires_at) in [(1, "early", 1), (2, "late", u64::MAX)] {
        let value = Value { expires_at: Some(WallMs(expires_at)), ..Value::default() };
        let put_it = PutCommand { action: Content::Value(value).into(), ..command(id, "", None) };
        put(&store, key, put_it, Durability::Fsync).unwrap();
    }
    let bucket = "b".parse().unwrap();
    let list = || {
        let range = NamesRange { bucket: &bucket, from: b"", to: None, reverse: false, now: NOW };
        let found = store.names(&range, 10, None).unwrap();
        let names = found.names.into_iter();
        names.map(|name| (String::from_utf8(name.key.to_vec()).unwrap(), name.living)).collect()
    };
    let expected = vec![("early".to_owned(), false), ("late".to_owned(), true)];
    let found: Vec<_> = list();
    assert_eq!(found, expected);
    let key = row::row_key(&bucket, b"late");
    engine.transact(Commit::Durable, &mut |tables| tables.put(NAMES, &key, b"12345")).unwrap();
    let found: Vec<_> = list();
    assert_eq!(found, expected, "the record decides");
    assert!(!store.has_names());
    build(&store);
    check(&store);
}
