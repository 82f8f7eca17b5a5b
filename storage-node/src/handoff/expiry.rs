//! Leaves hints that are too old to their [`heirs`].

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::handoff::hint::{heirs, heirs_needed};
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;

use super::deliver::{Delivery, clear_away, deliver};
use crate::limits::{HINT_EXPIRY_INTERVAL, HINT_SLICE_WAIT, HINT_TICK};
use crate::node::Node;
use crate::store::StoreError;
use crate::store::hints::StoredHint;
use crate::store::preload::{Access, Urgency};

pub async fn run(node: Arc<Node>, max_age: Duration, shutdown: Shutdown) {
    let rounds = async {
        loop {
            tokio::time::sleep(max_age.clamp(HINT_TICK, HINT_EXPIRY_INTERVAL)).await;
            if !node.status.has_cluster_time() {
                continue;
            }
            for target in node.hints.totals().into_keys() {
                match expire(&node, target, max_age).await {
                    Ok(0) => {}
                    Ok(dropped) => {
                        tracing::warn!(dropped, "hints were too old and are left to anti-entropy")
                    }
                    Err(error) => tracing::warn!(%error, "old hints could not be dropped"),
                }
            }
        }
    };
    shutdown.unless_requested(rounds).await;
}

fn heirs_of(node: &Node, view: &ClusterView, object: &ObjectKey) -> Vec<NodeId> {
    heirs(node.me, &view.replica_sets(object), |peer| node.health.with(|it| it.reachable(peer)))
}

/// Returns the number of dropped hints.
async fn expire(
    node: &Arc<Node>,
    target: NodeId,
    max_age: Duration,
) -> Result<u64, Box<dyn Error + Send + Sync>> {
    let (now, mut next, mut dropped) = (node.clock.wall(), Some(None), 0);
    while let Some(from) = next
        && let Some(view) = node.view.load_full().filter(|_| node.check_verified().is_ok())
    {
        let (reading, ring) = (Arc::clone(node), Arc::clone(&view));
        let page = spawn_blocking(move || {
            reading.hints.page_where(target, from, |object, kept_at| {
                now.since(kept_at) > max_age && !heirs_of(&reading, &ring, object).is_empty()
            })
        });
        let page = page.await??;
        next = page.next.map(Some);
        if !page.hints.is_empty() {
            let _slice = node.slices.take(Kind::Hints, HINT_SLICE_WAIT).await?;
            dropped += hand_over(node, &view, target, page.hints).await?;
        }
    }
    Ok(dropped)
}

async fn hand_over(
    node: &Arc<Node>,
    view: &ClusterView,
    target: NodeId,
    hints: Vec<StoredHint>,
) -> Result<u64, StoreError> {
    let (mut sent, mut taken, mut own) = (Vec::new(), Vec::new(), Vec::new());
    for stored in hints {
        let to = heirs_of(node, view, &stored.object);
        let is_heir = to.contains(&node.me);
        if is_heir && stored.hint.record.is_none() {
            taken.push(stored);
            continue;
        }
        if stored.hint.reference {
            node.store.preload(Urgency::Background, vec![(&stored.object, Access::Read)]).await;
        }
        match deliver(node, &stored, &to).await {
            Delivery::Nothing => taken.push(stored),
            Delivery::Sent(responses, digest) => sent.push((stored, is_heir, responses, digest)),
            Delivery::Unreadable => {}
        }
    }
    for (stored, is_heir, responses, digest) in sent {
        let mut copies = usize::from(is_heir);
        for (_, response) in responses {
            copies += usize::from(response.await.unwrap_or(false));
        }
        if copies >= heirs_needed(node.me, &view.replica_sets(&stored.object)) {
            own.extend(digest.map(|digest| (stored.object.clone(), digest)));
            taken.push(stored);
        }
    }
    let dropped = node.hints.remove_delivered(target, taken).await?;
    node.metrics.hints.dropped_expired.inc_by(dropped);
    clear_away(node, view, own).await;
    Ok(dropped)
}
