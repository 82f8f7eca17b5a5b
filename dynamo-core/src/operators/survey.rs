//! Combines the reports of a cluster's workers and storage nodes on the other regions.

use crate::by_bucket::BucketSet;
use crate::id::{ClusterId, NodeId};
use crate::membership::cluster_view::ClusterView;
use crate::operators::messages::operations::NodeReport;
use crate::regions::messages::RegionStatus;
use crate::regions::recovery::Gap;
use crate::regions::sync::StoreReport;
use crate::repair::settling::leader_of;
use crate::repair::settling::messages::RegionProgress;

/// What the hosts know of other regions.
#[derive(Debug)]
pub struct Survey {
    pub statuses: Vec<RegionStatus>,
    /// The statuses of each host.
    reports: Vec<RegionStatus>,
    pub stores: Vec<NodeReport<StoreReport>>,
}

impl Survey {
    /// `is_down` is the failure detector's verdict on a storage node.
    pub fn new(
        view: &ClusterView,
        workers: Vec<NodeReport<Vec<RegionStatus>>>,
        stores: Vec<NodeReport<StoreReport>>,
        is_down: impl Fn(NodeId) -> bool,
    ) -> Self {
        // A worker without its storage node would report `syncing` forever, so its host counts as down.
        let has_store = |node| {
            !is_down(node) || stores.iter().any(|store| store.node == node && store.reachable)
        };
        let hosts: Vec<_> = workers
            .into_iter()
            .map(|host| (host.name, host.report.filter(|_| has_store(host.node))))
            .collect();
        let linked = view.links().map(|link| (link.name.clone(), link.cluster));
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
        Self { statuses, reports, stores }
    }

    /// True if every responding host may be from an old snapshot, and a region is unreachable.
    pub fn may_have_old_properties(&self) -> bool {
        let responding = self.stores.iter().filter(|store| store.report.is_some()).count();
        let fenced = self.gaps().filter(|gap| gap.fences_most()).count();
        fenced >= responding.max(1) && self.statuses.iter().any(|status| !status.reachable)
    }

    /// True if the region has the writes of this cluster.
    pub fn is_sent(&self, region: ClusterId) -> bool {
        self.statuses.iter().any(|status| status.cluster == Some(region) && status.is_sent())
    }

    /// The reason why some host cannot send to the region.
    pub fn problem(&self, region: ClusterId) -> Option<&str> {
        self.statuses.iter().find(|status| status.cluster == Some(region))?.problem.as_deref()
    }

    pub fn is_partial(&self, region: ClusterId) -> bool {
        self.statuses.iter().any(|status| status.cluster == Some(region) && status.is_partial())
    }

    /// The buckets that the last comparison of some host with the region has left out.
    pub fn omitted(&self, region: ClusterId) -> BucketSet {
        let reports = self.reports.iter().filter(|report| report.cluster == Some(region));
        reports.fold(BucketSet::default(), |all, report| all.union(&report.omitted))
    }

    /// How far the sweeps of this region have come, as the host of their leader knows.
    pub fn sweeps(&self, view: &ClusterView) -> Option<RegionProgress> {
        let leader = self.stores.iter().find(|store| Some(store.node) == leader_of(view))?;
        leader.report.as_ref()?.sweeps.clone()
    }

    pub fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.stores.iter().filter_map(|store| store.report.as_ref()?.recovery.gap.as_ref())
    }
}
