//! Builds and clears the indexes of change feeds, holding a background permit for each step.

use std::error::Error;
use std::sync::Arc;

use dynamo_core::key::Bucket;
use dynamo_core::repair::admission::Kind;
use dynamo_core::replica::feed::upkeep::Duty;
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;

use crate::limits::{FEED_UPKEEP_PAUSE, SLICE_WAIT_MAX};
use crate::node::Node;

/// Runs until shutdown.
pub async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let rounds = async {
        loop {
            if !round(&node).await {
                let woken = node.store.feed_wake().notified();
                tokio::time::timeout(FEED_UPKEEP_PAUSE, woken).await.ok();
            }
        }
    };
    shutdown.unless_requested(rounds).await;
}

/// Takes one step for each index that needs one, so that a large bucket delays no other. Returns true
/// if any was taken.
async fn round(node: &Arc<Node>) -> bool {
    let mut buckets = node.store.feed_buckets();
    buckets.extend(node.view.load().iter().flat_map(|view| view.feed_buckets()));
    let (mut taken, mut failed) = (0, 0);
    for bucket in buckets {
        match step(node, bucket).await {
            Ok(is_taken) => taken += i64::from(is_taken),
            Err(error) => {
                tracing::debug!(%error, "building a feed index is postponed");
                failed += 1;
            }
        }
    }
    node.metrics.store.feeds_building.set(taken + failed);
    taken > 0
}

async fn step(node: &Arc<Node>, bucket: Bucket) -> Result<bool, Box<dyn Error>> {
    let (view, inventory) = (node.ring()?, node.possession.inventory().ok_or("no inventory")?);
    let duty = Duty::of(&view, node.me, &inventory, &bucket);
    if let Some(duty) = duty.clone() {
        let (node, bucket) = (Arc::clone(node), bucket.clone());
        if spawn_blocking(move || node.store.is_feed_built(&bucket, &duty)).await?? {
            return Ok(false);
        }
    }
    node.store.yield_to_requests().await;
    let _permit = node.slices.take(Kind::Transfer, SLICE_WAIT_MAX).await?;
    let node = Arc::clone(node);
    spawn_blocking(move || node.store.step_feed(&bucket, duty.as_ref())).await??;
    Ok(true)
}
