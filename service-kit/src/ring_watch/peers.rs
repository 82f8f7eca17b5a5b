//! While the agent of this host is silent, a process asks the agent of another host for the time,
//! and whether the settings have changed. It takes no ring from there.
//!
//! While no agent supports its clock, it also compares that with the storage nodes. An outage of the agents
//! must not stop requests with an expiry.

use std::time::Duration;

use dynamo_core::cluster_time::{corrected, is_near};
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::limits::CLOCK_READING_MS_MAX;
use dynamo_core::membership::host_status::{HostStatus, RingSummary};
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use dynamo_core::time::WallMs;
use dynamo_core::wire::headers::TIME;
use tokio::sync::watch;

use super::{RingWatchDeps, stated_status, stated_time};
use crate::limits::{OTHER_AGENT_INTERVAL, OTHER_AGENTS_ASKED_MAX};
use crate::peer::{Connector, PeerClient, PeerRequest};
use crate::rng::OsEntropy;

/// The members, with the addresses of their agents or storage nodes.
pub(super) type Members = Vec<(NodeId, String)>;

/// Runs until it is dropped. It stays with one agent for as long as that is current.
pub(super) async fn run<C: Connector>(
    client: PeerClient<C>,
    deps: RingWatchDeps,
    agents: watch::Receiver<Members>,
) {
    let mut turn = usize::from(OsEntropy.next_u64().to_le_bytes()[0]);
    loop {
        tokio::time::sleep(OTHER_AGENT_INTERVAL).await;
        if !deps.status.known().is_agent_silent() {
            continue;
        }
        let agents = agents.borrow().clone();
        for _ in 0..agents.len().min(OTHER_AGENTS_ASKED_MAX) {
            if ask(&client, &deps, &agents[turn % agents.len()]).await.is_some() {
                break;
            }
            turn += 1;
        }
    }
}

/// Runs until it is dropped. It asks the storage nodes in turn.
pub(super) async fn compare_clocks<C: Connector>(
    client: PeerClient<C>,
    deps: RingWatchDeps,
    nodes: watch::Receiver<Members>,
) {
    let mut turn = 0;
    loop {
        tokio::time::sleep(OTHER_AGENT_INTERVAL).await;
        if !deps.status.doubts_clock() {
            continue;
        }
        let nodes = nodes.borrow().clone();
        for _ in 0..nodes.len().min(OTHER_AGENTS_ASKED_MAX) {
            let (node, address) = &nodes[turn % nodes.len()];
            turn += 1;
            let clock = clock_of(&client, *node, address).await;
            if clock.is_some_and(|clock| is_near(deps.clock.wall(), clock)) {
                deps.status.known().on_near_node(*node);
            }
        }
    }
}

async fn clock_of<C: Connector>(
    client: &PeerClient<C>,
    node: NodeId,
    address: &str,
) -> Option<WallMs> {
    let timeout = Duration::from_millis(CLOCK_READING_MS_MAX);
    let response =
        client.call(PeerRequest::get(address, REAP_HORIZON_PATH, timeout).to(node)).await;
    let body = response.ok()?.into_success().ok()?.body;
    serde_json::from_slice::<HorizonResponse>(&body).ok()?.clock
}

/// `None` unless the agent responds in time, and is current. Any other can only second the clock.
async fn ask<C: Connector>(
    client: &PeerClient<C>,
    RingWatchDeps { clock, status, .. }: &RingWatchDeps,
    (node, address): &(NodeId, String),
) -> Option<()> {
    let timeout = Duration::from_millis(CLOCK_READING_MS_MAX);
    let asked = clock.mono();
    let response = client.call(PeerRequest::get(address, RING_PATH, timeout).to(*node)).await;
    let response = response.ok()?.into_success().ok()?;
    let took = clock.mono().since(asked);
    let stated = stated_status(&response.headers).unwrap_or(HostStatus::Current);
    let time = stated_time(&response.headers, TIME).filter(|_| took <= timeout)?;
    if stated != HostStatus::Current {
        if is_near(clock.wall(), time) {
            status.known().on_seconded(true);
        }
        return None;
    }
    clock.follow(corrected(clock.wall(), time, took));
    let ring: RingSummary = serde_json::from_slice(&response.body).ok()?;
    status.known().on_peer(ring.settings(), clock.mono());
    Some(())
}
