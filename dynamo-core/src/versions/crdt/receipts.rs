//! Receipts for a CRDT's recent additions. They identify *duplicates*: attempts of one write that
//! several coordinators applied, each with its own dot.
//!
//! A client that removed one duplicate's entry has observed the write, so the other duplicate's entry is
//! removed too. But an entry also represents the entries it replaced, which the removal may not
//! have observed. It is therefore removed only if it replaced nothing, or the same entries as its
//! duplicate. This also keeps two writes from undoing each other if two coordinators applied them in
//! opposite order.
//!
//! A missing receipt loses nothing: the duplicate's entry stays.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::id::PutId;
use crate::limits::{CRDT_RECEIPTS_BRIEF_MAX, CRDT_RECEIPTS_LASTING_MAX, PUT_ID_MEMORY_S};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::record::fingerprint::Fingerprint;

/// One attempt of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Attempt {
    /// Equal for all attempts with one put id and the same bytes.
    pub(super) name: u64,
    /// Seconds on the clock of its coordinator.
    pub(super) at_s: u64,
    /// The id that it would have in canonical JSON, if that differs.
    pub(super) alias: Option<u64>,
}

impl Attempt {
    pub(super) fn new(put: PutId, request: Fingerprint, now: WallMs) -> Self {
        let seed = xxh3_64(&put.0.to_be_bytes());
        let name = |hash: u128| xxh3_64_with_seed(&hash.to_be_bytes(), seed);
        Self { name: name(request.exact), at_s: now.0 / 1_000, alias: request.alias().map(name) }
    }

    fn canonical_name(self) -> u64 {
        self.alias.unwrap_or(self.name)
    }

    /// Both ids count, because a stored receipt may have no alias.
    pub(super) fn is_same_change(self, other: Self) -> bool {
        self.name == other.name || self.canonical_name() == other.canonical_name()
    }

    /// An idempotency key reused after its window is a new write.
    fn is_same_write(self, other: Self) -> bool {
        self.is_same_change(other) && self.at_s.abs_diff(other.at_s) < PUT_ID_MEMORY_S
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Receipt {
    /// Greater than in any receipt that its coordinator had, regardless of clock skew.
    pub(super) turn: u64,
    pub(super) attempt: Attempt,
    /// A digest of the dots that the change replaced; 0 for none.
    pub(super) replaced: u64,
    /// True if it counts against [`CRDT_RECEIPTS_LASTING_MAX`].
    pub(super) is_lasting: bool,
}

/// Receipts by the dot of their change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Receipts(pub(super) BTreeMap<Dot, Receipt>);

impl Receipts {
    /// The union. Only a writer forgets receipts, after it has settled the duplicates.
    pub(super) fn join(&self, other: &Self) -> Self {
        let mut all = self.0.clone();
        for (dot, theirs) in &other.0 {
            all.entry(*dot).and_modify(|ours| *ours = *theirs.max(ours)).or_insert(*theirs);
        }
        Self(all)
    }

    /// True if an attempt of this write was applied.
    pub(super) fn has(&self, attempt: Attempt) -> bool {
        self.0.values().any(|receipt| receipt.attempt.is_same_write(attempt))
    }

    pub(super) fn insert(
        &mut self,
        dot: Dot,
        attempt: Attempt,
        replaced: &BTreeSet<Dot>,
        is_lasting: bool,
    ) {
        let last = self.0.values().map(|receipt| receipt.turn).max();
        let turn = last.map_or(0, |turn| turn.saturating_add(1));
        let replaced = replaced.iter().fold(0, |digest, Dot { actor, counter }| {
            let parts = [actor.node.0, actor.epoch.into(), (*counter).into()];
            xxh3_64_with_seed(parts.map(u128::to_be_bytes).as_flattened(), digest) | 1
        });
        self.0.insert(dot, Receipt { turn, attempt, replaced, is_lasting });
    }

    /// Retains the receipts that a removal has observed: their duplicates may arrive much later.
    pub(super) fn keep(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        for (dot, receipt) in &mut self.0 {
            receipt.is_lasting |= has_seen(*dot);
        }
    }

    /// Forgets the oldest receipts of each sort beyond its limit.
    pub(super) fn trim(&mut self) {
        for (sort, max) in [(false, CRDT_RECEIPTS_BRIEF_MAX), (true, CRDT_RECEIPTS_LASTING_MAX)] {
            let all = self.0.iter().filter(|(_, receipt)| receipt.is_lasting == sort);
            let mut all: Vec<_> = all.map(|(dot, receipt)| (receipt.turn, *dot)).collect();
            let excess = all.len().saturating_sub(max);
            if excess > 0 {
                for (_, dot) in all.select_nth_unstable(excess).0 {
                    self.0.remove(dot);
                }
            }
        }
    }

    pub(super) fn duplicates(&self) -> Duplicates {
        let mut duplicates = Duplicates::default();
        let mut all: Vec<_> = self.0.iter().collect();
        for name in [|attempt: Attempt| attempt.name, Attempt::canonical_name] {
            all.sort_unstable_by_key(|(_, receipt)| name(receipt.attempt));
            for named in all.chunk_by(|one, next| name(one.1.attempt) == name(next.1.attempt)) {
                let pairs =
                    named.iter().flat_map(|one| named.iter().map(move |other| (one, other)));
                for ((dot, own), (duplicate, other)) in pairs {
                    let is_covered = own.replaced == 0 || own.replaced == other.replaced;
                    if dot != duplicate && is_covered && own.attempt.is_same_write(other.attempt) {
                        duplicates.0.entry(**dot).or_default().insert(**duplicate);
                    }
                }
            }
        }
        duplicates
    }
}

/// For each dot the duplicates with whose entries its own go.
#[derive(Debug, Default)]
pub(super) struct Duplicates(BTreeMap<Dot, BTreeSet<Dot>>);

impl Duplicates {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if the entry with this dot goes. `is_there` tells which dots its place has.
    pub(super) fn is_outdone(&self, dot: Dot, is_there: impl Fn(Dot) -> bool) -> bool {
        self.0
            .get(&dot)
            .is_some_and(|duplicates| !duplicates.iter().all(|duplicate| is_there(*duplicate)))
    }
}
