//! The records and hints of this node, stored in an [`engine`](crate::engine) that knows only
//! bytes.
//!
//! | module | subject |
//! |---|---|
//! | [`put`], [`merge`] | the two ways in which a record changes |
//! | [`preload`] | the rows that reads and writes will need |
//! | [`applied`] | deduplication: the puts of the last minutes, so that a repeated one is not applied twice |
//! | `saved_puts` | the same puts on disk |
//! | [`hints`] | replicas kept for other nodes, in a file of their own |
//! | [`tree`], [`keys`] | the Merkle tree over the records, and the keys of its leaves |
//! | [`names`] | the key index, for listings |
//! | [`usage`] | the number of objects and bytes of each bucket |
//! | [`expiries`] | the expiry index, which finds expired values, tombstones and long clocks |
//! | [`feed`] | the indexes of change feeds |
//! | [`outbox`] | the keys that wait to be sent to other regions |
//! | [`scrub`] | comparison of tree and records |
//! | `corrupt`, `replacement` | records that failed their checksum; the file that replaces a damaged one |
//! | [`partitions`], [`pages`] | partitions held, released and dropped; partitions read page by page |
//! | [`reap`] | records that every owner has and nobody needs |
//! | [`watchers`] | requests that wait for a change |
//! | [`meta`], [`seal`] | the identity of the store, and the partitions that it holds |
//! | `shared`, `tables` | the state that the store shares with its jobs; the tables of its file |
//!
//! Invariants:
//! - a record changes only inside the writer's transaction;
//! - a record is verified on every read;
//! - a durable write is on disk before it is acknowledged;
//! - a failed commit ends the actor's epoch before the failure is reported.

mod age;
pub mod applied;
pub mod expiries;
pub mod feed;
pub mod hints;
pub mod keys;
pub mod merge;
pub mod meta;
pub mod names;
pub mod outbox;
pub mod pages;
pub mod partitions;
pub mod preload;
pub mod put;
pub mod reap;
mod recovery;
pub mod scrub;
pub mod tree;
pub mod usage;
pub mod watchers;

mod corrupt;
mod replacement;
mod saved_puts;
pub mod seal;
mod seal_row;
mod shared;
mod tables;
#[cfg(test)]
pub(crate) mod tests;

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dynamo_core::class::Class;
use dynamo_core::id::KeyHash;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::Durability;
use dynamo_core::repair::merkle::{Prefix, TreeDigest};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::time::Mono;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::record::Record;
use parking_lot::Mutex;
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;
use tokio::sync::{oneshot, watch};

use self::corrupt::CorruptKeys;
use self::merge::{MergeCause, MergeJob, MergeRequest};
use self::names::{BuildJob, NamesKeeper};
use self::preload::{Access, Urgency};
use self::put::{PutJob, PutListener, PutRequest};
use self::replacement::RecordsReplacement;
use self::shared::StoreShared;
use self::tables::RECORDS;
use self::tree::classes::Classes;
use self::tree::commit_hook::TreeHook;
use self::tree::jobs::TreeChange;
use self::tree::{Opened, TreeKeeper, TreeStats};
use self::watchers::Watchers;
use crate::engine::Engine;
use crate::engine::timed::Ages;
use crate::engine::writer::{JobOptions, Location, Queued, Writer, WriterParts};
use crate::epoch::EpochKeeper;
use crate::limits::{BACKGROUND_CHECKPOINT_TICK, BACKGROUND_CHECKPOINT_WAIT};
use crate::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX, SIZE_SAMPLE_BYTES_MAX, SIZE_SAMPLE_ROWS};
use crate::metrics::{FileMetrics, StoreMetrics};

pub use self::corrupt::Loss;
pub use self::expiries::SettledTimes;
pub use crate::engine::error::{EngineError, StoreError};
pub(crate) use crate::engine::files::open_engine;
pub use crate::engine::files::{EngineKind, RECORDS_FILE, open_records};

#[derive(Debug)]
pub struct ScanPage {
    /// Objects in position order, each with its record, or `None` if the record is unreadable.
    pub records: Vec<(ObjectKey, Option<Record>)>,
    /// Start of the next page; `None` at the end of the range.
    pub next: Option<Vec<u8>>,
}

/// Sizes and states of the store, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreStats {
    /// The state of the file, which tells if the store accepts writes.
    pub state: StoreStatus,
    /// Records, tombstones included; `None` while they cannot be read.
    pub records: Option<u64>,
    /// Jobs waiting for the writer.
    pub queue: usize,
    /// Records known to be lost.
    pub corrupt_keys: usize,
}

/// The main store of a node.
#[derive(Debug)]
pub struct Store {
    engine: Arc<dyn Engine>,
    writer: Writer,
    shared: Arc<StoreShared>,
}

impl Store {
    /// Starts the writer of an open main file.
    pub fn start(
        engine: Arc<dyn Engine>,
        home: Location,
        clock: Clock,
        epochs: Arc<EpochKeeper>,
        metrics: StoreMetrics,
        file_metrics: FileMetrics,
    ) -> std::io::Result<Self> {
        let (tree, opened) = TreeKeeper::open(engine.as_ref(), metrics.tree.clone());
        if opened == Opened::Unreadable {
            epochs.end(0, "the store's Merkle tree is unreadable");
        }
        let names = NamesKeeper::open(engine.as_ref(), metrics.names.clone());
        let shared = Arc::new(StoreShared {
            clock: clock.clone(),
            epochs: Arc::clone(&epochs),
            corrupt: CorruptKeys::default(),
            puts: Mutex::new(DedupCache::new(&mut OsEntropy)),
            saved_puts: Default::default(),
            tree,
            names,
            usage: usage::UsageKeeper::open(engine.as_ref()),
            watchers: Arc::default(),
            feeds: feed::Feeds::default(),
            outbox: outbox::Outbox::default(),
            gap: Default::default(),
            metrics,
            life: Arc::default(),
            tree_preloaded: AtomicU64::new(0),
            damaged: AtomicBool::new(false),
            vanished: AtomicBool::new(false),
            outdated: AtomicBool::new(false),
        });
        shared.feeds.reload(engine.as_ref());
        shared.find_last_put_row(engine.as_ref());
        let on_failure = Box::new(move || epochs.end(0, "a commit failed"));
        let writer = Writer::start(WriterParts {
            name: "store-records",
            engine: Arc::clone(&engine),
            home,
            clock,
            metrics: file_metrics,
            on_failure,
            commit_hook: Box::new(TreeHook(Arc::clone(&shared))),
            replacement: Box::new(RecordsReplacement::new(Arc::clone(&shared))),
        })?;
        let store = Self { engine, writer, shared };
        store.recall_unreadable();
        if store.shared.tree.reset_is_due() {
            store.reset_tree();
        }
        if !store.has_names() {
            store.writer.submit(Box::new(BuildJob::new(Arc::clone(&store.shared))));
        }
        Ok(store)
    }

    /// Disables the Merkle tree, and with it the scrub and the comparison with other replicas. Only
    /// for measuring the cost of the tree. Call it before the first write. The next start without
    /// this call rebuilds the tree.
    pub fn disable_tree(&self) {
        self.shared.tree.disable();
        self.reset_tree();
    }

    /// Resets the tree, without waiting for the result.
    fn reset_tree(&self) {
        self.change_tree(TreeChange::Reset);
    }

    /// Assigns the buckets to the replication factors in `view`. If an assignment changes, the tree
    /// is rebuilt.
    ///
    /// On error, the tree is unchanged, and the next ring change retries.
    pub async fn sort_buckets(&self, view: &ClusterView) -> Result<(), StoreError> {
        let classes = Arc::new(Classes::of_view(view));
        if self.shared.tree.committed_classes() == classes {
            return Ok(());
        }
        let began = self.change_tree(TreeChange::Reclass(classes)).await?;
        if began {
            tracing::warn!("a bucket's replication factor changed; rebuilding the Merkle tree");
        }
        Ok(())
    }

    fn change_tree(&self, change: TreeChange) -> Queued<bool> {
        let shared = Arc::clone(&self.shared);
        self.writer.run(JobOptions::DURABLE, move |tables| change.apply(&shared, tables))
    }

    /// Digests of subtrees over the keys of buckets of `class`; none while the tree is
    /// incomplete.
    pub fn tree_digests(&self, class: Class, prefixes: &[Prefix]) -> (TreeState, Vec<TreeDigest>) {
        self.shared.tree.digests(class, prefixes)
    }

    /// The hash of the classes by which the tree sums the buckets.
    pub fn tree_classes(&self) -> u64 {
        self.shared.tree.committed_classes().hash()
    }

    /// State and progress of the tree.
    pub fn tree_stats(&self) -> TreeStats {
        self.shared.tree.stats()
    }

    /// Applies a client put as its coordinator. `listener` gets the result, also if the put is
    /// refused.
    pub fn put(&self, request: PutRequest, listener: PutListener) {
        let shared = Arc::clone(&self.shared);
        self.writer.submit(Box::new(PutJob::new(shared, request, listener)));
    }

    /// Merges records from other replicas in one transaction: all of them or, on an error, none.
    pub async fn merge(
        &self,
        merges: Vec<MergeRequest>,
        durability: Durability,
        deadline: Option<Mono>,
    ) -> Result<(), StoreError> {
        self.submit_merges(merges, durability, deadline, MergeCause::Replication).await
    }

    /// As [`Self::merge`], for records from a backup or another region. They count as intact copies of
    /// lost records.
    pub async fn import(
        &self,
        merges: Vec<MergeRequest>,
        durability: Durability,
        deadline: Option<Mono>,
    ) -> Result<(), StoreError> {
        self.submit_merges(merges, durability, deadline, MergeCause::Import).await
    }

    /// Waits until background writes would not make requests wait for a checkpoint, or for
    /// [`BACKGROUND_CHECKPOINT_WAIT`].
    pub async fn yield_to_requests(&self) {
        let until = self.shared.clock.deadline(BACKGROUND_CHECKPOINT_WAIT);
        while self.engine.is_checkpoint_behind() && self.shared.clock.mono() < until {
            tokio::time::sleep(BACKGROUND_CHECKPOINT_TICK).await;
        }
    }

    /// Merges the versions that a delete is about to remove. A full disk takes these too.
    pub async fn merge_for_delete(
        &self,
        merge: MergeRequest,
        deadline: Mono,
    ) -> Result<(), StoreError> {
        self.submit_merges(vec![merge], Durability::Buffered, Some(deadline), MergeCause::Delete)
            .await
    }

    async fn submit_merges(
        &self,
        merges: Vec<MergeRequest>,
        durability: Durability,
        deadline: Option<Mono>,
        cause: MergeCause,
    ) -> Result<(), StoreError> {
        self.preload(Urgency::Request, merges.iter().map(MergeRequest::access)).await;
        let (reply, result) = oneshot::channel();
        let shared = Arc::clone(&self.shared);
        let mut job = MergeJob::new(shared, merges, durability, deadline, reply);
        job.cause = cause;
        self.writer.submit(Box::new(job));
        result.await.unwrap_or(Err(StoreError::Closed))
    }

    /// The record of `object`, verified. Includes all acknowledged writes, even buffered ones.
    ///
    /// Returns [`StoreError::Corrupt`] if the record is lost. The replica has then failed for this
    /// key, which is not the same as having no record.
    pub fn read(&self, object: &ObjectKey) -> Result<Option<Record>, StoreError> {
        // A loss can begin or end during the read.
        let had_fragment = self.has_fragment(object);
        let record = self.read_stored(object)?;
        if had_fragment || self.has_fragment(object) {
            Err(StoreError::Corrupt)
        } else {
            Ok(record)
        }
    }

    /// What was merged since the record of `object` was lost. It should have been preloaded.
    pub fn read_fragment(&self, object: &ObjectKey) -> Result<Record, StoreError> {
        match self.writer.readers().inline(|| self.read_stored(object)) {
            Err(StoreError::Corrupt) => Ok(Record::default()),
            read => read.map(Option::unwrap_or_default),
        }
    }

    /// As [`Self::read`], but a fragment counts as a record.
    fn read_stored(&self, object: &ObjectKey) -> Result<Option<Record>, StoreError> {
        let key = object.storage_key();
        match self.engine.get(RECORDS, &key) {
            Ok(None) => Ok(None),
            Ok(Some(stored)) => self.shared.decode(&key, stored).map(Some),
            Err(EngineError::Damaged(why)) => {
                self.shared.lost(&key, &why);
                self.shared.damaged.store(true, Ordering::Release);
                Err(StoreError::Corrupt)
            }
            Err(error) => Err(self.read_failed(&error)),
        }
    }

    /// As [`Self::read`], for a thread of requests. It should have preloaded the object.
    pub fn read_inline(&self, object: &ObjectKey) -> Result<Option<Record>, StoreError> {
        if self.writer.readers().is_hung() {
            return Err(StoreError::Unavailable);
        }
        self.writer.readers().inline(|| self.read(object))
    }

    /// As [`Self::read`], without blocking the thread.
    pub async fn fetch(&self, object: &ObjectKey) -> Result<Option<Record>, StoreError> {
        self.preload(Urgency::Request, [(object, Access::Read)]).await;
        self.read_inline(object)
    }

    fn read_failed(&self, error: &EngineError) -> StoreError {
        self.shared.metrics.read_failures.inc();
        // Every read fails while the file is being reopened. That is logged already.
        if *error != EngineError::Closed {
            tracing::warn!(%error, "the records could not be read");
            if matches!(error, EngineError::Damaged(_)) {
                self.shared.damaged.store(true, Ordering::Release);
            } else {
                self.writer.check();
            }
        }
        StoreError::Unavailable
    }

    /// A page of the records with positions from `first` to `last`, both included. `cursor` is
    /// `next` of the page before.
    pub fn scan(
        &self,
        first: KeyHash,
        last: KeyHash,
        cursor: Option<Vec<u8>>,
    ) -> Result<ScanPage, StoreError> {
        let from = cursor.unwrap_or_else(|| first.0.to_be_bytes().to_vec());
        let to = match last.0.checked_add(1) {
            Some(end) => Bound::Excluded(end.to_be_bytes().to_vec()),
            None => Bound::Unbounded,
        };
        let range = (Bound::Included(from), to);
        let rows = self.engine.page(RECORDS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX);
        let rows = rows.map_err(|error| self.read_failed(&error))?;
        // The smallest key after the last one of this page.
        let next = rows.last().map(|(key, _)| [key.as_ref(), &[0]].concat());
        let mut records = Vec::with_capacity(rows.len());
        for (key, stored) in rows {
            match ObjectKey::from_storage_key(&key) {
                Ok(object) => records.push((object, self.shared.decode(&key, stored).ok())),
                Err(error) => self.shared.lost(&key, &error.to_string()),
            }
        }
        Ok(ScanPage { records, next })
    }

    /// Sizes and states. Available in every state of the store.
    pub fn stats(&self) -> StoreStats {
        StoreStats {
            state: self.state(),
            records: self.engine.rows(RECORDS).map_err(|error| self.read_failed(&error)).ok(),
            queue: self.writer.queue_len(),
            corrupt_keys: self.shared.corrupt.len(),
        }
    }

    /// Estimated bytes of all records: their number times the mean size of the first ones. These
    /// are a fair sample, as positions are hashes. `None` while the records cannot be read.
    pub fn estimated_bytes(&self) -> Option<u64> {
        let all = (Bound::Unbounded, Bound::Unbounded);
        let sample = self.engine.page(RECORDS, all, SIZE_SAMPLE_ROWS, SIZE_SAMPLE_BYTES_MAX);
        let sample = sample.map_err(|error| self.read_failed(&error)).ok()?;
        let bytes: u64 = sample.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        let records = self.stats().records?;
        Some(bytes.saturating_mul(records).checked_div(sample.len() as u64).unwrap_or(0))
    }

    /// The requests that wait for a change.
    pub fn watchers(&self) -> &Arc<Watchers> {
        &self.shared.watchers
    }

    /// The state of the main file.
    pub fn state(&self) -> StoreStatus {
        self.writer.state()
    }

    /// Advances the time of the pending reads, writes and syncs of its files by one tick, and returns
    /// the age of the oldest.
    pub(crate) fn tick_calls(&self) -> Ages {
        self.engine.file().map(|file| file.tick_calls()).unwrap_or_default()
    }

    /// The reason why the files could not be reopened, until they are open again.
    pub fn reopen_failure(&self) -> Option<String> {
        self.writer.reopen_failure()
    }

    /// Changes of the state.
    pub fn watch_state(&self) -> watch::Receiver<StoreStatus> {
        self.writer.watch()
    }

    /// Number of times that the main file was replaced by an empty one since the process started.
    /// It changes before the empty file can be read. Facts about the store from one life are void
    /// in the next.
    pub fn life(&self) -> u64 {
        self.shared.life.load(Ordering::Acquire)
    }

    /// The counter behind [`Self::life`], for code that has no reference to the store.
    pub fn lives(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.life)
    }

    /// Writes the queued jobs, seals the file and closes it. True if all acknowledged writes are on
    /// disk. Blocks; not for the async runtime.
    pub fn close(&self) -> bool {
        self.save_usage();
        // A short log makes the next start quick.
        self.change_tree(TreeChange::Fold);
        let file = self.shared.epochs.file();
        let sealed =
            self.writer.run(JobOptions::DURABLE, move |tables| seal::seal_closed(tables, &file));
        let complete = self.writer.stop();
        self.engine.close();
        complete && sealed.succeeded()
    }
}
