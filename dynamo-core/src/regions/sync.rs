//! The messages that start comparisons and report on them, and the messages of
//! [recovery](super::recovery).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::recovery::{Gap, Horizon, Recovery, horizon};
use crate::by_bucket::BucketSet;
use crate::id::ClusterId;
use crate::repair::settling::messages::RegionProgress;
use crate::time::Mono;

/// `POST` of a [`SyncRequest`] to a router of another region. The response is a [`SyncState`].
pub const LINK_SYNC_PATH: &str = "/v1/link/sync";

/// Like [`LINK_RECORDS_PATH`](super::messages::LINK_RECORDS_PATH), for a region that has missed the
/// removals up to the parameter `horizon`.
pub const LINK_RESTORED_PATH: &str = "/v1/link/restored";

/// `POST` of a [`SyncRequest`] to a worker, which then compares its node with other regions.
pub const COMPARE_PATH: &str = "/v1/regions/compare";

/// `POST` of a [`SyncRequest`] to a worker, which passes it on to other regions. The response is
/// a [`SyncState`] for all of them, without horizons.
pub const CATCH_UP_PATH: &str = "/v1/regions/catch-up";

/// `POST` of a [`RecoveryUpdate`](super::recovery::RecoveryUpdate) to a storage node. The response is
/// a [`StoreReport`].
pub const RECOVERY_PATH: &str = "/v1/recovery";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    /// The other region; `None` for all.
    pub region: Option<ClusterId>,
    /// True to start a comparison, false only to ask.
    pub start: bool,
}

/// What a region reports to the region that asks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncState {
    /// See [`horizon()`].
    pub horizon: Option<Horizon>,
    /// See [`overall_horizon`](super::recovery::overall_horizon).
    pub overall: Option<Horizon>,
    /// See [`RegionStatus::is_sent`](super::messages::RegionStatus::is_sent).
    pub is_sent: bool,
    /// True if that excludes held-back buckets or refused records.
    pub is_partial: bool,
    /// The buckets that its last comparisons have [omitted](super::mismatch::omitted).
    pub omitted: BucketSet,
    /// True if the responding region does not serve some bucket, as it is recovering.
    pub is_fenced: bool,
    /// How far its sweeps have come; `None` before cluster version 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweeps: Option<RegionProgress>,
}

impl SyncState {
    /// The state of a region with these `gaps`, from the reports of the `others`.
    pub fn of_receiver(others: &[Self], gaps: &[Gap]) -> Self {
        Self {
            is_sent: others.iter().all(|other| other.is_sent) && !gaps.iter().any(Gap::fences_most),
            is_partial: others.iter().any(Self::lacks_records),
            is_fenced: gaps.iter().any(|gap| gap.is_fenced),
            ..Self::default()
        }
    }

    /// True if clients may return to the [receiver](Self::of_receiver).
    pub fn is_caught_up(&self) -> bool {
        self.is_sent && !self.is_fenced
    }

    /// True if the regions may differ, even once everything possible is sent.
    pub fn lacks_records(&self) -> bool {
        self.is_partial || self.is_fenced || !self.omitted.is_empty()
    }

    /// The horizon of a store that has sent everything to the reporting `region`.
    pub fn horizon_after_comparison(&self, stores: &[StoreReport], region: ClusterId) -> Horizon {
        let own = horizon(stores.iter().map(|store| &store.recovery), region);
        own.unwrap_or_default().join(self.inherited())
    }

    /// The horizon that the asking region takes over, once it has all records of the other. A
    /// region that replaces a lost one thus recognizes snapshots from before its own time.
    pub fn inherited(&self) -> Horizon {
        self.overall.filter(|_| self.is_sent && !self.lacks_records()).unwrap_or_default()
    }
}

/// True if `gap` may close for some buckets only, given the reports of all `others`. Such a store
/// inherits no horizon, so it would accept deleted values from a third region that is restored too.
pub fn may_close_partly(gap: &Gap, others: &[SyncState]) -> bool {
    others.len() == 1
        || others.iter().all(|other| gap.has_missed(other.horizon) && !other.is_fenced)
}

/// The wait of a region for the writes that it has missed during an outage.
///
/// Invariant: a region that responds is always waited for. It may have the writes of one that is lost.
#[derive(Debug)]
pub struct CatchUp {
    /// How long to wait for a region that does not respond.
    timeout: Duration,
    /// The regions that have started a comparison.
    started: BTreeSet<ClusterId>,
    /// When all regions last responded.
    last_contact: Mono,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CatchUpProgress {
    Waiting,
    Done,
    /// Some region stays unreachable, and the others have sent everything.
    TimedOut,
}

impl CatchUp {
    pub fn new(timeout: Duration, now: Mono) -> Self {
        Self { timeout, started: BTreeSet::new(), last_contact: now }
    }

    /// The next request about `region`. Starting a comparison again would discard the running one.
    pub fn request(&self, region: ClusterId) -> SyncRequest {
        SyncRequest { region: Some(region), start: !self.started.contains(&region) }
    }

    /// Takes the response about each linked region; `None` for one that is unreachable.
    pub fn on_responses(
        &mut self,
        responses: &[(ClusterId, Option<SyncState>)],
        now: Mono,
    ) -> CatchUpProgress {
        let reachable = || responses.iter().filter_map(|(id, state)| Some((*id, state.as_ref()?)));
        self.started.extend(reachable().map(|(region, _)| region));
        if reachable().count() == responses.len() {
            self.last_contact = now;
            if reachable().all(|(_, state)| state.is_caught_up()) {
                return CatchUpProgress::Done;
            }
        } else if now.since(self.last_contact) >= self.timeout
            && reachable().all(|(_, state)| state.is_sent)
        {
            return CatchUpProgress::TimedOut;
        }
        CatchUpProgress::Waiting
    }
}

/// The response of `/v1/regions/{name}/sync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncProgress {
    /// True if the other region has the writes of this one.
    pub sent: bool,
    /// True if this region has the writes of the other.
    pub received: bool,
    /// True if either direction excludes held-back buckets or refused records.
    pub partial: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreReport {
    pub recovery: Recovery,
    pub outboxes: BTreeMap<ClusterId, Backlog>,
    /// See [`SyncState::sweeps`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweeps: Option<RegionProgress>,
}

/// The outbox of one node for one region.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    pub waiting: u64,
    /// The age of the oldest write in its first page.
    pub lag_ms: u64,
}
