//! A region refuses the nodes that a linked region has force-removed.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::limits::NODES_EVER_MAX;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::history::Change;
use dynamo_core::membership::links;
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::regions::far::{LinkRefusal, hello};
use dynamo_core::regions::messages::{CALLER_NODE_HEADER, HandshakeResponse};
use dynamo_core::regions::removed;
use dynamo_core::time::Mono;

use super::links::agent_of;
use super::support::{WALL, event, founded, node};
use crate::merkle::golden::check;
use crate::regions::line;

const NOW: Mono = Mono(1);
const EU: ClusterId = ClusterId(77);

fn agent() -> Membership {
    let mut view = agent_of(founded(4).events().map(|event| (**event).clone()).collect());
    view.apply(Delta { cluster_version: Some(ClusterVersion::LOWEST), ..Delta::default() }, NOW)
        .unwrap();
    view
}

/// A region that has force-removed its node 3.
fn eu() -> ClusterView {
    let mut view = agent();
    let leave = event(&founded(4), node(1), vec![Change::Leave { node: node(3), forced: true }]);
    view.apply(Delta { events: vec![leave], ..Delta::default() }, NOW).unwrap();
    ClusterView::from_snapshot(RingSnapshot { cluster: EU, ..view.snapshot().unwrap() }).unwrap()
}

/// An agent of a region that is linked with it.
fn us() -> Membership {
    let mut view = agent();
    view.apply(links::link(&view, "eu", EU, ClusterVersion::LOWEST, WALL).unwrap().unwrap(), NOW)
        .unwrap();
    view
}

/// Applies a statement as gossip would. Returns its delta.
fn state(us: &mut Membership, sender: NodeId, nodes: &[NodeId]) -> Option<Delta> {
    let delta = links::set_removed(us, EU, sender, nodes.iter().copied().collect(), WALL)?;
    us.apply(us.judge(delta.clone(), false).accept, NOW).unwrap();
    Some(delta)
}

/// Whether tombstones may be removed. Both regions must agree on that.
fn may_reap(eu: &ClusterView, us: &Membership) -> bool {
    let us = us.cluster_view().unwrap();
    let in_eu = removed::are_refused_everywhere(eu, &[&hello(&us, EU)]);
    assert_eq!(removed::are_refused_everywhere(&us, &[&hello(eu, us.cluster())]), in_eu);
    in_eu
}

#[test]
fn tombstones_stay_until_a_removed_node_is_refused() {
    let eu = eu();
    let mut us = us();
    let admit = |us: &Membership, node| removed::admit(&us.cluster_view().unwrap(), EU, node);
    assert_eq!(removed::handshake(&eu, node(3)).force_removed, None);
    assert_eq!(admit(&us, None), Ok(()));
    assert!(!may_reap(&eu, &us));

    state(&mut us, node(0), &[node(3)]);
    assert!(may_reap(&eu, &us));
    assert_eq!(state(&mut us, node(3), &[]), None, "a removed node cannot lift its refusal");
    assert_eq!(admit(&us, Some(node(3))), Err(LinkRefusal::Removed(node(3))));
    assert_eq!(admit(&us, None), Err(LinkRefusal::Unnamed));
    assert_eq!(admit(&us, Some(node(0))), Ok(()));

    // The region returns from snapshots that predate the removal.
    state(&mut us, node(0), &[]);
    assert_eq!(admit(&us, Some(node(3))), Ok(()));
}

#[test]
fn region_removed_v1() {
    let eu = eu();
    let mut us = us();
    let too_many: Vec<NodeId> = (0..).map(NodeId).take(NODES_EVER_MAX + 1).collect();
    assert_eq!(state(&mut us, node(0), &too_many), None);
    let text = [
        format!("{CALLER_NODE_HEADER}: {}\n", node(0)),
        line("request", &removed::handshake(&eu, node(0))),
        line(
            "response",
            &HandshakeResponse {
                cluster_version: ClusterVersion(5),
                hosts: None,
                is_moving: false,
                ..hello(&eu, EU)
            },
        ),
        line("register", &state(&mut us, node(0), &[node(3)])),
        line("links of a ring", &us.snapshot().unwrap().links),
    ];
    check("region_removed_v1.txt", &text.concat());
}
