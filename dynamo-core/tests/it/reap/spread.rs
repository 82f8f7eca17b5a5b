//! The grace period counts from the time by which a delete had spread.

use dynamo_core::limits::SPREAD_SAMPLES_MAX;
use dynamo_core::repair::messages::reap::{HorizonResponse, ReapRequest};
use dynamo_core::repair::reap::spread::{
    Cutoff, Observation, SpreadLog, inherited, inherited_future_use, raised,
};
use dynamo_core::repair::settling::Scope;

use super::*;

const HOUR_MS: u64 = 3_600_000;

fn hour(count: u64) -> WallMs {
    WallMs(THEN.0 + count * HOUR_MS)
}

/// Observes in each of the `hours` the settled time of the hour that `settled` gives for it.
fn observe(log: &mut SpreadLog, hours: std::ops::Range<u64>, settled: impl Fn(u64) -> u64) {
    for at in hours {
        let observation =
            Observation { scope: Scope::Local, settled: hour(settled(at)), at: hour(at) };
        log.note(observation, GRACE);
    }
}

fn cutoff(log: &SpreadLog, at: u64) -> Cutoff {
    log.cutoff(Scope::Local, hour(at), GRACE)
}

fn of_hours(died_before: u64, spread_by: u64) -> Cutoff {
    Cutoff { died_before: hour(died_before), spread_by: Some(hour(spread_by)) }
}

#[test]
fn deletes_of_an_outage_stay_for_a_grace_period_after_it() {
    let mut log = SpreadLog::default();
    observe(&mut log, 1..50, |at| at - 1);
    assert_eq!(cutoff(&log, 49), of_hours(24, 25));
    // No round is possible until hour 200, and the repair then takes ten hours.
    observe(&mut log, 200..210, |_| 48);
    observe(&mut log, 210..234, |at| at - 1);
    assert_eq!(cutoff(&log, 233), of_hours(48, 49));
    assert_eq!(cutoff(&log, 234), of_hours(209, 210));
}

#[test]
fn a_settled_time_that_stands_still_delays_removals_only_for_a_while() {
    let mut log = SpreadLog::default();
    observe(&mut log, 1..73, |_| 0);
    assert_eq!(cutoff(&log, 72), of_hours(0, 1));
    observe(&mut log, 73..500, |_| 0);
    assert_eq!(cutoff(&log, 499), of_hours(451, 475));
    assert!(serde_json::to_string(&log).unwrap().matches("until").count() < SPREAD_SAMPLES_MAX / 2);
}

#[test]
fn samples_from_a_clock_that_was_ahead_are_dropped() {
    let mut log = SpreadLog::default();
    observe(&mut log, 900..902, |at| at - 1);
    observe(&mut log, 1..26, |at| at - 1);
    assert_eq!(cutoff(&log, 25), of_hours(0, 1));
    assert_eq!(raised(Some(hour(900)), hour(1), hour(25)), hour(1));
    assert_eq!(raised(Some(hour(2)), hour(1), hour(25)), hour(2));
}

#[test]
fn nothing_is_due_without_an_observation() {
    assert!(!candidate(&tombstone()).is_due(cutoff(&SpreadLog::default(), 30)));
}

#[test]
fn the_forms_are_fixed() {
    let mut log = SpreadLog::default();
    observe(&mut log, 1..2, |_| 0);
    let golden = r#"{"local":{"list":[{"at":1700003600000,"until":1700000000000}],"observed":1700003600000,"late":0}}"#;
    assert_eq!(serde_json::to_string(&log).unwrap(), golden);
    assert_eq!(serde_json::from_str::<SpreadLog>(golden).unwrap(), log);
    let request = serde_json::to_string(&ReapRequest::new(RING, []).announcing(Some(THEN)));
    assert!(request.unwrap().ends_with(r#""items":[],"spread_by":1700000000000}"#));
}

#[test]
fn a_new_store_inherits_from_a_store_that_is_not_new() {
    let new = HorizonResponse { is_empty: true, ..HorizonResponse::default() };
    let told = |at| HorizonResponse { spread_by: Some(hour(at)), ..HorizonResponse::default() };
    assert_eq!(inherited(&[new], 2, hour(9)), None);
    assert_eq!(inherited(&[new, HorizonResponse { is_damaged: true, ..new }], 2, hour(9)), None);
    assert_eq!(inherited(&[new, new], 2, hour(9)), Some(WallMs(0)));
    assert_eq!(inherited(&[told(1), told(2), told(99)], 4, hour(9)), Some(hour(2)));
    assert_eq!(inherited(&[told(99), told(99)], 2, hour(9)), Some(hour(99)));
    let uninformed = HorizonResponse::default();
    let snapshot = HorizonResponse { is_unverified: true, ..told(1) };
    assert_eq!(inherited(&[uninformed, snapshot], 3, hour(9)), None);
    assert_eq!(inherited(&[uninformed, snapshot], 2, hour(9)), Some(hour(1)));
}

#[test]
fn a_new_store_counts_as_in_use_until_any_future_time_of_a_peer() {
    let past = HorizonResponse { spread_by: Some(hour(1)), ..HorizonResponse::default() };
    assert_eq!(inherited_future_use(&[past], hour(9)), None);
    let skewed = HorizonResponse { in_use: Some(hour(9).plus(Duration::from_secs(5))), ..past };
    assert_eq!(inherited_future_use(&[skewed], hour(9)), None);
    let future = Some(hour(99));
    for peer in [
        HorizonResponse { spread_by: future, ..past },
        HorizonResponse { in_use: future, ..past },
        HorizonResponse { horizon: future, ..past },
        HorizonResponse { reaped_at: future, ..past },
    ] {
        assert_eq!(inherited_future_use(&[past, peer], hour(9)), future);
    }
}

#[test]
fn every_node_is_told_before_anything_is_removed() {
    let record = tombstone();
    let answers = all_agree(&record);
    for silent in [None, Some(3)] {
        let started =
            ReapRound::start(node(0), view(&[0, 1, 2, 3]), P, vec![candidate(&record)], now());
        let (mut round, _) = started.unwrap();
        round.set_spread_by(Some(THEN));
        let mut effects = Vec::new();
        for (number, answer) in answers.clone() {
            effects.extend(round.on_event(ReapEvent::Checked { node: node(number), answer }));
        }
        let announce =
            |number| ReapEffect::Announce { node: node(number), ring: RING, spread_by: THEN };
        assert_eq!(effects, [0, 1, 2, 3].map(announce));
        for number in 0..4 {
            let results = (silent != Some(number)).then(Vec::new);
            effects = round.on_event(ReapEvent::Reaped { node: node(number), results });
            assert_eq!(effects.is_empty(), number < 3);
        }
        assert_eq!(matches!(effects[..], [ReapEffect::Reap { .. }]), silent.is_none());
    }
}
