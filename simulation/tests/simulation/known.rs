//! The known issues, and their page in the manual.

use simulation::checks::known::KnownIssue;
use simulation::scripted::claims::winner_survives_a_late_write;
use simulation::{SimConfig, put_ids, run};

const PAGE: &str = include_str!("../../../docs/known-issues.md");
const LIMITS: &str = include_str!("../../../docs/reliability.md");

#[test]
fn the_page_has_one_section_with_a_test_for_each_known_issue() {
    let mut headings = Vec::new();
    for section in PAGE.split("\n## ").skip(1) {
        let (heading, text) = section.split_once('\n').unwrap();
        let line = text.lines().find(|line| line.starts_with("Test: ")).unwrap_or_default();
        let [_, test, _, file, _] = line.split('`').collect::<Vec<_>>()[..] else {
            panic!("the section {heading} names no test");
        };
        let source = std::fs::read_to_string(format!("{}/../{file}", env!("CARGO_MANIFEST_DIR")));
        assert!(source.is_ok_and(|it| it.contains(&format!(" {test}("))), "{file} lacks {test}");
        headings.push(heading);
    }
    headings.extend(LIMITS.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next()));
    let mut names: Vec<&str> = KnownIssue::ALL.iter().map(|issue| issue.name()).collect();
    headings.sort_unstable();
    names.sort_unstable();
    assert_eq!(headings, names);
}

/// Seeds that are tried if the pinned one no longer shows its issue.
const SEEDS_MAX: u64 = 200;

/// Fails if no run shows `issue` any more. If a change of the core makes another run of the `pinned`
/// seed, the test only takes longer.
#[track_caller]
fn check_still_occurs(issue: KnownIssue, of: fn(u64) -> SimConfig, pinned: u64) {
    let shows = |seed: &u64| {
        let report = run(&of(*seed));
        assert_eq!(report.violation, None, "seed {seed}");
        report.findings.contains_key(&issue)
    };
    let (name, seed) = (issue.name(), [pinned].into_iter().chain(0..SEEDS_MAX).find(shows));
    println!("{name}: seed {seed:?}");
    assert!(seed.is_some(), "{name} no longer occurs: delete its variant, section and test");
}

#[test]
fn retry_applied_twice() {
    let of = |seed| SimConfig { clients: 8, ..SimConfig::retrying(30 * seed + 3) };
    check_still_occurs(KnownIssue::RetryAppliedTwice, of, 30);
}

#[test]
fn retry_outranks_next_write() {
    let name = KnownIssue::RetryOutranksNextWrite.name();
    assert_eq!(put_ids::retry_above_the_next_put(None, false), [1], "{name} no longer occurs");
}

/// It needs a wrong clock, which random runs rarely combine with a duplicate.
#[test]
fn replaced_value_returns() {
    let name = KnownIssue::ReplacedValueReturns.name();
    assert_eq!(put_ids::duplicate_at_a_fast_clock(), [1, 2], "{name} no longer occurs");
}

#[test]
fn late_write_replaces_winner() {
    let name = KnownIssue::LateWriteReplacesWinner.name();
    assert!(!winner_survives_a_late_write(true), "{name} no longer occurs");
}

/// A run of [`SimConfig::starting`] in which one replica is enough for every request.
fn starting_with_quorums_of_one(seed: u64) -> SimConfig {
    SimConfig { r: 1, w: 1, amnesiac: None, ..SimConfig::starting(3 * seed + 2) }
}

#[test]
fn wrong_expiry_after_start() {
    check_still_occurs(KnownIssue::WrongExpiryAfterStart, starting_with_quorums_of_one, 2);
}
