//! Values that merge by themselves: counters, sets, registers and maps of them.
//!
//! A *state* is the value of an ordinary version, so replicas, hints, trees and backups carry it
//! unread. Each of its entries has the dot of the change that made it, and the state knows all dots
//! that it has seen. In a join an entry stays unless the other state has seen it and lacks it. So a
//! removal needs no mark, and takes nothing that it has not seen.
//!
//! | module | subject |
//! |---|---|
//! | [`change`] | a change as a client writes it |
//! | `canonical` | one text for all ways to write a change |
//! | `field` | one value of a type |
//! | `counter` | the shares of a counter |
//! | `receipts` | writes that several coordinators took |
//! | `form` | the stored bytes |
//! | [`stored`] | states among the siblings of a record |

mod canonical;
pub mod change;
mod counter;
mod field;
mod form;
mod receipts;
pub mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::change::{Change, Kind, short};
use self::field::{Field, write_text};
pub use self::form::STATE_CONTENT_TYPE;
// For tests/fuzz.
#[doc(hidden)]
pub use self::form::{decode, encode};
use self::receipts::{Attempt, Receipts};
use crate::id::ActorId;
use crate::limits::STATE_ENTRIES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;

/// Why a change or a touch is not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditRefusal {
    /// The object or a field has another type.
    #[error("{subject} is a {present}; this change is for a {asked}")]
    OtherType {
        /// The object, or the field by its name.
        subject: String,
        /// The type that it has.
        present: Kind,
        /// The type of the change.
        asked: Kind,
    },
    /// The object was stored by a put.
    #[error("the key has a plain value; use PUT, or take it over with the parameter convert")]
    Plain,
    /// The plain value cannot become a state.
    #[error("convert needs JSON: a whole number, an array of strings or an object")]
    Inconvertible,
    /// A plain value is one of several versions.
    #[error(
        "the key has siblings from a put; read it, put the value to keep with the context of that \
         read, and send the change with the parameter convert"
    )]
    Siblings,
    /// A touch of a plain value in a bucket of siblings.
    #[error(
        "a plain value can be touched only in a bucket with reconciliation=lww; with siblings a \
         touch could bring a deleted value back"
    )]
    PlainSibling,
    /// The change would create the object or a field. The other replicas may have it with another
    /// type, or with a later expiry. The caller asks them, and tries again.
    #[error("the other replicas must be asked first")]
    Unasked,
    /// A touch found no value.
    #[error("the key has no value")]
    Absent,
    /// A counter would leave its range.
    #[error("a counter stays between {} and {}", i64::MIN, i64::MAX)]
    Overflow,
    /// The state would have too many entries.
    #[error("an object has at most {STATE_ENTRIES_MAX} fields and members")]
    TooManyEntries,
    /// The state would have more bytes than this.
    #[error("an object has at most {0} bytes as it is stored")]
    TooLarge(usize),
}

/// The dots that a state has seen. An actor sees all of its own changes, so there are no gaps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct SeenDots(BTreeMap<ActorId, u64>);

impl SeenDots {
    fn covers(&self, dot: Dot) -> bool {
        self.0.get(&dot.actor).is_some_and(|counter| *counter >= dot.counter)
    }

    fn insert_up_to(&mut self, dot: Dot) {
        let counter = self.0.entry(dot.actor).or_default();
        *counter = dot.counter.max(*counter);
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().map(|(actor, counter)| Dot { actor: *actor, counter: *counter })
    }

    fn merge(&mut self, other: &Self) {
        other.dots().for_each(|dot| self.insert_up_to(dot));
    }
}

/// One of several settings that were made at the same time. The greatest counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Mark<T> {
    stamp: Hlc,
    dot: Dot,
    value: T,
}

/// The part of a state in a join, with all that the state has seen.
type Side<'a, T> = (&'a T, &'a SeenDots);

/// Joins entries: each stays unless the other side has seen it and lacks it.
fn join_entries<T: Ord + Clone>(
    (ours, we_saw): Side<'_, BTreeSet<T>>,
    (theirs, they_saw): Side<'_, BTreeSet<T>>,
    dot: impl Fn(&T) -> Dot,
) -> BTreeSet<T> {
    let kept = ours.iter().filter(|entry| !they_saw.covers(dot(entry)) || theirs.contains(entry));
    kept.chain(theirs.iter().filter(|entry| !we_saw.covers(dot(entry)))).cloned().collect()
}

/// The write that applies a change.
#[derive(Clone, Copy)]
struct Event<'a> {
    dot: Dot,
    stamp: Hlc,
    /// Equal for all attempts of the write.
    name: u64,
    /// True if another coordinator may have taken the write too.
    is_repeated: bool,
    /// True if it may create the object or a field.
    may_create: bool,
    /// True for the entries that its client has seen.
    has_seen: &'a dyn Fn(Dot) -> bool,
}

/// A counter, set, register or map, with all that is needed to join it with another.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct State {
    seen: SeenDots,
    root: Field,
    fields: BTreeMap<Bytes, Field>,
    expiry: BTreeSet<Mark<Option<WallMs>>>,
    receipts: Receipts,
}

impl State {
    /// Joins two states. Commutative, associative and idempotent.
    pub fn join(&self, other: &Self) -> Self {
        let join =
            |ours: &Field, theirs: &Field| Field::join((ours, &self.seen), (theirs, &other.seen));
        let none = Field::default();
        let names: BTreeSet<&Bytes> = self.fields.keys().chain(other.fields.keys()).collect();
        let fields = names.into_iter().map(|name| {
            let [ours, theirs] = [self, other].map(|state| state.fields.get(name).unwrap_or(&none));
            (name.clone(), join(ours, theirs))
        });
        let mut seen = self.seen.clone();
        seen.merge(&other.seen);
        let (ours, theirs) = ((&self.expiry, &self.seen), (&other.expiry, &other.seen));
        Self {
            seen,
            root: join(&self.root, &other.root),
            fields: fields.filter(|(_, field)| *field != none).collect(),
            expiry: join_entries(ours, theirs, |mark| mark.dot),
            receipts: self.receipts.join(&other.receipts),
        }
    }

    /// Its type; `None` if it is deleted.
    pub fn kind(&self) -> Option<Kind> {
        self.root.kind()
    }

    /// The time at which it expires.
    pub fn expires_at(&self) -> Option<WallMs> {
        self.expiry.last().and_then(|mark| mark.value)
    }

    /// True if it is neither deleted nor expired.
    pub fn is_live(&self, now: WallMs) -> bool {
        self.kind().is_some() && self.expires_at().is_none_or(|at| at > now)
    }

    /// The value that a client is shown. Members and fields are in the order of their bytes.
    pub fn to_json(&self) -> Bytes {
        self.written(Field::write_json).into()
    }

    /// The JSON of the change that makes this value of an absent key. Unlike the value, it tells the
    /// types of fields.
    pub fn to_change(&self) -> Bytes {
        let json = self.written(|field, out| {
            let word = match field.kind() {
                Some(Kind::Counter) => "increment",
                Some(Kind::Set) => "add",
                _ => "set",
            };
            out.extend(format!("{{\"{word}\":").bytes());
            field.write_json(out);
            out.push(b'}');
        });
        match self.kind() {
            Some(Kind::Map) => [&b"{\"update\":"[..], &json, b"}"].concat().into(),
            _ => json.into(),
        }
    }

    /// The JSON that `write` makes of the root, or an object with that of each field.
    fn written(&self, write: impl Fn(&Field, &mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        if self.kind() != Some(Kind::Map) {
            write(&self.root, &mut out);
            return out;
        }
        out.push(b'{');
        for (name, field) in self.fields.iter().filter(|(_, field)| field.kind().is_some()) {
            if out.len() > 1 {
                out.push(b',');
            }
            write_text(name, &mut out);
            out.push(b':');
            write(field, &mut out);
        }
        out.push(b'}');
        out
    }

    /// Applies an attempt of a change, and keeps its receipt. After a refusal the state is of no use.
    fn take(
        &mut self,
        change: &Change,
        event: Event<'_>,
        attempt: Attempt,
    ) -> Result<(), EditRefusal> {
        let replaced = self.apply(change, event)?;
        if change.removes() {
            self.receipts.keep(event.has_seen);
            self.settle();
        }
        if change.adds() {
            let is_lasting = event.is_repeated || change.adds_members();
            self.receipts.insert(event.dot, attempt, &replaced, is_lasting);
        }
        Ok(())
    }

    /// Applies a change. Returns the dots of the members, registers and fields that it replaced.
    fn apply(&mut self, change: &Change, event: Event<'_>) -> Result<BTreeSet<Dot>, EditRefusal> {
        let (before, mut replaced) = (self.entries(), BTreeSet::new());
        // The oldest mark tells when the object came to exist.
        let oldest = self.root.marks.first().cloned();
        self.root.apply(change, event, &mut replaced, || "the object".to_owned())?;
        self.root.marks.extend(oldest);
        if let Change::Map { update, drop } = change {
            for name in drop {
                let field = self.fields.entry(name.clone()).or_default();
                if update.as_ref().is_some_and(|update| update.contains_key(name)) {
                    replaced.extend(field.marks.iter().map(|mark| mark.dot));
                }
                field.forget(event.has_seen);
            }
            for (name, change) in update.iter().flatten() {
                let subject = || format!("the field '{}'", short(&String::from_utf8_lossy(name)));
                let field = self.fields.entry(name.clone()).or_default();
                field.apply(change, event, &mut replaced, subject)?;
            }
            self.fields.retain(|_, field| *field != Field::default());
        } else if change.adds() {
            // They are of a map that another coordinator began at the same time.
            self.fields.clear();
        }
        if self.entries() > STATE_ENTRIES_MAX.max(before) {
            return Err(EditRefusal::TooManyEntries);
        }
        Ok(replaced)
    }

    /// Removes the entries that `has_seen` names. The expiry stays for the others.
    fn forget(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        self.root.forget(has_seen);
        self.fields.retain(|_, field| {
            field.forget(has_seen);
            *field != Field::default()
        });
        self.receipts.keep(has_seen);
        self.settle();
    }

    /// Removes the entries whose twins are gone. It follows every join and every removal.
    fn settle(&mut self) {
        let twins = self.receipts.twins();
        if twins.is_empty() {
            return;
        }
        self.fields.retain(|_, field| {
            field.settle(&twins, false);
            *field != Field::default()
        });
        self.root.settle(&twins, !self.fields.is_empty());
    }

    fn entries(&self) -> usize {
        let fields = self.fields.values().map(|field| field.member_count().max(1));
        self.root.member_count() + fields.sum::<usize>()
    }
}
