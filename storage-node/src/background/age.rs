//! Prevents a store restored from an old snapshot from resurrecting deleted values
//! ([`dynamo_core::regions::restore`]). The node queries its peers before it starts serving, and
//! retries unresponsive peers in the background.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::id::NodeId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::restore::{
    DataStatus, RestoreCheck, UseTimes, predates_announcements, sources_of_spread,
};
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use dynamo_core::repair::reap::age::{SetBack, is_note_due};
use dynamo_core::repair::reap::spread::{inherited, is_uninformed};
use dynamo_core::time::WallMs;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::{PeerClient, PeerRequest};
use service_kit::telemetry::hosts::host_name;
use tokio::task::JoinSet;

use crate::last_copy::empty_horizon;
use crate::limits::{AGE_INTERVAL, AGENT_RETRY, PROBE_TIMEOUT};
use crate::node::Node;
use crate::store::StoreError;

const FENCED: &str = "the data of this host is older than the tombstone grace period, so it serves a \
    replicated bucket only once it is synced with the other regions; see `atoll region list`";

const UNVERIFIED: &str = "the data of this host is older than the tombstone grace period and may \
    contain deleted values, so it is not served until another host with data responds; start one, or remove \
    lost hosts with `atoll stage force-remove`";

impl Node {
    /// Refuses to give records to clients or peers while the store may be an old snapshot.
    pub(crate) fn check_verified(&self) -> Result<(), Problem> {
        if *self.data_status.read() == DataStatus::Unverified {
            return Err(Problem::new(ErrorCode::NotReady, UNVERIFIED).outcome(Outcome::NotApplied));
        }
        Ok(())
    }

    /// Refuses a bucket in which the store may have values that other hosts or regions have deleted.
    pub(crate) fn check_fence(&self, view: &ClusterView, bucket: &Bucket) -> Result<(), Problem> {
        if self.store.gap().is_some_and(|gap| gap.fences(view, bucket)) {
            return Err(Problem::new(ErrorCode::NotReady, FENCED).outcome(Outcome::NotApplied));
        }
        self.check_verified()
    }

    /// The response to the age check of a peer.
    pub(crate) fn horizon(&self) -> Result<HorizonResponse, StoreError> {
        if self.custody.is_waiting() {
            return Ok(empty_horizon(&self.clock));
        }
        let spread_by = self.store.spread_by()?;
        Ok(HorizonResponse {
            horizon: self.store.horizon()?,
            spread_by,
            is_uninformed: is_uninformed(self.epochs.file().cluster_version, spread_by),
            clock: Some(self.clock.own_wall()),
            reaped_at: self.store.reaped_at()?,
            is_complete: *self.data_status.read() == DataStatus::Verified
                && self.possession.inventory().is_some_and(|all| all.is_complete()),
            is_empty: self.possession.inventory().is_none_or(|all| all.is_empty()),
            is_damaged: false,
            is_checked: self.can_vouch.load(Ordering::Relaxed),
            // The first ring is used only after the first round of the check.
            is_unverified: self.view.load().is_none()
                || *self.data_status.read() == DataStatus::Unverified,
        })
    }

    /// Gives the store a `spread_by` if it needs no source for it. Call it before the version is raised.
    pub(crate) async fn initialize_spread(&self, view: &ClusterView) {
        let file = self.epochs.file();
        let is_founder = view.is_founding_store(self.me, file.store_id);
        let has_data = self.possession.inventory().is_some_and(|all| !all.is_empty());
        if predates_announcements(file.cluster_version, view, is_founder, has_data)
            && let Err(error) = self.store.note_spread(WallMs(0)).await
        {
            tracing::debug!(%error, "the store will ask the other hosts how far they have reaped");
        }
    }

    /// Lets a new store take over what its peers know of earlier removals, if a source responds.
    pub(crate) async fn inherit(&self, view: &ClusterView) -> Result<(), StoreError> {
        if self.store.spread_by()?.is_some() {
            return Ok(());
        }
        let Some(peers) = sources_of_spread(self.me, view) else { return Ok(()) };
        let answers = ask_all(self.peers.client(), view, &peers).join_all().await;
        let responses: Vec<_> = answers.into_iter().flatten().map(|(_, it)| it).collect();
        match inherited(&responses, peers.len(), self.clock.wall()) {
            Some(spread_by) => self.store.note_spread(spread_by).await,
            None => Ok(()),
        }
    }

    /// Notes that the store is in use at `now`, if that is due.
    ///
    /// Also fails while some node has not yet reported whether the store is too old.
    pub async fn note_in_use(&self, now: WallMs) -> Result<(), StoreError> {
        if !self.data_status.read().is_checked() {
            return Err(StoreError::Unavailable);
        }
        let in_use = self.store.in_use()?;
        if is_note_due(in_use, now) {
            self.store.note_in_use(now).await?;
        } else if SetBack::is_due(in_use.unwrap_or_default(), self.store.set_back()?, now) {
            self.store.note_set_back(now).await?;
        }
        Ok(())
    }
}

/// Checks the age of the store, and then keeps its time in use up to date.
pub(crate) struct AgeKeeper {
    node: Arc<Node>,
    check: RestoreCheck,
}

impl AgeKeeper {
    /// Asks the nodes of `view` once, if the store has data and was not in use for a while.
    pub(crate) async fn start(node: Arc<Node>, view: &ClusterView) -> Self {
        let has_data = node.possession.inventory().is_some_and(|all| !all.is_empty());
        let spread_by = node.store.spread_by().ok().flatten();
        let set_back = node.store.set_back().ok().flatten();
        let times = UseTimes {
            set_back: set_back.map(|in_use| SetBack { in_use, spread_by }),
            in_use: node.store.in_use().ok().flatten().filter(|_| has_data),
            served: node.store.last_served().ok().flatten().filter(|_| has_data),
        };
        let stored = node.store.stored_recovery().unwrap_or_default();
        let (check, gap) = RestoreCheck::start(node.me, times, &stored, view, node.clock.wall());
        node.store.change_gap(|_| gap.clone());
        if gap.is_some_and(|gap| gap.is_fenced) {
            tracing::warn!("{FENCED}");
        }
        let mut keeper = Self { node, check };
        keeper.ask(view).await;
        keeper
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            if let Some(view) = self.node.view.load_full() {
                self.ask(&view).await;
                self.node.store.change_gap(|gap| Some(gap?.under(&view)));
                if let Err(error) = self.node.inherit(&view).await {
                    tracing::debug!(%error, "failed to record how far the other hosts have reaped");
                }
            }
            if let Err(error) = self.note_time().await {
                tracing::debug!(%error, "failed to record the store's last-use time");
            }
            tokio::time::sleep(AGE_INTERVAL).await;
        }
    }

    async fn note_time(&self) -> Result<(), StoreError> {
        let (node, now, status) =
            (&self.node, self.node.clock.wall(), *self.node.data_status.read());
        match status {
            DataStatus::Restored | DataStatus::Verified => node.note_in_use(now).await,
            DataStatus::Checking if is_note_due(node.store.last_served()?, now) => {
                node.store.note_served(now).await
            }
            DataStatus::Checking | DataStatus::Unverified => Ok(()),
        }
    }

    async fn ask(&mut self, view: &ClusterView) {
        let node = Arc::clone(&self.node);
        let mut asked = ask_all(node.peers.client(), view, &self.check.open(view));
        while let Some(answer) = asked.join_next().await {
            let Ok(Some((peer, response))) = answer else { continue };
            if self.check.on_response(peer, response, view, node.clock.wall()) {
                discard(&node, peer).await;
                node.store.change_gap(|_| None);
                break;
            }
        }
        let status = self.check.conclude(view, node.clock.mono(), node.clock.wall());
        node.can_vouch.store(self.check.can_vouch(view, node.clock.mono()), Ordering::Relaxed);
        let before = std::mem::replace(&mut *node.data_status.write(), status);
        if status == DataStatus::Unverified && before != status {
            tracing::warn!("{UNVERIFIED}");
        }
    }
}

fn ask_all(
    client: &PeerClient,
    view: &ClusterView,
    peers: &[NodeId],
) -> JoinSet<Option<(NodeId, HorizonResponse)>> {
    let mut asked = JoinSet::new();
    for peer in peers {
        let address = view.node(*peer).and_then(|info| info.addresses.storage.clone());
        asked.spawn(horizon_of(client.clone(), *peer, address));
    }
    asked
}

/// The horizon of a node; `None` if it does not respond.
pub(crate) async fn horizon_of(
    client: PeerClient,
    peer: NodeId,
    address: Option<String>,
) -> Option<(NodeId, HorizonResponse)> {
    let request = PeerRequest::get(address.as_deref()?, REAP_HORIZON_PATH, PROBE_TIMEOUT).to(peer);
    let answer = client.call(request).await.ok()?;
    let answer: HorizonResponse = serde_json::from_slice(&answer.into_success().ok()?.body).ok()?;
    Some((peer, answer))
}

/// Sets hints and records aside, and waits until both are empty. The hints go first: a start after
/// a crash in between finds the old records again.
async fn discard(node: &Node, peer: NodeId) {
    tracing::error!(
        host = host_name(peer),
        %peer,
        "this store comes from a snapshot that is older than the last tombstone purge, and may \
         have values that were deleted since; it is set aside and will be rebuilt from the other \
         nodes"
    );
    node.hints.discard_outdated();
    while !node.hints.totals().is_empty() || !node.hints.state().takes_writes() {
        tokio::time::sleep(AGENT_RETRY).await;
    }
    let life = node.store.life();
    node.store.discard_outdated();
    while node.store.life() == life || !node.store.state().takes_writes() {
        tokio::time::sleep(AGENT_RETRY).await;
    }
}
