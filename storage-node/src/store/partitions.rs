//! The durable inventory of partitions, and the deletion of partitions that do not belong here any
//! more. [`dynamo_core::repair::transfer`] decides when to do which.

use std::iter::repeat;
use std::ops::Bound;
use std::sync::Arc;

use dynamo_core::id::{KeyHash, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::Prefix;
use dynamo_core::repair::reap::must_end_epoch;
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::ring::Partitions;

use super::Store;
use super::meta::write_inventory;
use super::preload::{Access, Urgency};
use super::shared::{Derived, StoreShared};
use super::tables::RECORDS;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{KeyRange, Tables};
use crate::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX};

/// The keys of a partition's records.
pub(super) fn records_of(partitions: Partitions, partition: PartitionId) -> KeyRange {
    let (first, last) = partitions.range(partition);
    let to = match last.0.checked_add(1) {
        Some(end) => Bound::Excluded(end.to_be_bytes().to_vec()),
        None => Bound::Unbounded,
    };
    (Bound::Included(first.0.to_be_bytes().to_vec()), to)
}

/// A page of records of a partition that are to be deleted.
#[derive(Debug, Clone)]
pub struct DropPage {
    pub partition: PartitionId,
    /// The ring's size.
    pub partitions: Partitions,
    /// Only records of buckets with fewer copies than this; `None` for all.
    pub below: Option<u8>,
    /// The records.
    pub objects: Vec<ObjectKey>,
    /// The life of the store that the inventory is of, see [`Store::life`].
    pub life: u64,
    /// Set for the last page: the inventory after the deletion.
    pub last: Option<Inventory>,
}

/// The result of deleting a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Dropped {
    /// Records deleted.
    pub records: u64,
    /// True if no record is left to delete and the inventory says so.
    pub done: bool,
}

impl DropPage {
    fn apply(&self, shared: &StoreShared, tables: &mut dyn Tables) -> Result<Dropped, EngineError> {
        let mut records = 0;
        for object in &self.objects {
            records += u64::from(shared.remove(object, tables)?);
        }
        Ok(Dropped { records, done: self.end(shared, tables)? })
    }

    /// Writes the inventory if this is the last page and no record is left to delete. True if so.
    fn end(&self, shared: &StoreShared, tables: &mut dyn Tables) -> Result<bool, EngineError> {
        // If the file was replaced, its records are gone.
        let Some(inventory) = self.last.as_ref().filter(|_| shared.is_in_life(self.life)) else {
            return Ok(false);
        };
        let Self { partition, partitions, below, .. } = *self;
        if below.is_none() {
            let range = records_of(partitions, partition);
            let rows = tables.page(RECORDS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
            for (key, _) in rows {
                if ObjectKey::from_storage_key(&key).is_ok() {
                    // This record was written after the page was read.
                    return Ok(false);
                }
                tables.remove(RECORDS, &key)?;
                shared.forget(&key);
            }
        }
        let prefix = Prefix::of_partition(partitions, partition);
        let cleared = shared.tree.clear(prefix, below);
        if cleared > 0 {
            // These records had vanished before the deletion.
            tracing::warn!(
                partition = partition.0,
                leaves = cleared,
                "records of a dropped partition were missing"
            );
            shared.epochs.end(0, "records differ from the tree");
        }
        write_inventory(tables, &inventory.encode())?;
        Ok(true)
    }
}

impl StoreShared {
    /// Removes the record of `object` in the current transaction, and all that is remembered of it.
    /// True if there was one.
    pub(super) fn remove(
        &self,
        object: &ObjectKey,
        tables: &mut dyn Tables,
    ) -> Result<bool, EngineError> {
        let key = object.storage_key();
        let Some(stored) = tables.get(RECORDS, &key)? else { return Ok(false) };
        // The share of an unreadable record in the tree's sum is unknown, so its leaf is scrubbed.
        // `decode` has ended the epoch already.
        let record = self.decode(&key, stored).ok();
        if record.as_ref().is_some_and(|record| must_end_epoch(record, self.epochs.actor())) {
            self.epochs.end_in_order("a record that this node has written to is removed");
        }
        self.remove_row(object, record.as_ref().map(Derived::of), tables)?;
        Ok(true)
    }

    /// Removes a record whose counters the caller has accounted for.
    pub(super) fn remove_row(
        &self,
        object: &ObjectKey,
        before: Option<Derived>,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        let key = object.storage_key();
        tables.remove(RECORDS, &key)?;
        self.record_changed(object, &key, before, None, tables)?;
        self.change_feed(object.bucket(), tables, |index, _| index.on_removal(object.key()))?;
        self.remove_loss(&key, tables)?;
        self.forget(&key);
        Ok(())
    }

    /// Forgets all that is remembered of a removed record.
    fn forget(&self, key: &[u8]) {
        self.corrupt.heal(key);
        self.metrics.corrupt_keys.set(self.corrupt.len() as i64);
        if let Some(position) = key.first_chunk() {
            let position = KeyHash(u128::from_be_bytes(*position));
            self.dedup_cache().forget(position);
        }
    }
}

impl Store {
    /// Writes the inventory of partitions durably. It must describe the store in this `life`, see
    /// [`Store::life`].
    ///
    /// Also fails if the file was replaced in the meantime.
    pub async fn set_inventory(&self, inventory: &Inventory, life: u64) -> Result<(), StoreError> {
        let (shared, form) = (Arc::clone(&self.shared), inventory.encode());
        let bytes = form.depths.len() + form.buckets.len();
        let written = self.writer.run(JobOptions { bytes, ..JobOptions::DURABLE }, move |tables| {
            shared.is_in_life(life).then(|| write_inventory(tables, &form)).transpose()
        });
        written.await?.ok_or(StoreError::Unavailable)
    }

    /// Deletes a page of a partition. Records and tree change in one commit.
    pub async fn drop_page(&self, page: DropPage) -> Result<Dropped, StoreError> {
        self.preload(Urgency::Background, page.objects.iter().zip(repeat(Access::Remove))).await;
        let shared = Arc::clone(&self.shared);
        let bytes = page.objects.iter().map(|object| object.key().len()).sum();
        let options = JobOptions { bytes, is_durable: page.last.is_some(), adds_values: false };
        self.writer.run(options, move |tables| page.apply(&shared, tables)).await
    }

    /// The records of a partition that may be deleted, of one page from `cursor`, and the start of
    /// the next page.
    pub fn droppable(
        &self,
        partitions: Partitions,
        partition: PartitionId,
        below: Option<u8>,
        cursor: Option<Vec<u8>>,
    ) -> Result<(Vec<ObjectKey>, Option<Vec<u8>>), StoreError> {
        let (first, last) = partitions.range(partition);
        let page = self.scan(first, last, cursor)?;
        let classes = self.shared.tree.committed_classes();
        let drops = |object: &ObjectKey| {
            below.is_none_or(|below| classes.of(object.bucket().as_str()).n() < below)
        };
        let objects = page.records.into_iter().map(|(object, _)| object);
        Ok((objects.filter(drops).collect(), page.next))
    }
}
