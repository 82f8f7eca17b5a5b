//! When a replica that has lost a record counts again.

use std::time::Duration;

use dynamo_core::id::{KeyHash, NodeId, PutId};
use dynamo_core::repair::survey::restore::rollback::blind_delete;
use dynamo_core::replica::damage::{Exposure, Finding, Fragment, INQUIRY_PUT, LossInquiry, Stake};
use dynamo_core::requests::quorum::ReplicaReply;
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::idempotency::cache::{DedupCache, PutsOf};
use dynamo_core::versions::messages::placement::Placement;

const ME: NodeId = NodeId(0);

/// An inquiry with one letter for each other owner: intact, absent, fragment, unreadable or silent.
fn inquiry(peers: &str, stake: Stake, fragment: Option<Fragment>) -> LossInquiry {
    let owners: Vec<NodeId> = (0..=peers.len() as u128).map(NodeId).collect();
    let sets = ReplicaSets { holders: owners.clone(), owners, ..ReplicaSets::default() };
    let mut inquiry = LossInquiry::new(ME, &sets, stake, fragment);
    for (node, peer) in (1..).map(NodeId).zip(peers.chars()) {
        let record = blind_delete(WallMs(1), 1);
        let reply = match peer {
            'i' | 'f' => ReplicaReply::Record { record, holds: peer == 'i' },
            'a' | 'u' => ReplicaReply::Absent { holds: peer == 'a' },
            _ => continue,
        };
        inquiry.on_reply(node, reply);
    }
    inquiry
}

fn finding(inquiry: LossInquiry) -> String {
    finding_with(inquiry, PutsOf::default(), 0)
}

fn finding_with(inquiry: LossInquiry, puts: PutsOf<'_>, lost_s: u64) -> String {
    match inquiry.finish(puts, Duration::from_secs(lost_s)) {
        Finding::Open => "open".to_owned(),
        Finding::NoCopy => "no copy".to_owned(),
        Finding::Repair(records) => format!("merge {}", records.len()),
    }
}

#[test]
fn a_holder_needs_enough_replies_and_one_intact_copy() {
    for (peers, expected) in [
        ("", "no copy"),
        ("i", "merge 1"),
        ("s", "open"),
        ("ia", "merge 1"),
        ("is", "open"),
        ("if", "merge 2"),
        ("iu", "merge 1"),
        ("aa", "no copy"),
        ("ff", "no copy"),
        ("iiis", "merge 3"),
        ("iius", "open"),
        ("iiss", "open"),
    ] {
        let found = finding(inquiry(peers, Stake::Holder, Some(Fragment::Partial)));
        assert_eq!(found, expected, "{peers}");
    }
}

#[test]
fn a_restore_replaces_the_intact_copy_but_not_the_replies() {
    for (peers, expected) in [("", "merge 0"), ("uf", "merge 1"), ("is", "open")] {
        let found = finding(inquiry(peers, Stake::Holder, Some(Fragment::Restored)));
        assert_eq!(found, expected, "{peers}");
    }
}

#[test]
fn a_write_that_no_peer_has_is_awaited_while_it_can_be_acknowledged() {
    let (key, mut cache) = (KeyHash(1), DedupCache::default());
    cache.follow(WallMs(0), Mono(0), WallMs(3_600_000));
    let found = |cache: &DedupCache, fragment| {
        finding_with(inquiry("ii", Stake::Holder, fragment), cache.of(key), 59)
    };
    cache.learn(key, &blind_delete(WallMs(1), 1), &[], Mono(0));
    assert_eq!(found(&cache, None), "merge 2");
    cache.learn(key, &blind_delete(WallMs(2), 2), &[], Mono(0));
    assert_eq!(found(&cache, None), "open");
    assert_eq!(found(&cache, Some(Fragment::Restored)), "merge 2");
    assert_eq!(finding_with(inquiry("ii", Stake::Holder, None), cache.of(key), 60), "merge 2");
    cache.expire(Mono(0).plus(Duration::from_secs(661)));
    assert!(!cache.of(key).is_empty());
    assert_eq!(found(&cache, None), "merge 2");
}

#[test]
fn only_a_holder_waits_for_an_operator() {
    assert_eq!(finding(inquiry("aa", Stake::Pending, None)), "merge 0");
    assert_eq!(finding(inquiry("is", Stake::Pending, None)), "open");
    assert_eq!(finding(inquiry("ss", Stake::Outsider, None)), "merge 0");
}

#[test]
fn an_owner_in_the_ring_of_a_peer_counts_as_silent() {
    let mut inquiry = inquiry("if", Stake::Holder, None);
    inquiry.on_placement(Placement { owners: vec![ME, NodeId(1), NodeId(9)], holders: Vec::new() });
    assert_eq!(finding(inquiry), "open");
}

#[test]
fn nobody_is_asked_while_too_few_are_reachable() {
    let inquiry = inquiry("ss", Stake::Holder, None);
    assert_eq!(inquiry.to_ask(|_| true), [NodeId(1), NodeId(2)]);
    assert_eq!(inquiry.to_ask(|node| node == NodeId(1)), []);
}

#[test]
fn writes_and_inquiries_get_a_fragment_and_gets_do_not() {
    let exposures = [Some(PutId(7)), Some(INQUIRY_PUT), None].map(|put| Exposure::of(None, put));
    assert_eq!(exposures, [Exposure::Fragment, Exposure::Fragment, Exposure::Refusal]);
}
