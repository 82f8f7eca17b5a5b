//! Results of a get.

use super::{Answer, GetOp};
use crate::id::NodeId;
use crate::params::Reconciliation;
use crate::requests::quorum::claims::Grants;
use crate::requests::quorum::report::{ReplicaReport, Reported};
use crate::requests::quorum::tally::Open;
use crate::time::WallMs;
use crate::versions::apply::merge::{reconciled, reconciled_with};
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::stored::{is_crdt, is_delete};
use crate::versions::idempotency::cache::{AppliedPut, PutsOf};
use crate::versions::record::Record;

/// The record that a get found, and the replies behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetOutcome {
    /// All versions that the replies have. It is empty if the key was never written, and has no
    /// live sibling if the key was deleted.
    pub record: Record,
    /// Places that counted when the response was given.
    pub acks: u8,
    /// Places that were needed (R).
    pub asked: u8,
    /// Primaries that answered for themselves.
    pub primaries: u8,
    /// Replies that the quorum has taken from other nodes, for lack of primaries.
    pub fallbacks: u8,
    /// Replicas of the object (N).
    pub n: u8,
    /// The primary that responded first: the preferred coordinator of the put that follows (paper
    /// section 5).
    pub fastest: Option<NodeId>,
    /// The report of each replica, if the plan asked to explain; else empty.
    pub replicas: Vec<ReplicaReport>,
    /// The versions that the replicas remember of the put of the lookup.
    pub applied: Vec<AppliedPut>,
    /// The writes that other replicas have, if any has responded to the lookup of a possible CRDT.
    pub replicated: Option<Dvv>,
    /// Set if the lookup has a claim.
    pub grants: Option<Box<Grants>>,
}

impl GetOutcome {
    /// Removes the duplicates of versions that the coordinator remembers as superseded. If that
    /// leaves no value, the replies of fallbacks no longer count: they cannot confirm an absence.
    pub fn reconciled(
        mut self,
        (reconciliation, notfound_ok): (Reconciliation, bool),
        puts: PutsOf<'_>,
        now: WallMs,
    ) -> Result<Self, GetFailure> {
        let needs_value =
            !notfound_ok && self.primaries < self.asked && !self.record.is_deleted(now);
        self.record = reconciled_with(self.record, reconciliation, puts);
        if needs_value && self.record.is_deleted(now) {
            let Self { asked: required, primaries: got, replicas, .. } = self;
            return Err(GetFailure {
                kind: GetFailureKind::AbsenceUnconfirmed,
                required,
                got,
                replicas,
                is_put_under_way: false,
            });
        }
        Ok(self)
    }
}

/// The reason why a get was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GetFailureKind {
    /// Too few replicas can respond (503 `quorum_unavailable`).
    QuorumUnavailable,
    /// No record was found, and too few holders confirm that there is none (503
    /// `absence_unconfirmed`).
    AbsenceUnconfirmed,
    /// The deadline came while replicas that might have answered were silent (504
    /// `deadline_exceeded`).
    Deadline,
}

/// A refused get.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind:?}: {got} of {required} replies")]
pub struct GetFailure {
    /// The reason.
    pub kind: GetFailureKind,
    /// Places that were needed: R, or the required primaries if too few of those responded.
    pub required: u8,
    /// Places that counted. If no node was asked because too few are reachable: places that are
    /// reachable.
    pub got: u8,
    /// True if a replica did not count because it knew the put of the lookup, but had no record yet.
    pub is_put_under_way: bool,
    /// The report of each replica.
    pub replicas: Vec<ReplicaReport>,
}

impl GetOp {
    pub(super) fn outcome(&self) -> GetOutcome {
        // If absence is answered without confirmation, the unconfirmed replies are reported.
        let counted = if self.counted().is_reached() { self.counted() } else { &self.replied };
        GetOutcome {
            record: reconciled(self.merged.clone(), self.reconciliation),
            // If there are fewer holders than R, the replies of pending owners have made up for them.
            acks: counted.acks().max(self.r),
            asked: self.r,
            primaries: counted.primaries(),
            fallbacks: self.missing_primaries(),
            n: self.n,
            fastest: self.fastest,
            replicas: if self.explain { self.reports() } else { Vec::new() },
            applied: self.applied.clone(),
            replicated: self.replicated(),
            grants: self.grants().map(Box::new),
        }
    }

    pub(super) fn grants(&self) -> Option<Grants> {
        let replies = self.claim_replies.as_ref()?;
        let own = self.participants.answers().filter(|(node, place, _)| node == place);
        let answered = own.map(|(node, ..)| node);
        let asked = self.participants.asked();
        Some(Grants::of(replies, asked, answered, &self.replicas, (self.n, self.pr)))
    }

    fn replicated(&self) -> Option<Dvv> {
        if !self.is_for_write || !self.merged.siblings().all(|it| is_crdt(it) || is_delete(it)) {
            return None;
        }
        let mut all = None;
        for (.., answer) in self.participants.answers().filter(|(node, ..)| *node != self.me) {
            let clock: &mut Dvv = all.get_or_insert_default();
            self.record_of(answer).inspect(|record| clock.merge(record.clock()));
        }
        all
    }

    pub(super) fn failure(&self, kind: GetFailureKind) -> GetFailure {
        let counted = self.discounted(self.counted()).unwrap_or_else(|| self.counted().clone());
        let (required, got) = counted.prospects(|_| Open::default());
        // If enough replies count, another one was missing.
        let required = if counted.is_reached() { got + 1 } else { required };
        let is_put_under_way = self.is_put_under_way;
        GetFailure { kind, required, got, replicas: self.reports(), is_put_under_way }
    }

    fn reports(&self) -> Vec<ReplicaReport> {
        self.participants.reports(
            |node| self.replicas.confirmable(node),
            |answer| match (answer, self.record_of(answer)) {
                (_, Some(record)) => Reported::record(record),
                (Answer::Absent { holds }, None) => Reported::Absent { holds: *holds },
                (Answer::Record(_) | Answer::Same, None) => Reported::Absent { holds: false },
            },
        )
    }
}
