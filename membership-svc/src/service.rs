//! Start and stop of the agent.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::state::{NodeState, Stamp};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::cold_upgrade::raise;
use service_kit::config::Override;
use service_kit::disk::state_file::StateFileError;
use service_kit::http::server::ServerLimits;
use service_kit::launch::{self, CommonFlags, Listeners, RunError, Service, ServiceContext};
use service_kit::peer::{PeerClient, PeerIdentity, ProcessRole};
use tokio::task::JoinHandle;

use crate::agent::{Agent, Parts};
use crate::api;
use crate::cold_upgrade;
use crate::config::Config;
use crate::gossip;
use crate::join::Joiner;
use crate::metrics::Metrics;
use crate::seeds::Seeds;
use crate::store::{Identity, Store};

/// Flags of the process and of the subcommand.
#[derive(Debug, Clone, Default, clap::Parser)]
#[command(name = "membership-svc", about = "The gossiping membership agent of an Atoll host")]
pub struct Args {
    #[command(flatten)]
    common: CommonFlags,
    /// Data directory of the agent
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Name of this node
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Failure domain of this node
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Addresses of seeds, separated by commas
    #[arg(long, value_name = "HOST:PORT,…")]
    seeds: Option<String>,
    /// DNS name and port whose addresses are seeds
    #[arg(long, value_name = "NAME:PORT")]
    seed_dns: Option<String>,
}

impl Args {
    fn overrides(&self) -> Vec<Override> {
        [
            ("data_dir", &self.data_dir),
            ("name", &self.name),
            ("zone", &self.zone),
            ("seeds", &self.seeds),
            ("seed_dns", &self.seed_dns),
        ]
        .into_iter()
        .filter_map(|(key, value)| value.as_ref().map(|value| Override::new(key, value)))
        .collect()
    }
}

/// Runs the process to its end.
pub fn main(args: Args) -> ExitCode {
    launch::run::<MembershipService>(&args.common, args.overrides())
}

/// The agent as a service.
#[derive(Debug, Clone, Copy)]
pub struct MembershipService;

impl Service for MembershipService {
    type Config = Config;
    const NAME: &'static str = "membership-svc";

    async fn run(context: ServiceContext<Config>) -> Result<(), RunError> {
        let opened = context.serve_health_during(open_store(&context)).await??;
        let Some(opened) = opened else { return Ok(()) };
        let listeners = context.bind()?;
        serve(context, listeners, opened).await
    }
}

/// Serves on `listeners` until the stop. The data directory is free when it returns.
///
/// # Errors
/// The data directory cannot be used, or a listener cannot be served.
pub async fn run(context: ServiceContext<Config>, listeners: Listeners) -> Result<(), RunError> {
    let Some(opened) = open_store(&context).await? else { return Ok(()) };
    serve(context, listeners, opened).await
}

/// `None` if the process is asked to stop first.
async fn open_store(
    context: &ServiceContext<Config>,
) -> Result<Option<(Store, Identity, Delta)>, RunError> {
    let data_dir = &context.config.data_dir;
    let directory = data_dir.clone();
    let peek = move || Ok(Store::peek_below_lowest(&directory)?);
    let Some(old) = context.open_files("store", data_dir, peek).await? else { return Ok(None) };
    let mut raising = None;
    if let Some(stored) = &old
        && let Some(view) = stored.cluster_view()
    {
        if !cold_upgrade::wait(context, stored, &view).await? {
            return Ok(None);
        }
        raising = Some(raise(stored, context.clock.wall()));
    }
    let directory = data_dir.clone();
    let clock = context.clock.clone();
    let mut entropy = context.entropy;
    let open = move || {
        let (store, identity, mut everything) =
            Store::open(&directory, clock.wall(), || NodeId::random(&mut entropy))?;
        if let Some(delta) = &raising {
            upgrade(&store, delta, &mut everything)?;
        }
        Ok((store, identity, everything))
    };
    context.open_files("store", data_dir, open).await
}

/// Gives the cluster the lowest version at which this build works.
fn upgrade(store: &Store, delta: &Delta, everything: &mut Delta) -> Result<(), StateFileError> {
    tracing::info!(target: "audit", cluster_version = %ClusterVersion::LOWEST, "the cluster is upgraded");
    everything.cluster_version = delta.cluster_version;
    everything.buckets.extend(delta.buckets.clone());
    match store.persist(delta) {
        // The node must serve even so. Its next start learns the version from a member.
        Err(error) if error.is_full() => Ok(()),
        persisted => persisted,
    }
}

async fn serve(
    context: ServiceContext<Config>,
    listeners: Listeners,
    (store, identity, everything): (Store, Identity, Delta),
) -> Result<(), RunError> {
    let config = Arc::clone(&context.config);
    let advertised = listeners.api_addr().to_string();
    let zone = config.zone()?;
    let mut me = first_state(&config, identity, zone, &advertised, &mut context.entropy.clone());
    // The storage node may have been running all along. Its last report holds until it reports
    // again, so a restart of this process changes nothing about the store.
    me.store = everything
        .states
        .iter()
        .find(|state| state.node == me.node)
        .and_then(|state| state.store.clone());
    let mut view = Membership::new(me, context.clock.mono()).recalling(store.outline());
    view.apply(everything, context.clock.mono())
        .map_err(|error| RunError::Failed(format!("membership database: {error}")))?;
    let peer_identity = PeerIdentity::new(
        identity.node_id,
        identity.incarnation,
        ProcessRole::Membership,
        view.cluster(),
    )
    .proven_by(context.peer_auth.clone());
    tracing::info!(
        node = %identity.node_id,
        incarnation = identity.incarnation.0,
        ring = %view.version(),
        "membership agent starts"
    );
    let client = context.peer_client(peer_identity.clone());
    let gate = context.peer_gate(peer_identity.clone())?;
    let agent = Agent::new(Parts {
        view,
        store,
        founding: config.founding.params()?,
        identity: peer_identity,
        readiness: context.readiness.clone(),
        metrics: Metrics::register(&context.registry)?,
        clock: context.clock.clone(),
    });
    let tasks = spawn_tasks(&context, &agent, &client);
    let routes = api::router(Arc::clone(&agent), client, &gate, &context)?;
    let served = tokio::select! {
        served = context.serve_pair(listeners, routes, ServerLimits::peer()) => served,
        () = cold_upgrade::until_needed(&agent) => {
            Err(RunError::Failed("the agent must restart to upgrade its cluster".to_owned()))
        }
    };
    context.shutdown.request();
    for (name, task) in tasks {
        if let Err(error) = task.await {
            tracing::error!(%error, name, "a task ended abnormally");
        }
    }
    agent.close().await;
    served
}

/// Starts the background tasks, which run until the stop. Returns them with their names.
fn spawn_tasks(
    context: &ServiceContext<Config>,
    agent: &Arc<Agent>,
    client: &PeerClient,
) -> Vec<(&'static str, JoinHandle<()>)> {
    let parts = || {
        (Arc::clone(agent), client.clone(), Arc::clone(&context.config), context.shutdown.clone())
    };
    let mut tasks = Vec::new();
    if context.config.join.auto {
        let (agent, client, config, stop) = parts();
        tasks.push(("joining", tokio::spawn(Joiner { agent, client, config }.run(stop))));
    }
    let (agent, client, config, stop) = parts();
    let reporting = async move {
        stop.unless_requested(crate::seeds::report(&agent, &client, &config)).await;
    };
    tasks.push(("seeds", tokio::spawn(reporting)));
    let (agent, _, _, stop) = parts();
    let recalling = async move {
        stop.unless_requested(agent.recall()).await;
    };
    tasks.push(("recall", tokio::spawn(recalling)));
    let (agent, client, config, stop) = parts();
    let seeds = Seeds::new(config.seeds.clone(), &config.seed_dns);
    let interval = Duration::from_millis(config.gossip_interval_ms);
    tasks.push(("gossip", tokio::spawn(gossip::run(agent, client, seeds, interval, stop))));
    tasks
}

/// The first state of this node in its new incarnation. Its state of the last incarnation, which is
/// on the disk, is older and does not replace it.
fn first_state(
    config: &Config,
    identity: Identity,
    zone: Option<String>,
    listen: &str,
    entropy: &mut impl Entropy,
) -> NodeState {
    let name = if config.name.is_empty() {
        let id = identity.node_id.to_string();
        format!("node-{}", id.get(..8).unwrap_or(&id))
    } else {
        config.name.clone()
    };
    NodeState {
        node: identity.node_id,
        stamp: Stamp { incarnation: identity.incarnation, life: entropy.next_u64(), version: 1 },
        name,
        zone,
        weight: config.weight,
        addresses: config.addresses(listen),
        store: None,
    }
}
