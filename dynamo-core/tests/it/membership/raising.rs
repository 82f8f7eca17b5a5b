//! A cluster that was founded with one replica gets three.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::membership::capacity::Disks;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::history::Change;
use dynamo_core::membership::plan::{self, FoundingParams, Plan};
use dynamo_core::membership::raising::{
    Obstacle, check_cluster, check_region, unfinished, warning,
};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::stage::{StageError, stage};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::BucketProps;
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::Mono;

use crate::membership::support::{WALL, founding, node, state};

fn commit(view: &mut Membership, change: StagedChange) -> Result<Plan, StageError> {
    let staged = stage(view, change, WALL)?;
    view.apply(staged, Mono(1)).unwrap();
    let defaults = BucketProps { n: 1, ..BucketProps::default() };
    let single = FoundingParams { spacing: 1, defaults, ..founding() };
    let plan = plan::plan(view, single, &Disks::new()).unwrap();
    let committed = plan::commit(view, plan.clone(), &plan.tag(), ClusterId(1), WALL).unwrap();
    view.apply(committed, Mono(1)).unwrap();
    Ok(plan)
}

/// A cluster that began with one host. Its `hosts` take turns in three zones.
fn grown(hosts: usize) -> Membership {
    let mut view = Membership::new(state(0), Mono(1));
    let states = (1..hosts).map(state).collect();
    view.apply(Delta { states, ..Delta::default() }, Mono(1)).unwrap();
    for index in 0..hosts {
        let zone = Some(format!("zone-{}", index % 3));
        commit(&mut view, StagedChange::Join { node: node(index), zone, weight: None }).unwrap();
    }
    view
}

#[test]
fn the_default_and_the_spread_over_zones_rise_together() {
    let mut view = grown(6);
    assert!(
        warning(&view.cluster_view().unwrap()).unwrap().ends_with("run `atoll raise-replicas`")
    );
    let plan = commit(&mut view, StagedChange::RaiseReplicas).unwrap();
    let raised = view.cluster_view().unwrap();
    assert_eq!((raised.defaults().n, raised.spacing(), warning(&raised)), (3, 3, None));
    assert!(plan.diff.moves.len() >= 2 * raised.partitions().len());
    let zone = |node| raised.node(node).unwrap().zone.clone();
    let is_spread = |partition: &_| {
        let owners = raised.replication().get(None).owners(*partition).iter();
        std::collections::BTreeSet::from_iter(owners.map(|node| zone(*node))).len() == 3
    };
    // The number of partitions is no multiple of three, so the rule cannot hold where the ring closes.
    assert!(raised.partitions().iter().filter(|it| !is_spread(it)).count() <= 2);
}

#[test]
fn it_needs_three_hosts_everywhere_and_a_finalized_upgrade() {
    let mut small = grown(2);
    assert_eq!(warning(&small.cluster_view().unwrap()), None);
    assert_eq!(commit(&mut small, StagedChange::RaiseReplicas), Err(Obstacle::Hosts(2).into()));
    assert_eq!(check_cluster(ClusterVersion::V0_10, 3), Err(Obstacle::Unfinalized));
    assert_eq!(
        [None, Some(2), Some(3)].map(|it| check_region("us", it).is_ok()),
        [false, false, true]
    );
}

#[test]
fn the_change_has_its_golden_forms() {
    let committed = serde_json::to_string(&Change::RaiseReplicas { n: 3 }).unwrap();
    assert_eq!(committed, r#"{"kind":"raise_replicas","n":3}"#);
    let staged = serde_json::to_string(&StagedChange::RaiseReplicas).unwrap();
    assert_eq!(staged, r#"{"kind":"raise_replicas"}"#);
}

#[test]
fn a_session_bucket_with_the_quorums_of_one_replica_is_named_once_its_data_has_moved() {
    let is_named = |quorum: u8, has_moved: bool| {
        let mut ring = grown(3).cluster_view().unwrap().to_snapshot();
        let props = BucketProps { n: 3, pr: quorum, pw: quorum, ..BucketProps::default() };
        ring.buckets.insert("sessions".to_owned(), props);
        ring.delete_wins.insert("sessions".to_owned());
        for host in &mut ring.nodes {
            host.buckets = has_moved.then(|| ByBucket::all(PartitionSet::full(ring.partitions)));
        }
        !unfinished(&ClusterView::from_snapshot(ring).unwrap(), |_| true).is_empty()
    };
    assert_eq!([0, 1, 2].map(|quorum| is_named(quorum, true)), [false, true, false]);
    assert!(!is_named(1, false));
}
