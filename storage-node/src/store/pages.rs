//! Reads a partition page by page, for another node or a backup. Every record is verified.
//! Unreadable records and fragments are left out and counted.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{TRANSFER_PAGE_BYTES_MAX, TRANSFER_PAGE_RECORDS_MAX};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::versions::record::Record;
use service_kit::disk::misses;

use super::Store;
use super::partitions::records_of;
use super::tables::RECORDS;
use crate::engine::KeyRange;
use crate::engine::error::StoreError;
use crate::limits::{BACKGROUND_READERS_MAX, PAGE_SAMPLE_PART};

/// The records to read.
#[derive(Debug)]
pub struct PageOf<'a> {
    /// The ring.
    pub view: &'a ClusterView,
    pub partition: PartitionId,
    /// Only objects of which this node must have a replica; `None` for all.
    pub for_node: Option<NodeId>,
}

#[derive(Debug, Default)]
pub struct PartitionPage {
    /// In scan order.
    pub records: Vec<(ObjectKey, Record)>,
    /// Records left out because they are unreadable.
    pub unreadable: u64,
    /// The last object that was read, if there may be more; `None` at the end.
    pub next: Option<ObjectKey>,
}

impl PartitionPage {
    /// Drops the second half of the page. False if the page has fewer than two records.
    pub fn halve(&mut self) -> bool {
        let kept = self.records.len() / 2;
        let Some((last, _)) = kept.checked_sub(1).and_then(|last| self.records.get(last)) else {
            return false;
        };
        self.next = Some(last.clone());
        self.records.truncate(kept);
        true
    }
}

impl Store {
    /// Reads the first page of `range` with several readers, if a sample from its start has to wait
    /// for the disk. One thread would wait for each leaf in turn. Keys are spread evenly, so the
    /// sample also tells how far the page reaches.
    pub(super) fn preload_page(&self, range: KeyRange) {
        let read = |range, parts| {
            let (rows, bytes) = (TRANSFER_PAGE_RECORDS_MAX, TRANSFER_PAGE_BYTES_MAX);
            // The read that this prepares reports errors.
            self.engine.page(RECORDS, range, rows / parts, bytes / parts).unwrap_or_default()
        };
        misses::take();
        let sample = read(range.clone(), PAGE_SAMPLE_PART);
        let position = |(key, _): &(Bytes, _)| key.first_chunk().copied().map(u128::from_be_bytes);
        let ends = sample.first().and_then(position).zip(sample.last().and_then(position));
        let Some((first, last)) = ends.filter(|(first, last)| first < last) else { return };
        if misses::take().count == 0 {
            return;
        }
        let step =
            (last - first).saturating_mul((PAGE_SAMPLE_PART / BACKGROUND_READERS_MAX) as u128);
        let starts = std::iter::successors(Some(last), |start| start.checked_add(step));
        let starts = starts.take(BACKGROUND_READERS_MAX);
        let key = |position: u128| position.to_be_bytes().to_vec();
        let parts: Vec<u128> = starts.filter(|start| range.contains(&key(*start))).collect();
        self.writer.readers().preload_blocking(&parts, |start| {
            let end = Bound::Excluded(key(start.saturating_add(step)));
            read((Bound::Included(key(*start)), end), BACKGROUND_READERS_MAX / 2);
        });
    }

    /// The page after `after`. Its limits of records and bytes include records that were read but
    /// not returned, so that no request takes long.
    pub fn partition_page(
        &self,
        of: &PageOf<'_>,
        after: Option<&ObjectKey>,
    ) -> Result<PartitionPage, StoreError> {
        let (start, to) = records_of(of.view.partitions(), of.partition);
        let mut from = match after {
            Some(object) => Bound::Excluded(object.storage_key()),
            None => start,
        };
        self.preload_page((from.clone(), to.clone()));
        let mut page = PartitionPage::default();
        loop {
            let range = (from, to.clone());
            let (rows_max, bytes_max) = (TRANSFER_PAGE_RECORDS_MAX, TRANSFER_PAGE_BYTES_MAX);
            let rows = self.engine.page(RECORDS, range, rows_max, bytes_max);
            let rows = rows.map_err(|error| self.read_failed(&error))?;
            let Some((last, _)) = rows.last() else {
                page.next = None;
                return Ok(page);
            };
            from = Bound::Excluded(last.to_vec());
            for (key, stored) in rows {
                let object = match ObjectKey::from_storage_key(&key) {
                    Ok(object) => object,
                    Err(error) => {
                        self.shared.lost(&key, &error.to_string());
                        page.unreadable += 1;
                        continue;
                    }
                };
                page.next = Some(object.clone());
                let wanted = |node| of.view.needs(node, of.partition, object.bucket());
                if !of.for_node.is_none_or(wanted) {
                    continue;
                }
                match self.shared.decode(&key, stored) {
                    Ok(record) if !self.shared.corrupt.has_fragment(&key) => {
                        page.records.push((object, record))
                    }
                    _ => page.unreadable += 1,
                }
            }
            // A page needs an object as its end. If it has none yet, it reads on.
            if page.next.is_some() {
                return Ok(page);
            }
        }
    }
}
