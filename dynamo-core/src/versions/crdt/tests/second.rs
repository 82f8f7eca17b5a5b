//! What the second format adds: lives, waiting removals, numbers, nested maps and retired epochs.

use super::*;
use crate::binary::DecodeError;
use crate::limits::{CRDT_DEPTH_MAX, CRDT_REMOVALS_MAX, PUT_ID_MEMORY_S};
use crate::versions::client_view::news::{context_at, next_expiry};
use crate::versions::client_view::write_context;

impl Replicas {
    pub(super) fn apply(&mut self, at: usize, json: Json) {
        self.change(at, &json).unwrap();
    }

    pub(super) fn extend(&mut self, at: usize, ttl_ms: u64, json: Json) {
        self.ttl_ms = Some(ttl_ms);
        self.apply(at, json);
    }

    pub(super) fn page(&self, at: usize) -> Option<CausalContext> {
        context_at(&self.records[at], self.now, None)
    }

    /// Ends the epoch of a replica. Once all replicas are equal, it is truncated.
    pub(super) fn retire(&mut self, at: usize) {
        let old = self.actors[at].id();
        self.actors[at] = Actor::restarted(old.node, old.epoch);
        self.count(at, 1);
        self.heal();
        self.records.iter_mut().for_each(|record| truncate(record, &[old]));
    }

    pub(super) fn bytes(&self, at: usize) -> usize {
        self.records[at].payload_bytes()
    }
}

pub(super) fn book(change: Json) -> Json {
    json!({"update": {"book": change}})
}

#[test]
fn a_retry_in_a_receipt_needs_the_third_format() {
    let all = Replicas::in_second_format("counter");
    let Content::Value(value) = &all.records[0].siblings().next().unwrap().content else {
        panic!()
    };
    let mut bytes = value.bytes.to_vec();
    // The flags of the only receipt precede the empty lists of past lives and of waiting removals.
    let flags = bytes.len() - 3;
    bytes[flags] |= 2;
    assert_eq!(codec::decode(bytes.into()), Err(DecodeError::Invalid("flags of a receipt")));
}

#[test]
fn an_expiry_removes_nothing_that_was_extended_elsewhere() {
    for (rule, expiries) in [(Siblings, 1), (Lww, 1), (Siblings, 3)] {
        let mut all = Replicas::new(rule);
        all.extend(0, 100, json!({"add": ["book"]}));
        all.heal();
        all.extend(0, 10_000, json!({"add": ["ink"]}));
        for _ in 0..expiries {
            all.now.0 += 200;
            all.extend(1, 100, json!({"add": ["pen"]}));
            assert_eq!(all.read(1), Some(json!(["pen"])));
        }
        all.heal();
        assert_eq!(all.read(2), Some(json!(["book", "ink", "pen"])), "{rule:?}, {expiries}");
    }
}

#[test]
fn a_life_without_an_expiry_does_not_end_with_another() {
    for deletes in [false, true] {
        let mut all = Replicas::new(Siblings);
        all.extend(0, 100, json!({"add": ["book"]}));
        all.apply(1, json!({"add": ["pen"]}));
        if deletes {
            all.put(0, None);
        }
        let stale = all.records[1].clone();
        all.heal();
        assert_eq!(all.state(2).expires_at(), None);
        all.touch(2, 100).unwrap();
        assert!(all.state(2).join(&joined(&stale).unwrap()).expires_at().is_some());
    }
}

#[test]
fn the_context_after_a_delete_removes_nothing() {
    let mut all = Replicas::new(Siblings);
    all.count(0, 1);
    let (record, context) = (&all.records[0], all.page(0));
    let (put_id, content, reconciliation) = (PutId(1), Content::Tombstone, Siblings);
    let delete = PutCommand { context, reconciliation, ..PutCommand::new(put_id, content) };
    let minted = coordinate_put(record, &delete, &mut all.actors[0], all.now).unwrap();
    assert_eq!(write_context(None, &minted, NodeId(1)).seen, Some(Box::default()));
}

#[test]
fn a_number_that_a_waiting_assignment_has_replaced_does_not_return() {
    for first in [json!({"set": 5}), json!({"increment": 5})] {
        let mut all = Replicas::new(Siblings);
        all.apply(0, book(first));
        all.context = all.page(0);
        all.apply(1, book(json!({"set": 3})));
        all.put(1, None);
        all.heal();
        assert_eq!(all.read(2), None);
    }
}

#[test]
fn the_context_of_an_expired_object_removes_nothing() {
    let mut all = Replicas::new(Siblings);
    all.extend(0, 100, json!({"add": ["book"]}));
    all.heal();
    all.touch(0, 10_000).unwrap();
    all.now.0 += 200;
    all.context = all.page(1);
    all.write(1, Action::Delete).unwrap();
    all.heal();
    assert_eq!(all.read(2), Some(json!(["book"])));
}

#[test]
fn a_removal_waits_for_what_its_client_has_seen() {
    let cart = json!({"update": {"book": {"increment": 2}, "tags": {"add": ["a", "b"]}}});
    let cases = [
        (json!({"drop": ["book"]}), json!({"book": 1, "tags": ["a", "b"]})),
        (json!({"update": {"tags": {"remove": ["a"]}}}), json!({"book": 3, "tags": ["b"]})),
        (book(json!({"set": 7})), json!({"book": 8, "tags": ["a", "b"]})),
        (Json::Null, json!({"book": 1})),
    ];
    for ((removal, left), rule) in cases.iter().flat_map(|case| [(case, Siblings), (case, Lww)]) {
        let mut all = Replicas::new(rule);
        all.extend(0, 10_000, cart.clone());
        let page = all.page(0);
        all.apply(0, book(json!({"increment": 1})));
        (all.context, all.ttl_ms) = (page, Some(10_000));
        if removal.is_null() { all.write(1, Action::Delete) } else { all.change(1, removal) }
            .unwrap();
        all.heal();
        assert_eq!(all.read(2).as_ref(), Some(left), "{removal}, {rule:?}");
        all.apply(2, json!({"update": {}}));
        assert!(all.state(2).waiting.is_empty() && all.state(2).expires_at().is_some());
        assert_eq!(all.read(2).as_ref(), Some(left), "{removal}, {rule:?}");
    }
}

#[test]
fn a_key_that_has_held_a_crdt_can_always_be_deleted() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"increment": 1}));
    all.put(0, None);
    for _ in 0..3 * CRDT_REMOVALS_MAX {
        all.write(0, plain("1")).unwrap();
        all.put(0, None);
        assert_eq!(all.read(0), None);
        assert!(all.state(0).waiting.len() <= CRDT_REMOVALS_MAX);
    }
}

#[test]
fn deletes_that_wait_as_one_take_all_that_each_has_seen() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"add": ["first"]}));
    all.apply(2, json!({"add": ["second"]}));
    for source in [0].into_iter().chain([2; CRDT_REMOVALS_MAX]) {
        all.context = all.page(source);
        all.write(1, Action::Delete).unwrap();
    }
    assert_eq!(all.state(1).waiting.len(), 1);
    all.apply(0, json!({"add": ["unseen"]}));
    all.heal();
    assert_eq!(all.read(1), Some(json!(["unseen"])));
}

#[test]
fn only_so_many_removals_wait() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"add": ["a"]}));
    for waiting in 0..=CRDT_REMOVALS_MAX {
        all.context = all.page(0);
        let refusal = all.change(1, &json!({"remove": ["a"]})).err();
        let expected = (waiting == CRDT_REMOVALS_MAX).then_some(EditRefusal::TooManyRemovals);
        assert_eq!(refusal, expected.map(PutRefusal::Edit));
    }
    let long: Vec<String> = (0..40).map(|member| format!("{member:01000}")).collect();
    all.context = all.page(0);
    assert_eq!(all.change(2, &json!({"remove": long})), Err(EditRefusal::TooManyRemovals.into()));
}

#[test]
fn a_number_is_assigned_and_incremented() {
    for start in [json!({"increment": 5}), json!({"set": 5})] {
        let mut all = Replicas::new(Siblings);
        all.apply(0, book(start));
        all.heal();
        (0..2).for_each(|at| all.apply(at, book(json!({"set": 3}))));
        all.heal();
        assert_eq!(all.read(2), Some(json!({"book": 3})));
        (1..3).for_each(|at| all.apply(at, book(json!({"increment": 1}))));
        all.heal();
        assert_eq!(all.state(0).to_change(), r#"{"update":{"book":{"increment":5}}}"#);
        all.apply(1, book(json!({"increment": 1})));
        all.apply(0, book(json!({"set": 10})));
        all.heal();
        assert_eq!(all.read(2), Some(json!({"book": 11})), "the unseen increment counts");
        for other in [json!(1.5), json!("3")] {
            assert!(all.change(0, &book(json!({"set": other}))).is_err());
        }
    }
}

#[test]
fn initial_values_and_conversions_of_different_versions_count_once() {
    let mut imports = Replicas { is_initial: true, ..Replicas::new(Siblings) };
    let mut plain = Replicas { converts: true, ..Replicas::new(Siblings) };
    for at in 0..2 {
        imports.apply(at, book(json!({"increment": 2})));
        plain.put(at, Some(r#"{"book":2}"#));
        plain.apply(at, json!({"update": {}}));
    }
    imports.send(0, 2);
    imports.apply(2, book(json!({"increment": 2})));
    for mut all in [imports, plain] {
        all.heal();
        assert_eq!(all.state(2).to_change(), r#"{"update":{"book":{"increment":2}}}"#);
    }
}

#[test]
fn a_name_that_is_used_again_loses_no_increment() {
    let long = PUT_ID_MEMORY_S;
    for (amount, wait_s, is_first) in [(7, 0, false), (5, long, false), (5, long, true)] {
        let mut all = Replicas::new(Siblings);
        let name = all.change(0, &json!({"increment": 5})).unwrap();
        all.count(0, 1);
        if is_first {
            all = Replicas::in_first_format("short counter");
        }
        all.heal();
        all.now.0 += 1_000 * (wait_s + 1);
        all.repeats = Some(name);
        all.apply(1, json!({"increment": amount}));
        all.count(1, 1);
        assert_eq!(all.read(1), Some(json!(7 + amount)));
    }
    let mut all = Replicas::new(Siblings);
    all.repeats = Some(all.change(0, &json!({"increment": 5})).unwrap());
    all.now.0 += 1_000 * (long + 1);
    all.apply(0, json!({"increment": 5}));
    assert_eq!(all.read(0), Some(json!(10)), "also if nobody has written in between");
}

#[test]
fn only_an_idempotency_key_lapses_between_hosts_that_never_met() {
    for (has_idempotency_key, count) in [(false, 5), (true, 10)] {
        let mut all = Replicas { has_idempotency_key, ..Replicas::new(Siblings) };
        all.repeats = Some(all.change(0, &json!({"increment": 5})).unwrap());
        all.now.0 += 2_000 * PUT_ID_MEMORY_S;
        all.apply(1, json!({"increment": 5}));
        all.heal();
        assert_eq!(all.read(2), Some(json!(count)));
    }
}

#[test]
fn nested_maps_merge_field_by_field() {
    let line = |change: Json| book(json!({"update": change}));
    let mut all = Replicas::new(Siblings);
    all.apply(0, line(json!({"qty": {"increment": 1}, "cover": {"set": "soft"}})));
    all.heal();
    all.apply(0, line(json!({"qty": {"increment": 1}})));
    all.apply(1, line(json!({"cover": {"set": "hard"}, "tags": {"add": ["gift"]}})));
    all.heal();
    assert_eq!(all.read(2), Some(json!({"book": {"cover": "hard", "qty": 2, "tags": ["gift"]}})));

    let mut copy = Replicas::new(Siblings);
    copy.apply(0, serde_json::from_slice(&all.state(2).to_change()).unwrap());
    assert_eq!(copy.state(0).to_change(), all.state(2).to_change());

    all.apply(0, json!({"drop": ["book"]}));
    all.apply(1, line(json!({"qty": {"increment": 1}})));
    all.heal();
    assert_eq!(all.read(2), Some(json!({"book": {"qty": 1}})));

    let deepest = (0..CRDT_DEPTH_MAX).fold(json!({"increment": 1}), |inner, _| book(inner));
    Replicas::new(Siblings).apply(0, deepest.clone());
    assert!(Change::parse(book(deepest).to_string().as_bytes()).is_err());
}

#[test]
fn a_counter_does_not_grow_with_epochs() {
    let mut all = Replicas::in_first_format("counter of 30 days");
    all.heal();
    let mut sizes = vec![all.bytes(0); 30];
    for day in 30..90 {
        (0..3).for_each(|at| all.count(at, 20));
        all.now.0 += 1_000 * DAY_S;
        all.settle();
        all.retire(day % 3);
        assert_eq!(all.read(0), Some(json!(61 * (day + 1))));
        sizes.push(all.bytes(0));
    }
    assert!(4 * sizes[32] < sizes[29] && sizes[89] < sizes[33] + 100, "{sizes:?}");
}

#[test]
fn folded_increments_are_removed_exactly_or_not_at_all() {
    let mut all = Replicas::new(Siblings);
    all.count(0, 5);
    let early = all.page(0);
    for _ in 0..2 {
        all.settle();
        all.retire(0);
    }
    let (late, backup) = (all.page(2), all.records[2].clone());
    all.context = early;
    assert_eq!(all.write(1, Action::Delete), Err(EditRefusal::PartlySeen.into()));
    all.count(0, 2);
    all.count(1, 1);
    all.context = late;
    all.write(2, Action::Delete).unwrap();
    all.heal();
    all.records[0] = all.records[0].sync(&backup);
    assert_eq!(all.read(0), Some(json!(3)));
}

#[test]
fn text_wins_over_the_increments_of_the_number_that_it_replaces() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"set": 5}));
    all.heal();
    all.apply(1, json!({"set": "abc"}));
    all.count(0, 1);
    all.heal();
    assert_eq!(all.read(2), Some(json!("abc")));
}

#[test]
fn a_number_in_a_string_is_incremented_only_by_a_conversion() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, book(json!({"set": "5"})));
    all.heal();
    assert!(all.change(0, &book(json!({"increment": 1}))).is_err());
    all.converts = true;
    (0..2).for_each(|at| all.apply(at, book(json!({"increment": 1}))));
    all.heal();
    assert_eq!(all.read(2), Some(json!({"book": 7})));
}

#[test]
fn a_register_keeps_no_earlier_value() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"set": "x".repeat(10_000)}));
    all.apply(0, json!({"set": "y"}));
    assert!(all.bytes(0) < 1_000);

    all.extend(0, 10, json!({"set": "x".repeat(10_000)}));
    all.now.0 += 20;
    all.apply(0, json!({"set": "y"}));
    all.write(0, Action::Delete).unwrap();
    assert!(all.bytes(0) < 1_000, "a delete erases expired content");
}

#[test]
fn a_put_without_a_context_does_not_break_a_crdt() {
    for rule in [Siblings, Lww] {
        let mut all = Replicas::new(rule);
        all.count(0, 1);
        let refusal = all.write(0, plain("2"));
        assert_eq!(refusal, Err(EditRefusal::BlindPut(super::super::Kind::Counter).into()));
        all.put(0, Some("2"));
        assert_eq!(all.read(0), Some(json!(2)));
    }
}

#[test]
fn a_watch_wakes_at_the_expiry_of_a_join() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, json!({"add": ["book"]}));
    all.heal();
    all.apply(1, json!({"add": ["pen"]}));
    all.touch(0, 100).unwrap();
    all.put(0, None);
    all.heal();
    assert!(all.state(2).expires_at().is_some());
    assert_eq!(next_expiry(&all.records[2], all.now), all.state(2).expires_at());
}
