//! Compares the store, on all engines, with a map of records that applies the protocol's pure
//! functions.

use std::collections::BTreeMap;
use std::sync::Arc;

use dynamo_core::id::{KeyHash, NodeId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::{Actor, Completeness};
use dynamo_core::versions::record::Record;
use proptest::prelude::*;

use super::super::merge::MergeRequest;
use super::super::names::tests::{build as build_names, check as check_names};
use super::{ME, block_on, command, context, object, put, store};
use crate::engine::Engine;
use crate::engine::memory::MemoryEngine;
use crate::engine::test_disk::FaultyDisk;

#[derive(Debug, Clone)]
enum StoreAction {
    /// A put, with the context of the current record if `informed`, or without context.
    Put {
        key: u8,
        informed: bool,
        durability: Durability,
    },
    /// A merge of a write by another node.
    Merge {
        key: u8,
    },
    Read {
        key: u8,
    },
    Scan,
}

fn step() -> impl Strategy<Value = StoreAction> {
    let durability = prop_oneof![Just(Durability::Fsync), Just(Durability::Buffered)];
    prop_oneof![
        4 => (0..6u8, any::<bool>(), durability)
            .prop_map(|(key, informed, durability)| StoreAction::Put { key, informed, durability }),
        2 => (0..6u8).prop_map(|key| StoreAction::Merge { key }),
        2 => (0..6u8).prop_map(|key| StoreAction::Read { key }),
        1 => Just(StoreAction::Scan),
    ]
}

fn check(engine: Arc<dyn Engine>, steps: &[StoreAction]) {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = store(engine, dir.path(), Actor::restarted(ME, 0));
    // Waits for the first commit, after which the index of an empty store is complete.
    build_names(&store);
    let mut model: BTreeMap<ObjectKey, Record> = BTreeMap::new();
    let mut stranger = Actor::resumed(NodeId(2), 1);
    for (id, step) in (1u128..).zip(steps) {
        match step {
            StoreAction::Put { key, informed, durability } => {
                let name = format!("k{key}");
                let known = model.entry(object(&name)).or_default();
                let seen = informed.then(|| context(known));
                let text = format!("v{id}");
                let minted = put(&store, &name, command(id, &text, seen), *durability).unwrap();
                assert_eq!(minted.record, known.sync(&minted.delta));
                *known = minted.record;
            }
            StoreAction::Merge { key } => {
                let name = format!("k{key}");
                let known = model.entry(object(&name)).or_default();
                let text = format!("m{id}");
                let other =
                    coordinate_put(known, &command(id, &text, None), &mut stranger, WallMs(1))
                        .unwrap();
                let merge = MergeRequest {
                    object: object(&name),
                    record: other.delta.clone(),
                    reconciliation: Reconciliation::Siblings,
                    custody: Completeness::Held,
                };
                block_on(store.merge(vec![merge], Durability::Fsync, None)).unwrap();
                *known = known.sync(&other.delta);
            }
            StoreAction::Read { key } => {
                let name = object(&format!("k{key}"));
                let known = model.get(&name).filter(|record| !record.is_empty()).cloned();
                assert_eq!(store.read(&name).unwrap(), known);
            }
            StoreAction::Scan => {
                let page = store.scan(KeyHash(0), KeyHash(u128::MAX), None).unwrap();
                let found: Vec<_> =
                    page.records.into_iter().map(|(o, r)| (o, r.unwrap())).collect();
                let known: Vec<_> = model
                    .iter()
                    .filter(|(_, r)| !r.is_empty())
                    .map(|(o, r)| (o.clone(), r.clone()))
                    .collect();
                assert_eq!(found, known, "records lie in position order");
                check_names(&store);
            }
        }
    }
    check_names(&store);
    assert!(store.close());
}

#[test]
fn the_store_is_its_model() {
    let inputs = prop::collection::vec(step(), 1..40);
    simulation::strategy::for_cases(24, &inputs, |steps| {
        check(Arc::new(MemoryEngine::new(super::MAIN_TABLES.len())), &steps);
        check(FaultyDisk::default().open().unwrap(), &steps);
        let alone = FaultyDisk::default().open_alone(super::MAIN_TABLES).unwrap();
        check(Arc::new(alone), &steps);
    });
}

#[test]
fn scans_go_page_by_page_and_keep_to_their_range() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(super::MAIN_TABLES.len()));
    let (store, _) = store(engine, dir.path(), Actor::restarted(ME, 0));
    let count = 2_500u128;
    for id in 0..count {
        put(&store, &format!("k{id}"), command(id, "v", None), Durability::Buffered).unwrap();
    }
    let middle = KeyHash(u128::MAX / 2);
    let halves =
        [(KeyHash(0), middle), (KeyHash(middle.0 + 1), KeyHash(u128::MAX))].map(|(first, last)| {
            let (mut cursor, mut found) = (None, Vec::new());
            loop {
                let page = store.scan(first, last, cursor).unwrap();
                found.extend(page.records.into_iter().map(|(object, _)| object.position()));
                cursor = page.next;
                if cursor.is_none() {
                    return found;
                }
            }
        });
    let [low, high] = halves;
    assert_eq!(low.len() + high.len(), usize::try_from(count).unwrap());
    assert!(low.is_sorted() && high.is_sorted());
    assert!(low.iter().all(|position| *position <= middle) && !low.is_empty());
    assert!(high.iter().all(|position| *position > middle) && !high.is_empty());
}

#[test]
fn concurrent_puts_share_commits_and_never_a_dot() {
    const THREADS: u128 = 8;
    const PUTS: u128 = 40;
    let dir = tempfile::tempdir().unwrap();
    let engine = FaultyDisk::default().open().unwrap();
    let (store, metrics) = store(engine, dir.path(), Actor::restarted(ME, 0));
    let dots = std::sync::Mutex::new(std::collections::BTreeSet::new());
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (store, dots) = (&store, &dots);
            scope.spawn(move || {
                for number in 0..PUTS {
                    let id = thread * PUTS + number;
                    // All write the same key; the newest context keeps siblings few.
                    let seen = store.read(&object("k")).unwrap().map(|r| context(&r));
                    let text = format!("v{id}");
                    let minted =
                        put(store, "k", command(id, &text, seen), Durability::Fsync).unwrap();
                    assert!(dots.lock().unwrap().insert(minted.dot), "{} twice", minted.dot);
                }
            });
        }
    });
    assert_eq!(dots.lock().unwrap().len(), usize::try_from(THREADS * PUTS).unwrap());
    let commits = metrics.records_file.commit_seconds.get_sample_count();
    assert!(u128::from(commits) <= THREADS * PUTS, "never more than one commit per put");
    let record = store.read(&object("k")).unwrap().unwrap();
    assert!(record.clock().vector().map(|(_, entry)| entry.counter).eq([320]));
}
