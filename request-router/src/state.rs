//! The state that all requests of one router share. Nothing here outlives the process: routers own
//! no data, and any router serves any request.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::operators::hosts;
use dynamo_core::requests::budget::Budget;
use parking_lot::Mutex;
use prometheus::Registry;
use service_kit::audit::AuditLog;
use service_kit::auth::api_keys::ApiKeys;
use service_kit::bulk_deletes::BulkDeletes;
use service_kit::http::admission::{AdmissionPool, Slot};
use service_kit::http::body::ByteBudget;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::metrics::MetricsError;
use service_kit::peer::PeerClient;
use service_kit::ring_watch::{OwnStatus, RingWatch};
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::slow::SlowLog;
use service_kit::time::Clock;
use service_kit::tls::Tls;
use tokio::sync::watch;

use crate::config::{LimitsConfig, RouterConfig};
use crate::dispatch::Messages;
use crate::dispatch::balance::Balance;
use crate::metrics::RouterMetrics;
use crate::node_reply::SharedRound;
use crate::operations::{Admission, Pauses, ResponseMemory};
use crate::outcomes::Outcomes;
use crate::redis::switch::Switches;
use crate::ring_view::RingView;
use crate::serving::Status;
use crate::serving::region::RegionState;
use crate::stats::RecentRequests;
use crate::top::Busiest;

/// The router as its handlers see it.
#[derive(Debug, Clone)]
pub struct App(pub Arc<Router>);

impl std::ops::Deref for App {
    type Target = Router;

    fn deref(&self) -> &Router {
        &self.0
    }
}

/// The places and connections of gets that wait for a change. They have their own, so that they
/// hold up no other request.
pub struct Watches {
    places: AdmissionPool,
    peers: PeerClient,
}

impl Watches {
    /// Places within `limits`, and connections like those of `peers`.
    ///
    /// Fails if the metrics are registered already.
    pub fn register(
        limits: &LimitsConfig,
        peers: &PeerClient,
        registry: &Registry,
    ) -> Result<Self, MetricsError> {
        let places = limits.long_polls;
        Ok(Self {
            places: AdmissionPool::register("watches", places, registry)?,
            peers: peers.for_long_polls(places),
        })
    }

    /// Takes a place.
    ///
    /// Fails with `overloaded` if none is free.
    pub fn enter(&self) -> Result<Slot, Problem> {
        self.places.enter()
    }

    /// The client for calls that wait.
    pub fn peers(&self) -> &PeerClient {
        &self.peers
    }
}

/// The shared state of a router.
pub struct Router {
    /// The settings.
    pub config: Arc<RouterConfig>,
    /// The API keys of clients; `None` if this router asks for none.
    pub keys: Option<ApiKeys>,
    /// Held while a command changes the keys, so that the next one sees its result.
    pub(crate) changing_keys: tokio::sync::Mutex<()>,
    pub(crate) tls: Tls,
    /// The audit log for changes of the cluster.
    pub audit: AuditLog,
    pub(crate) deletes: BulkDeletes,
    pub(crate) busiest: Busiest,
    pub clock: Clock,
    /// Calls to storage nodes and to the membership agent.
    pub peers: PeerClient,
    /// Operations on their way to coordinators.
    pub messages: Arc<Messages>,
    /// The newest ring.
    pub watch: RingWatch<RingView>,
    /// Whether this host has the cluster's time and settings.
    pub(crate) status: OwnStatus,
    /// State and traffic of the storage nodes.
    pub balance: Balance,
    /// Whether this router can serve.
    pub(crate) serving: watch::Sender<Status>,
    /// Whether its region has caught up with the others.
    pub(crate) region: RegionState,
    /// Places and connections of gets that wait for a change.
    pub watches: Watches,
    pub(crate) admission: Admission,
    pub(crate) pauses: Pauses,
    pub(crate) responses: ResponseMemory,
    /// Connections that may be closed because their request was refused.
    pub(crate) releases: Mutex<Budget>,
    /// Bytes of request bodies that may be in memory.
    pub budget: ByteBudget,
    /// Bytes of large values that batches have read before their turn.
    pub read_ahead: ByteBudget,
    pub metrics: RouterMetrics,
    pub(crate) outcomes: Arc<Outcomes>,
    pub(crate) slow_log: SlowLog,
    /// Recent rates and latencies of client requests.
    pub requests: RecentRequests,
    /// The last responses of all storage nodes about their hints.
    pub hints: SharedRound,
    /// The same about their hosts.
    pub hosts: SharedRound,
    /// The same about the peers that they cannot reach.
    pub pings: SharedRound,
    /// The routers and workers that have failed their last probe.
    pub(crate) processes: SharedRound<(NodeId, hosts::Problem)>,
    pub(crate) switches: Switches,
    /// Ends long polls when the process stops.
    pub shutdown: Shutdown,
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Router {
    /// The newest ring.
    ///
    /// Fails with 503 `not_ready` if the router has not seen one yet.
    pub fn ring(&self) -> Result<Arc<RingView>, Problem> {
        self.watch.current().ok_or_else(|| {
            let detail = "this router has not learned the ring yet; see its membership agent's log";
            Problem::new(ErrorCode::NotReady, detail).retry_after_s(1)
        })
    }

    /// Asks for the newest ring, and waits up to `wait` for one other than `known`.
    pub async fn newer_ring(&self, known: &Arc<RingView>, wait: Duration) -> Option<Arc<RingView>> {
        let mut changes = self.watch.subscribe();
        self.watch.refresh_now();
        let other = changes.wait_for(|ring| {
            ring.as_ref().is_some_and(|ring| ring.view.version() != known.view.version())
        });
        let ring = tokio::time::timeout(wait, other).await.ok()?.ok()?;
        ring.clone()
    }
}
