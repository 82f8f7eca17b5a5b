//! Whether an upgrade can be finalized. Every process of every member, leaving node and candidate
//! must report just now that it supports the latest cluster version. A process that does not
//! respond may come back with any release, so it counts as an obstacle.
//!
//! A new cluster starts at the highest version that its founders support.
//!
//! Not here: raising the version ([`crate::membership::finalize`]).

use std::collections::BTreeSet;

use super::messages::log_level::ProcessName;
use super::messages::upgrade::{ProcessState, ProcessUpgrade, ProcessVersion, UpgradeStatus};
use crate::cluster_version::{ClusterVersion, RELEASE};
use crate::id::NodeId;
use crate::limits::CANDIDATE_SILENCE_MS;
use crate::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo};
use crate::membership::history::Change;
use crate::membership::messages::membership::FinalizeRequest;
use crate::membership::view::Delta;

/// The processes of a host that have an address between hosts. Agents report on the routers.
const ASKED: [ProcessName; 3] =
    [ProcessName::MembershipSvc, ProcessName::StorageNode, ProcessName::AntiEntropyWorker];

/// A process's response to a version request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Version(ProcessVersion),
    /// It does not support the request or the protocol.
    Older,
    /// No response, or another refusal.
    Unreachable,
}

/// The nodes whose `process` must be asked. A host may be set up without a worker.
pub fn to_ask(view: &ClusterView, process: ProcessName) -> impl Iterator<Item = &NodeInfo> {
    view.nodes().filter(move |node| {
        let runs = process != ProcessName::AntiEntropyWorker || node.addresses.worker.is_some();
        runs && view.is_present(node.id)
    })
}

/// The addresses of the other agents that `delta` bootstraps a cluster with.
pub fn co_founders(delta: &Delta) -> impl Iterator<Item = &str> {
    delta.events.iter().filter(|event| event.founds()).flat_map(|event| {
        event.changes.iter().filter_map(|change| match change {
            Change::Join { joiner } if joiner.node != event.id.issuer => {
                joiner.addresses.membership.as_deref()
            }
            _ => None,
        })
    })
}

/// Lowers the version of the cluster that `delta` bootstraps to one that its [`co_founders`] support.
///
/// An unreachable founder does not count: a lost packet must not leave a new cluster on old formats.
pub fn admit_founders(delta: Delta, replies: &[Reply]) -> Delta {
    let supported = replies.iter().filter_map(|reply| match reply {
        Reply::Version(version) => Some(version.supports),
        Reply::Older | Reply::Unreachable => None,
    });
    let lowest = delta.cluster_version.map(|own| supported.fold(own, Ord::min));
    Delta { cluster_version: lowest.map(|version| version.max(ClusterVersion::LOWEST)), ..delta }
}

/// The state of the upgrade, from the replies of the processes of [`to_ask`].
pub fn status(view: &ClusterView, reply: impl Fn(NodeId, ProcessName) -> Reply) -> UpgradeStatus {
    let mut cluster_version = view.cluster_version();
    let mut processes = Vec::new();
    for process in ASKED {
        for node in to_ask(view, process) {
            let mut add = |process, state, release| {
                let (node, name) = (node.id, node.name.clone());
                processes.push(ProcessUpgrade { node, name, process, state, release });
            };
            match reply(node.id, process) {
                Reply::Older => add(process, ProcessState::Older, None),
                Reply::Unreachable => add(process, ProcessState::Unreachable, None),
                Reply::Version(version) => {
                    cluster_version = cluster_version.max(version.cluster_version);
                    add(process, state_of(view, &version), Some(version.release));
                    if version.older_router {
                        add(ProcessName::RequestRouter, ProcessState::Older, None);
                    }
                }
            }
        }
    }
    processes.sort_by(|a, b| (&a.name, a.node).cmp(&(&b.name, b.node)));
    let hosts = processes.chunk_by(|a, b| a.node == b.node);
    UpgradeStatus {
        cluster_version,
        latest: ClusterVersion::LATEST,
        finalized: cluster_version.is_finalized(),
        obstacles: hosts.filter_map(|host| obstacle(view, host)).collect(),
        processes,
    }
}

fn state_of(view: &ClusterView, version: &ProcessVersion) -> ProcessState {
    if version.supports < ClusterVersion::LATEST {
        ProcessState::Older
    } else if version.cluster_version.is_finalized() {
        ProcessState::Finalized
    } else if version.starting || version.ring.is_some_and(|ring| ring != view.version()) {
        ProcessState::Syncing
    } else {
        ProcessState::Upgraded
    }
}

/// The most important obstacle among the processes of one host.
fn obstacle(view: &ClusterView, host: &[ProcessUpgrade]) -> Option<String> {
    let ProcessUpgrade { node, name, .. } = host.first()?;
    let those = |state| {
        let found = host.iter().filter(|process| process.state == state);
        let names: Vec<&str> = found.map(|found| found.process.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    if let Some(which) = those(ProcessState::Older) {
        return Some(format!("{name} runs an older release ({which}): upgrade it to {RELEASE}"));
    }
    if let Some(which) = those(ProcessState::Unreachable) {
        let otherwise = if view.node(*node)?.status == MemberStatus::Candidate {
            let minutes = CANDIDATE_SILENCE_MS / 60_000;
            format!("leave it off for {minutes} minutes, after which a candidate is forgotten")
        } else {
            "remove it from the cluster if it is permanently lost".to_owned()
        };
        return Some(format!("{name} does not respond ({which}): start it, or {otherwise}"));
    }
    those(ProcessState::Syncing)
        .map(|_| format!("{name} is catching up after a restart or membership change: try again"))
}

impl UpgradeStatus {
    /// The request that finalizes the upgrade; `None` while there are obstacles. Once any process
    /// has the new version, the upgrade is finalized and nothing is an obstacle to repeating it.
    pub fn finalize_request(&self) -> Option<FinalizeRequest> {
        let checked: BTreeSet<NodeId> = self.processes.iter().map(|process| process.node).collect();
        (self.finalized || self.obstacles.is_empty())
            .then_some(FinalizeRequest { cluster_version: self.latest, checked })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_founder_that_responds_lowers_the_cluster_version() {
        let latest = Some(ClusterVersion::LATEST);
        let version = |replies: &[Reply]| {
            let delta = Delta { cluster_version: latest, ..Delta::default() };
            admit_founders(delta, replies).cluster_version
        };
        assert_eq!(version(&[Reply::Unreachable]), latest);
        let supports = ClusterVersion(ClusterVersion::LATEST.0 - 1);
        let older = Reply::Version(ProcessVersion { supports, ..ProcessVersion::new(supports) });
        assert_eq!(version(&[Reply::Unreachable, older]), Some(supports));
    }
}
