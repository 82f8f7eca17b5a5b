//! Offers this router to its Sentinel subscribers when another one is lost or stops. Jedis changes
//! its master only on such a message.
//!
//! Invariant: a router publishes only after it has itself found another one unavailable. So the
//! request of a stopping router needs no credentials, which routers do not have for each other.

use std::collections::BTreeSet;
use std::future::ready;

use axum::extract::State;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::{Method, StatusCode};
use service_kit::peer::PeerRequest;
use service_kit::rng::OsEntropy;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use crate::limits::{HANDOVER_HEDGE_DELAY, HANDOVER_TIMEOUT, HEARTBEAT_TICK};
use crate::serving::heartbeat::{Heartbeats, Target};
use crate::serving::processes::{can_call_routers, is_router_up};
use crate::state::App;

/// `POST` without a body, by a router that stops. The response is 202 if the receiver has published
/// a switch, and 204 if not.
pub(crate) const HANDOVER_PATH: &str = "/v1/sentinel/handover";

#[derive(Debug, Default)]
pub(crate) struct Switches {
    /// Changes when subscribers should switch to this router.
    events: watch::Sender<()>,
    /// The routers whose loss has been published.
    lost: parking_lot::Mutex<BTreeSet<NodeId>>,
    /// Held while a handover is checked, which bounds the probes that callers can cause.
    checking: Mutex<()>,
}

impl Switches {
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.events.subscribe()
    }
}

/// Publishes the loss of other routers until the stop, and then hands over.
pub(crate) async fn run(app: App) {
    app.shutdown.unless_requested(publish_losses(&app)).await;
    if let Some(ring) = app.watch.current().filter(|_| can_call_routers(&app)) {
        timeout(HANDOVER_TIMEOUT, hand_over(&app, &ring.view)).await.ok();
    }
}

async fn publish_losses(app: &App) {
    let Switches { events, lost: published, .. } = &app.switches;
    let target = if can_call_routers(app) { Target::Router } else { Target::Storage };
    loop {
        published.lock().clear();
        while events.is_closed() {
            sleep(HEARTBEAT_TICK).await;
        }
        let mut heartbeats = Heartbeats::new(target, &app.peers);
        while !events.is_closed() {
            heartbeats.advance(app.watch.current().as_deref()).await;
            if app.serving.borrow().is_confirmed {
                let (lost, mut published) = (heartbeats.reach().lost, published.lock());
                events.send_if_modified(|()| !lost.is_subset(&published));
                *published = lost;
            }
        }
    }
}

fn routers(view: &ClusterView) -> Vec<(NodeId, &str)> {
    let nodes = view.nodes().filter(|node| node.status.may_hold());
    nodes.filter_map(|node| Some((node.id, node.addresses.router.as_deref()?))).collect()
}

/// Asks the routers in random order, until one has published a switch.
async fn hand_over(app: &App, view: &ClusterView) {
    let (mut routers, mut asked) = (routers(view), FuturesUnordered::new());
    routers.sort_by_cached_key(|_| OsEntropy.next_u64());
    while !(routers.is_empty() && asked.is_empty()) {
        if let Some((_, address)) = routers.pop() {
            let request =
                PeerRequest::idempotent(Method::POST, address, HANDOVER_PATH, HANDOVER_TIMEOUT);
            asked.push(app.peers.call(request));
        }
        if let Ok(Some(Ok(response))) = timeout(HANDOVER_HEDGE_DELAY, asked.next()).await
            && response.status == StatusCode::ACCEPTED
        {
            return;
        }
    }
}

/// Serves [`HANDOVER_PATH`].
pub(crate) async fn take_over(State(app): State<App>) -> StatusCode {
    let Switches { events, lost, checking } = &app.switches;
    let can_serve = app.serving.borrow().is_confirmed && !app.shutdown.is_requested();
    let ring = app.watch.current().filter(|_| can_serve && !events.is_closed());
    let (Some(ring), Ok(_checking)) = (ring, checking.try_lock()) else {
        return StatusCode::NO_CONTENT;
    };
    let probes = FuturesUnordered::new();
    for (node, address) in routers(&ring.view) {
        if !lost.lock().contains(&node) {
            probes.push(is_router_up(&app, node, address));
        }
    }
    if probes.all(ready).await {
        return StatusCode::NO_CONTENT;
    }
    events.send_replace(());
    StatusCode::ACCEPTED
}
