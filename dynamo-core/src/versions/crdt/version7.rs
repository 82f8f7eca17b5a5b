//! How a CRDT is written while release 0.9.0 may have to read it. Without a settled time, it forgets by
//! age. The encoder leaves out what the second format has no room for.

use std::time::Duration;

use super::Crdt;
use super::counter::Counter;
use super::retention::{Retention, seconds};
use crate::limits::{CRDT_PAST_KEPT_S, SHARE_IDLE_S};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;

const PAST_KEPT: Duration = Duration::from_secs(CRDT_PAST_KEPT_S);

/// Keeps nothing until it has settled.
pub(super) fn retention(now: WallMs) -> Retention<'static> {
    let idle_s = seconds(now).saturating_sub(SHARE_IDLE_S);
    Retention { settled_s: u64::MAX, idle_s, replicated: None }
}

/// Drops old lives, and the removals that wait in vain. Retires epochs at once.
pub(super) fn forget_old(state: &mut Crdt, clock: &Dvv, now: WallMs) {
    let successors = state.lives().skip(1);
    let old = successors.take_while(|next| now.since(next.since) > PAST_KEPT).count();
    state.past.drain(..old);
    // An actor is truncated only when all replicas are equal. Nothing is left to arrive then.
    state.waiting.retain(|dot, _| clock.highest(dot.actor) > 0);
    state.life.seen.retire(clock);
}

/// Makes room for another waiting removal.
pub(super) fn forget_old_removals(state: &mut Crdt, now: WallMs) {
    state.waiting.retain(|_, removal| now.since(removal.at) < PAST_KEPT);
}

/// The shares and the base with which a rollback gives the `present` counter this value.
///
/// Without floors, a join cannot take a part of a sum away. So a counter that has a sum keeps its
/// shares, and its base is the difference.
pub(super) fn rolled_back(value: i64, present: &Counter) -> (Counter, i64) {
    let difference = i64::try_from(i128::from(value) - present.total(0)).ok();
    match difference.filter(|_| present.sums().next().is_some()) {
        Some(difference) => (present.clone(), difference),
        None => (Counter::default(), value),
    }
}
