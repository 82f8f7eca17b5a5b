//! Counts the objects of the buckets, step by step, whenever the store has no exact counts.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::repair::admission::Kind;
use service_kit::shutdown::Shutdown;
use tokio::time::Instant;

use crate::limits::{SCRUB_RETRY, SLICE_WAIT_MAX};
use crate::node::Node;

/// Time between two prunings of the counts. Each second can leave one expiry in each bucket.
const PRUNE_INTERVAL: Duration = Duration::from_secs(30);

/// Counts until the stop.
pub(crate) async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let mut pruned = Instant::now();
    while !shutdown.is_requested() {
        if pruned.elapsed() >= PRUNE_INTERVAL {
            node.store.prune_usage();
            pruned = Instant::now();
        }
        let is_due = node.store.is_counting() && node.store.state().takes_writes();
        if !is_due || shutdown.unless_requested(step(&node)).await.flatten().is_none() {
            shutdown.unless_requested(tokio::time::sleep(SCRUB_RETRY)).await;
        }
    }
}

/// Runs one step with a permit. `None` if it failed or no permit was free.
async fn step(node: &Arc<Node>) -> Option<()> {
    let slice = node.slices.take(Kind::Scrub, SLICE_WAIT_MAX).await.ok()?;
    let node = Arc::clone(node);
    let done = tokio::task::spawn_blocking(move || {
        let _slice = slice;
        node.store.count_records()
    });
    let done =
        done.await.inspect_err(|error| tracing::error!(%error, "object counting ended abnormally"));
    // The writer has logged the cause.
    done.ok()?.inspect_err(|error| tracing::debug!(%error, "an object counting step failed")).ok()
}
