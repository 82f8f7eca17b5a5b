//! Polls over the indexes of three stores, without a network. The simulation has the faults.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::time::Duration;

use dynamo_core::id::ClusterId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::registers::Feed;
use dynamo_core::params::Reconciliation;
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::replica::feed::upkeep::{Duty, indexed_buckets};
use dynamo_core::replica::feed::{IndexError, Moment};
use dynamo_core::requests::feed::cursor::Cursor;
use dynamo_core::requests::feed::message::{Layout, Shard};
use dynamo_core::requests::feed::poll::{Expiry, Poll, PollError, PollPlan};
use dynamo_core::requests::listing::page::NoPage;
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::Record;
use simulation::feed_table::FeedTable;

use crate::listing::world::{bucket, view};

const FEED: Feed = Feed { stamp: Hlc(5), seconds: 600 };

#[derive(Clone)]
struct Cluster {
    view: ClusterView,
    tables: [FeedTable; 3],
    objects: Vec<ObjectKey>,
    now: Moment,
    plan: PollPlan,
}

impl Cluster {
    fn with_keys(count: usize) -> Self {
        let mut cluster = Self {
            view: view(&[0b1111; 3], 3),
            tables: Default::default(),
            objects: (0..count)
                .map(|it| ObjectKey::parse("b", &format!("k{it}")).unwrap())
                .collect(),
            now: Moment { opening: 1, wall: WallMs(1_000_000) },
            plan: PollPlan { bucket: bucket(), shard: Shard::WHOLE, cursor: None, limit: 100 },
        };
        cluster.change(|ring| {
            (ring.feeds, ring.buckets_changed) = ([("b".into(), FEED)].into(), Some(5))
        });
        cluster
    }

    fn duty(&self) -> Option<Duty> {
        Some(Duty {
            layout: Layout::of(&self.view, &bucket())?,
            held: PartitionSet::full(self.view.partitions()),
        })
    }

    /// Changes the ring, and does all upkeep.
    fn change(&mut self, change: impl FnOnce(&mut RingSnapshot)) {
        let (mut ring, record) = (self.view.to_snapshot(), Record::default());
        change(&mut ring);
        self.view = ClusterView::from_snapshot(ring).unwrap();
        let duty = self.duty();
        for table in &mut self.tables {
            while let Some(step) = table.of(&bucket()).next_step(duty.as_ref()).unwrap() {
                table.take_step(
                    &bucket(),
                    step,
                    self.objects.iter().map(|it| (it, &record)).collect(),
                    self.now,
                );
            }
        }
    }

    fn write(&mut self, key: usize) {
        for table in &mut self.tables {
            self.now.wall.0 += 1;
            table
                .of_mut(&bucket())
                .on_change((self.objects[key].key(), &Record::default()), self.now)
                .unwrap();
        }
    }

    fn wait(&mut self, seconds: u64) {
        self.now.wall = self.now.wall.plus(Duration::from_secs(seconds));
    }

    fn poll(&mut self) -> Result<(Vec<ObjectKey>, bool), PollError> {
        let (mut poll, requests) = Poll::start(self.plan.clone(), &self.view, self.now.wall)?;
        for ((node, request), table) in requests.into_iter().zip(&self.tables) {
            let page = table.of(&bucket()).page(&request, &self.duty().unwrap()).unwrap();
            poll.on_response(node, page.ok_or(NoPage::NotReady));
        }
        let keys = poll.keys()?;
        let polled = poll.finish(&keys, self.now.wall)?;
        assert!(keys.len() <= self.plan.limit);
        self.plan.cursor = Some(Cursor::decode(polled.cursor.encode().as_bytes()).unwrap());
        assert_eq!(self.plan.cursor, Some(polled.cursor));
        Ok((keys, polled.more))
    }

    /// The number of changes until it has caught up.
    fn catch_up(&mut self) -> Result<usize, PollError> {
        let (keys, more) = self.poll()?;
        Ok(keys.len() + if more { self.catch_up()? } else { 0 })
    }
}

#[test]
fn each_change_arrives_once_in_one_shard() {
    for limit in [1, 7, 100] {
        let counts = [1, 2, 3].map(|index| {
            let mut cluster = Cluster::with_keys(300);
            (cluster.plan.shard, cluster.plan.limit) = (Shard::new(index, 3).unwrap(), limit);
            let first = cluster.catch_up().unwrap();
            (0..300).chain(0..50).for_each(|key| cluster.write(key));
            assert_eq!([cluster.catch_up(), cluster.catch_up()], [Ok(first), Ok(0)]);
            first
        });
        assert!(counts.iter().sum::<usize>() == 300 && !counts.contains(&0), "{counts:?}");
    }
}

#[test]
fn new_changes_do_not_wait_for_a_store_that_repeats_its_keys() {
    let mut cluster = Cluster::with_keys(300);
    cluster.catch_up().unwrap();
    cluster.tables[0]
        .of_mut(&bucket())
        .before_hold(&Inventory::empty(cluster.view.partitions()))
        .unwrap();
    cluster.change(|_| {});
    cluster.write(99);
    assert!(cluster.poll().unwrap().0.contains(&cluster.objects[99]));
    assert!(cluster.catch_up().unwrap() >= 200);
}

#[test]
fn a_lower_n_or_another_reconciliation_starts_a_walk() {
    let mut cluster = Cluster::with_keys(9);
    cluster.catch_up().unwrap();
    cluster.change(|ring| ring.defaults.n = 2);
    assert_eq!(cluster.catch_up(), Ok(9));
    cluster.change(|ring| ring.defaults.n = 3);
    assert_eq!(cluster.catch_up(), Ok(0));
    cluster.change(|ring| ring.defaults.reconciliation = Reconciliation::Lww);
    assert_eq!(cluster.catch_up(), Ok(9));
}

#[test]
fn a_cursor_expires_by_its_lag_not_by_its_last_poll() {
    let mut cluster = Cluster::with_keys(300);
    let mut current = cluster.clone();
    for expected in [None, None, Some(PollError::Expired(Expiry::TooOld))] {
        assert_eq!(cluster.poll().err(), expected);
        current.catch_up().unwrap();
        cluster.wait(400);
        current.wait(599);
    }
}

#[test]
fn foreign_cursors_are_refused() {
    type Case = (fn(&mut Cluster), PollError);
    let cases: [Case; 5] = [
        (|it| it.plan.bucket = "c".parse().unwrap(), PollError::OtherBucket),
        (|it| it.plan.shard = "1/2".parse().unwrap(), PollError::OtherShard(Shard::WHOLE)),
        (
            |it| it.change(|ring| ring.cluster = ClusterId(8)),
            PollError::Expired(Expiry::OtherCluster),
        ),
        (
            |it| it.change(|ring| ring.feeds.get_mut("b").unwrap().stamp = Hlc(6)),
            PollError::Expired(Expiry::FeedChanged),
        ),
        (
            |it| it.change(|ring| (ring.feeds, ring.buckets_changed) = Default::default()),
            PollError::Behind,
        ),
    ];
    for (change, expected) in cases {
        let mut cluster = Cluster::with_keys(1);
        cluster.catch_up().unwrap();
        change(&mut cluster);
        assert_eq!(cluster.catch_up(), Err(expected));
    }
}

#[test]
fn restored_stores_repeat_their_keys_and_restarted_ones_do_not() {
    for (restored, expected) in
        [(0, Ok(2)), (2, Ok(9)), (3, Err(PollError::Expired(Expiry::Rewound)))]
    {
        let mut cluster = Cluster::with_keys(9);
        let snapshots = cluster.tables.clone();
        cluster.write(0);
        cluster.catch_up().unwrap();
        cluster.tables[..restored].clone_from_slice(&snapshots[..restored]);
        cluster.now.opening += 1;
        (1..3).for_each(|key| cluster.write(key));
        assert_eq!(cluster.catch_up(), expected);
    }
}

#[test]
fn a_cursor_outlasts_the_rebuild_of_all_stores() {
    let mut cluster = Cluster::with_keys(9);
    cluster.catch_up().unwrap();
    (cluster.tables, cluster.now.opening) = (Default::default(), 2);
    cluster.change(|_| {});
    assert_eq!(cluster.catch_up(), Ok(9));
}

#[test]
fn restored_stores_wait_for_one_that_may_remember() {
    let mut cluster = Cluster::with_keys(9);
    let mut snapshots = cluster.tables.clone();
    cluster.write(0);
    cluster.catch_up().unwrap();
    snapshots[2] = FeedTable::default();
    cluster.tables = snapshots;
    assert!(matches!(cluster.catch_up(), Err(PollError::Unavailable(_))));
}

#[test]
fn a_disabled_feed_leaves_no_row() {
    let mut cluster = Cluster::with_keys(300);
    assert_eq!(indexed_buckets(&&cluster.tables[0]), Ok([bucket()].into()));
    cluster.change(|ring| ring.feeds.clear());
    cluster.write(0);
    assert_eq!(cluster.tables[0], FeedTable::default());
}

#[test]
fn the_formats_are_the_golden_ones_and_damage_is_noticed() {
    let (mut cluster, bucket) = (Cluster::with_keys(1), bucket());
    cluster.catch_up().unwrap();
    cluster.now.opening += 1;
    cluster.write(0);
    let (_, requests) = Poll::start(cluster.plan.clone(), &cluster.view, cluster.now.wall).unwrap();
    let (table, request, duty) = (&cluster.tables[0], &requests[0].1, cluster.duty().unwrap());
    let token = cluster.plan.cursor.unwrap().encode();
    let messages =
        serde_json::to_string(&(request, table.of(&bucket).page(request, &duty).unwrap()));
    let rows = table.0.iter().map(|(key, value)| format!("{} {value:x}", key.escape_ascii()));
    let lines: Vec<_> = [token.clone(), messages.unwrap()].into_iter().chain(rows).collect();
    assert!(include_str!("feed_v1.txt").lines().eq(&lines), "\n{}", lines.join("\n"));

    let flipped = |bytes: &[u8], bit: usize| {
        let mut bytes = bytes.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        bytes
    };
    for bit in 0..8 * token.len() {
        assert!(Cursor::decode(&flipped(token.as_bytes(), bit)).is_err());
        assert!(Cursor::decode(&token.as_bytes()[..bit / 8]).is_err());
    }
    for (key, value, bit) in
        table.0.iter().flat_map(|(k, v)| (0..8 * v.len()).map(move |bit| (k, v, bit)))
    {
        let mut table = table.clone();
        table.0.insert(key.clone(), flipped(value, bit).into());
        let index = table.of(&bucket);
        assert_eq!(index.preload(b"k0").and(index.page(request, &duty)), Err(IndexError::Damaged));
    }
}
