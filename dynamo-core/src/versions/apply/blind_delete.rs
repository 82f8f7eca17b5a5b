//! A delete without a context. Its coordinator reads the key, and deletes what it finds.
//!
//! The read waits for every replica that responds in time, and absence must be confirmed. So the
//! delete removes what any get would find, or is refused.
//!
//! In a last-write-wins bucket it always stores a tombstone, because the value may be on fallbacks
//! or in another region. With siblings, a tombstone removes only the versions it observed, so a
//! delete that finds nothing stores nothing. It still goes to W replicas, which record it
//! ([`AppliedPut::nothing_to_delete`]). Otherwise a retry would delete a later value.
//!
//! [`AppliedPut::nothing_to_delete`]: crate::versions::idempotency::cache::AppliedPut::nothing_to_delete

use crate::versions::clock::context::CausalContext;
use crate::versions::crdt::visible::read_context;
use crate::versions::record::Record;

/// Replies that the read needs: the bucket's R, or the W of the delete if that is more.
pub fn replies_needed(r: u8, w: u8) -> u8 {
    r.max(w)
}

/// Replies that are enough if they show a value. A client that asks for less than `bucket_w` wants
/// its delete to work with as few replicas as a put. Absence needs [`replies_needed`] all the same.
pub fn replies_with_value(r: u8, w: u8, bucket_w: u8) -> u8 {
    if w < bucket_w { w } else { replies_needed(r, w) }
}

/// The context of the tombstone after a read has found `seen`; `None` if no tombstone is needed.
///
/// Without a tombstone the coordinator passes on `local`, its own record. If that is behind, a
/// tombstone is needed although nothing is alive: too few replicas may have the earlier one. An
/// expired value gets one too, so that a restore does not revive it.
pub fn context_to_delete(seen: &Record, local: &Record) -> Option<CausalContext> {
    let is_needed = !seen.has_only_deletes() || !local.contains(seen);
    read_context(seen, None).filter(|_| is_needed)
}
