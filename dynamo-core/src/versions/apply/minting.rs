//! Applies a put to the coordinator's local replica, using the node's epoch and deduplication
//! cache.
//!
//! Not here: the new version itself ([`super::put`]).

use crate::id::KeyHash;
use crate::time::{Mono, WallMs};
use crate::versions::apply::command::PutCommand;
use crate::versions::apply::put::{Minted, PutRefusal, coordinate_put_in};
use crate::versions::clock::actor::Actor;
use crate::versions::clock::dvv::Dvv;
use crate::versions::idempotency::cache::{AppliedPut, DedupCache};
use crate::versions::record::Record;

/// The actor of a node, and the place where its epoch is persisted.
pub trait Epochs {
    type Error: From<PutRefusal>;

    /// Lends the actor to `mint`. Fails if its epoch is not on disk.
    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, Self::Error>;

    /// Calls [`Actor::on_loss`], and persists the new epoch. `shown` is the clock of the context.
    fn on_loss(&mut self, seen: u64, shown: Option<&Dvv>);
}

/// Applies `command` to `local`, the record of `key`, and remembers the new version in `cache`.
/// Unless the put was replayed, the caller stores [`Minted::record`].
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
    let mint = |actor: &mut Actor| coordinate_put_in(local, command, actor, cache.of(key), wall);
    let minted = match epochs.with_actor(mint)? {
        Err(PutRefusal::LostCounter { seen }) => {
            epochs.on_loss(seen, command.context.as_ref().map(|context| &context.clock));
            epochs.with_actor(mint)??
        }
        first => first?,
    };
    if !minted.replayed {
        let applied = AppliedPut { dot: minted.dot, content: minted.request };
        cache.insert(command.put_id, key, applied, mono);
    }
    Ok(minted)
}
