//! A store whose pages are in no cache: who waits for the disk, and how many at once.

use std::ops::Bound;
use std::sync::Arc;

use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::actor::{Actor, Completeness};
use dynamo_core::versions::record::{Content, Record};
use service_kit::time::Clock;
use tempfile::TempDir;
use test_support::wait;

use super::{ME, block_on, command, context, no_home, object, put, store_on};
use crate::engine::slow_reads::SlowReads;
use crate::engine::test_disk::FaultyDisk;
use crate::limits::{BACKGROUND_READERS_MAX, READERS_MAX};
use crate::metrics::Metrics;
use crate::store::Store;
use crate::store::merge::MergeRequest;

const KEYS: usize = 1_000;

struct Cold {
    store: Arc<Store>,
    metrics: Metrics,
    reads: Arc<SlowReads>,
    /// The delete of each key, as another replica would send it.
    deletes: Vec<Record>,
    _dir: TempDir,
}

/// A store that was just opened, and has met its first miss. Its clock stands still, so it stays cold.
fn cold() -> Cold {
    let (disk, dir) = (FaultyDisk::default(), TempDir::new().unwrap());
    let open = |disk: &FaultyDisk, epoch| {
        let (clock, _) = Clock::manual(Clock::system().wall());
        store_on(clock, disk.open().unwrap(), dir.path(), Actor::resumed(ME, epoch), no_home)
    };
    let (first, other) = (open(&disk, 1).0, open(&FaultyDisk::default(), 2).0);
    let delete = |key: usize| {
        let (id, name) = (key as u128, key.to_string());
        let value = command(id, &"x".repeat(2_000), None);
        let record = put(&first, &name, value, Durability::Buffered).unwrap().record;
        let delete = command(id + KEYS as u128, "", Some(context(&record)));
        let delete = PutCommand { action: Content::Tombstone.into(), ..delete };
        put(&other, &name, delete, Durability::Buffered).unwrap().record
    };
    let deletes = (0..KEYS).map(delete).collect();
    assert!(first.close());
    let (store, metrics) = open(&disk, 3);
    let reads = disk.slow_down();
    assert!(!store.is_cold());
    store.read_inline(&object("0")).unwrap().unwrap();
    assert!(store.is_cold());
    assert!(metrics.records_file.blocking_miss_seconds.get_sample_count() > 0);
    reads.forget();
    Cold { store: Arc::new(store), metrics, reads, deletes, _dir: dir }
}

#[test]
#[expect(clippy::await_holding_lock, reason = "the lock is the stalled disk")]
fn a_key_in_use_is_read_while_a_bounded_number_of_others_wait_for_the_disk() {
    let Cold { store, metrics, reads, .. } = &cold();
    block_on(async {
        let stalled = reads.hold();
        let fetch = |key: usize| {
            let store = Arc::clone(store);
            tokio::spawn(async move { store.fetch(&object(&key.to_string())).await })
        };
        let mut waiting: Vec<_> = (1..READERS_MAX / 2).map(fetch).collect();
        assert!(fetch(0).await.unwrap().unwrap().is_some());
        waiting.extend((READERS_MAX / 2..KEYS).map(fetch));
        wait::eventually("all readers wait", async || reads.most_at_once() >= READERS_MAX).await;
        drop(stalled);
        for read in waiting {
            assert!(read.await.unwrap().unwrap().is_some());
        }
    });
    assert_eq!((reads.by_this_thread(), reads.most_at_once()), (0, READERS_MAX));
    assert!(metrics.records_file.miss_seconds.get_sample_count() >= READERS_MAX as u64);
}

#[test]
fn the_writer_finds_records_preloaded_and_reads_no_names() {
    let Cold { store, reads, deletes, .. } = &cold();
    let merge = |(key, record): (usize, &Record)| MergeRequest {
        object: object(&key.to_string()),
        record: record.clone(),
        reconciliation: Reconciliation::Siblings,
        custody: Completeness::Held,
    };
    let merges = deletes.iter().enumerate().take(200).map(merge).collect();
    block_on(store.merge(merges, Durability::Fsync, None)).unwrap();
    let of_writer = reads.by(|thread| thread.name() == Some("store-records"));
    // It reads the way to the tree's log, once.
    assert!(reads.all() > 100 && of_writer <= 4, "{of_writer} of {}", reads.all());
    assert!(store.read(&object("199")).unwrap().unwrap().is_deleted(Default::default()));
}

#[test]
fn a_page_of_a_transfer_is_read_by_several_readers() {
    let Cold { store, reads, .. } = &cold();
    store.preload_page((Bound::Unbounded, Bound::Unbounded));
    let (all, own) = (reads.all(), reads.by_this_thread());
    assert!(all > KEYS / 4 && own < all / 5, "{own} of {all} reads");
    assert!((2..=BACKGROUND_READERS_MAX).contains(&reads.most_at_once()));
}
