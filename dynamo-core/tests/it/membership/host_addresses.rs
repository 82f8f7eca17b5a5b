//! Agents find hosts that have returned with another address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use dynamo_core::membership::gossip::{Gossip, GossipEffect, GossipEvent, RoundId, seal};
use dynamo_core::membership::messages::gossip::GossipMessage;

use crate::membership::gossip::cluster;
use crate::membership::support::{Sim, node};

const MOVED: &str = "10.0.0.9";

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The rounds that the agent opens in the next second, by address.
fn tick(sim: &mut Sim, index: usize) -> BTreeMap<String, (RoundId, GossipMessage)> {
    sim.now = sim.now.plus(Duration::from_secs(1));
    let agent = &mut sim.agents[index];
    let event = GossipEvent::Tick { seeds: Vec::new() };
    let effects = agent.gossip.on_event(&agent.view, event, sim.now, &mut sim.entropy);
    let sent = effects.into_iter().map(|effect| match effect {
        GossipEffect::Send { round, peer, message } => (peer.address, (round, message)),
        other => panic!("{other:?}"),
    });
    sent.collect()
}

/// True if the agent counts an answer of `other` as proof that it has found a host.
fn finds(
    sim: &mut Sim,
    index: usize,
    other: usize,
    (round, message): (RoundId, GossipMessage),
) -> bool {
    let answering = &mut sim.agents[other];
    let reply = answering.gossip.on_request(&answering.view, message, sim.now).unwrap();
    let message = Box::new(seal(&answering.view, reply.body));
    let agent = &mut sim.agents[index];
    let event = GossipEvent::Answer { round, message };
    let effects = agent.gossip.on_event(&agent.view, event, sim.now, &mut sim.entropy);
    effects.contains(&GossipEffect::HostFound)
}

fn hear(sim: &mut Sim, index: usize, other: usize, from: &str) {
    let agent = &mut sim.agents[index];
    agent.gossip.heard_from(&agent.view, node(other), ip(from), sim.now);
}

fn known(sim: &Sim, index: usize) -> BTreeMap<String, IpAddr> {
    sim.agents[index].gossip.host_addresses(&sim.agents[index].view)
}

#[test]
fn a_started_agent_contacts_each_member_once() {
    let mut sim = cluster(9, 9, 31);
    sim.agents[0].gossip = Gossip::new();
    let mut announced_to = BTreeMap::new();
    for _ in 0..3 {
        announced_to.append(&mut tick(&mut sim, 0));
        sim.now = sim.now.plus(Duration::from_secs(20));
    }
    assert_eq!(announced_to.len(), 8, "{announced_to:?}");
    assert_eq!(tick(&mut sim, 0).len(), 1, "an ordinary round");
}

#[test]
fn an_address_is_known_when_its_host_has_answered_there() {
    let mut sim = cluster(3, 3, 32);
    for _ in 0..5 {
        sim.round();
    }
    hear(&mut sim, 0, 1, MOVED);
    assert_eq!(known(&sim, 0), BTreeMap::new(), "nobody has answered yet");
    let asked = tick(&mut sim, 0).remove("10.0.0.9:7720").expect("the host is asked there");
    assert!(finds(&mut sim, 0, 1, asked));
    assert_eq!(known(&sim, 0), BTreeMap::from([("n1".to_owned(), ip(MOVED))]));

    // The same address is no news. The next one is asked only when the host has settled.
    hear(&mut sim, 0, 1, MOVED);
    hear(&mut sim, 0, 1, "10.0.0.10");
    assert_eq!(tick(&mut sim, 0).len(), 1);
    sim.now = sim.now.plus(Duration::from_secs(10));
    hear(&mut sim, 0, 1, "10.0.0.10");
    assert!(tick(&mut sim, 0).contains_key("10.0.0.10:7720"));
}

#[test]
fn another_host_at_the_address_is_not_mistaken_for_it() {
    let mut sim = cluster(3, 3, 33);
    for _ in 0..5 {
        sim.round();
    }
    hear(&mut sim, 0, 1, MOVED);
    let asked = tick(&mut sim, 0).remove("10.0.0.9:7720").unwrap();
    assert!(!finds(&mut sim, 0, 2, asked));
    assert_eq!(known(&sim, 0), BTreeMap::new());
}

/// With address translation, no process listens at the address that messages come from.
#[test]
fn an_address_without_an_answer_is_rarely_asked() {
    let mut sim = cluster(3, 3, 34);
    for _ in 0..5 {
        sim.round();
    }
    let mut asked = 0;
    for _ in 0..30 {
        hear(&mut sim, 0, 1, MOVED);
        for (address, (round, _)) in tick(&mut sim, 0) {
            asked += usize::from(address == "10.0.0.9:7720");
            let agent = &mut sim.agents[0];
            let event = GossipEvent::Failed { round };
            agent.gossip.on_event(&agent.view, event, sim.now, &mut sim.entropy);
        }
    }
    assert_eq!(asked, 3);
    assert_eq!(known(&sim, 0), BTreeMap::new());
}
