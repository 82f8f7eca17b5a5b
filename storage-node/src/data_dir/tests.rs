use dynamo_core::entropy::SplitMix;

use super::*;
use crate::engine::aside::count_aside;
use crate::node_file::read_node_file;
use crate::store::seal::{Seal, write_seal_of};

const ME: NodeId = NodeId(1);

fn open(dir: &Path, engine: EngineKind, seed: u64) -> Result<OpenedDir, OpenError> {
    open_at(dir, engine, seed, WallMs(1))
}

fn open_at(dir: &Path, engine: EngineKind, seed: u64, now: WallMs) -> Result<OpenedDir, OpenError> {
    let settings = StoreSettings { engine, ..StoreSettings::default() };
    open_data_dir(dir, ME, &settings, now, &mut SplitMix::new(seed), None)
}

/// Closes the directory as the service does.
fn mark_clean(dir: &Path) {
    let file = read_node_file(dir).unwrap().unwrap();
    let settings = StoreSettings::default();
    let records = open_records(&settings, dir, None, &|_| Ok(())).unwrap();
    let seal = Seal::new(file.store_id, file.incarnation, true);
    write_seal_of(records.as_ref(), seal).unwrap();
    write_node_file(dir, &NodeFile { clean: true, ..file }).unwrap();
}

#[test]
fn each_start_is_counted_and_begins_an_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), EngineKind::Logged, 1).unwrap();
    assert_eq!((first.file.epoch, first.file.incarnation.0, first.inventory), (1, 1, None));
    drop((first.records, first.hints));
    mark_clean(dir.path());
    let second = open(dir.path(), EngineKind::Logged, 2).unwrap();
    assert_eq!((second.file.epoch, second.file.incarnation.0), (2, 2));
    assert_eq!((second.file.store_id, second.file.clean), (first.file.store_id, false));
    drop((second.records, second.hints));
    let third = open(dir.path(), EngineKind::Logged, 3).unwrap();
    assert_eq!((third.file.epoch, third.file.incarnation.0), (3, 3));
}

/// Regression: a host that was restored from a snapshot minted dots a second time, and the other
/// replicas dropped these acknowledged writes.
#[test]
fn a_snapshot_continues_no_epoch_that_was_used_after_it() {
    let (dir, snapshot) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    drop(open_at(dir.path(), EngineKind::Logged, 1, WallMs(1_000)).unwrap());
    mark_clean(dir.path());
    for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), snapshot.path().join(file.file_name())).unwrap();
    }
    let later = open_at(dir.path(), EngineKind::Logged, 2, WallMs(2_000)).unwrap();
    let restored = open_at(snapshot.path(), EngineKind::Logged, 3, WallMs(3_000)).unwrap();
    assert_eq!(restored.file.store_id, later.file.store_id);
    assert!(restored.actor.is_fresh_after(later.file.epoch + 100));
}

#[test]
fn a_directory_in_use_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let held = open(dir.path(), EngineKind::Logged, 1).unwrap();
    let before = read_node_file(dir.path()).unwrap();
    let refused = open(dir.path(), EngineKind::Logged, 2).unwrap_err();
    assert!(matches!(refused, OpenError::Engine { source: EngineError::Locked, .. }));
    assert!(!refused.is_refusal(), "it may be free a moment later");
    assert_eq!(read_node_file(dir.path()).unwrap(), before);
    drop(held);
}

#[test]
fn a_first_start_may_end_at_any_point() {
    // An empty main file exists. The node file exists in one case only.
    for written in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let settings = StoreSettings::default();
        drop(open_records(&settings, dir.path(), None, &|_| Ok(())).unwrap());
        if written {
            let file = NodeFile { epoch: 1, clean: false, ..NodeFile::sample() };
            write_node_file(dir.path(), &file).unwrap();
        }
        let opened = open(dir.path(), EngineKind::Logged, 2).unwrap();
        assert_eq!((opened.file.epoch, opened.inventory), (1 + u64::from(written), None));
        assert_eq!(count_aside(dir.path()).unwrap(), 0);
    }
}

#[test]
fn a_start_may_end_before_it_wrote_the_node_file() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), EngineKind::Logged, 1).unwrap();
    let store = first.file.store_id;
    drop((first.records, first.hints));
    // The next process has sealed the file, then ended.
    let settings = StoreSettings::default();
    let records = open_records(&settings, dir.path(), None, &|_| Ok(())).unwrap();
    seal_open(records.as_ref(), &NodeFile { incarnation: Incarnation(2), ..first.file }).unwrap();
    drop(records);
    for clean in [true, false] {
        let file = read_node_file(dir.path()).unwrap().unwrap();
        write_node_file(dir.path(), &NodeFile { clean, incarnation: Incarnation(1), ..file })
            .unwrap();
        let next = open(dir.path(), EngineKind::Logged, 2).unwrap();
        assert_eq!((next.file.store_id, next.file.incarnation.0), (store, 2));
        assert_eq!(next.file.epoch, file.epoch + 1);
    }
}

#[test]
fn memory_is_a_new_store_each_time_also_after_a_clean_end() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), EngineKind::Memory, 1).unwrap();
    mark_clean(dir.path());
    let second = open(dir.path(), EngineKind::Memory, 2).unwrap();
    assert_ne!(first.file.store_id, second.file.store_id);
    assert_eq!(second.file.epoch, first.file.epoch + 1);
}

#[test]
fn another_nodes_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path(), EngineKind::Logged, 1).unwrap());
    let before = read_node_file(dir.path()).unwrap();
    let settings = StoreSettings::default();
    let stranger = NodeId(2);
    let mut entropy = SplitMix::new(2);
    let refused =
        open_data_dir(dir.path(), stranger, &settings, WallMs(1), &mut entropy, None).unwrap_err();
    assert!(refused.is_refusal());
    assert_eq!(read_node_file(dir.path()).unwrap(), before);
}

/// Regression: a `node.json` that was torn, cut short or missing stopped every start. One with a
/// flipped digit was accepted, so the node could mint the same dots again.
#[test]
fn a_damaged_node_file_costs_an_epoch_and_no_records() {
    const USED: u64 = 1_000;
    let dir = tempfile::tempdir().unwrap();
    let first = open_at(dir.path(), EngineKind::Logged, 1, WallMs(USED)).unwrap();
    assert_eq!(first.file.epoch, USED);
    drop((first.records, first.hints));
    mark_clean(dir.path());
    let good = std::fs::read(node_file_path(dir.path())).unwrap();
    let damage = |text: &[u8]| {
        std::fs::write(node_file_path(dir.path()), text).unwrap();
        let read = read_node_file(dir.path());
        assert!(matches!(read, Err(NodeFileError::Damaged { .. })), "{text:?}: {read:?}");
    };
    for bit in 0..good.len() * 8 {
        let mut flipped = good.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        damage(&flipped);
    }
    (0..good.len()).for_each(|length| damage(&good[..length]));
    // A start treats all damage alike and takes long, so a few cases are enough.
    let (mut used, mut life) = (USED, 1);
    for (text, now) in [
        (Some(&good[..40]), USED + 10),
        (Some(&[][..]), USED + 20),
        (None, USED + 30),
        // The clock was set back.
        (Some(&[0; 300][..]), 5),
        (None, 5),
    ] {
        match text {
            Some(text) => std::fs::write(node_file_path(dir.path()), text).unwrap(),
            None => std::fs::remove_file(node_file_path(dir.path())).unwrap(),
        }
        let opened = open_at(dir.path(), EngineKind::Logged, 2, WallMs(now)).unwrap();
        assert!(opened.file.epoch > used && opened.actor.is_fresh_after(used), "{now}");
        assert_eq!((opened.file.store_id, opened.file.node_id), (first.file.store_id, ME));
        assert_eq!(opened.file.incarnation.0, life + 1, "a process is newer than the one before");
        (used, life) = (opened.file.epoch, life + 1);
        drop((opened.records, opened.hints));
        mark_clean(dir.path());
        let next = open_at(dir.path(), EngineKind::Logged, 3, WallMs(now)).unwrap();
        assert_eq!((next.file.epoch, next.file.store_id), (used + 1, first.file.store_id));
        (used, life) = (used + 1, life + 1);
        drop((next.records, next.hints));
        mark_clean(dir.path());
    }
}

#[test]
fn records_without_a_node_file_are_used_by_their_node_alone() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), EngineKind::Logged, 1).unwrap();
    let engine = first.records;
    drop(first.hints);
    std::fs::remove_file(node_file_path(dir.path())).unwrap();
    let settings = StoreSettings::default();
    engine.close();
    let stranger = NodeId(2);
    let refused =
        open_data_dir(dir.path(), stranger, &settings, WallMs(1), &mut SplitMix::new(2), None);
    assert!(refused.unwrap_err().is_refusal());
    assert!(!node_file_path(dir.path()).exists() && count_aside(dir.path()).unwrap() == 0);
    // An earlier build did not write the owner into the records.
    let records = open_records(&settings, dir.path(), None, &|_| Ok(())).unwrap();
    crate::store::meta::forget_node(records.as_ref()).unwrap();
    drop(records);
    let kept = open(dir.path(), EngineKind::Logged, 3);
    assert!(matches!(kept, Err(OpenError::Records { .. })), "{kept:?}");
    put_aside(&dir.path().join(RECORDS_FILE), WallMs(1), "test").unwrap();
    let opened = open(dir.path(), EngineKind::Logged, 3).unwrap();
    assert_ne!(opened.file.store_id, first.file.store_id);
    assert_eq!(count_aside(dir.path()).unwrap(), 1);
}

#[test]
fn epoch_without_a_checksum_is_not_continued() {
    let dir = tempfile::tempdir().unwrap();
    let first = open(dir.path(), EngineKind::Logged, 1).unwrap();
    drop((first.records, first.hints));
    mark_clean(dir.path());
    let closed = read_node_file(dir.path()).unwrap().unwrap();
    let old = serde_json::to_vec(&NodeFile { format: 1, ..closed }).unwrap();
    std::fs::write(node_file_path(dir.path()), old).unwrap();
    let next = open_at(dir.path(), EngineKind::Logged, 2, WallMs(500)).unwrap();
    assert_eq!((next.file.epoch, next.file.store_id), (500, first.file.store_id));
    assert!(read_node_file(dir.path()).unwrap().unwrap().is_checked());
}
