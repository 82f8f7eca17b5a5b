//! A snapshot whose ring lacks a node is still compared with that node.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::limits::{AGE_ANSWER_LIFETIME, PAUSES_MAX, TOMBSTONE_GRACE_MS_MIN};
use dynamo_core::regions::recovery::Recovery;
use dynamo_core::regions::restore::{ClockReading, DataStatus, RestoreCheck, UseTimes};
use dynamo_core::repair::messages::reap::HorizonResponse;
use dynamo_core::repair::reap::pauses::{Pause, Pauses};
use dynamo_core::repair::reap::spread::inherited_pause;

use super::age::{reading, told};
use super::*;

const SHORT: Duration = Duration::from_millis(TOMBSTONE_GRACE_MS_MIN);

/// The node that the old ring lacks.
const LATE: u128 = 3;

fn ring(has_late_node: bool) -> ClusterView {
    let mut snapshot = view(&[0, 1, 2]).to_snapshot();
    snapshot.cluster_version = ClusterVersion::V0_10;
    if !has_late_node {
        snapshot.nodes.retain(|info| info.id < node(LATE));
        snapshot.owners.iter_mut().flatten().for_each(|owner| *owner %= 3);
    }
    ClusterView::from_snapshot(snapshot).unwrap()
}

/// The store of node 1, after all nodes of the old ring have confirmed it.
fn confirmed(in_use: WallMs, pauses: &Pauses, now: ClockReading) -> RestoreCheck {
    let times = UseTimes { in_use: Some(in_use), pauses: pauses.clone(), ..UseTimes::default() };
    let (mut check, _) =
        RestoreCheck::start(node(1), times, &Recovery::default(), &ring(false), now);
    for peer in check.open(node(1), &ring(false)) {
        check.on_response(peer, told(WallMs(0)), &ring(false), now);
    }
    assert_eq!(check.conclude(&ring(false), now), DataStatus::Verified);
    check
}

fn restored() -> RestoreCheck {
    confirmed(THEN, &Pauses::default(), reading(now(), true))
}

fn in_pause() -> WallMs {
    THEN.plus(Duration::from_secs(1))
}

fn is_detected(mut check: RestoreCheck, spread_by: WallMs, now: ClockReading) -> bool {
    check.on_response(node(LATE), told(spread_by), &ring(true), now);
    check.proof().is_some()
}

#[test]
fn a_pause_outlasts_any_number_of_restarts() {
    let mut check = restored();
    let mut time = now();
    for _ in 0..2 * PAUSES_MAX {
        let stopped = time.plus(SHORT);
        time = stopped.plus(SHORT);
        check = confirmed(stopped, &check.pauses(), reading(time, true));
    }
    let now = reading(time, true);
    let restarted = || confirmed(time, &check.pauses(), now);
    assert_eq!(restarted().open(node(1), &ring(false)), []);
    assert!(restarted().may_share_with(node(2), now.mono) && restarted().may_reap(&ring(false)));
    assert!(
        !restarted().may_share_with(node(LATE), now.mono) && !restarted().may_reap(&ring(true))
    );
    assert!(is_detected(restarted(), in_pause(), now));
    assert!(!is_detected(restarted(), super::now().plus(SHORT), now), "the store was running then");
}

#[test]
fn a_pause_ends_when_the_store_is_told_a_later_time() {
    let mut check = restored();
    check.on_spread(Some(in_pause()));
    assert!(!check.is_over());
    check.on_spread(Some(now()));
    assert!(check.is_over() && check.paused().is_none());
}

#[test]
fn a_known_node_passes_the_proof_on_only_while_another_is_awaited() {
    let now = reading(now(), true);
    let mut check = restored();
    check.on_response(node(2), told(in_pause()), &ring(false), now);
    assert_eq!(check.proof(), None, "a round may have told only that node so far");
    assert_eq!(check.conclude(&ring(true), now), DataStatus::Verified);
    assert!(!check.may_share_with(node(2), now.mono.plus(AGE_ANSWER_LIFETIME)));
    assert!(check.open(node(1), &ring(true)).contains(&node(2)));
    check.on_response(node(2), told(in_pause()), &ring(true), now);
    assert!(check.proof().is_some());
}

#[test]
fn a_snapshot_whose_clock_was_corrected_is_detected() {
    let mut check = confirmed(THEN, &Pauses::default(), reading(THEN, true));
    let corrected = reading(now(), true);
    check.conclude(&ring(false), corrected);
    assert!(check.may_reap(&ring(false)) && check.may_share_with(node(2), corrected.mono));
    assert!(is_detected(check, in_pause(), corrected));
}

#[test]
fn a_running_store_has_no_pause() {
    let mut check = confirmed(THEN, &Pauses::default(), reading(THEN, true));
    for step in 1..10 {
        check.conclude(&ring(false), reading(THEN.plus(step * SHORT / 2), true));
    }
    assert!(check.is_over());
}

#[test]
fn a_recent_snapshot_is_kept_beside_a_later_node_that_has_reaped() {
    let mut check = restored();
    let reaping = HorizonResponse { reaped_at: Some(in_pause()), ..told(THEN) };
    check.on_response(node(LATE), reaping, &ring(true), reading(now(), true));
    assert_eq!(check.proof(), None);
}

/// An expected failure: `snapshot-with-old-ring` in docs/known-issues.md.
#[test]
#[should_panic(expected = "the snapshot is not detected")]
fn a_snapshot_with_a_slow_clock_is_detected() {
    let slow = reading(THEN, true);
    let check = confirmed(THEN, &Pauses::default(), slow);
    assert!(is_detected(check, in_pause(), slow), "the snapshot is not detected");
}

/// The same issue.
#[test]
#[should_panic(expected = "the node may have a new store")]
fn a_snapshot_that_was_frozen_asks_its_peers_again() {
    let resumed = reading(now(), true).mono.plus(SHORT);
    assert!(!restored().may_share_with(node(2), resumed), "the node may have a new store");
}

/// The same issue.
#[test]
#[should_panic(expected = "the snapshot is not detected")]
fn a_snapshot_that_has_reaped_is_detected() {
    let mut check = restored();
    check.on_spread(Some(now().plus(SHORT)));
    assert!(is_detected(check, in_pause(), reading(now(), true)), "the snapshot is not detected");
}

/// The same issue.
#[test]
#[should_panic(expected = "the snapshot is not detected")]
fn a_snapshot_from_after_the_time_was_set_back_is_detected() {
    let mut check = restored();
    check.on_spread(Some(now().plus(100 * GRACE)));
    assert!(is_detected(check, in_pause(), reading(now(), true)), "the snapshot is not detected");
}

#[test]
fn a_late_node_is_compared_once_the_start_is_dated() {
    let slow = reading(THEN, false);
    let mut check = confirmed(THEN, &Pauses::default(), slow);
    check.on_response(node(LATE), told(in_pause()), &ring(true), slow);
    assert!(!check.may_share_with(node(LATE), slow.mono));
    let corrected = reading(now(), true);
    check.conclude(&ring(true), corrected);
    assert!(is_detected(check, in_pause(), corrected));
}

#[test]
fn a_wrong_clock_at_the_start_leaves_no_pause() {
    for wrong in [WallMs(0), now()] {
        let mut check = confirmed(THEN, &Pauses::default(), reading(wrong, false));
        check.conclude(&ring(false), reading(in_pause(), true));
        assert!(check.is_over(), "{wrong:?}");
    }
}

#[test]
fn the_times_in_a_response_have_the_golden_form() {
    let golden = r#"{"horizon":null,"in_use":9,"paused":{"from":1,"until":2}}"#;
    let paused = Some(Pause { from: WallMs(1), until: WallMs(2) });
    let response = HorizonResponse { in_use: Some(WallMs(9)), paused, ..Default::default() };
    assert_eq!(serde_json::to_string(&response).unwrap(), golden);
    assert_eq!(serde_json::from_str::<HorizonResponse>(golden).unwrap(), response);
}

#[test]
fn a_damaged_late_node_is_asked_again() {
    let now = reading(now(), true);
    let mut check = restored();
    let damaged = HorizonResponse { is_damaged: true, ..Default::default() };
    check.on_response(node(LATE), damaged, &ring(true), now);
    assert!(check.open(node(1), &ring(true)).contains(&node(LATE)));
    assert!(is_detected(check, in_pause(), now));
}

#[test]
fn a_new_store_takes_a_pause_over_only_if_all_sources_have_one() {
    let current = told(WallMs(0));
    let snapshot = HorizonResponse { paused: restored().paused(), ..current };
    let pause = Pause { from: THEN, until: now() };
    assert_eq!(inherited_pause(&[snapshot, snapshot, HorizonResponse::default()]), Some(pause));
    assert_eq!(inherited_pause(&[snapshot, current]), None);
    let mut check = RestoreCheck::default();
    let now = reading(now(), true);
    let inherited = check.inherit(node(1), &[snapshot], &Recovery::default(), &ring(false), now);
    assert!(inherited.unwrap().pauses.unwrap().iter().eq([pause]));
    assert!(is_detected(check, in_pause(), now));
}
