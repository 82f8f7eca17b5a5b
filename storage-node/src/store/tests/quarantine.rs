//! Files that are damaged while the store runs. An empty file replaces them. If the process ends
//! during the replacement, the next start completes it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::entropy::SplitMix;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::Durability;
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::ring::{PartitionSet, Partitions};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::actor::Actor;
use prometheus::Registry;
use service_kit::disk::suspect::Mark;
use service_kit::time::Clock;
use test_support::wait;

use super::super::names::tests::check as check_names;
use super::super::replacement::RecordsReplacement;
use super::super::seal::identify;
use super::super::tables::RECORDS;
use super::super::{RECORDS_FILE, Store};
use super::faults::wait_for;
use super::{ME, block_on, command, object, put, store_at, texts};
use crate::config::StoreSettings;
use crate::data_dir::{OpenError, OpenedDir, open_data_dir, put_aside};
use crate::engine::Commit;
use crate::engine::aside::{FilePlace, Place, count_aside};
use crate::engine::custody::{Answer, Custody};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::space::Space;
use crate::engine::test_disk::{Fault, FaultyDisk};
use crate::engine::writer::{Location, RenewStep, ReplacementPolicy};
use crate::epoch::EpochKeeper;
use crate::limits::UNREADABLE_RECORDS_MAX;
use crate::metrics::Metrics;
use crate::node_file::{NodeFile, read_node_file};

fn place(dir: &Path) -> FilePlace {
    FilePlace { path: dir.join(RECORDS_FILE), clock: Clock::system() }
}

/// Opens a real data directory and starts its store. Damaged records are set aside, as if other hosts
/// vouched for them.
pub(super) fn open(dir: &Path, seed: u64) -> (Store, Metrics, OpenedDir) {
    open_with(dir, seed, None)
}

fn open_with(dir: &Path, seed: u64, custody: Option<Arc<Custody>>) -> (Store, Metrics, OpenedDir) {
    let settings = StoreSettings::default();
    let attempt =
        || open_data_dir(dir, ME, &settings, WallMs(seed), &mut SplitMix::new(seed), None);
    let opened = match attempt().or_else(|_| attempt()) {
        Err(OpenError::Records { path, .. }) => {
            put_aside(&path, WallMs(seed), "test").and_then(|()| attempt())
        }
        opened => opened,
    };
    let opened = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let epochs = Arc::new(EpochKeeper::new(dir, opened.actor, opened.file, metrics.epochs.clone()));
    let space = Space::of_dir(dir.to_owned(), metrics.space.clone(), Mono(0));
    let home = Location::new(place(dir), Arc::new(space), custody);
    let engine = Arc::clone(&opened.records);
    let (of_store, of_file) = (metrics.store.clone(), metrics.records_file.clone());
    let store = Store::start(engine, home, Clock::system(), epochs, of_store, of_file).unwrap();
    (store, metrics, opened)
}

/// Closes the store cleanly, as the service does.
pub(super) fn close(store: &Store) {
    assert!(store.close());
    store.shared.epochs.close_clean().unwrap();
}

fn node(dir: &Path) -> NodeFile {
    read_node_file(dir).unwrap().unwrap()
}

fn everything() -> Inventory {
    let partitions = Partitions::new(16).unwrap();
    let mut all = PartitionSet::empty(partitions);
    partitions.iter().for_each(|partition| {
        all.insert(partition);
    });
    Inventory::holding(&all)
}

#[test]
fn a_replacement_may_be_interrupted_after_every_step() {
    for done in 0..=RenewStep::ALL.len() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let (store, _, _) = open(dir, 1);
        put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
        block_on(store.set_inventory(&everything(), store.life())).unwrap();
        let before = node(dir);
        // Perform the steps without the writer thread. The process ends after the last one.
        assert!(store.writer.stop());
        store.engine.close();
        let mut replacement = RecordsReplacement::new(Arc::clone(&store.shared));
        replacement.forget();
        for step in RenewStep::ALL.into_iter().take(done) {
            step.perform(store.engine.as_ref(), &place(dir), &mut replacement, "test").unwrap();
        }
        store.engine.close();
        drop(store);
        for life in 2..4 {
            let (store, _, opened) = open(dir, life);
            let after = node(dir);
            assert!(after.epoch > before.epoch, "{done}: a dot could be minted twice");
            let identity = identify(opened.records.as_ref()).unwrap().unwrap();
            assert_eq!(identity.store, after.store_id);
            let found = store.read(&object("k")).unwrap().is_some();
            let held = opened.inventory.is_some();
            let same = after.store_id == before.store_id;
            assert_eq!((found, held, same), (done == 0, done == 0, done == 0), "{done}");
            put(&store, "new", command(2, "w", None), Durability::Fsync).unwrap();
            assert_eq!(count_aside(dir).unwrap(), usize::from(done > 0));
            close(&store);
        }
    }
}

#[test]
fn a_damaged_file_is_replaced_while_the_process_runs() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let (store, metrics, _) = open(dir, 1);
    for id in 0..50 {
        let text = format!("{id} {}", "x".repeat(1_000));
        put(&store, &format!("k{id}"), command(id, &text, None), Durability::Fsync).unwrap();
    }
    block_on(store.set_inventory(&everything(), store.life())).unwrap();
    let (before, life) = (node(dir), store.life());
    // Damage all pages except those of the header.
    use std::os::unix::fs::FileExt;
    let path = dir.join(RECORDS_FILE);
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    let length = file.metadata().unwrap().len();
    let rot = vec![0x5a; usize::try_from(length - 8192).unwrap()];
    file.write_all_at(&rot, 8192).unwrap();
    // Report it as a read would that finds the damage.
    store.shared.damaged.store(true, Ordering::Release);
    wait::until(|| {
        metrics.records_file.quarantines.get() > 0 && store.state() == StoreStatus::Healthy
    });
    assert_eq!(store.life(), life + 1);
    let after = node(dir);
    assert!(after.store_id != before.store_id && after.epoch > before.epoch && !after.clean);
    assert_eq!(after.incarnation, before.incarnation, "the process goes on");
    assert_eq!(store.read(&object("k1")), Ok(None));
    let late = block_on(store.set_inventory(&everything(), life));
    assert_eq!(late, Err(StoreError::Unavailable), "what the old file held, the new one does not");
    let minted = put(&store, "k1", command(100, "new", None), Durability::Fsync).unwrap();
    assert_eq!(minted.dot.actor.epoch, after.epoch);
    assert_eq!(store.tree_stats().state, TreeState::Built, "of nothing the tree is complete");
    check_names(&store);
    assert_eq!(count_aside(dir).unwrap(), 1);
    close(&store);
    drop(store);
    let (store, _, opened) = open(dir, 2);
    assert_eq!((opened.file.store_id, opened.file.epoch), (after.store_id, after.epoch + 1));
    assert_eq!(opened.inventory, None);
    assert_eq!(texts(&store.read(&object("k1")).unwrap().unwrap()), ["new"]);
}

#[test]
fn a_damaged_store_is_kept_without_consent_and_serves_when_it_reads_again() {
    use std::os::unix::fs::FileExt;
    let dir = tempfile::tempdir().unwrap();
    let custody = Arc::new(Custody::new(std::time::Duration::ZERO));
    let (store, metrics, _) = open_with(dir.path(), 1, Some(Arc::clone(&custody)));
    put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
    let path = dir.path().join(RECORDS_FILE);
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let flip = || {
        let mut first = [0];
        file.read_exact_at(&mut first, 0).unwrap();
        file.write_all_at(&[first[0] ^ 1], 0).unwrap();
    };
    let damage = || {
        store.engine.abandon();
        flip();
        store.writer.check();
        wait::until(|| custody.is_waiting());
        custody.case().unwrap()
    };
    custody.answer(&damage(), Answer::Refused("the last copy".to_owned()));
    wait::until(|| store.reopen_failure().is_some_and(|why| why == "the last copy"));
    assert_eq!(store.read(&object("k")), Err(StoreError::Unavailable));
    flip();
    wait_for(&store, StoreStatus::Healthy);
    assert_eq!(texts(&store.read(&object("k")).unwrap().unwrap()), ["v"]);
    assert!(custody.case().is_none() && metrics.records_file.quarantines.get() == 0);
    custody.answer(&damage(), Answer::Vouched);
    wait::until(|| store.life() == 1 && store.state() == StoreStatus::Healthy);
    assert_eq!(count_aside(dir.path()).unwrap(), 1);
}

#[test]
fn a_stop_ends_a_check_and_the_next_start_repeats_it() {
    let dir = tempfile::tempdir().unwrap();
    let mark = Mark::of(&dir.path().join(RECORDS_FILE));
    let (store, _, _) = open(dir.path(), 1);
    put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
    assert_eq!((store.engine.verify(), mark.is_made()), (Ok(()), false));
    assert!(store.writer.stop());
    assert_eq!((store.engine.verify(), mark.is_made()), (Err(EngineError::Closed), true));
    store.engine.close();
    let (store, _, _) = open(dir.path(), 2);
    assert!(!mark.is_made());
    assert_eq!(texts(&store.read(&object("k")).unwrap().unwrap()), ["v"]);
}

#[test]
fn a_passing_fault_costs_an_epoch_and_no_data() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let actor = Actor::restarted(ME, 0);
    let (store, metrics) = store_at(disk.open().unwrap(), dir.path(), actor, |m| disk.home(m));
    put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
    store.shared.damaged.store(true, Ordering::Release);
    wait::until(|| metrics.records_file.reopens.get() > 0 && store.state() == StoreStatus::Healthy);
    assert_eq!((metrics.epochs.ended.get(), metrics.records_file.quarantines.get()), (1, 0));
    assert_eq!(texts(&store.read(&object("k")).unwrap().unwrap()), ["v"]);
    assert_eq!((store.life(), disk.times_aside()), (0, 0));
}

#[test]
fn many_unreadable_records_are_replaced_and_few_are_not() {
    for (bad, replaced) in [(UNREADABLE_RECORDS_MAX - 1, false), (UNREADABLE_RECORDS_MAX, true)] {
        let disk = FaultyDisk::default();
        let dir = tempfile::tempdir().unwrap();
        let actor = Actor::restarted(ME, 0);
        let engine = disk.open().unwrap();
        let (store, metrics) = store_at(Arc::clone(&engine), dir.path(), actor, |m| disk.home(m));
        let names: Vec<_> = (0..bad).map(|id| object(&format!("k{id}"))).collect();
        engine
            .transact(Commit::Durable, &mut |tables| {
                names.iter().try_for_each(|n| tables.put(RECORDS, &n.storage_key(), b"rot"))
            })
            .unwrap();
        for name in &names {
            assert_eq!(store.read(name), Err(StoreError::Corrupt));
        }
        if replaced {
            wait::until(|| metrics.records_file.quarantines.get() > 0);
            wait_for(&store, StoreStatus::Healthy);
            assert_eq!(store.read(&names[0]), Ok(None));
            assert_eq!(metrics.store.corrupt_keys.get(), 0);
        } else {
            put(&store, "other", command(1, "v", None), Durability::Fsync).unwrap();
            assert_eq!(metrics.records_file.quarantines.get(), 0);
            assert_eq!(metrics.store.corrupt_keys.get(), i64::try_from(bad).unwrap());
        }
    }
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_file_is_kept_while_its_volume_fails() {
    for fault in [Fault::Broken, Fault::Sync] {
        let disk = FaultyDisk::default();
        let dir = tempfile::tempdir().unwrap();
        let actor = Actor::restarted(ME, 0);
        let (store, metrics) = store_at(disk.open().unwrap(), dir.path(), actor, |m| disk.home(m));
        put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
        disk.set_fault(fault);
        put(&store, "k", command(2, "w", None), Durability::Fsync).unwrap_err();
        wait::until(|| metrics.records_file.reopens.get() > 5);
        assert!(store.reopen_failure().unwrap().starts_with("the volume fails"));
        assert_ne!(store.read(&object("k")), Ok(None));
        disk.set_fault(Fault::None);
        wait_for(&store, StoreStatus::Healthy);
        assert!(store.read(&object("k")).unwrap().is_some());
        assert_eq!((disk.times_aside(), store.reopen_failure()), (0, None));
    }
}

#[test]
fn setting_aside_a_missing_file_does_nothing() {
    let dir = tempfile::tempdir().unwrap();
    place(dir.path()).set_aside("test").unwrap();
    assert_eq!(count_aside(dir.path()).unwrap(), 0);
}
