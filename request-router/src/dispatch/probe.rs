//! Pings storage nodes that are down, were late or store no writes, beside the traffic. So no client request has to
//! find out if a node is back.

use dynamo_core::id::NodeId;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::requests::failure_detector::FailureKind;
use serde::Deserialize;
use service_kit::peer::probes::Probes;
use service_kit::peer::{NotSentReason, PeerError, PeerRequest};

use crate::limits::{PROBE_TICK, PROBE_TIMEOUT, PROBES_MAX};
use crate::state::App;

/// The route for pings at storage nodes.
pub(crate) const PING: &str = "/v1/ping";

/// The state of the store in the response to a ping, if that has one.
pub(crate) fn store_status(body: &[u8]) -> Option<StoreStatus> {
    #[derive(Deserialize)]
    struct Ping {
        store: StoreStatus,
    }
    serde_json::from_slice::<Ping>(body).ok().map(|ping| ping.store)
}

/// The reason for a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// It counts as down.
    Down,
    /// It was late, or stores no writes.
    Doubt,
}

/// Probes until the process stops. Its ticks also reveal pauses of this process.
pub async fn run(app: App) {
    let start_due = |probes: &mut Probes| {
        let now = app.clock.mono();
        app.pauses.tick(now);
        let down = app.balance.due_probes(now).into_iter().map(|node| (node, Cause::Down));
        let late = app.balance.doubted(now).into_iter().map(|node| (node, Cause::Doubt));
        for (node, cause) in down.chain(late) {
            probes.start(node, probe(app.clone(), node, cause));
        }
    };
    Probes::at_most(PROBES_MAX).run(PROBE_TICK, &app.shutdown, start_due).await;
}

async fn probe(app: App, node: NodeId, cause: Cause) {
    let is_writable = ping(&app, node).await;
    let now = app.clock.mono();
    match cause {
        Cause::Down => app.balance.probed(node, now, is_writable.is_ok()),
        Cause::Doubt => app.balance.pinged(node, now, is_writable),
    }
}

/// Returns whether the node stores writes, if it responds.
async fn ping(app: &App, node: NodeId) -> Result<bool, FailureKind> {
    let ring = app.watch.current();
    let info = ring.as_ref().and_then(|ring| ring.view.node(node));
    let Some(address) = info.and_then(|info| info.addresses.storage.as_deref()) else {
        return Err(FailureKind::Refused);
    };
    let started = app.clock.mono();
    let request = PeerRequest::get(address, PING, PROBE_TIMEOUT).to(node);
    let error = match app.peers.call(request).await {
        Ok(response) if response.status.is_success() => {
            return Ok(store_status(&response.body).is_none_or(|it| it == StoreStatus::Healthy));
        }
        Ok(_) => return Err(FailureKind::ConnectionLost),
        Err(error) => error,
    };
    Err(match error {
        PeerError::NotSent(NotSentReason::Connect(_) | NotSentReason::Invalid(_)) => {
            FailureKind::Refused
        }
        PeerError::NotSent(_) | PeerError::Deadline => {
            FailureKind::Timeout { waited: app.clock.mono().since(started).max(PROBE_TIMEOUT) }
        }
        _ => FailureKind::ConnectionLost,
    })
}
