//! The start of an agent whose cluster must be [upgraded as a whole](dynamo_core::operators::cold_upgrade).
//! Until the version may be raised, the agent tells its own, asks for those of the others, and refuses
//! all other requests with the reason. The storage node of its host waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use axum::{Json, Router};
use dynamo_core::id::Incarnation;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::view::Membership;
use dynamo_core::operators::cold_upgrade::{check, to_ask};
use dynamo_core::operators::messages::upgrade::{ProcessVersion, VERSION_PATH};
use dynamo_core::operators::upgrade::Reply;
use parking_lot::Mutex;
use prometheus::Registry;
use service_kit::http::entrance::Entrance;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::launch::{RunError, ServiceContext};
use service_kit::metrics::HttpMetrics;
use service_kit::peer::gate::PeerGate;
use service_kit::peer::{PeerIdentity, ProcessRole};
use tokio::task::JoinSet;

use crate::config::Config;
use crate::peers;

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
    loop {
        let mut asking = JoinSet::new();
        for node in to_ask(view, me) {
            let Some(address) = node.addresses.membership.clone() else { continue };
            let (client, id) = (client.clone(), node.id);
            asking.spawn(async move { (id, peers::version(&client, &address, Some(id)).await) });
        }
        let replies = BTreeMap::from_iter(asking.join_all().await);
        let reply = |node| replies.get(&node).cloned().unwrap_or(Reply::Unreachable);
        let Err(awaited) = check(view, me, reply) else { break };
        let text = awaited.to_string();
        if std::mem::replace(&mut *reason.lock(), text.clone()) != text {
            tracing::warn!("{text}");
            context.readiness.clear(UPGRADE, text);
        }
        tokio::time::sleep(RETRY).await;
    }
    context.readiness.set(UPGRADE);
}

fn routes(
    context: &Context,
    identity: PeerIdentity,
    view: &ClusterView,
    reason: Arc<Mutex<String>>,
) -> Result<Router, RunError> {
    // The agent registers the same metrics afterwards.
    let registry = Registry::new();
    let gate = PeerGate::register(identity, &context.tls, context.clock.clone(), &registry)?;
    let http = HttpMetrics::register(&registry, "api", context.clock.clone())?;
    let version = ProcessVersion { starting: true, ..ProcessVersion::new(view.cluster_version()) };
    let refuse = async move || {
        Problem::new(ErrorCode::NotReady, reason.lock().clone()).outcome(Outcome::NotApplied)
    };
    let routes = Router::new().route(VERSION_PATH, get(async move || Json(version.clone())));
    Ok(routes.route_layer(Entrance::new(http, gate.allowing_plain())).fallback(refuse))
}
