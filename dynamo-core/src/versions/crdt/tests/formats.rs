//! The earlier formats: their bytes, their contexts, and the way to the third.

use super::second::book;
use super::*;
use crate::key::ObjectKey;
use crate::versions::clock::context::ContextKeys;
use crate::versions::clock::dot::Dot;
use crate::versions::crdt::removal::{Removal, Target};

#[test]
fn a_register_and_a_counter_of_the_first_format_are_not_added() {
    for (earlier, later) in [("set", "increment"), ("increment", "set")] {
        let mut all = Replicas::in_first_format(&format!("{earlier} 7, {later} 5"));
        all.heal();
        assert_eq!(all.read(2), Some(json!(5)));
        all.count(2, 1);
        assert_eq!(all.read(2), Some(json!(6)));
    }
}

#[test]
fn a_change_of_the_first_format_stores_the_third() {
    let mut all = Replicas::in_first_format("touched map");
    all.apply(0, json!({"update": {"pen": {"update": {}}}}));
    all.heal();
    all.apply(2, book(json!({"increment": 4})));
    assert_eq!(all.read(2), Some(json!({"book": 7, "pen": {}})));
    assert_eq!(
        (all.state(2).format, all.state(2).expires_at()),
        (Format::Third, all.state(1).expires_at())
    );
}

#[test]
fn a_retry_of_an_increment_in_the_first_format_counts_once() {
    let mut all = Replicas::in_first_format("busy counter");
    // The last write but one has added 100.
    let put = PutId((all.now.0 - 1).into());
    all.count(0, 1);
    all.repeats = Some(put);
    all.apply(1, json!({"increment": 100}));
    all.heal();
    assert_eq!(all.read(2), Some(json!(SHARE_INCREMENTS_MAX + 103)));
}

#[test]
fn a_counter_of_the_first_format_is_compacted_only_when_it_has_settled() {
    let mut all = Replicas::in_first_format("busy counter");
    for (has_settled, listed) in [(false, SHARE_INCREMENTS_MAX), (true, 1)] {
        all.now.0 += 1_000 * DAY_S;
        if has_settled {
            all.settle();
        }
        all.count(0, 1);
        let shares = all.state(0).life.root.counter.shares;
        let share = shares.value(&Dot { actor: all.actors[2].id(), counter: 1 }).unwrap();
        assert_eq!(share.recent.len(), listed);
    }
}

#[test]
fn a_context_with_only_a_clock_removes_old_members_or_is_refused() {
    let mut all = Replicas::in_first_format("set");
    truncate(&mut all.records[0], &[all.actors[1].id()]);
    let page = all.page(0).map(|context| CausalContext { seen: None, ..context });
    let before = all.records[0].clone();
    all.touch(0, 10_000).unwrap();
    all.context = page.clone();
    assert_eq!(all.write(0, Action::Delete), Err(EditRefusal::PartlySeen.into()));

    all.records[0] = before;
    for (member, is_refused) in [("a", false), ("b", true), ("c", false)] {
        all.context = page.clone();
        assert_eq!(all.change(0, &json!({"remove": [member]})).is_err(), is_refused, "{member}");
    }
    assert_eq!(all.read(0), Some(json!(["b", "d"])));
}

#[test]
fn the_token_of_a_crdt_is_hardly_longer_than_its_clock() {
    let mut all = Replicas::new(Siblings);
    all.count(1, 1);
    all.retire(1);
    for epoch in 1..100 {
        all.actors[0] = Actor::started(NodeId(1), 0, WallMs(1_800_000_000_000 + epoch));
        all.count(0, 1);
    }
    let keys = ContextKeys::derive([&b"secret"[..]]).unwrap();
    let (object, context) = (ObjectKey::parse("carts", "alice").unwrap(), all.page(0).unwrap());
    let token = keys.encode(&object, &context).unwrap();
    assert_eq!(keys.decode(&object, &token).as_ref(), Ok(&context));
    let plain = keys.encode(&object, &CausalContext { seen: None, ..context }).unwrap();
    assert!(5 * token.len() < 6 * plain.len(), "{} beside {}", token.len(), plain.len());
}

#[test]
fn the_token_of_a_crdt_is_the_golden_one() {
    let all = Replicas::in_second_format("counter with a retired epoch");
    let keys = ContextKeys::derive([&b"secret"[..]]).unwrap();
    let object = ObjectKey::parse("carts", "alice").unwrap();
    let golden = include_str!("../golden/context_with_seen.txt").trim();
    assert_eq!(keys.encode(&object, &all.page(0).unwrap()).unwrap(), golden);
    assert_eq!(keys.decode(&object, golden).ok(), all.page(0));
}

#[test]
fn a_value_that_is_converted_in_both_formats_counts_once() {
    for (first, second) in [(0, 1), (1, 0), (1, 2)] {
        let mut all = Replicas::in_first_format(&format!("converted at {first}"));
        all.converts = true;
        all.count(second, 1);
        all.heal();
        assert_eq!(all.read(2), Some(json!(102)));
        all.count(2, 1);
        assert_eq!(all.read(2), Some(json!(103)));
    }
}

#[test]
fn states_in_the_second_format_keep_their_values() {
    let golden = include_str!("../golden/state_v2.txt").lines();
    for (golden, value) in golden.zip(["36", r#"{"book":{"n":-2,"s":["b"]}}"#]) {
        check_second_format(golden, value);
    }
}

#[test]
fn a_waiting_removal_does_not_repeat_the_hosts_that_its_state_has_seen() {
    let dot = |node| Dot { actor: ActorId { node: NodeId(node), epoch: 1 }, counter: 1 };
    let mut state = Crdt::default();
    for node in 200..300 {
        state.life.seen.insert(dot(node));
    }
    state.life.seen.retire(&crate::versions::clock::dvv::Dvv::default());
    for node in 0..100 {
        state.life.seen.insert(dot(node));
    }
    let mut seen = state.life.seen.clone();
    seen.insert(dot(100));
    state.life.seen.insert(Dot { counter: 2, ..dot(9) });
    let before = codec::encode(&state, 7).len();
    state.waiting.insert(
        dot(0),
        Removal { at: WallMs(1), seen, totals: Default::default(), targets: Target::all_of(None) },
    );
    let bytes = codec::encode(&state, 7);
    assert!(bytes.len() < before + 100, "{} after {before}", bytes.len());
    assert!((0..bytes.len()).all(|length| codec::decode(bytes.slice(..length)).is_err()));
    assert_eq!(codec::decode(bytes), Ok(state));
}

#[test]
fn a_removal_at_a_stale_replica_revives_nothing_that_has_expired() {
    for is_first in [false, true] {
        for (has_book, renews) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut replicas = Replicas { ttl_ms: Some(100), ..Replicas::new(Siblings) };
            replicas.change(0, &json!({"add": ["book"]})).unwrap();
            if has_book {
                replicas.heal();
            }
            replicas.ttl_ms = renews.then_some(100);
            replicas.change(0, &json!({"add": ["pen"]})).unwrap();
            if is_first {
                replicas =
                    Replicas::in_first_format(&format!("expiring set, {has_book}, {renews}"));
            }
            replicas.now.0 += 200;
            replicas.ttl_ms = Some(100);
            replicas.change(1, &json!({"remove": ["book"]})).unwrap();
            replicas.heal();
            assert_eq!(replicas.read(2), None, "{is_first}, {has_book}, {renews}");
            replicas.change(1, &json!({"add": ["ink"]})).unwrap();
            assert_eq!(replicas.read(1), Some(json!(["ink"])));
        }
    }
}
