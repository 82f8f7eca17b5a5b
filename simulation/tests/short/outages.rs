//! Writes during two faults at once.

use simulation::Mutant;
use simulation::scripted::new_disk::{put_beside_new_disk, second_creation_beside_new_disk};
use simulation::scripted::rounds::{
    Ending, put_after_a_fallback_has_dropped_its_record, save_after_repeated_change,
};

#[test]
fn a_holder_and_a_new_disk_take_a_sloppy_write() {
    assert!(put_beside_new_disk(None, false));
    assert!(!put_beside_new_disk(None, true));
    assert!(!put_beside_new_disk(Some(Mutant::NewDiskNeverStandsIn), false));
}

#[test]
fn a_condition_does_not_trust_a_new_disk() {
    assert!(!second_creation_beside_new_disk(None));
    assert!(second_creation_beside_new_disk(Some(Mutant::ConditionTrustsNewDisk)));
}

#[test]
fn a_save_wins_over_both_attempts_of_a_change_that_raced_with_a_logout() {
    let right = Ending { has_old_member: false, keeps_save: true };
    assert_eq!(save_after_repeated_change(None), right);
    assert!(!save_after_repeated_change(Some(Mutant::ChangeTakesFoundGeneration)).keeps_save);
}

#[test]
fn a_put_must_exceed_what_its_read_has_found() {
    assert!(!put_after_a_fallback_has_dropped_its_record(None));
    assert!(put_after_a_fallback_has_dropped_its_record(Some(Mutant::ReadRankIgnored)));
}
