//! Questions about other regions, to the workers and storage nodes of this cluster.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::by_bucket::BucketSet;
use dynamo_core::id::ClusterId;
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::params::Regions;
use dynamo_core::regions::messages::{REGIONS_PATH, RegionStatus};
use dynamo_core::regions::recovery::{Gap, RecoveryUpdate};
use dynamo_core::regions::sync::{
    CATCH_UP_PATH, COMPARE_PATH, RECOVERY_PATH, StoreReport, SyncRequest, SyncState,
};
use dynamo_core::requests::failure_detector::PeerState;
use http::Method;
use serde::Serialize;
use service_kit::http::error::{ErrorCode, Problem};

use crate::fan_out::{Question, reports};
use crate::limits::{CATCH_UP_TIMEOUT, CATCH_UP_WORKERS_MAX, WORKER_TIMEOUT};
use crate::ring_view::RingView;
use crate::state::App;

/// What the hosts know of other regions.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) statuses: Vec<RegionStatus>,
    /// The statuses of each host.
    reports: Vec<RegionStatus>,
    pub(crate) stores: Vec<NodeReport<StoreReport>>,
}

impl Survey {
    /// True if the region has the writes of this cluster.
    pub(crate) fn is_sent(&self, region: ClusterId) -> bool {
        self.statuses.iter().any(|status| status.cluster == Some(region) && status.is_sent())
    }

    pub(crate) fn is_partial(&self, region: ClusterId) -> bool {
        self.statuses.iter().any(|status| status.cluster == Some(region) && status.is_partial())
    }

    /// The buckets that the last comparison of some host with the region has left out.
    pub(crate) fn omitted(&self, region: ClusterId) -> BucketSet {
        let reports = self.reports.iter().filter(|report| report.cluster == Some(region));
        reports.fold(BucketSet::default(), |all, report| all.union(&report.omitted))
    }

    pub(crate) fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.stores.iter().filter_map(|store| store.report.as_ref()?.recovery.gap.as_ref())
    }
}

fn with_json(question: Question, body: &impl Serialize, timeout: Duration) -> Question {
    let body = serde_json::to_vec(body).expect("ids and numbers are always JSON");
    Question { timeout, ..question.with_body(body.into()) }
}

impl App {
    pub(crate) async fn survey_regions(&self, ring: &Arc<RingView>, timeout: Duration) -> Survey {
        let workers = Question { timeout, ..Question::workers(Method::GET, REGIONS_PATH) };
        let stores = Question::storage(Method::POST, RECOVERY_PATH);
        let stores = with_json(stores, &RecoveryUpdate::default(), timeout);
        let (workers, stores) =
            tokio::join!(self.ask_all(ring, workers), self.ask_all(ring, stores));
        let stores = reports::<StoreReport>(stores);
        // A worker without its storage node would report `syncing` forever, so its host counts as down.
        let has_store = |node| {
            self.balance.state(node) != PeerState::Down
                || stores.iter().any(|store| store.node == node && store.reachable)
        };
        let hosts: Vec<_> = reports::<Vec<RegionStatus>>(workers)
            .into_iter()
            .map(|host| (host.name, host.report.filter(|_| has_store(host.node))))
            .collect();
        let linked = ring.view.links().map(|link| (link.name.clone(), link.cluster));
        let mut statuses = RegionStatus::of_cluster(linked, &hosts);
        for status in &mut statuses {
            for NodeReport { name, report, .. } in &stores {
                let outbox = report.as_ref().and_then(|store| store.outboxes.get(&status.cluster?));
                if let Some(outbox) = outbox.filter(|_| status.silent.contains(name)) {
                    status.add_unsent(name, *outbox);
                }
            }
        }
        let reports = hosts.into_iter().filter_map(|(_, reports)| reports).flatten().collect();
        Survey { statuses, reports, stores }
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
        let survey = self.survey_regions(&ring, WORKER_TIMEOUT).await;
        let responding = survey.stores.iter().filter(|store| store.report.is_some()).count();
        let fenced = survey.gaps().filter(|gap| gap.fences_most()).count();
        if fenced < responding.max(1) || survey.statuses.iter().all(|status| status.reachable) {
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
            let question = Question::workers(Method::POST, COMPARE_PATH);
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
        let question = Question::workers(Method::POST, CATCH_UP_PATH);
        let question = with_json(question, &request, CATCH_UP_TIMEOUT);
        let mut hosts: Vec<_> = ring.view.members().collect();
        hosts.sort_by_key(|host| self.balance.state(host.id) == PeerState::Down);
        hosts.truncate(CATCH_UP_WORKERS_MAX);
        for host in hosts {
            let response = self.ask_each([(host, question.clone())].into_iter()).await;
            if let Some(state) = reports(response).pop().and_then(|worker| worker.report) {
                return Some(state);
            }
        }
        None
    }
}
