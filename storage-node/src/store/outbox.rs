//! The keys that wait to be sent to other regions ([`dynamo_core::regions::outbox`]). A row is written
//! in the commit of its put. A cluster without links has no rows.

use std::ops::Bound;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::ClusterId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{OUTBOX_PAGE_ROWS_MAX, OUTBOX_ROWS_MAX};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::messages::{OutboxPage, Waiting};
use dynamo_core::regions::outbox::{Lane, Row, destinations, page_len, row_key};
use dynamo_core::repair::messages::tree::ObjectDto;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::RecentPuts;
use dynamo_core::versions::record::Record;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::Store;
use super::shared::StoreShared;
use super::tables::OUTBOX;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Rows, Tables};
use crate::limits::{OUTBOX_COUNTED_MAX, OUTBOX_PUTS_MARGIN};

/// The state of the outbox that is not on disk.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The ring, if it has links.
    pub(super) linked: ArcSwapOption<ClusterView>,
    /// Notified after a commit that has written a row.
    pub(super) written: Notify,
}

impl StoreShared {
    /// Notes that a client's write has left `record` under `key`, the storage key of `object`. True
    /// if a region waits for it.
    pub(super) fn note_for_regions(
        &self,
        (object, key): (&ObjectKey, &[u8]),
        record: &Record,
        tables: &mut dyn Tables,
    ) -> Result<bool, EngineError> {
        let linked = self.outbox.linked.load();
        let Some(view) = linked.as_deref().filter(|_| !record.is_empty()) else { return Ok(false) };
        let (written, mut is_noted) = (Row::of_write(record, self.clock.wall()), false);
        for region in destinations(view, object.bucket()) {
            let key = row_key(region, Lane::Fresh, key);
            let before = tables.get(OUTBOX, &key)?.map(|bytes| Row::decode(&bytes));
            let row = written.after(before).encode();
            if before.is_some() {
                tables.put(OUTBOX, &key, &row)?;
            } else if tables.rows(OUTBOX)? < OUTBOX_ROWS_MAX {
                tables.insert(OUTBOX, &key, &row)?;
            } else {
                self.metrics.outbox_overflows.inc();
            }
            is_noted = true;
        }
        Ok(is_noted)
    }
}

/// The responses of a region for the rows of one page.
#[derive(Debug)]
pub struct Answered {
    pub region: ClusterId,
    pub lane: Lane,
    pub read_at: WallMs,
    /// Each row as it was read, and true if the region has refused it.
    pub rows: Vec<(ObjectKey, Row, bool)>,
}

impl Answered {
    fn apply(&self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let Self { region, lane, read_at, rows } = self;
        for (object, sent, is_refused) in rows {
            let record_key = object.storage_key();
            let key = row_key(*region, *lane, &record_key);
            let Some(row) = tables.get(OUTBOX, &key)? else { continue };
            tables.remove(OUTBOX, &key)?;
            let left = Row::decode(&row).after_answer(*lane, *sent, *is_refused, *read_at);
            if let Some((lane, row)) = left {
                tables.put(OUTBOX, &row_key(*region, lane, &record_key), &row.encode())?;
            }
        }
        Ok(())
    }
}

impl Store {
    /// From now on, writes get rows for the links of `view`.
    pub fn follow_links(&self, view: &ClusterView) {
        let has_links = view.links().next().is_some();
        self.shared.outbox.linked.store(has_links.then(|| Arc::new(view.clone())));
    }

    /// Ends after the next commit that writes a row.
    pub fn outbox_written(&self) -> Notified<'_> {
        self.shared.outbox.written.notified()
    }

    /// Removes or moves the rows that a region has answered for.
    ///
    /// On error, the rows are kept.
    pub async fn answer_outbox(&self, answered: Answered) -> Result<(), StoreError> {
        let bytes = answered.rows.iter().map(|(object, ..)| object.key().len()).sum();
        // A row that comes back after a crash is only sent again.
        let options = JobOptions { bytes, ..JobOptions::BUFFERED };
        self.writer.run(options, move |tables| answered.apply(tables)).await
    }

    fn outbox_rows(
        &self,
        from: Bound<Vec<u8>>,
        region: ClusterId,
        last: Lane,
        most: usize,
    ) -> Result<Rows, StoreError> {
        let mut end = row_key(region, last, &[]);
        if let Some(lane) = end.last_mut() {
            *lane += 1;
        }
        let rows = self.engine.page(OUTBOX, (from, Bound::Excluded(end)), most, usize::MAX);
        rows.map_err(|error| self.read_failed(&error))
    }

    /// The rows of a lane behind `after`, for so many `bytes` of records. Blocks.
    pub fn outbox_page(
        &self,
        region: ClusterId,
        lane: Lane,
        after: Option<&ObjectKey>,
        bytes: usize,
    ) -> Result<OutboxPage, StoreError> {
        let (read_at, start) = (self.shared.clock.wall(), row_key(region, lane, &[]).len());
        let from = row_key(region, lane, &after.map(ObjectKey::storage_key).unwrap_or_default());
        let found = self.outbox_rows(Bound::Excluded(from), region, lane, OUTBOX_PAGE_ROWS_MAX)?;
        let waiting = |(key, row): &(bytes::Bytes, bytes::Bytes)| {
            let object = ObjectKey::from_storage_key(key.get(start..)?).ok()?;
            Some(Waiting(ObjectDto::from(&object), Row::decode(row)))
        };
        let mut rows: Vec<Waiting> = found.iter().filter_map(waiting).collect();
        let length = page_len(rows.iter().map(|Waiting(_, row)| *row), bytes);
        let has_more = length < rows.len() || found.len() == OUTBOX_PAGE_ROWS_MAX;
        rows.truncate(length);
        let next = rows.last().filter(|_| has_more).map(|Waiting(object, _)| object.clone());
        let (waiting, has_gap) = (self.outbox_count(region)?, self.gap().is_some());
        let puts = rows.iter().map(|row| self.unsent_puts(row)).collect();
        Ok(OutboxPage { rows, puts, next, read_at, waiting, has_gap })
    }

    fn unsent_puts(&self, Waiting(object, row): &Waiting) -> RecentPuts {
        let Ok(object) = ObjectKey::try_from(object) else { return RecentPuts::default() };
        let (now, wall) = (self.shared.clock.mono(), self.shared.clock.wall());
        let age = wall.since(row.since).saturating_add(OUTBOX_PUTS_MARGIN);
        RecentPuts(self.dedup_cache().of(object.position()).unsent(age, now))
    }

    /// The rows of one region, or of all regions if there are several and it has very many.
    fn outbox_count(&self, region: ClusterId) -> Result<u64, StoreError> {
        let all = self.engine.rows(OUTBOX).map_err(|error| self.read_failed(&error))?;
        let linked = self.shared.outbox.linked.load();
        if all == 0 || linked.as_deref().is_some_and(|view| view.links().count() == 1) {
            return Ok(all);
        }
        let from = Bound::Included(row_key(region, Lane::Fresh, &[]));
        let counted = self.outbox_rows(from, region, Lane::Refused, OUTBOX_COUNTED_MAX)?.len();
        Ok(if counted == OUTBOX_COUNTED_MAX { all } else { counted as u64 })
    }
}
