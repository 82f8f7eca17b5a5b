//! The rule that gives up a store: some runs, the seeds of its former faults, and its mutants.

use std::collections::BTreeSet;

use simulation::last_copy::CustodyMutant::{
    ConsentOutlivesCase, FailingStoreVouches, RoundsForgotten, StateReadLast,
    TimeWithoutRingCounts, UncheckedStoreVouches,
};
use simulation::last_copy::{MUST_COVER, run};

/// Seeds that have lost a write, each with the situation in which it did.
const REGRESSIONS: [(u64, &str); 2] =
    [(152, "waited for a former holder"), (189, "ring came after a long time without one")];

fn covered_by(seed: u64) -> BTreeSet<&'static str> {
    run(seed, None).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"))
}

#[test]
fn stores_are_given_up_safely() {
    let mut covered: BTreeSet<&str> = (0..6).flat_map(covered_by).collect();
    for (seed, situation) in REGRESSIONS {
        let reached = covered_by(seed);
        assert!(reached.contains(situation), "seed {seed} no longer reaches {situation:?}");
        covered.extend(reached);
    }
    let missed: Vec<_> = MUST_COVER.iter().filter(|name| !covered.contains(**name)).collect();
    assert!(missed.is_empty(), "never reached: {missed:?}");
}

/// If a change makes other runs of these seeds, the search goes on from them and takes longer.
#[test]
fn bugs_in_giving_up_a_store_are_noticed() {
    let rows = [
        (FailingStoreVouches, 25, "rely on each other"),
        (StateReadLast, 1_280, "rely on each other"),
        (ConsentOutlivesCase, 4, "which no other store has served"),
        (UncheckedStoreVouches, 0, "loses the write"),
        (TimeWithoutRingCounts, 189, "loses the write"),
        (RoundsForgotten, 0, "never gives up"),
    ];
    for (mutant, first, violation) in rows {
        let notices = |seed| run(seed, Some(mutant)).is_err_and(|it| it.contains(violation));
        assert!((first..first + 10_000).any(notices), "{mutant:?} was not noticed");
    }
}
