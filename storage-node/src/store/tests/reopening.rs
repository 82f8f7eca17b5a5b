//! A reopened store is the same store, with all its acknowledged writes.

use std::path::Path;
use std::sync::Arc;

use super::super::tables::RECORDS;
use crate::config::StoreSettings;
use crate::engine::error::EngineError;
use crate::engine::files::{EngineKind, open_records};
use crate::engine::logged::SEGMENTS;
use crate::engine::test_disk::FaultyDisk;
use crate::engine::{Commit, Engine};

fn open(kind: EngineKind, dir: &Path) -> Arc<dyn Engine> {
    let settings = StoreSettings { engine: kind, ..StoreSettings::default() };
    open_records(&settings, dir, None, &|_| Ok(())).unwrap()
}

fn put(engine: &dyn Engine, key: &[u8]) {
    engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, key, b"v")).unwrap();
}

#[test]
fn nothing_in_the_mount_point_passes_for_the_store() {
    for kind in [EngineKind::Logged, EngineKind::Redb] {
        for in_its_place in ["nothing", "another store", "an older state"] {
            let root = tempfile::tempdir().unwrap();
            let [dir, other, volume] = ["dir", "other", "volume"].map(|it| root.path().join(it));
            std::fs::create_dir(&dir).unwrap();
            std::fs::create_dir(&other).unwrap();
            let engine = open(kind, &dir);
            put(engine.as_ref(), b"first");
            if in_its_place == "another store" {
                put(open(kind, &other).as_ref(), b"other");
            } else if in_its_place == "an older state" {
                for file in std::fs::read_dir(&dir).unwrap().map(Result::unwrap) {
                    std::fs::copy(file.path(), other.join(file.file_name())).unwrap();
                }
            }
            put(engine.as_ref(), b"last");
            std::fs::rename(&dir, &volume).unwrap();
            std::fs::rename(&other, &dir).unwrap();
            let files = || std::fs::read_dir(&dir).unwrap().count();
            let before = files();
            assert!(engine.reopen().is_err(), "{kind:?}, {in_its_place}");
            assert!(engine.get(RECORDS, b"last").is_err(), "{kind:?}, {in_its_place}");
            assert_eq!(files(), before);
            std::fs::rename(&dir, &other).unwrap();
            std::fs::rename(&volume, &dir).unwrap();
            engine.reopen().unwrap();
            assert!(engine.get(RECORDS, b"last").unwrap().is_some());
        }
    }
}

#[test]
fn a_log_that_reads_as_zeros_for_a_while_costs_no_write() {
    let disk = FaultyDisk::default();
    let engine = disk.open().unwrap();
    put(engine.as_ref(), b"only");
    let mut logs: [Vec<u8>; SEGMENTS] = Default::default();
    for (segment, kept) in logs.iter_mut().enumerate() {
        disk.change_log(segment, |log| *kept = std::mem::replace(log, vec![0; log.len()]));
    }
    assert!(matches!(engine.reopen(), Err(EngineError::Damaged(_))));
    for (segment, kept) in logs.into_iter().enumerate() {
        disk.change_log(segment, |log| *log = kept);
    }
    engine.reopen().unwrap();
    assert!(engine.get(RECORDS, b"only").unwrap().is_some());
}

#[test]
fn one_blank_file_of_the_log_fails_a_start_after_a_crash_and_costs_no_write() {
    for segment in 0..SEGMENTS {
        let disk = FaultyDisk::default();
        let engine = disk.open().unwrap();
        put(engine.as_ref(), b"earlier");
        engine.empty_log().unwrap();
        put(engine.as_ref(), b"last");
        disk.lose_power(&mut dynamo_core::entropy::SplitMix::new(1));
        let mut kept = Vec::new();
        disk.change_log(segment, |log| kept = std::mem::replace(log, vec![0; log.len()]));
        assert!(matches!(disk.open(), Err(EngineError::Damaged(_))), "file {segment}");
        disk.change_log(segment, |log| *log = kept);
        assert!(disk.open().unwrap().get(RECORDS, b"last").unwrap().is_some());
    }
}

#[test]
fn a_log_that_was_emptied_on_purpose_is_no_damage() {
    let disk = FaultyDisk::default();
    let engine = disk.open().unwrap();
    put(engine.as_ref(), b"only");
    engine.empty_log().unwrap();
    disk.lose_power(&mut dynamo_core::entropy::SplitMix::new(1));
    assert!(disk.open().unwrap().get(RECORDS, b"only").unwrap().is_some());
}
