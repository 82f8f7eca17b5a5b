//! Encodes a CRDT, see [the module](super).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{HAS_TOTAL, HAS_VOIDED, IS_LASTING, IS_RETRY};
use crate::binary::Writer;
use crate::id::ActorId;
use crate::time::WallMs;
use crate::versions::clock::codec::NodeTable;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::seen::SeenDots;
use crate::versions::clock::totals::Total;
use crate::versions::crdt::counter::Counter;
use crate::versions::crdt::field::{Field, Shape};
use crate::versions::crdt::floors::Floors;
use crate::versions::crdt::life::Life;
use crate::versions::crdt::receipts::{Attempt, Receipt};
use crate::versions::crdt::removal::{Part, Removal};
use crate::versions::crdt::share::{Increment, Share, Voided, Write};
use crate::versions::crdt::{Crdt, Mark};

/// Encodes `state` in the third format.
pub fn encode(state: &Crdt, request: u128) -> Bytes {
    let seen = &state.life.seen;
    let out = Writer::with_capacity(256);
    let mut form = Encoder { out, actors: BTreeMap::new(), last_actor: None, writes: Vec::new() };
    form.out.u8(3);
    form.out.u128(request);
    form.seen(seen);
    // The tables come before the rest, and are complete only after it.
    let body = form.apart(|form| {
        form.life(state.since().unwrap_or_default(), &state.life);
        form.list(&state.past, |form, past| {
            form.seen(&past.seen);
            form.life(past.since, past);
        });
        form.list(&state.waiting, |form, removal| form.removal(removal, seen));
    });
    let mut writes = std::mem::take(&mut form.writes);
    writes.sort_by_key(|(dot, _)| *dot);
    writes.dedup_by_key(|(dot, _)| *dot);
    let writes = form.apart(|form| form.list(writes, Encoder::write));
    form.actor_table();
    form.out.raw(writes.as_slice());
    form.out.raw(body.as_slice());
    form.out.finish()
}

struct Encoder {
    out: Writer,
    /// The index of each actor.
    actors: BTreeMap<ActorId, usize>,
    /// The last actor that was looked up there. The next dot usually has the same.
    last_actor: Option<(ActorId, usize)>,
    writes: Vec<(Dot, Write)>,
}

impl Encoder {
    /// Returns what `write` writes, instead of adding it to the output.
    fn apart(&mut self, write: impl FnOnce(&mut Self)) -> Writer {
        let before = std::mem::replace(&mut self.out, Writer::with_capacity(1024));
        write(self);
        std::mem::replace(&mut self.out, before)
    }

    fn list<I: IntoIterator<IntoIter: ExactSizeIterator>>(
        &mut self,
        items: I,
        write: impl Fn(&mut Self, I::Item),
    ) {
        let items = items.into_iter();
        self.out.len(items.len());
        // Most are empty, and an empty B-tree takes time to walk.
        if items.len() > 0 {
            items.for_each(|item| write(self, item));
        }
    }

    fn index(&mut self, actor: ActorId) -> usize {
        if let Some((_, index)) = self.last_actor.filter(|(last, _)| *last == actor) {
            return index;
        }
        let next = self.actors.len();
        let index = *self.actors.entry(actor).or_insert(next);
        self.last_actor = Some((actor, index));
        index
    }

    fn actor_table(&mut self) {
        let mut actors: Vec<(ActorId, usize)> =
            std::mem::take(&mut self.actors).into_iter().collect();
        actors.sort_unstable_by_key(|(_, index)| *index);
        let nodes = NodeTable::of(actors.iter().map(|(actor, _)| *actor));
        nodes.write(&mut self.out);
        self.list(actors, |form, (actor, _)| nodes.write_actor(actor, &mut form.out));
    }

    fn dot(&mut self, dot: Dot) {
        let index = self.index(dot.actor);
        self.out.len(index);
        self.out.varint(dot.counter);
    }

    fn seen(&mut self, seen: &SeenDots) {
        let nodes = NodeTable::of(seen.actors());
        nodes.write(&mut self.out);
        seen.write(&nodes, &mut self.out);
    }

    fn life(&mut self, since: WallMs, life: &Life) {
        self.out.varint(since.0);
        self.field(&life.root);
        self.marks(&life.expiry, |out, expiry| {
            out.varint(expiry.at.map_or(0, |at| at.0.saturating_add(1)));
            out.varint(expiry.written.0);
        });
        let receipts = life.receipts.0.iter().flat_map(|(dot, receipt)| {
            let Attempt { name, alias, .. } = receipt.attempt;
            alias.into_iter().chain([name]).map(move |name| (*dot, name, receipt))
        });
        self.list(receipts.collect::<Vec<_>>(), Self::receipt);
        self.out.varint(life.removed_s);
        self.out.varint(life.retired_s);
        self.floors(&life.floors);
    }

    fn floors(&mut self, floors: &Floors) {
        self.out.len(floors.0.len());
        let mut time = 0;
        for ((place, run), floor) in &floors.0 {
            self.out.varint(place.0);
            self.dot(*run);
            self.out.varint(floor.point.at);
            self.total(floor.point.total);
            let before = std::mem::replace(&mut time, i128::from(floor.removed_s));
            self.out.signed(time - before);
        }
    }

    fn total(&mut self, total: Total) {
        self.out.varint(total.origin);
        self.out.signed(total.amount);
    }

    fn marks<T>(&mut self, marks: &[Mark<T>], write: impl Fn(&mut Writer, &T)) {
        self.list(marks, |form, mark| {
            form.out.varint(mark.stamp.0);
            form.dot(mark.dot);
            write(&mut form.out, &mark.value);
        });
    }

    fn field(&mut self, field: &Field) {
        self.marks(&field.marks, |out, shape| match shape {
            Shape::Counter => out.u8(0),
            Shape::Number => out.u8(4),
            Shape::Set => out.u8(1),
            Shape::Map => out.u8(2),
            Shape::Register(json) => {
                out.u8(3);
                out.bytes(json);
            }
        });
        self.list(&field.members, |form, (member, dot)| {
            form.out.bytes(member);
            form.dot(*dot);
        });
        self.counter(&field.counter);
        self.list(&field.fields, |form, (name, field)| {
            form.out.bytes(name);
            form.field(field);
        });
    }

    fn counter(&mut self, counter: &Counter) {
        self.list(counter.shares.iter(), |form, (run, share)| form.share(*run, share));
        self.list(counter.folded.iter(), |form, (_, folded)| {
            form.dot(folded.last);
            form.dot(folded.first);
            form.out.signed(folded.amount);
        });
    }

    fn share(&mut self, run: Dot, share: &Share) {
        self.dot(run);
        self.out.varint(share.older.as_ref().map_or(0, |sum| sum.at));
        if let Some(sum) = &share.older {
            self.out.varint(sum.first);
            self.out.signed(sum.amount);
            self.list(&sum.doubted, |form, own| form.increment(run.actor, *own));
        }
        self.list(&share.recent, |form, own| form.increment(run.actor, *own));
        self.totals(share);
    }

    fn totals(&mut self, share: &Share) {
        let total = Some(share.total).filter(|total| *total != share.whole_total());
        let voided =
            share.older.as_ref().map(|sum| sum.voided).filter(|it| *it != Voided::default());
        self.out.u8(total.map_or(0, |_| HAS_TOTAL) | voided.map_or(0, |_| HAS_VOIDED));
        if let Some(total) = total {
            self.total(total);
        }
        if let Some(Voided { sealed, sealed_s, first, last, amount }) = voided {
            for number in [sealed, sealed_s, first, last] {
                self.out.varint(number);
            }
            self.out.signed(amount);
        }
    }

    fn increment(&mut self, actor: ActorId, increment: Increment) {
        let Increment { at, amount, write, is_void } = increment;
        self.out.varint(at << 1 | u64::from(is_void));
        // Small amounts of both signs take one byte.
        self.out.varint(((amount << 1) ^ (amount >> 63)).cast_unsigned());
        let dot = Dot { actor, counter: at };
        if self.writes.last().is_none_or(|(last, _)| *last != dot) {
            self.writes.push((dot, write));
        }
    }

    fn write(&mut self, (dot, write): (Dot, Write)) {
        self.dot(dot);
        self.out.varint(write.name);
        self.out.varint(write.at_s);
        self.out.u8(u8::from(write.is_retry) | u8::from(write.has_idempotency_key) << 1);
    }

    fn receipt(&mut self, (dot, name, receipt): (Dot, u64, &Receipt)) {
        let Receipt { turn, attempt: Attempt { at_s, .. }, replaced, is_lasting, .. } = *receipt;
        self.dot(dot);
        for number in [turn, name, at_s, replaced] {
            self.out.varint(number);
        }
        let retry = receipt.retry.as_ref();
        let flags = retry.map_or(0, |_| IS_RETRY);
        self.out.u8(if is_lasting { flags | IS_LASTING } else { flags });
        if let Some(retry) = retry {
            self.out.u128(retry.put.0);
            self.list(&retry.increments, |form, (place, amount)| {
                form.out.varint(place.0);
                form.out.signed((*amount).into());
            });
        }
    }

    fn removal(&mut self, (dot, removal): (&Dot, &Removal), base: &SeenDots) {
        self.dot(*dot);
        self.out.varint(removal.at.0);
        let (shared, rest) = removal.seen.split_by(base);
        self.seen(&rest);
        self.out.raw(&shared);
        self.list(&removal.targets, |form, target| {
            form.list(&target.path, |form, name| form.out.bytes(name));
            match &target.part {
                Part::All => form.out.u8(0),
                Part::Number => form.out.u8(1),
                Part::Member(member) => {
                    form.out.u8(2);
                    form.out.bytes(member);
                }
            }
        });
        let nodes = NodeTable::of(removal.totals.actors());
        nodes.write(&mut self.out);
        removal.totals.write(&nodes, &mut self.out);
    }
}
