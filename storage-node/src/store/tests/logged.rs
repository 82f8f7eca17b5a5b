//! The engine with a commit log, compared with the one in memory. Also logs that are torn, damaged,
//! missing, or of another file.

use std::ops::Bound;
use std::sync::Arc;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::time::WallMs;
use proptest::prelude::*;
use simulation::strategy;

use super::super::tables::{NAMES, RECORDS};
use super::super::{EngineKind, RECORDS_FILE, open_records};
use crate::config::StoreSettings;
use crate::engine::aside::{Place, set_aside};
use crate::engine::error::EngineError;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::FaultyDisk;
use crate::engine::{Commit, Engine, KeyRange, Snapshot, TableId};

/// Number of tables, without that of the log.
const TABLES: usize = super::MAIN_TABLES.len();

/// A length of the main file at which only every fourth checkpoint is durable.
const LARGE: u64 = 2 << 30;

const KEYS: u8 = 24;
const BLOCK: usize = 4096;

#[derive(Debug, Clone)]
enum Change {
    Put { table: usize, key: u8, length: usize },
    Remove { table: usize, key: u8 },
    RemoveRange { table: usize, from: u8, to: u8 },
}

#[derive(Debug, Clone)]
enum StoreAction {
    Commit {
        changes: Vec<Change>,
        commit: Commit,
    },
    /// The same changes and then an error, which undoes them.
    Rollback {
        changes: Vec<Change>,
    },
    Reopen,
    Restart,
}

fn change() -> impl Strategy<Value = Change> {
    let table = 0..TABLES;
    prop_oneof![
        6 => (table.clone(), 0..KEYS, 0..9_000usize)
            .prop_map(|(table, key, length)| Change::Put { table, key, length }),
        3 => (table.clone(), 0..KEYS).prop_map(|(table, key)| Change::Remove { table, key }),
        1 => (table, 0..KEYS, 0..KEYS)
            .prop_map(|(table, from, to)| Change::RemoveRange { table, from, to }),
    ]
}

fn step() -> impl Strategy<Value = StoreAction> {
    let changes = || prop::collection::vec(change(), 0..6);
    let commit = prop_oneof![2 => Just(Commit::Durable), 1 => Just(Commit::Buffered)];
    prop_oneof![
        20 => (changes(), commit).prop_map(|(changes, commit)| StoreAction::Commit { changes, commit }),
        1 => changes().prop_map(|changes| StoreAction::Rollback { changes }),
        1 => Just(StoreAction::Reopen),
        1 => Just(StoreAction::Restart),
    ]
}

fn range(from: u8, to: u8) -> KeyRange {
    (Bound::Included(vec![from]), Bound::Excluded(vec![to]))
}

fn commit(
    engine: &dyn Engine,
    commit: Commit,
    changes: &[Change],
    end: &Result<(), EngineError>,
) -> Result<(), EngineError> {
    engine.transact(commit, &mut |tables| {
        for change in changes {
            match change {
                Change::Put { table, key, length } => {
                    tables.put(TableId(*table), &[*key], &vec![*key; *length])?;
                }
                Change::Remove { table, key } => tables.remove(TableId(*table), &[*key])?,
                Change::RemoveRange { table, from, to } => {
                    tables.remove_range(TableId(*table), range(*from, *to))?;
                }
            }
        }
        end.clone()
    })
}

/// Checks that all kinds of reads give the same result from both engines.
fn compare(engine: &dyn Engine, model: &dyn Engine, random: &mut SplitMix) {
    for table in (0..TABLES).map(TableId) {
        assert_eq!(engine.rows(table), model.rows(table));
        for key in 0..KEYS {
            assert_eq!(engine.get(table, &[key]), model.get(table, &[key]));
        }
        let mut draw = |below: u64| usize::try_from(random.below(below)).unwrap();
        let range = range(draw(24) as u8, draw(25) as u8);
        let (rows, bytes) = (1 + draw(30), draw(60_000));
        let expected = model.page(table, range.clone(), rows, bytes).unwrap();
        assert_eq!(engine.page(table, range.clone(), rows, bytes).unwrap(), expected);
        for rows in [1, 3, rows] {
            assert_eq!(
                engine.last_rows(table, range.clone(), rows),
                model.last_rows(table, range.clone(), rows)
            );
        }
        let look = &mut |snapshot: &dyn Snapshot| {
            assert_eq!(snapshot.page(table, range.clone(), rows, bytes)?, expected);
            Ok(())
        };
        engine.snapshot(look).unwrap();
    }
}

#[test]
fn the_engine_is_its_model() {
    let inputs = (prop::collection::vec(step(), 1..80), any::<u64>());
    strategy::for_cases(30, &inputs, |(steps, seed)| {
        let (disk, model) = (FaultyDisk::default(), MemoryEngine::new(TABLES));
        if seed % 2 == 0 {
            disk.claim_length(LARGE);
        }
        let mut engine = disk.open().unwrap();
        let mut random = SplitMix::new(seed);
        // Buffered writes may be lost until the next durable write.
        let sync = [Change::Put { table: 2, key: 0, length: 1 }];
        for step in &steps {
            match step {
                StoreAction::Commit { changes, commit: how } => {
                    commit(engine.as_ref(), *how, changes, &Ok(())).unwrap();
                    commit(&model, *how, changes, &Ok(())).unwrap();
                }
                StoreAction::Rollback { changes } => {
                    let end = Err(EngineError::Io("given up".to_owned()));
                    assert_eq!(commit(engine.as_ref(), Commit::Durable, changes, &end), end);
                }
                StoreAction::Reopen | StoreAction::Restart => {
                    commit(engine.as_ref(), Commit::Durable, &sync, &Ok(())).unwrap();
                    commit(&model, Commit::Durable, &sync, &Ok(())).unwrap();
                    if matches!(step, StoreAction::Reopen) {
                        engine.reopen().unwrap();
                    } else {
                        disk.lose_power(&mut random);
                        engine = disk.open().unwrap();
                    }
                }
            }
            compare(engine.as_ref(), &model, &mut random);
        }
        engine.close();
        assert_eq!(engine.get(RECORDS, &[0]), Err(EngineError::Closed));
        drop(engine);
        compare(disk.open_alone(super::MAIN_TABLES).as_ref().unwrap(), &model, &mut random);
    });
}

#[test]
fn a_row_written_again_after_its_range_was_removed_is_counted_once() {
    let engine = FaultyDisk::default().open().unwrap();
    let put = Change::Put { table: 0, key: 1, length: 1 };
    commit(engine.as_ref(), Commit::Durable, &[put], &Ok(())).unwrap();
    engine
        .transact(Commit::Durable, &mut |tables| {
            assert!(tables.get(RECORDS, &[1])?.is_some());
            tables.remove_range(RECORDS, range(0, KEYS))?;
            tables.put(RECORDS, &[1], b"again")
        })
        .unwrap();
    assert_eq!(engine.rows(RECORDS), Ok(1));
}

#[test]
fn a_page_without_a_byte_budget_skips_removed_rows() {
    let disk = FaultyDisk::default();
    let engine = disk.open().unwrap();
    let puts = [1, 2].map(|key| Change::Put { table: 0, key, length: 1 });
    commit(engine.as_ref(), Commit::Durable, &puts, &Ok(())).unwrap();
    engine.close();
    drop(engine);
    let engine = disk.open().unwrap();
    engine.transact(Commit::Durable, &mut |tables| tables.remove(RECORDS, &[1])).unwrap();
    assert_eq!(engine.page(RECORDS, range(0, KEYS), 9, 0).unwrap().len(), 1);
}

/// A disk after a power cut. Its log has the values 0 to 4 of one key, one block each.
fn cut_off() -> FaultyDisk {
    let disk = FaultyDisk::default();
    let engine = disk.open().unwrap();
    for value in 0..5u8 {
        engine.transact(Commit::Durable, &mut |t| t.put(RECORDS, b"key", &[value])).unwrap();
    }
    disk.lose_power(&mut SplitMix::new(1));
    disk
}

fn value(disk: &FaultyDisk) -> Result<Option<u8>, EngineError> {
    disk.open()?.get(RECORDS, b"key").map(|value| value.map(|value| value[0]))
}

#[test]
fn only_the_end_of_a_log_may_be_torn() {
    type Damage = fn(&mut Vec<u8>);
    let cases: [(&str, Damage, Result<u8, &str>); 7] = [
        ("nothing", |_| {}, Ok(4)),
        ("the last frame", |log| log[4 * BLOCK + 40] ^= 1, Ok(3)),
        ("all after the third", |log| log.truncate(3 * BLOCK), Err("cut short")),
        ("a frame between others", |log| log[2 * BLOCK + 40] ^= 1, Err("commit 3 is missing")),
        ("the first frame", |log| log[..BLOCK].fill(0), Err("commit 1 is missing")),
        ("the whole file", Vec::clear, Err("its commit log is missing")),
        ("what comes after the end", |log| log[5 * BLOCK..].fill(7), Ok(4)),
    ];
    for (what, damage, expected) in cases {
        let disk = cut_off();
        disk.change_log(0, damage);
        match (value(&disk), expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, Some(expected), "{what}"),
            (Err(EngineError::Damaged(why)), Err(expected)) => {
                assert!(why.contains(expected), "{what}: {why}");
            }
            (found, expected) => panic!("{what}: {found:?} for {expected:?}"),
        }
    }
}

#[test]
fn a_new_file_ignores_the_old_log_and_a_closed_file_needs_no_log() {
    let disk = cut_off();
    disk.set_aside("test").unwrap();
    assert_eq!(value(&disk), Ok(None), "nothing of the old file comes back");
    let disk = cut_off();
    disk.open().unwrap().close();
    disk.change_log(0, Vec::clear);
    disk.change_log(1, Vec::clear);
    assert_eq!(value(&disk), Ok(Some(4)), "a file that was closed in order needs no log");
}

/// After a failed sync, acknowledged writes must be there. The failed write may be there.
#[test]
fn acknowledged_writes_survive_a_failed_sync() {
    use crate::engine::test_disk::Fault;
    let disk = FaultyDisk::default();
    let engine = disk.open().unwrap();
    let put = |engine: &Arc<dyn Engine>, key: &[u8]| {
        engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, key, b"v"))
    };
    put(&engine, b"acknowledged").unwrap();
    disk.set_fault(Fault::Sync);
    put(&engine, b"failed").unwrap_err();
    disk.set_fault(Fault::None);
    put(&engine, b"refused").unwrap_err();
    assert_eq!(engine.get(RECORDS, b"failed"), Ok(None));
    engine.reopen().unwrap();
    assert!(engine.get(RECORDS, b"acknowledged").unwrap().is_some());
    assert_eq!(engine.get(RECORDS, b"refused"), Ok(None));
    put(&engine, b"after").unwrap();
}

/// Some syncs of the log and of the main file fail, and the disk then loses the data of that sync.
/// The engine is reopened after each failure. At the end the power fails.
#[test]
fn acknowledged_writes_survive_failed_syncs_and_a_power_cut() {
    use crate::engine::test_disk::Fault;
    for seed in 0..strategy::count(40) as u64 {
        let (mut random, disk) = (SplitMix::new(seed), FaultyDisk::default());
        disk.claim_length(seed % 2 * LARGE);
        let engine = disk.open().unwrap();
        let mut acknowledged = Vec::new();
        for id in 0..200u32 {
            if random.chance(1, 10) {
                disk.set_fault(Fault::Sync);
            }
            let value = vec![7; 1 + random.below(4_000) as usize];
            let key = id.to_be_bytes();
            match engine.transact(Commit::Durable, &mut |t| t.put(RECORDS, &key, &value)) {
                Ok(()) => acknowledged.push((key, value.len())),
                Err(_) => {
                    disk.set_fault(Fault::None);
                    engine.reopen().unwrap();
                }
            }
            if random.chance(1, 4) {
                disk.set_fault(Fault::None);
            }
        }
        disk.lose_power(&mut random);
        drop(engine);
        let engine = disk.open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        for (key, length) in acknowledged {
            let found = engine.get(RECORDS, &key).unwrap().map(|value| value.len());
            assert_eq!(found, Some(length), "seed {seed}: {key:?}");
        }
    }
}

/// Each durable commit of a large file saves the allocator's state, which is large too.
#[test]
fn the_checkpoints_of_a_large_file_are_rarely_durable_and_the_log_keeps_their_changes() {
    for (length, expected) in [(0, 0), (LARGE, 9), (1 << 40, 12)] {
        let disk = FaultyDisk::default();
        disk.claim_length(length);
        let (engine, mut buffered) = (disk.open().unwrap(), 0);
        for key in 0..12 * 16u8 {
            engine.transact(Commit::Durable, &mut |t| t.put(RECORDS, &[key], b"v")).unwrap();
            // The log has a block for each commit, so this one has begun a checkpoint.
            if key % 16 == 15 {
                engine.flush().unwrap();
                buffered += u32::from(engine.file().unwrap().has_unsynced());
            }
        }
        assert_eq!(buffered, expected, "{length}");
        disk.lose_power(&mut SplitMix::new(length));
        assert_eq!(disk.open().unwrap().rows(RECORDS), Ok(12 * 16));
    }
}

/// The release of commit e23218d has no index of names. Its log is in the fourth table.
#[test]
fn an_earlier_build_opens_the_file_after_a_crash_and_so_does_this_one_again() {
    const EARLIER: &[&str] = &["records", "meta", "tree", "log"];
    let disk = FaultyDisk::default();
    let mut random = SplitMix::new(1);
    let put = |engine: &Arc<dyn Engine>, table, key: &[u8]| {
        engine.transact(Commit::Durable, &mut |tables| tables.put(table, key, b"v")).unwrap();
    };
    let is_there =
        |engine: &Arc<dyn Engine>, table, key: &[u8]| engine.get(table, key).unwrap().is_some();
    let engine = disk.open().unwrap();
    put(&engine, RECORDS, b"checkpointed");
    put(&engine, NAMES, b"checkpointed");
    engine.close();
    let engine = disk.open().unwrap();
    put(&engine, RECORDS, b"logged");
    put(&engine, NAMES, b"logged");
    disk.lose_power(&mut random);
    let earlier = disk.open_with(EARLIER).unwrap();
    // That release drains the log when it starts.
    earlier.empty_log().unwrap();
    assert!(is_there(&earlier, RECORDS, b"checkpointed") && is_there(&earlier, RECORDS, b"logged"));
    assert_eq!(earlier.rows(RECORDS), Ok(2));
    put(&earlier, RECORDS, b"earlier");
    disk.lose_power(&mut random);
    let engine = disk.open().unwrap();
    assert_eq!((engine.rows(RECORDS), engine.rows(NAMES)), (Ok(3), Ok(1)));
    assert!(is_there(&engine, RECORDS, b"earlier") && is_there(&engine, NAMES, b"checkpointed"));
}

fn settings(engine: EngineKind) -> StoreSettings {
    StoreSettings { engine, cache_bytes: 1 << 22, ..StoreSettings::default() }
}

#[test]
fn both_engines_notice_that_a_needed_log_is_missing() {
    for kind in [EngineKind::Logged, EngineKind::Redb] {
        let dir = tempfile::tempdir().unwrap();
        let copy = tempfile::tempdir().unwrap();
        let open = |kind, dir| open_records(&settings(kind), dir, None, &|_| Ok(()));
        let _running = open(EngineKind::Logged, dir.path()).unwrap();
        std::fs::copy(dir.path().join(RECORDS_FILE), copy.path().join(RECORDS_FILE)).unwrap();
        assert!(matches!(open(kind, copy.path()), Err(EngineError::Damaged(_))), "{kind:?}");
    }
}

#[test]
fn a_store_can_switch_between_engines_with_and_without_a_log() {
    let dir = tempfile::tempdir().unwrap();
    let open = |kind| open_records(&settings(kind), dir.path(), None, &|_| Ok(())).unwrap();
    let keys = [EngineKind::Redb, EngineKind::Logged, EngineKind::Redb, EngineKind::Logged];
    for (number, kind) in (0u8..).zip(keys) {
        let engine = open(kind);
        for before in 0..number {
            assert!(engine.get(RECORDS, &[before]).unwrap().is_some(), "{kind:?}: {before}");
        }
        engine.transact(Commit::Durable, &mut |t| t.put(RECORDS, &[number], b"v")).unwrap();
        // Simulates a crash: restores the files from before the engine was closed.
        let copy = tempfile::tempdir().unwrap();
        for entry in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
        drop(engine);
        for entry in std::fs::read_dir(copy.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
        }
    }
    set_aside(&dir.path().join(RECORDS_FILE), WallMs(1), "test").unwrap();
    assert_eq!(open(EngineKind::Logged).get(RECORDS, &[0]), Ok(None));
}
