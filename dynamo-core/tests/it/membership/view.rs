//! The changes that one agent accepts, and the view that it publishes.

use dynamo_core::class::Class;
use dynamo_core::id::{Incarnation, KeyHash, StoreId};
use dynamo_core::limits::{BUCKETS_MAX, CANDIDATES_MAX};
use dynamo_core::membership::buckets::{self, BucketError};
use dynamo_core::membership::cluster_view::{ClusterView, SnapshotError};
use dynamo_core::membership::judge::Refusal;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::membership::StorageReport;
use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::registers::{BucketEntry, StagedEntry, WriteStamp};
use dynamo_core::membership::state::{NodeState, Stamp};
use dynamo_core::membership::view::{Delta, Membership, ReportError};
use dynamo_core::params::{BucketProps, Quorum, Regions};
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::hlc::Hlc;
use proptest::prelude::*;

use crate::membership::support::{WALL, founded, node, partitions, state, store};

const NOW: Mono = Mono(1);

fn cluster(members: usize) -> Membership {
    let mut view = Membership::new(state(0), NOW);
    let events = founded(members).events().map(|event| (**event).clone()).collect();
    let states = (1..members).map(state).collect();
    view.apply(Delta { events, states, ..Delta::default() }, NOW).unwrap();
    view
}

fn entry(at: Hlc, by: usize, n: Option<u8>) -> BucketEntry {
    let props = n.map(|n| BucketProps { n, ..BucketProps::default() });
    BucketEntry {
        stamp: WriteStamp { at, by: node(by) },
        props,
        regions: Regions::All,
        delete_wins: false,
        touch_interval: Default::default(),
        feed: None,
        version: [].into(),
        credential: None,
        force_removed: [].into(),
    }
}

proptest! {
    #![proptest_config(simulation::strategy::cases(48))]

    /// States and registers merge to the same result in any order, and if they come repeatedly.
    #[test]
    fn merging_states_and_registers_is_a_join(
        order in Just((0..24_usize).collect::<Vec<_>>()).prop_shuffle(),
        again in 0..24_usize,
    ) {
        let fresh = cluster(3);
        let delta = |index: usize| {
            let mut said = state(1 + index % 3);
            said.stamp.version = (index / 6) as u64;
            said.stamp.incarnation = Incarnation(1 + (index % 2) as u64);
            said.weight = index as u32;
            let at = Hlc::at(WallMs(WALL.0 + (index % 5) as u64));
            let by = index % 4;
            let register = entry(at, by, (!index.is_multiple_of(3)).then_some(1 + (index % 7) as u8));
            let staged = StagedEntry {
                stamp: register.stamp,
                cluster: fresh.cluster(),
                changes: Vec::new(),
            };
            Delta {
                states: vec![said],
                buckets: [(format!("b{}", index % 2), register)].into(),
                staged: Some(staged),
                ..Delta::default()
            }
        };
        let merge = |indexes: &[usize]| {
            let mut view = fresh.clone();
            for index in indexes {
                let judged = view.judge(delta(*index), true);
                assert_eq!(judged.refused, []);
                view.apply(judged.accept, NOW).unwrap();
            }
            view.everything()
        };
        let sorted: Vec<usize> = (0..24).collect();
        let mut repeated = order.clone();
        repeated.push(again);
        prop_assert_eq!(merge(&order), merge(&sorted));
        prop_assert_eq!(merge(&repeated), merge(&sorted));
    }
}

/// A register is accepted even if its stamp comes from a clock far ahead. Later decisions get later
/// stamps still. Only a stamp that leaves no room for them is refused.
#[test]
fn stamps_from_the_future_are_accepted_and_exceeded() {
    let mut view = cluster(3);
    let judge = |view: &Membership, stamp: Hlc| {
        let buckets = [("carts".to_owned(), entry(stamp, 1, Some(2)))].into();
        let staged = Some(StagedEntry {
            stamp: WriteStamp { at: stamp, by: node(1) },
            cluster: view.cluster(),
            changes: Vec::new(),
        });
        view.judge(Delta { buckets, staged, ..Delta::default() }, true)
    };
    let ten_years = Hlc::at(WallMs(WALL.0 + 10 * 365 * 24 * 3600 * 1000));
    let judged = judge(&view, ten_years);
    assert_eq!(judged.refused, []);
    view.apply(judged.accept, Mono(0)).expect("judged");
    assert!(view.stamp(WALL).at > ten_years);
    let last = judge(&view, Hlc(u64::MAX));
    assert!(last.accept.is_empty());
    assert_eq!(last.refused, [Refusal::Stamp, Refusal::Stamp]);
}

#[test]
fn invalid_parts_are_reported_and_the_rest_is_accepted() {
    let view = cluster(3);
    let bad_state = |change: &dyn Fn(&mut NodeState)| {
        let mut said = state(5);
        change(&mut said);
        let judged = view.judge(Delta::of_state(said), true);
        assert!(judged.accept.is_empty());
        assert!(matches!(judged.refused[..], [Refusal::State { .. }]), "{:?}", judged.refused);
    };
    bad_state(&|said| said.name = "x".repeat(65));
    bad_state(&|said| said.name = node(1).to_string());
    bad_state(&|said| said.zone = Some("\n".into()));
    bad_state(&|said| said.weight = u32::MAX);
    bad_state(&|said| said.addresses.storage = Some("http://x/".into()));
    bad_state(&|said| said.stamp.version = u64::MAX);
    bad_state(&|said| said.stamp.incarnation = Incarnation(u64::MAX));
    let mixed = Delta {
        states: vec![state(5)],
        buckets: [
            ("_system".to_owned(), entry(Hlc::at(WALL), 1, Some(2))),
            ("ok".to_owned(), entry(Hlc::at(WALL), 1, Some(2))),
            ("zero".to_owned(), entry(Hlc::at(WALL), 1, Some(0))),
        ]
        .into(),
        ..Delta::default()
    };
    let judged = view.judge(mixed, true);
    assert_eq!(judged.refused, [Refusal::Bucket, Refusal::Bucket]);
    assert_eq!(judged.accept.states.len(), 1);
    assert_eq!(judged.accept.buckets.keys().collect::<Vec<_>>(), ["ok"]);
}

#[test]
fn candidates_and_buckets_are_bounded() {
    let mut view = cluster(3);
    for index in 3..(3 + CANDIDATES_MAX) {
        let judged = view.judge(Delta::of_state(state(index)), true);
        assert_eq!(judged.refused, []);
        view.apply(judged.accept, NOW).unwrap();
    }
    let judged = view.judge(Delta::of_state(state(9_999)), true);
    assert_eq!(judged.refused, [Refusal::TooManyCandidates]);
    let many = (0..=BUCKETS_MAX)
        .map(|index| (format!("b{index}"), entry(Hlc::at(WALL), 1, Some(2))))
        .collect();
    let judged = view.judge(Delta { buckets: many, ..Delta::default() }, true);
    assert_eq!(judged.refused, [Refusal::TooManyBuckets]);
    assert_eq!(judged.accept.buckets.len(), BUCKETS_MAX);
}

#[test]
fn forged_state_of_this_node_is_overwritten() {
    let mut view = cluster(3);
    let mut forged = view.my_state().clone();
    forged.stamp.version += 5;
    forged.weight = 1;
    let judged = view.judge(Delta::of_state(forged.clone()), true);
    assert_eq!(judged.fenced, None);
    view.apply(judged.accept, NOW).unwrap();
    assert!(view.my_state().stamp.version > forged.stamp.version);
    assert_eq!(view.my_state().weight, 100);
}

#[test]
fn reports_of_the_storage_node_become_states() {
    let mut view = cluster(3);
    let report = StorageReport {
        node: node(0),
        store_id: StoreId(1),
        epoch: 4,
        incarnation: Incarnation(9),
        holds: Some(PartitionSet::full(partitions())),
        leftover: false,
        bytes: Some(1000),
        buckets: None,
    };
    let delta = view.report(report.clone()).unwrap().unwrap();
    view.apply(delta, NOW).unwrap();
    let said = view.my_state().store.clone().unwrap();
    assert_eq!((said.epoch, said.incarnation, said.bytes), (4, Incarnation(9), Some(65_536)));
    assert_eq!(view.report(report.clone()), Ok(None), "the same again is no news");
    let slightly_more = StorageReport { bytes: Some(60_000), ..report.clone() };
    assert_eq!(view.report(slightly_more), Ok(None), "neither is steady growth");
    let other = StorageReport { node: node(1), ..report.clone() };
    assert_eq!(view.report(other), Err(ReportError::OtherNode));
    let old = StorageReport { incarnation: Incarnation(8), ..report.clone() };
    assert!(view.report(old).unwrap().is_some(), "a snapshot with a slow clock");
    let new_disk =
        StorageReport { store_id: StoreId(77), incarnation: Incarnation(1), ..report.clone() };
    assert!(view.report(new_disk).unwrap().is_some(), "a new store counts anew");
    let absurd = StorageReport { epoch: u64::MAX, ..report };
    assert!(matches!(view.report(absurd), Err(ReportError::State(_))));
}

#[test]
fn a_new_size_estimate_needs_no_new_snapshot() {
    let mut view = cluster(3);
    let before = view.snapshot();
    let grown = view.describe(|me| me.store.as_mut().unwrap().bytes = Some(1 << 30)).unwrap();
    assert!(!view.may_change_snapshot(&grown));
    view.apply(grown, NOW).unwrap();
    assert_eq!(view.snapshot(), before);

    let buckets = [("b".to_owned(), entry(Hlc::at(WALL), 0, Some(2)))].into();
    for delta in [
        view.describe(|me| me.store.as_mut().unwrap().epoch += 1).unwrap(),
        Delta::of_state(state(3)),
        Delta { buckets, ..Delta::default() },
    ] {
        assert!(view.may_change_snapshot(&delta), "{delta:?}");
    }
}

#[test]
fn proposed_properties_lose_against_those_of_an_administrator() {
    let (mut view, bucket) = (cluster(3), "redis-0".parse().unwrap());
    let props = |n| BucketProps { n, ..BucketProps::default() };
    let chosen = buckets::set(&view, &bucket, Some(props(2)), WALL).unwrap().unwrap();
    let proposed = buckets::propose(&view, &bucket, props(1), Default::default()).unwrap().unwrap();
    view.apply(proposed.clone(), NOW).unwrap();
    assert_eq!(view.bucket(&bucket), Some(props(1)));
    assert!(view.registers().bucket_is_news("redis-0", &chosen.buckets["redis-0"]));
    view.apply(chosen, NOW).unwrap();
    assert!(!view.registers().bucket_is_news("redis-0", &proposed.buckets["redis-0"]));
    assert_eq!(buckets::propose(&view, &bucket, props(1), Default::default()), Ok(None));
}

#[test]
fn bucket_properties_fit_the_cluster() {
    let mut view = cluster(3);
    let bucket = "carts".parse().unwrap();
    let props = |n| BucketProps { n, ..BucketProps::default() };
    let set = |view: &Membership, props| buckets::set(view, &bucket, props, WALL);
    assert_eq!(set(&Membership::new(state(0), NOW), Some(props(1))), Err(BucketError::NotFounded));
    assert!(matches!(set(&view, Some(props(5))), Err(BucketError::Members { .. })));
    let bad = BucketProps { r: Quorum::Count(9), ..props(3) };
    assert!(matches!(set(&view, Some(bad)), Err(BucketError::Props("r", _))));
    let delta = set(&view, Some(props(2))).unwrap().unwrap();
    view.apply(delta, NOW).unwrap();
    assert_eq!(view.bucket(&bucket).unwrap().n, 2);
    assert_eq!(set(&view, Some(props(2))), Ok(None));
    // A slow clock cannot lose against a stamp that this node made earlier.
    let delta = buckets::set(&view, &bucket, None, WallMs(5)).unwrap().unwrap();
    view.apply(delta, NOW).unwrap();
    assert_eq!(view.bucket(&bucket).unwrap(), BucketProps::default());
    assert!(view.snapshot().unwrap().buckets.is_empty());
}

#[test]
fn a_bucket_that_stays_in_its_region_has_a_class_of_its_own() {
    let mut view = cluster(3);
    let stamp = |at| WriteStamp { at: Hlc::at(WallMs(at)), by: node(1) };
    let local = BucketEntry { regions: Regions::None, ..entry(stamp(1).at, 1, Some(2)) };
    let buckets =
        [("drafts".to_owned(), local), ("two".to_owned(), entry(stamp(1).at, 1, Some(2)))];
    view.apply(Delta { buckets: buckets.into(), ..Delta::default() }, NOW).unwrap();
    let bucket = |name: &str| name.parse::<dynamo_core::key::Bucket>().unwrap();
    let seen = |view: &Membership| {
        let snapshot = view.snapshot().unwrap();
        let cluster = ClusterView::from_snapshot(snapshot.clone()).unwrap();
        assert_eq!(cluster.to_snapshot(), snapshot);
        cluster
    };
    let classes = seen(&view);
    let of = |name: &str| classes.class(&bucket(name));
    assert_eq!([of("drafts"), of("two"), of("x")], [Class::local(2), Class::of(2), Class::of(3)]);
    assert_eq!(classes.classes(), [Class::of(2), Class::of(3), Class::local(2)]);
    assert_eq!(classes.copies(), [2, 3]);
    // A change of the properties says nothing about regions.
    let props = BucketProps { n: 1, ..BucketProps::default() };
    let delta = buckets::set(&view, &bucket("drafts"), Some(props), WALL).unwrap().unwrap();
    view.apply(delta, NOW).unwrap();
    assert_eq!(seen(&view).class(&bucket("drafts")), Class::local(1));
    let delta = buckets::set(&view, &bucket("drafts"), None, WALL).unwrap().unwrap();
    view.apply(delta, NOW).unwrap();
    assert_eq!(seen(&view).class(&bucket("drafts")), Class::local(3), "nor does a reset");
}

#[test]
fn the_snapshot_is_the_whole_view() {
    let mut view = cluster(4);
    let mut said = state(2);
    said.stamp.version += 1;
    said.store = Some(store(2, Some(PartitionSet::full(partitions()))));
    view.apply(Delta { states: vec![said, state(6)], ..Delta::default() }, NOW).unwrap();
    let snapshot = view.snapshot().unwrap();
    let json = serde_json::to_vec(&snapshot).unwrap();
    let read: RingSnapshot = serde_json::from_slice(&json).unwrap();
    assert_eq!(read, snapshot);
    let cluster = ClusterView::from_snapshot(read).unwrap();
    assert_eq!(cluster.to_snapshot(), snapshot);
    assert_eq!(cluster.version(), view.version());
    assert_eq!(cluster.ring(), &*view.fold().unwrap().ring);
    assert_eq!(cluster.members().count(), 4);
    assert_eq!(cluster.node(node(6)).unwrap().status, MemberStatus::Candidate);
    assert_eq!(cluster.resolve("n6"), Some(node(6)));
    assert_eq!(cluster.resolve("n9"), None);
    assert!(cluster.is_founding_store(node(2), store(2, None).store_id));
    assert!(!cluster.is_founding_store(node(2), StoreId(99)));
    let sets =
        cluster.replication().get(None).replica_sets(cluster.ring().partition_of(KeyHash(0)));
    assert_eq!(sets.owners.len(), 3);
    assert!(sets.holders.contains(&node(2)), "it advertises everything");
}

/// Processes forget removed nodes, so that no removed host is asked for its state for ever.
#[test]
fn a_removed_node_is_known_but_not_present() {
    let mut view = cluster(3);
    view.apply(Delta { states: vec![state(6)], ..Delta::default() }, NOW).unwrap();
    let mut snapshot = view.snapshot().unwrap();
    let with = |snapshot: &RingSnapshot| ClusterView::from_snapshot(snapshot.clone()).unwrap();
    let place = snapshot.nodes.iter().position(|other| other.id == node(6)).unwrap();
    for (status, present) in [
        (MemberStatus::Candidate, true),
        (MemberStatus::Leaving, true),
        (MemberStatus::Removed, false),
    ] {
        snapshot.nodes[place].status = status;
        assert_eq!(with(&snapshot).is_present(node(6)), present, "{status:?}");
        assert!(with(&snapshot).node(node(6)).is_some());
    }
    assert!(with(&snapshot).is_present(node(1)));
    assert!(!with(&snapshot).is_present(node(9)), "nobody has heard of it");
}

/// An agent that kept the state would gossip it to all that had dropped it, and never agree with them.
#[test]
fn a_removal_and_a_state_of_the_removed_node_in_one_message_leave_no_trace() {
    let mut sim = crate::membership::gossip::cluster(4, 4, 13);
    let states = sim.agents[3].view.describe(|me| me.weight = 42).unwrap().states;
    sim.stage(0, StagedChange::ForceRemove { node: node(3), accept_data_loss: true });
    sim.commit(0);
    let message = Delta { states, ..sim.agents[0].view.everything() };
    let judged = sim.agents[1].view.judge(message, false);
    assert_eq!((judged.accept.events.len(), judged.accept.states.len()), (1, 1));
    sim.apply(1, judged.accept);
    assert_eq!(sim.agents[1].view.states().ranges(), sim.agents[0].view.states().ranges());
}

#[test]
fn bad_snapshots_are_refused() {
    let good = cluster(3).snapshot().unwrap();
    let check = |change: &dyn Fn(&mut RingSnapshot)| {
        let mut bad = good.clone();
        change(&mut bad);
        ClusterView::from_snapshot(bad).unwrap_err()
    };
    assert_eq!(check(&|s| s.format = 2), SnapshotError::Format(2));
    assert_eq!(check(&|s| s.nodes.reverse()), SnapshotError::NodeOrder);
    assert!(matches!(check(&|s| s.owners.truncate(3)), SnapshotError::Ring(_)));
    assert!(matches!(check(&|s| s.owners[0] = Some(99)), SnapshotError::Ring(_)));
    let demoted = |s: &mut RingSnapshot| s.nodes[0].status = MemberStatus::Candidate;
    assert!(matches!(check(&demoted), SnapshotError::Owner(_)));
    assert!(matches!(check(&|s| s.nodes[0].weight = u32::MAX), SnapshotError::Node { .. }));
    let bucket = |s: &mut RingSnapshot| {
        s.buckets.insert("_x".into(), BucketProps::default());
    };
    assert!(matches!(check(&bucket), SnapshotError::BucketName(_)));
}

#[test]
fn stamps_order_lives_before_versions() {
    let stamp =
        |incarnation, life, version| Stamp { incarnation: Incarnation(incarnation), life, version };
    assert!(stamp(1, 5, 100) < stamp(2, 0, 0));
    assert!(stamp(1, 5, 100) < stamp(1, 6, 0));
    assert!(stamp(1, 5, 100).is_fenced_by(stamp(1, 6, 0)));
    assert!(!stamp(1, 5, 1).is_fenced_by(stamp(1, 5, 9)));
}
