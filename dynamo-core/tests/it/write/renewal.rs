//! Touches in a bucket with a touch interval of ten minutes.

use dynamo_core::requests::quorum::{ReplicaReport, Reported};
use dynamo_core::ring::Role;
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::expiry::ExpiryRule;

use super::*;

const DAY: u64 = 86_400;

fn expiry(ttl_s: u64) -> Option<WallMs> {
    (ttl_s > 0).then_some(WallMs(WALL.0 + 1000 * ttl_s))
}

fn applied(record: &Record, id: u128, action: Action) -> Record {
    let deletes = DeleteRule { wins: true, ..DeleteRule::default() };
    let command = PutCommand { reconciliation: Lww, deletes, ..PutCommand::new(PutId(id), action) };
    let mut actor = Actor::restarted(node(id), 0);
    coordinate_put(record, &command, &mut actor, WALL).expect("a put").record
}

fn login(record: &Record, id: u128, ttl_s: u64) -> Record {
    applied(record, id, Action::Put(Value { expires_at: expiry(ttl_s), ..Value::default() }))
}

fn renewal(ttl_s: u64) -> Write {
    let session = SessionHints { is_renewal: true, ..SessionHints::default() };
    Write { session, ..write(Action::Touch { expires_at: expiry(ttl_s) }) }
}

/// The effect after the read. A replica is equal, different, absent or silent; a capital is a fallback.
fn after_read(touch: Write, record: &Record, replicas: &str, touch_interval_s: u32) -> String {
    let report = |(id, letter): (u128, char)| ReplicaReport {
        node: node(id),
        role: if letter.is_lowercase() {
            Role::Primary
        } else {
            Role::Fallback { for_node: node(1) }
        },
        holds: letter.is_lowercase(),
        reported: match letter.to_ascii_lowercase() {
            'e' => Reported::Record { digest: RecordDigest::of(record), dots: Vec::new() },
            'd' => Reported::Record { digest: RecordDigest(1), dots: Vec::new() },
            'a' => Reported::Absent { holds: true },
            _ => Reported::Waiting,
        },
    };
    let WriteEvent::Read(Ok(mut found)) = read(record.clone()) else { unreachable!() };
    found.replicas = (1..).zip(replicas.chars()).map(report).collect();
    let own = Own { record: record.clone(), delete_wins: true, touch_interval_s, ..Own::default() };
    let mut run = Run::start_at(touch, Lww, 2, own);
    run.effect = run.op.on_event(WriteEvent::Read(Ok(found)), &mut run.own, now());
    if let WriteEffect::Respond(Ok(written)) = &run.effect {
        assert!(written.is_skipped && written.minted.record == *record);
    }
    run.shown()
}

#[test]
fn only_a_small_extension_is_skipped() {
    let rows = [
        (DAY, DAY, 600, "ok"),
        (DAY - 599, DAY, 600, "ok"),
        (DAY - 600, DAY, 600, "put"),
        (91, 100, 600, "ok"),
        (90, 100, 600, "put"),
        (DAY + 1, DAY, 600, "put"),
        (0, DAY, 600, "put"),
        (DAY, 0, 600, "put"),
        (DAY, DAY, 0, "put"),
    ];
    for (left, asked, interval, effect) in rows {
        let record = login(&Record::default(), 1, left);
        assert_eq!(after_read(renewal(asked), &record, "eee", interval), effect, "{left} {asked}");
    }
}

#[test]
fn a_request_is_skipped_only_if_the_stored_expiry_was_requested_too() {
    for (stored, effect) in [(ExpiryRule::Replace, "put"), (ExpiryRule::Requested, "ok")] {
        let record = login(&Record::default(), stored.put_id(PutId(1)).0, DAY);
        let mut touch = renewal(DAY);
        touch.session.expiry = ExpiryRule::Requested;
        assert_eq!(after_read(touch, &record, "eee", 600), effect);
    }
}

#[test]
fn a_touch_writes_unless_a_write_quorum_has_the_value_and_no_replica_differs() {
    let record = login(&Record::default(), 1, DAY);
    for (effect, all) in [("ok", "ees eesA"), ("put", "eed eea ess essA essE eesD")] {
        for replicas in all.split(' ') {
            assert_eq!(after_read(renewal(DAY), &record, replicas, 600), effect, "{replicas}");
        }
    }
}

#[test]
fn deadlines_retries_and_touches_from_before_a_logout_are_not_skipped() {
    let first = login(&Record::default(), 1, DAY);
    let deleted = applied(&first, 2, Action::Delete);
    let second = login(&deleted, 3, DAY);
    let attempt = Attempt { is_retry: true, ..Attempt::default() };
    let rows = [
        (Write { session: SessionHints::default(), ..renewal(DAY) }, &first, "put"),
        (Write { attempt, ..renewal(DAY) }, &first, "put"),
        (renewal(DAY), &deleted, "Touch(Absent)"),
        (Write { context: Some(context_of(&first)), ..renewal(DAY) }, &second, "put"),
        (renewal(DAY), &second, "ok"),
    ];
    for (touch, record, effect) in rows {
        assert_eq!(after_read(touch, record, "eee", 600), effect);
    }
}
