//! Closes the gap of this host's store ([`dynamo_core::regions::recovery`]), and finds out whether
//! this region has caught up with the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use dynamo_core::by_bucket::BucketSet;
use dynamo_core::id::ClusterId;
use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::compare::{Remainder, has_unsent};
use dynamo_core::regions::recovery::{Gap, Horizon, RecoveryUpdate};
use dynamo_core::regions::sync::{StoreReport, SyncRequest, SyncState, may_close_partly};
use dynamo_core::time::WallMs;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Far, Region, Regions};
use crate::limits::PROBE_TIMEOUT;
use crate::peers::call::CallError;

impl Regions {
    /// Runs until it is dropped.
    pub(super) async fn recover(&self) {
        let me = self.runner.stores.caller().me();
        let (mut announced, mut inherited) = (BTreeMap::new(), BTreeSet::new());
        loop {
            sleep(REGION_RETRY).await;
            let Some(view) = self.view.load_full().filter(|view| view.links().next().is_some())
            else {
                self.is_fenced.store(false, Ordering::Relaxed);
                continue;
            };
            let has_unsent = Some(has_unsent(&view, |cluster| self.remainder(cluster)));
            let update = RecoveryUpdate { has_unsent, ..Default::default() };
            let Ok(store) = self.update_store(update).await else { continue };
            let gap = store.recovery.gap.as_ref();
            self.is_fenced.store(gap.is_some_and(|gap| gap.is_fenced), Ordering::Relaxed);
            if let Some(gap) = gap
                && let Err(error) = self.close_gap(&view, gap).await
            {
                tracing::debug!(%error, "the store is not checked against all regions yet");
            }
            // A store that has restarted may have lost records that other regions count as sent.
            let process = view.node(me).map(|node| (node.store_id, node.incarnation));
            for (region, far) in self.reachable().collect::<Vec<_>>() {
                // The first comparison of a new region ends before it has received everything.
                if !inherited.contains(&far.cluster)
                    && !self.is_syncing(&region)
                    && let Ok(state @ SyncState { is_sent: true, .. }) =
                        self.runner.stores.sync(far.cluster, false).await
                    && self.raise_horizon(far, state.inherited()).await.is_ok()
                {
                    inherited.insert(far.cluster);
                }
                // The region may have writes of a lost third one, and may not have noticed the loss.
                let cause = (process, self.outages.lock().losses(&view, far.cluster));
                if announced.get(&far.cluster) != Some(&cause)
                    && self.runner.stores.sync(far.cluster, true).await.is_ok()
                {
                    announced.insert(far.cluster, cause);
                }
            }
        }
    }

    /// The remainder of the last comparison with a region, if that comparison still holds.
    fn remainder(&self, cluster: ClusterId) -> Option<Remainder> {
        let (region, _) = self.reachable().find(|(_, far)| far.cluster == cluster)?;
        (!self.is_syncing(&region)).then(|| region.progress.lock().comparisons.remainder.clone())
    }

    async fn close_gap(&self, view: &ClusterView, gap: &Gap) -> Result<(), CallError> {
        let regions: Vec<_> = self.reachable().collect();
        if !view.links().all(|link| regions.iter().any(|(_, far)| far.cluster == link.cluster)) {
            return Err(CallError::NoAddress);
        }
        let (mut states, mut ahead, mut stuck) = (Vec::new(), Vec::new(), BucketSet::default());
        for (region, far) in &regions {
            let state = self.runner.stores.sync(far.cluster, false).await?;
            if gap.has_missed(state.horizon) {
                ahead.push((region, *far, state.horizon.unwrap_or_default()));
                let sent = &region.progress.lock().comparisons.remainder;
                stuck = stuck.union(&state.omitted).union(&sent.omitted);
            }
            states.push(state);
        }
        let makes_progress = |omitted: &BucketSet| {
            omitted.is_empty() || (gap.exceeds(omitted) && may_close_partly(gap, &states))
        };
        if !makes_progress(&stuck) {
            return Ok(());
        }
        let mut omitted = BucketSet::default();
        for (region, far, horizon) in ahead {
            tracing::warn!(
                region.name,
                "this store is from an old snapshot; applying the deletes that it has missed"
            );
            omitted = omitted.union(&self.sync_both_ways(region, far).await?);
            // A third region may be from snapshots too, and may have sent deleted values here.
            for (_, other) in regions.iter().filter(|_| omitted.is_empty()) {
                self.raise_horizon(*other, horizon).await?;
            }
            if regions.len() > 1 {
                omitted = omitted.union(&self.sync_both_ways(region, far).await?);
            }
        }
        if !makes_progress(&omitted) {
            return Ok(());
        }
        let is_complete = omitted.is_empty();
        self.update_store(RecoveryUpdate {
            closes_gap: Some(gap.since),
            omitted,
            ..Default::default()
        })
        .await?;
        tracing::info!(is_complete, "this store is checked against the other regions");
        Ok(())
    }

    /// Returns the buckets that either direction has left out.
    async fn sync_both_ways(&self, region: &Region, far: Far) -> Result<BucketSet, CallError> {
        self.request_comparison(Some(far.cluster));
        let mut is_started = false;
        while region.far() == Some(far) {
            let sent = self.remainder(far.cluster);
            let start = !std::mem::replace(&mut is_started, sent.is_some());
            if let Some(sent) = sent
                && let SyncState { is_sent: true, omitted, .. } =
                    self.runner.stores.sync(far.cluster, start).await?
            {
                return Ok(omitted.union(&sent.omitted));
            }
            sleep(REGION_RETRY).await;
        }
        Err(CallError::NoAddress)
    }

    /// The horizon of the region, if some store here has missed it. That concerns all hosts, as they
    /// copy from each other. The caller sends no record of the `omitted` buckets.
    pub(super) async fn missed(
        &self,
        far: Far,
        omitted: &BucketSet,
    ) -> Result<Option<WallMs>, CallError> {
        if !self.gaps().await?.iter().any(|gap| gap.exceeds(omitted)) {
            return Ok(None);
        }
        let horizon = self.runner.stores.sync(far.cluster, false).await?.horizon;
        // The horizon proves something only about a gap that is still open after it was read.
        let has_missed =
            self.gaps().await?.iter().any(|gap| gap.exceeds(omitted) && gap.has_missed(horizon));
        Ok(horizon.filter(|_| has_missed).map(|horizon| horizon.died))
    }

    /// Whether this region has the writes of one other region, or of all.
    pub async fn catch_up(&self, request: SyncRequest) -> Result<SyncState, CallError> {
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        let mut states = Vec::new();
        for link in view.links().filter(|link| request.region.is_none_or(|id| id == link.cluster)) {
            let far = self.reachable().map(|(_, far)| far).find(|far| far.cluster == link.cluster);
            let far =
                far.ok_or_else(|| CallError::Region(format!("the link to {} is down", link.name)))?;
            let state = self.runner.stores.sync(far.cluster, request.start).await?;
            if state.inherited() != Horizon::default() {
                self.raise_horizon(far, state.inherited()).await?;
            }
            states.push(state);
        }
        Ok(SyncState::of_receiver(&states, &self.gaps().await?))
    }

    /// Tells the store that the region has received everything.
    pub(super) async fn note_compared(
        &self,
        far: Far,
        stores: &[StoreReport],
    ) -> Result<(), CallError> {
        let state = self.runner.stores.sync(far.cluster, false).await.unwrap_or_default();
        self.raise_horizon(far, state.horizon_after_comparison(stores, far.cluster)).await
    }

    async fn raise_horizon(&self, far: Far, horizon: Horizon) -> Result<(), CallError> {
        let compared = Some((far.cluster, horizon));
        self.update_store(RecoveryUpdate { compared, ..Default::default() }).await.map(drop)
    }

    async fn update_store(&self, update: RecoveryUpdate) -> Result<StoreReport, CallError> {
        self.runner.stores.recovery(self.runner.stores.caller().me(), update).await
    }

    async fn gaps(&self) -> Result<Vec<Gap>, CallError> {
        Ok(self.ask_stores().await?.into_iter().filter_map(|store| store.recovery.gap).collect())
    }

    /// The reports of this host's store, and of the others that respond.
    pub(super) async fn ask_stores(&self) -> Result<Vec<StoreReport>, CallError> {
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        let (caller, mut calls) = (self.runner.stores.caller(), JoinSet::new());
        for node in view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id) {
            if node != caller.me() && caller.reach().reachable(node) {
                let stores = self.runner.stores.clone();
                let call = async move { stores.recovery(node, RecoveryUpdate::default()).await };
                calls.spawn(timeout(PROBE_TIMEOUT, call));
            }
        }
        let own = self.update_store(RecoveryUpdate::default()).await?;
        Ok(calls.join_all().await.into_iter().flatten().flatten().chain([own]).collect())
    }
}
