//! Replicas kept for other nodes, in a file of their own (paper section 4.6). So hints never wait
//! for the main file, and deleting one file drops all of them.
//!
//! Invariants: a hint is removed only if it has not changed since it was delivered. If the file is
//! at its cap, it drops and counts new hints, and the write goes on without them. There is one hint
//! per object and target.

mod accounts;
pub mod form;
mod jobs;
mod redirect;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::HINT_BATCH_MAX;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::replica::accept::has_values;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::record::Record;
use service_kit::time::Clock;
use tokio::sync::{RwLock, oneshot};

use self::accounts::{Accounts, HintsSuccessor};
use self::form::{Hint, decode_entry, decode_hint, from_index_key, parse_hint_key};
use self::jobs::KeepJob;
pub use self::redirect::Redirect;
use super::{EngineKind, open_engine};
use crate::engine::KeyRange;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::readers::{Readers, Urgency};
use crate::engine::timed::Ages;
use crate::engine::writer::{JobOptions, Location, NoHook, Queued, Writer, WriterParts};
use crate::engine::{Engine, TableId};
use crate::limits::{HINT_CACHE_BYTES, SCAN_BYTES_MAX, SCAN_ROWS_MAX};
use crate::metrics::{FileMetrics, HintMetrics};

/// Hints by object and target, see [`self::form`].
pub(crate) const HINTS: TableId = TableId(0);
/// Their index by target.
pub(crate) const BY_TARGET: TableId = TableId(1);

const TABLES: &[&str] = &["hints", "by_target"];

/// Name of the hint file in the data directory.
pub const HINTS_FILE: &str = "hints.redb";

/// An open hint file, with the number and size of its hints.
#[derive(Debug)]
pub struct HintFile {
    engine: Arc<dyn Engine>,
    by_target: BTreeMap<NodeId, HintTotal>,
    /// Greater than the generation of any hint in the file.
    generation: u64,
}

/// Opens the hint file of a data directory.
pub fn open_hints(kind: EngineKind, data_dir: &Path) -> Result<HintFile, EngineError> {
    HintFile::read(open_engine(kind, data_dir.join(HINTS_FILE), HINT_CACHE_BYTES, TABLES)?)
}

impl HintFile {
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.engine)
    }

    /// Counts the hints in the file.
    ///
    /// Returns [`EngineError`]; [`EngineError::Damaged`] if a row of the index is invalid.
    pub fn read(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let mut file = Self { engine, by_target: BTreeMap::new(), generation: 1 };
        let mut from = Bound::Unbounded;
        loop {
            let range = (from, Bound::Unbounded);
            let rows = file.engine.page(BY_TARGET, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
            let Some((last, _)) = rows.last() else { return Ok(file) };
            from = Bound::Excluded(last.to_vec());
            for (key, stored) in &rows {
                let damaged = |error| EngineError::Damaged(format!("hint index: {error}"));
                let (target, _) = from_index_key(key).map_err(damaged)?;
                let entry = decode_entry(stored).map_err(damaged)?;
                let total = file.by_target.entry(target).or_default();
                total.hints += 1;
                total.bytes += entry.bytes;
                file.generation = file.generation.max(entry.generation + 1);
            }
        }
    }
}

/// Limits of the hint file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HintCaps {
    pub hints: u64,
    pub bytes: u64,
}

/// Number and size of the hints of one target, or of all targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HintTotal {
    pub hints: u64,
    pub bytes: u64,
}

/// The content of a hint to keep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeepWhat {
    /// A replica that belongs to the target.
    Record(Record),
    /// The obligation to deliver this node's own record.
    Reference,
}

/// One hint to keep.
#[derive(Debug, Clone)]
pub struct KeepRequest {
    pub object: ObjectKey,
    /// The node to which the replica belongs.
    pub target: NodeId,
    /// The replica.
    pub what: KeepWhat,
    /// Tells who reconciles versions in the object's bucket: the application or the store.
    pub reconciliation: Reconciliation,
}

impl KeepRequest {
    fn address(&self) -> (&ObjectKey, NodeId) {
        (&self.object, self.target)
    }

    /// True if the hint holds values. A full disk refuses such hints.
    pub fn adds_values(&self) -> bool {
        match &self.what {
            KeepWhat::Record(record) => has_values(record),
            KeepWhat::Reference => false,
        }
    }
}

/// A hint as it was read for delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredHint {
    pub object: ObjectKey,
    pub hint: Hint,
    /// Size in bytes.
    pub bytes: u64,
}

/// A page of the hints of one target.
#[derive(Debug, Default)]
pub struct HintPage {
    /// Hints in key order.
    pub hints: Vec<StoredHint>,
    /// Start of the next page; `None` at the end.
    pub next: Option<Vec<u8>>,
}

/// The range of keys with the hints of `object`, and the length of their keys.
pub(super) fn hints_of(object: &ObjectKey) -> (KeyRange, usize) {
    let from = object.storage_key();
    let to = [from.as_slice(), &[0xff; size_of::<u128>()]].concat();
    let length = to.len();
    ((Bound::Included(from), Bound::Included(to)), length)
}

/// The hints of a node.
#[derive(Debug)]
pub struct HintStore {
    engine: Arc<dyn Engine>,
    writer: Writer,
    accounts: Arc<Accounts>,
    /// Keeps hints from moving within the index while they are counted.
    moving: RwLock<()>,
}

impl HintStore {
    /// Starts the writer of an open hint file.
    pub fn start(
        file: HintFile,
        home: Location,
        caps: HintCaps,
        clock: Clock,
        metrics: HintMetrics,
        file_metrics: FileMetrics,
    ) -> std::io::Result<Self> {
        let HintFile { engine, by_target, generation } = file;
        let accounts = Accounts::new(clock.clone(), caps, generation, by_target, metrics);
        let accounts = Arc::new(accounts);
        let writer = Writer::start(WriterParts {
            name: "store-hints",
            engine: Arc::clone(&engine),
            home,
            clock,
            metrics: file_metrics,
            on_failure: Box::new(|| {}),
            commit_hook: Box::new(NoHook),
            replacement: Box::new(HintsSuccessor(Arc::clone(&accounts))),
        })?;
        Ok(Self { engine, writer, accounts, moving: RwLock::default() })
    }

    pub(super) fn readers(&self) -> &Readers {
        self.writer.readers()
    }

    /// Keeps hints, in one transaction. A hint beyond the cap is [`StoreError::HintsFull`].
    pub async fn keep(
        &self,
        hints: Vec<KeepRequest>,
        durability: Durability,
        deadline: Option<Mono>,
    ) -> Vec<Result<(), StoreError>> {
        let count = hints.len();
        self.preload_write(Urgency::Request, hints.iter().map(KeepRequest::address)).await;
        let (reply, results) = oneshot::channel();
        let accounts = Arc::clone(&self.accounts);
        self.writer.submit(Box::new(KeepJob::new(accounts, hints, durability, deadline, reply)));
        results.await.unwrap_or_else(|_| vec![Err(StoreError::Closed); count])
    }

    /// Durably keeps the obligation to deliver this node's own record to `target` later. If the
    /// coordinator is no primary replica, only this hint brings its copy to one.
    ///
    /// On error, read repair and anti-entropy deliver the record instead.
    pub async fn keep_reference(
        &self,
        object: ObjectKey,
        target: NodeId,
        deadline: Mono,
    ) -> Result<(), StoreError> {
        self.preload_write(Urgency::Request, [(&object, target)]).await;
        let (reply, result) = oneshot::channel();
        let accounts = Arc::clone(&self.accounts);
        let (what, reconciliation) = (KeepWhat::Reference, Reconciliation::Siblings);
        let hints = vec![KeepRequest { object, target, what, reconciliation }];
        let job = KeepJob::new(accounts, hints, Durability::Fsync, Some(deadline), reply);
        self.writer.submit(Box::new(job));
        let kept = result.await.unwrap_or_default();
        kept.into_iter().next().unwrap_or(Err(StoreError::Closed))
    }

    /// Removes delivered hints, each only if it has not changed since it was read. The removal is
    /// buffered: after a crash a hint may be delivered once more, which changes nothing.
    pub async fn remove_delivered(
        &self,
        target: NodeId,
        hints: Vec<StoredHint>,
    ) -> Result<u64, StoreError> {
        let hints = hints.iter().map(|h| (h.object.clone(), h.hint.generation)).collect();
        Ok(self.drop_entries(target, hints).await?.len() as u64)
    }

    /// The replicas of `object` kept for other nodes.
    ///
    /// On error, the replica read must fail, since it might miss an acknowledged write.
    pub fn for_object(&self, object: &ObjectKey) -> Result<Vec<Record>, StoreError> {
        if self.accounts.total().hints == 0 {
            return Ok(Vec::new());
        }
        let (range, length) = hints_of(object);
        if self.readers().is_hung() {
            return Err(StoreError::Unavailable);
        }
        let page = || self.engine.page(HINTS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX);
        let rows = self.readers().inline(page).map_err(|error| self.unreadable(&error))?;
        let mut records = Vec::new();
        // Keys of other objects may begin with this key too, but they are longer.
        for (key, stored) in rows.into_iter().filter(|(key, _)| key.len() == length) {
            let hint = decode_hint(&key, stored).map_err(|_| StoreError::Corrupt)?;
            records.extend(hint.record);
        }
        Ok(records)
    }

    /// Advances the time of the pending reads, writes and syncs of its file by one tick.
    pub(crate) fn tick_calls(&self) -> Ages {
        self.engine.file().map(|file| file.tick_calls()).unwrap_or_default()
    }

    /// True if [`Self::for_object`] fails for every object, and with it every read of a replica.
    pub(crate) fn fails_reads(&self) -> bool {
        self.accounts.total().hints > 0
            && (!self.state().serves_reads() || self.readers().is_hung())
    }

    /// True if any hint is kept for `object`.
    pub fn owes(&self, object: &ObjectKey) -> Result<bool, StoreError> {
        if self.accounts.total().hints == 0 {
            return Ok(false);
        }
        let (range, length) = hints_of(object);
        let rows = self.engine.page(HINTS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX);
        let rows = rows.map_err(|error| self.unreadable(&error))?;
        Ok(rows.iter().any(|(key, _)| key.len() == length))
    }

    /// A page of the hints of `target`, in key order; `from` is `next` of the page before.
    pub fn page(&self, target: NodeId, from: Option<Vec<u8>>) -> Result<HintPage, StoreError> {
        self.page_where(target, from, |_, _| true)
    }

    /// The same, but it reads only the hints that are `wanted`, by their key and the time of their first write.
    pub fn page_where(
        &self,
        target: NodeId,
        from: Option<Vec<u8>>,
        wanted: impl Fn(&ObjectKey, WallMs) -> bool,
    ) -> Result<HintPage, StoreError> {
        let first = target.0.to_be_bytes().to_vec();
        let end = match target.0.checked_add(1) {
            Some(next) => Bound::Excluded(next.to_be_bytes().to_vec()),
            None => Bound::Unbounded,
        };
        let range = (Bound::Included(from.unwrap_or(first)), end);
        let rows = self
            .engine
            .page(BY_TARGET, range, HINT_BATCH_MAX, SCAN_BYTES_MAX)
            .map_err(|error| self.unreadable(&error))?;
        let mut page = HintPage::default();
        for (index, entry) in rows {
            page.next = Some([index.as_ref(), &[0]].concat());
            match self.stored(&index, &entry, &wanted) {
                Ok(Some(stored)) => page.hints.push(stored),
                Ok(None) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(page)
    }

    /// The hint of an index row; `None` if it is gone or not `wanted`, or if it was unreadable and dropped.
    fn stored(
        &self,
        index: &[u8],
        entry: &[u8],
        wanted: impl Fn(&ObjectKey, WallMs) -> bool,
    ) -> Result<Option<StoredHint>, StoreError> {
        let corrupt = |error: &dyn std::fmt::Display| {
            tracing::error!(%error, "a hint is unreadable and is left to anti-entropy");
        };
        let parsed = from_index_key(index).and_then(|(target, key)| {
            let entry = decode_entry(entry)?;
            Ok((target, parse_hint_key(&key)?.0, key, entry))
        });
        let (target, object, key, entry) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => {
                corrupt(&error);
                return Ok(None);
            }
        };
        if !wanted(&object, entry.kept_at) {
            return Ok(None);
        }
        let Some(stored) = self.engine.get(HINTS, &key).map_err(|error| self.unreadable(&error))?
        else {
            return Ok(None);
        };
        match decode_hint(&key, stored) {
            Ok(hint) => Ok(Some(StoredHint { object, hint, bytes: entry.bytes })),
            Err(error) => {
                corrupt(&error);
                self.accounts.metrics.dropped_corrupt.inc();
                self.drop_entries(target, vec![(object, entry.generation)]);
                Ok(None)
            }
        }
    }

    /// Queues [`jobs::remove`], and updates the accounts after its commit.
    fn drop_entries(&self, target: NodeId, hints: Vec<(ObjectKey, u64)>) -> Queued<Vec<u64>> {
        let accounts = Arc::clone(&self.accounts);
        self.writer.run_then(
            JobOptions::BUFFERED,
            move |tables| jobs::remove(target, &hints, tables),
            move |sizes| {
                sizes.iter().flatten().for_each(|bytes| accounts.change(target, *bytes, 0))
            },
        )
    }

    /// Has the file set aside and replaced by an empty one, if it has hints.
    pub(crate) fn discard_outdated(&self) {
        self.accounts.outdated.store(!self.totals().is_empty(), Ordering::Release);
    }

    /// Number and size of the hints, per target.
    pub fn totals(&self) -> BTreeMap<NodeId, HintTotal> {
        self.accounts.by_target()
    }

    /// Hints kept from now on have this generation or a later one.
    pub fn generation(&self) -> u64 {
        self.accounts.generation.load(Ordering::Relaxed)
    }

    /// The state of the hint file.
    pub fn state(&self) -> StoreStatus {
        self.writer.state()
    }

    /// Writes the queued jobs and closes the file. True if all acknowledged hints are on disk.
    /// Blocks; not for the async runtime.
    pub fn close(&self) -> bool {
        let complete = self.writer.stop();
        self.engine.close();
        complete
    }

    /// Number of hints that were first kept before `generation` and are still held.
    pub async fn born_before(&self, generation: u64) -> Result<u64, StoreError> {
        let _still = self.moving.read().await;
        let (mut count, mut from) = (0, Bound::Unbounded);
        loop {
            let rows = self.index_page(from).await?;
            let Some((last, _)) = rows.last() else { return Ok(count) };
            from = Bound::Excluded(last.to_vec());
            let old = |entry: &Bytes| decode_entry(entry).is_ok_and(|it| it.born < generation);
            count += rows.iter().filter(|(_, entry)| old(entry)).count() as u64;
        }
    }

    /// The target of any such hint; `None` if none is left.
    pub async fn target_born_before(&self, generation: u64) -> Result<Option<NodeId>, StoreError> {
        let _still = self.moving.read().await;
        let mut from = Bound::Unbounded;
        while self.accounts.total().hints > 0 {
            let rows = self.index_page(from).await?;
            let Some((last, _)) = rows.last() else { break };
            from = Bound::Excluded(last.to_vec());
            let is_old = |entry: &Bytes| decode_entry(entry).is_ok_and(|it| it.born < generation);
            let mut old = rows.iter().filter(|(_, entry)| is_old(entry));
            if let Some((target, _)) = old.find_map(|(key, _)| from_index_key(key).ok()) {
                return Ok(Some(target));
            }
        }
        Ok(None)
    }

    async fn index_page(&self, from: Bound<Vec<u8>>) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let (engine, range) = (Arc::clone(&self.engine), (from, Bound::Unbounded));
        let page = move || engine.page(BY_TARGET, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX);
        let rows = tokio::task::spawn_blocking(page).await.map_err(|_| StoreError::Closed)?;
        rows.map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &EngineError) -> StoreError {
        if *error != EngineError::Closed {
            tracing::warn!(%error, "the hints could not be read");
            if matches!(error, EngineError::Damaged(_)) {
                self.accounts.note_damage();
            } else {
                self.writer.check();
            }
        }
        StoreError::Unavailable
    }
}
