//! Cross-region messages. A worker performs a handshake with a router of the other region, and then
//! sends it the messages that it would send to a storage node, under [`link_path`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::outbox::{Lane, Row};
pub use super::status::{RegionStatus, is_forgotten};
use super::sync::LINK_SYNC_PATH;
use crate::class::Class;
use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, NodeId};
use crate::limits::OUTBOX_PAGE_BYTES_MIN;
use crate::membership::links::{Link, RegionsVersion};
use crate::params::{BucketProps, Reconciliation, Regions};
use crate::repair::messages::reap::{REAP_CHECK_PATH, REAP_PATH};
use crate::repair::messages::tree::{ObjectDto, TREE_DIGESTS_PATH, TREE_KEYS_PATH};
use crate::ring::Partitions;
use crate::time::WallMs;
use crate::versions::messages::replica::REPLICA_BATCH_PATH;
use crate::versions::messages::replica::RecentPuts;

/// `GET` at a router or a worker: a list of [`RegionStatus`]. `DELETE` of a name below it, at a router
/// or an agent, forgets that region. `PUT` of a [`LinkRequest`] there, at an agent, links it.
pub const REGIONS_PATH: &str = "/v1/regions";

/// `POST` of a [`HandshakeRequest`] to a router; returns a [`HandshakeResponse`].
pub const LINK_HELLO_PATH: &str = "/v1/link/hello";
/// As [`TREE_DIGESTS_PATH`]. No subtree may be larger than a partition.
pub const LINK_DIGESTS_PATH: &str = "/v1/link/digests";
/// As [`TREE_KEYS_PATH`].
pub const LINK_KEYS_PATH: &str = "/v1/link/keys";
/// As [`REPLICA_BATCH_PATH`], with reads only or merges only. A merge is done at a quorum.
pub const LINK_RECORDS_PATH: &str = "/v1/link/records";
/// As [`REAP_CHECK_PATH`].
pub const LINK_CHECK_PATH: &str = "/v1/link/check";
/// As [`REAP_PATH`], under any ring.
pub const LINK_REAP_PATH: &str = "/v1/link/reap";

/// `POST` of an [`OutboxRequest`] to a storage node; returns an [`OutboxPage`].
pub const OUTBOX_PATH: &str = "/v1/outbox";

/// The header with the [`Caller`], in every request of a link. It is optional in the handshake.
pub const CALLER_HEADER: &str = "x-atoll-link";

/// The header with the calling node.
pub const CALLER_NODE_HEADER: &str = "x-atoll-link-node";

/// The route of a region for a route of storage nodes.
pub fn link_path(of_node: &str) -> Option<&'static str> {
    match of_node {
        TREE_DIGESTS_PATH => Some(LINK_DIGESTS_PATH),
        TREE_KEYS_PATH => Some(LINK_KEYS_PATH),
        REPLICA_BATCH_PATH => Some(LINK_RECORDS_PATH),
        REAP_CHECK_PATH => Some(LINK_CHECK_PATH),
        REAP_PATH => Some(LINK_REAP_PATH),
        LINK_SYNC_PATH => Some(LINK_SYNC_PATH),
        _ => None,
    }
}

/// The two ends of a link. As text it is the version 1 and the fields, with spaces between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller {
    pub from: ClusterId,
    pub to: ClusterId,
    /// The sender's [`mesh`](super::far::mesh).
    pub mesh: u64,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1 {} {} {}", self.from, self.to, self.mesh)
    }
}

impl FromStr for Caller {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let read = || match text.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["1", from, to, mesh] => Some(Self {
                from: from.parse().ok()?,
                to: to.parse().ok()?,
                mesh: mesh.parse().ok()?,
            }),
            _ => None,
        };
        read().ok_or("expected the version 1, two clusters and a number")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandshakeRequest {
    pub from: ClusterId,
    /// The nodes of that cluster to [refuse](super::removed). Only members state them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force_removed: Option<BTreeSet<NodeId>>,
}

/// The properties of a bucket that should be the same in all regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    pub class: Class,
    pub reconciliation: Reconciliation,
    pub ttl_s: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete_wins: bool,
}

impl Rules {
    pub fn new(class: Class, props: BucketProps, delete_wins: bool) -> Self {
        Self { class, reconciliation: props.reconciliation, ttl_s: props.ttl_s, delete_wins }
    }
}

/// What a region must know of another before it sends anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandshakeResponse {
    pub cluster: ClusterId,
    pub partitions: Partitions,
    /// Its clock, which the router adds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<WallMs>,
    /// The default bucket properties, and the per-bucket overrides.
    pub defaults: Rules,
    pub buckets: BTreeMap<String, Rules>,
    /// True if it has linked the calling cluster.
    pub is_linked: bool,
    /// See [`without_quorum`](super::far::without_quorum).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_quorum: BTreeSet<u8>,
    /// The hosts in its ring. Release 0.10.0 does not state them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hosts: Option<usize>,
    /// True while an owner there lacks a partition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_moving: bool,
    /// Decides which formats the region reads.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
    /// The version that it and its [other links](super::finalizing) have.
    #[serde(flatten)]
    pub regions: RegionsVersion,
    /// Its links, including forgotten ones: at most [`LINKS_KNOWN_MAX`](crate::limits::LINKS_KNOWN_MAX).
    #[serde(default)]
    pub links: Vec<Link>,
    /// Its nodes that other regions must [refuse](super::removed).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub force_removed: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkRequest {
    pub cluster: ClusterId,
    /// The version of that cluster.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
}

/// The body of `PUT /v1/buckets/{bucket}/regions`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketRegions {
    pub regions: Regions,
}

/// A row of the outbox with its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting(pub ObjectDto, pub Row);

/// Acknowledges the previous page, and requests the next. If the fresh lane is empty, the request
/// long-polls briefly for a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxRequest {
    pub region: ClusterId,
    pub lane: Lane,
    /// Bytes of the records of the page that is asked for.
    pub bytes: usize,
    /// [`OutboxPage::next`] and [`OutboxPage::read_at`] of the page before.
    pub after: Option<ObjectDto>,
    pub read_at: WallMs,
    /// Its rows that the region has now, and those that it has refused. Others stay as they are.
    pub sent: Vec<Waiting>,
    pub refused: Vec<Waiting>,
}

impl OutboxRequest {
    /// The request for the first page.
    pub fn first(region: ClusterId, lane: Lane) -> Self {
        let (sent, refused) = (Vec::new(), Vec::new());
        Self {
            region,
            lane,
            bytes: OUTBOX_PAGE_BYTES_MIN,
            after: None,
            read_at: WallMs(0),
            sent,
            refused,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxPage {
    /// As many as [`page_len`](super::outbox::page_len) allows.
    pub rows: Vec<Waiting>,
    /// For each row, the puts since its first unsent write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub puts: Vec<RecentPuts>,
    /// The end of this page; `None` at the end of the lane.
    pub next: Option<ObjectDto>,
    pub read_at: WallMs,
    /// Rows of the region in both lanes.
    pub waiting: u64,
    /// True if the store has a [gap](super::recovery::Gap).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_gap: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_has_a_fixed_text() {
        let caller = Caller { from: ClusterId(1), to: ClusterId(2), mesh: 3 };
        let text = format!("1 {0}1 {0}2 3", "0".repeat(31));
        assert_eq!((caller.to_string(), text.parse()), (text.clone(), Ok(caller)));
        assert!(text.replacen('1', "2", 1).parse::<Caller>().is_err());
    }
}
