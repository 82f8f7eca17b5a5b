//! One write at its coordinator: a put, a delete, a change or a touch. [`WriteOp`] decides the whole
//! sequence, and both the storage node and the simulation drive it.
//!
//! ```text
//! read ─► check the condition ─► merge into the local replica ─► put
//! ```
//!
//! A write reads once and puts once. The read ([`super::quorum::GetOp`]) also asks the replicas
//! whether they remember another attempt; `needs.rs` says which writes read, and how much. If the
//! read fails, the write is not applied, unless it is a plain put that needs only one copy. A touch
//! may end after its read (`renewal.rs`). A conditional write reads until it holds the key (`claiming.rs`).
//!
//! In a last-write-wins bucket, a write has a proposed rank; [`crate::versions::lww::proposal`]
//! states the invariants. If the store refuses the rank, the write ends with a report to its
//! [`Proposer`].
//!
//! A `WriteOp` returns one effect at a time. The driver performs it, and passes the result back as
//! the event of the same name. [`WriteEffect::Respond`] is the last effect.
//!
//! Not here: the messages to the replicas ([`super::quorum`]), and the new version
//! ([`crate::versions::apply::put`]).

mod claiming;
mod command;
mod needs;
mod op;
mod proposer;
mod renewal;
mod withdrawal;

use std::sync::Arc;
use std::time::Duration;

pub use self::claiming::Release;
pub use self::op::WriteOp;
pub use self::proposer::Proposer;
pub use self::withdrawal::{step_deadline, withdrawal_time};
use super::expiry_guard::ExpiryGuard;
use super::failure_detector::PeerState;
use super::quorum::{
    GetFailure, GetFailureKind, GetOutcome, LocalFailure, Outcome, PutFailure, PutFailureKind,
    PutLookup, PutOutcome,
};
use crate::cluster_version::ClusterVersion;
use crate::id::{KeyHash, NodeId, PutId};
use crate::params::Reconciliation;
use crate::ring::ReplicaSets;
use crate::time::{Mono, WallMs};
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::delete_wins::SessionHints;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::rank::Rank;
use crate::versions::conditions::ConditionFailed;
use crate::versions::crdt::EditRefusal;
use crate::versions::idempotency::cache::DedupCache;
use crate::versions::lww::proposal::{Subject, WriteKind};
use crate::versions::messages::coordinate::Condition;
use crate::versions::messages::operations::RankReport;
use crate::versions::record::Record;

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

impl Write {
    /// The write as its proposer sees it.
    pub fn subject(&self, delete_wins: bool) -> Subject {
        let kind = match self.action {
            Action::Put(_) => WriteKind::Put,
            Action::Delete => WriteKind::Delete { is_partial: self.session.is_partial },
            Action::Change(_) | Action::Touch { .. } => WriteKind::Edit,
        };
        let context = self.context.as_ref().map(CausalContext::rank);
        Subject { id: self.id, kind, context, delete_wins }
    }
}

/// The object of a write, and the properties of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WritePlan {
    pub key: KeyHash,
    pub reconciliation: Reconciliation,
    /// The bucket's N.
    pub n: u8,
    /// The bucket's R and PR, for reads before the put.
    pub r: u8,
    pub pr: u8,
    /// The W and PW of this write, and the bucket's W.
    pub w: u8,
    pub pw: u8,
    pub bucket_w: u8,
    /// The bucket's `delete_wins`.
    pub delete_wins: bool,
    /// The bucket's `touch_interval_s`.
    pub touch_interval_s: u32,
    /// See [`quorums_overlap`].
    pub quorums_overlap: bool,
    /// See [`reaches_owners`].
    pub reaches_owners: bool,
    /// True if the object has fallbacks.
    pub has_fallbacks: bool,
    /// The settled time of the bucket.
    pub settled: WallMs,
    pub cluster_version: ClusterVersion,
    /// The version whose formats the bucket may use.
    pub bucket_version: ClusterVersion,
    /// Deadline of the response.
    pub deadline: Mono,
    pub guard: ExpiryGuard,
}

/// True if the `w` replicas that respond to the node `me` can be expected to include one of the
/// `bucket_w` that have acknowledged an earlier write.
pub fn quorums_overlap(
    me: NodeId,
    replicas: &ReplicaSets,
    w: u8,
    bucket_w: u8,
    state: impl Fn(NodeId) -> PeerState,
) -> bool {
    let ReplicaSets { owners, fallbacks, .. } = replicas;
    replicas.is_at_rest()
        && owners.contains(&me)
        && usize::from(w + bucket_w) > owners.len()
        && (fallbacks.is_empty() || reaches_owners(me, replicas, state))
}

/// True if the node `me` knows of no owner that is down.
pub fn reaches_owners(
    me: NodeId,
    replicas: &ReplicaSets,
    state: impl Fn(NodeId) -> PeerState,
) -> bool {
    replicas.owners.iter().all(|node| *node == me || state(*node) == PeerState::Up)
}

/// The time of an event on both clocks of the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    pub mono: Mono,
    pub wall: WallMs,
}

/// What the coordinator has in memory about the object. No call waits.
pub trait OwnReplica {
    /// True if `node` belongs to this cluster, or once did.
    fn is_in_region(&self, node: NodeId) -> bool;

    /// The stored record. It is empty if it is unreadable: the put then reports that.
    fn record(&mut self) -> Record;

    /// Runs `work` with exclusive access to the node's deduplication cache.
    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T;

    /// 64 random bits.
    fn random(&mut self) -> u64;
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
    pub lookup: Option<PutLookup>,
}

/// The next step of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "every write has a put, and none is stored")]
pub enum WriteEffect {
    /// Run a [`super::quorum::GetOp`].
    Read(ReadNeeds),
    /// Merge `record` into the local replica, without a sync. If a delete of its versions follows,
    /// a full disk must take it too.
    Merge { record: Record, precedes_delete: bool },
    /// Wait for this time.
    Pause(Duration),
    /// Run a [`super::quorum::PutOp`], with the claim of the command. If there is one, note a success
    /// [in the cache](DedupCache::note_success), even if nobody waits for the response any more.
    Put(PutCommand),
    /// Respond to the client.
    Respond(Result<Written, WriteFailure>),
}

/// The result of an effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteEvent {
    Read(Result<GetOutcome, GetFailure>),
    /// The error is the code of the store's refusal.
    Merge(Result<(), String>),
    Pause,
    Put(Result<(PutOutcome, Arc<Minted>), PutFailure>),
}

/// An acknowledged write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    pub outcome: PutOutcome,
    pub minted: Arc<Minted>,
    /// The context that the client sent, or that its `If-Match` stands for.
    pub context: Option<CausalContext>,
    /// The versions for which the condition held.
    pub checked: Option<Box<Record>>,
    /// True for a touch that has written nothing. `minted` is then the stored version.
    pub is_skipped: bool,
}

/// The reason why a write is refused. Only after [`Self::Put`] and [`Self::Unproven`] may it have been
/// applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteFailure {
    /// The read before the put has failed.
    Read(GetFailure),
    /// The condition does not hold for the versions `seen`.
    Condition {
        seen: Box<Record>,
        failed: ConditionFailed,
    },
    /// Other conditional writes have held the key until the deadline.
    Busy,
    /// An earlier attempt of the conditional write is stored, but another write may have won against it.
    Unproven,
    /// There is no value that can be touched.
    Touch(EditRefusal),
    /// No replica that answers has all that the context of a removal has seen.
    OutOfReach,
    /// The write sets or meets an expiry, and the [guard](super::expiry_guard) refuses it.
    DoubtedClock,
    /// The local store has refused the result of the read, with this code.
    Store(String),
    /// The router must send a second proposal.
    Outranked(Outranked),
    Put(PutFailure),
}

/// The report that a first proposal is too low.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outranked<C = Box<CausalContext>> {
    /// The highest rank at a write quorum.
    pub rank: Rank,
    /// The fallbacks in that quorum.
    pub hinted: u8,
    /// For a delete without a context: what it has found. The second round removes no more of a CRDT.
    pub context: Option<C>,
}

impl From<RankReport> for Outranked<String> {
    fn from(RankReport { rank, hinted, context }: RankReport) -> Self {
        Self { rank, hinted, context }
    }
}

/// The code of a store that has dropped a write because its deadline had passed.
pub const STORE_DEADLINE: &str = "deadline_exceeded";

/// The code of a store whose disk is stalled or has failed.
pub const STORE_UNAVAILABLE: &str = "store_unavailable";

impl WriteFailure {
    /// The refusal of a write that has waited too long for its coordinator's disk.
    pub fn withdrawn() -> Self {
        Self::Store(STORE_UNAVAILABLE.to_owned())
    }

    /// True if the write is not applied because of the coordinator's disk.
    pub fn is_unwritable(&self) -> bool {
        let code = match self {
            Self::Store(code)
            | Self::Put(PutFailure {
                kind: PutFailureKind::Local(LocalFailure::Store { code }),
                outcome: Outcome::NotApplied,
                ..
            }) => code,
            _ => return false,
        };
        code == STORE_UNAVAILABLE
    }

    /// True if the node may not coordinate the write.
    pub fn is_not_owner(&self) -> bool {
        matches!(self, Self::Put(PutFailure { kind: PutFailureKind::NotOwner, .. }))
    }

    /// True if the cause is the coordinator's store or the replicas that it reaches, so that a
    /// router tries another coordinator.
    pub fn may_differ_elsewhere(&self) -> bool {
        match self {
            Self::Condition { .. } | Self::Touch(_) | Self::Outranked(_) => false,
            Self::Busy | Self::Unproven => false,
            Self::Read(read) => read.kind != GetFailureKind::Deadline,
            Self::OutOfReach | Self::DoubtedClock => true,
            Self::Store(code) => code != STORE_DEADLINE,
            Self::Put(put) => match &put.kind {
                PutFailureKind::NotOwner | PutFailureKind::Deadline => false,
                PutFailureKind::QuorumUnavailable | PutFailureKind::Overtaken => true,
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
        match self {
            Self::Put(put) => put.outcome,
            Self::Unproven => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }
}
