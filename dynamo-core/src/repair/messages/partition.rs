//! Messages about whole partitions: the state of each in a store, reading one page by page, and the
//! steps by which a node takes one over or gives one up. They are sent by the background worker of
//! the node itself or of a node that copies from it. The order of the steps is in
//! [`crate::repair::transfer`].
//!
//! A node at place i of a preference list keeps the keys of buckets with more than i copies. So a
//! node may hold a partition only of some buckets.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId, StoreId};
use crate::key::{Bucket, NameError, ObjectKey};
use crate::limits::{PARTITIONS_MAX, REPLICAS_MAX, TRANSFER_PAGE_RECORDS_MAX};
use crate::repair::messages::tree::{ObjectDto, TreeState};
use crate::ring::{PartitionSet, RingVersion};
use crate::versions::messages::record::{RecordDto, record_from_wire, record_to_wire};
use crate::versions::messages::replica::{PutsByKey, RecentPuts};
use crate::versions::record::Record;
use crate::wire::frame::{FrameError, decode_frame, encode_frame};

/// `GET`; returns a [`PartitionsDocument`].
pub const PARTITIONS_PATH: &str = "/v1/partitions";

/// `POST` of a [`PageRequest`]; returns a frame ([`encode_page`]); [`page_path`] fills it in.
pub const PARTITION_PAGE_PATH: &str = "/v1/partitions/{partition}/page";

/// `POST` of a [`PartitionsRequest`]: the worker says that these are complete. The store notes it
/// durably and advertises them at once. 409 if the node does not want one of them under its ring,
/// or its ring is not that of the request.
pub const PARTITIONS_HOLD_PATH: &str = "/v1/partitions/hold";

/// `POST` of a [`PartitionsRequest`]: the store no longer holds the parts of these partitions that
/// the node does not need. It notes them durably as left over; the data stays. 409 as for hold, and
/// also if the node still needs the whole partition.
pub const PARTITIONS_RELEASE_PATH: &str = "/v1/partitions/release";

/// `POST` of a [`DropRequest`]; returns a [`DropResponse`]: deletes a page of the records that are
/// left over of a partition, neither needed nor held. 409 if nothing is left over, or the ring
/// differs.
pub const PARTITIONS_DROP_PATH: &str = "/v1/partitions/drop";

/// The path of a partition's pages.
pub fn page_path(partition: PartitionId) -> String {
    format!("{PARTITIONS_PATH}/{}/page", partition.0)
}

/// A message about partitions that breaks a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PartitionMessageError {
    /// Too many elements of one list.
    #[error("too many {0}")]
    TooMany(&'static str),
    /// Partitions out of order, or one of them twice.
    #[error("partitions must be unique and sorted")]
    Order,
    /// A partition that no ring has.
    #[error("there is no partition {0}")]
    Partition(u32),
    /// A depth that no bucket has.
    #[error("a partition is held from 1 to {REPLICAS_MAX}, not {0}")]
    Depth(u8),
    /// Not a name of an object.
    #[error(transparent)]
    Name(#[from] NameError),
}

/// The state of one partition in a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionInfo {
    pub partition: PartitionId,
    /// True if the node should have it under its ring, for at least one bucket.
    pub wanted: bool,
    /// It holds all buckets with at least so many copies; absent if there is no such number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_from: Option<u8>,
    /// True if there may be records that are neither needed nor held.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leftover: bool,
    /// Number of records, if it is known without a scan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
}

/// The partitions of a store. Partitions that it neither wants nor has any part of are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionsDocument {
    /// The ring that the node works with.
    pub ring: RingVersion,
    pub store: StoreId,
    /// Its present actor epoch.
    pub epoch: u64,
    /// State of its Merkle tree.
    pub tree: TreeState,
    /// The partitions, ascending.
    pub partitions: Vec<PartitionInfo>,
    /// The partitions that it holds of each bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<ByBucket<PartitionSet>>,
}

impl PartitionsDocument {
    /// Checks order and bounds.
    pub fn check(&self) -> Result<(), PartitionMessageError> {
        check_order(self.partitions.iter().map(|info| info.partition))?;
        let depths = self.partitions.iter().filter_map(|info| info.held_from);
        for depth in depths {
            if !(1..=REPLICAS_MAX).contains(&depth) {
                return Err(PartitionMessageError::Depth(depth));
            }
        }
        Ok(())
    }

    /// True if the store holds the partition of `bucket`, which has `n` copies.
    pub fn holds(&self, partition: PartitionId, bucket: Option<&Bucket>, n: u8) -> bool {
        match &self.buckets {
            Some(held) => held.get(bucket).contains(partition),
            None => self.get(partition).and_then(|info| info.held_from).is_some_and(|h| h <= n),
        }
    }

    /// The state of `partition`; `None` if the store neither wants nor has it. Only for a checked
    /// document.
    pub fn get(&self, partition: PartitionId) -> Option<&PartitionInfo> {
        let index = self.partitions.binary_search_by_key(&partition, |info| info.partition).ok()?;
        self.partitions.get(index)
    }
}

/// Partitions of one step, and the ring that the worker works with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionsRequest {
    pub ring: RingVersion,
    /// The partitions, ascending.
    pub partitions: Vec<PartitionId>,
    /// The buckets that were compared.
    #[serde(default = "all_buckets", skip_serializing_if = "is_all_buckets")]
    pub buckets: ByBucket<bool>,
}

fn all_buckets() -> ByBucket<bool> {
    ByBucket::all(true)
}

fn is_all_buckets(buckets: &ByBucket<bool>) -> bool {
    *buckets == all_buckets()
}

impl PartitionsRequest {
    /// Checks order and bounds.
    pub fn check(&self) -> Result<(), PartitionMessageError> {
        check_order(self.partitions.iter().copied())
    }
}

/// The partition of which a page is to be deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropRequest {
    /// The ring that the worker works with.
    pub ring: RingVersion,
    pub partition: PartitionId,
    /// The buckets whose records were pushed to their owners.
    #[serde(default = "all_buckets", skip_serializing_if = "is_all_buckets")]
    pub buckets: ByBucket<bool>,
}

/// Result of deleting a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropResponse {
    /// True if nothing is left over any more, and that is noted.
    pub done: bool,
    /// Records deleted by this request.
    pub dropped: u64,
    /// True if all records that are left are wanted for hints, or if the node has coordinated a write
    /// of the partition. The worker must push again before its next request.
    #[serde(default)]
    pub spared: bool,
}

/// Asks for one page of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    /// Only objects of which this node should have a replica; absent for all objects (a backup).
    #[serde(rename = "for", default, skip_serializing_if = "Option::is_none")]
    pub for_node: Option<NodeId>,
    /// End of the previous page; absent for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<ObjectDto>,
}

impl PageRequest {
    /// The message for the page after `after`.
    pub fn new(for_node: Option<NodeId>, after: Option<&ObjectKey>) -> Self {
        Self { for_node, after: after.map(ObjectDto::from) }
    }

    /// The name after which the page starts.
    pub fn after(&self) -> Result<Option<ObjectKey>, PartitionMessageError> {
        Ok(self.after.as_ref().map(ObjectKey::try_from).transpose()?)
    }
}

/// One page of a partition, in scan order ([`crate::repair::merkle::scan_order`]).
#[derive(Debug, Clone, PartialEq)]
pub struct Page {
    /// The ring that the source works with.
    pub ring: RingVersion,
    pub store: StoreId,
    /// The objects with their records.
    pub records: Vec<(ObjectKey, Record)>,
    /// Only in the pages of a transfer.
    pub puts: PutsByKey,
    /// Records that could not be read; they were left out.
    pub unreadable: u64,
    /// The end of this page, if there may be more; `None` at the end of the partition.
    pub next: Option<ObjectKey>,
}

#[derive(Serialize, Deserialize)]
struct PageDto {
    ring: RingVersion,
    store: StoreId,
    records: Vec<PageRecordDto>,
    #[serde(default)]
    unreadable: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<ObjectDto>,
}

#[derive(Serialize, Deserialize)]
struct PageRecordDto {
    bucket: String,
    key: usize,
    record: RecordDto,
    #[serde(default, skip_serializing_if = "RecentPuts::is_empty")]
    puts: RecentPuts,
}

/// Encodes a page as one frame.
///
/// Returns [`FrameError::HeaderTooLong`] if the metadata is too long for one frame.
pub fn encode_page(page: &Page) -> Result<Bytes, FrameError> {
    let mut parts = Vec::new();
    let mut records = Vec::with_capacity(page.records.len());
    for (object, record) in &page.records {
        parts.push(object.key().clone());
        let (record, values) = record_to_wire(record);
        parts.extend(values);
        let (bucket, key) = (object.bucket().to_string(), object.key().len());
        let puts = page.puts.get(object).cloned().unwrap_or_default();
        records.push(PageRecordDto { bucket, key, record, puts });
    }
    let dto = PageDto {
        ring: page.ring,
        store: page.store,
        records,
        unreadable: page.unreadable,
        next: page.next.as_ref().map(ObjectDto::from),
    };
    encode_frame(&dto, &parts)
}

/// Decodes a page.
pub fn decode_page(message: Bytes) -> Result<Page, FrameError> {
    let (dto, mut parts) = decode_frame::<PageDto>(message)?;
    if dto.records.len() > TRANSFER_PAGE_RECORDS_MAX {
        return Err(FrameError::Body);
    }
    let mut records = Vec::with_capacity(dto.records.len());
    let mut puts = PutsByKey::new();
    for item in dto.records {
        let bucket = item.bucket.parse().map_err(|_| FrameError::Body)?;
        let key = parts.take(item.key)?;
        let object = ObjectKey::new(bucket, key).map_err(|_| FrameError::Body)?;
        if !item.puts.is_empty() {
            puts.insert(object.clone(), item.puts);
        }
        records.push((object, record_from_wire(item.record, &mut parts)?));
    }
    parts.finish()?;
    let next = dto.next.as_ref().map(ObjectKey::try_from).transpose();
    Ok(Page {
        ring: dto.ring,
        store: dto.store,
        records,
        puts,
        unreadable: dto.unreadable,
        next: next.map_err(|_| FrameError::Body)?,
    })
}

fn check_order(partitions: impl Iterator<Item = PartitionId>) -> Result<(), PartitionMessageError> {
    let mut met = BTreeSet::new();
    for partition in partitions {
        if partition.0 >= PARTITIONS_MAX {
            return Err(PartitionMessageError::Partition(partition.0));
        }
        if met.last().is_some_and(|last| *last >= partition) {
            return Err(PartitionMessageError::Order);
        }
        met.insert(partition);
    }
    Ok(())
}
