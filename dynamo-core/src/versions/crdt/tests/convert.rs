//! Plain values that become states.

use super::*;
use crate::versions::apply::edit::reads_first;

#[test]
fn a_plain_value_that_two_replicas_convert_counts_once() {
    for (rule, first) in [(Siblings, 0), (Siblings, 1), (Lww, 0), (Lww, 1)] {
        let mut all = Replicas { converts: true, ..Replicas::new(rule) };
        all.put(0, Some(r#"{"book":2,"tags":["a"],"price":1.50}"#));
        all.heal();
        all.change(first, &json!({"update": {"book": {"increment": 1}}})).unwrap();
        let change = json!({"update": {"book": {"increment": 4}, "tags": {"remove": ["a"]}}});
        all.change(2, &change).unwrap();
        all.heal();
        let made = r#"{"update":{"book":{"increment":7},"price":{"set":1.50},"tags":{"add":[]}}}"#;
        assert_eq!(all.state(1).to_change(), made);
    }
}

#[test]
fn other_plain_values_are_not_converted() {
    for values in [&["text"][..], &["1.5"], &["[1]"], &["null"], &[r#"{"a":1e999}"#], &["1", "2"]] {
        let mut all = Replicas { converts: true, ..Replicas::new(Siblings) };
        values.iter().enumerate().for_each(|(at, value)| all.put(at, Some(value)));
        all.heal();
        let refusal = all.change(2, &json!({"increment": 1}));
        let why = if values.len() > 1 { EditRefusal::Siblings } else { EditRefusal::Inconvertible };
        assert_eq!(refusal, Err(PutRefusal::Edit(why)), "{values:?}");
    }
}

#[test]
fn the_duplicates_of_a_put_are_converted_and_count_once() {
    let mut all = Replicas { converts: true, ..Replicas::new(Siblings) };
    for at in [0, 1] {
        all.repeats = Some(PutId(7));
        all.put(at, Some("10"));
    }
    all.send(0, 2);
    all.send(1, 2);
    all.count(2, 1);
    all.count(1, 1);
    all.heal();
    assert_eq!(all.read(0), Some(json!(12)));
}

#[test]
fn a_conversion_reads_first_until_there_is_a_state() {
    let action =
        ChangeAction { converts: true, ..ChangeAction::new(Change::Counter(1), Bytes::new()) };
    let mut all = Replicas::new(Siblings);
    assert!(reads_first(&action, None, || all.records[0].clone()));
    all.count(0, 1);
    assert!(!reads_first(&action, None, || all.records[0].clone()));
}
