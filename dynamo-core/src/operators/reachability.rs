//! The broken links between hosts that all respond to a router.
//!
//! The hosts ping each other for this, because a failure detector knows nothing without traffic.

use std::collections::{BTreeMap, BTreeSet};

use super::messages::operations::NodeReport;
use super::messages::peers::PeerList;
use crate::id::NodeId;
use crate::membership::cluster_view::ClusterView;

/// For each node, the peers that have not responded to its ping.
#[derive(Debug)]
pub struct Reachability(BTreeMap<NodeId, BTreeSet<NodeId>>);

impl Reachability {
    /// A node that has not responded in time reaches nobody: it may have waited for a ping. One that
    /// refuses the request is judged by the pings of the others.
    pub fn of(reports: &[NodeReport<PeerList>]) -> Self {
        let silent_peers = |of: &NodeReport<PeerList>| match &of.report {
            Some(report) => report.peers.iter().copied().collect(),
            None if of.reachable => BTreeSet::new(),
            None => reports.iter().map(|it| it.node).filter(|node| *node != of.node).collect(),
        };
        Self(reports.iter().map(|it| (it.node, silent_peers(it))).collect())
    }

    /// True if the link works in both directions. Otherwise the router of one host would fail.
    pub fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        !self.misses(one, other) && !self.misses(other, one)
    }

    pub(super) fn misses(&self, from: NodeId, to: NodeId) -> bool {
        self.0.get(&from).is_some_and(|silent| silent.contains(&to))
    }

    /// One sentence for each host that cannot reach others.
    pub fn warnings(&self, view: &ClusterView) -> impl Iterator<Item = String> {
        let name = |node: &NodeId| view.node(*node).map(|info| info.name.as_str());
        self.0.iter().filter(|(_, silent)| !silent.is_empty()).filter_map(move |(node, silent)| {
            let names = BTreeSet::from_iter(silent.iter().filter_map(name));
            let peers = Vec::from_iter(names).join(", ");
            Some(format!("{} cannot reach {peers}: check the network between them", name(node)?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_ping_or_a_late_report_breaks_a_link() {
        let report = |node, json: Option<&str>| NodeReport {
            node: NodeId(node),
            name: String::new(),
            reachable: node != 4,
            refused: None,
            report: json.map(|json| serde_json::from_str(json).unwrap()),
        };
        let golden = r#"{"peers":["00000000000000000000000000000002"]}"#;
        let found = Reachability::of(&[report(1, Some(golden)), report(2, None), report(4, None)]);
        let are_linked = |one, other| found.are_linked(NodeId(one), NodeId(other));
        assert!(!are_linked(1, 2) && !are_linked(2, 1));
        assert!(are_linked(1, 3) && are_linked(2, 3));
        assert!(!are_linked(2, 4));
    }
}
