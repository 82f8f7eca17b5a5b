//! Prevents a store restored from an old snapshot from resurrecting deleted values
//! ([`dynamo_core::repair::reap::age`]). The node queries its peers before it starts serving, and
//! retries unresponsive peers in the background.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::id::NodeId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::recovery::Gap;
use dynamo_core::repair::messages::reap::{HorizonAnswer, REAP_HORIZON_PATH};
use dynamo_core::repair::reap::age::{AgeCheck, is_note_due};
use dynamo_core::time::{Mono, WallMs};
use http::StatusCode;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::{PeerClient, PeerRequest};
use tokio::task::JoinSet;

use crate::limits::{AGE_INTERVAL, AGENT_RETRY, PROBE_TIMEOUT, RESTORED_TIME};
use crate::node::Node;
use crate::store::StoreError;

const FENCED: &str = "the data of this host is older than the tombstone grace period, so it serves a \
    replicated bucket only once it is synced with the other regions; see `atoll region list`";

const UNVERIFIED: &str = "the data of this host is older than the tombstone grace period and may \
    contain deleted values, so it is not served until another host responds; start one, or remove \
    lost hosts with `atoll stage force-remove`";

impl Node {
    /// Refuses to give records to clients or peers while the store may be an old snapshot.
    pub(crate) fn check_verified(&self) -> Result<(), Problem> {
        if self.is_unverified.load(Ordering::Acquire) {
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
    pub(crate) fn horizon(&self) -> Result<HorizonAnswer, StoreError> {
        Ok(HorizonAnswer {
            horizon: self.store.horizon()?,
            clock: Some(self.clock.own_wall()),
            reaped_at: self.store.reaped_at()?,
            is_complete: self.is_age_checked.load(Ordering::Acquire)
                && !self.is_restored.load(Ordering::Acquire)
                && self.possession.inventory().is_some_and(|all| all.is_complete()),
        })
    }

    /// Notes that the store is in use at `now`, if that is due.
    ///
    /// Also fails while some node has not yet reported whether the store is too old.
    pub async fn note_in_use(&self, now: WallMs) -> Result<(), StoreError> {
        if !self.is_age_checked.load(Ordering::Acquire) {
            return Err(StoreError::Unavailable);
        }
        if is_note_due(self.store.in_use()?, now) {
            self.store.note_in_use(now).await?;
        }
        Ok(())
    }
}

/// Checks the age of the store, and then keeps its time in use up to date.
pub(crate) struct AgeKeeper {
    node: Arc<Node>,
    client: PeerClient,
    check: Option<AgeCheck>,
    responses: Vec<HorizonAnswer>,
    restored_until: Mono,
    grace_ms: Option<u64>,
}

impl AgeKeeper {
    /// Asks the nodes of `view` once, if the store has data and was not in use for a while.
    pub(crate) async fn start(node: Arc<Node>, client: PeerClient, view: &ClusterView) -> Self {
        let has_data = node.possession.inventory().is_some_and(|all| !all.is_empty());
        let in_use = node.store.in_use().ok().flatten().filter(|_| has_data);
        let stored = node.store.stored_recovery().unwrap_or_default();
        let served = node.store.last_served().ok().flatten().filter(|_| has_data).or(in_use);
        let gap = stored.gap_at_start(view, served, node.clock.wall());
        node.store.change_gap(|_| gap.clone());
        if gap.is_some_and(|gap| gap.is_fenced) {
            tracing::warn!("{FENCED}");
        }
        let check = in_use.and_then(|in_use| AgeCheck::start(node.me, in_use, node.clock.wall()));
        let check = check.zip(served).map(|(check, served)| check.served_until(served));
        let mut keeper = Self {
            node,
            client,
            check,
            responses: Vec::new(),
            restored_until: Mono(0),
            grace_ms: stored.grace_ms,
        };
        keeper.ask(view).await;
        keeper
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            if let Some(view) = self.node.view.load_full() {
                self.ask(&view).await;
                if view.links().next().is_none() {
                    // A region that is linked later must not bring the fence back.
                    self.node.store.change_gap(|gap| Some(Gap { is_fenced: false, ..gap? }));
                }
            }
            if let Err(error) = self.note_time().await {
                tracing::debug!(%error, "failed to record the store's last-use time");
            }
            tokio::time::sleep(AGE_INTERVAL).await;
        }
    }

    async fn note_time(&self) -> Result<(), StoreError> {
        let (node, now) = (&self.node, self.node.clock.wall());
        if self.check.is_none() {
            node.note_in_use(now).await
        } else if node.check_verified().is_ok() && is_note_due(node.store.last_served()?, now) {
            node.store.note_served(now).await
        } else {
            Ok(())
        }
    }

    async fn ask(&mut self, view: &ClusterView) {
        let node = Arc::clone(&self.node);
        let mut asked = JoinSet::new();
        for peer in self.check.iter().flat_map(|check| check.open(view)) {
            let address = view.node(peer).and_then(|info| info.addresses.storage.clone());
            asked.spawn(horizon_of(self.client.clone(), peer, address));
        }
        while let (Some(check), Some(answer)) = (&mut self.check, asked.join_next().await) {
            let Ok(Some((peer, response))) = answer else { continue };
            self.responses.push(response);
            let now = node.clock.wall();
            if check.on_horizon(peer, response.horizon, now)
                || check.should_rebuild(view, &self.responses, now)
            {
                self.check = None;
                discard(&node, peer).await;
                node.store.change_gap(|_| None);
            }
        }
        if self
            .check
            .as_ref()
            .is_some_and(|it| it.has_missed_round(&self.responses, node.clock.wall()))
        {
            self.restored_until = node.clock.deadline(RESTORED_TIME);
        }
        node.is_restored.store(node.clock.mono() < self.restored_until, Ordering::Release);
        self.check.take_if(|check| check.open(view).is_empty());
        node.is_age_checked.store(self.check.is_none(), Ordering::Release);
        let must_wait = self.check.as_ref().is_some_and(|it| it.must_wait(view, self.grace_ms));
        if !node.is_unverified.swap(must_wait, Ordering::AcqRel) && must_wait {
            tracing::warn!("{UNVERIFIED}");
        }
    }
}

/// The horizon of a node; `None` if it does not respond. An earlier release knows none.
pub(crate) async fn horizon_of(
    client: PeerClient,
    peer: NodeId,
    address: Option<String>,
) -> Option<(NodeId, HorizonAnswer)> {
    let request = PeerRequest::get(address.as_deref()?, REAP_HORIZON_PATH, PROBE_TIMEOUT).to(peer);
    let answer = client.call(request).await.ok()?;
    if answer.status == StatusCode::NOT_FOUND {
        return Some((peer, HorizonAnswer::default()));
    }
    let answer: HorizonAnswer = serde_json::from_slice(&answer.into_success().ok()?.body).ok()?;
    Some((peer, answer))
}

/// Sets hints and records aside, and waits until both are empty. The hints go first: a start after
/// a crash in between finds the old records again.
async fn discard(node: &Node, peer: NodeId) {
    tracing::error!(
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
