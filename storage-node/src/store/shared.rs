//! State that the store shares with the jobs on the writer thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use dynamo_core::id::KeyHash;
use dynamo_core::key::ObjectKey;
use dynamo_core::operators::usage::tally::Footprint;
use dynamo_core::regions::recovery::Gap;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::decode_record;
use dynamo_core::versions::record::digest::RecordDigest;
use parking_lot::Mutex;
use service_kit::time::Clock;

use super::corrupt::CorruptKeys;
use super::expiries::{self, Schedule};
use super::feed::Feeds;
use super::names::NamesKeeper;
use super::outbox::Outbox;
use super::saved_puts::SavedPuts;
use super::tree::{Suspicion, TreeKeeper, leaf_of};
use super::usage::UsageKeeper;
use super::watchers::Watchers;
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::epoch::EpochKeeper;
use crate::metrics::StoreMetrics;

/// The shared state.
#[derive(Debug)]
pub(crate) struct StoreShared {
    pub(crate) clock: Clock,
    pub(crate) epochs: Arc<EpochKeeper>,
    pub(crate) corrupt: CorruptKeys,
    pub(crate) puts: Mutex<DedupCache>,
    pub(super) saved_puts: Mutex<SavedPuts>,
    pub(crate) tree: TreeKeeper,
    pub(crate) names: NamesKeeper,
    pub(super) usage: UsageKeeper,
    pub(crate) watchers: Arc<Watchers>,
    pub(super) feeds: Feeds,
    pub(crate) outbox: Outbox,
    /// See [`super::recovery`].
    pub(super) gap: Mutex<Option<Gap>>,
    pub(crate) metrics: StoreMetrics,
    /// Number of times that the file was replaced, see [`Store::life`](super::Store::life).
    pub(crate) life: Arc<AtomicU64>,
    /// Number of the fold of the tree whose blocks were preloaded last.
    pub(crate) tree_preloaded: AtomicU64,
    /// True if a read has found a damaged page.
    pub(crate) damaged: AtomicBool,
    /// True if the scrub has found that a record is missing for no known reason.
    pub(crate) vanished: AtomicBool,
    /// True if the file comes from an old snapshot and must be replaced.
    pub(crate) outdated: AtomicBool,
}

/// The values that the store derives from a record and keeps beside it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Derived {
    /// For the Merkle tree.
    pub(super) digest: RecordDigest,
    /// For the key index.
    pub(super) name: NameState,
    /// For the expiry index.
    pub(super) schedule: Schedule,
    /// For the counts of the buckets.
    pub(super) footprint: Option<Footprint>,
}

impl Derived {
    pub(super) fn of(record: &Record) -> Self {
        Self {
            digest: RecordDigest::of(record),
            name: NameState::of(record),
            schedule: Schedule::of(record),
            footprint: Footprint::of(record),
        }
    }
}

impl StoreShared {
    /// Updates the tree and the indexes for a record that the current transaction changes.
    /// `None` stands for no record, and in `before` also for an unreadable one. `key` is the
    /// storage key of `object`.
    pub(super) fn record_changed(
        &self,
        object: &ObjectKey,
        key: &[u8],
        before: Option<Derived>,
        after: Option<Derived>,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        let digest = |derived: Option<Derived>| derived.map(|derived| derived.digest);
        self.tree.change(key, object.bucket().as_str(), digest(before), digest(after));
        let schedule = |derived: Option<Derived>| derived.map(|it| it.schedule).unwrap_or_default();
        let schedules = (schedule(before), schedule(after));
        expiries::change((object, key), schedules, self.clock.wall(), tables)?;
        let footprint = |derived: Option<Derived>| derived?.footprint;
        self.usage.change(object, key, footprint(before), footprint(after), tables)?;
        let name = |derived: Option<Derived>| derived.map(|derived| derived.name);
        let is_new = before.is_none() && !self.corrupt.has(key);
        if before.is_none() && !is_new {
            // The part that the unreadable record had in the counts is unknown.
            self.usage.schedule_recount();
        }
        self.names.change(object, is_new, name(before), name(after), tables)
    }

    /// True if the file was not replaced since `life`. On the writer thread this stays true until
    /// the job has ended.
    pub(super) fn is_in_life(&self, life: u64) -> bool {
        self.life.load(Ordering::Acquire) == life
    }

    pub(super) fn show_corrupt(&self) {
        let keys = i64::try_from(self.corrupt.len()).unwrap_or(i64::MAX);
        self.metrics.corrupt_keys.set(keys);
    }

    /// Verifies and decodes a stored record. If it is unreadable, counts and logs it and ends the
    /// epoch, once per record.
    pub(super) fn decode(&self, key: &[u8], stored: Bytes) -> Result<Record, StoreError> {
        decode_record(key, stored).map_err(|error| {
            self.lost(key, &error.to_string());
            StoreError::Corrupt
        })
    }

    /// Notes that the record under `key` cannot be read.
    pub(super) fn lost(&self, key: &[u8], why: &str) {
        if !self.corrupt.note(key) {
            return;
        }
        self.tree.suspect(leaf_of(key), Suspicion::Unreadable);
        self.metrics.corrupt_records.inc();
        self.show_corrupt();
        let position = key.first_chunk().map_or(KeyHash(0), |p| KeyHash(u128::from_be_bytes(*p)));
        tracing::error!(?position, why, "a stored record is unreadable");
        self.epochs.end(0, "a record is unreadable");
    }
}
