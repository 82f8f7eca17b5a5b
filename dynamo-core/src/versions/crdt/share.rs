//! The share of one run of an actor ([`SeenDots`](super::SeenDots)) in a counter. Only that actor adds
//! to it. It lists its latest increments with their dots, and sums the older ones.
//!
//! Invariant: the running total at an increment never changes. A removal raises the share's first
//! dot, and a duplicate keeps its amount and is marked *void*. So any version of a share can be cut at
//! a total that was taken from any other.

use std::collections::BTreeSet;

use super::retention::Retention;
use crate::id::ActorId;
use crate::limits::{CRDT_IN_FLIGHT_MAX, CRDT_RETRIES_MAX, PUT_ID_MEMORY_S, SHARE_INCREMENTS_MAX};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::totals::Total;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Increment {
    /// The counter of its dot.
    pub(super) at: u64,
    pub(super) amount: i64,
    pub(super) write: Write,
    /// True if it does not count, because a duplicate does or was removed.
    pub(super) is_void: bool,
}

impl Increment {
    pub(super) fn counts(&self) -> bool {
        self.amount != 0 && !self.is_void
    }
}

fn amount_of<'i>(increments: impl IntoIterator<Item = &'i Increment>) -> i128 {
    increments.into_iter().map(|increment| i128::from(increment.amount)).sum()
}

/// The write that has made an increment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Write {
    /// See [`Event::name`](super::Event::name).
    pub(super) name: u64,
    /// Seconds on the clock of its coordinator; 0 in the first format.
    pub(super) at_s: u64,
    pub(super) is_retry: bool,
    /// True if the client supplied an idempotency key; false in the first format.
    pub(super) has_idempotency_key: bool,
}

/// Increments by write id and amount, with their time if the client supplied an idempotency key.
#[derive(Default)]
pub(super) struct Names(BTreeSet<(u64, i64, Option<u64>)>);

impl Names {
    pub(super) fn of<'i>(increments: impl Iterator<Item = &'i Increment>) -> Self {
        let mut names = Self::default();
        names.add(increments);
        names
    }

    pub(super) fn add<'i>(&mut self, increments: impl Iterator<Item = &'i Increment>) {
        self.0.extend(increments.map(|Increment { write, amount, .. }| {
            (write.name, *amount, write.has_idempotency_key.then_some(write.at_s))
        }));
    }

    /// True if one of them is another attempt of `increment`. Only clients reuse idempotency keys,
    /// so no other write depends on the clocks of its coordinators.
    pub(super) fn has_duplicate(&self, increment: &Increment) -> bool {
        let Increment { amount, write: Write { name, at_s, .. }, .. } = *increment;
        let is_near = |other: u64| {
            !increment.write.has_idempotency_key || at_s.abs_diff(other) < PUT_ID_MEMORY_S
        };
        let equal = (name, amount, None)..=(name, amount, Some(u64::MAX));
        !self.0.is_empty() && self.0.range(equal).any(|(.., other)| other.is_none_or(is_near))
    }
}

/// An increment of a share, with the running total that includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Point {
    pub(super) at: u64,
    pub(super) total: Total,
}

/// The older increments of a share.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Sum {
    /// No increment of it is earlier, and all earlier ones were removed. The first format has 1.
    pub(super) first: u64,
    /// The counter of the newest one's dot.
    pub(super) at: u64,
    /// Void increments are included.
    pub(super) amount: i128,
    /// Those of them that are void, or that another share has too, or may have. They ascend.
    pub(super) doubted: Vec<Increment>,
    pub(super) voided: Voided,
}

/// The void increments of a sum that are no longer listed.
///
/// A removal cannot split their amount. So the actor first *seals* them: a host that knows of the seal
/// refuses a removal that ends before it. Once the seal has settled, no such removal is under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Voided {
    /// The counter of the last sealed increment, and the time of the seal.
    pub(super) sealed: u64,
    pub(super) sealed_s: u64,
    /// The counters of the first and of the last that `amount` includes.
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) amount: i128,
}

impl Sum {
    fn voids(&self) -> impl Iterator<Item = &Increment> {
        self.doubted.iter().filter(|increment| increment.is_void)
    }

    /// Seals the settled void increments, and stops listing those whose seal has settled.
    fn compact_voids(&mut self, retention: Retention<'_>, now_s: u64) {
        let is_full = self.voids().count() > CRDT_RETRIES_MAX;
        self.unlist_sealed(retention.is_settled(self.voided.sealed_s));
        let is_pending = self.voids().any(|void| void.at <= self.voided.sealed);
        let due = self.voids().filter(|void| is_full || retention.is_settled(void.write.at_s));
        if let Some(last) = due.map(|void| void.at).max().filter(|_| is_full || !is_pending) {
            self.voided.sealed = last.max(self.voided.sealed);
            self.voided.sealed_s = now_s;
            self.unlist_sealed(is_full || retention.is_settled(now_s));
        }
    }

    fn unlist_sealed(&mut self, is_due: bool) {
        let voided = &mut self.voided;
        let sealed = voided.sealed;
        for void in self.doubted.extract_if(.., |it| is_due && it.is_void && it.at <= sealed) {
            voided.first = if voided.last == 0 { void.at } else { voided.first.min(void.at) };
            voided.last = voided.last.max(void.at);
            voided.amount = voided.amount.wrapping_add(void.amount.into());
        }
    }
}

/// The increments of one run. Invariant: `recent` is not empty, and ascends after `older`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Share {
    /// Most shares have none.
    pub(super) older: Option<Box<Sum>>,
    pub(super) recent: Vec<Increment>,
    /// The running total at the last increment. The first two formats have none, and rewrite amounts.
    /// So their shares count from the dot after their last.
    pub(super) total: Total,
}

impl Share {
    pub(super) fn first(&self) -> u64 {
        let recent = || self.recent.first().map_or(0, |increment| increment.at);
        self.older.as_ref().map_or_else(recent, |sum| sum.first)
    }

    pub(super) fn last(&self) -> u64 {
        self.recent.last().map_or(0, |increment| increment.at)
    }

    /// The total of a share from which nothing was ever removed.
    pub(super) fn whole_total(&self) -> Total {
        let older = self.older.as_ref().map_or(0, |sum| sum.amount);
        Total { origin: self.first(), amount: older.wrapping_add(amount_of(&self.recent)) }
    }

    /// Orders the versions of a share by what they know: later increments, then removals, then
    /// listed increments.
    fn rank(&self) -> (u64, u64, usize, &Self) {
        (self.last(), self.first(), self.recent.len(), self)
    }

    /// The increments whose write ids are known.
    pub(super) fn named(&self) -> impl Iterator<Item = &Increment> {
        self.older.iter().flat_map(|sum| &sum.doubted).chain(&self.recent)
    }

    pub(super) fn named_mut(&mut self) -> impl Iterator<Item = &mut Increment> {
        self.older.iter_mut().flat_map(|sum| &mut sum.doubted).chain(&mut self.recent)
    }

    /// Those of them that count.
    pub(super) fn counted(&self) -> impl Iterator<Item = &Increment> {
        self.named().filter(|increment| increment.counts())
    }

    /// The sum of its increments, without the void ones and the duplicates of `counted`.
    pub(super) fn amount(&self, counted: &Names) -> i128 {
        let excess = self.named().filter(|own| own.is_void || counted.has_duplicate(own));
        let voided = self.older.as_ref().map_or(0, |sum| sum.voided.amount);
        self.whole_total().amount.wrapping_sub(voided).wrapping_sub(amount_of(excess))
    }

    /// The later of two versions, with what the earlier knows of removals and duplicates.
    pub(super) fn join(&self, other: &Self) -> Self {
        let (late, early) = if self.rank() >= other.rank() { (self, other) } else { (other, self) };
        let mut share = late.clone();
        let doubted = early.older.iter().flat_map(|sum| &sum.doubted);
        for known in doubted.chain(early.recent.iter().filter(|own| !own.counts())) {
            share.note(*known);
        }
        share.cut(|at| at < early.first());
        share
    }

    /// Lists an increment of the sum again, or learns that a listed one is void.
    pub(super) fn note(&mut self, known: Increment) {
        let (list, is_unlisted) = match &mut self.older {
            Some(sum) if known.at <= sum.at => {
                // Any other may have been subtracted already.
                let first = sum.first.max(self.total.origin).max(sum.voided.last.saturating_add(1));
                (&mut sum.doubted, known.at >= first && known.amount != 0)
            }
            _ => (&mut self.recent, false),
        };
        let index = list.partition_point(|own| own.at < known.at);
        match list.get_mut(index).filter(|own| own.at == known.at) {
            // The second format stores a void increment as 0.
            Some(own) => own.is_void |= own.amount != 0 && !known.counts(),
            None if is_unlisted => list.insert(index, known),
            None => {}
        }
    }

    /// Removes entries from the beginning while `is_over`. False if none is left.
    pub(super) fn cut(&mut self, is_over: impl Fn(u64) -> bool) -> bool {
        self.older.take_if(|sum| is_over(sum.at));
        if self.older.is_none() {
            let over = self.recent.iter().take_while(|increment| is_over(increment.at)).count();
            self.recent.drain(..over);
        }
        !self.recent.is_empty()
    }

    /// The last entry that [`Self::cut`] would remove.
    pub(super) fn point(&self, is_over: impl Fn(u64) -> bool) -> Option<Point> {
        let entries = self.older.iter().map(|sum| sum.at).chain(self.recent.iter().map(|it| it.at));
        let at = entries.take_while(|at| is_over(*at)).last()?;
        let later = amount_of(self.recent.iter().filter(|increment| increment.at > at));
        Some(Point {
            at,
            total: Total { amount: self.total.amount.wrapping_sub(later), ..self.total },
        })
    }

    /// True if a removal that ends at `point`, inside the sum, is exact at every replica.
    pub(super) fn may_split(&self, point: Point) -> bool {
        let sealed = self.older.as_ref().map_or(0, |sum| sum.voided.sealed);
        point.total.origin == self.total.origin && point.at >= sealed
    }

    /// Removes the increments up to `point`. False if none is left.
    pub(super) fn cut_at(&mut self, point: Point) -> bool {
        if let Some(sum) = &mut self.older
            && (sum.first..sum.at).contains(&point.at)
            && point.total.origin == self.total.origin
        {
            let later = self.total.amount.wrapping_sub(point.total.amount);
            sum.amount = later.wrapping_sub(amount_of(&self.recent));
            sum.first = point.at + 1;
            sum.doubted.retain(|increment| increment.at > point.at);
            // If it splits them despite the seal, the rest counts twice, and none is lost.
            if sum.voided.first <= point.at {
                sum.voided = Voided { first: 0, last: 0, amount: 0, ..sum.voided };
            }
        }
        self.cut(|at| at <= point.at)
    }

    /// Adds the actor's next increment. `shared` are the increments of the shares after this one.
    pub(super) fn push(
        &mut self,
        actor: ActorId,
        increment: Increment,
        shared: &Names,
        retention: Retention<'_>,
    ) {
        if self.recent.is_empty() {
            self.total = Total { origin: increment.at, amount: 0 };
        }
        self.total.amount = self.total.amount.wrapping_add(increment.amount.into());
        self.recent.push(increment);
        let is_in_flight = |own: &&Increment| {
            retention.is_in_flight(Dot { actor, counter: own.at }, own.write.at_s)
        };
        let in_flight = self.recent.iter().rev().take_while(is_in_flight).count();
        self.sum_up(SHARE_INCREMENTS_MAX + in_flight.min(CRDT_IN_FLIGHT_MAX), shared);
        if let Some(sum) = &mut self.older {
            sum.compact_voids(retention, increment.write.at_s);
        }
    }

    /// The increments that may stay listed, if `latest` is the counter of the actor's last change. Those
    /// in flight are limited for the whole object, and not for each of its fields.
    pub(super) fn listed_max(&self, latest: impl FnOnce() -> u64) -> usize {
        if self.recent.len() <= SHARE_INCREMENTS_MAX {
            return SHARE_INCREMENTS_MAX;
        }
        let oldest = latest().saturating_sub(CRDT_IN_FLIGHT_MAX as u64);
        SHARE_INCREMENTS_MAX + self.recent.iter().filter(|own| own.at > oldest).count()
    }

    /// Moves all but the `kept` newest increments into the sum. `shared` are the increments of other
    /// shares.
    pub(super) fn sum_up(&mut self, kept: usize, shared: &Names) {
        for oldest in self.recent.drain(..self.recent.len().saturating_sub(kept)) {
            let begin = || Box::new(Sum { first: oldest.at, ..Sum::default() });
            let sum = self.older.get_or_insert_with(begin);
            sum.at = oldest.at;
            sum.amount = sum.amount.wrapping_add(oldest.amount.into());
            let is_doubted =
                oldest.is_void || oldest.write.is_retry || shared.has_duplicate(&oldest);
            if oldest.amount != 0 && is_doubted {
                sum.doubted.push(oldest);
            }
        }
    }

    /// The counters of the doubted increments beyond the limits, oldest first. A void one is not among
    /// them, and neither is one that `shared` has too.
    pub(super) fn excess(&self, shared: &Names, retention: Retention<'_>) -> Vec<u64> {
        let doubted = self.older.iter().flat_map(|sum| &sum.doubted);
        let alone = doubted.filter(|own| !own.is_void && !shared.has_duplicate(own));
        let is_excess = |(newer, own): &(usize, &Increment)| {
            let is_open = own.write.is_retry && !retention.is_settled(own.write.at_s);
            *newer >= if is_open { CRDT_RETRIES_MAX } else { SHARE_INCREMENTS_MAX }
        };
        let excess = alone.rev().enumerate().filter(is_excess);
        let mut counters: Vec<u64> = excess.map(|(_, own)| own.at).collect();
        counters.reverse();
        counters
    }
}
