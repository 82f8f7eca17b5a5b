//! The second round of a write.

use super::AttemptCause::SecondRound as Second;
use super::RaceEffect::SecondRound;
use super::*;

const REPORT: End = AttemptEnd::Outranked { is_stored: false };

#[test]
fn the_second_round_begins_at_the_reporting_node_and_needs_no_budget() {
    let script: &[(_, _, &[_])] = &[
        (1, ended(1, REPORT), &[SecondRound, ask(1, Second)]),
        (2, ended(1, refused("no", NotApplied)), &[pass_on("no", NotApplied)]),
    ];
    check(Setting { budget: 0, ..WRITE }, script);
}

#[test]
fn a_late_response_to_the_first_round_is_ignored_but_may_have_been_applied() {
    let script: &[(_, _, &[_])] = &[
        (MOST, Timer, &[overdue(1), again(2, Hedge)]),
        (MOST + 1, ended(2, REPORT), &[SecondRound, again(2, Second)]),
        (MOST + 2, ended(1, Answered), &[]),
        (MOST + 3, ended(2, refused("no", NotApplied)), &[pass_on("no", Unknown)]),
    ];
    check(WRITE, script);
}

#[test]
fn a_stored_first_round_leaves_the_outcome_unknown() {
    let script: &[(_, _, &[_])] = &[
        (1, ended(1, AttemptEnd::Outranked { is_stored: true }), &[SecondRound, again(1, Second)]),
        (2, ended(1, refused("no", NotApplied)), &[pass_on("no", Unknown)]),
    ];
    check(WRITE, script);
}

#[test]
fn no_second_round_follows_a_refusal_of_the_write() {
    let script: &[(_, _, &[_])] = &[
        (MOST, Timer, &[overdue(1), again(2, Hedge)]),
        (MOST + 1, ended(2, refused("deleted", NotApplied)), &[]),
        (MOST + 2, ended(1, REPORT), &[pass_on("deleted", NotApplied)]),
    ];
    check(WRITE, script);
}

#[test]
fn after_two_attempts_that_may_be_stored_an_edit_goes_to_no_other_node() {
    let script: &[(_, _, &[_])] = &[
        (1, ended(1, AttemptEnd::Outranked { is_stored: true }), &[SecondRound, again(1, Second)]),
        (2, ended(1, unable("no", NotApplied)), &[again(2, AttemptCause::Retry)]),
        (3, ended(2, unable("no", Unknown)), &[pass_on("no", Unknown)]),
    ];
    check(EDIT, script);
}

#[test]
fn the_last_round_of_an_edit_has_one_attempt_that_may_be_stored() {
    let script: &[(_, _, &[_])] = &[
        (1, ended(1, REPORT), &[SecondRound, ask(1, Second)]),
        (2, ended(1, REPORT), &[SecondRound, ask(1, Second)]),
        (3, ended(1, unable("no", Unknown)), &[pass_on("no", Unknown)]),
    ];
    check(EDIT, script);
}
