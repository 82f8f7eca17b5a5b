//! Raises the [cluster version](crate::cluster_version) at one agent. Gossip spreads it from there.
//!
//! A host that is downgraded between the check of its release and the arrival of the new version is
//! refused by the others until it is upgraded again. It then catches up like a host that was down.
//!
//! Not here: the check of the hosts ([`crate::operators::upgrade`]).

use super::messages::membership::FinalizeRequest;
use super::view::{Delta, Membership};
use crate::cluster_version::Unsupported;

/// Why an upgrade is not finalized.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FinalizeError {
    #[error("this host does not know the members of the cluster yet")]
    NoRing,
    #[error("the release of {} has not been checked; try again", .0.join(", "))]
    Unchecked(Vec<String>),
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
}

/// The change that raises the cluster version; `None` if it is high enough already.
pub fn finalize(
    view: &Membership,
    request: &FinalizeRequest,
) -> Result<Option<Delta>, FinalizeError> {
    if view.cluster_version() >= request.cluster_version {
        return Ok(None);
    }
    request.cluster_version.check_supported()?;
    let cluster = view.cluster_view().ok_or(FinalizeError::NoRing)?;
    let unchecked: Vec<String> = cluster
        .nodes()
        .filter(|node| cluster.is_present(node.id) && !request.checked.contains(&node.id))
        .map(|node| node.name.clone())
        .collect();
    if !unchecked.is_empty() {
        return Err(FinalizeError::Unchecked(unchecked));
    }
    Ok(Some(Delta { cluster_version: Some(request.cluster_version), ..Delta::default() }))
}
