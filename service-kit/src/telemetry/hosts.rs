//! The names of hosts in logs, spans and metrics. Like the logger, they are global to the process.

use std::collections::{BTreeMap, BTreeSet};

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::hosts::Departure;
use dynamo_core::requests::failure_detector::FailureDetector;
use parking_lot::{Mutex, RwLock};
use prometheus::Registry;

use crate::metrics::{DownPeerMetrics, MetricsError};

#[derive(Debug, Clone)]
struct Host {
    name: String,
    departure: Option<Departure>,
}

/// It has no more entries than the membership history.
static HOSTS: RwLock<BTreeMap<NodeId, Host>> = RwLock::new(BTreeMap::new());

/// Remembers the names of the nodes in `view`, and which of them are drained or leaving.
pub fn learn_names(view: &ClusterView) {
    let nodes = view.nodes().filter(|node| node.status.may_hold());
    let hosts = nodes
        .map(|node| (node.id, Host { name: node.name.clone(), departure: Departure::of(node) }));
    HOSTS.write().extend(hosts);
}

/// The name of `node`, or its ID if no ring has named it.
pub fn host_name(node: NodeId) -> String {
    HOSTS.read().get(&node).map_or_else(|| node.to_string(), |host| host.name.clone())
}

/// The values of the labels `departure` and `peer_name`.
type Labels = [String; 2];

fn labels_of(node: NodeId) -> Labels {
    let departure = HOSTS.read().get(&node).and_then(|host| host.departure);
    [departure.map_or("", Departure::as_str).to_owned(), host_name(node)]
}

/// Exports the storage nodes that this process cannot reach. The others have no series, because a
/// large cluster would have one for each pair of hosts.
#[derive(Debug)]
pub struct DownPeers {
    metrics: DownPeerMetrics,
    nodes: Mutex<BTreeMap<NodeId, Labels>>,
}

impl DownPeers {
    /// Fails if the metric is registered already.
    pub fn register(registry: &Registry) -> Result<Self, MetricsError> {
        Ok(Self { metrics: DownPeerMetrics::register(registry)?, nodes: Mutex::default() })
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
        let mut nodes = self.nodes.lock();
        let labels = nodes.entry(node).or_insert_with(|| labels_of(node));
        self.metrics.down.with_label_values(labels).set(1);
    }

    /// Removes all other nodes, and gives the rest the labels of the latest ring.
    pub fn retain(&self, is_down: impl Fn(NodeId) -> bool) {
        let mut nodes = self.nodes.lock();
        let mut ended: BTreeSet<Labels> = nodes.values().cloned().collect();
        nodes.retain(|node, _| is_down(*node));
        for (node, labels) in nodes.iter_mut() {
            *labels = labels_of(*node);
            // A replacement has the name of the node that it replaces, so nodes may share a series.
            ended.remove(labels);
            self.metrics.down.with_label_values(labels).set(1);
        }
        for labels in &ended {
            self.metrics.down.remove_label_values(labels).ok();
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
        let host = Host { name: "atoll-1".to_owned(), departure: None };
        HOSTS.write().extend(nodes.map(|node| (node, host.clone())));
        let down = DownPeers::register(&registry).unwrap();
        nodes.into_iter().for_each(|node| down.insert(node));
        down.retain(|node| node == nodes[0]);
        assert!(encode(&registry).unwrap().contains(r#"peer_name="atoll-1"} 1"#));
        down.retain(|_| false);
        assert_eq!(encode(&registry).unwrap(), "");
    }

    #[test]
    fn a_node_that_is_drained_while_it_is_down_changes_its_series() {
        let registry = Registry::new();
        let node = NodeId(903);
        let down = DownPeers::register(&registry).unwrap();
        down.insert(node);
        let host = Host { name: "atoll-3".to_owned(), departure: Some(Departure::Drained) };
        HOSTS.write().insert(node, host);
        down.retain(|_| true);
        let text = encode(&registry).unwrap();
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(series, [r#"atoll_peer_down{departure="drained",peer_name="atoll-3"} 1"#]);
    }
}
