//! The rank of a write in a last-write-wins bucket: its rounds, and attempts that resume late.

use dynamo_core::limits::PROPOSAL_AGE_MAX;
use dynamo_core::requests::write::{Outranked, Proposer};
use dynamo_core::versions::apply::command::Base;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::lww::proposal::{Proposal, Round};

use super::*;

mod lost_changes;

/// A write with the first proposal of a router whose clock is `ahead_ms` ahead.
fn proposed(mut write: Write, ahead_ms: i64, delete_wins: bool) -> Write {
    write.attempt.proposal = Some(proposer(&write, ahead_ms, delete_wins).proposal());
    write
}

fn proposer(write: &Write, ahead_ms: i64, delete_wins: bool) -> Proposer<Box<CausalContext>> {
    let clock = WallMs(WALL.0.saturating_add_signed(ahead_ms));
    Proposer::start(write.subject(delete_wins), write.attempt.is_retry, clock, Mono(0))
}

fn numbered(id: u128, action: Action) -> Write {
    Write { id: PutId(id), ..write(action) }
}

fn second_round(mut write: Write, report: &Outranked, delete_wins: bool) -> Write {
    let first = write.attempt.proposal.expect("a first proposal");
    let second = write.subject(delete_wins).second_proposal(first, report.rank);
    write.attempt.proposal = Some(second);
    Write { context: report.context.as_deref().cloned().or(write.context), ..write }
}

fn rank_of(write: &Write) -> Rank {
    write.attempt.proposal.expect("a proposal").rank
}

/// A coordinator whose other replicas have nothing to add.
struct Host {
    own: Own,
    actor: Actor,
}

impl Host {
    fn new(number: u128, delete_wins: bool) -> Self {
        let own = Own { delete_wins, ..Own::default() };
        Self { own, actor: Actor::restarted(node(number), 0) }
    }

    fn receive(&mut self, record: &Record) {
        self.own.record = reconciled(self.own.record.sync(record), Lww);
    }

    fn send(&mut self, write: &Write) -> Result<Minted, WriteFailure> {
        self.send_during(write, &Record::default())
    }

    /// Runs a write. The record `arriving` is merged between its first read and its put.
    fn send_during(&mut self, write: &Write, arriving: &Record) -> Result<Minted, WriteFailure> {
        let mut run = Run::start_at(write.clone(), Lww, 2, std::mem::take(&mut self.own));
        loop {
            let event = match &run.effect {
                WriteEffect::Read(_) => read(run.own.record.clone()),
                WriteEffect::Merge { .. } => WriteEvent::Merge(Ok(())),
                WriteEffect::Pause(_) => WriteEvent::Pause,
                WriteEffect::Put(command) => {
                    run.own.record = reconciled(run.own.record.sync(arriving), Lww);
                    self.store(command, &mut run.own)
                }
                WriteEffect::Respond(result) => {
                    let result = result.clone().map(|written| Minted::clone(&written.minted));
                    self.own = run.own;
                    return result;
                }
            };
            run.effect = run.op.on_event(event, &mut run.own, now());
        }
    }

    fn store(&mut self, command: &PutCommand, own: &mut Own) -> WriteEvent {
        let puts = own.cache.of(KeyHash(1));
        match coordinate_put_in(&own.record, command, &mut self.actor, puts, WALL) {
            Err(refusal) => refused(PutFailureKind::Local(LocalFailure::Refused(refusal))),
            Ok(minted) => {
                own.cache.learn_at(KeyHash(1), &minted.delta, &[], Mono(0), WALL);
                own.record = minted.record.clone();
                WriteEvent::Put(Ok((acknowledged(), Arc::new(minted))))
            }
        }
    }

    fn report(&mut self, write: &Write) -> Outranked {
        match self.send(write) {
            Err(WriteFailure::Outranked(report)) => report,
            other => panic!("{other:?}"),
        }
    }

    /// Runs both rounds of a write, through a router with a correct clock.
    fn complete(&mut self, write: Write) -> Minted {
        let write = proposed(write, 0, self.own.delete_wins);
        let result = match self.send(&write) {
            Err(WriteFailure::Outranked(report)) => {
                self.send(&second_round(write, &report, self.own.delete_wins))
            }
            result => result,
        };
        result.expect("the write succeeds")
    }

    fn winner(&self) -> Vec<u128> {
        let record = &self.own.record;
        let written = record.siblings().filter(|version| !record.is_stale_touch(version));
        written.map(|version| version.put_id.0).collect()
    }

    fn members(&self) -> String {
        let crdt = dynamo_core::versions::crdt::stored::joined(&self.own.record);
        crdt.map(|crdt| String::from_utf8_lossy(&crdt.to_json()).into_owned()).unwrap_or_default()
    }
}

#[test]
fn a_stalled_attempt_loses_to_the_write_that_follows_its_hedge() {
    for (action, delete_wins) in [(value(), false), (value(), true), (Action::Delete, true)] {
        let first = proposed(write(action), 400, delete_wins);
        let mut host = Host::new(1, delete_wins);
        assert_eq!(host.send(&first).unwrap().record.rank(), rank_of(&first));
        host.complete(numbered(5, value()));
        let resumed = Host::new(2, delete_wins).send(&first).unwrap();
        host.receive(&resumed.delta);
        assert_eq!(host.winner(), [5]);
    }
}

#[test]
fn a_stalled_delete_of_a_crdt_loses_to_the_next_value() {
    let (mut host, mut stalled) = (Host::new(1, false), Host::new(2, false));
    let set = host.complete(numbered(1, change(r#"{"add":["a"]}"#))).record;
    stalled.receive(&set);
    let delete = Write { context: read_context(&set, None), ..write(Action::Delete) };
    let delete = proposed(delete, 1, false);
    host.send(&delete).unwrap();
    let next = host.complete(numbered(5, value())).record;
    host.receive(&stalled.send(&delete).unwrap().delta);
    assert_eq!(host.winner(), [5]);
    // If the value has arrived first, the attempt stores nothing.
    let mut informed = Host::new(3, false);
    informed.receive(&set);
    assert!(matches!(informed.send_during(&delete, &next), Err(WriteFailure::Outranked(_))));
}

#[test]
fn a_stalled_change_reads_again_after_a_delete_or_without_its_base() {
    let (mut host, mut stalled) = (Host::new(1, false), Host::new(2, false));
    host.complete(numbered(1, value()));
    let deleted = host.complete(numbered(2, Action::Delete)).record;
    let command = PutCommand {
        base: Some(Box::new(Base { record: Record::default(), rank: Rank::default() })),
        reconciliation: Lww,
        ..PutCommand::new(PutId(3), change(r#"{"add":["a"]}"#))
    };
    let refusal = coordinate_put(&deleted, &command, &mut stalled.actor, WALL);
    assert_eq!(refusal, Err(PutRefusal::Replaced(deleted.rank())));
    let base = Some(Box::new(Base { record: deleted.clone(), rank: deleted.rank() }));
    let command = PutCommand { base, ..command };
    let refusal = coordinate_put(&Record::default(), &command, &mut stalled.actor, WALL);
    assert_eq!(refusal, Err(PutRefusal::Replaced(deleted.rank())));
}

#[test]
fn a_plain_put_reads_first() {
    let plain = proposed(write(value()), 0, false);
    Run::start(plain, Lww).then("check 2", read(Record::default())).then("put", stored()).is("ok");
}

#[test]
fn a_plain_put_that_needs_one_copy_survives_a_failed_read() {
    let after_failed_read = |w, has_idempotency_key| {
        let mut hedge = proposed(write(value()), 0, false);
        hedge.attempt = Attempt { is_retry: true, has_idempotency_key, ..hedge.attempt };
        let mut run = Run::start_at(hedge, Lww, w, Own::default());
        let kind = GetFailureKind::QuorumUnavailable;
        let failure =
            GetFailure { kind, required: w, got: 0, replicas: Vec::new(), is_put_under_way: false };
        run.effect = run.op.on_event(WriteEvent::Read(Err(failure)), &mut run.own, now());
        run
    };
    let run = after_failed_read(1, false).then("put", stored());
    let WriteEffect::Respond(Ok(written)) = run.effect else { panic!("{}", run.shown()) };
    assert_eq!(written.outcome.hinted, 1, "its order is not guaranteed");
    for run in [after_failed_read(2, false), after_failed_read(1, true)] {
        assert!(matches!(run.effect, WriteEffect::Respond(Err(WriteFailure::Read(_)))));
    }
}

#[test]
fn a_touch_of_a_touch_supersedes_no_delete_that_neither_has_read() {
    let mut host = Host::new(1, false);
    let mut read = host.complete(numbered(1, value())).record;
    host.complete(numbered(2, Action::Delete));
    for id in [3, 4] {
        let touch = PutCommand {
            base: Some(Box::new(Base { record: read.clone(), rank: read.rank() })),
            reconciliation: Lww,
            ..PutCommand::new(PutId(id), Action::Touch { expires_at: None })
        };
        let puts = host.own.cache.of(KeyHash(1));
        let touched = coordinate_put_in(&host.own.record, &touch, &mut host.actor, puts, WALL);
        // Another replica gets the touch before the delete, and the next touch reads from it.
        read = touched.expect("a touch").delta;
        host.receive(&read);
        assert_eq!(host.winner(), [2]);
    }
}

#[test]
fn a_proposer_carries_the_report_into_the_second_round() {
    let mut proposer = proposer(&write(Action::Delete), -2_000, false);
    assert_eq!((proposer.proposal().round, proposer.context()), (Round::First, None));
    let found = Host::new(1, false).complete(numbered(5, value())).record;
    let context = read_context(&found, None).map(Box::new);
    let rank = found.rank();
    proposer.on_outranked(Outranked { rank, hinted: 1, context: context.clone() });
    let second = proposer.proposal();
    assert!(second.round == Round::Second && second.deletes_all && second.rank > rank);
    assert_eq!((proposer.context(), proposer.hinted(0)), (context.as_ref(), 1));
}

#[test]
fn a_login_is_outranked_by_a_logout_that_its_store_has_dropped_since_the_read() {
    let logout = Host::new(2, true).complete(numbered(1, Action::Delete)).record;
    let own = Own { delete_wins: true, record: logout.clone(), ..Own::default() };
    let mut run = Run::start_at(proposed(numbered(2, value()), 1, true), Lww, 2, own);
    let effect = run.op.on_event(read(logout.clone()), &mut run.own, now());
    let WriteEffect::Put(command) = effect else { panic!("{effect:?}") };
    let mut actor = Actor::restarted(node(1), 0);
    let puts = run.own.cache.of(KeyHash(1));
    let stored = coordinate_put_in(&Record::default(), &command, &mut actor, puts, WALL);
    assert_eq!(stored.err(), Some(PutRefusal::Outranked(logout.rank())));
}

#[test]
fn a_report_covers_a_quorum_and_not_only_the_coordinator() {
    let (own, higher) =
        (minted(1).record.rank(), Host::new(2, true).complete(write(Action::Delete)));
    let outranked = PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Outranked(own)));
    let run = Run::start(proposed(write(value()), -2_000, false), Lww)
        .then("check 2", read(higher.record.clone()))
        .then("merge", WriteEvent::Merge(Ok(())))
        .then("put", refused(outranked));
    let WriteEffect::Respond(Err(WriteFailure::Outranked(report))) = run.effect else { panic!() };
    assert_eq!(report.rank, higher.record.rank());
}

#[test]
fn a_report_for_a_quorum_of_one_asks_a_replica_or_counts_a_fallback() {
    let report_after = |response: WriteEvent| {
        let own = PutRefusal::Outranked(minted(1).record.rank());
        let run = Run::start_at(proposed(write(value()), -2_000, false), Lww, 1, Own::default())
            .then("put", refused(PutFailureKind::Local(LocalFailure::Refused(own))))
            .then("check 1", response);
        let WriteEffect::Respond(Err(WriteFailure::Outranked(report))) = run.effect else {
            panic!("{}", run.shown())
        };
        (report.rank, report.hinted)
    };
    let higher = Host::new(2, true).complete(write(Action::Delete)).record;
    assert_eq!(report_after(read(higher.clone())), (higher.rank(), 0));
    let failure = GetFailure {
        kind: GetFailureKind::Deadline,
        required: 1,
        got: 0,
        replicas: Vec::new(),
        is_put_under_way: false,
    };
    assert_eq!(report_after(WriteEvent::Read(Err(failure))), (minted(1).record.rank(), 1));
}

#[test]
fn a_put_follows_a_delete_after_delete_wins_is_switched_off() {
    let mut host = Host::new(1, true);
    host.complete(numbered(1, Action::Delete));
    host.own.delete_wins = false;
    host.complete(numbered(2, value()));
    assert_eq!(host.winner(), [2]);
}

#[test]
fn the_second_round_loses_to_a_concurrent_write_and_is_not_reported() {
    let mut host = Host::new(1, false);
    host.send(&proposed(numbered(1, value()), 400, false)).unwrap();
    let first = proposed(write(value()), 0, false);
    let second = second_round(first.clone(), &host.report(&first), false);
    host.send(&proposed(numbered(2, value()), 800, false)).unwrap();
    assert_eq!(host.send(&second).unwrap().delta.rank(), rank_of(&second));
    assert_eq!(host.winner(), [2]);
}

#[test]
fn the_second_round_of_a_delete_removes_what_the_first_has_found() {
    let mut host = Host::new(1, false);
    host.send(&proposed(numbered(1, change(r#"{"add":["a"]}"#)), 400, false)).unwrap();
    let first = proposed(write(Action::Delete), 0, false);
    let second = second_round(first.clone(), &host.report(&first), false);
    host.send(&proposed(numbered(2, change(r#"{"add":["b"]}"#)), 800, false)).unwrap();
    host.send(&second).unwrap();
    assert_eq!(host.members(), r#"["b"]"#);
}

#[test]
fn a_busy_counter_does_not_refuse_a_delete_without_a_context() {
    for has_totals in [true, false] {
        let mut host = Host::new(1, false);
        let increment = |id| proposed(numbered(id, change(r#"{"increment":1}"#)), 400, false);
        host.send(&increment(100)).unwrap();
        let first = proposed(write(Action::Delete), 0, false);
        let mut second = second_round(first.clone(), &host.report(&first), false);
        second.context.as_mut().unwrap().totals.take_if(|_| !has_totals);
        for id in 101..200 {
            host.send(&increment(id)).unwrap();
        }
        let record = host.send(&second).unwrap().record.clone();
        assert_eq!(record.is_deleted(WALL), !has_totals);
        assert!(!has_totals || host.members() == "99");
    }
}

#[test]
fn a_logout_has_a_later_stamp_than_the_session_that_it_ends() {
    let mut host = Host::new(1, true);
    let session = host.send(&proposed(numbered(1, value()), 400, true)).unwrap().record;
    let logout = host.complete(write(Action::Delete)).record;
    assert!(logout.latest_stamp() > session.latest_stamp());
}

#[test]
fn the_second_round_of_a_login_does_not_undo_the_logout_of_its_first() {
    let (mut host, mut other) = (Host::new(1, true), Host::new(2, true));
    let login = proposed(write(value()), 0, true);
    host.send(&login).unwrap();
    other.receive(&host.complete(numbered(1, Action::Delete)).delta);
    let second = second_round(login.clone(), &other.report(&login), true);
    assert!(host.send(&second).unwrap().replayed);
    assert!(host.send(&login).unwrap().replayed);
    assert_eq!(host.winner(), [1]);
}

#[test]
fn a_stale_save_is_refused_and_gets_no_second_round() {
    let mut host = Host::new(1, true);
    let session = host.complete(numbered(1, value())).record;
    host.complete(numbered(2, Action::Delete));
    let save = Write { context: read_context(&session, None), ..write(value()) };
    assert!(format!("{:?}", host.send(&proposed(save, 0, true))).contains("Deleted"));
}

#[test]
fn an_old_proposal_is_replaced_by_the_time_of_the_coordinator() {
    let age_ms = i64::try_from(PROPOSAL_AGE_MAX.as_millis()).unwrap();
    let mut host = Host::new(1, false);
    let first = proposed(write(value()), -age_ms - 1, false);
    let second = second_round(first.clone(), &host.report(&first), false);
    assert_eq!(host.send(&second).unwrap().record.latest_stamp().wall(), WALL);
    let mut stale = proposed(numbered(1, value()), -2 * age_ms - 1, false);
    stale.attempt.proposal =
        stale.attempt.proposal.map(|it| Proposal { round: Round::Second, ..it });
    assert_eq!(host.send(&stale).unwrap_err().outcome(), Outcome::NotApplied);
}

#[test]
fn a_coordinator_proposes_above_its_quorum_if_the_router_does_not() {
    let ahead = Host::new(2, false).send(&proposed(numbered(1, value()), 60_000, false)).unwrap();
    for action in [value(), Action::Delete] {
        let mut host = Host::new(1, false);
        host.receive(&ahead.record);
        assert!(host.send(&write(action)).unwrap().is_current());
    }
}

#[test]
fn an_edit_is_not_applied_to_a_write_that_arrived_after_its_read() {
    let (mut host, mut stalled) = (Host::new(1, false), Host::new(2, false));
    stalled.receive(&host.complete(numbered(1, value())).record);
    let next = host.complete(numbered(2, value())).record;
    let touch = proposed(write(Action::Touch { expires_at: Some(WALL) }), 400, false);
    stalled.send_during(&touch, &next).unwrap();
    assert_eq!(stalled.winner(), [2]);

    let replaced = PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Replaced(next.rank())));
    let run = Run::start(write(change(r#"{"add":["a"]}"#)), Lww).then("check 2", nothing_found());
    let WriteEffect::Put(command) = &run.effect else { panic!("{}", run.shown()) };
    let made = coordinate_put(&next, command, &mut stalled.actor, WALL);
    assert_eq!(made, Err(PutRefusal::Replaced(next.rank())));
    run.then("put", refused(replaced)).is("check 2");
}

#[test]
fn replicas_learn_the_id_of_a_touch() {
    let mut host = Host::new(1, false);
    assert_eq!(host.complete(numbered(1, value())).forwarded_ids(PutId(1)), []);
    let touched = host.complete(write(Action::Touch { expires_at: None }));
    assert_eq!(touched.forwarded_ids(PutId(9)).len(), 1);
}

#[test]
fn the_fallbacks_of_a_read_count_as_hinted() {
    let WriteEvent::Read(Ok(nothing)) = nothing_found() else { unreachable!() };
    let sloppy = WriteEvent::Read(Ok(GetOutcome { primaries: 1, fallbacks: 1, ..nothing }));
    let run = Run::start(write(value()), Lww).then("check 2", sloppy).then("put", stored());
    let WriteEffect::Respond(Ok(written)) = run.effect else { panic!("{}", run.shown()) };
    assert_eq!(written.outcome.hinted, 1);
}
