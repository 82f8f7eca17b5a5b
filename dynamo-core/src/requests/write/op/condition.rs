//! The steps of a conditional write between its read and its put.

use super::{Step, WriteOp};
use crate::id::PutId;
use crate::params::Reconciliation;
use crate::requests::quorum::{GetFailure, GetFailureKind, GetOutcome, PutLookup};
use crate::requests::write::claiming::{Claimant, Next, Release};
use crate::requests::write::{Now, OwnReplica, ReadNeeds, WriteEffect, WriteFailure};
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::claims::{ClaimId, Success};
use crate::versions::conditions::{check_condition, doubted_puts};
use crate::versions::crdt::stored::is_crdt;
use crate::versions::crdt::visible::read_context;
use crate::versions::idempotency::cache::DedupCache;
use crate::versions::lww::proposal::Subject;
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::Record;

impl WriteOp {
    /// The claim that the write has just given up. The driver asks after every effect that it gets.
    pub fn take_release(&mut self) -> Option<Release> {
        self.claimant.as_deref_mut().and_then(Claimant::take_release)
    }

    /// The claim that a driver releases at all replicas if it drops the write now.
    pub fn claim_to_abandon(&self) -> Option<ClaimId> {
        let may_have_version = matches!(self.step, Step::Put | Step::Done);
        self.claimant.as_ref().filter(|_| !may_have_version)?.open_claim()
    }

    /// The claimant of a write with this exclusive `condition`.
    pub(super) fn claimant_of(
        command: &mut PutCommand,
        subject: Subject,
        condition: &Condition,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> Box<Claimant> {
        let attempt = &mut command.attempt;
        // An earlier attempt may have raised its rank.
        attempt.proposal.iter_mut().for_each(|it| it.is_repeated |= attempt.is_retry);
        let local = own.record();
        let mut claimant = Claimant::new(subject, attempt.proposal, condition, &local, now);
        let check = |cache: &mut DedupCache| {
            check_condition(condition, &local, command.put_id, cache.of(command.key), now.wall)
        };
        if !local.is_empty() && own.with_cache(check).is_err() {
            claimant.expect_refusal();
        }
        if command.reconciliation == Reconciliation::Lww {
            command.attempt.proposal = Some(claimant.proposal());
        }
        Box::new(claimant)
    }

    /// True if only other regions have stored attempts of the write.
    fn is_from_other_region(&self, own: &mut impl OwnReplica) -> bool {
        let (key, id) = (self.plan.key, self.command.put_id);
        let authors: Vec<_> = own
            .with_cache(|cache| cache.of(key).versions(id).map(|it| it.dot.actor.node).collect());
        !authors.is_empty() && !authors.into_iter().any(|node| own.is_in_region(node))
    }

    pub(super) fn release(&mut self) {
        self.claimant.iter_mut().for_each(|claimant| claimant.release());
    }

    /// `needs` with a new claim, if the write takes claims.
    pub(super) fn claiming(&mut self, needs: ReadNeeds, own: &mut impl OwnReplica) -> ReadNeeds {
        let Some(claimant) = &mut self.claimant else { return needs };
        let claim = claimant.claim(own);
        let lookup = needs.lookup.map(|lookup| PutLookup { claim, ..lookup });
        ReadNeeds { lookup, pr: needs.pr.max(self.plan.pw), ..needs }
    }

    /// Checks the condition. Before it refuses the write for siblings, it asks about them once.
    pub(super) fn check(
        &mut self,
        seen: &Record,
        is_replay: bool,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> Option<WriteEffect> {
        let (key, id, condition) = (self.plan.key, self.command.put_id, self.condition.as_ref()?);
        let check =
            |cache: &mut DedupCache| check_condition(condition, seen, id, cache.of(key), now.wall);
        if let Err(failed) = own.with_cache(check) {
            let doubted = doubted_puts(seen);
            if std::mem::replace(&mut self.is_refusal_final, true) || doubted.is_empty() {
                let seen = Box::new(seen.clone());
                return Some(self.fail(WriteFailure::Condition { seen, failed }));
            }
            self.release();
            return Some(self.doubt(doubted, own));
        }
        let hints = self.command.deletes.hints;
        let names_versions = match condition {
            // An entity tag names versions, as a context does. A CRDT is replaced only on purpose.
            Condition::Matches(_) => !seen.visible(now.wall).into_iter().any(is_crdt),
            // If a late attempt makes the put void, the tombstone must not return. These hints only apply
            // without a context.
            Condition::Absent => {
                self.claimant.is_some() && !hints.unless_deleted && hints.alive_at.is_none()
            }
            Condition::Exists | Condition::MatchesNone(_) => false,
        };
        // A retry passes whatever has been written since, which its sender has not read.
        let is_put = matches!(self.command.action, Action::Put(_));
        if names_versions && is_put && !is_replay && self.command.context.is_none() {
            self.command.context = read_context(seen, None);
            self.has_read_context = true;
        }
        self.checked = Some(Box::new(seen.clone()));
        None
    }

    pub(super) fn doubt(&mut self, puts: Vec<PutId>, own: &mut impl OwnReplica) -> WriteEffect {
        let Some(put) = puts.last() else { return self.read_again(own) };
        let needs = self.ask_all(*put);
        self.step = Step::Doubt(puts);
        WriteEffect::Read(needs)
    }

    /// Counts the grants of a read. Returns the next effect, unless the write may be stored.
    pub(super) fn count_grants(
        &mut self,
        read: &mut GetOutcome,
        is_replay: bool,
        own: &mut impl OwnReplica,
        now: Now,
    ) -> Option<WriteEffect> {
        let is_foreign = is_replay && self.claimant.is_some() && self.is_from_other_region(own);
        let claimant = self.claimant.as_mut()?;
        let mut grants = *read.grants.take().unwrap_or_default();
        grants.success = grants.success.or(is_foreign.then_some(Success::Exclusive));
        let got = u8::try_from(grants.granters.len()).unwrap_or(u8::MAX);
        let failure =
            match claimant.next((&read.record, grants), is_replay, &self.plan, own, now.mono) {
                Next::Store(mut claim) => {
                    if let Some(proposal) = &mut self.command.attempt.proposal {
                        *proposal = claimant.proposal();
                    }
                    self.read_fallbacks = read.fallbacks.max(claim.is_hinted.into());
                    claim.is_hinted = self.read_fallbacks > 0;
                    self.command.claim = Some(Box::new(claim));
                    return None;
                }
                Next::Pause(pause) if pause.is_zero() => return Some(self.read_again(own)),
                Next::Pause(pause) => {
                    self.release();
                    self.step = Step::Pause;
                    return Some(WriteEffect::Pause(pause));
                }
                Next::Busy if !is_replay => WriteFailure::Busy,
                Next::Busy | Next::Unproven => WriteFailure::Unproven,
                Next::TooFew if is_replay => WriteFailure::Unproven,
                Next::TooFew => {
                    let kind = GetFailureKind::QuorumUnavailable;
                    let replicas = std::mem::take(&mut read.replicas);
                    WriteFailure::Read(GetFailure {
                        kind,
                        required: got + 1,
                        got,
                        replicas,
                        is_put_under_way: false,
                    })
                }
            };
        Some(self.fail(failure))
    }
}
