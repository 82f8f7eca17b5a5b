//! Links with other regions, as agents make, gossip and forget them.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::limits::LINKS_MAX;
use dynamo_core::membership::history::Event;
use dynamo_core::membership::links::{self, LinkError, forget};
use dynamo_core::membership::messages::gossip::{
    GOSSIP_PROTOCOL_BUCKETS, GossipBody, GossipMessage,
};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::{Mono, WallMs};

use crate::membership::support::{WALL, founded, node, partitions, state, store};

const NOW: Mono = Mono(1);
const US: ClusterId = ClusterId(77);

/// A cluster of one host.
fn agent() -> Membership {
    agent_of(founded(1).events().map(|event| (**event).clone()).collect())
}

pub(super) fn agent_of(events: Vec<Event>) -> Membership {
    let mut view = Membership::new(state(0), NOW);
    view.apply(Delta { events, ..Delta::default() }, NOW).unwrap();
    let mut store = store(0, Some(PartitionSet::full(partitions())));
    store.buckets = Some(ByBucket::all(PartitionSet::full(partitions())));
    view.apply(view.describe(|state| state.store = Some(store)).unwrap(), NOW).unwrap();
    view
}

/// Links a cluster of the release before.
fn link(
    view: &Membership,
    name: &str,
    cluster: ClusterId,
    wall: WallMs,
) -> Result<Option<Delta>, LinkError> {
    links::link(view, name, cluster, ClusterVersion::FIRST, wall)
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
fn the_second_format_of_crdts_waits_for_all_regions() {
    let allows = |view: &Membership| view.cluster_view().unwrap().allows_second_crdt();
    let handshake = |view: &Membership| links::link(view, "us", US, ClusterVersion::LATEST, WALL);
    let mut view = agent();
    linked(&mut view, "us", US, WALL);
    assert_eq!(handshake(&view), Ok(None), "earlier releases would refuse the fact");

    let cluster_version = Some(ClusterVersion::LATEST);
    view.apply(Delta { cluster_version, ..Delta::default() }, NOW).unwrap();
    assert_eq!(link(&view, "us", US, WALL), Ok(None));
    assert!(!allows(&view));
    view.apply(handshake(&view).unwrap().unwrap(), NOW).unwrap();
    assert!(allows(&view));
    assert_eq!(link(&view, "eu", ClusterId(8), WALL), Err(LinkError::RegionNotFinalized));
}

#[test]
fn a_link_is_gossiped_in_a_version_that_earlier_releases_refuse() {
    let mut view = agent();
    let delta = linked(&mut view, "us", US, WALL);
    let names: Vec<&String> = delta.buckets.keys().collect();
    assert_eq!(names, [&format!("_linked.{}4d.us", "0".repeat(30))]);
    let (stamp, give) = (view.my_state().stamp, GossipBody::Give(delta));
    let message = GossipMessage::seal(view.cluster(), node(0), stamp, give);
    assert_eq!(message.protocol, GOSSIP_PROTOCOL_BUCKETS);
}
