//! The search for new failures, which has a time budget instead of a number of seeds.

#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "no run sees this clock")]

use std::time::{Duration, Instant};

use simulation::aged::{self, AgedConfig};
use simulation::kinds::KINDS;
use simulation::merges::{self, MergeConfig};
use simulation::{last_copy, regions};

use super::{run_seed, setting, with_seed};

/// Tries every kind of run from `ATOLL_SIM_BASE` on, for `ATOLL_SIM_SECONDS`. Once a failure is
/// fixed, its seed belongs in [`super::regressions`].
#[test]
#[ignore = "run by `just sim`"]
fn new_seeds_show_no_violation() {
    let budget = Duration::from_secs(setting("ATOLL_SIM_SECONDS").unwrap_or(60));
    let (base, started) = (setting("ATOLL_SIM_BASE").unwrap_or(0), Instant::now());
    let (mut seed, mut failed) = (base, Vec::new());
    while started.elapsed() < budget {
        for kind in KINDS {
            failed.extend(run_seed(kind, seed).violation.map(|what| (kind.name, seed, what)));
        }
        let report = with_seed("regions", seed, || regions::run(seed, None));
        failed.extend(report.err().map(|what| ("regions", seed, what)));
        let report = with_seed("last_copy", seed, || last_copy::run(seed, None));
        failed.extend(report.err().map(|what| ("last_copy", seed, what)));
        let report = with_seed("merges", seed, || merges::run(MergeConfig { seed, mutant: None }));
        failed.extend(report.violations.into_values().map(|what| ("merges", seed, what)));
        // A prime, so that all kinds of cluster occur.
        if seed.is_multiple_of(31) {
            let (days, counters) = (super::aged::DAYS as usize, super::aged::COUNTERS as usize);
            let config = AgedConfig { seed, days, counters, has_feeds: false };
            let report = with_seed("aged_runs_show", seed, || aged::run(config));
            failed.extend(report.err().map(|what| ("aged_runs_show", seed, what)));
        }
        seed += 1;
    }
    println!("seeds {base}..{seed} of each kind");
    assert!(failed.is_empty(), "{failed:#?}");
}
