//! Pings the storage nodes or the routers at a steady rate.
//!
//! Heartbeats have their own connections and pass no admission pool of a storage node, so they do
//! not queue behind requests. Silence is counted in ticks of this process, not in elapsed time, so
//! a stall of the router itself counts as one tick.
//!
//! In a large cluster, storage nodes are sampled: one node stands for a group of its zone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::{MemberStatus, NodeInfo};
use dynamo_core::operators::store_status::StoreStatus;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use service_kit::http::error::ErrorCode;
use service_kit::peer::{PeerClient, PeerRequest, PeerResponse};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::http::REQUIRE_SERVING;
use crate::dispatch::probe::{PING, store_status};
use crate::limits::{
    HEARTBEAT_INTERVAL_TICKS, HEARTBEAT_LOST_TICKS, HEARTBEAT_NODES_MAX, HEARTBEAT_RECENT_TICKS,
    HEARTBEAT_TICK, HEARTBEAT_TIMEOUT,
};
use crate::ring_view::RingView;

/// The process that is pinged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Storage,
    Router,
}

enum Pulse {
    Alive,
    Missed,
    Rejected(String),
}

#[derive(Default)]
struct Host {
    /// Ticks since its last good response, or since it became known.
    silent: u32,
    has_responded: bool,
    is_pinged: bool,
    rejection: Option<String>,
    /// The nodes that it stands for, itself included.
    group: Vec<NodeId>,
}

/// The result of the heartbeats so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reach {
    /// Hosts that have just responded.
    pub(super) recent: BTreeSet<NodeId>,
    /// Hosts that have been silent for longer than a stall explains.
    pub(crate) lost: BTreeSet<NodeId>,
    /// The error with which one of them rejects this router.
    pub(super) rejection: Option<String>,
}

pub(crate) struct Heartbeats {
    target: Target,
    peers: PeerClient,
    /// Chooses the node of each group. It differs between routers, which spreads the pings.
    choice: usize,
    tick: Interval,
    /// Ticks so far.
    pub(super) ticks: u32,
    hosts: BTreeMap<NodeId, Host>,
    /// At most one for each host.
    pings: FuturesUnordered<BoxFuture<'static, (NodeId, Pulse)>>,
}

impl Heartbeats {
    pub(crate) fn new(target: Target, peers: &PeerClient) -> Self {
        let mut tick = interval(HEARTBEAT_TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (peers, pings) = (peers.for_long_polls(1), FuturesUnordered::new());
        let choice = peers.identity().node().0.to_le_bytes()[0].into();
        Self { target, choice, peers, tick, ticks: 0, hosts: BTreeMap::new(), pings }
    }

    /// Waits for the next tick, or until a host that was silent responds. Safe to cancel.
    pub(crate) async fn advance(&mut self, ring: Option<&RingView>) {
        loop {
            tokio::select! {
                biased;
                Some((node, pulse)) = self.pings.next() => if self.record(node, pulse) {
                    return;
                },
                _ = self.tick.tick() => break,
            }
        }
        self.ticks = self.ticks.saturating_add(1);
        let Some(RingView { view, .. }) = ring else { return };
        let has_data =
            |info: &&NodeInfo| view.is_present(info.id) && info.status != MemberStatus::Candidate;
        let mut nodes: Vec<_> = view.nodes().filter(has_data).collect();
        nodes.sort_by_key(|info| &info.zone);
        let most = if self.target == Target::Storage { HEARTBEAT_NODES_MAX } else { nodes.len() };
        let mut before = std::mem::take(&mut self.hosts);
        for group in groups(&nodes, most) {
            let info = group[self.choice % group.len()];
            let host = before.remove(&info.id).unwrap_or_default();
            let host = self.hosts.entry(info.id).or_insert(host);
            host.group = group.iter().map(|info| info.id).collect();
            host.silent = host.silent.saturating_add(1);
            let is_due = host.silent >= HEARTBEAT_INTERVAL_TICKS || !host.has_responded;
            let address = match self.target {
                Target::Storage => &info.addresses.storage,
                Target::Router => &info.addresses.router,
            };
            if let Some(address) = address.as_ref().filter(|_| is_due && !host.is_pinged) {
                host.is_pinged = true;
                let ping = ping(self.peers.clone(), self.target, info.id, address.clone());
                self.pings.push(Box::pin(ping));
            }
        }
    }

    /// True if the host was silent until now.
    fn record(&mut self, node: NodeId, pulse: Pulse) -> bool {
        let Some(host) = self.hosts.get_mut(&node) else { return false };
        let was_recent = host.is_recent();
        (host.is_pinged, host.rejection) = (false, None);
        match pulse {
            Pulse::Alive => (host.silent, host.has_responded) = (0, true),
            Pulse::Rejected(why) => host.rejection = Some(why),
            Pulse::Missed => {}
        }
        host.is_recent() && !was_recent
    }

    pub(crate) fn reach(&self) -> Reach {
        let those = |is_so: fn(&Host) -> bool| -> BTreeSet<NodeId> {
            let hosts: Vec<_> = self.hosts.iter().filter(|(_, host)| is_so(host)).collect();
            match hosts[..] {
                // It may be this host's own node, which says nothing about others.
                [(only, _)] => [*only].into(),
                _ => hosts.iter().flat_map(|(_, host)| &host.group).copied().collect(),
            }
        };
        Reach {
            recent: those(Host::is_recent),
            lost: &those(|_| true) - &those(|host| host.silent < HEARTBEAT_LOST_TICKS),
            rejection: self.hosts.values().find_map(|host| host.rejection.clone()),
        }
    }
}

/// Splits `all` into at most `most` runs of nearly equal length.
fn groups<T>(all: &[T], most: usize) -> impl Iterator<Item = &[T]> {
    let count = most.min(all.len());
    (0..count).map(move |k| &all[k * all.len() / count..(k + 1) * all.len() / count])
}

impl Host {
    fn is_recent(&self) -> bool {
        self.has_responded && self.silent < HEARTBEAT_RECENT_TICKS
    }
}

async fn ping(peers: PeerClient, target: Target, node: NodeId, address: String) -> (NodeId, Pulse) {
    let pulse = match target {
        Target::Storage => {
            peers.call(request(node, &address)).await.map_or(Pulse::Missed, storage_pulse)
        }
        Target::Router if serves(&peers, node, &address, "true").await => Pulse::Alive,
        Target::Router => Pulse::Missed,
    };
    (node, pulse)
}

/// True if the router of `node` can serve, and does not take its region to be behind.
pub(super) async fn serves_region(peers: PeerClient, node: NodeId, address: String) -> bool {
    serves(&peers, node, &address, "region").await
}

/// The route at which one router asks another whether it can serve. The health port of another
/// router is unknown, and this route of the client port needs no API key.
pub(super) const SERVING_PROBE_PATH: &str = "/console/";

pub(super) fn serving_probe<'a>(
    node: NodeId,
    address: &'a str,
    level: &'static str,
) -> PeerRequest<'a> {
    let headers = HeaderMap::from_iter([(REQUIRE_SERVING, HeaderValue::from_static(level))]);
    PeerRequest {
        method: Method::HEAD,
        path: SERVING_PROBE_PATH,
        headers,
        ..request(node, address)
    }
}

async fn serves(peers: &PeerClient, node: NodeId, address: &str, level: &'static str) -> bool {
    let response = peers.call(serving_probe(node, address, level)).await;
    response.is_ok_and(|response| response.status != StatusCode::SERVICE_UNAVAILABLE)
}

fn request(node: NodeId, address: &str) -> PeerRequest<'_> {
    PeerRequest {
        address,
        receiver: Some(node),
        method: Method::GET,
        path: PING,
        headers: HeaderMap::new(),
        body: Bytes::new(),
        timeout: HEARTBEAT_TIMEOUT,
        idempotent: true,
        fails_over: false,
    }
}

fn storage_pulse(response: PeerResponse) -> Pulse {
    match response.into_success() {
        Ok(response) => {
            let is_closed = store_status(&response.body).is_some_and(StoreStatus::is_closed);
            if is_closed { Pulse::Missed } else { Pulse::Alive }
        }
        // Moving clients to another router would not relieve the node.
        Err(problem) if problem.code() == ErrorCode::Overloaded => Pulse::Alive,
        Err(problem) => Pulse::Rejected(problem.detail().to_owned()),
    }
}
