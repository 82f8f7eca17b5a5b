//! Receipts for a CRDT's recent additions. They identify *duplicates*: attempts of one write that
//! several coordinators applied, each with its own dot.
//!
//! A client that removed one duplicate's entry has observed the write, so the other duplicate's entry is
//! removed too. But an entry also represents the entries it replaced, which the removal may not
//! have observed. It is therefore removed only if it replaced nothing, or the same entries as its
//! duplicate. This also keeps two writes from undoing each other if two coordinators applied them in
//! opposite order.
//!
//! Invariant: a write is listed while it may have a duplicate that has not been found. Of any two
//! attempts, one is marked as a retry, and stays listed until it has settled. The other stays until a read
//! has found it at another replica. After that, a coordinator that remembers its id lists it again.
//!
//! A missing receipt loses nothing: the duplicate's entry stays.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::SeenDots;
use super::change::Change;
use super::retention::{Retention, seconds};
use super::share::{Increment, Write};
use crate::id::PutId;
use crate::limits::{
    CRDT_IN_FLIGHT_MAX, CRDT_RECEIPTS_BRIEF_MAX, CRDT_RECEIPTS_LASTING_MAX, CRDT_RETRIES_MAX,
    CRDT_RETRY_INCREMENTS_MAX, PUT_ID_MEMORY_S,
};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::totals::Place;
use crate::versions::record::fingerprint::Fingerprint;

/// The versions of a put that a coordinator remembers, with their content.
pub(crate) type Remembered<'a> = &'a dyn Fn(PutId) -> Vec<(Dot, Fingerprint)>;

/// Stands for the dots that a change may have replaced. It equals no digest, because these are odd.
const UNKNOWN_DOTS: u64 = 2;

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
        Self { name: name(request.exact), at_s: seconds(now), alias: request.alias().map(name) }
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

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Receipt {
    /// Greater than in any receipt that its coordinator had, regardless of clock skew.
    pub(super) turn: u64,
    pub(super) attempt: Attempt,
    /// A digest of the dots that the change replaced; 0 for none.
    pub(super) replaced: u64,
    /// True if it counts against [`CRDT_RECEIPTS_LASTING_MAX`].
    pub(super) is_lasting: bool,
    /// Set for a retry, until it has settled.
    pub(super) retry: Option<Retry>,
}

/// What is needed to list the first attempt of a retry again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Retry {
    pub(super) put: PutId,
    /// The increments of a change that has nothing else, so that no attempt of it replaces anything. They
    /// are needed once the retry has been removed.
    pub(super) increments: Vec<(Place, i64)>,
}

impl Retry {
    pub(super) fn new(put: PutId, change: Option<&Change>) -> Self {
        let mut increments = Vec::new();
        let only_counts =
            change.is_some_and(|it| add_increments(it, Place::default(), &mut increments));
        Self { put, increments: if only_counts { increments } else { Vec::new() } }
    }
}

/// Adds the increments of `change` to `all`. False if it has anything else, or too many.
fn add_increments(change: &Change, place: Place, all: &mut Vec<(Place, i64)>) -> bool {
    match change {
        Change::Counter(amount) => {
            all.push((place, *amount));
            all.len() <= CRDT_RETRY_INCREMENTS_MAX
        }
        Change::Map { update, drop } if drop.is_empty() => {
            let mut fields = update.iter().flatten();
            fields.all(|(name, change)| add_increments(change, place.of_field(name), all))
        }
        Change::Map { .. } | Change::Register(_) | Change::Set { .. } => false,
    }
}

/// Why a receipt is kept. Each reason has a limit of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Retry,
    /// It is the first attempt of a listed retry.
    Retried,
    InFlight,
    Lasting,
    Brief,
}

impl Reason {
    fn receipts_max(self) -> usize {
        match self {
            Self::Retry | Self::Retried => CRDT_RETRIES_MAX,
            Self::InFlight => CRDT_IN_FLIGHT_MAX,
            Self::Lasting => CRDT_RECEIPTS_LASTING_MAX,
            Self::Brief => CRDT_RECEIPTS_BRIEF_MAX,
        }
    }
}

/// Receipts by the dot of their change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Receipts(pub(super) BTreeMap<Dot, Receipt>);

impl Receipts {
    /// The union. Only a writer forgets receipts, after it has settled the duplicates.
    pub(super) fn join(&self, other: &Self) -> Self {
        let mut all = self.0.clone();
        for (dot, theirs) in &other.0 {
            if all.get(dot).is_none_or(|ours| ours < theirs) {
                all.insert(*dot, theirs.clone());
            }
        }
        Self(all)
    }

    /// The dot of an attempt of this write that was applied.
    pub(super) fn find(&self, attempt: Attempt) -> Option<Dot> {
        self.0.iter().find(|(_, own)| own.attempt.is_same_write(attempt)).map(|(dot, _)| *dot)
    }

    pub(super) fn insert(
        &mut self,
        dot: Dot,
        attempt: Attempt,
        replaced: &BTreeSet<Dot>,
        is_lasting: bool,
        retry: Option<Retry>,
    ) {
        let last = self.0.values().map(|receipt| receipt.turn).max();
        let turn = last.map_or(0, |turn| turn.saturating_add(1));
        let replaced = replaced.iter().fold(0, |digest, Dot { actor, counter }| {
            let parts = [actor.node.0, actor.epoch.into(), (*counter).into()];
            xxh3_64_with_seed(parts.map(u128::to_be_bytes).as_flattened(), digest) | 1
        });
        self.0.insert(dot, Receipt { turn, attempt, replaced, is_lasting, retry });
    }

    /// Lists the forgotten first attempts of recent retries again, if they are among the dots `seen`.
    /// Returns true if it has found any.
    pub(super) fn look_up(
        &mut self,
        remembered: Remembered<'_>,
        seen: &SeenDots,
        now: WallMs,
    ) -> bool {
        let first_attempt = |receipt: &Receipt| {
            // A remembered id may belong to a later write with the same idempotency key.
            let is_recent = seconds(now).abs_diff(receipt.attempt.at_s) < PUT_ID_MEMORY_S;
            let retry = receipt.retry.as_ref().filter(|_| is_recent)?;
            let mut unlisted = remembered(retry.put).into_iter().filter(|(dot, content)| {
                !self.0.contains_key(dot)
                    && seen.covers(*dot)
                    && Attempt::new(retry.put, *content, now).is_same_change(receipt.attempt)
            });
            // The releases before 0.10.0 also gave a dot to an attempt without any effect.
            let (dot, _) = unlisted.next().filter(|_| unlisted.next().is_none())?;
            let replaced = if retry.increments.is_empty() { UNKNOWN_DOTS } else { 0 };
            Some((dot, Receipt { replaced, retry: None, ..*receipt }))
        };
        let found: Vec<(Dot, Receipt)> = self.0.values().filter_map(first_attempt).collect();
        let has_found = !found.is_empty();
        self.0.extend(found);
        has_found
    }

    /// Retains the receipts that a removal has observed: their duplicates may arrive much later.
    pub(super) fn keep(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        for (dot, receipt) in &mut self.0 {
            receipt.is_lasting |= has_seen(*dot);
        }
    }

    /// Forgets the oldest receipts beyond the limit of each reason.
    pub(super) fn trim(&mut self, retention: Retention<'_>) {
        let mut retried = BTreeSet::new();
        for Receipt { retry, attempt, .. } in self.0.values_mut() {
            retry.take_if(|_| retention.is_settled(attempt.at_s));
            if retry.is_some() {
                retried.extend([attempt.name, attempt.canonical_name()]);
            }
        }
        let reason = |dot: Dot, Receipt { attempt, retry, is_lasting, .. }: &Receipt| {
            if retry.is_some() {
                Reason::Retry
            } else if retried.contains(&attempt.name) || retried.contains(&attempt.canonical_name())
            {
                Reason::Retried
            } else if retention.is_in_flight(dot, attempt.at_s) {
                Reason::InFlight
            } else if *is_lasting {
                Reason::Lasting
            } else {
                Reason::Brief
            }
        };
        let all = self.0.iter().map(|(dot, receipt)| (reason(*dot, receipt), receipt.turn, *dot));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable();
        for receipts in all.chunk_by(|one, next| one.0 == next.0) {
            let max = receipts.first().map_or(0, |(reason, ..)| reason.receipts_max());
            for (.., dot) in receipts.iter().rev().skip(max) {
                self.0.remove(dot);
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
                    let is_covered = own.replaced == 0
                        || (own.replaced == other.replaced && own.replaced != UNKNOWN_DOTS);
                    if dot != duplicate && own.attempt.is_same_write(other.attempt) {
                        duplicates.pairs.entry(**dot).or_default().insert(**duplicate, is_covered);
                    }
                }
            }
        }
        for (dot, receipt) in self.0.iter().filter(|(dot, _)| duplicates.pairs.contains_key(dot)) {
            let Attempt { name, at_s, .. } = receipt.attempt;
            let write = Write { name, at_s, ..Write::default() };
            for (place, amount) in receipt.retry.iter().flat_map(|retry| &retry.increments) {
                let increment =
                    Increment { at: dot.counter, amount: *amount, write, is_void: false };
                duplicates.increments.entry(*place).or_default().push((*dot, increment));
            }
        }
        duplicates
    }
}

#[derive(Debug, Default)]
pub(super) struct Duplicates {
    /// The duplicates of each dot. They are true if its entries go with theirs.
    pairs: BTreeMap<Dot, BTreeMap<Dot, bool>>,
    /// The increments of the retries among them.
    increments: BTreeMap<Place, Vec<(Dot, Increment)>>,
}

impl Duplicates {
    pub(super) fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    pub(super) fn of(&self, dot: Dot) -> impl Iterator<Item = Dot> + '_ {
        self.pairs.get(&dot).into_iter().flat_map(|duplicates| duplicates.keys().copied())
    }

    /// The increments that retries with a duplicate have made at `place`, also if they are gone.
    pub(super) fn retried_at(&self, place: Place) -> impl Iterator<Item = (Dot, Increment)> + '_ {
        self.increments.get(&place).into_iter().flatten().copied()
    }

    /// True if the entry with this dot goes. `is_there` tells which dots its place has.
    pub(super) fn is_outdone(&self, dot: Dot, is_there: impl Fn(Dot) -> bool) -> bool {
        let mut duplicates = self.pairs.get(&dot).into_iter().flatten();
        duplicates.any(|(duplicate, is_covered)| *is_covered && !is_there(*duplicate))
    }
}
