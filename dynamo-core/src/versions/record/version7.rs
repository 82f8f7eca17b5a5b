//! The truncation of a clock, which a host of release 0.9.0 orders after it has found all copies of a
//! record equal. This release only obeys. It shortens clocks with markers once the cluster has
//! version 8 ([`crate::repair::reap::retirement`]).
//!
//! A truncated clock covers less than before, so a snapshot could bring a superseded version back.
//! A truncation therefore moves the store's horizon, as a removal does
//! ([`crate::repair::reap::age`]).

use std::collections::BTreeSet;

use crate::id::ActorId;
use crate::time::WallMs;
use crate::versions::record::Record;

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

/// Drops `actors` from the record's clock.
pub fn truncate(record: &mut Record, actors: &[ActorId]) {
    for actor in actors {
        record.clock_mut().forget(*actor);
    }
}
