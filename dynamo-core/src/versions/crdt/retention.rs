//! What a write may forget of a CRDT.
//!
//! Invariant: it only decides what is forgotten. If the settled time is too early, a duplicate may count
//! twice or removed content may return, but nothing that a removal has not seen is lost.

use crate::limits::PUT_ID_MEMORY_S;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;

/// A time in whole seconds, as a CRDT stores most of them.
pub(super) fn seconds(time: WallMs) -> u64 {
    time.0 / 1_000
}

/// What a coordinator knows about the other replicas.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention<'a> {
    /// The [settled time](crate::repair::settling).
    pub(super) settled_s: u64,
    /// A share whose last increment is earlier needs only its sum.
    pub(super) idle_s: u64,
    /// The writes that the coordinator's read has found at other replicas, if the key has any.
    pub(super) replicated: Option<&'a Dvv>,
}

impl<'a> Retention<'a> {
    pub(super) fn new(settled: WallMs, replicated: Option<&'a Dvv>) -> Self {
        let settled_s = seconds(settled);
        Self { settled_s, idle_s: settled_s.saturating_sub(PUT_ID_MEMORY_S), replicated }
    }

    pub(super) fn is_settled(&self, at_s: u64) -> bool {
        at_s < self.settled_s
    }

    /// True if the write may be at this replica alone, so that its retry has not found it.
    pub(super) fn is_in_flight(&self, dot: Dot, at_s: u64) -> bool {
        !self.is_settled(at_s) && self.replicated.is_some_and(|clock| !clock.covers(&dot))
    }
}
