//! Orders the changes of one bucket that different agents make at the same time. Each writes back all
//! properties, so it must have read the other.
//!
//! The first [exchange](super::majority) of a change also *claims* the bucket, and the second ends that claim.
//! An agent grants one claim at a time before it reads its register, and ends it after it has stored the change.
//! Claims are only in memory.
//!
//! Invariant: a change succeeds without a warning only if a majority has held its claim from its read to its write.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::limits::{BUCKET_CLAIM_TIME, BUCKET_CLAIMS_ENDED_MAX};
use crate::time::Mono;

/// The claim of one attempt to change a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketClaim {
    pub bucket: String,
    /// A random number.
    pub id: u64,
}

/// The value of [`BUCKET_CLAIM`](crate::wire::headers::BUCKET_CLAIM) in a request, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimStep {
    Take(BucketClaim),
    End(BucketClaim),
}

/// The claims that one agent has granted.
#[derive(Debug, Default)]
pub struct BucketClaims {
    /// The ID of each claim, and the time of its grant.
    held: BTreeMap<String, (u64, Mono)>,
    /// The last IDs that have ended. The request to take one may arrive later.
    ended: VecDeque<u64>,
}

impl BucketClaims {
    /// Returns true if `claim` is held now.
    pub fn take(&mut self, claim: &BucketClaim, now: Mono) -> bool {
        let has_lapsed = |(_, granted): &(u64, Mono)| now.since(*granted) >= BUCKET_CLAIM_TIME;
        let lapsed: Vec<_> = self.held.extract_if(.., |_, held| has_lapsed(held)).collect();
        lapsed.into_iter().for_each(|(_, (id, _))| self.note_ended(id));
        !self.ended.contains(&claim.id)
            && self.held.entry(claim.bucket.clone()).or_insert((claim.id, now)).0 == claim.id
    }

    /// Returns true if `claim` was held until now.
    pub fn end(&mut self, claim: &BucketClaim) -> bool {
        self.note_ended(claim.id);
        let is_held = self.held.get(&claim.bucket).is_some_and(|(id, _)| *id == claim.id);
        if is_held {
            self.held.remove(&claim.bucket);
        }
        is_held
    }

    fn note_ended(&mut self, id: u64) {
        self.ended.truncate(BUCKET_CLAIMS_ENDED_MAX - 1);
        self.ended.push_front(id);
    }
}
