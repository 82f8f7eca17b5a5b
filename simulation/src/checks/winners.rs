//! Checks the conditional writes of one key. A *winner* is one that a coordinator has acknowledged with strict
//! quorums, or without a hint.
//!
//! - Of two winners, one has read the other, and they do not name the same entity tag.
//! - No conditional write that has not read a winner replaces it, except a delete that begins a generation.
//! - The retry of a winner is never refused for its condition, and makes no version.
//! - On a healthy cluster, every conditional write ends soon, and with a known outcome.

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::requests::quorum::{GetOutcome, Outcome};
use dynamo_core::requests::write::{WriteEffect, WriteFailure};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;

use crate::checks::history::{History, PutEntry};
use crate::checks::known::{Findings, KnownIssue};
use crate::checks::order::undoes;
use crate::cluster::node::PutRun;
use crate::cluster::world::World;
use crate::cluster::writing::WriteRun;

/// Longest time of a conditional write on a healthy cluster. No claim lapses in that time.
const HEALTHY_TIME_MAX: Duration = Duration::from_millis(450);

/// What a read with a claim has found.
#[derive(Debug, Clone)]
pub struct Checked {
    clock: Dvv,
    /// The nodes that have granted the claim, each with the life of its process. Empty without a majority.
    granters: BTreeSet<(NodeId, u64)>,
    has_fallbacks: bool,
}

impl Checked {
    pub(crate) fn of(read: &GetOutcome, life: impl Fn(NodeId) -> u64) -> Option<Self> {
        let grants = read.grants.as_ref()?;
        let granters = grants.granters.iter().filter(|_| grants.has_majority);
        Some(Self {
            clock: read.record.clock().clone(),
            granters: granters.map(|node| (*node, life(*node))).collect(),
            has_fallbacks: read.fallbacks > 0,
        })
    }
}

/// A version that an attempt has made under a claim.
#[derive(Debug, Clone)]
pub struct ClaimedVersion {
    dot: Dot,
    checked: Checked,
}

/// How a write has become a winner.
#[derive(Debug, Clone)]
pub struct Win {
    tags: Vec<String>,
    /// The version that was acknowledged.
    dot: Dot,
    /// True if that was stored by an earlier attempt, whose outcome had been unknown.
    is_by_retry: bool,
}

impl PutEntry {
    fn has_read(&self, other: &Self) -> bool {
        let covers = |own: &ClaimedVersion| {
            other.claimed.iter().any(|theirs| own.checked.clock.covers(&theirs.dot))
        };
        self.claimed.iter().any(covers)
    }

    /// True if a second failure has hidden the stamp of `late` from this winner, or has made it count with a
    /// lower one: no process has granted both claims, or an earlier attempt of the winner was late too.
    fn may_lose_to(&self, late: &Self) -> bool {
        let is_hidden = |theirs: &ClaimedVersion| {
            self.claimed
                .iter()
                .any(|own| own.checked.granters.is_disjoint(&theirs.checked.granters))
        };
        !self.versions.is_empty() && (self.claimed.len() > 1 || late.claimed.iter().any(is_hidden))
    }
}

impl World {
    pub(crate) fn note_claimed(&mut self, at: usize, run: &PutRun, minted: &Minted) {
        let put = run.command.put_id;
        let Some(write) = self.nodes[at].writes.get(&run.write).filter(|_| !minted.replayed) else {
            return;
        };
        if self.must_replay(write) {
            return self.violate(format!("one winner: the retry of {put} makes another version"));
        }
        if let Some((entry, checked)) = self.history.puts.get_mut(&put).zip(write.checked.clone()) {
            entry.claimed.push(ClaimedVersion { dot: minted.dot, checked });
            self.strike_after_mint(at);
        }
    }

    /// True if the last read of `run` must have found an attempt that has won.
    fn must_replay(&self, run: &WriteRun) -> bool {
        run.follows_success
            && run.checked.as_ref().is_some_and(|checked| !checked.has_fallbacks)
            && self.config.has_overlapping_quorums()
            && !self.history.puts.get(&run.put).is_some_and(|put| put.forgotten)
    }

    pub(crate) fn watch_winners(&mut self, run: &WriteRun, effect: &WriteEffect) {
        if run.checked.is_none() {
            return;
        }
        match effect {
            WriteEffect::Pause(_) => self.covered("conditional write paused"),
            WriteEffect::Respond(Ok(written))
                if self.config.strict || written.outcome.hinted == 0 =>
            {
                let (dot, is_by_retry) = (written.minted.dot, written.minted.replayed);
                let Some(entry) = self.history.puts.get_mut(&run.put) else { return };
                let is_proved = is_by_retry && entry.won.is_none();
                entry.won.get_or_insert(Win { tags: run.tags.clone(), dot, is_by_retry });
                if is_proved {
                    self.covered("retry proved its success");
                } else if !written.minted.is_current() {
                    self.covered("success remembered after a later write");
                }
            }
            WriteEffect::Respond(Ok(_)) => self.covered("conditional write hinted"),
            WriteEffect::Respond(Err(WriteFailure::Unproven)) => self.covered("retry unproven"),
            WriteEffect::Respond(Err(WriteFailure::Condition { .. })) if self.must_replay(run) => {
                self.violate(format!("one winner: the retry of {} fails its condition", run.put));
            }
            _ => {}
        }
        if let WriteEffect::Respond(Err(failure)) = effect
            && self.config.is_healthy_race()
            && (failure.outcome() == Outcome::Unknown || *failure == WriteFailure::Busy)
        {
            self.violate(format!("healthy race: put {} ends with {failure:?}", run.put));
        }
    }
}

/// Checks that the writes of a healthy cluster have ended soon.
///
/// # Errors
/// One that has not.
pub fn check_prompt(history: &History) -> Result<(), String> {
    let is_slow = |put: &PutEntry| put.ended.since(put.began) > HEALTHY_TIME_MAX;
    let Some((id, put)) = history.puts.iter().find(|(_, put)| is_slow(put)) else { return Ok(()) };
    Err(format!("healthy race: put {id} has taken {:?}", put.ended.since(put.began)))
}

/// Checks all pairs of a winner and another conditional write.
///
/// # Errors
/// Two winners for one version, or a winner that a late write has replaced.
pub fn check_winners(history: &History) -> Result<Findings, String> {
    let mut findings = Findings::new();
    for (id, winner) in &history.puts {
        let Some(win) = &winner.won else { continue };
        let others =
            history.puts.iter().filter(|(other, put)| *other != id && put.key == winner.key);
        for (other_id, other) in others.filter(|(_, put)| !put.claimed.is_empty()) {
            let is_blind = !winner.has_read(other) && !other.has_read(winner);
            let shares_tag = |theirs: &Win| theirs.tags.iter().any(|tag| win.tags.contains(tag));
            let (what, is_excused) = match &other.won {
                Some(theirs) if is_blind || shares_tag(theirs) => {
                    let is_late = theirs.is_by_retry && winner.may_lose_to(other);
                    ("has succeeded too", is_late || (win.is_by_retry && other.may_lose_to(winner)))
                }
                None if is_blind && replaces(other, winner) => {
                    ("was late, and has replaced it", winner.may_lose_to(other))
                }
                _ => continue,
            };
            let what = format!("one winner: {id} has succeeded as {}; {other_id} {what}", win.dot);
            if !is_excused {
                return Err(what);
            }
            findings.entry(KnownIssue::LateWriteReplacesWinner).or_insert(what);
        }
    }
    Ok(findings)
}

fn replaces(late: &PutEntry, winner: &PutEntry) -> bool {
    let is_logout = late.versions.iter().any(|made| made.version().rank().begins_generation());
    let has_later_generation = late.versions.iter().any(|made| {
        winner.versions.iter().all(|own| own.version().generation < made.version().generation)
    });
    !is_logout && !has_later_generation && undoes(late, winner)
}
