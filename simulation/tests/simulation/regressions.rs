//! Runs that reach a case in which the core or a check once had a bug.

use simulation::scripted;

#[test]
fn a_new_replica_removes_the_duplicate_of_a_replaced_put() {
    assert_eq!(scripted::duplicate_after_transfer(), 1);
}

#[test]
fn a_force_removed_node_undoes_no_delete() {
    assert!(!scripted::repair_by_force_removed_node());
}

#[test]
fn a_superseded_duplicate_on_a_fallback_confirms_no_absence() {
    scripted::read_of_superseded_duplicate();
}

#[test]
fn the_checks_accept_a_truncated_clock() {
    scripted::truncation_after_clock_jump();
}
