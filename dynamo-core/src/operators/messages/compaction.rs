//! The sizes of the files of storage nodes, and their compaction.

use serde::{Deserialize, Serialize};

use crate::operators::messages::operations::NodeReport;

/// At a storage node `GET` returns a [`CompactionDocument`], and `POST` starts a compaction first.
/// At a router both return a [`ClusterCompaction`], and `POST` takes a [`CompactionRequest`].
pub const COMPACTION_PATH: &str = "/v1/admin/compaction";

/// Starts the compaction of one node. It takes disk time from requests, so nodes take turns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompactionRequest {
    /// The node, by name or id.
    pub node: String,
}

/// The files of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionDocument {
    /// Bytes that the files take on the disk.
    pub file_bytes: u64,
    /// Bytes of their pages in use. A compaction returns at least the rest.
    pub used_bytes: u64,
    /// Free bytes without which a compaction is refused.
    pub room_needed: u64,
    /// Free bytes of the disk.
    pub room_free: u64,
    /// The finished percentage of the running compaction; absent if none runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u8>,
    /// The last compaction since the process started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<CompactionEnd>,
}

/// The end of a compaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionEnd {
    pub took_ms: u64,
    /// Bytes of the files on the disk.
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// The reason why it did not finish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The files of the nodes that were asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCompaction {
    pub nodes: Vec<NodeReport<CompactionDocument>>,
}
