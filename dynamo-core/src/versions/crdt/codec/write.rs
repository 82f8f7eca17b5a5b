//! Encodes a CRDT, see [the module](super).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::VERSION;
use crate::binary::Writer;
use crate::id::ActorId;
use crate::time::WallMs;
use crate::versions::clock::codec::NodeTable;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::seen::SeenDots;
use crate::versions::crdt::counter::{Counter, Increment, Write};
use crate::versions::crdt::field::{Field, Shape};
use crate::versions::crdt::life::Life;
use crate::versions::crdt::receipts::{Attempt, Receipt};
use crate::versions::crdt::removal::{Part, Removal};
use crate::versions::crdt::{Crdt, Mark};

/// Encodes `state` in the second format, as [`Crdt::upgrade`] would leave it.
pub fn encode(state: &Crdt, request: u128) -> Bytes {
    let seen = &state.life.seen;
    let mut form =
        Encoder { out: Writer::with_capacity(256), actors: BTreeMap::new(), writes: Vec::new() };
    form.out.u8(VERSION);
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
        items.for_each(|item| write(self, item));
    }

    fn index(&mut self, actor: ActorId) -> usize {
        let next = self.actors.len();
        *self.actors.entry(actor).or_insert(next)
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
        self.marks(&life.expiry, |out, at| out.varint(at.map_or(0, |at| at.0.saturating_add(1))));
        let receipts = life.receipts.0.iter().flat_map(|(dot, receipt)| {
            let Attempt { name, alias, .. } = receipt.attempt;
            alias.into_iter().chain([name]).map(move |name| (*dot, name, receipt))
        });
        self.list(receipts.collect::<Vec<_>>(), Self::receipt);
    }

    fn marks<T>(&mut self, marks: &BTreeSet<Mark<T>>, write: impl Fn(&mut Writer, &T)) {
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
        self.list(&counter.shares, |form, (run, share)| {
            let increment = |form: &mut Self, increment| form.increment(run.actor, increment);
            form.dot(*run);
            form.out.varint(share.older.as_ref().map_or(0, |sum| sum.at));
            if let Some(sum) = &share.older {
                form.out.varint(sum.first);
                form.amount(sum.amount);
                form.list(&sum.doubted, increment);
            }
            form.list(&share.recent, increment);
        });
        self.list(counter.folded.values(), |form, folded| {
            form.dot(folded.last);
            form.dot(folded.first);
            form.amount(folded.amount);
        });
    }

    fn amount(&mut self, amount: i128) {
        let zigzag = ((amount << 1) ^ (amount >> 127)).cast_unsigned();
        self.out.varint(zigzag as u64);
        self.out.varint((zigzag >> 64) as u64);
    }

    fn increment(&mut self, actor: ActorId, increment: &Increment) {
        let Increment { at, amount, write } = *increment;
        self.out.varint(at);
        // Small amounts of both signs take one byte.
        self.out.varint(((amount << 1) ^ (amount >> 63)).cast_unsigned());
        self.writes.push((Dot { actor, counter: at }, write));
    }

    fn write(&mut self, (dot, write): (Dot, Write)) {
        self.dot(dot);
        self.out.varint(write.name);
        self.out.varint(write.at_s);
        self.out.u8(u8::from(write.is_retry) | u8::from(write.has_idempotency_key) << 1);
    }

    fn receipt(&mut self, (dot, name, receipt): (Dot, u64, &Receipt)) {
        let Receipt { turn, attempt: Attempt { at_s, .. }, replaced, is_lasting } = *receipt;
        self.dot(dot);
        for number in [turn, name, at_s, replaced] {
            self.out.varint(number);
        }
        self.out.u8(is_lasting.into());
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
    }
}
