//! Deletes of plain values beside CRDTs.

use super::*;
use crate::versions::client_view::version_set_etag;
use crate::versions::messages::record::{RecordDto, record_from_wire, record_to_wire};
use crate::versions::record::codec::{decode_record, encode_record};
use crate::wire::frame::{decode_frame, encode_frame};

impl Replicas {
    /// All have a plain cart, and convert it with their next change.
    fn with_plain_cart(rule: Reconciliation) -> Self {
        let mut all = Self { converts: true, ..Self::new(rule) };
        all.put(0, Some(r#"["book"]"#));
        all.heal();
        all
    }
}

#[test]
fn a_delete_removes_the_value_that_is_being_converted() {
    for rule in [Siblings, Lww] {
        for (is_delete_first, is_recreated) in
            [(false, false), (true, false), (false, true), (true, true)]
        {
            let mut all = Replicas::with_plain_cart(rule);
            if is_delete_first {
                all.put(0, None);
            }
            all.apply(1, json!({"add": ["pen"]}));
            if !is_delete_first {
                all.put(0, None);
            }
            if is_recreated {
                all.apply(0, json!({"add": ["pen"]}));
            }
            let tag = version_set_etag(&all.records[1], all.now);
            all.heal();
            assert_eq!(all.read(2), Some(json!(["pen"])), "{rule:?}, {is_delete_first}");
            assert_ne!(version_set_etag(&all.records[2], all.now), tag);
            all.apply(2, json!({"add": ["ink"]}));
            assert_eq!(
                (all.read(2), all.records[2].sibling_count()),
                (Some(json!(["ink", "pen"])), 1)
            );
        }
    }
}

#[test]
fn a_touch_before_a_conversion_undoes_no_delete() {
    for is_converted_first in [false, true] {
        let mut all = Replicas::with_plain_cart(Lww);
        for _ in 0..2 {
            all.touch(1, 10_000).unwrap();
        }
        let disk = encode_record(b"k", &all.records[1]);
        let (sent, values) = record_to_wire(&decode_record(b"k", disk).unwrap());
        let (wire, mut parts) = decode_frame(encode_frame(&sent, &values).unwrap()).unwrap();
        all.records[1] = record_from_wire(wire, &mut parts).unwrap();
        all.apply(1, json!({"add": ["pen"]}));
        if is_converted_first {
            all.apply(0, json!({"add": ["ink"]}));
        }
        all.put(0, None);
        all.heal();
        assert_eq!(all.read(2), Some(json!(["pen"])), "{is_converted_first}");
    }
}

#[test]
fn a_conversion_undoes_no_renewal() {
    for is_converted_first in [false, true] {
        let mut all = Replicas::with_plain_cart(Lww);
        all.touch(0, 1_000).unwrap();
        all.heal();
        if is_converted_first {
            all.apply(1, json!({"add": ["pen"]}));
        }
        all.touch(0, 10_000).unwrap();
        if !is_converted_first {
            all.apply(1, json!({"add": ["pen"]}));
        }
        all.heal();
        all.now.0 += 2_000;
        assert_eq!(all.read(2), Some(json!(["book", "pen"])), "{is_converted_first}");
        all.apply(2, json!({"remove": ["book"]}));
        assert_eq!((all.read(2), all.records[2].sibling_count()), (Some(json!(["pen"])), 1));
        all.now.0 += 10_000;
        assert_eq!(all.read(2), None);
    }
}

#[test]
fn a_delete_with_the_context_of_a_404_keeps_a_new_set() {
    for has_expired in [false, true] {
        let mut all = Replicas { ttl_ms: Some(100), ..Replicas::new(Lww) };
        all.put(0, has_expired.then_some("1"));
        all.now.0 += 200;
        all.heal();
        let read = all.page(0);
        all.apply(0, json!({"add": ["pen"]}));
        all.context = read;
        all.write(1, Action::Delete).unwrap();
        all.heal();
        assert_eq!(all.read(2), Some(json!(["pen"])), "{has_expired}");
    }
}

#[test]
fn a_later_delete_that_has_seen_less_does_not_undo_one() {
    let mut all = Replicas::new(Lww);
    all.put(0, None);
    all.heal();
    all.put(0, Some(r#"["book"]"#));
    all.send(0, 1);
    all.converts = true;
    all.apply(1, json!({"add": ["pen"]}));
    all.put(0, None);
    all.put(2, None);
    all.send(2, 0);
    all.heal();
    assert_eq!(all.read(2), Some(json!(["pen"])));
}

#[test]
fn deletes_with_the_contexts_of_blind_puts_leave_one_tombstone() {
    let mut all = Replicas::new(Lww);
    let mut contexts = Vec::new();
    for at in [0, 1, 2] {
        all.put(at, Some("1"));
        contexts.push(all.page(at));
    }
    all.heal();
    for context in contexts {
        all.context = context;
        all.write(0, Action::Delete).unwrap();
        assert_eq!(all.records[0].sibling_count(), 1);
    }
}

#[test]
fn an_observing_tombstone_has_fixed_forms_on_disk_and_on_the_wire() {
    let mut all = Replicas::with_plain_cart(Siblings);
    all.put(1, None);
    let record = &all.records[1];
    let disk = encode_record(b"k", record);
    let (sent, values) = record_to_wire(record);
    let (wire, mut parts): (RecordDto, _) =
        decode_frame(encode_frame(&sent, &values).unwrap()).unwrap();
    let forms = format!("{disk:x}\n{}\n", serde_json::to_string(&wire).unwrap());
    assert_eq!(forms, include_str!("../golden/observing_tombstone.txt"));
    assert_eq!(decode_record(b"k", disk).as_ref(), Ok(record));
    assert_eq!(record_from_wire(wire, &mut parts).unwrap(), *record);
}

proptest! {
    /// Each member stays exactly if no delete has seen it, whichever replica hears of what first.
    #[test]
    fn conversions_and_deletes_converge(
        steps in prop::collection::vec((0..3usize, 0..7usize), 1..16),
        is_lww in any::<bool>(),
    ) {
        let mut all = Replicas::with_plain_cart(if is_lww { Lww } else { Siblings });
        let mut known = [0; 3].map(|_| BTreeSet::from(["book".to_owned()]));
        let mut taken = BTreeSet::new();
        for (number, (at, step)) in steps.into_iter().enumerate() {
            match step {
                0..3 => {
                    all.send(step, at);
                    known[at] = &known[at] | &known[step];
                }
                3..5 => {
                    all.apply(at, json!({"add": [number.to_string()]}));
                    known[at].insert(number.to_string());
                }
                _ => {
                    all.put(at, None);
                    taken.extend(known[at].clone());
                }
            }
        }
        let left = &known.into_iter().flatten().collect::<BTreeSet<_>>() - &taken;
        let records = all.records.clone();
        for order in [[0, 1, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            all.records = order.map(|at| records[at].clone());
            all.heal();
            prop_assert_eq!(all.read(1), (!left.is_empty()).then(|| json!(left)));
        }
    }
}
