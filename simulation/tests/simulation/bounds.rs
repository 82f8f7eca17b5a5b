//! Bounds that hold in runs without any fault: the number of siblings of a key, and the fate of a
//! write if no node has room for a hint.

use std::collections::BTreeSet;

use dynamo_core::limits::SIBLINGS_MAX;
use simulation::checks::history::{History, PutEnd};
use simulation::{SimConfig, SimReport, Workload, run};

fn calm_run(seed: u64, workload: Workload, clients: usize, requests: usize) -> SimReport {
    let keys = 1;
    let calm = SimConfig::calm(seed);
    let config = SimConfig { workload, clients, requests, keys, ..calm };
    let report = run(&config);
    assert_eq!(report.violation, None, "{config:?}");
    report
}

/// With clocks per node siblings would explode here. Two clients take turns, and every put carries
/// the context of the client's last one.
#[test]
fn two_clients_that_take_turns_leave_two_siblings() {
    for seed in 0..20 {
        let report = calm_run(seed, Workload::Interleaved, 2, 50);
        let acked = report.history.puts.values().filter(|put| put.end == Some(PutEnd::Ok)).count();
        assert_eq!(acked, 100, "nothing stands in the way of a put");
        check_one_sibling_for_each_put(&report.history, 2);
    }
}

#[test]
fn blind_writers_leave_one_sibling_for_each_put() {
    for seed in 0..10 {
        check_one_sibling_for_each_put(&calm_run(seed, Workload::Blind, 3, 8).history, 24);
    }
}

/// A hedge may make a second version of a put. It stays until a write supersedes the put.
fn check_one_sibling_for_each_put(history: &History, acked: usize) {
    let duplicates: usize =
        history.puts.values().map(|put| (put.minted as usize).saturating_sub(1)).sum();
    for versions in &history.last[&0] {
        let puts: BTreeSet<_> = versions.iter().map(|(put, _)| put).collect();
        assert_eq!(puts.len(), acked, "{versions:?}");
        assert!(versions.len() <= acked + duplicates, "{duplicates} duplicates, {versions:?}");
    }
}

/// At the cap a put is refused and changes nothing. All acknowledged puts are there.
#[test]
fn blind_writers_meet_the_cap() {
    let report = calm_run(1, Workload::Blind, 2, 60);
    let ended = |end| report.history.puts.values().filter(|put| put.end == Some(end)).count();
    let (acked, refused) = (ended(PutEnd::Ok), ended(PutEnd::Fail));
    assert_eq!(acked + refused, 120, "every put has a clear outcome");
    assert!(refused > 0 && report.coverage.contains_key("too many siblings"));
    check_one_sibling_for_each_put(&report.history, acked);
    // Coordinators that do not know of each other's last put may each reach the cap.
    assert!((SIBLINGS_MAX..SIBLINGS_MAX + 2).contains(&acked), "{acked} siblings");
}

/// A host is away and no node keeps a hint for it. Every write still succeeds, and the host gets
/// the missed data by comparison alone.
#[test]
fn writes_succeed_without_hints() {
    let mut refused = 0;
    for seed in 0..20 {
        // No client's router is on the host that is away.
        let (nodes, late, hints_max) = (5, Some(4), Some(0));
        let calm = SimConfig::calm(seed);
        let config = SimConfig { nodes, late, hints_max, strict: false, pause_ms: 40, ..calm };
        let report = run(&config);
        assert_eq!(report.violation, None, "{config:?}");
        let lost = report.history.puts.values().find(|put| put.end != Some(PutEnd::Ok));
        assert!(lost.is_none(), "seed {seed}: {lost:?}");
        refused += report.coverage.get("hint refused at the cap").copied().unwrap_or(0);
    }
    assert!(refused > 0, "no run was in need of a hint");
}
