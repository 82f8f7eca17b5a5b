//! A counter has one share for each actor, which only that actor adds to.
//!
//! A share lists its last increments with their dots, and sums the older ones under the dot of their
//! newest. A removal takes the beginning of a share. It is exact unless the sum has increments of
//! both kinds, seen and unseen. Then the sum stays: nothing unseen is lost.
//!
//! If two coordinators have taken one write, two shares have an increment of that name. It is
//! counted once, and the greater actor takes its own back with its next increment. If one of the
//! two is removed, anybody sets the other to 0, and a join keeps that.

use std::collections::{BTreeMap, BTreeSet};

use super::receipts::Twins;
use super::{EditRefusal, Event, Side};
use crate::id::ActorId;
use crate::limits::SHARE_INCREMENTS_MAX;
use crate::versions::clock::dot::Dot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Increment {
    /// The counter of its dot.
    pub(super) at: u64,
    pub(super) amount: i64,
    /// See [`Event::name`].
    pub(super) name: u64,
    pub(super) is_repeated: bool,
}

/// The older increments of a share.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sum {
    /// The counter of the newest one's dot.
    pub(super) at: u64,
    pub(super) amount: i128,
    /// Those of them that another share has too, or may have.
    pub(super) doubted: Vec<Increment>,
}

/// The increments of one actor. Invariant: `recent` is not empty, and ascends after `older`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Share {
    pub(super) older: Option<Sum>,
    pub(super) recent: Vec<Increment>,
}

impl Share {
    fn first(&self) -> u64 {
        let recent = || self.recent.first().map_or(0, |increment| increment.at);
        self.older.as_ref().map_or_else(recent, |sum| sum.at)
    }

    fn last(&self) -> u64 {
        self.recent.last().map_or(0, |increment| increment.at)
    }

    /// The increments whose names are known.
    fn named(&self) -> impl Iterator<Item = &Increment> {
        self.older.iter().flat_map(|sum| &sum.doubted).chain(&self.recent)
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

    /// False if the increment was removed. A sum may have any that is not after it.
    fn may_have(&self, at: u64) -> bool {
        self.older.is_some() || at >= self.first()
    }

    /// Sets the increments with these names to 0. Their places stay.
    fn take_back(&mut self, names: &BTreeSet<u64>) {
        if let Some(sum) = &mut self.older {
            let taken = sum.doubted.extract_if(.., |increment| names.contains(&increment.name));
            let taken: i128 = taken.map(|increment| i128::from(increment.amount)).sum();
            sum.amount = sum.amount.saturating_sub(taken);
        }
        for increment in self.recent.iter_mut().filter(|own| names.contains(&own.name)) {
            increment.amount = 0;
        }
    }

    /// Moves the oldest increment into the sum if there are too many. `shared` are the names that
    /// other shares have.
    fn fold(&mut self, shared: &BTreeSet<u64>) {
        if self.recent.len() <= SHARE_INCREMENTS_MAX {
            return;
        }
        let (oldest, sum) = (self.recent.remove(0), self.older.get_or_insert_default());
        sum.at = oldest.at;
        sum.amount = sum.amount.saturating_add(oldest.amount.into());
        if oldest.amount != 0 && (oldest.is_repeated || shared.contains(&oldest.name)) {
            sum.doubted.push(oldest);
        }
        let is_alone = |increment: &Increment| !shared.contains(&increment.name);
        let alone = sum.doubted.iter().filter(|increment| is_alone(increment)).count();
        let mut excess = alone.saturating_sub(SHARE_INCREMENTS_MAX);
        sum.doubted.retain(|increment| {
            let goes = excess > 0 && is_alone(increment);
            excess -= usize::from(goes);
            !goes
        });
    }
}

/// The shares of a counter.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Counter(pub(super) BTreeMap<ActorId, Share>);

impl Counter {
    /// Takes the later share of each actor, without what the other side has seen and lacks.
    pub(super) fn join(ours: Side<'_, Self>, theirs: Side<'_, Self>) -> Self {
        let mut shares = BTreeMap::new();
        for ((this, _), (that, that_saw)) in [(ours, theirs), (theirs, ours)] {
            for (actor, share) in &this.0 {
                let mut share = share.clone();
                let is_left = match that.0.get(actor) {
                    Some(other) if other.last() > share.last() => false,
                    Some(other) => {
                        share.follow(other);
                        share.cut(|at| at < other.first())
                    }
                    None => share.cut(|counter| that_saw.covers(Dot { actor: *actor, counter })),
                };
                if is_left {
                    shares.insert(*actor, share);
                }
            }
        }
        Self(shares)
    }

    /// The sum of all increments. Those made at the same time may take it beyond 64 bits: it stops
    /// there.
    pub(super) fn value(&self) -> i64 {
        let total = self.total();
        i64::try_from(total).unwrap_or(if total < 0 { i64::MIN } else { i64::MAX })
    }

    fn total(&self) -> i128 {
        let mut total = 0i128;
        let mut owners = BTreeMap::new();
        for (actor, share) in &self.0 {
            total = total.saturating_add(share.older.as_ref().map_or(0, |sum| sum.amount));
            for increment in &share.recent {
                total = total.saturating_add(increment.amount.into());
            }
            for increment in share.named().filter(|increment| increment.amount != 0) {
                if *owners.entry(increment.name).or_insert(actor) != actor {
                    total = total.saturating_sub(increment.amount.into());
                }
            }
        }
        total
    }

    pub(super) fn increment(&mut self, amount: i64, event: Event<'_>) -> Result<(), EditRefusal> {
        let before = self.total();
        let after = before.saturating_add(amount.into());
        if i64::try_from(after).is_err() && after.unsigned_abs() > before.unsigned_abs() {
            return Err(EditRefusal::Overflow);
        }
        let me = event.dot.actor;
        let names = |is_meant: &dyn Fn(ActorId) -> bool| -> BTreeSet<u64> {
            let shares = self.0.iter().filter(|(actor, _)| is_meant(**actor));
            let counted = shares.flat_map(|(_, share)| share.named()).filter(|i| i.amount != 0);
            counted.map(|increment| increment.name).collect()
        };
        let (of_lesser, of_greater) = (names(&|actor| actor < me), names(&|actor| actor > me));
        let share = self.0.entry(me).or_default();
        share.take_back(&of_lesser);
        let Event { dot, name, is_repeated, .. } = event;
        share.recent.push(Increment { at: dot.counter, amount, name, is_repeated });
        share.fold(&of_greater);
        Ok(())
    }

    /// Removes the listed increments whose twins are gone. Behind one that stays they become 0.
    pub(super) fn settle(&mut self, twins: &Twins) {
        let is_there =
            |dot: Dot| self.0.get(&dot.actor).is_some_and(|share| share.may_have(dot.counter));
        let dots = self.0.iter().flat_map(|(actor, share)| {
            share.recent.iter().map(|increment| Dot { actor: *actor, counter: increment.at })
        });
        let outdone: BTreeSet<Dot> = dots.filter(|dot| twins.is_outdone(*dot, is_there)).collect();
        self.0.retain(|actor, share| {
            let is_outdone = |counter| outdone.contains(&Dot { actor: *actor, counter });
            share.recent.iter_mut().filter(|own| is_outdone(own.at)).for_each(|own| own.amount = 0);
            share.cut(is_outdone)
        });
    }

    /// Removes the increments that `has_seen` names.
    pub(super) fn forget(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        self.0.retain(|actor, share| share.cut(|counter| has_seen(Dot { actor: *actor, counter })));
    }
}
