//! Equal siblings, and the limits of a record.

use std::convert::Infallible;

use dynamo_core::limits::{RECORD_BYTES_MAX, SIBLINGS_MAX};
use dynamo_core::params::Reconciliation;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::merge::joined;
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put};
use dynamo_core::versions::client_view::{put_view, read_view, write_context};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::record::{Content, Record, Value};
use simulation::values::{context_of, node, put, text};

const NOW: WallMs = WallMs(1_700_000_000_000);

/// A put without a context at node `by`.
fn blind(record: &Record, by: u128, id: u128, content: Content) -> Result<Minted, PutRefusal> {
    let command = PutCommand { action: content.into(), ..put(id, None) };
    coordinate_put(record, &command, &mut Actor::resumed(node(by), 1), NOW)
}

fn value(byte: u8, bytes: usize, expires_at: Option<WallMs>) -> Content {
    Content::Value(Value { bytes: vec![byte; bytes].into(), expires_at, ..Value::default() })
}

fn no_token<T>(_: &T) -> Result<String, Infallible> {
    Ok(String::new())
}

#[test]
fn a_put_replaces_equal_values_and_its_context_covers_them() {
    let mut record = blind(&Record::default(), 0, 0, text("other")).unwrap().record;
    for id in 1..=2 * SIBLINGS_MAX as u128 {
        let minted = blind(&record, id % 3, id, text("same")).unwrap();
        assert_eq!(record.sync(&minted.delta), minted.record, "replicas do the same");
        record = minted.record;
    }
    assert_eq!(record.sibling_count(), 2);
}

#[test]
fn equal_values_live_as_long_as_the_longest() {
    let (soon, late) = (Some(WallMs(NOW.0 + 1)), Some(WallMs(NOW.0 + 2)));
    for (first, second, expected) in [(soon, late, late), (late, soon, late), (None, soon, None)] {
        let record = blind(&Record::default(), 0, 1, value(1, 1, first)).unwrap().record;
        let record = blind(&record, 0, 2, value(1, 1, second)).unwrap().record;
        let contents: Vec<_> = record.siblings().map(|sibling| sibling.content.clone()).collect();
        assert_eq!(contents, [value(1, 1, expected)]);
    }
}

#[test]
fn concurrent_equal_values_have_one_tag_and_one_context() {
    let at = |by| blind(&Record::default(), by, by, text("same")).unwrap().record;
    let both = at(1).sync(&at(2));
    let (read, _) = read_view(&both, NOW, false, None, no_token).unwrap();
    assert_eq!(Some(&read.siblings[0].etag), read.etag.as_ref());
    let replayed = blind(&both, 1, 1, text("same")).unwrap();
    let (written, _) = put_view(&replayed, None, NOW, false, node(1), no_token).unwrap();
    assert_eq!((written.sibling_count, written.etag), (1, read.etag));
    assert!(write_context(None, &replayed, node(1)).clock.descends(both.clock()));
}

/// Each of two puts was applied at both nodes, in the other order.
#[test]
fn equal_puts_that_replaced_each_other_keep_their_value() {
    let at = |by, first, second| {
        let record = blind(&Record::default(), by, first, text("same")).unwrap().record;
        (record.clone(), blind(&record, by, second, text("same")).unwrap().record)
    };
    let ((early_1, late_1), (early_2, late_2)) = (at(1, 1, 2), at(2, 2, 1));
    let (one, other) = (late_1.sync(&early_2), late_2.sync(&early_1));
    assert!(!joined(&one, &other, Reconciliation::Siblings).visible(NOW).is_empty());
}

#[test]
fn a_record_is_bounded_in_bytes_and_a_larger_one_can_be_resolved() {
    let quarter = |byte| value(byte, RECORD_BYTES_MAX / 4, None);
    let filled = |by: u8| {
        (4 * by..4 * by + 4).fold(Record::default(), |record, byte| {
            blind(&record, by.into(), byte.into(), quarter(byte)).unwrap().record
        })
    };
    for record in [filled(1), filled(1).sync(&filled(2))] {
        let refusal = blind(&record, 1, 100, text("x")).unwrap_err();
        assert_eq!(refusal, PutRefusal::TooManySiblings { record: Box::new(record.clone()) });
        assert!(blind(&record, 1, 101, quarter(4)).is_ok(), "an equal value adds nothing");
        assert!(blind(&record, 1, 102, Content::Tombstone).is_ok(), "nor does a delete");
        let merge = put(103, Some(context_of(&record)));
        let merged = coordinate_put(&record, &merge, &mut Actor::resumed(node(1), 1), NOW);
        assert_eq!(merged.unwrap().record.sibling_count(), 1);
    }
    assert!(blind(&Record::default(), 1, 1, value(1, RECORD_BYTES_MAX + 1, None)).is_ok());
}

#[test]
fn dead_siblings_never_fill_a_key() {
    for bytes in [1, RECORD_BYTES_MAX / 4] {
        let mut record = Record::default();
        for id in 0..=SIBLINGS_MAX as u8 {
            record = blind(&record, 0, id.into(), value(id, bytes, Some(NOW))).unwrap().record;
            assert!(record.sibling_count() <= SIBLINGS_MAX);
            assert!(record.payload_bytes() <= RECORD_BYTES_MAX);
        }
    }
}
