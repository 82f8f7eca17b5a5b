//! Which regions may be linked during an upgrade, and when their buckets get the formats of a new version.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::links::{Link, RegionsVersion};
use dynamo_core::membership::settled_times::SettledTimes;
use dynamo_core::regions::far::hello;
use dynamo_core::regions::finalizing::{VersionRefusal, check, may_finalize};
use dynamo_core::time::WallMs;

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
    };
    let ring = crate::reap::view(&[0, 1, 2, 3]).to_snapshot();
    let links = links.iter().map(link).collect();
    let regions = RegionsVersion::of(ClusterVersion::LOWEST);
    RingSnapshot { cluster, cluster_version: ClusterVersion(version), links, regions, ..ring }
}

fn region(cluster: ClusterId, version: u32, links: &[ClusterId]) -> ClusterView {
    ClusterView::from_snapshot(snapshot(cluster, version, links)).unwrap()
}

/// A region that has seen version 9 in all others.
fn finalized(cluster: ClusterId, links: &[ClusterId]) -> ClusterView {
    let regions = RegionsVersion::of(ClusterVersion::V0_11);
    let snapshot = RingSnapshot { regions, ..snapshot(cluster, 9, links) };
    ClusterView::from_snapshot(snapshot).unwrap()
}

fn verdict(here: &ClusterView, there: &ClusterView) -> Result<(), VersionRefusal> {
    check(here, &hello(there, here.cluster()), &[].into())
}

#[test]
fn a_new_link_needs_equal_formats_on_both_sides() {
    use VersionRefusal::{OlderHere, OlderThere, OlderThird};
    let old = ClusterVersion(8);
    for (here, there, expected) in [
        (region(EU, 8, &[]), region(US, 8, &[AP]), Ok(())),
        (region(EU, 9, &[]), region(US, 9, &[]), Ok(())),
        (region(EU, 9, &[]), region(US, 9, &[EU]), Ok(())),
        (region(EU, 9, &[]), finalized(US, &[AP]), Ok(())),
        (region(EU, 9, &[AP]), region(US, 9, &[AP]), Ok(())),
        (region(EU, 9, &[]), region(US, 8, &[]), Err(OlderThere(old))),
        (region(EU, 8, &[]), region(US, 9, &[]), Err(OlderHere(old))),
        (region(EU, 9, &[]), region(US, 9, &[AP]), Err(OlderThird)),
        (region(EU, 9, &[AP]), region(US, 9, &[]), Err(OlderThird)),
    ] {
        assert_eq!(verdict(&here, &there), expected);
    }
}

#[test]
fn a_link_stays_up_during_an_upgrade_but_not_after_a_return_to_an_older_version() {
    let (new, old) = (region(EU, 9, &[US]), region(US, 8, &[EU]));
    assert_eq!(verdict(&new, &old), Ok(()));
    assert_eq!(verdict(&old, &new), Ok(()));
    assert!(verdict(&finalized(EU, &[US]), &old).is_err());
}

#[test]
fn nothing_is_sent_to_a_region_that_still_writes_version_7() {
    let here = region(EU, 8, &[US]);
    let regions = RegionsVersion::default();
    let waiting = RingSnapshot { regions, ..snapshot(US, 8, &[EU, AP]) };
    let waiting = ClusterView::from_snapshot(waiting).unwrap();
    assert_eq!(verdict(&here, &waiting), Err(VersionRefusal::OlderThird));
    let knowing_better = check(&here, &hello(&waiting, EU), &[US, AP].into());
    assert_eq!(knowing_better, Ok(()), "this region has seen the third one finalized");
    let old = VersionRefusal::OlderThere(ClusterVersion(7));
    assert_eq!(verdict(&here, &region(US, 7, &[EU])), Err(old));
}

#[test]
fn the_versions_of_regions_have_the_form_that_the_last_release_reads() {
    for (version, json) in [
        (1, "{}"),
        (8, r#"{"regions_finalized":true}"#),
        (9, r#"{"regions_finalized":true,"regions_version":9}"#),
    ] {
        let regions = RegionsVersion::of(ClusterVersion(version));
        assert_eq!(serde_json::to_string(&regions).unwrap(), json);
        let read: RegionsVersion = serde_json::from_str(json).unwrap();
        assert_eq!(read.version(), ClusterVersion(version));
    }
}

#[test]
fn regions_are_finalized_when_all_have_the_version_and_know_no_other() {
    let may = |here: &ClusterView, others: &[ClusterView]| {
        let hellos: Vec<_> = others.iter().map(|other| hello(other, EU)).collect();
        may_finalize(here, &Vec::from_iter(&hellos))
    };
    let eu = region(EU, 9, &[US, AP]);
    let us = region(US, 9, &[EU, AP]);
    assert!(may(&eu, &[us.clone(), region(AP, 9, &[EU, US])]));
    assert!(!may(&eu, &[us.clone(), region(AP, 8, &[EU, US])]));
    assert!(!may(&eu, std::slice::from_ref(&us)));
    assert!(!may(&region(EU, 9, &[US]), &[us]));
    assert!(!may(&region(EU, 8, &[US]), &[region(US, 9, &[EU])]));
}

#[test]
fn each_bucket_has_the_version_and_the_settled_time_of_its_scope() {
    let (local, shared): (Bucket, Bucket) = ("local".parse().unwrap(), "shared".parse().unwrap());
    let with_local = |view: ClusterView| {
        let mut snapshot = view.to_snapshot();
        snapshot.buckets.insert(local.to_string(), view.defaults());
        snapshot.local_buckets.insert(local.to_string());
        ClusterView::from_snapshot(snapshot).unwrap()
    };
    let sharing = with_local(finalized(EU, &[US])).sharing_hash();
    let times = SettledTimes { local: WallMs(20), shared: WallMs(10), sharing };
    let scopes = |view: ClusterView| {
        let view = with_local(view).with_settled(times);
        [&local, &shared].map(|bucket| (view.version_of(bucket).0, view.settled_time(bucket).0))
    };
    assert_eq!(scopes(region(EU, 8, &[])), [(8, 20), (8, 20)]);
    assert_eq!(scopes(region(EU, 9, &[])), [(9, 20), (9, 20)]);
    assert_eq!(scopes(region(EU, 9, &[US])), [(9, 20), (8, 10)]);
    assert_eq!(scopes(finalized(EU, &[US])), [(9, 20), (9, 10)]);
    // A new region has none of the old writes.
    assert_eq!(scopes(finalized(EU, &[US, AP])), [(9, 20), (9, 0)]);

    let view = with_local(finalized(EU, &[US]));
    let after_clocks_went_back = times.join(SettledTimes::default(), &view, WallMs(15));
    assert_eq!(after_clocks_went_back, SettledTimes { local: WallMs(0), ..times });
}
