//! Conditional writes beside one faulty host.

use simulation::Mutant;
use simulation::scripted::claims::{
    both_create_a_set, creation_after_a_frozen_claimant, creation_beside_a_stalling_disk,
    creation_survives_its_late_attempt, race_beside_an_unwritable_store,
    retry_at_a_fallback_that_drops_its_record, winner_survives_a_late_write,
};

#[test]
fn the_claim_of_a_frozen_host_lapses() {
    assert!(creation_after_a_frozen_claimant(None));
    assert!(!creation_after_a_frozen_claimant(Some(Mutant::ClaimNeverLapses)));
}

#[test]
fn a_conditional_write_does_not_depend_on_one_disk() {
    assert!(creation_beside_a_stalling_disk(None));
    assert!(!creation_beside_a_stalling_disk(Some(Mutant::OnlyQuorumClaimed)));
    assert!(race_beside_an_unwritable_store(None));
    assert!(!race_beside_an_unwritable_store(Some(Mutant::StalledDiskGrants)));
}

#[test]
fn a_late_attempt_does_not_bring_a_tombstone_back() {
    assert!(creation_survives_its_late_attempt(None));
    assert!(!creation_survives_its_late_attempt(Some(Mutant::CreationSparesTombstone)));
}

#[test]
fn a_late_write_loses_although_its_clock_is_ahead() {
    assert!(winner_survives_a_late_write(false));
}

#[test]
fn a_write_is_not_made_on_top_of_the_winner() {
    assert!(!both_create_a_set(None));
    assert!(both_create_a_set(Some(Mutant::MintsOnUnchecked)));
}

#[test]
fn a_retry_makes_no_version_without_checking_its_condition() {
    assert_eq!(retry_at_a_fallback_that_drops_its_record(None), None);
    let found = retry_at_a_fallback_that_drops_its_record(Some(Mutant::RetryMintsAgain));
    assert!(found.is_some_and(|what| what.contains("makes another version")));
}
