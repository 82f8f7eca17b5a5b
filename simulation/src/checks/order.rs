//! Checks the order of the writes in a last-write-wins bucket: of two acknowledged writes that have
//! used no fallback, the one that began after the other ended must win.
//!
//! Whatever the quorums are, a write must also win over every put that it has read.
//!
//! It judges every version that the earlier write has ever made, so a third write cannot hide a
//! loss. A [void](super::void) one may have any rank, but must destroy nothing. Two versions of a CRDT merge, and [`crate::checks::edits`] judges them by their content.

use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use dynamo_core::versions::crdt::stored::is_crdt;
use dynamo_core::versions::record::{Content, Record, Sibling};

use crate::checks::history::{History, PutEnd, PutEntry};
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
    pub(crate) fn version(&self) -> &Sibling {
        self.delta.siblings().next().expect("a delta has one version")
    }

    /// True if it is made from the content of `base`.
    pub(crate) fn is_derived(&self) -> bool {
        self.is_edit || is_crdt(self.version())
    }

    /// True if a replica that has `later` loses it by this version.
    fn undoes(&self, later: &Self) -> bool {
        let (own, other) = (self.version(), later.version());
        let is_lower = own.rank() < other.rank();
        if is_lower && !self.delta.clock().covers(&other.dot) {
            return false;
        }
        // The delete of a CRDT also takes in a tombstone that records what it has observed.
        let observes = other.provenance.as_ref().is_some_and(|it| it.observed.is_some());
        let merges = is_crdt(other) || (observes && !self.is_edit);
        if is_crdt(own) && merges && own.generation == other.generation {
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

impl PutEntry {
    /// The versions that it had when it was acknowledged.
    fn acknowledged(&self) -> impl Iterator<Item = &MadeVersion> {
        self.versions.iter().filter(|made| made.at <= self.ended)
    }

    /// The versions on which its acknowledgement rests. A lower attempt takes the place of a void one.
    fn counted(&self) -> impl Iterator<Item = &MadeVersion> {
        let has_void = self.acknowledged().any(|made| self.is_void(made));
        let is_due = move |made: &MadeVersion| has_void || made.at <= self.ended;
        self.versions.iter().filter(move |made| is_due(made) && !self.is_void(made))
    }

    /// True if `made`, a version of another write, undoes this acknowledged one.
    pub(crate) fn is_undone_by(&self, made: &MadeVersion) -> bool {
        self.counted().next().is_some() && self.counted().all(|own| made.undoes(own))
    }
}

/// True if some version of `earlier` undoes the acknowledged write `later`.
pub(crate) fn undoes(earlier: &PutEntry, later: &PutEntry) -> bool {
    let destroys = |made: &MadeVersion| {
        later.counted().all(|own| made.delta.clock().covers(&own.version().dot))
    };
    // A replica keeps the loser only if one of the two records a retry.
    let has_retry = |made: &MadeVersion| made.delta.retried().is_some();
    let is_kept = |made: &MadeVersion| has_retry(made) || later.versions.iter().any(has_retry);
    let counts = |made: &&MadeVersion| !earlier.is_void(made) || destroys(made) || !is_kept(made);
    earlier.versions.iter().filter(counts).any(|made| later.is_undone_by(made))
}

/// True if `later` began after `earlier` was acknowledged, and neither has relied on a fallback.
pub(crate) fn follows(later: &PutEntry, earlier: &PutEntry, strict: bool) -> bool {
    earlier.end == Some(PutEnd::Ok)
        && earlier.ended < later.began
        && (strict || !(earlier.is_hinted || later.is_hinted))
}

/// True if `successor` has read a value of `put`.
pub(crate) fn has_read(successor: &PutEntry, put: &PutEntry) -> bool {
    put.versions.iter().any(|made| {
        let covers = |own: &MadeVersion| own.delta.clock().covers(&made.version().dot);
        let is_value = !made.is_derived() && made.version().content != Content::Tombstone;
        is_value && successor.acknowledged().all(covers)
    })
}

/// Checks that no write is undone by a put that it has read.
///
/// # Errors
/// A put that was stored again, over its successor.
pub fn check_successors(history: &History) -> Result<Findings, String> {
    let mut findings = Findings::new();
    for (id, successor) in history.promised() {
        for (winner, put) in &history.puts {
            let is_predecessor =
                winner != id && put.key == successor.key && has_read(successor, put);
            if !is_predecessor || !undoes(put, successor) {
                continue;
            }
            let key = put.key;
            let what = format!("successor undone: put {id} of key {key} had read {winner}");
            let Some(issue) = cause_of_second_rank(put) else { return Err(what) };
            findings.entry(issue).or_insert(what);
        }
    }
    Ok(findings)
}

/// The limit by which an attempt of `put` outranks another, and is not void.
pub(crate) fn cause_of_second_rank(put: &PutEntry) -> Option<KnownIssue> {
    let is_hinted =
        |made: &MadeVersion| made.version().provenance.as_ref().is_some_and(|it| it.is_hinted);
    let has_missed_first = put.has_several_proposers() || !put.is_made_knowingly;
    if put.versions.len() > 1 && put.versions.iter().any(is_hinted) && has_missed_first {
        return Some(KnownIssue::RetryAppliedTwice);
    }
    let is_merged = put.has_several_proposers() && put.versions.iter().any(MadeVersion::is_derived);
    is_merged.then_some(KnownIssue::RetryOutranksNextWrite)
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
            let cause = cause_of_second_rank(earlier);
            let Some(issue) = cause.filter(|_| earlier.has_several_proposers()) else {
                return Err(what);
            };
            findings.entry(issue).or_insert(what);
        }
    }
    Ok(findings)
}
