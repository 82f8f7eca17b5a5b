//! One value of a type: a whole object, or a field of a map.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::change::{Change, Kind};
use super::counter::Counter;
use super::receipts::Twins;
use super::{EditRefusal, Event, Mark, Side, join_entries};
use crate::versions::clock::dot::Dot;

/// The type that a change gave to a field. A register has its JSON here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Counter,
    Set,
    Register(Bytes),
    Map,
}

/// A field exists while it has a mark. Coordinators may have given it several types at the same
/// time: the latest is shown, and the next change removes the others.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Field {
    pub(super) marks: BTreeSet<Mark<Shape>>,
    /// A member has several dots if it was added several times at once.
    pub(super) members: BTreeSet<(Bytes, Dot)>,
    pub(super) counter: Counter,
}

impl Field {
    pub(super) fn join((ours, we_saw): Side<'_, Self>, (theirs, they_saw): Side<'_, Self>) -> Self {
        Self {
            marks: join_entries((&ours.marks, we_saw), (&theirs.marks, they_saw), |mark| mark.dot),
            members: join_entries((&ours.members, we_saw), (&theirs.members, they_saw), |m| m.1),
            counter: Counter::join((&ours.counter, we_saw), (&theirs.counter, they_saw)),
        }
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        self.marks.last().map(|mark| match mark.value {
            Shape::Counter => Kind::Counter,
            Shape::Set => Kind::Set,
            Shape::Register(_) => Kind::Register,
            Shape::Map => Kind::Map,
        })
    }

    /// Applies a change. Of a map only the mark is here. `replaced` gets the dots of the members and
    /// registers that it replaces. `subject` names the field in a refusal.
    pub(super) fn apply(
        &mut self,
        change: &Change,
        event: Event<'_>,
        replaced: &mut BTreeSet<Dot>,
        subject: impl FnOnce() -> String,
    ) -> Result<(), EditRefusal> {
        let (present, asked) = (self.kind(), change.kind());
        if let Some(present) = present.filter(|present| *present != asked) {
            return Err(EditRefusal::OtherType { subject: subject(), present, asked });
        }
        if present.is_none() && change.adds() && !event.may_create {
            return Err(EditRefusal::Unasked);
        }
        let shape = match change {
            Change::Counter(amount) => {
                self.counter.increment(*amount, event)?;
                Shape::Counter
            }
            Change::Set { add, remove } => {
                let is_added = |member| add.as_ref().is_some_and(|add| add.contains(member));
                let is_removed = |member, dot| remove.contains(member) && (event.has_seen)(dot);
                let old = std::mem::take(&mut self.members);
                replaced.extend(old.iter().filter(|(m, _)| is_added(m)).map(|(_, dot)| *dot));
                let kept = old.iter().filter(|(m, dot)| !is_added(m) && !is_removed(m, *dot));
                let added = add.iter().flatten().map(|member| (member.clone(), event.dot));
                self.members = kept.cloned().chain(added).collect();
                Shape::Set
            }
            Change::Register(json) => {
                replaced.extend(self.marks.iter().map(|mark| mark.dot));
                Shape::Register(json.clone())
            }
            Change::Map { .. } => Shape::Map,
        };
        // A removal makes no mark: it must not bring back a field that was dropped meanwhile.
        if change.adds() {
            self.marks = [Mark { stamp: event.stamp, dot: event.dot, value: shape }].into();
            if asked != Kind::Set {
                self.members.clear();
            }
            if asked != Kind::Counter {
                self.counter = Counter::default();
            }
        }
        Ok(())
    }

    /// Removes the entries that `has_seen` names.
    pub(super) fn forget(&mut self, has_seen: &dyn Fn(Dot) -> bool) {
        self.marks.retain(|mark| !has_seen(mark.dot));
        self.members.retain(|(_, dot)| !has_seen(*dot));
        self.counter.forget(has_seen);
    }

    /// Removes the entries whose twins are gone. The mark of a counter, set or map stands for all
    /// that is in it, so it goes only if nothing is left.
    pub(super) fn settle(&mut self, twins: &Twins, has_fields: bool) {
        let is_outdone = |(member, dot): &&(Bytes, Dot)| {
            twins.is_outdone(*dot, |twin| self.members.contains(&(member.clone(), twin)))
        };
        for entry in self.members.iter().filter(is_outdone).cloned().collect::<Vec<_>>() {
            self.members.remove(&entry);
        }
        self.counter.settle(twins);
        let is_empty = !has_fields && self.members.is_empty() && self.counter.0.is_empty();
        let dots: Vec<Dot> = self.marks.iter().map(|mark| mark.dot).collect();
        self.marks.retain(|mark| {
            let may_go = is_empty || matches!(mark.value, Shape::Register(_));
            !(may_go && twins.is_outdone(mark.dot, |twin| dots.contains(&twin)))
        });
    }

    fn distinct_members(&self) -> impl Iterator<Item = &Bytes> {
        let mut last = None;
        let members = self.members.iter().map(|(member, _)| member);
        members.filter(move |member| last.replace(*member) != Some(*member))
    }

    pub(super) fn member_count(&self) -> usize {
        self.distinct_members().count()
    }

    pub(super) fn write_json(&self, out: &mut Vec<u8>) {
        match self.marks.last().map(|mark| &mark.value) {
            Some(Shape::Counter) => out.extend(self.counter.value().to_string().bytes()),
            Some(Shape::Register(json)) => out.extend_from_slice(json),
            Some(Shape::Set) => {
                out.push(b'[');
                for (index, member) in self.distinct_members().enumerate() {
                    if index > 0 {
                        out.push(b',');
                    }
                    write_text(member, out);
                }
                out.push(b']');
            }
            Some(Shape::Map) | None => out.extend_from_slice(b"null"),
        }
    }
}

/// Writes a name or a member as a JSON string.
pub(super) fn write_text(text: &[u8], out: &mut Vec<u8>) {
    serde_json::to_writer(out, &String::from_utf8_lossy(text)).expect("a vector takes any string");
}
