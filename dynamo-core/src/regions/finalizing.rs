//! Links between regions whose cluster versions differ.
//!
//! A cluster writes the formats of a new version to its shared buckets only when it has seen that version
//! in all regions ([`may_finalize`]). It then keeps that fact forever.
//!
//! Invariant: a cluster sends nothing to a region that may not read its shared buckets. Comparisons pass
//! records on, so it makes no link with a neighbor of such a region either.

use std::collections::BTreeSet;

use super::messages::HandshakeResponse;
use crate::cluster_version::ClusterVersion;
use crate::id::ClusterId;
use crate::membership::cluster_view::ClusterView;

/// Why two regions must not exchange records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VersionRefusal {
    #[error(
        "the other region has cluster version {0}, and cannot read what this one writes; upgrade it, \
         and run `atoll upgrade finalize` there"
    )]
    OlderThere(ClusterVersion),
    #[error(
        "this region has cluster version {0}, and cannot read what the other one writes; run \
         `atoll upgrade finalize` here"
    )]
    OlderHere(ClusterVersion),
    #[error(
        "one of the two regions is linked with a third that it has not seen finalized; run \
         `atoll upgrade finalize` in all regions, and check `atoll region list` there"
    )]
    OlderThird,
}

/// The version that this cluster and its links have, apart from `other`.
pub(super) fn version_beside(view: &ClusterView, other: ClusterId) -> ClusterVersion {
    let has_third = view.links().any(|link| link.cluster != other);
    if has_third { view.shared_version() } else { view.cluster_version() }
}

/// Checks that this cluster may link the region that said `there`, or go on sending to it. `current` are the
/// regions that it has seen at a version which this build writes.
pub fn check(
    view: &ClusterView,
    there: &HandshakeResponse,
    current: &BTreeSet<ClusterId>,
) -> Result<(), VersionRefusal> {
    let is_new = view.links().all(|link| link.cluster != there.cluster);
    let needed = if is_new { view.cluster_version() } else { view.shared_version() };
    let beside = there.regions.version();
    // The other region may have yet to hear what this one knows of a third.
    let mut thirds = there.links.iter().filter(|it| !it.forgotten && it.cluster != view.cluster());
    let has_old_third = !beside.is_current() && thirds.any(|it| !current.contains(&it.cluster));
    if there.cluster_version < needed {
        Err(VersionRefusal::OlderThere(there.cluster_version))
    } else if is_new && there.cluster_version > needed {
        Err(VersionRefusal::OlderHere(needed))
    } else if has_old_third || (is_new && beside != view.shared_version()) {
        Err(VersionRefusal::OlderThird)
    } else {
        Ok(())
    }
}

/// True if the responses of the linked regions show that all have the version of this cluster, and know no
/// others.
pub fn may_finalize(view: &ClusterView, hellos: &[&HandshakeResponse]) -> bool {
    let is_known =
        |cluster| cluster == view.cluster() || view.links().any(|it| it.cluster == cluster);
    let is_ready = |hello: &HandshakeResponse| {
        let mut thirds = hello.links.iter().filter(|link| !link.forgotten);
        hello.cluster_version >= view.cluster_version() && thirds.all(|link| is_known(link.cluster))
    };
    let has_ready =
        |cluster| hellos.iter().any(|hello| hello.cluster == cluster && is_ready(hello));
    view.shared_version() < view.cluster_version()
        && view.links().all(|link| has_ready(link.cluster))
}
