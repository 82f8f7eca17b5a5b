//! The [claims](crate::versions::claims) that one replica has granted.
//!
//! Invariant: all claims of a key belong to one put. A further attempt waits as long as any other write, and
//! then holds its claim beside the earlier ones. If it ended them, a hedge would make every slow write unknown.

use std::collections::BTreeMap;

use crate::id::{KeyHash, PutId};
use crate::limits::{KEY_CLAIM_ATTEMPTS_MAX, KEY_CLAIM_MEMORY, KEY_CLAIM_TIME, KEY_CLAIMS_MAX};
use crate::time::Mono;
use crate::versions::claims::{ClaimId, ClaimReply, Grant, KeyClaim};
use crate::versions::clock::hlc::Hlc;

#[derive(Debug, Default)]
struct Entry {
    /// The put of the `holders`.
    put: Option<PutId>,
    /// With the times of their grants, oldest first.
    holders: Vec<(KeyClaim, Mono)>,
    /// The time of the last grant.
    granted: Mono,
    lapsed: Hlc,
}

impl Entry {
    fn holds(&self, claim: KeyClaim) -> bool {
        self.holders.iter().any(|(held, _)| *held == claim)
    }

    fn remove(&mut self, id: ClaimId) -> Option<KeyClaim> {
        let place = self.holders.iter().position(|(held, _)| held.id == id)?;
        Some(self.holders.remove(place).0)
    }

    /// What `lapsed` would be if the claims of other puts than `put` lapsed.
    fn lapsed_for(&self, put: PutId) -> Hlc {
        let others = self.holders.iter().filter(|_| self.put != Some(put));
        others.map(|(held, _)| held.stamp).fold(self.lapsed, Hlc::max)
    }

    /// Grants `claim`, unless a recent one is in the way.
    fn take(&mut self, claim: KeyClaim, put: PutId, now: Mono) {
        if self.holders.last().is_some_and(|(_, granted)| now.since(*granted) < KEY_CLAIM_TIME) {
            return;
        }
        let kept = if self.put == Some(put) { KEY_CLAIM_ATTEMPTS_MAX - 1 } else { 0 };
        let lapsing = self.holders.drain(..self.holders.len().saturating_sub(kept));
        self.lapsed = lapsing.map(|(held, _)| held.stamp).fold(self.lapsed, Hlc::max);
        // A message that arrives twice must not renew a claim that has lapsed.
        if claim.stamp > self.lapsed {
            self.put = Some(put);
            self.holders.push((claim, now));
            self.granted = now;
        }
    }
}

/// The keys that are claimed, or whose claim has lapsed lately.
#[derive(Debug, Default)]
pub struct KeyClaims {
    keys: BTreeMap<KeyHash, Entry>,
    swept: Mono,
}

impl KeyClaims {
    /// Grants the `claim` of an attempt of `put` if it can. The caller reads the record afterwards.
    pub fn take(
        &mut self,
        key: KeyHash,
        claim: KeyClaim,
        put: PutId,
        is_writable: bool,
        now: Mono,
    ) -> ClaimReply {
        self.sweep(now);
        if !is_writable {
            let lapsed = self.keys.get(&key).map(|it| it.lapsed_for(put)).unwrap_or_default();
            return ClaimReply { grant: Grant::Unwritable, lapsed, success: None };
        }
        let entry = self.keys.entry(key).or_default();
        if !entry.holds(claim) {
            entry.take(claim, put, now);
        }
        let grant = if entry.holds(claim) { Grant::Held } else { Grant::Busy };
        ClaimReply { grant, lapsed: entry.lapsed, success: None }
    }

    /// Ends a claim under which nothing was written, or whose write is committed here. Returns true if it was
    /// still held.
    pub fn end(&mut self, key: KeyHash, id: ClaimId) -> bool {
        let Some(entry) = self.keys.get_mut(&key) else { return false };
        let was_held = entry.remove(id).is_some();
        if entry.holders.is_empty() && entry.lapsed == Hlc::default() {
            self.keys.remove(&key);
        }
        was_held
    }

    /// Ends a claim whose write this replica has failed to store.
    pub fn lapse(&mut self, key: KeyHash, id: ClaimId) {
        if let Some(entry) = self.keys.get_mut(&key)
            && let Some(claim) = entry.remove(id)
        {
            entry.lapsed = entry.lapsed.max(claim.stamp);
        }
    }

    /// Forgets old entries. At the limit, it keeps only the claims that still block others.
    fn sweep(&mut self, now: Mono) {
        let is_full = self.keys.len() >= KEY_CLAIMS_MAX;
        if !is_full && now.since(self.swept) < KEY_CLAIM_MEMORY {
            return;
        }
        self.swept = now;
        let age_max = if is_full { KEY_CLAIM_TIME } else { KEY_CLAIM_MEMORY };
        self.keys.retain(|_, entry| now.since(entry.granted) < age_max);
        if is_full && self.keys.len() > KEY_CLAIMS_MAX / 2 {
            self.keys.clear();
        }
    }
}
