//! Disks that fail while the store runs.

use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::id::ActorId;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::repair::merkle::{Leaf, TreeDigest};
use dynamo_core::replica::damage::Fragment;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::{Actor, Completeness};
use dynamo_core::versions::record::Record;
use service_kit::time::Clock;
use test_support::wait;

use super::super::Store;
use super::super::merge::MergeRequest;
use super::super::put::PutError;
use super::{MAIN_TABLES, ME, block_on, command, object, put, store, store_at, texts};
use crate::engine::error::StoreError;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::{Fault, FaultyDisk};
use crate::engine::{Commit, Engine};
use crate::store::scrub::ScrubStep;
use crate::store::tables::{META, RECORDS};

#[track_caller]
pub(super) fn wait_for(store: &Store, state: StoreStatus) {
    wait::until(|| store.state() == state);
}

#[test]
fn a_failed_commit_is_not_acknowledged_and_ends_the_epoch() {
    for fault in [Fault::Sync, Fault::Full] {
        let disk = FaultyDisk::default();
        let dir = tempfile::tempdir().unwrap();
        let actor = Actor::restarted(ME, 0);
        let (store, metrics) =
            store_at(disk.open().unwrap(), dir.path(), actor, |metrics| disk.home(metrics));
        put(&store, "k", command(1, "kept", None), Durability::Fsync).unwrap();
        disk.set_fault(fault);
        let mut id = 1;
        // A full disk takes writes that fit into the free pages of the file.
        let refused = loop {
            id += 1;
            let big = "x".repeat(64 * 1024);
            match put(&store, &format!("k{id}"), command(id, &big, None), Durability::Fsync) {
                Ok(_) => assert!(id < 10_000, "{fault:?} never strikes"),
                Err(error) => break error,
            }
        };
        assert_eq!(refused, PutError::Store(StoreError::CommitFailed), "{fault:?}");
        assert!(StoreError::CommitFailed.may_have_happened());
        assert_eq!(metrics.epochs.ended.get(), 1);
        // Writes are refused, reads go on.
        wait_for(&store, StoreStatus::ReadOnly);
        let refused = put(&store, "k", command(9_999_999, "no", None), Durability::Fsync);
        let refused = refused.unwrap_err();
        let whys = [StoreError::Unavailable, StoreError::Full].map(PutError::Store);
        assert!(whys.contains(&refused), "{fault:?}: {refused:?}");
        disk.set_fault(Fault::None);
        wait_for(&store, StoreStatus::Healthy);
        assert_eq!(texts(&store.read(&object("k")).unwrap().unwrap()), ["kept"]);
        let minted = put(&store, "after", command(0, "v", None), Durability::Fsync).unwrap();
        assert_eq!(minted.dot.actor, ActorId { node: ME, epoch: 2 });
        assert!(store.close());
    }
}

#[test]
fn a_merge_whose_sync_fails_is_not_acknowledged() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
    let minted = put(&store, "k", command(1, "v", None), Durability::Fsync).unwrap();
    disk.set_fault(Fault::Sync);
    let merge = MergeRequest {
        object: object("other"),
        record: minted.record,
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap_err();
}

#[test]
fn a_failed_read_is_not_an_absent_key() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    {
        let (store, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
        for id in 0..200u128 {
            let key = format!("k{id}");
            let big = "x".repeat(40 * 1024);
            put(&store, &key, command(id, &big, None), Durability::Buffered).unwrap();
        }
        assert!(store.close());
    }
    // The cache is smaller than the data, so some reads have to go to the disk.
    let (store, metrics) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 1));
    disk.set_fault(Fault::Read);
    let failed = (0..200).filter(|id| match store.read(&object(&format!("k{id}"))) {
        Ok(found) => {
            assert!(found.is_some(), "a failed read is never an absent key");
            false
        }
        Err(error) => {
            assert_eq!(error, StoreError::Unavailable);
            true
        }
    });
    assert!(failed.count() > 0);
    assert!(metrics.store.read_failures.get() > 0);
    disk.set_fault(Fault::None);
    // redb refuses all calls until the file is reopened. The store does that by itself.
    wait::until(|| (0..200).all(|id| store.read(&object(&format!("k{id}"))).is_ok()));
}

#[test]
fn an_unreadable_record_fails_ends_the_epoch_once_and_stays_lost_after_a_merge() {
    let disk = FaultyDisk::default();
    let dir = tempfile::tempdir().unwrap();
    let marker = "a value that is found on the disk";
    let minted = {
        let (store, _) = store(disk.open().unwrap(), dir.path(), Actor::restarted(ME, 0));
        let minted = put(&store, "k", command(1, marker, None), Durability::Fsync).unwrap();
        assert!(store.close());
        minted
    };
    assert!(disk.replace(marker.as_bytes(), b"another") > 0);
    let (store, metrics) = store(disk.open().unwrap(), dir.path(), Actor::resumed(ME, 1));
    for _ in 0..3 {
        assert_eq!(store.read(&object("k")), Err(StoreError::Corrupt));
    }
    let refused = put(&store, "k", command(2, "new", None), Durability::Fsync).unwrap_err();
    assert_eq!(refused, PutError::Store(StoreError::Corrupt));
    let metrics_of = &metrics.store;
    assert_eq!((metrics_of.corrupt_records.get(), metrics_of.corrupt_keys.get()), (1, 1));
    assert_eq!(metrics.epochs.ended.get(), 1);
    let merge = MergeRequest {
        object: object("k"),
        record: minted.record.clone(),
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
    assert_eq!(store.read(&object("k")), Err(StoreError::Corrupt));
    let refused = put(&store, "k", command(2, "new", None), Durability::Fsync).unwrap_err();
    assert_eq!(refused, PutError::Store(StoreError::Corrupt));
    assert_eq!(store.read_fragment(&object("k")).unwrap(), minted.record);
    let loss = store.loss(&object("k")).unwrap();
    assert_eq!(block_on(store.end_loss(&object("k"), loss)), Ok(true));
    assert_eq!(store.read(&object("k")).unwrap(), Some(minted.record));
    assert_eq!(metrics_of.corrupt_keys.get(), 0);
}

#[test]
fn a_fragment_has_the_golden_row_and_outlasts_the_scrub_a_restart_and_an_earlier_inquiry() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let name = object("k");
    let key = name.storage_key();
    let row = || engine.get(META, &[b"unreadable/", key.as_slice()].concat()).unwrap();
    let damage = || {
        engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, &key, b"bad")).unwrap();
    };
    let (first, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    let merges = vec![MergeRequest {
        object: name.clone(),
        record: put(&first, "k", command(1, "value", None), Durability::Fsync).unwrap().record,
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    }];
    damage();
    block_on(first.merge(merges.clone(), Durability::Fsync, None)).unwrap();
    first.scrub(ScrubStep::Suspect(Leaf::of(name.position()))).unwrap();
    assert_eq!(row().unwrap(), [2].as_slice());
    assert!(first.close());

    let (second, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 3));
    second.review_losses();
    assert_eq!(second.read(&name), Err(StoreError::Corrupt));
    let earlier = second.loss(&name).unwrap();
    damage();
    assert_eq!(block_on(second.end_loss(&name, earlier)), Ok(false));
    block_on(second.import(merges, Durability::Fsync, None)).unwrap();
    assert_eq!(row().unwrap(), [3].as_slice());
    // A reader that began before the merge reports the old bytes.
    second.shared.lost(&key, "checksum mismatch");
    assert_eq!(second.loss(&name).unwrap().fragment, Some(Fragment::Restored));
    assert_eq!(block_on(second.end_loss(&name, second.loss(&name).unwrap())), Ok(true));
    assert_eq!((row(), second.read(&name).is_ok()), (None, true));
}

#[test]
fn an_unreadable_record_stays_known_after_the_scrub_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let key = object("k").storage_key();
    let leaf = Leaf::of(object("k").position());
    let row = [b"unreadable/", key.as_slice()].concat();
    let overwrite = |bytes: &[u8]| {
        engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, &key, bytes)).unwrap();
    };
    let (first, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
    put(&first, "k", command(1, "value", None), Durability::Fsync).unwrap();
    let intact = engine.get(RECORDS, &key).unwrap().unwrap();
    overwrite(b"damaged");
    first.scrub(ScrubStep::Suspect(leaf)).unwrap();
    assert_eq!(engine.get(META, &row).unwrap().unwrap(), [1].as_slice());
    assert!(first.close());

    let (second, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 3));
    let mut digests = [TreeDigest::EMPTY; 2];
    second.add_unreadable(Class::of(3), &[leaf.into(), Leaf(leaf.0 ^ 1).into()], &mut digests);
    assert_eq!(digests.map(|digest| digest == TreeDigest::EMPTY), [false, true]);
    overwrite(&intact);
    second.scrub(ScrubStep::Suspect(leaf)).unwrap();
    assert_eq!(engine.get(META, &row), Ok(None));
}

#[test]
fn amnesia_ends_the_epoch_and_the_put_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let (store, metrics) = store(disk.open().unwrap(), dir.path(), Actor::resumed(ME, 4));
    // A client has seen a write of this node that the node has lost.
    let mut elsewhere = Actor::resumed(ME, 4);
    let lost = coordinate_put(
        &Record::default(),
        &command(1, "lost", None),
        &mut elsewhere,
        Clock::system().wall(),
    )
    .unwrap();
    let seen = super::context(&lost.record);
    let minted = put(&store, "k", command(2, "next", Some(seen)), Durability::Fsync).unwrap();
    assert_eq!(minted.dot.actor.epoch, 5);
    assert_eq!(metrics.epochs.ended.get(), 1);
    // Another replica has a write of this node that the node has lost.
    let merge = MergeRequest {
        object: object("other"),
        record: lost.record,
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
    let minted = put(&store, "k", command(3, "last", None), Durability::Fsync).unwrap();
    assert_eq!(minted.dot.actor.epoch, 5, "epoch 4 has ended already");
    let merge = MergeRequest {
        object: object("third"),
        record: minted.record,
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
    assert_eq!((store.shared.epochs.actor().epoch, metrics.epochs.losses.get()), (6, 2));
}
