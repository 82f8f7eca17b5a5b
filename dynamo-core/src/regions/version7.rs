//! Links with regions that have cluster version 7, and cannot read the records of version 8.
//!
//! A cluster writes those to its shared buckets only when it has seen version 8 in all regions
//! ([`may_finalize`]). It then keeps that fact for ever.
//!
//! Invariant: a cluster that may have such records in a shared bucket sends nothing to a region at
//! version 7. Comparisons pass records on, so it makes no link with a neighbor of one either.

use super::messages::HandshakeResponse;
use crate::cluster_version::{ClusterVersion, Format};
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
        "one of the two regions is linked with a third whose upgrade is not finalized; run \
         `atoll upgrade finalize` in all regions first"
    )]
    OlderThird,
}

fn has_version8(version: ClusterVersion) -> bool {
    version.allows(Format::SettledMerges)
}

/// True if neither this cluster nor one of its links, apart from `other`, needs version 7.
pub(super) fn is_finalized_beside(view: &ClusterView, other: ClusterId) -> bool {
    let has_no_third = view.links().all(|link| link.cluster == other);
    view.shares_version8() || (has_version8(view.cluster_version()) && has_no_third)
}

/// Checks that this cluster may link the region that said `there`, or go on sending to it.
pub fn check(view: &ClusterView, there: &HandshakeResponse) -> Result<(), VersionRefusal> {
    let is_new = view.links().all(|link| link.cluster != there.cluster);
    let here = view.cluster_version();
    match (has_version8(here), has_version8(there.cluster_version)) {
        (true, false) if is_new || view.shares_version8() => {
            Err(VersionRefusal::OlderThere(there.cluster_version))
        }
        (false, true) if is_new => Err(VersionRefusal::OlderHere(here)),
        _ if is_new && view.shares_version8() != there.regions_finalized => {
            Err(VersionRefusal::OlderThird)
        }
        _ => Ok(()),
    }
}

/// True if the responses of the linked regions show that all have version 8, and know no others.
pub fn may_finalize(view: &ClusterView, hellos: &[&HandshakeResponse]) -> bool {
    let is_known =
        |cluster| cluster == view.cluster() || view.links().any(|it| it.cluster == cluster);
    let is_ready = |hello: &HandshakeResponse| {
        let mut thirds = hello.links.iter().filter(|link| !link.forgotten);
        has_version8(hello.cluster_version) && thirds.all(|link| is_known(link.cluster))
    };
    let has_ready =
        |cluster| hellos.iter().any(|hello| hello.cluster == cluster && is_ready(hello));
    has_version8(view.cluster_version()) && view.links().all(|link| has_ready(link.cluster))
}
