//! The steps of one write, as scripts: each line is an effect, and the event that it gets.

mod claims;
mod proposals;
mod renewal;
mod sessions;

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::NodeId;
use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::params::Reconciliation::{self, Lww, Siblings};
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::quorum::{
    GetFailure, GetFailureKind, GetOutcome, Grants, LocalFailure, Outcome, PutFailure,
    PutFailureKind, PutOutcome,
};
use dynamo_core::requests::write::{
    Now, OwnReplica, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp, WritePlan,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::delete_wins::{DeleteRule, SessionHints};
use dynamo_core::versions::apply::merge::{merge, reconciled};
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put, coordinate_put_in};
use dynamo_core::versions::claims::Success;
use dynamo_core::versions::client_view::version_set_etag;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::rank::Rank;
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
    delete_wins: bool,
    misses_an_owner: bool,
    touch_interval_s: u32,
    drawn: u64,
}

impl OwnReplica for Own {
    fn is_in_region(&self, author: NodeId) -> bool {
        author != node(REMOTE_NODE)
    }

    fn record(&mut self) -> Record {
        self.record.clone()
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        work(&mut self.cache)
    }

    fn random(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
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
        replicated: Some(record.clock().clone()),
        record,
        acks: 2,
        asked: 2,
        primaries: 2,
        fallbacks: 0,
        n: 3,
        fastest,
        replicas,
        applied: Vec::new(),
        grants: Some(Box::new(Grants { has_majority: true, ..Grants::default() })),
    }))
}

fn nothing_found() -> WriteEvent {
    read(Record::default())
}

fn acknowledged() -> PutOutcome {
    let replicas = Vec::new();
    PutOutcome { acks: 2, asked: 2, primaries: 2, n: 3, hinted: 0, replicas }
}

fn stored() -> WriteEvent {
    WriteEvent::Put(Ok((acknowledged(), Arc::new(minted(9)))))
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
            reaches_owners: !own.misses_an_owner,
            n: 3,
            has_fallbacks: true,
            cluster_version: ClusterVersion::LATEST,
            bucket_version: ClusterVersion::LATEST,
            settled: WallMs(0),
            deadline: Mono(2_000_000),
            guard: ExpiryGuard::new(false, w, 0),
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
            WriteEffect::Pause(_) => "pause".to_owned(),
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
fn in_an_outage_a_change_without_a_read_takes_nothing_for_replicated() {
    for misses_an_owner in [false, true] {
        let own = Own { misses_an_owner, ..Own::default() };
        let run = Run::start_at(write(change(r#"{"increment":1}"#)), Siblings, 1, own);
        let WriteEffect::Put(command) = run.effect else { panic!("it has read first") };
        assert_eq!(command.replicated, misses_an_owner.then(Box::default));
    }
}

#[test]
fn a_delete_that_finds_only_a_tombstone_observes_it() {
    let delete = PutCommand::new(PutId(1), Action::Delete);
    let (mut actor, at) = (Actor::restarted(node(1), 0), WallMs(WALL.0 - 1000));
    let record = coordinate_put(&Record::default(), &delete, &mut actor, at).unwrap().record;
    let own = Own { record: record.clone(), ..Own::default() };
    let run =
        Run::start_at(write(Action::Delete), Lww, 2, own).then("read 2", read(record.clone()));
    let WriteEffect::Put(command) = run.effect else { panic!("it stores no tombstone") };
    assert_eq!(command.context.map(|context| context.clock).as_ref(), Some(record.clock()));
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
        (value(), first, Lww, "check 2"),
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
fn write_reads_again_while_a_replica_stores_another_attempt() {
    let under_way = || {
        let (kind, replicas) = (GetFailureKind::QuorumUnavailable, Vec::new());
        let failure = GetFailure { kind, required: 2, got: 1, replicas, is_put_under_way: true };
        WriteEvent::Read(Err(failure))
    };
    let again = |run: Run| run.then("check 2", under_way()).then("pause", WriteEvent::Pause);
    let mut run = Run::start(write(value()), Lww);
    again(Run::start(write(value()), Lww)).then("check 2", nothing_found()).is("put");
    for _ in 0..8 {
        run = again(run);
    }
    assert!(run.then("check 2", under_way()).shown().starts_with("Read"), "it gives up");
}

#[test]
fn write_is_not_applied_if_its_read_fails() {
    let (kind, replicas) = (GetFailureKind::Deadline, Vec::new());
    let failed = WriteEvent::Read(Err(GetFailure {
        kind,
        required: 2,
        got: 1,
        replicas,
        is_put_under_way: false,
    }));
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
    let WriteEvent::Read(Ok(mut found)) = read(seen) else { panic!("a read") };
    found.grants.as_mut().unwrap().success = Some(Success::Exclusive);
    let run = Run::start(write, Siblings)
        .then("check 2", WriteEvent::Read(Ok(found)))
        .then("merge", WriteEvent::Merge(Ok(())));
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    assert_eq!(command.context, None);
}

#[test]
fn a_touch_needs_a_value_and_has_one_round() {
    let touch = || Run::start(write(Action::Touch { expires_at: None }), Lww);
    touch().then("read 2", read(Record::default())).is("Touch(Absent)");
    let merging = || touch().then("read 2", read(minted(1).record));
    merging().then("merge", WriteEvent::Merge(Err("full".to_owned()))).is(r#"Store("full")"#);
    merging().then("merge", WriteEvent::Merge(Ok(()))).then("put", stored()).is("ok");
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
