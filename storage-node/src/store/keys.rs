//! The keys of leaves with the digests of their records, for another replica to compare (paper
//! section 4.7). The digests are computed from the records, and each record is verified. An
//! unreadable record is listed with [`RecordDigest::UNREADABLE`].

use std::ops::Bound;

use dynamo_core::class::Class;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TREE_KEYS_MAX;
use dynamo_core::repair::merkle::{KeyEntry, Leaf, entry_digest};
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::versions::record::digest::RecordDigest;

use super::Store;
use super::scrub::records_of;
use super::tables::RECORDS;
use super::tree::Suspicion;
use crate::engine::error::StoreError;
use crate::limits::SCAN_BYTES_MAX;

/// A page of the keys of some leaves.
#[derive(Debug, Default)]
pub struct KeyPage {
    /// In scan order.
    pub keys: Vec<KeyEntry>,
    /// The last object of this page, if there may be more; `None` at the end.
    pub next: Option<ObjectKey>,
}

/// The rows and bytes that this page may still read.
struct Room {
    rows: usize,
    bytes: usize,
}

impl Room {
    fn full() -> Self {
        Self { rows: TREE_KEYS_MAX, bytes: SCAN_BYTES_MAX }
    }
}

impl Store {
    /// A page of the keys after `after`, in buckets of `class` and in `leaves`, which must
    /// ascend.
    pub fn tree_keys(
        &self,
        class: Class,
        leaves: &[Leaf],
        after: Option<&ObjectKey>,
    ) -> Result<KeyPage, StoreError> {
        let mut page = KeyPage::default();
        let mut room = Room::full();
        let first = after.map_or(Leaf(0), |object| Leaf::of(object.position()));
        for leaf in leaves.iter().filter(|leaf| **leaf >= first) {
            let cursor = after.filter(|object| Leaf::of(object.position()) == *leaf);
            if self.keys_of(class, *leaf, cursor, &mut room, &mut page)? {
                return Ok(page);
            }
        }
        page.next = None;
        Ok(page)
    }

    /// Adds the keys of one leaf; true if the page is full.
    fn keys_of(
        &self,
        class: Class,
        leaf: Leaf,
        after: Option<&ObjectKey>,
        room: &mut Room,
        page: &mut KeyPage,
    ) -> Result<bool, StoreError> {
        let classes = self.shared.tree.committed_classes();
        let (start, to) = records_of(leaf, leaf);
        let mut from = after.map_or(start, |object| Bound::Excluded(object.storage_key()));
        let before = self.shared.tree.leaf(class, leaf);
        let (now, mut sum) = (self.shared.clock.wall(), 0u128);
        loop {
            if room.rows == 0 || room.bytes == 0 {
                if page.next.is_some() {
                    return Ok(true);
                }
                // A page needs an object as its end, and this one has none yet. So it reads on.
                *room = Room::full();
            }
            let range = (from, to.clone());
            let rows = self.engine.page(RECORDS, range, room.rows, room.bytes);
            let rows = rows.map_err(|error| self.read_failed(&error))?;
            let Some((last, _)) = rows.last() else { break };
            from = Bound::Excluded(last.to_vec());
            for (key, stored) in rows {
                room.rows = room.rows.saturating_sub(1);
                room.bytes = room.bytes.saturating_sub(key.len() + stored.len());
                let object = match ObjectKey::from_storage_key(&key) {
                    Ok(object) => object,
                    Err(error) => {
                        self.shared.lost(&key, &error.to_string());
                        continue;
                    }
                };
                let record = self.shared.decode(&key, stored);
                page.next = Some(object.clone());
                if classes.of(object.bucket().as_str()) != class {
                    continue;
                }
                let Ok(record) = record else {
                    page.keys.push(KeyEntry {
                        object,
                        digest: RecordDigest::UNREADABLE,
                        dead_since: None,
                    });
                    continue;
                };
                let digest = RecordDigest::of(&record);
                sum = sum.wrapping_add(entry_digest(&key, digest));
                page.keys.push(KeyEntry { object, digest, dead_since: dead_since(&record, now) });
            }
        }
        // A peer asks for a leaf because its digest differs. If the records do not add up to the
        // stored sum, the sum may be wrong.
        let still = self.shared.tree.leaf(class, leaf);
        if after.is_none() && before == still && sum != still {
            self.shared.tree.suspect(leaf, Suspicion::Sum);
        }
        Ok(false)
    }
}
