//! Exchanges bucket properties with a majority of the members ([`dynamo_core::membership::buckets::majority`]).
//!
//! All members are asked at once, and the exchange ends with the first majority or at its deadline. The
//! agent's lock is not held while a response is awaited, so a stalled member blocks nothing here.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::limits::GOSSIP_TIMEOUT_MS;
use dynamo_core::membership::buckets::majority::{Exchange, NoMajority};
use dynamo_core::membership::gossip::audience;
use dynamo_core::membership::messages::gossip::{GOSSIP_PATH, GossipMessage};
use http::Method;
use service_kit::peer::{PeerClient, PeerRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::agent::{Agent, ChangeError};
use crate::gossip::announce;

/// How long a change waits for a majority.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    read: Duration,
    write: Duration,
}

impl Timeouts {
    /// For an administrator's change. A router waits 5 s for its agent.
    pub(crate) const CHANGE: Self =
        Self { read: Duration::from_secs(1), write: Duration::from_secs(2) };

    /// For the first write to a Redis database, which must succeed in an outage. Its client waits 2 s,
    /// of which the router may need one.
    pub(crate) const PROPOSAL: Self =
        Self { read: Duration::from_millis(250), write: Duration::from_millis(500) };
}

/// Whether a majority has responded, or the failure to store its response.
pub(crate) type Reached = Result<Result<(), NoMajority>, ChangeError<Infallible>>;

/// Fetches the properties of `buckets` from a majority.
pub(crate) async fn read(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    timeouts: Timeouts,
) -> Reached {
    reach(agent, client, buckets, false, timeouts.read).await
}

/// Stores the properties of `buckets` at a majority.
pub(crate) async fn write(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    timeouts: Timeouts,
) -> Reached {
    reach(agent, client, buckets, true, timeouts.write).await
}

async fn reach(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    sends_own: bool,
    timeout: Duration,
) -> Reached {
    let deadline = Instant::now() + timeout;
    let first = exchange(agent, client, buckets, sends_own, deadline).await?;
    if !first.is_behind() {
        return Ok(first.check());
    }
    announce(agent, client).await;
    Ok(exchange(agent, client, buckets, sends_own, deadline).await?.check())
}

async fn exchange(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    sends_own: bool,
    deadline: Instant,
) -> Result<Exchange, ChangeError<Infallible>> {
    let mut calls = JoinSet::new();
    let mut exchange = {
        let view = agent.view();
        let body = Bytes::from(Exchange::request(&view, buckets, sends_own).encode());
        for address in audience(&view).into_iter().filter_map(|node| view.agent_address(node)) {
            agent.metrics.bytes_sent.inc_by(body.len() as u64);
            calls.spawn(call(client.clone(), address.to_owned(), body.clone()));
        }
        Exchange::new(&view)
    };
    while exchange.check().is_err() && !exchange.is_behind() {
        let Ok(Some(ended)) = timeout_at(deadline, calls.join_next()).await else { break };
        let Ok(Some(body)) = ended else { continue };
        agent.metrics.bytes_received.inc_by(body.len() as u64);
        if let Ok(response) = GossipMessage::decode(&body) {
            agent.change(|view| Ok(exchange.on_response(view, response))).await?;
        }
    }
    // They end by their own timeouts. Aborting them would close their connections.
    calls.detach_all();
    Ok(exchange)
}

async fn call(client: PeerClient, address: String, body: Bytes) -> Option<Bytes> {
    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
    let request = PeerRequest::idempotent(Method::POST, &address, GOSSIP_PATH, timeout).json(body);
    Some(client.call(request).await.ok()?.into_success().ok()?.body)
}
