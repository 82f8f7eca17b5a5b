//! What a CRDT shows of the writes that have made it. The undo of a span of time dates them by this.

use bytes::Bytes;

use super::Crdt;
use super::field::{Field, Shape};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;

/// What a write has left in a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The type of the field. Each addition replaces it.
    Type,
    /// Increments or a member. They have replaced no other value.
    Addition,
    /// A value that may have replaced or absorbed others.
    Assignment,
}

/// An entry of a field. It stands for some of the writes of one actor, from `first` to `last`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) first: Dot,
    pub(crate) last: u64,
    pub(crate) effect: Effect,
}

/// The earliest and the latest time of a write.
pub(crate) type Dated = (Dot, (WallMs, WallMs));

impl Crdt {
    /// The entries of the field at `path`, and of all fields inside it.
    pub(crate) fn entries_at(&self, path: &[Bytes]) -> Vec<Entry> {
        let found = path.iter().try_fold(&self.life.root, |field, name| field.fields.get(name));
        let mut entries = Vec::new();
        for field in found.into_iter().flat_map(Field::with_inner) {
            let mut add = |first, last, effect| entries.push(Entry { first, last, effect });
            for mark in field.marks.iter() {
                let assigns = matches!(mark.value, Shape::Register(_));
                let effect = if assigns { Effect::Assignment } else { Effect::Type };
                add(mark.dot, mark.dot.counter, effect);
            }
            field.members.iter().for_each(|(_, dot)| add(*dot, dot.counter, Effect::Addition));
            for (run, share) in field.counter.shares.iter() {
                let sum = share.older.iter().map(|sum| (sum.first, sum.at));
                for (counter, last) in sum.chain(share.recent.iter().map(|it| (it.at, it.at))) {
                    add(Dot { counter, ..*run }, last, Effect::Addition);
                }
            }
            for folded in field.counter.folded.values() {
                add(folded.last, folded.last.counter, Effect::Assignment);
            }
        }
        entries
    }

    /// The writes whose times it knows. An exact time comes after one in whole seconds.
    pub(crate) fn dated_writes(&self) -> Vec<Dated> {
        let fields = self.life.root.with_inner();
        let shares = fields.iter().flat_map(|field| field.counter.shares.iter());
        let increments = shares.flat_map(|(run, share)| {
            share.recent.iter().map(|it| (Dot { counter: it.at, ..*run }, it.write.at_s))
        });
        let receipts = self.life.receipts.0.iter().map(|(dot, it)| (*dot, it.attempt.at_s));
        // The first format has no times.
        let rough = increments.chain(receipts).filter(|(_, at_s)| *at_s > 0).map(|(dot, at_s)| {
            let first = at_s.saturating_mul(1_000);
            (dot, (WallMs(first), WallMs(first.saturating_add(999))))
        });
        let marks = fields.iter().flat_map(|field| field.marks.iter());
        let marks = marks.map(|it| (it.dot, it.stamp.wall()));
        // The version of a touch has nearly the stamp of the one that it copies.
        let expiries = self.life.expiry.iter().map(|it| (it.dot, it.value.written));
        let exact = marks.chain(expiries).filter(|(_, at)| *at > WallMs::default());
        rough.chain(exact.map(|(dot, at)| (dot, (at, at)))).collect()
    }

    /// The time of the last write that has set or confirmed its expiry, or an earlier one.
    pub(crate) fn expiry_set_at(&self) -> WallMs {
        let times = self.life.expiry.iter().map(|it| it.value.written.max(it.stamp.wall()));
        times.max().unwrap_or_default()
    }

    /// True if it has seen this write, in any of its lives.
    pub(crate) fn has_seen(&self, dot: Dot) -> bool {
        self.lives().any(|life| life.seen.covers(dot))
    }
}

impl Field {
    /// This field, and all inside it.
    fn with_inner(&self) -> Vec<&Self> {
        let inner = self.fields.values().flat_map(Self::with_inner);
        std::iter::once(self).chain(inner).collect()
    }
}
