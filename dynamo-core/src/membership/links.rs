//! The other regions that this cluster is linked with, and those that it has forgotten.
//!
//! *Facts* describe the links: that one was made, that it was forgotten, and that all regions have a
//! cluster version. A fact is a register of a bucket without properties, under a name that no bucket can
//! have. So it is stored and gossiped as these are. One more register has the nodes that the other region
//! has force-removed.
//!
//! Invariant: facts are only added. A forgotten cluster stays forgotten, in any order of gossip.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::buckets::DEFAULTS;
use super::credentials::{self, Slot};
use super::registers::{BucketEntry, Registers};
use super::view::{Delta, Membership};
use crate::cluster_version::{ClusterVersion, OLDEST_PEER_RELEASE};
use crate::id::{ClusterId, NodeId};
use crate::limits::{
    LINK_ACCESS_BYTES_MAX, LINKS_KNOWN_MAX, LINKS_MAX, NODES_EVER_MAX, REGION_NAME_BYTES_MAX,
};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// The fact `_linked.CLUSTER.NAME`.
const LINKED: &str = "_linked.";

/// The fact `_crdt2.CLUSTER`. Every new link has it. With the stamp of the link, it tells
/// [that from an older one](Link::made_finalized).
const SECOND_CRDT: &str = "_crdt2.";

/// The fact `_forgotten.CLUSTER`.
const FORGOTTEN: &str = "_forgotten.";

/// The register `_removed.CLUSTER`.
const REMOVED: &str = "_removed.";

/// The fact `_regions.VERSION`: all regions have this cluster version. Agents that do not support the
/// version refuse the fact, so no cluster has it before that version.
const REGIONS: &str = "_regions.";

/// The cluster version of several regions, as rings and handshakes state it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionsVersion {
    /// True from version 8 on. Release 0.10.0 knows only this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    regions_finalized: bool,
    /// Any later version.
    #[serde(skip_serializing_if = "Option::is_none")]
    regions_version: Option<ClusterVersion>,
}

impl RegionsVersion {
    pub fn of(version: ClusterVersion) -> Self {
        Self {
            regions_finalized: version >= ClusterVersion::V0_10,
            regions_version: (version > ClusterVersion::V0_10).then_some(version),
        }
    }

    pub fn version(self) -> ClusterVersion {
        let flagged = self.regions_finalized.then_some(ClusterVersion::V0_10);
        self.regions_version.or(flagged).unwrap_or_default()
    }
}

/// Another region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Its name in the settings of this cluster.
    pub name: String,
    pub cluster: ClusterId,
    /// True if an operator has given it up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    /// True if both clusters were finalized when it was made, so it has always replicated properties.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub made_finalized: bool,
    /// Its nodes that are [refused](crate::regions::removed) here; at most [`NODES_EVER_MAX`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub force_removed: BTreeSet<NodeId>,
}

impl Link {
    /// The id under which the whole region takes part in comparisons and removals, like one node.
    pub fn as_node(&self) -> NodeId {
        NodeId(self.cluster.0)
    }
}

/// Why a region-local bucket cannot be shared yet.
pub(super) const AWAITS_REGIONS: &str = "region-local objects have the formats of this cluster version, \
    which a linked region may not read yet; run `atoll upgrade finalize` in all regions first";

/// Why a link is not made or forgotten.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    #[error("the cluster has not been founded")]
    NotFounded,
    #[error(
        "the region has cluster version {0}, so it may not read what this cluster writes; upgrade it \
         to {OLDEST_PEER_RELEASE} or later, and run `atoll upgrade finalize` there"
    )]
    RegionNotFinalized(ClusterVersion),
    #[error("the URLs, CA and key of a link must not exceed {LINK_ACCESS_BYTES_MAX} bytes")]
    TooLarge,
    #[error("a region name must be 1 to {REGION_NAME_BYTES_MAX} characters from a-z 0-9 - _")]
    Name,
    #[error("the region's router URLs point to this cluster")]
    Itself,
    #[error(
        "the cluster {0} was forgotten, and may have objects that were deleted since; wipe and \
         recreate it before linking it again"
    )]
    Forgotten(ClusterId),
    #[error(
        "the region '{name}' is the cluster {cluster}, but a different cluster responds; if the original \
         is permanently lost, run: atoll region forget {name}"
    )]
    NameTaken { name: String, cluster: ClusterId },
    #[error("this cluster is linked as the region '{0}', and keeps that name")]
    OtherName(String),
    #[error("a cluster has at most {LINKS_MAX} links, and remembers {LINKS_KNOWN_MAX}")]
    TooMany,
    #[error("{AWAITS_REGIONS}")]
    AwaitsRegions,
    #[error("no region has this name")]
    Unknown,
}

/// Checks the name of a region.
pub fn check_name(name: &str) -> Result<(), LinkError> {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'_');
    let fits = (1..=REGION_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(plain);
    if fits { Ok(()) } else { Err(LinkError::Name) }
}

fn linked(register: &str) -> Option<(ClusterId, &str)> {
    let (cluster, name) = register.strip_prefix(LINKED)?.split_once('.')?;
    check_name(name).ok()?;
    Some((cluster.parse().ok()?, name))
}

fn forgotten(register: &str) -> Option<ClusterId> {
    register.strip_prefix(FORGOTTEN)?.parse().ok()
}

fn second_crdt(register: &str) -> Option<ClusterId> {
    register.strip_prefix(SECOND_CRDT)?.parse().ok()
}

fn version_of_regions(register: &str) -> Option<ClusterVersion> {
    let version = ClusterVersion(register.strip_prefix(REGIONS)?.parse().ok()?);
    (ClusterVersion::V0_10..=ClusterVersion::LATEST).contains(&version).then_some(version)
}

fn removed(register: &str) -> Option<ClusterId> {
    register.strip_prefix(REMOVED)?.parse().ok()
}

/// True if the register with this name describes regions rather than a bucket.
pub(super) fn is_fact(register: &str) -> bool {
    linked(register).is_some()
        || forgotten(register).or(second_crdt(register)).or(removed(register)).is_some()
        || Slot::parse(register).is_some()
        || register == DEFAULTS
        || version_of_regions(register).is_some()
}

/// The highest version at which all linked regions were seen.
pub(super) fn regions_version(registers: &Registers) -> ClusterVersion {
    registers.buckets.keys().filter_map(|name| version_of_regions(name)).max().unwrap_or_default()
}

/// See [`ClusterView::shared_version`](super::cluster_view::ClusterView::shared_version).
pub fn shared_version(view: &Membership) -> ClusterVersion {
    if links(view.registers()).iter().all(|link| link.forgotten) {
        return view.cluster_version();
    }
    view.cluster_version().min(regions_version(view.registers()))
}

/// Checks that this cluster can exchange records with a region at `version`.
pub fn check_version(version: ClusterVersion) -> Result<(), LinkError> {
    version.is_current().ok_or(LinkError::RegionNotFinalized(version))
}

/// The fact that all regions count as having `version`.
pub(crate) fn at_version(view: &Membership, version: ClusterVersion, wall: WallMs) -> Delta {
    facts(view, [format!("{REGIONS}{version}")], wall).unwrap_or_default()
}

/// Notes that the regions `seen` [have the version of this cluster](crate::regions::finalizing). `None` if
/// that is known, or if this cluster has another link by now.
pub fn finalize(view: &Membership, seen: &BTreeSet<ClusterId>, wall: WallMs) -> Option<Delta> {
    let known = links(view.registers());
    let has_seen_all = known.iter().all(|link| link.forgotten || seen.contains(&link.cluster));
    let is_due = has_seen_all && view.cluster_version().is_finalized() && awaits_regions(view);
    is_due.then(|| at_version(view, view.cluster_version(), wall))
}

/// True if region-local buckets may have formats that shared ones must not.
pub(super) fn awaits_regions(view: &Membership) -> bool {
    shared_version(view) < view.cluster_version()
}

pub(super) fn is_forgotten(registers: &Registers, cluster: ClusterId) -> bool {
    registers.buckets.contains_key(&format!("{FORGOTTEN}{cluster}"))
}

/// All links, by cluster. If two agents have linked one cluster under two names, the first counts.
pub(super) fn links(registers: &Registers) -> Vec<Link> {
    let names = || registers.buckets.keys();
    let gone: BTreeSet<ClusterId> = names().filter_map(|name| forgotten(name)).collect();
    let stamp = |name: String| registers.buckets.get(&name).map(|entry| entry.stamp);
    // Only a link between finalized clusters writes both facts at once, with one timestamp.
    let is_linked_with_second_crdt = |cluster: ClusterId, name: &str| {
        stamp(format!("{SECOND_CRDT}{cluster}")) == stamp(format!("{LINKED}{cluster}.{name}"))
    };
    let force_removed = |cluster: ClusterId| {
        let entry = registers.buckets.get(&format!("{REMOVED}{cluster}"))?;
        (!gone.contains(&cluster)).then(|| entry.force_removed.clone())
    };
    let link = |(cluster, name): (ClusterId, &str)| Link {
        name: name.to_owned(),
        cluster,
        forgotten: gone.contains(&cluster),
        made_finalized: is_linked_with_second_crdt(cluster, name),
        force_removed: force_removed(cluster).unwrap_or_default(),
    };
    let mut links: Vec<Link> = names().filter_map(|name| linked(name)).map(link).collect();
    links.dedup_by_key(|link| link.cluster);
    links
}

/// Links `cluster`, which has the cluster version `version`, as the region `name`. `None` if that
/// is known already.
pub fn link(
    view: &Membership,
    name: &str,
    cluster: ClusterId,
    version: ClusterVersion,
    wall: WallMs,
) -> Result<Option<Delta>, LinkError> {
    check_name(name)?;
    if view.cluster() == Some(cluster) {
        return Err(LinkError::Itself);
    }
    check_version(version)?;
    let known = links(view.registers());
    match known.iter().find(|link| link.cluster == cluster) {
        Some(link) if link.forgotten => return Err(LinkError::Forgotten(cluster)),
        Some(link) if link.name != name => return Err(LinkError::OtherName(link.name.clone())),
        Some(_) => return Ok(None),
        None => {}
    }
    let active = || known.iter().filter(|link| !link.forgotten);
    if let Some(link) = active().find(|link| link.name == name) {
        return Err(LinkError::NameTaken { name: name.to_owned(), cluster: link.cluster });
    }
    if active().count() >= LINKS_MAX || known.len() >= LINKS_KNOWN_MAX {
        return Err(LinkError::TooMany);
    }
    view.cluster().ok_or(LinkError::NotFounded)?;
    // A cluster without links writes its own version already, and must not go back.
    let version = (active().count() == 0).then(|| format!("{REGIONS}{}", view.cluster_version()));
    let names = [format!("{SECOND_CRDT}{cluster}"), format!("{LINKED}{cluster}.{name}")];
    Ok(facts(view, names.into_iter().chain(version), wall))
}

/// Forgets the region `name`, and erases its credentials. `None` if it is forgotten already.
pub fn forget(view: &Membership, name: &str, wall: WallMs) -> Result<Option<Delta>, LinkError> {
    let mut known = links(view.registers());
    known.retain(|link| link.name == name);
    if known.is_empty() {
        return Err(LinkError::Unknown);
    }
    let active = known.iter().filter(|link| !link.forgotten);
    let erased = active.clone().flat_map(|link| credentials::names(view.registers(), link.cluster));
    Ok(facts(view, active.map(|link| format!("{FORGOTTEN}{}", link.cluster)).chain(erased), wall))
}

/// Stores the force-removed `nodes` of `cluster`, as its node `sender` states them. `None` if they are
/// known, or if the statement does not count.
pub fn set_removed(
    view: &Membership,
    cluster: ClusterId,
    sender: NodeId,
    nodes: BTreeSet<NodeId>,
    wall: WallMs,
) -> Option<Delta> {
    let name = format!("{REMOVED}{cluster}");
    let mut all = links(view.registers()).into_iter();
    let known = all.find(|link| link.cluster == cluster && !link.forgotten)?.force_removed;
    if nodes.len() > NODES_EVER_MAX || known == nodes || known.contains(&sender) {
        return None;
    }
    let mut stamp = view.stamp(wall);
    if nodes.is_subset(&known) {
        // The least stamp, so that it loses against a removal that this agent has not received.
        stamp.at = Hlc::after(view.registers().buckets.get(&name)?.stamp.at, WallMs(0));
    }
    let entry = BucketEntry { force_removed: nodes, ..BucketEntry::empty(stamp) };
    Some(Delta { buckets: [(name, entry)].into(), ..Delta::default() })
}

fn facts(
    view: &Membership,
    names: impl IntoIterator<Item = String>,
    wall: WallMs,
) -> Option<Delta> {
    let entry = BucketEntry::empty(view.stamp(wall));
    let buckets = names.into_iter().map(|name| (name, entry.clone())).collect();
    Some(Delta { buckets, ..Delta::default() }).filter(|delta| !delta.is_empty())
}
