//! A host that starts with an empty volume: when it replaces its former self, and when it is ready.

use dynamo_core::membership::auto_join::{self, Waiting};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::view::Membership;
use dynamo_core::operators::replacement::{
    Inventories, check, has_wrong_identity, is_rebuilt, unready_reason,
};
use dynamo_core::params::{BucketProps, Quorum, WriteQuorum};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::repair::transfer::holders::{Offers, Part};
use dynamo_core::ring::RingVersion;

use crate::membership::cluster::{NOW, at_rest, commit, inventory, on_host, with_n};
use crate::membership::support::{WALL, founding, node, partitions};

/// The new node on the host of node 0.
const NEW: usize = 9;

fn emptied(members: usize, props: &[(&str, BucketProps)]) -> Membership {
    at_rest(on_host(NEW, 0), members, props)
}

fn responses(view: &ClusterView, nodes: impl IntoIterator<Item = usize>) -> Inventories {
    nodes.into_iter().chain([NEW]).map(|index| (node(index), inventory(view, index))).collect()
}

fn judge(view: &ClusterView, inventories: &Inventories) -> Result<(), Waiting> {
    check(view, node(0), node(NEW), inventories, &inventories.keys().copied().collect())
}

#[test]
fn every_quorum_write_must_be_on_a_store_that_confirms_it() {
    let w = |n, count| BucketProps { w: WriteQuorum::Of(Quorum::Count(count)), ..with_n(n) };
    let rows: [(usize, BucketProps, &[usize], bool); 9] = [
        (3, with_n(3), &[1, 2], true),
        (3, with_n(3), &[1], false),
        (3, w(3, 1), &[1, 2], true),
        (3, w(3, 3), &[1], false),
        (3, with_n(2), &[1, 2], true),
        (3, with_n(1), &[1, 2], false),
        (5, with_n(5), &[1, 2, 3, 4], true),
        (5, w(5, 2), &[1, 2, 3, 4], true),
        (5, with_n(5), &[1, 2, 3], false),
    ];
    for (members, props, confirming, is_safe) in rows {
        let view = emptied(members, &[("b", props)]).cluster_view().unwrap();
        let verdict = judge(&view, &responses(&view, confirming.iter().copied()));
        assert_eq!(verdict.is_ok(), is_safe, "{props:?} {confirming:?}: {verdict:?}");
    }
}

#[test]
fn an_advertisement_confirms_nothing() {
    let view = emptied(3, &[]).cluster_view().unwrap();
    let only_copy = Err(Waiting::OnlyCopy { partitions: 64, bucket: None });
    let mut wiped = responses(&view, [1, 2]);
    wiped.insert(node(2), inventory(&view, NEW));
    assert_eq!(judge(&view, &wiped), only_copy, "its store is empty too");
    let mut other_ring = responses(&view, [1, 2]);
    other_ring.get_mut(&node(2)).unwrap().ring = RingVersion::default();
    assert_eq!(judge(&view, &other_ring), only_copy);
}

#[test]
fn a_bucket_counts_before_its_properties_arrive() {
    let informed = emptied(3, &[("one", with_n(1))]).cluster_view().unwrap();
    let view = emptied(3, &[]).cluster_view().unwrap();
    let verdict = judge(&view, &responses(&informed, [1, 2]));
    assert!(matches!(verdict, Err(Waiting::OnlyCopy { bucket: Some(_), .. })), "{verdict:?}");
}

#[test]
fn a_node_that_shares_no_partition_may_have_been_a_fallback() {
    // Nodes 0 and 3 are in one zone.
    let view = emptied(6, &[]).cluster_view().unwrap();
    assert_eq!(judge(&view, &responses(&view, 1..6)), Ok(()));
    let verdict = judge(&view, &responses(&view, [1, 2, 4, 5]));
    assert_eq!(verdict, Err(Waiting::OtherSilent("n3".into())));
}

#[test]
fn hints_are_delivered_first_if_the_cluster_has_fallbacks() {
    for (members, expected) in [(3, Ok(())), (4, Err(Waiting::Hints("n1".into())))] {
        let view = emptied(members, &[]).cluster_view().unwrap();
        let (all, handed_off) = (responses(&view, 1..members), (2..members).map(node).collect());
        assert_eq!(check(&view, node(0), node(NEW), &all, &handed_off), expected);
    }
}

#[test]
fn partitions_that_it_was_handing_over_reach_their_owners_first() {
    let mut view = emptied(4, &[]);
    commit(&mut view, &[StagedChange::SetWeight { node: node(0), weight: 0 }]);
    let (before, view) = (emptied(4, &[]).cluster_view().unwrap(), view.cluster_view().unwrap());
    let mut moving = responses(&before, 1..4);
    moving.values_mut().for_each(|document| document.ring = view.version());
    assert!(matches!(judge(&view, &moving), Err(Waiting::OnlyCopy { .. })));
    assert_eq!(judge(&view, &responses(&view, 1..4)), Ok(()));
}

#[test]
fn only_the_same_host_is_replaced_and_only_if_it_is_silent() {
    let view = emptied(3, &[]).cluster_view().unwrap();
    assert_eq!(judge(&view, &responses(&view, [0, 1, 2])), Err(Waiting::StillRunning(node(0))));
    let mut elsewhere = responses(&view, [1, 2]);
    elsewhere.remove(&node(NEW));
    assert_eq!(judge(&view, &elsewhere), Err(Waiting::OwnAddress));
    let mut moved = on_host(NEW, 0);
    moved.addresses.storage = Some("other:7710".into());
    let view = at_rest(moved, 3, &[]).cluster_view().unwrap();
    assert_eq!(judge(&view, &responses(&view, [1, 2])), Err(Waiting::OtherAddress(node(0))));
}

#[test]
fn one_event_replaces_and_removes_and_the_host_is_ready_only_when_rebuilt() {
    let mut view = emptied(4, &[]);
    commit(&mut view, &[StagedChange::SetWeight { node: node(0), weight: 70 }]);
    let (before, mut store) = (view.cluster_view().unwrap(), Inventory::empty(partitions()));
    assert!(unready_reason(&before, node(NEW), true).is_some());
    assert!(!is_rebuilt(&before, node(NEW), &store), "a candidate needs nothing yet");
    assert!(has_wrong_identity(&before, node(NEW)) && !has_wrong_identity(&before, node(0)));
    let delta = auto_join::replace(&view, node(0), founding(), WALL, NOW).unwrap();
    assert_eq!(delta.events.len(), 1);
    view.apply(delta, NOW).unwrap();
    let after = view.cluster_view().unwrap();
    assert!(after.is_force_removed(node(0)) && unready_reason(&after, node(0), false).is_some());
    assert!(has_wrong_identity(&after, node(0)) && !has_wrong_identity(&after, node(NEW)));
    assert_eq!(after.node(node(NEW)).unwrap().weight, 70);
    assert!(store.adopt(&after, node(NEW)).gained && !is_rebuilt(&after, node(NEW), &store));
    assert!(unready_reason(&after, node(NEW), true).is_some());
    assert!(is_rebuilt(&after, node(NEW), &Inventory::founding(&after, node(NEW))));
    assert_eq!(unready_reason(&after, node(NEW), false), None);
}

#[test]
fn a_spare_host_is_ready() {
    let view = at_rest(on_host(NEW, NEW), 3, &[]).cluster_view().unwrap();
    assert_eq!(unready_reason(&view, node(NEW), true), None);
}

#[test]
fn a_transfer_of_two_replicas_does_not_wait_for_a_lost_volume() {
    for (host, is_enough) in [(0, true), (NEW, false)] {
        let view = at_rest(on_host(NEW, host), 4, &[("b", with_n(2))]).cluster_view().unwrap();
        let mut offers = Offers::default();
        (1..4).for_each(|at| offers.answered(node(at), Some(inventory(&view, at)), NOW));
        let mut parts =
            partitions().iter().map(|partition| Part { partition, bucket: "b".parse().ok(), n: 2 });
        let part = parts.find(|part| part.owners(&view).contains(&node(0))).unwrap();
        let holders = offers.holders(&view, node(8), &part, NOW, &|other| other != node(0));
        assert_eq!(holders.suffice(2, |_| true), is_enough, "{holders:?}");
    }
}
