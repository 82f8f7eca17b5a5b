//! The steps of one write, as scripts: each line is an effect, and the event that it gets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::limits::{LAST_WRITE_TRIES, PUT_ID_MEMORY_S};
use dynamo_core::params::Reconciliation::{self, Lww, Siblings};
use dynamo_core::requests::quorum::{
    GetOutcome, LocalFailure, Outcome, PutFailure, PutFailureKind, PutOutcome,
};
use dynamo_core::requests::write::{
    Now, OwnReplica, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp, WritePlan,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::merge::merge;
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put, coordinate_put_in};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::{Record, Value};
use simulation::values::{context_of, node, put};

const WALL: WallMs = WallMs(1_800_000_000_000);

#[derive(Default)]
struct Own {
    record: Record,
    cache: DedupCache,
    is_dropping_partition: bool,
    delete_wins: bool,
}

impl OwnReplica for Own {
    fn is_dropping_partition(&self) -> bool {
        self.is_dropping_partition
    }

    fn record(&mut self) -> Record {
        self.record.clone()
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        work(&mut self.cache)
    }
}

/// A write, and the effect that it waits for.
struct Run {
    op: WriteOp,
    effect: WriteEffect,
    own: Own,
}

/// A time at which a cache that began at 0 is no longer young.
fn now() -> Now {
    Now { mono: Mono(0).plus(Duration::from_secs(2 * PUT_ID_MEMORY_S)), wall: WALL }
}

fn write(action: Action) -> Write {
    Write {
        id: PutId(9),
        action,
        context: None,
        condition: None,
        attempt: Attempt::default(),
        session: Default::default(),
    }
}

fn value() -> Action {
    Action::Put(Value::default())
}

fn change(json: &'static str) -> Action {
    let (change, json) = (Change::parse(json.as_bytes()).expect("a change"), Bytes::from(json));
    ChangeAction::new(change, json).into()
}

/// The result of a put at another node, a second ago.
fn minted(id: u128) -> Minted {
    let (mut actor, at) = (Actor::restarted(node(id), 0), WallMs(WALL.0 - 1000));
    coordinate_put(&Record::default(), &put(id, None), &mut actor, at).expect("a put")
}

fn read(record: Record) -> WriteEvent {
    let (fastest, replicas) = (None, Vec::new());
    WriteEvent::Read(Ok(GetOutcome {
        record,
        acks: 2,
        asked: 2,
        primaries: 2,
        n: 3,
        fastest,
        replicas,
    }))
}

fn nothing_found() -> WriteEvent {
    WriteEvent::CatchUp(Record::default(), Vec::new())
}

fn stored(has_lost: bool) -> WriteEvent {
    let later = has_lost.then(|| minted(2).record.latest_stamp());
    let outcome = PutOutcome {
        acks: 2,
        asked: 2,
        primaries: 2,
        n: 3,
        hinted: 0,
        later,
        replicas: Vec::new(),
    };
    WriteEvent::Put(Ok((outcome, Arc::new(minted(9)))))
}

fn refused(kind: PutFailureKind) -> WriteEvent {
    let outcome = Outcome::NotApplied;
    WriteEvent::Put(Err(PutFailure { kind, outcome, required: 2, got: 0, replicas: Vec::new() }))
}

impl Run {
    fn start(write: Write, reconciliation: Reconciliation) -> Self {
        let mut own = Own::default();
        own.cache.expire(Mono(0));
        Self::start_at(write, reconciliation, 2, own)
    }

    fn start_at(write: Write, reconciliation: Reconciliation, w: u8, mut own: Own) -> Self {
        let deadline = now().mono.plus(Duration::from_secs(2));
        let plan = WritePlan {
            key: KeyHash(1),
            reconciliation,
            r: 2,
            pr: 0,
            w,
            bucket_w: 2,
            delete_wins: own.delete_wins,
            quorums_overlap: w == 2,
            format: dynamo_core::versions::crdt::Format::Second,
            deadline,
        };
        let (op, effect) = WriteOp::start(write, plan, &mut own, now());
        Self { op, effect, own }
    }

    fn shown(&self) -> String {
        match &self.effect {
            WriteEffect::Read(needs) if needs.notfound_ok => format!("check {}", needs.r),
            WriteEffect::Read(needs) => format!("read {}", needs.r),
            WriteEffect::CatchUp(question) => format!("ask {:?}", question.cause),
            WriteEffect::Merge { .. } => "merge".to_owned(),
            WriteEffect::Put(command) if command.after.is_some() => "put again".to_owned(),
            WriteEffect::Put(_) => "put".to_owned(),
            WriteEffect::Respond(Ok(_)) => "ok".to_owned(),
            WriteEffect::Respond(Err(WriteFailure::Put(put))) => format!("{:?}", put.outcome),
            WriteEffect::Respond(Err(WriteFailure::Condition { .. })) => "Condition".to_owned(),
            WriteEffect::Respond(Err(failure)) => format!("{failure:?}"),
        }
    }

    #[track_caller]
    fn then(mut self, effect: &str, event: WriteEvent) -> Self {
        assert_eq!(self.shown(), effect);
        self.effect = self.op.on_event(event, &mut self.own, now());
        self
    }

    #[track_caller]
    fn is(&self, effect: &str) {
        assert_eq!(self.shown(), effect);
    }
}

#[test]
fn a_write_asks_for_another_attempt_only_if_one_may_have_been_applied() {
    let (first, ask) = (Attempt::default(), "ask Repetition");
    let named = Attempt { has_idempotency_key: true, ..first };
    let rows = [
        (value(), first, Siblings, "put"),
        (value(), Attempt { is_retry: true, ..first }, Siblings, ask),
        (value(), Attempt { sent: Some(WALL), ..first }, Siblings, "put"),
        (value(), Attempt { sent: Some(WallMs(WALL.0 - 60_000)), ..first }, Siblings, ask),
        (value(), named, Siblings, "put"),
        (value(), named, Lww, ask),
        (change(r#"{"increment":1}"#), first, Siblings, "ask Expiry"),
        (change(r#"{"increment":1}"#), named, Siblings, ask),
    ];
    for (action, attempt, rule, effect) in rows {
        Run::start(Write { attempt, ..write(action) }, rule).is(effect);
    }
    let restarted = Own { record: minted(1).record, ..Own::default() };
    Run::start_at(write(value()), Siblings, 2, restarted)
        .then(ask, WriteEvent::CatchUp(minted(2).record, Vec::new()))
        .then("merge", WriteEvent::Merge(Err("store_full".to_owned())))
        .is("put");
}

#[test]
fn a_last_write_is_made_again_and_is_then_never_called_not_applied() {
    let lost_once = || Run::start(write(value()), Lww).then("put", stored(true));
    let mut run = lost_once();
    for _ in 2..LAST_WRITE_TRIES {
        run = run.then("put again", stored(true)).then("check 1", read(minted(2).record));
    }
    run.then("put again", stored(true)).is("ok");
    lost_once().then("put again", refused(PutFailureKind::Deadline)).is("Unknown");
    let mut run = Run::start(write(value()), Lww);
    run.own.is_dropping_partition = true;
    let run = run.then("put", stored(true));
    let WriteEffect::Respond(Err(WriteFailure::Put(failure))) = run.effect else { panic!() };
    assert_eq!(
        (failure.kind, failure.outcome),
        (PutFailureKind::QuorumUnavailable, Outcome::Unknown)
    );
}

#[test]
fn a_touch_needs_a_value_and_is_not_made_again() {
    let touch = || Run::start(write(Action::Touch { expires_at: None }), Lww);
    touch().then("read 2", read(Record::default())).is("Touch(Absent)");
    let merging = || touch().then("read 2", read(minted(1).record));
    merging().then("merge", WriteEvent::Merge(Err("full".to_owned()))).is(r#"Store("full")"#);
    merging().then("merge", WriteEvent::Merge(Ok(()))).then("put", stored(true)).is("ok");
}

#[test]
fn a_delete_with_a_low_w_needs_the_full_quorum_only_for_absence() {
    let delete = || Run::start_at(write(Action::Delete), Siblings, 1, Own::default());
    let run = delete().then("read 1", read(minted(1).record));
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    assert_eq!(command.context.as_ref().map(|seen| &seen.clock), Some(minted(1).record.clock()));
    let run =
        delete().then("read 1", read(Record::default())).then("read 2", read(Record::default()));
    assert_eq!(run.own.cache.puts().count(), 1, "it remembers that it found nothing");
    let run = run.then("put", refused(PutFailureKind::QuorumUnavailable));
    assert_eq!((run.shown().as_str(), run.own.cache.puts().count()), ("NotApplied", 0));
}

#[test]
fn a_context_beyond_the_local_record_makes_a_removal_read_and_a_delete_ask() {
    let context = Some(context_of(&minted(1).record));
    let start = |action| Run::start(Write { context: context.clone(), ..write(action) }, Siblings);
    start(change(r#"{"remove":["a"]}"#)).then("read 2", read(Record::default())).is("OutOfReach");
    start(Action::Delete).then("ask UnseenCrdt", nothing_found()).is("put");
}

#[test]
fn a_change_that_the_local_record_refuses_is_tried_once_more() {
    let misfit = || {
        refused(PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(EditRefusal::Plain))))
    };
    Run::start(write(change(r#"{"increment":1}"#)), Siblings)
        .then("ask Expiry", nothing_found())
        .then("put", misfit())
        .then("ask LocalRejection", nothing_found())
        .then("put", misfit())
        .is("NotApplied");
}

#[test]
fn a_condition_that_fails_for_siblings_is_checked_twice() {
    let start =
        || Run::start(Write { condition: Some(Condition::Absent), ..write(value()) }, Siblings);
    start().then("check 2", read(Record::default())).is("put");
    start().then("check 2", read(minted(1).record)).is("Condition");
    let siblings = minted(1).record.sync(&minted(2).record);
    start()
        .then("check 2", read(siblings.clone()))
        .then("ask Condition", nothing_found())
        .then("ask Condition", nothing_found())
        .then("check 2", read(siblings))
        .is("Condition");
}

#[test]
fn a_node_that_gives_up_the_partition_begins_nothing() {
    let own = Own { is_dropping_partition: true, ..Own::default() };
    Run::start_at(write(Action::Delete), Siblings, 2, own).is("NotOwner");
}

#[test]
fn a_delete_that_finds_its_own_tombstone_merges_it_first() {
    let deleting = || Run::start(write(Action::Delete), Siblings);
    let first = deleting().then("read 2", read(minted(1).record));
    let WriteEffect::Put(command) = first.effect else { panic!("a put follows the read") };
    let deleted =
        coordinate_put(&minted(1).record, &command, &mut Actor::restarted(node(2), 0), WALL);
    deleting().then("read 2", read(deleted.expect("a delete").record)).is("merge");
}

/// The session is on replicas that the read has missed.
#[test]
fn a_last_write_delete_that_finds_nothing_leaves_a_tombstone() {
    let Run { effect, own, .. } =
        Run::start(write(Action::Delete), Lww).then("read 2", read(Record::default()));
    let WriteEffect::Put(command) = effect else { panic!("a put follows the read") };
    let (mut actor, puts) = (Actor::restarted(node(9), 0), own.cache.of(KeyHash(1)));
    let deleted = coordinate_put_in(&own.record, &command, &mut actor, puts, WALL);
    let merged = merge(&minted(1).record, &deleted.expect("a delete").delta, node(1), Lww);
    assert!(merged.record.is_deleted(WALL));
}

#[test]
fn a_coordinator_that_missed_a_winning_delete_fetches_it_and_writes_after_it() {
    let start = |action, w| {
        Run::start_at(write(action), Lww, w, Own { delete_wins: true, ..Own::default() })
    };
    let delete = start(Action::Delete, 2).then("read 2", read(Record::default()));
    let WriteEffect::Put(command) = delete.effect else { panic!("a put follows the read") };
    let mut actor = Actor::restarted(node(3), 0);
    let tombstone = coordinate_put(&Record::default(), &command, &mut actor, WALL).unwrap().record;
    let fetch = |run: Run| {
        run.then("check 1", read(tombstone.clone())).then("merge", WriteEvent::Merge(Ok(())))
    };
    fetch(start(value(), 1)).is("put");
    let WriteEvent::Read(Ok(nothing)) = read(Record::default()) else { unreachable!() };
    let of_fallbacks = WriteEvent::Read(Ok(GetOutcome { primaries: 0, ..nothing }));
    assert!(start(value(), 1).then("check 1", of_fallbacks).shown().contains("AbsenceUnconfirmed"));
    let again = || fetch(start(value(), 2).then("put", stored(true)));
    again().then("put again", stored(false)).is("ok");
    let stale = PutFailureKind::Local(LocalFailure::Refused(EditRefusal::Deleted.into()));
    again().then("put again", refused(stale)).is("ok");
}

#[test]
fn a_change_learns_the_expiry_from_its_quorum() {
    let context = Some(context_of(&minted(1).record));
    for (json, context) in [(r#"{"add":["a"]}"#, None), (r#"{"remove":["a"]}"#, context)] {
        let start = |w| {
            let mut own = Own { record: minted(1).record, ..Own::default() };
            own.cache.expire(Mono(0));
            let write = Write { context: context.clone(), ..write(change(json)) };
            Run::start_at(write, Siblings, w, own)
        };
        start(1).is("put");
        start(2)
            .then("ask Expiry", WriteEvent::CatchUp(minted(2).record, Vec::new()))
            .then("merge", WriteEvent::Merge(Ok(())))
            .is("put");
    }
}
