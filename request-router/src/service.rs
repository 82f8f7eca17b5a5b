//! Puts a router together and runs it: ring watch, probes, listeners.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router as HttpRouter;
use axum::middleware::from_fn_with_state;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::requests::budget::Budget;
use service_kit::audit::AuditLog;
use service_kit::auth::address_rate::AddressRate;
use service_kit::auth::api_keys::{ApiKeys, with_keys};
use service_kit::bulk_deletes::BulkDeletes;
use service_kit::config::Invalid;
use service_kit::disk::datadir::create_private_dir;
use service_kit::http::admission::{AdmissionPool, hold_slot};
use service_kit::http::body::ByteBudget;
use service_kit::http::entrance::Entrance;
use service_kit::http::routes::{fallback_routes, of_pool};
use service_kit::http::server::ServerLimits;
use service_kit::launch::{RunError, Service, ServiceContext};
use service_kit::metrics::HttpMetrics;
use service_kit::peer::{PeerIdentity, ProcessRole};
use service_kit::ring_watch::{
    OwnStatus, RingWatch, RingWatchConfig, RingWatchDeps, RingWatchMetrics,
};
use service_kit::telemetry::hosts::learn_names;
use service_kit::telemetry::slow::SlowLog;
use tokio::sync::watch::Sender;
use tokio::task::JoinHandle;
use tower::layer::layer_fn;
use tower::util::MapResponseLayer;

use crate::audit::{Changes, enter_changes};
use crate::config::RouterConfig;
use crate::dispatch::Messages;
use crate::dispatch::balance::Balance;
use crate::dispatch::probe;
use crate::guard::Guard;
use crate::limits::{
    BATCH_READ_AHEAD_DIVISOR, REGION_REQUESTS_MAX, RELEASED_CONNECTIONS, RESPONSE_BYTES_DIVISOR,
};
use crate::metrics::RouterMetrics;
use crate::node_reply::SharedRound;
use crate::operations::{Admission, Pauses, ResponseMemory};
use crate::outcomes::{Measured, Outcomes};
use crate::redis::{Redis, switch};
use crate::request::params::is_watch;
use crate::ring_view::RingView;
use crate::routes::{self, Pool};
use crate::serving::http::{RequireServing, release_client};
use crate::serving::{self, lease, monitor};
use crate::state::{App, Router, Watches};
use crate::stats::{self, RecentRequests};
use crate::top::Busiest;

/// The condition of readiness that this service adds.
const RING: &str = "ring";

/// File in the data directory with the last ring seen.
const RING_CACHE: &str = "ring.json";

/// The request-router as a service.
#[derive(Debug)]
pub struct RequestRouter;

impl Service for RequestRouter {
    type Config = RouterConfig;
    const NAME: &'static str = "request-router";
    const THREADS_MAX: usize = service_kit::limits::REQUEST_THREADS_MAX;

    async fn run(context: ServiceContext<RouterConfig>) -> Result<(), RunError> {
        context.readiness.require(RING);
        let mut listeners = context.bind()?;
        let http = HttpMetrics::register(&context.registry, "api", context.clock.clone())?;
        let app = assemble(&context, http.clone())?;
        let (api, redis) = entrances(&context, &app, &http)?;
        listeners.set_checks(serving::http::routes(&app, &context.readiness));
        let rotation =
            app.audit.clone().reopen_on_hangup().map_err(|e| RunError::io("SIGHUP", e))?;
        let mut tasks = vec![
            until_shutdown(&app, crate::api::regions::setup::follow_keys(app.clone())),
            until_shutdown(&app, rotation),
            tokio::spawn({
                let app = app.clone();
                async move { app.deletes.run(&app.shutdown).await }
            }),
            until_shutdown(&app, monitor::run(app.clone(), app.config.redis.buckets()?)),
            until_shutdown(&app, lease::run(app.clone())),
            until_shutdown(&app, serving::region::run(app.clone())),
        ];
        if let Some((address, redis)) = redis {
            tasks.push(tokio::spawn(switch::run(app.clone())));
            listeners.add("redis", address, Arc::new(redis))?;
        }
        let follower = tokio::spawn(follow_ring(app.clone(), context.readiness.clone()));
        let prober = tokio::spawn(probe::run(app.clone()));
        let keys = app.keys.clone().map(|keys| keys.follow(context.shutdown.clone()));
        let keys = tokio::spawn(async {
            if let Some(following) = keys {
                following.await
            }
        });
        let counter = tokio::spawn({
            let app = app.clone();
            async move { stats::run(&app.requests, &app.outcomes, &app.shutdown).await }
        });
        let limits = ServerLimits {
            connections_per_ip_max: context.config.limits.connections_per_address,
            origins: context.config.origins()?,
            ..ServerLimits::client()
        };
        let served = context.serve_pair(listeners, api, limits).await;
        for task in tasks.into_iter().chain([follower, prober, counter, keys]) {
            if let Err(error) = task.await {
                tracing::error!(%error, "a background task ended unexpectedly");
            }
        }
        app.deletes.flush().await;
        served
    }
}

fn until_shutdown(app: &App, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let shutdown = app.shutdown.clone();
    tokio::spawn(async move { shutdown.unless_requested(work).await.unwrap_or_default() })
}

fn open_audit_log(context: &ServiceContext<RouterConfig>) -> Result<AuditLog, Invalid> {
    let Some(file) = &context.config.audit_file else { return Ok(AuditLog::off()) };
    AuditLog::open(file, context.clock.clone())
        .map_err(|error| Invalid::new("audit_file", error.to_string()))
}

/// The path of the cached ring, in a directory that exists.
fn ring_cache(config: &RouterConfig) -> Result<Option<PathBuf>, RunError> {
    let Some(dir) = &config.data_dir else { return Ok(None) };
    create_private_dir(dir).map_err(|e| RunError::io("data_dir", e))?;
    Ok(Some(dir.join(RING_CACHE)))
}

/// The shared state, with the ring watch running.
fn assemble(context: &ServiceContext<RouterConfig>, http: HttpMetrics) -> Result<App, RunError> {
    let config = Arc::clone(&context.config);
    let cache_file = ring_cache(&config)?;
    // A router is no node of the ring. Its id only distinguishes its messages from those of others.
    let me = NodeId::random(&mut { context.entropy });
    let identity = PeerIdentity::new(me, Incarnation(0), ProcessRole::Router, None)
        .proven_by(context.peer_auth.clone());
    let clock = context.clock.clone();
    let peers = context.peer_client(identity);
    let mut watched = RingWatchConfig::new(vec![config.membership.clone()], RING_PATH);
    watched.cache_file = cache_file;
    let status = OwnStatus::new(clock.clone());
    let deps = RingWatchDeps {
        status: status.clone(),
        clock: clock.clone(),
        metrics: RingWatchMetrics::register(&context.registry)?,
        shutdown: context.shutdown.clone(),
    };
    let version = |ring: &RingView| ring.view.version().number;
    let audit = open_audit_log(context)?;
    let reloads = context.reload_metrics.clone();
    let keys =
        ApiKeys::of_config(&config.auth, clock.clone(), &context.registry, reloads, audit.clone())?;
    let parse = with_keys(keys.clone(), RingView::parse);
    let watch = RingWatch::start(watched, peers.clone(), deps, parse, version);
    let metrics = RouterMetrics::register(&context.registry)?;
    let outcomes = Outcomes::new(&metrics, &clock);
    Ok(App(Arc::new(Router {
        budget: ByteBudget::new(config.limits.body_bytes),
        read_ahead: ByteBudget::new(config.limits.body_bytes / BATCH_READ_AHEAD_DIVISOR),
        pauses: Pauses::default(),
        admission: Admission::register(
            config.limits.requests,
            clock.clone(),
            &metrics,
            &context.registry,
        )?,
        responses: ResponseMemory::new(
            config.limits.body_bytes / RESPONSE_BYTES_DIVISOR,
            metrics.memory_waits.clone(),
        ),
        releases: Budget::new(RELEASED_CONNECTIONS).into(),
        balance: Balance::default(),
        serving: Sender::default(),
        region: Default::default(),
        deletes: BulkDeletes::new(audit.clone()),
        busiest: Busiest::new(clock.mono()),
        watches: Watches::register(&config.limits, &peers, &context.registry)?,
        messages: Messages::new(peers.clone(), clock.clone(), metrics.message_operations.clone()),
        metrics,
        requests: RecentRequests::new(http, &outcomes),
        outcomes,
        slow_log: SlowLog::new(&config.telemetry),
        hints: SharedRound::default(),
        hosts: SharedRound::default(),
        pings: SharedRound::default(),
        processes: SharedRound::default(),
        switches: Default::default(),
        shutdown: context.shutdown.clone(),
        changing_keys: Default::default(),
        tls: context.tls.clone(),
        config,
        keys,
        audit,
        clock,
        peers,
        watch,
        status,
    })))
}

/// The routes of the client port behind their entrance, each in its pool. Also the Redis listener
/// with its address, if there is one: it shares the limits of the routes for objects.
fn entrances(
    context: &ServiceContext<RouterConfig>,
    app: &App,
    http: &HttpMetrics,
) -> Result<(HttpRouter, Option<(SocketAddr, Redis)>), RunError> {
    let limits = &app.config.limits;
    let pool = |name, limit| AdmissionPool::register(name, limit, &context.registry);
    let pools = [
        (Pool::Objects, app.admission.requests.except(is_watch)),
        (Pool::Regions, pool("regions", REGION_REQUESTS_MAX)?),
        (Pool::Admin, pool("admin", limits.admin_requests)?),
        (Pool::Polls, pool("polls", limits.long_polls)?),
    ];
    let (per_s, clock) = (limits.requests_per_s_per_address, app.clock.clone());
    let rate = AddressRate::register(per_s, clock, &context.registry)?;
    let guard = (rate.clone(), app.keys.clone().map(|keys| Guard::new(keys, app.clone())));
    let entrance = Entrance::new(http.clone(), (guard, RequireServing(app.clone())));
    let release = MapResponseLayer::new({
        let app = app.clone();
        move |response| release_client(&app, response)
    });
    let mut router = fallback_routes(entrance.clone());
    for (pool, admission) in pools {
        let routes = of_pool(routes::table(), pool);
        // The workers of other regions try another router only after a 5xx.
        let entrance =
            if pool == Pool::Regions { entrance.clone() } else { entrance.for_clients() };
        let (routes, entrance) = if app.audit.is_on() {
            // Write the audit entry first, so that requests refused for overload are logged too.
            let changes = Changes::new(app.audit.clone());
            let routes = routes
                .route_layer(from_fn_with_state(admission, hold_slot))
                .route_layer(from_fn_with_state(changes, enter_changes));
            (routes, entrance)
        } else {
            (routes, entrance.counted_in(admission))
        };
        router = router.merge(if pool == Pool::Objects {
            let outcomes = Arc::clone(&app.outcomes);
            let measure =
                layer_fn(move |route| Measured { outcomes: Arc::clone(&outcomes), route });
            routes.route_layer((release.clone(), measure, entrance))
        } else {
            routes.route_layer((release.clone(), entrance))
        });
    }
    let redis = match app.config.redis_address()? {
        Some(address) => Some((address, Redis::new(app.clone(), rate)?)),
        None => None,
    };
    Ok((router.with_state(app.clone()), redis))
}

/// Applies each new ring: sets the cluster that our messages name, forgets nodes that are gone, and
/// reports that requests can be routed.
async fn follow_ring(app: App, readiness: service_kit::readiness::Readiness) {
    let mut changes = app.watch.subscribe();
    loop {
        if let Some(ring) = changes.borrow_and_update().clone() {
            app.peers.identity().set_cluster(ring.view.cluster(), ring.view.cluster_version());
            learn_names(&ring.view);
            app.balance.retain(|node| ring.view.is_present(node));
            readiness.set(RING);
        }
        match app.shutdown.unless_requested(changes.changed()).await {
            Some(Ok(())) => {}
            Some(Err(_)) | None => return,
        }
    }
}
