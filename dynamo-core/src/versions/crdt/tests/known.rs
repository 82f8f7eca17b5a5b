//! Expected failures. Each test asserts the right result, and fails with the name of its section in
//! `docs/known-issues.md`, or of a limit in `docs/reliability.md`.
//! When the issue is fixed, remove `should_panic`.

use serde_json::json;

use super::Replicas;
use crate::limits::{
    CRDT_PAST_LIVES_MAX, CRDT_RECEIPTS_LASTING_MAX, RENEWAL_LAG_MS, SHARE_INCREMENTS_MAX,
};
use crate::params::Reconciliation::Siblings;
use crate::versions::record::expiry::AskedExpiry;

#[test]
#[should_panic(expected = "increment-counts-twice")]
fn an_increment_that_two_hosts_took_counts_once() {
    let mut replicas = Replicas::new(Siblings);
    // No coordinator remembers the first attempt.
    replicas.repeats = Some(replicas.change(0, &json!({"increment": 100})).unwrap());
    replicas.change(1, &json!({"increment": 100})).unwrap();
    replicas.count(0, SHARE_INCREMENTS_MAX);
    replicas.heal();
    assert_eq!(replicas.read(2), Some(json!(100 + SHARE_INCREMENTS_MAX)), "increment-counts-twice");
}

#[test]
#[should_panic(expected = "renewal-replaces-unseen-expiry")]
fn a_change_without_a_ttl_spares_a_fixed_expiry_that_its_host_lacks() {
    let mut replicas = Replicas::new(Siblings);
    replicas.count(0, 1);
    replicas.heal();
    replicas.deletes.hints.asked = Some(AskedExpiry::Fixed);
    replicas.touch(0, 60_000).unwrap();
    let fixed = replicas.state(0).expires_at();
    replicas.now.0 += RENEWAL_LAG_MS;
    replicas.deletes.hints.asked = Some(AskedExpiry::Nothing);
    replicas.ttl_ms = Some(3_600_000);
    replicas.count(1, 1);
    replicas.heal();
    assert_eq!(replicas.state(2).expires_at(), fixed, "renewal-replaces-unseen-expiry");
}

#[test]
#[should_panic(expected = "removed-change-returns")]
fn a_remove_cancels_both_attempts_of_an_add() {
    let mut replicas = Replicas::new(Siblings);
    replicas.repeats = Some(replicas.change(0, &json!({"add": ["book"]})).unwrap());
    replicas.change(1, &json!({"add": ["book"]})).unwrap();
    replicas.change(0, &json!({"remove": ["book"]})).unwrap();
    for _ in 0..CRDT_RECEIPTS_LASTING_MAX {
        replicas.change(0, &json!({"add": ["pen"]})).unwrap();
    }
    replicas.heal();
    assert_eq!(replicas.read(2), Some(json!(["pen"])), "removed-change-returns");
}

#[test]
#[should_panic(expected = "retry-applied-twice")]
fn a_retried_remove_spares_a_later_add() {
    let mut replicas = Replicas::new(Siblings);
    replicas.apply(0, json!({"add": ["book"]}));
    let put = replicas.change(0, &json!({"remove": ["book"]})).unwrap();
    replicas.apply(0, json!({"add": ["book"]}));
    replicas.repeats = Some(put);
    replicas.apply(0, json!({"remove": ["book"]}));
    assert_eq!(replicas.read(0), Some(json!(["book"])), "retry-applied-twice");
}

#[test]
#[should_panic(expected = "retry-applied-twice")]
fn a_retried_change_does_not_recreate_an_expired_object() {
    let mut replicas = Replicas::new(Siblings);
    let put = replicas.change(0, &json!({"add": ["book"]})).unwrap();
    replicas.touch(0, 100).unwrap();
    replicas.now.0 += 200;
    replicas.repeats = Some(put);
    replicas.apply(0, json!({"add": ["book"]}));
    assert_eq!(replicas.read(0), None, "retry-applied-twice");
}

#[test]
#[should_panic(expected = "retry-applied-twice")]
fn a_retried_increment_of_a_busy_counter_counts_once_after_a_restart() {
    let mut replicas = Replicas::new(Siblings);
    let put = replicas.change(0, &json!({"increment": 1000})).unwrap();
    replicas.count(0, 70);
    replicas.repeats = Some(put);
    replicas.apply(0, json!({"increment": 1000}));
    assert_eq!(replicas.read(0), Some(json!(1070)), "retry-applied-twice");
}

#[test]
#[should_panic(expected = "renewal-undoes-removal")]
fn a_removal_survives_more_expiries_with_removals_than_are_kept() {
    let mut replicas = Replicas::new(Siblings);
    for _ in 0..CRDT_PAST_LIVES_MAX {
        replicas.recreate(1);
        replicas.apply(1, json!({"remove": ["pen"]}));
    }
    replicas.recreate(1);
    replicas.heal();
    replicas.touch(0, 10_000).unwrap();
    replicas.apply(1, json!({"remove": ["pen"]}));
    replicas.now.0 += 200;
    replicas.extend(1, 100, json!({"add": ["ink"]}));
    replicas.heal();
    assert_eq!(replicas.read(2), Some(json!(["ink"])), "renewal-undoes-removal");
}
