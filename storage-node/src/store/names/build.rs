//! Building the index of a file that an earlier build has written, while the store serves. Each
//! step looks at one page in one short job on the writer.
//!
//! The first pass adds a row for each record that has none, or one with another state. If there are
//! then more rows than records, a second pass removes the others. Writes keep the rows of their own
//! records right meanwhile, so one look at each record is enough.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::codec::decode_record;
use tokio::sync::oneshot;

use super::super::Store;
use super::super::shared::StoreShared;
use super::super::tables::{META, NAMES, RECORDS};
use super::{COMPLETE_KEY, Progress, row, write_complete};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::WriteJob;
use crate::engine::{Newest, Snapshot, Tables};
use crate::limits::{NAMES_BUILD_BYTES, NAMES_BUILD_ROWS};

/// The result of looking at one page.
struct PageChanges {
    /// Rows to write, or to remove.
    changes: Vec<(Vec<u8>, Option<NameState>)>,
    next: Progress,
}

/// Looks at the page after `progress`.
fn look(tables: &dyn Snapshot, progress: &Progress) -> Result<PageChanges, EngineError> {
    match progress {
        Progress::Adding(after) => look_at_records(tables, after),
        Progress::Sweeping(after) => look_at_rows(tables, after),
        Progress::Complete => Ok(PageChanges { changes: Vec::new(), next: Progress::Complete }),
    }
}

fn look_at_records(tables: &dyn Snapshot, after: &Bytes) -> Result<PageChanges, EngineError> {
    let range = (Bound::Excluded(after.to_vec()), Bound::Unbounded);
    let records = tables.page(RECORDS, range, NAMES_BUILD_ROWS, NAMES_BUILD_BYTES)?;
    let mut changes = Vec::new();
    let Some(last) = records.last().map(|(key, _)| key.clone()) else {
        let is_even = tables.rows(NAMES)? == tables.rows(RECORDS)?;
        let next = if is_even { Progress::Complete } else { Progress::Sweeping(Bytes::new()) };
        return Ok(PageChanges { changes, next });
    };
    for (key, stored) in records {
        // The scrub removes records with a damaged key.
        let Ok(object) = ObjectKey::from_storage_key(&key) else { continue };
        // An unreadable record can have any state, so the listing has to look at it.
        let state = decode_record(&key, stored).map_or(NameState::Expires, |r| NameState::of(&r));
        let row_key = row::row_key(object.bucket(), object.key());
        let known = tables.get(NAMES, &row_key)?;
        if known.and_then(|value| row::decode(&row_key, &value)) != Some(state) {
            changes.push((row_key, Some(state)));
        }
    }
    Ok(PageChanges { changes, next: Progress::Adding(last) })
}

fn look_at_rows(tables: &dyn Snapshot, after: &Bytes) -> Result<PageChanges, EngineError> {
    let range = (Bound::Excluded(after.to_vec()), Bound::Unbounded);
    let rows = tables.page(NAMES, range, NAMES_BUILD_ROWS, NAMES_BUILD_BYTES)?;
    let mut changes = Vec::new();
    let Some(last) = rows.last().map(|(key, _)| key.clone()) else {
        return Ok(PageChanges { changes, next: Progress::Complete });
    };
    for (key, _) in rows {
        let record = match row::object_of(&key) {
            Some(object) => tables.get(RECORDS, &object.storage_key())?,
            None => None,
        };
        if record.is_none() {
            changes.push((key.to_vec(), None));
        }
    }
    Ok(PageChanges { changes, next: Progress::Sweeping(last) })
}

/// One step of the build.
pub(in crate::store) struct BuildJob {
    shared: Arc<StoreShared>,
    from: Progress,
    next: Progress,
    reply: Option<oneshot::Sender<Result<(), StoreError>>>,
}

impl BuildJob {
    /// The next step. After the first one the index of an empty store is complete.
    pub(in crate::store) fn new(shared: Arc<StoreShared>) -> Self {
        let from = shared.names.progress();
        Self { shared, next: from.clone(), from, reply: None }
    }
}

impl WriteJob for BuildJob {
    fn bytes(&self) -> usize {
        0
    }

    fn is_durable(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        // The file may have been replaced since.
        if self.shared.names.progress() != self.from {
            return Ok(());
        }
        if self.from == Progress::BEGIN {
            tables.remove(META, COMPLETE_KEY)?;
        }
        let PageChanges { changes, next } = look(tables, &self.from)?;
        for (key, state) in changes {
            match state {
                Some(state) => tables.put(NAMES, &key, &row::encode(&key, state))?,
                None => tables.remove(NAMES, &key)?,
            }
        }
        if next == Progress::Complete && self.from != next {
            write_complete(tables)?;
        }
        self.next = next;
        Ok(())
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        let Self { shared, from, next, reply } = *self;
        if committed.is_ok() && from != next {
            if next == Progress::Complete {
                tracing::info!("the index of names is complete");
            }
            shared.names.advance(&from, next);
        }
        if reply.is_some_and(|reply| reply.send(committed).is_err()) {
            tracing::trace!("the caller stopped waiting for a key index build step");
        }
    }
}

impl Store {
    /// True if listings may rely on the key index.
    pub fn has_names(&self) -> bool {
        self.shared.names.is_complete()
    }

    /// Takes the next step of building the index. Reads on the calling thread; not for the async
    /// runtime.
    ///
    /// On error, the step must be retried.
    pub(in crate::store) fn build_names(&self) -> Result<(), StoreError> {
        let mut job = BuildJob::new(Arc::clone(&self.shared));
        // The writer looks again, as anything may have changed. It then finds all pages in the
        // cache and does not wait for the disk.
        let seen = look(&Newest(self.engine.as_ref()), &job.from);
        seen.map_err(|error| self.read_failed(&error))?;
        let (reply, result) = oneshot::channel();
        job.reply = Some(reply);
        self.writer.submit(Box::new(job));
        result.blocking_recv().unwrap_or(Err(StoreError::Closed))
    }
}
