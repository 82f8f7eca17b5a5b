//! Coordinators that are no replicas of the key in their own ring.

use super::*;

#[test]
fn nodes_that_are_no_replicas_cost_no_attempt_while_rings_differ() {
    check(
        Setting { budget: 0, ..WRITE },
        &[
            (1, ended(1, OTHER_RING), &[RefreshRing]),
            (2, RaceEvent::Order(Vec::new()), &[again(2, Retry)]),
            (3, ended(2, OTHER_RING), &[again(3, Retry)]),
            (4, ended(3, OTHER_RING), &[again(4, Retry)]),
            (5, ended(4, SAME_RING), &[again(5, Retry)]),
            (6, ended(5, Answered), &[answer(Retry, 5)]),
        ],
    );
}

#[test]
fn under_one_ring_they_use_up_the_attempts() {
    check(
        WRITE,
        &[
            (1, ended(1, SAME_RING), &[again(2, Retry)]),
            (2, ended(2, SAME_RING), &[again(3, Retry)]),
            (3, ended(3, SAME_RING), &[fail(RaceFailure::Unreachable, NotApplied)]),
        ],
    );
}
