//! The number of objects and bytes of each bucket in this store. The counts are in memory and follow
//! each change of a record, so a put writes nothing for them.
//!
//! | module | subject |
//! |---|---|
//! | `saved` | the row in which the counts wait between a clean stop and the next start |
//! | `count` | counting the records in the background, if there is no such row |
//!
//! The records are also counted again after a failed commit, and after damage.
//!
//! Invariant: while nothing is being counted, the counts are those of the readable records.

mod count;
pub(super) mod saved;
#[cfg(test)]
pub(super) mod tests;

use std::collections::HashMap;

use bytes::Bytes;
use dynamo_core::id::KeyHash;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::operators::messages::usage::UsageDocument;
use dynamo_core::operators::usage::tally::{Amount, BucketTally, Footprint, SLICES, slice_of};
use dynamo_core::operators::usage::weight::Weights;
use parking_lot::Mutex;

use super::Store;
use super::tables::RECORDS;
use crate::engine::error::EngineError;
use crate::engine::{Engine, Newest, Tables};

/// Buckets that a store counts. Each takes 4 KiB of memory, and any put can make a new one. Further
/// buckets are left out of the list of buckets, which then says so.
pub const BUCKETS_COUNTED_MAX: usize = 10_000;

/// The counts of all buckets.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    buckets: HashMap<Bucket, BucketTally>,
    /// True once a bucket was left out. No bucket is added after that, as it may be that one.
    truncated: bool,
}

impl Tally {
    fn change(&mut self, object: &ObjectKey, before: Option<Footprint>, after: Option<Footprint>) {
        let (bucket, position) = (object.bucket(), object.position());
        if let Some(tally) = self.buckets.get_mut(bucket) {
            before.into_iter().for_each(|before| tally.remove(position, before));
            after.into_iter().for_each(|after| tally.add(position, after));
            if tally.is_empty() {
                self.buckets.remove(bucket);
            }
        } else if let Some(after) = after {
            self.truncated |= self.buckets.len() >= BUCKETS_COUNTED_MAX;
            if !self.truncated {
                self.buckets.entry(bucket.clone()).or_default().add(position, after);
            }
        }
    }
}

/// A count of all records that is in progress.
#[derive(Debug, Default)]
struct Recount {
    /// The records up to this storage key are counted.
    last: Bytes,
    tally: Tally,
}

#[derive(Debug, Default)]
struct Counts {
    /// The counts of all records. They may be a little off while there is a `recount`.
    whole: Option<Tally>,
    recount: Option<Recount>,
    /// True if the file may have a row of saved counts. The next change removes it.
    is_saved: bool,
}

impl Counts {
    /// The best counts there are, and the number of slices that they cover.
    fn best(&self) -> Option<(&Tally, usize)> {
        let partial = self.recount.as_ref().map(|Recount { last, tally }| {
            let position = last.first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes));
            (tally, slice_of(KeyHash(position)))
        });
        self.whole.as_ref().map(|whole| (whole, SLICES)).or(partial)
    }
}

/// The counts of one store.
#[derive(Debug)]
pub(crate) struct UsageKeeper(Mutex<Counts>);

impl UsageKeeper {
    pub(super) fn open(engine: &dyn Engine) -> Self {
        let whole = saved::read(&Newest(engine)).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to read the saved bucket counts");
            None
        });
        let is_known = whole.is_some();
        let keeper = Self(Mutex::new(Counts { whole, is_saved: is_known, recount: None }));
        if !is_known {
            keeper.reload(engine);
        }
        keeper
    }

    /// Has the records of an open file counted, unless there are none.
    pub(super) fn reload(&self, engine: &dyn Engine) {
        // The commit that removed the row may be lost.
        self.0.lock().is_saved = true;
        if engine.rows(RECORDS) == Ok(0) {
            let mut counts = self.0.lock();
            (counts.whole, counts.recount) = (Some(Tally::default()), None);
        } else {
            self.schedule_recount();
        }
    }

    /// Has the records counted again.
    pub(super) fn schedule_recount(&self) {
        self.0.lock().recount = Some(Recount::default());
    }

    /// Follows the change of a record in the current transaction. `None` stands for no record, or a
    /// deleted one. `key` is the storage key of `object`.
    pub(super) fn change(
        &self,
        object: &ObjectKey,
        key: &[u8],
        before: Option<Footprint>,
        after: Option<Footprint>,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        if before == after {
            return Ok(());
        }
        let mut counts = self.0.lock();
        if let Some(whole) = &mut counts.whole {
            whole.change(object, before, after);
        }
        if let Some(recount) = counts.recount.as_mut().filter(|recount| *key <= *recount.last) {
            recount.tally.change(object, before, after);
        }
        if std::mem::take(&mut counts.is_saved) { saved::remove(tables) } else { Ok(()) }
    }
}

impl Store {
    /// True while the records have to be counted.
    pub fn is_counting(&self) -> bool {
        self.shared.usage.0.lock().recount.is_some()
    }

    /// The objects of all buckets together.
    pub fn total_usage(&self) -> Amount {
        let (counts, now) = (self.shared.usage.0.lock(), self.shared.clock.wall());
        let buckets = counts.best().into_iter().flat_map(|(tally, _)| tally.buckets.values());
        buckets.fold(Amount::default(), |sum, bucket| sum.plus(bucket.living(now)))
    }

    /// The part of this store in the counts of the cluster. `weights` gets the number of slices that
    /// are counted. Computes for some milliseconds; not for the async runtime.
    pub fn usage(&self, weights: impl FnOnce(usize) -> Weights) -> UsageDocument {
        let (usage, now) = (&self.shared.usage.0, self.shared.clock.wall());
        let counts = usage.lock();
        let (counting, best) = (counts.recount.is_some(), counts.best());
        let (truncated, slices) = best.map_or((false, 0), |(tally, n)| (tally.truncated, n));
        let names: Vec<Bucket> =
            best.into_iter().flat_map(|(tally, _)| tally.buckets.keys().cloned()).collect();
        drop(counts);
        let weights = weights(slices);
        // The lock is taken for each bucket, so that the writer never waits for all of them.
        let share = |name| weights.share(name, usage.lock().best()?.0.buckets.get(name)?, now);
        let buckets = names.iter().filter_map(share).collect();
        UsageDocument { counting, truncated, coverage: weights.coverage(), buckets }
    }

    /// Frees the memory of the expiries that have passed.
    pub fn prune_usage(&self) {
        let (mut counts, now) = (self.shared.usage.0.lock(), self.shared.clock.wall());
        let Counts { whole, recount, .. } = &mut *counts;
        for tally in whole.iter_mut().chain(recount.as_mut().map(|recount| &mut recount.tally)) {
            tally.buckets.values_mut().for_each(|bucket| bucket.prune(now));
        }
    }
}
