//! The Merkle tree of the store (paper section 4.7). The sum of a leaf changes in the same commit
//! as its records, so a restart does not have to read all records.
//!
//! | module | what |
//! |---|---|
//! | [`classes`] | the class of each bucket |
//! | [`form`] | the rows on disk |
//! | [`disk`] | reading the rows, folding the log into the blocks |
//! | [`commit_hook`] | the commit hook that writes the tree |
//! | [`jobs`] | changes of the tree without a change of records |
//!
//! All sums are in memory. The disk has blocks of sums, and a log with one small row per commit,
//! since writing a block would cost two kilobytes per commit. The log is folded into the blocks
//! when it has more than [`crate::limits::TREE_LOG_ENTRIES_MAX`] entries, and when the store is
//! closed.
//!
//! Sums are additive. Let D be the difference between the true sum of a leaf's records and its
//! stored sum. A write changes both by the same amount, so D stays the same while writes go on. So
//! the scrub can measure D in one snapshot and add it later (see [`super::scrub`]). A lost tree is
//! set to 0, and the scrub fills it. Until then its state is "building", and it is not used for
//! comparisons.
//!
//! Invariants: the sums in memory change only after the commit. After a failed commit they are read
//! from the file again. Only the writer thread changes the tree.

pub(crate) mod classes;
pub(crate) mod commit_hook;
pub(crate) mod disk;
pub(crate) mod form;
pub(crate) mod jobs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dynamo_core::class::Class;
use dynamo_core::id::KeyHash;
use dynamo_core::repair::merkle::{BlockIndex, Leaf, Prefix, Tree, TreeDigest, entry_delta};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::digest::RecordDigest;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::Notify;

use self::classes::Classes;
use self::disk::{Loaded, load};
use self::form::Head;
use crate::engine::Engine;
use crate::metrics::TreeMetrics;

/// The log of changes on disk that are not in the blocks yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Log {
    /// Number of the next row.
    pub(crate) next: u64,
    /// Changes in all rows.
    pub(crate) entries: usize,
}

/// The tree as of the last commit.
#[derive(Debug)]
struct Committed {
    tree: Tree,
    head: Head,
    log: Log,
    /// Blocks that differ from those on disk.
    dirty: BTreeSet<(Class, BlockIndex)>,
    /// True after a failed commit: the content of the disk is unknown until the file is reopened.
    stale: bool,
}

/// Changes of the current transaction.
#[derive(Debug, Default)]
struct Pending {
    /// The new classes of the buckets.
    classes: Arc<Classes>,
    deltas: BTreeMap<(Class, Leaf), u128>,
    /// True if the tree is reset. It then has only `deltas`.
    reset: bool,
    /// The new head, if it changes.
    head: Option<Head>,
    /// True if sums were set to 0 independently of the records.
    cleared: bool,
    /// True if the log must be folded whatever its length.
    fold: bool,
    /// The log after this transaction.
    log: Log,
    /// True if this transaction folds the log.
    folded: bool,
}

/// The reason to compare a leaf with its records soon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suspicion {
    /// A record may be missing: the records that were listed for a peer do not add up to the leaf's
    /// sum, or a peer has a write of this node that the store lacks.
    Sum,
    /// A record in the leaf is or was unreadable. Its share in the sum is unknown.
    Unreadable,
}

/// Progress and result of the comparison of tree and records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeStats {
    /// Tells if the tree is complete.
    pub state: TreeState,
    /// Changes in the log.
    pub log_entries: usize,
    /// Leaves that the current pass has compared, of 65,536.
    pub scrubbed_leaves: u32,
    /// The time at which the current pass began.
    pub pass_started: WallMs,
    /// The time at which the last full pass ended.
    pub last_full: Option<WallMs>,
    /// Suspect leaves, which are compared before the others.
    pub suspects: usize,
}

/// The tree of one store, shared by its readers and its writer.
#[derive(Debug)]
pub(crate) struct TreeKeeper {
    committed: RwLock<Committed>,
    pending: Mutex<Pending>,
    suspects: Mutex<BTreeMap<Leaf, Suspicion>>,
    /// False if the tree is disabled; see [`TreeKeeper::disable`].
    enabled: AtomicBool,
    /// Incremented whenever sums are set to 0, both before and after the commit.
    clears: AtomicU64,
    /// Notified when there may be a suspect leaf to scrub.
    pub(crate) wake: Notify,
    pub(crate) metrics: TreeMetrics,
}

impl TreeKeeper {
    /// Reads the tree of an open file. If it is missing or unreadable, the next commit resets it.
    /// The second value tells if the tree was complete, missing or unreadable.
    pub(crate) fn open(engine: &dyn Engine, metrics: TreeMetrics) -> (Self, Opened) {
        let (loaded, opened) = read(engine);
        let next = loaded.is_none().then(|| Head::building(1, Classes::default()));
        let committed = Committed::from(loaded);
        let keeper = Self {
            pending: Mutex::new(Pending::after(&committed, next)),
            committed: RwLock::new(committed),
            suspects: Mutex::default(),
            enabled: AtomicBool::new(true),
            clears: AtomicU64::new(0),
            wake: Notify::new(),
            metrics,
        };
        keeper.show();
        (keeper, opened)
    }

    /// Reads the tree again after the file was reopened.
    fn reload(&self, engine: &dyn Engine) -> Opened {
        let before = self.head();
        let (loaded, opened) = read(engine);
        let next = loaded
            .is_none()
            .then(|| Head::building(before.generation.saturating_add(1), before.classes));
        let committed = Committed::from(loaded);
        *self.pending() = Pending::after(&committed, next);
        *self.committed_mut() = committed;
        self.show();
        self.wake.notify_one();
        opened
    }

    /// Updates the leaf of `key` for a changed record in the current transaction. `None` stands for
    /// no record. Writer thread only.
    pub(crate) fn change(
        &self,
        key: &[u8],
        bucket: &str,
        old: Option<RecordDigest>,
        new: Option<RecordDigest>,
    ) {
        if !self.is_enabled() {
            return;
        }
        let delta = entry_delta(key, old, new);
        if delta == 0 {
            return;
        }
        let mut pending = self.pending();
        let class = pending.classes.of(bucket);
        pending.add(class, leaf_of(key), delta);
    }

    /// Digests of subtrees of one class; none while the tree is incomplete.
    pub(crate) fn digests(
        &self,
        class: Class,
        prefixes: &[Prefix],
    ) -> (TreeState, Vec<TreeDigest>) {
        let committed = self.committed();
        if committed.state() == TreeState::Building {
            return (TreeState::Building, Vec::new());
        }
        let digest = |prefix: &Prefix| committed.tree.digest(class, *prefix);
        (TreeState::Built, prefixes.iter().map(digest).collect())
    }

    /// The sum of one leaf as of the last commit.
    pub(crate) fn leaf(&self, class: Class, leaf: Leaf) -> u128 {
        self.committed().tree.leaf(class, leaf)
    }

    /// The classes as of the last commit.
    pub(crate) fn committed_classes(&self) -> Arc<Classes> {
        Arc::clone(&self.committed().head.classes)
    }

    /// The head as of the last commit.
    pub(crate) fn head(&self) -> Head {
        self.committed().head.clone()
    }

    /// Tells if the tree is complete.
    pub(crate) fn state(&self) -> TreeState {
        self.committed().state()
    }

    /// Disables the tree. It stays in the state "building" until the next start without this call.
    /// Call it before the first write of this process.
    pub(crate) fn disable(&self) {
        self.enabled.store(false, Ordering::Release);
    }

    /// False if the tree is disabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    /// A counter that changes when sums are set to 0. Differences measured before or during the
    /// change are void.
    pub(crate) fn clears(&self) -> u64 {
        self.clears.load(Ordering::Acquire)
    }

    fn count_clear(&self) {
        self.clears.fetch_add(1, Ordering::AcqRel);
    }

    /// True if the next commit resets the tree.
    pub(crate) fn reset_is_due(&self) -> bool {
        self.pending().reset
    }

    /// Statistics for operators.
    pub(crate) fn stats(&self) -> TreeStats {
        let suspects = self.suspects().len();
        let committed = self.committed();
        TreeStats {
            state: committed.state(),
            log_entries: committed.log.entries,
            scrubbed_leaves: committed.head.pass.next,
            pass_started: committed.head.pass.started,
            last_full: committed.head.last_full,
            suspects,
        }
    }

    /// Asks the scrub to compare `leaf` with its records soon.
    pub(crate) fn suspect(&self, leaf: Leaf, why: Suspicion) {
        let mut suspects = self.suspects();
        let known = suspects.entry(leaf).or_insert(why);
        *known = (*known).max(why);
        drop(suspects);
        self.wake.notify_one();
    }

    /// The first suspect leaf.
    pub(crate) fn first_suspect(&self) -> Option<Leaf> {
        self.suspects().first_key_value().map(|(leaf, _)| *leaf)
    }

    /// Takes the suspicions about these leaves. Call it before reading them.
    pub(crate) fn take_suspects(&self, first: Leaf, last: Leaf) -> BTreeMap<Leaf, Suspicion> {
        let mut suspects = self.suspects();
        let taken: BTreeMap<_, _> = suspects.range(first..=last).map(|(l, s)| (*l, *s)).collect();
        suspects.retain(|leaf, _| !taken.contains_key(leaf));
        taken
    }

    /// True if a record of this leaf is or was unreadable.
    pub(crate) fn is_suspect(&self, leaf: Leaf) -> bool {
        self.suspects().get(&leaf) == Some(&Suspicion::Unreadable)
    }

    /// The sums as of the last commit.
    #[cfg(test)]
    pub(crate) fn sums(&self) -> Tree {
        self.committed().tree.clone()
    }

    /// Updates the metrics.
    fn show(&self) {
        let committed = self.committed();
        self.metrics.built.set(i64::from(committed.state() == TreeState::Built));
        self.metrics.log_entries.set(i64::try_from(committed.log.entries).unwrap_or(i64::MAX));
        self.metrics.pass_leaves.set(i64::from(committed.head.pass.next));
        let seconds = committed.head.last_full.map_or(0, |at| at.0 / 1000);
        self.metrics.last_full.set(i64::try_from(seconds).unwrap_or(i64::MAX));
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        // If a job panics, its whole transaction is dropped, with these changes.
        self.pending.lock()
    }

    fn committed(&self) -> RwLockReadGuard<'_, Committed> {
        self.committed.read()
    }

    fn committed_mut(&self) -> RwLockWriteGuard<'_, Committed> {
        self.committed.write()
    }

    fn suspects(&self) -> MutexGuard<'_, BTreeMap<Leaf, Suspicion>> {
        self.suspects.lock()
    }
}

/// The state of the tree's rows when they were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Opened {
    /// Complete.
    Whole,
    /// Never written: a new file, or one of an older build.
    Missing,
    /// Unreadable: part of the file is damaged.
    Unreadable,
}

fn read(engine: &dyn Engine) -> (Option<Loaded>, Opened) {
    match load(engine) {
        Ok(Some(loaded)) => (Some(loaded), Opened::Whole),
        Ok(None) => (None, Opened::Missing),
        Err(error) => {
            tracing::error!(%error, "the Merkle tree is unreadable; rebuilding it");
            (None, Opened::Unreadable)
        }
    }
}

impl From<Option<Loaded>> for Committed {
    fn from(loaded: Option<Loaded>) -> Self {
        let (dirty, stale) = (BTreeSet::new(), false);
        match loaded {
            Some(Loaded { tree, head, log, dirty }) => Self { tree, head, log, dirty, stale },
            None => {
                let head = Head::building(0, Classes::default());
                Self { tree: Tree::new(), head, log: Log::default(), dirty, stale }
            }
        }
    }
}

impl Committed {
    fn state(&self) -> TreeState {
        if self.head.built && !self.stale { TreeState::Built } else { TreeState::Building }
    }
}

impl Pending {
    /// No changes over the committed tree; with a head in `next`, a reset of the tree.
    fn after(committed: &Committed, next: Option<Head>) -> Self {
        let head = next.as_ref().unwrap_or(&committed.head);
        let (classes, log) = (Arc::clone(&head.classes), committed.log);
        Self { classes, log, reset: next.is_some(), head: next, ..Self::default() }
    }

    fn add(&mut self, class: Class, leaf: Leaf, delta: u128) {
        let sum = self.deltas.entry((class, leaf)).or_default();
        *sum = sum.wrapping_add(delta);
    }

    fn is_empty(&self) -> bool {
        self.deltas.is_empty() && !self.reset && self.head.is_none() && !self.fold
    }
}

/// The leaf of a storage key. Atoll never writes a key that is too short to have a position.
pub(crate) fn leaf_of(key: &[u8]) -> Leaf {
    key.first_chunk().map_or(Leaf(0), |top| Leaf::of(KeyHash(u128::from_be_bytes(*top))))
}
