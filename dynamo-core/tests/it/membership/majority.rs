//! Patches of bucket properties, and the exchange with a majority around them.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::membership::buckets::majority::{Exchange, NoMajority};
use dynamo_core::membership::buckets::{self, BucketError};
use dynamo_core::membership::gossip::{Gossip, seal};
use dynamo_core::membership::history::Change;
use dynamo_core::membership::registers::BucketEntry;
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::time::Mono;

use crate::membership::support::{WALL, event, founded, node, state};

const NOW: Mono = Mono(1);

/// Three agents of a cluster with four members.
fn agents() -> [Membership; 3] {
    [0, 1, 2].map(|number| {
        let mut view = Membership::new(state(number), NOW);
        let events = founded(4).events().map(|event| (**event).clone()).collect();
        let cluster_version = Some(ClusterVersion::LOWEST);
        view.apply(Delta { events, cluster_version, ..Delta::default() }, NOW).unwrap();
        view
    })
}

fn patch(view: &mut Membership, json: &str) -> Result<BucketEntry, BucketError> {
    let patch = serde_json::from_str(json).unwrap();
    let delta = buckets::patch(view, &"b".parse().unwrap(), &patch, WALL)?;
    view.apply(delta.unwrap_or_default(), NOW).unwrap();
    Ok(view.registers().buckets["b"].clone())
}

fn ask(exchange: &mut Exchange, view: &mut Membership, peer: &mut Membership, sends_own: bool) {
    let request = Exchange::request(view, &["b".to_owned()], sends_own);
    let reply = Gossip::new().on_request(peer, request, NOW).unwrap();
    assert!(sends_own || reply.judged.accept.is_empty(), "a read needs no disk");
    peer.apply(reply.judged.accept, NOW).unwrap();
    let news = exchange.on_response(view, seal(peer, reply.body));
    view.apply(news.unwrap_or_default(), NOW).unwrap();
}

#[test]
fn a_patch_builds_on_what_a_majority_knows() {
    let [mut stale, mut current, mut other] = agents();
    let all = r#"{"delete_wins":true,"feed_s":600,"touch_interval_s":9,"regions":"none","r":3}"#;
    let mut expected = patch(&mut current, all).unwrap();
    let mut exchange = Exchange::new(&stale);
    for _ in 0..2 {
        ask(&mut exchange, &mut stale, &mut current, false);
        assert_eq!(exchange.check(), Err(NoMajority { reached: 2, members: 4 }));
    }
    ask(&mut exchange, &mut stale, &mut other, false);
    assert_eq!(exchange.check(), Ok(()));
    assert!(matches!(patch(&mut stale, r#"{"n":2}"#), Err(BucketError::Props("r", _))));

    let patched = patch(&mut stale, r#"{"ttl_s":60}"#).unwrap();
    expected.props.as_mut().unwrap().ttl_s = 60;
    assert_eq!(patched, BucketEntry { stamp: patched.stamp, ..expected });
    ask(&mut Exchange::new(&stale), &mut stale, &mut current, true);
    assert_eq!(current.registers().buckets["b"], patched);
    assert!(!patch(&mut stale, r#"{"reconciliation":"siblings"}"#).unwrap().delete_wins);
}

#[test]
fn a_member_with_a_later_history_or_version_does_not_count() {
    let leave = event(&founded(4), node(1), vec![Change::Leave { node: node(3), forced: true }]);
    for news in [
        Delta { events: vec![leave], ..Delta::default() },
        Delta { cluster_version: Some(ClusterVersion::LATEST), ..Delta::default() },
    ] {
        let [mut stale, mut current, _] = agents();
        current.apply(news, NOW).unwrap();
        let mut exchange = Exchange::new(&stale);
        ask(&mut exchange, &mut stale, &mut current, false);
        assert!(exchange.is_behind());
        assert_eq!(exchange.check(), Err(NoMajority { reached: 1, members: 4 }));
    }
}
