//! Closes the gap of this host's store ([`dynamo_core::regions::recovery`]), and finds out whether
//! this region has caught up with the others.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::recovery::{Gap, RecoveryUpdate, horizon};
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
        let mut announced = BTreeMap::new();
        loop {
            sleep(REGION_RETRY).await;
            let Some(view) = self.view.load_full().filter(|view| view.links().next().is_some())
            else {
                self.is_fenced.store(false, Ordering::Relaxed);
                continue;
            };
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
            for (_, far) in self.reachable().collect::<Vec<_>>() {
                if announced.get(&far.cluster) != Some(&process)
                    && self.sync(far, true).await.is_ok()
                {
                    announced.insert(far.cluster, process);
                }
            }
        }
    }

    async fn close_gap(&self, view: &ClusterView, gap: Gap) -> Result<(), CallError> {
        let regions: Vec<_> = self.reachable().collect();
        if !view.links().all(|link| regions.iter().any(|(_, far)| far.cluster == link.cluster)) {
            return Err(CallError::NoAddress);
        }
        for (region, far) in regions {
            if gap.has_missed(self.sync(far, false).await?.horizon) {
                tracing::warn!(
                    region.name,
                    "this store is from an old snapshot; applying the deletes that it has missed"
                );
                self.sync_both_ways(&region, far).await?;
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
        Ok(horizon.filter(|_| has_missed))
    }

    /// True if this region has the writes of one other region, or of all.
    pub async fn catch_up(&self, request: SyncRequest) -> Result<bool, CallError> {
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        let mut has_all = true;
        for link in view.links().filter(|link| request.region.is_none_or(|id| id == link.cluster)) {
            let far = self.reachable().map(|(_, far)| far).find(|far| far.cluster == link.cluster);
            let far =
                far.ok_or_else(|| CallError::Region(format!("the link to {} is down", link.name)))?;
            has_all &= self.sync(far, request.start).await?.is_sent;
        }
        Ok(has_all && !self.gaps().await?.iter().any(|gap| gap.is_fenced))
    }

    async fn sync(&self, far: Far, start: bool) -> Result<SyncState, CallError> {
        match self.runner.stores.sync(far.cluster, start).await {
            // From a finalized region, a 404 is the fault of a proxy.
            Err(error) if far.cluster_version.is_first() && is_of_earlier_release(&error) => {
                Ok(SyncState { horizon: None, is_sent: true })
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
        let compared = Some((far.cluster, horizon.unwrap_or_default()));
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
