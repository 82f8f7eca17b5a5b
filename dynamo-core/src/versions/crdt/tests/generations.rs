//! Buckets with `delete_wins`.

use proptest::collection::vec;

use super::*;
use crate::key::ObjectKey;
use crate::versions::apply::delete_wins::reset;
use crate::versions::clock::context::ContextKeys;
use crate::versions::messages::record::{RecordDto, record_from_wire, record_to_wire};
use crate::versions::record::codec::{decode_record, encode_record};
use crate::wire::frame::{decode_frame, encode_frame};

const DELETED: Result<PutId, PutRefusal> = Err(PutRefusal::Edit(EditRefusal::Deleted));

impl Replicas {
    fn sessions() -> Self {
        Self { deletes: DeleteRule { wins: true, ..DeleteRule::default() }, ..Self::new(Lww) }
    }

    /// All have a session, and only the first has its logout.
    fn logged_out() -> Self {
        let mut all = Self::sessions();
        all.put(0, Some("1"));
        all.heal();
        all.put(0, None);
        all
    }

    fn save(&mut self, at: usize, value: &'static str) -> Result<PutId, PutRefusal> {
        self.write(at, plain(value))
    }

    fn converged(&mut self) -> Option<Json> {
        self.heal();
        self.read(2)
    }
}

#[test]
fn a_delete_wins_over_later_writes_that_have_not_seen_it() {
    let mut all = Replicas::logged_out();
    all.now.0 += 1_000_000_000;
    all.save(1, "2").unwrap();
    all.touch(2, 5_000).unwrap();
    assert_eq!(all.converged(), None);
    all.now = WallMs(5);
    all.save(1, "3").unwrap();
    assert_eq!(all.converged(), Some(json!(3)));
}

#[test]
fn a_delete_wins_at_a_slow_host_that_knows_nothing_of_the_key() {
    let mut all = Replicas::sessions();
    all.save(0, "1").unwrap();
    all.now = WallMs(5);
    all.put(1, None);
    assert_eq!(all.converged(), None);
}

#[test]
fn a_write_that_is_known_to_have_missed_the_delete_is_refused() {
    let mut all = Replicas::logged_out();
    let deleted_at = all.now;
    all.context = read_context(&all.records[1], None);
    assert_eq!(all.save(0, "2"), DELETED);
    all.deletes.hints.alive_at = Some(all.now);
    assert_eq!(all.save(0, "2"), DELETED);
    all.deletes.hints.alive_at = Some(deleted_at);
    all.sent = Some(WallMs(deleted_at.0 - 5_000));
    assert_eq!(all.save(0, "2"), DELETED);
    all.sent = Some(deleted_at);
    all.save(0, "2").unwrap();
    assert_eq!(all.converged(), Some(json!(2)));
}

#[test]
fn a_crdt_begins_empty_after_a_delete_unless_that_is_partial() {
    for (is_partial, left) in [(false, json!(["new"])), (true, json!(["late", "new"]))] {
        let mut all = Replicas::sessions();
        all.deletes.hints.is_partial = is_partial;
        all.change(0, &json!({"add": ["old"]})).unwrap();
        all.heal();
        all.put(0, None);
        all.change(0, &json!({"add": ["new"]})).unwrap();
        all.change(1, &json!({"add": ["late"]})).unwrap();
        all.context = read_context(&all.records[0], None);
        assert_eq!(all.change(2, &json!({"add": ["new"]})).is_ok(), is_partial);
        assert_eq!(all.converged(), Some(left));
    }
}

#[test]
fn a_tombstone_that_is_half_reaped_removes_no_new_value() {
    for steps in 0..=6 {
        let mut all = Replicas::logged_out();
        all.heal();
        for at in (0..3).cycle().take(steps) {
            // Each round follows a grace period.
            all.now.0 += if at == 0 { crate::limits::TOMBSTONE_GRACE_MS_DEFAULT } else { 0 };
            all.records[at] = reset(&all.records[at], all.now).unwrap_or_default();
        }
        assert_eq!(all.records[2].is_empty(), steps == 6);
        all.actors[0] = Actor::resumed(NodeId(1), 2);
        all.save(0, "2").unwrap();
        assert_eq!(all.converged(), Some(json!(2)), "after {steps} steps");
    }
}

#[test]
fn a_login_wins_over_a_reset_that_it_has_not_seen() {
    let mut all = Replicas::logged_out();
    all.heal();
    all.now.0 += crate::limits::TOMBSTONE_GRACE_MS_DEFAULT;
    // The last replica retires the tombstone in the next minute.
    all.now.0 = all.now.0.next_multiple_of(60_000) - 1;
    for at in 0..3 {
        all.records[at] = reset(&all.records[at], all.now).unwrap();
        all.now.0 += 1;
    }
    all.save(0, "2").unwrap();
    assert_eq!(all.converged(), Some(json!(2)));
}

#[test]
fn generations_have_fixed_forms_on_disk_on_the_wire_and_in_contexts() {
    let [record, ..] = Replicas::logged_out().records;
    let versions = record
        .siblings()
        .map(|it| crate::versions::record::Sibling { provenance: None, ..it.clone() });
    let record = Record::new(record.clock().clone(), versions);
    let disk = encode_record(b"k", &record);
    let (sent, values) = record_to_wire(&record);
    let (wire, mut parts): (RecordDto, _) =
        decode_frame(encode_frame(&sent, &values).unwrap()).unwrap();
    let (keys, object) =
        (ContextKeys::derive([&b"s"[..]]).unwrap(), ObjectKey::parse("b", "k").unwrap());
    let context = read_context(&record, None).unwrap();
    let token = keys.encode(&object, &context).unwrap();
    assert_eq!(
        format!("{disk:x}\n{}\n{token}\n", serde_json::to_string(&wire).unwrap()),
        include_str!("../golden/generations.txt")
    );
    assert_eq!(decode_record(b"k", disk).unwrap(), record);
    assert_eq!(record_from_wire(wire, &mut parts).unwrap(), record);
    assert_eq!(keys.decode(&object, &token), Ok(context));
}

/// An expected failure, see the limits in docs/reliability.md.
#[test]
#[should_panic(expected = "save-in-flight-undoes-logout")]
fn a_repeated_logout_still_refuses_a_stale_save() {
    let mut all = Replicas::logged_out();
    all.now.0 += 10;
    all.deletes.hints.alive_at = Some(all.now);
    all.put(0, None);
    assert_eq!(all.save(0, "2"), DELETED, "save-in-flight-undoes-logout");
}

proptest! {
    /// Replicas save only a session that they can read, under any clocks.
    #[test]
    fn no_logout_is_undone(steps in vec((0..3_usize, 0..5_usize, 1..1_000_000_u64), 0..40)) {
        let (mut all, mut is_ended) = (Replicas::sessions(), false);
        all.save(0, "1").unwrap();
        for (at, step, now) in steps {
            all.now = WallMs(now);
            all.repeats = Some(PutId(all.records[at].latest_stamp().0.into()));
            match step {
                0..3 => all.send(at, step),
                3 if all.read(at).is_some() => drop(all.save(at, "1")),
                3 => {}
                _ => is_ended |= all.write(at, Action::Delete).is_ok(),
            }
        }
        prop_assert_eq!(all.converged().is_none(), is_ended);
        prop_assert_eq!(all.records[2].sibling_count(), 1);
    }
}
