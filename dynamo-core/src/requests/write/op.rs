//! The state machine of a write.

use std::sync::Arc;

use super::{
    CatchUpCause, Now, OwnReplica, ReadNeeds, ReplicaQuery, Write, WriteEffect, WriteEvent,
    WriteFailure, WritePlan, Written,
};
use crate::id::PutId;
use crate::limits::LAST_WRITE_TRIES;
use crate::params::Reconciliation;
use crate::requests::quorum::catch_up::{CatchUpWait, is_late};
use crate::requests::quorum::{
    GetFailure, GetFailureKind, GetOutcome, LocalFailure, Outcome, PutFailure, PutFailureKind,
    PutOutcome,
};
use crate::versions::apply::blind_delete::{context_to_delete, replies_needed, replies_with_value};
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::delete_wins::{self, DeleteRule};
use crate::versions::apply::edit::{is_out_of_reach, may_hide_crdt, reads_first, to_touch};
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::clock::context::CausalContext;
use crate::versions::conditions::{check_condition, doubted_puts};
use crate::versions::crdt::EditRefusal;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::idempotency::retry::{is_applied, predates_memory};
use crate::versions::messages::coordinate::{Condition, WriteShape};
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// One write at its coordinator, see [the module](super).
#[derive(Debug)]
pub struct WriteOp {
    plan: WritePlan,
    /// The next put. Its context is the client's.
    command: PutCommand,
    condition: Option<Condition>,
    /// The effect whose event is due.
    step: Step,
    checked: Option<Box<Record>>,
    /// For a delete without a context: the versions that its read has found.
    found: Option<Box<CausalContext>>,
    /// True if this attempt has recorded in the cache that its delete found nothing.
    has_found_nothing: bool,
    /// True if a refusal by the local record is final.
    is_record_current: bool,
    /// Number of acknowledged puts that lost against a later version.
    lost: usize,
    /// The last of them.
    last_lost: Option<Box<(PutOutcome, Arc<Minted>)>>,
}

#[derive(Debug)]
enum Step {
    CatchUp(PutId, Next),
    /// The merge after a catch-up. Nothing depends on its success.
    MergeFound(Next),
    /// The merge after a read. The put needs its versions.
    MergeSeen(Next),
    ReadCondition {
        is_last: bool,
    },
    ReadValue {
        r: u8,
    },
    /// Looks for a winning delete.
    ReadGeneration,
    Put,
    Done,
}

/// The step after a catch-up or a merge.
#[derive(Debug)]
enum Next {
    Condition,
    /// Asks about these puts, and checks the condition once more.
    Doubt(Vec<PutId>),
    Prepare,
    /// Deletes the versions of this record.
    Delete(Box<Record>),
    Put,
}

impl WriteOp {
    /// Begins a write, and returns its first effect.
    pub fn start(
        mut write: Write,
        plan: WritePlan,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> (Self, WriteEffect) {
        write.attempt.is_retry = write.attempt.is_retry || may_be_repeated(write.attempt, own, now);
        let Write { id, attempt, .. } = write;
        let (command, condition) = command_of(write, &plan);
        let mut op = Self {
            plan,
            command,
            condition,
            step: Step::Done,
            checked: None,
            found: None,
            has_found_nothing: false,
            is_record_current: false,
            lost: 0,
            last_lost: None,
        };
        let effect = if own.is_dropping_partition() {
            op.fail(WriteFailure::NotOwner)
        } else if attempt.is_retry || (attempt.has_idempotency_key && op.is_harmful_twice()) {
            op.catch_up(id, CatchUpCause::Repetition, Next::Condition, own, now)
        } else {
            op.proceed(Next::Condition, own, now)
        };
        (op, effect)
    }

    /// Takes the result of the last effect, and returns the next effect.
    ///
    /// # Panics
    /// If `event` is not the result of the last effect.
    pub fn on_event(
        &mut self,
        event: WriteEvent,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        match (std::mem::replace(&mut self.step, Step::Done), event) {
            (Step::CatchUp(put, next), WriteEvent::CatchUp(found, applied)) => {
                let forwarded_ids: Vec<_> =
                    applied.into_iter().map(|applied| (put, applied)).collect();
                let key = self.plan.key;
                own.with_cache(|cache| {
                    cache.learn_at(key, &found, &forwarded_ids, now.mono, now.wall)
                });
                let local = own.record();
                // A known record may still show that a sibling is the duplicate of a superseded version.
                if found.is_empty() || (local.contains(&found) && local.sibling_count() < 2) {
                    return self.proceed(next, own, now);
                }
                self.step = Step::MergeFound(next);
                let precedes_delete = self.is_delete() && found.siblings().any(is_crdt);
                WriteEffect::Merge { record: found, precedes_delete }
            }
            (Step::MergeFound(next), WriteEvent::Merge(_))
            | (Step::MergeSeen(next), WriteEvent::Merge(Ok(()))) => self.proceed(next, own, now),
            (Step::MergeSeen(_), WriteEvent::Merge(Err(code))) => {
                self.fail(WriteFailure::Store(code))
            }
            (
                Step::ReadCondition { .. } | Step::ReadValue { .. },
                WriteEvent::Read(Err(failure)),
            ) => self.fail(WriteFailure::Read(failure)),
            (Step::ReadCondition { is_last }, WriteEvent::Read(Ok(seen))) => {
                self.check(seen.record, is_last, own, now)
            }
            (Step::ReadValue { r }, WriteEvent::Read(Ok(seen))) => self.on_value(r, seen, own, now),
            (Step::ReadGeneration, WriteEvent::Read(read)) => self.on_generation(read, own, now),
            (Step::Put, WriteEvent::Put(Ok((outcome, minted)))) => {
                self.on_stored(outcome, minted, own, now)
            }
            (Step::Put, WriteEvent::Put(Err(failure))) => self.on_refused(failure, own, now),
            (_, _) => panic!("the event of a write is the result of its last effect"),
        }
    }

    fn is_delete(&self) -> bool {
        self.command.action == Action::Delete
    }

    fn is_harmful_twice(&self) -> bool {
        let shape = WriteShape::of_command(&self.command, self.condition.is_some());
        self.command.action.is_edit() || shape.is_harmful_twice()
    }

    fn is_touch(&self) -> bool {
        matches!(self.command.action, Action::Touch { .. })
    }

    fn fail(&mut self, failure: WriteFailure) -> WriteEffect {
        self.step = Step::Done;
        WriteEffect::Respond(Err(failure))
    }

    fn proceed(&mut self, next: Next, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        match next {
            Next::Condition if self.condition.is_some() => self.read_condition(false),
            Next::Condition | Next::Prepare => self.prepare(own, now),
            Next::Doubt(mut puts) => match puts.pop() {
                Some(put) => {
                    self.catch_up(put, CatchUpCause::Condition, Next::Doubt(puts), own, now)
                }
                None => self.read_condition(true),
            },
            Next::Delete(seen) => self.delete(&seen, own, now),
            Next::Put => self.put(own, now),
        }
    }

    /// Asks the other replicas for their records, and if they remember `put`.
    fn catch_up(
        &mut self,
        put: PutId,
        cause: CatchUpCause,
        next: Next,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let is_patient = match cause {
            CatchUpCause::Repetition | CatchUpCause::LocalRejection | CatchUpCause::Expiry => {
                self.is_harmful_twice()
            }
            CatchUpCause::Condition | CatchUpCause::UnseenCrdt => false,
        };
        self.command.has_read = true;
        // After a restart the others may run an earlier release, whose "same" hides what it remembers.
        let is_young = own.with_cache(|cache| cache.age_if_young(now.mono).is_some());
        let unless = (!is_young).then(|| RecordDigest::of(&own.record()));
        let wait = CatchUpWait::new(now.mono, self.plan.deadline, is_patient);
        self.step = Step::CatchUp(put, next);
        WriteEffect::CatchUp(ReplicaQuery { put, unless, wait, cause })
    }

    /// Absence need not be confirmed: conditional writes must work while primaries are down.
    fn read_condition(&mut self, is_last: bool) -> WriteEffect {
        self.step = Step::ReadCondition { is_last };
        WriteEffect::Read(ReadNeeds { r: self.plan.r, pr: 0, notfound_ok: true, explain: false })
    }

    /// Checks the condition. Before it refuses the write for siblings, it asks about them once.
    fn check(
        &mut self,
        seen: Record,
        is_last: bool,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let (key, id) = (self.plan.key, self.command.put_id);
        let held = own.with_cache(|cache| {
            // A version that the write supersedes may have a different dot here than the client
            // received.
            cache.learn_at(key, &seen, &[], now.mono, now.wall);
            let check = |condition| check_condition(condition, &seen, id, cache.of(key), now.wall);
            self.condition.as_ref().map_or(Ok(()), check)
        });
        let Err(failed) = held else {
            self.checked = Some(Box::new(seen));
            return self.prepare(own, now);
        };
        let doubted = doubted_puts(&seen);
        if is_last || doubted.is_empty() {
            return self.fail(WriteFailure::Condition { seen, failed });
        }
        self.proceed(Next::Doubt(doubted), own, now)
    }

    /// Reads or asks first if the effect of the write depends on what other replicas have.
    fn prepare(&mut self, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        let context = self.command.context.as_ref();
        let reads_first = match &self.command.action {
            Action::Change(action) => reads_first(action, context, || own.record()),
            Action::Touch { .. } => true,
            Action::Delete => context.is_none(),
            Action::Put(_) => false,
        };
        if reads_first {
            let WritePlan { r, w, bucket_w, .. } = self.plan;
            return self.read_value(replies_with_value(r, w, bucket_w));
        }
        // A removal from a CRDT can do without the other replicas. But only they may know that it
        // would split a sum, and it cannot be refused later.
        let is_removal = self.is_delete()
            || matches!(&self.command.action, Action::Change(edit) if edit.change.removes() && !self.command.has_read);
        let asks_first = |context: &CausalContext| {
            (is_removal && context.seen.is_some())
                || (self.is_delete() && may_hide_crdt(&own.record(), context, now.wall))
        };
        if context.is_some_and(asks_first) {
            let id = self.command.put_id;
            return self.catch_up(id, CatchUpCause::UnseenCrdt, Next::Put, own, now);
        }
        // A write with `w=1` has chosen not to wait for other replicas.
        let is_unasked = matches!(self.command.action, Action::Change(_)) && !self.command.has_read;
        if is_unasked && self.plan.w > 1 {
            let id = self.command.put_id;
            return self.catch_up(id, CatchUpCause::Expiry, Next::Prepare, own, now);
        }
        if !self.plan.quorums_overlap && self.follows_deletes() {
            return self.read_generation();
        }
        self.put(own, now)
    }

    /// True if the write must know the latest winning delete, or else would lose against it.
    fn follows_deletes(&self) -> bool {
        self.plan.delete_wins && !delete_wins::begins(&self.command)
    }

    fn read_generation(&mut self) -> WriteEffect {
        self.step = Step::ReadGeneration;
        WriteEffect::Read(ReadNeeds { r: 1, pr: 0, notfound_ok: true, explain: true })
    }

    /// Fallbacks without a copy cannot tell the generation, and a put in an earlier one would be lost.
    fn on_generation(
        &mut self,
        read: Result<GetOutcome, GetFailure>,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let must_know = self.lost == 0 && self.command.context.is_none();
        match read {
            Ok(seen) if seen.record.generation() > own.record().generation() => {
                self.step = Step::MergeFound(Next::Put);
                WriteEffect::Merge { record: seen.record, precedes_delete: false }
            }
            Ok(seen) if must_know && seen.primaries == 0 && seen.record.is_empty() => {
                let (kind, replicas) = (GetFailureKind::AbsenceUnconfirmed, seen.replicas);
                self.fail(WriteFailure::Read(GetFailure { kind, required: 1, got: 0, replicas }))
            }
            Err(failure) if must_know => self.fail(WriteFailure::Read(failure)),
            Ok(_) | Err(_) => self.put(own, now),
        }
    }

    fn read_value(&mut self, r: u8) -> WriteEffect {
        self.step = Step::ReadValue { r };
        WriteEffect::Read(ReadNeeds { r, pr: self.plan.pr, notfound_ok: false, explain: true })
    }

    /// Continues after a read that has waited for `r` replies.
    fn on_value(
        &mut self,
        r: u8,
        read: GetOutcome,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let GetOutcome { record: seen, primaries, n, .. } = read;
        let needed = replies_needed(self.plan.r, self.plan.w);
        if r < needed && seen.visible(now.wall).is_empty() {
            return self.read_value(needed);
        }
        let is_out_of_reach = |context| is_out_of_reach(&seen, context, primaries, n);
        // The tombstone of another attempt must be replayed. A tombstone that superseded it would
        // be dropped as the duplicate of a superseded version.
        let needs_merge = seen.siblings().any(|s| is_crdt(s) || s.put_id == self.command.put_id);
        let next = match &self.command.action {
            Action::Delete if !needs_merge => return self.delete(&seen, own, now),
            Action::Delete => Next::Delete(Box::new(seen.clone())),
            Action::Touch { .. } => match to_touch(&seen, self.plan.reconciliation, now.wall) {
                Ok(_) => Next::Put,
                Err(refusal) => return self.fail(WriteFailure::Touch(refusal)),
            },
            Action::Change(_) if self.command.context.as_ref().is_some_and(is_out_of_reach) => {
                return self.fail(WriteFailure::OutOfReach);
            }
            Action::Change(_) | Action::Put(_) => Next::Put,
        };
        self.command.has_read = true;
        self.is_record_current = true;
        if own.record().contains(&seen) {
            return self.proceed(next, own, now);
        }
        self.step = Step::MergeSeen(next);
        WriteEffect::Merge { record: seen, precedes_delete: self.is_delete() }
    }

    /// Deletes the versions `seen`. If a bucket of siblings has none, the cache records that. The
    /// put then finds this outcome, stores nothing, and tells the other replicas.
    fn delete(&mut self, seen: &Record, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        let (key, id, local) = (self.plan.key, self.command.put_id, own.record());
        let found = context_to_delete(seen, &local, now.wall);
        let is_nothing = found.is_none() && self.plan.reconciliation == Reconciliation::Siblings;
        // Such a CRDT is deleted whole. Its context would spare what has arrived since the read.
        self.found = found.filter(|context| context.seen.is_none()).map(Box::new);
        self.has_found_nothing = is_nothing
            && own.with_cache(|cache| {
                let is_new = !is_applied(&local, id, cache.of(key), now.wall);
                if is_new {
                    cache.insert(id, key, AppliedPut::nothing_to_delete(), now.mono);
                }
                is_new
            });
        self.put(own, now)
    }

    fn put(&mut self, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        // The node may have begun to give up the partition during an earlier step.
        if own.is_dropping_partition() {
            let (kind, outcome) = (PutFailureKind::NotOwner, Outcome::NotApplied);
            let failure = PutFailure { kind, outcome, required: 0, got: 0, replicas: Vec::new() };
            return self.on_refused(failure, own, now);
        }
        self.step = Step::Put;
        let mut command = self.command.clone();
        if let Some(found) = &self.found {
            command.context = Some(CausalContext::clone(found));
        }
        WriteEffect::Put(command)
    }

    /// In a last-write-wins bucket the put is made again if replicas keep a later version that this
    /// node did not know. So a slow clock does not lose an acknowledged write. A touch must lose.
    fn on_stored(
        &mut self,
        outcome: PutOutcome,
        minted: Arc<Minted>,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let must_win = self.plan.reconciliation == Reconciliation::Lww
            && !self.is_touch()
            && self.lost + 1 < LAST_WRITE_TRIES;
        if must_win && outcome.later.is_some() && minted.is_current() {
            self.lost += 1;
            self.command.after = outcome.later;
            self.command.deletes.lost_in = minted.record.generation();
            self.last_lost = Some(Box::new((outcome, minted)));
            // If a later stamp has not helped, the bucket may have had `delete_wins` before.
            return if self.follows_deletes() || self.lost > 1 {
                self.read_generation()
            } else {
                self.put(own, now)
            };
        }
        self.acknowledge(outcome, minted)
    }

    fn acknowledge(&mut self, outcome: PutOutcome, minted: Arc<Minted>) -> WriteEffect {
        let (context, checked) = (self.command.context.take(), self.checked.take());
        WriteEffect::Respond(Ok(Written { outcome, minted, context, checked }))
    }

    fn on_refused(
        &mut self,
        mut failure: PutFailure,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let id = self.command.put_id;
        if let Some((outcome, minted)) = self.last_lost.take().map(|lost| *lost) {
            // The version that lost is stored, and counts as written just before the delete.
            if failure.kind
                == PutFailureKind::Local(LocalFailure::Refused(EditRefusal::Deleted.into()))
            {
                return self.acknowledge(outcome, minted);
            }
            // A reader may have seen the first version, and no other node may start again.
            failure.outcome = Outcome::Unknown;
            if failure.kind == PutFailureKind::NotOwner {
                failure.kind = PutFailureKind::QuorumUnavailable;
            }
        }
        if failure.outcome == Outcome::Unknown {
            return self.fail(WriteFailure::Put(failure));
        }
        if self.has_found_nothing {
            let dot = AppliedPut::nothing_to_delete().dot;
            own.with_cache(|cache| cache.remove(id, self.plan.key, dot));
        }
        let is_local_rejection = !self.is_touch()
            && matches!(
                failure.kind,
                PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(_)))
            );
        // Without a response of the other replicas, the local record decides all the same.
        if is_local_rejection && !std::mem::replace(&mut self.is_record_current, true) {
            return self.catch_up(id, CatchUpCause::LocalRejection, Next::Put, own, now);
        }
        self.fail(WriteFailure::Put(failure))
    }
}

/// True if another attempt may have been applied although the sender knows of none: this attempt is
/// late, or the node has restarted since the object was last written.
fn may_be_repeated(attempt: Attempt, own: &mut impl OwnReplica, now: Now) -> bool {
    if attempt.sent.is_some_and(|sent| is_late(sent, now.wall)) {
        return true;
    }
    let age = own.with_cache(|cache| cache.age_if_young(now.mono));
    age.is_some_and(|age| predates_memory(&own.record(), age, now.wall))
}

/// The command of `write`, and its condition.
fn command_of(write: Write, plan: &WritePlan) -> (PutCommand, Option<Condition>) {
    let Write { id, mut action, context, condition, attempt, session: hints } = write;
    if let Action::Change(change) = &mut action {
        change.is_initial = change.converts && condition == Some(Condition::Absent);
    }
    let WritePlan { reconciliation, format, delete_wins: wins, .. } = *plan;
    let deletes = DeleteRule { wins, hints, ..DeleteRule::default() };
    let first = PutCommand::new(id, action);
    (PutCommand { context, attempt, reconciliation, format, deletes, ..first }, condition)
}
