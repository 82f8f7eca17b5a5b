//! Keeps a record small: the siblings that a put replaces beyond its context, and the limits.
//!
//! A put replaces only siblings that make no difference to readers: equal values, tombstones and
//! expired values.

use crate::limits::{RECORD_BYTES_MAX, SIBLINGS_MAX};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::visible::distinct_count;
use crate::versions::record::expiry::latest_expiry;
use crate::versions::record::{Content, Record};

/// Adds to `past` the live siblings of `local` that are equal to `content`. Readers are shown the
/// one of equal values that lives longest, so `content` takes over the latest expiry.
pub(crate) fn absorb_equal(local: &Record, content: &mut Content, past: &mut Dvv, now: WallMs) {
    for sibling in local.siblings() {
        if past.covers(&sibling.dot)
            || !sibling.is_live(now)
            || !sibling.content.is_same_object(content)
        {
            continue;
        }
        if let (Content::Value(new), Content::Value(old)) = (&mut *content, &sibling.content) {
            new.expires_at = latest_expiry([new.expires_at, old.expires_at]);
            past.insert(sibling.dot, sibling.stamp.wall());
        }
    }
}

/// Adds to `past` the tombstones and expired values of `local`.
pub(crate) fn absorb_dead(local: &Record, past: &mut Dvv, now: WallMs) {
    for sibling in local.siblings().filter(|sibling| !sibling.is_live(now)) {
        past.insert(sibling.dot, sibling.stamp.wall());
    }
}

/// True if `record` is beyond a limit as it is stored.
pub(crate) fn is_full(record: &Record) -> bool {
    record.sibling_count() > SIBLINGS_MAX || record.payload_bytes() > RECORD_BYTES_MAX
}

/// True if a put that turns `before` into `after` must be refused: it adds to a record beyond a
/// limit. A put that resolves some siblings is accepted, and so is a single value of any size.
pub fn outgrows_limits(before: &Record, after: &Record, now: WallMs) -> bool {
    let shown = |record: &Record| distinct_count(record, now);
    let is_too_large = after.sibling_count() > 1
        && after.payload_bytes() > RECORD_BYTES_MAX.max(before.payload_bytes());
    is_too_large
        || (after.sibling_count() > SIBLINGS_MAX && shown(after) > SIBLINGS_MAX.max(shown(before)))
}
