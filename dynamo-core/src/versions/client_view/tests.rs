use std::convert::Infallible;

use bytes::Bytes;

use super::{put_view, read_view, tag_after, version_set_etag, write_context};
use crate::id::{NodeId, PutId};
use crate::time::WallMs;
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::put::{Minted, coordinate_put};
use crate::versions::clock::actor::Actor;
use crate::versions::clock::context::CausalContext;
use crate::versions::record::digest::Etag;
use crate::versions::record::{Content, Record, Value};

const NOW: WallMs = WallMs(1_000_000);

fn put(local: &Record, node: u128, context: Option<&CausalContext>, content: Content) -> Minted {
    let command = PutCommand {
        context: context.cloned(),
        ..PutCommand::new(PutId(node * 1000 + local.clock().len() as u128), content)
    };
    coordinate_put(local, &command, &mut Actor::resumed(NodeId(node), 1), NOW).unwrap()
}

fn text(value: &'static str) -> Content {
    Content::Value(Value { bytes: Bytes::from(value), ..Value::default() })
}

/// Replaces signing: the token is the clock in its debug form.
fn token(context: &CausalContext) -> Result<String, Infallible> {
    Ok(format!("{:?}", context.clock))
}

fn token_of(record: &Record) -> String {
    format!("{:?}", record.clock())
}

#[test]
fn a_reader_sees_live_versions_and_a_context_for_all() {
    let one = put(&Record::default(), 1, None, text("one")).record;
    let two = put(&one, 2, None, text("two")).record;
    let (view, values) = read_view(&two, NOW, true, None, token).unwrap();
    assert_eq!(values, ["one", "two"]);
    assert_eq!((view.sibling_count, view.siblings.len(), view.deleted), (2, 2, false));
    assert_eq!(view.context, Some(token_of(&two)));
    assert_eq!(view.etag, version_set_etag(&two, NOW).map(|tag| tag.to_string()));
    let lens: Vec<usize> = view.siblings.iter().map(|sibling| sibling.len).collect();
    assert_eq!(lens, [3, 3]);
}

/// The same put at several coordinators that do not know of each other.
#[test]
fn equal_siblings_are_shown_as_one() {
    let lasting = |value, expires_at| {
        let bytes = Bytes::from_static(value);
        Content::Value(Value { bytes, expires_at, ..Value::default() })
    };
    let ends = |at| Some(WallMs(NOW.0 + at));
    let mut record = Record::default();
    for (node, content) in [
        (1, lasting(b"same", ends(5))),
        (2, lasting(b"other", None)),
        (3, lasting(b"same", ends(9))),
        (4, lasting(b"same", ends(7))),
    ] {
        record = record.sync(&put(&Record::default(), node, None, content).record);
    }
    let (view, values) = read_view(&record, NOW, true, None, token).unwrap();
    assert_eq!(values, ["same", "other"]);
    assert_eq!((view.sibling_count, view.siblings[0].expires_at), (2, ends(9)));
    assert_eq!(view.context, Some(token_of(&record)), "the next write replaces all of them");
}

#[test]
fn head_carries_no_values() {
    let one = put(&Record::default(), 1, None, text("one")).record;
    let (view, values) = read_view(&one, NOW, false, None, token).unwrap();
    assert!(values.is_empty() && !view.values);
    assert_eq!(view.siblings.first().unwrap().len, 3);
}

#[test]
fn absent_and_deleted_differ_in_the_context() {
    let (absent, _) = read_view(&Record::default(), NOW, true, None, token).unwrap();
    assert_eq!((absent.context, absent.etag, absent.deleted), (None, None, false));
    let gone = put(&Record::default(), 1, None, Content::Tombstone).record;
    let (deleted, values) = read_view(&gone, NOW, true, None, token).unwrap();
    assert_eq!((deleted.context, deleted.etag), (Some(token_of(&gone)), None));
    assert!(deleted.deleted && values.is_empty() && deleted.sibling_count == 0);
}

#[test]
fn an_expired_value_reads_as_deleted() {
    let value = Value { expires_at: Some(NOW), ..Value::default() };
    let record = put(&Record::default(), 1, None, Content::Value(value)).record;
    let (view, values) = read_view(&record, NOW, true, None, token).unwrap();
    assert!(view.deleted && values.is_empty() && view.etag.is_none());
}

#[test]
fn the_context_of_a_put_covers_no_sibling_that_its_client_did_not_see() {
    let seen = put(&Record::default(), 1, None, text("seen")).record;
    let context = CausalContext { clock: seen.clock().clone(), ..CausalContext::default() };
    let unseen = put(&seen, 2, None, text("unseen"));
    let minted = put(&unseen.record, 1, Some(&context), text("new"));
    let after = write_context(Some(&context), &minted, NodeId(1));
    assert!(after.clock.covers(&minted.dot) && after.clock.descends(seen.clock()));
    assert!(!after.clock.covers(&unseen.dot));
    assert_eq!(after.fastest, Some(NodeId(1)));
    assert_eq!(after.stamp, minted.record.sibling(&minted.dot).unwrap().stamp);

    let (view, values) = put_view(&minted, Some(&context), NOW, false, NodeId(1), token).unwrap();
    assert_eq!(view.context, Some(format!("{:?}", after.clock)));
    assert_eq!((view.sibling_count, view.siblings.len(), values.len()), (2, 0, 0));
    assert_eq!(view.etag, None, "nor does its tag");
}

#[test]
fn the_tag_after_a_condition_names_the_checked_versions_and_the_own_one() {
    let checked = put(&Record::default(), 1, None, text("checked")).record;
    let unseen = put(&checked, 2, None, text("unseen")).record;
    let minted = put(&unseen, 3, None, text("new"));
    let kept = checked.siblings().next().unwrap().dot;
    assert_eq!(
        tag_after(&checked, &minted, NOW),
        Some(Etag::of_dots([(kept, None), (minted.dot, None)]))
    );
    assert_eq!(tag_after(&unseen, &minted, NOW), version_set_etag(&minted.record, NOW));
    let context = CausalContext { clock: checked.clock().clone(), ..CausalContext::default() };
    let delete = put(&unseen, 3, Some(&context), Content::Tombstone);
    assert_eq!(tag_after(&checked, &delete, NOW), None);
}

#[test]
fn with_the_body_the_context_covers_what_is_returned() {
    let unseen = put(&Record::default(), 2, None, text("unseen"));
    let minted = put(&unseen.record, 1, None, text("new"));
    let (view, values) = put_view(&minted, None, NOW, true, NodeId(1), token).unwrap();
    assert_eq!(view.context, Some(token_of(&minted.record)));
    assert_eq!(values, ["new", "unseen"]);
}

#[test]
fn a_signing_error_is_passed_on() {
    let one = put(&Record::default(), 1, None, text("one")).record;
    assert_eq!(read_view(&one, NOW, true, None, |_| Err("too long")), Err("too long"));
}
