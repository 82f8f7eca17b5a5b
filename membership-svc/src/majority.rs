//! Exchanges bucket properties with a majority of the members ([`dynamo_core::membership::buckets::majority`]).
//!
//! All members are asked at once, and the exchange ends with the first majority or at its deadline. The
//! agent's lock is not held while a response is awaited, so a stalled member blocks nothing here.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::limits::{BUCKET_CLAIM_TIME, GOSSIP_TIMEOUT_MS};
use dynamo_core::membership::buckets::claims::{BucketClaim, ClaimStep};
use dynamo_core::membership::buckets::majority::{Exchange, NoMajority};
use dynamo_core::membership::gossip::audience;
use dynamo_core::membership::messages::gossip::{GOSSIP_PATH, GossipMessage};
use dynamo_core::wire::headers::BUCKET_CLAIM;
use http::{HeaderMap, Method};
use service_kit::header_name;
use service_kit::peer::{PeerClient, PeerRequest, PeerResponse};
use service_kit::rng::{OsEntropy, jittered};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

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

/// Longest random pause before a change claims a busy bucket again. A change takes two syncs.
const CLAIM_PAUSE: Duration = Duration::from_millis(50);

/// Fetches the properties of `buckets` from a majority.
pub(crate) async fn read(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    timeouts: Timeouts,
) -> Reached {
    let ask = Ask { buckets, sends_own: false, step: None };
    Ok(reach(agent, client, &ask, timeouts.read).await?.check())
}

/// Stores the properties of `buckets` at a majority.
pub(crate) async fn write(
    agent: &Arc<Agent>,
    client: &PeerClient,
    buckets: &[String],
    timeouts: Timeouts,
) -> Reached {
    let ask = Ask { buckets, sends_own: true, step: None };
    Ok(reach(agent, client, &ask, timeouts.write).await?.check())
}

/// The [claim](dynamo_core::membership::buckets::claims) of a change. It is released if it is dropped.
pub(crate) struct Claim {
    agent: Arc<Agent>,
    client: PeerClient,
    claim: BucketClaim,
    began: Instant,
    is_written: bool,
}

impl Claim {
    /// Claims `bucket`, and fetches its properties from a majority. `None` if other changes keep it busy.
    pub(crate) async fn take(
        agent: &Arc<Agent>,
        client: &PeerClient,
        bucket: &str,
    ) -> Result<Option<(Self, Result<(), NoMajority>)>, ChangeError<Infallible>> {
        let end = Instant::now() + BUCKET_CLAIM_TIME - Timeouts::CHANGE.read / 2;
        while Instant::now() < end {
            let claim = BucketClaim { bucket: bucket.to_owned(), id: OsEntropy.next_u64() };
            if agent.bucket_claims.lock().take(&claim, agent.clock.mono()) {
                let held = Self {
                    agent: Arc::clone(agent),
                    client: client.clone(),
                    claim,
                    began: Instant::now(),
                    is_written: false,
                };
                let read = held.exchange(ClaimStep::Take, false, Timeouts::CHANGE.read).await?;
                if !read.is_contended() {
                    return Ok(Some((held, read.check())));
                }
            }
            sleep(jittered(CLAIM_PAUSE, 100, &mut OsEntropy)).await;
        }
        Ok(None)
    }

    /// True if another change may have been made since the read.
    pub(crate) fn has_lapsed(&self) -> bool {
        self.began.elapsed() >= BUCKET_CLAIM_TIME
    }

    /// Stores the properties at a majority, and ends the claim. `None` if another change has taken it.
    pub(crate) async fn write(mut self) -> Option<Reached> {
        self.is_written = true;
        let written = self.exchange(ClaimStep::End, true, Timeouts::CHANGE.write).await;
        let is_held = self.agent.bucket_claims.lock().end(&self.claim);
        let is_overtaken = !is_held || written.as_ref().is_ok_and(Exchange::is_contended);
        (!is_overtaken).then(|| written.map(|exchange| exchange.check()))
    }

    async fn exchange(
        &self,
        step: fn(BucketClaim) -> ClaimStep,
        sends_own: bool,
        timeout: Duration,
    ) -> Result<Exchange, ChangeError<Infallible>> {
        let buckets = std::slice::from_ref(&self.claim.bucket);
        let ask = Ask { buckets, sends_own, step: Some(step(self.claim.clone())) };
        reach(&self.agent, &self.client, &ask, timeout).await
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.agent.bucket_claims.lock().end(&self.claim);
        if !self.is_written {
            let step = Some(ClaimStep::End(self.claim.clone()));
            let ask = Ask { buckets: &[], sends_own: false, step };
            send(&self.agent, &self.client, &ask).1.detach_all();
        }
    }
}

/// What an exchange asks of each member.
struct Ask<'a> {
    buckets: &'a [String],
    sends_own: bool,
    step: Option<ClaimStep>,
}

async fn reach(
    agent: &Arc<Agent>,
    client: &PeerClient,
    ask: &Ask<'_>,
    timeout: Duration,
) -> Result<Exchange, ChangeError<Infallible>> {
    let deadline = Instant::now() + timeout;
    let first = exchange(agent, client, ask, deadline).await?;
    if !first.is_behind() {
        return Ok(first);
    }
    announce(agent, client).await;
    exchange(agent, client, ask, deadline).await
}

async fn exchange(
    agent: &Arc<Agent>,
    client: &PeerClient,
    ask: &Ask<'_>,
    deadline: Instant,
) -> Result<Exchange, ChangeError<Infallible>> {
    let (mut exchange, mut calls) = send(agent, client, ask);
    // Two changes must not both wait for a frozen member.
    let yields = matches!(ask.step, Some(ClaimStep::Take(_)));
    while exchange.check().is_err() && !exchange.is_behind() && !(yields && exchange.is_contended())
    {
        let Ok(Some(ended)) = timeout_at(deadline, calls.join_next()).await else { break };
        let Ok(Some(PeerResponse { headers, body, .. })) = ended else { continue };
        agent.metrics.bytes_received.inc_by(body.len() as u64);
        if headers.contains_key(BUCKET_CLAIM) {
            exchange.on_busy();
        } else if let Ok(response) = GossipMessage::decode(&body) {
            agent.change(|view| Ok(exchange.on_response(view, response))).await?;
        }
    }
    // They end by their own timeouts. Aborting them would close their connections.
    calls.detach_all();
    Ok(exchange)
}

/// Begins an exchange with all members.
fn send(
    agent: &Agent,
    client: &PeerClient,
    ask: &Ask<'_>,
) -> (Exchange, JoinSet<Option<PeerResponse>>) {
    let mut calls = JoinSet::new();
    let view = agent.view();
    let body = Bytes::from(Exchange::request(&view, ask.buckets, ask.sends_own).encode());
    let step = ask.step.as_ref().and_then(|step| serde_json::to_string(step).ok()?.try_into().ok());
    let headers = HeaderMap::from_iter(step.map(|step| (header_name!(BUCKET_CLAIM), step)));
    for address in audience(&view).into_iter().filter_map(|node| view.agent_address(node)) {
        agent.metrics.bytes_sent.inc_by(body.len() as u64);
        calls.spawn(call(client.clone(), address.to_owned(), headers.clone(), body.clone()));
    }
    (Exchange::new(&view), calls)
}

async fn call(
    client: PeerClient,
    address: String,
    headers: HeaderMap,
    body: Bytes,
) -> Option<PeerResponse> {
    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
    let request = PeerRequest::idempotent(Method::POST, &address, GOSSIP_PATH, timeout);
    client.call(request.with(headers, Bytes::new()).json(body)).await.ok()?.into_success().ok()
}
