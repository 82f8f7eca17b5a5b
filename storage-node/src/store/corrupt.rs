//! Keys with unreadable records. For such a key the replica counts as failed, never as empty, until
//! a merge from another replica replaces the record.
//!
//! Invariant: an unreadable record that the Merkle tree no longer sums is known, also after a restart.
//! Otherwise an incremental backup would skip its leaf. So the scrub first writes a row into `meta`:
//! `unreadable/` and the storage key, with the version of this form as its value. A start reads those
//! records again, so a stale row costs only a read.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};

use dynamo_core::class::Class;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::{Leaf, Prefix, TreeDigest, entry_digest};
use dynamo_core::versions::record::digest::RecordDigest;
use parking_lot::Mutex;

use super::Store;
use super::tables::META;
use super::tree::leaf_of;
use crate::engine::error::StoreError;
use crate::engine::writer::JobOptions;
use crate::limits::CORRUPT_KEYS_MAX;

const ROW_PREFIX: &[u8] = b"unreadable/";
/// The least key after all rows.
const ROWS_END: &[u8] = b"unreadable0";
const ROW_FORMAT: u8 = 1;

/// The known bad keys of one file.
#[derive(Debug, Default)]
pub(crate) struct CorruptKeys {
    keys: Mutex<BTreeSet<Vec<u8>>>,
    count: AtomicUsize,
}

impl CorruptKeys {
    /// Notes a bad key. True if it was not known yet, so that the loss counts once.
    pub(crate) fn note(&self, key: &[u8]) -> bool {
        let mut keys = self.keys.lock();
        if keys.contains(key) {
            return false;
        }
        if keys.len() < CORRUPT_KEYS_MAX {
            keys.insert(key.to_vec());
            self.count.store(keys.len(), Ordering::Relaxed);
        }
        true
    }

    /// True if a key is known to be bad.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.count.load(Ordering::Relaxed) > 0 && self.keys.lock().contains(key)
    }

    /// Notes that a key was rewritten or removed.
    pub(crate) fn heal(&self, key: &[u8]) {
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut keys = self.keys.lock();
        keys.remove(key);
        self.count.store(keys.len(), Ordering::Relaxed);
    }

    /// Checks every known bad key again, and forgets those for which `is_good` is true.
    pub(crate) fn review(&self, is_good: impl Fn(&[u8]) -> bool) {
        let known = self.keys.lock().clone();
        for key in known.into_iter().filter(|key| is_good(key)) {
            self.heal(&key);
        }
    }

    /// Forgets all keys, because the file is replaced.
    pub(crate) fn clear(&self) {
        self.keys.lock().clear();
        self.count.store(0, Ordering::Relaxed);
    }

    /// Number of known bad keys.
    pub(crate) fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

impl Store {
    /// The storage keys that have a row.
    fn saved_unreadable(&self) -> Result<BTreeSet<Vec<u8>>, StoreError> {
        let range = (Bound::Excluded(ROW_PREFIX.to_vec()), Bound::Excluded(ROWS_END.to_vec()));
        let rows = self.engine.page(META, range, CORRUPT_KEYS_MAX, usize::MAX);
        let rows = rows.map_err(|error| self.read_failed(&error))?;
        Ok(rows
            .iter()
            .filter_map(|(row, _)| row.strip_prefix(ROW_PREFIX))
            .map(<[u8]>::to_vec)
            .collect())
    }

    /// Reads the records that were unreadable before this start. The reads note and log any failure.
    pub(super) fn recall_unreadable(&self) {
        for key in self.saved_unreadable().unwrap_or_default() {
            if let Ok(object) = ObjectKey::from_storage_key(&key) {
                self.read(&object).ok();
            }
        }
    }

    /// Saves that `keys` are all the unreadable records in the leaves from `first` to `last`. Blocks.
    pub(super) fn save_unreadable(
        &self,
        first: Leaf,
        last: Leaf,
        keys: BTreeSet<Vec<u8>>,
    ) -> Result<(), StoreError> {
        let mut saved = self.saved_unreadable()?;
        saved.retain(|key| (first..=last).contains(&leaf_of(key)));
        if saved == keys {
            return Ok(());
        }
        let written = self.writer.run(JobOptions::DURABLE, move |tables| {
            let row = |key: &[u8]| [ROW_PREFIX, key].concat();
            saved.difference(&keys).try_for_each(|key| tables.remove(META, &row(key)))?;
            keys.difference(&saved).try_for_each(|key| tables.put(META, &row(key), &[ROW_FORMAT]))
        });
        written.wait()
    }

    /// Adds the known unreadable records of `class` to the `digests` of `prefixes`, which then match
    /// no backup.
    pub fn add_unreadable(&self, class: Class, prefixes: &[Prefix], digests: &mut [TreeDigest]) {
        let classes = self.shared.tree.committed_classes();
        let is_of_class = |object: ObjectKey| classes.of(object.bucket().as_str()) == class;
        let keys = self.shared.corrupt.keys.lock().clone();
        for key in keys.iter().filter(|key| ObjectKey::from_storage_key(key).is_ok_and(is_of_class))
        {
            let leaf = leaf_of(key);
            for (prefix, digest) in prefixes.iter().zip(&mut *digests) {
                if prefix.leaves().contains(&leaf.0) {
                    digest.0 = digest.0.wrapping_add(entry_digest(key, RecordDigest::UNREADABLE));
                }
            }
        }
    }
}
