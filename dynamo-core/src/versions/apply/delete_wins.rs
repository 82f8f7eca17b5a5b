//! Deletes that win over every write that has not seen them: the bucket property `delete_wins`.
//!
//! Every version has a [`Generation`], and last-write-wins orders versions by generation before
//! their stamps. Such a delete begins a new generation. Any other write stays in the latest generation
//! that it has seen. So a merge needs no bucket property, and the property can change at any time.
//!
//! | write | has seen |
//! |---|---|
//! | with a context | the generation of that context |
//! | without one | the latest generation at the replicas that respond ([`crate::requests::write`]) |
//!
//! All attempts of a write must win or lose against a delete together. Otherwise one could be acknowledged and
//! lose, while another outranks the next write. So a change, too, is stored only in the generation of its
//! router's proposal. A coordinator that has a later one reports it, and the router proposes that.
//! If that happens twice, the last round takes any generation, and no attempt follows one that may be applied.
//!
//! A write that finds no record is in the first generation, and would lose against a deleted or
//! expired record that some replica has not removed yet. So such a record is first [`reset`] at
//! all replicas.
//!
//! Invariant: the generation of a version is not later than its stamp.

use serde::{Deserialize, Serialize};

use crate::id::{ActorId, NodeId, PutId};
use crate::limits::CLOCK_TOLERANCE_MS;
use crate::time::WallMs;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::EditRefusal;
use crate::versions::record::expiry::{AskedExpiry, ExpiryRule, sliding_put_id};
use crate::versions::record::{Content, Record, Sibling};

/// The author of reset tombstones. No host has this id.
pub(crate) const REAPER: NodeId = NodeId(u128::MAX - 1);

/// The time of a reset is rounded up to this, so that replicas nearly always make the same version.
const RESET_STEP_MS: u64 = 60_000;

/// A reset tombstone is dated this much earlier, so that a login during the reset wins.
const BACKDATED_MS: u64 = 2 * RESET_STEP_MS;

/// What a router knows about a write, beyond its context.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionHints {
    /// The start of the client's last read of the key, if that returned a value. The client has
    /// not seen a delete from before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alive_at: Option<WallMs>,
    /// The time that a delete may take to be acknowledged. A read in that time is not stale, if the
    /// delete was made in this region. Other regions usually lag by less.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overlap_ms: Option<u16>,
    /// True for a delete that only removes the last entries of a CRDT. Concurrent changes stay.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// True for a write that has seen no delete, whenever that was made: an import.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unless_deleted: bool,
    /// True for a touch whose client has given a time to live, not a deadline.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_renewal: bool,
    /// Applies in every bucket.
    #[serde(skip_serializing_if = "ExpiryRule::is_replace")]
    pub expiry: ExpiryRule,
    /// Applies in every bucket, from cluster version 9 on. Release 0.10.0 neither sends nor reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asked: Option<AskedExpiry>,
}

impl SessionHints {
    /// The id of a write with these hints. All attempts of the write get the same one from `given`.
    pub fn put_id(&self, given: PutId) -> PutId {
        match (self.expiry, self.asked) {
            (ExpiryRule::Requested, Some(AskedExpiry::Sliding)) => sliding_put_id(given),
            (rule, _) => rule.put_id(given),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The facts that decide the generation of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DeleteRule {
    /// The bucket's `delete_wins`.
    pub wins: bool,
    pub hints: SessionHints,
    /// The only delete to which [`SessionHints::overlap_ms`] applies. The coordinator names it before
    /// the put is queued, and a delete from another region may arrive in between.
    pub local_delete: Generation,
    /// True for a change that is stored in the generation of its router's proposal, or not at all.
    pub keeps_generation: bool,
}

/// The generation of `record`, if a delete at a node that `is_local` began it. Otherwise the first.
pub(crate) fn local_delete(record: &Record, is_local: impl Fn(NodeId) -> bool) -> Generation {
    let delete = record.siblings().find(|version| version.stamp == record.generation().0);
    delete.filter(|it| is_local(it.dot.actor.node)).map(|it| it.generation).unwrap_or_default()
}

/// True if `command` is a delete that begins a generation.
pub(crate) fn begins(command: &PutCommand) -> bool {
    let DeleteRule { wins, hints, .. } = command.deletes;
    // Hosts may disagree about the property, and the attempts of one delete must not.
    let proposed = command.attempt.proposal.map(|proposal| proposal.rank.begins_generation());
    command.action == Action::Delete && proposed.unwrap_or(wins && !hints.is_partial)
}

/// True if `command` must know the latest winning delete, or else would lose against it.
pub(crate) fn follows_deletes(command: &PutCommand) -> bool {
    let is_logout = command.action == Action::Delete && !command.deletes.hints.is_partial;
    command.deletes.wins && !is_logout
}

/// The generation of the version that `command` makes with this stamp, if it has no proposal.
pub(crate) fn of_write(local: &Record, command: &PutCommand, stamp: Hlc) -> Generation {
    if begins(command) {
        return Generation(stamp);
    }
    let shown = command.context.as_ref().map(|context| context.generation).unwrap_or_default();
    local.generation().max(shown).min(Generation(stamp))
}

/// True if `command` needs a proposal in the later generation that was `found`.
pub(crate) fn is_behind(command: &PutCommand, found: Rank) -> bool {
    let proposal = command.attempt.proposal.filter(|_| command.deletes.keeps_generation);
    proposal.is_some_and(|it| it.rank.generation < found.generation)
}

/// The record without its versions, if `command` is a change that follows a delete which `local` lacks.
pub(crate) fn emptied(local: &Record, command: &PutCommand) -> Option<Record> {
    let proposal = command.attempt.proposal.filter(|_| matches!(command.action, Action::Change(_)));
    let is_ahead = proposal.is_some_and(|it| it.rank.generation > local.generation());
    is_ahead.then(|| Record::new(local.clock().clone(), []))
}

/// Refuses a write that is known not to have seen the latest delete. It could only lose.
pub(crate) fn check(local: &Record, command: &PutCommand, now: WallMs) -> Result<(), EditRefusal> {
    let (rule, stored) = (command.deletes, local.generation());
    if !follows_deletes(command) {
        return Ok(());
    }
    let deleted_at = stored.0.wall();
    let is_stale = match &command.context {
        // A version that is made from the stored one must not carry deleted content forward.
        Some(context) if context.generation > stored => {
            let is_derived = command.action.is_edit() || rule.hints.is_partial;
            is_derived && !local.visible(now).is_empty()
        }
        Some(context) => context.generation < stored,
        None if rule.hints.unless_deleted => !stored.is_first(),
        None => {
            let is_still_deleted = !stored.is_first() && local.latest_stamp() == stored.0;
            let overlap = rule.hints.overlap_ms.filter(|_| stored == rule.local_delete);
            let stale_after = deleted_at.0.saturating_add(overlap.map_or(0, u64::from));
            is_still_deleted && rule.hints.alive_at.is_some_and(|at| at.0 > stale_after)
        }
    };
    // An attempt may wait at a frozen host, while another is acknowledged and then deleted.
    let is_before = |sent: WallMs| sent.0.saturating_add(2 * CLOCK_TOLERANCE_MS) < deleted_at.0;
    let is_delayed = deleted_at <= now && command.attempt.sent.is_some_and(is_before);
    if is_stale || is_delayed { Err(EditRefusal::Deleted) } else { Ok(()) }
}

/// The tombstone of the first generation that replaces a deleted or expired record of a later one.
/// It has a grace period of its own: a snapshot may still have the later generation. `None` if
/// `record` can be removed at once.
pub fn reset(record: &Record, now: WallMs) -> Option<Record> {
    let dated = now.0.next_multiple_of(RESET_STEP_MS).saturating_sub(BACKDATED_MS);
    let stamp = Hlc::after(record.latest_stamp(), WallMs(dated));
    let tombstone = Sibling {
        dot: Dot { actor: ActorId { node: REAPER, epoch: stamp.0 }, counter: 1 },
        put_id: PutId(0),
        stamp,
        generation: Generation::default(),
        provenance: None,
        content: Content::Tombstone,
    };
    (!record.generation().is_first()).then(|| Record::new(record.clock().clone(), [tombstone]))
}

/// The time at which a version was written. For a reset tombstone that is after its stamp.
pub(crate) fn written_at(version: &Sibling) -> WallMs {
    let backdated = if version.dot.actor.node == REAPER { BACKDATED_MS } else { 0 };
    WallMs(version.stamp.wall().0.saturating_add(backdated))
}

/// True if `record` has gone back to the first generation. A replica may still have the later one,
/// so a new version must supersede that by its clock.
pub(crate) fn was_reset(record: &Record) -> bool {
    record.clock().vector().last().is_some_and(|(actor, _)| actor.node == REAPER)
}

/// True if a record from a backup could beat a value that was written later, at `written`. The key
/// has then returned to the first generation since, or the backup is from another cluster.
pub fn would_undo(restored: &Record, written: WallMs) -> bool {
    !restored.generation().is_first() && restored.latest_stamp().wall() < written
}
