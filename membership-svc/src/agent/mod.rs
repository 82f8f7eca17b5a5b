//! The only module that changes the view. A commit here, gossip from a peer and a report of the
//! storage node take the same path: decide on the current view, make the delta durable, apply it,
//! publish the new ring snapshot. Changes are serialized. Readers never wait for the disk, and gossip
//! only if it brings news.

mod published;
mod recall;
mod saving;
mod status;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::limits::OUTDATED_AFTER_MS;
use dynamo_core::membership::buckets::claims::BucketClaims;
use dynamo_core::membership::fold::Fold;
use dynamo_core::membership::gossip::{Gossip, GossipEffect, GossipEvent, GossipRefusal, seal};
use dynamo_core::membership::history::{Change, Event};
use dynamo_core::membership::host_status::{AgentStatus, HostStatus};
use dynamo_core::membership::judge::Judged;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::gossip::GossipMessage;
use dynamo_core::membership::messages::membership::NodeView;
use dynamo_core::membership::plan::FoundingParams;
use dynamo_core::membership::state::Stamp;
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::time::Mono;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use service_kit::disk::state_file::StateFileError;
use service_kit::peer::PeerIdentity;
use service_kit::readiness::Readiness;
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

pub use self::published::Published;
use self::saving::Turn;
use crate::host_time::HostTime;
use crate::metrics::Metrics;
use crate::store::Store;

/// Readiness condition: this process speaks for its node.
pub const IDENTITY: &str = "identity";

/// Time for which the news of one round wait for earlier changes. It bounds their number on a
/// stalled disk. They come again with a later round.
const NEWS_WAIT_MAX: Duration = Duration::from_millis(OUTDATED_AFTER_MS);

/// Reasons why a change failed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError<E> {
    /// The change was refused.
    #[error("{0}")]
    Refused(E),
    /// A newer process speaks for this node.
    #[error("a newer process of this node is running")]
    Fenced,
    /// The change could not be made durable. It may still take effect if the error
    /// [is in doubt](StateFileError::is_in_doubt).
    #[error(transparent)]
    Store(#[from] StateFileError),
}

impl<E> ChangeError<E> {
    /// The same error with another type of refusal.
    pub fn map<F>(self, convert: impl FnOnce(E) -> F) -> ChangeError<F> {
        match self {
            Self::Refused(refusal) => ChangeError::Refused(convert(refusal)),
            Self::Fenced => ChangeError::Fenced,
            Self::Store(error) => ChangeError::Store(error),
        }
    }
}

/// Everything that an agent is built from.
#[derive(Debug)]
pub struct Parts {
    /// The view at the start.
    pub view: Membership,
    /// The file that keeps the view.
    pub store: Store,
    /// Parameters for founding a cluster.
    pub founding: FoundingParams,
    /// The sender that calls to peers name.
    pub identity: PeerIdentity,
    /// The readiness latch.
    pub readiness: Readiness,
    pub metrics: Metrics,
    pub clock: Clock,
}

/// The agent. Shared by all handlers and tasks.
#[derive(Debug)]
pub struct Agent {
    view: RwLock<Membership>,
    gossip: Mutex<Gossip>,
    /// Held from the decision until the delta is applied.
    turn: Arc<tokio::sync::Mutex<()>>,
    store: Store,
    /// True if a commit has failed, so that the file may have more than the view.
    is_in_doubt: AtomicBool,
    /// Work on the file. It continues if its caller is gone.
    disk_work: TaskTracker,
    founding: FoundingParams,
    identity: PeerIdentity,
    readiness: Readiness,
    fenced: AtomicBool,
    published: watch::Sender<Option<Published>>,
    /// Locked after the view, and before the readings of clocks.
    evidence: Mutex<AgentStatus>,
    status: watch::Sender<HostStatus>,
    storage_heard_at: Mutex<Option<Mono>>,
    /// The reason why the last attempt to join automatically failed.
    join_obstacle: Mutex<Option<String>>,
    /// The buckets that are being changed, here or at other agents.
    pub(crate) bucket_claims: Mutex<BucketClaims>,
    pub metrics: Metrics,
    /// The clock of this process.
    pub clock: Clock,
    /// Clocks of the other hosts.
    pub time: HostTime,
}

impl Agent {
    /// Creates an agent that serves the ring it already knows.
    pub fn new(parts: Parts) -> Arc<Self> {
        let (published, _) = watch::channel(None);
        parts.readiness.require(IDENTITY);
        parts.readiness.set(IDENTITY);
        if let Some(cluster) = parts.view.cluster() {
            parts.identity.set_cluster(cluster, parts.view.cluster_version());
        }
        let agent = Arc::new(Self {
            view: RwLock::new(parts.view),
            gossip: Mutex::new(Gossip::new()),
            turn: Arc::default(),
            bucket_claims: Mutex::default(),
            store: parts.store,
            is_in_doubt: AtomicBool::new(false),
            disk_work: TaskTracker::new(),
            founding: parts.founding,
            identity: parts.identity,
            readiness: parts.readiness,
            fenced: AtomicBool::new(false),
            published,
            evidence: Mutex::default(),
            status: watch::Sender::new(HostStatus::Starting),
            storage_heard_at: Mutex::new(None),
            join_obstacle: Mutex::new(None),
            time: HostTime::new(parts.clock.clone(), parts.metrics.clock_ahead.clone()),
            metrics: parts.metrics,
            clock: parts.clock,
        });
        agent.publish();
        agent
    }

    /// The present view. Never hold it over an await.
    pub fn view(&self) -> RwLockReadGuard<'_, Membership> {
        self.view.read()
    }

    /// Parameters for founding a cluster.
    pub fn founding(&self) -> FoundingParams {
        self.founding
    }

    /// The published snapshot and its successors. `None` before the founding.
    pub fn subscribe(&self) -> watch::Receiver<Option<Published>> {
        self.published.subscribe()
    }

    /// True if a newer process speaks for this node.
    pub fn is_fenced(&self) -> bool {
        self.fenced.load(Ordering::Acquire)
    }

    /// The node and the state of its agent.
    pub fn node(&self) -> NodeView {
        let view = self.view();
        let state = view.my_state();
        let status = view.status(state.node).unwrap_or(MemberStatus::Candidate);
        NodeView {
            node: state.node,
            name: state.name.clone(),
            incarnation: state.stamp.incarnation,
            cluster: view.cluster(),
            status,
            fenced: self.is_fenced(),
            version: view.version(),
            lacks_history: view.lacks_events(),
            join_obstacle: self
                .join_obstacle
                .lock()
                .clone()
                .filter(|_| status == MemberStatus::Candidate),
        }
    }

    /// Notes why this node has not joined. Returns true if the reason is new.
    pub fn set_join_obstacle(&self, reason: Option<String>) -> bool {
        std::mem::replace(&mut *self.join_obstacle.lock(), reason.clone()) != reason
    }

    /// Notes that the storage node of this host has reported.
    pub fn heard_storage(&self) {
        let mut heard = self.storage_heard_at.lock();
        *heard = Some(self.clock.mono());
    }

    /// Applies the delta that `decide` derives from the present view. Returns true if anything
    /// changed.
    ///
    /// Fails with [`ChangeError`].
    pub async fn change<E>(
        self: &Arc<Self>,
        decide: impl FnOnce(&Membership) -> Result<Option<Delta>, E>,
    ) -> Result<bool, ChangeError<E>> {
        let turn = self.resolve_doubt(self.next_turn().await?).await?;
        self.change_in(turn, decide).await
    }

    /// As [`Self::change`], for a delta that has only the state of this node. No failed commit can
    /// contradict it.
    pub async fn change_own_state<E>(
        self: &Arc<Self>,
        decide: impl FnOnce(&Membership) -> Result<Option<Delta>, E>,
    ) -> Result<bool, ChangeError<E>> {
        self.change_in(self.next_turn().await?, decide).await
    }

    async fn next_turn<E>(&self) -> Result<Turn, ChangeError<E>> {
        if self.is_fenced() {
            return Err(ChangeError::Fenced);
        }
        Ok(Arc::clone(&self.turn).lock_owned().await)
    }

    async fn change_in<E>(
        self: &Arc<Self>,
        turn: Turn,
        decide: impl FnOnce(&Membership) -> Result<Option<Delta>, E>,
    ) -> Result<bool, ChangeError<E>> {
        let decided = decide(&self.view()).map_err(ChangeError::Refused)?;
        let Some(delta) = decided else { return Ok(false) };
        self.take(turn, delta).await?;
        Ok(true)
    }

    /// Handles a gossip message from `ip`.
    ///
    /// # Errors
    /// The refusal, or the delta could not be made durable.
    pub async fn on_request(
        self: &Arc<Self>,
        message: GossipMessage,
        ip: Option<IpAddr>,
    ) -> Result<GossipMessage, ChangeError<GossipRefusal>> {
        if self.is_fenced() {
            return Err(ChangeError::Fenced);
        }
        let (now, sender) = (self.clock.mono(), message.from);
        let (reply, cluster) = {
            let view = self.view();
            let mut gossip = self.gossip.lock();
            let reply = gossip.on_request(&view, message, now).map_err(ChangeError::Refused)?;
            if let Some(ip) = ip {
                gossip.heard_from(&view, sender, ip, now);
            }
            (reply, view.cluster())
        };
        self.accept(reply.judged, cluster).await?;
        Ok(seal(&self.view(), reply.body))
    }

    /// Advances a gossip round of this agent. Returns the effects that are left to perform.
    ///
    /// # Errors
    /// A delta could not be made durable. It will come again.
    pub async fn on_event(
        self: &Arc<Self>,
        event: GossipEvent,
    ) -> Result<Vec<GossipEffect>, StateFileError> {
        let now = self.clock.mono();
        let (effects, cluster) = {
            let view = self.view();
            let mut gossip = self.gossip.lock();
            (gossip.on_event(&view, event, now, &mut OsEntropy), view.cluster())
        };
        let mut left = Vec::new();
        let mut accepted = Vec::new();
        for effect in effects {
            match effect {
                GossipEffect::Accept(judged) => accepted.push(judged),
                other => left.push(other),
            }
        }
        // A round brings at most one delta.
        if let Some(judged) = accepted.pop() {
            self.accept(judged, cluster).await?;
        }
        Ok(left)
    }

    /// Periodic upkeep: repeats the state of this node, forgets silent nodes, updates the rate
    /// alarm, and finds out what became of a failed commit.
    pub async fn maintain(self: &Arc<Self>) -> Result<(), StateFileError> {
        let now = self.clock.mono();
        let refreshed = self.change_own_state(|view| Ok::<_, NodeId>(view.refresh(now))).await;
        if let Err(ChangeError::Store(error)) = refreshed {
            return Err(error);
        }
        let forgotten = {
            let _turn = self.turn.lock().await;
            self.view.write().forget_silent(now)
        };
        if forgotten > 0 {
            tracing::info!(forgotten, "removed unresponsive non-member nodes");
            let agent = Arc::clone(self);
            self.blocking(move || {
                let known: Vec<NodeId> =
                    agent.view().states().iter().map(|state| state.node).collect();
                agent.publish();
                agent.store.forget(&|node| known.contains(&node))
            })
            .await?;
        }
        self.observe(now);
        self.resolve_doubt(Arc::clone(&self.turn).lock_owned().await).await.map(drop)
    }

    /// Stops speaking for the node, because a newer process does.
    pub async fn fence(self: &Arc<Self>, newer: Stamp) {
        if self.fenced.swap(true, Ordering::AcqRel) {
            return;
        }
        let newer = newer.incarnation;
        tracing::error!(
            node = %self.identity.node(),
            mine = self.identity.incarnation().0,
            newer = newer.0,
            "a newer process of this node is running: this process is fenced until it is \
             restarted"
        );
        self.metrics.fenced.set(1);
        self.readiness.clear(IDENTITY, "a newer process of this node is running");
        let agent = Arc::clone(self);
        let outlived = self.blocking(move || agent.store.outlive(newer)).await;
        if let Err(error) = outlived {
            tracing::error!(%error, "the newer incarnation could not be recorded");
        }
    }

    /// Applies the news that were `judged` while this agent belonged to `cluster`.
    async fn accept(
        self: &Arc<Self>,
        judged: Judged,
        cluster: Option<ClusterId>,
    ) -> Result<(), StateFileError> {
        self.metrics.known_parts.inc_by(u64::from(judged.known));
        self.metrics.refused_parts.inc_by(judged.refused.len() as u64);
        if let Some(refusal) = judged.refused.first() {
            tracing::warn!(count = judged.refused.len(), first = %refusal, "gossip was refused");
        }
        if let Some(newer) = judged.fenced {
            self.fence(newer).await;
            return Ok(());
        }
        if judged.accept.is_empty() {
            return Ok(());
        }
        self.evidence.lock().on_news(&judged.accept, self.clock.mono());
        let turn = tokio::time::timeout(NEWS_WAIT_MAX, Arc::clone(&self.turn).lock_owned()).await;
        let mut turn = turn.map_err(|_| StateFileError::Stalled)?;
        if judged.accept.must_be_durable() {
            turn = self.resolve_doubt(turn).await?;
        }
        let news = self.view().judge_again(judged.accept, cluster);
        if news.is_empty() { Ok(()) } else { self.take(turn, news).await }
    }

    /// Runs disk work to its end, on a thread that may block.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StateFileError> + Send + 'static,
    ) -> Result<T, StateFileError> {
        match self.disk_work.spawn_blocking(work).await {
            Ok(done) => done,
            Err(_) => Err(StateFileError::Abandoned),
        }
    }

    /// Ends the agent once it has no other users. Waits for running disk work, then closes the
    /// file, so that the next process can open it.
    pub async fn close(self: Arc<Self>) {
        self.disk_work.close();
        self.disk_work.wait().await;
        if Arc::into_inner(self).is_none() {
            tracing::error!("the membership file could not be closed: a task still uses it");
        }
    }

    fn apply(&self, delta: Delta) {
        let events = delta.events.clone();
        if let Some(version) = delta.cluster_version {
            tracing::info!(%version, "the cluster version is set: older releases are refused");
        }
        let mut view = self.view.write();
        let applied = view.apply(delta, self.clock.mono());
        let (version, cluster) = (view.version(), view.cluster());
        let (fold, cluster_version) = (view.fold().cloned(), view.cluster_version());
        drop(view);
        if let Err(error) = applied {
            // Judged deltas always fit. A part that is left out here comes again with the next
            // round.
            tracing::error!(%error, "an accepted event could not be applied");
        }
        if let Some(cluster) = cluster {
            if self.identity.cluster() != Some(cluster) {
                tracing::info!(%cluster, "this node belongs to the cluster");
            }
            self.identity.set_cluster(cluster, cluster_version);
        }
        for event in &events {
            log_event(event, fold.as_deref(), version);
        }
    }

    fn observe(&self, now: Mono) {
        let (alarm, age) = {
            let gossip = self.gossip.lock();
            (gossip.rate_alarm(now), gossip.age(now))
        };
        if alarm && self.metrics.rate_alarm.get() == 0 {
            tracing::error!("incoming gossip rate is abnormally high");
        }
        self.metrics.rate_alarm.set(i64::from(alarm));
        self.metrics.convergence_age.set(age.map_or(-1.0, |age| age.as_secs_f64()));
        let heard = *self.storage_heard_at.lock();
        let age = heard.map_or(-1.0, |at| now.since(at).as_secs_f64());
        self.metrics.storage_report_age.set(age);
    }
}

/// Logs one line per change.
fn log_event(event: &Event, fold: Option<&Fold>, ring: dynamo_core::ring::RingVersion) {
    let skipped = |index: usize| {
        fold.and_then(|fold| {
            fold.skipped.iter().find(|skip| skip.event == event.id && skip.index == index)
        })
    };
    for (index, change) in event.changes.iter().enumerate() {
        let (kind, node) = describe(change);
        let host = fold.zip(node.parse().ok()).map(|(fold, node)| fold.name(node));
        let issuer = event.id.issuer;
        match skipped(index) {
            None => tracing::info!(kind, host, node, %issuer, %ring, "membership changed"),
            Some(skip) => {
                tracing::warn!(kind, host, node, %issuer, %ring, reason = %skip.reason, "change skipped");
            }
        }
    }
}

/// The kind of a change and the node it is about.
pub fn describe(change: &Change) -> (&'static str, String) {
    match change {
        Change::Init { cluster, .. } => ("init", cluster.to_string()),
        Change::Join { joiner } => ("join", joiner.node.to_string()),
        Change::Leave { node, forced: false } => ("leave", node.to_string()),
        Change::Leave { node, forced: true } => ("force_remove", node.to_string()),
        Change::Replace { node, .. } => ("replace", node.to_string()),
        Change::SetWeight { node, .. } => ("set_weight", node.to_string()),
        Change::SetZone { node, .. } => ("set_zone", node.to_string()),
        Change::SetAddress { node, .. } => ("set_address", node.to_string()),
        Change::RaiseReplicas { .. } => ("raise_replicas", String::new()),
    }
}
