//! Coordinators whose hosts are not current.

use super::AttemptEnd::Declined;
use super::*;

#[test]
fn declining_costs_no_attempt_and_no_budget() {
    let script: &[(_, _, &[_])] =
        &[(1, ended(1, Declined), &[ask(2, Retry)]), (2, ended(2, Answered), &[answer(Retry, 1)])];
    check(Setting { budget: 0, ..EDIT }, script);
}

#[test]
fn the_node_is_asked_again_if_no_other_can_coordinate() {
    check(Setting { order: &[1], ..WRITE }, &[(1, ended(1, Declined), &[ask(1, Retry)])]);
    check(Setting { down: &[2, 3, 4, 5], ..WRITE }, &[(1, ended(1, Declined), &[ask(1, Retry)])]);
    let only_owner: &[(_, _, &[_])] = &[
        (1, ended(1, Declined), &[ask(2, Retry)]),
        (2, ended(2, SAME_RING), &[again(3, Retry)]),
        (3, ended(3, SAME_RING), &[again(1, Retry)]),
    ];
    check(WRITE, only_owner);
    let none_current: &[(_, _, &[_])] = &[
        (1, ended(1, Declined), &[ask(2, Retry)]),
        (2, ended(2, Declined), &[ask(3, Retry)]),
        (3, ended(3, Declined), &[ask(1, Retry)]),
    ];
    check(WRITE, none_current);
}

#[test]
fn the_node_is_a_hedge_only_for_a_silent_one() {
    let setting = Setting { order: &[1, 2], ..READ };
    let first: (_, _, &[_]) = (0, ended(1, Declined), &[ask(2, Retry)]);
    check(setting, &[first.clone(), (USUAL, Timer, &[overdue(2)])]);
    let hedged = [overdue(2), again(1, Hedge)];
    check(Setting { silent: &[2], ..setting }, &[first, (USUAL, Timer, &hedged)]);
}

#[test]
fn the_first_copy_of_a_declined_message_may_have_been_applied() {
    let resent = RaceEvent::Ended { node: NodeId(1), end: Declined, is_resent: true };
    let failed = [pass_on("no", Unknown)];
    let refusal = ended(2, refused("no", NotApplied));
    check(WRITE, &[(1, resent, &[again(2, Retry)]), (2, refusal, &failed)]);
}
