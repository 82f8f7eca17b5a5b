//! Runs the scrub step by step, one full pass per interval. While the tree is being built, and for
//! suspect leaves, it does not wait.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::Leaf;
use service_kit::shutdown::Shutdown;
use tokio::time::Instant;

use crate::engine::writer::StoreState;
use crate::limits::{SCRUB_RETRY, SCRUB_STEP_LEAVES, SLICE_WAIT_MAX};
use crate::node::Node;
use crate::store::scrub::{ScrubReport, ScrubStep};

/// Leaves of a full pass.
const LEAVES: u32 = Leaf(u16::MAX).0 as u32 + 1;

/// Scrubs until the stop, one full pass per `interval`.
pub async fn run(node: Arc<Node>, interval: Duration, shutdown: Shutdown) {
    let pause = interval / (LEAVES / u32::from(SCRUB_STEP_LEAVES));
    let mut due = Instant::now() + pause;
    while !shutdown.is_requested() {
        let step = node.store.next_scrub().filter(|_| node.store.state() == StoreState::Healthy);
        let Some(step) = step else {
            tokio::select! {
                () = shutdown.requested() => {}
                () = node.store.scrub_wanted() => {}
                () = tokio::time::sleep(SCRUB_RETRY) => {}
            }
            continue;
        };
        if matches!(step, ScrubStep::Regular(_)) && Instant::now() < due {
            tokio::select! {
                () = shutdown.requested() => {}
                () = node.store.scrub_wanted() => {}
                () = tokio::time::sleep_until(due) => {}
            }
            continue;
        }
        match one(&node, step).await {
            // Late steps are not made up for in a burst.
            Some(_) if matches!(step, ScrubStep::Regular(_)) => {
                due = (due + pause).max(Instant::now());
            }
            Some(_) => {}
            None => {
                node.metrics.store.tree.scrub_failures.inc();
                shutdown.unless_requested(tokio::time::sleep(SCRUB_RETRY)).await;
            }
        }
    }
}

/// Runs one step with a permit. `None` if it failed or no permit was free. The caller then tries
/// again.
async fn one(node: &Arc<Node>, step: ScrubStep) -> Option<ScrubReport> {
    let slice = node.slices.take(Kind::Scrub, SLICE_WAIT_MAX).await.ok()?;
    let scrubbing = Arc::clone(node);
    let done = tokio::task::spawn_blocking(move || {
        let _slice = slice;
        scrubbing.store.scrub(step)
    });
    match done.await {
        Ok(Ok(report)) => Some(report),
        Ok(Err(error)) => {
            tracing::warn!(%error, ?step, "a scrub step failed");
            None
        }
        Err(error) => {
            tracing::error!(%error, ?step, "a scrub step ended abnormally");
            None
        }
    }
}
