//! Duplicate check before a put, used if another attempt may have been applied. Before it mints a
//! dot, the coordinator queries the other replicas or their fallbacks for the object's record, and
//! for the put in their [`crate::versions::idempotency::cache`].
//!
//! An earlier attempt may have reached another coordinator, which minted a dot and was then too
//! slow, or cut off, to say so. Minting a second dot for the same put is harmless while both
//! versions are there, as readers see them as one. But a client that replaces the version it saw
//! may leave the other one alive, if no node has seen both ([`crate::versions::idempotency::duplicate`]).
//!
//! The put does not depend on the responses: it is accepted even if none comes. The coordinator
//! waits as [`CatchUpWait`] says, merges the records found into its own replica, remembers the put,
//! and then coordinates it like any other ([`crate::requests::write`]).
//!
//! Not here: finding the put in the record ([`crate::versions::apply::put::coordinate_put_in`]).

use std::collections::BTreeSet;
use std::time::Duration;

use crate::id::NodeId;
use crate::limits::{CATCH_UP_MS, LATE_PUT_MS};
use crate::ring::ReplicaSets;
use crate::time::{Mono, WallMs};
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::Record;

/// True if an attempt sent at `sent` took so long that its sender may have turned to another
/// coordinator: it waited for a process that hung, or in the network. A wrong clock of the sender
/// costs an unneeded request, or leaves a needed one out.
pub fn is_late(sent: WallMs, now: WallMs) -> bool {
    now.since(sent) > Duration::from_millis(LATE_PUT_MS)
}

/// The time for which a coordinator waits for the responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpWait {
    soon: Mono,
    /// The time after which no response is of use.
    pub latest: Mono,
}

impl CatchUpWait {
    /// Waits for [`CATCH_UP_MS`]. With `is_patient`, as for a write that is harmful twice, it waits
    /// for half of the time until `deadline` while most nodes are silent.
    pub fn new(now: Mono, deadline: Mono, is_patient: bool) -> Self {
        let soon = now.plus(Duration::from_millis(CATCH_UP_MS)).min(deadline);
        let half = now.plus(deadline.since(now) / 2);
        Self { soon, latest: if is_patient { soon.max(half) } else { soon } }
    }

    /// The end of the wait, given the responses so far.
    pub fn end(self, op: &CatchUp) -> Mono {
        if op.are_most_silent() { self.latest } else { self.soon }
    }
}

/// The nodes that have not responded yet, and the responses so far.
#[derive(Debug)]
pub struct CatchUp {
    open: BTreeSet<NodeId>,
    asked: usize,
    found: Record,
    /// Versions of the put that the nodes remember.
    applied: Vec<AppliedPut>,
}

impl CatchUp {
    /// Begins at node `me`; [`Self::open`] lists the nodes to ask. These are all targets of the put
    /// that may respond. For each of the others it is one fallback, as that may have coordinated
    /// the earlier attempt.
    pub fn start(me: NodeId, replicas: &ReplicaSets, may_answer: impl Fn(NodeId) -> bool) -> Self {
        let mut others = replicas.write_targets();
        others.retain(|node| *node != me);
        let mut open: BTreeSet<NodeId> =
            others.iter().copied().filter(|node| may_answer(*node)).collect();
        let away = others.len() - open.len();
        let stand_ins = replicas.fallbacks.iter().copied();
        open.extend(stand_ins.filter(|node| *node != me && may_answer(*node)).take(away));
        Self { asked: open.len(), open, found: Record::default(), applied: Vec::new() }
    }

    /// The nodes that have not responded yet.
    pub fn open(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.open.iter().copied()
    }

    /// Takes the response of `from`: its record, and the version of the put that it remembers.
    pub fn on_answer(&mut self, from: NodeId, record: &Record, applied: Option<AppliedPut>) {
        if self.open.remove(&from) {
            self.found = self.found.sync(record);
            self.applied.extend(applied);
        }
    }

    /// `from` has nothing, or does not respond.
    pub fn on_silence(&mut self, from: NodeId) {
        self.open.remove(&from);
    }

    /// True if no response could add anything: all nodes have responded, or one remembers the put.
    pub fn is_over(&self) -> bool {
        let is_there = |put: &AppliedPut| put.is_within(self.found.clock());
        self.open.is_empty() || self.applied.iter().any(is_there)
    }

    /// True if more than half of the nodes have not responded yet.
    pub fn are_most_silent(&self) -> bool {
        2 * self.open.len() > self.asked
    }

    /// The merged record of the others, and the versions of the put that they remember.
    pub fn finish(self) -> (Record, Vec<AppliedPut>) {
        (self.found, self.applied)
    }
}
