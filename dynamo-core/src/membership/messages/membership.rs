//! Administration of membership: staging, plan, commit, members, bucket properties, and the reports
//! of a storage node to its agent. Served by the membership agent, proxied by the router.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::by_bucket::ByBucket;
use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, Incarnation, NodeId, PartitionId, StoreId};
use crate::membership::history::Change;
use crate::membership::member::{Addresses, MemberStatus};
use crate::membership::registers::StagedChange;
use crate::membership::state::StoreState;
use crate::params::{BucketProps, Regions};
use crate::ring::{PartitionSet, RingVersion};
use crate::time::WallMs;

/// `GET`: the node and the state of its agent, a [`NodeView`].
pub const NODE_PATH: &str = "/v1/node";
/// `GET`: members and candidates, a [`ClusterDocument`].
pub const CLUSTER_PATH: &str = "/v1/cluster";
/// `POST` of a [`StageRequest`], `DELETE` to drop; both return a [`StagedDocument`].
pub const STAGE_PATH: &str = "/v1/cluster/stage";
/// `GET`: a [`PlanDocument`].
pub const PLAN_PATH: &str = "/v1/cluster/plan";
/// `POST` with `If-Match: <plan>`: a [`CommitDocument`]. `?force=true` overrides the checks of
/// capacity, and needs no reservation.
pub const COMMIT_PATH: &str = "/v1/cluster/commit";
/// `POST` of a [`ReservationRequest`] by another agent; returns a [`ReservationDocument`].
pub const RESERVATION_PATH: &str = "/v1/cluster/reservation";
/// `POST` of a [`CallbackRequest`] by a new host; returns a [`CallbackDocument`].
pub const CALLBACK_PATH: &str = "/v1/cluster/callback";
/// `GET`: a [`BucketsDocument`]; `GET`, `PUT`, `DELETE` below it: a [`BucketDocument`].
pub const BUCKETS_PATH: &str = "/v1/buckets";
/// `POST`; returns a [`FinalizeDocument`]. A router takes no body, checks all hosts, and sends its
/// agent a [`FinalizeRequest`].
pub const FINALIZE_PATH: &str = "/v1/cluster/upgrade/finalize";
/// `POST` of a [`StorageReport`] by the storage node of the same host.
pub const LOCAL_STORAGE_PATH: &str = "/v1/local/storage";

/// Largest number of moves that a [`PlanDocument`] lists; it counts all of them.
pub const PLAN_MOVES_SHOWN_MAX: usize = 4096;

/// A change that an administrator wants to stage. Nodes are named by id or name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum StageRequest {
    /// A candidate becomes a member.
    Join {
        /// The candidate.
        node: String,
        /// Its zone, if it differs from the one that the node advertises.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
        /// Its weight, if it differs from the one that the node advertises.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        weight: Option<u32>,
    },
    /// A member leaves in good order.
    Leave {
        /// The member.
        node: String,
    },
    /// A candidate takes a member's place.
    Replace {
        /// The member.
        node: String,
        /// The candidate.
        with: String,
    },
    /// A member that will not come back is removed.
    ForceRemove {
        /// The member.
        node: String,
        /// Commit even if no other node holds a partition.
        #[serde(default)]
        accept_data_loss: bool,
    },
    /// One property of a member changes.
    Set {
        /// The member.
        node: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        weight: Option<u32>,
        /// Its new zone; an empty one for unknown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
        /// Its new addresses; absent ones stay.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        addresses: Option<Addresses>,
    },
    /// The spacing and the default `n` rise to 3.
    RaiseReplicas {},
}

/// The staged changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedDocument {
    /// The changes in order.
    pub staged: Vec<StagedChange>,
}

/// A node and the state of its agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    pub node: NodeId,
    pub name: String,
    /// Incarnation of its agent.
    pub incarnation: Incarnation,
    /// Its cluster; absent before it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// Its role in the ring.
    pub status: MemberStatus,
    /// A newer process speaks for this node; peers ignore this one.
    pub fenced: bool,
    /// Version of history and ring.
    pub version: RingVersion,
    /// The reason why it has not joined the ring, if it is configured to join by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_obstacle: Option<String>,
    /// True if it has lost events of the membership history, and no peer has returned them yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_history: bool,
}

/// Asks a member to call the storage node and the agent of `node`, at the addresses that it gossips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallbackRequest {
    pub node: NodeId,
}

/// The result of a [`CallbackRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum CallbackDocument {
    Reached,
    Failed {
        address: String,
        error: String,
    },
    /// Gossip has not brought the node's addresses yet.
    UnknownNode,
}

/// Reserves the next removal: see [`crate::membership::reservation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationRequest {
    /// The agent that wants to commit.
    pub holder: NodeId,
    /// The history that its plan was made on.
    pub parent: RingVersion,
    /// True if it gives up.
    pub release: bool,
}

/// The response to a [`ReservationRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationDocument {
    pub granted: bool,
}

/// The report of a storage node to its agent: on every change, and every second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageReport {
    /// Its node; must be the agent's.
    pub node: NodeId,
    pub store_id: StoreId,
    /// Its actor epoch.
    pub epoch: u64,
    pub incarnation: Incarnation,
    /// See [`StoreState::holds`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds: Option<PartitionSet>,
    /// See [`StoreState::buckets`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<ByBucket<PartitionSet>>,
    /// True if the node has other data that must go to other nodes before it may be switched off:
    /// leftover partitions, hints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leftover: bool,
    /// Bytes stored; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

impl StorageReport {
    /// The report in the form that is gossiped.
    pub fn state(self) -> StoreState {
        StoreState {
            store_id: self.store_id,
            epoch: self.epoch,
            incarnation: self.incarnation,
            holds: self.holds,
            buckets: self.buckets,
            leftover: self.leftover,
            bytes: self.bytes.map(StoreState::roughly),
        }
    }
}

/// One node of a [`ClusterDocument`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    pub node: NodeId,
    pub name: String,
    /// Its role in the ring.
    pub status: MemberStatus,
    /// Its failure domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its capacity in relation to the others.
    pub weight: u32,
    /// Addresses of its processes.
    pub addresses: Addresses,
    /// Partitions of which it is the first node.
    pub owns: u32,
    /// Partitions of which it is one of the first N nodes.
    pub replicas: u32,
    /// Partitions that it advertises to hold.
    pub holds: u32,
    /// Partitions of which it is one of the first N nodes and that it does not hold yet.
    pub pending: u32,
    /// The node whose place it took when it joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<NodeId>,
}

/// The cluster, as shown to people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterDocument {
    /// The cluster; absent before the founding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// The time of the founding; absent before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founded_at_ms: Option<WallMs>,
    /// Version of history and ring.
    pub version: RingVersion,
    /// Number of partitions; absent before the founding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// Replicas that the ring is laid out for; absent before the founding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spacing: Option<u8>,
    /// Properties of buckets that have none of their own; absent before the founding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<BucketProps>,
    /// Members, leaving nodes and candidates, by name.
    pub members: Vec<MemberView>,
    /// Number of staged changes.
    pub staged: usize,
    /// Partitions of which an owner does not hold the data yet.
    pub partitions_pending: usize,
    #[serde(default)]
    pub cluster_version: ClusterVersion,
    /// True if the responding host supports a higher cluster version.
    #[serde(default)]
    pub upgrade_unfinalized: bool,
}

/// Asks an agent to raise the cluster version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FinalizeRequest {
    pub cluster_version: ClusterVersion,
    /// The nodes that were found to support it.
    pub checked: BTreeSet<NodeId>,
}

/// The result of finalizing an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalizeDocument {
    pub cluster_version: ClusterVersion,
    /// False if the cluster had this version already.
    pub changed: bool,
}

/// One replica to be copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveView {
    pub partition: PartitionId,
    /// The node that becomes one of its N.
    pub to: NodeId,
    /// The node that is no longer one of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<NodeId>,
}

/// The share of one node before and after the commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanNode {
    pub node: NodeId,
    pub name: String,
    /// Partitions of which it is the first node, before.
    pub owned_before: u32,
    /// The same after.
    pub owned_after: u32,
    /// Partitions of which it was one of the first N nodes.
    pub replicas_before: u32,
    /// The same after.
    pub replicas_after: u32,
    /// Replicas it has to fetch.
    pub gained: u32,
    /// Replicas it may drop in the end.
    pub lost: u32,
}

/// A warning or refusal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteView {
    /// A stable name of its kind.
    pub code: String,
    /// The explanation, for people.
    pub detail: String,
}

/// Spread of the replicas over failure domains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadView {
    /// True if no member has a zone. The numbers then count each host as one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unset: bool,
    /// Zones among the members.
    pub zones: u32,
    /// Distinct zones that every preference list can have.
    pub zones_wanted: u32,
    /// Partitions whose list has that many.
    pub partitions_spread: u32,
    /// Partitions whose list has fewer.
    pub partitions_short: u32,
}

/// The effect that a commit would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanDocument {
    /// The plan's name: `If-Match` of the commit.
    pub plan: String,
    /// The history that the plan was made on.
    pub parent: RingVersion,
    /// True if the commit founds the cluster. Then nothing moves, as there is no data yet.
    pub founding: bool,
    pub changes: Vec<Change>,
    /// Members after the commit.
    pub members_after: usize,
    /// Replicas to copy.
    pub moves_total: usize,
    /// The first [`PLAN_MOVES_SHOWN_MAX`] of them.
    pub moves: Vec<MoveView>,
    /// Bytes to copy, estimated; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Shares of every node before and after the commit.
    pub nodes: Vec<PlanNode>,
    /// Owner of every partition after the commit, as an index into `nodes`; absent from older
    /// agents.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owners_after: Vec<Option<u32>>,
    /// Highest load per weight after the commit, in thousandths of the mean: 1000 is perfect.
    pub load_max_milli: u64,
    /// Spread over zones after the commit.
    pub spread: SpreadView,
    /// Concerns that do not stop a commit.
    pub warnings: Vec<NoteView>,
    /// Reasons for which a commit is refused.
    pub refusals: Vec<NoteView>,
    /// Partitions of which some bucket would have no holder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_partitions: Vec<PartitionId>,
}

/// The response to a commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitDocument {
    pub cluster: ClusterId,
    /// Version of history and ring after the commit.
    pub version: RingVersion,
}

/// Properties of one bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketDocument {
    pub bucket: String,
    /// True if the bucket has its own properties; false if these are the cluster's defaults.
    pub own: bool,
    /// The properties.
    pub props: BucketProps,
    /// `none` if its objects stay in this region.
    #[serde(default, skip_serializing_if = "Regions::is_all")]
    pub regions: Regions,
    /// True if a delete wins over every write that has not seen it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete_wins: bool,
    /// A touch that would extend the expiry by fewer seconds writes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub touch_interval_s: Option<u32>,
    /// Seconds by which the consumers of its change feed may lag; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feed_s: Option<u32>,
    /// Warnings about properties that are legal but may surprise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// All buckets with properties of their own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketsDocument {
    /// Properties of all other buckets.
    pub defaults: BucketProps,
    /// Properties by bucket.
    pub buckets: BTreeMap<String, BucketProps>,
}
