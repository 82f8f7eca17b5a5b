//! Runs in which changes, deletes and expiries of CRDTs merge. The settings of the other runs count
//! here too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use simulation::merges::bounds::{self, Bound};
use simulation::merges::{Bug, MUST_COVER, MergeConfig, MergeMutant, MergeReport, run};

use super::{SEEDS, setting, with_seed};

/// One of so many seeds of the other simulations runs here, for each kind of run.
const ONE_OF: u64 = 8;

/// Seeds within which each bug must show with its mutant.
const SEEDS_MAX: u64 = 200;

/// The seeds of a batch.
fn seeds() -> Range<u64> {
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS) / ONE_OF;
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    setting("ATOLL_SIM_SEED").map_or(base..base + count, |seed| seed..seed + 1)
}

/// The reports of a batch, by seed.
fn batch(seeds: Range<u64>, mutant: Option<MergeMutant>) -> BTreeMap<u64, MergeReport> {
    let report = |seed| with_seed("merges", seed, || run(MergeConfig { seed, mutant }));
    seeds.map(|seed| (seed, report(seed))).collect()
}

/// Runs a batch that must have no violation. Returns the behaviours that it has reached.
#[track_caller]
fn check_batch(seeds: Range<u64>) -> BTreeMap<&'static str, u64> {
    let mut covered = BTreeMap::new();
    let mut known: BTreeMap<Bug, Vec<u64>> = BTreeMap::new();
    let mut failed = Vec::new();
    for (seed, report) in batch(seeds, None) {
        for (anomaly, what) in report.violations {
            println!("seed {seed}: {anomaly:?}: {what}");
            failed.push((seed, anomaly));
        }
        for bug in report.beyond_bounds.into_keys() {
            known.entry(bug).or_default().push(seed);
        }
        for (what, count) in report.covered {
            *covered.entry(what).or_default() += count;
        }
    }
    println!("{covered:#?}\nseeds with a bug beyond a bound: {known:?}");
    let replay = "ATOLL_SIM_SEED=n cargo test --workspace --test simulation merges";
    assert!(failed.is_empty(), "{failed:?}\nreplay: {replay}");
    covered
}

#[test]
fn objects_merge_right() {
    let mut covered = check_batch(seeds());
    if setting("ATOLL_SIM_SEED").is_some() {
        return;
    }
    // More seeds follow until every behaviour was reached.
    let mut more = seeds().end..seeds().end + SEEDS_MAX;
    while let Some(missed) = MUST_COVER.iter().find(|name| !covered.contains_key(*name)) {
        let seed = more.next().unwrap_or_else(|| panic!("never reached: {missed}"));
        covered.extend(check_batch(seed..seed + 1));
    }
}

/// Fails unless each of `bugs` is among the `found` of some run.
#[track_caller]
fn check_shown(bugs: &[Bug], found: impl Fn(u64) -> Vec<Bug>) {
    let mut missing: BTreeSet<Bug> = bugs.iter().copied().collect();
    for seed in 0..SEEDS_MAX {
        for bug in found(seed).into_iter().filter(|bug| missing.remove(bug)) {
            println!("{bug:?}: seed {seed}");
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("never shown: {missing:?}");
}

#[test]
fn each_bug_has_a_mutant_that_is_noticed() {
    let mutants: &[(MergeMutant, &[Bug])] = &[
        (MergeMutant::ContextWithoutTotals, &[Bug::ResetOfBusyCounter]),
        (MergeMutant::SettledTooEarly, &[Bug::ResetOfBusyCounter, Bug::RenewalUndoesRemoval]),
        (MergeMutant::ChangeKeepsOldTime, &[Bug::ChangeMissesExpiry]),
        (
            MergeMutant::TombstoneObservesNothing,
            &[Bug::ConversionUndoesDelete, Bug::DeleteOfAbsentKeyWins],
        ),
        (MergeMutant::IdsForgotten, &[Bug::IncrementCountsTwice, Bug::RemovedChangeReturns]),
        (MergeMutant::ReadConfirmsAll, &[Bug::IncrementCountsTwice]),
        (MergeMutant::RetryUnmarked, &[Bug::IncrementCountsTwice]),
    ];
    for bug in Bug::ALL {
        assert!(mutants.iter().any(|(_, bugs)| bugs.contains(&bug)), "{bug:?} has no mutant");
    }
    for (mutant, bugs) in mutants.iter().copied() {
        println!("{mutant:?}");
        check_shown(bugs, |seed| {
            let report = run(MergeConfig { seed, mutant: Some(mutant) });
            report.violations.into_keys().filter_map(|anomaly| anomaly.bug).collect()
        });
    }
}

#[test]
fn a_wrong_settled_time_loses_nothing() {
    for (seed, report) in batch(seeds(), Some(MergeMutant::SettledTooEarly)) {
        for (anomaly, what) in report.violations {
            assert!(!anomaly.is_loss, "seed {seed}: {anomaly:?}: {what}");
        }
    }
}

/// Checks that a history is right within `bound`, and shows only `bug` beyond it.
#[track_caller]
fn check_bound(bound: Bound, bug: Bug) {
    let shown = |is_beyond| {
        let report = bounds::run(bound, is_beyond);
        let violations = report.violations.into_iter().map(|(anomaly, what)| (anomaly.bug, what));
        let limits = report.beyond_bounds.into_iter().map(|(bug, what)| (Some(bug), what));
        violations.chain(limits).collect::<BTreeMap<_, _>>()
    };
    if let Some(what) = shown(false).values().next() {
        panic!("within the bound: {what}");
    }
    assert_eq!(Vec::from_iter(shown(true).into_keys()), [Some(bug)]);
}

#[test]
fn an_object_lists_256_retries() {
    check_bound(Bound::ListedRetries, Bug::IncrementCountsTwice);
}

#[test]
fn an_object_lists_256_attempts_that_no_other_host_has() {
    check_bound(Bound::UnconfirmedAttempts, Bug::IncrementCountsTwice);
}

#[test]
fn a_coordinator_finds_a_duplicate_for_ten_minutes() {
    check_bound(Bound::IdMemory, Bug::IncrementCountsTwice);
}

#[test]
fn the_removal_of_a_retry_takes_a_first_attempt_for_64_changes() {
    check_bound(Bound::ListedMembers, Bug::RemovedChangeReturns);
}

#[test]
fn an_object_keeps_the_removals_of_four_expired_lives() {
    check_bound(Bound::ExpiredLives, Bug::RenewalUndoesRemoval);
}

#[test]
fn only_a_delete_that_finds_no_version_wins_by_its_time() {
    check_bound(Bound::DeleteOfNothing, Bug::DeleteOfAbsentKeyWins);
}

#[test]
fn a_late_change_without_a_ttl_keeps_the_old_content_too() {
    let (members, report) = bounds::members_after_a_late_change();
    assert_eq!(report.violations, BTreeMap::new());
    assert_eq!(members, 3);
}
