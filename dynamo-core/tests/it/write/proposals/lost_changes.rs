//! One attempt of a change loses to a logout and is acknowledged, while a stalled one follows that logout.

use super::*;

const HOUR_MS: i64 = 3_600_000;
const SET_OLD: &str = r#"{"update":{"f":{"set":"old"}}}"#;
const SET_NEW: &str = r#"{"update":{"f":{"set":"new"}}}"#;

/// Runs the race, and `next` before the stalled attempt resumes. The routers of the change and of the
/// logout have clocks that are this far ahead.
fn raced(change_ms: i64, logout_ms: i64, next: Write) -> Host {
    let mut host = Host::new(1, true);
    let mut stalled = Host::new(2, true);
    let mut first = proposed(numbered(1, change(SET_OLD)), change_ms, true);
    // In the same millisecond, the change has the later stamp.
    first.attempt.proposal.as_mut().expect("a proposal").rank.stamp.0 += 1_000;
    host.send(&first).expect("the change");
    let logout = proposed(numbered(2, Action::Delete), logout_ms, true);
    host.receive(&stalled.send(&logout).expect("the logout").delta);
    host.complete(next);
    host.receive(&stalled.send(&first).expect("its other attempt").delta);
    host
}

#[test]
fn the_next_put_wins() {
    for (change_ms, logout_ms) in [(400, 0), (400, 400), (2_000, 0)] {
        let host = raced(change_ms, logout_ms, numbered(5, value()));
        assert_eq!(host.winner(), [5], "{change_ms} {logout_ms}");
    }
}

#[test]
fn the_next_change_wins() {
    assert_eq!(raced(400, 0, numbered(5, change(SET_NEW))).members(), r#"{"f":"new"}"#);
}

/// An expected failure: `hedged-change-outranks-delete` in docs/known-issues.md.
#[test]
#[should_panic(expected = "the put is lost")]
fn the_next_put_wins_over_a_wrong_clock() {
    assert_eq!(raced(HOUR_MS, 0, numbered(5, value())).winner(), [5], "the put is lost");
}

/// The same issue. Both changes get the stamp that just follows the logout.
#[test]
#[should_panic(expected = "the change is lost")]
fn the_next_change_wins_after_a_logout_with_a_fast_clock() {
    let host = raced(0, 400, numbered(5, change(SET_NEW)));
    assert_eq!(host.members(), r#"{"f":"new"}"#, "the change is lost");
}

/// The same issue. Such a time looks like that of a change which has raced with the logout.
#[test]
#[should_panic(expected = "the put is dated ahead")]
fn a_wrong_time_has_no_effect_just_after_a_logout() {
    let mut host = Host::new(1, true);
    host.send(&proposed(numbered(1, value()), 10_000, true)).unwrap();
    host.receive(&Host::new(2, true).complete(numbered(2, Action::Delete)).delta);
    let now = WallMs(WALL.0 + 8_000);
    let rank = host.own.record.rank_to_exceed(&PutCommand::new(PutId(5), value()), now);
    assert!(rank.stamp.wall() <= now, "the put is dated ahead");
}

#[test]
fn a_wrong_time_has_no_effect_when_it_comes_near() {
    let mut host = Host::new(1, true);
    host.send(&proposed(numbered(1, value()), HOUR_MS, true)).unwrap();
    host.receive(&Host::new(2, true).complete(numbered(2, Action::Delete)).delta);
    let shortly_before = WallMs(WALL.0.saturating_add_signed(HOUR_MS - 1_000));
    let (record, put) = (&host.own.record, PutCommand::new(PutId(5), value()));
    assert_eq!(record.rank_to_exceed(&put, shortly_before), record.rank());
}

#[test]
fn the_next_logout_wins_without_the_time_of_the_change() {
    let host = raced(2_000, 0, numbered(5, Action::Delete));
    assert_eq!(host.winner(), [5]);
    assert_eq!(host.own.record.generation().0.wall(), WALL);
}

#[test]
fn a_loser_with_a_wrong_clock_leaves_later_stamps_in_the_present() {
    for next in [numbered(5, value()), numbered(5, change(SET_NEW)), numbered(5, Action::Delete)] {
        let mut host = Host::new(1, true);
        host.send(&proposed(numbered(1, value()), HOUR_MS, true)).unwrap();
        host.receive(&Host::new(2, true).complete(numbered(2, Action::Delete)).delta);
        assert_eq!(host.complete(next).record.latest_stamp().wall(), WALL);
    }
}
