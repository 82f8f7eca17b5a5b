//! Runs of sessions in two regions. The settings of the other runs count here too.

use std::collections::BTreeSet;
use std::ops::Range;

use simulation::regions::sessions::{MUST_COVER, SessionMutant, run};

use super::{SEEDS, setting};

/// One of so many seeds of the other simulations runs here.
const ONE_OF: u64 = 10;

fn seeds() -> Range<u64> {
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS) / ONE_OF;
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    setting("ATOLL_SIM_SEED").map_or(base..base + count, |seed| seed..seed + 1)
}

fn covered() -> BTreeSet<&'static str> {
    let reached = |seed| {
        run(seed, None).unwrap_or_else(|broken| {
            panic!(
                "{broken}\nATOLL_SIM_SEED={seed} cargo test --workspace --test simulation sessions"
            )
        })
    };
    seeds().flat_map(reached).collect()
}

#[test]
fn no_renewed_session_ends() {
    let covered = covered();
    let missed: Vec<_> = MUST_COVER.iter().filter(|name| !covered.contains(**name)).collect();
    assert!(seeds().count() == 1 || missed.is_empty(), "never reached: {missed:?}");
}

#[test]
fn bugs_of_sessions_are_noticed() {
    let cases = [
        (SessionMutant::DropsStaleTouches, "a session ends early"),
        (SessionMutant::ShedsUnsettled, "a session ends early"),
        (SessionMutant::TouchUndoesSave, "a save was undone"),
    ];
    for (mutant, expected) in cases {
        let is_noticed =
            |seed| run(seed, Some(mutant)).is_err_and(|broken| broken.starts_with(expected));
        assert!((0..SEEDS).any(is_noticed), "{mutant:?} was not noticed");
    }
}
