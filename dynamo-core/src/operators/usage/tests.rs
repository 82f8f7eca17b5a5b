//! Clusters of tallies: the estimate counts each object once.

use std::collections::BTreeMap;

use super::estimate::{Estimate, absent};
use super::tally::{Amount, BucketTally, Footprint, SLICES};
use super::weight::Weights;
use crate::by_bucket::ByBucket;
use crate::id::{ActorId, ClusterId, KeyHash, NodeId, PutId};
use crate::key::{Bucket, ObjectKey};
use crate::membership::cluster_view::{ClusterView, NodeInfo, RingSnapshot};
use crate::operators::messages::operations::NodeReport;
use crate::operators::messages::usage::UsageDocument;
use crate::operators::visibility::restricted_ring;
use crate::params::BucketProps;
use crate::ring::{PartitionSet, Partitions, RingVersion};
use crate::time::WallMs;
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::put::coordinate_put;
use crate::versions::clock::actor::Actor;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::change::Change;
use crate::versions::crdt::visible::read_context;
use crate::versions::record::{Content, Record, Sibling, Value};

const OBJECTS: u64 = 500;

/// The buckets with their N.
const BUCKETS: [(&str, u8); 3] = [("plain", 3), ("single", 1), ("wide", 5)];

/// The footprint of values of ten bytes with these expiries, written at the time 0.
fn footprint(expiries: &[Option<u64>]) -> Option<Footprint> {
    let sibling = |(counter, at): (u64, &Option<u64>)| Sibling {
        dot: Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter },
        put_id: PutId(counter.into()),
        stamp: Hlc::default(),
        content: Content::Value(Value {
            bytes: format!("{:010}", at.unwrap_or(0)).into(),
            expires_at: at.map(WallMs),
            ..Value::default()
        }),
        generation: Default::default(),
        provenance: None,
    };
    Footprint::of(&Record::new(Dvv::default(), (1..).zip(expiries).map(sibling)))
}

fn buckets() -> [Bucket; 3] {
    BUCKETS.map(|(name, _)| name.parse().unwrap())
}

/// A ring that `owners` of six nodes own, and in which each holds what it owned when they were `before`.
fn view(partitions: u32, before: u32, owners: u32) -> ClusterView {
    let props = |n| BucketProps { n, ..BucketProps::default() };
    let snapshot = |owners, held: &dyn Fn(NodeId) -> Option<ByBucket<PartitionSet>>| {
        let node = |id: u128| NodeInfo {
            buckets: held(NodeId(id)),
            ..serde_json::from_value(serde_json::json!({"id": NodeId(id), "name": format!("h{id}"),
                "weight": 100, "addresses": {}, "status": "member"}))
            .unwrap()
        };
        ClusterView::from_snapshot(RingSnapshot {
            nodes: (1..=6).map(node).collect(),
            owners: (0..partitions).map(|partition| Some(partition % owners)).collect(),
            defaults: props(3),
            buckets: BUCKETS[1..].iter().map(|(name, n)| ((*name).into(), props(*n))).collect(),
            ..RingSnapshot::empty(
                ClusterId(1),
                RingVersion { number: 1, hash: 1 },
                Partitions::new(partitions).unwrap(),
            )
        })
        .unwrap()
    };
    let old = snapshot(before, &|_| None);
    snapshot(owners, &|node| {
        Some(old.replication().map(|bucket| {
            let mut held = PartitionSet::empty(old.partitions());
            for partition in old.partitions().iter().filter(|p| bucket.owners(*p).contains(&node)) {
                held.insert(partition);
            }
            held
        }))
    })
}

/// The report of a node that has the records that it holds, and half of those that it is getting.
fn report(view: &ClusterView, me: &NodeInfo, slices: usize, absent: &[NodeId]) -> UsageDocument {
    let weights = Weights::new(view, me.id, me.buckets.as_ref().unwrap(), slices, absent);
    let share = |bucket: &Bucket| {
        let mut tally = BucketTally::default();
        for index in 0..OBJECTS {
            let object = ObjectKey::parse(bucket.as_str(), &index.to_string()).unwrap();
            let sets = view.replica_sets(&object);
            if sets.holders.contains(&me.id) || sets.pending.contains(&me.id) && index % 2 == 0 {
                tally.add(object.position(), footprint(&[None]).unwrap());
            }
        }
        weights.share(bucket, &tally, WallMs(0))
    };
    let buckets = buckets().iter().filter_map(share).collect();
    let (counting, coverage) = (slices < SLICES, weights.coverage());
    let document = UsageDocument { counting, truncated: false, coverage, buckets };
    serde_json::from_str(&serde_json::to_string(&document).unwrap()).unwrap()
}

/// Both rounds. `slices` has the progress of each node's count; `None` for a node that is away.
fn estimate(view: &ClusterView, slices: impl Fn(u128) -> Option<usize>) -> Estimate {
    let round = |absent: &[NodeId]| -> Vec<_> {
        let report = |node: &NodeInfo| NodeReport {
            node: node.id,
            name: node.name.clone(),
            reachable: true,
            refused: None,
            report: slices(node.id.0).map(|slices| report(view, node, slices, absent)),
        };
        view.nodes().filter(|node| !absent.contains(&node.id)).map(report).collect()
    };
    Estimate::of(view.partitions(), &round(&absent(view.partitions(), &round(&[]))))
}

fn exact() -> BTreeMap<Bucket, Amount> {
    buckets().map(|bucket| (bucket, Amount { objects: OBJECTS, bytes: 10 * OBJECTS })).into()
}

#[test]
fn each_object_counts_once_at_rest_and_on_the_move() {
    for (partitions, before, owners) in [(1, 1, 1), (64, 3, 3), (1024, 5, 6), (256, 6, 4)] {
        let found = estimate(&view(partitions, before, owners), |_| Some(SLICES));
        assert_eq!((found.buckets, found.complete), (exact(), true), "{before} to {owners}");
    }
    let fine = estimate(&view(4096, 6, 6), |_| Some(SLICES));
    assert_eq!((fine.buckets, fine.complete), (exact(), true), "partitions within slices");
}

#[test]
fn a_node_that_is_away_or_counting_matters_only_to_its_single_copies() {
    for first in [None, Some(0), Some(SLICES / 2)] {
        let view = view(1024, 5, 5);
        let found = estimate(&view, |node| if node == 1 { first } else { Some(SLICES) });
        assert!(!found.complete, "{first:?}");
        for (bucket, amount) in &found.buckets {
            let is_exact = first.is_none() && bucket.as_str() != "single";
            let error = amount.objects.abs_diff(OBJECTS);
            assert!(error <= if is_exact { 0 } else { OBJECTS / 20 }, "{bucket}: {amount:?}");
        }
        assert_eq!(found.buckets.len(), BUCKETS.len());
    }
    assert_eq!(estimate(&view(64, 3, 3), |_| None), Estimate::default());
}

#[test]
fn objects_count_until_their_last_sibling_expires() {
    const HOUR: u64 = 3_600_000;
    assert_eq!(footprint(&[]), None);
    assert_eq!(footprint(&[Some(1)]), None, "a deleted state");
    assert_eq!(footprint(&[None, None]), footprint(&[None]), "equal siblings");
    let all = [&[Some(HOUR)][..], &[Some(HOUR), Some(2 * HOUR)], &[Some(HOUR), None]];
    let mut tally = BucketTally::default();
    all.iter().for_each(|expiries| tally.add(KeyHash(7), footprint(expiries).unwrap()));
    let late = HOUR + HOUR / 64;
    for (now, objects, bytes) in [(HOUR - 1, 3, 50), (late, 2, 40), (2 * late, 1, 20)] {
        assert_eq!(tally.living(WallMs(now)), Amount { objects, bytes }, "at {now}");
    }
    tally.prune(WallMs(late));
    assert_eq!(tally.living(WallMs(late)), Amount { objects: 2, bytes: 40 });
    all.iter().for_each(|expiries| tally.remove(KeyHash(7), footprint(expiries).unwrap()));
    assert_eq!(tally, BucketTally::default());
}

#[test]
fn a_restricted_ring_names_no_other_bucket_and_routes_alike() {
    let whole = view(64, 5, 6);
    assert_eq!(restricted_ring(&whole, |_| true), None);
    let snapshot = restricted_ring(&whole, |name| name != "wide").unwrap();
    assert!(!serde_json::to_string(&snapshot).unwrap().contains("wide"));
    let restricted = ClusterView::from_snapshot(snapshot).unwrap();
    for (bucket, key) in ["plain", "single"].iter().flat_map(|b| (0..200).map(move |k| (b, k))) {
        let object = ObjectKey::parse(bucket, &key.to_string()).unwrap();
        assert_eq!(restricted.replica_sets(&object), whole.replica_sets(&object));
    }
}

#[test]
fn states_that_join_to_nothing_are_no_object() {
    let (now, json) = (WallMs(1 << 40), bytes::Bytes::from_static(br#"{"add":["a"]}"#));
    let write = |node, local: &Record, command: &PutCommand| {
        coordinate_put(local, command, &mut Actor::resumed(NodeId(node), 1), now).unwrap().record
    };
    let action = ChangeAction::new(Change::parse(&json).unwrap(), json);
    let attempt = Attempt { is_retry: true, ..Attempt::default() };
    let add = PutCommand { attempt, has_read: true, ..PutCommand::new(PutId(1), action) };
    // Two hosts take one add, and the second takes a delete.
    let (first, second) = (write(1, &Record::default(), &add), write(2, &Record::default(), &add));
    let (put_id, context) = (PutId(2), read_context(&second, None));
    let delete = PutCommand { action: Action::Delete, put_id, context, ..add };
    let both = first.sync(&write(2, &second, &delete));
    assert!(both.sibling_count() == 2 && both.is_deleted(now));
    assert_eq!((Footprint::of(&first).is_some(), Footprint::of(&both)), (true, None));
}
