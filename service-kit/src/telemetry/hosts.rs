//! The names of hosts in logs, spans and metrics. Like the logger, they are global to the process.

use std::collections::BTreeMap;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::requests::failure_detector::FailureDetector;
use parking_lot::{Mutex, RwLock};
use prometheus::Registry;

use crate::metrics::{DownPeerMetrics, MetricsError};

/// It has no more entries than the membership history.
static NAMES: RwLock<BTreeMap<NodeId, String>> = RwLock::new(BTreeMap::new());

/// Remembers the names of the nodes in `view`.
pub fn learn_names(view: &ClusterView) {
    let nodes = view.nodes().filter(|node| node.status.may_hold());
    NAMES.write().extend(nodes.map(|node| (node.id, node.name.clone())));
}

/// The name of `node`, or its ID if no ring has named it.
pub fn host_name(node: NodeId) -> String {
    NAMES.read().get(&node).cloned().unwrap_or_else(|| node.to_string())
}

/// Exports the storage nodes that this process cannot reach. The others have no series, because a
/// large cluster would have one for each pair of hosts.
#[derive(Debug)]
pub struct DownPeers {
    metrics: DownPeerMetrics,
    names: Mutex<BTreeMap<NodeId, String>>,
}

impl DownPeers {
    /// Fails if the metric is registered already.
    pub fn register(registry: &Registry) -> Result<Self, MetricsError> {
        Ok(Self { metrics: DownPeerMetrics::register(registry)?, names: Mutex::default() })
    }

    /// Copies the state of `node`. The lock of `detector` orders simultaneous changes.
    pub fn update(&self, node: NodeId, detector: &FailureDetector) {
        if detector.reachable(node) {
            self.retain(|other| other != node)
        } else {
            self.insert(node)
        }
    }

    fn insert(&self, node: NodeId) {
        let mut names = self.names.lock();
        let name = names.entry(node).or_insert_with(|| host_name(node));
        self.metrics.down.with_label_values(&[name]).set(1);
    }

    /// Removes all other nodes.
    pub fn retain(&self, is_down: impl Fn(NodeId) -> bool) {
        let mut names = self.names.lock();
        let ended: Vec<_> = names.extract_if(.., |node, _| !is_down(*node)).collect();
        // A replacement has the name of the node that it replaces.
        for (_, name) in ended.iter().filter(|(_, name)| names.values().all(|other| other != name))
        {
            self.metrics.down.remove_label_values(&[name]).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::encode;

    #[test]
    fn a_name_is_exported_while_any_node_with_it_is_down() {
        let (registry, nodes) = (Registry::new(), [NodeId(901), NodeId(902)]);
        NAMES.write().extend(nodes.map(|node| (node, "atoll-1".to_owned())));
        let down = DownPeers::register(&registry).unwrap();
        nodes.into_iter().for_each(|node| down.insert(node));
        down.retain(|node| node == nodes[0]);
        assert!(encode(&registry).unwrap().contains(r#"{peer_name="atoll-1"} 1"#));
        down.retain(|_| false);
        assert_eq!(encode(&registry).unwrap(), "");
    }
}
