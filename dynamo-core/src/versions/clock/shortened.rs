//! The token of a context that is too long to be listed.
//!
//! A record keeps an entry for every host that has ever written it, and a token has a limit. So a
//! long context lists only the actors of its live versions and the newest others. For the rest it
//! has their highest epoch and a hash. These entries hardly ever change, so the coordinator of the
//! next write finds them in its own record.
//!
//! If it does not, a put replaces the listed versions, and a removal from a CRDT is refused. A new
//! read gives a context that matches.
//!
//! Invariants: every context has a token, and an expanded context covers exactly what it did before
//! it was shortened, or else says that it is incomplete.
//!
//! ```text
//! omitted = highest epoch │ hash of the clock's rest u64 │ hash of the seen dots' rest u64
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::ActorId;
use crate::time::WallMs;
use crate::versions::clock::codec::{NodeTable, actors, write_clock};
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::seen::SeenDots;

/// In place of a hash: nothing is missing.
const NOTHING: u64 = 0;

/// In place of a hash: the rest cannot be found again.
const UNKNOWN: u64 = 1;

/// What one token has left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omitted {
    /// The actors of the token's clock.
    listed: BTreeSet<ActorId>,
    /// The highest epoch among the others. Actors that have begun since are no part of the rest.
    last_epoch: u64,
    clock: u64,
    seen: u64,
}

impl Omitted {
    /// The rest of a context that was shortened twice.
    const LOST: Self =
        Self { listed: BTreeSet::new(), last_epoch: 0, clock: UNKNOWN, seen: UNKNOWN };

    fn may_include(&self, actor: ActorId) -> bool {
        actor.epoch <= self.last_epoch && !self.listed.contains(&actor)
    }

    /// Writes the rest of a context. One token has room for the rest of one read.
    pub(super) fn write(all: &[Self], out: &mut Writer) {
        let lost = Self::LOST;
        let omitted = if let [only] = all { only } else { &lost };
        out.varint(omitted.last_epoch);
        out.u64(omitted.clock);
        out.u64(omitted.seen);
    }

    /// Reads the rest of a token that lists `clock`.
    pub(super) fn read(clock: &Dvv, input: &mut Reader) -> Result<Self, DecodeError> {
        let listed = actors(clock).collect();
        Ok(Self { listed, last_epoch: input.varint()?, clock: input.u64()?, seen: input.u64()? })
    }
}

impl CausalContext {
    /// The context with the first `count` of `ranked` actors.
    pub(super) fn shortened(&self, ranked: &[ActorId], count: usize) -> Self {
        let listed: BTreeSet<ActorId> = ranked.iter().copied().take(count).collect();
        let is_listed = |actor| listed.contains(&actor);
        let clock = self.clock.part(is_listed);
        let seen = self.seen.as_ref().map(|seen| Box::new(seen.part(is_listed)));
        let other_clock = self.clock.part(|actor| !is_listed(actor));
        let other_seen = self.seen.as_ref().map(|seen| seen.part(|actor| !is_listed(actor)));
        let other_seen = other_seen.unwrap_or_default();
        let others = actors(&other_clock).chain(other_seen.actors());
        let rest = others.map(|actor| actor.epoch).max().map(|last_epoch| Omitted {
            listed,
            last_epoch,
            clock: hash_clock(&other_clock),
            seen: hash_seen(&other_seen),
        });
        let omitted = self.omitted.iter().cloned().chain(rest).collect();
        Self {
            clock,
            seen,
            omitted,
            totals: self.totals.clone(),
            names: self.names.clone(),
            ..*self
        }
    }

    /// The context with as much of its rest as a record has. `clock` is the clock of that record, and
    /// `seen` is what its reader would be shown of a CRDT.
    #[must_use]
    pub fn expanded(&self, clock: &Dvv, seen: Option<&SeenDots>) -> Self {
        let mut whole = self.clone();
        for omitted in &mut whole.omitted {
            let other_clock = clock.part(|actor| omitted.may_include(actor));
            if hash_clock(&other_clock) == omitted.clock {
                whole.clock.merge(&other_clock);
                omitted.clock = NOTHING;
            }
            let other_seen = seen.map(|seen| seen.part(|actor| omitted.may_include(actor)));
            match (&mut whole.seen, other_seen) {
                (None, _) => omitted.seen = NOTHING,
                (Some(listed), Some(other)) if hash_seen(&other) == omitted.seen => {
                    listed.merge(&other);
                    omitted.seen = NOTHING;
                }
                (Some(_), _) => {}
            }
        }
        whole.omitted.retain(|omitted| omitted.clock != NOTHING || omitted.seen != NOTHING);
        whole
    }

    /// True if its clock lacks no write that its reader has seen.
    pub fn has_whole_clock(&self) -> bool {
        self.omitted.iter().all(|omitted| omitted.clock == NOTHING)
    }

    /// True if it tells exactly which entries of a CRDT its reader was shown.
    pub fn has_all_entries(&self) -> bool {
        match self.seen {
            Some(_) => self.omitted.iter().all(|omitted| omitted.seen == NOTHING),
            None => self.has_whole_clock(),
        }
    }
}

/// The actors of `clock` in the order in which a token lists them, and the number of those that it
/// should not leave out ([`Dvv::prefer`]). Other markers are left out, as they change least.
pub(super) fn ranked(clock: &Dvv) -> (Vec<ActorId>, usize) {
    let preferred = WallMs(u64::MAX);
    let vector = clock.vector().filter(|(_, entry)| !entry.is_marker() || entry.at == preferred);
    let mut times: BTreeMap<ActorId, WallMs> =
        vector.map(|(actor, entry)| (actor, entry.at)).collect();
    for run in clock.loose() {
        let at = times.entry(run.actor).or_default();
        *at = run.at.max(*at);
    }
    let needed = times.values().filter(|at| **at == preferred).count();
    let mut all: Vec<(ActorId, WallMs)> = times.into_iter().collect();
    all.sort_by_key(|(actor, at)| Reverse((*at, actor.epoch)));
    (all.into_iter().map(|(actor, _)| actor).collect(), needed)
}

fn hash_clock(clock: &Dvv) -> u64 {
    if clock.is_empty() {
        return NOTHING;
    }
    hash(actors(clock), |table, out| write_clock(clock, table, false, out))
}

fn hash_seen(seen: &SeenDots) -> u64 {
    if seen.is_empty() {
        return NOTHING;
    }
    hash(seen.actors(), |table, out| seen.write(table, out))
}

fn hash(actors: impl Iterator<Item = ActorId>, write: impl Fn(&NodeTable, &mut Writer)) -> u64 {
    let table = NodeTable::of(actors);
    let mut form = Writer::with_capacity(1024);
    table.write(&mut form);
    write(&table, &mut form);
    xxh3_64(form.as_slice()).max(UNKNOWN + 1)
}
