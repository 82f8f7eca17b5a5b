//! Runs that reach a case in which the core or a check once had a bug.
//!
//! A change of the core can turn a seed into a different run, which passes without testing
//! anything. Each seed therefore names its case, and fails if it no longer reaches it.

use std::time::Duration;

use simulation::kinds::{
    BUFFERED, COPIES, EDITING, Kind, RANDOM, REAPING, REBUILDING, RETRYING, STRICT,
};
use simulation::{Mutant, SimConfig, SimReport, scripted};

use super::{SEEDS_MAX, replays, run_seed, setting};

/// A kind of run, a seed, and the behaviours or known issues that the run must show.
type Regression = (Kind, u64, &'static [&'static str]);

/// Kinds that make a rare case more likely. The test of this module replays their pinned seeds.
const ONE_EPOCH: Kind =
    Kind { name: "regressions", of: SimConfig::reaping_in_one_epoch, ..REAPING };
const BUFFERED_AT_FALLBACKS: Kind = Kind {
    name: "regressions",
    of: |seed| SimConfig {
        nodes: 6,
        clients: 6,
        loss: 0,
        delay_us: 500,
        ..SimConfig::buffered(seed).settled()
    },
    ..BUFFERED
};
const REBUILDING_AMID_OUTAGES: Kind = Kind {
    name: "regressions",
    of: |seed| SimConfig {
        stalled_agents: true,
        loss: 150,
        cuts: true,
        freezes: true,
        ..SimConfig::rebuilding(seed)
    },
    ..REBUILDING
};
const RETRIES_AFTER_RESTART: Kind = Kind {
    name: "regressions",
    of: |seed| SimConfig { clients: 8, ..SimConfig::retrying(30 * seed + 3) },
    ..RETRYING
};

const REAPED: &str = "dead record reaped everywhere";
const BUFFER_LOST: &str = "buffered write lost with all its copies";

const REGRESSIONS: &[Regression] = &[
    (RANDOM, 9, &["duplicate taken out"]),
    (RANDOM, 106_688, &["write with w=any at a node that substitutes for no replica"]),
    (STRICT, 89, &["supposed holder returned a record of an incomplete partition"]),
    (STRICT, 2, &["strict read learns of a holder from a replica"]),
    (REBUILDING_AMID_OUTAGES, 15, &["receiver of a running hint passed its record on"]),
    (REBUILDING, 0, &["strict write reaches only half of the old and new replicas"]),
    (REAPING, 2, &["stray copy handed over", REAPED]),
    (REAPING, 47, &["older by its stamp than it is"]),
    (ONE_EPOCH, 2, &["first dot follows the reaped counters of another key"]),
    (BUFFERED, 414, &["hint flushed for a disk that loses data", BUFFER_LOST]),
    (BUFFERED_AT_FALLBACKS, 31, &["stray copy flushed", BUFFER_LOST]),
    (EDITING, 309, &["idempotency key of a cart's increment looked reused"]),
    (EDITING, 626, &["touch read a gap in its coordinator's dots"]),
    (EDITING, 138, &["logout saw one of two attempts of a plain login"]),
    (RETRIES_AFTER_RESTART, 30, &["retry while all nodes that remember it are down"]),
    (COPIES, 1, &["hinted copy left during a comparison"]),
    (COPIES, 39, &["strict write without a known holder"]),
    (COPIES, 2, &["strict write misses a quorum of former holders"]),
];

fn reaches(report: &SimReport, case: &[&str]) -> bool {
    let is_finding = |what: &str| report.findings.keys().any(|issue| issue.name() == what);
    case.iter().all(|what| report.coverage.contains_key(what) || is_finding(what))
}

/// Describes the failure of a regression. For a seed that has lost its case, it looks for another
/// among the first `ATOLL_SIM_SEEDS`.
fn failure((kind, seed, case): &Regression) -> Option<String> {
    let report = run_seed(kind, *seed);
    let what = match &report.violation {
        Some(violation) => violation.clone(),
        None if reaches(&report, case) => return None,
        None => {
            let seeds = setting("ATOLL_SIM_SEEDS").unwrap_or(SEEDS_MAX);
            match (0..seeds).find(|other| reaches(&run_seed(kind, *other), case)) {
                Some(other) => format!("misses {case:?}; replace it with {other}"),
                None => format!("misses {case:?}, and so do the first {seeds} seeds"),
            }
        }
    };
    Some(format!("{} seed {seed}: {what}", kind.name))
}

#[test]
fn every_seed_reaches_its_case_without_a_violation() {
    if let Some(wanted) = setting("ATOLL_SIM_SEED") {
        for (kind, ..) in REGRESSIONS.iter().filter(|(_, seed, _)| *seed == wanted) {
            replays(kind);
        }
        return;
    }
    let failures: Vec<String> = REGRESSIONS.iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn a_new_replica_removes_the_duplicate_of_a_replaced_put() {
    assert_eq!(scripted::duplicate_after_transfer(), 1);
}

#[test]
fn a_force_removed_node_undoes_no_delete() {
    assert!(!scripted::repair_by_force_removed_node());
}

#[test]
fn a_superseded_duplicate_on_a_fallback_confirms_no_absence() {
    scripted::read_of_superseded_duplicate();
}

#[test]
fn a_strict_read_asks_a_leaving_holder() {
    assert_eq!(scripted::read_after_a_drain_is_undone(None, true), None);
    let noticed = scripted::read_after_a_drain_is_undone(Some(Mutant::ReadersAloneConfirm), true);
    assert!(noticed.is_some_and(|what| what.starts_with("strict reads")));
}

#[test]
fn a_write_at_a_fallback_reaches_the_owners_without_its_hint() {
    assert!(scripted::write_without_its_hint(None));
    assert!(!scripted::write_without_its_hint(Some(Mutant::StraysStay)));
}

#[test]
fn a_sloppy_read_asks_a_leaving_holder() {
    assert_eq!(scripted::read_after_a_drain_is_undone(None, false), None);
}

#[test]
fn a_strict_put_counts_no_replica_that_knows_other_owners() {
    let violation = |mutant| {
        let mut leads = (0..20).map(Duration::from_millis);
        leads.find_map(|lead| scripted::read_after_a_put_under_an_old_ring(mutant, lead))
    };
    assert_eq!(violation(None), None);
    let noticed = violation(Some(Mutant::OtherRingsIgnored));
    assert!(noticed.is_some_and(|what| what.starts_with("strict reads")));
}

#[test]
fn the_checks_accept_a_shortened_clock() {
    scripted::retirement_after_clock_jump();
}

#[test]
fn one_of_two_replacements_with_the_same_spare_is_refused() {
    assert_eq!(scripted::two_replacements_with_one_spare(None), (1, 3));
    assert_eq!(scripted::two_replacements_with_one_spare(Some(Mutant::LeavesUnreserved)), (2, 2));
}

#[test]
fn a_put_succeeds_while_its_new_owners_lack_the_ring() {
    assert!(scripted::put_to_owners_without_the_ring());
}
