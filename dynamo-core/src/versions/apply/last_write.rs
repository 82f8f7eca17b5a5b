//! A plain put, delete or touch where the [last write wins](crate::versions::lww).

use crate::versions::apply::accepted::Accepted;
use crate::versions::apply::delete_wins::was_reset;
use crate::versions::apply::edit::Touch;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::clock::dvv::{Dvv, Run};
use crate::versions::record::provenance::Provenance;
use crate::versions::record::{Content, Sibling};

/// Makes a version with the proposed rank. If a stored one outranks it, it loses at once.
pub(super) fn write(mut write: Accepted<'_>, content: Content) -> Result<Minted, PutRefusal> {
    let local = write.local;
    let proposal = write.command.attempt.proposal;
    // A version that loses must supersede nothing more by its clock either.
    let wins = !proposal.is_some_and(|it| it.is_outranked(local));
    if wins {
        write.supersede_duplicates();
    }
    let provenance = write.plain_provenance();
    // The delete may turn out void, and what its read has found may have followed another attempt.
    if proposal.is_some_and(|it| it.deletes_all) && provenance.retried.is_some() {
        write.past = Dvv::new();
    }
    write.supersede_skipped_counters();
    if wins && was_reset(local) {
        write.past.merge(local.clock());
    }
    let rank = proposal.map_or_else(|| write.rank_above(local.siblings()), |it| it.rank);
    let version = write.version(rank, provenance, content);
    write.store_plain(version)
}

/// Makes a copy of the value with a new expiry. It keeps its rank, so it loses to every later write or delete.
/// Touches of one value are ordered by their own time, which is in the put id of the copy.
pub(super) fn touch(mut write: Accepted<'_>, touch: Touch<'_>) -> Minted {
    let Accepted { local, command, dot, now, .. } = write;
    let Touch { record, value, expires_at } = touch;
    let copied = (!command.deletes.wins).then(|| value.put_dot());
    let expiry = write.expiry_origin();
    let provenance = Some(Provenance { copied, expiry, ..write.provenance() });
    let at = write.time().max(record.renewed_at().next());
    let copy = Sibling { provenance, ..value.touched(expires_at, dot, at) };
    // It keeps every gap of the clock that it has read: a gap may be a delete. The counters that its dot
    // skips name only reaped versions.
    write.past = record.clock().clone();
    let is_new_actor = write.past.highest(dot.actor) == 0 && local.clock().highest(dot.actor) == 0;
    let first = if is_new_actor { 1 } else { dot.counter };
    write.past.insert_run(Run { actor: dot.actor, first, last: dot.counter, at: now });
    write.store(copy.with_clock(now))
}
