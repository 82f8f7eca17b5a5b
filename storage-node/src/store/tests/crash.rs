//! Power cuts: durably acknowledged writes survive. Of the other writes, any part may survive.

use std::collections::BTreeMap;
use std::ops::Bound;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::params::Durability;
use dynamo_core::versions::clock::actor::Actor;
use simulation::strategy::count;
use test_support::wait;

use super::super::names::tests::{build as build_names, check as check_names};
use super::{ME, command, context, object, put, store, texts};
use crate::engine::error::EngineError;
use crate::engine::files::LOGGED_TABLES;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::FaultyDisk;
use crate::engine::{Commit, Engine, Rows, TableId};

const TRIALS: u32 = 100;
const KEYS: u64 = 8;

/// A client's knowledge of a key: the last acknowledged value, and the values tried since.
#[derive(Default)]
struct Known {
    acknowledged: Option<String>,
    tried: Vec<String>,
}

#[test]
fn acknowledged_puts_survive_power_cuts() {
    for seed in 0..u64::from(count(TRIALS)) {
        trial(seed);
    }
}

fn trial(seed: u64) {
    let mut random = SplitMix::new(seed);
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let mut known: BTreeMap<String, Known> = BTreeMap::new();
    let mut put_id = 0u128;
    let mut epoch = 0;
    for life in 0..3 {
        let engine = disk.open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let (store, _) = store(engine, dir.path(), Actor::restarted(ME, epoch));
        build_names(&store);
        check_names(&store);
        for (key, known) in &mut known {
            let record = store.read(&object(key)).unwrap().unwrap_or_default();
            let found = texts(&record);
            let allowed = |text: &String| {
                known.acknowledged.as_ref() == Some(text) || known.tried.contains(text)
            };
            assert!(found.iter().all(allowed), "seed {seed}: {key} has {found:?}");
            let kept = found.is_empty() && known.acknowledged.is_none() || !found.is_empty();
            assert!(kept, "seed {seed} life {life}: {key} lost {:?}", known.acknowledged);
            // The surviving value is the key's value from now on.
            if let Some(text) = found.first() {
                known.acknowledged = Some(text.clone());
                known.tried.clear();
            }
        }
        disk.fail_power_after(random.below(400));
        for _ in 0..random.below(60) {
            put_id += 1;
            let key = format!("k{}", random.below(KEYS));
            let text = format!("v{put_id}");
            let Ok(before) = store.read(&object(&key)) else { break };
            let seen = before.as_ref().map(context);
            let known = known.entry(key.clone()).or_default();
            known.tried.push(text.clone());
            match put(&store, &key, command(put_id, &text, seen), Durability::Fsync) {
                Ok(_) => {
                    known.acknowledged = Some(text);
                    known.tried.clear();
                }
                Err(_) => break,
            }
        }
        disk.lose_power(&mut random);
        epoch = store.shared.epochs.actor().epoch;
    }
}

/// Rows of the tables that are compacted. There are several steps for each.
const ROWS: u64 = 2_500;

/// Steps of their compaction: to pack and to copy, four for each of them, two for the table of the
/// log and one for each other table. Two more end it.
const STEPS: u64 = 2 * (2 * 4 + LOGGED_TABLES.len() as u64 - 1) + 2;

/// A few random changes, the same for the same `seed`.
fn change(engine: &dyn Engine, seed: u64) -> Result<(), EngineError> {
    let mut random = SplitMix::new(seed);
    engine.transact(Commit::Durable, &mut |tables| {
        for _ in 0..8 {
            let (table, row) = (TableId(random.below(2) as usize), random.below(ROWS));
            let key = |row: u64| row.to_be_bytes().to_vec();
            match random.below(8) {
                0 => tables.remove(table, &key(row))?,
                1 => tables.remove_range(
                    table,
                    (Bound::Included(key(row)), Bound::Excluded(key(row + 9))),
                )?,
                _ => {
                    tables.put(table, &key(row), &vec![seed as u8; random.below(6_000) as usize])?
                }
            }
        }
        Ok(())
    })
}

fn content(engine: &dyn Engine) -> [Rows; 2] {
    let all = (Bound::Unbounded, Bound::Unbounded);
    [0, 1].map(|table| engine.page(TableId(table), all.clone(), usize::MAX, usize::MAX).unwrap())
}

/// All steps of a compaction, with `between(true)` before each. Returns the first error.
fn compact(
    engine: &dyn Engine,
    between: &dyn Fn(bool) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let file = engine.file().unwrap();
    let mut cursor = file.cursor()?;
    while !cursor.is_done() {
        between(true).and_then(|()| file.pack_step(&mut cursor))?;
    }
    let calls = std::cell::Cell::new(0);
    file.release(&|| calls.replace(calls.get() + 1) % 8 > 0 || between(false).is_ok())?;
    let mut cursor = file.cursor()?;
    file.begin_copy(&cursor)?;
    while !cursor.is_done() {
        between(true).and_then(|()| file.copy_step(&mut cursor))?;
    }
    between(true).and_then(|()| file.adopt_copy())?;
    between(true).and_then(|()| file.drop_copy())
}

/// The power fails in a random step of a compaction that runs beside commits and checkpoints.
#[test]
fn acknowledged_commits_survive_power_cuts_during_compaction() {
    for seed in 0..u64::from(count(8)) {
        let (mut random, disk) = (SplitMix::new(seed), FaultyDisk::default());
        let model = MemoryEngine::new(2);
        let mut engine = disk.open().unwrap();
        for target in [engine.as_ref(), &model] {
            let mut rows = (0..2 * ROWS).map(|n| (TableId(n as usize % 2), (n / 2).to_be_bytes()));
            let work = &mut |tables: &mut dyn crate::engine::Tables| {
                rows.try_for_each(|(table, key)| tables.put(table, &key, &key))
            };
            target.transact(Commit::Durable, work).unwrap();
        }
        engine.flush().unwrap();
        let (next, failed) = (std::cell::Cell::new(seed << 32), std::cell::Cell::new(None));
        for life in 0..4 {
            // Every second cut is near the end, where the copy takes the place of the file.
            let left = std::cell::Cell::new(STEPS - random.below([STEPS, 3][life % 2]));
            let writes = random.below([150, 30][life % 2]);
            let between = |is_step: bool| {
                left.set(left.get().wrapping_sub(u64::from(is_step)));
                let changes = next.replace(next.get() + 1);
                let done = change(engine.as_ref(), changes);
                done.inspect_err(|_| failed.set(failed.get().or(Some(changes))))?;
                if is_step && left.get() == 0 {
                    disk.fail_power_after(writes);
                }
                change(&model, changes)
            };
            let ended = compact(engine.as_ref(), &between);
            assert!(ended.is_ok() || left.get().wrapping_sub(1) > STEPS, "seed {seed}: {ended:?}");
            disk.lose_power(&mut random);
            engine = disk.open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            // The commit that failed may have happened.
            let found = content(engine.as_ref());
            if let Some(changes) = failed.take().filter(|_| found != content(&model)) {
                change(&model, changes).unwrap();
            }
            assert!(found == content(&model), "seed {seed}, life {life}");
            assert_eq!(engine.verify(), Ok(()), "seed {seed}, life {life}");
        }
    }
}

#[test]
fn buffered_puts_are_read_at_once_and_durable_soon() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let (first, metrics) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
    put(&first, "before", command(2, "v", None), Durability::Fsync).unwrap();
    let before = metrics.records_file.commit_seconds.get_sample_count();
    put(&first, "k", command(1, "v", None), Durability::Buffered).unwrap();
    assert_eq!(texts(&first.read(&object("k")).unwrap().unwrap()), ["v"]);
    // The commit after the buffered one is the sync.
    wait::until(|| metrics.records_file.commit_seconds.get_sample_count() >= before + 2);
    disk.lose_power(&mut SplitMix::new(1));
    drop(first);
    let (second, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 1));
    assert_eq!(texts(&second.read(&object("k")).unwrap().unwrap()), ["v"]);
}
