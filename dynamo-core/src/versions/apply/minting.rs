//! Applies a put to the coordinator's local replica, using the node's epoch and deduplication
//! cache.
//!
//! Not here: the write itself ([`super::put`]).

use crate::id::{KeyHash, PutId};
use crate::params::Reconciliation;
use crate::time::{Mono, WallMs};
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::put::{Minted, PutRefusal, coordinate_put_in};
use crate::versions::clock::actor::Actor;
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::idempotency::cache::{AppliedPut, DedupCache, PutsOf};
use crate::versions::record::Record;
use crate::versions::record::expired::written_expiry;

/// The actor of a node, and the place where its epoch is persisted.
pub trait Epochs {
    type Error: From<PutRefusal>;

    /// Lends the actor to `mint`. Fails if its epoch is not on disk.
    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, Self::Error>;

    /// Calls [`Actor::on_loss`], and persists the new epoch. `shown` is the clock of the context.
    fn on_loss(&mut self, seen: u64, shown: Option<&Dvv>);
}

/// Applies `command` to `local`, the record of `key`, and remembers in `cache` the new version and the
/// puts that its context names. Unless the put was replayed, the caller stores [`Minted::record`].
///
/// If the context reveals a lost write, the epoch ends and the put is tried once more. The new epoch
/// has no writes, so that try cannot reveal another.
pub fn apply_put<E: Epochs>(
    (key, local): (KeyHash, &Record),
    command: &PutCommand,
    epochs: &mut E,
    cache: &mut DedupCache,
    (mono, wall): (Mono, WallMs),
) -> Result<Minted, E::Error> {
    cache.expire(mono);
    let named = command.context.as_ref().map(|it| cache.learn_names(key, it, mono, wall));
    let mint = |actor: &mut Actor| coordinate_put_in(local, command, actor, cache.of(key), wall);
    let mut minted = match epochs.with_actor(mint)? {
        Err(PutRefusal::LostCounter { seen }) => {
            epochs.on_loss(seen, command.context.as_ref().map(|context| &context.clock));
            epochs.with_actor(mint)??
        }
        first => first?,
    };
    minted.told = named.unwrap_or_default();
    if command.reconciliation == Reconciliation::Lww {
        minted.told.extend(cache.of(key).lower_attempts());
    }
    if !minted.replayed {
        cache.insert(command.put_id, key, minted.applied(), mono);
        let lifespan = lifespan_after(local, command, &minted);
        minted.record = minted.record.with_lifespan(lifespan);
        minted.delta = minted.delta.with_lifespan(lifespan);
    } else {
        minted.told.extend(first_attempt(&minted, command.put_id, cache.of(key)));
    }
    Ok(minted)
}

/// The [lifespan](crate::versions::record::lifespan) of the record and the delta of a new version.
fn lifespan_after(local: &Record, command: &PutCommand, minted: &Minted) -> Option<WallMs> {
    if !command.deletes.wins {
        return None;
    }
    let version = minted.delta.sibling(&minted.dot)?;
    let is_plain = version.generation.is_first() && !is_crdt(version);
    let expiry = written_expiry(&version.content).filter(|_| is_plain)?;
    let earlier = if local.is_empty() { expiry } else { local.lifespan()? };
    // A context may cover versions that this node has never seen. Its own are in `local`, or were reaped.
    let of_others = minted.delta.clock().part(|actor| actor != minted.dot.actor);
    local.clock().descends(&of_others).then_some(expiry.max(earlier))
}

/// The version of a replayed put, if its record does not show it. The acknowledgement then means that W
/// replicas know the id.
fn first_attempt(minted: &Minted, put: PutId, puts: PutsOf<'_>) -> Option<(PutId, AppliedPut)> {
    let first = puts.versions(put).find(|it| it.dot == minted.dot && !minted.found_nothing())?;
    first.is_hidden_in(put, &minted.delta).then_some((put, first))
}
