//! What the writes to an expiring object promise.
//!
//! A write that is accepted gives its client a *lease*: the content that it leaves stays until the
//! expiry that it leaves. Only a TTL that it has not seen can end that sooner, and not one that had
//! already run out when it was accepted.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use dynamo_core::time::WallMs;

use super::objects::Slot;
use super::reference::{Effect, Knowledge, Reference, Sight, Version};
use crate::regions::node::SKEW;

/// Writes that are closer than this have no order: clocks differ, and stamps may run ahead of them.
const DOUBT: Duration = SKEW.saturating_mul(2);

#[derive(Debug)]
pub(super) struct Lease {
    expires_at: Option<WallMs>,
    /// True if the write had a TTL, or removed it.
    is_asked: bool,
    content: BTreeSet<Slot>,
    /// True if its coordinator found no value.
    pub(super) begins_life: bool,
}

impl Lease {
    /// The lease of a write that has found `before`, and has asked for an expiry or not.
    pub(super) fn of(
        effect: &Effect,
        asked: Option<Option<WallMs>>,
        before: &Sight,
    ) -> Option<Self> {
        let added = if let Effect::Add(slot) = effect { Some(slot) } else { None };
        (added.is_some() || asked.is_some()).then(|| Self {
            expires_at: asked.unwrap_or(before.expires_at),
            is_asked: asked.is_some(),
            content: before.shown.keys().chain(added).cloned().collect(),
            begins_life: !before.is_live,
        })
    }

    fn has_ended(&self, now: WallMs) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_asked { "sets" } else { "keeps" };
        let expires_at = self.expires_at.map(|at| at.0);
        write!(out, "{verb} the expiry {expires_at:?} of {} entries", self.content.len())
    }
}

/// The leases that one record knows.
pub(super) struct Leases<'a> {
    /// Those that must still hold.
    holding: Vec<&'a Lease>,
    /// Those whose writes no other has seen.
    last: Vec<&'a Lease>,
}

impl Leases<'_> {
    /// True if `slot` must not have expired.
    pub(super) fn promises(&self, slot: &Slot) -> bool {
        self.holding.iter().any(|lease| lease.content.contains(slot))
    }

    /// False if `slot` has expired for good. Only a concurrent write can bring it back.
    pub(super) fn allows(&self, slot: &Slot) -> bool {
        self.last.len() > 1 || self.last.iter().any(|lease| lease.content.contains(slot))
    }

    /// True if the object may have this expiry.
    pub(super) fn allows_expiry(&self, expires_at: Option<WallMs>) -> bool {
        self.last.iter().any(|lease| lease.expires_at == expires_at)
    }
}

impl Reference {
    fn leased(&self) -> impl Iterator<Item = (&Version, &Lease)> {
        self.versions.iter().filter_map(|version| Some((version, version.lease.as_ref()?)))
    }

    pub(super) fn leases(&self, known: &Knowledge, now: WallMs) -> Leases<'_> {
        let all: Vec<_> = self.leased().filter(|(version, _)| known.has(version)).collect();
        let mut leases = Leases { holding: Vec::new(), last: Vec::new() };
        for (own, lease) in &all {
            let unseen = || all.iter().filter(|(other, _)| !own.known.has(other));
            let ends_it = |(other, theirs): &(&Version, &Lease)| {
                let may_win = !lease.is_asked || other.at.plus(DOUBT) > own.at;
                let was_over = theirs.expires_at.is_some_and(|at| at.plus(DOUBT) < own.at);
                theirs.is_asked && theirs.has_ended(now) && may_win && !was_over
            };
            if !lease.has_ended(now) && !unseen().any(ends_it) {
                leases.holding.push(lease);
            }
            if !unseen().any(|(other, _)| other.known.has(own)) {
                leases.last.push(lease);
            }
        }
        leases
    }

    /// True if `version` was accepted after an expiry that it has not seen.
    pub(super) fn is_late(&self, version: &Version) -> bool {
        let mut unseen = self.leased().filter(|(other, _)| !version.known.has(other));
        version.lease.is_some() && unseen.any(|(_, lease)| lease.has_ended(version.at))
    }

    /// True if hosts may disagree at `now` on whether an expiry has passed.
    pub(super) fn is_near_expiry(&self, now: WallMs) -> bool {
        self.leased().any(|(_, lease)| !lease.has_ended(now) && lease.has_ended(now.plus(SKEW)))
    }
}
