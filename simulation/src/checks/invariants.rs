//! The checks of a history: reliability invariants, and the promised outcome of each put. Each
//! check takes a history and returns the violation that it finds. A violation with the cause of a
//! [`KnownIssue`] is a finding instead.

use std::collections::BTreeSet;

use crate::checks::history::{History, PutEnd, PutEntry, Versions};
use crate::checks::known::{Findings, KnownIssue};
use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;

/// Promises of a run beyond those that every run makes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Promises {
    /// Rule by which concurrent versions are reconciled.
    pub rule: Reconciliation,
    /// No node lost anything that it had stored.
    pub lossless: bool,
    /// Every read and write was strict, and their quorums overlap.
    pub strict: bool,
    /// Quorums overlap unless they use fallbacks.
    pub overlapping: bool,
    /// No message was lost, and no process has ended or frozen.
    pub connected: bool,
}

/// Runs all checks, and returns the known issues that the history shows.
pub fn check(history: &History, promises: Promises) -> Result<Findings, String> {
    let mut findings = Findings::new();
    check_ended(history)?;
    check_nothing_invented(history)?;
    check_refused_never_seen(history)?;
    check_replicas_equal(history)?;
    match promises.rule {
        Reconciliation::Siblings => {
            check_acknowledged_survive(history)?;
            findings = check_superseded_gone(history)?;
            if promises.lossless {
                check_shown_stay(history)?;
            }
        }
        Reconciliation::Lww => check_last_write_survives(history, promises.lossless)?,
    }
    Ok(findings)
}

/// Checks that every put has ended.
///
/// # Errors
/// A put that has not ended.
pub fn check_ended(history: &History) -> Result<(), String> {
    match history.puts.iter().find(|(_, put)| put.end.is_none()) {
        Some((id, _)) => Err(format!("put {id} never ended")),
        None => Ok(()),
    }
}

/// Checks that every acknowledged write is there in the end, or superseded.
///
/// # Errors
/// A lost write.
pub fn check_acknowledged_survive(history: &History) -> Result<(), String> {
    for (id, put) in history.promised() {
        let kept = last(history, put.key).contains(id);
        if !kept && !history.is_superseded(*id) && !history.may_be_reaped(*id) {
            return Err(format!("lost write: acknowledged put {id} of key {} is lost", put.key));
        }
    }
    Ok(())
}

/// Checks the acknowledged writes of a last-write-wins bucket. In the end a replica has one
/// version, which is no older than any acknowledged write. If nothing was lost, it is no older than
/// anything that was ever read.
///
/// # Errors
/// A lost write.
pub fn check_last_write_survives(history: &History, lossless: bool) -> Result<(), String> {
    for replicas in history.last.values() {
        // The audit of each store checks which tombstones may stay beside the last one.
        let mut all = replicas.iter().filter(|versions| versions.len() > 1);
        if let Some(several) = all.find(|versions| versions.iter().any(|(_, it)| it.is_some())) {
            return Err(format!("last write wins: several last writes: {several:?}"));
        }
    }
    let promised = history.promised().map(|(id, put)| (put.key, *id));
    let read = history.gets.iter().filter(|_| lossless);
    let shown = read.flat_map(|get| get.versions.iter().map(|(id, _)| (get.key, *id)));
    for (key, id) in promised.chain(shown) {
        let stamp = history.puts.get(&id).map(|put| put.stamps.0).unwrap_or_default();
        if history.latest(last(history, key).iter()) < stamp {
            return Err(format!(
                "lost write: put {id} of key {key} is lost, and nothing later is there"
            ));
        }
    }
    Ok(())
}

/// Checks that every version that was read or kept was put to that key, with those bytes.
///
/// # Errors
/// A version that nobody wrote.
pub fn check_nothing_invented(history: &History) -> Result<(), String> {
    let read = history.gets.iter().map(|get| (get.key, &get.versions));
    let kept = history.last.iter().flat_map(|(key, all)| all.iter().map(|one| (*key, one)));
    for (key, versions) in read.chain(kept) {
        for (id, body) in versions {
            let attempted = history.puts.get(id).filter(|put| put.key == key);
            if attempted.is_none_or(|put| put.body != *body) {
                return Err(format!(
                    "invented version: key {key} shows {body:?}, which put {id} never wrote"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that versions superseded by an acknowledged put are gone in the end.
///
/// # Errors
/// A version that came back.
pub fn check_superseded_gone(history: &History) -> Result<Findings, String> {
    let mut findings = Findings::new();
    for (id, put) in history.promised() {
        for back in last(history, put.key).intersection(&put.seen) {
            let what =
                format!("resurrected version: {back} is back, although put {id} superseded it");
            // The first attempt of a delete may have found nothing, and so made no version.
            let is_second = |back: &PutEntry| back.minted > 1 || back.last_minted > back.ended;
            let issue = match history.puts.get(back).filter(|back| is_second(back)) {
                Some(back) if back.forgotten => KnownIssue::ReplacedValueReturns,
                _ => return Err(what),
            };
            findings.entry(issue).or_insert(what);
        }
    }
    Ok(findings)
}

/// Checks that a version shown by a read of all primaries stays until something supersedes it.
///
/// # Errors
/// A version that vanished.
pub fn check_shown_stay(history: &History) -> Result<(), String> {
    for get in history.gets.iter().filter(|get| get.complete) {
        for (id, _) in &get.versions {
            let kept = last(history, get.key).contains(id);
            if !kept && !history.is_superseded(*id) && !history.may_be_reaped(*id) {
                return Err(format!(
                    "vanished version: {id} of key {} was shown and vanished",
                    get.key
                ));
            }
        }
    }
    Ok(())
}

/// Checks that a put that was refused as not applied is never seen.
///
/// # Errors
/// A refused put that was seen.
pub fn check_refused_never_seen(history: &History) -> Result<(), String> {
    let refused =
        |id: &PutId| history.puts.get(id).is_some_and(|put| put.end == Some(PutEnd::Fail));
    let read = history.gets.iter().map(|get| &get.versions);
    for versions in read.chain(history.last.values().flatten()) {
        if let Some((id, _)) = versions.iter().find(|(id, _)| refused(id)) {
            return Err(format!("put {id} was refused as not applied, and is there"));
        }
    }
    Ok(())
}

/// Checks that no coordinator has made a version of a write that was refused as not applied. That also
/// covers changes and touches, which no read tells apart.
///
/// # Errors
/// A refused write that was stored.
pub fn check_refused_never_stored(history: &History) -> Result<(), String> {
    let is_false = |put: &PutEntry| put.end == Some(PutEnd::Fail) && put.minted > 0;
    match history.puts.iter().find(|(_, put)| is_false(put)) {
        Some((id, _)) => Err(format!("false refusal: put {id} was not applied, but is stored")),
        None => Ok(()),
    }
}

/// Checks that all primaries of a key hold the same in the end.
///
/// # Errors
/// Two primaries that differ.
pub fn check_replicas_equal(history: &History) -> Result<(), String> {
    for (key, replicas) in &history.last {
        let ids = |versions: &Versions| -> BTreeSet<PutId> {
            versions.iter().map(|(id, _)| *id).collect()
        };
        let mut sets = replicas.iter().map(ids);
        let first = sets.next().unwrap_or_default();
        if let Some(other) = sets.find(|set| *set != first) {
            return Err(format!("convergence: replicas of key {key} hold {first:?} and {other:?}"));
        }
    }
    Ok(())
}

/// The puts whose versions any primary of the key holds in the end.
fn last(history: &History, key: usize) -> BTreeSet<PutId> {
    history.last.get(&key).into_iter().flatten().flatten().map(|(id, _)| *id).collect()
}
