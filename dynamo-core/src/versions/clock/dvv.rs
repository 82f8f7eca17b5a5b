//! The dotted version vector: the set of known write events of one key.
//!
//! A version vector says "all dots of this actor up to n". A replica that receives only the newest
//! write of a coordinator knows that dot without the ones before it, so beside the vector there is
//! a set of *loose* dots. Loose dots sink into the vector as soon as the gap below them closes.
//! Without them a delta would claim to cover siblings that it never saw, and they would be lost.
//!
//! Loose dots are kept as runs. A client that goes on from the context of its own last put, and
//! never reads, sees one more dot of its coordinator each time: as single dots its context would
//! outgrow its token after a thousand puts, as a run it stays as short as it began.
//!
//! A node begins a new epoch at every start, so its entries would add up. A *marker* replaces them:
//! it is a vector entry with the highest counter, and covers every dot of its node up to its own
//! epoch. These epochs are *retired* ([`crate::repair::reap::retirement`]).
//!
//! Invariants: a clock never covers less than before; a vector entry is at least 1; a run starts
//! more than one above its actor's entry and above the run before it; a marker is the first entry of
//! its node; two clocks are equal when they cover the same dots, whatever the times beside them.
//!
//! Each entry also has the time at which its actor last updated the key (paper section 4.4), or at
//! which its last version was superseded. No comparison uses these times.

use std::collections::BTreeMap;
use std::fmt;

use crate::id::{ActorId, NodeId};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;

/// The counter of a marker.
const MARKER: u64 = u64::MAX;

/// One actor's part of a clock: every dot from 1 to `counter` is covered.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The highest contiguous counter.
    pub counter: u64,
    /// Time at which the actor last updated the key, as far as known.
    pub at: WallMs,
}

impl Entry {
    /// True if it also covers all earlier epochs of its node.
    pub fn is_marker(&self) -> bool {
        self.counter == MARKER
    }
}

/// Consecutive loose dots of one actor: every dot from `first` to `last` is covered.
#[derive(Debug, Clone, Copy)]
pub struct Run {
    /// The actor that minted them.
    pub actor: ActorId,
    /// The lowest counter, at least 2.
    pub first: u64,
    /// The highest counter.
    pub last: u64,
    /// Time at which the actor last updated the key, as far as known.
    pub at: WallMs,
}

/// A set of dots, stored as a version vector plus the loose dots above it.
#[derive(Clone, Default)]
pub struct Dvv {
    /// Sorted by actor. There are few, and every read copies them.
    vector: Vec<(ActorId, Entry)>,
    /// By the first dot of each run; the entry's counter is the last one.
    loose: BTreeMap<Dot, Entry>,
}

impl PartialEq for Dvv {
    fn eq(&self, other: &Self) -> bool {
        self.counters().eq(other.counters()) && self.runs().eq(other.runs())
    }
}

impl Eq for Dvv {}

impl fmt::Debug for Dvv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.counters()).entries(self.runs()).finish()
    }
}

impl Dvv {
    /// The clock that covers nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// True if no dot is covered.
    pub fn is_empty(&self) -> bool {
        self.vector.is_empty() && self.loose.is_empty()
    }

    /// Number of vector entries and loose runs.
    pub fn len(&self) -> usize {
        self.vector.len() + self.loose.len()
    }

    /// True if the write event `dot` is known.
    pub fn covers(&self, dot: &Dot) -> bool {
        self.contiguous(dot.actor) >= dot.counter
            || self.in_run(dot.actor, dot.counter, dot.counter)
    }

    /// True if this clock covers everything that `other` covers ("descends").
    pub fn descends(&self, other: &Self) -> bool {
        other.vector().all(|(actor, entry)| self.contiguous(actor) >= entry.counter)
            && other.loose().all(|run| self.covers_run(&run))
    }

    /// Adds one dot, seen at `at`.
    pub fn insert(&mut self, dot: Dot, at: WallMs) {
        self.insert_run(Run { actor: dot.actor, first: dot.counter, last: dot.counter, at });
    }

    /// Covers all dots of `actor` up to `counter`, seen at `at`.
    pub fn insert_up_to(&mut self, actor: ActorId, counter: u64, at: WallMs) {
        self.insert_run(Run { actor, first: 1, last: counter, at });
    }

    /// Covers all dots of the node of `last` up to that epoch, seen at `at`.
    pub fn retire(&mut self, last: ActorId, at: WallMs) {
        self.insert_up_to(last, MARKER, at);
    }

    /// True if a marker covers the epoch of `actor`.
    pub fn is_retired(&self, actor: ActorId) -> bool {
        self.contiguous(actor) == MARKER
    }

    /// The last retired epoch of each node that has one.
    pub fn markers(&self) -> impl Iterator<Item = ActorId> + '_ {
        self.vector().filter(|(_, entry)| entry.is_marker()).map(|(actor, _)| actor)
    }

    /// The entries and runs of the actors that `keeps` accepts.
    pub fn part(&self, keeps: impl Fn(ActorId) -> bool) -> Self {
        let mut part = self.clone();
        part.vector.retain(|(actor, _)| keeps(*actor));
        part.loose.retain(|start, _| keeps(start.actor));
        part
    }

    /// Makes the entry or run that covers `dot` the newest. A shortened token lists these first.
    pub(crate) fn prefer(&mut self, dot: Dot) {
        let newest = WallMs(u64::MAX);
        let (Ok(index) | Err(index)) = self.index(dot.actor);
        if self.contiguous(dot.actor) < dot.counter {
            self.insert(dot, newest);
        } else if let Some((_, entry)) = self.vector.get_mut(index) {
            entry.at = newest;
        }
    }

    /// Covers a run of dots. Counters start at 1; an empty run adds nothing.
    pub fn insert_run(&mut self, run: Run) {
        let Run { actor, first, last, mut at } = run;
        if last == 0 || first > last {
            return;
        }
        if first == 1 || first <= self.contiguous(actor).saturating_add(1) {
            self.raise(actor, Entry { counter: last, at });
            if !self.loose.is_empty() {
                self.sink(actor);
            }
            return;
        }
        // Runs that overlap or touch the new one become one run with it.
        let (mut from, mut to) = (first, last);
        let below = Dot { actor, counter: 0 }..=Dot { actor, counter: last.saturating_add(1) };
        let touching: Vec<(Dot, Entry)> = self
            .loose
            .range(below)
            .rev()
            .take_while(|(_, run)| run.counter.saturating_add(1) >= first)
            .map(|(start, run)| (*start, *run))
            .collect();
        for (start, run) in touching {
            self.loose.remove(&start);
            from = from.min(start.counter);
            to = to.max(run.counter);
            at = at.max(run.at);
        }
        self.loose.insert(Dot { actor, counter: from }, Entry { counter: to, at });
    }

    /// Adds everything that `other` covers. Commutative, associative, idempotent and monotone.
    pub fn merge(&mut self, other: &Self) {
        for (actor, entry) in other.vector() {
            self.insert_up_to(actor, entry.counter, entry.at);
        }
        for run in other.loose() {
            self.insert_run(run);
        }
    }

    /// The highest counter of `actor` that is covered at all, loose dots included; 0 for none.
    pub fn highest(&self, actor: ActorId) -> u64 {
        let last = Dot { actor, counter: u64::MAX };
        let first = Dot { actor, counter: 0 };
        let loose = self.loose.range(first..=last).next_back().map_or(0, |(_, run)| run.counter);
        loose.max(self.contiguous(actor))
    }

    /// The vector entries in actor order.
    pub fn vector(&self) -> impl Iterator<Item = (ActorId, Entry)> + '_ {
        self.vector.iter().copied()
    }

    /// The runs of loose dots in order.
    pub fn loose(&self) -> impl Iterator<Item = Run> + '_ {
        self.loose.iter().map(|(start, run)| Run {
            actor: start.actor,
            first: start.counter,
            last: run.counter,
            at: run.at,
        })
    }

    /// The highest epoch of `node` of which `self` covers a dot that `held` does not, if any
    /// ([`crate::versions::clock::actor::lost_epoch`]).
    pub fn unheld_epoch(&self, node: NodeId, held: &Self) -> Option<u64> {
        let vector = self
            .vector()
            .filter(|(actor, entry)| held.contiguous(*actor) < entry.counter)
            .map(|(actor, _)| actor);
        let loose = self.loose().filter(|run| !held.covers_run(run)).map(|run| run.actor);
        vector.chain(loose).filter(|actor| actor.node == node).map(|actor| actor.epoch).max()
    }

    /// Time at which `actor` last updated the key; `None` if the actor is unknown here.
    pub fn updated_at(&self, actor: ActorId) -> Option<WallMs> {
        self.entry(actor).map(|entry| entry.at)
    }

    fn counters(&self) -> impl Iterator<Item = (ActorId, u64)> + '_ {
        self.vector.iter().map(|(actor, entry)| (*actor, entry.counter))
    }

    fn runs(&self) -> impl Iterator<Item = (Dot, u64)> + '_ {
        self.loose.iter().map(|(start, run)| (*start, run.counter))
    }

    fn contiguous(&self, actor: ActorId) -> u64 {
        self.entry(actor).map_or(0, |entry| entry.counter)
    }

    /// The entry of `actor`, or the marker that covers it.
    fn entry(&self, actor: ActorId) -> Option<Entry> {
        let (Ok(index) | Err(index)) = self.index(actor);
        let (known, entry) = self.vector.get(index)?;
        (known.node == actor.node && (known.epoch == actor.epoch || entry.is_marker()))
            .then_some(*entry)
    }

    /// Index of the entry of `actor`, or the index at which to insert it.
    fn index(&self, actor: ActorId) -> Result<usize, usize> {
        self.vector.binary_search_by_key(&actor, |(known, _)| *known)
    }

    /// Raises the entry of `actor` to `entry` if it is lower.
    fn raise(&mut self, actor: ActorId, entry: Entry) {
        let (Ok(index) | Err(index)) = self.index(actor);
        match self.vector.get_mut(index).filter(|(known, _)| known.node == actor.node) {
            Some((known, old)) if *known == actor && (entry.is_marker() || !old.is_marker()) => {
                old.counter = old.counter.max(entry.counter);
                old.at = old.at.max(entry.at);
            }
            Some((_, old)) if old.is_marker() => return,
            _ => self.vector.insert(index, (actor, entry)),
        }
        if entry.is_marker() {
            self.vector.retain(|(known, _)| *known == actor || !known.is_up_to(actor));
            self.loose.retain(|start, _| !start.actor.is_up_to(actor));
        }
    }

    /// True if every dot of the run is covered. Runs never touch the vector entry or each other, so
    /// either one of the two covers the whole run or a dot is missing.
    fn covers_run(&self, run: &Run) -> bool {
        self.contiguous(run.actor) >= run.last || self.in_run(run.actor, run.first, run.last)
    }

    /// True if one run of `actor` reaches from `first` to `last`.
    fn in_run(&self, actor: ActorId, first: u64, last: u64) -> bool {
        let below = Dot { actor, counter: 0 }..=Dot { actor, counter: first };
        self.loose.range(below).next_back().is_some_and(|(_, run)| run.counter >= last)
    }

    /// Moves the runs of `actor` that the vector entry has reached into that entry.
    fn sink(&mut self, actor: ActorId) {
        let all = Dot { actor, counter: 0 }..=Dot { actor, counter: u64::MAX };
        while let Some((start, run)) = self.loose.range(all.clone()).next() {
            if start.counter > self.contiguous(actor).saturating_add(1) {
                return;
            }
            let (start, run) = (*start, *run);
            self.raise(actor, run);
            self.loose.remove(&start);
        }
    }
}
