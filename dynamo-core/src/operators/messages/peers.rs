//! Health of the storage nodes as their peers see it: the recent measurements of each node, and a
//! summary for each peer.
//!
//! A slow node finds all its peers slow, as it measures its own pauses, too. So a node is judged by
//! the best measurement that any peer has of it, and compared with the other nodes. If only some
//! peers find a node slow, the cause is a network link; the number of these peers shows that.
//! A node that its peers avoid gets too few messages for a p99, so their verdict and the median count too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::limits::{
    HEDGE_DELAY_MS_MAX, PEER_SIGHT_MESSAGES_MIN, PEER_SLOW_FACTOR, PEER_SLOW_STRIKES,
};
use crate::operators::messages::operations::NodeReport;
use crate::operators::store_status::StoreStatus;
use crate::requests::failure_detector::{FailureDetector, PeerState};

/// `GET` at a storage node; returns a [`PeersDocument`].
pub const PEERS_PATH: &str = "/v1/peers";

/// `POST` of a [`PeerList`] at a storage node, which pings these nodes; returns those that have not responded.
pub const PEERS_PING_PATH: &str = "/v1/peers/ping";

/// Nodes of the ring. Unknown ones are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerList {
    pub peers: Vec<NodeId>,
}

/// State of a peer, as one node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerMark {
    /// It responds as the others do.
    Up,
    /// It responds much later than the others. A fallback is asked along with it.
    Slow,
    /// It did not answer for a while, and now answers probes again.
    Suspect,
    /// It does not respond.
    Down,
}

impl PeerMark {
    /// The state of `node` in `view`.
    pub fn of(view: &FailureDetector, node: NodeId) -> Self {
        match view.state(node) {
            PeerState::Up if view.routable(node) => Self::Up,
            PeerState::Up => Self::Slow,
            PeerState::Suspect => Self::Suspect,
            PeerState::Down => Self::Down,
        }
    }
}

/// One node's measurements of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerSight {
    pub node: NodeId,
    /// The current state of the peer.
    pub state: PeerMark,
    /// Messages with operations on its replicas that it answered, or did not respond in time.
    pub messages: u64,
    /// Half of them took at most this long, in microseconds; absent without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p50_us: Option<u64>,
    /// 99 of 100 took at most this long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_us: Option<u64>,
}

/// One node's measurements of all its peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersDocument {
    pub node: NodeId,
    /// Length of the measured time in seconds, at most.
    pub window_s: u64,
    /// The state of its own store.
    pub store: StoreStatus,
    /// The peers that it has measured, by node.
    pub peers: Vec<PeerSight>,
}

/// Summary of one node, as its peers measured it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSight {
    pub node: NodeId,
    pub name: String,
    /// Peers that have measured it.
    pub observers: usize,
    /// Number of these peers that find it slow right now.
    pub slow_for: usize,
    /// Number of these peers that do not reach it right now.
    pub away_for: usize,
    /// Messages that all these peers sent to it.
    pub messages: u64,
    /// Median response time in microseconds, from the peer that measured the lowest. Absent if no
    /// peer sent it enough messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p50_us: Option<u64>,
    /// 99th percentile of its response time in microseconds, from the peer that measured the
    /// lowest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_us: Option<u64>,
    /// True if it is much slower than the other nodes, or if most peers avoid it.
    pub slow: bool,
    /// The state of its store. Absent if it does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreStatus>,
}

/// Measurements of all nodes by their peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterPeers {
    /// Length of the measured time in seconds, at most.
    pub window_s: u64,
    /// Nodes that gave no report.
    pub silent: usize,
    /// The nodes, by id.
    pub nodes: Vec<NodeSight>,
}

impl ClusterPeers {
    /// Groups the measurements by the node that was measured.
    pub fn of(reports: &[NodeReport<PeersDocument>]) -> Self {
        let mut sights: BTreeMap<NodeId, Vec<&PeerSight>> = BTreeMap::new();
        for document in NodeReport::reports(reports) {
            for sight in document.peers.iter().filter(|sight| sight.node != document.node) {
                sights.entry(sight.node).or_default().push(sight);
            }
        }
        let of_node = |node| sights.get(&node).map_or(&[][..], Vec::as_slice);
        let mut nodes: Vec<NodeSight> =
            reports.iter().map(|report| NodeSight::of(report, of_node(report.node))).collect();
        nodes.sort_by_key(|node| node.node);
        let (p50, p99): (Vec<_>, Vec<_>) = nodes.iter().map(|it| (it.p50_us, it.p99_us)).unzip();
        for (index, node) in nodes.iter_mut().enumerate() {
            let is_avoided = 2 * node.slow_for > node.observers;
            node.slow = is_avoided || stands_out(&p50, index) || stands_out(&p99, index);
        }
        let window_s =
            NodeReport::reports(reports).map(|document| document.window_s).max().unwrap_or(0);
        Self { window_s, silent: NodeReport::silent(reports), nodes }
    }
}

impl NodeSight {
    fn of(report: &NodeReport<PeersDocument>, sights: &[&PeerSight]) -> Self {
        let marked =
            |marks: &[PeerMark]| sights.iter().filter(|sight| marks.contains(&sight.state)).count();
        let enough = |least: u64| sights.iter().filter(move |sight| sight.messages >= least);
        Self {
            node: report.node,
            name: report.name.clone(),
            observers: sights.len(),
            slow_for: marked(&[PeerMark::Slow]),
            away_for: marked(&[PeerMark::Suspect, PeerMark::Down]),
            messages: sights.iter().map(|sight| sight.messages).sum(),
            p50_us: enough(PEER_SLOW_STRIKES.into()).filter_map(|sight| sight.p50_us).min(),
            p99_us: enough(PEER_SIGHT_MESSAGES_MIN).filter_map(|sight| sight.p99_us).min(),
            slow: false,
            store: report.report.as_ref().map(|document| document.store),
        }
    }
}

/// True if the figure at `index` exceeds the longest hedge delay and is far above the median of the
/// others. As in [`FailureDetector`], no node stands out if all are slow.
fn stands_out(known: &[Option<u64>], index: usize) -> bool {
    let Some(figure) = known.get(index).copied().flatten() else { return false };
    let others = known.iter().enumerate().filter(|(other, _)| *other != index);
    let mut others: Vec<u64> = others.filter_map(|(_, figure)| *figure).collect();
    others.sort_unstable();
    let median = others.get(others.len().saturating_sub(1) / 2);
    let beyond = |median: &u64| figure > median.saturating_mul(u64::from(PEER_SLOW_FACTOR));
    figure > HEDGE_DELAY_MS_MAX * 1000 && median.is_some_and(beyond)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One node's measurement of another: messages, and p99 in milliseconds.
    type Measurement = (u128, PeerMark, u64, u64);

    fn report(node: u128, said: Option<&[Measurement]>) -> NodeReport<PeersDocument> {
        let sight = |(node, state, messages, p99_ms): &Measurement| PeerSight {
            node: NodeId(*node),
            state: *state,
            messages: *messages,
            p50_us: Some(900),
            p99_us: Some(p99_ms * 1000),
        };
        let report = said.map(|said| PeersDocument {
            node: NodeId(node),
            window_s: 30,
            store: StoreStatus::Healthy,
            peers: said.iter().map(sight).collect(),
        });
        let reachable = report.is_some();
        NodeReport {
            node: NodeId(node),
            name: format!("host-{node}"),
            reachable,
            refused: None,
            report,
        }
    }

    struct Case {
        why: &'static str,
        /// Reports of nodes 1, 2 and 3; `None` if the node does not respond.
        said: [Option<&'static [Measurement]>; 3],
        /// For each node: p99 in milliseconds, the number of peers that find it slow, and the
        /// number that do not reach it.
        nodes: [(Option<u64>, usize, usize); 3],
        slow: &'static [u128],
    }

    fn check(case: &Case) {
        let reports: Vec<_> =
            (1..=3).zip(case.said).map(|(node, said)| report(node, said)).collect();
        let peers = ClusterPeers::of(&reports);
        let nodes = peers.nodes.iter();
        let figures: Vec<_> =
            nodes.map(|n| (n.p99_us.map(|us| us / 1000), n.slow_for, n.away_for)).collect();
        assert_eq!(figures, case.nodes, "{}", case.why);
        let slow = peers.nodes.iter().filter(|node| node.slow).map(|node| node.node.0);
        assert_eq!(slow.collect::<Vec<_>>(), case.slow, "{}", case.why);
        assert_eq!(peers.silent, case.said.iter().filter(|said| said.is_none()).count());
        let json = serde_json::to_string(&peers).unwrap();
        assert_eq!(serde_json::from_str::<ClusterPeers>(&json).unwrap(), peers, "{}", case.why);
    }

    #[test]
    fn an_avoided_node_is_slow_without_a_p99() {
        use PeerMark::{Slow, Up};
        check(&Case {
            why: "both peers avoid node 2",
            said: [Some(&[(2, Slow, 3, 400)]), Some(&[]), Some(&[(2, Slow, 9, 400)])],
            nodes: [(None, 0, 0), (None, 2, 0), (None, 0, 0)],
            slow: &[2],
        });
        let mut reports = [report(1, Some(&[(2, Up, 9, 400)])), report(2, Some(&[(1, Up, 9, 1)]))];
        reports[0].report.as_mut().unwrap().peers[0].p50_us = Some(400_000);
        let slow: Vec<_> = ClusterPeers::of(&reports).nodes.iter().map(|node| node.slow).collect();
        assert_eq!(slow, [false, true], "its peer is giving it another try");
    }

    #[test]
    fn a_node_is_judged_by_its_best_measurement() {
        use PeerMark::{Down, Slow, Suspect, Up};
        check(&Case {
            why: "node 2 pauses, and finds the others slow for it",
            said: [
                Some(&[(2, Slow, 200, 700), (3, Up, 200, 9)]),
                Some(&[(1, Up, 200, 650), (3, Up, 200, 650)]),
                Some(&[(1, Up, 200, 8), (2, Up, 200, 800)]),
            ],
            nodes: [(Some(8), 0, 0), (Some(700), 1, 0), (Some(9), 0, 0)],
            slow: &[2],
        });
        check(&Case {
            why: "where everybody is slow nobody stands out",
            said: [
                Some(&[(2, Up, 200, 500), (3, Up, 200, 400)]),
                Some(&[(1, Up, 200, 450), (3, Up, 200, 600)]),
                Some(&[(1, Up, 200, 300), (2, Up, 200, 900)]),
            ],
            nodes: [(Some(300), 0, 0), (Some(500), 0, 0), (Some(400), 0, 0)],
            slow: &[],
        });
        check(&Case {
            why: "a link, not a node: one of two sees it well",
            said: [
                Some(&[(2, Slow, 200, 900), (3, Up, 200, 9)]),
                Some(&[(1, Slow, 200, 900), (3, Up, 200, 9)]),
                Some(&[(1, Up, 200, 9), (2, Up, 200, 9)]),
            ],
            nodes: [(Some(9), 1, 0), (Some(9), 1, 0), (Some(9), 0, 0)],
            slow: &[],
        });
        check(&Case {
            why: "too few messages, and a node that is away",
            said: [
                Some(&[(2, Up, PEER_SIGHT_MESSAGES_MIN - 1, 900), (3, Down, 200, 2000)]),
                Some(&[(1, Up, PEER_SIGHT_MESSAGES_MIN, 8), (3, Suspect, 3, 2000)]),
                None,
            ],
            nodes: [(Some(8), 0, 0), (None, 0, 0), (Some(2000), 0, 2)],
            slow: &[3],
        });
    }
}
