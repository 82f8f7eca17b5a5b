//! One write at its coordinator: a put, a delete, a change or a touch. [`WriteOp`] decides the whole
//! sequence, and both the storage node and the simulation drive it.
//!
//! ```text
//! ask for an earlier attempt ─► check the condition ─► read first ─► put ─► put again
//! ```
//!
//! | step | when |
//! |---|---|
//! | ask for an earlier attempt | another attempt may have been applied ([`super::quorum::catch_up`]) |
//! | check the condition | the write has one ([`crate::versions::conditions`]) |
//! | read first | the effect depends on the stored value ([`crate::versions::apply::blind_delete`], [`crate::versions::apply::edit`]) |
//! | ask for the expiry | a change with `w` above 1 has not yet asked or read |
//! | look for a delete | with `delete_wins`: the put might miss it, or has lost ([`crate::versions::apply::delete_wins`]) |
//! | put | always ([`super::quorum::PutOp`]) |
//! | put again | replicas have a later last write, or an outdated local record has refused a change |
//!
//! A `WriteOp` returns one effect at a time. The driver performs it, and passes the result back as
//! the event of the same name. [`WriteEffect::Respond`] is the last effect.
//!
//! Not here: the messages to the replicas ([`super::quorum`]), and the new version
//! ([`crate::versions::apply::put`]).

mod op;

use std::sync::Arc;

pub use self::op::WriteOp;
use super::failure_detector::PeerState;
use super::quorum::catch_up::CatchUpWait;
use super::quorum::{
    GetFailure, GetFailureKind, GetOutcome, LocalFailure, Outcome, PutFailure, PutFailureKind,
    PutOutcome,
};
use crate::id::{KeyHash, NodeId, PutId};
use crate::params::Reconciliation;
use crate::ring::ReplicaSets;
use crate::time::{Mono, WallMs};
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::delete_wins::SessionHints;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::clock::context::CausalContext;
use crate::versions::conditions::ConditionFailed;
use crate::versions::crdt::{EditRefusal, Format};
use crate::versions::idempotency::cache::{AppliedPut, DedupCache};
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// One attempt of a client's write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The same for all attempts.
    pub id: PutId,
    pub action: Action,
    pub context: Option<CausalContext>,
    pub condition: Option<Condition>,
    pub attempt: Attempt,
    pub session: SessionHints,
}

/// The object of a write, and the properties of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WritePlan {
    pub key: KeyHash,
    pub reconciliation: Reconciliation,
    /// The bucket's R and PR, for reads before the put.
    pub r: u8,
    pub pr: u8,
    /// The W of this write, and the bucket's W.
    pub w: u8,
    pub bucket_w: u8,
    /// The latest format of CRDTs that all hosts read.
    pub format: Format,
    /// The bucket's `delete_wins`.
    pub delete_wins: bool,
    /// See [`quorums_overlap`]. It counts only with `delete_wins`.
    pub quorums_overlap: bool,
    pub deadline: Mono,
}

/// True if the `w` replicas that acknowledge a put of the node `me` can be expected to include one
/// of the `bucket_w` that have acknowledged an earlier delete.
pub fn quorums_overlap(
    (me, replicas): (NodeId, &ReplicaSets),
    (w, bucket_w): (u8, u8),
    state: impl Fn(NodeId) -> PeerState,
) -> bool {
    let ReplicaSets { owners, fallbacks, .. } = replicas;
    let is_up = |node: &NodeId| *node == me || state(*node) == PeerState::Up;
    replicas.is_at_rest()
        && owners.contains(&me)
        && usize::from(w + bucket_w) > owners.len()
        && (fallbacks.is_empty() || owners.iter().all(is_up))
}

/// The time of an event on both clocks of the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    pub mono: Mono,
    pub wall: WallMs,
}

/// What the coordinator has in memory about the object. No call waits.
pub trait OwnReplica {
    /// True if the node is deleting its copy of the object's partition.
    fn is_dropping_partition(&self) -> bool;

    /// The stored record. It is empty if it is unreadable: the put then reports that.
    fn record(&mut self) -> Record;

    /// Runs `work` with exclusive access to the node's deduplication cache.
    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T;
}

/// The requirements of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadNeeds {
    /// Number of replies.
    pub r: u8,
    /// Number of replies of primaries.
    pub pr: u8,
    /// Accept unconfirmed absence.
    pub notfound_ok: bool,
    /// Wait for every asked replica.
    pub explain: bool,
}

/// The reason why a coordinator asks the other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CatchUpCause {
    /// Another attempt of the write may have been applied.
    Repetition,
    /// The condition fails for a sibling that may be the duplicate of a superseded version.
    Condition,
    /// The context of a removal belongs, or may belong, to a CRDT.
    UnseenCrdt,
    /// The local record has refused a change, and may be outdated.
    LocalRejection,
    /// A change depends on whether its CRDT has expired, and the local record may lack a new TTL.
    /// A quorum of responses is not enough: after a sloppy write, only one primary may have the TTL.
    Expiry,
}

/// A request to the other replicas, see [`super::quorum::CatchUp`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaQuery {
    /// The write that the replicas may remember.
    pub put: PutId,
    /// A replica with this record, which does not remember the write, need not send the record.
    pub unless: Option<RecordDigest>,
    pub wait: CatchUpWait,
    pub cause: CatchUpCause,
}

/// The next step of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteEffect {
    /// Run a [`super::quorum::GetOp`].
    Read(ReadNeeds),
    /// Run a [`super::quorum::CatchUp`].
    CatchUp(ReplicaQuery),
    /// Merge `record` into the local replica, without a sync. If a delete of its versions follows,
    /// a full disk must take it too.
    Merge { record: Record, precedes_delete: bool },
    /// Run a [`super::quorum::PutOp`].
    Put(PutCommand),
    /// Respond to the client.
    Respond(Result<Written, WriteFailure>),
}

/// The result of an effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteEvent {
    Read(Result<GetOutcome, GetFailure>),
    /// The result of [`super::quorum::CatchUp::finish`].
    CatchUp(Record, Vec<AppliedPut>),
    /// The error is the code of the store's refusal.
    Merge(Result<(), String>),
    Put(Result<(PutOutcome, Arc<Minted>), PutFailure>),
}

/// An acknowledged write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    pub outcome: PutOutcome,
    pub minted: Arc<Minted>,
    /// The context that the client sent.
    pub context: Option<CausalContext>,
    /// The versions for which the condition held.
    pub checked: Option<Box<Record>>,
}

/// The reason why a write is refused. Only after [`Self::Put`] may it have been applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteFailure {
    /// The node is deleting its copy of the partition.
    NotOwner,
    /// The read before the put has failed.
    Read(GetFailure),
    /// The condition does not hold for the versions `seen`.
    Condition {
        seen: Record,
        failed: ConditionFailed,
    },
    /// There is no value that can be touched.
    Touch(EditRefusal),
    /// No replica that answers has all that the context of a removal has seen.
    OutOfReach,
    /// The local store has refused the result of the read, with this code.
    Store(String),
    Put(PutFailure),
}

/// The code of a store that has dropped a write because its deadline had passed.
const STORE_DEADLINE: &str = "deadline_exceeded";

impl WriteFailure {
    /// True if the node may not coordinate the write.
    pub fn is_not_owner(&self) -> bool {
        matches!(
            self,
            Self::NotOwner | Self::Put(PutFailure { kind: PutFailureKind::NotOwner, .. })
        )
    }

    /// True if the cause is the coordinator's store or the replicas that it reaches, so that a
    /// router tries another coordinator.
    pub fn may_differ_elsewhere(&self) -> bool {
        match self {
            Self::NotOwner | Self::Condition { .. } | Self::Touch(_) => false,
            Self::Read(read) => read.kind != GetFailureKind::Deadline,
            Self::OutOfReach => true,
            Self::Store(code) => code != STORE_DEADLINE,
            Self::Put(put) => match &put.kind {
                PutFailureKind::NotOwner | PutFailureKind::Deadline => false,
                PutFailureKind::QuorumUnavailable => true,
                PutFailureKind::Local(LocalFailure::Store { code }) => code != STORE_DEADLINE,
                PutFailureKind::Local(LocalFailure::Refused(refusal)) => matches!(
                    refusal,
                    PutRefusal::LostCounter { .. } | PutRefusal::Edit(EditRefusal::Unasked)
                ),
            },
        }
    }

    /// Whether this attempt may have been applied.
    pub fn outcome(&self) -> Outcome {
        if let Self::Put(put) = self { put.outcome } else { Outcome::NotApplied }
    }
}
