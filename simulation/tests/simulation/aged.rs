//! Aged runs, and bad histories for their reference. The settings of the other runs count
//! here too, and `ATOLL_SIM_DAYS` and `ATOLL_SIM_COUNTERS` set the size of a run.

use std::collections::BTreeSet;

use dynamo_core::time::WallMs;
use simulation::aged::reference::{
    Items, Operation, Reference, Removal, Response, Shown, Violation,
};
use simulation::aged::{AgedConfig, MUST_COVER, growth, run};

use super::setting;

/// One of so many seeds of the other simulations runs here, and at least one for each kind of cluster.
const ONE_OF: u64 = 500;
const SEEDS_MIN: u64 = 4;

pub(super) const COUNTERS: u64 = 24;

/// The length of a run. `just nightly` runs three years.
pub(super) const DAYS: u64 = 120;

#[test]
fn aged_runs_show_no_fault() {
    let (only, days) =
        (setting("ATOLL_SIM_SEED"), setting("ATOLL_SIM_DAYS").unwrap_or(DAYS) as usize);
    let counters = setting("ATOLL_SIM_COUNTERS").unwrap_or(COUNTERS) as usize;
    let count = (setting("ATOLL_SIM_SEEDS").unwrap_or(0) / ONE_OF).max(SEEDS_MIN);
    let mut covered = BTreeSet::new();
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    for seed in only.map_or(base..base + count, |seed| seed..seed + 1) {
        let replay = format!(
            "ATOLL_SIM_SEED={seed} ATOLL_SIM_DAYS={days} ATOLL_SIM_COUNTERS={counters} cargo test \
             --workspace --test simulation aged_runs_show"
        );
        let report = run(AgedConfig { seed, days, counters, has_feeds: false });
        let report = report.unwrap_or_else(|broken| panic!("{broken}\n{replay}"));
        let (record, context) = (report.record_bytes, report.context_bytes);
        println!("seed {seed}: records up to {record} bytes, contexts up to {context}");
        let weeks = &report.weekly_bytes;
        let (first, last) = (weeks[0], weeks[weeks.len() - 1]);
        println!(
            "  counters: {first} bytes after a week, {last} at the end, at most {:?}",
            weeks.iter().max()
        );
        growth::check(weeks).unwrap_or_else(|grown| panic!("{grown}\n{replay}"));
        covered.extend(report.covered);
    }
    let missed: Vec<_> = MUST_COVER.iter().filter(|name| !covered.contains(**name)).collect();
    assert!(only.is_some() || missed.is_empty(), "never reached: {missed:?}");
}

#[test]
fn consumers_follow_aged_regions() {
    let (only, mut covered) = (setting("ATOLL_SIM_SEED"), BTreeSet::new());
    let count = (setting("ATOLL_SIM_SEEDS").unwrap_or(0) / 100).max(SEEDS_MIN);
    for seed in only.map_or(0..count, |seed| seed..seed + 1) {
        let report = run(AgedConfig { seed, days: 60, counters: 2, has_feeds: true });
        covered.extend(
            report.unwrap_or_else(|broken| panic!("ATOLL_SIM_SEED={seed}: {broken}")).covered,
        );
    }
    for what in
        ["snapshot restored", "cursor expired by a restore", "dead record removed in all regions"]
    {
        assert!(only.is_some() || covered.contains(what), "never reached: {what}");
    }
}

/// With this seed, two hosts restart during a network partition, and a removal is due when it heals.
#[test]
fn hosts_that_check_their_age_take_no_part_in_removals() {
    let (days, counters) = (DAYS as usize, COUNTERS as usize);
    let config = AgedConfig { seed: 773_100_010, days, counters, has_feeds: false };
    run(config).unwrap_or_else(|broken| panic!("{broken}"));
}

#[test]
fn the_growth_check_finds_fast_and_slow_leaks() {
    let leaking = |weeks: usize, bytes: usize| {
        (0..weeks).map(|week| 5_000 + week * bytes).collect::<Vec<_>>()
    };
    assert_eq!(growth::check(&leaking(156, 0)), Ok(()));
    assert!(growth::check(&leaking(17, 700)).is_err());
    assert!(growth::check(&leaking(156, 12)).is_err());
}

fn items(names: &[&str]) -> Items {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn add(name: &str, response: Response) -> Operation {
    Operation { adds: Some(name.to_owned()), response, ..Operation::default() }
}

fn remove(removes: Removal, response: Response) -> Operation {
    Operation { removes, response, ..Operation::default() }
}

fn compare(history: &[Operation], shown: &[&str], now: u64) -> Vec<Violation> {
    let mut reference = Reference::default();
    history.iter().for_each(|operation| reference.record(operation.clone()));
    reference.compare(&Shown { items: items(shown), ..Shown::default() }, WallMs(now))
}

fn lost(name: &str) -> [Violation; 1] {
    [Violation::Lost(name.to_owned())]
}

fn back(name: &str) -> [Violation; 1] {
    [Violation::Back(name.to_owned())]
}

#[test]
fn the_reference_demands_what_was_acknowledged_and_refuses_what_was_not_applied() {
    use Response::{Acknowledged, NotApplied, Unknown};
    let history = [add("a", Acknowledged), add("b", Unknown), add("c", NotApplied)];
    assert_eq!(compare(&history, &["a"], 0), []);
    assert_eq!(compare(&history, &["a", "b"], 0), []);
    assert_eq!(compare(&history, &["b"], 0), lost("a"));
    assert_eq!(compare(&history, &["a", "c"], 0), back("c"));
    assert_eq!(compare(&history, &["a", "d"], 0), back("d"));
}

#[test]
fn the_reference_removes_what_a_removal_has_seen_and_nothing_else() {
    use Response::{Acknowledged, Unknown};
    let after = |removes, response| {
        [add("a", Acknowledged), add("b", Acknowledged), remove(removes, response)]
    };
    let seen = || Removal::Seen(items(&["a"]));
    assert_eq!(compare(&after(seen(), Acknowledged), &["a", "b"], 0), back("a"));
    assert_eq!(compare(&after(seen(), Acknowledged), &[], 0), lost("b"));
    assert_eq!(compare(&after(seen(), Unknown), &["a", "b"], 0), []);
    assert_eq!(compare(&after(seen(), Unknown), &["b"], 0), []);
    assert_eq!(compare(&after(Removal::Earlier, Acknowledged), &["b"], 0), back("b"));
}

#[test]
fn the_reference_keeps_what_an_extension_has_returned_until_the_new_expiry() {
    let first = Operation { expires_at: Some(WallMs(10)), ..add("a", Response::Acknowledged) };
    let touch = |at, returned| Operation {
        at: WallMs(at),
        expires_at: Some(WallMs(at + 10)),
        returned: items(returned),
        ..Operation::default()
    };
    assert_eq!(compare(&[first.clone(), touch(5, &["a"])], &[], 14), lost("a"));
    assert_eq!(compare(&[first.clone(), touch(5, &["a"])], &["a"], 15), back("a"));
    assert_eq!(compare(&[first.clone(), touch(5, &[])], &[], 14), []);
    assert_eq!(compare(&[first, touch(10, &["a"])], &["a"], 14), back("a"));
}

#[test]
fn the_reference_counts_each_increment_once() {
    for (shown, is_right) in [(0, false), (1, true), (2, true), (3, false)] {
        let mut reference = Reference::default();
        for response in [Response::Acknowledged, Response::Unknown, Response::NotApplied] {
            let increments = vec!["a".to_owned()];
            reference.record(Operation { increments, response, ..Operation::default() });
        }
        let read = Shown { counts: [("a".to_owned(), shown)].into(), ..Shown::default() };
        assert_eq!(reference.compare(&read, WallMs(0)).is_empty(), is_right, "{shown}");
    }
}
