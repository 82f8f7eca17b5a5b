//! Performs the effects of gossip: one round a second. Each round has its own task, so that a slow
//! peer delays no other round.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::cluster_time::Reading;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::limits::GOSSIP_TIMEOUT_MS;
use dynamo_core::membership::gossip::{GossipEffect, GossipEvent, Peer, RoundId, audience};
use dynamo_core::membership::host_status::{AgentStatus, HostStatus};
use dynamo_core::membership::messages::gossip::{GOSSIP_PATH, GossipDecodeError, GossipMessage};
use dynamo_core::membership::state::Stamp;
use dynamo_core::wire::headers::{HOST_CLOCK, TIME};
use http::{HeaderMap, Method};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::{PeerClient, PeerError, PeerRequest, X_ATOLL_INCARNATION};
use service_kit::ring_watch::{stated_status, stated_time};
use service_kit::rng::{OsEntropy, jittered};
use service_kit::shutdown::Shutdown;
use tokio::task::{JoinError, JoinSet};

use crate::agent::Agent;
use crate::seeds::Seeds;

/// Variation of the interval, so that the agents of a cluster do not gossip in step.
const JITTER_PERCENT: u32 = 10;

/// Reasons why a round failed.
#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error(transparent)]
    Call(#[from] PeerError),
    #[error("refused: {problem}")]
    Refused {
        problem: Box<Problem>,
        /// The incarnation that the peer knows of this node, if it states one.
        newer: Option<Stamp>,
    },
    #[error(transparent)]
    Decode(#[from] GossipDecodeError),
}

/// Time that a start or a change of a bucket waits for silent hosts. Clients wait 2 s for the
/// response to a change.
const ANNOUNCE_TIME_MAX: Duration = Duration::from_millis(500);

/// Pause between two attempts of a starting agent to reach its peers.
const GREETING_PAUSE: Duration = Duration::from_millis(100);

/// Gossips until the stop. All rounds have ended when it returns.
pub(crate) async fn run(
    agent: Arc<Agent>,
    client: PeerClient,
    seeds: Seeds,
    interval: Duration,
    stop: Shutdown,
) {
    let mut greetings = JoinSet::new();
    let mut rounds = JoinSet::new();
    let work = async {
        tokio::join!(
            greet(&agent, &client, &mut greetings),
            tick(&agent, &client, seeds, interval, &mut rounds),
            maintain(&agent, interval),
        )
    };
    stop.unless_requested(work).await;
    greetings.shutdown().await;
    rounds.shutdown().await;
}

/// Gossips without waiting for the interval, from the first ring until the host has started.
async fn greet(agent: &Arc<Agent>, client: &PeerClient, rounds: &mut JoinSet<()>) {
    agent.subscribe().wait_for(Option::is_some).await.ok();
    while agent.review(|_| ()) == HostStatus::Starting {
        let peers = AgentStatus::peers_to_greet(&agent.view(), &mut OsEntropy);
        gossip_with(agent, client, peers, rounds).await;
        agent.review(AgentStatus::on_greeted);
        tokio::time::sleep(GREETING_PAUSE).await;
    }
}

async fn tick(
    agent: &Arc<Agent>,
    client: &PeerClient,
    mut seeds: Seeds,
    interval: Duration,
    rounds: &mut JoinSet<()>,
) {
    loop {
        tokio::time::sleep(jittered(interval, JITTER_PERCENT, &mut OsEntropy)).await;
        while let Some(ended) = rounds.try_join_next() {
            report(ended);
        }
        if agent.is_fenced() {
            continue;
        }
        agent.review(|_| ());
        let tick = GossipEvent::Tick { seeds: seeds.addresses(&agent.clock).await };
        for event in agent.peer_to_follow().map(GossipEvent::Announce).into_iter().chain([tick]) {
            // Opening a round writes nothing, so it cannot fail.
            for effect in agent.on_event(event).await.unwrap_or_default() {
                rounds.spawn(round(Arc::clone(agent), client.clone(), vec![effect]));
            }
        }
    }
}

/// Runs apart from the rounds, because it waits for the disk.
async fn maintain(agent: &Arc<Agent>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        if !agent.is_fenced()
            && let Err(error) = agent.maintain().await
        {
            tracing::error!(%error, "the membership file could not be written");
        }
    }
}

/// Broadcasts a change to all members, so that the next request sees it on any host. Members that
/// do not respond in time receive it through regular gossip.
pub(crate) async fn announce(agent: &Arc<Agent>, client: &PeerClient) {
    let nodes = audience(&agent.view());
    let mut rounds = JoinSet::new();
    gossip_with(agent, client, nodes, &mut rounds).await;
    // They end by their own timeouts.
    rounds.detach_all();
}

/// Runs a round with each of `nodes`. Those that outlast [`ANNOUNCE_TIME_MAX`] stay in `rounds`.
async fn gossip_with(
    agent: &Arc<Agent>,
    client: &PeerClient,
    nodes: Vec<NodeId>,
    rounds: &mut JoinSet<()>,
) {
    let all = async {
        for node in nodes {
            let effects = loop {
                let effects = agent.on_event(GossipEvent::Announce(node)).await.unwrap_or_default();
                // Without room for another round, one has to end first.
                if !effects.is_empty() || rounds.join_next().await.map(report).is_none() {
                    break effects;
                }
            };
            rounds.spawn(round(Arc::clone(agent), client.clone(), effects));
        }
        while let Some(ended) = rounds.join_next().await {
            report(ended);
        }
    };
    tokio::time::timeout(ANNOUNCE_TIME_MAX, all).await.ok();
}

fn report(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a gossip round ended abnormally");
    }
}

/// Runs one round to its end. At most `GOSSIP_ROUNDS_MAX` run, as the core opens no more.
async fn round(agent: Arc<Agent>, client: PeerClient, mut effects: Vec<GossipEffect>) {
    while let Some(effect) = effects.pop() {
        match effect {
            GossipEffect::Send { round, peer, message } => {
                let sent = send(&agent, &client, &peer, &message).await;
                let event = after(&agent, round, &peer, sent).await;
                match agent.on_event(event).await {
                    Ok(more) => effects.extend(more),
                    Err(error) => {
                        tracing::error!(%error, "the result of a gossip round could not be saved")
                    }
                }
            }
            GossipEffect::Done { equal } => {
                let metrics = &agent.metrics;
                let counter = if equal { &metrics.rounds_equal } else { &metrics.rounds_exchanged };
                counter.inc();
                agent.review(AgentStatus::on_round_done);
            }
            GossipEffect::HostFound => {
                let hosts = agent.host_addresses(&agent.view());
                tracing::info!(addresses = ?hosts.host_addresses, "a host was found at a new address");
                client.learn_hosts(hosts);
                agent.publish_hosts().await;
            }
            GossipEffect::Unsupported(why) => tracing::warn!(%why, "this host cannot join"),
            GossipEffect::Accept(_) => {}
        }
    }
}

async fn send(
    agent: &Agent,
    client: &PeerClient,
    peer: &Peer,
    message: &GossipMessage,
) -> Result<GossipMessage, RoundError> {
    let body = Bytes::from(message.encode());
    agent.metrics.bytes_sent.inc_by(body.len() as u64);
    let asked = agent.clock.mono();
    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
    // Deltas merge: receiving one twice has the effect of receiving it once.
    let request =
        PeerRequest::idempotent(Method::POST, &peer.address, GOSSIP_PATH, timeout).json(body);
    let response = client.call(request).await?;
    agent.metrics.bytes_received.inc_by(response.body.len() as u64);
    let newer = stated_incarnation(&response.headers);
    let reading = stated_time(&response.headers, HOST_CLOCK)
        .map(|shown| Reading { shown, median: stated_time(&response.headers, TIME) });
    let response = response
        .into_success()
        .map_err(|problem| RoundError::Refused { problem: Box::new(problem), newer })?;
    let answer = GossipMessage::decode(&response.body)?;
    if peer.node.is_some_and(|node| node != answer.from) {
        // Another host has taken over the address.
        client.doubt_host(&peer.address);
    }
    if let Some(reading) = reading {
        agent.time.on_reading(answer.from, reading, asked);
    }
    let stated = stated_status(&response.headers).unwrap_or(HostStatus::Current);
    agent.review(|evidence| evidence.on_response(answer.from, stated, agent.clock.mono()));
    Ok(answer)
}

/// Translates the end of a call into the event for the round.
async fn after(
    agent: &Arc<Agent>,
    round: RoundId,
    peer: &Peer,
    sent: Result<GossipMessage, RoundError>,
) -> GossipEvent {
    let error = match sent {
        Ok(message) => return GossipEvent::Answer { round, message: Box::new(message) },
        Err(error) => error,
    };
    agent.metrics.rounds_failed.inc();
    match &error {
        // A peer that states no newer incarnation of this node speaks of itself: the peer is
        // fenced.
        RoundError::Refused { problem, newer: Some(newer) }
            if problem.code() == ErrorCode::StaleIncarnation =>
        {
            agent.fence(*newer).await;
        }
        RoundError::Refused { problem, .. } if problem.code() == ErrorCode::WrongCluster => {
            tracing::warn!(peer = peer.address, %error, "a peer rejected this node as not part of its cluster");
        }
        RoundError::Refused { problem, .. } if problem.code() == ErrorCode::Unauthorized => {
            tracing::warn!(
                peer = peer.address,
                %error,
                "a peer does not accept this host's credentials: all hosts need the same peer keys (peer_auth.keys_file)"
            );
        }
        // The peer is down or restarting, which is ordinary, or this node reached itself through a
        // seed address.
        _ => tracing::debug!(peer = peer.address, %error, "a gossip round failed"),
    }
    GossipEvent::Failed { round }
}

/// The incarnation that a refusing peer states.
fn stated_incarnation(headers: &HeaderMap) -> Option<Stamp> {
    let stated = headers.get(X_ATOLL_INCARNATION)?.to_str().ok()?.parse().ok()?;
    Some(Stamp { incarnation: Incarnation(stated), ..Stamp::default() })
}
