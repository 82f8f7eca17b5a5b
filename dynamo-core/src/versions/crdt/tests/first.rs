//! Replicas with CRDTs in the first format.

use super::*;

#[test]
fn the_join_is_commutative_associative_and_idempotent() {
    for saved in (0..HISTORIES).map(|number| Saved::history(Format::First, number)) {
        let states = saved.replicas().records.each_ref().map(joined);
        let empty = Crdt { format: Format::First, ..Crdt::default() };
        check_join(states.map(|state| state.unwrap_or(empty.clone())));
    }
}

#[test]
fn a_delete_at_a_host_without_the_crdt_removes_exactly_what_it_has_seen() {
    for rule in [Siblings, Lww] {
        let mut all = Replicas { rule, ..Replicas::in_first_format("lww set") };
        let read = all.page(0);
        all.apply(0, json!({"add": ["pen"]}));
        all.context = read;
        all.write(1, Action::Delete).unwrap();
        all.heal();
        assert_eq!(all.read(2), Some(json!(["pen"])), "{rule:?}");
    }
}

#[test]
fn a_removal_at_a_host_without_the_crdt_takes_effect() {
    let mut all = Replicas::in_first_format("lww set");
    all.context = all.page(0);
    all.apply(1, json!({"remove": ["book"]}));
    all.heal();
    assert_eq!(all.read(2), Some(json!([])));
}

#[test]
fn a_put_needs_a_context() {
    let mut all = Replicas::in_first_format("lww set");
    assert_eq!(
        all.write(0, plain("2")),
        Err(EditRefusal::BlindPut(super::super::Kind::Set).into())
    );
    all.put(0, Some("2"));
    assert_eq!(all.read(0), Some(json!(2)));
}

#[test]
fn a_delete_without_a_context_removes_everything() {
    let mut all = Replicas::in_first_format("set");
    all.write(0, Action::Delete).unwrap();
    all.heal();
    assert_eq!(all.read(2), None);
}

#[test]
fn a_single_state_keeps_its_value() {
    let state = codec::decode(unhex(include_str!("../golden/state_v1.txt").trim())).unwrap();
    assert_eq!((state.format, state.expires_at()), (Format::First, Some(WallMs(1_060_001))));
    let rewritten = codec::decode(codec::encode(&state, 7)).unwrap();
    for state in [state, rewritten] {
        assert_eq!(state.to_json(), r#"{"n":15,"r":[null],"s":["a","b"]}"#);
    }
}
