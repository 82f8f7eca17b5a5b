//! The recent load of the storage nodes: the operations that each node counted, and their balance.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::limits::LOAD_WINDOWS_S;
use crate::operators::evenness::{CountedLoad, Evenness};
use crate::operators::messages::operations::NodeReport;

/// `GET` at a storage node; returns a [`LoadDocument`].
pub const LOAD_PATH: &str = "/v1/load";

/// The operations of one node within one window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadWindow {
    /// Length of the window in seconds, one of [`LOAD_WINDOWS_S`].
    pub window_s: u64,
    /// Seconds that the window really covers; fewer after a start.
    pub seconds: u64,
    /// Requests that it coordinated; each of them is also an operation on its own replica.
    pub coordinated: u64,
    /// Operations on its replicas for requests that other nodes coordinated.
    pub replica: u64,
}

impl LoadWindow {
    /// Operations on its replicas: its load.
    pub fn operations(&self) -> u64 {
        self.coordinated.saturating_add(self.replica)
    }
}

/// The operations of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadDocument {
    pub node: NodeId,
    /// One window for each of [`LOAD_WINDOWS_S`].
    pub windows: Vec<LoadWindow>,
}

/// The load of one node within one window, compared with its fair share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoadView {
    pub node: NodeId,
    pub name: String,
    pub weight: u32,
    /// The operations that it counted.
    #[serde(flatten)]
    pub counted: LoadWindow,
    /// Deviation from its fair share by weight, in thousandths of that share. Absent if there was
    /// no load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deviation_milli: Option<i64>,
    /// True if the node is out of balance. Always false if there were too few operations to judge.
    pub out_of_balance: bool,
}

/// The balance of load within one window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterLoadWindow {
    /// Length of the window in seconds.
    pub window_s: u64,
    /// Operations of all nodes that responded.
    pub operations: u64,
    /// True if there were enough operations to judge.
    pub judged: bool,
    /// Nodes out of balance in thousandths of those that responded: the imbalance ratio.
    pub imbalance_milli: u32,
    /// The nodes that responded, by id.
    pub nodes: Vec<NodeLoadView>,
}

/// The balance of load over the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterLoad {
    /// The windows, the shortest first.
    pub windows: Vec<ClusterLoadWindow>,
    /// Nodes that gave no report; the shares are those of the others.
    pub silent: usize,
}

impl ClusterLoad {
    /// Compares the reports of nodes. `weight` returns the weight of a member. Nodes without one
    /// are left out, as they have no fair share: they are leaving, and still respond.
    pub fn of(nodes: &[NodeReport<LoadDocument>], weight: impl Fn(NodeId) -> Option<u32>) -> Self {
        let members = nodes.iter().filter_map(|node| Some((node, weight(node.node)?)));
        let members: Vec<_> = members.collect();
        let windows = LOAD_WINDOWS_S.map(|window_s| {
            let counted = members.iter().filter_map(|(node, weight)| {
                let report = node.report.as_ref()?;
                let window = report.windows.iter().find(|window| window.window_s == window_s)?;
                Some((node.node, node.name.clone(), *weight, *window))
            });
            ClusterLoadWindow::of(window_s, counted.collect())
        });
        let silent = members.iter().filter(|(node, _)| node.report.is_none()).count();
        Self { windows: windows.to_vec(), silent }
    }
}

impl ClusterLoadWindow {
    fn of(window_s: u64, mut counted: Vec<(NodeId, String, u32, LoadWindow)>) -> Self {
        counted.sort_by_key(|(node, ..)| *node);
        let load = |weight, window: &LoadWindow| CountedLoad {
            weight,
            // Nodes that started recently are compared by their rate.
            operations: window.operations().saturating_mul(window_s) / window.seconds.max(1),
        };
        let loads: BTreeMap<NodeId, CountedLoad> =
            counted.iter().map(|(node, _, weight, w)| (*node, load(*weight, w))).collect();
        let evenness = Evenness::of(&loads);
        let nodes = counted.into_iter().map(|(node, name, weight, counted)| {
            let deviation = evenness.nodes.get(&node);
            NodeLoadView {
                node,
                name,
                weight,
                counted,
                deviation_milli: deviation.map(|deviation| deviation.milli),
                out_of_balance: deviation.is_some_and(|deviation| deviation.out_of_balance),
            }
        });
        let nodes: Vec<NodeLoadView> = nodes.collect();
        Self {
            window_s,
            operations: nodes.iter().map(|node| node.counted.operations()).sum(),
            judged: evenness.judged,
            imbalance_milli: evenness.imbalance_milli,
            nodes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(id: u128, counts: Option<[(u64, u64); 2]>) -> NodeReport<LoadDocument> {
        let node = NodeId(id);
        let report = counts.map(|counts| LoadDocument {
            node,
            windows: LOAD_WINDOWS_S
                .into_iter()
                .zip(counts)
                .map(|(window_s, (seconds, operations))| LoadWindow {
                    window_s,
                    seconds,
                    coordinated: operations / 4,
                    replica: operations - operations / 4,
                })
                .collect(),
        });
        let reachable = report.is_some();
        NodeReport { node, name: format!("host-{id}"), reachable, refused: None, report }
    }

    #[test]
    fn members_are_compared_by_their_rates() {
        let nodes = [
            report(2, Some([(60, 1300), (60, 1300)])),
            // Half the time and half the operations.
            report(1, Some([(30, 500), (30, 500)])),
            report(3, None),
            // This node is leaving, so it has no fair share.
            report(4, Some([(60, 1), (60, 1)])),
        ];
        let load = ClusterLoad::of(&nodes, |node| (node != NodeId(4)).then_some(100));
        assert_eq!(load.silent, 1);
        let minute = &load.windows[0];
        assert_eq!((minute.window_s, minute.operations, minute.judged), (60, 1800, true));
        let deviations: Vec<_> = minute.nodes.iter().map(|n| n.deviation_milli).collect();
        assert_eq!(deviations, [Some(-130), Some(130)]);
        assert_eq!((minute.imbalance_milli, minute.nodes[0].name.as_str()), (0, "host-1"));
        let json = serde_json::to_string(&load).unwrap();
        assert_eq!(serde_json::from_str::<ClusterLoad>(&json).unwrap(), load);
    }
}
