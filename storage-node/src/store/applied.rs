//! The deduplication cache: the puts of the last minutes, of this node and of others that sent
//! theirs. It is cleared when the file is replaced, and [`super::saved_puts`] persists it.
//!
//! Not here: the cache itself and its rules ([`dynamo_core::versions::idempotency::cache`]).

use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::record::Record;
use parking_lot::MutexGuard;

use super::shared::StoreShared;
use super::{Store, StoreError};

impl StoreShared {
    pub(super) fn dedup_cache(&self) -> MutexGuard<'_, DedupCache> {
        let mut cache = self.puts.lock();
        cache.expire(self.clock.mono());
        cache
    }
}

impl Store {
    /// The version that this node remembers of a put to an object: one that the clock of `known`
    /// covers, or else any ([`dynamo_core::versions::idempotency::cache::PutsOf::get`]).
    pub fn applied_put(
        &self,
        put: PutId,
        object: &ObjectKey,
        known: &Record,
    ) -> Option<AppliedPut> {
        self.shared.dedup_cache().of(object.position()).get(put, known.clock())
    }

    /// Locks the cache.
    pub fn dedup_cache(&self) -> MutexGuard<'_, DedupCache> {
        self.shared.dedup_cache()
    }

    /// Remembers the puts in a record from another replica, and the puts in `told`.
    pub fn learn_puts(&self, object: &ObjectKey, record: &Record, told: &[(PutId, AppliedPut)]) {
        let (now, wall) = (self.shared.clock.mono(), self.shared.clock.wall());
        self.shared.dedup_cache().learn_at(object.position(), record, told, now, wall);
    }

    /// Updates the metrics of the cache. Called every second, so an idle node frees its memory too.
    pub fn show_dedup_cache(&self) {
        let (cache, metrics) = (self.shared.dedup_cache(), &self.shared.metrics);
        let window = cache.window(self.shared.clock.mono()).as_secs();
        metrics.idempotency_window.set(i64::try_from(window).unwrap_or(i64::MAX));
        let evicted = &metrics.idempotency_evicted;
        evicted.inc_by(cache.evictions().saturating_sub(evicted.get()));
        metrics.idempotency_bytes.set(i64::try_from(cache.bytes()).unwrap_or(i64::MAX));
    }

    /// The latest of the remembered puts that the stored record of `object` hides, at `most` so many.
    /// Blocks.
    pub fn hidden_puts(
        &self,
        object: &ObjectKey,
        most: usize,
    ) -> Result<Vec<(PutId, AppliedPut)>, StoreError> {
        if self.dedup_cache().of(object.position()).is_empty() {
            return Ok(Vec::new());
        }
        let record = match self.read(object) {
            Err(StoreError::Corrupt) => Record::default(),
            read => read?.unwrap_or_default(),
        };
        Ok(self.dedup_cache().of(object.position()).hidden_in(&record).take(most).collect())
    }

    /// The remembered puts that `record` reflects without naming them.
    pub fn superseded_puts(&self, object: &ObjectKey, record: &Record) -> Vec<(PutId, AppliedPut)> {
        self.shared.dedup_cache().of(object.position()).superseded(record)
    }
}
