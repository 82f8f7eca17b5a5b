//! Making a link and keeping it configured: the messages, and the checks before two clusters merge.
//!
//! `atoll region link` reads the [`Profile`] of both clusters, and then takes each [`Step`] on both
//! sides before the next. A link cannot be undone, so it is made only after both probes succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, NodeId};
use crate::limits::REVOKED_KEYS_SHOWN_MAX;
use crate::membership::cluster_view::ClusterView;
use crate::membership::credentials::{Stored, Update};
use crate::membership::links::Link;
use crate::membership::shared_buckets::Offer;
use crate::time::WallMs;
use crate::versions::clock::context::ContextKey;

/// `GET` at a router: the [`Profile`] of its cluster.
pub const PROFILE_PATH: &str = "/v1/region";
/// `PUT` of [`BucketRegions`](super::messages::BucketRegions) at a router or an agent, for the
/// buckets without properties.
pub const DEFAULT_REGIONS_PATH: &str = "/v1/region/bucket-defaults";

/// `POST` of another region, which need not be linked: the [`Profile`].
pub const LINK_PROFILE_PATH: &str = "/v1/link/profile";
/// `POST` of a linked region: the [`RegionConfig`].
pub const LINK_CONFIG_PATH: &str = "/v1/link/config";
/// `POST` of an [`Offer`] of a linked region: an
/// [`Adoption`](crate::membership::shared_buckets::Adoption).
pub const LINK_BUCKETS_PATH: &str = "/v1/link/buckets";

/// `POST` within a cluster. An agent takes an [`AgentRequest`] and returns [`AgentLinks`]; a storage
/// node takes a [`VaultRequest`] and returns [`Unsealed`]; a worker takes a [`Probe`].
pub const LINKS_PATH: &str = "/v1/links";
/// At an agent: `GET` returns its [`Offer`], and `POST` takes an [`AdoptRequest`].
pub const LINKS_BUCKETS_PATH: &str = "/v1/links/buckets";

/// What is checked of a cluster before it is linked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    pub cluster: ClusterId,
    pub cluster_version: ClusterVersion,
    pub time_ms: WallMs,
    /// The `n` of buckets without properties.
    pub default_n: u8,
    /// False only if no replicated bucket has objects.
    pub holds_data: bool,
    /// The regions that are linked and not forgotten.
    pub links: Vec<Link>,
}

impl Profile {
    /// `in_use` are the buckets that have objects; `None` if that is unknown.
    pub fn new(view: &ClusterView, in_use: Option<&BTreeSet<String>>, time_ms: WallMs) -> Self {
        let is_shared = |name: &String| !name.parse().is_ok_and(|b| view.class(&b).is_local());
        Self {
            cluster: view.cluster(),
            cluster_version: view.cluster_version(),
            time_ms,
            default_n: view.defaults().n,
            holds_data: in_use.is_none_or(|names| names.iter().any(is_shared)),
            links: view.links().cloned().collect(),
        }
    }

    pub fn link_to(&self, cluster: ClusterId) -> Option<&Link> {
        self.links.iter().find(|link| link.cluster == cluster)
    }

    /// True if an operator must confirm that this cluster links `other`.
    /// Two clusters with a region in common have merged their data already.
    pub fn needs_confirmation(&self, other: &Self) -> bool {
        let mut theirs = other.links.iter().map(|link| link.cluster).chain([other.cluster]);
        self.holds_data && other.holds_data && theirs.all(|cluster| self.link_to(cluster).is_none())
    }
}

/// A lower bound, in milliseconds, on how far ahead a clock is that read `theirs` during a call.
/// Negative if it is behind. Latency is never mistaken for skew.
pub fn clock_skew_ms((sent, received): (WallMs, WallMs), theirs: WallMs) -> i64 {
    let over = |a: WallMs, b: WallMs| i64::try_from(a.0.saturating_sub(b.0)).unwrap_or(i64::MAX);
    over(theirs, received) - over(sent, theirs)
}

/// What a worker needs to call another region.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub routers: Vec<String>,
    /// The CAs of their certificates, in PEM.
    pub ca: Option<String>,
    pub key: Option<String>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("routers", &self.routers).finish_non_exhaustive()
    }
}

/// The body of `POST /v1/regions/{name}` at a router.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRequest {
    /// The other region.
    pub cluster: ClusterId,
    pub step: Step,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Accept the key with this SHA-256 from the region; if `exclusive`, no earlier one.
    Grant { digest: String, exclusive: bool },
    /// Check that the workers reach the region.
    Probe(Access),
    /// Link the region, or replace the credentials of its link.
    Link(Access),
}

/// Asks a worker if every router of `access` responds as `cluster`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub cluster: ClusterId,
    pub access: Access,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    pub problem: Option<String>,
}

/// The ids of a router's API keys, by a fingerprint of each version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStates {
    pub valid: BTreeMap<String, String>,
    pub revoked: BTreeMap<String, String>,
}

impl KeyStates {
    /// The ids of the keys that are revoked here and valid at `other`.
    pub fn still_valid_at(&self, other: &Self) -> BTreeSet<String> {
        let ids = self.revoked.keys().filter_map(|fingerprint| other.valid.get(fingerprint));
        ids.take(REVOKED_KEYS_SHOWN_MAX).cloned().collect()
    }
}

/// What a region returns to a linked one after each handshake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionConfig {
    /// The signing key is the first. Empty if no storage node has responded.
    pub context_keys: Vec<ContextKey>,
    pub api_keys: KeyStates,
    /// [`Offer::digest`].
    pub buckets: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentRequest {
    Read,
    /// A router leaves these for the worker of its host.
    ApiKeys(KeyStates),
    Update(ClusterId, Update),
    /// These are all linked regions, and [all are finalized](super::finalizing::may_finalize).
    Finalized(BTreeSet<ClusterId>),
    /// See [`set_removed`](crate::membership::links::set_removed).
    Removed {
        cluster: ClusterId,
        sender: NodeId,
        nodes: BTreeSet<NodeId>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentLinks {
    /// The node of the agent's host.
    pub node: NodeId,
    pub stored: Vec<Stored>,
    pub api_keys: KeyStates,
    /// [`Offer::digest`].
    pub buckets: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptRequest {
    pub offer: Offer,
    /// The buckets that have objects; `None` if that is unknown.
    pub in_use: Option<BTreeSet<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VaultRequest {
    Read,
    /// [`Step::Link`].
    Link {
        name: String,
        cluster: ClusterId,
        access: Access,
    },
    /// Stores a link from the settings, for hosts that lack them.
    Share(ClusterId, Access),
    /// Accepts the contexts that a region signs with these keys.
    Accept(ClusterId, Vec<ContextKey>),
}

/// The credentials that a storage node has decrypted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsealed {
    /// The context keys of this cluster, with the signing key first.
    pub context_keys: Vec<ContextKey>,
    /// Only for the worker of the node's own host.
    pub links: BTreeMap<ClusterId, UnsealedLink>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsealedLink {
    pub access: Option<Access>,
    pub by_command: bool,
    /// True if `access` is stored, but under a cluster secret that the node does not have.
    pub is_unreadable: bool,
    pub context_keys: BTreeSet<ContextKey>,
}
