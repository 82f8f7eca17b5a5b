//! The keys of a leaf, as one side lists them to the other.

use std::cmp::Ordering;

use crate::key::ObjectKey;
use crate::time::WallMs;
use crate::versions::record::digest::RecordDigest;

/// One key, with the digest of its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEntry {
    pub object: ObjectKey,
    pub digest: RecordDigest,
    /// Present if nothing in the record is live: the latest time at which a version in it was
    /// written or expired.
    pub dead_since: Option<WallMs>,
}

/// The order in which keys are listed: that of [`ObjectKey::storage_key`], in which every store
/// scans. It differs from the order of [`ObjectKey`] only between buckets at one position.
pub fn scan_order(a: &ObjectKey, b: &ObjectKey) -> Ordering {
    let place = |object: &ObjectKey| (object.position(), object.bucket().as_str().len());
    place(a).cmp(&place(b)).then_with(|| a.cmp(b))
}
