//! Keys whose records are lost. For such a key the replica counts as failed, never as empty, until an
//! inquiry ends the loss ([`dynamo_core::replica::damage`]).
//!
//! Invariant: a loss is known, also after a restart. A row in `meta` has `unreadable/` and the storage
//! key as its key, and one byte as its value:
//!
//! | value | the record | written by |
//! |---|---|---|
//! | 1 | was unreadable. A start reads it again, so a stale row costs only a read | the scrub, before the tree stops summing the record: an incremental backup would skip its leaf |
//! | 2 | is a [`Fragment::Partial`] | the merge that overwrites it, in the same commit |
//! | 3 | is a [`Fragment::Restored`] | likewise |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use dynamo_core::class::Class;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::{Leaf, Prefix, TreeDigest, entry_digest};
use dynamo_core::replica::damage::Fragment;
use dynamo_core::versions::record::digest::RecordDigest;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Store;
use super::shared::StoreShared;
use super::tables::{META, RECORDS};
use super::tree::leaf_of;
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::limits::CORRUPT_KEYS_MAX;

const ROW_PREFIX: &[u8] = b"unreadable/";
/// The least key after all rows.
const ROWS_END: &[u8] = b"unreadable0";
const ROW_UNREADABLE: &[u8] = &[1];
const ROW_PARTIAL: &[u8] = &[2];
const ROW_RESTORED: &[u8] = &[3];

fn row(key: &[u8]) -> Vec<u8> {
    [ROW_PREFIX, key].concat()
}

/// The fragment that the value of a row stands for. A damaged value claims the least.
fn fragment_of(value: &[u8]) -> Option<Fragment> {
    match value {
        ROW_UNREADABLE => None,
        ROW_RESTORED => Some(Fragment::Restored),
        _ => Some(Fragment::Partial),
    }
}

/// A storage key that has a row, with its fragment.
type SavedLoss = (Vec<u8>, Option<Fragment>);

/// The loss of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// Set once a merge has overwritten the unreadable record.
    pub fragment: Option<Fragment>,
    /// True while the stored bytes are unreadable. Those of a fragment can be damaged too.
    is_unreadable: bool,
    /// It changes with further damage, for which an earlier inquiry does not count.
    number: u64,
    /// The time at which this process learned of the last damage.
    pub found: Instant,
}

/// The known bad keys of one file.
#[derive(Debug, Default)]
pub(crate) struct CorruptKeys {
    keys: Mutex<BTreeMap<Vec<u8>, Loss>>,
    count: AtomicUsize,
    last_number: AtomicU64,
    /// Notifies when a loss may be ready to end.
    wake: Notify,
}

impl CorruptKeys {
    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<Vec<u8>, Loss>) -> T) -> T {
        let mut keys = self.keys.lock();
        let result = change(&mut keys);
        self.count.store(keys.len(), Ordering::Release);
        result
    }

    fn new_loss(&self, fragment: Option<Fragment>) -> Loss {
        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        Loss { fragment, is_unreadable: true, number, found: Instant::now() }
    }

    /// Notes an unreadable record. True if it was not known yet, so that the loss counts once.
    pub(crate) fn note(&self, key: &[u8]) -> bool {
        self.change(|keys| {
            if keys.contains_key(key) {
                return false;
            }
            if keys.len() < CORRUPT_KEYS_MAX {
                keys.insert(key.to_vec(), self.new_loss(None));
                self.wake.notify_one();
            }
            true
        })
    }

    /// Notes that a fragment under `key`, if there is one, is unreadable too. Only the writer can tell:
    /// any other reader may still see the record that the fragment replaces.
    pub(super) fn note_lost_fragment(&self, key: &[u8]) {
        if let Some(loss) = self.keys.lock().get_mut(key).filter(|loss| !loss.is_unreadable) {
            *loss = self.new_loss(Some(Fragment::Partial));
        }
    }

    /// Notes that a readable fragment is stored under `key`.
    fn note_fragment(&self, key: &[u8], fragment: Fragment) {
        self.change(|keys| {
            let known = keys.get(key).copied().unwrap_or_else(|| self.new_loss(None));
            let loss = Loss { fragment: Some(fragment), is_unreadable: false, ..known };
            keys.insert(key.to_vec(), loss);
        });
        self.wake.notify_one();
    }

    fn get(&self, key: &[u8]) -> Option<Loss> {
        (self.len() > 0).then(|| self.keys.lock().get(key).copied()).flatten()
    }

    /// True if a key is known to be bad.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// True if the record under `key` is only a fragment.
    pub(crate) fn has_fragment(&self, key: &[u8]) -> bool {
        self.get(key).is_some_and(|loss| loss.fragment.is_some())
    }

    /// Forgets the loss of a key.
    pub(crate) fn heal(&self, key: &[u8]) {
        if self.len() > 0 {
            self.change(|keys| keys.remove(key));
        }
    }

    /// Forgets `loss`, unless it has changed.
    fn heal_if(&self, key: &[u8], loss: Loss) {
        self.change(|keys| (keys.get(key) == Some(&loss)).then(|| keys.remove(key)));
    }

    /// Checks every record again that was not overwritten, and forgets those for which `is_good` is
    /// true. These were damaged only in memory.
    pub(crate) fn review(&self, is_good: impl Fn(&[u8]) -> bool) {
        let known = self.keys.lock().clone();
        for (key, loss) in known {
            if loss.fragment.is_none() && is_good(&key) {
                self.heal_if(&key, loss);
            }
        }
    }

    /// Forgets all keys, because the file is replaced.
    pub(crate) fn clear(&self) {
        self.change(BTreeMap::clear);
    }

    /// Number of known bad keys.
    pub(crate) fn len(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }
}

impl StoreShared {
    /// Notes that the current transaction leaves a fragment under `key`.
    pub(super) fn save_fragment(
        &self,
        key: &[u8],
        fragment: Fragment,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        self.corrupt.note_fragment(key, fragment);
        self.show_corrupt();
        let value = match fragment {
            Fragment::Partial => ROW_PARTIAL,
            Fragment::Restored => ROW_RESTORED,
        };
        tables.put(META, &row(key), value)
    }

    /// Removes the row of a record that the current transaction removes.
    pub(super) fn remove_loss(
        &self,
        key: &[u8],
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        if self.corrupt.has(key) { tables.remove(META, &row(key)) } else { Ok(()) }
    }

    /// Ends the loss with this number in the current transaction, and returns its last state. Returns
    /// `None` if the record was lost again.
    fn end_loss(
        &self,
        object: &ObjectKey,
        number: u64,
        tables: &mut dyn Tables,
    ) -> Result<Option<Loss>, EngineError> {
        let key = object.storage_key();
        let stored = tables.get(RECORDS, &key)?;
        let is_unreadable = stored.is_some_and(|stored| self.decode(&key, stored).is_err());
        if is_unreadable {
            self.corrupt.note_lost_fragment(&key);
        }
        let Some(loss) = self.corrupt.get(&key).filter(|loss| loss.number == number) else {
            return Ok(None);
        };
        if is_unreadable {
            // The inquiry has found nothing to merge.
            self.remove(object, tables)?;
        }
        tables.remove(META, &row(&key))?;
        Ok(Some(loss))
    }
}

impl Store {
    /// The storage keys that have a row, with their fragments.
    fn saved_losses(&self) -> Result<Vec<SavedLoss>, StoreError> {
        let range = (Bound::Excluded(ROW_PREFIX.to_vec()), Bound::Excluded(ROWS_END.to_vec()));
        let rows = self.engine.page(META, range, CORRUPT_KEYS_MAX, usize::MAX);
        let rows = rows.map_err(|error| self.read_failed(&error))?;
        let losses = rows.iter().filter_map(|(row, value)| {
            Some((row.strip_prefix(ROW_PREFIX)?.to_vec(), fragment_of(value)))
        });
        Ok(losses.collect())
    }

    /// Reads the records that were lost before this start. The reads note and log any failure.
    pub(super) fn recall_unreadable(&self) {
        for (key, fragment) in self.saved_losses().unwrap_or_default() {
            let Ok(object) = ObjectKey::from_storage_key(&key) else { continue };
            if let Some(fragment) = fragment {
                self.shared.corrupt.note_fragment(&key, fragment);
            }
            self.read_stored(&object).ok();
        }
        self.shared.show_corrupt();
    }

    /// Saves that `keys` are all the unreadable records in the leaves from `first` to `last`. The rows
    /// of fragments stay. Blocks.
    pub(super) fn save_unreadable(
        &self,
        first: Leaf,
        last: Leaf,
        keys: BTreeSet<Vec<u8>>,
    ) -> Result<(), StoreError> {
        let saved: BTreeSet<Vec<u8>> = self
            .saved_losses()?
            .into_iter()
            .filter(|(key, fragment)| fragment.is_none() && (first..=last).contains(&leaf_of(key)))
            .map(|(key, _)| key)
            .collect();
        if saved == keys {
            return Ok(());
        }
        let written = self.writer.run(JobOptions::DURABLE, move |tables| {
            for key in saved.symmetric_difference(&keys) {
                match tables.get(META, &row(key))? {
                    Some(value) if fragment_of(&value).is_some() => {}
                    _ if keys.contains(key) => tables.put(META, &row(key), ROW_UNREADABLE)?,
                    _ => tables.remove(META, &row(key))?,
                }
            }
            Ok(())
        });
        written.wait()
    }

    /// Waits until a loss may be ready to end.
    pub async fn loss_changed(&self) {
        self.shared.corrupt.wake.notified().await;
    }

    /// Forgets the losses of records that are readable after all. Blocks.
    pub fn review_losses(&self) {
        let is_readable = |object: ObjectKey| self.read_stored(&object).is_ok();
        self.shared.corrupt.review(|key| ObjectKey::from_storage_key(key).is_ok_and(is_readable));
        self.shared.show_corrupt();
    }

    /// True if any record is known to be lost.
    pub fn has_losses(&self) -> bool {
        self.shared.corrupt.len() > 0
    }

    /// The objects whose records are lost.
    pub fn lost_objects(&self) -> Vec<ObjectKey> {
        if !self.has_losses() {
            return Vec::new();
        }
        let keys = self.shared.corrupt.keys.lock();
        keys.keys().filter_map(|key| ObjectKey::from_storage_key(key).ok()).collect()
    }

    /// The loss of the record of `object`, if one is known.
    pub fn loss(&self, object: &ObjectKey) -> Option<Loss> {
        let corrupt = &self.shared.corrupt;
        (corrupt.len() > 0).then(|| corrupt.get(&object.storage_key())).flatten()
    }

    /// True if the record of `object` is only a fragment.
    pub fn has_fragment(&self, object: &ObjectKey) -> bool {
        self.loss(object).is_some_and(|loss| loss.fragment.is_some())
    }

    /// Ends `loss`, after the records that its inquiry has found were merged. Returns false if the
    /// record was lost again.
    pub async fn end_loss(&self, object: &ObjectKey, loss: Loss) -> Result<bool, StoreError> {
        let (shared, lost) = (Arc::clone(&self.shared), object.clone());
        let end = move |tables: &mut dyn Tables| shared.end_loss(&lost, loss.number, tables);
        let Some(ended) = self.writer.run(JobOptions::DURABLE, end).await? else {
            return Ok(false);
        };
        self.shared.corrupt.heal_if(&object.storage_key(), ended);
        self.shared.show_corrupt();
        self.shared.watchers.wake(object.position());
        Ok(true)
    }

    /// Adds the lost records of `class` to the `digests` of `prefixes`, which then match
    /// no backup.
    pub fn add_unreadable(&self, class: Class, prefixes: &[Prefix], digests: &mut [TreeDigest]) {
        let classes = self.shared.tree.committed_classes();
        let is_of_class = |object: ObjectKey| classes.of(object.bucket().as_str()) == class;
        let keys = self.shared.corrupt.keys.lock().clone();
        for key in keys.keys().filter(|key| ObjectKey::from_storage_key(key).is_ok_and(is_of_class))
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
