//! A short run of the simulation, and the negative tests of its checks, for the quick tier.

mod checks;
mod claims;
mod damage;
mod edit_checks;
mod former_replicas;
mod last_copy;
mod listing_checks;
mod order_checks;
mod outages;

use simulation::kinds::KINDS;
use simulation::{regions, run};

/// The first seeds that the full tier runs too.
const SEEDS: std::ops::Range<u64> = 10_000..10_002;

#[test]
fn invariants_hold_in_the_first_runs_of_every_kind() {
    for kind in KINDS {
        for seed in SEEDS {
            let report = run(&(kind.of)(seed));
            assert_eq!(report.violation, None, "replay: {}", kind.replay_command(seed));
        }
    }
}

#[test]
fn the_first_run_of_regions_ends_equal_and_right() {
    assert_eq!(regions::run(0, None).err(), None);
}
