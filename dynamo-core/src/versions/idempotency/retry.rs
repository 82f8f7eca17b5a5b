//! Distinguishes a retry from a new write.
//!
//! A write is known by its put id. The id counts for ten minutes, if a replica remembers it
//! ([`crate::versions::idempotency::cache`]), and while the plain value of the write is alive.

use std::time::Duration;

use crate::id::PutId;
use crate::limits::PUT_ID_MEMORY_S;
use crate::time::WallMs;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::idempotency::cache::{AppliedPut, PutsOf};
use crate::versions::record::expired::written_expiry;
use crate::versions::record::{Record, Sibling};

const MEMORY: Duration = Duration::from_secs(PUT_ID_MEMORY_S);

/// True if the put id of `sibling` can be reused at `now`: it is old, and deleted or expired.
pub(crate) fn has_lapsed(sibling: &Sibling, now: WallMs) -> bool {
    let was_live = written_expiry(&sibling.content).is_some_and(|at| at > now);
    !sibling.is_live(now) && !was_live && now.since(sibling.stamp.wall()) > MEMORY
}

/// The sibling that an earlier attempt of `put` has left in `record`. An old CRDT does not count: a
/// plain put that is made again changes nothing, but an increment must.
pub(crate) fn sibling_of(record: &Record, put: PutId, now: WallMs) -> Option<&Sibling> {
    let is_old_crdt = |s: &Sibling| is_crdt(s) && now.since(s.stamp.wall()) > MEMORY;
    record.siblings().find(|s| s.put_id == put && !has_lapsed(s, now) && !is_old_crdt(s))
}

/// The remembered outcome of `put`: one that `record` reflects, or else any.
pub(crate) fn remembered(
    record: &Record,
    put: PutId,
    puts: PutsOf<'_>,
    now: WallMs,
) -> Option<AppliedPut> {
    // A repair makes a replica remember an old version again.
    let counts = |applied: &AppliedPut| {
        !record.sibling(&applied.dot).is_some_and(|sibling| has_lapsed(sibling, now))
    };
    puts.versions(put).filter(counts).min_by_key(|applied| !applied.is_within(record.clock()))
}

/// True if `put` was applied, and `record` reflects it. Memory alone is not enough: the record may
/// have been lost since.
pub fn is_applied(record: &Record, put: PutId, puts: PutsOf<'_>, now: WallMs) -> bool {
    sibling_of(record, put, now).is_some()
        || remembered(record, put, puts, now).is_some_and(|put| put.is_within(record.clock()))
}
