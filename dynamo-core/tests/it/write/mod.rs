//! The steps of one write, as scripts: each line is an effect, and the event that it gets.

mod renewal;
mod sessions;

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::limits::{BACKDATE_MS_MAX, LAST_WRITE_TRIES};
use dynamo_core::params::Reconciliation::{self, Lww, Siblings};
use dynamo_core::requests::quorum::{
    GetFailure, GetFailureKind, GetOutcome, LocalFailure, Outcome, PutFailure, PutFailureKind,
    PutOutcome,
};
use dynamo_core::requests::write::{
    Now, OwnReplica, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp, WritePlan,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::delete_wins::{DeleteRule, SessionHints};
use dynamo_core::versions::apply::merge::{merge, merge_in, reconciled};
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put, coordinate_put_in};
use dynamo_core::versions::client_view::version_set_etag;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::{Record, Value};
use simulation::values::{context_of, node, put};

const WALL: WallMs = WallMs(1_800_000_000_000);

/// A node of another region.
const REMOTE_NODE: u128 = 77;

#[derive(Default)]
struct Own {
    record: Record,
    cache: DedupCache,
    is_dropping_partition: bool,
    delete_wins: bool,
    touch_interval_s: u32,
}

impl OwnReplica for Own {
    fn is_in_region(&self, author: NodeId) -> bool {
        author != node(REMOTE_NODE)
    }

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

fn now() -> Now {
    Now { mono: Mono(0), wall: WALL }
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
        applied: Vec::new(),
    }))
}

fn nothing_found() -> WriteEvent {
    read(Record::default())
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
        Self::start_at(write, reconciliation, 2, Own::default())
    }

    fn start_at(write: Write, reconciliation: Reconciliation, w: u8, mut own: Own) -> Self {
        let plan = WritePlan {
            key: KeyHash(1),
            reconciliation,
            r: 2,
            pr: 0,
            w,
            pw: 0,
            bucket_w: 2,
            delete_wins: own.delete_wins,
            touch_interval_s: own.touch_interval_s,
            quorums_overlap: w == 2,
            format: dynamo_core::versions::crdt::Format::Second,
        };
        let (op, effect) = WriteOp::start(write, plan, &mut own, now());
        Self { op, effect, own }
    }

    fn shown(&self) -> String {
        match &self.effect {
            WriteEffect::Read(needs) => {
                let verb = if needs.notfound_ok { "check" } else { "read" };
                let all = needs.lookup.is_some_and(|lookup| lookup.waits_for_all);
                format!("{verb} {}{}", needs.r, if all { " and all" } else { "" })
            }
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
fn write_reads_only_what_it_needs() {
    let first = Attempt::default();
    let keyed = Attempt { has_idempotency_key: true, ..first };
    let retry = Attempt { is_retry: true, ..first };
    let increment = || change(r#"{"increment":1}"#);
    let rows = [
        (value(), first, Siblings, "put"),
        (value(), keyed, Siblings, "put"),
        (value(), retry, Siblings, "check 1 and all"),
        (value(), Attempt { sent: Some(WALL), ..first }, Siblings, "put"),
        (value(), Attempt { sent: Some(WallMs(WALL.0 + 60_000)), ..first }, Siblings, "put"),
        (value(), Attempt { sent: Some(WallMs(WALL.0 - 501)), ..first }, Lww, "check 2 and all"),
        (value(), first, Lww, "put"),
        (value(), keyed, Lww, "check 2"),
        (increment(), first, Siblings, "check 2"),
        (increment(), keyed, Siblings, "check 2"),
        (increment(), retry, Siblings, "check 2 and all"),
    ];
    for (action, attempt, rule, effect) in rows {
        Run::start(Write { attempt, ..write(action) }, rule).is(effect);
    }
}

#[test]
fn last_write_that_has_read_is_dated_from_its_first_attempt_and_made_once() {
    for (ago, is_from_router, dated) in
        [(300, true, Some(300)), (60_000, true, Some(BACKDATE_MS_MAX)), (300, false, None)]
    {
        let sent = Some(WallMs(WALL.0 - ago));
        let attempt = Attempt { is_retry: true, sent, is_from_router, ..Attempt::default() };
        let run = Run::start(Write { attempt, ..write(value()) }, Lww)
            .then("check 2 and all", nothing_found());
        let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
        let mut actor = Actor::restarted(node(9), 0);
        let made = coordinate_put(&Record::default(), command, &mut actor, WALL).unwrap();
        assert_eq!(made.record.latest_stamp().wall().0, WALL.0 - dated.unwrap_or(0));
        run.then("put", stored(true)).is("ok");
    }
}

#[test]
fn stalled_attempt_does_not_undo_the_write_that_follows_its_hedge() {
    let attempt = Attempt { sent: Some(WALL), is_from_router: true, ..Attempt::default() };
    for action in [value(), Action::Delete] {
        let mut run = Run::start(Write { attempt, ..write(action) }, Lww);
        while matches!(run.effect, WriteEffect::Read(_)) {
            run.effect = run.op.on_event(nothing_found(), &mut run.own, now());
        }
        let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
        let mut command = command.clone();
        command.deletes.wins = true;
        let apply = |host, local: &Record, command: &PutCommand, after_ms| {
            let mut actor = Actor::restarted(node(host), 0);
            coordinate_put(local, command, &mut actor, WallMs(WALL.0 + after_ms)).unwrap()
        };
        let hedge = apply(2, &Record::default(), &command, 100);
        let next = PutCommand { reconciliation: Lww, ..put(5, None) };
        let later = apply(2, &hedge.record, &next, 200);
        let resumed = apply(1, &Record::default(), &command, 400);
        let joined = reconciled(later.record.sync(&resumed.delta), Lww);
        assert!(joined.sibling(&later.dot).is_some(), "{:?}", command.action);
    }
}

/// A replica that has applied the put 9 of host 2, and then another put of that host.
fn after_hedge_and_next_write() -> Own {
    let (mut own, mut actor) = (Own::default(), Actor::restarted(node(2), 0));
    for id in [9, 5] {
        let command = PutCommand { reconciliation: Lww, ..put(id, None) };
        let made = coordinate_put(&own.record, &command, &mut actor, WALL).expect("a put");
        own.cache.learn_at(KeyHash(1), &made.delta, &[], Mono(0), WALL);
        own.record = made.record;
    }
    own
}

#[test]
fn replica_reports_no_loss_of_a_put_whose_hedge_it_remembers() {
    let Own { record, cache, .. } = after_hedge_and_next_write();
    let me = Actor::restarted(node(3), 0).id();
    let later = |id| merge_in(&record, &minted(id).delta, me, Lww, cache.of(KeyHash(1))).later;
    assert_eq!(later(9), None);
    assert_eq!(later(8), Some(record.latest_stamp()));
}

#[test]
fn coordinator_that_remembers_the_hedge_of_a_lost_put_only_replays_it() {
    let mut run = Run::start(write(value()), Lww);
    run.own = after_hedge_and_next_write();
    run.then("put", stored(true)).then("put", stored(true)).is("ok");
}

#[test]
fn delayed_attempt_asks_for_its_hedge_before_it_outranks_a_later_write() {
    let (sent, hedge_host) = (Some(WallMs(WALL.0 - 100)), after_hedge_and_next_write());
    let attempt = Attempt { sent, is_from_router: true, ..Attempt::default() };
    for (action, is_retry) in [(value(), false), (value(), true), (Action::Delete, false)] {
        let attempt = Attempt { is_retry, ..attempt };
        let mut run = Run::start(Write { attempt, ..write(action) }, Lww);
        while matches!(run.effect, WriteEffect::Read(_)) {
            run.effect = run.op.on_event(nothing_found(), &mut run.own, now());
        }
        // The next write has arrived at this coordinator, and the hedge has not.
        let apply = |run: &Run| {
            let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
            coordinate_put(&hedge_host.record, command, &mut Actor::restarted(node(1), 0), WALL)
        };
        let refusal = apply(&run).expect_err("the attempt outranks the next write");
        let mut run =
            run.then("put", refused(PutFailureKind::Local(LocalFailure::Refused(refusal))));
        assert!(run.shown().ends_with(" and all"), "{}", run.shown());
        while matches!(run.effect, WriteEffect::Read(_)) {
            run.effect = run.op.on_event(nothing_found(), &mut run.own, now());
        }
        // Without another attempt, the two writes are concurrent, or the clocks differ.
        assert!(apply(&run).expect("a put").is_current());
    }
}

#[test]
fn write_is_not_applied_if_its_read_fails() {
    let (kind, replicas) = (GetFailureKind::Deadline, Vec::new());
    let failed = WriteEvent::Read(Err(GetFailure { kind, required: 2, got: 1, replicas }));
    let run = Run::start(write(change(r#"{"increment":1}"#)), Siblings).then("check 2", failed);
    let WriteEffect::Respond(Err(failure)) = run.effect else { panic!("{}", run.shown()) };
    assert_eq!(failure.outcome(), Outcome::NotApplied);
}

#[test]
fn last_write_delete_outranks_what_its_read_has_found() {
    let ahead = WallMs(WALL.0 + 60_000);
    let later =
        coordinate_put(&Record::default(), &put(2, None), &mut Actor::restarted(node(2), 0), ahead);
    let (later, context) = (later.unwrap().record, Some(context_of(&minted(1).record)));
    let run = Run::start(Write { context, ..write(Action::Delete) }, Lww)
        .then("check 2", read(later.clone()));
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    let deleted =
        coordinate_put(&Record::default(), command, &mut Actor::restarted(node(9), 0), WALL);
    assert!(merge(&later, &deleted.unwrap().delta, node(2), Lww).record.is_deleted(WALL));
}

#[test]
fn if_match_without_context_replaces_the_named_versions() {
    let seen = minted(1).record;
    let tag = version_set_etag(&seen, WALL).unwrap().to_string();
    let write = Write { condition: Some(Condition::Matches(vec![tag])), ..write(value()) };
    let run = Run::start(write, Siblings)
        .then("check 2", read(seen.clone()))
        .then("merge", WriteEvent::Merge(Ok(())));
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    let made = coordinate_put(&seen, command, &mut Actor::restarted(node(9), 0), WALL).unwrap();
    assert_eq!(made.record.siblings().map(|it| it.put_id).collect::<Vec<_>>(), [PutId(9)]);
}

#[test]
fn a_retry_with_if_match_gets_no_context_of_later_writes() {
    let seen = merge(&minted(9).record, &minted(2).record, node(1), Siblings).record;
    let tag = version_set_etag(&minted(1).record, WALL).unwrap().to_string();
    let write = Write { condition: Some(Condition::Matches(vec![tag])), ..write(value()) };
    let run = Run::start(write, Siblings)
        .then("check 2", read(seen))
        .then("merge", WriteEvent::Merge(Ok(())));
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    assert_eq!(command.context, None);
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
    start(Action::Delete).then("check 2", nothing_found()).is("put");
}

#[test]
fn a_change_that_the_local_record_refuses_is_tried_once_more() {
    let misfit = || {
        refused(PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(EditRefusal::Plain))))
    };
    Run::start(write(change(r#"{"increment":1}"#)), Siblings)
        .then("check 2", nothing_found())
        .then("put", misfit())
        .then("check 1 and all", nothing_found())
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
        .then("check 1 and all", nothing_found())
        .then("check 1 and all", nothing_found())
        .then("check 2", read(siblings))
        .is("Condition");
}

#[test]
fn a_node_that_drops_the_partition_starts_no_write() {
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
fn a_change_learns_the_expiry_from_its_quorum() {
    let context = Some(context_of(&minted(1).record));
    for (json, context) in [(r#"{"add":["a"]}"#, None), (r#"{"remove":["a"]}"#, context)] {
        let start = |w| {
            let own = Own { record: minted(1).record, ..Own::default() };
            let write = Write { context: context.clone(), ..write(change(json)) };
            Run::start_at(write, Siblings, w, own)
        };
        start(1).is("put");
        start(2)
            .then("check 2", read(minted(2).record))
            .then("merge", WriteEvent::Merge(Ok(())))
            .is("put");
    }
}
