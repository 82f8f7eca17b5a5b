//! The changes that a command asks for, and which of them are still to be made.

use std::collections::BTreeSet;

use atoll_client::{ClusterDocument, Stage};
use dynamo_core::id::NodeId;
use dynamo_core::membership::history::Change;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::raising::RAISED_N;

use super::listed;
use crate::exit;
use crate::output::Failure;

/// One change, in the form of a request and of a plan. Changes are staged in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wish {
    Join { node: NodeId },
    Leave { node: NodeId },
    Replace { node: NodeId, with: NodeId },
    ForceRemove { node: NodeId, accept_data_loss: bool },
    RaiseReplicas,
}

impl Wish {
    pub(super) fn request(self) -> Stage {
        match self {
            Self::Join { node } => Stage::Join { node: node.to_string(), zone: None, weight: None },
            Self::Leave { node } => Stage::Leave { node: node.to_string() },
            Self::Replace { node, with } => {
                Stage::Replace { node: node.to_string(), with: with.to_string() }
            }
            Self::ForceRemove { node, accept_data_loss } => {
                Stage::ForceRemove { node: node.to_string(), accept_data_loss }
            }
            Self::RaiseReplicas => Stage::RaiseReplicas {},
        }
    }

    pub(super) fn is(self, change: &Change) -> bool {
        match (self, change) {
            (Self::Join { node }, Change::Join { joiner }) => node == joiner.node,
            (Self::Leave { node }, Change::Leave { node: left, forced: false })
            | (Self::ForceRemove { node, .. }, Change::Leave { node: left, forced: true }) => {
                node == *left
            }
            (Self::Replace { node, with }, Change::Replace { node: old, joiner }) => {
                (node, with) == (*old, joiner.node)
            }
            (Self::RaiseReplicas, Change::RaiseReplicas { .. }) => true,
            _ => false,
        }
    }

    /// True if the change is committed already. Fails if it never can be: a status does not go back.
    fn is_met(self, cluster: &ClusterDocument) -> Result<bool, Failure> {
        use MemberStatus::{Candidate, Leaving, Member};
        let status = |node| listed(cluster, node).map(|member| member.status);
        let refusal = |node, consequence: &str| {
            let what = match listed(cluster, node) {
                Some(member) if member.status == Leaving => format!("{} is leaving", member.name),
                Some(member) => format!("{} is a {}", member.name, member.status),
                None => format!("node {node} was removed"),
            };
            Err(Failure::new(
                exit::CONFLICT,
                format!("{what}, so {consequence}; see `atoll status`"),
            ))
        };
        match self {
            Self::Join { node } => match status(node) {
                Some(Leaving) => refusal(node, "it cannot join"),
                other => Ok(other == Some(Member)),
            },
            Self::Leave { node } => match status(node) {
                Some(Candidate) => refusal(node, "it cannot leave"),
                other => Ok(other != Some(Member)),
            },
            Self::ForceRemove { node, .. } => Ok(status(node).is_none()),
            Self::Replace { node, with } => match listed(cluster, with) {
                Some(new) if new.replaces == Some(node) => Ok(true),
                Some(new) if new.status != Candidate => refusal(with, "it cannot replace another"),
                _ if status(node) != Some(Member) => refusal(node, "it cannot be replaced"),
                _ => Ok(false),
            },
            Self::RaiseReplicas => Ok(cluster.spacing >= Some(RAISED_N)),
        }
    }
}

/// The wishes that `cluster` has not committed yet. Fails if one of them has become impossible.
pub(super) fn unmet(
    wishes: &BTreeSet<Wish>,
    cluster: &ClusterDocument,
) -> Result<BTreeSet<Wish>, Failure> {
    let mut unmet = BTreeSet::new();
    for wish in wishes {
        if !wish.is_met(cluster)? {
            unmet.insert(*wish);
        }
    }
    Ok(unmet)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_wish_is_met_open_or_impossible() {
        // Node 2 has replaced node 3, and node 9 is removed.
        let members = [
            (1, "member", None),
            (2, "member", Some(NodeId(3))),
            (3, "leaving", None),
            (4, "candidate", None),
        ];
        let members = members.map(|(node, status, replaces)| {
            json!({
                "node": NodeId(node), "name": "n", "status": status, "weight": 100, "addresses": {},
                "owns": 0, "replicas": 0, "holds": 0, "pending": 0, "replaces": replaces,
            })
        });
        let cluster = json!({
            "version": "2-725e2e6e52d4ce15", "members": members, "staged": 0, "partitions_pending": 0,
        });
        let cluster: ClusterDocument = serde_json::from_value(cluster).unwrap();
        let join = |node| Wish::Join { node: NodeId(node) };
        let leave = |node| Wish::Leave { node: NodeId(node) };
        let remove = |node| Wish::ForceRemove { node: NodeId(node), accept_data_loss: false };
        let replace = |node, with| Wish::Replace { node: NodeId(node), with: NodeId(with) };
        let met = [join(1), leave(3), leave(9), remove(9), replace(3, 2)];
        let open = [join(4), leave(1), remove(1), remove(3), replace(1, 4)];
        let impossible = [join(3), leave(4), replace(1, 2), replace(3, 1), replace(3, 4)];
        for (wishes, expected) in [(met, Some(true)), (open, Some(false)), (impossible, None)] {
            for wish in wishes {
                assert_eq!(wish.is_met(&cluster).ok(), expected, "{wish:?}");
            }
        }
    }
}
