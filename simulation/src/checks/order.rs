//! Checks the order of the writes in a last-write-wins bucket: of two acknowledged writes that have
//! used no fallback, the one that began after the other ended must win.
//!
//! Whatever the quorums are, a write must also win over every put that it has read.
//!
//! It judges every version that the earlier write has ever made, so a third write cannot hide a
//! loss. Two versions of a CRDT merge, and [`crate::checks::edits`] judges them by their content.

use std::collections::BTreeSet;

use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::rank::Rank;
use dynamo_core::versions::crdt::stored::is_crdt;
use dynamo_core::versions::record::{Content, Record, Sibling};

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

/// The versions that `put` had when it was acknowledged.
fn acknowledged(put: &PutEntry) -> impl Iterator<Item = &MadeVersion> {
    put.versions.iter().filter(|made| made.at <= put.ended)
}

/// True if some version of `earlier` undoes the acknowledged write `later`.
fn undoes(earlier: &PutEntry, later: &PutEntry) -> bool {
    let undoes_all = |made: &MadeVersion| acknowledged(later).all(|own| made.undoes(own));
    acknowledged(later).next().is_some() && earlier.versions.iter().any(undoes_all)
}

/// Checks that no write is undone by a put that it has read. `is_connected` as in
/// [`Promises`](crate::checks::invariants::Promises).
///
/// # Errors
/// A put that was stored again, over its successor.
pub fn check_successors(history: &History, is_connected: bool) -> Result<Findings, String> {
    let mut findings = Findings::new();
    for (id, successor) in history.promised() {
        let was_read = |made: &MadeVersion| {
            let covers = |own: &MadeVersion| own.delta.clock().covers(&made.version().dot);
            let is_value = !made.is_derived() && made.version().content != Content::Tombstone;
            is_value && acknowledged(successor).all(covers)
        };
        for (winner, put) in &history.puts {
            let is_predecessor =
                winner != id && put.key == successor.key && put.versions.iter().any(was_read);
            if !is_predecessor || !undoes(put, successor) {
                continue;
            }
            let key = put.key;
            let what = format!("successor undone: put {id} of key {key} had read {winner}");
            let Some(issue) = cause_of_second_rank(put, is_connected) else { return Err(what) };
            findings.entry(issue).or_insert(what);
        }
    }
    Ok(findings)
}

/// The known issue by which `put` can outrank a write that has read one of its versions.
pub(crate) fn cause_of_second_rank(put: &PutEntry, is_connected: bool) -> Option<KnownIssue> {
    if put.has_several_proposers() {
        return Some(KnownIssue::RetryOutranksNextWrite);
    }
    let ranks: BTreeSet<_> = put.versions.iter().map(|made| made.delta.rank()).collect();
    let generation = |rank: &Rank| rank.generation;
    if ranks.len() < 2 {
        None
    } else if !is_connected && !put.is_made_knowingly {
        // The second round has reached no replica that remembers the first.
        Some(KnownIssue::RetryAppliedTwice)
    } else {
        // One attempt has stored the put while another was outranked. That must not undo a logout.
        let has_one_generation = ranks.first().map(generation) == ranks.last().map(generation);
        let is_hedged = put.first_round_attempts > 1 && has_one_generation;
        is_hedged.then_some(KnownIssue::HedgedPutReturns)
    }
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
        let is_earlier = |put: &PutEntry| put.key == later.key && put.ended < later.began;
        for (winner, earlier) in promised.iter().filter(|(_, put)| is_earlier(put)) {
            if !undoes(earlier, later) {
                continue;
            }
            let key = later.key;
            let what =
                format!("write order: put {id} of key {key} lost against {winner}, an earlier one");
            if !earlier.has_several_proposers() {
                return Err(what);
            }
            findings.entry(KnownIssue::RetryOutranksNextWrite).or_insert(what);
        }
    }
    Ok(findings)
}
