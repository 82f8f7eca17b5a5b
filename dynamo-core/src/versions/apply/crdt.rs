//! A change, a touch or a delete of a CRDT, in either kind of bucket.

use crate::params::Reconciliation;
use crate::versions::apply::accepted::Accepted;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::delete_wins;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::draft::{CrdtWrite, Draft, OnRestored, Operation};

/// Makes a version of the join of the stored CRDTs, with the write applied to it.
pub(super) fn write(mut write: Accepted<'_>) -> Result<Minted, PutRefusal> {
    let Accepted { local, command, request, puts, dot, now, .. } = write;
    let emptied = delete_wins::emptied(local, command);
    let draft = Draft::of(emptied.as_ref().unwrap_or(local), crdt_write(command), now)?;
    // An attempt without an effect must get no dot, or else it would be taken for a duplicate.
    if let Some(earlier) = draft.earlier_attempt(request) {
        return Ok(Minted::of_replay(local, earlier, request));
    }
    let shown = std::mem::replace(&mut write.past, Dvv::new());
    write.past.insert_up_to(dot.actor, dot.counter, now);
    draft.supersede(&mut write.past, &shown);

    let lowest = write.rank_at(local.latest_stamp().max(write.shown().stamp).next());
    let proposed = command.attempt.proposal.map(|proposal| proposal.rank.generation);
    let generation = lowest.generation.max(proposed.unwrap_or_default());
    let rank = lowest.max(Rank { generation, stamp: write.time() });
    let remembered = |put| puts.versions(put).map(|it| (it.dot, it.content)).collect();
    let (content, entries) = draft.finish(dot, rank.stamp, request, &remembered)?;
    // A touch only just outranks the CRDT that it copies, so that it loses against a later put.
    let is_copy = matches!(command.action, Action::Touch { .. })
        && command.reconciliation == Reconciliation::Lww;
    let version = write.version(if is_copy { lowest } else { rank }, write.provenance(), content);
    Ok(Minted { entries, ..write.store(version) })
}

fn crdt_write(command: &PutCommand) -> CrdtWrite<'_> {
    CrdtWrite {
        put_id: command.put_id,
        operation: match &command.action {
            Action::Change(action) => Operation::Change(action),
            Action::Touch { expires_at } => Operation::Touch(*expires_at),
            Action::Put(_) | Action::Delete => Operation::Delete,
        },
        context: command.context.as_ref(),
        expiry: command.deletes.hints.expiry,
        asked: command.deletes.hints.asked,
        is_retry: command.attempt.is_retry,
        has_idempotency_key: command.attempt.has_idempotency_key,
        has_read: command.has_read,
        deletes_all: command
            .attempt
            .proposal
            .map_or(command.context.is_none(), |it| it.deletes_all),
        on_restored: match command.deletes {
            rule if rule.hints.is_partial => OnRestored::Keep,
            rule if rule.wins => OnRestored::Remove,
            _ => OnRestored::Refuse,
        },
        settled: command.settled,
        replicated: command.replicated.as_deref(),
    }
}
