//! One call to a storage node. Background work must never slow down client requests. So every call
//! declares its kind of work, and the node may make it wait for admission. A call that is refused
//! as `overloaded` is retried with backoff.
//!
//! Another region is called like a node, under the id that its link gives it.
//!
//! Invariant: every call here is idempotent: a read, a merge, or a command that can be repeated.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::far::mesh;
use dynamo_core::regions::messages::{self, link_path};
use dynamo_core::regions::sync::LINK_RESTORED_PATH;
use dynamo_core::repair::admission::Kind;
use dynamo_core::requests::failure_detector::FailureKind;
use dynamo_core::time::WallMs;
use dynamo_core::wire::frame::FrameError;
use dynamo_core::wire::headers::{BACKGROUND, READ_FOR, RING_VERSION};
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use parking_lot::Mutex;
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::probes::Probes;
use service_kit::peer::{NotSentReason, PeerClient, PeerError, PeerRequest, PeerResponse};
use service_kit::rng::{OsEntropy, jittered};
use service_kit::shutdown::Shutdown;
use service_kit::time::Clock;

use super::reach::Reach;
use super::region::Routers;
use crate::limits::{
    CALL_TIMEOUT, OVERLOADED_PAUSE_MAX, OVERLOADED_PAUSE_MIN, OVERLOADED_TRIES_MAX, PROBE_TICK,
    PROBE_TIMEOUT,
};
use crate::metrics::CallMetrics;

/// The header with the kind of background work.
const X_ATOLL_BACKGROUND: HeaderName = HeaderName::from_static(BACKGROUND);

/// The header with the version of the ring that the caller used.
const X_ATOLL_RING: HeaderName = HeaderName::from_static(RING_VERSION);

/// The path that is used to probe a storage node.
const PING_PATH: &str = "/v1/ping";

/// The reason why a call has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The ring has no address of the node, or there is no ring.
    #[error("its address is not known")]
    NoAddress,
    /// No response.
    #[error(transparent)]
    Call(#[from] PeerError),
    /// No router of another region responded.
    #[error("{0}")]
    Region(String),
    /// The node refused.
    #[error("{0}")]
    Refused(Problem),
    /// The request is larger than a message may be.
    #[error("the request exceeds the message size limit")]
    TooLarge,
    /// The response does not fit the request.
    #[error("invalid response: {0}")]
    BadAnswer(String),
}

impl CallError {
    /// A response that does not fit the request, with the reason.
    pub fn bad(error: impl fmt::Display) -> Self {
        Self::BadAnswer(error.to_string())
    }

    /// The error code, if the node refused the call.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(problem) => Some(problem.code()),
            _ => None,
        }
    }

    /// True if the request or the response is larger than a message may be.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::TooLarge | Self::Call(PeerError::TooLarge { .. }))
            || self.code() == Some(ErrorCode::PayloadTooLarge)
    }
}

impl From<FrameError> for CallError {
    /// A frame can only fail to encode because it is too large.
    fn from(_: FrameError) -> Self {
        Self::TooLarge
    }
}

/// The request of a call.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The kind of background work; `None` for the last step of clients' writes, which waits for no
    /// permit.
    pub work: Option<Kind>,
    pub method: Method,
    /// Path and query.
    pub path: String,
    /// Media type of the body.
    pub content_type: &'static str,
    pub body: Bytes,
}

/// Calls storage nodes. Clones share everything.
#[derive(Clone)]
pub struct Caller {
    me: NodeId,
    local: Arc<str>,
    client: PeerClient,
    clock: Clock,
    view: Arc<ArcSwapOption<ClusterView>>,
    reach: Arc<Reach>,
    regions: Arc<Mutex<BTreeMap<String, Arc<Routers>>>>,
    metrics: CallMetrics,
    /// Set if the records that are sent have missed removals up to this time.
    pub(super) missed: Option<WallMs>,
    /// The node or region that gets the records that are read.
    pub(super) read_for: Option<NodeId>,
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("me", &self.me).finish_non_exhaustive()
    }
}

impl Caller {
    /// Makes calls as `me`. The local storage node is at `local`; `view` has the addresses of the
    /// others.
    pub fn new(
        me: NodeId,
        local: &str,
        client: PeerClient,
        clock: Clock,
        view: Arc<ArcSwapOption<ClusterView>>,
        reach: Arc<Reach>,
        metrics: CallMetrics,
    ) -> Self {
        Self {
            me,
            local: local.into(),
            client,
            clock,
            view,
            reach,
            regions: Arc::default(),
            metrics,
            missed: None,
            read_for: None,
        }
    }

    /// The routers of the region `name`.
    pub fn routers(&self, name: &str) -> Arc<Routers> {
        let new = || Arc::new(Routers::new(self.me));
        Arc::clone(self.regions.lock().entry(name.to_owned()).or_insert_with(new))
    }

    /// Drops the credentials of the region `name`.
    pub fn forget_routers(&self, name: &str) {
        self.regions.lock().remove(name);
    }

    /// The node of this worker.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// The failure detector.
    pub fn reach(&self) -> &Reach {
        &self.reach
    }

    /// Calls `node`, and again while it is overloaded.
    pub async fn call(&self, node: NodeId, ask: &Ask) -> Result<Bytes, CallError> {
        let mut pause = OVERLOADED_PAUSE_MIN;
        let mut tries = 1;
        loop {
            let refused = match self.once(node, ask).await {
                Err(CallError::Refused(problem)) => problem,
                other => return other,
            };
            if refused.code() != ErrorCode::Overloaded || tries >= OVERLOADED_TRIES_MAX {
                return Err(CallError::Refused(refused));
            }
            tries += 1;
            self.metrics.overloaded.inc();
            let asked = retry_after(&refused).unwrap_or(Duration::ZERO).min(OVERLOADED_PAUSE_MAX);
            tokio::time::sleep(jittered(pause.max(asked), 50, &mut OsEntropy)).await;
            pause = (pause * 2).min(OVERLOADED_PAUSE_MAX);
        }
    }

    async fn once(&self, node: NodeId, ask: &Ask) -> Result<Bytes, CallError> {
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        if let Some(link) = view.links().find(|link| link.as_node() == node) {
            let routers = self.regions.lock().get(&link.name).cloned().zip(link_path(&ask.path));
            let (routers, path) = routers.ok_or(CallError::NoAddress)?;
            let ends =
                messages::Caller { from: view.cluster(), to: link.cluster, mesh: mesh(&view) };
            let restored = self.missed.filter(|_| path == messages::LINK_RECORDS_PATH);
            let restored =
                restored.map(|horizon| format!("{LINK_RESTORED_PATH}?horizon={}", horizon.0));
            return routers.call(restored.as_deref().unwrap_or(path), Some(ends), ask).await;
        }
        let address = self.address(&view, node).ok_or(CallError::NoAddress)?;
        let mut headers = HeaderMap::with_capacity(16);
        if let Some(work) = ask.work {
            headers.insert(X_ATOLL_BACKGROUND, HeaderValue::from_static(work.as_str()));
        }
        if !ask.body.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(ask.content_type));
        }
        if let Ok(ring) = HeaderValue::try_from(view.version().to_string()) {
            headers.insert(X_ATOLL_RING, ring);
        }
        let read_for = self.read_for.filter(|receiver| view.node(*receiver).is_some());
        if let Some(Ok(receiver)) = read_for.map(|id| HeaderValue::try_from(id.to_string())) {
            headers.insert(header_name!(READ_FOR), receiver);
        }
        let request =
            PeerRequest::idempotent(ask.method.clone(), &address, &ask.path, CALL_TIMEOUT)
                .to(node)
                .with(headers, ask.body.clone());
        let started = self.clock.mono();
        let answered = self.client.call(request).await;
        let now = self.clock.mono();
        let waited = now.since(started);
        let answer = answered.map_err(|error| {
            if let Some(kind) = evidence(&error, waited) {
                self.reach.on_failure(node, now, kind);
            }
            CallError::Call(error)
        })?;
        // A refusal is a response too, so the node is alive.
        self.reach.on_success(node, now, waited);
        if let Some(work) = ask.work.filter(|_| node != self.me) {
            self.metrics.count(work, ask.body.len(), answer.body.len());
        }
        answer.into_success().map(|answer: PeerResponse| answer.body).map_err(CallError::Refused)
    }

    fn address(&self, view: &ClusterView, node: NodeId) -> Option<String> {
        if node == self.me {
            return Some(self.local.to_string());
        }
        view.node(node)?.addresses.storage.clone()
    }

    /// Sends the due probes, until shutdown.
    pub async fn probe(self, shutdown: Shutdown) {
        let start_due = |probes: &mut Probes| {
            for node in self.reach.due_probes(self.clock.mono()) {
                let caller = self.clone();
                probes.start(node, async move {
                    let ok = caller.ping(node).await;
                    caller.reach.on_probe(node, caller.clock.mono(), ok);
                });
            }
        };
        Probes::default().run(PROBE_TICK, &shutdown, start_due).await;
    }

    async fn ping(&self, node: NodeId) -> bool {
        let view = self.view.load_full();
        let Some(address) = view.and_then(|view| self.address(&view, node)) else { return false };
        let request = PeerRequest::get(&address, PING_PATH, PROBE_TIMEOUT).to(node);
        self.client.call(request).await.is_ok_and(|answer| answer.status.is_success())
    }
}

/// The kind of failure to report to the failure detector; `None` if the error says nothing about
/// the node.
fn evidence(error: &PeerError, waited: Duration) -> Option<FailureKind> {
    match error {
        PeerError::NotSent(NotSentReason::Connect(_)) => Some(FailureKind::Refused),
        PeerError::NotSent(NotSentReason::ConnectTimeout) | PeerError::Deadline => {
            Some(FailureKind::Timeout { waited })
        }
        PeerError::Unknown(_) => Some(FailureKind::ConnectionLost),
        PeerError::NotSent(_) | PeerError::TooLarge { .. } | PeerError::BadResponse(_) => None,
    }
}

fn retry_after(problem: &Problem) -> Option<Duration> {
    let seconds = problem.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}
