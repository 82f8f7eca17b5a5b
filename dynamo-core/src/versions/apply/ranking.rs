//! The rank of a new version, inside the store's transaction. [`super::proposal`] has the rule.

use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::delete_wins::of_write;
use crate::versions::apply::proposal::Round;
use crate::versions::apply::put::PutRefusal;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::stored::{is_crdt, is_joined};
use crate::versions::record::reserve::end_of_retry;
use crate::versions::record::{Record, Sibling};

/// The [retry](crate::versions::record::reserve) that the version of `command` records.
pub(super) fn retried(local: &Record, command: &PutCommand, now: WallMs) -> Option<WallMs> {
    if command.reconciliation != Reconciliation::Lww {
        return None;
    }
    let may_differ = match command.attempt.proposal {
        // All attempts of one router have the same first proposal.
        Some(first) if first.round == Round::First => first.is_repeated,
        _ => command.attempt.is_retry,
    };
    let own = (may_differ && !command.action.is_edit()).then_some(now);
    let shown = command.context.as_ref().and_then(|context| context.retried);
    local.retried().max(shown).filter(|at| end_of_retry(*at) >= command.settled).max(own)
}

/// True if `local` has a version of at least the proposed rank.
pub(super) fn is_outranked(local: &Record, command: &PutCommand) -> bool {
    command.attempt.proposal.is_some_and(|proposal| local.rank() >= proposal.rank)
}

/// Refuses a proposal that the proposer must raise.
pub(super) fn check(
    local: &Record,
    command: &PutCommand,
    is_crdt_delete: bool,
    now: WallMs,
) -> Result<(), PutRefusal> {
    let Some(proposal) = command.attempt.proposal else { return Ok(()) };
    if proposal.is_too_old(now) {
        let present = Rank { stamp: Hlc::at(now), ..Rank::default() };
        return Err(PutRefusal::Outranked(local.rank_to_exceed().join(present)));
    }
    // These leave concurrent writes in place. A delete without a context would take later ones.
    let merges = command.action.is_edit() || (is_crdt_delete && !proposal.deletes_all);
    let found = local.rank_to_exceed().max(command.read_rank);
    if proposal.round == Round::First && !merges && !proposal.follows(found) {
        return Err(PutRefusal::Outranked(found));
    }
    Ok(())
}

/// Refuses an edit if a put or delete has replaced its base. Changes of the same CRDT merge.
///
/// It is also refused if the base is gone: a coordinator that is no replica removes its record when it has
/// delivered a hint.
pub(super) fn check_base(local: &Record, command: &PutCommand) -> Result<(), PutRefusal> {
    let (Some(base), stored) = (&command.base, local.rank()) else { return Ok(()) };
    // A tombstone would merge too, but it may have followed another attempt of the edit.
    let is_in_base = |version: &Sibling| version.rank() <= base.rank && is_joined(local, version);
    let merges = stored.generation == base.rank.generation
        && local.siblings().all(|version| is_crdt(version) || is_in_base(version));
    let is_replaced = stored > base.rank && !merges;
    let is_gone = !local.clock().descends(base.record.clock());
    if is_replaced || is_gone { Err(PutRefusal::Replaced(stored.max(base.rank))) } else { Ok(()) }
}

/// The rank of a value or a tombstone.
pub(super) fn of_plain(local: &Record, command: &PutCommand, now: WallMs) -> Rank {
    command.attempt.proposal.map_or_else(
        || {
            let stamp = Hlc::after(stamp_floor(local, command), now);
            Rank { generation: of_write(local, command, stamp), stamp }
        },
        |proposal| proposal.rank,
    )
}

/// The rank of a version that is made from the CRDTs in `local`.
pub(super) fn of_derived(local: &Record, command: &PutCommand, now: WallMs) -> Rank {
    let next = just_above(local, command);
    let proposed = command.attempt.proposal.map(|proposal| proposal.rank.generation);
    let generation = next.generation.max(proposed.unwrap_or_default());
    next.max(Rank { generation, stamp: time_of(command, now) })
}

/// The lowest rank above `local` and the context.
pub(super) fn just_above(local: &Record, command: &PutCommand) -> Rank {
    let stamp = local.latest_stamp().max(shown(command).stamp).next();
    Rank { generation: of_write(local, command, stamp), stamp }
}

/// The time of the write, as a stamp.
pub(super) fn time_of(command: &PutCommand, now: WallMs) -> Hlc {
    command.attempt.proposal.map_or_else(|| Hlc::at(now), |proposal| proposal.rank.stamp)
}

fn shown(command: &PutCommand) -> Rank {
    command.context.as_ref().map(CausalContext::rank).unwrap_or_default()
}

/// The stamp that a version without a proposal must exceed: that of everything it supersedes.
fn stamp_floor(local: &Record, command: &PutCommand) -> Hlc {
    let superseded = local.siblings().filter(|sibling| {
        command.reconciliation == Reconciliation::Lww
            || command.context.as_ref().is_some_and(|context| context.clock.covers(&sibling.dot))
    });
    let times = superseded.map(|sibling| sibling.stamp.max(sibling.renewed_at()));
    times.fold(shown(command).stamp, Hlc::max)
}
