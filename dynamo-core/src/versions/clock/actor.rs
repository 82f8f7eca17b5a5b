//! The actor of a node: the epoch under which it mints dots, and the rules for ending that epoch.
//!
//! A coordinator that has lost records would otherwise mint a counter again. The old write of that
//! name would silently swallow the new one (the data-loss bug of Dynamo-style stores). So the epoch
//! ends:
//! - (a) at every start ([`Actor::started`]);
//! - (b) if a record is found missing or unreadable;
//! - (c) if a record or a context has a dot of the current epoch, or of a later one, that the local
//!   record lacks ([`lost_epoch`]).
//!
//! Rule (c) has few false alarms. The current epoch is never retired, and it ends before a live
//! record that it minted for is removed. A dead record is reaped every few seconds, so that would
//! lengthen the clocks of all busy keys. Instead, a key's first dot of the epoch is above all reaped
//! counters ([`Actor::on_reaped`]).
//!
//! A missing dot of an *earlier* epoch proves nothing. Epochs end because records may lack their
//! dots from then on: after a crash, a reaped record or a partition move. A client may send a
//! context that has them at any time, and a marker covers more than was ever minted. They cannot collide
//! with new dots. But a record that vanished unnoticed may come back with an older clock first, so
//! a merge that brings such a dot makes the store look for missing records ([`may_have_vanished`]).
//!
//! Invariant: the caller persists and fsyncs the new epoch before a dot is minted under it.

use crate::id::{ActorId, NodeId};
use crate::limits::FORGOTTEN_EPOCHS_MAX;
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;

/// The minting state of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Actor {
    node: NodeId,
    epoch: u64,
    used: bool,
    /// The highest counter of this epoch in a reaped record.
    reaped: u64,
}

impl Actor {
    /// The actor of a process that starts at `now`, on a store whose last epoch is `last` (rule a).
    ///
    /// The store may be from a snapshot, even if it was closed cleanly. Then `last` and the epochs
    /// after it were used for writes that it lacks. The clock is ahead of all of these
    /// ([`forgotten_epoch`]).
    pub fn started(node: NodeId, last: u64, now: WallMs) -> Self {
        Self { node, epoch: last.saturating_add(1).max(now.0), used: false, reaped: 0 }
    }

    /// An actor that may have minted dots under `epoch`.
    pub fn resumed(node: NodeId, epoch: u64) -> Self {
        Self { node, epoch, used: true, reaped: 0 }
    }

    /// An actor that begins the epoch after `epoch`.
    pub fn restarted(node: NodeId, epoch: u64) -> Self {
        Self { node, epoch: epoch.saturating_add(1), used: false, reaped: 0 }
    }

    /// The current actor id.
    pub fn id(&self) -> ActorId {
        ActorId { node: self.node, epoch: self.epoch }
    }

    /// True if the epoch is later than `seen` and nothing was minted under it: then no dot of it
    /// can have been lost.
    pub fn is_fresh_after(&self, seen: u64) -> bool {
        !self.used && self.epoch > seen
    }

    /// Notes the removal of a dead record with this clock from all replicas.
    pub fn on_reaped(&mut self, clock: &Dvv) {
        self.reaped = self.reaped.max(clock.highest(self.id()));
    }

    /// True if the dots of epoch `seen` in `shown` may be those of a reaped record, as in the context
    /// of a page that was open for days. The epoch still ends (rule c), but no loss is proven.
    pub fn may_have_reaped(&self, seen: u64, shown: &Dvv) -> bool {
        seen == self.epoch && (1..=self.reaped).contains(&shown.highest(self.id()))
    }

    /// The counter below the next dot of a key with this clock.
    pub(crate) fn last_counter(&self, clock: &Dvv) -> u64 {
        Some(clock.highest(self.id())).filter(|last| *last > 0).unwrap_or(self.reaped)
    }

    /// Notes that a dot was minted under the epoch.
    pub(crate) fn mark_used(&mut self) {
        self.used = true;
    }

    /// Ends the epoch because data was lost; `seen` is the highest known epoch of this node.
    /// Returns true if the epoch changed and must be persisted. An epoch under which nothing was
    /// minted cannot have lost anything, so it is kept unless `seen` is as high.
    #[must_use = "a new epoch must be persisted before a dot is minted"]
    pub fn on_loss(&mut self, seen: u64) -> bool {
        if self.is_fresh_after(seen) {
            return false;
        }
        // The node has forgotten an epoch later than this one: its disk was replaced while the
        // clock was behind. More epochs may have followed that no peer has shown yet.
        let skipped = if seen > self.epoch { epochs_to_skip(self.epoch) } else { 0 };
        self.epoch = self.epoch.max(seen).saturating_add(1 + skipped);
        (self.used, self.reaped) = (false, 0);
        true
    }
}

/// The last epoch that a node may have used if it does not remember it. The node starts over with
/// the next one. `known` is an epoch that it is known to have reached, or 0.
///
/// A node's first epoch is the wall clock in milliseconds, and epochs end far less than once per
/// millisecond, so the clock stays ahead of them. If it is not ahead of `known`, it was set back.
/// In that case, skip every epoch that one incarnation could have used.
pub fn forgotten_epoch(now: WallMs, known: u64) -> u64 {
    if now.0 > known { now.0 - 1 } else { known.saturating_add(epochs_to_skip(now.0)) }
}

/// Varies with the `start` time, so that two successive disks that learn the same epoch do not both
/// skip to the same one.
fn epochs_to_skip(start: u64) -> u64 {
    FORGOTTEN_EPOCHS_MAX + start % FORGOTTEN_EPOCHS_MAX
}

/// Completeness of the partition of a record on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    /// The node holds the partition.
    Held,
    /// The partition is being copied to the node: records that it had at an earlier time may be
    /// missing.
    Arriving,
}

/// The highest epoch of which `shown` proves that the node of the actor `present` has lost a dot
/// (rule c). `local` is the clock of the node's record.
pub fn lost_epoch(present: ActorId, shown: &Dvv, local: &Dvv) -> Option<u64> {
    shown.unheld_epoch(present.node, local).filter(|epoch| *epoch >= present.epoch)
}

/// True if the store of `node` must check for a vanished record (rule b): another replica has a dot
/// of this node that `local` lacks, although the partition is complete.
pub fn may_have_vanished(node: NodeId, custody: Completeness, shown: &Dvv, local: &Dvv) -> bool {
    custody == Completeness::Held && shown.unheld_epoch(node, local).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successive_disks_behind_the_same_epoch_skip_to_different_ones() {
        let [first, second] = [WallMs(1_000), WallMs(2_000)].map(|now| {
            let mut actor = Actor::started(NodeId(1), 0, now);
            assert!(actor.on_loss(5_000));
            (actor.id(), forgotten_epoch(now, 5_000))
        });
        assert!(first.0 != second.0 && first.1 != second.1);
    }

    #[test]
    fn a_forgotten_epoch_is_never_used_again() {
        let node = NodeId(1);
        for (now, known) in [(1_000, 0), (1_000, 999), (1_000, 1_000), (1_000, 5_000), (0, 0)] {
            let next = Actor::restarted(node, forgotten_epoch(WallMs(now), known)).id().epoch;
            assert!(next > known && next >= now, "{now} {known}: {next}");
            assert!(now > known || next > known + FORGOTTEN_EPOCHS_MAX, "{now} {known}: {next}");
        }
    }
}
