//! The work of this host for other regions ([`dynamo_core::regions`]). Each region that is linked or
//! in the settings has four tasks.
//!
//! | module | task |
//! |---|---|
//! | `handshake`, `configure` | performs the handshake, links the cluster, and reports whether the link is up |
//! | `send` | sends the outbox: one task for fresh rows, one for refused ones |
//! | `compare` | sends what the trees show to be missing |
//! | `recovery` | one task for all regions: checks a store that may be from an old snapshot |

mod compare;
mod configure;
mod handshake;
mod recovery;
mod send;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use dynamo_core::id::{ClusterId, NodeId, PartitionId};
use dynamo_core::limits::REGION_TROUBLE_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::linking::Access;
use dynamo_core::regions::messages::{HandshakeResponse, RegionStatus};
use dynamo_core::regions::mismatch::awaiting_replicas;
use dynamo_core::regions::mismatched_links::MismatchedLinks;
use dynamo_core::regions::outages::Outages;
use dynamo_core::regions::outbox::Lane;
use dynamo_core::regions::removed;
use dynamo_core::repair::settling::comparisons::Comparisons;
use dynamo_core::ring::Partitions;
use dynamo_core::time::{Mono, WallMs};
use parking_lot::Mutex;
use service_kit::peer::PeerClient;
use service_kit::shutdown::Shutdown;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};

use crate::config::{RegionSettings, WorkerConfig};
use crate::exchange::run::Runner;
use crate::limits::REGION_RING_POLL;
use crate::metrics::RegionMetrics;
use crate::peers::region::Routers;

/// The cluster at the other end of a link that is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Far {
    cluster: ClusterId,
    partitions: Partitions,
    /// [`dynamo_core::regions::mismatch::rules_digest`].
    rules: u64,
}

impl Far {
    fn as_node(self) -> NodeId {
        NodeId(self.cluster.0)
    }
}

/// One other region.
#[derive(Debug)]
struct Region {
    name: String,
    settings: Option<RegionSettings>,
    routers: Arc<Routers>,
    /// The other end, or the reason why the link is down.
    link: watch::Sender<Result<Far, String>>,
    /// Notified after a call has failed, so that the handshake is repeated at once.
    doubted: Notify,
    progress: Mutex<Progress>,
    /// Its last response to a handshake.
    hello: ArcSwapOption<HandshakeResponse>,
}

#[derive(Debug, Default, Clone)]
struct Progress {
    /// The time of the oldest write in the page that is being sent.
    oldest: Option<WallMs>,
    waiting: u64,
    is_refusing: bool,
    is_forgotten_there: bool,
    /// Its cluster, if its last handshake has shown a version that this build writes.
    current: Option<ClusterId>,
    comparisons: compare::Comparisons,
    /// Why some records of the last page of fresh rows got no response.
    failure: Option<String>,
    unlike: Vec<String>,
    /// Buckets whose properties the region has not adopted.
    conflicts: BTreeSet<String>,
    held_back: BTreeSet<String>,
    without_quorum: BTreeSet<u8>,
    clock_skew_ms: Option<i64>,
    secrets_differ: bool,
    revoked_only_here: BTreeSet<String>,
    revoked_only_there: BTreeSet<String>,
    config_failure: Option<String>,
    /// The settings that this process has stored for other hosts.
    shared: Option<Access>,
    last_equal: Option<(ClusterId, WallMs)>,
}

impl Region {
    fn far(&self) -> Option<Far> {
        self.link.borrow().as_ref().ok().copied()
    }
}

/// All regions, and what their tasks share.
pub struct Regions {
    regions: Mutex<BTreeMap<String, Arc<Region>>>,
    settings: BTreeMap<String, RegionSettings>,
    runner: Runner,
    view: Arc<ArcSwapOption<ClusterView>>,
    /// The membership agent of this host, and a client for it.
    /// The address of this host's agent.
    agent: String,
    client: PeerClient,
    interval: Duration,
    outages: Mutex<Outages>,
    /// Tombstones that the reaper has left in each partition, as a region was unreachable.
    dead_kept: Mutex<BTreeMap<PartitionId, u64>>,
    /// True while this host's store refuses replicated buckets.
    is_fenced: AtomicBool,
    /// Since when each link has had warnings, by name.
    troubled: Mutex<BTreeMap<String, Mono>>,
    metrics: RegionMetrics,
    /// The comparisons that count for the sweeps of the settled time.
    sweeps: Arc<Mutex<Comparisons>>,
}

impl std::fmt::Debug for Regions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.regions.lock().keys()).finish()
    }
}

impl Regions {
    /// The regions of `config`, and those that `view` links.
    pub fn new(
        runner: Runner,
        view: Arc<ArcSwapOption<ClusterView>>,
        client: PeerClient,
        config: &WorkerConfig,
        metrics: RegionMetrics,
        sweeps: Arc<Mutex<Comparisons>>,
    ) -> Self {
        Self {
            regions: Mutex::default(),
            settings: config.regions.clone(),
            runner,
            view,
            agent: config.membership.clone(),
            client,
            interval: Duration::from_secs(config.region_interval_s),
            outages: Mutex::default(),
            dead_kept: Mutex::default(),
            is_fenced: false.into(),
            troubled: Mutex::default(),
            metrics,
            sweeps,
        }
    }

    /// Runs until shutdown.
    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let ended = async {
            tokio::select! {
                () = self.supervise() => {}
                () = self.drop_forgotten() => {}
                () = self.recover() => {}
            }
        };
        shutdown.unless_requested(ended).await;
    }

    /// Starts and ends the tasks of regions as links come and go.
    async fn supervise(self: &Arc<Self>) {
        let (mut tasks, mut known) = (JoinSet::new(), None);
        let mut running: Vec<(Arc<Region>, AbortHandle)> = Vec::new();
        loop {
            let all = self.all();
            let is_gone = |(region, _): &mut (_, _)| !all.iter().any(|of| Arc::ptr_eq(of, region));
            running.extract_if(.., is_gone).for_each(|(_, task)| task.abort());
            let revision = self
                .view
                .load()
                .as_ref()
                .map(|v| (v.version(), v.buckets_changed(), v.links_revision()));
            for region in all {
                if !running.iter().any(|(of, _)| Arc::ptr_eq(of, &region)) {
                    running
                        .push((Arc::clone(&region), tasks.spawn(Arc::clone(self).serve(region))));
                } else if revision != known {
                    region.doubted.notify_one();
                }
            }
            known = revision;
            if let Some(Err(error)) = tasks.try_join_next()
                && error.is_panic()
            {
                std::panic::resume_unwind(error.into_panic());
            }
            tokio::time::sleep(REGION_RING_POLL).await;
        }
    }

    async fn serve(self: Arc<Self>, region: Arc<Region>) {
        tokio::join!(
            self.repeat_handshake(&region),
            self.send(&region, Lane::Fresh),
            self.send(&region, Lane::Refused),
            self.compare(&region),
        );
    }

    /// The regions that are linked now, and those of the settings.
    fn all(&self) -> Vec<Arc<Region>> {
        let (mut regions, caller) = (self.regions.lock(), self.runner.stores.caller());
        let view = self.view.load_full();
        let linked = view.iter().flat_map(|view| view.links()).map(|link| &link.name);
        let names: BTreeSet<&String> = linked.chain(self.settings.keys()).collect();
        regions
            .keys()
            .filter(|name| !names.contains(name))
            .for_each(|name| caller.forget_routers(name));
        regions.retain(|name, _| names.contains(name));
        for name in names {
            regions.entry(name.clone()).or_insert_with(|| {
                Arc::new(Region {
                    name: name.clone(),
                    settings: self.settings.get(name).cloned(),
                    routers: caller.routers(name),
                    link: watch::Sender::new(Err("no handshake yet".to_owned())),
                    doubted: Notify::new(),
                    progress: Mutex::default(),
                    hello: ArcSwapOption::empty(),
                })
            });
        }
        regions.values().cloned().collect()
    }

    /// The regions whose link is up.
    fn reachable(&self) -> impl Iterator<Item = (Arc<Region>, Far)> {
        self.all().into_iter().filter_map(|region| region.far().map(|far| (region, far)))
    }

    /// True if every region that `view` is linked with is reachable, and refuses the force-removed
    /// nodes of the others. Tombstones are kept until then.
    pub fn are_up(&self, view: &ClusterView) -> bool {
        let hellos: Vec<_> =
            self.reachable().filter_map(|(region, _)| region.hello.load_full()).collect();
        let hellos: Vec<&HandshakeResponse> = hellos.iter().map(Arc::as_ref).collect();
        let is_up = |cluster| hellos.iter().any(|hello| hello.cluster == cluster);
        view.links().all(|link| is_up(link.cluster))
            && removed::are_refused_everywhere(view, &hellos)
    }

    /// Notes the tombstones that the last scan of a partition has left for a region.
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
        let status = |region: &Arc<Region>| {
            // Read first, so that the remainder is not of an earlier comparison.
            let syncing = self.is_syncing(region);
            let (progress, link) = (region.progress.lock().clone(), region.link.borrow().clone());
            let cluster = view.as_deref().and_then(|view| self.linked(view, region));
            let lag = progress.oldest.map(|at| now.0.saturating_sub(at.0));
            let config_problem = progress.config_failure.filter(|_| link.is_ok());
            let hello = region.hello.load_full().filter(|_| link.is_ok());
            let both = view.as_deref().zip(hello.as_deref());
            let links = both.map(|(view, hello)| MismatchedLinks::new(view, hello));
            let awaiting = both.map(|(view, hello)| awaiting_replicas(view, hello));
            let problem = link.err().or(progress.failure);
            RegionStatus {
                region: region.name.clone(),
                cluster,
                reachable: problem.is_none(),
                problem,
                forgotten_there: progress.is_forgotten_there,
                lag_ms: lag.unwrap_or(0),
                waiting: progress.waiting,
                refusing: progress.is_refusing || progress.comparisons.remainder.refused > 0,
                omitted: progress.comparisons.remainder.omitted,
                without_quorum: progress.without_quorum,
                hosts: hello.as_ref().and_then(|hello| hello.hosts),
                awaiting_replicas: awaiting.unwrap_or_default(),
                syncing,
                last_equal_ms: progress.last_equal.filter(|e| Some(e.0) == cluster).map(|e| e.1),
                dead_kept: dead_kept.values().sum(),
                unlike: progress.unlike,
                held_back: progress.held_back,
                clock_skew_ms: progress.clock_skew_ms,
                secrets_differ: progress.secrets_differ,
                revoked_only_here: progress.revoked_only_here,
                revoked_only_there: progress.revoked_only_there,
                config_problem,
                mismatched_links: links.unwrap_or_default(),
                ..RegionStatus::default()
            }
        };
        let mut statuses: Vec<RegionStatus> = self.all().iter().map(status).collect();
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
            status.transient = !status.forgotten_there && now.since(since) < REGION_TROUBLE_MAX;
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
