//! Finds objects that are close to a size limit, before their writes fail.

use crate::limits::{CLOCK_ENTRIES_MAX, CRDT_ENTRIES_MAX, RECORD_BYTES_MAX, SIZE_WARN_PERCENT};
use crate::versions::apply::put::Minted;
use crate::versions::crdt::stored::is_delete;

/// The names of the limits, in metrics and logs. The clock is first, so that no other limit hides it:
/// only it keeps a record from being replicated.
pub const SIZE_LIMITS: [&str; 4] = ["clock_entries", "value_bytes", "sibling_bytes", "entries"];

/// An object's size, measured against one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NearLimit {
    /// One of [`SIZE_LIMITS`].
    pub limit: &'static str,
    pub size: usize,
    pub max: usize,
}

/// The first limit of which a write has left its object at [`SIZE_WARN_PERCENT`] or more.
pub fn near_limit(write: &Minted, value_bytes_max: usize) -> Option<NearLimit> {
    let record = &write.record;
    let written = record.sibling(&write.dot).filter(|new| !write.replayed && !is_delete(new))?;
    let sibling_bytes = if record.sibling_count() > 1 { record.payload_bytes() } else { 0 };
    let sizes = [
        (record.clock().len(), CLOCK_ENTRIES_MAX),
        (written.content.length(), value_bytes_max),
        (sibling_bytes, RECORD_BYTES_MAX),
        (write.entries, CRDT_ENTRIES_MAX),
    ];
    (SIZE_LIMITS.into_iter().zip(sizes))
        .map(|(limit, (size, max))| NearLimit { limit, size, max })
        .find(|near| near.size.saturating_mul(100) >= near.max.saturating_mul(SIZE_WARN_PERCENT))
}
