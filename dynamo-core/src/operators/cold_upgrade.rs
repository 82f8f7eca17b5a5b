//! The upgrade of a cluster that writes the formats of a version below [`ClusterVersion::LOWEST`], for itself
//! or for its linked regions. This build cannot write them, so all its hosts must change at once.
//!
//! Invariant: an agent raises the version only after a majority of the members has responded with this
//! build's version, and none as an older release, or once a member has raised it. Silence proves
//! nothing: the silent members may be serving with an older release. Until then the agent changes no
//! file, so the host can still go back.

use super::upgrade::Reply;
use crate::cluster_version::{ClusterVersion, OLDEST_PEER_RELEASE, RELEASE};
use crate::id::NodeId;
use crate::membership::cluster_view::{ClusterView, NodeInfo};
use crate::membership::links;
use crate::membership::view::{Delta, Membership};
use crate::time::WallMs;

/// Why the version is not raised yet. `version` is that of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Awaited {
    #[error(
        "a rolling upgrade needs a finalized {OLDEST_PEER_RELEASE}, but this cluster {}, and an older \
         release runs on {}. The data of this host is unchanged. Install its previous release again, \
         and run `atoll upgrade finalize` in every region once all hosts run {OLDEST_PEER_RELEASE}. Or take \
         a backup, stop all hosts and start them with {RELEASE}, which cannot be undone",
        shortcoming(*version),
        names.join(", ")
    )]
    Older { version: ClusterVersion, names: Vec<String> },
    #[error(
        "this cluster {}, so it is upgraded once a majority of its members runs {RELEASE}; waiting for {}",
        shortcoming(*version),
        names.join(", ")
    )]
    Majority { version: ClusterVersion, names: Vec<String> },
}

fn shortcoming(version: ClusterVersion) -> String {
    if version.is_current() {
        format!("has not seen all its linked regions at version {}", ClusterVersion::LOWEST)
    } else {
        format!("has version {version}")
    }
}

/// True if the agent knows a cluster that must be upgraded in this way.
pub fn is_needed(view: &Membership) -> bool {
    view.fold().is_some() && !links::shared_version(view).is_current()
}

/// The change that upgrades it. Regions with a lower version [get nothing](crate::regions::finalizing) from
/// then on, until they have that version too.
pub fn raise(view: &Membership, wall: WallMs) -> Delta {
    let version = ClusterVersion::LOWEST;
    Delta { cluster_version: Some(version), ..links::at_version(view, version, wall) }
}

/// The other nodes that the agent `me` asks for their versions.
pub fn to_ask(view: &ClusterView, me: NodeId) -> impl Iterator<Item = &NodeInfo> {
    view.nodes().filter(move |node| node.id != me && node.status.may_hold())
}

/// Checks that the agent `me` may raise the version, given the latest replies of [`to_ask`]. `of_seeds`
/// are those that name no node, by their addresses: an older release may have moved. The `cluster_version`
/// of a reply must be the [shared one](ClusterView::shared_version) of its sender.
pub fn check(
    view: &ClusterView,
    me: NodeId,
    reply: impl Fn(NodeId) -> Reply,
    of_seeds: Vec<(String, Reply)>,
) -> Result<(), Awaited> {
    let version = view.cluster_version();
    let mut older = Vec::new();
    let of_nodes = to_ask(view, me).map(|node| (node.name.clone(), reply(node.id)));
    for (name, reply) in of_nodes.chain(of_seeds) {
        match reply {
            Reply::Version(theirs) if theirs.cluster_version.is_current() => return Ok(()),
            Reply::Version(theirs) if theirs.supports >= ClusterVersion::LATEST => {}
            Reply::Version(_) | Reply::Older => older.push(name),
            Reply::Unreachable => {}
        }
    }
    if !older.is_empty() {
        older.sort();
        return Err(Awaited::Older { version, names: older });
    }
    let missing =
        view.members().filter(|member| member.id != me && reply(member.id) == Reply::Unreachable);
    let mut names: Vec<String> = missing.map(|member| member.name.clone()).collect();
    if 2 * names.len() < view.members().count() {
        return Ok(());
    }
    names.sort();
    Err(Awaited::Majority { version, names })
}
