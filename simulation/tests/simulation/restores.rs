//! Runs in which hosts return from snapshots. The settings of the other runs count here too.

use std::collections::BTreeSet;

use simulation::regions::restores::{
    Deception, RestoreMutant, run, run_after_set_back, run_in_small_cluster, run_with_late_peer,
    run_without_settling,
};
use simulation::regions::{RegionMutant, lifespans};

use super::{SEEDS, setting};

/// One of so many seeds of the other simulations runs here.
const ONE_OF: u64 = 6;

/// Each with the bug that lets it succeed.
const DECEPTIONS: [(Deception, RestoreMutant); 10] = [
    (Deception::SecondSnapshot, RestoreMutant::SharesBeforeAsking),
    (Deception::SecondSnapshotAndNewStore, RestoreMutant::OnlySpreadInherited),
    (Deception::SecondSnapshotIsRebuilt, RestoreMutant::AnswersLast),
    (Deception::SecondSnapshotIsWiped, RestoreMutant::WipedStoreDoesNotWait),
    (Deception::SlowClock, RestoreMutant::TrustsOwnClock),
    (Deception::SlowClockAndNewStore, RestoreMutant::OnlySpreadInherited),
    (Deception::OldRing, RestoreMutant::TrustsOwnRing),
    (Deception::OldRingAndRestart, RestoreMutant::PausesNotStored),
    (Deception::OldRingAndNewStore, RestoreMutant::OnlySpreadInherited),
    (Deception::OldRingAndOldTime, RestoreMutant::StepIsNoPause),
];

#[test]
fn any_current_peer_detects_a_snapshot() {
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS) / ONE_OF;
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    for seed in setting("ATOLL_SIM_SEED").map_or(base..base + count, |seed| seed..seed + 1) {
        let replay =
            format!("ATOLL_SIM_SEED={seed} cargo test --workspace --test simulation restores");
        run(seed, None).unwrap_or_else(|broken| panic!("{broken}\n{replay}"));
        let (deception, _) = DECEPTIONS[seed as usize % DECEPTIONS.len()];
        let result = run_with_late_peer(seed, deception, None);
        result.unwrap_or_else(|broken| panic!("{deception:?}: {broken}\n{replay}"));
    }
}

#[test]
fn a_new_store_is_judged_right_after_the_time_was_set_back() {
    for seed in 0..6 {
        assert_eq!(run_after_set_back(seed, None), Ok(()), "seed {seed}");
    }
    for (seed, mutant, expected) in [
        (0, RestoreMutant::OnlySpreadInherited, "a host that was only down"),
        (1, RestoreMutant::SetBackNotNoted, "a snapshot serves a deleted value"),
    ] {
        let broken = run_after_set_back(seed, Some(mutant)).expect_err("the mutant is noticed");
        assert!(broken.starts_with(expected), "{mutant:?}: {broken}");
    }
}

#[test]
fn a_restarted_host_of_a_small_cluster_shares_its_records_and_a_snapshot_does_not() {
    for seed in 0..9 {
        assert_eq!(run_in_small_cluster(seed, None), Ok(()), "seed {seed}");
    }
    let broken = run_in_small_cluster(0, Some(RestoreMutant::SmallClusterAwaitsMajority));
    assert!(broken.is_err_and(|what| what.starts_with("a restarted host gives no data")));
}

#[test]
fn tombstones_go_although_the_settled_time_stands_still() {
    // The second seed has two regions.
    assert_eq!([0, 3].map(run_without_settling), [Ok(()), Ok(())]);
}

#[test]
fn bugs_of_restores_are_noticed() {
    use RestoreMutant::{
        GraceFromDelete, InheritsFromSnapshot, NothingInherited, OnlyReplicasAreTold,
    };
    for mutant in [GraceFromDelete, OnlyReplicasAreTold, NothingInherited, InheritsFromSnapshot] {
        let noticed = (0..SEEDS).find_map(|seed| Some((seed, run(seed, Some(mutant)).err()?)));
        let (seed, broken) = noticed.unwrap_or_else(|| panic!("{mutant:?} was not noticed"));
        println!("{mutant:?}, seed {seed}: {broken}");
        assert_eq!(run(seed, None), Ok(()), "seed {seed} fails without {mutant:?} too");
    }
}

#[test]
fn bugs_that_spread_the_values_of_a_snapshot_are_noticed() {
    for (deception, mutant) in DECEPTIONS {
        let result = run_with_late_peer(0, deception, Some(mutant));
        let broken = result.expect_err("the mutant is noticed");
        assert!(broken.starts_with("a deleted value has returned"), "{mutant:?}: {broken}");
        assert_eq!(run_with_late_peer(0, deception, None), Ok(()), "{deception:?}");
    }
}

#[test]
fn no_session_returns_after_an_early_removal() {
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS) / ONE_OF;
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    let seeds = setting("ATOLL_SIM_SEED").map_or(base..base + count, |seed| seed..seed + 1);
    let reached = |seed| {
        let replay =
            format!("ATOLL_SIM_SEED={seed} cargo test --workspace --test simulation early_removal");
        lifespans::run(seed, None).unwrap_or_else(|broken| panic!("{broken}\n{replay}"))
    };
    let covered: BTreeSet<_> = seeds.clone().flat_map(reached).collect();
    let missed = Vec::from_iter(lifespans::MUST_COVER.iter().filter(|it| !covered.contains(**it)));
    assert!(seeds.count() == 1 || missed.is_empty(), "never reached: {missed:?}");
}

#[test]
fn by_the_settled_time_alone_a_snapshot_brings_a_session_back() {
    let mutant = Some(RegionMutant::RemovesBySettledTimeAlone);
    let noticed = (0..SEEDS).find_map(|seed| Some((seed, lifespans::run(seed, mutant).err()?)));
    let (seed, broken) = noticed.expect("the mutant is noticed");
    assert!(broken.starts_with("an ended session has returned"), "seed {seed}: {broken}");
    assert_eq!(lifespans::run(seed, None).err(), None, "seed {seed} fails with the full rule too");
}
