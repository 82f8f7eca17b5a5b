//! Sends records to all their replicas.

use std::time::Duration;

use atoll_client::{Cluster, MergedDocument};
use dynamo_core::id::StoreId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{FRAME_HEADER_BYTES_MAX, TRANSFER_PAGE_RECORDS_MAX};
use dynamo_core::repair::messages::partition::Page;
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::record::Record;

use crate::exit;
use crate::output::Failure;
use crate::retry::with_retries;

/// Maximum attempts to bring one page to a majority of its replicas.
const SHORT_ATTEMPTS_MAX: u32 = 8;

/// Pause between two of these attempts.
const SHORT_PAUSE: Duration = Duration::from_secs(2);

/// Bytes of a page of several records. It fits a frame even if it is all metadata, and escaped.
const PAGE_BYTES_MAX: usize = FRAME_HEADER_BYTES_MAX / 4;

/// Bytes of a clock entry or of a sibling without its value, in a frame.
const ITEM_BYTES: usize = 256;

/// Collects items up to the size of a page.
pub(super) struct Batch<T> {
    items: Vec<T>,
    bytes: usize,
}

impl<T> Batch<T> {
    pub(super) fn new() -> Self {
        Self { items: Vec::new(), bytes: 0 }
    }

    /// Returns the earlier items if this one does not fit beside them.
    pub(super) fn push(&mut self, item: T, bytes: usize) -> Option<Vec<T>> {
        let is_full =
            self.bytes + bytes > PAGE_BYTES_MAX || self.items.len() == TRANSFER_PAGE_RECORDS_MAX;
        let full = is_full.then(|| std::mem::replace(self, Self::new()).items);
        self.items.push(item);
        self.bytes += bytes;
        full
    }

    pub(super) fn finish(self) -> Vec<T> {
        self.items
    }
}

/// The size of a record in a page.
pub(super) fn bytes_of(object: &ObjectKey, record: &Record) -> usize {
    let items = record.clock().len() + record.sibling_count();
    object.key().len() + record.payload_bytes() + items * ITEM_BYTES
}

/// Returns the number of records that have reached only a majority of their replicas.
pub(in crate::archive) async fn send(
    cluster: &Cluster,
    records: impl IntoIterator<Item = (ObjectKey, Record)>,
) -> Result<u64, Failure> {
    let (mut batch, mut at_majority) = (Batch::new(), 0);
    for (object, record) in records {
        let bytes = bytes_of(&object, &record);
        if let Some(full) = batch.push((object, record), bytes) {
            at_majority += send_page(cluster, full).await?;
        }
    }
    Ok(at_majority + send_page(cluster, batch.finish()).await?)
}

async fn send_page(cluster: &Cluster, records: Vec<(ObjectKey, Record)>) -> Result<u64, Failure> {
    if records.is_empty() {
        return Ok(0);
    }
    let (ring, store, mut attempt) = (RingVersion::default(), StoreId(0), 1);
    let page = Page { ring, store, records, puts: [].into(), unreadable: 0, next: None };
    loop {
        let merged = with_retries(|| cluster.merge(&page)).await?;
        if merged.short == 0 {
            return Ok(merged.quorum);
        }
        if attempt == SHORT_ATTEMPTS_MAX {
            return Err(short(&merged));
        }
        attempt += 1;
        tokio::time::sleep(SHORT_PAUSE).await;
    }
}

fn short(merged: &MergedDocument) -> Failure {
    let failing: Vec<String> = merged
        .nodes
        .iter()
        .filter(|node| node.failed > 0)
        .map(|node| {
            let name = node.name.clone().unwrap_or_else(|| node.node.to_string());
            format!("{name}: {}", node.error.as_deref().unwrap_or("refused"))
        })
        .collect();
    let message = format!(
        "{} records did not reach a majority of their replicas ({}); run the restore again",
        merged.short,
        failing.join(", ")
    );
    Failure::new(exit::UNAVAILABLE, message)
}
