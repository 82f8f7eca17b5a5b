mod declined;
mod handshakes;
mod rings;
mod rounds;

use std::cell::Cell;
use std::collections::BTreeSet;

use super::AttemptCause::{First, Hedge, Retry};
use super::AttemptEnd::{Answered, Lost, NotSent};
use super::RaceEffect::{HedgeDenied, RefreshRing};
use super::RaceEvent::Timer;
use super::*;
use crate::entropy::{Entropy, SplitMix};
use crate::limits::HEDGE_DELAY_BYTES_PER_MS;
use crate::requests::quorum::Outcome::{NotApplied, Unknown};

type End = AttemptEnd<&'static str>;
type Event = RaceEvent<&'static str>;
type Effect = RaceEffect<&'static str>;

/// Milliseconds after which a read is late, and a write.
const USUAL: u64 = 30;
const MOST: u64 = HEDGE_DELAY_MS_MAX;

const DEADLINE: u64 = 1_000;
const END: u64 = DEADLINE + DEADLINE_HOP_MS;

const OTHER_RING: End = AttemptEnd::NotOwner { has_other_ring: true };
const SAME_RING: End = AttemptEnd::NotOwner { has_other_ring: false };

/// A request, and what its router knows.
#[derive(Clone, Copy)]
struct Setting {
    kind: RaceKind,
    order: &'static [u128],
    down: &'static [u128],
    silent: &'static [u128],
    slow: &'static [u128],
    usual_ms: u64,
    budget: usize,
}

const READ: Setting = Setting {
    kind: RaceKind::Read,
    order: &[1, 2, 3, 4, 5],
    down: &[],
    silent: &[],
    slow: &[],
    usual_ms: USUAL,
    budget: 9,
};
const WRITE: Setting = Setting { kind: RaceKind::Write(0), ..READ };
const EDIT: Setting = Setting { kind: RaceKind::Edit(0), ..READ };

struct Known {
    setting: Setting,
    spent: Cell<usize>,
}

impl Coordinators for Known {
    fn state(&self, node: NodeId) -> PeerState {
        if self.setting.down.contains(&node.0) { PeerState::Down } else { PeerState::Up }
    }

    fn hedge_delay(&self, node: NodeId) -> Duration {
        let Setting { slow, usual_ms, .. } = self.setting;
        Duration::from_millis(if slow.contains(&node.0) { 0 } else { usual_ms })
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.setting.silent.contains(&node.0)
    }

    fn may_repeat(&self, _: Mono) -> bool {
        self.spent.replace(self.spent.get() + 1) < self.setting.budget
    }
}

fn at(ms: u64) -> Mono {
    Mono(ms * 1_000)
}

fn ids(nodes: &[u128]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn start(setting: Setting) -> (Known, Race<&'static str>, Vec<Effect>) {
    let known = Known { setting, spent: Cell::new(0) };
    let (race, effects) =
        Race::start(setting.kind, ids(setting.order), at(DEADLINE), &known, at(0));
    (known, race, effects)
}

fn ended(node: u128, end: End) -> Event {
    RaceEvent::Ended { node: NodeId(node), end, is_resent: false }
}

fn unable(refusal: &'static str, outcome: Outcome) -> End {
    AttemptEnd::Unable { refusal, outcome }
}

fn refused(refusal: &'static str, outcome: Outcome) -> End {
    AttemptEnd::Refused { refusal, outcome }
}

/// An attempt of which no earlier one has arrived.
fn ask(node: u128, cause: AttemptCause) -> Effect {
    RaceEffect::Ask { node: NodeId(node), cause, is_retry: false }
}

fn again(node: u128, cause: AttemptCause) -> Effect {
    RaceEffect::Ask { node: NodeId(node), cause, is_retry: true }
}

fn overdue(node: u128) -> Effect {
    RaceEffect::Overdue(NodeId(node))
}

fn answer(cause: AttemptCause, attempts: usize) -> Effect {
    RaceEffect::Answer { cause, attempts }
}

fn fail(failure: RaceFailure<&'static str>, outcome: Outcome) -> Effect {
    RaceEffect::Fail { failure, outcome }
}

fn pass_on(refusal: &'static str, outcome: Outcome) -> Effect {
    fail(RaceFailure::Refused(refusal), outcome)
}

/// Runs a script that follows the first attempt, which goes to node 1. A step is a time in
/// milliseconds, an event, and its effects. The script must have every timer that comes due.
#[track_caller]
fn check(setting: Setting, script: &[(u64, Event, &[Effect])]) {
    let (known, mut race, effects) = start(setting);
    assert_eq!(effects, [ask(1, First)]);
    let mut before = at(0);
    for (ms, event, expected) in script {
        let (now, timer) = (at(*ms), race.timer().max(before));
        assert!(if *event == Timer { timer == now } else { timer >= now }, "{ms} ms: {timer:?}");
        assert_eq!(race.on_event(event.clone(), &known, now), *expected, "{ms} ms: {event:?}");
        before = now;
    }
}

#[test]
fn a_withdrawn_change_is_retried_without_budget() {
    let withdrawn = || ended(1, AttemptEnd::Unwritable("disk"));
    check(Setting { budget: 0, ..EDIT }, &[(1, withdrawn(), &[again(2, Retry)])]);
    check(Setting { down: &[2], ..EDIT }, &[(1, withdrawn(), &[pass_on("disk", NotApplied)])]);
}

#[test]
fn a_late_coordinator_is_hedged_and_the_first_answer_wins() {
    let hedged = [overdue(1), again(2, Hedge)];
    check(READ, &[(1, ended(1, Answered), &[answer(First, 1)])]);
    check(READ, &[(USUAL, Timer, &hedged), (40, ended(2, Answered), &[answer(Hedge, 2)])]);
    check(READ, &[(USUAL, Timer, &hedged), (40, ended(1, Answered), &[answer(First, 2)])]);
}

#[test]
fn a_write_gets_more_time_unless_its_node_is_slow() {
    let hedged = [overdue(1), again(2, Hedge)];
    let large = RaceKind::Write(7 * usize::try_from(HEDGE_DELAY_BYTES_PER_MS).unwrap());
    check(WRITE, &[(MOST, Timer, &hedged)]);
    check(Setting { usual_ms: 3 * MOST, ..WRITE }, &[(3 * MOST, Timer, &hedged)]);
    check(Setting { kind: large, ..WRITE }, &[(MOST + 7, Timer, &hedged)]);
    check(Setting { kind: large, slow: &[1], ..WRITE }, &[(0, Timer, &hedged)]);
}

#[test]
fn a_late_node_that_is_down_is_replaced_without_budget() {
    for setting in [WRITE, EDIT] {
        let setting = Setting { down: &[1, 2], budget: 0, ..setting };
        check(setting, &[(MOST, Timer, &[overdue(1), again(2, Retry)])]);
    }
}

#[test]
fn no_hedge_goes_to_a_node_that_is_down() {
    let setting = Setting { down: &[2], ..READ };
    check(setting, &[(USUAL, Timer, &[overdue(1)]), (USUAL + MOST, Timer, &[])]);
}

#[test]
fn an_edit_is_retried_but_not_hedged() {
    check(
        EDIT,
        &[
            (MOST, Timer, &[overdue(1)]),
            (2 * MOST, Timer, &[]),
            (250, ended(1, Lost), &[again(2, Retry)]),
        ],
    );
}

#[test]
fn a_hedge_is_denied_once() {
    check(
        Setting { budget: 0, ..READ },
        &[
            (USUAL, Timer, &[overdue(1), HedgeDenied]),
            (USUAL + MOST, Timer, &[]),
            (150, ended(1, Lost), &[again(2, Retry)]),
            (150 + USUAL, Timer, &[overdue(2)]),
        ],
    );
}

#[test]
fn after_a_failed_hedge_the_next_one_waits() {
    check(
        READ,
        &[
            (USUAL, Timer, &[overdue(1), again(2, Hedge)]),
            (40, ended(2, unable("busy", NotApplied)), &[]),
            (USUAL + MOST, Timer, &[again(3, Hedge)]),
        ],
    );
}

#[test]
fn a_retry_after_a_refusal_needs_budget_and_a_node_that_is_up() {
    let busy = ended(1, unable("busy", NotApplied));
    let passed = [pass_on("busy", NotApplied)];
    check(Setting { budget: 0, ..WRITE }, &[(1, busy.clone(), &passed)]);
    check(Setting { down: &[2], ..WRITE }, &[(1, busy.clone(), &passed)]);
    check(
        Setting { budget: 1, ..WRITE },
        &[(1, busy, &[again(2, Retry)]), (2, ended(2, unable("full", NotApplied)), &passed)],
    );
}

#[test]
fn at_most_three_coordinators_get_a_request() {
    check(
        WRITE,
        &[
            (1, ended(1, Lost), &[again(2, Retry)]),
            (1 + MOST, Timer, &[overdue(2), again(3, Hedge)]),
            (1 + 2 * MOST, Timer, &[overdue(3)]),
            (1 + 3 * MOST, Timer, &[]),
            (310, ended(3, Lost), &[]),
            (310, Timer, &[]),
            (320, ended(2, Lost), &[fail(RaceFailure::Silent, Unknown)]),
        ],
    );
}

#[test]
fn a_fallback_is_asked_once_the_owners_are_silent() {
    let (mut known, mut race, _) = start(WRITE);
    for step in 1..=3 {
        race.on_event(Timer, &known, at(step * MOST));
    }
    assert_eq!(race.timer(), at(4 * MOST));
    known.setting.silent = &[1, 2, 3, 4];
    assert_eq!(race.on_event(Timer, &known, at(4 * MOST)), []);
    known.setting.silent = &[1, 2, 3];
    assert_eq!(race.on_event(Timer, &known, at(5 * MOST)), [again(4, Hedge)]);
}

#[test]
fn an_attempt_that_was_not_sent_does_not_count() {
    check(
        Setting { budget: 0, ..WRITE },
        &[
            (1, ended(1, NotSent), &[ask(2, Retry)]),
            (2, ended(2, NotSent), &[ask(3, Retry)]),
            (3, ended(3, NotSent), &[ask(4, Retry)]),
            (4, ended(4, Answered), &[answer(Retry, 1)]),
        ],
    );
}

#[test]
fn a_write_that_reaches_nobody_is_not_applied() {
    let unreachable = [fail(RaceFailure::Unreachable, NotApplied)];
    check(Setting { order: &[1], ..WRITE }, &[(1, ended(1, NotSent), &unreachable)]);
    assert_eq!(start(Setting { order: &[], ..WRITE }).2, unreachable);
}

#[test]
fn the_ring_is_refreshed_once() {
    check(
        WRITE,
        &[
            (1, ended(1, OTHER_RING), &[RefreshRing]),
            (2, RaceEvent::Order(ids(&[1, 7, 8, 2])), &[again(7, Retry)]),
            (3, ended(7, OTHER_RING), &[again(8, Retry)]),
            (4, ended(8, OTHER_RING), &[again(2, Retry)]),
            (5, ended(2, OTHER_RING), &[fail(RaceFailure::Unreachable, NotApplied)]),
        ],
    );
}

#[test]
fn without_a_newer_ring_the_order_stays() {
    check(
        WRITE,
        &[
            (1, ended(1, SAME_RING), &[again(2, Retry)]),
            (2, ended(2, OTHER_RING), &[RefreshRing]),
            (3, RaceEvent::Order(Vec::new()), &[again(3, Retry)]),
        ],
    );
}

#[test]
fn the_final_refusal_of_a_write_waits_for_running_attempts() {
    for (ms, last, effect) in [
        (900, ended(1, Answered), answer(First, 2)),
        (900, ended(1, NotSent), pass_on("no", NotApplied)),
        (900, ended(1, unable("busy", NotApplied)), pass_on("no", NotApplied)),
        (900, ended(1, unable("too few", Unknown)), pass_on("no", Unknown)),
        (900, ended(1, Lost), pass_on("no", Unknown)),
        (END, Timer, pass_on("no", Unknown)),
    ] {
        check(
            WRITE,
            &[
                (MOST, Timer, &[overdue(1), again(2, Hedge)]),
                (110, ended(2, refused("no", NotApplied)), &[]),
                (ms, last, &[effect]),
            ],
        );
    }
}

#[test]
fn a_write_that_was_sent_twice_is_never_refused_as_not_applied() {
    for (setting, end, effect) in [
        (WRITE, refused("no", NotApplied), pass_on("no", Unknown)),
        (EDIT, unable("busy", NotApplied), pass_on("busy", Unknown)),
        (WRITE, OTHER_RING, fail(RaceFailure::Silent, Unknown)),
        (WRITE, NotSent, fail(RaceFailure::Silent, Unknown)),
        (WRITE, Answered, answer(First, 1)),
        (READ, refused("no", NotApplied), pass_on("no", NotApplied)),
    ] {
        let resent = RaceEvent::Ended { node: NodeId(1), end, is_resent: true };
        check(Setting { order: &[1], ..setting }, &[(1, resent, &[effect])]);
    }
}

#[test]
fn the_final_refusal_of_a_read_does_not_wait() {
    check(
        READ,
        &[
            (USUAL, Timer, &[overdue(1), again(2, Hedge)]),
            (40, ended(2, refused("no", NotApplied)), &[pass_on("no", NotApplied)]),
        ],
    );
}

#[test]
fn an_answer_that_cannot_be_read_ends_the_request() {
    for (setting, outcome) in [(READ, NotApplied), (WRITE, Unknown)] {
        let failed = [fail(RaceFailure::Unusable, outcome)];
        check(setting, &[(1, ended(1, AttemptEnd::Unusable), &failed)]);
    }
}

#[test]
fn the_deadline_ends_a_request() {
    for (setting, last, ms, outcome) in [
        (READ, Timer, END, NotApplied),
        (WRITE, Timer, END, Unknown),
        (WRITE, ended(1, Lost), DEADLINE, Unknown),
        (WRITE, ended(1, NotSent), DEADLINE, NotApplied),
    ] {
        check(
            Setting { order: &[1], slow: &[1], ..setting },
            &[(0, Timer, &[overdue(1)]), (ms, last, &[fail(RaceFailure::Deadline, outcome)])],
        );
    }
}

#[test]
fn after_the_deadline_nobody_is_asked_and_no_budget_is_spent() {
    for (event, effect) in [
        (Timer, overdue(1)),
        (ended(1, unable("busy", NotApplied)), pass_on("busy", NotApplied)),
        (ended(1, NotSent), fail(RaceFailure::Deadline, NotApplied)),
    ] {
        let (known, mut race, _) = start(WRITE);
        assert_eq!(race.on_event(event, &known, at(DEADLINE)), [effect]);
        assert_eq!(known.spent.get(), 0);
    }
}

fn one_of<T: Clone>(rng: &mut SplitMix, values: &[T]) -> T {
    values[usize::try_from(rng.below(values.len() as u64)).unwrap()].clone()
}

fn any_setting(rng: &mut SplitMix) -> Setting {
    let sets: [&[u128]; 6] = [&[], &[], &[1], &[2, 3], &[6, 1, 7], &[1, 2, 3, 4, 5]];
    Setting {
        kind: one_of(rng, &[READ.kind, WRITE.kind, EDIT.kind]),
        order: one_of(rng, &sets[1..]),
        down: one_of(rng, &sets),
        silent: one_of(rng, &sets),
        slow: one_of(rng, &sets),
        usual_ms: USUAL,
        budget: one_of(rng, &[0, 9, 9]),
    }
}

/// An end, and if it leaves open that the attempt was applied.
fn any_end(rng: &mut SplitMix) -> (End, bool) {
    let outcome = one_of(rng, &[NotApplied, NotApplied, Unknown]);
    match rng.below(12) {
        0 => (Answered, true),
        1 => (AttemptEnd::Unusable, true),
        2 => (Lost, true),
        3..6 => (NotSent, false),
        6..8 => (one_of(rng, &[SAME_RING, OTHER_RING]), false),
        8..10 => (unable("busy", outcome), outcome == Unknown),
        _ => (refused("no", outcome), outcome == Unknown),
    }
}

/// Runs one race under random events and opinions, up to its end.
fn check_seed(seed: u64) {
    let rng = &mut SplitMix::new(seed);
    let setting = any_setting(rng);
    let (mut known, mut race, mut effects) = start(setting);
    let (mut asked, mut running, mut now) = (BTreeSet::new(), Vec::new(), at(0));
    let (mut sent, mut is_open, mut is_answered, mut refreshes) = (0, false, false, 0);
    let mut misdirected = 0;
    let mut rings_differ = false;
    // Far more events than attempts and timers can make.
    for _ in 0..100 {
        for (index, effect) in effects.iter().enumerate() {
            let is_last = index + 1 == effects.len();
            match effect {
                RaceEffect::Ask { node, is_retry, .. } => {
                    assert!(asked.insert(*node), "seed {seed}: {node} is asked twice");
                    let silent = running.iter().filter(|node| known.is_silent(**node)).count();
                    assert!(
                        sent - silent - misdirected < ATTEMPTS_MAX && now < at(DEADLINE),
                        "seed {seed}"
                    );
                    assert_eq!(*is_retry, sent > 0, "seed {seed}");
                    running.push(*node);
                    sent += 1;
                }
                RaceEffect::Answer { attempts, .. } => {
                    return assert!(is_last && is_answered && *attempts == sent, "seed {seed}");
                }
                RaceEffect::Fail { outcome, .. } => {
                    let is_open = setting.kind != READ.kind && (is_open || !running.is_empty());
                    assert_eq!(*outcome == Unknown, is_open, "seed {seed}");
                    return assert!(is_last && !is_answered, "seed {seed}");
                }
                RefreshRing => refreshes += 1,
                RaceEffect::Overdue(_) | RaceEffect::SecondRound | HedgeDenied => {}
            }
        }
        assert!(!is_answered && refreshes <= 1 && now < at(END), "seed {seed}: it goes on");
        let timer = race.timer().max(now);
        let event = if effects.contains(&RefreshRing) {
            RaceEvent::Order(ids(any_setting(rng).order))
        } else if rng.chance(1 + seed % 8, 9) {
            now = timer;
            Timer
        } else {
            assert!(!running.is_empty(), "seed {seed}: it waits for nothing");
            let (node, (end, may_be_applied)) = (one_of(rng, &running), any_end(rng));
            running.retain(|other| *other != node);
            now = Mono(now.0 + rng.below((timer.0 - now.0).max(1)));
            sent -= usize::from(end == NotSent);
            rings_differ |= end == OTHER_RING;
            misdirected += usize::from(rings_differ && matches!(end, AttemptEnd::NotOwner { .. }));
            (is_open, is_answered) = (is_open || may_be_applied, end == Answered);
            RaceEvent::Ended { node, end, is_resent: false }
        };
        let is_timer = event == Timer;
        known = Known { setting: any_setting(rng), spent: Cell::new(0) };
        effects = race.on_event(event, &known, now);
        assert!(!is_timer || !effects.is_empty() || race.timer() > now, "seed {seed}: it spins");
    }
    panic!("seed {seed}: it does not end");
}

#[test]
fn any_events_end_a_request_once_and_with_its_true_outcome() {
    (0..20_000).for_each(check_seed);
}

#[test]
fn a_request_leaves_a_node_that_turns_out_slow_without_budget() {
    let (mut known, mut race, _) = start(Setting { budget: 0, ..READ });
    let denied = race.on_event(RaceEvent::Timer, &known, at(USUAL));
    assert_eq!(denied, [overdue(1), RaceEffect::HedgeDenied]);
    known.setting.slow = &[1, 2];
    assert_eq!(race.on_event(RaceEvent::Timer, &known, at(USUAL + MOST)), []);
    known.setting.slow = &[1];
    let hedged = race.on_event(RaceEvent::Timer, &known, at(USUAL + 2 * MOST));
    assert_eq!(hedged, [again(2, AttemptCause::Hedge)]);
}
