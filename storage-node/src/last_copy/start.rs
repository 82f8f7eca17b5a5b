//! A start whose records cannot be opened. It retries until they open, or may be set aside. Meanwhile it
//! reports on itself and answers the age check, and refuses all other requests.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::operators::hosts::Problem as HostProblem;
use dynamo_core::operators::messages::hosts::{HOST_PATH, HostDocument};
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use prometheus::Registry;
use service_kit::disk::damage::{Diagnosis, Failures, probe};
use service_kit::http::entrance::Entrance;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::launch::{RunError, ServiceContext};
use service_kit::limits::OPEN_RETRY_PAUSE;
use service_kit::metrics::HttpMetrics;
use service_kit::peer::gate::PeerGate;
use service_kit::peer::{PeerIdentity, ProcessRole};
use service_kit::readiness::report_activity;
use service_kit::ring_watch::{
    OwnStatus, RingWatch, RingWatchConfig, RingWatchDeps, RingWatchMetrics,
};
use service_kit::shutdown::Shutdown;
use service_kit::time::Clock;
use tokio::sync::Notify;

use super::{Custodian, empty_horizon};
use crate::cluster::{anonymous, parse_view};
use crate::config::StorageConfig;
use crate::data_dir::{OpenError, put_aside};
use crate::engine::aside::files_aside;
use crate::engine::custody::Custody;
use crate::engine::space::is_full;
use crate::metrics::Metrics;
use crate::node_file::NodeFileError;
use crate::store::{EngineError, RECORDS_FILE};

type Context = ServiceContext<StorageConfig>;

/// What the thread that opens the files shares with the rest of the start.
#[derive(Debug)]
pub(crate) struct Start {
    data_dir: PathBuf,
    custody: Arc<Custody>,
    clock: Clock,
    stop: Shutdown,
    /// Notified when the start needs the other hosts.
    stuck: Notify,
    lacks_room: AtomicBool,
}

impl Start {
    pub(crate) fn new(context: &Context, custody: Arc<Custody>) -> Arc<Self> {
        Arc::new(Self {
            data_dir: context.config.data_dir.clone(),
            custody,
            clock: context.clock.clone(),
            stop: context.shutdown.clone(),
            stuck: Notify::new(),
            lacks_room: AtomicBool::new(false),
        })
    }

    /// Repeats `open` while the records may be damaged, or stores that were set aside leave no room for
    /// a new one. Blocks.
    pub(crate) fn retry<T>(
        &self,
        mut open: impl FnMut() -> Result<T, OpenError>,
    ) -> Result<T, OpenError> {
        let mut failures = Failures::lasting(self.custody.damage_time);
        let mut logged = String::new();
        let ended = loop {
            let opened = open();
            let lacks_room = opened.as_ref().is_err_and(|error| self.is_blocked_by_files(error));
            self.lacks_room.store(lacks_room, Ordering::Relaxed);
            let error = match opened {
                Err(error) if !self.stop.is_requested() => error,
                ended => break ended,
            };
            if let OpenError::Records { path, symptom, source } = &error {
                let diagnosis =
                    failures.add(*symptom, source, probe(&self.data_dir), Instant::now());
                if self.custody.may_set_aside(&diagnosis, Instant::now()) {
                    put_aside(path, self.clock.wall(), &source.to_string())?;
                    failures.clear();
                    continue;
                }
                if matches!(diagnosis, Diagnosis::VolumeFails(_)) {
                    break Err(error);
                }
            } else if !lacks_room {
                break Err(error);
            }
            self.stuck.notify_one();
            let reason = self.custody.obstacle().unwrap_or_else(|| format!("retrying {error}"));
            if reason != logged {
                tracing::error!(%error, reason, "the store cannot be opened");
                logged.clone_from(&reason);
            }
            report_activity(reason);
            std::thread::sleep(OPEN_RETRY_PAUSE);
        };
        self.custody.dismiss();
        ended
    }

    fn is_blocked_by_files(&self, error: &OpenError) -> bool {
        let is_full = match error {
            OpenError::Engine { source, .. } => matches!(source, EngineError::Full(_)),
            OpenError::NodeFile(NodeFileError::Io { source, .. }) => is_full(source),
            _ => false,
        };
        is_full && files_aside(&self.data_dir.join(RECORDS_FILE)).is_ok_and(|all| !all.is_empty())
    }

    /// Waits for `opening`, which calls [`Self::retry`]. Takes part in the cluster if that gets stuck.
    pub(crate) async fn accompany<T>(
        self: &Arc<Self>,
        context: &Context,
        me: NodeId,
        metrics: &Metrics,
        opening: impl Future<Output = T>,
    ) -> Result<T, RunError> {
        let mut opening = std::pin::pin!(opening);
        tokio::select! {
            opened = &mut opening => return Ok(opened),
            () = self.stuck.notified() => {}
        }
        let problem = metrics.host_problem.with_label_values(&[HostProblem::StoreFailed.as_str()]);
        problem.set(1);
        metrics.records_file.state.set(StoreStatus::Reopening as i64);
        let stop = context.shutdown.child();
        self.start_custodian(context, me, &stop)?;
        let opened = context.serve_api_during(self.routes(context, me)?.into(), opening).await;
        stop.request();
        problem.set(0);
        metrics.records_file.state.set(StoreStatus::Healthy as i64);
        opened
    }

    fn start_custodian(
        self: &Arc<Self>,
        context: &Context,
        me: NodeId,
        stop: &Shutdown,
    ) -> Result<(), RunError> {
        let identity = anonymous(context);
        let client = context.peer_client(identity.clone());
        let deps = RingWatchDeps {
            clock: self.clock.clone(),
            metrics: RingWatchMetrics::register(&Registry::new())?,
            status: OwnStatus::new(self.clock.clone()),
            shutdown: stop.clone(),
        };
        let parse = move |json: &[u8]| {
            parse_view(json)
                .inspect(|view| identity.set_cluster(view.cluster(), view.cluster_version()))
        };
        let version = |view: &ClusterView| view.version().number;
        let watching = RingWatchConfig::new(vec![context.config.membership.clone()], RING_PATH);
        let watch = RingWatch::start(watching, client.clone(), deps, parse, version);
        let data_dir = self.data_dir.clone();
        let custody = Arc::clone(&self.custody);
        let custodian = Custodian { me, data_dir, custody, client, rings: watch.subscribe() };
        let start = Arc::clone(self);
        let stop = stop.clone();
        tokio::spawn(async move {
            stop.unless_requested(custodian.run(|| start.lacks_room.load(Ordering::Relaxed))).await;
            drop(watch);
        });
        Ok(())
    }

    /// Only hosts of the cluster may call them. The API that follows registers the same metrics.
    fn routes(self: &Arc<Self>, context: &Context, me: NodeId) -> Result<Router, RunError> {
        let registry = Registry::new();
        let identity = PeerIdentity::new(me, Incarnation(0), ProcessRole::Storage, None)
            .proven_by(context.peer_auth.clone());
        let gate = PeerGate::register(identity, &context.tls, self.clock.clone(), &registry)?;
        let http = HttpMetrics::register(&registry, "api", self.clock.clone())?;
        let routes = Router::new()
            .route(HOST_PATH, get(host))
            .route(REAP_HORIZON_PATH, get(horizon))
            .route_layer(Entrance::new(http, gate.allowing_plain()));
        // Also to clients, whose keys are not known yet: they must try another host.
        Ok(routes.fallback(async || not_open()).with_state(Arc::clone(self)))
    }
}

fn not_open() -> Problem {
    Problem::new(ErrorCode::NotReady, "the store is not open").outcome(Outcome::NotApplied)
}

async fn host(State(start): State<Arc<Start>>) -> Json<HostDocument> {
    Json(HostDocument {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        store: StoreStatus::Reopening,
        store_obstacle: start.custody.obstacle(),
        ..HostDocument::default()
    })
}

async fn horizon(State(start): State<Arc<Start>>) -> Result<Json<HorizonResponse>, Problem> {
    if start.custody.is_waiting() || start.lacks_room.load(Ordering::Relaxed) {
        return Ok(Json(empty_horizon(&start.clock)));
    }
    Err(not_open())
}
