//! The long runs of the simulation and its own meta-tests, which belong to the full tier.
//!
//! - `ATOLL_SIM_SEEDS=n`: number of random seeds to run (default: [`SEEDS`]). More seeds follow
//!   until every behaviour was reached;
//! - `ATOLL_SIM_BASE=n`: the first seed (default: fixed, so that a plain test run is repeatable);
//! - `ATOLL_SIM_MUTANT=name`: the only mutant to try;
//! - `ATOLL_SIM_SEED=n`: run only this seed, and print its events and the behaviours that it
//!   reached.

#![allow(clippy::print_stdout, reason = "what a batch reached is part of its result")]

mod aged;
mod bounds;
mod hot;
mod known;
mod last_copy;
mod merges;
mod overload;
mod put_ids;
mod regions;
mod regressions;
mod restores;
mod search;
mod sessions;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use simulation::checks::history::{History, PutEnd};
use simulation::kinds::{self, Kind};
use simulation::{Mutant, SimConfig, SimReport, run};

/// Random seeds in the full tier. Each harder kind runs a sixth of them. `just nightly` runs more.
const SEEDS: u64 = 120;

/// Seeds within which every behaviour must be reached and every mutant noticed. Each harder kind
/// has a sixth of them.
const SEEDS_MAX: u64 = 1_000;

/// Seeds that notice a mutant which the first seeds miss. They are tried first. If a change of the
/// core makes other runs of them, the test takes longer. A seed above [`SEEDS_MAX`] must be replaced.
const NOTICED_AT: &[(Mutant, u64)] = &[
    (Mutant::DoubtfulReadIsSloppy, 253),
    (Mutant::EditIgnoresBase, 400),
    (Mutant::EmptyDeleteForgotten, 160),
    (Mutant::ExpiresUndeliveredHint, 12),
    (Mutant::FallbackConfirmsDelete, 6),
    (Mutant::FirstVersionRemembered, 32),
    (Mutant::HintWaitsForAllOwners, 13),
    (Mutant::KeepsEpochOnRemoval, 251),
    (Mutant::LapsedStampIgnored, 144),
    (Mutant::LeaverDropsAll, 6),
    (Mutant::LeavesUnreserved, 4),
    (Mutant::NewHolderSkipsWalk, 83),
    (Mutant::NewOwnerReadsEarly, 32),
    (Mutant::NoNewEpoch, 11),
    (Mutant::OwnClockOnly, 146),
    (Mutant::PollReadsOneReplica, 8),
    (Mutant::PositionsIgnoreRuns, 16),
    (Mutant::PutsForgotten, 24),
    (Mutant::RaisedCountsAsHeld, 97),
    (Mutant::LoweredCopiesStay, 10),
    (Mutant::ReadFallbacksUncounted, 125),
    (Mutant::RefusalForgetsFirstCopy, 69),
    (Mutant::ReplacesUnconfirmed, 151),
    (Mutant::ResponseBeforeHint, 76),
    (Mutant::RetryAsksNobody, 9),
    (Mutant::SmallStrictQuorumKept, 63),
    (Mutant::TouchWithNewStamp, 13),
    (Mutant::UncheckedClockDecidesExpiry, 24),
    (Mutant::DeleteReadsTooFew, 3),
    (Mutant::ReapWithoutEvidence, 15),
];

/// Seeds of a kind that reach a required behaviour which its first seeds miss. They only save time too.
const REACHED_AT: &[(&str, u64)] = &[("following", 10_027), ("following", 10_052)];

#[expect(clippy::disallowed_methods, reason = "switches of the test, not inputs of the core")]
fn text_setting(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn setting(name: &str) -> Option<u64> {
    let text = text_setting(name)?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not {text:?}")))
}

/// The behaviours that a batch of runs reached, and its counts.
#[derive(Default)]
struct Batch {
    /// The seeds with a violation.
    failed: Vec<u64>,
    coverage: BTreeMap<&'static str, u64>,
    /// The seeds that have shown each known issue.
    known: BTreeMap<&'static str, Vec<u64>>,
    events: u64,
    settled_in: Duration,
    acked: usize,
    backwards: (u64, u64),
    own_missed: (u64, u64),
}

impl Batch {
    fn add(&mut self, seed: u64, report: SimReport) {
        self.failed.extend(report.violation.map(|_| seed));
        for issue in report.findings.keys() {
            self.known.entry(issue.name()).or_default().push(seed);
        }
        for (what, count) in report.coverage {
            *self.coverage.entry(what).or_insert(0) += count;
        }
        let sum = |a: &mut (u64, u64), b: (u64, u64)| *a = (a.0 + b.0, a.1 + b.1);
        let History { puts, backwards, own_write_missed, .. } = report.history;
        self.events += report.events;
        self.settled_in = self.settled_in.max(report.settled_in);
        self.acked += puts.values().filter(|put| put.end == Some(PutEnd::Ok)).count();
        sum(&mut self.backwards, backwards);
        sum(&mut self.own_missed, own_write_missed);
    }

    /// A behaviour that the runs must reach and have not reached.
    fn missing(&self, kind: &Kind) -> Option<&'static str> {
        kind.must_cover.iter().copied().find(|what| !self.coverage.contains_key(what))
    }

    fn print(&self) {
        let of = |(missed, all): (u64, u64)| format!("{missed} of {all}");
        println!("{} events, {} acknowledged puts", self.events, self.acked);
        println!("known issues, with their seeds: {:?}", self.known);
        println!("convergence: all settled within {:?} of the last fault", self.settled_in);
        println!("monotonic reads: {} reads went backwards", of(self.backwards));
        println!("fresh reads: {} reads missed the reader's own write", of(self.own_missed));
        println!("{:#?}", self.coverage);
    }
}

/// Prints the kind and the seed of a run if it panics.
fn with_seed<T>(kind: &str, seed: u64, run: impl FnOnce() -> T + std::panic::UnwindSafe) -> T {
    std::panic::catch_unwind(run).unwrap_or_else(|_| panic!("{kind}: seed {seed} panicked"))
}

/// Runs one seed. Prints a violation with everything that is needed to run it again.
fn run_seed(kind: &Kind, seed: u64) -> SimReport {
    let config = (kind.of)(seed);
    let report = with_seed(kind.name, seed, || run(&config));
    if let Some(violation) = &report.violation {
        println!("seed {seed}: {violation}\n{config:?}\nreplay: {}", kind.replay_command(seed));
    }
    report
}

/// Prints everything about one seed and returns true, if the environment asks for that.
fn replays(kind: &Kind) -> bool {
    let Some(seed) = setting("ATOLL_SIM_SEED") else { return false };
    let mut config = (kind.of)(seed);
    config.log = true;
    let report = run(&config);
    println!("{}\n{config:#?}\n{:#?}", report.log.join("\n"), report.coverage);
    println!("seed {seed}: {} events, trace {:016x}", report.events, report.trace);
    println!("known issues: {:#?}", report.findings);
    assert_eq!(report.violation, None);
    true
}

/// Replays the seed that the environment names. Otherwise runs a batch, which must reach all
/// required behaviours.
fn check_kind(kind: &Kind) {
    if replays(kind) {
        return;
    }
    let base = setting("ATOLL_SIM_BASE").unwrap_or(10_000);
    let seeds = setting("ATOLL_SIM_SEEDS").unwrap_or(SEEDS) / kind.one_of;
    let mut batch = Batch::default();
    let pinned = REACHED_AT.iter().filter(|(name, _)| *name == kind.name).map(|(_, seed)| *seed);
    for seed in pinned.chain(base..base + seeds) {
        batch.add(seed, run_seed(kind, seed));
    }
    let mut next = base + seeds;
    while let Some(what) = batch.missing(kind) {
        assert!(next < base + SEEDS_MAX / kind.one_of, "no run reached: {what}");
        batch.add(next, run_seed(kind, next));
        next += 1;
    }
    println!("{} seeds {base}..{next}", kind.name);
    batch.print();
    assert!(batch.failed.is_empty(), "failed seeds: {:?}", batch.failed);
}

#[test]
fn invariants_hold_in_random_runs() {
    check_kind(&kinds::RANDOM);
}

#[test]
fn invariants_hold_in_harsh_runs() {
    check_kind(&kinds::HARSH);
}

#[test]
fn invariants_hold_in_deleting_runs() {
    check_kind(&kinds::DELETING);
}

#[test]
fn invariants_hold_in_buffered_runs() {
    check_kind(&kinds::BUFFERED);
}

#[test]
fn invariants_hold_in_moving_runs() {
    check_kind(&kinds::MOVING);
}

#[test]
fn invariants_hold_in_full_disk_runs() {
    check_kind(&kinds::FULL_DISK);
}

#[test]
fn invariants_hold_in_strict_runs() {
    check_kind(&kinds::STRICT);
}

#[test]
fn invariants_hold_in_rotting_runs() {
    check_kind(&kinds::ROTTING);
}

#[test]
fn each_check_of_a_guarantee_catches_its_mutants() {
    for (check, mutant) in [
        ("strict reads", Mutant::NewOwnerReadsEarly),
        ("fresh reads", Mutant::ReadQuorumTooSmall),
        ("settled time", Mutant::SettlesWithoutHints),
        ("settled time", Mutant::SettlesWithoutComparing),
        ("successor undone", Mutant::SuccessorRankedTooLow),
        ("false refusal", Mutant::WithdrawnWriteApplied),
        ("deleted key listed", Mutant::DoubtfulReadIsSloppy),
    ] {
        let found = violations(mutant).find(|(_, what)| what.starts_with(check));
        println!("{mutant:?}: {found:?}");
        assert!(found.is_some(), "{mutant:?}");
    }
}

#[test]
fn invariants_hold_in_sweeping_runs() {
    check_kind(&kinds::SWEEPING);
}

#[test]
fn invariants_hold_in_draining_runs() {
    check_kind(&kinds::DRAINING);
}

#[test]
fn invariants_hold_in_replacing_runs() {
    check_kind(&kinds::REPLACING);
}

#[test]
fn invariants_hold_in_rebuilding_runs() {
    check_kind(&kinds::REBUILDING);
}

#[test]
fn liveness_check_finds_a_replacement_that_waits_for_hints() {
    let (_, found) = violations(Mutant::HintWaitsForAllOwners).next().unwrap();
    assert!(found.starts_with("liveness") && found.contains("Hints"), "{found}");
}

#[test]
fn invariants_hold_in_reaping_runs() {
    check_kind(&kinds::REAPING);
}

#[test]
fn invariants_hold_in_repeating_runs() {
    check_kind(&kinds::REPEATING);
}

#[test]
fn invariants_hold_in_retrying_runs() {
    check_kind(&kinds::RETRYING);
}

#[test]
fn invariants_hold_in_large_runs() {
    check_kind(&kinds::LARGE);
}

#[test]
fn invariants_hold_in_last_write_runs() {
    check_kind(&kinds::LAST_WRITE);
}

#[test]
fn invariants_hold_in_ordering_runs() {
    check_kind(&kinds::ORDERING);
}

#[test]
fn invariants_hold_in_stalling_runs() {
    check_kind(&kinds::STALLING);
}

#[test]
fn invariants_hold_in_hedging_runs() {
    check_kind(&kinds::HEDGING);
}

#[test]
fn invariants_hold_in_racing_runs() {
    check_kind(&kinds::RACING);
}

#[test]
fn invariants_hold_in_runs_with_stalled_edits() {
    check_kind(&kinds::STALLING_EDITS);
}

#[test]
fn invariants_hold_in_runs_with_expiring_hints() {
    check_kind(&kinds::EXPIRING_HINTS);
}

#[test]
fn invariants_hold_in_starting_runs() {
    check_kind(&kinds::STARTING);
}

#[test]
fn invariants_hold_in_listing_runs() {
    check_kind(&kinds::LISTING);
}

#[test]
fn invariants_hold_in_runs_with_several_numbers_of_copies() {
    check_kind(&kinds::COPIES);
}

#[test]
fn invariants_hold_in_watching_runs() {
    check_kind(&kinds::WATCHING);
}

#[test]
fn invariants_hold_in_editing_runs() {
    check_kind(&kinds::EDITING);
}

#[test]
fn invariants_hold_in_following_runs() {
    check_kind(&kinds::FOLLOWING);
}

/// Tests that a run depends only on its seed.
#[test]
fn the_same_seed_is_the_same_run() {
    let mut traces = BTreeSet::new();
    for seed in 0..20 {
        let (a, b) = (run(&SimConfig::of(seed)), run(&SimConfig::of(seed)));
        assert_eq!((a.trace, a.events, a.coverage), (b.trace, b.events, b.coverage), "seed {seed}");
        traces.insert(a.trace);
    }
    assert_eq!(traces.len(), 20, "different seeds are different runs");
}

/// The seeds that notice a mutant, with their violations.
fn violations(mutant: Mutant) -> impl Iterator<Item = (u64, String)> {
    let known = NOTICED_AT.iter().filter(move |(of, _)| *of == mutant).map(|(_, seed)| *seed);
    known
        .chain(0..SEEDS_MAX)
        .filter_map(move |seed| Some((seed, run(&mutant.run_of(seed)).violation?)))
}

/// A simulation that does not notice these bugs checks nothing.
#[test]
fn every_mutant_is_noticed() {
    let only = text_setting("ATOLL_SIM_MUTANT");
    let is_chosen =
        |mutant: &Mutant| only.as_ref().is_none_or(|name| *name == format!("{mutant:?}"));
    // Random runs reach these too rarely. Scripts catch them.
    let scripted = [
        Mutant::OtherRingsIgnored,
        Mutant::DropsUnderWrite,
        Mutant::MergeEndsLoss,
        Mutant::TransferIgnoresLoss,
        Mutant::InquiryAwaitsNoWrite,
        Mutant::StraysStay,
        Mutant::ReadersAloneConfirm,
        Mutant::ReadRankIgnored,
        Mutant::ReleaseFailsWrite,
        Mutant::NewDiskNeverStandsIn,
        Mutant::ConditionTrustsNewDisk,
        Mutant::ChangeTakesFoundGeneration,
        Mutant::ClaimNeverLapses,
        Mutant::StalledDiskGrants,
        Mutant::OnlyQuorumClaimed,
        Mutant::CreationSparesTombstone,
        Mutant::MintsOnUnchecked,
        Mutant::RetryMintsAgain,
    ];
    let has_script = |mutant| scripted.contains(&mutant) || put_ids::catches(mutant);
    for mutant in Mutant::ALL.into_iter().filter(is_chosen).filter(|mutant| !has_script(*mutant)) {
        let noticed = violations(mutant).next();
        let (seed, violation) =
            noticed.unwrap_or_else(|| panic!("{mutant:?} survived {SEEDS_MAX} seeds"));
        println!("{mutant:?}: seed {seed}: {violation}");
        let control = run(&SimConfig { mutant: None, ..mutant.run_of(seed) });
        assert_eq!(control.violation, None, "seed {seed} fails without {mutant:?} too");
    }
}
