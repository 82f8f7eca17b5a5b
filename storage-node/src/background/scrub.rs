//! Runs the scrub step by step, one full pass per interval. While the tree is being built, and for
//! suspect leaves, it does not wait.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::Leaf;
use service_kit::shutdown::Shutdown;
use tokio::time::Instant;

use crate::limits::{SCRUB_RETRY, SCRUB_STEP_LEAVES, SLICE_WAIT_MAX};
use crate::node::Node;
use crate::store::scrub::{ScrubReport, ScrubStep};

/// Leaves of a full pass.
const LEAVES: u32 = Leaf(u16::MAX).0 as u32 + 1;

/// The times of the regular steps.
struct Schedule {
    pause: Duration,
    due: Instant,
}

impl Schedule {
    fn new(interval: Duration, now: Instant) -> Self {
        let pause = interval / (LEAVES / u32::from(SCRUB_STEP_LEAVES));
        Self { pause, due: now + pause }
    }

    /// Late steps are not made up for in a burst.
    fn step_ended(&mut self, now: Instant) {
        self.due = (self.due + self.pause).max(now);
    }
}

/// Scrubs until the stop, one full pass per `interval`.
pub async fn run(node: Arc<Node>, interval: Duration, shutdown: Shutdown) {
    let mut schedule = Schedule::new(interval, Instant::now());
    while !shutdown.is_requested() {
        let step = node.store.next_scrub().filter(|_| node.store.state() == StoreStatus::Healthy);
        let Some(step) = step else {
            tokio::select! {
                () = shutdown.requested() => {}
                () = node.store.scrub_wanted() => {}
                () = tokio::time::sleep(SCRUB_RETRY) => {}
            }
            continue;
        };
        if matches!(step, ScrubStep::Regular(_)) && Instant::now() < schedule.due {
            tokio::select! {
                () = shutdown.requested() => {}
                () = node.store.scrub_wanted() => {}
                () = tokio::time::sleep_until(schedule.due) => {}
            }
            continue;
        }
        match one(&node, step).await {
            Some(_) if matches!(step, ScrubStep::Regular(_)) => schedule.step_ended(Instant::now()),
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

#[cfg(test)]
mod tests {
    use super::*;

    const STEPS: u32 = LEAVES / SCRUB_STEP_LEAVES as u32;
    const PAUSE: Duration = Duration::from_secs(10);

    #[test]
    fn the_last_step_of_a_pass_is_due_after_the_interval_although_steps_take_time() {
        let start = Instant::now();
        let mut schedule = Schedule::new(STEPS * PAUSE, start);
        for _ in 1..STEPS {
            schedule.step_ended(schedule.due + PAUSE / 2);
        }
        assert_eq!(schedule.due - start, STEPS * PAUSE);
    }

    #[test]
    fn a_late_step_is_followed_by_no_burst() {
        let mut schedule = Schedule::new(STEPS * PAUSE, Instant::now());
        let late = schedule.due + 100 * PAUSE;
        for due in [late, late + PAUSE] {
            schedule.step_ended(late);
            assert_eq!(schedule.due, due);
        }
    }
}
