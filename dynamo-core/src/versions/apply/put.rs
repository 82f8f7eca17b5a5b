//! The path of a client's write at its coordinator: it is replayed, refused, or gets a dot and a version.

use crate::id::PutId;
use crate::limits::{FORWARDED_IDS_MAX, RECORD_BYTES_MAX, SIBLINGS_MAX};
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::accepted::Accepted;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::{crdt, delete_wins, edit, expansion, last_write, siblings};
use crate::versions::claims::Basis;
use crate::versions::clock::actor::{Actor, lost_epoch};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::{Dvv, Run};
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::stored::{self, fingerprint, has_receipt, is_crdt, is_deleted_as_crdt};
use crate::versions::crdt::{Crdt, EditRefusal};
use crate::versions::idempotency::cache::{AppliedPut, NO_VERSION, PutsOf};
use crate::versions::idempotency::retry;
use crate::versions::record::Record;
use crate::versions::record::fingerprint::Fingerprint;

/// The result of a put at its coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Minted {
    /// The new local record.
    pub record: Record,
    /// The new sibling with its causal past. This is sent to the other replicas.
    pub delta: Record,
    /// The dot of the put.
    pub dot: Dot,
    /// True if this put id was applied before: nothing changed, and the first dot stands.
    pub replayed: bool,
    /// The fingerprint of the command.
    pub request: Fingerprint,
    /// Fields and members of the CRDT that the put has written; 0 if it has written none.
    pub entries: usize,
    /// The ids that [`super::minting`] has added for the replicas.
    pub told: Vec<(PutId, AppliedPut)>,
}

impl Minted {
    /// The result of a put that has the version `dot` already.
    pub(super) fn of_replay(local: &Record, dot: Dot, request: Fingerprint) -> Self {
        // The past of the first attempt is not stored by itself; the whole record is a safe delta.
        let delta = local.clone();
        Self {
            record: local.clone(),
            delta,
            dot,
            replayed: true,
            request,
            entries: 0,
            told: Vec::new(),
        }
    }

    /// The version of a put that was not replayed, as a cache remembers it.
    pub fn applied(&self) -> AppliedPut {
        let undated = AppliedPut::undated(self.dot, self.request);
        self.delta.sibling(&self.dot).map_or(undated, |own| AppliedPut::of(own, self.request))
    }

    /// True for a delete that found nothing, and so has no version.
    pub fn found_nothing(&self) -> bool {
        self.dot == NO_VERSION
    }

    /// The ids to send to the replicas, since the delta does not show them.
    pub fn forwarded_ids(&self, put: PutId) -> Vec<(PutId, AppliedPut)> {
        let is_touch = self.delta.sibling(&self.dot).is_some_and(|copy| copy.put_id != put);
        let is_hidden = !self.replayed && (is_touch || self.request.alias().is_some());
        let change = is_hidden.then(|| self.applied());
        let outcome = change.or_else(|| self.found_nothing().then(AppliedPut::nothing_to_delete));
        outcome.map(|applied| (put, applied)).into_iter().chain(self.told.iter().copied()).collect()
    }

    /// As [`Self::forwarded_ids`], for an owner that is still copying the partition. It also gets the
    /// remembered `puts` that the delta supersedes. It may have missed them, and once the delta has
    /// made its record equal to the others, no repair would bring them.
    pub fn ids_for_pending_owner(&self, put: PutId, puts: PutsOf<'_>) -> Vec<(PutId, AppliedPut)> {
        let mut ids = self.forwarded_ids(put);
        ids.extend(puts.superseded(&self.delta));
        ids.truncate(FORWARDED_IDS_MAX);
        ids
    }

    /// True if the version of the put is a sibling at its coordinator.
    pub fn is_current(&self) -> bool {
        self.record.sibling(&self.dot).is_some()
    }
}

/// Why a coordinator does not apply a put. Nothing is stored in any of these cases.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PutRefusal {
    /// The key would have more than [`SIBLINGS_MAX`] siblings, or more than [`RECORD_BYTES_MAX`].
    #[error(
        "a key has at most {SIBLINGS_MAX} siblings, of {RECORD_BYTES_MAX} bytes together; read it, \
         merge them and put the result with its context"
    )]
    TooManySiblings {
        /// The current record, whose context resolves the siblings.
        record: Box<Record>,
    },
    /// The stored value does not take this change or touch.
    #[error(transparent)]
    Edit(#[from] EditRefusal),
    /// The proposed rank must be above this one ([`crate::versions::lww::proposal`]).
    #[error("a later version is stored")]
    Outranked(Rank),
    /// A write of this rank has arrived since the read of a change, a touch or a conditional write.
    #[error("the value has been replaced")]
    Replaced(Rank),
    /// The put id was used before with other content.
    #[error("this idempotency key was used with another value")]
    IdempotencyMismatch,
    /// The context shows a dot of this node that its record does not hold, or the counter is
    /// exhausted. The caller ends the epoch ([`Actor::on_loss`]), persists the new one and tries
    /// the put again. Each try has a later epoch, and one beyond every dot of this node suffices.
    #[error("this node has lost data for the key; it needs an epoch after {seen}")]
    LostCounter {
        /// The highest epoch of this node that was seen.
        seen: u64,
    },
}

/// Applies a client put to the coordinator's record, and mints its dot under `actor`, whose epoch
/// has been persisted.
///
/// On error, the record is unchanged.
pub fn coordinate_put(
    local: &Record,
    command: &PutCommand,
    actor: &mut Actor,
    now: WallMs,
) -> Result<Minted, PutRefusal> {
    coordinate_put_in(local, command, actor, PutsOf::default(), now)
}

/// As [`coordinate_put`]. `puts` are the remembered earlier puts of the object. A put among them is
/// answered with the dot that it has, even if another has superseded it since.
///
/// On error, the record is unchanged.
pub fn coordinate_put_in(
    local: &Record,
    command: &PutCommand,
    actor: &mut Actor,
    puts: PutsOf<'_>,
    now: WallMs,
) -> Result<Minted, PutRefusal> {
    let basis = command.claim.as_ref().map(|claim| &claim.basis);
    if matches!(basis, Some(Basis::Checked(clock)) if !clock.descends(local.clock())) {
        return Err(PutRefusal::Replaced(local.rank()));
    }
    let plain = (command.reconciliation == Reconciliation::Siblings).then(|| local.as_siblings());
    let local = plain.as_deref().unwrap_or(local);
    let expanded = expansion::expanded(local, command);
    let command = expanded.as_ref().unwrap_or(command);
    let request = command.action.fingerprint();
    if let Some(minted) = replayed(local, command, request, puts, now)? {
        return Ok(minted);
    }
    if basis == Some(&Basis::Replay) {
        return Err(PutRefusal::Replaced(local.rank()));
    }

    // `None` if the version is made from the stored one.
    let content = command.action.content().filter(|_| !deletes_crdt(local, command, now));
    delete_wins::check(local, command, now)?;
    check_blind_put(local, command, now)?;
    if let Some(proposal) = command.attempt.proposal {
        // A delete without a context would take later writes.
        let merges = command.action.is_edit() || (content.is_none() && !proposal.deletes_all);
        proposal.check(local, command.read_rank, merges, now).map_err(PutRefusal::Outranked)?;
    }
    if delete_wins::is_behind(command, local.rank()) {
        return Err(PutRefusal::Outranked(local.rank()));
    }
    if content.is_none() {
        expansion::check_removal(command)?;
    }

    let past = causal_past(local, command, now);
    let dot = next_dot(local, &past, actor)?;
    let write = Accepted { local, command, request, puts, past, dot, now };
    let minted = match (content, command.reconciliation) {
        (Some(content), Reconciliation::Siblings) => siblings::write(write, content)?,
        (Some(content), Reconciliation::Lww) => last_write::write(write, content)?,
        (None, _) => match edit::plain_touch(local, command, now)? {
            Some(touch) => last_write::touch(write, touch),
            None => crdt::write(write)?,
        },
    };
    if !minted.replayed {
        actor.mark_used();
    }
    Ok(minted)
}

/// True for a delete whose version is a CRDT, not a tombstone. One that is outranked must take no plain value.
fn deletes_crdt(local: &Record, command: &PutCommand, now: WallMs) -> bool {
    let is_outranked = || command.attempt.proposal.is_some_and(|it| it.is_outranked(local));
    command.action == Action::Delete
        && !delete_wins::begins(command)
        && is_deleted_as_crdt(local, command.context.as_ref(), now)
        && (!is_outranked() || local.siblings().all(|version| stored::is_joined(local, version)))
}

/// Refuses a put without a context on a CRDT: it would break it as a sibling, or replace it unread.
fn check_blind_put(local: &Record, command: &PutCommand, now: WallMs) -> Result<(), EditRefusal> {
    let is_blind = command.context.is_none() && matches!(command.action, Action::Put(_));
    let live = is_blind.then(|| stored::current(local)).flatten().filter(|s| s.is_live(now));
    live.and_then(Crdt::kind).map_or(Ok(()), |kind| Err(EditRefusal::BlindPut(kind)))
}

/// The dot of the next version, unless the causal past of its client shows a lost write.
fn next_dot(local: &Record, past: &Dvv, actor: &Actor) -> Result<Dot, PutRefusal> {
    if let Some(seen) = lost_epoch(actor.id(), past, local.clock()) {
        return Err(PutRefusal::LostCounter { seen });
    }
    // A marker for the present epoch leaves no counter.
    let counter = actor.last_counter(local.clock()).checked_add(1).ok_or_else(|| {
        let marker = local.clock().markers().find(|last| actor.id().is_up_to(*last));
        PutRefusal::LostCounter { seen: marker.unwrap_or(actor.id()).epoch }
    })?;
    Ok(Dot { actor: actor.id(), counter })
}

/// The clock that the new sibling supersedes: the client's context, with the update times that the
/// local record knows. Others are no later than the latest version that the client was shown.
fn causal_past(local: &Record, command: &PutCommand, now: WallMs) -> Dvv {
    let mut past = Dvv::new();
    let Some(context) = &command.context else { return past };
    let shown = context.stamp.wall();
    let latest = if shown == WallMs::default() { now } else { shown.min(now) };
    for (actor, entry) in context.clock.vector() {
        let at = local.clock().updated_at(actor).unwrap_or(latest);
        past.insert_up_to(actor, entry.counter, at);
    }
    for run in context.clock.loose() {
        past.insert_run(Run { at: latest, ..run });
    }
    past
}

/// The response to a retry of a put that is known here, with the dot that it got the first time.
fn replayed(
    local: &Record,
    command: &PutCommand,
    request: Fingerprint,
    puts: PutsOf<'_>,
    now: WallMs,
) -> Result<Option<Minted>, PutRefusal> {
    let (dot, is_same) = if let Some(sibling) = retry::sibling_of(local, command.put_id, now) {
        let is_its_crdt = || fingerprint(&sibling.content).matches(request);
        let is_same =
            command.action.content().is_some_and(|it| sibling.content.is_same_object(&it));
        (sibling.dot, is_same || (is_crdt(sibling) && is_its_crdt()))
    } else if let Some(applied) = retry::remembered(local, command.put_id, puts, now) {
        (applied.dot, applied.content.matches(request))
    } else {
        return Ok(None);
    };
    if !is_same && !is_same_change(local, command, dot, puts) {
        return Err(PutRefusal::IdempotencyMismatch);
    }
    // A remembered put counts only if the record covers it: the record may have been lost since.
    if dot != NO_VERSION && !local.clock().covers(&dot) {
        return Ok(None);
    }
    Ok(Some(Minted::of_replay(local, dot, request)))
}

/// True if the version `dot` was made by the change of `command`, in whatever JSON. The memory
/// knows this for ten minutes. The receipts of a CRDT know it for its last changes, also after a
/// restart.
fn is_same_change(local: &Record, command: &PutCommand, dot: Dot, puts: PutsOf<'_>) -> bool {
    let request = command.action.fingerprint();
    puts.versions(command.put_id).any(|put| put.dot == dot && put.content.matches(request))
        || has_receipt(local, dot, command.put_id, request)
}
