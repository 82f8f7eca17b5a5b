//! Counting the records while the store serves. Each step reads one page in one short job on the
//! writer, so no record changes meanwhile. Later changes of counted records are followed.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::operators::usage::tally::Footprint;
use dynamo_core::versions::record::codec::decode_record;

use super::UsageKeeper;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Newest, Rows, Snapshot};
use crate::limits::{NAMES_BUILD_BYTES, NAMES_BUILD_ROWS};
use crate::store::Store;
use crate::store::tables::RECORDS;

fn page_after(tables: &dyn Snapshot, last: &Bytes) -> Result<Rows, EngineError> {
    let range = (Bound::Excluded(last.to_vec()), Bound::Unbounded);
    tables.page(RECORDS, range, NAMES_BUILD_ROWS, NAMES_BUILD_BYTES)
}

impl UsageKeeper {
    /// The storage key up to which the records are counted; `None` if all are.
    fn last_counted(&self) -> Option<Bytes> {
        self.0.lock().recount.as_ref().map(|recount| recount.last.clone())
    }

    /// Counts the page after `last`, unless the count restarted meanwhile.
    fn count(&self, last: &Bytes, page: Rows) {
        let mut counts = self.0.lock();
        let Some(recount) = counts.recount.as_mut().filter(|recount| recount.last == *last) else {
            return;
        };
        if page.is_empty() {
            counts.whole = counts.recount.take().map(|recount| recount.tally);
            tracing::info!("finished counting the objects in all buckets");
            return;
        }
        for (key, stored) in page {
            // The scrub deals with records that cannot be read.
            if let (Ok(object), Ok(record)) =
                (ObjectKey::from_storage_key(&key), decode_record(&key, stored))
            {
                recount.tally.change(&object, None, Footprint::of(&record));
            }
            recount.last = key;
        }
    }
}

impl Store {
    /// Takes the next step of counting the records. Reads on the calling thread; not for the async
    /// runtime.
    ///
    /// On error, the step must be retried.
    pub fn count_records(&self) -> Result<(), StoreError> {
        let Some(last) = self.shared.usage.last_counted() else { return Ok(()) };
        // The writer then finds the page in the cache, and does not wait for the disk.
        let read = page_after(&Newest(self.engine.as_ref()), &last);
        read.map_err(|error| self.read_failed(&error))?;
        let shared = Arc::clone(&self.shared);
        // If the commit fails, the file is reopened and the count restarts.
        let counted = self.writer.run(JobOptions::BUFFERED, move |tables| {
            let usage = &shared.usage;
            if let Some(last) = usage.last_counted() {
                usage.count(&last, page_after(tables, &last)?);
            }
            Ok(())
        });
        counted.wait()
    }
}
