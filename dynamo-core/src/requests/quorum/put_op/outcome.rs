//! Results of a put.

use crate::requests::quorum::report::ReplicaReport;
use crate::versions::apply::put::PutRefusal;

/// The replicas and hints behind an accepted put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutOutcome {
    /// Places filled when the response was given, in the active set that had the fewest to spare.
    pub acks: u8,
    /// Places that were needed (W).
    pub asked: u8,
    /// Primaries that have stored it themselves.
    pub primaries: u8,
    /// Replicas of the object (N).
    pub n: u8,
    /// Places for which a fallback, or the coordinator by reference, keeps a hint so far.
    pub hinted: u8,
    /// The report of each replica.
    pub replicas: Vec<ReplicaReport>,
}

/// Says if a refused put may have happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing was stored anywhere, and nothing will be.
    NotApplied,
    /// It may be stored in part or in whole, now or later.
    Unknown,
}

/// The reason why the coordinator's own replica did not take a put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalFailure {
    /// The put itself is not acceptable.
    Refused(PutRefusal),
    /// The store failed.
    Store {
        /// The error code of the failure.
        code: String,
    },
}

/// The reason why a put was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutFailureKind {
    /// The coordinator is not in the object's active list (421 `not_owner`).
    NotOwner,
    /// Too few replicas can take it (503 `quorum_unavailable`).
    QuorumUnavailable,
    /// The deadline came while replicas that might have taken it were silent (504
    /// `deadline_exceeded`).
    Deadline,
    /// Enough replicas may take it, but too few of them have held its claim (503 `quorum_unavailable`).
    Overtaken,
    /// The coordinator's own replica did not take it, and no dot was minted.
    Local(LocalFailure),
}

/// A refused put.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind:?} ({outcome:?}): {got} of {required} acknowledgements")]
pub struct PutFailure {
    /// The reason.
    pub kind: PutFailureKind,
    /// Says if the put may have happened all the same.
    pub outcome: Outcome,
    /// Places that were needed: W, or the required primaries if too few of those responded.
    pub required: u8,
    /// Places that were filled. If nothing was written because too few are reachable: places that
    /// are reachable.
    pub got: u8,
    /// The report of each replica.
    pub replicas: Vec<ReplicaReport>,
}
