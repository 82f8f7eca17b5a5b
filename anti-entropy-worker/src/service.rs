//! Process lifecycle: get the node identity, open the progress file, follow the ring, run, shut
//! down.
//!
//! All work can be interrupted at any point. Comparisons leave no state, and transfers continue
//! from their last saved progress. So a shutdown waits only for the API.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::repair::admission::Kind;
use service_kit::config::Invalid;
use service_kit::http::server::ServerLimits;
use service_kit::launch::{Listeners, RunError, Service, ServiceContext};
use service_kit::peer::{PeerClient, PeerIdentity, ProcessRole};
use service_kit::ring_watch::{
    OwnStatus, RingWatch, RingWatchConfig, RingWatchDeps, RingWatchMetrics,
};
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::hosts::DownPeers;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::agent::{Follower, RING_READY, learn_node, parse_view};
use crate::config::WorkerConfig;
use crate::exchange::rounds::Rounds;
use crate::exchange::run::Runner;
use crate::limits::SHOW_INTERVAL;
use crate::metrics::Metrics;
use crate::movement::Movement;
use crate::pause::PauseSwitch;
use crate::peers::call::Caller;
use crate::peers::reach::Reach;
use crate::peers::region::Routers;
use crate::peers::stores::Stores;
use crate::progress::ProgressFile;
use crate::reaper::Reaper;
use crate::regions::Regions;
use crate::settling;
use crate::worker::Worker;

/// File in the data directory with the last ring that was seen.
pub const RING_CACHE_FILE: &str = "ring.json";

type Context = ServiceContext<WorkerConfig>;

/// The anti-entropy worker as a service.
#[derive(Debug)]
pub struct WorkerService;

impl Service for WorkerService {
    type Config = WorkerConfig;
    const NAME: &'static str = "anti-entropy-worker";

    fn run(context: Context) -> impl Future<Output = Result<(), RunError>> + Send {
        run(context, |_| {})
    }
}

/// Runs until shutdown. `on_bound` gets the addresses on which it listens.
///
/// Fails with [`RunError`]; a data directory of another node or cluster is a configuration error.
pub async fn run(
    context: Context,
    on_bound: impl FnOnce(&Listeners) + Send,
) -> Result<(), RunError> {
    context.readiness.require(RING_READY);
    for (name, settings) in &context.config.regions {
        let usable = settings.access().and_then(|access| Routers::check(&access));
        usable.map_err(|why| Invalid::new(format!("regions.{name}"), why))?;
    }
    let directory = context.config.data_dir.clone();
    let open = move || Ok(ProgressFile::open(&directory)?);
    let opening = context.open_files("store", &context.config.data_dir, open);
    let Some(progress) = context.serve_health_during(opening).await?? else { return Ok(()) };
    let listeners = context.bind()?;
    on_bound(&listeners);
    let Some((progress, identity)) = identity_of(&context, progress).await? else { return Ok(()) };
    let parts = Parts::build(&context, progress, identity)?;
    parts.serve(&context, listeners).await
}

/// A worker, with the parts that only its process needs.
struct Parts {
    worker: Arc<Worker>,
    client: PeerClient,
    caller: Caller,
    reach: Arc<Reach>,
    progress: Arc<ProgressFile>,
    reaper: Reaper,
    status: OwnStatus,
}

impl Parts {
    fn build(
        context: &Context,
        progress: Arc<ProgressFile>,
        identity: PeerIdentity,
    ) -> Result<Self, RunError> {
        let config = &context.config;
        let (me, clock) = (identity.node(), context.clock.clone());
        let metrics = Metrics::register(&context.registry)?;
        let client = context.peer_client(identity.clone());
        let view: Arc<ArcSwapOption<ClusterView>> = Arc::default();
        let wake = Arc::new(Notify::new());
        let reach =
            Arc::new(Reach::new(Arc::clone(&wake), DownPeers::register(&context.registry)?));
        let caller = Caller::new(
            me,
            &config.storage,
            client.clone(),
            clock.clone(),
            Arc::clone(&view),
            Arc::clone(&reach),
            metrics.calls.clone(),
        );
        let pause = PauseSwitch::default();
        let runner = |kind| Runner {
            stores: Stores::new(caller.clone(), kind),
            clock: clock.clone(),
            pause: pause.clone(),
        };
        let rounds = Arc::new(Rounds::new(
            runner(Kind::Exchange),
            Arc::clone(&view),
            metrics.exchanges.clone(),
            wake,
            config.limits.exchanges,
        ));
        let movement = Movement::new(
            runner(Kind::Transfer),
            Arc::clone(&view),
            Arc::clone(&progress),
            metrics.transfers.clone(),
            metrics.exchanges.clone(),
        )?;
        let regions = Regions::new(
            runner(Kind::Exchange),
            Arc::clone(&view),
            client.clone(),
            config,
            metrics.regions,
            Arc::clone(&rounds.sweeps),
        );
        let regions = Arc::new(regions);
        let status = OwnStatus::new(clock.clone());
        let reaper = Reaper::new(
            runner(Kind::Reap),
            status.clone(),
            Arc::clone(&rounds),
            Arc::clone(&regions),
            config,
            metrics.reap.clone(),
        );
        let worker = Arc::new(Worker {
            me,
            identity,
            clock,
            view,
            pause,
            rounds,
            repairs: Arc::default(),
            movement: Arc::new(movement),
            regions,
        });
        Ok(Self { worker, client, caller, reach, progress, reaper, status })
    }

    async fn serve(self, context: &Context, listeners: Listeners) -> Result<(), RunError> {
        let worker = Arc::clone(&self.worker);
        let gate = context.peer_gate(worker.identity.clone())?;
        let routes = crate::api::router(worker, &gate, &context.registry)?;
        let stop = context.shutdown.child();
        let mut tasks = self.spawn_tasks(context, &stop)?;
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
                        context.shutdown.request();
                    }
                }
            }
        };
        stop.request();
        while tasks.join_next().await.is_some() {}
        match failure {
            Some(error) => Err(error),
            None => served,
        }
    }

    /// Starts all tasks besides the API. A task that fails stops the process.
    fn spawn_tasks(
        self,
        context: &Context,
        stop: &Shutdown,
    ) -> Result<JoinSet<Result<(), RunError>>, RunError> {
        let Self { worker, client, caller, reach, progress, reaper, status } = self;
        let config = &context.config;
        let mut watching = RingWatchConfig::new(vec![config.membership.clone()], RING_PATH);
        watching.cache_file = Some(config.data_dir.join(RING_CACHE_FILE));
        let deps = RingWatchDeps {
            clock: worker.clock.clone(),
            metrics: RingWatchMetrics::register(&context.registry)?,
            status,
            shutdown: stop.clone(),
        };
        let rings = RingWatch::start(watching, client, deps, parse_view, |view: &ClusterView| {
            view.version().number
        });
        let follower = Follower {
            view: Arc::clone(&worker.view),
            identity: worker.identity.clone(),
            reach,
            progress,
            readiness: context.readiness.clone(),
            changed: Arc::clone(&worker.rounds.wake),
        };
        let mut tasks = JoinSet::new();
        let following = follower.run(rings.subscribe(), stop.clone());
        tasks.spawn(async move { Ok(following.await?) });
        let rounds = Arc::clone(&worker.rounds);
        let repairer =
            Runner { stores: Stores::new(caller.clone(), Kind::Repair), ..rounds.runner.clone() };
        let repairing =
            Arc::clone(&worker.repairs).run(Arc::clone(&rounds), repairer, stop.clone());
        let comparing = rounds.run(config.exchange_interval(), stop.clone());
        let moving =
            Arc::clone(&worker.movement).run(Arc::clone(&worker.rounds.wake), stop.clone());
        spawn_forever(&mut tasks, Arc::clone(&worker.regions).run(stop.clone()));
        let settling = settling::run(Arc::clone(&worker.rounds), config.pace(), stop.clone());
        spawn_forever(&mut tasks, settling);
        let showing = show(worker, stop.clone());
        spawn_forever(&mut tasks, caller.probe(stop.clone()));
        spawn_forever(&mut tasks, repairing);
        spawn_forever(&mut tasks, comparing);
        spawn_forever(&mut tasks, moving);
        spawn_forever(&mut tasks, reaper.run(stop.clone()));
        spawn_forever(&mut tasks, showing);
        Ok(tasks)
    }
}

fn spawn_forever(
    tasks: &mut JoinSet<Result<(), RunError>>,
    task: impl Future<Output = ()> + Send + 'static,
) {
    tasks.spawn(async move {
        task.await;
        Ok(())
    });
}

/// Regularly updates the metrics of ages and totals.
async fn show(worker: Arc<Worker>, stop: Shutdown) {
    while stop.unless_requested(tokio::time::sleep(SHOW_INTERVAL)).await.is_some() {
        worker.rounds.show_ages();
        worker.movement.show();
        worker.regions.show();
    }
}

/// The identity of this host's node, from the progress file or, if that is new, from the local
/// agent.
async fn identity_of(
    context: &Context,
    progress: ProgressFile,
) -> Result<Option<(Arc<ProgressFile>, PeerIdentity)>, RunError> {
    let directory = &context.config.data_dir;
    let progress = Arc::new(progress);
    let file = Arc::clone(&progress);
    let read = move || Ok((file.node()?, file.cluster()?));
    let Some((known, cluster)) = context.open_files("store", directory, read).await? else {
        return Ok(None);
    };
    let me = match known {
        Some(node) => node,
        None => {
            // The worker has no identity yet. So it asks the agent with a random, temporary node
            // id, and as a router, which may have any id.
            let nobody = NodeId::random(&mut context.entropy.clone());
            let identity = PeerIdentity::new(nobody, Incarnation(0), ProcessRole::Router, None)
                .proven_by(context.peer_auth.clone());
            let client = context.peer_client(identity);
            let agent = &context.config.membership;
            match learn_node(&client, agent, &context.shutdown).await {
                Some(node) => node,
                None => return Ok(None),
            }
        }
    };
    // The wall clock in seconds is greater than the number of restarts, even if the file with that
    // number was lost.
    let floor = Incarnation(context.clock.wall().0 / 1000);
    let file = Arc::clone(&progress);
    let begin = move || Ok(file.begin(me, floor)?);
    let Some(incarnation) = context.open_files("store", directory, begin).await? else {
        return Ok(None);
    };
    tracing::info!(node = %me, incarnation = incarnation.0, "anti-entropy worker starts");
    let identity = PeerIdentity::new(me, incarnation, ProcessRole::Worker, cluster)
        .proven_by(context.peer_auth.clone());
    Ok(Some((progress, identity)))
}
