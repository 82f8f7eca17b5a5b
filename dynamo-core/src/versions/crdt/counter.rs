//! A counter has one [`Share`] for each run of an actor.
//!
//! A removal cancels a prefix of each share, and leaves a [floor](super::floors). If the prefix ends
//! inside a sum, the total at that point comes from the client's context. Without it the removal is
//! rejected or, in a join, the sum is kept, so no unobserved increment is lost.
//!
//! If two coordinators applied the same write, two shares have an increment with its id. It is
//! counted once, and the greater actor voids its copy with its next increment. If either copy is
//! removed, any node voids the other, and joins preserve that.
//!
//! The shares of a node's retired epochs are folded into one amount, which no removal can split. So a
//! host that knows of the retirement refuses to split them, and they are folded once that has settled.

use std::collections::BTreeSet;

use super::floors::{Floor, Floors, Observed};
use super::receipts::Duplicates;
use super::retention::{Retention, seconds};
use super::share::{Increment, Names, Point, Share, Write};
use super::small::SmallMap;
use super::{EditRefusal, Event, SeenDots, Side};
use crate::id::NodeId;
use crate::limits::{PUT_ID_MEMORY_S, SHARE_INCREMENTS_MAX};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::totals::Place;

/// True if two increments have the same write id. That is rare, and far cheaper to check than
/// finding the duplicates.
fn may_have_duplicates<'s>(shares: impl Iterator<Item = &'s Share>) -> bool {
    let mut names = Vec::with_capacity(4 * SHARE_INCREMENTS_MAX);
    shares.for_each(|share| names.extend(share.named().map(|own| own.write.name)));
    names.sort_unstable();
    !names.is_sorted_by(|one, next| one < next)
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
    pub(super) shares: SmallMap<Dot, Share>,
    pub(super) folded: SmallMap<NodeId, Folded>,
}

impl Counter {
    /// Takes the later version of each share, without what the other side has seen and lacks.
    pub(super) fn join(ours: Side<'_, Self>, theirs: Side<'_, Self>) -> Self {
        let mut joined = Self::default();
        for ((this, _), (that, that_saw)) in [(ours, theirs), (theirs, ours)] {
            for (run, share) in this.shares.iter() {
                if let Some(other) = that.shares.value(run) {
                    joined.shares.value_or_insert(*run, || share.join(other));
                    continue;
                }
                let mut share = share.clone();
                if share.cut(|counter| that_saw.covers(Dot { counter, ..*run })) {
                    joined.shares.value_or_insert(*run, || share);
                }
            }
            for (node, folded) in this.folded.iter() {
                if !that_saw.covers(folded.last) || that.may_have(folded.last) {
                    let known = joined.folded.value_or_insert(*node, || *folded);
                    *known = *folded.max(known);
                }
            }
        }
        joined
    }

    /// See [`Crdt::is_consistent`](super::Crdt::is_consistent).
    pub(super) fn is_consistent(&self, seen: &SeenDots) -> bool {
        let is_in_order = |run: &Dot, share: &Share| {
            let sum = share.older.iter().flat_map(|sum| [sum.first, sum.at]);
            let mut counters = sum.chain(share.recent.iter().map(|own| own.at));
            counters.clone().is_sorted()
                && counters.all(|counter| seen.covers(Dot { counter, ..*run }))
        };
        self.shares.iter().all(|(run, share)| is_in_order(run, share))
            && self.folded.values().all(|it| seen.covers(it.first) && seen.covers(it.last))
    }

    /// Removes the increments under the floors of the counter at `place`.
    pub(super) fn cut_at_floors(&mut self, place: Place, floors: &Floors) {
        self.shares.retain(|run, share| {
            floors.0.get(&(place, *run)).is_none_or(|floor| share.cut_at(floor.point))
        });
    }

    /// True if it has an increment with this write id that is too far from `at_s` to be the same
    /// write.
    pub(super) fn has_lapsed(&self, name: u64, at_s: u64) -> bool {
        let mut writes = self.shares.values().flat_map(Share::named).map(|own| own.write);
        writes.any(|write| write.name == name && write.at_s.abs_diff(at_s) >= PUT_ID_MEMORY_S)
    }

    /// True if a share lists an increment with this dot.
    pub(super) fn lists(&self, dot: Dot) -> bool {
        let mut runs = self.shares.range(Dot { counter: 0, ..dot }..=dot).iter();
        runs.any(|(_, share)| share.recent.iter().any(|increment| increment.at == dot.counter))
    }

    /// False if the increment with this dot was removed. A sum may have any within its range.
    pub(super) fn may_have(&self, dot: Dot) -> bool {
        let mut runs = self.shares.range(Dot { counter: 0, ..dot }..=dot).iter();
        runs.next_back().is_some_and(|(_, share)| dot.counter >= share.first())
            || self.folded.value(&dot.actor.node).is_some_and(|f| (f.first..=f.last).contains(&dot))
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
        let mut lesser = Names::default();
        let mut greater = Names::default();
        if may_have_duplicates(self.shares.values()) {
            lesser.add(self.shares.range(..run).iter().flat_map(|(_, share)| share.counted()));
            let later = self.shares.range(run..).iter().filter(|(other, _)| *other != run);
            greater.add(later.flat_map(|(_, share)| share.named()));
        }
        let share = self.shares.value_or_insert(run, Share::default);
        share.named_mut().for_each(|own| own.is_void |= lesser.has_duplicate(own));
        let write = Write { name, at_s, is_retry, has_idempotency_key };
        let increment = Increment { at: dot.counter, amount, write, is_void: false };
        share.push(dot.actor, increment, &greater, event.retention);
        self.trim_doubted(event.retention);
        Ok(())
    }

    /// The named increments of all shares but one.
    fn names_beside(&self, run: Dot) -> Names {
        let others = self.shares.iter().filter(|(other, _)| *other != run);
        Names::of(others.flat_map(|(_, share)| share.named()))
    }

    /// Forgets the oldest doubted increments of every share, because a join lists those of both sides.
    fn trim_doubted(&mut self, retention: Retention<'_>) {
        let none = Names::default();
        let long = self.shares.iter().filter(|(_, it)| !it.excess(&none, retention).is_empty());
        let excess =
            |(run, share): &(Dot, Share)| (*run, share.excess(&self.names_beside(*run), retention));
        for (run, counters) in long.map(excess).collect::<Vec<_>>() {
            if let Some(sum) = self.shares.value_mut(&run).and_then(|share| share.older.as_mut()) {
                sum.doubted.retain(|own| counters.binary_search(&own.at).is_err());
            }
        }
    }

    /// Lists the duplicates of named increments, and voids the increments whose duplicates are gone.
    /// Those at the beginning of a share are removed, at the time `removed_s`.
    pub(super) fn settle(
        &mut self,
        duplicates: &Duplicates,
        (place, removed_s): (Place, u64),
        floors: &mut Floors,
    ) {
        let named = self.shares.iter().flat_map(|(run, share)| {
            share.named().map(|own| (Dot { counter: own.at, ..*run }, *own))
        });
        let named = named.filter(|(dot, _)| duplicates.of(*dot).next().is_some());
        let removed = duplicates.retried_at(place).filter(|(dot, _)| !self.may_have(*dot));
        let named: Vec<_> = named.chain(removed).collect();
        for (dot, own) in named.iter().filter(|(_, own)| own.amount != 0) {
            for duplicate in duplicates.of(*dot) {
                let runs = Dot { counter: 0, ..duplicate }..=duplicate;
                if let Some(share) = self.shares.last_value_mut(runs) {
                    share.note(Increment { at: duplicate.counter, is_void: false, ..*own });
                }
            }
        }
        let dots = named.iter().flat_map(|(dot, _)| duplicates.of(*dot).chain([*dot]));
        let outdone: BTreeSet<Dot> = dots
            .filter(|dot| duplicates.is_outdone(*dot, |duplicate| self.may_have(duplicate)))
            .collect();
        self.shares.retain(|run, share| {
            let is_outdone = |counter| outdone.contains(&Dot { counter, ..*run });
            share.named_mut().for_each(|own| own.is_void |= own.amount != 0 && is_outdone(own.at));
            let point = share.point(is_outdone).filter(|_| share.older.is_none());
            point.is_none_or(|point| {
                floors.raise((place, *run), Floor { point, removed_s });
                share.cut_at(point)
            })
        });
    }

    /// Removes the observed increments. Returns false if some of them stay, or may stay elsewhere.
    pub(super) fn forget(&mut self, observed: Observed<'_>, floors: &mut Floors) -> bool {
        let mut is_exact = !self.splits_retired(observed);
        self.shares.retain(|run, share| {
            let end = observed_end(*run, share, observed);
            is_exact &= end.is_ok();
            let Ok(Some(point)) = end else { return true };
            if !(observed.is_retired)(run.actor) {
                floors.raise((observed.place, *run), Floor { point, removed_s: observed.at_s });
            }
            share.cut_at(point)
        });
        self.folded
            .retain(|_, folded| ![folded.first, folded.last].into_iter().all(observed.has_seen));
        is_exact
    }

    /// True if the removal has seen only a part of what some node's retired epochs have added.
    fn splits_retired(&self, observed: Observed<'_>) -> bool {
        let retired = self.shares.iter().filter(|(run, _)| (observed.is_retired)(run.actor));
        let shares = retired.flat_map(|(run, share)| {
            [share.first(), share.last()].map(|counter| Dot { counter, ..*run })
        });
        let ends = shares.chain(self.folded.values().flat_map(|it| [it.first, it.last]));
        let seen: BTreeSet<_> =
            ends.map(|dot| (dot.actor.node, (observed.has_seen)(dot))).collect();
        seen.iter().any(|(node, is_seen)| *is_seen && seen.contains(&(*node, false)))
    }

    /// Folds the shares of the `retired` epochs, and sums up what a busy counter need not list.
    pub(super) fn compact(
        &mut self,
        retired: Option<&SeenDots>,
        clock: &Dvv,
        retention: Retention<'_>,
    ) {
        if let Some(seen) =
            retired.filter(|it| self.shares.keys().any(|run| it.is_retired(run.actor)))
        {
            self.fold(seen);
        }
        if self.shares.values().map(|share| share.recent.len()).sum::<usize>()
            <= SHARE_INCREMENTS_MAX
        {
            return;
        }
        // The first format stores no times, but the vector clock has the actor's last update.
        let written_s = |run: &Dot, increment: &Increment| match increment.write.at_s {
            0 => clock.updated_at(run.actor).map_or(0, seconds),
            at_s => at_s,
        };
        let kept = |run: &Dot, share: &Share| {
            let newest = share.recent.last().filter(|_| share.recent.len() > 1)?;
            let is_idle = written_s(run, newest) < retention.idle_s;
            let kept = if is_idle { 1 } else { share.listed_max(|| clock.highest(run.actor)) };
            (kept < share.recent.len()).then_some(kept)
        };
        self.sum_up(kept);
    }

    pub(super) fn shorten_lists(&mut self, retention: Retention<'_>) {
        self.sum_up(|_, share| {
            (share.recent.len() > SHARE_INCREMENTS_MAX).then_some(SHARE_INCREMENTS_MAX)
        });
        self.trim_doubted(retention);
    }

    /// Sums up the shares for which `kept` returns a number of increments that stay listed.
    fn sum_up(&mut self, kept: impl Fn(&Dot, &Share) -> Option<usize>) {
        let long = self.shares.iter().filter_map(|(run, share)| Some((*run, kept(run, share)?)));
        for (run, kept) in long.collect::<Vec<_>>() {
            let others = self.names_beside(run);
            if let Some(share) = self.shares.value_mut(&run) {
                share.sum_up(kept, &others);
            }
        }
    }

    fn fold(&mut self, seen: &SeenDots) {
        let is_retired = |run: &Dot| seen.is_retired(run.actor);
        let current = self.shares.iter().filter(|(run, _)| !is_retired(run));
        let others = Names::of(current.flat_map(|(_, share)| share.counted()));
        let retired = self.shares.iter().filter(|(run, _)| is_retired(run));
        // Duplicates are folded together, or else both would count.
        if retired.flat_map(|(_, share)| share.counted()).any(|own| others.has_duplicate(own)) {
            return;
        }
        let retired = self.shares.extract(is_retired);
        let amounts = amounts(retired.iter().map(|(_, share)| share));
        for ((run, share), amount) in retired.iter().zip(amounts) {
            let [first, last] =
                [share.first(), share.last()].map(|counter| Dot { counter, ..*run });
            let all =
                self.folded.value_or_insert(run.actor.node, || Folded { last, first, amount: 0 });
            (all.last, all.amount) = (all.last.max(last), all.amount.saturating_add(amount));
        }
    }
}

/// The last increment of a share that a removal has seen, if it has seen any.
///
/// Fails if that is inside the sum, and its total is unknown.
fn observed_end(
    run: Dot,
    share: &Share,
    observed: Observed<'_>,
) -> Result<Option<Point>, EditRefusal> {
    let has_seen = |counter| (observed.has_seen)(Dot { counter, ..run });
    let listed = share.point(has_seen);
    if listed.is_some() || !has_seen(share.first()) {
        return Ok(listed);
    }
    let totals = observed.totals.ok_or(EditRefusal::PartlySeen)?;
    let known = totals.at(observed.place, Dot { counter: share.last(), ..run });
    match known.filter(|(at, _)| *at >= run.counter).map(|(at, total)| Point { at, total }) {
        Some(point) if point.at < share.first() => Ok(None),
        Some(point) if share.may_split(point) && has_seen(point.at) => Ok(Some(point)),
        // The reader was shown nothing of this share.
        None if totals.omitted.is_empty() => Ok(None),
        _ => Err(EditRefusal::PartlySeen),
    }
}

/// The amount of each share. Of duplicates the first counts.
fn amounts<'s>(shares: impl Iterator<Item = &'s Share> + Clone) -> impl Iterator<Item = i128> {
    let (mut counted, mut before) = (Names::default(), None::<&Share>);
    let has_duplicates = shares.clone().nth(1).is_some() && may_have_duplicates(shares.clone());
    shares.map(move |share| {
        if let Some(before) = before.replace(share).filter(|_| has_duplicates) {
            counted.add(before.counted());
        }
        share.amount(&counted)
    })
}
