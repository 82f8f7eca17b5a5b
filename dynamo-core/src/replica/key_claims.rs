//! The [claims](crate::versions::claims) that one replica has granted.

use std::collections::BTreeMap;

use crate::id::KeyHash;
use crate::limits::{KEY_CLAIM_MEMORY, KEY_CLAIM_TIME, KEY_CLAIMS_MAX};
use crate::time::Mono;
use crate::versions::claims::{ClaimId, ClaimReply, Grant, KeyClaim};
use crate::versions::clock::hlc::Hlc;

#[derive(Debug, Default)]
struct Entry {
    holder: Option<KeyClaim>,
    /// The time of the last grant.
    granted: Mono,
    lapsed: Hlc,
}

impl Entry {
    fn lapse(&mut self) {
        if let Some(claim) = self.holder.take() {
            self.lapsed = self.lapsed.max(claim.stamp);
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
    /// Grants `claim` if it can. The caller reads the record afterwards.
    pub fn take(
        &mut self,
        key: KeyHash,
        claim: KeyClaim,
        is_writable: bool,
        now: Mono,
    ) -> ClaimReply {
        self.sweep(now);
        if !is_writable {
            let lapsed = self.keys.get_mut(&key).map(|entry| {
                entry.lapse();
                entry.lapsed
            });
            let lapsed = lapsed.unwrap_or_default();
            return ClaimReply { grant: Grant::Unwritable, lapsed, success: None };
        }
        let entry = self.keys.entry(key).or_default();
        if entry.holder != Some(claim) && now.since(entry.granted) >= KEY_CLAIM_TIME {
            entry.lapse();
        }
        // A message that arrives twice must not renew a claim that has lapsed.
        if entry.holder.is_none() && claim.stamp > entry.lapsed {
            entry.holder = Some(claim);
            entry.granted = now;
        }
        let grant = if entry.holder == Some(claim) { Grant::Held } else { Grant::Busy };
        ClaimReply { grant, lapsed: entry.lapsed, success: None }
    }

    /// Ends a claim under which nothing was written, or whose write is committed here. Returns true if it was
    /// still held.
    pub fn end(&mut self, key: KeyHash, id: ClaimId) -> bool {
        let Some(entry) = self.held(key, id) else { return false };
        entry.holder = None;
        if entry.lapsed == Hlc::default() {
            self.keys.remove(&key);
        }
        true
    }

    /// Ends a claim whose write this replica has failed to store.
    pub fn lapse(&mut self, key: KeyHash, id: ClaimId) {
        if let Some(entry) = self.held(key, id) {
            entry.lapse();
        }
    }

    fn held(&mut self, key: KeyHash, id: ClaimId) -> Option<&mut Entry> {
        self.keys.get_mut(&key).filter(|entry| entry.holder.is_some_and(|claim| claim.id == id))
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
