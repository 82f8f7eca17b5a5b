//! The stored bytes of counters, sets, registers and maps, and the JSON of their changes.
//!
//! The first part of an input is a state that three replicas have. Each further part is another
//! state, or a step of one replica: a byte that chooses the replica and the step, and a change.
//! A first part that is no state is a plain value, which the first step converts.

#![no_main]

use bytes::Bytes;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::{dot::Dot, hlc::Hlc};
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::{Change, Kind};
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::crdt::{CRDT_CONTENT_TYPE, Crdt, decode, encode};
use dynamo_core::versions::record::{Content, Record, Sibling, Value};
use fuzz::{in_proportion, parts};
use serde_json::value::RawValue;

/// Before the expiry of the golden state.
const NOW: WallMs = WallMs(1_000_100);

/// Each step encodes a whole state. More of them would make the fuzzer slow.
const STEPS_MAX: usize = 24;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let parts = parts(data);
    let Some(state) = decoded(&parts[0]) else { return check_conversion(&parts) };
    let own = state.join(&state);
    if state.is_consistent() {
        assert_eq!((own.to_json(), own.join(&own)), (state.to_json(), own));
    }
    let mut replicas = Replicas::with(&parts[0], Some(CRDT_CONTENT_TYPE));
    for (turn, part) in parts.iter().enumerate().skip(1).take(STEPS_MAX) {
        match decoded(part) {
            Some(other) => check_strangers(&state, &other),
            None => replicas.step(turn, part),
        }
    }
    if parts.len() > 1 && state.is_consistent() {
        replicas.check_joins(parts[0][0]);
    }
});

/// The state in `bytes`, unless it gives one dot two writes. The first format can, but no replica does.
fn decoded(bytes: &Bytes) -> Option<Crdt> {
    let state = in_proportion(bytes.len(), || decode(bytes.clone())).ok()?;
    drop((state.to_json(), state.to_change()));
    let stored = after_storing(&state);
    let [kept, given] = [&stored, &state].map(without_format);
    if kept == given {
        return Some(state);
    }
    assert_eq!(bytes[0], 1, "only the first format changes when it is stored");
    // A join with a later format gives it the time of its creation, as storing does.
    let dated = state.join(&Crdt::default());
    (stored.join(&Crdt::default()) == dated).then_some(state)
}

/// All of `state` but the format in which it was stored, which is its first field.
fn without_format(state: &Crdt) -> String {
    format!("{state:?}").split_once(',').expect("it has more fields").1.to_owned()
}

fn after_storing(state: &Crdt) -> Crdt {
    let stored = decode(encode(state, 0)).expect("what is written can be read");
    assert_eq!(decode(encode(&stored, 0)).as_ref(), Ok(&stored));
    assert_eq!((stored.kind(), stored.expires_at()), (state.kind(), state.expires_at()));
    stored
}

/// All of `state` but the writes that have made its increments.
fn without_writes(state: &Crdt) -> String {
    let text = format!("{state:?}");
    let mut parts = text.split("Write {");
    let first = parts.next().into_iter();
    first.chain(parts.map(|part| part.split_once('}').expect("the write ends").1)).collect()
}

/// Two such states may give one dot two amounts or two writes, which replicas never do. So their counters
/// may depend on the order of the join, and the format, which has one write for each dot, keeps only one.
fn check_strangers(one: &Crdt, other: &Crdt) {
    let (forth, back) = (one.join(other), other.join(one));
    let stored = after_storing(&forth);
    assert!(stored.to_json() == forth.to_json() || may_have_counters(&forth));
    let whole = after_storing(one).join(&after_storing(other));
    assert_eq!(without_writes(&after_storing(&whole)), without_writes(&whole));
    assert_eq!((forth.kind(), forth.expires_at()), (back.kind(), back.expires_at()));
    assert!(forth.to_json() == back.to_json() || may_have_counters(&forth));
}

fn may_have_counters(state: &Crdt) -> bool {
    matches!(state.kind(), Some(Kind::Counter | Kind::Map))
}

fn check_conversion(parts: &[Bytes]) {
    let [plain, step, ..] = parts else { return };
    let mut replicas = Replicas::with(plain, None);
    replicas.step(1, step);
    for state in replicas.records.iter().filter_map(joined) {
        serde_json::from_slice::<&RawValue>(&state.to_json()).expect("a reader gets JSON");
        if state.kind().is_some() {
            Change::parse(&state.to_change()).expect("an export can be loaded");
        }
    }
}

struct Replicas {
    actors: [Actor; 3],
    records: [Record; 3],
}

impl Replicas {
    fn with(state: &Bytes, content_type: Option<&str>) -> Self {
        // Nodes that the state does not know: they must not mint one of its dots again.
        let base = u128::from(crc32c::crc32c(state)) << 96;
        let [first, actors @ ..] = [0, 1, 2, 3].map(|n| Actor::resumed(NodeId(base | n), 1));
        let content_type = content_type.map(str::to_owned);
        let sibling = Sibling {
            dot: Dot { actor: first.id(), counter: 1 },
            put_id: PutId(0),
            stamp: Hlc::at(NOW),
            content: Content::Value(Value {
                bytes: state.clone(),
                content_type,
                ..Value::default()
            }),
            generation: Default::default(),
            provenance: None,
        };
        let record = Record::new(Dvv::new(), [sibling]);
        Self { actors, records: [record.clone(), record.clone(), record] }
    }

    fn step(&mut self, turn: usize, part: &Bytes) {
        let Some(choice) = part.first().map(|byte| usize::from(*byte)) else { return };
        let (at, next, json) = (choice % 3, (choice + 1) % 3, part.slice(1..));
        let (step, is_retry) = (choice / 3 % 4, choice / 12 % 2 == 1);
        let action = match step {
            0 => {
                let Ok(change) = in_proportion(json.len(), || Change::parse(&json)) else { return };
                ChangeAction { converts: true, ..ChangeAction::new(change, json) }.into()
            }
            1 => Action::Touch { expires_at: None },
            2 => Action::Delete,
            _ => return self.records[at] = self.records[at].sync(&self.records[next]),
        };
        let command = PutCommand {
            context: read_context(&self.records[at], None),
            attempt: Attempt { is_retry, ..Attempt::default() },
            has_read: true,
            ..PutCommand::new(PutId((turn - usize::from(is_retry)) as u128), action)
        };
        if let Ok(put) = coordinate_put(&self.records[at], &command, &mut self.actors[at], NOW) {
            let was_state = self.records[at].siblings().all(is_crdt);
            assert!(!was_state || put.delta.siblings().all(is_crdt), "a state stays a state");
            let is_read = joined(&put.record).is_some();
            assert_eq!(is_read, put.delta.siblings().all(is_crdt), "what is written can be read");
            self.records[at] = put.record;
        }
    }

    fn check_joins(&self, initial_format: u8) {
        let [a, b, c] = self.records.each_ref().map(|record| joined(record).expect("a state"));
        assert_eq!(a.join(&b), b.join(&a), "commutative");
        let all = a.join(&b).join(&c);
        let other = a.join(&b.join(&c));
        assert_eq!((all.to_json(), all.expires_at()), (other.to_json(), other.expires_at()));
        // The first format has no creation time, so each replica estimates it at the upgrade. After
        // that, only what a reader sees is independent of the order.
        if initial_format != 1 {
            assert_eq!(all, other, "associative");
        }
        let stored = after_storing(&all);
        assert_eq!(stored.to_json(), all.to_json());
        if initial_format != 1 {
            assert_eq!(without_format(&stored), without_format(&all));
        }
        assert!(all.is_consistent());
    }
}
