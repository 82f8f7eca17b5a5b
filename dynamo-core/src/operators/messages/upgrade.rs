//! The state of an upgrade: the release of each process, and the cluster version that it knows.

use serde::{Deserialize, Serialize};

use super::log_level::ProcessName;
use crate::cluster_version::{ClusterVersion, RELEASE};
use crate::id::NodeId;
use crate::ring::RingVersion;

/// `GET` at a router: an [`UpgradeStatus`].
pub const UPGRADE_PATH: &str = "/v1/cluster/upgrade";

/// `GET` at an agent, a storage node or a worker: a [`ProcessVersion`].
pub const VERSION_PATH: &str = "/v1/version";

/// The versions of one process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessVersion {
    pub release: String,
    /// The highest cluster version that it supports.
    pub supports: ClusterVersion,
    /// The cluster version that it knows.
    pub cluster_version: ClusterVersion,
    /// The node of an agent. Releases before 0.10.0 do not state it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The membership history that an agent knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ring: Option<RingVersion>,
    /// True if a router of an older release gets its ring from this agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub older_router: bool,
    /// True if this agent has just started, so that its routers may not have reconnected yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starting: bool,
}

impl ProcessVersion {
    /// A process of this build that knows `cluster_version`.
    pub fn new(cluster_version: ClusterVersion) -> Self {
        let (release, supports) = (RELEASE.to_owned(), ClusterVersion::LATEST);
        Self {
            release,
            supports,
            cluster_version,
            node: None,
            ring: None,
            older_router: false,
            starting: false,
        }
    }
}

/// How far one process is in an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessState {
    /// It runs an older release.
    Older,
    /// Its release is unknown.
    Unreachable,
    /// Its agent has just started, or knows other members than the responding router. A router or
    /// a host may have been missed.
    Syncing,
    /// It supports the latest cluster version.
    Upgraded,
    /// It uses the latest cluster version.
    Finalized,
}

impl ProcessState {
    /// Its word in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Older => "older",
            Self::Unreachable => "unreachable",
            Self::Syncing => "syncing",
            Self::Upgraded => "upgraded",
            Self::Finalized => "finalized",
        }
    }
}

/// One process of one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUpgrade {
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    pub process: ProcessName,
    pub state: ProcessState,
    /// Absent if the process does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
}

/// The state of the upgrade of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStatus {
    pub cluster_version: ClusterVersion,
    /// The highest cluster version that the responding router supports.
    pub latest: ClusterVersion,
    /// True if the cluster has that version.
    pub finalized: bool,
    /// What prevents finalizing, each with its remedy. After finalizing, the hosts that need help.
    pub obstacles: Vec<String>,
    /// The processes of all members, leaving nodes and candidates, by name.
    pub processes: Vec<ProcessUpgrade>,
}
