//! The refusal of nodes that another region has force-removed.
//!
//! Tombstones are removed without asking such a node, so it may have deleted values. If it is cut off
//! from its cluster, it does not know of its removal, and still sends them to other regions. So every
//! request names its node, and in each handshake a member states the force-removed nodes of its cluster.
//! The receiver stores them with the [link](crate::membership::links::Link::force_removed).
//!
//! A statement replaces the previous one, because a cluster that returns from snapshots may have a
//! removed node as a member again. A member that has missed a removal can thus lift a refusal. That is
//! harmless: no tombstone is removed until it has the ring of the others, or is removed itself.
//!
//! Invariants:
//! - a refused node changes nothing, not even the list of refused nodes;
//! - a worker removes no shared tombstone while its handshakes show a region that lacks a removal.

use std::collections::BTreeSet;

use super::far::{LinkRefusal, hello};
use super::messages::{HandshakeRequest, HandshakeResponse};
use crate::id::{ClusterId, NodeId};
use crate::membership::cluster_view::ClusterView;

/// The nodes that other regions must refuse.
pub fn of_cluster(view: &ClusterView) -> BTreeSet<NodeId> {
    view.nodes().map(|node| node.id).filter(|id| view.is_force_removed(*id)).collect()
}

/// The handshake of the node `me`. Only a member speaks for its cluster.
pub fn handshake(view: &ClusterView, me: NodeId) -> HandshakeRequest {
    let is_member = view.members().any(|member| member.id == me);
    HandshakeRequest { from: view.cluster(), force_removed: is_member.then(|| of_cluster(view)) }
}

/// Checks that `node` of the cluster `from` may use the link. Members always name their node.
pub fn admit(view: &ClusterView, from: ClusterId, node: Option<NodeId>) -> Result<(), LinkRefusal> {
    let Some(link) = view.links().find(|link| link.cluster == from) else { return Ok(()) };
    match node {
        Some(node) if link.force_removed.contains(&node) => Err(LinkRefusal::Removed(node)),
        None if !link.force_removed.is_empty() => Err(LinkRefusal::Unnamed),
        _ => Ok(()),
    }
}

/// True if the agent should store the `nodes` that the cluster `from` has stated.
pub fn is_news(view: &ClusterView, from: ClusterId, nodes: &BTreeSet<NodeId>) -> bool {
    view.links().any(|link| link.cluster == from && link.force_removed != *nodes)
}

/// True if this region and the `others` refuse each other's force-removed nodes.
pub fn are_refused_everywhere(view: &ClusterView, others: &[&HandshakeResponse]) -> bool {
    let own = hello(view, view.cluster());
    let all = || others.iter().copied().chain([&own]);
    let links = all().flat_map(|region| &region.links);
    links.filter(|link| !link.forgotten).all(|link| {
        let linked = all().find(|region| region.cluster == link.cluster);
        linked.is_none_or(|region| region.force_removed.is_subset(&link.force_removed))
    })
}
