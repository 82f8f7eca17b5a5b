//! Performs the steps of [`dynamo_core::replica::feed::upkeep`]. A walk follows the key index, so it
//! reads nothing of other buckets.

use std::collections::BTreeSet;
use std::sync::Arc;

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::replica::feed::upkeep::{Duty, Step, Update, Walk, indexed_buckets};
use tokio::sync::Notify;

use super::table::InTransaction;
use crate::engine::error::StoreError;
use crate::engine::readers::read_ahead;
use crate::engine::writer::JobOptions;
use crate::limits::{BACKGROUND_READERS_MAX, FEED_WALK_BYTES, FEED_WALK_NAMES, FEED_WALK_ROWS};
use crate::store::Store;
use crate::store::expiries::{self, Schedule};
use crate::store::tables::RECORDS;

impl Store {
    /// Wakes the upkeep.
    pub fn feed_wake(&self) -> &Notify {
        &self.shared.feeds.wake
    }

    /// The buckets that have an index, or rows of a former one.
    pub fn feed_buckets(&self) -> BTreeSet<Bucket> {
        self.shared.feeds.buckets.load().as_deref().cloned().unwrap_or_default()
    }

    /// Must precede each addition to the partitions that `inventory` holds.
    pub async fn before_hold(&self, inventory: Arc<Inventory>) -> Result<(), StoreError> {
        if self.shared.feeds.are_none() {
            return Ok(());
        }
        let shared = Arc::clone(&self.shared);
        let forgotten = self.writer.run(JobOptions::DURABLE, move |tables| {
            indexed_buckets(&InTransaction(tables))?.iter().try_for_each(|bucket| {
                shared.change_feed(bucket, tables, |index, _| index.before_hold(&inventory))
            })
        });
        forgotten.await
    }

    /// True if the index of `bucket` needs no upkeep. Blocks; not for the async runtime.
    pub fn is_feed_built(&self, bucket: &Bucket, duty: &Duty) -> Result<bool, StoreError> {
        Ok(self.read_feed(bucket, |index| index.next_step(Some(duty)))?.is_none())
    }

    /// Takes the next step for the index of `bucket`. Blocks; not for the async runtime.
    pub fn step_feed(&self, bucket: &Bucket, duty: Option<&Duty>) -> Result<(), StoreError> {
        let opening = self.shared.feeds.opening();
        let (objects, update) = match self.read_feed(bucket, |index| index.next_step(duty))? {
            Some(Step::Walk(walk)) => {
                self.read_walk(bucket, walk).map(|(it, end)| (it, Some(end)))?
            }
            Some(Step::Update(update)) => (Vec::new(), Some(update)),
            None => (Vec::new(), None),
        };
        let has_rows = duty.is_some() || update.is_some();
        let (shared, bucket) = (Arc::clone(&self.shared), bucket.clone());
        let bytes = objects.iter().map(|object| 2 * object.key().len()).sum();
        let options = JobOptions { bytes, adds_values: bytes > 0, ..JobOptions::BUFFERED };
        let step = self.writer.run(options, move |tables| {
            if shared.feeds.opening() != opening {
                return Ok(());
            }
            if let Some(mut buckets) = shared.feeds.buckets.load().as_deref().cloned() {
                if has_rows {
                    buckets.insert(bucket.clone())
                } else {
                    buckets.remove(&bucket)
                };
                shared.feeds.buckets.store(Some(Arc::new(buckets)));
            }
            let has_timers = expiries::is_complete(tables)?;
            for object in &objects {
                let key = object.storage_key();
                let Some(stored) = tables.get(RECORDS, &key)? else { continue };
                // Consumers read an unreadable record from the other replicas.
                let record = shared.decode(&key, stored).unwrap_or_default();
                if !has_timers {
                    expiries::add_missing(
                        &key,
                        Schedule::of(&record),
                        shared.clock.wall(),
                        tables,
                    )?;
                }
                shared.note_in_feed((object, &record), tables)?;
            }
            let Some(update) = update else { return Ok(()) };
            shared.change_feed(&bucket, tables, |index, now| index.apply(update, now))
        });
        step.wait()
    }

    /// The next objects of a walk. This thread waits for their pages, so that the writer does not.
    fn read_walk(
        &self,
        bucket: &Bucket,
        walk: Walk,
    ) -> Result<(Vec<ObjectKey>, Update), StoreError> {
        let mut objects = self.objects_after(bucket, walk.after(), FEED_WALK_NAMES)?;
        let mut last = objects.last().map(|object| object.key().clone());
        objects.retain(|object| walk.includes(object));
        let keys: Vec<_> =
            objects.iter().take(FEED_WALK_ROWS).map(ObjectKey::storage_key).collect();
        if self.is_cold() {
            let records: Vec<_> = keys.iter().map(|key| (RECORDS, key.as_slice())).collect();
            read_ahead(self.engine.as_ref(), &records, BACKGROUND_READERS_MAX);
        }
        let (mut count, mut bytes) = (0, 0);
        for (object, key) in objects.iter().zip(&keys) {
            let stored = self.engine.get(RECORDS, key).map_err(|error| self.read_failed(&error))?;
            self.preload_feed(object);
            (count, bytes) = (count + 1, bytes + stored.map_or(0, |record| record.len()));
            if count == FEED_WALK_ROWS || bytes >= FEED_WALK_BYTES {
                last = Some(object.key().clone());
                break;
            }
        }
        objects.truncate(count);
        Ok((objects, walk.until(last)))
    }
}
