//! Sends replica operations to the peers. While a message to one peer is in flight, further
//! operations for it gather and share the next message: a group commit for the network. Only if
//! many have gathered is another message sent before the first is answered, at most
//! [`crate::limits::PEER_REQUESTS_MAX`]. Reads and writes use separate messages, so that no read waits for a sync.
//!
//! Every operation gets exactly one reply: the peer's response, or the failure. The sender never
//! retries. The caller chooses the next node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::requests::failure_detector::FailureKind;
use dynamo_core::requests::quorum::ReplicaFailure;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::Mono;
use dynamo_core::versions::claims::{ClaimReply, ClaimStep};
use dynamo_core::versions::messages::placement::Placement;
use dynamo_core::versions::messages::replica::{
    REPLICA_BATCH_PATH, ReplicaOp, ReplicaResult, Reports, decode_response_with_reports,
    encode_request_with_claims,
};
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, FrameError};
use dynamo_core::wire::headers::{BUCKETS_CHANGED, REPORT_OWNERS, RING_VERSION};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use parking_lot::{Mutex, MutexGuard, RwLock};
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::{LastHeader, NotSentReason, PeerClient, PeerError, PeerRequest};
use service_kit::telemetry::hosts::host_name;
use service_kit::telemetry::trace;
use service_kit::time::Clock;
use tracing::Span;

use super::age_guard::AgeGuard;
use super::health::PeerHealth;
use super::lane::{Lane, Pending, payload_bytes};
use crate::limits::PEER_QUEUE_MAX;
use crate::metrics::PeerMetricsSet;

/// Callback for the end of one operation. Must not block.
pub type Reply = Box<dyn FnOnce(Result<ReplicaResult, ReplicaFailure>) + Send>;

/// Callback for the key's owners in the peer's ring. It runs before the [`Reply`], if at all.
pub type OnOwners = Box<dyn FnOnce(Placement) + Send>;

/// Callback for a reply to a claim step, unless that is the default. It runs before the [`Reply`].
pub type OnClaim = Box<dyn FnOnce(ClaimReply) + Send>;

/// What a request needs from an operation, beyond its result.
#[derive(Default)]
pub struct Extras {
    pub on_owners: Option<OnOwners>,
    pub claim: Option<(ClaimStep, OnClaim)>,
}

/// The header with the version of the ring that a message was made with.
const X_ATOLL_RING: HeaderName = HeaderName::from_static(RING_VERSION);

#[derive(Default)]
struct Peer {
    reads: Mutex<Lane>,
    writes: Mutex<Lane>,
}

impl Peer {
    fn lane(&self, kind: LaneKind) -> MutexGuard<'_, Lane> {
        let lane = match kind {
            LaneKind::Reads => &self.reads,
            LaneKind::Writes => &self.writes,
        };
        lane.lock()
    }
}

#[derive(Debug, Clone, Copy)]
enum LaneKind {
    Reads,
    Writes,
}

impl LaneKind {
    /// Name of an operation of this kind in traces.
    fn as_str(self) -> &'static str {
        match self {
            Self::Reads => "replica read",
            Self::Writes => "replica merge",
        }
    }
}

/// State that all senders share.
struct Inner {
    client: PeerClient,
    clock: Clock,
    view: Arc<ArcSwapOption<ClusterView>>,
    health: Arc<PeerHealth>,
    age: Arc<AgeGuard>,
    metrics: PeerMetricsSet,
    peers: RwLock<HashMap<NodeId, Arc<Peer>>>,
    ring: LastHeader<RingVersion>,
}

/// Sends operations to peers. Clones share the queues.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Peers")
    }
}

impl Peers {
    /// Creates a sender that takes addresses from `view` and reports results to `health`.
    pub fn new(
        client: PeerClient,
        clock: Clock,
        view: Arc<ArcSwapOption<ClusterView>>,
        health: Arc<PeerHealth>,
        age: Arc<AgeGuard>,
        metrics: PeerMetricsSet,
    ) -> Self {
        let (peers, ring) = Default::default();
        Self(Arc::new(Inner { client, clock, view, health, age, metrics, peers, ring }))
    }

    /// The client, for requests that are not operations on a replica.
    pub(crate) fn client(&self) -> &PeerClient {
        &self.0.client
    }

    /// Queues an operation for `node`. `reply` is called by `deadline` or soon after.
    pub fn send(&self, node: NodeId, op: ReplicaOp, deadline: Mono, extras: Extras, reply: Reply) {
        let kind = match op {
            ReplicaOp::Read { .. } => LaneKind::Reads,
            ReplicaOp::Merge { .. } => LaneKind::Writes,
        };
        let peer = self.peer(node);
        let mut lane = peer.lane(kind);
        if lane.pending.len() >= PEER_QUEUE_MAX {
            drop(lane);
            self.0.metrics.queue_full.inc();
            reply(Err(ReplicaFailure::Overloaded));
            return;
        }
        let span = trace::message_span(kind.as_str(), node);
        lane.bytes = lane.bytes.saturating_add(payload_bytes(&op));
        lane.pending.push_back(Pending { op, deadline, reply, extras, span });
        if !lane.is_due(lane.in_flight) {
            return;
        }
        lane.in_flight += 1;
        drop(lane);
        let inner = Arc::clone(&self.0);
        tokio::spawn(async move { inner.run(node, peer, kind).await });
    }

    /// Forgets the queues of peers that are not part of the ring any more, if no sender uses them.
    pub fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        let mut peers = self.0.peers.write();
        peers.retain(|node, peer| keep(*node) || Arc::strong_count(peer) > 1);
    }

    fn peer(&self, node: NodeId) -> Arc<Peer> {
        let peers = self.0.peers.read();
        if let Some(peer) = peers.get(&node) {
            return Arc::clone(peer);
        }
        drop(peers);
        let mut peers = self.0.peers.write();
        Arc::clone(peers.entry(node).or_default())
    }
}

impl Inner {
    /// Sends the pending operations until none is left.
    async fn run(self: Arc<Self>, node: NodeId, peer: Arc<Peer>, kind: LaneKind) {
        loop {
            // Where several operations wait, more are likely to arrive, and they join this message.
            // For a lone one the look at the connections would be a system call in vain.
            if peer.lane(kind).pending.len() > 1 {
                tokio::task::yield_now().await;
            }
            let (batch, expired) = peer.lane(kind).take(self.clock.mono());
            for pending in expired {
                pending.end(Err(ReplicaFailure::Timeout));
            }
            if batch.is_empty() {
                return;
            }
            // Boxed to keep the task small: it is copied several times until it runs.
            Box::pin(self.deliver(node, batch)).await;
        }
    }

    async fn deliver(&self, node: NodeId, mut batch: Vec<Pending>) {
        self.metrics.batch_ops.observe(batch.len() as f64);
        let sent = self.clock.mono();
        let deadline = batch.iter().map(|pending| pending.deadline).max().unwrap_or(sent);
        let steps = batch.iter().enumerate();
        let steps = steps.filter_map(|(place, it)| Some((place, it.extras.claim.as_ref()?.0)));
        let ops = batch.iter().map(|pending| &pending.op);
        let body = encode_request_with_claims(ops, steps.collect());
        // A message belongs to only one trace, so it uses the trace of its first recorded
        // operation.
        let span = batch.iter().find_map(|pending| pending.span.clone());
        let is_strict = batch.iter().any(|pending| pending.extras.on_owners.is_some());
        match self.exchange(node, body, batch.len(), is_strict, deadline, span).await {
            Ok((results, Reports { owners, claims })) => {
                let latency = self.clock.mono().since(sent);
                self.health.on_success(node, self.clock.mono(), latency);
                let alone = batch.len() == 1;
                let mut owners = owners.into_iter();
                let mut claims = claims.into_iter().peekable();
                for (place, (mut pending, result)) in batch.into_iter().zip(results).enumerate() {
                    let owners = owners.next();
                    let claim = claims.next_if(|(of, _)| *of == place);
                    if !alone && is_too_large(&result) {
                        // The responses to the other operations left no room for this one.
                        Box::pin(self.deliver(node, vec![pending])).await;
                    } else {
                        if let Some((report, owners)) = pending.extras.on_owners.take().zip(owners)
                        {
                            report(owners);
                        }
                        if let Some(((_, report), (_, reply))) =
                            pending.extras.claim.take().zip(claim)
                        {
                            report(reply);
                        }
                        pending.end(Ok(result));
                    }
                }
            }
            // The metadata of all operations together is too long for one frame.
            Err(ReplicaFailure::Refused(code))
                if batch.len() > 1 && code == ErrorCode::PayloadTooLarge.as_str() =>
            {
                let second = batch.split_off(batch.len() / 2);
                Box::pin(self.deliver(node, batch)).await;
                Box::pin(self.deliver(node, second)).await;
            }
            Err(failure) => {
                for pending in batch {
                    pending.end(Err(failure.clone()));
                }
            }
        }
    }

    async fn exchange(
        &self,
        node: NodeId,
        body: Result<Bytes, FrameError>,
        ops: usize,
        is_strict: bool,
        deadline: Mono,
        span: Option<Span>,
    ) -> Result<(Vec<ReplicaResult>, Reports), ReplicaFailure> {
        let refused = |code: ErrorCode| ReplicaFailure::Refused(code.as_str().to_owned());
        let body = body.map_err(|error| {
            if ops > 1 && matches!(error, FrameError::HeaderTooLong) {
                return refused(ErrorCode::PayloadTooLarge);
            }
            tracing::error!(%error, host = host_name(node), %node, "a replica message could not be encoded");
            refused(ErrorCode::BadFrame)
        })?;
        let started = self.clock.mono();
        let answer = self.post(node, body, is_strict, deadline, span).await;
        let waited = self.clock.mono().since(started);
        let answer = answer.map_err(|error| self.judge(node, &error, waited))?;
        decode_response_with_reports(answer, ops).map_err(|error| {
            tracing::warn!(%error, host = host_name(node), %node, "a peer's response does not match the request");
            refused(ErrorCode::BadFrame)
        })
    }

    async fn post(
        &self,
        node: NodeId,
        body: Bytes,
        is_strict: bool,
        deadline: Mono,
        span: Option<Span>,
    ) -> Result<Bytes, SendError> {
        let view = self.view.load_full().ok_or(SendError::NoAddress)?;
        self.age.admit(&view, node, self.clock.remaining(deadline)).await?;
        let timeout = self.clock.remaining(deadline);
        let address = view
            .node(node)
            .and_then(|info| info.addresses.storage.as_deref())
            .ok_or(SendError::NoAddress)?;
        let mut headers = HeaderMap::with_capacity(12);
        headers.insert(CONTENT_TYPE, const { HeaderValue::from_static(FRAME_CONTENT_TYPE) });
        headers.insert(X_ATOLL_RING, self.ring.of(view.version()));
        if let Some(changed) = view.buckets_changed() {
            headers.insert(header_name!(BUCKETS_CHANGED), changed.into());
        }
        if is_strict {
            headers.insert(header_name!(REPORT_OWNERS), const { HeaderValue::from_static("1") });
        }
        if let Some(span) = &span {
            trace::position(span, &mut headers);
        }
        // Repeating a read or a merge changes nothing.
        let request = PeerRequest::idempotent(Method::POST, address, REPLICA_BATCH_PATH, timeout)
            .to(node)
            .with(headers, body);
        let response = self.client.call(request).await.map_err(SendError::Call)?;
        Ok(response.into_success().map_err(SendError::Refused)?.body)
    }

    /// Reports a failed message to the failure detector, and returns the failure for its
    /// operations.
    fn judge(&self, node: NodeId, error: &SendError, waited: Duration) -> ReplicaFailure {
        let now = self.clock.mono();
        let (kind, failure) = match error {
            SendError::NoAddress => (None, ReplicaFailure::Unreachable),
            SendError::Refused(problem) if problem.code() == ErrorCode::Overloaded => {
                (Some(FailureKind::Overloaded), ReplicaFailure::Overloaded)
            }
            SendError::Refused(problem) => {
                if problem.code() == ErrorCode::NotReady {
                    self.age.on_refused(node);
                }
                (None, ReplicaFailure::Refused(problem.code().as_str().to_owned()))
            }
            SendError::Call(PeerError::NotSent(NotSentReason::Connect(_))) => {
                (Some(FailureKind::Refused), ReplicaFailure::Unreachable)
            }
            SendError::Call(PeerError::NotSent(NotSentReason::ConnectTimeout)) => {
                (Some(FailureKind::Timeout { waited }), ReplicaFailure::Unreachable)
            }
            SendError::Call(PeerError::NotSent(_)) => (None, ReplicaFailure::Timeout),
            SendError::Call(PeerError::Deadline) => {
                (Some(FailureKind::Timeout { waited }), ReplicaFailure::Timeout)
            }
            SendError::Call(PeerError::Unknown(_)) => {
                (Some(FailureKind::ConnectionLost), ReplicaFailure::Unreachable)
            }
            SendError::Call(PeerError::TooLarge { .. } | PeerError::BadResponse(_)) => {
                let code = ErrorCode::BadFrame.as_str().to_owned();
                (None, ReplicaFailure::Refused(code))
            }
        };
        tracing::debug!(%node, ?error, "a replica message failed");
        if let Some(kind) = kind {
            self.health.on_failure(node, now, kind);
        }
        failure
    }
}

#[derive(Debug)]
pub(crate) enum SendError {
    /// The ring has no address for the node.
    NoAddress,
    Call(PeerError),
    Refused(Problem),
}

fn is_too_large(result: &ReplicaResult) -> bool {
    let ReplicaResult::Refused { code } = result else { return false };
    code == ErrorCode::PayloadTooLarge.as_str()
}
