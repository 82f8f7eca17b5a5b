//! Decodes the concurrent states of one map together. They differ in a few fields, so the others are
//! decoded only in the first state, and need no join.
//!
//! Invariant: a field is *common* only if it would be decoded to the same value in every state, and
//! the states are versions of one life. The join of such a field with itself is that field, and the
//! floors of every state have been applied to it.
//!
//! Equal fields need not have equal bytes, because they refer to the tables of their state. So the
//! references are compared by what they stand for, and the other bytes as they are.

#![expect(
    clippy::indexing_slicing,
    reason = "indexes were recorded while the first state was decoded"
)]

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::read::{Decoded, Decoder, Extent, Reference, decode, decode_with};
use super::{Format, format_of};
use crate::versions::clock::dot::Dot;
use crate::versions::crdt::Crdt;
use crate::versions::crdt::field::Fields;
use crate::versions::crdt::share::Write;

/// Actors whose index takes one byte. A field that refers to another is never common.
const SHORT_INDEXES: usize = 0x80;

/// Where a field of the first state is stored. The ranges of bytes count from the first field.
struct Span {
    name: Range<usize>,
    bytes: Range<usize>,
    references: Range<usize>,
}

/// The stored fields of the first state.
#[derive(Default)]
struct Layout {
    /// From the first field to the end of the state.
    bytes: Bytes,
    spans: Vec<Span>,
    references: Vec<Reference>,
    actors: Vec<Dot>,
    writes: Vec<(Dot, Write)>,
}

/// How the tables of the first state relate to those of another.
struct Translation {
    /// The other's index of each actor.
    actors: Vec<Option<u8>>,
    /// True for each write that the other has too.
    writes: Vec<bool>,
}

/// Returns the states without their common fields, and these fields.
pub(in crate::versions::crdt) fn decode_together(stored: &[Bytes]) -> Decoded<(Vec<Crdt>, Fields)> {
    let format = stored.first().and_then(|first| format_of(first));
    let is_alike = |bytes: &Bytes| format_of(bytes) == format && format != Some(Format::First);
    let Some((first, others)) = stored.split_first().filter(|_| stored.iter().all(is_alike)) else {
        let states = stored.iter().cloned().map(decode).collect::<Decoded<_>>()?;
        return Ok((states, Fields::new()));
    };
    let mut layout = Layout::default();
    let mut first = decode_with(first.clone(), Extent::All, |form| layout.record(form))?;
    let mut is_common = vec![true; layout.spans.len()];
    let mut rest = Vec::new();
    for bytes in others {
        let mut is_skipped = vec![false; layout.spans.len()];
        let read = |form: &mut Decoder| layout.other_fields(form, &mut is_skipped);
        let state = decode_with(bytes.clone(), Extent::All, read)?;
        is_common.iter_mut().zip(&is_skipped).for_each(|(all, skipped)| *all &= skipped);
        rest.push((state, is_skipped));
    }
    let is_one_life = rest.iter().map(|(state, _)| state).chain([&first]).all(|state| {
        state.past.is_empty() && !state.life.seen.is_empty() && state.life.since == first.life.since
    });
    let mut common = std::mem::take(&mut first.life.root.fields);
    for (index, span) in layout.spans.iter().enumerate() {
        if is_one_life && is_common[index] {
            continue;
        }
        let Some((name, field)) = common.remove_entry(layout.name(span)) else { continue };
        for (state, _) in rest.iter_mut().filter(|(_, is_skipped)| is_skipped[index]) {
            state.life.root.fields.insert(name.clone(), field.clone());
        }
        first.life.root.fields.insert(name, field);
    }
    let others = rest.into_iter().map(|(state, _)| state);
    Ok(([first].into_iter().chain(others).collect(), common))
}

impl Layout {
    fn name(&self, span: &Span) -> &[u8] {
        &self.bytes[span.name.clone()]
    }

    /// Reads the fields of the first state, and notes where they are.
    fn record(&mut self, form: &mut Decoder) -> Decoded<Fields> {
        let count = form.input.items("length of a list")?;
        self.bytes = form.input.unread().clone();
        let length = self.bytes.len();
        let offset = |form: &Decoder| length - form.input.unread().len();
        let references = |form: &Decoder| form.references.as_ref().map_or(0, Vec::len);
        form.references = Some(Vec::new());
        let fields = form.items(count, |form| {
            let start = offset(form);
            let first_reference = references(form);
            let name = form.name()?;
            let name_end = offset(form);
            let field = form.field(1)?;
            self.spans.push(Span {
                name: name_end - name.len()..name_end,
                bytes: start..offset(form),
                references: first_reference..references(form),
            });
            Ok((name, field))
        })?;
        self.references = form.references.take().unwrap_or_default();
        self.actors.clone_from(&form.actors);
        self.writes.clone_from(&form.writes);
        Ok(BTreeMap::from_iter(fields))
    }

    /// Reads the fields of another state, without those that the first state has too.
    fn other_fields(&self, form: &mut Decoder, is_skipped: &mut [bool]) -> Decoded<Fields> {
        let translation = self.translation(form);
        let mut fields = Vec::new();
        let mut next = 0;
        for _ in 0..form.input.items("length of a list")? {
            let is_next = |span: &&Span| self.begins(form.input.unread(), span, &translation);
            if let Some(span) = self.spans.get(next).filter(is_next) {
                form.input.skip(span.bytes.len())?;
                is_skipped[next] = true;
                next += 1;
                continue;
            }
            let name = form.name()?;
            next +=
                self.spans[next..].iter().take_while(|span| self.name(span) <= &name[..]).count();
            fields.push((name, form.field(1)?));
        }
        Ok(BTreeMap::from_iter(fields))
    }

    fn translation(&self, other: &Decoder) -> Translation {
        let index_of = |actor: &Dot| {
            let index = other.actors.iter().take(SHORT_INDEXES).position(|own| own == actor)?;
            u8::try_from(index).ok()
        };
        let mut theirs = other.writes.iter().peekable();
        let is_shared = |write: &(Dot, Write)| {
            while theirs.next_if(|(dot, _)| *dot < write.0).is_some() {}
            theirs.peek() == Some(&write)
        };
        Translation {
            actors: self.actors.iter().take(SHORT_INDEXES).map(index_of).collect(),
            writes: self.writes.iter().map(is_shared).collect(),
        }
    }

    /// True if `input`, which is part of another state, begins with the field at `span`.
    fn begins(&self, input: &[u8], span: &Span, translation: &Translation) -> bool {
        let ours = &self.bytes[span.bytes.clone()];
        let Some(theirs) = input.get(..ours.len()) else { return false };
        let mut compared = 0;
        let is_same = |reference: &Reference| match *reference {
            Reference::Write(index) => translation.writes[index],
            Reference::Actor { unread } => {
                let at = self.bytes.len() - unread - span.bytes.start;
                let from = std::mem::replace(&mut compared, at + 1);
                translation.actors.get(usize::from(ours[at])) == Some(&Some(theirs[at]))
                    && ours[from..at] == theirs[from..at]
            }
        };
        self.references[span.references.clone()].iter().all(is_same)
            && ours[compared..] == theirs[compared..]
    }
}
