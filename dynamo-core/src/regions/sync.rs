//! The messages that start comparisons and report on them, and the messages of
//! [recovery](super::recovery).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::recovery::{Horizon, Recovery};
use crate::id::ClusterId;

/// `POST` of a [`SyncRequest`] to a router of another region. The response is a [`SyncState`].
pub const LINK_SYNC_PATH: &str = "/v1/link/sync";

/// Like [`LINK_RECORDS_PATH`](super::messages::LINK_RECORDS_PATH), for a region that has missed the
/// removals up to the parameter `horizon`. It is a route of its own, so that earlier releases refuse it.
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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncState {
    /// See [`horizon`](super::recovery::horizon).
    pub horizon: Option<Horizon>,
    /// See [`overall_horizon`](super::recovery::overall_horizon).
    pub overall: Option<Horizon>,
    /// See [`RegionStatus::is_sent`](super::messages::RegionStatus::is_sent).
    pub is_sent: bool,
    /// True if that excludes held-back buckets or refused records.
    pub is_partial: bool,
}

impl SyncState {
    /// The horizon that the asking region takes over, once it has all records of the other. A
    /// region that replaces a lost one thus recognizes snapshots from before its own time.
    pub fn inherited(&self) -> Horizon {
        self.overall.filter(|_| self.is_sent && !self.is_partial).unwrap_or_default()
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
}

/// The outbox of one node for one region.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    pub waiting: u64,
    /// The age of the oldest write in its first page.
    pub lag_ms: u64,
}
