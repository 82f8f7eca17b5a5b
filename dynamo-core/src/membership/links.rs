//! The other regions that this cluster is linked with, and those that it has forgotten.
//!
//! *Facts* describe a link: that it was made, that the other region reads CRDTs in their second
//! format, and that it was forgotten. A fact is a register of
//! a bucket without properties, under a name that no bucket can have. So it is stored and gossiped as
//! these are. One more register has the nodes that the other region has force-removed.
//!
//! Invariant: facts are only added. A forgotten cluster stays forgotten, in any order of gossip.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::buckets::DEFAULTS;
use super::credentials::{self, Slot};
use super::registers::{BucketEntry, Registers};
use super::view::{Delta, Membership};
use crate::cluster_version::{ClusterVersion, Format, OLDEST_PEER_RELEASE};
use crate::id::{ClusterId, NodeId};
use crate::limits::{
    LINK_ACCESS_BYTES_MAX, LINKS_KNOWN_MAX, LINKS_MAX, NODES_EVER_MAX, REGION_NAME_BYTES_MAX,
};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// The fact `_linked.CLUSTER.NAME`.
const LINKED: &str = "_linked.";

/// The fact `_crdt2.CLUSTER`. Without it, a host of 0.9.0 writes the first format of CRDTs, and
/// ignores `delete_wins`.
const SECOND_CRDT: &str = "_crdt2.";

/// The fact `_forgotten.CLUSTER`.
const FORGOTTEN: &str = "_forgotten.";

/// The register `_removed.CLUSTER`.
const REMOVED: &str = "_removed.";

/// The fact that all regions have cluster version 8. Agents of 0.9.0 refuse it, so a cluster at version 7
/// never has it.
const FINALIZED: &str = "_regions.8";

/// Another region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Its name in the settings of this cluster.
    pub name: String,
    pub cluster: ClusterId,
    /// True if an operator has given it up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    /// False only for a link from before 0.4.0 that has not been up since both regions were finalized.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_second_crdt: bool,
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
pub(super) const AWAITS_REGIONS: &str = "region-local objects have the formats of cluster version 8, \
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

fn removed(register: &str) -> Option<ClusterId> {
    register.strip_prefix(REMOVED)?.parse().ok()
}

/// True if the register with this name describes regions rather than a bucket.
pub(super) fn is_fact(register: &str) -> bool {
    linked(register).is_some()
        || forgotten(register).or(second_crdt(register)).or(removed(register)).is_some()
        || Slot::parse(register).is_some()
        || register == DEFAULTS
        || register == FINALIZED
}

pub(super) fn are_finalized(registers: &Registers) -> bool {
    registers.buckets.contains_key(FINALIZED)
}

/// Notes that the regions `seen` [have version 8](crate::regions::version7). `None` if that is known, or
/// if this cluster has another link by now.
pub fn finalize(view: &Membership, seen: &BTreeSet<ClusterId>, wall: WallMs) -> Option<Delta> {
    let known = links(view.registers());
    let has_seen_all = known.iter().all(|link| link.forgotten || seen.contains(&link.cluster));
    let is_due = has_seen_all && awaits_regions(view);
    facts(view, is_due.then(|| FINALIZED.to_owned()), wall)
}

/// True if region-local buckets have the records of version 8, and shared ones must not.
pub(super) fn awaits_regions(view: &Membership) -> bool {
    view.cluster_version().allows(Format::SettledMerges)
        && !are_finalized(view.registers())
        && links(view.registers()).iter().any(|link| !link.forgotten)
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
        reads_second_crdt: registers.buckets.contains_key(&format!("{SECOND_CRDT}{cluster}")),
        force_removed: force_removed(cluster).unwrap_or_default(),
    };
    let mut links: Vec<Link> = names().filter_map(|name| linked(name)).map(link).collect();
    links.dedup_by_key(|link| link.cluster);
    links
}

/// Checks that this cluster can exchange records with a region at `version`.
pub fn check_version(version: ClusterVersion) -> Result<(), LinkError> {
    if version.is_current() { Ok(()) } else { Err(LinkError::RegionNotFinalized(version)) }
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
    let format = format!("{SECOND_CRDT}{cluster}");
    match known.iter().find(|link| link.cluster == cluster) {
        Some(link) if link.forgotten => return Err(LinkError::Forgotten(cluster)),
        Some(link) if link.name != name => return Err(LinkError::OtherName(link.name.clone())),
        Some(link) => return Ok(facts(view, (!link.reads_second_crdt).then_some(format), wall)),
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
    // A cluster without links writes version 8 already, and must not go back.
    let is_finalized =
        view.cluster_version().allows(Format::SettledMerges) && active().count() == 0;
    let names = [format, format!("{LINKED}{cluster}.{name}")].into_iter();
    Ok(facts(view, names.chain(is_finalized.then(|| FINALIZED.to_owned())), wall))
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
