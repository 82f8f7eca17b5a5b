//! The API keys of the cluster: for each digest, the fact that it was created or that it was revoked.
//!
//! Invariants:
//! - Facts are only added, and a revocation supersedes a creation. So nothing undoes a revocation,
//!   whatever the order of messages and the clocks.
//! - Creations cannot take the room of revocations.
//! - Gossip sends all facts or none, and sends them with the first events of the history. So an agent
//!   that has a ring has every revocation that its first peer knew.
//!
//! Not here: what scopes mean (service-kit), and commands ([`crate::operators::api_keys`]).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::view::{Delta, Membership};
use crate::limits::{KEY_CREATIONS_BYTES_MAX, KEY_FACTS_BYTES_MAX};
use crate::time::WallMs;

/// `POST` of [`KeyFacts`] to an agent, which adds them and returns all that it has.
pub const KEY_FACTS_PATH: &str = "/v1/key-facts";

/// The permissions and the lifetime of one version of a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    pub scopes: Vec<String>,
    /// Patterns of bucket names.
    pub buckets: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_s: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_at_once: Option<u32>,
    pub created_at_ms: WallMs,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<WallMs>,
}

impl Grant {
    pub fn has_expired(&self, now: WallMs) -> bool {
        self.expires_at_ms.is_some_and(|end| end <= now)
    }
}

/// The greater state wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyState {
    Created(Grant),
    Revoked(WallMs),
}

/// What is known about one version of a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyFact {
    /// First, because it orders the facts.
    pub state: KeyState,
    pub id: String,
    pub version: u32,
}

/// Facts by the SHA-256 of their keys, in hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyFacts(pub BTreeMap<String, KeyFact>);

/// Why facts are not added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyFactsError {
    #[error("this host has not joined a cluster yet")]
    NoCluster,
    #[error("the cluster has no room for more API keys; use a key file")]
    Full,
}

impl KeyFacts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Equal for equal facts; 0 for none.
    pub fn hash(&self) -> u64 {
        if self.is_empty() { 0 } else { xxh3_64(&json(self)) }
    }

    /// True if these facts include `other`, or supersede it.
    pub fn covers(&self, other: &Self) -> bool {
        let rank = |fact: &KeyFact| matches!(fact.state, KeyState::Revoked(_));
        other.0.iter().all(|(digest, fact)| self.0.get(digest).map(rank) >= Some(rank(fact)))
    }

    pub fn merge(&mut self, other: Self) {
        for (digest, fact) in other.0 {
            if self.is_news(&digest, &fact) {
                self.0.insert(digest, fact);
            }
        }
    }

    fn is_news(&self, digest: &str, fact: &KeyFact) -> bool {
        self.0.get(digest).is_none_or(|known| fact > known)
    }

    /// The facts of `other` that are new here and have room, and whether that is all of the new ones.
    /// Creations have room up to a total of `creations_max` bytes.
    pub(super) fn news(&self, other: Self, creations_max: usize) -> (Self, bool) {
        let (mut news, mut is_whole) = (Self::default(), true);
        let mut bytes = if other.is_empty() { 0 } else { json(self).len() };
        for (digest, fact) in other.0.into_iter().filter(|(at, fact)| self.is_news(at, fact)) {
            let size = json(&(&digest, &fact)).len();
            let fits = match fact.state {
                KeyState::Created(_) => bytes + size <= creations_max,
                // In place of a creation it needs no room.
                KeyState::Revoked(_) => {
                    self.0.contains_key(&digest) || bytes + size <= KEY_FACTS_BYTES_MAX
                }
            };
            is_whole &= fits;
            if fits {
                bytes += size;
                news.0.insert(digest, fact);
            }
        }
        (news, is_whole)
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("facts have string keys only and no failing serializer")
}

/// The change that adds the `facts` of a command; `None` if all are known.
pub fn add(view: &Membership, facts: KeyFacts) -> Result<Option<Delta>, KeyFactsError> {
    if view.fold().is_none() {
        return Err(KeyFactsError::NoCluster);
    }
    match view.api_keys().news(facts, KEY_CREATIONS_BYTES_MAX) {
        (_, false) => Err(KeyFactsError::Full),
        (api_keys, true) => {
            Ok(Some(Delta { api_keys, ..Delta::default() }).filter(|d| !d.is_empty()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(digests: std::ops::Range<u32>, state: &KeyState) -> KeyFacts {
        let fact = KeyFact { state: state.clone(), id: "app".into(), version: 1 };
        KeyFacts(digests.map(|n| (format!("{n:064x}"), fact.clone())).collect())
    }

    fn created(at: u64) -> KeyState {
        KeyState::Created(Grant {
            scopes: vec!["read".into()],
            buckets: vec!["*".into()],
            requests_per_s: None,
            requests_at_once: None,
            created_at_ms: WallMs(at),
            expires_at_ms: None,
        })
    }

    #[test]
    fn a_revocation_wins_in_any_order_and_against_later_clocks() {
        let (made, revoked) =
            (facts(0..1, &created(9)), facts(0..1, &KeyState::Revoked(WallMs(1))));
        for (mut known, other) in [(made.clone(), revoked.clone()), (revoked.clone(), made.clone())]
        {
            known.merge(other);
            assert_eq!(known, revoked);
        }
        assert!(revoked.covers(&made) && !made.covers(&revoked));
        assert!(!KeyFacts::default().covers(&made));
    }

    #[test]
    fn creations_leave_room_for_revocations() {
        let (full, is_whole) =
            KeyFacts::default().news(facts(0..10_000, &created(1)), KEY_CREATIONS_BYTES_MAX);
        assert!(!is_whole && full.0.len() > 4_000);
        assert!(!full.news(facts(20_000..20_100, &created(1)), KEY_CREATIONS_BYTES_MAX).1);
        let revocations = facts(0..20_000, &KeyState::Revoked(WallMs(1)));
        assert_eq!(full.news(revocations.clone(), KEY_CREATIONS_BYTES_MAX), (revocations, true));
    }

    #[test]
    fn facts_match_the_golden_file() {
        let mut both = facts(0..1, &created(5));
        both.merge(facts(1..2, &KeyState::Revoked(WallMs(7))));
        let golden = include_str!("../../testdata/membership/key_facts_v1.json");
        assert_eq!(json(&both), golden.trim().as_bytes());
        assert_eq!(serde_json::from_str::<KeyFacts>(golden).unwrap(), both);
    }
}
