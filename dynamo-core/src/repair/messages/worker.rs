//! Status and commands of the background worker. Documents for operators, the console and
//! dashboards.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, PartitionId};
use crate::limits::PARTITIONS_MAX;
use crate::ring::RingVersion;
use crate::time::WallMs;

/// `GET`; returns an [`AntiEntropyDocument`].
pub const ANTI_ENTROPY_PATH: &str = "/v1/anti-entropy";

/// `POST` of a [`RepairRequest`]; returns a [`RepairDocument`]; `GET` of one with `/{id}` behind
/// it.
pub const REPAIR_PATH: &str = "/v1/anti-entropy/repair";

/// `POST`: exchanges and transfers pause after the current step. Answered as [`ANTI_ENTROPY_PATH`].
pub const PAUSE_PATH: &str = "/v1/anti-entropy/pause";

/// `POST`: exchanges and transfers go on.
pub const RESUME_PATH: &str = "/v1/anti-entropy/resume";

/// `GET`; returns a [`TransfersDocument`].
pub const TRANSFERS_PATH: &str = "/v1/transfers";

/// `POST` of an [`AcceptLossRequest`]; returns a [`TransfersDocument`].
pub const ACCEPT_LOSS_PATH: &str = "/v1/transfers/accept-loss";

/// A request to the worker that makes no sense.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WorkerMessageError {
    /// A partition and a bucket at once.
    #[error("a repair must cover one partition, one bucket, or everything")]
    Scope,
    /// No partitions, or more than a ring can have.
    #[error("specify 1 to {PARTITIONS_MAX} partitions")]
    Partitions,
}

/// State of the exchanges with one partner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerExchange {
    /// The other node.
    pub node: NodeId,
    /// Its name, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Partitions in common.
    pub partitions: usize,
    /// The time when all of them were last found equal; absent for never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_at: Option<WallMs>,
    /// The time when the last round ended, successful or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<WallMs>,
    /// True if a round is in progress.
    pub running: bool,
    /// The reason why the last round failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Keys compared one by one since the start of the worker.
    pub keys_compared: u64,
    /// Keys repaired, in either direction.
    pub keys_repaired: u64,
    /// Bytes of records sent and received.
    pub bytes: u64,
}

/// The time when a partition was last found equal at all its owners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionAgreement {
    pub partition: PartitionId,
    /// The time; absent for never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_at: Option<WallMs>,
    /// Partners from which it differed after the last comparison with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differs_from: Vec<NodeId>,
    /// Partners with which the last comparison failed, or did not take place.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_compared_with: Vec<NodeId>,
}

/// State of exchanges and repairs of one worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AntiEntropyDocument {
    pub node: NodeId,
    /// The ring it works with; absent before it knows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ring: Option<RingVersion>,
    /// True if it is paused.
    pub paused: bool,
    /// Its exchange partners, by node.
    pub peers: Vec<PeerExchange>,
    /// Its partitions, ascending.
    pub partitions: Vec<PartitionAgreement>,
    /// Milliseconds since every partition was last found equal with every partner: the greatest age
    /// of a difference. Absent until there has been a first full round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// Keys that the last rounds found to differ and have not repaired yet.
    pub keys_behind: u64,
}

/// The scope of a repair: the replicas that are compared at once, out of turn. Everything if no
/// field is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepairRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<PartitionId>,
    /// The keys of one bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
}

impl RepairRequest {
    /// Checks that at most one scope is named.
    pub fn check(&self) -> Result<(), WorkerMessageError> {
        if self.partition.is_some() && self.bucket.is_some() {
            Err(WorkerMessageError::Scope)
        } else {
            Ok(())
        }
    }
}

/// Progress of a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairState {
    /// Not begun.
    Queued,
    /// Under way.
    Running,
    /// Every partner was compared, and equal in the end.
    Done,
    /// A partner did not respond, or keys still differ.
    Failed,
}

/// One repair that was requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairDocument {
    /// Its name.
    pub id: String,
    #[serde(flatten)]
    pub scope: RepairRequest,
    /// Its progress.
    pub state: RepairState,
    /// The time when it was requested.
    pub asked_at: WallMs,
    /// The time when it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<WallMs>,
    /// Keys compared one by one.
    pub keys_compared: u64,
    pub keys_repaired: u64,
    /// The reason why it failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// State of a moving partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferState {
    /// Wanted, and waiting for its turn.
    Waiting,
    /// Wanted, and no node is known to hold it.
    NoHolder,
    /// Wanted; nodes are being asked if they hold it.
    Offered,
    /// Being copied.
    Copying,
    /// Copied; being compared with every holder.
    Closing,
    Held,
    /// No longer needed, and waiting until every owner holds it.
    WaitingForOwners,
    /// Being compared with every owner before it is given up.
    Releasing,
    /// Given up; requests that began before must end first.
    Grace,
    /// Being compared once more, in one direction: late writes go to the owners.
    Pushing,
    /// Being deleted.
    Dropping,
}

impl TransferState {
    /// All of them, in the order in which they occur.
    pub const ALL: [Self; 11] = [
        Self::Waiting,
        Self::NoHolder,
        Self::Offered,
        Self::Copying,
        Self::Closing,
        Self::Held,
        Self::WaitingForOwners,
        Self::Releasing,
        Self::Grace,
        Self::Pushing,
        Self::Dropping,
    ];

    /// Its text in responses, logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::NoHolder => "no_holder",
            Self::Offered => "offered",
            Self::Copying => "copying",
            Self::Closing => "closing",
            Self::Held => "held",
            Self::WaitingForOwners => "waiting_for_owners",
            Self::Releasing => "releasing",
            Self::Grace => "grace",
            Self::Pushing => "pushing",
            Self::Dropping => "dropping",
        }
    }
}

/// One moving partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferView {
    pub partition: PartitionId,
    pub state: TransferState,
    /// The node that it is copied from or compared with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<NodeId>,
    /// Records copied; after a restart the count goes on.
    pub records: u64,
    pub bytes: u64,
    /// Records that the source has, if the source said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_total: Option<u64>,
    /// Estimated milliseconds until it is copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eta_ms: Option<u64>,
    /// Number of times that it went on after a failure, a restart or with another source.
    pub restarts: u32,
    /// The last error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// All moving partitions of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransfersDocument {
    pub node: NodeId,
    /// The ring it works with; absent before it knows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ring: Option<RingVersion>,
    /// True if the worker is paused.
    pub paused: bool,
    /// Number of partitions by state; states without any are left out.
    pub totals: BTreeMap<TransferState, usize>,
    /// Records copied since the start of the worker.
    pub records: u64,
    /// Bytes copied since then.
    pub bytes: u64,
    /// The partitions that are not simply held, ascending.
    pub partitions: Vec<TransferView>,
}

/// Says that an operator accepts the loss of data that no node holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptLossRequest {
    /// The partitions, each of them in the state [`TransferState::NoHolder`]; others are refused.
    pub partitions: Vec<PartitionId>,
}

impl AcceptLossRequest {
    /// Checks that at least one partition is named, and not too many.
    pub fn check(&self) -> Result<(), WorkerMessageError> {
        if (1..=PARTITIONS_MAX as usize).contains(&self.partitions.len()) {
            Ok(())
        } else {
            Err(WorkerMessageError::Partitions)
        }
    }
}
