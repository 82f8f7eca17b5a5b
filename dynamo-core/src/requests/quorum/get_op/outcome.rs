//! Results of a get.

use crate::id::NodeId;
use crate::params::Reconciliation;
use crate::requests::quorum::report::ReplicaReport;
use crate::time::WallMs;
use crate::versions::apply::merge::settled;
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
    /// Replicas of the object (N).
    pub n: u8,
    /// The primary that responded first: the preferred coordinator of the put that follows (paper
    /// section 5).
    pub fastest: Option<NodeId>,
    /// The report of each replica, if the plan asked to explain; else empty.
    pub replicas: Vec<ReplicaReport>,
    /// The versions that the replicas remember of the put of the lookup.
    pub applied: Vec<AppliedPut>,
}

impl GetOutcome {
    /// Removes the duplicates of versions that the coordinator remembers as superseded. If that
    /// leaves no value, the replies of fallbacks no longer count: they cannot confirm an absence.
    pub fn settled(
        mut self,
        (reconciliation, notfound_ok): (Reconciliation, bool),
        puts: PutsOf<'_>,
        now: WallMs,
    ) -> Result<Self, GetFailure> {
        let needs_value =
            !notfound_ok && self.primaries < self.asked && !self.record.is_deleted(now);
        self.record = settled(self.record, reconciliation, puts);
        if needs_value && self.record.is_deleted(now) {
            let Self { asked: required, primaries: got, replicas, .. } = self;
            return Err(GetFailure {
                kind: GetFailureKind::AbsenceUnconfirmed,
                required,
                got,
                replicas,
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
    /// The report of each replica.
    pub replicas: Vec<ReplicaReport>,
}
