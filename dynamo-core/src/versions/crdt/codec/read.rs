//! Decodes a CRDT, see [the module](super).

use bytes::Bytes;

use super::{HAS_TOTAL, HAS_VOIDED, IS_LASTING, IS_RETRY, format_of};
use crate::binary::{DecodeError, Reader};
use crate::id::PutId;
use crate::limits::{CRDT_DEPTH_MAX, CRDT_NAME_BYTES_MAX};
use crate::time::WallMs;
use crate::versions::clock::codec::NodeTable;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::seen::SeenDots;
use crate::versions::clock::totals::{Place, Total, Totals};
use crate::versions::crdt::counter::{Counter, Folded};
use crate::versions::crdt::field::{Field, Fields, Shape};
use crate::versions::crdt::floors::{Floor, Floors};
use crate::versions::crdt::life::{Expiry, Life};
use crate::versions::crdt::receipts::{Attempt, Receipt, Receipts, Retry};
use crate::versions::crdt::removal::{Part, Removal, Target};
use crate::versions::crdt::share::{Increment, Point, Share, Sum, Voided, Write};
use crate::versions::crdt::small::{SmallMap, SmallSet};
use crate::versions::crdt::{Crdt, Format, Mark};

pub(super) type Decoded<T> = Result<T, DecodeError>;

/// Items for which a list allocates room before it has read them.
const LIST_ITEMS_USUAL: usize = 1_024;

/// How much of a state is decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    All,
    CurrentLife,
}

/// A place where the content refers to a table of its state.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reference {
    /// The index of an actor, which begins this many bytes before the end of the state.
    Actor { unread: usize },
    /// An increment has used the write with this index.
    Write(usize),
}

pub fn decode(bytes: Bytes) -> Result<Crdt, DecodeError> {
    decode_with(bytes, Extent::All, |form| form.fields(1))
}

/// Decodes a state without its earlier lives and its waiting removals.
pub(in crate::versions::crdt) fn decode_current(bytes: Bytes) -> Decoded<Crdt> {
    decode_with(bytes, Extent::CurrentLife, |form| form.fields(1))
}

/// Decodes a state. `fields` reads the list of the object's own fields in the current life.
pub(super) fn decode_with(
    bytes: Bytes,
    extent: Extent,
    fields: impl FnOnce(&mut Decoder) -> Decoded<Fields>,
) -> Decoded<Crdt> {
    let (mut form, seen) = Decoder::start(bytes)?;
    let mut state = Crdt { format: form.format, ..Crdt::default() };
    if form.format == Format::First {
        state.life = form.life(seen, fields)?;
        return form.input.finish().map(|()| state);
    }
    let nodes = NodeTable::read(&mut form.input)?;
    let any_dot = |actor| Dot { actor, counter: u64::MAX };
    form.actors = form.list(|form| nodes.read_actor(&mut form.input).map(any_dot))?;
    form.writes = form.list(Decoder::write)?;
    if !form.writes.is_sorted_by(|one, next| one.0 < next.0) {
        return Err(DecodeError::Invalid("order of writes"));
    }
    state.life = form.life(seen, fields)?;
    if extent == Extent::CurrentLife {
        return Ok(state);
    }
    state.past = form.list(|form| {
        let seen = form.seen()?;
        form.life(seen, |form| form.fields(1))
    })?;
    state.waiting = form.tree(|form| form.removal(&state.life.seen))?;
    form.input.finish().map(|()| state)
}

pub(super) struct Decoder {
    format: Format,
    pub(super) input: Reader,
    /// The last possible dot of each actor.
    pub(super) actors: Vec<Dot>,
    /// Sorted by dot.
    pub(super) writes: Vec<(Dot, Write)>,
    /// The index of the write that the last increment has used. Usually the next has the same, or
    /// the one after it.
    last_write: usize,
    /// The references that were read, if they are wanted.
    pub(super) references: Option<Vec<Reference>>,
}

impl Decoder {
    /// Reads the head of a CRDT, up to the dots that it has seen.
    fn start(bytes: Bytes) -> Decoded<(Self, SeenDots)> {
        let (format, mut input) = (format_of(&bytes), Reader::new(bytes));
        let format = format.ok_or(DecodeError::Version(input.u8()?))?;
        input.u128()?;
        let mut form = Self {
            format,
            input,
            actors: Vec::new(),
            writes: Vec::new(),
            last_write: 0,
            references: None,
        };
        if format != Format::First {
            return form.seen().map(|seen| (form, seen));
        }
        let nodes = NodeTable::read(&mut form.input)?;
        form.actors = form.list(|form| {
            Ok(Dot { actor: nodes.read_actor(&mut form.input)?, counter: form.input.varint()? })
        })?;
        if !form.actors.is_sorted_by(|one, next| one.actor < next.actor) {
            return Err(DecodeError::Invalid("order of actors"));
        }
        let mut seen = SeenDots::default();
        for dot in &form.actors {
            seen.insert_up_to(*dot);
        }
        Ok((form, seen))
    }

    #[inline]
    fn list<T>(&mut self, read: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        match self.input.items("length of a list")? {
            0 => Ok(Vec::new()),
            count => self.items(count, read),
        }
    }

    /// Reads a list into a B-tree. Most are empty.
    #[inline]
    fn tree<T, C: FromIterator<T> + Default>(
        &mut self,
        read: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<C> {
        match self.input.items("length of a list")? {
            0 => Ok(C::default()),
            count => self.items(count, read).map(C::from_iter),
        }
    }

    pub(super) fn items<T>(
        &mut self,
        count: usize,
        mut read: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<Vec<T>> {
        let mut items = Vec::with_capacity(count.min(LIST_ITEMS_USUAL));
        for _ in 0..count {
            items.push(read(self)?);
        }
        Ok(items)
    }

    pub(super) fn name(&mut self) -> Decoded<Bytes> {
        self.input.bytes(CRDT_NAME_BYTES_MAX, "name")
    }

    /// The last possible dot of an actor.
    fn actor(&mut self) -> Decoded<Dot> {
        if let Some(references) = &mut self.references {
            references.push(Reference::Actor { unread: self.input.unread().len() });
        }
        let index = self.input.count(self.actors.len(), "actor")?;
        self.actors.get(index).copied().ok_or(DecodeError::Invalid("actor"))
    }

    fn dot(&mut self) -> Decoded<Dot> {
        let (last, counter) = (self.actor()?, self.input.varint()?);
        let is_seen = (1..=last.counter).contains(&counter);
        is_seen.then_some(Dot { counter, ..last }).ok_or(DecodeError::Invalid("dot"))
    }

    fn seen(&mut self) -> Decoded<SeenDots> {
        SeenDots::read(&NodeTable::read(&mut self.input)?, &mut self.input)
    }

    fn life(
        &mut self,
        seen: SeenDots,
        fields: impl FnOnce(&mut Self) -> Decoded<Fields>,
    ) -> Decoded<Life> {
        let since = WallMs(if self.format == Format::First { 0 } else { self.input.varint()? });
        let mut root = self.field_head()?;
        root.fields = fields(self)?;
        let is_third = self.format == Format::Third;
        let expiry = self.marks(|input| {
            let at = input.varint()?.checked_sub(1).map(WallMs);
            Ok(Expiry { at, written: WallMs(if is_third { input.varint()? } else { 0 }) })
        })?;
        let receipts = self.receipts()?;
        let mut life = Life { since, seen, root, expiry, receipts, ..Life::default() };
        if is_third {
            life.removed_s = self.input.varint()?;
            life.retired_s = self.input.varint()?;
            life.floors = self.floors()?;
        }
        Ok(life)
    }

    fn floors(&mut self) -> Decoded<Floors> {
        let mut floors = Floors::default();
        let mut time: i128 = 0;
        for _ in 0..self.input.items("length of a list")? {
            let share = (Place(self.input.varint()?), self.dot()?);
            let point = Point { at: self.input.varint()?, total: self.total()? };
            time = time.wrapping_add(self.input.signed()?);
            let removed_s = u64::try_from(time).map_err(|_| DecodeError::Invalid("time"))?;
            floors.0.insert(share, Floor { point, removed_s });
        }
        Ok(floors)
    }

    fn total(&mut self) -> Decoded<Total> {
        Ok(Total { origin: self.input.varint()?, amount: self.input.signed()? })
    }

    fn marks<T: Ord>(
        &mut self,
        read: impl Fn(&mut Reader) -> Decoded<T>,
    ) -> Decoded<SmallSet<Mark<T>>> {
        let marks = self.list(|form| {
            let (stamp, dot) = (Hlc(form.input.varint()?), form.dot()?);
            Ok(Mark { stamp, dot, value: read(&mut form.input)? })
        });
        marks.map(SmallSet::from)
    }

    /// Reads the list of the fields that are inside `depth` maps.
    fn fields(&mut self, depth: usize) -> Decoded<Fields> {
        self.tree(|form| Ok((form.name()?, form.field(depth)?)))
    }

    /// Reads a field that is inside `depth` maps, from 1.
    pub(super) fn field(&mut self, depth: usize) -> Decoded<Field> {
        if depth > CRDT_DEPTH_MAX {
            return Err(DecodeError::Invalid("depth"));
        }
        let mut field = self.field_head()?;
        if self.format != Format::First {
            field.fields = self.fields(depth + 1)?;
        }
        Ok(field)
    }

    /// Reads a field up to the list of its own fields.
    fn field_head(&mut self) -> Decoded<Field> {
        let is_later = self.format != Format::First;
        let marks = self.marks(|input| match input.u8()? {
            0 => Ok(Shape::Counter),
            1 => Ok(Shape::Set),
            2 => Ok(Shape::Map),
            3 => input.bytes(usize::MAX, "register").map(Shape::Register),
            4 if is_later => Ok(Shape::Number),
            _ => Err(DecodeError::Invalid("type")),
        })?;
        let members = self.tree(|form| Ok((form.name()?, form.dot()?)))?;
        let shares = self.list(Self::share)?.into();
        let mut counter = Counter { shares, folded: SmallMap::default() };
        if is_later {
            let folded = self.list(|form| {
                let folded =
                    Folded { last: form.dot()?, first: form.dot()?, amount: form.amount()? };
                Ok((folded.last.actor.node, folded))
            })?;
            counter.folded = folded.into();
        }
        Ok(Field { marks, members, counter, fields: Fields::new() })
    }

    fn share(&mut self) -> Decoded<(Dot, Share)> {
        let last = self.actor()?;
        let (run, at) = (Dot { counter: self.first()?, ..last }, self.input.varint()?);
        let increment = |form: &mut Self| form.increment(run);
        let mut older = None;
        if at > 0 {
            let (first, amount) = (self.first()?, self.amount()?);
            let doubted = self.list(increment)?;
            older = Some(Box::new(Sum { first, at, amount, doubted, ..Sum::default() }));
        }
        let recent: Vec<Increment> = self.list(increment)?;
        let places = [at].into_iter().chain(recent.iter().map(|increment| increment.at));
        let is_seen = recent.last().is_some_and(|newest| newest.at <= last.counter);
        if !is_seen || !places.is_sorted_by(|one, next| one < next) {
            return Err(DecodeError::Invalid("share"));
        }
        let mut share = Share { older, recent, total: Total::default() };
        share.total.origin = share.last().saturating_add(1);
        if self.format == Format::Third {
            self.totals(&mut share)?;
        }
        Ok((run, share))
    }

    fn totals(&mut self, share: &mut Share) -> Decoded<()> {
        let flags = self.input.u8()?;
        share.total = if flags & HAS_TOTAL == 0 { share.whole_total() } else { self.total()? };
        if flags & HAS_VOIDED != 0 {
            let sum = share.older.as_mut().ok_or(DecodeError::Invalid("share"))?;
            sum.voided = Voided {
                sealed: self.input.varint()?,
                sealed_s: self.input.varint()?,
                first: self.input.varint()?,
                last: self.input.varint()?,
                amount: self.input.signed()?,
            };
        }
        Ok(())
    }

    /// The first counter of a run or of a sum. The first format has none.
    fn first(&mut self) -> Decoded<u64> {
        if self.format == Format::First { Ok(1) } else { self.input.varint() }
    }

    fn amount(&mut self) -> Decoded<i128> {
        if self.format == Format::First {
            return self.input.u128().map(u128::cast_signed);
        }
        self.input.signed()
    }

    fn increment(&mut self, run: Dot) -> Decoded<Increment> {
        let mut at = self.input.varint()?;
        let is_void = self.format == Format::Third && at & 1 == 1;
        at >>= u8::from(self.format == Format::Third);
        let amount = self.input.varint()?;
        let amount = (amount >> 1).cast_signed() ^ -(amount & 1).cast_signed();
        let write = match self.format {
            Format::First => Write {
                name: self.input.varint()?,
                is_retry: self.input.u8()? != 0,
                ..Write::default()
            },
            Format::Second | Format::Third => self.write_of(Dot { counter: at, ..run })?,
        };
        Ok(Increment { at, amount, write, is_void })
    }

    fn write(&mut self) -> Decoded<(Dot, Write)> {
        let (dot, name, at_s) = (self.dot()?, self.input.varint()?, self.input.varint()?);
        let flags = self.input.u8()?;
        Ok((
            dot,
            Write { name, at_s, is_retry: flags & 1 != 0, has_idempotency_key: flags & 2 != 0 },
        ))
    }

    fn write_of(&mut self, dot: Dot) -> Decoded<Write> {
        let has_dot = |index: &usize| self.writes.get(*index).is_some_and(|(own, _)| *own == dot);
        let search = || self.writes.binary_search_by_key(&dot, |(own, _)| *own).ok();
        let index = (self.last_write..self.last_write + 2).find(has_dot).or_else(search);
        let found = index.and_then(|index| Some((index, self.writes.get(index)?.1)));
        let (index, write) = found.ok_or(DecodeError::Invalid("write of an increment"))?;
        self.last_write = index;
        if let Some(references) = &mut self.references {
            references.push(Reference::Write(self.last_write));
        }
        Ok(write)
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
        let replaced = self.input.varint()?;
        let flags = self.input.u8()?;
        if flags & IS_RETRY != 0 && self.format != Format::Third {
            return Err(DecodeError::Invalid("flags of a receipt"));
        }
        let retry = (flags & IS_RETRY != 0).then(|| self.retry()).transpose()?;
        Ok((dot, Receipt { turn, attempt, replaced, is_lasting: flags & IS_LASTING != 0, retry }))
    }

    fn retry(&mut self) -> Decoded<Retry> {
        let put = PutId(self.input.u128()?);
        let increments = self.list(|form| {
            let place = Place(form.input.varint()?);
            let amount = i64::try_from(form.input.signed()?);
            Ok((place, amount.map_err(|_| DecodeError::Invalid("amount"))?))
        })?;
        Ok(Retry { put, increments })
    }

    fn removal(&mut self, base: &SeenDots) -> Decoded<(Dot, Removal)> {
        let (dot, at, mut seen) = (self.dot()?, WallMs(self.input.varint()?), self.seen()?);
        seen.read_shared(base, &mut self.input)?;
        let targets = self.list(|form| {
            let path = form.list(Self::name)?;
            let part = match form.input.u8()? {
                0 => Part::All,
                1 => Part::Number,
                2 => Part::Member(form.name()?),
                _ => return Err(DecodeError::Invalid("part of a field")),
            };
            Ok(Target { path, part })
        })?;
        let mut totals = Totals::default();
        if self.format == Format::Third {
            totals = Totals::read(&NodeTable::read(&mut self.input)?, &mut self.input)?;
        }
        Ok((dot, Removal { at, seen, totals, targets }))
    }
}
