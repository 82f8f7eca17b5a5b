//! When a host may give up a damaged store, or delete one that was set aside.

use std::time::Duration;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::id::NodeId;
use dynamo_core::limits::LAST_COPY_WAIT_MS;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::last_copy::Obstacle::{
    AgeUnchecked, NoRing, NoWitness, OnlyCopy, OtherOwner, Unvouched,
};
use dynamo_core::operators::last_copy::Step::{Delete, SetAside};
use dynamo_core::operators::last_copy::{Inquiry, Obstacle, Witness, Witnesses};
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::ring::{PartitionSet, RingVersion};

use self::Peer::{Checking, Emptied, Failing, Full, Later, OtherRing, Serving, Silent};
use crate::membership::cluster::{at_rest, inventory, on_host, with_n};
use crate::membership::support::node;

const WAIT: Duration = Duration::from_millis(LAST_COPY_WAIT_MS);
const EARLY: Duration = Duration::from_millis(LAST_COPY_WAIT_MS - 1);

/// A node that holds nothing.
const STRANGER: usize = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Peer {
    Serving,
    Full,
    Silent,
    Failing,
    /// Its store is in a state of a later release.
    Later,
    /// Its age check has not ended.
    Checking,
    /// It is still advertised as a holder.
    Emptied,
    OtherRing,
}

/// Node 0 and its peers, with a bucket of `n` copies beside the default of three.
fn cluster(peers: usize, n: u8) -> ClusterView {
    at_rest(on_host(0, 0), 1 + peers, &[("b", with_n(n))]).cluster_view().unwrap()
}

fn witnesses(view: &ClusterView, peers: &[Peer]) -> Witnesses {
    let witness = |(index, peer): (usize, &Peer)| {
        let mut partitions = inventory(view, if *peer == Emptied { STRANGER } else { index });
        if *peer == OtherRing {
            partitions.ring = RingVersion::default();
        }
        let store = match peer {
            Full => StoreStatus::Full,
            Failing => StoreStatus::ReadOnly,
            Later => StoreStatus::Unknown,
            _ => StoreStatus::Healthy,
        };
        let is_checked = *peer != Checking;
        (node(index), Witness { store, is_checked, partitions })
    };
    (1..).zip(peers).filter(|(_, peer)| **peer != Silent).map(witness).collect()
}

fn after(name: &str) -> Result<(), Obstacle> {
    Err(OtherOwner(name.to_owned()))
}

#[test]
fn files_are_given_up_only_while_others_vouch() {
    // The peers, the result before the wait has ended, and the one after it.
    let mut rows = vec![
        (vec![], Err(NoWitness), Err(NoWitness)),
        (vec![Serving], Ok(()), Ok(())),
        (vec![Serving, Serving], Ok(()), Ok(())),
        (vec![Full, Full], Ok(()), Ok(())),
    ];
    for peer in [Silent, Failing, Later, Checking, Emptied, OtherRing] {
        rows.push((vec![Serving, peer], after("n2"), Ok(())));
        let all = cluster(2, 3).partitions().iter().count();
        let refusal = Err(if peer == Emptied { Unvouched(all) } else { NoWitness });
        rows.push((vec![peer, peer], refusal.clone(), refusal));
    }
    let absent = Err(AgeUnchecked("n2".to_owned()));
    rows.push((vec![Checking, Silent], absent.clone(), absent));
    for (peers, early, late) in rows {
        let view = cluster(peers.len(), 3);
        for step in [SetAside, Delete] {
            let mut inquiry = Inquiry::new(node(0), step);
            let mut judge = |waited| inquiry.judge(&view, &witnesses(&view, &peers), waited);
            assert_eq!(judge(EARLY), early, "{peers:?}");
            assert_eq!(judge(WAIT), late, "{peers:?}");
        }
    }
}

#[test]
fn every_bucket_needs_a_holder_unless_it_has_one_copy_by_choice() {
    let judge = |n, step, peers: &[Peer]| {
        let view = cluster(peers.len(), n);
        Inquiry::new(node(0), step).judge(&view, &witnesses(&view, peers), WAIT)
    };
    assert_eq!(judge(1, SetAside, &[Serving, Serving]), Ok(()));
    assert_eq!(judge(1, Delete, &[Serving, Serving]), Err(OnlyCopy));
    assert_eq!(judge(2, SetAside, &[Serving, Serving]), Ok(()));
    assert!(
        matches!(judge(2, SetAside, &[Silent, Serving]), Err(Unvouched(_)))
            || matches!(judge(2, SetAside, &[Serving, Silent]), Err(Unvouched(_)))
    );
    let one_of_many = [Serving, Silent, Silent, Silent, Silent];
    assert!(matches!(judge(3, SetAside, &one_of_many), Err(Unvouched(_))));
}

#[test]
fn a_default_of_one_copy_keeps_a_host_waiting() {
    let mut snapshot = cluster(2, 3).to_snapshot();
    snapshot.defaults = with_n(1);
    snapshot.nodes.iter_mut().for_each(|node| node.buckets = None);
    let view = ClusterView::from_snapshot(snapshot).unwrap();
    let all = witnesses(&view, &[Serving, Serving]);
    assert!(matches!(Inquiry::new(node(0), SetAside).judge(&view, &all, WAIT), Err(Unvouched(_))));
}

#[test]
fn an_owner_that_has_rebuilt_meanwhile_does_not_end_the_wait() {
    let view = cluster(2, 3);
    for (before, expected) in [(Emptied, after("n2")), (Failing, Ok(())), (Silent, Ok(()))] {
        let mut inquiry = Inquiry::new(node(0), SetAside);
        inquiry.judge(&view, &witnesses(&view, &[Serving, before]), Duration::ZERO).unwrap_err();
        let all = witnesses(&view, &[Serving, Serving]);
        assert_eq!(inquiry.judge(&view, &all, EARLY), expected, "{before:?}");
        assert_eq!(inquiry.judge(&view, &all, WAIT), Ok(()));
    }
}

#[test]
fn time_without_a_witness_does_not_count_as_waiting() {
    let view = cluster(2, 3);
    let mut inquiry = Inquiry::new(node(0), SetAside);
    let mut judge = |peers: &[Peer], age| inquiry.judge(&view, &witnesses(&view, peers), age);
    assert_eq!(judge(&[Failing, Failing], 2 * WAIT), Err(NoWitness));
    assert_eq!(judge(&[Serving, Failing], 2 * WAIT + EARLY), after("n2"));
    assert_eq!(judge(&[Serving, Failing], 3 * WAIT), Ok(()));
}

#[test]
fn time_without_a_ring_does_not_count_as_waiting() {
    let view = cluster(2, 3);
    let peers = witnesses(&view, &[Serving, Failing]);
    let mut inquiry = Inquiry::new(node(0), SetAside);
    assert_eq!(inquiry.begin_round(None, 2 * WAIT).err(), Some(NoRing));
    assert_eq!(inquiry.judge(&view, &peers, 2 * WAIT + EARLY), after("n2"));
    assert_eq!(inquiry.judge(&view, &peers, 3 * WAIT), Ok(()));
}

#[test]
fn a_former_holder_is_awaited_as_an_owner_is() {
    let mut snapshot = cluster(2, 3).to_snapshot();
    let mut former = snapshot.nodes[2].clone();
    former.id = NodeId(u128::MAX);
    former.name = "n3".to_owned();
    former.buckets = Some(ByBucket::all(PartitionSet::full(snapshot.partitions)));
    snapshot.nodes.push(former);
    let view = ClusterView::from_snapshot(snapshot).unwrap();
    let owners = witnesses(&view, &[Serving, Serving]);
    let mut inquiry = Inquiry::new(node(0), SetAside);
    assert_eq!(inquiry.judge(&view, &owners, EARLY), after("n3"));
    assert_eq!(inquiry.judge(&view, &owners, WAIT), Ok(()));
}

#[test]
fn the_ring_of_another_cluster_permits_nothing() {
    let view = cluster(2, 3);
    let all = witnesses(&view, &[Serving, Serving]);
    assert_eq!(Inquiry::new(node(STRANGER), SetAside).judge(&view, &all, WAIT), Err(NoRing));
}
