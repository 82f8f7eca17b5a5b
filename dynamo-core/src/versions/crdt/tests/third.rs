//! What the third format keeps of retries, and its bytes.

use super::second::book;
use super::*;
use crate::key::ObjectKey;
use crate::limits::{
    CRDT_IN_FLIGHT_MAX, CRDT_RECEIPTS_LASTING_MAX, CRDT_RETRIES_MAX, PUT_ID_MEMORY_S,
};
use crate::versions::clock::context::ContextKeys;

impl Replicas {
    /// A first attempt at `first`, and its retry at `second`. Returns the record after the first.
    fn twice(&mut self, (first, second): (usize, usize), json: &Json) -> Record {
        self.repeats = Some(self.change(first, json).unwrap());
        self.change(second, json).unwrap();
        self.records[first].clone()
    }

    /// Lets the coordinators remember the ids of `record` from now on.
    fn recall(&mut self, record: &Record) {
        self.cache.learn(KeyHash::default(), record, &[], Mono(0));
    }
}

const PAIRS: [(usize, usize); 2] = [(0, 1), (1, 0)];

#[test]
fn an_increment_in_flight_meets_its_retry() {
    for (first, second) in PAIRS {
        let mut all = Replicas { replicated: Some(Dvv::new()), ..Replicas::new(Siblings) };
        all.twice((first, second), &json!({"increment": 1_000}));
        all.count(first, CRDT_IN_FLIGHT_MAX);
        all.replicated = None;
        all.count(second, 300);
        all.heal();
        assert_eq!(all.read(2), Some(json!(1_300 + CRDT_IN_FLIGHT_MAX)));
    }
}

#[test]
fn increments_in_flight_are_limited_for_the_whole_object() {
    let mut all = Replicas { replicated: Some(Dvv::new()), ..Replicas::new(Siblings) };
    for field in ["a", "b", "c", "d", "e"] {
        (0..150).for_each(|_| all.apply(0, json!({"update": {field: {"increment": 1}}})));
    }
    let fields = all.state(0).life.root.fields;
    let shares = fields.values().flat_map(|field| field.counter.shares.values());
    let listed: usize = shares.map(|share| share.recent.len()).sum();
    assert!(listed <= CRDT_IN_FLIGHT_MAX + 5 * SHARE_INCREMENTS_MAX + 1, "{listed}");
    assert_eq!(all.read(0).unwrap()["a"], 150);
}

#[test]
fn unsettled_retries_do_not_take_an_object_beyond_its_size() {
    let fields = (0..40).map(|name| (name.to_string(), json!({"increment": 1u64 << 50})));
    let json = json!({"update": serde_json::Map::from_iter(fields)}).to_string();
    let action = ChangeAction { bytes_max: 30_000, ..change_action(json.into()) };
    let mut all = Replicas::new(Siblings);
    for _ in 0..150 {
        all.write_attempt(0, action.clone().into(), true).unwrap();
    }
    assert_eq!(all.read(0).unwrap()["0"], 150u64 << 50);
}

#[test]
fn a_coordinator_that_remembers_the_first_attempt_finds_the_pair() {
    for ((first, second), finder) in PAIRS.into_iter().flat_map(|it| [(it, 0), (it, 2)]) {
        let mut all = Replicas::new(Siblings);
        let attempt = all.twice((first, second), &json!({"increment": 1_000}));
        (0..2).for_each(|at| all.count(at, 100));
        all.heal();
        all.recall(&attempt);
        all.count(finder, 1);
        all.cache.clear();
        (0..2).for_each(|at| all.count(at, 20));
        for round in 0..5 {
            all.heal();
            assert_eq!(all.read(2), Some(json!(1_241 + 40 * round)), "{first}, {finder}, {round}");
            all.settle();
            (0..2).for_each(|at| all.count(at, 20));
        }
        let shares = all.state(0).life.root.counter.shares;
        assert!(shares.values().flat_map(|share| share.named()).all(|own| !own.is_void));
    }
}

#[test]
fn a_reused_key_is_no_duplicate_of_a_change_that_is_still_remembered() {
    let mut all = Replicas::new(Siblings);
    let json = json!({"increment": 1_000});
    all.cache.follow(WallMs::default(), Mono(0), all.now);
    let id = all.change(0, &json).unwrap();
    all.remember(0);
    all.count(0, 100);
    all.heal();
    let later = std::time::Duration::from_secs(2 * PUT_ID_MEMORY_S);
    all.now = all.now.plus(later);
    all.cache.follow(WallMs::default(), Mono(0).plus(later), all.now);
    assert!(all.cache.puts().any(|put| put == id));
    all.repeats = Some(id);
    all.change(1, &json).unwrap();
    all.heal();
    all.count(2, 1);
    assert_eq!(all.read(2), Some(json!(2_101)));
}

#[test]
fn an_assignment_that_has_seen_one_attempt_takes_both() {
    for ((first, second), reader) in PAIRS.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let mut all = Replicas::new(Siblings);
        all.twice((first, second), &json!({"increment": 1_000}));
        let read = read_context(&all.records[reader], None);
        all.heal();
        all.context = read;
        all.change(2, &json!({"set": 5})).unwrap();
        assert_eq!(all.read(2), Some(json!(5)), "{first}, {reader}");
    }
}

#[test]
fn a_removal_of_either_attempt_takes_the_one_that_is_found_later() {
    for ((first, second), remover) in PAIRS.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let mut all = Replicas::new(Siblings);
        let attempt = all.twice((first, second), &json!({"increment": 1_000}));
        all.put(remover, None);
        (0..2).for_each(|at| all.count(at, 100));
        all.heal();
        all.recall(&attempt);
        all.count(2, 1);
        assert_eq!(all.read(2), Some(json!(201)), "{first}, {remover}");
    }
}

#[test]
fn a_removed_member_does_not_return_with_its_retry() {
    let mut all = Replicas::new(Siblings);
    let attempt = all.twice((0, 1), &json!({"add": ["book"]}));
    all.apply(0, json!({"remove": ["book"]}));
    for _ in 0..2 * CRDT_RECEIPTS_LASTING_MAX {
        (0..2).for_each(|at| all.apply(at, json!({"add": ["pen"]})));
    }
    all.heal();
    all.recall(&attempt);
    all.apply(2, json!({"add": ["pen"]}));
    assert_eq!(all.read(2), Some(json!(["pen"])));
}

#[test]
fn a_later_write_with_the_same_idempotency_key_is_no_duplicate_of_a_listed_retry() {
    let mut all = Replicas::new(Siblings);
    all.repeats = Some(PutId(7));
    all.count(0, 2);
    all.now.0 += 1_000 * (PUT_ID_MEMORY_S + 1);
    all.repeats = Some(PutId(7));
    all.write_attempt(1, change_action(r#"{"increment":1}"#.into()).into(), false).unwrap();
    all.remember(1);
    all.count(1, 50);
    all.heal();
    all.count(2, 1);
    assert_eq!(all.read(2), Some(json!(54)));
}

#[test]
fn an_attempt_that_finds_its_receipt_makes_no_version() {
    let mut all = Replicas::new(Siblings);
    let put = all.change(0, &json!({"increment": 1})).unwrap();
    all.count(0, 1);
    all.heal();
    all.repeats = Some(put);
    all.count(1, 1);
    assert_eq!(all.records[1], all.records[0]);
}

#[test]
fn a_context_from_before_a_sealed_duplicate_is_refused() {
    let mut all = Replicas::new(Siblings);
    all.count(1, 1);
    let page = all.page(1);
    all.twice((0, 1), &json!({"increment": 1_000}));
    all.heal();
    all.count(1, 20);
    all.settle();
    all.count(1, 1);
    all.context = page;
    assert_eq!(all.write(1, Action::Delete), Err(EditRefusal::PartlySeen.into()));
}

#[test]
fn duplicates_are_limited_while_nothing_settles() {
    let mut all = Replicas::new(Siblings);
    let mut most = [0; 4];
    for (round, bytes) in (1..).zip(&mut most) {
        for _ in 0..CRDT_RETRIES_MAX + 2 * SHARE_INCREMENTS_MAX {
            all.twice((0, 1), &json!({"increment": 1}));
            all.heal();
            *bytes = all.bytes(0).max(*bytes);
        }
        assert_eq!(all.read(2), Some(json!(round * (CRDT_RETRIES_MAX + 2 * SHARE_INCREMENTS_MAX))));
    }
    assert!(10 * most[3] < 11 * most[1], "{most:?}");
}

#[test]
fn a_settled_cart_or_counter_is_small() {
    let cases = [
        (0, 1, 180),
        (0, 100, 1_600),
        (1, 1, 200),
        (3, 10, 700),
        (10, 10, 900),
        (100, 300, 10_500),
    ];
    for (lines, changes, bytes_max) in cases {
        let mut all = Replicas { now: WallMs(1_800_000_000_000), ..Replicas::new(Siblings) };
        for turn in 0..changes {
            let line = format!("sku-{}", turn % lines.max(1));
            let one = json!({"increment": 1});
            all.heal();
            all.replicated = Some(all.records[0].clock().clone());
            all.apply(turn % 3, if lines == 0 { one } else { json!({"update": {line: one}}) });
        }
        all.heal();
        let bytes = all.bytes(0);
        assert!(bytes <= bytes_max, "{lines} lines, {changes} changes: {bytes}");
    }
}

#[test]
fn the_form_is_that_of_version_3() {
    let mut all = Replicas::new(Siblings);
    all.twice((0, 1), &book(json!({"increment": 5})));
    for _ in 0..3 {
        all.settle();
        (0..=SHARE_INCREMENTS_MAX).for_each(|_| all.apply(1, book(json!({"increment": 1}))));
    }
    all.heal();
    all.twice((0, 2), &json!({"update": {"pen": {"increment": 2}, "ink": {"increment": 1}}}));
    all.context = all.page(0);
    all.apply(0, json!({"drop": ["ink"]}));
    all.context = all.page(0);
    all.extend(1, 60_000, json!({"drop": ["pen"]}));
    all.heal();
    let keys = ContextKeys::derive([&b"secret"[..]]).unwrap();
    let object = ObjectKey::parse("carts", "alice").unwrap();
    let token = keys.encode(&object, &all.page(0).unwrap()).unwrap();
    let golden = include_str!("../golden/state_v3.txt");
    assert_eq!(format!("{}\n{token}\n", hex(&codec::encode(&all.state(0), 7))), golden);
    check_round_trip(&all.state(0));
    assert_eq!(all.state(0).to_json(), r#"{"book":56}"#);
    assert_eq!(keys.decode(&object, &token).ok(), all.page(0));
}
