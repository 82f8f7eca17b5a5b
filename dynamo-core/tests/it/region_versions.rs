//! Which regions may be linked during an upgrade, and when their buckets get the rules of version 8.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::links::Link;
use dynamo_core::membership::settled_times::SettledTimes;
use dynamo_core::regions::far::hello;
use dynamo_core::regions::version7::{VersionRefusal, check, may_finalize};
use dynamo_core::time::WallMs;
use dynamo_core::versions::rules::MergeRules;

const EU: ClusterId = ClusterId(1);
const US: ClusterId = ClusterId(2);
const AP: ClusterId = ClusterId(3);

fn snapshot(cluster: ClusterId, version: u32, links: &[ClusterId]) -> RingSnapshot {
    let link = |cluster: &ClusterId| Link {
        name: format!("r{}", cluster.0),
        cluster: *cluster,
        forgotten: false,
        made_finalized: true,
        force_removed: [].into(),
        reads_second_crdt: true,
    };
    let ring = crate::reap::view(&[0, 1, 2, 3]).to_snapshot();
    let links = links.iter().map(link).collect();
    RingSnapshot { cluster, cluster_version: ClusterVersion(version), links, ..ring }
}

fn region(cluster: ClusterId, version: u32, links: &[ClusterId]) -> ClusterView {
    ClusterView::from_snapshot(snapshot(cluster, version, links)).unwrap()
}

/// A region that has seen version 8 in all others.
fn finalized(cluster: ClusterId, links: &[ClusterId]) -> ClusterView {
    let snapshot = RingSnapshot { regions_finalized: true, ..snapshot(cluster, 8, links) };
    ClusterView::from_snapshot(snapshot).unwrap()
}

fn verdict(here: &ClusterView, there: &ClusterView) -> Result<(), VersionRefusal> {
    check(here, &hello(there, here.cluster()))
}

#[test]
fn a_new_link_needs_equal_formats_on_both_sides() {
    use VersionRefusal::{OlderHere, OlderThere, OlderThird};
    let old = ClusterVersion(7);
    for (here, there, expected) in [
        (region(EU, 7, &[]), region(US, 7, &[AP]), Ok(())),
        (region(EU, 8, &[]), region(US, 8, &[]), Ok(())),
        (region(EU, 8, &[]), region(US, 8, &[EU]), Ok(())),
        (region(EU, 8, &[]), finalized(US, &[AP]), Ok(())),
        (region(EU, 8, &[AP]), region(US, 8, &[AP]), Ok(())),
        (region(EU, 8, &[]), region(US, 7, &[]), Err(OlderThere(old))),
        (region(EU, 7, &[]), region(US, 8, &[]), Err(OlderHere(old))),
        (region(EU, 8, &[]), region(US, 8, &[AP]), Err(OlderThird)),
        (region(EU, 8, &[AP]), region(US, 8, &[]), Err(OlderThird)),
    ] {
        assert_eq!(verdict(&here, &there), expected);
    }
}

#[test]
fn a_link_stays_up_during_an_upgrade_but_not_after_a_return_to_version_7() {
    let (new, old) = (region(EU, 8, &[US]), region(US, 7, &[EU]));
    assert_eq!(verdict(&new, &old), Ok(()));
    assert_eq!(verdict(&old, &new), Ok(()));
    assert!(verdict(&finalized(EU, &[US]), &old).is_err());
}

#[test]
fn regions_are_finalized_when_all_have_version_8_and_know_no_other() {
    let may = |here: &ClusterView, others: &[ClusterView]| {
        let hellos: Vec<_> = others.iter().map(|other| hello(other, EU)).collect();
        may_finalize(here, &Vec::from_iter(&hellos))
    };
    let eu = region(EU, 8, &[US, AP]);
    let us = region(US, 8, &[EU, AP]);
    assert!(may(&eu, &[us.clone(), region(AP, 8, &[EU, US])]));
    assert!(!may(&eu, &[us.clone(), region(AP, 7, &[EU, US])]));
    assert!(!may(&eu, std::slice::from_ref(&us)));
    assert!(!may(&region(EU, 8, &[US]), &[us]));
    assert!(!may(&region(EU, 7, &[US]), &[region(US, 8, &[EU])]));
}

#[test]
fn each_bucket_has_the_settled_time_of_its_scope() {
    let (local, shared): (Bucket, Bucket) = ("local".parse().unwrap(), "shared".parse().unwrap());
    let with_local = |view: ClusterView| {
        let mut snapshot = view.to_snapshot();
        snapshot.buckets.insert(local.to_string(), view.defaults());
        snapshot.local_buckets.insert(local.to_string());
        ClusterView::from_snapshot(snapshot).unwrap()
    };
    let sharing = with_local(finalized(EU, &[US])).sharing_hash();
    let times = SettledTimes { local: WallMs(20), shared: WallMs(10), sharing };
    let rules = |view: ClusterView| {
        let view = with_local(view).with_settled(times);
        [&local, &shared].map(|bucket| view.merge_rules(bucket))
    };
    let at = |ms| MergeRules::Version8 { settled: WallMs(ms) };
    assert_eq!(rules(region(EU, 7, &[])), [MergeRules::Version7; 2]);
    assert_eq!(rules(region(EU, 8, &[])), [at(20), at(20)]);
    assert_eq!(rules(region(EU, 8, &[US])), [at(20), MergeRules::Version7]);
    assert_eq!(rules(finalized(EU, &[US])), [at(20), at(10)]);
    // A new region has none of the old writes.
    assert_eq!(rules(finalized(EU, &[US, AP])), [at(20), at(0)]);

    let view = with_local(finalized(EU, &[US]));
    let after_clocks_went_back = times.join(SettledTimes::default(), &view, WallMs(15));
    assert_eq!(after_clocks_went_back, SettledTimes { local: WallMs(0), ..times });
}
