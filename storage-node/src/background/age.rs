//! Prevents a store restored from an old snapshot from resurrecting deleted values
//! ([`dynamo_core::regions::restore`]). The node queries its peers before it starts serving, and
//! retries unresponsive peers in the background. The [guard](crate::peers::age_guard) has the state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::Bucket;
use dynamo_core::limits::AGE_ANSWER_LIFETIME;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::recovery::Gap;
use dynamo_core::regions::restore::{
    DataStatus, Inheritance, InheritedUse, RestoreCheck, UseTimes, predates_announcements,
    sources_of_spread, wait_of_empty_store,
};
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use dynamo_core::repair::reap::age::{SetBack, is_note_due};
use dynamo_core::time::WallMs;
use futures_util::future::join_all;
use http::Method;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::gate::PeerContext;
use service_kit::peer::{PeerRequest, ProcessRole};

use crate::last_copy::empty_horizon;
use crate::limits::{AGE_INTERVAL, AGENT_RETRY, SHORT_CALL_TIMEOUT};
use crate::node::Node;
use crate::peers::age_guard::{horizon_of, unconfirmed};
use crate::store::StoreError;

const FENCED: &str = "the data of this host is older than the tombstone grace period, so it serves a \
    replicated bucket only once it is synced with the other regions; see `atoll region list`";

const UNVERIFIED: &str = "the data of this host is older than the tombstone grace period and may \
    contain deleted values, so it is not served until another host with data responds; start one, or remove \
    lost hosts with `atoll stage force-remove`";

impl Node {
    /// Refuses to give records to clients or peers while the store may be an old snapshot.
    pub(crate) fn check_verified(&self) -> Result<(), Problem> {
        if self.age.status() == DataStatus::Unverified {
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

    fn has_data(&self) -> bool {
        // A store gets records and hints before it holds its first partition.
        self.possession.inventory().is_some_and(|all| !all.is_empty())
            || self.store.stats().records != Some(0)
            || !self.hints.totals().is_empty()
    }

    /// True if the store is empty, and the node uses no ring yet.
    fn is_new(&self) -> bool {
        self.view.load().is_none() && !self.has_data()
    }

    /// The remaining [wait of an empty store](wait_of_empty_store) whose first ring is `view`.
    pub(crate) fn remaining_wait(&self, view: Option<&ClusterView>) -> Duration {
        if !self.is_new() {
            return Duration::ZERO;
        }
        let wait = wait_of_empty_store(self.me, self.epochs.file().store_id, view);
        self.clock.remaining(self.age.started.plus(wait))
    }

    /// Refuses records during that wait.
    pub(crate) fn admit_writer(&self) -> Result<(), Problem> {
        if self.remaining_wait(None).is_zero() {
            return Ok(());
        }
        let problem = Problem::new(ErrorCode::NotReady, "this node is starting with a new store");
        Err(problem.outcome(Outcome::NotApplied))
    }

    /// Refuses a read by another node, or by a worker for the node `read_for`, until that has confirmed the store.
    pub(crate) async fn admit_reader(
        &self,
        caller: &PeerContext,
        read_for: Option<NodeId>,
    ) -> Result<(), Problem> {
        let stores_records = |role| matches!(role, ProcessRole::Storage | ProcessRole::Worker);
        let sender = caller.sender.filter(|it| stores_records(it.role)).map(|it| it.node);
        for reader in sender.into_iter().chain(read_for) {
            let view = self.ring()?;
            self.age.admit(&view, reader, SHORT_CALL_TIMEOUT).await.map_err(|_| unconfirmed())?;
        }
        Ok(())
    }

    /// Asks `peer` for its horizon while the store is not confirmed, because it may have learned a later one.
    pub(crate) async fn ask_again(&self, peer: NodeId) {
        let view = self.view.load_full().filter(|_| !self.age.status().is_checked());
        if let Some(view) = view {
            // The keeper asks a silent peer again, and the sender of a ping waits only so long.
            self.age.ask(&view, peer, SHORT_CALL_TIMEOUT / 2).await.ok();
        }
    }

    /// The response to the age check of a peer.
    pub(crate) fn horizon(&self) -> Result<HorizonResponse, StoreError> {
        if self.custody.is_waiting() {
            return Ok(empty_horizon(&self.clock));
        }
        let spread_by = self.store.spread_by()?;
        let status = self.age.status();
        let unchecked_since = self.age.check().unchecked_since();
        let paused = self.age.check().paused();
        let response = HorizonResponse {
            horizon: self.store.horizon()?,
            spread_by,
            is_uninformed: spread_by.is_none(),
            clock: Some(self.clock.own_wall()),
            reaped_at: self.store.reaped_at()?,
            is_complete: status == DataStatus::Verified
                && self.possession.inventory().is_some_and(|all| all.is_complete()),
            is_empty: self.possession.inventory().is_none_or(|all| all.is_empty()),
            is_damaged: false,
            is_checked: self.age.can_vouch(),
            // The first ring is used only after the first round of the check.
            is_unverified: self.view.load().is_none() || status == DataStatus::Unverified,
            unchecked_since,
            in_use: self.store.in_use()?,
            paused,
        };
        Ok(response.passing_on(self.age.check().proof()))
    }

    /// Gives the store a `spread_by` if it needs no source for it. Call it before the version is raised.
    pub(crate) async fn initialize_spread(&self, view: &ClusterView) {
        let file = self.epochs.file();
        let is_founder = view.is_founding_store(self.me, file.store_id);
        let has_data = self.possession.inventory().is_some_and(|all| !all.is_empty());
        if predates_announcements(file.cluster_version, is_founder, has_data)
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
        let ask = |peer: &NodeId| horizon_of(self.peers.client(), view, *peer, SHORT_CALL_TIMEOUT);
        let responses: Vec<_> =
            join_all(peers.iter().map(ask)).await.into_iter().flatten().collect();
        let recovery = self.store.stored_recovery().unwrap_or_default();
        let now = self.age.now();
        let inheritance = self.age.check().inherit(self.me, &responses, &recovery, view, now);
        let Some(Inheritance { last_use, pauses, spread_by }) = inheritance else { return Ok(()) };
        self.age.conclude(view);
        match last_use {
            Some(InheritedUse::Unchecked { in_use, served }) => {
                self.store.note_inherited_last_use(in_use, served).await?;
            }
            Some(InheritedUse::Future(in_use)) => self.store.note_in_use(in_use).await?,
            None => {}
        }
        if let Some(pauses) = pauses {
            self.store.note_pauses(pauses).await?;
        }
        self.note_spread(spread_by).await
    }

    /// Raises the `spread_by` of the store durably.
    pub(crate) async fn note_spread(&self, told: WallMs) -> Result<(), StoreError> {
        self.age.check().on_spread(Some(told));
        self.store.note_spread(told).await
    }

    /// Replaces the check of the store's age. Returns the gap that a start must note.
    fn begin_check(&self, times: UseTimes, view: &ClusterView) -> Option<Gap> {
        let stored = self.store.stored_recovery().unwrap_or_default();
        let (mut check, gap) = RestoreCheck::start(self.me, times, &stored, view, self.age.now());
        // An unreadable time must not count as an early one.
        check.on_spread(self.store.spread_by().unwrap_or(Some(WallMs(u64::MAX))));
        *self.age.check() = check;
        self.age.conclude(view);
        gap
    }

    /// Notes that the store takes part in a round at `now`. Fails while some node has yet to tell its horizon.
    pub(crate) async fn join_round(
        &self,
        view: &ClusterView,
        now: WallMs,
    ) -> Result<(), StoreError> {
        if !self.age.check().may_reap(view) {
            return Err(StoreError::Unavailable);
        }
        self.note_in_use(now).await
    }

    /// Notes that the store is in use at `now`, if that is due. Fails unless it is checked.
    async fn note_in_use(&self, now: WallMs) -> Result<(), StoreError> {
        // The clock may have been corrected since the last conclusion.
        let status = self.view.load().as_deref().map(|view| self.age.conclude(view));
        if !status.unwrap_or_else(|| self.age.status()).is_checked() {
            return Err(StoreError::Unavailable);
        }
        let pauses = self.age.check().pauses();
        self.store.note_pauses(pauses).await?;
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
    has_warned: bool,
}

impl AgeKeeper {
    /// Asks the nodes of `view` once, if the store has data and may not have been in use for a while.
    pub(crate) async fn start(node: Arc<Node>, view: &ClusterView) -> Self {
        let has_data = node.has_data();
        let spread_by = node.store.spread_by().ok().flatten();
        let set_back = node.store.set_back().ok().flatten();
        let times = UseTimes {
            set_back: set_back.map(|in_use| SetBack { in_use, spread_by }),
            in_use: node.store.in_use().ok().flatten().filter(|_| has_data),
            served: node.store.last_served().ok().flatten().filter(|_| has_data),
            pauses: node.store.pauses().unwrap_or_default(),
        };
        let gap = node.begin_check(times, view);
        node.store.change_gap(|_| gap.clone());
        if gap.is_some_and(|gap| gap.is_fenced) {
            tracing::warn!("{FENCED}");
        }
        let mut keeper = Self { node, has_warned: false };
        keeper.ask(view).await;
        keeper
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            if let Some(view) = self.node.view.load_full() {
                self.ask(&view).await;
                self.tell_refusers(&view).await;
                self.node.store.change_gap(|gap| Some(gap?.under(&view)));
                if let Err(error) = self.node.inherit(&view).await {
                    tracing::debug!(%error, "failed to record how far the other hosts have reaped");
                }
            }
            if let Err(error) = self.note_time().await {
                tracing::debug!(%error, "failed to record the store's last-use time");
            }
            // A new store must inherit at once, because unconfirmed peers refuse it until then.
            tokio::time::timeout(AGE_INTERVAL, self.node.age.new_ring.notified()).await.ok();
        }
    }

    /// Sends this store's horizon to the peers that may need it, but cannot open a connection to this node.
    async fn tell_refusers(&self, view: &ClusterView) {
        let refusers = self.node.age.refusers();
        if refusers.is_empty() {
            return;
        }
        let Ok(horizon) = self.node.horizon() else { return };
        let body = Bytes::from(serde_json::to_vec(&horizon).unwrap_or_default());
        let tell = async |peer: NodeId| {
            let address = view.node(peer)?.addresses.storage.as_deref()?;
            let request = PeerRequest::idempotent(
                Method::POST,
                address,
                REAP_HORIZON_PATH,
                SHORT_CALL_TIMEOUT,
            );
            self.node.peers.client().call(request.json(body.clone()).to(peer)).await.ok()
        };
        join_all(refusers.into_iter().map(tell)).await;
    }

    async fn note_time(&self) -> Result<(), StoreError> {
        let (node, now) = (&self.node, self.node.clock.wall());
        match node.age.status() {
            DataStatus::Restored | DataStatus::Verified => node.note_in_use(now).await,
            DataStatus::Checking if is_note_due(node.store.last_served()?, now) => {
                node.store.note_served(now).await
            }
            DataStatus::Checking | DataStatus::Unverified => Ok(()),
        }
    }

    async fn ask(&mut self, view: &ClusterView) {
        let (node, age) = (&self.node, &self.node.age);
        let open = age.check().open(node.me, view);
        join_all(open.into_iter().map(|peer| age.ask(view, peer, SHORT_CALL_TIMEOUT))).await;
        if age.check().proof().is_some() {
            // Hosts that were restored with this one must ask again before it has a new store.
            tokio::time::sleep(AGE_ANSWER_LIFETIME).await;
            discard(node).await;
            node.store.change_gap(|_| None);
            *age.check() = RestoreCheck::default();
        }
        let is_waiting = age.conclude(view) == DataStatus::Unverified;
        if is_waiting && !self.has_warned {
            tracing::warn!("{UNVERIFIED}");
        }
        self.has_warned = is_waiting;
    }
}

/// Sets hints and records aside, and waits until both are empty. The hints go first: a start after
/// a crash in between finds the old records again.
async fn discard(node: &Node) {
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
