//! Closes the gap of this host's store ([`dynamo_core::regions::recovery`]), and finds out whether
//! this region has caught up with the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::recovery::{Gap, Horizon, RecoveryUpdate, horizon};
use dynamo_core::regions::sync::{StoreReport, SyncRequest, SyncState};
use dynamo_core::time::WallMs;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Far, Region, Regions};
use crate::limits::PROBE_TIMEOUT;
use crate::peers::call::CallError;
use crate::peers::stores::is_of_earlier_release;

impl Regions {
    /// Runs until it is dropped. `grace` is the grace period of tombstones.
    pub(super) async fn recover(&self, grace: Duration) {
        let me = self.runner.stores.caller().me();
        let update =
            RecoveryUpdate { grace_ms: grace.as_millis().try_into().ok(), ..Default::default() };
        let (mut announced, mut inherited) = (BTreeMap::new(), BTreeSet::new());
        loop {
            sleep(REGION_RETRY).await;
            let Some(view) = self.view.load_full().filter(|view| view.links().next().is_some())
            else {
                self.is_fenced.store(false, Ordering::Relaxed);
                continue;
            };
            let update = RecoveryUpdate { has_unsent: Some(self.has_unsent(&view)), ..update };
            let Ok(store) = self.update_store(update).await else { continue };
            let gap = store.recovery.gap;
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
                    && let Ok(state @ SyncState { is_sent: true, .. }) = self.sync(far, false).await
                    && self.raise_horizon(far, state.inherited()).await.is_ok()
                {
                    inherited.insert(far.cluster);
                }
                if announced.get(&far.cluster) != Some(&process)
                    && self.sync(far, true).await.is_ok()
                {
                    announced.insert(far.cluster, process);
                }
            }
        }
    }

    fn has_unsent(&self, view: &ClusterView) -> bool {
        let is_partial = |region: &Region| {
            let progress = region.progress.lock();
            progress.skips_shared_bucket || progress.comparisons.has_refusals
        };
        !self.are_up(view)
            || self.reachable().any(|(region, _)| self.is_syncing(&region) || is_partial(&region))
    }

    async fn close_gap(&self, view: &ClusterView, gap: Gap) -> Result<(), CallError> {
        let regions: Vec<_> = self.reachable().collect();
        if !view.links().all(|link| regions.iter().any(|(_, far)| far.cluster == link.cluster)) {
            return Err(CallError::NoAddress);
        }
        for (region, far) in &regions {
            let horizon = self.sync(*far, false).await?.horizon;
            if gap.has_missed(horizon) {
                tracing::warn!(
                    region.name,
                    "this store is from an old snapshot; applying the deletes that it has missed"
                );
                self.sync_both_ways(region, *far).await?;
                // A third region may be from snapshots too, and may have sent deleted values here.
                for (_, other) in &regions {
                    self.raise_horizon(*other, horizon.unwrap_or_default()).await?;
                }
                if regions.len() > 1 {
                    self.sync_both_ways(region, *far).await?;
                }
            }
        }
        self.update_store(RecoveryUpdate { closes_gap: Some(gap.since), ..Default::default() })
            .await?;
        tracing::info!("this store is checked against the other regions");
        Ok(())
    }

    async fn sync_both_ways(&self, region: &Region, far: Far) -> Result<(), CallError> {
        self.request_comparison(Some(far.cluster));
        let mut is_started = false;
        while region.far() == Some(far) {
            // A bucket with other properties may have been left out.
            if self.is_syncing(region) || region.progress.lock().skips_shared_bucket {
                is_started = false;
            } else if self.sync(far, !std::mem::replace(&mut is_started, true)).await?.is_sent {
                return Ok(());
            }
            sleep(REGION_RETRY).await;
        }
        Err(CallError::NoAddress)
    }

    /// The horizon of the region, if some store here has missed it. That concerns all hosts, as they
    /// copy from each other.
    pub(super) async fn missed(&self, far: Far) -> Result<Option<WallMs>, CallError> {
        if self.gaps().await?.is_empty() {
            return Ok(None);
        }
        let horizon = self.sync(far, false).await?.horizon;
        // The horizon proves something only about a gap that is still open after it was read.
        let has_missed = self.gaps().await?.iter().any(|gap| gap.has_missed(horizon));
        Ok(horizon.filter(|_| has_missed).map(|horizon| horizon.died))
    }

    /// Whether this region has the writes of one other region, or of all.
    pub async fn catch_up(&self, request: SyncRequest) -> Result<SyncState, CallError> {
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        let mut all = SyncState { is_sent: true, ..SyncState::default() };
        for link in view.links().filter(|link| request.region.is_none_or(|id| id == link.cluster)) {
            let far = self.reachable().map(|(_, far)| far).find(|far| far.cluster == link.cluster);
            let far =
                far.ok_or_else(|| CallError::Region(format!("the link to {} is down", link.name)))?;
            let state = self.sync(far, request.start).await?;
            if state.inherited() != Horizon::default() {
                self.raise_horizon(far, state.inherited()).await?;
            }
            all.is_sent &= state.is_sent;
            all.is_partial |= state.is_partial;
        }
        all.is_sent &= !self.gaps().await?.iter().any(|gap| gap.is_fenced);
        Ok(all)
    }

    async fn sync(&self, far: Far, start: bool) -> Result<SyncState, CallError> {
        match self.runner.stores.sync(far.cluster, start).await {
            // From a finalized region, a 404 is the fault of a proxy.
            Err(error) if far.cluster_version.is_first() && is_of_earlier_release(&error) => {
                Ok(SyncState { is_sent: true, ..SyncState::default() })
            }
            other => other,
        }
    }

    /// Tells the store that the region has received everything.
    pub(super) async fn note_compared(
        &self,
        far: Far,
        stores: &[StoreReport],
    ) -> Result<(), CallError> {
        let horizon = horizon(stores.iter().map(|store| &store.recovery), far.cluster);
        let inherited = self.sync(far, false).await.unwrap_or_default().inherited();
        self.raise_horizon(far, horizon.unwrap_or_default().join(inherited)).await
    }

    async fn raise_horizon(&self, far: Far, horizon: Horizon) -> Result<(), CallError> {
        let compared = Some((far.cluster, horizon));
        self.update_store(RecoveryUpdate { compared, ..Default::default() }).await.map(drop)
    }

    async fn update_store(&self, update: RecoveryUpdate) -> Result<StoreReport, CallError> {
        self.runner.stores.recovery(self.runner.stores.caller().me(), update).await
    }

    async fn gaps(&self) -> Result<Vec<Gap>, CallError> {
        Ok(self.ask_stores().await?.iter().filter_map(|store| store.recovery.gap).collect())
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
