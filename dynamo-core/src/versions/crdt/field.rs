//! One value of a type: a whole object, or a field of a map.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::change::{Change, Kind, short, whole_number};
use super::counter::Counter;
use super::floors::{Floors, Observed};
use super::receipts::Duplicates;
use super::removal::Part;
use super::retention::Retention;
use super::small::SmallSet;
use super::{EditRefusal, Event, Mark, RESTORER, SeenDots, Side, join_entries};
use crate::id::{ActorId, NodeId};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::totals::Place;

/// The type that a change gave to a field. A register has its JSON here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    /// A counter of the first format, which has no base.
    Counter,
    /// A counter, which has a register with a whole number as its base.
    Number,
    Set,
    Register(Bytes),
    Map,
}

/// A field exists while it has a mark. Coordinators may have given it several types at the same
/// time: the latest is shown, and the next change removes the others.
///
/// A counter and a register with a whole number are one type. The register is the counter's *base*,
/// to which its increments are added.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Field {
    pub(super) marks: SmallSet<Mark<Shape>>,
    /// A member has several dots if it was added several times at once.
    pub(super) members: BTreeSet<(Bytes, Dot)>,
    pub(super) counter: Counter,
    pub(super) fields: Fields,
}

/// The fields of a map, by their names.
pub(super) type Fields = BTreeMap<Bytes, Field>;

/// The entries of [`Field::members`] that `member` can have.
pub(super) fn entries_of(member: &Bytes) -> RangeInclusive<(Bytes, Dot)> {
    let dot = |node, number| Dot { actor: ActorId { node, epoch: number }, counter: number };
    (member.clone(), dot(NodeId(0), 0))..=(member.clone(), dot(NodeId(u128::MAX), u64::MAX))
}

/// What a change leaves beside its field.
pub(super) struct Traces<'a> {
    /// The dots of the members, registers and fields that it has replaced.
    pub(super) replaced: BTreeSet<Dot>,
    pub(super) floors: &'a mut Floors,
}

/// Names a field in a refusal.
type Subject<'a> = &'a dyn Fn() -> String;

impl Field {
    pub(super) fn join((ours, we_saw): Side<'_, Self>, (theirs, they_saw): Side<'_, Self>) -> Self {
        let none = Self::default();
        let names: BTreeSet<&Bytes> = ours.fields.keys().chain(theirs.fields.keys()).collect();
        let fields = names.into_iter().map(|name| {
            let [ours, theirs] = [ours, theirs].map(|map| map.fields.get(name).unwrap_or(&none));
            (name.clone(), Self::join((ours, we_saw), (theirs, they_saw)))
        });
        let mut marks: SmallSet<_> =
            join_entries((ours.marks.iter(), we_saw), (theirs.marks.iter(), they_saw), |m| m.dot);
        // A conversion made an increment in the first format, and makes a base now. If one
        // version was converted both ways, each side lacks the entry of the other. The base stays.
        for (this, that) in [(ours, theirs), (theirs, ours)] {
            let is_base = |mark: &&Mark<Shape>| {
                matches!(mark.value, Shape::Register(_)) && that.counter.lists(mark.dot)
            };
            for base in this.marks.iter().filter(is_base) {
                marks.insert(base.clone());
                marks.insert(Mark { value: Shape::Number, ..*base });
            }
        }
        Self {
            marks,
            members: join_entries(
                (ours.members.iter(), we_saw),
                (theirs.members.iter(), they_saw),
                |m| m.1,
            ),
            counter: Counter::join((&ours.counter, we_saw), (&theirs.counter, they_saw)),
            fields: fields.filter(|(_, field)| !field.is_empty()).collect(),
        }
    }

    /// True if nothing is left of it.
    fn is_empty(&self) -> bool {
        self.marks.is_empty() && self.has_no_content()
    }

    fn has_no_content(&self) -> bool {
        self.fields.is_empty() && self.members.is_empty() && self.counter == Counter::default()
    }

    /// See [`Crdt::is_consistent`](super::Crdt::is_consistent).
    pub(super) fn is_consistent(&self, seen: &SeenDots) -> bool {
        self.marks.iter().all(|mark| seen.covers(mark.dot))
            && self.members.iter().all(|(_, dot)| seen.covers(*dot))
            && self.counter.is_consistent(seen)
            && self.fields.values().all(|field| field.is_consistent(seen))
    }

    /// Removes the increments under `floors` from the field at `place`.
    pub(super) fn cut_at_floors(&mut self, place: Place, floors: &Floors) {
        self.counter.cut_at_floors(place, floors);
        self.fields.retain(|name, field| {
            field.cut_at_floors(place.of_field(name), floors);
            !field.is_empty()
        });
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        self.shown_mark().map(|mark| match mark.value {
            Shape::Counter | Shape::Number => Kind::Counter,
            Shape::Set => Kind::Set,
            Shape::Register(_) if self.is_number() && self.base().is_some() => Kind::Counter,
            Shape::Register(_) => Kind::Register,
            Shape::Map => Kind::Map,
        })
    }

    /// The latest mark. But a register that is no number wins over increments at the same time: it
    /// has replaced their base.
    pub(super) fn shown_mark(&self) -> Option<&Mark<Shape>> {
        let last = self.marks.last()?;
        let has_no_base = last.value == Shape::Number && self.base().is_none();
        Some(self.register().filter(|_| has_no_base).map_or(last, |(mark, _)| mark))
    }

    /// The latest register, with its JSON.
    pub(super) fn register(&self) -> Option<(&Mark<Shape>, &Bytes)> {
        self.marks.iter().rev().find_map(|mark| match &mark.value {
            Shape::Register(json) => Some((mark, json)),
            _ => None,
        })
    }

    /// The latest register, if it has a whole number. Redis clients store one as a string.
    pub(super) fn base(&self) -> Option<(&Mark<Shape>, i64)> {
        let (mark, json) = self.register()?;
        let quoted = json.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        Some((mark, whole_number(quoted.unwrap_or(json))?))
    }

    fn is_number(&self) -> bool {
        self.marks.iter().any(|mark| mark.value == Shape::Number)
    }

    /// True if an increment may use the register as its base.
    fn takes_increment(&self, event: Event<'_>) -> bool {
        let is_bare = |mark: &Mark<Shape>| matches!(&mark.value, Shape::Register(json) if !json.starts_with(b"\""));
        self.base().is_some_and(|(mark, _)| event.converts || is_bare(mark))
    }

    /// The value of a counter.
    pub(super) fn count(&self) -> i64 {
        self.counter.value(self.base().filter(|_| self.is_number()).map_or(0, |(_, base)| base))
    }

    /// Applies a change.
    pub(super) fn apply(
        &mut self,
        change: &Change,
        event: Event<'_>,
        traces: &mut Traces<'_>,
        subject: Subject<'_>,
    ) -> Result<(), EditRefusal> {
        let (present, asked) = (self.kind(), change.kind());
        let assigns = change.assigned().is_some();
        let is_other_number = match (present, asked) {
            (Some(Kind::Counter), _) => assigns,
            (Some(Kind::Register), Kind::Counter) => self.takes_increment(event),
            _ => false,
        };
        if let Some(present) = present.filter(|present| *present != asked && !is_other_number) {
            let hint = self.hint(change);
            return Err(EditRefusal::OtherType { subject: subject(), present, asked, hint });
        }
        // An assignment must replace the increments that were acknowledged before it.
        if (assigns || (present.is_none() && change.adds())) && !event.has_read {
            return Err(EditRefusal::Unasked);
        }
        // A removal makes no mark: it must not bring back a field that was dropped meanwhile.
        if change.adds() {
            let keeps_counter =
                present.map_or(asked == Kind::Counter, |kind| kind == Kind::Counter);
            let all = Observed { place: event.observed.place, ..Observed::everything(event.at_s) };
            self.clear_other_types(asked, keeps_counter, all, traces.floors);
        }
        let mark = |value| Mark { stamp: event.stamp, dot: event.dot, value };
        let marks = match change {
            Change::Counter(amount) if event.is_initial => {
                vec![mark(Shape::Number), mark(Shape::Register(amount.to_string().into()))]
            }
            Change::Counter(amount) => {
                let base = self.base().filter(|_| is_other_number || self.is_number());
                let (base, start) = base.map(|(mark, start)| (mark.clone(), start)).unzip();
                self.counter.increment(start.unwrap_or(0), *amount, event)?;
                base.into_iter().chain([mark(Shape::Number)]).collect()
            }
            Change::Register(json) => {
                traces.replaced.extend(self.marks.iter().map(|mark| mark.dot));
                EditRefusal::unless_exact(self.counter.forget(event.observed, traces.floors))?;
                let counter = is_other_number.then(|| mark(Shape::Number));
                counter.into_iter().chain([mark(Shape::Register(json.clone()))]).collect()
            }
            Change::Set { add, remove } => {
                self.apply_to_members(add.as_ref(), remove, event, traces);
                vec![mark(Shape::Set)]
            }
            Change::Map { update, drop } => {
                self.apply_to_fields(update.as_ref(), drop, event, traces)?;
                vec![mark(Shape::Map)]
            }
        };
        if change.adds() {
            self.marks = marks.into();
        }
        Ok(())
    }

    /// True if a counter that `change` increments has an old write with this id.
    pub(super) fn has_lapsed(&self, change: &Change, name: u64, at_s: u64) -> bool {
        match change {
            Change::Counter(_) => self.counter.has_lapsed(name, at_s),
            Change::Map { update, .. } => update.iter().flatten().any(|(field, change)| {
                self.fields.get(field).is_some_and(|field| field.has_lapsed(change, name, at_s))
            }),
            Change::Set { .. } | Change::Register(_) => false,
        }
    }

    /// Advice for a change that does not fit the type of the field.
    fn hint(&self, change: &Change) -> &'static str {
        match (self.kind(), change.kind()) {
            (Some(Kind::Map), Kind::Set) => ". A map takes 'update' and 'drop'",
            (Some(Kind::Counter), Kind::Register) => {
                ". To assign it, send an integer without quotes"
            }
            (Some(Kind::Register), Kind::Counter) if self.base().is_some() => {
                ". To increment a number in quotes, add the parameter convert"
            }
            _ => "",
        }
    }

    /// Removes the content of types that other coordinators gave to the field at the same time.
    fn clear_other_types(
        &mut self,
        kind: Kind,
        keeps_counter: bool,
        all: Observed<'_>,
        floors: &mut Floors,
    ) {
        if kind != Kind::Set {
            self.members.clear();
        }
        if !keeps_counter {
            self.counter.forget(all, floors);
        }
        if kind != Kind::Map {
            for (name, mut field) in std::mem::take(&mut self.fields) {
                field.forget(all.in_field(&name), floors);
            }
        }
    }

    fn apply_to_members(
        &mut self,
        add: Option<&BTreeSet<Bytes>>,
        remove: &BTreeSet<Bytes>,
        event: Event<'_>,
        traces: &mut Traces<'_>,
    ) {
        for member in remove.iter().filter(|member| add.is_none_or(|add| !add.contains(*member))) {
            self.remove_member(member, event.observed);
        }
        for member in add.into_iter().flatten() {
            let replaced = self.members.extract_if(entries_of(member), |_| true);
            traces.replaced.extend(replaced.map(|(_, dot)| dot));
            self.members.insert((member.clone(), event.dot));
        }
    }

    fn remove_member(&mut self, member: &Bytes, observed: Observed<'_>) {
        let is_seen = |(_, dot): &(Bytes, Dot)| (observed.has_seen)(*dot);
        self.members.extract_if(entries_of(member), is_seen).for_each(drop);
    }

    fn apply_to_fields(
        &mut self,
        update: Option<&BTreeMap<Bytes, Change>>,
        drop: &BTreeSet<Bytes>,
        event: Event<'_>,
        traces: &mut Traces<'_>,
    ) -> Result<(), EditRefusal> {
        for name in drop {
            let field = self.fields.entry(name.clone()).or_default();
            if update.is_some_and(|update| update.contains_key(name)) {
                traces.replaced.extend(field.marks.iter().map(|mark| mark.dot));
            }
            EditRefusal::unless_exact(field.forget(event.observed.in_field(name), traces.floors))?;
        }
        for (name, change) in update.into_iter().flatten() {
            let subject = || format!("the field '{}'", short(&String::from_utf8_lossy(name)));
            let event = Event { observed: event.observed.in_field(name), ..event };
            self.fields.entry(name.clone()).or_default().apply(change, event, traces, &subject)?;
        }
        for name in drop.iter().chain(update.into_iter().flat_map(BTreeMap::keys)) {
            if self.fields.get(name).is_some_and(Self::is_empty) {
                self.fields.remove(name);
            }
        }
        Ok(())
    }

    /// Removes the observed entries. Returns false if some of them stay in a sum.
    pub(super) fn forget(&mut self, observed: Observed<'_>, floors: &mut Floors) -> bool {
        let has_seen = observed.has_seen;
        self.marks.retain(|mark| !has_seen(mark.dot));
        self.members.retain(|(_, dot)| !has_seen(*dot));
        // Before cluster version 8, the base that a rollback set was a difference to earlier increments.
        let is_restored = self.base().is_some_and(|(mark, _)| mark.dot.actor.node == RESTORER);
        let before = is_restored.then(|| self.counter.total(0));
        let mut is_exact = self.counter.forget(observed, floors);
        is_exact &= before.is_none_or(|total| total == self.counter.total(0));
        self.fields.retain(|name, field| {
            is_exact &= field.forget(observed.in_field(name), floors);
            !field.is_empty()
        });
        is_exact
    }

    /// Removes the observed entries from a part of the field at `path`.
    pub(super) fn remove(
        &mut self,
        path: &[Bytes],
        part: &Part,
        observed: Observed<'_>,
        floors: &mut Floors,
    ) {
        let has_seen = observed.has_seen;
        match (path.split_first(), part) {
            (Some((name, rest)), _) => {
                let Some(field) = self.fields.get_mut(name) else { return };
                field.remove(rest, part, observed.in_field(name), floors);
                if field.is_empty() {
                    self.fields.remove(name);
                }
                // An assignment also replaces the marks on its path, unless other fields need them.
                if *part == Part::Number && self.fields.is_empty() {
                    self.marks.retain(|mark| !has_seen(mark.dot));
                }
            }
            (None, Part::All | Part::Number) => drop(self.forget(observed, floors)),
            (None, Part::Member(name)) => self.remove_member(name, observed),
        }
    }

    /// Removes the entries whose duplicates are gone. The mark of a counter, set or map stands for all
    /// that is in it, so it goes only if nothing is left.
    pub(super) fn settle(
        &mut self,
        duplicates: &Duplicates,
        (place, removed_s): (Place, u64),
        floors: &mut Floors,
    ) {
        self.fields.retain(|name, field| {
            field.settle(duplicates, (place.of_field(name), removed_s), floors);
            !field.is_empty()
        });
        let is_outdone = |(member, dot): &&(Bytes, Dot)| {
            duplicates
                .is_outdone(*dot, |duplicate| self.members.contains(&(member.clone(), duplicate)))
        };
        for entry in self.members.iter().filter(is_outdone).cloned().collect::<Vec<_>>() {
            self.members.remove(&entry);
        }
        self.counter.settle(duplicates, (place, removed_s), floors);
        let is_empty = self.has_no_content();
        let dots: Vec<Dot> = self.marks.iter().map(|mark| mark.dot).collect();
        self.marks.retain(|mark| {
            let may_go = is_empty || matches!(mark.value, Shape::Register(_));
            !(may_go && duplicates.is_outdone(mark.dot, |duplicate| dots.contains(&duplicate)))
        });
    }

    /// Makes all counters as small as their history allows.
    pub(super) fn compact(
        &mut self,
        retired: Option<&SeenDots>,
        clock: &Dvv,
        retention: Retention<'_>,
    ) {
        self.counter.compact(retired, clock, retention);
        if !self.fields.is_empty() {
            self.fields.values_mut().for_each(|field| field.compact(retired, clock, retention));
        }
    }

    /// Makes all counters list no more than `retention` needs, and nothing in flight.
    pub(super) fn shorten_lists(&mut self, retention: Retention<'_>) {
        self.counter.shorten_lists(retention);
        self.fields.values_mut().for_each(|field| field.shorten_lists(retention));
    }

    /// The number of members and fields in it.
    pub(super) fn entries(&self) -> usize {
        if self.fields.is_empty() && self.members.is_empty() {
            return 0;
        }
        let fields = self.fields.values().map(|field| field.entries().max(1));
        self.distinct_members().count() + fields.sum::<usize>()
    }

    pub(super) fn distinct_members(&self) -> impl Iterator<Item = &Bytes> {
        let mut last = None;
        let members = self.members.iter().map(|(member, _)| member);
        members.filter(move |member| last.replace(*member) != Some(*member))
    }
}
