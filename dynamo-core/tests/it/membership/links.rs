//! Links with other regions, as agents make, gossip and forget them.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::limits::LINKS_MAX;
use dynamo_core::membership::buckets::{
    BucketError, BucketPatch, patch, set_default_regions, set_regions,
};
use dynamo_core::membership::history::Event;
use dynamo_core::membership::links::{self, LinkError, forget};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::Regions;
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::{Mono, WallMs};

use crate::membership::support::{WALL, founded, partitions, state, store};

const NOW: Mono = Mono(1);
const US: ClusterId = ClusterId(77);

/// A cluster of one host.
fn agent() -> Membership {
    agent_of(founded(1).events().map(|event| (**event).clone()).collect())
}

pub(super) fn agent_of(events: Vec<Event>) -> Membership {
    let mut view = Membership::new(state(0), NOW);
    let cluster_version = Some(ClusterVersion::LOWEST);
    view.apply(Delta { events, cluster_version, ..Delta::default() }, NOW).unwrap();
    let mut store = store(0, Some(PartitionSet::full(partitions())));
    store.buckets = Some(ByBucket::all(PartitionSet::full(partitions())));
    view.apply(view.describe(|state| state.store = Some(store)).unwrap(), NOW).unwrap();
    view
}

/// Links a cluster of the last release.
fn link(
    view: &Membership,
    name: &str,
    cluster: ClusterId,
    wall: WallMs,
) -> Result<Option<Delta>, LinkError> {
    links::link(view, name, cluster, ClusterVersion::LOWEST, wall)
}

fn linked(view: &mut Membership, name: &str, cluster: ClusterId, wall: WallMs) -> Delta {
    let delta = link(view, name, cluster, wall).unwrap().unwrap();
    view.apply(delta.clone(), NOW).unwrap();
    delta
}

fn names(view: &Membership) -> Vec<String> {
    view.cluster_view().unwrap().links().map(|link| link.name.clone()).collect()
}

#[test]
fn a_forgotten_cluster_stays_forgotten_and_frees_its_name() {
    let (mut one, mut other) = (agent(), agent());
    linked(&mut one, "us", US, WALL);
    assert_eq!(link(&one, "us", US, WALL), Ok(None));
    assert_eq!(link(&one, "eu", US, WALL), Err(LinkError::OtherName("us".to_owned())));
    assert!(matches!(link(&one, "us", ClusterId(8), WALL), Err(LinkError::NameTaken { .. })));
    one.apply(forget(&one, "us", WALL).unwrap().unwrap(), NOW).unwrap();

    // An agent that was cut off links the same cluster later.
    one.apply(linked(&mut other, "us", US, WallMs(WALL.0 + 1_000)), NOW).unwrap();
    assert_eq!(names(&one), [""; 0]);
    assert_eq!(link(&one, "us", US, WALL), Err(LinkError::Forgotten(US)));
    assert_eq!(forget(&one, "us", WALL), Ok(None));
    linked(&mut one, "us", ClusterId(8), WALL);
    assert_eq!(names(&one), ["us"]);
}

#[test]
fn links_are_refused_with_their_reason() {
    let mut view = agent();
    assert_eq!(link(&view, "u.s", US, WALL), Err(LinkError::Name));
    assert_eq!(link(&view, "us", view.cluster().unwrap(), WALL), Err(LinkError::Itself));
    assert_eq!(forget(&view, "us", WALL), Err(LinkError::Unknown));
    for number in 0..LINKS_MAX {
        linked(&mut view, &format!("r{number}"), ClusterId(number as u128), WALL);
    }
    assert_eq!(link(&view, "us", US, WALL), Err(LinkError::TooMany));
}

#[test]
fn a_link_has_the_facts_that_the_last_release_needs_and_no_older_region() {
    let view = agent();
    let old = ClusterVersion(ClusterVersion::LOWEST.0 - 1);
    assert_eq!(links::link(&view, "us", US, old, WALL), Err(LinkError::RegionNotFinalized(old)));
    let id = format!("{}4d", "0".repeat(30));
    let delta = link(&view, "us", US, WALL).unwrap().unwrap();
    let facts = [format!("_crdt2.{id}"), format!("_linked.{id}.us"), "_regions.8".to_owned()];
    assert_eq!(Vec::from_iter(delta.buckets.into_keys()), facts);
}

fn at(version: ClusterVersion, mut view: Membership) -> Membership {
    view.apply(Delta { cluster_version: Some(version), ..Delta::default() }, NOW).unwrap();
    view
}

fn shared_version(view: &Membership) -> ClusterVersion {
    let version = view.cluster_view().unwrap().shared_version();
    assert_eq!(version, links::shared_version(view));
    version
}

#[test]
fn the_first_link_of_a_cluster_keeps_its_version() {
    for version in [ClusterVersion::LOWEST, ClusterVersion::LATEST] {
        let mut view = at(version, agent());
        assert_eq!(shared_version(&view), version);
        linked(&mut view, "us", US, WALL);
        assert_eq!(shared_version(&view), version);
    }
}

#[test]
fn a_local_bucket_is_not_shared_until_all_regions_have_the_latest_version() {
    let bucket = "cache".parse().unwrap();
    let mut view = agent();
    linked(&mut view, "us", US, WALL);
    assert_eq!(links::finalize(&view, &[US].into(), WALL), None);
    let local = set_regions(&view, &bucket, Regions::None, WALL).unwrap().unwrap();
    view.apply(local, NOW).unwrap();
    let local = set_default_regions(&view, Regions::None, WALL).unwrap().unwrap();
    view.apply(local, NOW).unwrap();

    let mut view = at(ClusterVersion::LATEST, view);
    assert_eq!(shared_version(&view), ClusterVersion::LOWEST);
    let shared = BucketPatch { regions: Some(Regions::All), ..BucketPatch::default() };
    assert_eq!(patch(&view, &bucket, &shared, WALL), Err(BucketError::AwaitsRegions));
    assert_eq!(set_regions(&view, &bucket, Regions::All, WALL), Err(BucketError::AwaitsRegions));
    assert_eq!(set_default_regions(&view, Regions::All, WALL), Err(LinkError::AwaitsRegions));

    assert_eq!(links::finalize(&view, &[].into(), WALL), None);
    view.apply(links::finalize(&view, &[US].into(), WALL).unwrap(), NOW).unwrap();
    assert_eq!(shared_version(&view), ClusterVersion::LATEST);
    assert!(set_regions(&view, &bucket, Regions::All, WALL).unwrap().is_some());
}
