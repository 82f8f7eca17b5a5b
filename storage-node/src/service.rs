//! Start and stop of the process: find the node's identity, open the data, serve, drain, close in
//! order.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::ring::RING_PATH;
use service_kit::audit::AuditLog;
use service_kit::auth::api_keys::{ApiKeys, with_keys};
use service_kit::bulk_deletes::BulkDeletes;
use service_kit::config::{Invalid, Secret};
use service_kit::disk::blocking::wake_idle_workers;
use service_kit::http::server::ServerLimits;
use service_kit::launch::{Listeners, RunError, Service, ServiceContext};
use service_kit::peer::gate::PeerGate;
use service_kit::peer::{PeerClient, PeerIdentity, ProcessRole};
use service_kit::ring_watch::{
    OwnStatus, RingWatch, RingWatchConfig, RingWatchDeps, RingWatchMetrics,
};
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::slow::SlowLog;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

use crate::background::load::RecentLoad;
use crate::background::{self, Permits};
use crate::background::{disk, measure};
use crate::cluster::{RING_READY, advertise, follow, follow_successions, parse_view};
use crate::config::{BackgroundSettings, StorageConfig};
use crate::data_dir::{OpenError, OpenedDir};
use crate::engine::Engine;
use crate::engine::aside::FilePlace;
use crate::engine::compaction::Compactor;
use crate::engine::custody::Custody;
use crate::engine::space::{Level, Space};
use crate::engine::writer::Location;
use crate::epoch::EpochKeeper;
use crate::freshness::ResponseTimes;
use crate::handoff;
use crate::handoff::schedule::Handoff;
use crate::host::publish_problems;
use crate::last_backup::LastBackup;
use crate::last_copy::Custodian;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::node_file::NodeFile;
use crate::opening::{open, open_failure};
use crate::peers::age_guard::AgeGuard;
use crate::peers::health::PeerHealth;
use crate::peers::probe::Prober;
use crate::peers::sender::Peers;
use crate::possession::Possession;
use crate::put_ids::{PutIds, journal};
use crate::readiness::{STORE_READY, watch_store};
use crate::standing::{MEMBER_READY, Standing};
use crate::store::hints::{HINTS_FILE, HintCaps, HintFile, HintStore};
use crate::store::{RECORDS_FILE, Store};
use crate::vault::Vault;

/// File in the data directory with the last ring that was seen.
pub const RING_CACHE_FILE: &str = "ring.json";

type Context = ServiceContext<StorageConfig>;

/// The storage node as a service.
#[derive(Debug)]
pub struct StorageService;

impl Service for StorageService {
    type Config = StorageConfig;
    const NAME: &'static str = "storage-node";
    const THREADS_MAX: usize = service_kit::limits::REQUEST_THREADS_MAX;

    fn run(context: Context) -> impl Future<Output = Result<(), RunError>> + Send {
        run(context, |_| {})
    }
}

/// Runs until the stop. `on_bound` gets the listeners with their addresses.
///
/// A data directory that belongs to another owner is a configuration error.
pub async fn run(
    context: Context,
    on_bound: impl FnOnce(&Listeners) + Send,
) -> Result<(), RunError> {
    context.readiness.require(RING_READY);
    context.readiness.require(STORE_READY);
    context.readiness.require(MEMBER_READY);
    let secrets = context.config.secrets()?;
    let metrics = Metrics::register(&context.registry)?;
    let custody = Arc::new(Custody::new(Duration::from_secs(context.config.store.damage_s)));
    let opened = context.serve_health_during(open(&context, &metrics, &custody)).await??;
    let Some((opened, space)) = opened else { return Ok(()) };
    wake_idle_workers(context.shutdown.clone()).map_err(|error| RunError::io("a thread", error))?;
    let parts = Parts::build(&context, opened, metrics, &Arc::new(space), custody, &secrets)?;
    let put_ids = context.serve_health_during(restore_put_ids(&context, &parts.node)).await??;
    parts.serve(&context, put_ids, on_bound).await
}

/// After an outage, this reads millions of ids.
async fn restore_put_ids(context: &Context, node: &Arc<Node>) -> Result<PutIds, RunError> {
    context.readiness.clear(STORE_READY, "reading the idempotency keys");
    journal::move_to(&node.store, &context.config.data_dir).await;
    let node = Arc::clone(node);
    let cache_bytes = context.config.store.idempotency_bytes;
    let restoring = tokio::task::spawn_blocking(move || PutIds::restore(&node, cache_bytes));
    restoring.await.map_err(|error| RunError::Failed(format!("a task ended: {error}")))
}

/// A node, and the parts that only its process needs.
struct Parts {
    node: Arc<Node>,
    identity: PeerIdentity,
    client: PeerClient,
}

impl Parts {
    fn build(
        context: &Context,
        opened: OpenedDir,
        metrics: Metrics,
        space: &Arc<Space>,
        custody: Arc<Custody>,
        secrets: &[Secret],
    ) -> Result<Self, RunError> {
        let config = &context.config;
        let OpenedDir { file, beginning, actor, records, hints, inventory } = opened;
        let (me, clock) = (file.node_id, context.clock.clone());
        let epochs =
            Arc::new(EpochKeeper::new(&config.data_dir, actor, file, metrics.epochs.clone()));
        epochs.begins_unwritten(beginning);
        let home = |file: &str, custody| {
            let place = FilePlace { path: config.data_dir.join(file), clock: clock.clone() };
            Location::new(place, Arc::clone(space), custody)
        };
        let compactor = start_compactor(context, [&records, &hints.engine()], space, &metrics)?;
        let store = Store::start(
            records,
            home(RECORDS_FILE, Some(Arc::clone(&custody))),
            clock.clone(),
            Arc::clone(&epochs),
            metrics.store.clone(),
            metrics.records_file.clone(),
        )
        .map_err(|error| RunError::io("the store's writer", error))?;
        configure_store(&store, context);
        let hints = start_hints(context, hints, home(HINTS_FILE, None), &metrics)?;
        let identity = identity_in(&file, context);
        let client = context.peer_client(identity.clone());
        let view: Arc<ArcSwapOption<ClusterView>> = Arc::default();
        let health = Arc::new(PeerHealth::register(metrics.peers.clone(), &context.registry)?);
        let status = OwnStatus::new(clock.clone());
        let age = Arc::new(AgeGuard::new(client.clone(), clock.clone(), status.clone()));
        let (ring, detector, guard) = (Arc::clone(&view), Arc::clone(&health), Arc::clone(&age));
        let peers =
            Peers::new(client.clone(), clock.clone(), ring, detector, guard, metrics.peers.clone());
        let (slices, max) = (config.background.slices(), config.background.slices_max);
        let slices = Arc::new(Permits::new(slices, max, clock.clone(), metrics.slices.clone()));
        let node = Arc::new(Node {
            me,
            status,
            adopting_since: None.into(),
            clock,
            view,
            possession: Possession::new(inventory, store.lives()),
            age,
            deletes: BulkDeletes::new(AuditLog::off()),
            standing: Standing::open(&config.data_dir, context.readiness.clone()),
            agent: parking_lot::Mutex::default(),
            space: Arc::clone(space),
            store,
            custody,
            hints,
            compactor,
            last_backup: LastBackup::open(&config.data_dir, metrics.backup.clone()),
            epochs,
            vault: Vault::new(secrets, config.membership.clone(), client.clone())
                .ok_or_else(|| Invalid::new("cluster_secret", "not set"))?,
            tls: context.tls.clone(),
            peers,
            health,
            handoff: Handoff::default(),
            board: parking_lot::Mutex::default(),
            noted: ResponseTimes::default(),
            metrics,
            value_bytes_max: config.limits.value_bytes,
            size_warned_at: None.into(),
            claims: Default::default(),
            slow_log: SlowLog::new(&config.telemetry),
            slices,
            load: RecentLoad::default(),
            background: TaskTracker::new(),
        });
        Ok(Self { node, identity, client })
    }

    async fn serve(
        self,
        context: &Context,
        put_ids: PutIds,
        on_bound: impl FnOnce(&Listeners) + Send,
    ) -> Result<(), RunError> {
        let Self { node, identity, client } = self;
        let config = &context.config;
        let gate = context.peer_gate(identity.clone())?;
        let limits = &config.limits;
        let reloads = context.reload_metrics.clone();
        let (auth, clock, registry) = (&config.auth, node.clock.clone(), &context.registry);
        let keys = ApiKeys::of_config(auth, clock, registry, reloads, AuditLog::off())?;
        let routes =
            crate::api::router(Arc::clone(&node), gate.clone(), keys.clone(), limits, registry)?;
        let listeners = context.bind()?;
        on_bound(&listeners);
        // The background tasks stop after the API, because running requests may still need peers
        // and the ring.
        let stop = Shutdown::new();
        let mut tasks = spawn_tasks(context, &node, identity, gate, client, keys.clone(), &stop)?;
        tasks.spawn(infallible(put_ids.run(stop.clone())));
        if let Some(keys) = keys {
            tasks.spawn(infallible(keys.follow(stop.clone())));
        }
        let shutdown = context.shutdown.clone();
        tokio::spawn(end_watches(Arc::clone(&node), shutdown.clone()));
        let mut failure = None;
        let serving = context.serve_pair(listeners, routes, ServerLimits::peer());
        tokio::pin!(serving);
        let served = loop {
            tokio::select! {
                served = &mut serving => break served,
                Some(ended) = tasks.join_next() => {
                    let ended = ended.unwrap_or_else(|error| {
                        Err(RunError::Failed(format!("a task ended: {error}")))
                    });
                    if let Err(error) = ended {
                        tracing::error!(%error, "stopping");
                        failure.get_or_insert(error);
                        shutdown.request();
                    }
                }
            }
        };
        let drain = Duration::from_millis(config.runtime.drain_timeout_ms);
        handoff::hand_over(&node, Duration::from_secs(config.hints.handover_s)).await;
        close(&node, stop, tasks, drain).await;
        match failure {
            Some(error) => Err(error),
            None => served,
        }
    }
}

fn identity_in(file: &NodeFile, context: &Context) -> PeerIdentity {
    let identity =
        PeerIdentity::new(file.node_id, file.incarnation, ProcessRole::Storage, file.cluster_id)
            .proven_by(context.peer_auth.clone());
    if let Some(cluster) = file.cluster_id {
        identity.set_cluster(cluster, file.cluster_version);
    }
    identity
}

fn configure_store(store: &Store, context: &Context) {
    if !context.config.store.tree {
        tracing::warn!("the Merkle tree is off: replicas are neither compared nor scrubbed");
        store.disable_tree();
    }
}

fn start_hints(
    context: &Context,
    file: HintFile,
    home: Location,
    metrics: &Metrics,
) -> Result<HintStore, RunError> {
    let caps = HintCaps { hints: context.config.hints.max, bytes: context.config.hints.max_bytes };
    let (of_hints, of_file) = (metrics.hints.clone(), metrics.hints_file.clone());
    HintStore::start(file, home, caps, context.clock.clone(), of_hints, of_file)
        .map_err(|error| RunError::io("the hint writer", error))
}

fn start_compactor(
    context: &Context,
    files: [&Arc<dyn Engine>; 2],
    space: &Arc<Space>,
    metrics: &Metrics,
) -> Result<Arc<Compactor>, RunError> {
    let files = files.map(Arc::clone).to_vec();
    Compactor::new(files, Arc::clone(space), context.clock.clone(), metrics.space.clone())
        .map(Arc::new)
        .map_err(|error| RunError::io("the compactor", error))
}

/// Ends the requests that wait for a change when the process is asked to stop, so that they go on at
/// another node.
async fn end_watches(node: Arc<Node>, shutdown: Shutdown) {
    shutdown.requested().await;
    node.store.watchers().close();
}

/// Starts all tasks that run beside the API. A task that fails stops the process.
fn spawn_tasks(
    context: &Context,
    node: &Arc<Node>,
    identity: PeerIdentity,
    gate: PeerGate,
    client: PeerClient,
    keys: Option<ApiKeys>,
    stop: &Shutdown,
) -> Result<JoinSet<Result<(), RunError>>, RunError> {
    let config = &context.config;
    let mut watching = RingWatchConfig::new(vec![config.membership.clone()], RING_PATH);
    watching.cache_file = Some(config.data_dir.join(RING_CACHE_FILE));
    let deps = RingWatchDeps {
        clock: node.clock.clone(),
        metrics: RingWatchMetrics::register(&context.registry)?,
        status: node.status.clone(),
        shutdown: stop.clone(),
    };
    let (parse, version) =
        (with_keys(keys, parse_view), |view: &ClusterView| view.version().number);
    let rings = RingWatch::start(watching, client.clone(), deps, parse, version);
    let changed = Arc::clone(&node.possession.changed);
    let prober = Prober::of(node);
    let mut tasks = JoinSet::new();
    let following = follow(
        Arc::clone(node),
        identity,
        rings.subscribe(),
        context.readiness.clone(),
        prober.clone(),
        Arc::clone(&changed),
        stop.clone(),
    );
    tasks.spawn(async move {
        following.await.map_err(|error| open_failure(&OpenError::NodeFile(error)))
    });
    tasks.spawn(infallible(follow_successions(gate, rings.subscribe(), stop.clone())));
    tasks.spawn(follow_links(Arc::clone(node), rings.clone(), stop.clone()));
    tasks.spawn(infallible(background::feed::run(Arc::clone(node), stop.clone())));
    tasks.spawn(infallible(background::shed::run(Arc::clone(node), client.clone(), stop.clone())));
    let custodian = Custodian {
        me: node.me,
        data_dir: config.data_dir.clone(),
        custody: Arc::clone(&node.custody),
        client: client.clone(),
        rings: rings.subscribe(),
    };
    tasks.spawn(guard_last_copy(custodian, Arc::clone(&node.space), stop.clone()));
    let telling =
        advertise(Arc::clone(node), client, config.membership.clone(), changed, stop.clone());
    tasks.spawn(infallible(telling));
    tasks.spawn(infallible(prober.run(stop.clone())));
    tasks.spawn(infallible(handoff::run(Arc::clone(node), stop.clone())));
    let max_age = Duration::from_secs(config.hints.max_age_s);
    tasks.spawn(infallible(handoff::expiry::run(Arc::clone(node), max_age, stop.clone())));
    tasks.spawn(infallible(measure::estimate_freshness(Arc::clone(node), stop.clone())));
    spawn_background(&mut tasks, &config.background, node, stop);
    tasks.spawn(infallible(watch_store(Arc::clone(node), context.readiness.clone(), stop.clone())));
    tasks.spawn(infallible(publish_problems(Arc::clone(node), stop.clone())));
    let probing = disk::run(Arc::clone(node), config.data_dir.clone());
    let stop = stop.clone();
    tasks.spawn(infallible(async move { stop.unless_requested(probing).await }));
    Ok(tasks)
}

async fn infallible(task: impl Future) -> Result<(), RunError> {
    task.await;
    Ok(())
}

/// Starts the controller of background work if it is on, the counting of load, the repair of lost
/// records, and the scrub.
fn spawn_background(
    tasks: &mut JoinSet<Result<(), RunError>>,
    settings: &BackgroundSettings,
    node: &Arc<Node>,
    stop: &Shutdown,
) {
    if settings.controller {
        tasks.spawn(infallible(background::control::run(
            Arc::clone(node),
            settings.start(),
            stop.clone(),
        )));
    }
    tasks.spawn(infallible(log_deletes(Arc::clone(node), stop.clone())));
    tasks.spawn(infallible(measure::count_load(Arc::clone(node), stop.clone())));
    tasks.spawn(infallible(crate::damage::run(Arc::clone(node), stop.clone())));
    tasks.spawn(infallible(crate::background::strays::run(Arc::clone(node), stop.clone())));
    let interval = Duration::from_secs(settings.scrub_interval_s);
    tasks.spawn(infallible(background::scrub::run(Arc::clone(node), interval, stop.clone())));
}

async fn guard_last_copy(
    custodian: Custodian,
    space: Arc<Space>,
    stop: Shutdown,
) -> Result<(), RunError> {
    stop.unless_requested(custodian.run(|| space.level() != Level::Ample)).await;
    Ok(())
}

async fn log_deletes(node: Arc<Node>, stop: Shutdown) {
    node.deletes.run(&stop).await;
    node.deletes.flush().await;
}

async fn follow_links(
    node: Arc<Node>,
    rings: RingWatch<ClusterView>,
    stop: Shutdown,
) -> Result<(), RunError> {
    stop.unless_requested(node.vault.follow(rings.subscribe())).await;
    Ok(())
}

/// Finishes the work of answered requests, stops the tasks, and closes the files. The node file
/// says "clean" only if all acknowledged writes are on disk.
async fn close(
    node: &Arc<Node>,
    stop: Shutdown,
    mut tasks: JoinSet<Result<(), RunError>>,
    drain: Duration,
) {
    node.background.close();
    if tokio::time::timeout(drain, node.background.wait()).await.is_err() {
        tracing::warn!(
            "stopping with unfinished replica writes; hints or repairs will complete them"
        );
    }
    stop.request();
    while tasks.join_next().await.is_some() {}
    let closing = Arc::clone(node);
    let closed = tokio::task::spawn_blocking(move || {
        closing.compactor.stop();
        let hints = closing.hints.close();
        let records = closing.store.close();
        if !hints {
            tracing::warn!("the hint file was not closed cleanly");
        }
        records && closing.epochs.close_clean().is_ok()
    });
    match closed.await {
        Ok(true) => tracing::info!("the store is closed cleanly"),
        Ok(false) => {
            tracing::warn!("the store was not closed cleanly; the next start begins a new epoch")
        }
        Err(error) => tracing::error!(%error, "closing the store failed"),
    }
}
