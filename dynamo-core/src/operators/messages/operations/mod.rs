//! Requests of operators to the whole cluster, served by the router.
//!
//! They return the progress and the repairs of all workers, and read and write all records for
//! backups and verification. A node that does not respond is still listed in every response, but
//! the sums leave it out.

mod behind;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, PartitionId};
use crate::repair::merkle::TreeDigest;
use crate::repair::messages::partition::PageRequest;
use crate::repair::messages::tree::{ObjectDto, TreeState};
use crate::repair::messages::worker::{
    AntiEntropyDocument, RepairDocument, RepairState, TransferState, TransfersDocument,
};

pub use behind::{PartitionBehind, ReplicaApart};

/// `POST` of a [`RecordsRequest`]; returns a frame
/// ([`crate::repair::messages::partition::encode_page`]); [`records_path`] fills it in.
pub const PARTITION_RECORDS_PATH: &str = "/v1/admin/partitions/{partition}/records";

/// `POST` of a [`ListRequest`]; returns a [`crate::repair::messages::tree::KeysResponse`];
/// [`partition_keys_path`] fills it in.
pub const PARTITION_KEYS_PATH: &str = "/v1/admin/partitions/{partition}/keys";

/// `POST` of a [`RootRequest`]; returns a [`RootDocument`]; [`partition_digest_path`] fills it in.
pub const PARTITION_DIGEST_PATH: &str = "/v1/admin/partitions/{partition}/digest";

/// `POST` of a frame as [`PARTITION_RECORDS_PATH`] returns it, of any partition: each record is
/// merged into all its replicas. Returns a [`MergedDocument`].
pub const MERGE_PATH: &str = "/v1/admin/merge";

/// The path of a partition's records.
pub fn records_path(partition: PartitionId) -> String {
    format!("/v1/admin/partitions/{}/records", partition.0)
}

/// The path of the keys of a partition at one node.
pub fn partition_keys_path(partition: PartitionId) -> String {
    format!("/v1/admin/partitions/{}/keys", partition.0)
}

/// The path of the digest of a partition at one node.
pub fn partition_digest_path(partition: PartitionId) -> String {
    format!("/v1/admin/partitions/{}/digest", partition.0)
}

/// One node's part of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport<T> {
    pub node: NodeId,
    pub name: String,
    /// True if its process responded at all.
    pub reachable: bool,
    /// The error code, if it refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub report: Option<T>,
}

/// A default for a field of any type.
fn none<T>() -> Option<T> {
    None
}

impl<T> NodeReport<T> {
    /// Nodes without a report.
    pub(crate) fn silent(nodes: &[Self]) -> usize {
        nodes.iter().filter(|node| node.report.is_none()).count()
    }

    pub(crate) fn reports(nodes: &[Self]) -> impl Iterator<Item = &T> {
        nodes.iter().filter_map(|node| node.report.as_ref())
    }
}

/// Moving partitions, summed over all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterTransfers {
    /// Partitions by state, summed over the nodes.
    pub totals: BTreeMap<TransferState, usize>,
    /// Partitions that some node should have and does not hold yet.
    pub incoming: usize,
    /// Partitions that some node gives up.
    pub outgoing: usize,
    /// Records copied so far of the partitions that are being copied.
    pub records: u64,
    /// Records that their sources have, as far as the sources said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_total: Option<u64>,
    /// Bytes copied since the start of each worker.
    pub bytes: u64,
    /// Estimated milliseconds until all running copies are complete: the estimate of the slowest
    /// node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eta_ms: Option<u64>,
    /// Nodes whose worker is paused.
    pub paused: usize,
    /// Nodes that gave no report.
    pub silent: usize,
    /// The report of each node.
    pub nodes: Vec<NodeReport<TransfersDocument>>,
}

impl ClusterTransfers {
    /// Sums the reports.
    pub fn of(nodes: Vec<NodeReport<TransfersDocument>>) -> Self {
        let mut sum = Self {
            totals: BTreeMap::new(),
            incoming: 0,
            outgoing: 0,
            records: 0,
            records_total: Some(0),
            bytes: 0,
            eta_ms: None,
            paused: 0,
            silent: NodeReport::silent(&nodes),
            nodes: Vec::new(),
        };
        for report in NodeReport::reports(&nodes) {
            for (state, count) in &report.totals {
                *sum.totals.entry(*state).or_default() += count;
                match direction(*state) {
                    Some(Direction::In) => sum.incoming += count,
                    Some(Direction::Out) => sum.outgoing += count,
                    None => {}
                }
            }
            sum.bytes = sum.bytes.saturating_add(report.bytes);
            sum.paused += usize::from(report.paused);
            for view in &report.partitions {
                if direction(view.state) == Some(Direction::In) {
                    sum.records = sum.records.saturating_add(view.records);
                    sum.records_total =
                        sum.records_total.zip(view.records_total).map(|(a, b)| a.saturating_add(b));
                }
                sum.eta_ms = sum.eta_ms.max(view.eta_ms);
            }
        }
        sum.records_total = sum.records_total.filter(|total| *total > 0);
        sum.nodes = nodes;
        sum
    }

    /// True if every node responded and none has anything to move.
    pub fn is_settled(&self) -> bool {
        self.silent == 0 && self.incoming == 0 && self.outgoing == 0
    }
}

/// The direction in which a partition moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    In,
    Out,
}

fn direction(state: TransferState) -> Option<Direction> {
    match state {
        TransferState::Waiting
        | TransferState::NoHolder
        | TransferState::Offered
        | TransferState::Copying
        | TransferState::Closing => Some(Direction::In),
        TransferState::WaitingForOwners
        | TransferState::Releasing
        | TransferState::Grace
        | TransferState::Pushing
        | TransferState::Dropping => Some(Direction::Out),
        TransferState::Held => None,
    }
}

/// State of the comparisons on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterAntiEntropy {
    /// Milliseconds since all replicas were last found equal, on the node that is furthest behind.
    /// Absent if some node has not finished a first round or gave no report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// Keys found to differ and not repaired yet.
    pub keys_behind: u64,
    /// Keys compared one by one since the start of each worker. A key counts at both of its nodes.
    pub keys_compared: u64,
    pub keys_repaired: u64,
    /// Bytes of records moved for repairs.
    pub bytes: u64,
    /// Comparisons in progress.
    pub running: usize,
    /// Partners with which the last comparison failed.
    pub failing: usize,
    /// Nodes whose worker is paused.
    pub paused: usize,
    /// Nodes that gave no report.
    pub silent: usize,
    /// Partitions whose replicas were not all equal in the last comparisons.
    #[serde(default)]
    pub partitions_behind: usize,
    /// The partitions that are furthest behind, the worst first. At most
    /// [`PARTITIONS_BEHIND_SHOWN_MAX`](crate::limits::PARTITIONS_BEHIND_SHOWN_MAX) are listed.
    #[serde(default)]
    pub behind: Vec<PartitionBehind>,
    /// The report of each node.
    pub nodes: Vec<NodeReport<AntiEntropyDocument>>,
}

impl ClusterAntiEntropy {
    /// Sums the reports.
    pub fn of(nodes: Vec<NodeReport<AntiEntropyDocument>>) -> Self {
        let lags: Option<Vec<u64>> = nodes
            .iter()
            .map(|node| node.report.as_ref().and_then(|report| report.lag_ms))
            .collect();
        let peers = || NodeReport::reports(&nodes).flat_map(|report| &report.peers);
        let (partitions_behind, behind) = behind::of(&nodes);
        Self {
            partitions_behind,
            behind,
            lag_ms: lags.and_then(|lags| lags.into_iter().max()),
            keys_behind: NodeReport::reports(&nodes).map(|report| report.keys_behind).sum(),
            keys_compared: peers().map(|peer| peer.keys_compared).sum(),
            keys_repaired: peers().map(|peer| peer.keys_repaired).sum(),
            bytes: peers().map(|peer| peer.bytes).sum(),
            running: peers().filter(|peer| peer.running).count(),
            failing: peers().filter(|peer| peer.error.is_some()).count(),
            paused: NodeReport::reports(&nodes).filter(|report| report.paused).count(),
            silent: NodeReport::silent(&nodes),
            nodes,
        }
    }
}

/// A repair that every node was asked to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRepair {
    /// Its name, the same at every node.
    pub id: String,
    /// Progress: done when every node is done, failed as soon as one node has failed.
    pub state: RepairState,
    /// Keys compared one by one.
    pub keys_compared: u64,
    pub keys_repaired: u64,
    /// Nodes on which it has ended.
    pub ended: usize,
    /// Nodes that gave no report: not reachable, or restarted since.
    pub silent: usize,
    /// The report of each node.
    pub nodes: Vec<NodeReport<RepairDocument>>,
}

impl ClusterRepair {
    /// Sums the reports. A node without a report counts as failed: none of its comparisons can be
    /// relied upon.
    pub fn of(id: String, nodes: Vec<NodeReport<RepairDocument>>) -> Self {
        let silent = NodeReport::silent(&nodes);
        let reports = || NodeReport::reports(&nodes);
        let in_state = |state| reports().filter(|report| report.state == state).count();
        let (done, failed) = (in_state(RepairState::Done), in_state(RepairState::Failed));
        let state = if failed + silent > 0 {
            RepairState::Failed
        } else if done == nodes.len() {
            RepairState::Done
        } else if done + in_state(RepairState::Running) > 0 {
            RepairState::Running
        } else {
            RepairState::Queued
        };
        Self {
            state,
            keys_compared: reports().map(|report| report.keys_compared).sum(),
            keys_repaired: reports().map(|report| report.keys_repaired).sum(),
            ended: done + failed,
            silent,
            id,
            nodes,
        }
    }
}

/// Result of accepting a data loss, from each node that was waiting for the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossAccepted {
    /// Partitions whose loss was accepted, ascending.
    pub partitions: Vec<PartitionId>,
    /// The nodes that had been waiting for them.
    pub nodes: Vec<NodeReport<TransfersDocument>>,
}

/// A reason against stopping a node now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopReasonView {
    /// `writes`, `reads`, `last_holder` or `broken_link`; see [`crate::operators::stopping::StopReason`].
    pub reason: String,
    /// Copies that the objects concerned have (N).
    pub n: u8,
    /// Number of partitions concerned.
    pub partitions: u32,
    /// The first of them.
    pub first: PartitionId,
    /// Number of these partitions that are in this state already, even if the node does not stop.
    pub already: u32,
}

/// Says if a node may stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SafeToStop {
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// True if every partition keeps a reachable quorum of primaries without it.
    pub safe: bool,
    /// Partitions that would lose that quorum.
    pub partitions_at_risk: u32,
    /// The reasons against stopping it.
    pub reasons: Vec<StopReasonView>,
    /// Partitions that are being copied, with this node as one of the sources: stopping it delays
    /// them.
    pub moves_delayed: u32,
    /// Hints it keeps for others: they wait until it is back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hints_kept: Option<u64>,
    /// Nodes that do not respond now.
    pub unreachable: Vec<NodeId>,
    /// Problems of hosts and regions, and legal states that operators should know about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Asks for a page of all records of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordsRequest {
    /// End of the previous page; absent for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<ObjectDto>,
    /// True if a page from fewer than a majority of the holders is good enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

impl From<&RecordsRequest> for PageRequest {
    fn from(request: &RecordsRequest) -> Self {
        Self { for_node: None, after: request.after.clone() }
    }
}

/// Asks one node for the keys that it has of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListRequest {
    /// The node, by id or name.
    pub node: String,
    /// Number of copies: only keys of buckets with this N are listed.
    pub n: u8,
    /// First leaf of the tree that is listed.
    pub first: u16,
    /// Last leaf that is listed; at most [`crate::limits::TREE_LEAVES_MAX`] in all.
    pub last: u16,
    /// End of the previous page; absent for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<ObjectDto>,
}

/// Asks one node for the digest of all it has of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RootRequest {
    /// The node, by id or name.
    pub node: String,
    /// Number of copies: only buckets with this N are included.
    pub n: u8,
}

/// The digest of a partition at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootDocument {
    pub node: NodeId,
    /// State of its tree. Until the tree is complete, the digest is no evidence.
    pub state: TreeState,
    /// The digest; absent while the tree is being built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<TreeDigest>,
}

/// Result of a merge at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedAt {
    pub node: NodeId,
    /// Its name, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Records that it merged durably.
    pub merged: u64,
    /// Records that it did not merge.
    pub failed: u64,
    /// The error of the first of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Result of merging a page back.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MergedDocument {
    /// Records in the page.
    pub records: u64,
    /// Records merged at every replica.
    pub everywhere: u64,
    /// Records merged at a majority; anti-entropy brings them to the rest.
    pub quorum: u64,
    /// Records merged at too few replicas. Merging the page again is harmless and needed.
    pub short: u64,
    /// The result of each node.
    pub nodes: Vec<MergedAt>,
}

#[cfg(test)]
mod tests;
