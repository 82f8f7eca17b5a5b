//! The work of this host for other regions ([`dynamo_core::regions`]). Each region in the settings
//! has four tasks, which end only with the process.
//!
//! | module | task |
//! |---|---|
//! | `greet` | finds out who answers there, links that cluster, and says if the link is up |
//! | `send` | sends the outbox: one task for fresh rows, one for refused ones |
//! | `compare` | sends what the trees show to be missing |
//! | `recovery` | one task for all regions: checks a store that may be from an old snapshot |

mod compare;
mod greet;
mod recovery;
mod send;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, NodeId, PartitionId};
use dynamo_core::limits::REGION_TROUBLE_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::messages::RegionStatus;
use dynamo_core::regions::outbox::Lane;
use dynamo_core::ring::Partitions;
use dynamo_core::time::{Mono, WallMs};
use parking_lot::Mutex;
use service_kit::peer::PeerClient;
use service_kit::shutdown::Shutdown;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::exchange::run::Runner;
use crate::metrics::RegionMetrics;
use crate::peers::region::Routers;

/// The cluster at the other end of a link that is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Far {
    cluster: ClusterId,
    partitions: Partitions,
    cluster_version: ClusterVersion,
}

impl Far {
    fn as_node(self) -> NodeId {
        NodeId(self.cluster.0)
    }
}

/// One region of the settings.
#[derive(Debug)]
struct Region {
    name: String,
    routers: Arc<Routers>,
    /// The other end, or the reason why the link is down.
    link: watch::Sender<Result<Far, String>>,
    /// Notified after a call has failed, so that the region is greeted at once.
    doubted: Notify,
    progress: Mutex<Progress>,
    /// The buckets that stay at home there.
    local_buckets: Mutex<BTreeSet<String>>,
}

#[derive(Debug, Default, Clone)]
struct Progress {
    /// The time of the oldest write in the page that is being sent.
    oldest: Option<WallMs>,
    waiting: u64,
    is_refusing: bool,
    comparisons: compare::Comparisons,
    /// Why some records of the last page of fresh rows got no answer.
    failure: Option<String>,
    unlike: Vec<String>,
    last_equal: Option<(ClusterId, WallMs)>,
}

impl Region {
    fn far(&self) -> Option<Far> {
        self.link.borrow().as_ref().ok().copied()
    }
}

/// All regions, and what their tasks share.
pub struct Regions {
    regions: Vec<Region>,
    runner: Runner,
    view: Arc<ArcSwapOption<ClusterView>>,
    /// The membership agent of this host, and a client for it.
    agent: (String, PeerClient),
    interval: Duration,
    /// Dead records that the reaper has left in each partition, as a region could not be asked.
    dead_kept: Mutex<BTreeMap<PartitionId, u64>>,
    /// True while this host's store serves no replicated bucket.
    is_fenced: AtomicBool,
    /// Since when each link has had warnings, by name.
    troubled: Mutex<BTreeMap<String, Mono>>,
    metrics: RegionMetrics,
}

impl std::fmt::Debug for Regions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.regions).finish()
    }
}

impl Regions {
    /// The regions that the caller of `runner` has routers of. They are compared every `interval`.
    pub fn new(
        runner: Runner,
        view: Arc<ArcSwapOption<ClusterView>>,
        agent: (String, PeerClient),
        interval: Duration,
        metrics: RegionMetrics,
    ) -> Self {
        let region = |(name, routers): (&String, &Arc<Routers>)| Region {
            name: name.clone(),
            routers: Arc::clone(routers),
            link: watch::Sender::new(Err("it has not been greeted yet".to_owned())),
            doubted: Notify::new(),
            progress: Mutex::default(),
            local_buckets: Mutex::default(),
        };
        let regions = runner.stores.caller().regions().iter().map(region).collect();
        Self {
            regions,
            runner,
            view,
            agent,
            interval,
            dead_kept: Mutex::default(),
            is_fenced: false.into(),
            troubled: Mutex::default(),
            metrics,
        }
    }

    /// Runs until shutdown. `grace` is the grace period of tombstones.
    pub async fn run(self: Arc<Self>, grace: Duration, shutdown: Shutdown) {
        let mut tasks = JoinSet::new();
        for index in 0..self.regions.len() {
            let all = Arc::clone(&self);
            tasks.spawn(async move {
                let region = &all.regions[index];
                tokio::join!(
                    all.greet(region),
                    all.send(region, Lane::Fresh),
                    all.send(region, Lane::Refused),
                    all.compare(region),
                );
            });
        }
        let ended = async {
            tokio::select! {
                Some(Err(error)) = tasks.join_next() => std::panic::resume_unwind(error.into_panic()),
                () = self.drop_forgotten() => {}
                () = self.recover(grace) => {}
            }
        };
        shutdown.unless_requested(ended).await;
    }

    /// The regions whose link is up.
    fn reachable(&self) -> impl Iterator<Item = (&Region, Far)> {
        self.regions.iter().filter_map(|region| Some((region, region.far()?)))
    }

    /// True if every region that `view` is linked with takes calls.
    pub fn are_up(&self, view: &ClusterView) -> bool {
        let is_up =
            |cluster| self.regions.iter().any(|r| r.far().is_some_and(|f| f.cluster == cluster));
        view.links().all(|link| is_up(link.cluster))
    }

    /// Notes the dead records that the last scan of a partition has left for a region.
    pub fn note_dead_kept(&self, partition: PartitionId, count: u64) {
        self.dead_kept.lock().insert(partition, count);
    }

    /// The links as this host sees them.
    pub fn statuses(&self) -> Vec<RegionStatus> {
        let (now, view) = (self.runner.clock.wall(), self.view.load_full());
        let me = self.runner.stores.caller().me();
        let mut dead_kept = self.dead_kept.lock();
        let is_led =
            |p: PartitionId| view.as_ref().is_some_and(|v| v.wanting(p).first() == Some(&me));
        dead_kept.retain(|partition, count| *count > 0 && is_led(*partition));
        let status = |region: &Region| {
            let (progress, link) = (region.progress.lock().clone(), region.link.borrow().clone());
            let cluster = view.as_deref().and_then(|view| self.linked(view, region));
            let lag = progress.oldest.map(|at| now.0.saturating_sub(at.0));
            let problem = link.err().or(progress.failure);
            RegionStatus {
                region: region.name.clone(),
                cluster,
                reachable: problem.is_none(),
                problem,
                lag_ms: lag.unwrap_or(0),
                waiting: progress.waiting,
                refusing: progress.is_refusing || progress.comparisons.has_refusals,
                syncing: self.is_syncing(region),
                last_equal_ms: progress.last_equal.filter(|e| Some(e.0) == cluster).map(|e| e.1),
                dead_kept: dead_kept.values().sum(),
                unlike: progress.unlike,
                ..RegionStatus::default()
            }
        };
        let mut statuses: Vec<RegionStatus> = self.regions.iter().map(status).collect();
        for link in view.iter().flat_map(|view| view.links()) {
            if statuses.iter().all(|status| status.region != link.name) {
                statuses.push(RegionStatus {
                    region: link.name.clone(),
                    cluster: Some(link.cluster),
                    problem: Some("its settings lack the region".to_owned()),
                    dead_kept: dead_kept.values().sum(),
                    ..RegionStatus::default()
                });
            }
        }
        statuses.iter_mut().for_each(|status| self.note_trouble(status));
        statuses
    }

    fn note_trouble(&self, status: &mut RegionStatus) {
        let (mut troubled, now) = (self.troubled.lock(), self.runner.clock.mono());
        status.recovering = status.cluster.is_some() && self.is_fenced.load(Ordering::Relaxed);
        if status.warnings().is_empty() {
            troubled.remove(&status.region);
        } else {
            let since = *troubled.entry(status.region.clone()).or_insert(now);
            status.transient = now.since(since) < REGION_TROUBLE_MAX;
        }
    }

    /// Updates the metrics.
    pub fn show(&self) {
        self.metrics.show(&self.statuses());
    }

    /// The cluster that is linked under the name of `region`.
    fn linked(&self, view: &ClusterView, region: &Region) -> Option<ClusterId> {
        view.links().find(|link| link.name == region.name).map(|link| link.cluster)
    }
}
