//! Finds the causes of known issues among the versions of a run. A cause is no violation: it only
//! names one that [`crate::checks::edits`] finds. Only a bound is a cause.

use crate::checks::edits::{Effect, Role};
use crate::cluster::store::Key;
use crate::cluster::world::World;
use dynamo_core::id::PutId;
use dynamo_core::limits::{
    CRDT_RECEIPTS_BRIEF_MAX, CRDT_RECEIPTS_LASTING_MAX, PUT_ID_MEMORY_S, SHARE_INCREMENTS_MAX,
};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;

/// A version that a coordinator made.
#[derive(Debug)]
pub(crate) struct Version {
    pub(super) key: Key,
    pub(super) put: PutId,
    pub(super) effect: Effect,
    pub(super) dot: Dot,
    /// The time at its coordinator.
    pub(super) at: WallMs,
    /// The clock of the coordinator's record.
    pub(super) known: Dvv,
    pub(super) context: Option<CausalContext>,
    pub(super) is_crdt: bool,
    pub(super) is_retry: bool,
    /// The versions that its read has found at other replicas, if the key has any.
    pub(super) replicated: Option<Dvv>,
    pub(super) settled: WallMs,
}

impl Version {
    fn has(&self, other: &Self) -> bool {
        self.dot == other.dot || self.known.covers(&other.dot)
    }

    /// True if the client of this removal has seen `other`.
    fn has_shown(&self, other: &Self) -> bool {
        self.context.as_ref().map_or(&self.known, |context| &context.clock).covers(&other.dot)
    }

    fn is_same_write(&self, other: &Self) -> bool {
        self.put == other.put && (self.at.0 / 1_000).abs_diff(other.at.0 / 1_000) < PUT_ID_MEMORY_S
    }
}

/// The versions of one key.
struct Versions<'a>(Vec<&'a Version>);

impl<'a> Versions<'a> {
    fn iter(&self) -> impl Iterator<Item = &'a Version> + Clone {
        self.0.iter().copied()
    }

    /// The attempts of a write that had an effect. Only a CRDT has receipts for earlier attempts.
    fn attempts(&self, put: PutId) -> impl Iterator<Item = &'a Version> + Clone {
        let all = self.iter().filter(move |version| version.put == put);
        all.clone().filter(move |own| {
            !own.is_crdt
                || !all
                    .clone()
                    .any(|first| own.known.covers(&first.dot) && own.is_same_write(first))
        })
    }

    /// True if the state of `holder` has so many changes after `attempt` that it has forgotten it.
    fn has_forgotten(&self, holder: &Version, attempt: &Version, max: usize) -> bool {
        let adds = self.iter().filter(|other| matches!(other.effect, Effect::Add | Effect::Login));
        holder.has(attempt)
            && adds.filter(|add| holder.has(add) && !attempt.has(add)).count() >= max
    }

    /// True if `attempt` may have left the list of recent changes before it met `duplicate`. The list
    /// keeps a retry, and a first attempt that no read has found at another replica.
    fn may_be_unlisted(&self, attempt: &Version, duplicate: &Version) -> bool {
        let confirms = |it: &Version| {
            it.replicated.as_ref().is_none_or(|all| all.covers(&attempt.dot)) && !it.has(duplicate)
        };
        !attempt.is_retry && self.iter().any(confirms)
    }

    /// True if the process that took `first` has made a change while it remembered the ID, and while
    /// `retry` was listed.
    fn is_looked_up(&self, first: &Version, retry: &Version) -> bool {
        let is_unsettled = |it: &Version| it.settled < retry.at;
        let finds = |later: &Version| {
            later.dot.actor == first.dot.actor
                && matches!(later.effect, Effect::Increment(_) | Effect::Add)
                && later.has(retry)
                && later.has(first)
                && later.at.since(first.at).as_secs() < PUT_ID_MEMORY_S
                && self.iter().filter(|earlier| later.has(earlier)).all(is_unsettled)
        };
        retry.is_retry && self.iter().any(finds)
    }

    /// True if `removal` must take `duplicate`, as it has seen `seen`.
    fn must_take(&self, removal: &Version, seen: &Version, duplicate: &Version) -> bool {
        let max = match Role::of(removal.key) {
            Role::Set => CRDT_RECEIPTS_LASTING_MAX,
            _ => CRDT_RECEIPTS_BRIEF_MAX,
        };
        // An ID tells that an increment is a duplicate. It does not tell which member a first attempt added.
        let may_lose_duplicate = self.may_be_unlisted(duplicate, seen)
            && (Role::of(removal.key) != Role::Cart || !self.is_looked_up(duplicate, seen));
        let may_lose_seen =
            self.may_be_unlisted(seen, duplicate) && !self.is_looked_up(seen, duplicate);
        let is_forgotten = |holder: &Version| {
            let max_seen = if holder.has(removal) { CRDT_RECEIPTS_LASTING_MAX } else { max };
            (may_lose_duplicate && self.has_forgotten(holder, duplicate, max))
                || (may_lose_seen && self.has_forgotten(holder, seen, max_seen))
        };
        let mut apart =
            self.iter().filter(|holder| !(holder.has(removal) && holder.has(duplicate)));
        // An attempt replaces other logins, and an attempt that it takes for another write.
        let replaces =
            |other: &Version| other.effect == Effect::Login || other.put == duplicate.put;
        let replaces =
            self.iter().any(|other| replaces(other) && duplicate.known.covers(&other.dot));
        let is_alike = |other: &Version| {
            other.effect == Effect::Touch
                || duplicate.known.covers(&other.dot) == seen.known.covers(&other.dot)
        };
        removal.has_shown(seen)
            && seen.is_same_write(duplicate)
            && (!replaces || self.iter().all(is_alike))
            && !apart.any(is_forgotten)
    }
}

impl World {
    /// Enters the causes into the history.
    pub(crate) fn note_causes(&mut self) {
        let all = std::mem::take(&mut self.versions);
        for version in &all {
            let versions = Versions(all.iter().filter(|other| other.key == version.key).collect());
            match &version.effect {
                Effect::Increment(_) => self.note_recount(version, &versions),
                Effect::Add if Role::of(version.key) == Role::Cart => {
                    self.note_recount(version, &versions)
                }
                Effect::Remove { shown, .. } | Effect::Delete { shown, .. } => {
                    for put in shown {
                        self.note_found(version, *put, &versions);
                        self.note_half_seen(version, *put, &versions);
                    }
                }
                _ => {}
            }
        }
    }

    fn note_recount(&mut self, increment: &Version, versions: &Versions<'_>) {
        let Dot { actor, counter } = increment.dot;
        // The fields of a cart have too few increments to be folded.
        let folding = versions
            .iter()
            .filter(|_| increment.effect != Effect::Add)
            .filter(|next| next.dot.actor == actor && next.dot.counter > counter)
            .filter(|next| next.effect != Effect::Touch)
            .nth(SHARE_INCREMENTS_MAX - 1);
        if folding.is_some() {
            self.covered("share with a sum");
        }
        for duplicate in versions.iter().filter(|v| v.put == increment.put && v.dot.actor != actor)
        {
            self.covered("increment taken by two coordinators");
            let seems_reused = self.config.has_idempotency_key(duplicate.put)
                && duplicate.at < increment.at
                && !duplicate.is_same_write(increment);
            if seems_reused && increment.effect == Effect::Add {
                self.covered("idempotency key of a cart's increment looked reused");
            }
            let is_folded = folding.is_some_and(|folding| !folding.has(duplicate))
                && versions.may_be_unlisted(increment, duplicate)
                && !versions.is_looked_up(increment, duplicate);
            if seems_reused || is_folded {
                self.history.edits.entry(increment.put).and_modify(|entry| entry.recounts += 1);
                return;
            }
        }
    }

    fn note_found(&mut self, removal: &Version, put: PutId, versions: &Versions<'_>) {
        let entry = &self.history.puts[&removal.put];
        // With siblings, another attempt may have found nothing, and so have made no version.
        let is_only = entry.attempts == 1 || (entry.minted == 1 && !entry.versions.is_empty());
        if is_only && versions.attempts(put).any(|attempt| removal.has_shown(attempt)) {
            self.history.edits.entry(removal.put).and_modify(|entry| {
                entry.found.insert(put);
            });
        }
    }

    fn note_half_seen(&mut self, removal: &Version, put: PutId, versions: &Versions<'_>) {
        let attempts = versions.attempts(put);
        if attempts.clone().count() < 2 {
            return;
        }
        for duplicate in attempts.clone().filter(|duplicate| !removal.has_shown(duplicate)) {
            let is_taken =
                attempts.clone().any(|seen| versions.must_take(removal, seen, duplicate));
            if is_taken && duplicate.is_crdt {
                self.covered("removal saw one of two attempts");
            } else {
                if !duplicate.is_crdt {
                    self.covered("logout saw one of two attempts of a plain login");
                }
                self.history.edits.entry(removal.put).and_modify(|entry| {
                    entry.half_seen.insert(put);
                });
            }
        }
    }
}
