//! Checks the order of the writes in a last-write-wins bucket: of two acknowledged writes that have
//! used no fallback, the one that began after the other ended must win.
//!
//! It judges every version that the earlier write has ever made, so a third write cannot hide a
//! loss. Two versions of a CRDT merge, and [`crate::checks::edits`] judges them by their content.

use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use dynamo_core::versions::crdt::stored::is_crdt;
use dynamo_core::versions::record::{Record, Sibling};

use crate::checks::history::{History, PutEntry};
use crate::checks::known::{Findings, KnownIssue};

/// The version that one attempt has made.
#[derive(Debug, Clone)]
pub struct MadeVersion {
    pub at: Mono,
    /// A number for the request at a router, or at a coordinator, that has proposed its rank.
    pub proposer: u64,
    /// True for a change or a touch.
    pub is_edit: bool,
    /// True if its proposal has let it skip the read.
    pub skips_read: bool,
    /// The record of its coordinator, just before.
    pub base: Record,
    /// The version with its causal past.
    pub delta: Record,
}

impl MadeVersion {
    fn version(&self) -> &Sibling {
        self.delta.siblings().next().expect("a delta has one version")
    }

    /// True if it is made from the content of `base`.
    fn is_derived(&self) -> bool {
        self.is_edit || is_crdt(self.version())
    }

    /// True if a replica that has `later` loses it by this version.
    fn undoes(&self, later: &Self) -> bool {
        let (own, other) = (self.version(), later.version());
        let is_lower = own.rank() < other.rank();
        if is_lower && !self.delta.clock().covers(&other.dot) {
            return false;
        }
        if is_crdt(own) && is_crdt(other) && own.generation == other.generation {
            return false;
        }
        // A derived version stands for its base, and a third write in that may rightly win.
        let base_wins = self.is_derived() && !survives(later, &self.base);
        !base_wins && !survives(later, &self.delta)
    }
}

fn survives(version: &MadeVersion, other: &Record) -> bool {
    version.delta.sync(other).last_write().sibling(&version.version().dot).is_some()
}

/// Checks all pairs of writes. If the quorums are `strict`, fallbacks are no excuse.
///
/// # Errors
/// A write that lost against an earlier one.
pub fn check_order(history: &History, strict: bool) -> Result<Findings, String> {
    let mut findings = Findings::new();
    let promised: Vec<(&PutId, &PutEntry)> =
        history.promised().filter(|(_, put)| strict || !put.is_hinted).collect();
    for (id, later) in &promised {
        let acknowledged = || later.versions.iter().filter(|made| made.at <= later.ended);
        let is_earlier = |put: &PutEntry| put.key == later.key && put.ended < later.began;
        for (winner, earlier) in promised.iter().filter(|(_, put)| is_earlier(put)) {
            let undoes = |made: &MadeVersion| {
                acknowledged().next().is_some() && acknowledged().all(|own| made.undoes(own))
            };
            if !earlier.versions.iter().any(undoes) {
                continue;
            }
            let key = later.key;
            let what =
                format!("write order: put {id} of key {key} lost against {winner}, an earlier one");
            if !earlier.has_several_proposers() {
                return Err(what);
            }
            findings.entry(KnownIssue::RetryAppliedTwice).or_insert(what);
        }
    }
    Ok(findings)
}
