//! A counter has one share for each run of an actor ([`SeenDots`]), which only that actor adds to.
//!
//! A share lists its latest increments with their dots, and sums the older ones. A removal cancels
//! a prefix of a share. It is exact unless the sum contains both observed and unobserved
//! increments. In that case the removal is rejected or, in a join, the sum is kept, so no
//! unobserved increment is lost.
//!
//! If two coordinators applied the same write, two shares have an increment with its id. It is
//! counted once, and the greater actor retracts its copy with its next increment. If either copy is
//! removed, any node sets the other to 0, and joins preserve that.
//!
//! The shares of a node's retired epochs are folded into one amount. These shares are equal on
//! every replica, so the result is too.

use std::collections::{BTreeMap, BTreeSet};

use super::receipts::Duplicates;
use super::{EditRefusal, Event, SeenDots, Side};
use crate::id::NodeId;
use crate::limits::{PUT_ID_MEMORY_S, SHARE_IDLE_S, SHARE_INCREMENTS_MAX};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Increment {
    /// The counter of its dot.
    pub(super) at: u64,
    pub(super) amount: i64,
    pub(super) write: Write,
}

/// The write that has made an increment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Write {
    /// See [`Event::name`].
    pub(super) name: u64,
    /// Seconds on the clock of its coordinator; 0 in the first format.
    pub(super) at_s: u64,
    pub(super) is_retry: bool,
    /// See [`Event::has_idempotency_key`]; false in the first format.
    pub(super) has_idempotency_key: bool,
}

/// Increments by write id and amount, with their time if the client supplied an idempotency key.
#[derive(Default)]
struct Names(BTreeSet<(u64, i64, Option<u64>)>);

impl Names {
    fn add(&mut self, share: &Share) {
        let counted = share.named().filter(|increment| increment.amount != 0);
        self.0.extend(counted.map(|Increment { write, amount, .. }| {
            (write.name, *amount, write.has_idempotency_key.then_some(write.at_s))
        }));
    }

    fn of<'s>(shares: impl Iterator<Item = (&'s Dot, &'s Share)>) -> Self {
        let mut names = Self::default();
        shares.for_each(|(_, share)| names.add(share));
        names
    }

    /// True if one of them is another attempt of `increment`. Only clients reuse idempotency keys,
    /// so no other write depends on the clocks of its coordinators.
    fn has_duplicate(&self, increment: &Increment) -> bool {
        let Increment { amount, write: Write { name, at_s, .. }, .. } = *increment;
        let is_near = |other: u64| {
            !increment.write.has_idempotency_key || at_s.abs_diff(other) < PUT_ID_MEMORY_S
        };
        let equal = (name, amount, None)..=(name, amount, Some(u64::MAX));
        !self.0.is_empty() && self.0.range(equal).any(|(.., other)| other.is_none_or(is_near))
    }
}

/// True if two increments have the same write id. That is rare, and far cheaper to check than
/// finding the duplicates.
fn may_have_duplicates<'s>(shares: impl Iterator<Item = &'s Share>) -> bool {
    let mut names = Vec::with_capacity(4 * SHARE_INCREMENTS_MAX);
    shares.for_each(|share| names.extend(share.named().map(|own| own.write.name)));
    names.sort_unstable();
    !names.is_sorted_by(|one, next| one < next)
}

/// The older increments of a share.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sum {
    /// The counter of the oldest one's dot. The first format has 1 instead.
    pub(super) first: u64,
    /// The counter of the newest one's dot.
    pub(super) at: u64,
    pub(super) amount: i128,
    /// Those of them that another share has too, or may have.
    pub(super) doubted: Vec<Increment>,
}

/// The increments of one run. Invariant: `recent` is not empty, and ascends after `older`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Share {
    pub(super) older: Option<Sum>,
    pub(super) recent: Vec<Increment>,
}

impl Share {
    pub(super) fn first(&self) -> u64 {
        let recent = || self.recent.first().map_or(0, |increment| increment.at);
        self.older.as_ref().map_or_else(recent, |sum| sum.first)
    }

    fn last(&self) -> u64 {
        self.recent.last().map_or(0, |increment| increment.at)
    }

    /// Orders the versions of a share by what they know: later increments, then removals, then
    /// listed increments.
    fn rank(&self) -> (u64, u64, usize) {
        (self.last(), self.first(), self.recent.len())
    }

    /// The increments whose write ids are known.
    fn named(&self) -> impl Iterator<Item = &Increment> {
        self.older.iter().flat_map(|sum| &sum.doubted).chain(&self.recent)
    }

    /// The sum of its increments, without the duplicates of `counted`.
    fn amount(&self, counted: &Names) -> i128 {
        let sum = |all: &mut dyn Iterator<Item = &Increment>| -> i128 {
            all.map(|increment| i128::from(increment.amount)).sum()
        };
        let duplicates =
            sum(&mut self.named().filter(|increment| counted.has_duplicate(increment)));
        let older = self.older.as_ref().map_or(0, |sum| sum.amount);
        older.saturating_add(sum(&mut self.recent.iter()) - duplicates)
    }

    /// Removes entries from the beginning while `is_over`. False if none is left.
    fn cut(&mut self, is_over: impl Fn(u64) -> bool) -> bool {
        self.older.take_if(|sum| is_over(sum.at));
        if self.older.is_none() {
            let over = self.recent.iter().take_while(|increment| is_over(increment.at)).count();
            self.recent.drain(..over);
        }
        !self.recent.is_empty()
    }

    /// Sets the increments to 0 that are so in an earlier or equal version of this share.
    fn follow(&mut self, other: &Self) {
        for void in other.recent.iter().filter(|increment| increment.amount == 0) {
            self.recent.iter_mut().filter(|own| own.at == void.at).for_each(|own| own.amount = 0);
        }
    }

    /// Sets the duplicates of `counted` to 0. Their places stay.
    fn take_back(&mut self, counted: &Names) {
        if let Some(sum) = &mut self.older {
            let taken = sum.doubted.extract_if(.., |increment| counted.has_duplicate(increment));
            let taken: i128 = taken.map(|increment| i128::from(increment.amount)).sum();
            sum.amount = sum.amount.saturating_sub(taken);
        }
        for increment in self.recent.iter_mut().filter(|own| counted.has_duplicate(own)) {
            increment.amount = 0;
        }
    }

    /// Moves all but the `kept` newest increments into the sum. `shared` are the increments of other
    /// shares.
    fn sum_up(&mut self, kept: usize, shared: &Names) {
        for oldest in self.recent.drain(..self.recent.len().saturating_sub(kept)) {
            let sum = self.older.get_or_insert_with(|| Sum { first: oldest.at, ..Sum::default() });
            sum.at = oldest.at;
            sum.amount = sum.amount.saturating_add(oldest.amount.into());
            if oldest.amount != 0 && (oldest.write.is_retry || shared.has_duplicate(&oldest)) {
                sum.doubted.push(oldest);
            }
        }
        let Some(sum) = &mut self.older else { return };
        let alone = sum.doubted.iter().filter(|increment| !shared.has_duplicate(increment)).count();
        let mut excess = alone.saturating_sub(SHARE_INCREMENTS_MAX);
        sum.doubted.retain(|increment| {
            let goes = excess > 0 && !shared.has_duplicate(increment);
            excess -= usize::from(goes);
            !goes
        });
    }
}

/// The increments of a node's retired epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Folded {
    /// The dots of the newest and of the oldest.
    pub(super) last: Dot,
    pub(super) first: Dot,
    pub(super) amount: i128,
}

/// The increments of a counter.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Counter {
    /// By the first dot of their runs.
    pub(super) shares: BTreeMap<Dot, Share>,
    pub(super) folded: BTreeMap<NodeId, Folded>,
}

impl Counter {
    /// Takes the later version of each share, without what the other side has seen and lacks.
    pub(super) fn join(ours: Side<'_, Self>, theirs: Side<'_, Self>) -> Self {
        let mut joined = Self::default();
        for ((this, _), (that, that_saw)) in [(ours, theirs), (theirs, ours)] {
            for (run, share) in &this.shares {
                let mut share = share.clone();
                let is_left = match that.shares.get(run) {
                    Some(other) if other.rank() > share.rank() => false,
                    Some(other) => {
                        share.follow(other);
                        share.cut(|at| at < other.first())
                    }
                    None => share.cut(|counter| that_saw.covers(Dot { counter, ..*run })),
                };
                if is_left {
                    joined.shares.insert(*run, share);
                }
            }
            for (node, folded) in &this.folded {
                if !that_saw.covers(folded.last) || that.may_have(folded.last) {
                    let known = joined.folded.entry(*node).or_insert(*folded);
                    *known = *folded.max(known);
                }
            }
        }
        joined
    }

    /// True if it has an increment with this write id that is too far from `at_s` to be the same
    /// write.
    pub(super) fn has_lapsed(&self, name: u64, at_s: u64) -> bool {
        let mut writes = self.shares.values().flat_map(Share::named).map(|own| own.write);
        writes.any(|write| write.name == name && write.at_s.abs_diff(at_s) >= PUT_ID_MEMORY_S)
    }

    /// True if a share lists an increment with this dot.
    pub(super) fn lists(&self, dot: Dot) -> bool {
        let mut runs = self.shares.range(Dot { counter: 0, ..dot }..=dot);
        runs.any(|(_, share)| share.recent.iter().any(|increment| increment.at == dot.counter))
    }

    /// False if the increment with this dot was removed. A sum may have any within its range.
    pub(super) fn may_have(&self, dot: Dot) -> bool {
        let mut runs = self.shares.range(Dot { counter: 0, ..dot }..=dot);
        runs.next_back().is_some_and(|(_, share)| dot.counter >= share.first())
            || self.folded.get(&dot.actor.node).is_some_and(|f| (f.first..=f.last).contains(&dot))
    }

    /// The sum of `base` and all increments. Those made at the same time may take it beyond 64 bits:
    /// it stops there.
    pub(super) fn value(&self, base: i64) -> i64 {
        let total = self.total(base);
        i64::try_from(total).unwrap_or(if total < 0 { i64::MIN } else { i64::MAX })
    }

    pub(super) fn total(&self, base: i64) -> i128 {
        let folded = self.folded.values().map(|folded| folded.amount);
        folded.chain(amounts(self.shares.values())).fold(base.into(), i128::saturating_add)
    }

    pub(super) fn increment(
        &mut self,
        base: i64,
        amount: i64,
        event: Event<'_>,
    ) -> Result<(), EditRefusal> {
        let before = self.total(base);
        let after = before.saturating_add(amount.into());
        if i64::try_from(after).is_err() && after.unsigned_abs() > before.unsigned_abs() {
            return Err(EditRefusal::Overflow);
        }
        let Event { dot, run, at_s, name, is_retry, has_idempotency_key, .. } = event;
        let (mut lesser, mut greater) = (Names::default(), Names::default());
        if may_have_duplicates(self.shares.values()) {
            lesser = Names::of(self.shares.range(..run));
            greater = Names::of(self.shares.range(run..).filter(|(other, _)| **other != run));
        }
        let share = self.shares.entry(run).or_default();
        share.take_back(&lesser);
        let write = Write { name, at_s, is_retry, has_idempotency_key };
        share.recent.push(Increment { at: dot.counter, amount, write });
        share.sum_up(SHARE_INCREMENTS_MAX, &greater);
        Ok(())
    }

    /// Removes the listed increments whose duplicates are gone. Behind one that stays they become 0.
    pub(super) fn settle(&mut self, duplicates: &Duplicates) {
        let dots = self.shares.iter().flat_map(|(run, share)| {
            share.recent.iter().map(|increment| Dot { counter: increment.at, ..*run })
        });
        let outdone: BTreeSet<Dot> = dots
            .filter(|dot| duplicates.is_outdone(*dot, |duplicate| self.may_have(duplicate)))
            .collect();
        self.shares.retain(|run, share| {
            let is_outdone = |counter| outdone.contains(&Dot { counter, ..*run });
            share.recent.iter_mut().filter(|own| is_outdone(own.at)).for_each(|own| own.amount = 0);
            share.cut(is_outdone)
        });
    }

    /// Removes the increments that `has_seen` matches. Returns false if some of them stay in a sum.
    pub(super) fn forget(&mut self, has_seen: &dyn Fn(Dot) -> bool) -> bool {
        let mut is_exact = true;
        self.shares.retain(|run, share| {
            let has_seen = |counter| has_seen(Dot { counter, ..*run });
            let is_left = share.cut(has_seen);
            is_exact &= share.older.as_ref().is_none_or(|sum| !has_seen(sum.first));
            is_left
        });
        self.folded.retain(|_, folded| {
            let ends = [folded.first, folded.last].map(has_seen);
            is_exact &= ends[0] == ends[1];
            ends != [true; 2]
        });
        is_exact
    }

    /// Folds the shares of retired epochs, and sums up the idle shares of a busy counter.
    pub(super) fn compact(&mut self, seen: &SeenDots, clock: &Dvv, now: WallMs) {
        if self.shares.keys().any(|run| seen.is_retired(run.actor)) {
            self.fold(seen);
        }
        if self.shares.values().map(|share| share.recent.len()).sum::<usize>()
            <= SHARE_INCREMENTS_MAX
        {
            return;
        }
        // The first format stores no times, but the vector clock has the actor's last update.
        let written_s = |run: &Dot, increment: &Increment| match increment.write.at_s {
            0 => clock.updated_at(run.actor).map_or(0, |at| at.0 / 1_000),
            at_s => at_s,
        };
        let idle = self.shares.iter().filter(|(run, share)| match share.recent.as_slice() {
            [_, .., newest] => written_s(run, newest).saturating_add(SHARE_IDLE_S) < now.0 / 1_000,
            _ => false,
        });
        for run in idle.map(|(run, _)| *run).collect::<Vec<_>>() {
            let others = Names::of(self.shares.iter().filter(|(other, _)| **other != run));
            self.shares.entry(run).and_modify(|share| share.sum_up(1, &others));
        }
    }

    fn fold(&mut self, seen: &SeenDots) {
        let is_retired = |run: &Dot| seen.is_retired(run.actor);
        let others = Names::of(self.shares.iter().filter(|(run, _)| !is_retired(run)));
        let retired = self.shares.iter().filter(|(run, _)| is_retired(run));
        // Duplicates are folded together, or else both would count.
        if retired.flat_map(|(_, share)| share.named()).any(|own| others.has_duplicate(own)) {
            return;
        }
        let retired: Vec<(Dot, Share)> =
            self.shares.extract_if(.., |run, _| is_retired(run)).collect();
        let amounts = amounts(retired.iter().map(|(_, share)| share));
        for ((run, share), amount) in retired.iter().zip(amounts) {
            let [first, last] =
                [share.first(), share.last()].map(|counter| Dot { counter, ..*run });
            let all =
                self.folded.entry(run.actor.node).or_insert(Folded { last, first, amount: 0 });
            (all.last, all.amount) = (all.last.max(last), all.amount.saturating_add(amount));
        }
    }
}

/// The amount of each share. Of duplicates the first counts.
fn amounts<'s>(shares: impl Iterator<Item = &'s Share> + Clone) -> impl Iterator<Item = i128> {
    let (mut counted, mut before) = (Names::default(), None);
    let has_duplicates = shares.clone().nth(1).is_some() && may_have_duplicates(shares.clone());
    shares.map(move |share| {
        before.replace(share).filter(|_| has_duplicates).inspect(|before| counted.add(before));
        share.amount(&counted)
    })
}
