//! What holds a settled time back, and the words for it.

use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, NodeId};
use crate::membership::cluster_view::ClusterView;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The storage node does not respond.
    Silent(NodeId),
    /// The worker does not report.
    Worker(NodeId),
    /// The host has another ring or other bucket properties than the leader.
    OtherLayout(NodeId),
    /// The host has partitions to get or to give up, or its disk is stalled.
    Unsteady(NodeId),
    Hints {
        at: NodeId,
        target: NodeId,
    },
    Owner {
        at: NodeId,
        partner: NodeId,
    },
    Region {
        at: NodeId,
        region: ClusterId,
    },
    /// The region does not respond.
    Link(ClusterId),
    /// The region has not ended a step, or has another premise.
    Far(ClusterId),
}

impl Obstacle {
    /// A clause that names the host or the link.
    pub fn describe(self, view: &ClusterView) -> String {
        let host = |id: NodeId| view.node(id).map_or_else(|| id.to_string(), |it| it.name.clone());
        let region = |id: ClusterId| {
            let link = view.links().find(|link| link.cluster == id);
            link.map_or_else(|| id.to_string(), |link| link.name.clone())
        };
        match self {
            Self::Silent(node) => format!("host {} does not respond", host(node)),
            Self::Worker(node) => format!("host {} or its worker does not report", host(node)),
            Self::OtherLayout(node) => {
                format!("host {} has another ring or other bucket properties", host(node))
            }
            Self::Unsteady(node) => {
                format!("host {} is moving partitions, or its disk is stalled", host(node))
            }
            Self::Hints { at, target } => {
                format!("host {} has not delivered its hints for {}", host(at), host(target))
            }
            Self::Owner { at, partner } => {
                format!("host {} has not completed a repair with {}", host(at), host(partner))
            }
            Self::Region { at, region: id } => {
                format!("host {} has not completed a repair with region {}", host(at), region(id))
            }
            Self::Link(id) => format!("the link to region {} is down", region(id)),
            Self::Far(id) => format!("region {} is behind; run `atoll health` there", region(id)),
        }
    }
}
