//! The state machine of a write.

mod condition;
mod failures;

use std::sync::Arc;
use std::time::Duration;

use super::claiming::{Claimant, claims};
use super::command::command_of;
use super::needs::{Need, is_late};
use super::renewal::skip_touch;
use super::{
    Now, OwnReplica, ReadNeeds, Write, WriteEffect, WriteEvent, WriteFailure, WritePlan, Written,
};
use crate::id::PutId;
use crate::params::Reconciliation;
use crate::requests::quorum::{GetFailure, GetFailureKind, GetOutcome, PutLookup, PutOutcome};
use crate::time::WallMs;
use crate::versions::apply::blind_delete::{context_to_delete, replies_needed};
use crate::versions::apply::command::{Action, Base, PutCommand};
use crate::versions::apply::delete_wins::{self, follows_deletes, local_delete};
use crate::versions::apply::edit::{is_out_of_reach, to_touch};
use crate::versions::apply::put::Minted;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::crdt::visible::read_context;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::idempotency::retry::is_applied;
use crate::versions::lww::proposal::{Round, Subject};
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::Record;

/// One write at its coordinator, see [the module](super).
#[derive(Debug)]
pub struct WriteOp {
    plan: WritePlan,
    /// The next put. Its context is the client's.
    command: PutCommand,
    condition: Option<Condition>,
    /// Set if the condition makes the write claim its key.
    claimant: Option<Box<Claimant>>,
    /// True if the context of the put is that of the last read instead.
    has_read_context: bool,
    need: Need,
    /// The effect whose event is due.
    step: Step,
    checked: Option<Box<Record>>,
    /// The context of a delete, as its read has completed it.
    found: Option<Box<CausalContext>>,
    /// True if this attempt has recorded in the cache that its delete found nothing.
    has_found_nothing: bool,
    /// True if a refusal by the condition or by the local record is final.
    is_refusal_final: bool,
    /// The write and the time of its arrival, if the coordinator is its proposer.
    to_propose: Option<(Subject, WallMs)>,
    /// The highest rank that a read has found.
    read_rank: Rank,
    /// The same with the times of touches, which a proposal must exceed too.
    rank_to_exceed: Rank,
    /// The fallbacks that a read has relied on.
    read_fallbacks: u8,
    /// The last pause for the record of another attempt.
    twin_pause: Duration,
}

#[derive(Debug)]
enum Step {
    Read(ReadNeeds),
    /// Looks up the last of these puts, for whose versions the condition has failed.
    Doubt(Vec<PutId>),
    /// Asks a quorum for its highest rank, after the store has refused a write that had not read.
    ReadRank(Rank),
    /// Merges this result of a read.
    Merge(Box<Record>),
    Pause,
    Put,
    Done,
}

impl WriteOp {
    /// Begins a write, and returns its first effect.
    pub fn start(
        write: Write,
        plan: WritePlan,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> (Self, WriteEffect) {
        let subject = write.subject(plan.delete_wins);
        let (mut command, condition) = command_of(write, &plan);
        let attempt = &mut command.attempt;
        attempt.is_retry |= attempt.sent.is_some_and(|sent| is_late(sent, now.wall));
        let exclusive = condition.as_ref().filter(|it| claims(&command.action, it, &plan));
        let claimant = exclusive.map(|it| Self::claimant_of(&mut command, subject, it, own, now));
        let is_lww = plan.reconciliation == Reconciliation::Lww;
        let has_proposal = command.attempt.proposal.is_some();
        let to_propose = (is_lww && !has_proposal).then_some((subject, now.wall));
        let need = Need::of(&command, condition.is_some(), &plan, || own.record(), now.wall);
        let need = if claimant.is_some() { need.max(Need::Quorum) } else { need };
        let mut op = Self {
            plan,
            command,
            condition,
            claimant,
            has_read_context: false,
            need,
            step: Step::Done,
            checked: None,
            found: None,
            has_found_nothing: false,
            is_refusal_final: false,
            to_propose,
            read_rank: Rank::default(),
            rank_to_exceed: Rank::default(),
            read_fallbacks: 0,
            twin_pause: Duration::ZERO,
        };
        let is_doubted = plan.guard.is_on()
            && (plan.guard.refuses_action(&op.command.action)
                || plan.guard.refuses_record(&own.record()));
        let effect = match need {
            _ if is_doubted => op.fail(WriteFailure::DoubtedClock),
            Need::Nothing => op.put(own),
            _ => op.read_again(own),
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
        if let (Some(claimant), WriteEvent::Read(read)) = (&mut self.claimant, &event) {
            claimant.on_read(read);
        }
        match (std::mem::replace(&mut self.step, Step::Done), event) {
            (_, WriteEvent::Read(Ok(read))) if self.plan.guard.refuses_record(&read.record) => {
                self.fail(WriteFailure::DoubtedClock)
            }
            (Step::Read(needs), WriteEvent::Read(read)) => {
                let read = read.and_then(|read| self.learn(self.command.put_id, read, own, now));
                match read {
                    Ok(read) => self.on_read(needs, read, own, now),
                    Err(_) if self.is_read_optional() => {
                        self.read_fallbacks = self.read_fallbacks.max(1);
                        self.put(own)
                    }
                    Err(failure) => self.on_failed_read(failure, now),
                }
            }
            (Step::Doubt(mut puts), WriteEvent::Read(read)) => {
                if let (Some(put), Ok(read)) = (puts.pop(), read) {
                    self.learn(put, read, own, now).ok();
                }
                self.doubt(puts, own)
            }
            (Step::ReadRank(stored), WriteEvent::Read(Ok(read))) => {
                self.note_ranks(&read);
                self.report(stored, own)
            }
            (Step::ReadRank(stored), WriteEvent::Read(Err(_))) if self.needs_no_replica() => {
                self.read_fallbacks = self.read_fallbacks.max(1);
                self.report(stored, own)
            }
            (Step::ReadRank(_), WriteEvent::Read(Err(failure))) => {
                self.fail(WriteFailure::Read(failure))
            }
            (Step::Merge(_), WriteEvent::Merge(Err(code))) => self.fail(WriteFailure::Store(code)),
            (Step::Merge(seen), WriteEvent::Merge(Ok(()))) => self.apply(&seen, own, now),
            (Step::Pause, WriteEvent::Pause) => self.read_again(own),
            (Step::Put, WriteEvent::Put(Ok((outcome, minted)))) => self.on_stored(outcome, minted),
            (Step::Put, WriteEvent::Put(Err(failure))) => self.on_refused(failure, own),
            _ => unreachable!("the event of a write is the result of its last effect"),
        }
    }

    /// Ends the write with `failure`. A driver calls this instead of passing an event, if it knows that the
    /// write is not applied.
    pub fn fail(&mut self, failure: WriteFailure) -> WriteEffect {
        self.step = Step::Done;
        self.release();
        WriteEffect::Respond(Err(failure))
    }

    fn is_delete(&self) -> bool {
        self.command.action == Action::Delete
    }

    /// True for a last-write-wins put that reads only to find its rank or another attempt, and needs no
    /// replica.
    fn is_read_optional(&self) -> bool {
        matches!(self.command.action, Action::Put(_))
            && self.needs_no_replica()
            && self.plan.reconciliation == Reconciliation::Lww
            && !self.plan.delete_wins
            && !self.command.attempt.has_idempotency_key
            && !self.command.has_read
            && self.condition.is_none()
    }

    /// True if the coordinator's copy is enough. After a failed read, it counts as a fallback.
    fn needs_no_replica(&self) -> bool {
        self.plan.w <= 1 && self.plan.pw == 0
    }

    fn is_in_round(&self, round: Round) -> bool {
        self.command.attempt.proposal.is_some_and(|proposal| proposal.round == round)
    }

    fn follows(&self, rank: Rank) -> bool {
        self.command.attempt.proposal.is_none_or(|proposal| proposal.follows(rank))
    }

    /// True for the second round of a delete, if its context is not the client's.
    fn has_found_context(&self) -> bool {
        let deletes_all = self.command.attempt.proposal.is_some_and(|it| it.deletes_all);
        deletes_all && self.command.context.is_some()
    }

    fn note_ranks(&mut self, read: &GetOutcome) {
        self.read_rank = self.read_rank.max(read.record.rank());
        self.rank_to_exceed = self.rank_to_exceed.max(read.record.rank_to_exceed());
        self.read_fallbacks = self.read_fallbacks.max(read.fallbacks);
    }

    fn needs(&self) -> ReadNeeds {
        let PutCommand { put_id: put, attempt, .. } = self.command;
        let is_optional = self.is_read_optional();
        let lookup = PutLookup { put, waits_for_all: attempt.is_retry, is_optional, claim: None };
        let needs = self.need.read(lookup, self.condition.is_some(), &self.plan);
        // After a sloppy write, a winning delete may be at one replica outside the quorum.
        let seeks_delete = follows_deletes(&self.command) && self.command.context.is_none();
        ReadNeeds { explain: needs.explain || seeks_delete, ..needs }
    }

    /// A read that waits for all replicas, and needs none of them.
    fn ask_all(&self, put: PutId) -> ReadNeeds {
        let lookup = PutLookup { put, waits_for_all: true, is_optional: false, claim: None };
        Need::Reachable.read(lookup, false, &self.plan)
    }

    fn read(&mut self, needs: ReadNeeds, own: &mut impl OwnReplica) -> WriteEffect {
        if std::mem::take(&mut self.has_read_context) {
            self.command.context = None;
        }
        self.step = Step::Read(needs);
        WriteEffect::Read(self.claiming(needs, own))
    }

    /// Makes the usual read of this write.
    fn read_again(&mut self, own: &mut impl OwnReplica) -> WriteEffect {
        self.read(self.needs(), own)
    }

    /// Remembers the puts that a lookup of `put` has found, and drops the duplicates that they show.
    fn learn(
        &self,
        put: PutId,
        read: GetOutcome,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> Result<GetOutcome, GetFailure> {
        let ids: Vec<_> = read.applied.iter().map(|applied| (put, *applied)).collect();
        let (key, rules) = (self.plan.key, (self.plan.reconciliation, self.need != Need::Value));
        own.with_cache(|cache| {
            cache.learn_at(key, &read.record, &ids, now.mono, now.wall);
            read.reconciled(rules, cache.of(key), now.wall)
        })
    }

    fn on_read(
        &mut self,
        needs: ReadNeeds,
        mut read: GetOutcome,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> WriteEffect {
        let (key, id, seen) = (self.plan.key, self.command.put_id, &read.record);
        let is_replay = own.with_cache(|cache| is_applied(seen, id, cache.of(key), now.wall));
        let r = replies_needed(self.plan.r, self.plan.w);
        if !is_replay && !needs.notfound_ok && needs.r < r && seen.visible(now.wall).is_empty() {
            return self.read(ReadNeeds { r, ..needs }, own);
        }
        if let Some(refusal) = self.check(seen, is_replay, own, now) {
            return refusal;
        }
        if let Some(failure) = self.refusal(&read, now).filter(|_| !is_replay) {
            return self.fail(failure);
        }
        if !is_replay && let Some(skipped) = skip_touch(&self.command, &self.plan, &read, now.wall)
        {
            return WriteEffect::Respond(Ok(skipped));
        }
        if let Some(effect) = self.count_grants(&mut read, is_replay, own, now) {
            return effect;
        }
        let seen = &read.record;
        self.command.has_read = true;
        if read.replicated.is_some() && (self.command.action.is_edit() || self.is_delete()) {
            self.command.replicated = read.replicated.clone().map(Box::new);
        }
        self.note_ranks(&read);
        // The store would report this too, but only after it has waited for its disk. A change that it would
        // refuse as deleted must get no later generation.
        if delete_wins::is_behind(&self.command, self.read_rank)
            && !is_replay
            && delete_wins::check(seen, &self.command, now.wall).is_ok()
        {
            return self.on_outranked(self.read_rank, own);
        }
        if self.plan.reconciliation == Reconciliation::Lww && self.command.action.is_edit() {
            self.command.base = Some(Box::new(Base { record: seen.clone(), rank: self.read_rank }));
        }
        self.is_refusal_final =
            self.need == Need::Value || self.claimant.is_some() || needs == self.ask_all(id);
        if seen.is_empty() {
            return self.apply(seen, own, now);
        }
        // A delete supersedes plain values by their dots. Copying them could overflow a full disk.
        let local = own.record();
        let needs_no_copy = self.is_delete()
            && !is_replay
            && !seen.siblings().any(is_crdt)
            && seen.retried() <= local.retried()
            && self.follows(seen.rank_to_exceed())
            && (self.command.context.is_none() || seen.generation() <= local.generation());
        if needs_no_copy || local.contains(seen) {
            return self.apply(seen, own, now);
        }
        self.merge(read.record)
    }

    /// The reason why a write cannot follow this read, if there is one.
    fn refusal(&self, read: &GetOutcome, now: Now) -> Option<WriteFailure> {
        let (seen, context) = (&read.record, self.command.context.as_ref());
        match (&self.command.action, context) {
            (Action::Touch { .. }, _) => {
                to_touch(seen, self.plan.reconciliation, now.wall).err().map(WriteFailure::Touch)
            }
            (Action::Change(_), Some(context)) if self.need == Need::Value => {
                is_out_of_reach(seen, context, read.primaries, read.n)
                    .then_some(WriteFailure::OutOfReach)
            }
            // Fallbacks without a copy cannot tell the generation, and a put in an earlier one
            // would be lost.
            (_, None) if follows_deletes(&self.command) && read.primaries == 0 => {
                let (kind, replicas) = (GetFailureKind::AbsenceUnconfirmed, read.replicas.clone());
                let failure =
                    GetFailure { kind, required: 1, got: 0, replicas, is_put_under_way: false };
                seen.is_empty().then_some(WriteFailure::Read(failure))
            }
            _ => None,
        }
    }

    fn merge(&mut self, record: Record) -> WriteEffect {
        self.step = Step::Merge(Box::new(record.clone()));
        WriteEffect::Merge { record, precedes_delete: self.is_delete() }
    }

    /// Puts after a read has found `seen`.
    fn apply(&mut self, seen: &Record, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        if self.is_delete() && self.command.context.is_none() {
            return self.delete(seen, own, now);
        }
        self.put(own)
    }

    /// Deletes the versions `seen`. If a bucket of siblings has none, the cache records that. The
    /// put then finds this outcome, stores nothing, and tells the other replicas.
    fn delete(&mut self, seen: &Record, own: &mut impl OwnReplica, now: Now) -> WriteEffect {
        let (key, id, local) = (self.plan.key, self.command.put_id, own.record());
        let found = context_to_delete(seen, &local);
        let is_nothing = found.is_none() && self.plan.reconciliation == Reconciliation::Siblings;
        // Where the last write wins, a tombstone is stored all the same, and must say what it has observed.
        let observes = !is_nothing && !self.plan.delete_wins;
        let found = found.or_else(|| observes.then(|| read_context(seen, None)).flatten());
        // Such a CRDT is deleted whole. Its context would spare what has arrived since the read.
        let is_usable = |it: &CausalContext| it.seen.is_none() && self.follows(it.rank());
        self.found = found.filter(is_usable).map(Box::new);
        self.has_found_nothing = is_nothing
            && own.with_cache(|cache| {
                let is_new = !is_applied(&local, id, cache.of(key), now.wall);
                if is_new {
                    cache.insert(id, key, AppliedPut::nothing_to_delete(), now.mono);
                }
                is_new
            });
        self.put(own)
    }

    fn put(&mut self, own: &mut impl OwnReplica) -> WriteEffect {
        self.step = Step::Put;
        let mut command = PutCommand { read_rank: self.rank_to_exceed, ..self.command.clone() };
        let follows_hinted = command.attempt.proposal.is_some_and(|it| it.is_hinted);
        command.is_hinted = self.plan.w > 1 && (self.read_fallbacks > 0 || follows_hinted);
        if let Some((subject, arrived)) = self.to_propose {
            let found = self.rank_to_exceed.join(own.record().rank_to_exceed());
            command.attempt.proposal = Some(subject.only_proposal(found, arrived));
        }
        if let Some(found) = &self.found {
            command.context = Some(CausalContext::clone(found));
        }
        if command.deletes.hints.overlap_ms.is_some() {
            let local = own.record();
            command.deletes.local_delete = local_delete(&local, |node| own.is_in_region(node));
        }
        WriteEffect::Put(command)
    }

    fn on_stored(&mut self, mut outcome: PutOutcome, minted: Arc<Minted>) -> WriteEffect {
        // Another attempt has lost, or was replaced. If its read has used fallbacks, nobody knows which.
        let is_unproven = minted.replayed
            && !minted.is_current()
            && self.claimant.is_none()
            && self.plan.reconciliation == Reconciliation::Lww
            && self.plan.has_fallbacks
            && self.plan.pw < self.plan.w;
        outcome.hinted = outcome.hinted.max(self.read_fallbacks).max(is_unproven.into());
        let (context, checked) = (self.command.context.take(), self.checked.take());
        WriteEffect::Respond(Ok(Written { outcome, minted, context, checked, is_skipped: false }))
    }
}
