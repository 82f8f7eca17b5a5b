//! Pings storage nodes that are down, were late or store no writes, beside the traffic. So no client request has to
//! find out if a node is back.

use std::collections::HashMap;

use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::FailureKind;
use serde_json::Value;
use service_kit::peer::{NotSentReason, PeerError, PeerRequest};
use tokio::task::{self, JoinSet};

use crate::limits::{PROBE_TICK, PROBE_TIMEOUT, PROBES_MAX};
use crate::state::App;

/// The route for pings at storage nodes.
pub(crate) const PING: &str = "/v1/ping";

/// The reason for a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// It counts as down.
    Down,
    /// It was late, or stores no writes.
    Doubt,
}

/// Probes until the process stops.
pub async fn run(app: App) {
    let shutdown = app.shutdown.clone();
    shutdown.unless_requested(probe_forever(app)).await;
}

async fn probe_forever(app: App) {
    let mut probes = Probes::default();
    let mut tick = tokio::time::interval(PROBE_TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            Some(()) = probes.ended() => continue,
        }
        let now = app.clock.mono();
        let down = app.balance.due_probes(now).into_iter().map(|node| (node, Cause::Down));
        let late = app.balance.doubted(now).into_iter().map(|node| (node, Cause::Doubt));
        for (node, cause) in down.chain(late) {
            probes.start(node, probe(app.clone(), node, cause));
        }
    }
}

/// The running probes: at most one for each node.
#[derive(Default)]
struct Probes {
    tasks: JoinSet<()>,
    nodes: HashMap<task::Id, NodeId>,
}

impl Probes {
    /// Starts a probe of `node`, unless one is running already or there are too many.
    fn start(&mut self, node: NodeId, probe: impl Future<Output = ()> + Send + 'static) {
        let is_busy = self.nodes.values().any(|busy| *busy == node);
        if !is_busy && self.nodes.len() < PROBES_MAX {
            self.nodes.insert(self.tasks.spawn(probe).id(), node);
        }
    }

    /// Waits until a probe has ended. `None` if there is none.
    async fn ended(&mut self) -> Option<()> {
        let task = match self.tasks.join_next_with_id().await? {
            Ok((task, ())) => task,
            Err(error) => {
                tracing::error!(%error, "a probe failed unexpectedly");
                error.id()
            }
        };
        self.nodes.remove(&task);
        Some(())
    }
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
            let document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            return Ok(document["store"].as_str().is_none_or(|state| state == "healthy"));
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

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn node_is_probed_again_after_its_probe_panicked() {
        let mut probes = Probes::default();
        assert_eq!(probes.ended().await, None);
        probes.start(NodeId(1), async { panic!("a bug") });
        probes.start(NodeId(1), ready(()));
        assert_eq!(probes.tasks.len(), 1, "one probe for each node");
        assert_eq!(probes.ended().await, Some(()));
        probes.start(NodeId(1), pending());
        assert_eq!(probes.tasks.len(), 1);
    }
}
