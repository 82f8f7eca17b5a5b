//! Runs in which a span of time is undone.

use std::collections::BTreeSet;

use simulation::undo::{UndoMutant, run};

use super::setting;

/// A run takes microseconds.
const SEEDS: u64 = 20_000;

#[test]
fn an_undo_reverts_only_its_span_and_overlooks_nothing_in_it() {
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    let outcome = |seed| run(seed, None).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
    let outcomes: BTreeSet<_> = (base..base + SEEDS).map(outcome).collect();
    assert_eq!(outcomes, BTreeSet::from(["left alone", "reported", "restored"]));
}

#[test]
fn a_wrong_statement_about_a_backup_is_caught() {
    for mutant in [UndoMutant::HintsIgnored, UndoMutant::LagIgnored, UndoMutant::ReadAtItsEnd] {
        assert!((0..SEEDS).any(|seed| run(seed, Some(mutant)).is_err()), "{mutant:?} survived");
    }
}
