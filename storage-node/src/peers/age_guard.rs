//! The [check](RestoreCheck) of the store's age, which stands between the store and its peers. Records leave
//! for a node only after [`AgeGuard::admit`], which asks that node for its horizon unless an answer still counts.
//! [`crate::background::age`] begins the check, and acts on its result.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::restore::{ClockReading, DataStatus, RestoreCheck};
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use dynamo_core::time::Mono;
use parking_lot::{Mutex, MutexGuard, RwLock};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::{PeerClient, PeerRequest};
use service_kit::ring_watch::OwnStatus;
use service_kit::telemetry::hosts::host_name;
use service_kit::time::Clock;
use tokio::sync::Notify;

use super::sender::SendError;
use crate::limits::REFUSAL_MEMORY;

/// See [the module](self).
pub struct AgeGuard {
    client: PeerClient,
    clock: Clock,
    host: OwnStatus,
    check: Mutex<RestoreCheck>,
    /// Results of the check, so that requests need not take its lock.
    status: RwLock<DataStatus>,
    is_over: AtomicBool,
    can_vouch: AtomicBool,
    /// The peers that have refused a message as not ready, and when. They may be unable to ask this node.
    refusers: Mutex<BTreeMap<NodeId, Mono>>,
    /// The start of the process.
    pub(crate) started: Mono,
    /// Wakes the keeper.
    pub(crate) new_ring: Notify,
}

impl std::fmt::Debug for AgeGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AgeGuard").field("status", &self.status()).finish_non_exhaustive()
    }
}

impl AgeGuard {
    /// A guard whose check has not begun. The node serves no record before that, because it has no ring.
    pub fn new(client: PeerClient, clock: Clock, host: OwnStatus) -> Self {
        Self {
            client,
            started: clock.mono(),
            clock,
            host,
            check: Mutex::default(),
            status: DataStatus::Checking.into(),
            is_over: false.into(),
            can_vouch: false.into(),
            refusers: Mutex::default(),
            new_ring: Notify::new(),
        }
    }

    pub fn status(&self) -> DataStatus {
        *self.status.read()
    }

    /// True if the store may vouch for a damaged peer.
    pub(crate) fn can_vouch(&self) -> bool {
        self.can_vouch.load(Ordering::Relaxed)
    }

    /// Never hold it over an await. Call [`Self::conclude`] after a change.
    pub(crate) fn check(&self) -> MutexGuard<'_, RestoreCheck> {
        self.check.lock()
    }

    pub(crate) fn now(&self) -> ClockReading {
        // Read first, because a process takes the cluster's time before it says so.
        let is_cluster_time = self.host.known().has_majority_time();
        ClockReading { mono: self.clock.mono(), wall: self.clock.wall(), is_cluster_time }
    }

    /// Brings the status up to date, and returns it.
    pub(crate) fn conclude(&self, view: &ClusterView) -> DataStatus {
        let mut check = self.check();
        let now = self.now();
        let status = check.conclude(view, now);
        self.can_vouch.store(check.can_vouch(view, now.mono), Ordering::Relaxed);
        self.is_over.store(check.is_over(), Ordering::Relaxed);
        *self.status.write() = status;
        status
    }

    /// Asks `peer` for its horizon, and compares the store with it.
    pub(crate) async fn ask(
        &self,
        view: &ClusterView,
        peer: NodeId,
        timeout: Duration,
    ) -> Result<(), SendError> {
        let asked = self.now();
        self.compare(view, peer, horizon_of(&self.client, view, peer, timeout).await?, asked);
        Ok(())
    }

    /// Compares the store with the horizon of `peer`.
    pub(crate) fn compare(
        &self,
        view: &ClusterView,
        peer: NodeId,
        response: HorizonResponse,
        asked: ClockReading,
    ) {
        let is_proof = {
            let mut check = self.check();
            let had_proof = check.proof().is_some();
            check.on_response(peer, response, view, asked);
            !had_proof && check.proof().is_some()
        };
        if is_proof {
            self.conclude(view);
            tracing::error!(
                host = host_name(peer),
                %peer,
                "this store comes from a snapshot that is older than the last tombstone purge, and may \
                 have values that were deleted since; it is set aside and will be rebuilt from the other \
                 nodes"
            );
        }
    }

    /// Notes that `peer` has refused a message as not ready.
    pub(crate) fn on_refused(&self, peer: NodeId) {
        self.refusers.lock().insert(peer, self.clock.mono());
    }

    /// The peers that have done so lately.
    pub(crate) fn refusers(&self) -> Vec<NodeId> {
        let now = self.clock.mono();
        let mut refusers = self.refusers.lock();
        refusers.retain(|_, refused| now.since(*refused) < REFUSAL_MEMORY);
        refusers.keys().copied().collect()
    }

    /// Succeeds if the store may give records to `peer`.
    pub(crate) async fn admit(
        &self,
        view: &ClusterView,
        peer: NodeId,
        timeout: Duration,
    ) -> Result<(), SendError> {
        let may_share = || self.check().may_share_with(peer, self.clock.mono());
        if self.is_over.load(Ordering::Relaxed) || may_share() {
            return Ok(());
        }
        // Boxed because it would enlarge every request's future.
        let asked = Box::pin(self.ask(view, peer, timeout)).await;
        // The peer may have sent its horizon meanwhile.
        if may_share() { Ok(()) } else { asked.and(Err(SendError::Refused(unconfirmed()))) }
    }
}

/// The refusal of a node that [`AgeGuard::admit`] has not admitted.
pub(crate) fn unconfirmed() -> Problem {
    let detail = "the data of this host may come from an old snapshot, and the other host has not ruled that out";
    Problem::new(ErrorCode::NotReady, detail).outcome(Outcome::NotApplied)
}

/// Asks `peer` for its horizon.
pub(crate) async fn horizon_of(
    client: &PeerClient,
    view: &ClusterView,
    peer: NodeId,
    timeout: Duration,
) -> Result<HorizonResponse, SendError> {
    let address = view.node(peer).and_then(|info| info.addresses.storage.as_deref());
    let request =
        PeerRequest::get(address.ok_or(SendError::NoAddress)?, REAP_HORIZON_PATH, timeout);
    let response = client.call(request.to(peer)).await.map_err(SendError::Call)?;
    let body = response.into_success().map_err(SendError::Refused)?.body;
    serde_json::from_slice(&body)
        .map_err(|error| SendError::Refused(Problem::new(ErrorCode::BadJson, error.to_string())))
}
