//! Replicas take random changes and exchange their records. A reference keeps every change with the
//! changes that it had seen.

mod convert;
mod duplicates;
mod expiry;
mod first;
mod floors;
mod formats;
mod generations;
mod known;
mod past;
mod retries;
mod saved;
mod second;
mod shortcuts;
mod third;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use self::saved::{HISTORIES, OLD_FORMATS, Saved};
use super::change::Change;
use super::stored::joined;
use super::{Crdt, EditRefusal, Format, codec};
use crate::id::{ActorId, KeyHash, NodeId, PutId};
use crate::limits::{CRDT_ENTRIES_MAX, SHARE_INCREMENTS_MAX};
use crate::params::Reconciliation::{self, Lww, Siblings};
use crate::time::{Mono, WallMs};
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::delete_wins::DeleteRule;
use crate::versions::apply::merge::merge;
use crate::versions::apply::put::{PutRefusal, coordinate_put, coordinate_put_in};
use crate::versions::client_view::read_view;
use crate::versions::clock::actor::Actor;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::action::ChangeAction;
use crate::versions::crdt::visible::read_context;
use crate::versions::idempotency::cache::DedupCache;
use crate::versions::record::{Content, Record, Value};

const DAY_S: u64 = 24 * 60 * 60;

struct Replicas {
    actors: [Actor; 3],
    records: [Record; 3],
    rule: Reconciliation,
    settled: WallMs,
    now: WallMs,
    /// The ids that all coordinators look up. None are remembered unless a test says so.
    cache: DedupCache,
    /// What the reads of all writes find at other replicas.
    replicated: Option<Dvv>,
    /// Options of the next write.
    context: Option<CausalContext>,
    ttl_ms: Option<u64>,
    repeats: Option<PutId>,
    has_read: bool,
    converts: bool,
    is_initial: bool,
    has_idempotency_key: bool,
    deletes: DeleteRule,
    sent: Option<WallMs>,
}

fn plain(text: &'static str) -> Action {
    Action::Put(Value { bytes: text.into(), ..Value::default() })
}

/// Drops `actors` from the clock, as releases before 0.10.0 did.
fn truncate(record: &mut Record, actors: &[ActorId]) {
    let clock = record.clock().part(|actor| !actors.contains(&actor));
    *record = Record::new(clock, record.siblings().cloned());
}

fn change_action(json: Bytes) -> ChangeAction {
    ChangeAction { bytes_max: 1 << 20, ..ChangeAction::new(Change::parse(&json).unwrap(), json) }
}

impl Replicas {
    fn new(rule: Reconciliation) -> Self {
        let actors = [1, 2, 3].map(|node| Actor::resumed(NodeId(node), 1));
        let (records, now) = (Default::default(), WallMs(1_000_000));
        Self {
            actors,
            records,
            rule,
            settled: WallMs::default(),
            now,
            cache: DedupCache::default(),
            replicated: None,
            context: None,
            ttl_ms: None,
            repeats: None,
            has_read: true,
            converts: false,
            is_initial: false,
            has_idempotency_key: true,
            deletes: DeleteRule::default(),
            sent: None,
        }
    }

    /// Lets all writes arrive everywhere, and the coordinators know that.
    fn settle(&mut self) {
        self.heal();
        self.now.0 += 1_000;
        self.settled = self.now;
    }

    /// Remembers the ids of the versions that a replica has now.
    fn remember(&mut self, at: usize) {
        self.cache.learn(KeyHash::default(), &self.records[at], &[], Mono(0));
    }

    fn write(&mut self, at: usize, action: Action) -> Result<PutId, PutRefusal> {
        self.write_attempt(at, action, self.repeats.is_some())
    }

    fn write_attempt(
        &mut self,
        at: usize,
        mut action: Action,
        is_retry: bool,
    ) -> Result<PutId, PutRefusal> {
        self.now.0 += 1;
        let expiry = self.ttl_ms.take().map(|ttl| WallMs(self.now.0 + ttl));
        match &mut action {
            Action::Put(Value { expires_at, .. }) | Action::Touch { expires_at } => {
                *expires_at = expiry
            }
            Action::Change(change) => change.expires_at = expiry,
            Action::Delete => {}
        }
        let put_id = self.repeats.take().unwrap_or(PutId(self.now.0.into()));
        let command = PutCommand {
            context: self.context.take(),
            attempt: Attempt {
                proposal: None,
                is_retry,
                has_idempotency_key: self.has_idempotency_key,
                sent: self.sent,
            },
            has_read: self.has_read,
            reconciliation: self.rule,
            deletes: self.deletes,
            settled: self.settled,
            replicated: self.replicated.clone().map(Box::new),
            ..PutCommand::new(put_id, action)
        };
        let (local, puts) = (&self.records[at], self.cache.of(KeyHash::default()));
        self.records[at] =
            coordinate_put_in(local, &command, &mut self.actors[at], puts, self.now)?.record;
        Ok(command.put_id)
    }

    fn change(&mut self, at: usize, json: &Json) -> Result<PutId, PutRefusal> {
        let (converts, is_initial) = (self.converts, self.is_initial);
        let action =
            ChangeAction { converts, is_initial, ..change_action(json.to_string().into()) };
        self.write(at, action.into())
    }

    fn count(&mut self, at: usize, times: usize) {
        for _ in 0..times {
            self.change(at, &json!({"increment": 1})).unwrap();
        }
    }

    fn touch(&mut self, at: usize, ttl_ms: u64) -> Result<PutId, PutRefusal> {
        self.ttl_ms = Some(ttl_ms);
        self.write(at, Action::Touch { expires_at: None })
    }

    /// Replaces or deletes all that the replica has.
    fn put(&mut self, at: usize, value: Option<&'static str>) {
        self.context = read_context(&self.records[at], None);
        self.write(at, value.map_or(Action::Delete, plain)).unwrap();
    }

    fn send(&mut self, from: usize, to: usize) {
        let me = self.actors[to].id().node;
        self.records[to] = merge(&self.records[to], &self.records[from], me, self.rule).record;
    }

    fn heal(&mut self) {
        for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2)] {
            self.send(from, to);
        }
    }

    fn read(&self, at: usize) -> Option<Json> {
        let token = |_: &_| Ok::<_, ()>(String::new());
        let (view, values) = read_view(&self.records[at], self.now, true, None, token).unwrap();
        assert!(values.len() <= 1 && view.deleted == self.records[at].is_deleted(self.now));
        values.first().map(|bytes| serde_json::from_slice(bytes).unwrap())
    }

    fn state(&self, at: usize) -> Crdt {
        let state = joined(&self.records[at]).unwrap_or_default();
        assert!(state.is_consistent());
        state
    }
}

#[derive(Debug, Clone, serde::Deserialize)]
enum Op {
    Increment(i64),
    Add(u8),
    Set(u8),
    Remove(u8),
    Drop(&'static str),
    Delete,
    /// The next removal has the context of this read.
    Read,
    Send(usize),
    Restart,
}

fn ops() -> impl Strategy<Value = Vec<(usize, Op)>> {
    let op = prop_oneof![
        3 => (-3..9i64).prop_map(Op::Increment),
        3 => (0..3u8).prop_map(Op::Add),
        1 => any::<u8>().prop_map(Op::Set),
        2 => (0..3u8).prop_map(Op::Remove),
        1 => prop::sample::select(&["n", "s", "r"][..]).prop_map(Op::Drop),
        1 => Just(Op::Delete),
        2 => Just(Op::Read),
        4 => (0..3usize).prop_map(Op::Send),
        1 => Just(Op::Restart),
    ];
    prop::collection::vec((0..3usize, op), 1..60)
}

/// The value after the operations `known`. Each has the operations that it had seen.
fn reference(log: &[(Op, BTreeSet<usize>)], known: &BTreeSet<usize>) -> Option<Json> {
    let is_taken = |id: usize, takes: &dyn Fn(&Op) -> bool| {
        known.iter().map(|other| &log[*other]).any(|(op, seen)| seen.contains(&id) && takes(op))
    };
    let mut map: Option<BTreeMap<&str, Json>> = None;
    for id in known.iter().copied() {
        let name = match log[id].0 {
            Op::Increment(_) => "n",
            Op::Add(_) => "s",
            Op::Set(_) => "r",
            _ => continue,
        };
        if is_taken(id, &|op| matches!(op, Op::Delete)) {
            continue;
        }
        let map = map.get_or_insert_default();
        if is_taken(id, &|op| matches!(op, Op::Drop(field) if *field == name)) {
            continue;
        }
        let old = map.remove(name);
        let new = match log[id].0 {
            Op::Increment(amount) => json!(old.map_or(0, |n| n.as_i64().unwrap()) + amount),
            Op::Add(member) => {
                let mut set: BTreeSet<String> =
                    old.map(|s| serde_json::from_value(s).unwrap()).unwrap_or_default();
                if !is_taken(id, &|op| matches!(op, Op::Remove(other) if *other == member)) {
                    set.insert(member.to_string());
                }
                json!(set)
            }
            Op::Set(value) => json!(value),
            _ => unreachable!(),
        };
        map.insert(name, new);
    }
    map.map(|map| json!(map))
}

/// Where a run begins.
#[derive(Debug, Clone, Copy)]
enum Start {
    Empty(Reconciliation),
    /// With a golden history. Release 0.9.0 gave the reader of a CRDT in the first format a context
    /// that has only a clock.
    History {
        format: Format,
        number: usize,
        has_clock_only: bool,
    },
}

fn starts() -> impl Strategy<Value = Start> {
    let history =
        |(format, number, has_clock_only)| Start::History { format, number, has_clock_only };
    prop_oneof![
        prop::sample::select(&[Siblings, Lww][..]).prop_map(Start::Empty),
        (prop::sample::select(&OLD_FORMATS[..]), 0..HISTORIES, any::<bool>()).prop_map(history),
    ]
}

impl Start {
    /// The replicas, and the operations that they have applied.
    fn replicas(self) -> (Replicas, Vec<(usize, Op)>) {
        match self {
            Self::Empty(rule) => (Replicas::new(rule), Vec::new()),
            Self::History { format, number, .. } => {
                let saved = Saved::history(format, number);
                (saved.replicas(), saved.ops)
            }
        }
    }

    fn context(self, record: &Record) -> Option<CausalContext> {
        let mut context = read_context(record, None)?;
        let is_first = joined(record).is_some_and(|state| state.format == Format::First);
        if is_first && matches!(self, Self::History { has_clock_only: true, .. }) {
            context.seen = None;
        }
        Some(context)
    }
}

/// Does the operations, and compares each result with the reference.
fn run(start: Start, ops: &[(usize, Op)]) -> Replicas {
    let (mut replicas, earlier) = start.replicas();
    let rule = replicas.rule;
    let (mut log, mut known) = (Vec::new(), <[BTreeSet<usize>; 3]>::default());
    for (at, op) in earlier {
        if let Op::Send(from) = op {
            known[at] = &known[at] | &known[from];
        }
        log.push((op, known[at].clone()));
        known[at].insert(log.len() - 1);
    }
    let mut read: Option<(Record, BTreeSet<usize>)> = None;
    for (at, op) in ops.iter().cloned() {
        let mut seen = known[at].clone();
        let removes = matches!(op, Op::Remove(_) | Op::Drop(_) | Op::Delete);
        replicas.context = start.context(&replicas.records[at]).filter(|_| removes);
        if let Some((record, shown)) = read.take_if(|(record, _)| removes && !record.is_empty()) {
            // The coordinator fetches what the context has seen.
            replicas.records[at] = merge(&replicas.records[at], &record, NodeId(0), rule).record;
            known[at].extend(&shown);
            (replicas.context, seen) = (start.context(&record), shown);
        }
        let update = |name: &str, change: Json| json!({"update": {name: change}});
        let written = match op {
            Op::Increment(n) => replicas.change(at, &update("n", json!({"increment": n}))),
            Op::Add(m) => replicas.change(at, &update("s", json!({"add": [m.to_string()]}))),
            Op::Remove(m) => replicas.change(at, &update("s", json!({"remove": [m.to_string()]}))),
            Op::Set(value) => replicas.change(at, &update("r", json!({"set": value}))),
            Op::Drop(field) => replicas.change(at, &json!({"drop": [field]})),
            Op::Delete if replicas.context.is_some() => replicas.write(at, Action::Delete),
            _ => Ok(PutId(0)),
        };
        written.unwrap();
        match op {
            Op::Read => read = Some((replicas.records[at].clone(), known[at].clone())),
            Op::Send(from) => {
                replicas.send(from, at);
                known[at] = &known[at] | &known[from];
            }
            Op::Restart => {
                replicas.actors[at] =
                    Actor::restarted(NodeId(at as u128 + 1), replicas.now.0 + log.len() as u64)
            }
            _ => {}
        }
        known[at].insert(log.len());
        log.push((op, seen));
        assert_eq!(replicas.read(at), reference(&log, &known[at]), "after {} steps", log.len());
    }
    replicas
}

fn check_join([a, b, c]: [Crdt; 3]) {
    assert_eq!(a.join(&b), b.join(&a));
    assert_eq!(a.join(&b).join(&c), a.join(&b.join(&c)));
    assert_eq!(a.join(&a), a);
}

fn unhex(text: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|b| format!("{b:02x}").into_bytes()).map(char::from).collect()
}

fn check_round_trip(state: &Crdt) {
    assert_eq!(codec::decode(codec::encode(state, 7)).as_ref(), Ok(state));
}

/// The golden bytes in the second format have this value, also once they are stored in the third.
fn check_second_format(golden: &str, value: &str) -> Crdt {
    let mut state = codec::decode(unhex(golden)).unwrap();
    assert_eq!(state.format, Format::Second);
    assert_eq!(state.to_json(), value);
    state.upgrade(Format::Third);
    check_round_trip(&state);
    state
}

proptest! {
    #[test]
    fn a_state_is_what_its_changes_give(ops in ops(), start in starts()) {
        run(start, &ops);
    }

    #[test]
    fn the_join_is_commutative_associative_and_idempotent(ops in ops()) {
        let replicas = run(Start::Empty(Siblings), &ops);
        check_join([0, 1, 2].map(|at| replicas.state(at)));
    }

    #[test]
    fn the_form_keeps_a_state_and_survives_any_bytes(
        ops in ops(),
        start in starts(),
        damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
    ) {
        let replicas = run(start, &ops);
        let mut state = replicas.state(0);
        let written = codec::encode(&state, 7);
        state.upgrade(Format::Third);
        check_round_trip(&state);
        // A stored version may be in an earlier format.
        let bytes = match replicas.records[0].siblings().next().map(|it| &it.content) {
            Some(Content::Value(value)) => value.bytes.clone(),
            _ => written,
        };
        let mut damaged = bytes.to_vec();
        for (place, byte) in &damage {
            *place.get_mut(&mut damaged) = *byte;
        }
        if let Ok(other) = codec::decode(damaged.into()) {
            let both = other.join(&state);
            prop_assert!(!both.to_json().is_empty());
            codec::encode(&both, 7);
        }
        prop_assert!(codec::decode(bytes.slice(..damage[0].0.index(bytes.len()))).is_err());
    }

    /// Some increments are taken by a second replica, which does not know of the first.
    #[test]
    fn a_repeated_increment_counts_once(steps in prop::collection::vec((0..3usize, 0..3usize), 1..120)) {
        let mut replicas = Replicas::new(Siblings);
        for (step, (first, second)) in steps.iter().enumerate() {
            let put = replicas.change(*first, &json!({"increment": 5})).unwrap();
            replicas.repeats = Some(put);
            replicas.change(*second, &json!({"increment": 5})).unwrap();
            if step % 7 == 6 {
                replicas.heal();
            }
        }
        replicas.heal();
        prop_assert_eq!(replicas.read(0), Some(json!(5 * steps.len())));
    }
}

#[test]
fn after_its_expiry_a_state_begins_with_nothing_also_where_it_was_unknown() {
    for at in [0, 1] {
        let mut replicas = Replicas::new(Siblings);
        replicas.ttl_ms = Some(100);
        replicas.count(0, 3);
        replicas.now.0 += 200;
        assert_eq!(replicas.read(0), None);
        replicas.count(at, 1);
        replicas.heal();
        assert_eq!((replicas.read(2), replicas.state(2).expires_at()), (Some(json!(1)), None));
    }
}

#[test]
fn a_touch_extends_the_changes_that_it_has_not_seen() {
    let mut replicas = Replicas::new(Siblings);
    replicas.ttl_ms = Some(100);
    replicas.count(0, 1);
    replicas.heal();
    replicas.touch(1, 1_000).unwrap();
    replicas.count(0, 1);
    replicas.now.0 += 200;
    replicas.heal();
    assert_eq!(replicas.read(2), Some(json!(2)));
}

#[test]
fn a_touch_undoes_no_delete_and_no_write() {
    for (is_crdt, later) in [(true, None), (false, None), (true, Some("2")), (false, Some("2"))] {
        let mut replicas = Replicas::new(Lww);
        if is_crdt {
            replicas.count(0, 1)
        } else {
            replicas.put(0, Some("1"))
        }
        replicas.heal();
        replicas.now.0 += 10;
        replicas.put(0, later);
        replicas.touch(2, 1_000).unwrap();
        replicas.heal();
        assert_eq!(replicas.read(1), later.map(|_| json!(2)));
    }
}

#[test]
fn the_later_of_two_touches_wins_whatever_their_dots() {
    for (first, second) in [(0, 2), (2, 0)] {
        let mut replicas = Replicas::new(Lww);
        replicas.put(1, Some("1"));
        replicas.heal();
        replicas.touch(first, 1_000).unwrap();
        replicas.touch(second, 10).unwrap();
        replicas.heal();
        assert_eq!(replicas.read(1), Some(json!(1)));
        replicas.now.0 += 100;
        assert_eq!(replicas.read(1), None);
    }
}

#[test]
fn a_change_that_does_not_fit_is_refused() {
    let refusal = |result: Result<PutId, PutRefusal>| match result {
        Err(PutRefusal::Edit(refusal)) => refusal,
        other => panic!("{other:?}"),
    };
    let mut replicas = Replicas::new(Siblings);
    assert_eq!(refusal(replicas.touch(0, 1)), EditRefusal::Absent);
    replicas.put(0, Some("1"));
    assert_eq!(refusal(replicas.change(0, &json!({"increment": 1}))), EditRefusal::Plain);
    assert_eq!(refusal(replicas.touch(0, 1)), EditRefusal::PlainSibling);

    let put = replicas.change(1, &json!({"increment": i64::MAX})).unwrap();
    assert_eq!(refusal(replicas.change(1, &json!({"increment": 1}))), EditRefusal::Overflow);
    let other = refusal(replicas.change(1, &json!({"add": []}))).to_string();
    assert_eq!(other, "the object is a counter; this change is for a set");
    replicas.repeats = Some(put);
    assert_eq!(replicas.change(1, &json!({"increment": 2})), Err(PutRefusal::IdempotencyMismatch));

    let members: Vec<String> = (0..CRDT_ENTRIES_MAX).map(|member| member.to_string()).collect();
    replicas.change(2, &json!({"add": members})).unwrap();
    assert_eq!(refusal(replicas.change(2, &json!({"add": ["x"]}))), EditRefusal::TooManyEntries);
    replicas.change(2, &json!({"add": ["x"], "remove": ["1"]})).unwrap();
}

#[test]
fn only_a_change_that_creates_must_ask_the_other_replicas() {
    let mut replicas = Replicas::new(Siblings);
    let add = |field: &str| json!({"update": {field: {"increment": 1}}});
    replicas.change(0, &add("a")).unwrap();
    replicas.has_read = false;
    replicas.change(0, &add("a")).unwrap();
    for (at, field) in [(0, "b"), (1, "a")] {
        assert_eq!(replicas.change(at, &add(field)), Err(EditRefusal::Unasked.into()));
    }
}

#[test]
fn json_that_is_no_change_is_refused() {
    let long = format!(r#"{{"add":["{}"]}}"#, "x".repeat(1_025));
    let cases = [
        "{}",
        "[1]",
        r#"{"increment":1.5}"#,
        r#"{"increment":9223372036854775808}"#,
        r#"{"increment":1,"set":1}"#,
        r#"{"add":"a"}"#,
        r#"{"add":null}"#,
        r#"{"update":{"a":[1]}}"#,
        r#"{"drop":["a"],"more":1}"#,
        &long,
    ];
    for json in cases {
        assert!(Change::parse(json.as_bytes()).is_err(), "{json}");
    }
}
