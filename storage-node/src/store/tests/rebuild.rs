//! The tree is built anew when the N of a bucket changes.

use std::sync::Arc;

use dynamo_core::params::Durability;
use dynamo_core::versions::clock::actor::Actor;

use super::super::tree::classes::Classes;
use super::super::tree::jobs::TreeChange;
use super::tree::{check, scrub_all};
use super::{ME, block_on, command, put, store};
use crate::engine::memory::MemoryEngine;

#[test]
fn a_second_change_during_the_build_starts_it_over() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(super::MAIN_TABLES.len()));
    let (store, metrics) = store(engine, dir.path(), Actor::restarted(ME, 0));
    for id in 1..=500 {
        put(&store, &format!("k{id}"), command(id, "v", None), Durability::Fsync).unwrap();
    }
    let set_n = |n| {
        let classes = Arc::new(Classes::for_test(n, &[]));
        block_on(store.change_tree(TreeChange::Reclass(classes))).unwrap();
    };
    set_n(1);
    for _ in 0..4 {
        store.scrub(store.next_scrub().unwrap()).unwrap();
    }
    let chosen_before = store.next_scrub().unwrap();
    set_n(2);
    store.scrub(chosen_before).unwrap();
    scrub_all(&store);
    check(&store);
    assert_eq!(metrics.epochs.ended.get(), 0);
}
