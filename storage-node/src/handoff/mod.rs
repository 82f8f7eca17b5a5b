//! Hinted handoff (paper section 4.6). Hints are delivered when this node sees their target up
//! again. The core decides when. This module sends them, and decides which may then be
//! removed.
//!
//! | module | what |
//! |---|---|
//! | [`schedule`] | the targets that are owed hints |
//! | [`deliver`] | one batch to one target |
//! | [`expiry`] | hints that are too old to wait for their target |
//! | `running` | the running deliveries and their results |
//! | [`sync_point`] | waits until the hints of a moment are delivered |
//!
//! Invariant: a hint is removed only if each receiver has acknowledged it durably or gets a hint
//! of its own, and only in the generation that was sent. Any change gives it a new generation.
//! For an expired hint, one replica is enough.

pub mod deliver;
pub mod expiry;
pub mod schedule;
pub mod sync_point;

mod running;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus};
use dynamo_core::repair::handoff::hint::HintWork;
use service_kit::shutdown::Shutdown;

use self::running::Running;
use crate::limits::{HINT_DELIVERIES_MAX, HINT_TICK};
use crate::node::Node;

/// True if hints for `node` are still delivered to it. It must be part of the ring, or leaving it.
fn is_target(view: &ClusterView, node: NodeId) -> bool {
    view.node(node).is_some_and(|info| info.status != MemberStatus::Removed)
}

/// Delivers hints that are due, until the stop.
pub async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let mut deliveries = Running::default();
    while !shutdown.is_requested() {
        tokio::select! {
            () = shutdown.requested() => break,
            () = node.handoff.wake.notified() => {}
            () = node.health.recovery() => {}
            Some((target, end)) = deliveries.next() => {
                node.handoff.finished(target, node.clock.mono(), end);
            }
            () = tokio::time::sleep(HINT_TICK) => {}
        }
        let now = node.clock.mono();
        node.handoff.note_stored(node.hints.totals().into_keys(), now);
        for target in node.health.take_recovered() {
            node.handoff.schedule.lock().on_recovered(target, now);
        }
        let (Some(view), Ok(())) = (node.view.load_full(), node.check_verified()) else { continue };
        let room = HINT_DELIVERIES_MAX.saturating_sub(deliveries.len());
        let work = node.health.with(|health| {
            let reachable = |peer| health.reachable(peer);
            node.handoff.schedule.lock().due(now, room, reachable, |peer| is_target(&view, peer))
        });
        for work in work {
            let (HintWork::Deliver(target) | HintWork::Retarget(target)) = work;
            let (node, view) = (Arc::clone(&node), Arc::clone(&view));
            deliveries.start(target, async move { deliver::batch(&node, &view, work).await });
        }
    }
    // Running deliveries are given up. A hint that is not removed is delivered once more.
    deliveries.shutdown().await;
}

/// Waits until no reachable node has hints left here, for `timeout` at most. Called before the
/// node stops, while [`run`] still delivers.
pub async fn hand_over(node: &Node, timeout: Duration) {
    let owed = || -> u64 {
        let totals = node.hints.totals();
        node.health.with(|health| {
            let reachable = totals.iter().filter(|(target, _)| health.reachable(**target));
            reachable.map(|(_, total)| total.hints).sum()
        })
    };
    let handed_over = async {
        while owed() > 0 {
            node.handoff.wake();
            tokio::time::sleep(HINT_TICK).await;
        }
    };
    if !timeout.is_zero() && tokio::time::timeout(timeout, handed_over).await.is_err() {
        let hints = owed();
        tracing::warn!(hints, "hints for other nodes remain undelivered until this node restarts");
    }
}
