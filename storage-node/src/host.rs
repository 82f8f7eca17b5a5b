//! This host's report on itself, and the metric of its problems.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::membership::host_status::{HostStatus, is_overdue};
use dynamo_core::operators::hosts::{Problem, diagnose};
use dynamo_core::operators::messages::hosts::HostDocument;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::regions::restore::DataStatus;
use dynamo_core::time::Mono;
use dynamo_core::wire::headers::{HOST_STATUS, IF_CURRENT};
use http::{HeaderMap, HeaderValue};
use service_kit::header_name;
use service_kit::http::error::{self, ErrorCode, Outcome};
use service_kit::shutdown::Shutdown;

use crate::epoch::WriteFailure;
use crate::limits::ADVERTISE_INTERVAL;
use crate::metrics::{RequestEnd, RequestMetrics};
use crate::node::Node;

/// The result of the reports to the agent of this host.
#[derive(Debug, Clone, Default)]
pub struct AgentContact {
    /// Start of the first report since the agent last responded.
    pub failing_since: Option<Mono>,
    /// The agent's reason for not joining the ring.
    pub join_obstacle: Option<String>,
    /// True if the agent has lost the membership history.
    pub lacks_history: bool,
    /// True if the agent has said that it knows no cluster yet.
    pub awaits_cluster: bool,
}

impl Node {
    /// Checks that this node may coordinate a request with these `headers`.
    pub(crate) fn check_coordinator(&self, headers: &HeaderMap) -> Result<(), error::Problem> {
        self.check_identity()?;
        if !headers.contains_key(header_name!(IF_CURRENT)) {
            return Ok(());
        }
        let status = match (self.status.get(), *self.adopting_since.lock()) {
            _ if self.view.load().is_none() => HostStatus::Starting,
            (_, Some(since)) if is_overdue(since, self.clock.mono()) => HostStatus::Outdated,
            (HostStatus::Current, _) => return Ok(()),
            (status, _) => status,
        };
        let problem = error::Problem::new(ErrorCode::NotReady, "this host is not current");
        let status = HeaderValue::from_static(status.as_str());
        Err(problem.outcome(Outcome::NotApplied).header(header_name!(HOST_STATUS), status))
    }

    /// The state of the store in responses.
    pub fn store_status(&self) -> StoreStatus {
        if self.space.is_stalled() {
            return StoreStatus::Stalled;
        }
        match (self.store.state(), self.epochs.write_failure()) {
            // Every read of a replica includes its hints.
            (state, _) if state.serves_reads() && self.hints.fails_reads() => {
                StoreStatus::Reopening
            }
            (StoreStatus::Healthy, Some(WriteFailure::NoSpace)) => StoreStatus::Full,
            (StoreStatus::Healthy, Some(WriteFailure::Other)) => StoreStatus::ReadOnly,
            // Both files are on one disk, and either may notice first.
            (StoreStatus::Healthy, None) if self.hints.state() == StoreStatus::Full => {
                StoreStatus::Full
            }
            (state, _) => state,
        }
    }

    /// The problems that neither the state of the store nor the ring shows.
    fn conditions(&self, agent: &AgentContact) -> Vec<String> {
        let has_ring = self.view.load().is_some();
        let has_joined = self.epochs.file().cluster_id.is_some();
        let is_unverified = self.age.status() == DataStatus::Unverified;
        let is_fenced = self.store.gap().is_some_and(|gap| gap.fences_most());
        let conditions = [
            (Problem::NoRing, !has_ring && (has_joined || !agent.awaits_cluster)),
            (Problem::DataUnverified, is_unverified),
            (Problem::AwaitsRegions, is_fenced),
            (Problem::DiskStalled, self.space.has_late_call() && !self.space.is_stalled()),
            (Problem::InodesExhausted, self.space.lacks_inodes()),
            (Problem::RecordsUnreadable, self.store.has_losses()),
            (Problem::MembershipLost, agent.lacks_history),
        ];
        let present = conditions.into_iter().filter(|(_, is_present)| *is_present);
        present.map(|(problem, _)| problem.as_str().to_owned()).collect()
    }

    fn down_peers(&self) -> Vec<NodeId> {
        let Some(view) = self.view.load_full() else { return Vec::new() };
        let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
        self.health.with(|detector| nodes.filter(|node| !detector.reachable(*node)).collect())
    }

    /// The report. It needs neither the disk nor the agent.
    pub fn host_document(&self) -> HostDocument {
        use RequestEnd::{Deadline, Failed, Ok, Refused, Unavailable};
        let (requests, space) = (&self.metrics.coordinator, &self.metrics.space);
        let count = |kind: &RequestMetrics, ends: &[RequestEnd]| -> u64 {
            ends.iter().map(|end| kind.of(*end).get_sample_count()).sum()
        };
        let kinds = [&requests.get, &requests.put, &requests.delete];
        let failed = kinds.map(|kind| count(kind, &[Unavailable, Deadline, Failed]));
        let [gets, puts, deletes] =
            kinds.map(|kind| count(kind, &[Ok, Refused, Unavailable, Deadline, Failed]));
        let bytes = |gauge: &prometheus::IntGauge| u64::try_from(gauge.get()).ok();
        let disk_bytes = bytes(&space.total_bytes).filter(|bytes| *bytes > 0);
        let total = self.store.total_usage();
        let agent = self.agent.lock().clone();
        let conditions = self.conditions(&agent);
        let AgentContact { failing_since, join_obstacle, .. } = agent;
        let silence = failing_since.map(|since| self.clock.mono().since(since)).unwrap_or_default();
        HostDocument {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            store: self.store_status(),
            store_obstacle: self.custody.obstacle(),
            conditions,
            store_id: Some(self.epochs.file().store_id),
            disk_bytes,
            free_bytes: disk_bytes.and(bytes(&space.free_bytes)),
            data_bytes: disk_bytes.and(bytes(&space.data_bytes)),
            reclaimable_bytes: disk_bytes.and(bytes(&space.reclaimable_bytes)),
            agent_silent_ms: u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
            join_obstacle,
            secret_fingerprints: self.vault.fingerprints(),
            expiry_warnings: self.tls.warnings(),
            down_peers: self.down_peers(),
            settling_warning: self.settling_warning(),
            objects: total.objects,
            bytes: total.bytes,
            counting: self.store.is_counting(),
            requests: gets + puts + deletes,
            gets,
            puts,
            deletes,
            failed: failed.iter().sum(),
        }
    }
}

/// Keeps the metrics of this host's problems and of its settled time up to date, until the stop.
pub(crate) async fn publish_problems(node: Arc<Node>, stop: Shutdown) {
    loop {
        let view = node.view.load_full();
        let found = diagnose(view.as_deref(), node.me, Some(&node.host_document()));
        for problem in Problem::OWN {
            let gauge = node.metrics.host_problem.with_label_values(&[problem.as_str()]);
            gauge.set(found.contains(&problem).into());
        }
        view.iter().for_each(|view| node.show_settled(view));
        if stop.unless_requested(tokio::time::sleep(ADVERTISE_INTERVAL)).await.is_none() {
            return;
        }
    }
}
