//! What a reader's context says about a CRDT: the dots and the totals that it was shown.

use super::field::Field;
use super::stored::{has_crdt, is_joined};
use super::{Crdt, Format, SeenDots};
use crate::id::ActorId;
use crate::limits::{CONTEXT_OMITTED_MAX, CONTEXT_TOTALS_MAX};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::totals::{Place, Total, Totals};
use crate::versions::record::{Content, Record, Sibling};

/// A share, by the time and the dot of its last increment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Latest<'s> {
    at_s: u64,
    actor: &'s ActorId,
    counter: u64,
    place: Place,
    total: &'s Total,
}

impl Latest<'_> {
    fn dot(&self) -> Dot {
        Dot { actor: *self.actor, counter: self.counter }
    }
}

/// True if the value of `record` is a CRDT. The clock of the record is enough for plain values.
pub(super) fn shows_crdt(record: &Record) -> bool {
    let is_plain =
        |sibling: &Sibling| sibling.content != Content::Tombstone && !is_joined(record, sibling);
    has_crdt(record) && !record.siblings().any(is_plain)
}

impl Crdt {
    /// The dots that a reader is shown of this join of the CRDTs of `record`, and its totals.
    pub(super) fn shown(&self, record: &Record) -> (SeenDots, Option<Totals>) {
        let mut seen = self.life.seen.clone();
        seen.retire(record.clock());
        let totals = (self.format == Format::Third).then(|| self.totals(&seen));
        (seen, totals)
    }

    /// The totals of the most recently changed shares. Those of retired epochs change no more.
    fn totals(&self, seen: &SeenDots) -> Totals {
        let mut all = Vec::with_capacity(self.life.root.fields.len());
        self.life.root.add_shares(Place::default(), &mut all);
        all.retain(|share| !seen.is_retired(*share.actor));
        let mut omitted: Vec<Dot> = Vec::new();
        if all.len() > CONTEXT_TOTALS_MAX {
            all.select_nth_unstable_by(CONTEXT_TOTALS_MAX, |one, other| other.cmp(one));
            let mut latest: Vec<(u64, Dot)> = Vec::new();
            for (at_s, last) in all.drain(CONTEXT_TOTALS_MAX..).map(|it| (it.at_s, it.dot())) {
                match latest.iter_mut().find(|(_, known)| known.actor == last.actor) {
                    Some(known) if known.1 < last => *known = (at_s, last),
                    Some(_) => {}
                    None => latest.push((at_s, last)),
                }
            }
            latest.sort_unstable();
            omitted.extend(latest.iter().rev().take(CONTEXT_OMITTED_MAX).map(|(_, last)| last));
        }
        let known = all.into_iter().map(|share| ((share.place, share.dot()), *share.total));
        Totals { known: known.collect(), omitted }
    }
}

impl Field {
    fn add_shares<'s>(&'s self, place: Place, all: &mut Vec<Latest<'s>>) {
        for (run, share) in self.counter.shares.iter() {
            let at_s = share.recent.last().map_or(0, |increment| increment.write.at_s);
            let counter = share.last();
            all.push(Latest { at_s, actor: &run.actor, counter, place, total: &share.total });
        }
        if self.fields.is_empty() {
            return;
        }
        let may_count = |field: &Self| !field.counter.shares.is_empty() || !field.fields.is_empty();
        for (name, field) in self.fields.iter().filter(|(_, field)| may_count(field)) {
            field.add_shares(place.of_field(name), all);
        }
    }
}
