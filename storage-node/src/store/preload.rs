//! The rows that each read and write of the store will need, for its
//! [`readers`](crate::engine::readers).

use std::ops::Bound;
use std::sync::atomic::Ordering;

use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Action;
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::codec::decode_record;

use super::Store;
use super::expiries::Schedule;
use super::feed::Committed;
use super::hints::form::{hint_key, index_key};
use super::hints::{BY_TARGET, HINTS, HintStore, hints_of};
use super::names::row_key;
use super::tables::{EXPIRIES, NAMES, RECORDS, TREE};
use crate::engine::Engine;
pub use crate::engine::readers::Urgency;
use crate::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX, TREE_LOG_ENTRIES_MAX, TREE_PRELOAD_ENTRIES};

/// The purpose for which a record is read. It tells if rows of the indexes are needed too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    /// A write after which the key probably has this state.
    Write(NameState),
    Remove,
}

impl Access {
    /// The write of one version.
    pub fn write_of(action: &Action) -> Self {
        let expires_at = match action {
            Action::Put(value) => value.expires_at,
            Action::Change(change) => change.expires_at,
            Action::Touch { expires_at } => *expires_at,
            Action::Delete => return Self::Write(NameState::Dead),
        };
        Self::Write(if expires_at.is_some() { NameState::Expires } else { NameState::Alive })
    }
}

/// A record to preload.
struct Wanted {
    object: ObjectKey,
    access: Access,
    in_feed: bool,
    /// True if the key index is complete. Its rows are then changed without a search.
    has_names: bool,
}

impl Store {
    /// True if requests should preload their records now.
    pub fn is_cold(&self) -> bool {
        self.writer.readers().are_wanted(Urgency::Request)
    }

    /// Brings the pages into memory that these accesses will need. It returns at once if they are
    /// likely to be there.
    pub async fn preload<'a>(
        &self,
        urgency: Urgency,
        objects: impl IntoIterator<Item = (&'a ObjectKey, Access)>,
    ) {
        let readers = self.writer.readers();
        if !readers.are_wanted(urgency) {
            return;
        }
        let has_names = self.has_names();
        let row = |(object, access): (&ObjectKey, Access)| {
            let purpose = match access {
                Access::Read => 0,
                Access::Write(state) => 1 + state as u64,
                Access::Remove => u64::MAX,
            };
            let in_feed = access != Access::Read && self.shared.feeds.may_have(object.bucket());
            (
                hash_of(object) ^ purpose,
                Wanted { object: object.clone(), access, in_feed, has_names },
            )
        };
        let rows: Vec<_> = objects.into_iter().map(row).collect();
        if rows.iter().any(|(_, row)| row.access != Access::Read) {
            self.preload_tree();
        }
        // Boxed because it would enlarge every request's future.
        Box::pin(readers.preload(urgency, rows, record)).await;
    }

    /// Preloads the blocks of the tree shortly before the writer folds its log into them. No
    /// request waits for this.
    fn preload_tree(&self) {
        let entries = self.shared.metrics.tree.log_entries.get();
        let is_near = entries as usize + TREE_PRELOAD_ENTRIES >= TREE_LOG_ENTRIES_MAX;
        if !is_near {
            return;
        }
        let readers = self.writer.readers().clone();
        let fold = self.shared.metrics.tree.folds.get();
        if self.shared.tree_preloaded.swap(fold + 1, Ordering::Relaxed) <= fold {
            tokio::spawn(async move {
                readers.preload(Urgency::Background, vec![(u64::MAX, ())], tree).await;
            });
        }
    }
}

impl HintStore {
    /// True if requests should preload their hints now.
    pub fn is_cold(&self) -> bool {
        self.readers().are_wanted(Urgency::Request)
    }

    /// Brings the pages into memory that a read of the hints of these objects will need.
    pub async fn preload<'a>(
        &self,
        urgency: Urgency,
        objects: impl IntoIterator<Item = &'a ObjectKey>,
    ) {
        if self.readers().are_wanted(urgency) && !self.totals().is_empty() {
            let rows = objects.into_iter().map(|object| (hash_of(object), object.clone()));
            Box::pin(self.readers().preload(urgency, rows.collect(), all_hints)).await;
        }
    }

    /// The same for a write of the hints of these objects, each for one target.
    pub(super) async fn preload_write<'a>(
        &self,
        urgency: Urgency,
        hints: impl IntoIterator<Item = (&'a ObjectKey, NodeId)>,
    ) {
        if self.readers().are_wanted(urgency) {
            let row = |(object, target): (&ObjectKey, NodeId)| {
                (!hash_of(object) ^ target.0 as u64, hint_key(object, target))
            };
            let rows = hints.into_iter().map(row).collect();
            Box::pin(self.readers().preload(urgency, rows, |engine, key| hint(engine, key))).await;
        }
    }
}

fn hash_of(object: &ObjectKey) -> u64 {
    object.position().0 as u64
}

// The functions below ignore errors. The read that they prepare reports them.

fn record(engine: &dyn Engine, Wanted { object, access, in_feed, has_names }: &Wanted) {
    if *in_feed {
        Committed(engine).preload(object);
    }
    let key = object.storage_key();
    let Ok(Some(stored)) = engine.get(RECORDS, &key) else { return };
    if *access == Access::Read {
        return;
    }
    let Ok(record) = decode_record(&key, stored) else { return };
    if *access == Access::Write(NameState::of(&record)) {
        return;
    }
    if !has_names {
        engine.get(NAMES, &row_key(object.bucket(), object.key())).ok();
    }
    // Its rows before and after its death.
    let schedule = Schedule::of(&record);
    for row in schedule.rows(&key, WallMs(0)).chain(schedule.candidates(&key, WallMs(u64::MAX))) {
        engine.get(EXPIRIES, &row).ok();
    }
}

fn tree(engine: &dyn Engine, (): &()) {
    engine.page(TREE, (Bound::Unbounded, Bound::Unbounded), usize::MAX, SCAN_BYTES_MAX).ok();
}

fn all_hints(engine: &dyn Engine, object: &ObjectKey) {
    engine.page(HINTS, hints_of(object).0, SCAN_ROWS_MAX, SCAN_BYTES_MAX).ok();
}

fn hint(engine: &dyn Engine, key: &[u8]) {
    engine.get(HINTS, key).ok();
    engine.get(BY_TARGET, &index_key(key)).ok();
}
