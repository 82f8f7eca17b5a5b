//! The ring snapshot: one JSON document with all that a process needs to route requests and to know
//! its peers. The membership agent serves it at [`RING_PATH`], and the router under the same path.
//! Processes that work with it cache it on disk.
//!
//! A snapshot is only read, never passed on, so readers skip fields that they do not know. Clients
//! and processes of an earlier release can work with the ring of a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Deserializer, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::by_bucket::ByBucket;
use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, Incarnation, NodeId, StoreId};
use crate::membership::api_keys::KeyFacts;
use crate::membership::links::{Link, RegionsVersion};
use crate::membership::member::{Addresses, MemberStatus};
use crate::membership::registers::Feed;
use crate::membership::state::NodeState;
use crate::params::{BucketProps, Durability, Quorum, Reconciliation, WriteQuorum};
use crate::ring::{PartitionSet, Partitions, RingVersion};

/// `GET`; returns a [`RingSnapshot`] with an `ETag`. With `?wait_ms=` and `If-None-Match` the
/// response waits for a change: 200 after a change, 304 at the end of the wait. 503 `not_ready`
/// before the cluster has been founded.
pub const RING_PATH: &str = "/v1/ring";

/// The form of [`RingSnapshot`] that this build reads and writes.
pub const RING_FORMAT: u32 = 1;

/// One node in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Its identity.
    pub id: NodeId,
    /// Its name, unique among members.
    pub name: String,
    /// Its failure domain; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its capacity in relation to the others.
    pub weight: u32,
    /// Addresses of its processes.
    #[serde(deserialize_with = "AnyAddresses::deserialize")]
    pub addresses: Addresses,
    /// Its role in the ring.
    pub status: MemberStatus,
    /// Incarnation of its storage process; 0 while unknown.
    #[serde(default)]
    pub incarnation: Incarnation,
    /// The partitions of which it holds all that it should, or else a part that it should give up;
    /// absent for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds: Option<PartitionSet>,
    /// The partitions that it holds of each bucket; absent if it has not reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<ByBucket<PartitionSet>>,
    /// Its present store; absent while unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_id: Option<StoreId>,
    /// The store with which it founded the cluster; absent if it did not. Only this store counts as
    /// holding everything that the node owned at the founding, as there was no data yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding_store: Option<StoreId>,
    /// Its present actor epoch; 0 while unknown.
    #[serde(default)]
    pub epoch: u64,
}

impl NodeInfo {
    /// A node that is known only from its own state.
    pub fn candidate(state: &NodeState) -> Self {
        let store = state.store.as_ref();
        Self {
            id: state.node,
            name: state.name.clone(),
            zone: state.zone.clone(),
            weight: state.weight,
            addresses: state.addresses.clone(),
            status: MemberStatus::Candidate,
            incarnation: store.map(|store| store.incarnation).unwrap_or_default(),
            holds: None,
            buckets: None,
            store_id: store.map(|store| store.store_id),
            founding_store: None,
            epoch: store.map_or(0, |store| store.epoch),
        }
    }
}

/// The whole view of a cluster. Nodes are sorted by id; owners are indexes into them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingSnapshot {
    /// [`RING_FORMAT`].
    pub format: u32,
    pub cluster: ClusterId,
    /// Decides which formats may be written.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
    pub version: RingVersion,
    /// Number of partitions.
    pub partitions: Partitions,
    /// Number of consecutive ring positions that are on distinct nodes and zones if possible.
    pub spacing: u8,
    /// Every node that is known: members, candidates and former members.
    pub nodes: Vec<NodeInfo>,
    /// Owner of every partition as an index into `nodes`.
    pub owners: Vec<Option<u32>>,
    /// Properties of buckets that have none of their own.
    #[serde(deserialize_with = "AnyProps::deserialize")]
    pub defaults: BucketProps,
    /// Properties of the other buckets.
    #[serde(deserialize_with = "any_buckets")]
    pub buckets: BTreeMap<String, BucketProps>,
    /// Buckets whose objects stay in this region.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub local_buckets: BTreeSet<String>,
    /// True if the objects of buckets without properties stay in this region too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local_by_default: bool,
    /// Changes whenever the credentials of a link do. Processes then read them from their agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links_revision: Option<u64>,
    /// Buckets in which a delete wins over every write that has not seen it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub delete_wins: BTreeSet<String>,
    /// The touch interval of each bucket that has one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub touch_interval_s: BTreeMap<String, u32>,
    /// The change feed of each bucket that has one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub feeds: BTreeMap<String, Feed>,
    /// The nodes that were removed without handing over their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub force_removed: BTreeSet<NodeId>,
    /// The other regions, forgotten ones included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The version at which all linked regions were seen.
    #[serde(flatten)]
    pub regions: RegionsVersion,
    /// Hybrid time of the latest change of any bucket's properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets_changed: Option<u64>,
}

impl RingSnapshot {
    /// A ring without nodes and owners, and with the default bucket properties.
    pub fn empty(cluster: ClusterId, version: RingVersion, partitions: Partitions) -> Self {
        Self {
            format: RING_FORMAT,
            cluster,
            cluster_version: ClusterVersion::default(),
            version,
            partitions,
            spacing: BucketProps::default().n,
            nodes: Vec::new(),
            owners: partitions.iter().map(|_| None).collect(),
            defaults: BucketProps::default(),
            buckets: BTreeMap::new(),
            local_buckets: BTreeSet::new(),
            local_by_default: false,
            links_revision: None,
            delete_wins: BTreeSet::new(),
            touch_interval_s: BTreeMap::new(),
            feeds: BTreeMap::new(),
            force_removed: BTreeSet::new(),
            links: Vec::new(),
            regions: RegionsVersion::default(),
            buckets_changed: None,
        }
    }

    /// A tag that changes whenever anything in the snapshot does: ring version and content hash.
    pub fn etag(&self, encoded: &[u8]) -> String {
        format!("\"{}-{:016x}\"", self.version, xxh3_64(encoded))
    }
}

/// The present IP addresses of hosts by their names. They stand beside a [`RingSnapshot`], in the
/// same document: name servers may keep the former address of a restarted host for a while.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostAddresses {
    /// A host is absent if its name resolves to its address, as far as is known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub host_addresses: BTreeMap<String, IpAddr>,
}

/// The response body of [`RING_PATH`].
#[derive(Debug, Clone, Copy, Serialize)]
pub struct RingDocument<'a> {
    #[serde(flatten)]
    pub snapshot: &'a RingSnapshot,
    #[serde(flatten)]
    pub hosts: &'a HostAddresses,
    #[serde(flatten)]
    pub keys: &'a RingKeys,
}

/// The part of a [`RingDocument`] that an agent gives only to routers and storage nodes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RingKeys {
    #[serde(default, skip_serializing_if = "KeyFacts::is_empty")]
    pub api_keys: KeyFacts,
}

/// [`Addresses`] of this or a later release: unknown fields are skipped. [`Addresses`] itself
/// refuses them, because it is also stored, hashed and passed on.
#[derive(Deserialize)]
#[serde(remote = "Addresses", default = "Addresses::default")]
struct AnyAddresses {
    router: Option<String>,
    storage: Option<String>,
    membership: Option<String>,
    worker: Option<String>,
}

/// [`BucketProps`], in the same way.
#[derive(Deserialize)]
#[serde(remote = "BucketProps", default = "BucketProps::default")]
struct AnyProps {
    n: u8,
    r: Quorum,
    w: WriteQuorum,
    pr: u8,
    pw: u8,
    reconciliation: Reconciliation,
    durability: Durability,
    ttl_s: u64,
    notfound_ok: bool,
}

fn any_buckets<'de, D>(deserializer: D) -> Result<BTreeMap<String, BucketProps>, D::Error>
where
    D: Deserializer<'de>,
{
    #[derive(Deserialize)]
    struct Any(#[serde(deserialize_with = "AnyProps::deserialize")] BucketProps);
    let buckets = BTreeMap::<String, Any>::deserialize(deserializer)?;
    Ok(buckets.into_iter().map(|(name, Any(props))| (name, props)).collect())
}
