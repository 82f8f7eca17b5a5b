//! The API keys of a cluster in gossip.

use dynamo_core::id::NodeId;
use dynamo_core::membership::api_keys::{self, KeyFact, KeyFacts, KeyState};
use dynamo_core::membership::view::Membership;
use dynamo_core::time::Mono;

use crate::membership::gossip::cluster;
use crate::membership::support::{WALL, node, state, view_bound};

pub(crate) fn revocations(digests: std::ops::Range<usize>) -> KeyFacts {
    let fact = KeyFact { state: KeyState::Revoked(WALL), id: "app".into(), version: 1 };
    KeyFacts(digests.map(|n| (format!("{n:064x}"), fact.clone())).collect())
}

#[test]
fn revocations_at_different_hosts_reach_all() {
    let mut sim = cluster(6, 5, 1);
    for at in [0, 3] {
        let delta = api_keys::add(&sim.agents[at].view, revocations(at..at + 3));
        sim.apply(at, delta.unwrap().unwrap());
    }
    (0..view_bound(6)).for_each(|_| sim.round());
    assert!(sim.agents.iter().all(|agent| *agent.view.api_keys() == revocations(0..6)));
}

#[test]
fn an_emptied_host_has_no_ring_before_it_has_the_revocations() {
    for seed in 0..10 {
        let mut sim = cluster(3, 3, seed);
        // More than fits into an ordinary delta.
        let all = revocations(0..3_000);
        for at in 0..2 {
            sim.apply(at, api_keys::add(&sim.agents[at].view, all.clone()).unwrap().unwrap());
        }
        let mut emptied = state(2);
        emptied.node = NodeId(node(2).0 + 1);
        sim.agents[2].view = Membership::new(emptied, Mono(0));
        let has_ring = (0..20).any(|_| {
            sim.round();
            sim.agents[2].view.snapshot().is_some()
        });
        assert!(has_ring && *sim.agents[2].view.api_keys() == all, "seed {seed}");
    }
}
