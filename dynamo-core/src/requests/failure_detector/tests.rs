use std::time::Duration;

use super::{FailureDetector, FailureKind, PeerChange, PeerState, hedge_delay_with_value};
use crate::entropy::SplitMix;
use crate::id::NodeId;
use crate::limits::{
    HEDGE_DELAY_LOADED_MS_MAX, HEDGE_DELAY_MS_MAX, HEDGE_DELAY_MS_MIN, PEER_RECOVERY_GAP_MS,
    PEER_SLOW_FORGET_MS, PEER_SLOW_STRIKES, PROBE_BACKOFF_MS_MAX,
};
use crate::time::Mono;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(time_ms: u64) -> Mono {
    Mono(time_ms * 1000)
}

/// Plays a script of one letter per step and returns the changes: `.` prompt answer, `t` timeout,
/// `s` short timeout, `r` refused, `l` connection lost, `o` overloaded, `+`/`-` probe result, `h`
/// heard from.
fn play(view: &mut FailureDetector, node: NodeId, start_ms: u64, script: &str) -> Vec<bool> {
    let mut entropy = SplitMix::new(7);
    let mut changes = Vec::new();
    for (step, letter) in script.chars().enumerate() {
        let now = at(start_ms + step as u64);
        if letter == 'h' {
            view.on_heard(node, now);
            continue;
        }
        let mut fail = |kind| view.on_failure(node, now, kind, &mut entropy);
        let change = match letter {
            't' => fail(FailureKind::Timeout { waited: ms(2000) }),
            's' => fail(FailureKind::Timeout { waited: ms(1) }),
            'r' => fail(FailureKind::Refused),
            'l' => fail(FailureKind::ConnectionLost),
            'o' => fail(FailureKind::Overloaded),
            '.' => view.on_success(node, now, ms(1)),
            '+' | '-' => view.on_probe(node, now, letter == '+', &mut entropy),
            other => panic!("no such step: {other}"),
        };
        changes.extend(change.map(|change: PeerChange| change.up));
    }
    changes
}

fn check(script: &str, changes: &[bool], state: PeerState) {
    let mut view = FailureDetector::new();
    assert_eq!(play(&mut view, A, 0, script), changes, "{script}");
    assert_eq!(view.state(A), state, "{script}");
    assert_eq!(view.reachable(A), state == PeerState::Up, "{script}");
    assert_eq!(view.may_answer(A), state != PeerState::Down, "{script}");
}

#[test]
fn unknown_peers_are_reachable() {
    check("", &[], PeerState::Up);
    assert_eq!(FailureDetector::new().hedge_delay(A), ms(HEDGE_DELAY_MS_MAX));
    assert_eq!(hedge_delay_with_value(ms(40), 0), ms(40));
    assert_eq!(hedge_delay_with_value(ms(40), 1_000_000), ms(1_016));
    assert_eq!(hedge_delay_with_value(ms(0), 1_000_000), ms(0), "a slow peer gets none");
}

#[test]
fn failures_in_a_row_make_a_peer_down_and_an_answer_resets_the_count() {
    check("tt", &[], PeerState::Up);
    check("ttt", &[false], PeerState::Down);
    check("tltlt", &[false], PeerState::Down);
    check("tt.tt.tt", &[], PeerState::Up);
}

#[test]
fn a_refused_connection_is_enough() {
    check("r", &[false], PeerState::Down);
    check(".r", &[false], PeerState::Down);
}

#[test]
fn short_deadlines_and_overload_are_no_evidence_of_death() {
    check("ssssssss", &[], PeerState::Up);
    check("oooooooo", &[], PeerState::Up);
    check("ttott", &[], PeerState::Up);
}

#[test]
fn successful_probes_make_a_peer_suspect_and_then_up() {
    check("r+", &[false], PeerState::Suspect);
    check("r++", &[false, true], PeerState::Up);
    check("r+-+", &[false], PeerState::Suspect);
    check("r+-++", &[false, true], PeerState::Up);
    check("r-", &[false], PeerState::Down);
    check("++", &[], PeerState::Up);
}

#[test]
fn a_peer_that_sends_a_message_is_suspect_until_a_failure() {
    check("h", &[], PeerState::Up);
    check("rh", &[false], PeerState::Suspect);
    check("rh+", &[false, true], PeerState::Up);
    check("rh-", &[false], PeerState::Down);
    check("rhr", &[false], PeerState::Down);
    check("rhl", &[false], PeerState::Down);
    check("ttthtt", &[false], PeerState::Suspect);
}

/// The length of the outage and the pause between probes make no difference.
#[test]
fn a_peer_that_sends_a_message_is_probed_at_once() {
    let mut view = FailureDetector::new();
    let mut entropy = SplitMix::new(7);
    play(&mut view, A, 0, "r------");
    assert!(view.next_probe() > Some(at(1_000)), "{:?}", view.next_probe());
    view.on_heard(A, at(900));
    assert_eq!(view.due_probes(at(900), &mut entropy), [A]);
    view.on_heard(A, at(901));
    assert_eq!(view.due_probes(at(901), &mut entropy), [], "one probe at a time");
}

#[test]
fn an_answer_to_traffic_ends_an_outage() {
    check("ttt.", &[false, true], PeerState::Up);
}

#[test]
fn a_second_recovery_waits() {
    let mut view = FailureDetector::new();
    assert_eq!(play(&mut view, A, 10_000, "ttt++"), [false, true]);
    assert_eq!(play(&mut view, A, 20_000, "ttt++.+"), [false]);
    assert_eq!(play(&mut view, A, 10_000 + PEER_RECOVERY_GAP_MS + 5, "+"), [true]);
}

/// A frozen peer comes back, and only then the requests from before time out. They are no second
/// outage.
#[test]
fn requests_sent_into_an_outage_are_no_evidence_after_it() {
    let mut view = FailureDetector::new();
    let mut entropy = SplitMix::new(7);
    assert_eq!(play(&mut view, A, 10_000, "ttt++"), [false, true]);
    let mut timeout = |time_ms| {
        let kind = FailureKind::Timeout { waited: ms(2000) };
        view.on_failure(A, at(time_ms), kind, &mut entropy)
    };
    assert!((0..9).all(|late| timeout(11_000 + late).is_none()));
    let now = (0..3).map(|new| timeout(13_000 + new).is_some()).collect::<Vec<_>>();
    assert_eq!(now, [false, false, true], "what is sent after it counts");
}

/// An operator may restart a host twice in a minute without a delay. Refused and broken connections
/// show that the process ended, not that the network is bad.
#[test]
fn a_restarted_process_is_up_at_once() {
    check("r++r++r++", &[false, true, false, true, false, true], PeerState::Up);
    check("lll++lll.", &[false, true, false, true], PeerState::Up);
    // A restart does not use up the prompt recovery of a network that fails for the first time.
    let mut view = FailureDetector::new();
    assert_eq!(play(&mut view, A, 10_000, "r++"), [false, true]);
    assert_eq!(play(&mut view, A, 20_000, "ttt++"), [false, true]);
}

/// For ten minutes, the probes of a peer succeed while its traffic is not answered.
#[test]
fn a_flapping_peer_changes_at_most_twice_a_minute() {
    let mut view = FailureDetector::new();
    let mut entropy = SplitMix::new(1);
    let mut changes = Vec::new();
    for time_ms in (0..600_000u64).step_by(10) {
        let now = at(time_ms);
        for node in view.due_probes(now, &mut entropy) {
            changes.extend(view.on_probe(node, now, true, &mut entropy).map(|_| time_ms));
        }
        if view.reachable(A) {
            let kind = FailureKind::Timeout { waited: ms(2000) };
            changes.extend(view.on_failure(A, now, kind, &mut entropy).map(|_| time_ms));
        }
    }
    // The first outage comes on top: a peer goes down without delay.
    let later: Vec<u64> = changes.iter().skip(1).copied().collect();
    for start in &later {
        let in_window = later.iter().filter(|t| (*start..*start + 60_000).contains(t)).count();
        assert!(in_window <= 2, "{in_window} changes in the minute from {start} ms");
    }
    assert!(changes.len() > 10, "it does get its chances: {}", changes.len());
}

/// The network is cut in one direction, so neither requests nor probes succeed.
#[test]
fn a_one_way_cut_is_one_change() {
    let mut view = FailureDetector::new();
    let mut entropy = SplitMix::new(1);
    let mut changes = 0;
    let mut probes = 0;
    for time_ms in (0..300_000u64).step_by(50) {
        let now = at(time_ms);
        if view.reachable(A) {
            let kind = FailureKind::Timeout { waited: ms(2000) };
            changes += usize::from(view.on_failure(A, now, kind, &mut entropy).is_some());
        }
        for node in view.due_probes(now, &mut entropy) {
            probes += 1;
            changes += usize::from(view.on_probe(node, now, false, &mut entropy).is_some());
        }
    }
    assert_eq!(changes, 1);
    // The pauses are between a half and the whole of five seconds.
    assert!((60..140).contains(&probes), "{probes} probes in five minutes");
}

#[test]
fn probes_back_off_and_none_overlap() {
    let mut view = FailureDetector::new();
    let mut entropy = SplitMix::new(3);
    view.on_failure(A, at(0), FailureKind::Refused, &mut entropy);
    assert!(view.due_probes(at(100), &mut entropy).is_empty(), "not before half the backoff");
    assert_eq!(view.due_probes(at(250), &mut entropy), [A]);
    assert!(view.due_probes(at(260), &mut entropy).is_empty(), "one at a time");
    // Without a result the probe counts as failed after its timeout.
    assert_eq!(view.next_probe(), Some(at(2250)));
    assert!(view.due_probes(at(2250), &mut entropy).is_empty());
    let mut now = 2250;
    let mut longest = Duration::ZERO;
    for _ in 0..12 {
        let next = view.next_probe().unwrap();
        longest = longest.max(next.since(at(now)));
        now = next.0.div_ceil(1000);
        assert_eq!(view.due_probes(at(now), &mut entropy), [A]);
        view.on_probe(A, at(now), false, &mut entropy);
    }
    assert!(longest > ms(PROBE_BACKOFF_MS_MAX / 2) && longest <= ms(PROBE_BACKOFF_MS_MAX));
}

/// A and B answer within a millisecond.
fn with_prompt_peers() -> FailureDetector {
    let mut view = FailureDetector::new();
    for node in [A, B] {
        view.on_success(node, at(0), ms(1));
    }
    view
}

#[test]
fn a_slow_peer_gets_no_hedge_delay_and_is_not_preferred_but_stays_reachable() {
    let mut view = with_prompt_peers();
    for strike in 0..PEER_SLOW_STRIKES {
        assert!(view.routable(C), "after {strike} strikes");
        view.on_success(C, at(1), ms(400));
    }
    assert!(view.reachable(C) && !view.routable(C));
    assert_eq!(view.hedge_delay(C), Duration::ZERO);
    for _ in 0..PEER_SLOW_STRIKES {
        assert!(!view.routable(C));
        view.on_success(C, at(2), ms(1));
    }
    assert!(view.routable(C) && view.hedge_delay(C) > Duration::ZERO);
}

#[test]
fn overload_and_silence_are_strikes_too() {
    let mut view = with_prompt_peers();
    for strike in 0..PEER_SLOW_STRIKES {
        if strike % 2 == 0 {
            view.on_overdue(C, at(strike.into()));
        } else {
            view.on_failure(C, at(1), FailureKind::Overloaded, &mut SplitMix::new(1));
        }
    }
    assert!(!view.routable(C) && view.reachable(C));
}

#[test]
fn slowness_is_forgotten_after_a_while() {
    let mut view = with_prompt_peers();
    for _ in 0..PEER_SLOW_STRIKES {
        view.on_success(C, at(0), ms(400));
    }
    assert_eq!(view.next_probe(), Some(at(PEER_SLOW_FORGET_MS)));
    view.due_probes(at(PEER_SLOW_FORGET_MS - 1), &mut SplitMix::new(1));
    assert!(!view.routable(C));
    view.due_probes(at(PEER_SLOW_FORGET_MS), &mut SplitMix::new(1));
    assert!(view.routable(C) && view.next_probe().is_none());
}

#[test]
fn no_peer_counts_as_slow_if_all_are() {
    let mut view = FailureDetector::new();
    for _ in 0..3 * PEER_SLOW_STRIKES {
        for node in [A, B, C] {
            view.on_success(node, at(1), ms(400));
            view.on_overdue(node, at(1));
        }
    }
    assert!([A, B, C].into_iter().all(|node| view.routable(node)));
}

#[test]
fn hedge_delay_follows_the_latency_within_its_bounds() {
    let mut view = FailureDetector::new();
    for _ in 0..50 {
        view.on_success(A, at(0), ms(1));
        view.on_success(B, at(0), ms(60));
        view.on_success(C, at(0), ms(5000));
    }
    assert_eq!(view.hedge_delay(A), ms(HEDGE_DELAY_MS_MIN));
    assert!((ms(60)..ms(70)).contains(&view.hedge_delay(B)), "{:?}", view.hedge_delay(B));
    assert_eq!(view.latency(A), Some(ms(1)));
    assert!(view.latency(NodeId(9)).is_none());
}

#[test]
fn a_peer_is_late_only_in_comparison_with_the_others() {
    for (latencies, expected) in [
        ([1, 1, 250], HEDGE_DELAY_MS_MIN),
        ([90, 1, 1], 90),
        ([60, 50, 40], 200),
        ([900, 900, 900], HEDGE_DELAY_LOADED_MS_MAX),
        ([900, 1, 1], 0),
    ] {
        let mut view = FailureDetector::new();
        for (now, (node, latency)) in (0..300).zip([A, B, C].into_iter().zip(latencies).cycle()) {
            view.on_success(node, at(now), ms(latency));
        }
        assert_eq!(view.hedge_delay(A).as_millis(), u128::from(expected), "{latencies:?}");
    }
}

#[test]
fn neither_one_late_message_nor_a_stall_of_this_process_makes_a_peer_slow() {
    let mut view = with_prompt_peers();
    for strike in 0..u64::from(PEER_SLOW_STRIKES) {
        view.on_overdue(B, at(50));
        view.on_overdue(C, at(1_000 + strike));
    }
    assert!(view.routable(B) && view.routable(C));
}

#[test]
fn early_fallbacks_have_a_budget_unless_the_peer_is_known_to_be_slow() {
    let mut view = with_prompt_peers();
    let allowed = (0..1_000).filter(|_| view.may_bypass(C, at(1))).count();
    assert_eq!(allowed, super::EARLY_FALLBACKS.burst as usize);
    (0..PEER_SLOW_STRIKES).for_each(|strike| view.on_overdue(C, at(strike.into())));
    assert!(view.may_bypass(C, at(5)) && !view.may_bypass(B, at(5)));
}

#[test]
fn peers_that_left_are_forgotten() {
    let mut view = FailureDetector::new();
    view.on_failure(A, at(0), FailureKind::Refused, &mut SplitMix::new(1));
    view.retain(|node| node != A);
    assert!(view.reachable(A) && view.next_probe().is_none());
}
