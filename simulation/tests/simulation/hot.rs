//! Runs with one cart that is never idle, and their mutants.

use simulation::aged::hot::{HotConfig, HotMutant, run};

const RESTARTS: HotConfig =
    HotConfig { seed: 0, regions: 1, days: 60, replaces_hosts: false, mutant: None };

const REPLACEMENTS: HotConfig = HotConfig { days: 200, replaces_hosts: true, ..RESTARTS };

const SEEDS: u64 = 4;

/// Seeds among which one must show a mutant.
const MUTANT_SEEDS: u64 = 64;

fn assert_caught(config: HotConfig, mutant: HotMutant, violation: &str) {
    let mutant = Some(mutant);
    let found = (0..MUTANT_SEEDS).find_map(|seed| run(HotConfig { seed, mutant, ..config }).err());
    assert!(found.as_ref().is_some_and(|it| it.contains(violation)), "{mutant:?}: {found:?}");
}

#[test]
fn the_clock_of_a_hot_key_stays_short() {
    for seed in 0..SEEDS {
        let covered = run(HotConfig { seed, regions: 1 + usize::from(seed % 2 == 1), ..RESTARTS });
        let covered = covered.unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
        assert!(
            covered.contains("clock shortened") && covered.contains("write only on a fallback")
        );
    }
}

#[test]
fn a_hot_cart_outlives_its_hosts() {
    let covered = run(REPLACEMENTS).unwrap_or_else(|broken| panic!("{broken}"));
    assert!(covered.contains("token shortened"));
}

#[test]
fn a_round_that_needs_equal_records_is_caught() {
    assert_caught(RESTARTS, HotMutant::NeedsEqualRecords, "hot-key-keeps-growing");
}

#[test]
fn a_round_that_asks_once_is_caught() {
    assert_caught(RESTARTS, HotMutant::AsksOnce, "miscounted");
}

#[test]
fn a_token_that_lists_every_host_is_caught() {
    assert_caught(REPLACEMENTS, HotMutant::ListsEveryHost, "context-keeps-former-hosts");
}

#[test]
fn a_removal_that_ignores_omitted_entries_is_caught() {
    assert_caught(REPLACEMENTS, HotMutant::IgnoresOmitted, "stays");
}
