//! The return of a region from snapshots.
//!
//! All hosts of such a region agree with each other, so [`crate::repair::reap::age`] notices nothing.
//! Only the other regions know of the tombstones that were removed since.
//!
//! 1. A store that starts after a pause has a [`Gap`]. Until that is closed, the store refuses to
//!    take part in removals, so the horizons of the other regions stand still.
//! 2. If no region has removed anything since the start of the gap, the store was merely down.
//! 3. Otherwise its region sends that horizon with its records. The receiver supersedes each version
//!    from before the horizon that it no longer has ([`without_removed`]).
//! 4. The gap is closed when the store has been compared in both directions. It stays open for the
//!    buckets that the comparisons have [omitted](super::mismatch::omitted).
//!
//! Step 3 relies on the receiver having had all such versions. So a store also refuses removals
//! while another region may lack some of its records.
//!
//! Nothing is wiped: region-local buckets stay, and only differences are transferred.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::by_bucket::BucketSet;
use crate::id::ClusterId;
use crate::key::Bucket;
use crate::limits::{REGION_REMOVAL_DELAY_MAX, TOMBSTONE_GRACE_MS_DEFAULT, TOMBSTONE_GRACE_MS_MIN};
use crate::membership::cluster_view::ClusterView;
use crate::regions::outbox::destinations;
use crate::repair::reap::spread::{Observation, SpreadLog};
use crate::time::WallMs;
use crate::versions::record::Record;

/// How far two regions have removed tombstones together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// The latest time at which a removed record was deleted or expired.
    pub died: WallMs,
    /// The time of the latest removal. A snapshot from during a network partition lacks deletes
    /// that are older than itself, so `died` alone does not show what it has missed.
    pub removed: WallMs,
}

impl Horizon {
    pub fn join(self, other: Self) -> Self {
        Self { died: self.died.max(other.died), removed: self.removed.max(other.removed) }
    }
}

/// A time in which a store was down, or which it has lost by a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The last time in use before it.
    pub since: WallMs,
    /// True if the store serves none of `buckets` that is replicated. A client could
    /// otherwise read a deleted value and write it again, or change a deleted CRDT.
    pub is_fenced: bool,
    /// The buckets that have not been synced since.
    pub buckets: BucketSet,
}

impl Gap {
    /// A gap in all buckets.
    pub fn new(since: WallMs, is_fenced: bool) -> Self {
        Self { since, is_fenced, buckets: BucketSet::all(true) }
    }

    /// True if a region with this horizon has removed tombstones that the store has never seen.
    pub fn has_missed(&self, horizon: Option<Horizon>) -> bool {
        horizon.is_some_and(|horizon| horizon.removed > self.since.plus(REGION_REMOVAL_DELAY_MAX))
    }

    /// True if the store must not serve `bucket`.
    pub fn fences(&self, view: &ClusterView, bucket: &Bucket) -> bool {
        self.is_fenced
            && *self.buckets.get(Some(bucket))
            && destinations(view, bucket).next().is_some()
    }

    /// The gap under a later ring. Without links it loses its fence, so that a region that is linked
    /// afterwards does not bring it back.
    #[must_use]
    pub fn under(self, view: &ClusterView) -> Self {
        Self { is_fenced: self.is_fenced && view.links().next().is_some(), ..self }
    }

    /// True if the fence covers more than some named buckets.
    pub fn fences_most(&self) -> bool {
        self.is_fenced && *self.buckets.get(None)
    }

    /// True if a comparison that leaves out `omitted` covers a part of the gap.
    pub fn exceeds(&self, omitted: &BucketSet) -> bool {
        !self.buckets.is_subset(omitted)
    }
}

/// What a store keeps on disk for the recovery of hosts and regions from snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub gap: Option<Gap>,
    /// The grace period of tombstones, once the worker has stated it.
    pub grace_ms: Option<u64>,
    /// A region has an entry once this store has sent it everything.
    pub horizons: BTreeMap<ClusterId, Horizon>,
    /// True while some region may lack records of this store.
    pub has_unsent: bool,
    #[serde(default, skip_serializing_if = "SpreadLog::is_empty")]
    pub spread: SpreadLog,
}

impl Recovery {
    /// The gap of a store that starts at `now`. It has no time `in_use` if it is empty, or if an
    /// earlier release has used it last.
    pub fn gap_at_start(
        &self,
        view: &ClusterView,
        in_use: Option<WallMs>,
        now: WallMs,
    ) -> Option<Gap> {
        let since = in_use?;
        let length = since.0.abs_diff(now.0);
        if length < TOMBSTONE_GRACE_MS_MIN {
            return self.gap.clone();
        }
        let is_long = length >= self.grace_ms.unwrap_or(TOMBSTONE_GRACE_MS_DEFAULT);
        let (since, was_fenced) =
            self.gap.as_ref().map_or((since, false), |gap| (gap.since, gap.is_fenced));
        Some(Gap::new(since, was_fenced || (is_long && view.links().next().is_some())))
    }

    /// True if the store may take part in a removal in `bucket`. A region that is still being
    /// filled must get no horizon: it lacks old versions that nobody has deleted.
    pub fn allows_removal(&self, view: &ClusterView, bucket: &Bucket) -> bool {
        destinations(view, bucket).all(|region| {
            self.gap.is_none() && !self.has_unsent && self.horizons.contains_key(&region)
        })
    }

    /// Notes the removal of a record of `bucket`.
    pub fn note_removal(&mut self, view: &ClusterView, bucket: &Bucket, removal: Horizon) {
        for region in destinations(view, bucket) {
            self.horizons.entry(region).and_modify(|horizon| *horizon = removal.join(*horizon));
        }
    }

    /// Applies an update from the worker.
    pub fn update(&mut self, update: &RecoveryUpdate) {
        self.grace_ms = update.grace_ms.or(self.grace_ms);
        let grace = Duration::from_millis(self.grace_ms.unwrap_or(TOMBSTONE_GRACE_MS_DEFAULT));
        update.observed.iter().for_each(|observation| self.spread.note(*observation, grace));
        self.has_unsent = update.has_unsent.unwrap_or(self.has_unsent);
        if let Some(gap) = self.gap.as_mut().filter(|gap| Some(gap.since) == update.closes_gap) {
            gap.buckets = gap.buckets.intersection(&update.omitted);
        }
        self.gap.take_if(|gap| gap.buckets.is_empty());
        if let Some((region, horizon)) = update.compared {
            let known = self.horizons.entry(region).or_default();
            *known = horizon.join(*known);
        }
    }
}

/// What a worker tells its store. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryUpdate {
    pub grace_ms: Option<u64>,
    pub has_unsent: Option<bool>,
    /// The start of the gap to close.
    pub closes_gap: Option<WallMs>,
    /// The buckets for which that gap stays open.
    pub omitted: BucketSet,
    /// A region that has received everything, with the [`horizon`] of this cluster for it. So a
    /// horizon outlives the hosts that have noted it.
    pub compared: Option<(ClusterId, Horizon)>,
    /// The settled times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub observed: Vec<Observation>,
}

/// The horizon of a cluster with these stores for `region`.
pub fn horizon<'a>(
    stores: impl IntoIterator<Item = &'a Recovery>,
    region: ClusterId,
) -> Option<Horizon> {
    stores
        .into_iter()
        .filter_map(|store| store.horizons.get(&region).copied())
        .reduce(Horizon::join)
}

/// The horizon of a cluster with these stores for any region, including forgotten ones.
pub fn overall_horizon<'a>(stores: impl IntoIterator<Item = &'a Recovery>) -> Option<Horizon> {
    stores.into_iter().flat_map(|store| store.horizons.values().copied()).reduce(Horizon::join)
}

/// The record to store for `restored`, which comes from a region that has missed removals up to
/// `horizon`. `here` is the join of a quorum of this region's replicas.
///
/// Versions are matched by their stamps, as a touch has the stamp of its value and a new dot.
pub fn without_removed(restored: Record, here: &Record, horizon: WallMs) -> Record {
    let kept = restored.without(|version| {
        version.stamp.wall() <= horizon && here.siblings().all(|own| own.stamp != version.stamp)
    });
    kept.sync(here)
}

/// True if a fenced store must refuse `incoming` for now. Generations start over when a tombstone
/// is removed, so the deleted value in `local` would win over a key that was created again.
pub fn must_wait(local: &Record, incoming: &Record) -> bool {
    local.generation() > incoming.generation()
        && local.latest_stamp() < incoming.latest_stamp()
        && !incoming.clock().descends(local.clock())
}
