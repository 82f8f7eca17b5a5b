//! Runs of several regions. The settings of the other runs count here too.

use std::collections::BTreeSet;

use simulation::regions::{MUST_COVER, RegionMutant, run};

use super::{SEEDS, setting};

/// One of so many seeds of the other simulations runs here.
const ONE_OF: u64 = 10;

#[test]
fn regions_end_equal_and_right() {
    let only = setting("ATOLL_SIM_SEED");
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS) / ONE_OF;
    let mut covered = BTreeSet::new();
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    for seed in only.map_or(base..base + count, |seed| seed..seed + 1) {
        let replay =
            format!("ATOLL_SIM_SEED={seed} cargo test --workspace --test simulation regions");
        covered.extend(run(seed, None).unwrap_or_else(|broken| panic!("{broken}\n{replay}")));
    }
    let missed: Vec<_> = MUST_COVER.iter().filter(|name| !covered.contains(**name)).collect();
    assert!(only.is_some() || missed.is_empty(), "never reached: {missed:?}");
}

#[test]
fn a_retry_in_another_region_may_win_within_the_clock_skew() {
    assert_eq!(run(303_308_760, None).err(), None);
}

#[test]
fn bugs_of_regions_are_noticed() {
    use RegionMutant::{
        LostDiskUnnoticed, LostRegionUnnoticed, ReapWithoutAsking, RowRemovedAfterWrite,
        SettlesAfterOneSweep, SettlesWithoutComparingRegions,
    };
    for mutant in [
        ReapWithoutAsking,
        RowRemovedAfterWrite,
        LostDiskUnnoticed,
        LostRegionUnnoticed,
        SettlesAfterOneSweep,
        SettlesWithoutComparingRegions,
    ] {
        let noticed =
            (0..SEEDS / ONE_OF).find_map(|seed| Some((seed, run(seed, Some(mutant)).err()?)));
        let (seed, broken) = noticed.unwrap_or_else(|| panic!("{mutant:?} was not noticed"));
        println!("{mutant:?}, seed {seed}: {broken:.200}");
    }
}
