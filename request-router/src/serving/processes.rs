//! Probes of the routers and workers that the hosts advertise.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::hosts::Problem;
use futures_util::future::join_all;
use http::HeaderValue;
use service_kit::peer::PeerRequest;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Reason;
use super::heartbeat::serving_probe;
use super::http::NOT_SERVING;
use crate::dispatch::probe::PING;
use crate::limits::PROCESS_PROBE_TIMEOUT;
use crate::state::App;

/// The processes that fail their probe. Simultaneous callers share one round.
pub(crate) async fn failed(app: &App, view: &ClusterView) -> Arc<Vec<(NodeId, Problem)>> {
    let mut probes = Vec::new();
    for node in view.nodes().filter(|node| node.status.may_hold()) {
        probes.push(probe(
            app,
            node.id,
            Problem::RouterUnavailable,
            node.addresses.router.as_deref(),
        ));
        probes.push(probe(
            app,
            node.id,
            Problem::WorkerUnresponsive,
            node.addresses.worker.as_deref(),
        ));
    }
    let round = async { join_all(probes).await.into_iter().flatten().collect() };
    app.processes.join(&app.clock, round).await
}

async fn probe(
    app: &App,
    node: NodeId,
    problem: Problem,
    address: Option<&str>,
) -> Option<(NodeId, Problem)> {
    let is_up = if problem == Problem::RouterUnavailable {
        is_router_up(app, node, address?).await
    } else {
        let ping = PeerRequest::get(address?, PING, PROCESS_PROBE_TIMEOUT).to(node);
        app.peers.call(ping).await.is_ok_and(|response| response.status.is_success())
    };
    (!is_up).then_some((node, problem))
}

/// False if the routers have TLS only for clients: without a CA, they cannot call each other.
pub(crate) fn can_call_routers(app: &App) -> bool {
    app.config.tls.cert_file.is_none() || app.config.tls.ca_file.is_some()
}

/// True if a router serves, or lacks storage nodes as this one does: that is a problem of those.
pub(crate) async fn is_router_up(app: &App, node: NodeId, address: &str) -> bool {
    let is_shared = |reason: &HeaderValue| {
        [Reason::NoQuorum, Reason::Minority].iter().any(|it| reason == it.as_str())
            && !app.serving.borrow().is_confirmed
    };
    let probe = async {
        if !can_call_routers(app) {
            return TcpStream::connect(address).await.is_ok();
        }
        let response = app.peers.call(serving_probe(node, address, "true")).await;
        response.is_ok_and(|response| response.headers.get(NOT_SERVING).is_none_or(is_shared))
    };
    timeout(PROCESS_PROBE_TIMEOUT, probe).await.unwrap_or(false)
}
