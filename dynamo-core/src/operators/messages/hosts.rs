//! The state of the hosts: the report of a storage node, and the response to clients.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, StoreId};
use crate::membership::capacity::Disk;
use crate::operators::messages::operations::NodeReport;
use crate::operators::store_status::StoreStatus;

/// `GET` at a storage node; returns a [`HostDocument`].
pub const HOST_PATH: &str = "/v1/host";

/// `GET` at a router; returns [`ClusterHosts`].
pub const HOSTS_PATH: &str = "/v1/cluster/hosts";

/// Version, capacity and content of one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostDocument {
    /// The version of its storage node.
    pub version: String,
    /// The state of its store.
    pub store: StoreStatus,
    /// The reason why it keeps damaged files that it would be better off without, and the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_obstacle: Option<String>,
    /// Names of the problems that no other field shows: see [`crate::operators::hosts::Problem`].
    /// Unknown ones are ignored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<String>,
    /// The id of its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_id: Option<StoreId>,
    /// Size of the file system of its data; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// Free bytes of that file system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
    /// Bytes of the files of its storage node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_bytes: Option<u64>,
    /// Bytes of the free pages in those files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reclaimable_bytes: Option<u64>,
    /// Time since its agent last responded.
    #[serde(default)]
    pub agent_silent_ms: u64,
    /// The reason why it has not joined the ring, if it is configured to join by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_obstacle: Option<String>,
    /// Fingerprints of the cluster secrets that it accepts. It signs with the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secret_fingerprints: Vec<String>,
    /// Its certificates that expire soon.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expiry_warnings: Vec<String>,
    /// The peers that its failure detector takes for down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub down_peers: Vec<NodeId>,
    /// What holds its settled time back, if that is clearly late.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settling_warning: Option<String>,
    /// Objects of which it has a copy.
    pub objects: u64,
    /// Bytes of their values.
    pub bytes: u64,
    /// True while it counts them in the background.
    pub counting: bool,
    /// Requests that it has coordinated since its start: gets, puts and deletes.
    pub requests: u64,
    pub gets: u64,
    pub puts: u64,
    pub deletes: u64,
    /// Those that have failed through no fault of the client.
    pub failed: u64,
}

impl HostDocument {
    /// Its disk; `None` if it is unknown.
    pub fn disk(&self) -> Option<Disk> {
        let reclaimable = self.reclaimable_bytes.unwrap_or(0);
        Some(Disk {
            total: self.disk_bytes?,
            free: self.free_bytes?.saturating_add(reclaimable),
            data: self.data_bytes?.saturating_sub(reclaimable),
        })
    }
}

/// A reason why a host cannot do all of its job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostProblem {
    pub node: NodeId,
    pub name: String,
    /// A stable name of its kind: see [`crate::operators::hosts::Problem`].
    pub problem: String,
    /// The consequence and the remedy, for people.
    pub detail: String,
}

/// Version, capacity and content of all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHosts {
    /// The hosts that may hold data, by id.
    pub nodes: Vec<NodeReport<HostDocument>>,
    /// Their problems, and those of running hosts that are not members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<HostProblem>,
}

/// `GET` at a storage node; returns a [`HintsDocument`].
pub const HINTS_PATH: &str = "/v1/hints";

/// The hints that a node keeps for one other node.
#[derive(Debug, Serialize, Deserialize)]
pub struct TargetHints {
    /// The node that the hints are for.
    pub node: NodeId,
    /// Number of hints.
    pub hints: u64,
    pub bytes: u64,
}

/// All hints of a node.
#[derive(Debug, Serialize, Deserialize)]
pub struct HintsDocument {
    /// Number of hints.
    pub hints: u64,
    pub bytes: u64,
    /// Per target.
    pub targets: Vec<TargetHints>,
    /// This host's clock, in milliseconds. An operator who asks all nodes sees the differences
    /// between clocks.
    #[serde(default)]
    pub clock_ms: u64,
}
