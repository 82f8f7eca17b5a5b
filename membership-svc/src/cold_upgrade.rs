//! The start of an agent whose cluster must be [upgraded as a whole](dynamo_core::operators::cold_upgrade).
//! Until the version may be raised, the agent tells its own, asks for those of the others, and refuses
//! all other requests with the reason. The storage node of its host waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use axum::{Json, Router};
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::cluster_view::{ClusterView, NodeInfo};
use dynamo_core::membership::view::Membership;
use dynamo_core::operators::cold_upgrade::{check, is_needed, to_ask};
use dynamo_core::operators::messages::upgrade::{ProcessVersion, VERSION_PATH};
use dynamo_core::operators::upgrade::Reply;
use parking_lot::Mutex;
use prometheus::Registry;
use service_kit::http::entrance::Entrance;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::launch::{RunError, ServiceContext};
use service_kit::metrics::HttpMetrics;
use service_kit::peer::gate::PeerGate;
use service_kit::peer::{PeerClient, PeerIdentity, ProcessRole};
use tokio::task::JoinSet;

use crate::agent::Agent;
use crate::config::Config;
use crate::peers;
use crate::seeds::look_up;

/// The readiness condition.
const UPGRADE: &str = "upgrade";

/// The pause between two rounds of questions.
const RETRY: Duration = Duration::from_millis(500);

type Context = ServiceContext<Config>;

/// Waits until the version of the `stored` cluster may be raised. Returns false if the process is
/// asked to stop first.
pub(crate) async fn wait(
    context: &Context,
    stored: &Membership,
    view: &ClusterView,
) -> Result<bool, RunError> {
    // Peers have seen no higher incarnation, and the next start of any release gets no lower one.
    let now = Incarnation(context.clock.wall().0 / 1000);
    let incarnation = stored.my_state().stamp.incarnation.max(now);
    let identity =
        PeerIdentity::new(stored.me(), incarnation, ProcessRole::Membership, Some(view.cluster()))
            .proven_by(context.peer_auth.clone());
    let reason = Arc::new(Mutex::new("the agent is starting".to_owned()));
    let routes = routes(context, identity.clone(), view, Arc::clone(&reason))?;
    let asking =
        context.shutdown.unless_requested(ask_until_raised(context, identity, view, &reason));
    Ok(context.serve_api_during(routes.into(), asking).await?.is_some())
}

async fn ask_until_raised(
    context: &Context,
    identity: PeerIdentity,
    view: &ClusterView,
    reason: &Mutex<String>,
) {
    let me = identity.node();
    let client = context.peer_client(identity);
    let mut errors = BTreeMap::new();
    loop {
        let addresses = addresses(&context.config, view, me).await;
        let (replies, of_seeds) = ask(&client, addresses, &mut errors).await;
        let reply = |node| replies.get(&node).cloned().unwrap_or(Reply::Unreachable);
        let Err(awaited) = check(view, me, reply, of_seeds) else { break };
        let text = awaited.to_string();
        if std::mem::replace(&mut *reason.lock(), text.clone()) != text {
            tracing::warn!("{text}");
            context.readiness.clear(UPGRADE, text);
        }
        tokio::time::sleep(RETRY).await;
    }
    context.readiness.set(UPGRADE);
}

/// The stored address of each node, and the seeds, at which a host that has moved may respond.
async fn addresses(
    config: &Config,
    view: &ClusterView,
    me: NodeId,
) -> Vec<(String, Option<NodeId>)> {
    let mut seeds = config.seeds.clone();
    if !config.seed_dns.is_empty() {
        seeds.extend(look_up(&config.seed_dns).await.unwrap_or_default());
    }
    let stored = |node: &NodeInfo| Some((node.addresses.membership.clone()?, Some(node.id)));
    to_ask(view, me).filter_map(stored).chain(seeds.into_iter().map(|seed| (seed, None))).collect()
}

/// The replies by node, and those that name none by address. `errors` has the last one that was logged
/// for each stored address.
async fn ask(
    client: &PeerClient,
    addresses: Vec<(String, Option<NodeId>)>,
    errors: &mut BTreeMap<String, String>,
) -> (BTreeMap<NodeId, Reply>, Vec<(String, Reply)>) {
    let known: Vec<String> =
        addresses.iter().filter(|it| it.1.is_some()).map(|it| it.0.clone()).collect();
    let mut asking = JoinSet::new();
    for (address, node) in addresses {
        let client = client.clone();
        asking.spawn(async move { (reply_of(&client, &address, node).await, address, node) });
    }
    let mut replies = BTreeMap::new();
    let mut unnamed = Vec::new();
    for (result, address, node) in asking.join_all().await {
        match result {
            Ok(reply) => {
                let stated = if let Reply::Version(version) = &reply { version.node } else { None };
                match node.or(stated) {
                    Some(node) => drop(replies.insert(node, reply)),
                    None if known.contains(&address) => {}
                    None => unnamed.push((address, reply)),
                }
            }
            Err(error) if node.is_some() && errors.get(&address) != Some(&error) => {
                tracing::warn!(address, error, "a member does not tell its release");
                errors.insert(address, error);
            }
            Err(_) => {}
        }
    }
    (replies, unnamed)
}

/// The reply of one agent, with the version of its shared buckets. Only its ring tells that, and an agent
/// that waits too has none.
async fn reply_of(
    client: &PeerClient,
    address: &str,
    node: Option<NodeId>,
) -> Result<Reply, String> {
    let mut reply = peers::version(client, address, node).await?;
    if let Reply::Version(version) = &mut reply
        && version.cluster_version.is_current()
    {
        let ring = peers::ring(client, address).await;
        version.cluster_version = ring.map(|view| view.shared_version()).unwrap_or_default();
    }
    Ok(reply)
}

/// Ends once the running `agent` has the history of a cluster that is not upgraded, as after it has
/// recovered a file that was set aside. Only its next start can upgrade that cluster.
pub(crate) async fn until_needed(agent: &Agent) {
    while !is_needed(&agent.view()) {
        tokio::time::sleep(RETRY).await;
    }
}

fn routes(
    context: &Context,
    identity: PeerIdentity,
    view: &ClusterView,
    reason: Arc<Mutex<String>>,
) -> Result<Router, RunError> {
    // The agent registers the same metrics afterwards.
    let registry = Registry::new();
    let node = Some(identity.node());
    let gate = PeerGate::register(identity, &context.tls, context.clock.clone(), &registry)?;
    let http = HttpMetrics::register(&registry, "api", context.clock.clone())?;
    let version =
        ProcessVersion { node, starting: true, ..ProcessVersion::new(view.cluster_version()) };
    let refuse = async move || {
        Problem::new(ErrorCode::NotReady, reason.lock().clone()).outcome(Outcome::NotApplied)
    };
    let routes = Router::new().route(VERSION_PATH, get(async move || Json(version.clone())));
    Ok(routes.route_layer(Entrance::new(http, gate.allowing_plain())).fallback(refuse))
}
