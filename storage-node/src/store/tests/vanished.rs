//! Records that change without the tree. The scrub finds them, corrects the sums, and ends the
//! epoch.

use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::id::NodeId;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::{Actor, Completeness};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use test_support::wait;

use super::super::Store;
use super::super::merge::MergeRequest;
use super::super::names::tests::build as build_names;
use super::super::scrub::ScrubStep;
use super::super::tables::RECORDS;
use super::tree::{check as check_tree, reap, scrub_all, truth};
use super::{ME, block_on, command, context, object, put, store};
use crate::engine::memory::MemoryEngine;
use crate::engine::{Commit, Engine};
use crate::metrics::Metrics;

const KEYS: u128 = 200;

fn filled(dir: &std::path::Path) -> (Arc<MemoryEngine>, Store, Metrics) {
    let engine = Arc::new(MemoryEngine::new(super::MAIN_TABLES.len()));
    let (store, metrics) = store(engine.clone(), dir, Actor::restarted(ME, 0));
    for id in 0..KEYS {
        put(&store, &format!("k{id}"), command(id, "v", None), Durability::Buffered).unwrap();
    }
    check(&store);
    (engine, store, metrics)
}

/// Builds the index of names, which damage puts in doubt, and compares everything.
fn check(store: &Store) {
    build_names(store);
    check_tree(store);
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_record_that_vanished_is_noticed_and_ends_the_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, store, metrics) = filled(dir.path());
    let key = object("k7").storage_key();
    engine.transact(Commit::Durable, &mut |tables| tables.remove(RECORDS, &key)).unwrap();
    assert_ne!(store.shared.tree.sums(), truth(&store));
    assert_eq!(scrub_all(&store), 1);
    assert_eq!(metrics.store.tree.mismatches.get(), 1);
    // The file is checked as a whole, once, and found to be good.
    wait::until(|| metrics.records_file.reopens.get() > 0 && store.state() == StoreStatus::Healthy);
    assert!(metrics.epochs.ended.get() > 0);
    assert_eq!(metrics.records_file.quarantines.get(), 0);
    check(&store);
    assert_eq!(scrub_all(&store), 0);
    assert_eq!(metrics.store.tree.passes.get(), 2);
    assert!(store.tree_stats().last_full.is_some());
    assert_eq!(metrics.records_file.reopens.get(), 1);
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_flipped_byte_is_noticed_and_taken_out_of_the_sum_until_it_is_healed() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, store, metrics) = filled(dir.path());
    let name = object("k7");
    let good = store.read(&name).unwrap().unwrap();
    let key = name.storage_key();
    let mut bytes = engine.get(RECORDS, &key).unwrap().unwrap().to_vec();
    *bytes.last_mut().unwrap() ^= 4;
    engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, &key, &bytes)).unwrap();
    assert_eq!(scrub_all(&store), 1, "the sum still has it");
    assert_eq!((metrics.epochs.ended.get(), metrics.store.corrupt_records.get()), (1, 1));
    check(&store);
    let leaf = Leaf::of(name.position());
    let listed = store.tree_keys(Class::of(3), &[leaf], None).unwrap();
    let entry = listed.keys.iter().find(|entry| entry.object == name).unwrap();
    assert_eq!(entry.digest, RecordDigest::UNREADABLE);
    let reconciliation = Reconciliation::Siblings;
    let merge = MergeRequest {
        object: name.clone(),
        record: good.clone(),
        reconciliation,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
    assert_eq!(block_on(store.end_loss(&name, store.loss(&name).unwrap())), Ok(true));
    assert_eq!(store.read(&name), Ok(Some(good)));
    check(&store);
}

/// Regression: a flipped bit in a key left a row that nothing would ever replace, and an alarm that
/// never ended.
#[test]
#[ignore = "slow: `just test-full`"]
fn a_row_whose_key_was_damaged_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, store, metrics) = filled(dir.path());
    let key = object("k7").storage_key();
    let mut damaged = key.clone();
    *damaged.last_mut().unwrap() ^= 1;
    let stored = engine.get(RECORDS, &key).unwrap().unwrap();
    engine
        .transact(Commit::Durable, &mut |tables| {
            tables.remove(RECORDS, &key)?;
            tables.put(RECORDS, &damaged, &stored)
        })
        .unwrap();
    assert_eq!(scrub_all(&store), 1, "the record under its right key is missed");
    check(&store);
    // The job that removes the row was queued before these steps, so it is done after them.
    scrub_all(&store);
    assert_eq!(engine.get(RECORDS, &damaged).unwrap(), None);
    assert_eq!(metrics.store.corrupt_keys.get(), 0);
}

#[test]
fn a_merge_over_an_unreadable_record_makes_its_leaf_suspect() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, store, metrics) = filled(dir.path());
    let name = object("k7");
    let good = store.read(&name).unwrap().unwrap();
    let key = name.storage_key();
    engine.transact(Commit::Durable, &mut |tables| tables.put(RECORDS, &key, b"rubbish")).unwrap();
    let reconciliation = Reconciliation::Siblings;
    let merge = MergeRequest {
        object: name.clone(),
        record: good,
        reconciliation,
        custody: Completeness::Held,
    };
    block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
    // The share of the bad record is still in the sum, and its amount is unknown.
    assert_ne!(store.shared.tree.sums(), truth(&store));
    let step = store.next_scrub().unwrap();
    assert_eq!(step, ScrubStep::Suspect(Leaf::of(name.position())));
    assert_eq!(store.scrub(step).unwrap().differences, 1);
    check(&store);
    assert_eq!(metrics.epochs.ended.get(), 1, "once, for the unreadable record");
    assert!(matches!(store.next_scrub(), Some(ScrubStep::Regular(_))));
}

/// Regression: a replica that was one step behind in a removal caused a warning about lost data.
#[test]
fn a_missing_write_of_an_earlier_epoch_is_a_loss_only_if_its_record_vanished() {
    for is_removed_in_order in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (engine, store, metrics) = filled(dir.path());
        let name = object("k7");
        let record = store.read(&name).unwrap().unwrap();
        if is_removed_in_order {
            let removal = vec![(name.clone(), RecordDigest::of(&record))];
            assert_eq!(block_on(store.clear_away(removal)), Ok(1));
        } else {
            store.shared.epochs.end_in_order("test");
            let key = name.storage_key();
            engine.transact(Commit::Durable, &mut |tables| tables.remove(RECORDS, &key)).unwrap();
        }
        put(&store, "other", command(KEYS, "v", None), Durability::Buffered).unwrap();

        let leaf = Leaf::of(name.position());
        let (reconciliation, custody) = (Reconciliation::Siblings, Completeness::Held);
        let merge = MergeRequest { object: name, record, reconciliation, custody };
        block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
        assert_eq!(metrics.epochs.losses.get(), 0);
        assert_eq!(store.next_scrub(), Some(ScrubStep::Suspect(leaf)));
        store.scrub(ScrubStep::Suspect(leaf)).unwrap();
        let losses = u64::from(!is_removed_in_order);
        assert_eq!((metrics.epochs.losses.get(), metrics.epochs.ended.get()), (losses, 1 + losses));
    }
}

#[test]
fn a_leaf_whose_keys_do_not_add_up_to_its_sum_is_suspect() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, store, _) = filled(dir.path());
    let name = object("k7");
    let leaf = Leaf::of(name.position());
    store.tree_keys(Class::of(3), &[leaf], None).unwrap();
    assert!(matches!(store.next_scrub(), Some(ScrubStep::Regular(_))), "all is well");
    let key = name.storage_key();
    engine.transact(Commit::Durable, &mut |tables| tables.remove(RECORDS, &key)).unwrap();
    store.tree_keys(Class::of(3), &[leaf], None).unwrap();
    assert_eq!(store.next_scrub(), Some(ScrubStep::Suspect(leaf)));
}

#[test]
fn pages_of_keys_follow_each_other_without_gap() {
    let dir = tempfile::tempdir().unwrap();
    let (_, store, _) = filled(dir.path());
    let mut expected: Vec<_> = (0..KEYS).map(|id| object(&format!("k{id}"))).collect();
    expected.sort_by(dynamo_core::repair::merkle::scan_order);
    let mut leaves: Vec<Leaf> = expected.iter().map(|o| Leaf::of(o.position())).collect();
    leaves.dedup();
    let all = store.tree_keys(Class::of(3), &leaves, None).unwrap();
    assert_eq!(all.next, None);
    let names = |page: &super::super::keys::KeyPage| -> Vec<_> {
        page.keys.iter().map(|entry| entry.object.clone()).collect()
    };
    assert_eq!(names(&all), expected);
    assert!(store.tree_keys(Class::of(2), &leaves, None).unwrap().keys.is_empty(), "another class");
    let rest = store.tree_keys(Class::of(3), &leaves, Some(&expected[99])).unwrap();
    assert_eq!(names(&rest), expected[100..]);
    assert!(store.tree_keys(Class::of(3), &[], None).unwrap().keys.is_empty());
}

/// The context reaches the node in a put, or in the record of another coordinator.
#[test]
fn a_context_of_a_reaped_record_is_no_loss() {
    for (is_reaped, is_put) in [(true, true), (true, false), (false, true), (false, false)] {
        let dir = tempfile::tempdir().unwrap();
        let (engine, store, metrics) = filled(dir.path());
        let name = object("k7");
        let stale = command(KEYS, "v", store.read(&name).unwrap().as_ref().map(context));
        if is_reaped {
            reap(&store, "k7", KEYS + 1);
        } else {
            let key = name.storage_key();
            engine.transact(Commit::Durable, &mut |tables| tables.remove(RECORDS, &key)).unwrap();
        }
        if is_put {
            put(&store, "k7", stale, Durability::Fsync).unwrap();
        } else {
            let mut other = Actor::restarted(NodeId(ME.0 + 1), 0);
            let minted = coordinate_put(&Record::default(), &stale, &mut other, WallMs(1));
            let (reconciliation, custody) = (Reconciliation::Siblings, Completeness::Held);
            let record = minted.unwrap().record;
            let merge = MergeRequest { object: name, record, reconciliation, custody };
            block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
        }
        let epochs = (metrics.epochs.ended.get(), metrics.epochs.losses.get());
        assert_eq!(epochs, (1, u64::from(!is_reaped)), "reaped: {is_reaped}, put: {is_put}");
    }
}
