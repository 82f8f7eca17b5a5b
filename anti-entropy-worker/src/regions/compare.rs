//! Compares this host's replicas with a region, and sends what that lacks: regularly, and soon after
//! anything that may have kept a write out of the outboxes.

use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::compare::{occasion, plans};
use dynamo_core::repair::merkle::exchange::ExchangeEnd;
use tokio::time::sleep;

use super::{Far, Region, Regions};
use crate::limits::REGION_COMPARE_RETRY_MAX;

impl Regions {
    pub(super) async fn compare(&self, region: &Region) {
        let (clock, reach) = (&self.runner.clock, self.runner.stores.caller().reach());
        let (mut last, mut due, mut retry) = (None, clock.mono(), REGION_RETRY);
        loop {
            sleep(REGION_RETRY).await;
            let (Some(view), Some(far)) = (self.view.load_full(), region.far()) else {
                // The region may come back without its data.
                last = None;
                continue;
            };
            let present = Some((far, occasion(&view, |node| reach.reachable(node))));
            if present == last && clock.mono() < due {
                continue;
            }
            let began = clock.wall();
            let is_equal = self.compare_once(&view, region, far).await;
            if is_equal {
                region.progress.lock().last_equal = Some((far.cluster, began));
            }
            retry = if present == last { 2 * retry } else { REGION_RETRY };
            retry = retry.min(REGION_COMPARE_RETRY_MAX);
            let pause = if is_equal { self.interval } else { self.interval.min(retry) };
            (last, due) = (present, clock.deadline(pause));
        }
    }

    /// True if the region has all that this node holds.
    async fn compare_once(&self, view: &ClusterView, region: &Region, far: Far) -> bool {
        let (mut is_equal, metrics) = (true, self.metrics.of(&region.name));
        for plan in plans(view, self.runner.stores.caller().me(), far.partitions) {
            // Without a limit of bytes: a new region gets everything this way.
            let plan = plan.with_bytes_max(u64::MAX);
            let mut counted = 0;
            let count = |counts: dynamo_core::repair::merkle::exchange::ExchangeCounts| {
                metrics
                    .repaired
                    .inc_by(counts.pushed - std::mem::replace(&mut counted, counts.pushed));
            };
            let result = self.runner.run(far.as_node(), plan, count).await;
            if result.end != ExchangeEnd::Agreed {
                tracing::debug!(region.name, end = ?result.end, "the region may lack records");
                is_equal = false;
            }
        }
        is_equal
    }
}
