//! Contexts that grow until their key cannot be read.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{CLOCK_TRUNCATE_AGE_MS, CONTEXT_BYTES_MAX, VALUE_BYTES_MAX};
use dynamo_core::operators::size::near_limit;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::put::{Minted, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::ContextKeys;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::truncate::{truncatable, truncate};
use simulation::values::{node, text};

/// The time of a write. The clock entry of the write before it is old enough to be truncated.
fn time_of(turn: u32) -> WallMs {
    WallMs(1_800_000_000_000 + u64::from(turn) * 2 * CLOCK_TRUNCATE_AGE_MS)
}

/// Writes at a host that has just started.
fn write(record: &Record, turn: u32, host: u32, action: Action) -> Minted {
    let context = if action.is_edit() { None } else { read_context(record, None) };
    let command =
        PutCommand { context, has_read: true, ..PutCommand::new(PutId(turn.into()), action) };
    let mut actor = Actor::started(node(host.into()), 0, time_of(turn));
    coordinate_put(record, &command, &mut actor, time_of(turn)).unwrap()
}

/// A put after a restart, of a key whose clock is never truncated.
fn put_of_hot_key(record: &Record, turn: u32) -> Minted {
    write(record, turn, turn % 3, text("value").into())
}

/// A change at a new host, of a cart whose clock is truncated in time.
fn change_at_new_host(record: &Record, turn: u32) -> Minted {
    let mut record = record.clone();
    let old = truncatable(&record, &[].into(), time_of(turn));
    truncate(&mut record, &old);
    let json = r#"{"add":["book"]}"#;
    let change = ChangeAction::new(Change::parse(json.as_bytes()).unwrap(), json.into());
    write(&record, turn, turn, change.into())
}

/// The context that a read returns; `None` if the read fails.
fn token(record: &Record) -> Option<String> {
    let keys = ContextKeys::derive([&b"secret"[..]]).unwrap();
    let context = read_context(record, Some(node(1))).unwrap();
    keys.encode(&ObjectKey::parse("carts", "alice").unwrap(), &context).ok()
}

#[test]
fn a_growing_context_is_reported_before_reads_fail() {
    for next in [put_of_hot_key, change_at_new_host] {
        let mut record = Record::default();
        let mut reports = 0;
        for turn in 1..1_000 {
            let minted = next(&record, turn);
            let Some(token) = token(&minted.record) else {
                println!("unreadable at write {turn}, after {reports} reports");
                break;
            };
            let reported = near_limit(&minted, VALUE_BYTES_MAX).map(|it| (it.limit, it.size));
            let is_near = token.len() * 5 >= CONTEXT_BYTES_MAX * 4;
            assert_eq!(reported, is_near.then_some(("context_bytes", token.len())));
            if is_near {
                // An operator may have silenced the alert for large values.
                assert_eq!(near_limit(&minted, 1).unwrap().limit, "context_bytes");
                reports += 1;
            }
            record = minted.record;
        }
        assert!(reports >= 20, "{reports}");
    }
}

#[test]
#[should_panic(expected = "context-keeps-former-hosts")]
fn a_cart_outlives_any_number_of_hosts() {
    let cart =
        (1..300).fold(Record::default(), |cart, turn| change_at_new_host(&cart, turn).record);
    assert!(cart.clock().vector().count() < 20, "the clock is truncated");
    assert!(token(&cart).is_some(), "context-keeps-former-hosts");
}
