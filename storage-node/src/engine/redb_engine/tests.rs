//! Our reading of redb's format against redb's own, holes and copies on a real disk.

use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use dynamo_core::entropy::{Entropy, SplitMix};

use super::super::disk_file::DiskFile;
use super::format::DurableCommit;
use super::*;

const TABLES: &[&str] = &["one", "other"];
const ROWS: u32 = 6_000;

fn open(path: &Path) -> RedbEngine {
    RedbEngine::open(Box::new(DiskFile::new(path.to_owned())), 1 << 20, TABLES, None, None).unwrap()
}

fn key(row: u32) -> [u8; 4] {
    row.wrapping_mul(0x9e37_79b9).to_be_bytes()
}

/// Most values take a part of a page, and some take many pages.
fn value(row: u32) -> Vec<u8> {
    format!("value {row:06}.").repeat(if row.is_multiple_of(97) { 3_000 } else { 80 }).into_bytes()
}

fn write(engine: &RedbEngine, rows: impl Iterator<Item = u32>, value: fn(u32) -> Vec<u8>) {
    for rows in rows.collect::<Vec<_>>().chunks(500) {
        let put = |tables: &mut dyn crate::engine::Tables, row: u32| {
            tables.put(TableId(row as usize % 2), &key(row), &value(row))
        };
        let work = &mut |tables: &mut dyn crate::engine::Tables| {
            rows.iter().try_for_each(|row| put(tables, *row))
        };
        engine.transact(Commit::Durable, work).unwrap();
    }
}

/// A file in which nine of ten values were replaced by a byte.
fn thinned(path: &Path) -> RedbEngine {
    let engine = open(path);
    write(&engine, 0..ROWS, value);
    write(&engine, (0..ROWS).filter(|row| row % 10 > 0), |_| vec![0]);
    engine
}

fn check_row(engine: &RedbEngine, row: u32) {
    let expected = if row.is_multiple_of(10) { value(row) } else { vec![0] };
    assert_eq!(engine.get(TableId(row as usize % 2), &key(row)), Ok(Some(expected.into())));
}

/// Closes the file, and has both checks and all rows confirm it.
fn check_thinned(engine: RedbEngine, path: &Path) {
    engine.verify().unwrap();
    drop(engine);
    assert!(Database::open(path).unwrap().check_integrity().unwrap());
    let engine = open(path);
    (0..ROWS).for_each(|row| check_row(&engine, row));
}

#[test]
fn the_pages_in_use_are_those_that_redb_counts() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    drop(thinned(&path));
    let file = std::fs::OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let database = Database::open(&path).unwrap();
    let used = DurableCommit::read(&file).unwrap().free_pages(&mut drop).unwrap();
    let transaction = database.begin_write().unwrap();
    assert_eq!(used, Some(transaction.stats().unwrap().allocated_pages()));
    transaction.commit().unwrap();
    let unsaved = DurableCommit::read(&file).unwrap().free_pages(&mut drop);
    assert_eq!(unsaved, Ok(None), "this commit has not saved the allocator's state");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs holes in files")]
fn rows_that_shrink_free_pages_which_are_released_beside_commits() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let engine = thinned(&path);
    let before = engine.usage(true, true).unwrap();
    assert!(before.used < before.allocated / 2, "{before:?}");
    // These commits take pages that are on the list already.
    let next = AtomicU64::new(0);
    let commits = || {
        let row = 10 * next.fetch_add(1, Ordering::Relaxed) as u32;
        write(&engine, (row..=row).filter(|row| *row < ROWS / 4), value);
        true
    };
    engine.release(&commits).unwrap();
    let after = engine.usage(true, true).unwrap();
    assert!(after.allocated < before.allocated * 2 / 3, "{before:?} {after:?}");
    check_thinned(engine, &path);
}

#[test]
fn no_read_fails_while_a_file_is_packed_and_replaced_by_its_copy() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let engine = thinned(&path);
    let (length, before) = (engine.length(), engine.usage(true, true).unwrap());
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let rewriting = scope.spawn(|| {
            let mut cursor = engine.cursor().unwrap();
            while !cursor.is_done() {
                engine.pack_step(&mut cursor).unwrap();
            }
            // A read that the machine has stalled keeps the old pages in use until a commit after its end.
            test_support::wait::until(|| {
                write(&engine, 0..1, value);
                engine.usage(true, true).unwrap().used < before.used
            });
            let mut cursor = engine.cursor().unwrap();
            engine.begin_copy(&cursor).unwrap();
            while !cursor.is_done() {
                engine.copy_step(&mut cursor).unwrap();
            }
            engine.adopt_copy().unwrap();
            engine.drop_copy().unwrap();
            is_done.store(true, Ordering::Release);
        });
        (0..ROWS)
            .cycle()
            .take_while(|_| !rewriting.is_finished())
            .for_each(|row| check_row(&engine, row));
    });
    assert!(is_done.load(Ordering::Acquire) && engine.length() <= length / 4);
    let other = RedbEngine::open(Box::new(DiskFile::new(path.clone())), 0, TABLES, None, None);
    assert_eq!(other.unwrap_err(), EngineError::Locked);
    check_thinned(engine, &path);
}

/// A flipped bit in a reference can point past the end of a file that redb has opened.
#[test]
fn a_page_past_the_end_of_an_open_file_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    write(&open(&path), 0..500, value);
    let engine = open(&path);
    std::fs::File::options().write(true).open(&path).unwrap().set_len(4096).unwrap();
    let read = engine.get(TableId(0), &key(0));
    assert!(matches!(read, Err(EngineError::Damaged(_))), "{read:?}");
}

#[test]
fn a_start_removes_the_copy_of_an_unfinished_compaction() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("file.compacting"), "half").unwrap();
    let _engine = open(&dir.path().join("file"));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn the_check_of_a_marked_file_begins_with_its_opening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let (mark, checked) = (Mark::of(&path), Gauge::new("checked", "help").unwrap());
    let _holder = open(&path);
    for (is_marked, part) in [(false, 1.0), (true, 0.0)] {
        if is_marked {
            mark.make().unwrap();
        }
        let file = Box::new(DiskFile::new(path.clone()));
        let opened = RedbEngine::open(file, 0, TABLES, Some(mark.clone()), Some(checked.clone()));
        assert_eq!((opened.unwrap_err(), checked.get()), (EngineError::Locked, part));
    }
}

/// Counts the reads of a file.
struct Counted(std::fs::File, AtomicU64);

impl Blocks for Counted {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.read_exact_at(out, offset)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn allocated(&self) -> io::Result<u64> {
        self.0.allocated()
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.0.next_data(offset)
    }

    fn punch(&self, bytes: Range<u64>) -> io::Result<()> {
        self.0.punch(bytes)
    }
}

#[test]
#[ignore = "slow: `just test-full`"]
fn the_check_takes_few_reads_and_finds_what_redb_finds() {
    let dir = tempfile::tempdir().unwrap();
    let (path, copy) = (dir.path().join("file"), dir.path().join("copy"));
    write(&open(&path), 0..ROWS / 2, value);
    let good = std::fs::read(&path).unwrap();
    let check = |bytes: &[u8]| {
        std::fs::write(&copy, bytes).unwrap();
        let (file, mut parts) = (Counted(std::fs::File::open(&copy).unwrap(), 0.into()), vec![]);
        let mut note = |part| {
            parts.push(part);
            Ok(())
        };
        check::check(&file, &mut note).map(|()| (file.1.into_inner(), parts))
    };
    let (reads, parts) = check(&good).unwrap();
    assert!(reads < 50, "{reads} reads for {} pages", good.len() / 4096);
    assert!(parts.is_sorted() && parts.last() > Some(&0.8), "{parts:?}");
    let (mut random, mut found) = (SplitMix::new(1), 0);
    for trial in 0..40 {
        let mut bytes = good.clone();
        let mut page = || 4096 * (1 + random.below(good.len() as u64 / 4096 - 1) as usize);
        let (one, other) = (page(), page());
        match trial % 3 {
            0 => bytes[one + random.below(64) as usize] ^= 1,
            1 => bytes[one + random.below(4096) as usize] ^= 1,
            _ => (0..4096).for_each(|at| bytes.swap(one + at, other + at)),
        }
        let ours = check(&bytes);
        let theirs = catch_unwind(|| Database::open(&copy).ok()?.check_integrity().ok());
        assert_eq!(ours.is_ok(), matches!(theirs, Ok(Some(true))), "trial {trial}: {ours:?}");
        found += u32::from(matches!(ours, Err(EngineError::Damaged(_))));
    }
    assert!(found > 10, "{found}");
}
