//! The durable inventory of partitions, and the deletion of partitions that do not belong here any
//! more. [`dynamo_core::repair::transfer`] decides when to do which.

use std::iter::repeat;
use std::ops::Bound;
use std::sync::Arc;

use dynamo_core::id::{KeyHash, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::Prefix;
use dynamo_core::repair::reap::must_end_epoch;
use dynamo_core::repair::transfer::{Inventory, StoredInventory};
use dynamo_core::ring::Partitions;
use tokio::sync::oneshot;

use super::Store;
use super::meta::write_inventory;
use super::preload::{Access, Urgency};
use super::shared::{Derived, StoreShared};
use super::tables::RECORDS;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::WriteJob;
use crate::engine::{KeyRange, Tables};
use crate::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX};

/// Writes the inventory, unless the file was replaced meanwhile.
struct InventoryJob {
    shared: Arc<StoreShared>,
    life: u64,
    form: StoredInventory,
    refused: bool,
    reply: oneshot::Sender<Result<(), StoreError>>,
}

impl WriteJob for InventoryJob {
    fn bytes(&self) -> usize {
        self.form.depths.len() + self.form.buckets.len()
    }

    fn is_durable(&self) -> bool {
        true
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        self.refused = !self.shared.is_in_life(self.life);
        if self.refused {
            return Ok(());
        }
        write_inventory(tables, &self.form)
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        let refused = self.refused.then_some(StoreError::Unavailable);
        if self.reply.send(committed.and(refused.map_or(Ok(()), Err))).is_err() {
            tracing::trace!("the caller stopped waiting for the inventory to be written");
        }
    }
}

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

/// Deletes a page of a partition.
struct DropJob {
    shared: Arc<StoreShared>,
    page: DropPage,
    reply: oneshot::Sender<Result<Dropped, StoreError>>,
    dropped: Dropped,
}

impl DropJob {
    /// Writes the inventory if no record is left to delete.
    fn end(&mut self, inventory: &Inventory, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let DropPage { partition, partitions, below, .. } = self.page;
        if below.is_none() {
            let range = records_of(partitions, partition);
            let rows = tables.page(RECORDS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
            for (key, _) in rows {
                if ObjectKey::from_storage_key(&key).is_ok() {
                    // This record was written after the page was read.
                    return Ok(());
                }
                tables.remove(RECORDS, &key)?;
                self.shared.forget(&key);
            }
        }
        let prefix = Prefix::of_partition(partitions, partition);
        let cleared = self.shared.tree.clear(prefix, below);
        if cleared > 0 {
            // These records had vanished before the deletion.
            tracing::warn!(
                partition = partition.0,
                leaves = cleared,
                "records of a dropped partition were missing"
            );
            self.shared.epochs.end(0, "records differ from the tree");
        }
        write_inventory(tables, &inventory.encode())?;
        self.dropped.done = true;
        Ok(())
    }
}

impl WriteJob for DropJob {
    fn bytes(&self) -> usize {
        self.page.objects.iter().map(|object| object.key().len()).sum()
    }

    fn is_durable(&self) -> bool {
        self.page.last.is_some()
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        for object in &self.page.objects {
            self.dropped.records += u64::from(self.shared.remove(object, tables)?);
        }
        match self.page.last.take() {
            None => Ok(()),
            // The file was replaced, so its records are gone.
            Some(_) if !self.shared.is_in_life(self.page.life) => Ok(()),
            Some(inventory) => self.end(&inventory, tables),
        }
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        if self.reply.send(committed.map(|()| self.dropped)).is_err() {
            tracing::trace!("the caller stopped waiting for a partition to be dropped");
        }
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
        let before = record.as_ref().map(Derived::of);
        tables.remove(RECORDS, &key)?;
        self.record_changed(object, &key, before, None, tables)?;
        self.forget(&key);
        Ok(true)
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
        let (reply, result) = oneshot::channel();
        let (shared, form) = (Arc::clone(&self.shared), inventory.encode());
        self.writer.submit(Box::new(InventoryJob { shared, life, form, refused: false, reply }));
        result.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Deletes a page of a partition. Records and tree change in one commit.
    pub async fn drop_page(&self, page: DropPage) -> Result<Dropped, StoreError> {
        self.preload(Urgency::Background, page.objects.iter().zip(repeat(Access::Remove))).await;
        let (reply, result) = oneshot::channel();
        let (shared, dropped) = (Arc::clone(&self.shared), Dropped::default());
        self.writer.submit(Box::new(DropJob { shared, page, reply, dropped }));
        result.await.unwrap_or(Err(StoreError::Closed))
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
