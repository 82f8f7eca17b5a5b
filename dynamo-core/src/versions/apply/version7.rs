//! The second round of a put while cluster version 7 is in force. No attempt is
//! [void](crate::versions::crdt::void) then, so an acknowledgement needs the highest rank that any
//! attempt can store. That rank may also beat a write which has read the first round.

use crate::versions::apply::command::PutCommand;
use crate::versions::apply::delete_wins::follows_deletes;
use crate::versions::apply::proposal::Round;
use crate::versions::apply::put::Minted;
use crate::versions::apply::ranking::shown;
use crate::versions::crdt::EditRefusal;

/// Returns `replay`, the result of an earlier attempt, if that can be acknowledged for `command`.
pub(super) fn answered_by(
    replay: Option<Minted>,
    command: &PutCommand,
) -> Result<Option<Minted>, EditRefusal> {
    let is_affected = !command.rules.allows_new_formats() && !command.action.is_edit();
    let proposal = command.attempt.proposal.filter(|_| is_affected);
    let (Some(minted), Some(proposal)) = (&replay, proposal) else { return Ok(replay) };
    let is_enough = match proposal.round {
        Round::Second => minted.record.rank() >= proposal.rank,
        Round::First | Round::Only => true,
    };
    // The first round has read and stored, so the reported delete is concurrent, and may have seen it.
    let would_undo_delete =
        follows_deletes(command) && proposal.rank.generation > shown(command).generation;
    if !is_enough && would_undo_delete {
        return Err(EditRefusal::Deleted);
    }
    Ok(replay.filter(|_| is_enough))
}
