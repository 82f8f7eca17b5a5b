//! The feed index follows the records, their expiries and their removal.

use std::ops::Bound;

use dynamo_core::membership::registers::Feed;
use dynamo_core::replica::feed::upkeep::Duty;
use dynamo_core::requests::feed::message::{FeedRequest, Layout, Shard};
use dynamo_core::ring::{PartitionSet, Partitions};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::hlc::Hlc;

use super::expiries::{never_waiting, shed_all};
use super::*;
use crate::engine::Commit;
use crate::engine::memory::MemoryEngine;
use crate::store::StoreError;
use crate::store::expiries::timer_key;
use crate::store::seal::{Seal, seal_open, write_seal_of};
use crate::store::tables::{EXPIRIES, FEED, META};

const LAYOUT: Layout =
    Layout { feed: Feed { stamp: Hlc(1), seconds: 600 }, owners: 3, is_lww: false };

struct Followed {
    store: Store,
    engine: Arc<MemoryEngine>,
    request: FeedRequest,
    duty: Duty,
    dir: tempfile::TempDir,
}

impl Followed {
    /// A store that had so many keys before its feed was enabled.
    fn with_keys(count: u128) -> Self {
        let (dir, engine) =
            (tempfile::tempdir().unwrap(), Arc::new(MemoryEngine::new(MAIN_TABLES.len())));
        let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, 1));
        let bucket = "b".parse().unwrap();
        let request =
            FeedRequest { bucket, layout: LAYOUT, shard: Shard::WHOLE, after: None, rows: 1_000 };
        let duty = Duty { layout: LAYOUT, held: PartitionSet::full(Partitions::new(8).unwrap()) };
        let mut it = Self { store, engine, request, duty, dir };
        (0..count).for_each(|id| it.write(&id.to_string(), id, None));
        assert_eq!(it.engine.rows(FEED), Ok(0));
        it.build();
        assert_eq!(it.changes(), Ok(count as usize));
        it
    }

    fn build(&self) {
        while !self.store.is_feed_built(&self.request.bucket, &self.duty).unwrap() {
            self.store.step_feed(&self.request.bucket, Some(&self.duty)).unwrap();
        }
    }

    /// Adds a small sibling.
    fn write(&self, key: &str, id: u128, expires_at: Option<u64>) {
        let value = Value {
            bytes: id.to_string().into(),
            expires_at: expires_at.map(WallMs),
            ..Value::default()
        };
        put(&self.store, key, PutCommand::new(PutId(id), Content::Value(value)), Durability::Fsync)
            .unwrap();
    }

    /// Removes the rows of the expiry index before `end`.
    fn remove_expiries(&self, end: &Bound<Vec<u8>>) {
        let removed = self.engine.transact(Commit::Durable, &mut |tables| {
            tables.remove_range(EXPIRIES, (Bound::Unbounded, end.clone())).map(drop)
        });
        removed.unwrap();
    }

    /// A start of a release that carries over no progress of the expiry index.
    fn start_without_index(&self) {
        self.remove_expiries(&Bound::Unbounded);
        write_seal_of(self.engine.as_ref(), Seal::new(StoreId(5), Incarnation(3), true)).unwrap();
    }

    fn build_expiries(&self) {
        while self.store.build_expiries().unwrap().is_some() {}
    }

    fn changes(&mut self) -> Result<usize, StoreError> {
        let page = self.store.feed_page(&self.request, &self.duty)?.unwrap();
        self.request.after = Some(page.end);
        Ok(page.rows.len())
    }
}

#[test]
fn every_expiry_moves_the_row_once() {
    let mut it = Followed::with_keys(1);
    let now = Clock::system().wall().0;
    // Only the last of these has a timer without a feed.
    let expiries = [("0", 100_000), ("two", 200_000), ("two", 300_000)];
    (1..).zip(expiries).for_each(|(id, (key, after))| it.write(key, id, Some(now + after)));
    assert_eq!(it.changes(), Ok(2));
    for (_, after) in expiries {
        for (until, expected) in [(after - 1, 0), (after, 1), (after + 5_000, 0)] {
            shed_all(&it.store, now + until);
            assert_eq!(it.changes(), Ok(expected), "{until}");
        }
    }
}

#[test]
fn rows_go_with_their_record_and_with_the_feed() {
    let it = Followed::with_keys(600);
    let rows = it.engine.rows(FEED).unwrap();
    it.write("7", 1_000, None);
    let presence = it.store.presence(&object("7"), Some(LAYOUT)).unwrap();
    assert!(presence.retained);
    block_on(it.store.clear_away(vec![(object("7"), presence.digest.unwrap())])).unwrap();
    assert_eq!(it.engine.rows(FEED), Ok(rows - 2));
    (0..10).for_each(|_| it.store.step_feed(&it.request.bucket, None).unwrap());
    assert_eq!((it.engine.rows(FEED), it.store.feed_buckets().len()), (Ok(0), 0));
}

#[test]
fn a_restarted_store_notes_writes_before_it_knows_a_ring() {
    let mut it = Followed::with_keys(5);
    assert!(it.store.close());
    (it.store, _) = store(it.engine.clone(), it.dir.path(), Actor::resumed(ME, 2));
    it.write("3", 9, None);
    assert_eq!(it.changes(), Ok(1));
}

#[test]
fn a_damaged_row_has_the_index_rebuilt() {
    for row in [&b"b\0\x043"[..], b"b\0\x05\0\0\0\0\0\0\0\x06", b"b\0\0", b"b\0\x02"] {
        let mut it = Followed::with_keys(5);
        it.write("1", 8, None);
        it.engine
            .transact(Commit::Durable, &mut |tables| tables.put(FEED, row, b"damaged"))
            .unwrap();
        it.write("3", 9, None);
        assert!(!matches!(it.store.feed_page(&it.request, &it.duty), Ok(Some(_))));
        it.build();
        it.request.after = None;
        assert_eq!(it.changes(), Ok(5));
    }
}

#[test]
fn a_feed_does_not_wait_for_the_expiry_index() {
    let mut it = Followed::with_keys(0);
    let expiry = Clock::system().wall().0 + 100_000;
    (0..10).for_each(|_| it.store.step_feed(&it.request.bucket, None).unwrap());
    it.write("cart", 1, Some(expiry));
    it.start_without_index();
    it.build();
    it.request.after = None;
    assert_eq!(it.changes(), Ok(1));
    shed_all(&it.store, expiry);
    assert_eq!(it.changes(), Ok(1));
}

#[test]
fn an_upgrade_reports_the_expiries_that_a_feed_had_no_timers_for() {
    for is_index_complete in [false, true] {
        let mut it = Followed::with_keys(0);
        it.build_expiries();
        // The record is dead, and its feed has yet to report that. A stall makes another attempt.
        let expiry = (1..100).find_map(|id| {
            let expiry = Clock::system().wall().0;
            it.write("cart", id, Some(expiry));
            it.store.has_expired(WallMs(expiry), &never_waiting()).unwrap().then_some(expiry)
        });
        assert_eq!(it.changes(), Ok(1));
        if is_index_complete {
            // Release 0.6.0 carries over only the progress that it knows.
            it.remove_expiries(&Bound::Excluded(timer_key(WallMs(u64::MAX), &[])));
            let stale = it.engine.get(META, b"feed_timers").unwrap().unwrap();
            let node = NodeFile { incarnation: Incarnation(3), ..NodeFile::sample() };
            seal_open(it.engine.as_ref(), &node).unwrap();
            it.engine
                .transact(Commit::Durable, &mut |tables| tables.put(META, b"feed_timers", &stale))
                .unwrap();
        } else {
            it.start_without_index();
        }
        it.build_expiries();
        shed_all(&it.store, expiry.unwrap());
        assert_eq!(it.changes(), Ok(1), "{is_index_complete}");
    }
}
