//! One attempt of a change loses to a logout and is acknowledged, while a stalled one finds that logout.

use dynamo_core::versions::crdt::visible::read_context;

use super::*;

const SET_OLD: &str = r#"{"update":{"f":{"set":"old"}}}"#;
const SET_NEW: &str = r#"{"update":{"f":{"set":"new"}}}"#;

/// Runs the race, and `next` before the stalled attempt resumes. The routers of the change and of the
/// logout have clocks that are this far ahead.
fn raced(change_ms: i64, logout_ms: i64, next: Write) -> Host {
    let mut host = Host::new(1, true);
    let mut stalled = Host::new(2, true);
    let first = proposed(numbered(1, change(SET_OLD)), change_ms, true);
    host.send(&first).expect("the change");
    let logout = proposed(numbered(2, Action::Delete), logout_ms, true);
    host.receive(&stalled.send(&logout).expect("the logout").delta);
    host.complete(next);
    assert!(matches!(stalled.send(&first), Err(WriteFailure::Outranked(_))));
    host.receive(&stalled.own.record);
    host
}

#[test]
fn the_next_put_wins() {
    assert_eq!(raced(400, 0, numbered(5, value())).winner(), [5]);
}

#[test]
fn the_next_change_wins_after_a_logout_with_a_fast_clock() {
    let host = raced(0, 400, numbered(5, change(SET_NEW)));
    assert_eq!(host.members(), r#"{"f":"new"}"#);
}

/// Exceeding the loser's stamp would be no remedy. The next logout would be dated ahead, and
/// a stale save could undo it.
#[test]
fn a_loser_with_a_fast_clock_leaves_later_stamps_in_the_present() {
    for next in [numbered(5, value()), numbered(5, change(SET_NEW)), numbered(5, Action::Delete)] {
        let mut host = Host::new(1, true);
        host.send(&proposed(numbered(1, value()), 1_500, true)).unwrap();
        host.receive(&Host::new(2, true).complete(numbered(2, Action::Delete)).delta);
        assert_eq!(host.complete(next).record.latest_stamp().wall(), WALL);
    }
}

#[test]
fn logouts_cannot_starve_a_change() {
    let mut host = Host::new(1, true);
    let mut write = proposed(numbered(9, change(SET_NEW)), 0, true);
    for logout in 1..=2 {
        host.complete(numbered(logout, Action::Delete));
        let report = host.report(&write);
        write = second_round(write, &report, true);
    }
    host.complete(numbered(3, Action::Delete));
    host.send(&write).expect("the change");
    assert_eq!(host.members(), r#"{"f":"new"}"#);
}

#[test]
fn a_change_with_a_context_from_before_the_logout_gets_no_second_round() {
    let mut host = Host::new(1, true);
    let context = read_context(&host.complete(numbered(1, change(SET_OLD))).record, None);
    host.complete(numbered(2, Action::Delete));
    let stale = proposed(Write { context, ..numbered(3, change(SET_NEW)) }, 0, true);
    assert!(matches!(host.send(&stale), Err(WriteFailure::Put(_))));
}
