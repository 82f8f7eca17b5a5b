//! A snapshot that has missed a round is rebuilt only if its peers have all its data.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::regions::restore::predates_announcements;
use dynamo_core::repair::messages::reap::HorizonResponse;
use dynamo_core::repair::reap::age::AgeCheck;
use dynamo_core::repair::reap::spread::is_uninformed;

use super::*;

#[test]
fn a_store_is_rebuilt_only_if_that_loses_nothing() {
    let (check, view) = (AgeCheck::start(node(1), THEN, now()).unwrap(), view(&[1, 2, 3]));
    let idle = HorizonResponse { is_complete: true, ..HorizonResponse::default() };
    let others = vec![idle; check.open(&view).len() - 1];
    let rebuilds = |view: &ClusterView, last| {
        check.should_rebuild(view, &[others.as_slice(), &[last]].concat(), now())
    };
    let reaped = |at| HorizonResponse { reaped_at: Some(at), ..idle };
    assert!(rebuilds(&view, reaped(now())));
    assert!(!rebuilds(&view, idle));
    assert!(!rebuilds(&view, reaped(THEN.plus(Duration::from_secs(90)))), "it took part");
    assert!(!rebuilds(&view, reaped(now().plus(GRACE))), "a wrong clock");
    assert!(!rebuilds(&view, HorizonResponse { is_complete: false, ..reaped(now()) }));
    assert!(!check.should_rebuild(&view, &[reaped(now())], now()), "peers are down");
    let all = vec![reaped(now()); others.len() + 1];
    assert!(!check.should_rebuild(&view, &all, now().plus(GRACE)), "it has served since");

    let mut single = view.to_snapshot();
    single.buckets.insert("one".to_owned(), BucketProps { n: 1, ..single.defaults });
    assert!(!rebuilds(&ClusterView::from_snapshot(single).unwrap(), reaped(now())));
}

#[test]
fn a_damaged_peer_is_asked_again_and_does_not_keep_the_store_from_vouching() {
    let view = view(&[1, 2, 3]);
    let mut check = AgeCheck::start(node(1), THEN, now()).unwrap();
    let peers = check.open(&view);
    let damaged = HorizonResponse { is_empty: true, is_damaged: true, ..Default::default() };
    for peer in &peers {
        assert!(!check.awaits_only_damaged(&view));
        assert!(!check.on_horizon(*peer, damaged, now()));
    }
    assert!(check.awaits_only_damaged(&view));
    assert_eq!(check.open(&view), peers);
    assert!(check.must_wait(&view, Some(0)), "it may be an old snapshot");
    let reaped = HorizonResponse { horizon: Some(now()), ..Default::default() };
    assert!(check.on_horizon(peers[0], reaped, now()));
}

#[test]
fn a_snapshot_waits_for_a_peer_that_knows_of_removals() {
    let waits = |version, spread_by| {
        let mut check = AgeCheck::start(node(1), THEN, now()).unwrap();
        let is_uninformed = is_uninformed(version, spread_by);
        let response = HorizonResponse { spread_by, is_uninformed, ..Default::default() };
        assert!(!check.on_horizon(node(2), response, now()));
        // The snapshot may be from before the finalization.
        check.must_wait(&view_at(ClusterVersion::V0_9), Some(0))
    };
    assert!(waits(ClusterVersion::V0_10, None));
    assert!(!waits(ClusterVersion::V0_10, Some(THEN)));
    assert!(!waits(ClusterVersion::V0_9, None), "no store has a `spread_by` under version 7");
}

fn view_at(version: ClusterVersion) -> ClusterView {
    let mut snapshot = view(&[1, 2, 3]).to_snapshot();
    snapshot.cluster_version = version;
    ClusterView::from_snapshot(snapshot).unwrap()
}

#[test]
fn only_a_store_from_before_all_announcements_needs_no_source() {
    let [old, new] = [ClusterVersion::V0_9, ClusterVersion::V0_10];
    assert!(predates_announcements(ClusterVersion::FIRST, &view_at(new), true, false), "a founder");
    assert!(
        predates_announcements(old, &view_at(new), false, true),
        "it had data before the finalization"
    );
    assert!(
        !predates_announcements(ClusterVersion::FIRST, &view_at(new), false, false),
        "a new store"
    );
    assert!(!predates_announcements(new, &view_at(new), false, true), "it has got its data since");
    assert!(!predates_announcements(old, &view_at(old), true, true));
}
