//! Clock truncation (paper section 4.4), made safe.
//!
//! The paper drops the oldest (node, counter) pair once there are ten. Done blindly, that makes
//! descendants look concurrent and lets counters restart. Here an entry is dropped only if:
//! - no sibling's dot belongs to its actor;
//! - its actor is not the current one of a primary;
//! - its last version was superseded long enough ago: a snapshot may still have that version
//!   ([`crate::repair::reap::age`]);
//! - the caller has just seen all primaries equal.
//!
//! Entries are dropped in the order of (time, actor), so replicas that truncate the same record
//! drop the same entries.

use std::collections::BTreeSet;

use crate::id::ActorId;
use crate::limits::{CLOCK_ACTORS_THRESHOLD, CLOCK_TRUNCATE_AGE_MS};
use crate::time::WallMs;
use crate::versions::record::Record;

/// The actors that may be dropped from `record`'s clock at `now`, oldest first, down to the
/// threshold. The caller has seen that all primaries hold an equal record; `current` are the
/// current actors of the primaries.
pub fn truncatable(record: &Record, current: &BTreeSet<ActorId>, now: WallMs) -> Vec<ActorId> {
    let excess = record.clock().vector().count().saturating_sub(CLOCK_ACTORS_THRESHOLD);
    if excess == 0 {
        return Vec::new();
    }
    let live: BTreeSet<ActorId> = record.siblings().map(|sibling| sibling.dot.actor).collect();
    let loose: BTreeSet<ActorId> = record.clock().loose().map(|run| run.actor).collect();
    let mut candidates: Vec<(WallMs, ActorId)> = record
        .clock()
        .vector()
        .filter(|(actor, entry)| {
            !live.contains(actor)
                && !loose.contains(actor)
                && !current.contains(actor)
                && entry.at.0.saturating_add(CLOCK_TRUNCATE_AGE_MS) < now.0
        })
        .map(|(actor, entry)| (entry.at, actor))
        .collect();
    candidates.sort_unstable();
    candidates.into_iter().take(excess).map(|(_, actor)| actor).collect()
}

/// True if `actors` can be dropped: none is `me`, or wrote a sibling or a loose dot.
pub fn may_truncate(record: &Record, actors: &[ActorId], me: ActorId) -> bool {
    let live = record.siblings().map(|sibling| sibling.dot.actor);
    let loose = record.clock().loose().map(|run| run.actor);
    let needed: BTreeSet<ActorId> = live.chain(loose).chain([me]).collect();
    actors.iter().all(|actor| !needed.contains(actor))
}

/// The latest time at which a version of one of `actors` was superseded. It is the horizon of their
/// truncation, as the time of death is the horizon of a removal.
pub fn superseded_at(record: &Record, actors: &[ActorId]) -> Option<WallMs> {
    actors.iter().filter_map(|actor| record.clock().updated_at(*actor)).max()
}

/// Drops `actors` from the record's clock. Pass only what [`truncatable`] returned for this very
/// record.
pub fn truncate(record: &mut Record, actors: &[ActorId]) {
    for actor in actors {
        record.clock_mut().forget(*actor);
    }
}
