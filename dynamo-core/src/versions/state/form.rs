//! The stored bytes of a state, version 1. Their limit is that of any value.
//!
//! ```text
//! state   = version:u8 request:u128 nodes seen:list(actor counter) field list(name field) list(mark expiry)
//!           list(receipt)
//! field   = list(mark shape) list(member dot) list(actor-index share)
//! mark    = stamp dot            dot = actor-index counter, by the order of `seen`
//! share   = sum-counter [amount:i128 list(increment)] list(increment)       no sum if its counter is 0
//! receipt = dot turn name seconds replaced is-lasting:u8
//! ```
//!
//! `request` is the exact fingerprint of the write that made the version. Its attempts make different
//! states, and are known by it.
//!
//! A receipt with an alias is listed twice: first with the alias as its name, then with its own name.
//! Earlier releases keep the last receipt of each dot, and so skip the alias.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::counter::{Counter, Increment, Share, Sum};
use super::field::{Field, Shape};
use super::receipts::{Attempt, Receipt, Receipts};
use super::{Mark, SeenDots, State};
use crate::binary::{DecodeError, Reader, Writer};
use crate::id::ActorId;
use crate::limits::STATE_NAME_BYTES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::codec::clock::NodeTable;

/// The content type of a stored state. No put may use it.
pub const STATE_CONTENT_TYPE: &str = "application/vnd.atoll.state";

const VERSION: u8 = 1;

/// The fingerprint in the head of a state; `None` if the bytes have no such head.
pub(super) fn request_of(bytes: &[u8]) -> Option<u128> {
    let rest = bytes.strip_prefix(&[VERSION])?;
    rest.first_chunk().map(|request| u128::from_be_bytes(*request))
}

pub fn encode(state: &State, request: u128) -> Bytes {
    let actors: Vec<ActorId> = state.seen.0.keys().copied().collect();
    let nodes = NodeTable::of(actors.iter().copied());
    let mut form = Encoder { out: Writer::with_capacity(256), actors };
    form.out.u8(VERSION);
    form.out.u128(request);
    nodes.write(&mut form.out);
    form.list(&state.seen.0, |form, (actor, counter)| {
        nodes.write_actor(*actor, &mut form.out);
        form.out.varint(*counter);
    });
    form.field(&state.root);
    form.list(&state.fields, |form, (name, field)| {
        form.out.bytes(name);
        form.field(field);
    });
    form.marks(&state.expiry, |out, at| out.varint(at.map_or(0, |at| at.0.saturating_add(1))));
    let receipts = state.receipts.0.iter().flat_map(|(dot, receipt)| {
        let Attempt { name, alias, .. } = receipt.attempt;
        alias.into_iter().chain([name]).map(move |name| (*dot, name, receipt))
    });
    form.list(receipts.collect::<Vec<_>>(), Encoder::receipt);
    form.out.finish()
}

struct Encoder {
    out: Writer,
    actors: Vec<ActorId>,
}

impl Encoder {
    fn list<I: IntoIterator<IntoIter: ExactSizeIterator>>(
        &mut self,
        items: I,
        write: impl Fn(&mut Self, I::Item),
    ) {
        let items = items.into_iter();
        self.out.len(items.len());
        items.for_each(|item| write(self, item));
    }

    fn actor(&mut self, actor: ActorId) {
        self.out.len(self.actors.binary_search(&actor).expect("a state has seen its entries"));
    }

    fn dot(&mut self, dot: Dot) {
        self.actor(dot.actor);
        self.out.varint(dot.counter);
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
        self.list(&field.counter.0, |form, (actor, share)| {
            form.actor(*actor);
            form.out.varint(share.older.as_ref().map_or(0, |sum| sum.at));
            if let Some(sum) = &share.older {
                form.out.u128(sum.amount.cast_unsigned());
                form.list(&sum.doubted, Self::increment);
            }
            form.list(&share.recent, Self::increment);
        });
    }

    fn receipt(&mut self, (dot, name, receipt): (Dot, u64, &Receipt)) {
        let Receipt { turn, attempt: Attempt { at_s, .. }, replaced, is_lasting } = *receipt;
        self.dot(dot);
        for number in [turn, name, at_s, replaced] {
            self.out.varint(number);
        }
        self.out.u8(is_lasting.into());
    }

    fn increment(&mut self, increment: &Increment) {
        let Increment { at, amount, name, is_repeated } = *increment;
        self.out.varint(at);
        // Small amounts of both signs take one byte.
        self.out.varint(((amount << 1) ^ (amount >> 63)).cast_unsigned());
        self.out.varint(name);
        self.out.u8(is_repeated.into());
    }
}

pub fn decode(bytes: Bytes) -> Result<State, DecodeError> {
    let mut form = Decoder { input: Reader::new(bytes), seen: Vec::new() };
    match form.input.u8()? {
        VERSION => form.input.u128()?,
        other => return Err(DecodeError::Version(other)),
    };
    let nodes = NodeTable::read(&mut form.input)?;
    form.seen = form.list(|form| {
        Ok(Dot { actor: nodes.read_actor(&mut form.input)?, counter: form.input.varint()? })
    })?;
    if !form.seen.is_sorted_by(|one, next| one.actor < next.actor) {
        return Err(DecodeError::Invalid("order of actors"));
    }
    let state = State {
        seen: SeenDots(form.seen.iter().map(|dot| (dot.actor, dot.counter)).collect()),
        root: form.field()?,
        fields: form.list(|form| Ok((form.name()?, form.field()?)))?,
        expiry: form.marks(|input| Ok(input.varint()?.checked_sub(1).map(WallMs)))?,
        receipts: form.receipts()?,
    };
    form.input.finish().map(|()| state)
}

struct Decoder {
    input: Reader,
    /// The last dot of each actor.
    seen: Vec<Dot>,
}

type Decoded<T> = Result<T, DecodeError>;

impl Decoder {
    fn list<T, C: FromIterator<T>>(
        &mut self,
        read: impl Fn(&mut Self) -> Decoded<T>,
    ) -> Decoded<C> {
        (0..self.input.items("length of a list")?).map(|_| read(self)).collect()
    }

    fn name(&mut self) -> Decoded<Bytes> {
        self.input.bytes(STATE_NAME_BYTES_MAX, "name")
    }

    /// The last dot of an actor.
    fn actor(&mut self) -> Decoded<Dot> {
        let index = self.input.count(self.seen.len(), "actor")?;
        self.seen.get(index).copied().ok_or(DecodeError::Invalid("actor"))
    }

    fn dot(&mut self) -> Decoded<Dot> {
        let (last, counter) = (self.actor()?, self.input.varint()?);
        let is_seen = (1..=last.counter).contains(&counter);
        is_seen.then_some(Dot { counter, ..last }).ok_or(DecodeError::Invalid("dot"))
    }

    fn marks<T: Ord>(
        &mut self,
        read: impl Fn(&mut Reader) -> Decoded<T>,
    ) -> Decoded<BTreeSet<Mark<T>>> {
        self.list(|form| {
            let (stamp, dot) = (Hlc(form.input.varint()?), form.dot()?);
            Ok(Mark { stamp, dot, value: read(&mut form.input)? })
        })
    }

    fn field(&mut self) -> Decoded<Field> {
        let marks = self.marks(|input| match input.u8()? {
            0 => Ok(Shape::Counter),
            1 => Ok(Shape::Set),
            2 => Ok(Shape::Map),
            3 => input.bytes(usize::MAX, "register").map(Shape::Register),
            _ => Err(DecodeError::Invalid("type")),
        })?;
        let members = self.list(|form| Ok((form.name()?, form.dot()?)))?;
        Ok(Field { marks, members, counter: Counter(self.list(Self::share)?) })
    }

    fn share(&mut self) -> Decoded<(ActorId, Share)> {
        let (last, at) = (self.actor()?, self.input.varint()?);
        let mut older = None;
        if at > 0 {
            let amount = self.input.u128()?.cast_signed();
            older = Some(Sum { at, amount, doubted: self.list(Self::increment)? });
        }
        let recent: Vec<Increment> = self.list(Self::increment)?;
        let places = [at].into_iter().chain(recent.iter().map(|increment| increment.at));
        let is_seen = recent.last().is_some_and(|newest| newest.at <= last.counter);
        if !is_seen || !places.is_sorted_by(|one, next| one < next) {
            return Err(DecodeError::Invalid("share"));
        }
        Ok((last.actor, Share { older, recent }))
    }

    fn receipts(&mut self) -> Decoded<Receipts> {
        let mut all = Receipts::default();
        for _ in 0..self.input.items("length of a list")? {
            let (dot, mut receipt) = self.receipt()?;
            receipt.attempt.alias = all.0.get(&dot).map(|earlier| earlier.attempt.name);
            all.0.insert(dot, receipt);
        }
        Ok(all)
    }

    fn receipt(&mut self) -> Decoded<(Dot, Receipt)> {
        let (dot, turn) = (self.dot()?, self.input.varint()?);
        let attempt =
            Attempt { name: self.input.varint()?, at_s: self.input.varint()?, alias: None };
        let (replaced, is_lasting) = (self.input.varint()?, self.input.u8()? != 0);
        Ok((dot, Receipt { turn, attempt, replaced, is_lasting }))
    }

    fn increment(&mut self) -> Decoded<Increment> {
        let (at, amount) = (self.input.varint()?, self.input.varint()?);
        let amount = (amount >> 1).cast_signed() ^ -(amount & 1).cast_signed();
        Ok(Increment { at, amount, name: self.input.varint()?, is_repeated: self.input.u8()? != 0 })
    }
}
