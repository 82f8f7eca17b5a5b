//! Three replicas for a cluster that was founded with one or two.
//!
//! Nothing records whether a low N was chosen, so only an operator raises it. It never rises to two: a
//! majority of two needs both hosts, so more requests would fail than before.
//!
//! One [event](super::history::Change::RaiseReplicas) raises the spacing and the default N. Buckets with
//! properties of their own follow in the [steps](super::buckets::quorums::Steps) of any change of N. Linked
//! regions adopt those properties, but each has its own history, and raises its own default.

use super::buckets::quorums::{awaits_quorums, session_warning};
use super::cluster_view::ClusterView;
use super::moves::Moves;
use crate::cluster_version::ClusterVersion;
use crate::key::Bucket;
use crate::limits::QUORUM_SURVIVES_FROM;

/// The N that a small cluster is raised to.
pub const RAISED_N: u8 = QUORUM_SURVIVES_FROM;

/// Why the replicas cannot be raised yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("the upgrade is not finalized; run `atoll upgrade finalize` first")]
    Unfinalized,
    #[error("{RAISED_N} replicas need {RAISED_N} hosts, and the ring has {0}; add hosts first")]
    Hosts(usize),
    #[error(
        "{RAISED_N} replicas need {RAISED_N} hosts in every linked region, and {0} has {1}; add hosts \
         there first"
    )]
    HostsOfRegion(String, usize),
    #[error(
        "the region {0} has not reported its hosts; check `atoll region list`, and upgrade that region \
         if it runs an older release"
    )]
    UnknownRegion(String),
}

/// Checks a cluster whose ring has so many `hosts`.
pub fn check_cluster(version: ClusterVersion, hosts: usize) -> Result<(), Obstacle> {
    if hosts < RAISED_N.into() {
        return Err(Obstacle::Hosts(hosts));
    }
    if version < ClusterVersion::V0_11 { Err(Obstacle::Unfinalized) } else { Ok(()) }
}

/// Checks a linked region. A smaller one would refuse the new properties, and get no more writes.
pub fn check_region(name: &str, hosts: Option<usize>) -> Result<(), Obstacle> {
    match hosts {
        None => Err(Obstacle::UnknownRegion(name.to_owned())),
        Some(hosts) if hosts < RAISED_N.into() => {
            Err(Obstacle::HostsOfRegion(name.to_owned(), hosts))
        }
        Some(_) => Ok(()),
    }
}

/// True if the default N or the spacing is below [`RAISED_N`].
pub fn is_default_low(view: &ClusterView) -> bool {
    view.defaults().n.min(view.spacing()) < RAISED_N
}

/// The warning about a cluster that has the hosts for more replicas than it keeps by default.
pub fn warning(view: &ClusterView) -> Option<String> {
    let hosts = view.ring().nodes().len();
    let finalize = match check_cluster(view.cluster_version(), hosts) {
        _ if !is_default_low(view) => return None,
        Ok(()) => "",
        Err(Obstacle::Unfinalized) => "`atoll upgrade finalize` and then ",
        Err(_) => return None,
    };
    let n = view.defaults().n;
    let loss = if n == 1 { ", and a lost disk loses data" } else { "" };
    Some(format!(
        "the cluster has {hosts} hosts, but its default is n={n}, so requests can fail while one host is \
         down{loss}; for {RAISED_N} replicas, run {finalize}`atoll raise-replicas`"
    ))
}

/// A warning for each `shown` session bucket whose strict quorums were not raised after its data had moved.
pub fn unfinished(view: &ClusterView, is_shown: impl Fn(&Bucket) -> bool) -> Vec<String> {
    let sessions = view.buckets().filter(|(name, _)| view.delete_wins(name) && is_shown(name));
    sessions
        .filter(|(name, props)| {
            awaits_quorums(props) && Moves::of_bucket(view, name).unsettled() == 0
        })
        .filter_map(|(name, props)| session_warning(name.as_str(), &props))
        .collect()
}
