//! A snapshot that has missed a round is rebuilt only if its peers have all its data.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::limits::AGE_ANSWER_LIFETIME;
use dynamo_core::membership::successions::Successions;
use dynamo_core::regions::recovery::Recovery;
use dynamo_core::regions::restore::{
    ClockReading, DataStatus, RestoreCheck, UseTimes, predates_announcements, wait_of_empty_store,
};
use dynamo_core::repair::messages::reap::HorizonResponse;
use dynamo_core::repair::reap::age::{AgeCheck, SetBack};
use dynamo_core::time::Mono;

use super::*;

#[test]
fn a_store_is_rebuilt_only_if_that_loses_nothing() {
    let (check, view) = (AgeCheck::new(node(1), THEN, now()), view(&[1, 2, 3]));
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
    let mut check = AgeCheck::new(node(1), THEN, now());
    let peers = check.open(&view);
    let damaged = HorizonResponse { is_empty: true, is_damaged: true, ..Default::default() };
    for peer in &peers {
        assert!(!check.awaits_only_damaged(&view));
        assert!(!check.on_horizon(*peer, damaged));
    }
    assert!(check.awaits_only_damaged(&view));
    assert_eq!(check.open(&view), peers);
    assert!(check.must_wait(&view, Some(0)), "it may be an old snapshot");
    let reaped = HorizonResponse { horizon: Some(now()), ..Default::default() };
    assert!(check.on_horizon(peers[0], reaped));
}

#[test]
fn a_snapshot_waits_for_a_peer_that_knows_of_removals() {
    let waits = |spread_by: Option<WallMs>| {
        let mut check = AgeCheck::new(node(1), THEN, now());
        let is_uninformed = spread_by.is_none();
        let response = HorizonResponse { spread_by, is_uninformed, ..Default::default() };
        assert!(!check.on_horizon(node(2), response));
        check.must_wait(&view(&[1, 2, 3]), Some(0))
    };
    assert!(waits(None));
    assert!(!waits(Some(THEN)));
}

#[test]
fn an_empty_store_waits_only_if_a_peer_may_rely_on_a_former_one() {
    let wait = |view: Option<&ClusterView>| wait_of_empty_store(node(0), StoreId(7), view);
    let ring = view(&[1, 2, 3]);
    assert_eq!(wait(None), AGE_ANSWER_LIFETIME);
    assert_eq!(wait(Some(&ring)), AGE_ANSWER_LIFETIME);

    let mut founded = ring.to_snapshot();
    founded.nodes[0].founding_store = Some(StoreId(7));
    assert_eq!(wait(Some(&ClusterView::from_snapshot(founded).unwrap())), Duration::ZERO);

    let mut alone = ring.to_snapshot();
    alone.nodes.truncate(1);
    alone.owners.fill(Some(0));
    assert_eq!(wait(Some(&ClusterView::from_snapshot(alone).unwrap())), Duration::ZERO);
}

#[test]
fn only_a_store_from_before_all_announcements_needs_no_source() {
    let [none, old, new] = [ClusterVersion::FIRST, ClusterVersion(7), ClusterVersion::V0_10];
    assert!(predates_announcements(none, true, false), "a founder");
    assert!(predates_announcements(old, false, true), "it had data before the upgrade");
    assert!(!predates_announcements(none, false, false), "a new store");
    assert!(!predates_announcements(new, false, true), "it has got its data since");
}

pub(super) fn reading(wall: WallMs, is_cluster_time: bool) -> ClockReading {
    ClockReading { mono: Mono(0), wall, is_cluster_time }
}

/// The check of the store of node 1, which was last used at [`THEN`].
fn restore_check(view: &ClusterView, now: ClockReading) -> RestoreCheck {
    let times = UseTimes { in_use: Some(THEN), ..UseTimes::default() };
    let recovery = Recovery { grace_ms: Some(1), ..Recovery::default() };
    RestoreCheck::start(node(1), times, &recovery, view, now).0
}

pub(super) fn told(spread_by: WallMs) -> HorizonResponse {
    HorizonResponse { spread_by: Some(spread_by), ..HorizonResponse::default() }
}

#[test]
fn a_waiting_store_asks_a_peer_again_that_was_no_witness() {
    let (view, now) = (view(&[1, 2, 3]), reading(now(), true));
    let mut check = restore_check(&view, now);
    check.on_response(
        node(2),
        HorizonResponse { is_empty: true, ..Default::default() },
        &view,
        now,
    );
    assert_eq!(check.conclude(&view, now), DataStatus::Unverified);
    assert!(check.open(node(1), &view).contains(&node(2)));
    check.on_response(node(2), told(WallMs(0)), &view, now);
    assert_eq!(check.conclude(&view, now), DataStatus::Checking);
}

#[test]
fn an_answer_expires_until_all_nodes_have_responded() {
    let (view, now) = (view(&[1, 2, 3]), reading(now(), true));
    let expired = now.mono.plus(AGE_ANSWER_LIFETIME);
    let mut check = restore_check(&view, now);
    check.on_response(node(2), told(WallMs(0)), &view, now);
    assert!(check.may_share_with(node(2), now.mono) && !check.may_share_with(node(2), expired));
    for peer in check.open(node(1), &view) {
        check.on_response(peer, told(WallMs(0)), &view, now);
    }
    assert_eq!(check.conclude(&view, now), DataStatus::Verified);
    assert!(check.may_share_with(node(2), expired) && check.open(node(1), &view).is_empty());
}

#[test]
fn only_the_time_of_the_cluster_ends_the_check_of_a_short_pause() {
    let view = view(&[1, 2, 3]);
    for (corrected, status) in [(THEN, DataStatus::Verified), (now(), DataStatus::Checking)] {
        let mut check = restore_check(&view, reading(THEN, false));
        assert_eq!(check.conclude(&view, reading(THEN, false)), DataStatus::Checking);
        let response = HorizonResponse { clock: Some(now()), ..told(now()) };
        check.on_response(node(2), response, &view, reading(THEN, false));
        assert!(!check.may_reap(&view));
        assert!(!check.may_share_with(node(2), Mono(0)) && check.proof().is_none());
        assert_eq!(check.conclude(&view, reading(corrected, true)), status);
        assert_eq!(check.may_share_with(node(2), Mono(0)), status == DataStatus::Verified);
    }
}

#[test]
fn a_node_that_joins_later_proves_only_what_the_store_has_missed() {
    let (view, started) = (view(&[1, 2, 3]), reading(now(), true));
    let later =
        ClockReading { mono: Mono(0).plus(2 * GRACE), ..reading(now().plus(2 * GRACE), true) };
    let in_pause = THEN.plus(Duration::from_secs(1));
    let is_proof = |own, theirs| {
        let mut check = restore_check(&view, started);
        for peer in check.open(node(1), &view) {
            check.on_response(peer, told(WallMs(0)), &view, started);
        }
        assert_eq!(check.conclude(&view, started), DataStatus::Verified);
        check.on_spread(Some(own));
        assert!(!check.may_share_with(node(99), Mono(0)));
        check.on_response(node(99), told(theirs), &view, later);
        assert_eq!(check.may_share_with(node(99), Mono(0)), check.proof().is_none());
        check.proof().is_some()
    };
    assert!(is_proof(WallMs(0), in_pause));
    assert!(!is_proof(in_pause, in_pause), "the store was told that time too");
    assert!(!is_proof(WallMs(0), now().plus(GRACE)), "the store was running then");
}

#[test]
fn a_horizon_of_a_fast_clock_proves_nothing_when_its_time_has_come() {
    let view = view(&[1, 2, 3]);
    let mut check = restore_check(&view, reading(THEN, false));
    let passed = ClockReading { mono: Mono(0).plus(now().since(THEN)), ..reading(now(), false) };
    check.on_response(
        node(2),
        HorizonResponse { clock: Some(now()), ..told(now()) },
        &view,
        passed,
    );
    assert!(check.may_share_with(node(2), Mono(0)));
}

#[test]
fn an_unconfirmed_store_shares_with_a_new_one_only_after_that_has_inherited() {
    let (view, now) = (view(&[1, 2, 3, 4]), reading(now(), true));
    let mut check = restore_check(&view, now);
    check.on_response(node(2), told(WallMs(0)), &view, now);
    let new = HorizonResponse { is_empty: true, is_uninformed: true, ..Default::default() };
    check.on_response(node(3), new, &view, now);
    assert_eq!(check.conclude(&view, now), DataStatus::Checking);
    assert!(
        !check.may_share_with(node(3), Mono(0)) && check.open(node(1), &view).contains(&node(3))
    );
    check.on_response(node(3), told(WallMs(0)), &view, now);
    assert!(check.may_share_with(node(3), Mono(0)));
}

#[test]
fn a_store_that_was_set_back_passes_no_pause_on() {
    let (view, now) = (view(&[1, 2, 3]), reading(now(), true));
    let set_back = Some(SetBack { in_use: THEN, spread_by: None });
    let times = UseTimes { in_use: Some(now.wall.plus(GRACE)), set_back, ..UseTimes::default() };
    let (check, _) = RestoreCheck::start(node(1), times, &Recovery::default(), &view, now);
    assert_eq!(check.unchecked_since(), None);
    assert_eq!(restore_check(&view, now).unchecked_since(), Some(THEN));
}

#[test]
fn a_node_starts_over_with_another_store_or_a_lower_incarnation() {
    let mut entry = view(&[1, 2, 3]).node(node(1)).unwrap().clone();
    let mut successions = Successions::default();
    let rings = [
        (Some(1), 5, false),
        (Some(1), 6, false),
        (None, 0, false),
        (Some(1), 4, true),
        (Some(2), 9, true),
        (Some(2), 9, false),
    ];
    for (store, incarnation, expected) in rings {
        entry.store_id = store.map(StoreId);
        entry.incarnation = Incarnation(incarnation);
        assert_eq!(successions.has_started_over(&entry), expected, "{store:?} {incarnation}");
    }
}
