//! Starts, stops and repeated crashes with a long log.

use dynamo_core::entropy::{Entropy, SplitMix};
use simulation::strategy::count;

use super::frame::{BLOCK, FrameBuffer};
use super::log::Log;
use super::*;
use crate::engine::files::LOGGED_TABLES;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::{Fault, FaultyDisk, places};

const KIB: u64 = 1024;
const TABLE: TableId = TableId(0);

/// A stop has time for one commit, of eight rows.
const BUDGET: Budget = Budget {
    memtable_bytes: 64 * KIB,
    excess_bytes: 64 * KIB,
    long_log_bytes: 512 * KIB,
    short_log_bytes: 32 * KIB,
    carry_bytes: 32 * KIB,
    stop_time: Duration::ZERO,
};

/// No checkpoint begins by itself.
const AMPLE: Budget = Budget { memtable_bytes: 1 << 30, long_log_bytes: 1 << 30, ..BUDGET };

fn open(disk: &FaultyDisk, budget: Budget) -> Result<LoggedEngine, EngineError> {
    disk.open_logged(LOGGED_TABLES, budget)
}

fn crash(disk: &FaultyDisk, budget: Budget) -> LoggedEngine {
    disk.lose_power(&mut SplitMix::new(1));
    open(disk, budget).unwrap()
}

fn put(engine: &dyn Engine, key: u64, bytes: usize) {
    let value = vec![key as u8; bytes];
    engine.transact(Commit::Durable, &mut |it| it.put(TABLE, &key.to_be_bytes(), &value)).unwrap();
}

fn content(engine: &dyn Engine) -> (u64, Rows) {
    let all = (Bound::Unbounded, Bound::Unbounded);
    (engine.rows(TABLE).unwrap(), engine.page(TABLE, all, usize::MAX, usize::MAX).unwrap())
}

fn longest_file(disk: &FaultyDisk) -> u64 {
    let mut longest = 0;
    (0..SEGMENTS).for_each(|file| disk.change_log(file, |log| longest = log.len().max(longest)));
    longest as u64
}

/// The number of writes to so many `keys` after which a checkpoint begins.
fn writes_per_checkpoint(engine: &LoggedEngine, keys: u64) -> u64 {
    engine.flush().unwrap();
    let begins = |write: &u64| {
        put(engine, write % keys, 1_000);
        engine.log_bytes() == 0
    };
    (1..1_000).find(begins).unwrap()
}

/// Begins a generation without its checkpoint, as if the process ended before that had made progress.
fn turn_log(engine: &LoggedEngine) {
    engine.journal().log.as_mut().unwrap().turn();
}

#[test]
fn a_checkpoint_waits_for_a_full_memtable_or_a_long_log() {
    let disk = FaultyDisk::default();
    let engine = open(&disk, BUDGET).unwrap();
    assert_eq!(writes_per_checkpoint(&engine, 4), 128, "the long log");
    assert_eq!(writes_per_checkpoint(&engine, 1_000), 57, "the memtable");
}

#[test]
fn the_log_returns_its_space_while_the_disk_is_low() {
    let disk = FaultyDisk::default();
    let engine = open(&disk, BUDGET).unwrap();
    (0..250).for_each(|write| put(&engine, write % 4, write as usize));
    assert_eq!(longest_file(&disk), 512 * KIB);
    for _ in 0..2 {
        engine.end_checkpoint(&mut engine.journal(), true);
        engine.fit_log(0);
    }
    assert_eq!(longest_file(&disk), 256 * KIB);
    engine.fit_log(1_024 * KIB);
    assert_eq!(writes_per_checkpoint(&engine, 4), 8, "its own space does not count");
    engine.fit_log(2_048 * KIB);
    assert_eq!(writes_per_checkpoint(&engine, 4), 128);
}

#[test]
fn a_start_neither_reads_nor_writes_the_pages_of_the_replayed_rows() {
    let disk = FaultyDisk::default();
    disk.claim_length(1 << 30);
    let engine = open(&disk, Budget { short_log_bytes: 1 << 20, ..AMPLE }).unwrap();
    (0..600).for_each(|key| put(&engine, key, 3_000));
    engine.flush().unwrap();
    // Frames that cross the end of a read, and one that is larger than a read.
    (100..700).for_each(|key| put(&engine, key, 9_000));
    put(&engine, 0, crate::limits::LOG_READ_BYTES + 1);
    let expected = content(&engine);
    disk.lose_power(&mut SplitMix::new(1));
    let reads = disk.slow_down();
    let started = open(&disk, AMPLE).unwrap();
    assert!(reads.all() < 60, "{} reads", reads.all());
    assert_eq!(started.base.rows(TABLE), Ok(600));
    assert_eq!(started.unflushed(), engine.unflushed());
    assert!(content(&started) == expected);
}

#[test]
fn the_rows_in_the_log_of_an_earlier_release_are_counted() {
    let disk = FaultyDisk::default();
    let engine = open(&disk, AMPLE).unwrap();
    (0..3).for_each(|key| put(&engine, key, 1));
    engine.flush().unwrap();
    let append = |log: &mut Log, frame: &mut FrameBuffer| {
        for (key, is_put) in [(0u64, false), (1, true), (7, true), (8, true), (9, false)] {
            frame.add(TABLE, &key.to_be_bytes(), is_put.then_some(b"value"))?;
        }
        log.append(frame, false)
    };
    engine.journal().change_log(append).unwrap();
    assert_eq!(crash(&disk, AMPLE).rows(TABLE), Ok(4));
}

#[test]
fn a_checkpoint_corrects_a_wrong_number_of_rows() {
    let engine = open(&FaultyDisk::default(), AMPLE).unwrap();
    for _ in 0..2 {
        engine.transact(Commit::Durable, &mut |it| it.insert(TABLE, b"key", b"")).unwrap();
    }
    engine.flush().unwrap();
    assert_eq!(engine.rows(TABLE), Ok(1));
}

#[test]
fn a_stop_without_time_keeps_buffered_writes_in_a_log_that_must_not_be_missing() {
    for loses_log in [false, true] {
        let disk = FaultyDisk::default();
        open(&disk, AMPLE).unwrap().close_by(None).unwrap();
        let engine = open(&disk, AMPLE).unwrap();
        (0..40).for_each(|key| put(&engine, key, 3_000));
        engine.transact(Commit::Buffered, &mut |it| it.put(TABLE, b"last", b"")).unwrap();
        let expected = content(&engine);
        engine.close();
        if loses_log {
            disk.change_log(0, Vec::clear);
            assert!(matches!(open(&disk, AMPLE), Err(EngineError::Damaged(_))));
            continue;
        }
        let engine = crash(&disk, AMPLE);
        assert!(engine.base.rows(TABLE).unwrap() < 40 && content(&engine) == expected);
        engine.close_by(None).unwrap();
        assert!(content(&disk.open_alone(LOGGED_TABLES).unwrap()) == expected);
    }
}

#[test]
fn a_frame_that_is_missing_between_the_two_files_is_damage() {
    for (file, frame) in [(0, 0), (0, 2), (1, 0)] {
        let disk = FaultyDisk::default();
        let engine = open(&disk, AMPLE).unwrap();
        (0..3).for_each(|key| put(&engine, key, 1));
        turn_log(&engine);
        (3..6).for_each(|key| put(&engine, key, 1));
        disk.lose_power(&mut SplitMix::new(1));
        disk.change_log(file, |log| log[frame * BLOCK + 40] ^= 1);
        assert!(matches!(open(&disk, AMPLE), Err(EngineError::Damaged(_))), "{file} {frame}");
    }
}

#[test]
fn a_start_drains_the_log_only_at_its_bound() {
    for (newer_rows, stored) in [(30, 0), (50, 70)] {
        let disk = FaultyDisk::default();
        let engine = open(&disk, AMPLE).unwrap();
        (0..20).for_each(|key| put(&engine, key, 3_000));
        turn_log(&engine);
        (0..newer_rows).for_each(|key| put(&engine, 20 + key, 3_000));
        let started = crash(&disk, BUDGET);
        assert_eq!(started.base.rows(TABLE), Ok(stored));
        started.flush().unwrap();
        assert_eq!(started.base.rows(TABLE), Ok(20 + newer_rows));
    }
}

/// Each frame has two blocks. File 0 has four frames that are not needed, and file 1 has two that are.
fn with_frames_in_both_files() -> (FaultyDisk, LoggedEngine) {
    let disk = FaultyDisk::default();
    let engine = open(&disk, AMPLE).unwrap();
    (0..4).for_each(|key| put(&engine, key + 1, 5_000));
    engine.flush().unwrap();
    (4..6).for_each(|key| put(&engine, key + 1, 5_000));
    (disk, engine)
}

fn first_blocks() -> impl Iterator<Item = (usize, usize)> {
    (0..SEGMENTS).flat_map(|file| (0..10).map(move |block| (file, block)))
}

#[test]
fn a_running_process_knows_which_sectors_of_the_log_it_needs() {
    for (file, block) in first_blocks() {
        let (disk, engine) = with_frames_in_both_files();
        let expected = content(&engine);
        disk.break_log_sector(file, block * BLOCK);
        let found = engine.reopen().map(|()| content(&engine) == expected);
        if matches!((file, block), (1, 0..=3)) {
            assert!(matches!(found, Err(EngineError::Unreadable(_))), "{file} {block}: {found:?}");
        } else {
            assert_eq!(found, Ok(true), "{file} {block}");
        }
    }
}

#[test]
fn a_start_overwrites_an_unreadable_log_that_it_does_not_need() {
    let (disk, engine) = with_frames_in_both_files();
    engine.close_by(None).unwrap();
    disk.break_log_sector(0, 0);
    open(&disk, AMPLE).unwrap();
    disk.change_log(0, |log| assert_eq!(log[16..24], [0; 8], "the number of a placeholder"));
    disk.change_log(0, |log| assert!(log[BLOCK..].iter().all(|byte| *byte == 0)));
}

#[test]
fn a_bad_sector_of_the_log_matters_only_where_a_needed_frame_may_be() {
    for (file, block) in first_blocks() {
        let (disk, engine) = with_frames_in_both_files();
        let expected = content(&engine);
        disk.lose_power(&mut SplitMix::new(1));
        disk.break_log_sector(file, block * BLOCK);
        let found = open(&disk, AMPLE).map(|engine| content(&engine) == expected);
        if matches!((file, block), (0, 0) | (1, 0..=4)) {
            assert!(matches!(found, Err(EngineError::Unreadable(_))), "{file} {block}: {found:?}");
        } else {
            assert_eq!(found, Ok(true), "{file} {block}");
        }
        crash(&disk, AMPLE).close_by(None).unwrap();
        disk.break_log_sector(file, block * BLOCK);
        assert!(content(&open(&disk, AMPLE).unwrap()) == expected, "after a complete stop");
    }
}

#[test]
fn a_large_file_with_a_bad_sector_in_use_is_not_reopened() {
    let disk = FaultyDisk::default();
    disk.claim_length(1 << 30);
    let engine = open(&disk, AMPLE).unwrap();
    (0..8).for_each(|key| put(&engine, key, 3_000));
    engine.close_by(None).unwrap();
    disk.break_sector_with(&[5; 100]);
    let engine = open(&disk, AMPLE).unwrap();
    engine.get(TABLE, &5u64.to_be_bytes()).unwrap_err();
    assert!(matches!(engine.reopen(), Err(EngineError::Unreadable(_))));
}

#[test]
fn a_log_beyond_the_budget_is_written_in_parts_that_survive_power_cuts() {
    for seed in 0..u64::from(count(16)) {
        let mut random = SplitMix::new(seed);
        let disk = FaultyDisk::default();
        let engine = open(&disk, AMPLE).unwrap();
        if seed % 2 == 0 {
            turn_log(&engine);
        }
        (0..150).for_each(|_| change_rows(&engine, random.next_u64(), 200).unwrap());
        turn_log(&engine);
        (0..30).for_each(|_| change_rows(&engine, random.next_u64(), 200).unwrap());
        let expected = content(&engine);
        for _ in 0..3 {
            disk.lose_power(&mut random);
            disk.fail_power_after(random.below(120));
            drop(open(&disk, BUDGET));
        }
        let started = crash(&disk, BUDGET);
        let old = started.with(|memtable| Ok(memtable.old.clone())).unwrap();
        assert!(old.is_none_or(|old| old.memory(0) < BUDGET.memory_max() + 8 * KIB), "seed {seed}");
        assert!(content(&started) == expected, "seed {seed}");
    }
}

#[test]
fn the_first_write_after_a_failed_sync_waits_for_no_checkpoint() {
    let disk = FaultyDisk::default();
    let engine = open(&disk, AMPLE).unwrap();
    (0..20).for_each(|key| put(&engine, key, 3_000));
    disk.set_fault(Fault::Sync);
    engine.transact(Commit::Durable, &mut |it| it.put(TABLE, b"failed", b"")).unwrap_err();
    disk.set_fault(Fault::None);
    engine.reopen().unwrap();
    put(&engine, 20, 1);
    assert_eq!(engine.base.rows(TABLE), Ok(0));
    let expected = content(&engine);
    assert!(content(&crash(&disk, AMPLE)) == expected);
}

#[test]
fn an_emptied_log_has_no_earlier_value() {
    for length in [0, 1 << 40] {
        let disk = FaultyDisk::default();
        disk.claim_length(length);
        let engine = open(&disk, BUDGET).unwrap();
        (0..200).for_each(|_| put(&engine, 7, 100));
        engine.flush().unwrap();
        engine.empty_log().unwrap();
        put(&engine, 8, 100);
        assert_eq!(crash(&disk, BUDGET).rows(TABLE), Ok(2));
        assert_eq!(longest_file(&disk), 256 * KIB);
        for file in 0..SEGMENTS {
            disk.change_log(file, |log| assert!(places(log, &[7; 100]).is_empty()));
        }
    }
}

/// Two random changes, the same for the same `seed`.
fn change_rows(engine: &dyn Engine, seed: u64, keys: u64) -> Result<(), EngineError> {
    let mut random = SplitMix::new(seed);
    engine.transact(Commit::Durable, &mut |tables| {
        let value = vec![seed as u8; random.below(7_000) as usize];
        tables.remove(TABLE, &random.below(2 * keys).to_be_bytes())?;
        tables.put(TABLE, &random.below(keys).to_be_bytes(), &value)
    })
}

/// Most lives are too short for the checkpoint that the previous one has left unfinished.
#[test]
fn repeated_power_cuts_lose_nothing_and_keep_the_bounds() {
    let mut resumed = 0;
    for seed in 0..u64::from(count(12)) {
        let mut random = SplitMix::new(seed);
        let disk = FaultyDisk::default();
        let is_large = seed % 3 == 0;
        disk.claim_length(if is_large { 2 << 30 } else { 0 });
        let keys = if seed % 2 == 0 { 12 } else { 200 };
        let model = MemoryEngine::new(1);
        let mut failed = None;
        for life in 0..40 {
            let engine = open(&disk, BUDGET).unwrap_or_else(|error| panic!("{seed}: {error}"));
            // The commit that failed may have happened.
            if let Some(changes) = failed.take().filter(|_| content(&engine) != content(&model)) {
                change_rows(&model, changes, keys).unwrap();
            }
            assert!(content(&engine) == content(&model), "seed {seed}, life {life}");
            let memtable = engine.with(|memtable| Ok(memtable.clone())).unwrap();
            resumed += u32::from(memtable.old.is_some());
            assert!(memtable.memory(0) < 2 * BUDGET.memtable_bytes, "seed {seed}");
            assert!(longest_file(&disk) <= if is_large { 1_024 } else { 768 } * KIB, "seed {seed}");
            disk.fail_power_after(random.below(if life % 4 == 0 { 200 } else { 20 }));
            for _ in 0..random.below(100) {
                engine.fit_log(if random.chance(1, 150) { 0 } else { u64::MAX });
                let changes = random.next_u64();
                if change_rows(&engine, changes, keys).is_err() {
                    failed = Some(changes);
                    break;
                }
                change_rows(&model, changes, keys).unwrap();
            }
            if random.chance(1, 3) {
                engine.close();
            }
            disk.lose_power(&mut random);
            if random.chance(1, 4) {
                disk.fail_power_after(random.below(30));
                drop(open(&disk, BUDGET));
                disk.lose_power(&mut random);
            }
        }
    }
    assert!(resumed > 0, "no start found an unfinished checkpoint");
}
