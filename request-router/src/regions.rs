//! Questions about other regions, to the workers and storage nodes of this cluster.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::ClusterId;
use dynamo_core::operators::survey::Survey;
use dynamo_core::params::Regions;
use dynamo_core::regions::messages::{REGIONS_PATH, RegionStatus, is_forgotten};
use dynamo_core::regions::recovery::RecoveryUpdate;
use dynamo_core::regions::sync::{
    CATCH_UP_PATH, COMPARE_PATH, RECOVERY_PATH, SyncRequest, SyncState,
};
use dynamo_core::requests::failure_detector::PeerState;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Problem};

use crate::fan_out::{HostRequest, reports};
use crate::limits::{CATCH_UP_TIMEOUT, CATCH_UP_WORKERS_MAX, WORKER_TIMEOUT};
use crate::ring_view::RingView;
use crate::state::App;

fn with_json(question: HostRequest, body: &impl Serialize, timeout: Duration) -> HostRequest {
    let body = serde_json::to_vec(body).expect("ids and numbers are always JSON");
    HostRequest { timeout, ..question.with_body(body.into()) }
}

impl App {
    pub(crate) async fn survey_regions(&self, ring: &Arc<RingView>, timeout: Duration) -> Survey {
        let workers = HostRequest { timeout, ..HostRequest::workers(Method::GET, REGIONS_PATH) };
        let stores = HostRequest::storage(Method::POST, RECOVERY_PATH);
        let stores = with_json(stores, &RecoveryUpdate::default(), timeout);
        let (workers, stores) =
            tokio::join!(self.ask_all(ring, workers), self.ask_all(ring, stores));
        let stores = reports(stores);
        // A router without client requests would never learn that such a node is down.
        for store in stores.iter().filter(|store| !store.reachable) {
            self.balance.check_silent(store.node, self.clock.mono());
        }
        let is_down = |node| self.balance.state(node) == PeerState::Down;
        Survey::new(&ring.view, reports(workers), stores, is_down)
    }

    /// Refuses to start the replication of a bucket during a recovery, which would take its old
    /// objects for ones that the other region has deleted.
    pub(crate) async fn check_replication(&self, regions: Regions) -> Result<(), Problem> {
        let ring = self.ring()?;
        if !regions.is_all() || ring.view.links().next().is_none() {
            return Ok(());
        }
        if self.survey_regions(&ring, WORKER_TIMEOUT).await.gaps().next().is_none() {
            return Ok(());
        }
        let detail =
            "a restarted host has not synced with all regions yet; see `atoll region list`";
        Err(Problem::new(ErrorCode::NotReady, detail))
    }

    /// Refuses to change bucket properties in a region that may be from old snapshots, until it has
    /// reached the other regions. The change would revert those that the region has forgotten.
    pub(crate) async fn check_properties_current(&self) -> Result<(), Problem> {
        let Some(ring) = self.ring().ok().filter(|ring| ring.view.links().next().is_some()) else {
            return Ok(());
        };
        if !self.survey_regions(&ring, WORKER_TIMEOUT).await.may_have_old_properties() {
            return Ok(());
        }
        let detail = "this region may have outdated bucket properties, and cannot reach the other \
            regions; see `atoll region list`";
        Err(Problem::new(ErrorCode::NotReady, detail))
    }

    /// Makes all workers compare their nodes with one region, or with all. A worker that is down
    /// does so when it starts.
    pub(crate) async fn compare_regions(&self, ring: &Arc<RingView>, region: Option<ClusterId>) {
        if ring.view.links().next().is_some() {
            let question = HostRequest::workers(Method::POST, COMPARE_PATH);
            let timeout = question.timeout;
            self.ask_all(ring, with_json(question, &SyncRequest { region, start: true }, timeout))
                .await;
        }
    }

    /// Whether this cluster has the writes of other regions; `None` if one cannot be asked.
    pub(crate) async fn catch_up(
        &self,
        ring: &RingView,
        request: SyncRequest,
    ) -> Option<SyncState> {
        let question = HostRequest::workers(Method::POST, CATCH_UP_PATH);
        self.ask_any_worker(ring, with_json(question, &request, CATCH_UP_TIMEOUT)).await
    }

    /// Whether the other regions have forgotten this one; `None` if no worker responds.
    pub(crate) async fn is_forgotten(&self, ring: &RingView) -> Option<bool> {
        let question = HostRequest::workers(Method::GET, REGIONS_PATH);
        let statuses: Vec<RegionStatus> =
            self.ask_any_worker(ring, HostRequest { timeout: WORKER_TIMEOUT, ..question }).await?;
        Some(is_forgotten(&statuses))
    }

    async fn ask_any_worker<T: DeserializeOwned>(
        &self,
        ring: &RingView,
        question: HostRequest,
    ) -> Option<T> {
        let mut hosts: Vec<_> = ring.view.members().collect();
        hosts.sort_by_key(|host| self.balance.state(host.id) == PeerState::Down);
        hosts.truncate(CATCH_UP_WORKERS_MAX);
        for host in hosts {
            let response = self.ask_each([(host, question.clone())].into_iter()).await;
            if let Some(report) = reports(response).pop().and_then(|worker| worker.report) {
                return Some(report);
            }
        }
        None
    }
}
