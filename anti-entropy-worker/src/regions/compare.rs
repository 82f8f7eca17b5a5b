//! Compares this host's replicas with a region, and sends what that lacks: regularly, and soon after
//! anything that may have kept a write out of the outboxes, such as the loss of a third region.
//! Each sweep of the settled time needs one comparison too.

use dynamo_core::id::ClusterId;
use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::compare::{
    BacklogWait, Remainder, is_complete, occasion, plans, refused, topology_digest,
};
use dynamo_core::regions::mismatch;
use dynamo_core::repair::merkle::exchange::ExchangeCounts;
use tokio::time::sleep;

use super::{Far, Region, Regions};
use crate::exchange::run::Runner;
use crate::limits::REGION_COMPARE_RETRY_MAX;

/// Changes whenever the result of a comparison no longer holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Premise {
    far: Far,
    topology_digest: u64,
    requested: u64,
    /// See [`Outages::losses`](dynamo_core::regions::outages::Outages::losses).
    losses: u64,
}

/// The comparisons with one region.
#[derive(Debug, Default, Clone)]
pub(super) struct Comparisons {
    /// The number of requests for a comparison so far.
    pub(super) requested: u64,
    /// The premise of the last complete comparison.
    complete: Option<Premise>,
    /// What that comparison has not delivered.
    pub(super) remainder: Remainder,
}

impl Regions {
    /// Starts a comparison with one region, or with all.
    pub fn request_comparison(&self, only: Option<ClusterId>) {
        for (region, _) in
            self.reachable().filter(|(_, far)| only.is_none_or(|id| id == far.cluster))
        {
            region.progress.lock().comparisons.requested += 1;
        }
    }

    /// True while the region may lack records that no outbox has.
    pub(super) fn is_syncing(&self, region: &Region) -> bool {
        let premise = self.view.load().as_deref().and_then(|view| self.premise(view, region));
        premise.is_none() || premise != region.progress.lock().comparisons.complete
    }

    fn premise(&self, view: &ClusterView, region: &Region) -> Option<Premise> {
        let reach = self.runner.stores.caller().reach();
        let requested = region.progress.lock().comparisons.requested;
        let (far, topology_digest) =
            (region.far()?, topology_digest(view, |node| reach.reachable(node)));
        let losses = self.outages.lock().losses(view, far.cluster);
        Some(Premise { far, topology_digest, requested, losses })
    }

    pub(super) async fn compare(&self, region: &Region) {
        let clock = &self.runner.clock;
        let (mut last, mut ended, mut pause) = (None, clock.mono(), REGION_RETRY);
        let (mut backlog, mut refusals, mut retry) = (BacklogWait::default(), None, REGION_RETRY);
        let mut failed = Vec::new();
        loop {
            sleep(REGION_RETRY).await;
            let Some(view) = self.view.load_full() else { continue };
            let Some(premise @ Premise { far, .. }) = self.premise(&view, region) else {
                // The region may come back without its data.
                region.progress.lock().comparisons.requested += 1;
                backlog = BacklogWait::default();
                continue;
            };
            let present = Some((premise, occasion(&view, |_| true)));
            let idle = clock.mono().since(ended);
            let is_due =
                idle >= pause || self.outages.lock().is_comparison_due(&view, far.cluster, idle);
            let orders = self.sweeps.lock().awaiting(&view, far.as_node());
            // After a failure, an order waits for the regular retry.
            let is_ordered = !orders.is_empty() && orders != failed;
            if present == last && !is_due && !is_ordered {
                continue;
            }
            let Ok(stores) = self.ask_stores().await else { continue };
            let outboxes = stores.iter().filter_map(|store| store.outboxes.get(&far.cluster));
            if !backlog.is_over(outboxes.copied(), clock.mono()) {
                continue;
            }
            backlog = BacklogWait::default();
            let (began, before) = (clock.wall(), refusals);
            let remainder = self.compare_once(&view, region, far).await;
            let is_delivered = remainder.as_ref().is_some_and(Remainder::is_empty);
            if is_delivered {
                self.sweeps.lock().note_delivered(far.as_node(), &orders);
            }
            failed = if is_delivered { Vec::new() } else { orders };
            refusals = remainder.as_ref().map(|left| left.refused);
            if let Some(remainder) = remainder
                && is_complete(before, refusals)
                && self.note_compared(far, &stores).await.is_ok()
            {
                let mut progress = region.progress.lock();
                progress.comparisons.complete = Some(premise);
                if remainder.is_empty() {
                    progress.last_equal = Some((far.cluster, began));
                }
                progress.comparisons.remainder = remainder;
            }
            retry = if present == last { 2 * retry } else { REGION_RETRY };
            retry = retry.min(REGION_COMPARE_RETRY_MAX);
            let is_equal = refusals == Some(0) && !self.is_syncing(region);
            pause = if is_equal { self.interval } else { self.interval.min(retry) };
            (last, ended) = (present, clock.mono());
        }
    }

    /// Offers the region all that this node holds. Returns `None` after a failure.
    async fn compare_once(
        &self,
        view: &ClusterView,
        region: &Region,
        far: Far,
    ) -> Option<Remainder> {
        let hello = region.hello.load_full()?;
        let omitted = mismatch::omitted(view, &hello);
        let stores = self.runner.stores.having_missed(self.missed(far, &omitted).await.ok()?);
        let runner = Runner { stores, ..self.runner.clone() };
        let (mut results, metrics) = (Vec::new(), self.metrics.of(&region.name));
        for plan in plans(view, runner.stores.caller().me(), far.partitions, &hello.without_quorum)
        {
            // Without a limit of bytes: a new region gets everything this way.
            let plan = plan.with_bytes_max(u64::MAX).skipping(mismatch::held_back(view, &hello));
            let mut counted = 0;
            let count = |counts: ExchangeCounts| {
                metrics
                    .repaired
                    .inc_by(counts.pushed - std::mem::replace(&mut counted, counts.pushed));
            };
            let result = runner.run(far.as_node(), plan, count).await;
            tracing::debug!(region.name, end = ?result.end, "compared with a region");
            results.push(result);
        }
        Some(Remainder { refused: refused(&results)?, omitted })
    }
}
