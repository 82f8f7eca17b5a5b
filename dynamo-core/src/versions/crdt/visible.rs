//! The values of a record as a reader sees them. They depend on its CRDTs, which merge.

use super::Crdt;
use super::shown::shows_crdt;
use super::stored::{current, has_several, is_crdt, is_delete};
use crate::id::NodeId;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::names::NamedPuts;
use crate::versions::clock::seen::SeenDots;
use crate::versions::clock::totals::Totals;
use crate::versions::record::{Content, Record, Sibling, Value};

impl Record {
    /// The versions that a reader at `now` is shown: live values in dot order, each put once. (Two
    /// coordinators may both have accepted one retried put; the smaller dot stands for it.)
    pub fn visible(&self, now: WallMs) -> Vec<&Sibling> {
        let mut visible: Vec<&Sibling> = Vec::new();
        for sibling in self.live(now) {
            if !visible.iter().any(|shown| shown.is_same_put(sibling)) {
                visible.push(sibling);
            }
        }
        visible
    }

    /// True if the key was deleted (or expired): something was written and nothing is live.
    pub fn is_deleted(&self, now: WallMs) -> bool {
        !self.is_empty() && self.live(now).next().is_none()
    }

    /// True if it has no value, not even an expired one. Two deleted CRDTs can join to a value: one has
    /// content that the other has renewed.
    pub(crate) fn has_only_deletes(&self) -> bool {
        let joins_to_value = || has_several(self) && current(self).and_then(Crdt::kind).is_some();
        self.siblings().all(is_delete) && !joins_to_value()
    }

    /// True if the key has no value, and an expiry rather than a delete came last.
    pub fn has_expired(&self, now: WallMs) -> bool {
        let deleted = || self.siblings().filter(|s| is_delete(s)).map(|s| s.stamp.wall()).max();
        self.is_deleted(now) && expiries(self).filter(|at| *at <= now).max() > deleted()
    }

    /// The siblings that have a value at `now`. Several CRDTs live and end together.
    fn live(&self, now: WallMs) -> impl Iterator<Item = &Sibling> {
        let joined = has_several(self).then(|| current(self)).flatten();
        let together = joined.map(|state| state.is_live(now));
        self.siblings().filter(move |sibling| {
            together.filter(|_| is_crdt(sibling)).unwrap_or_else(|| self.has_live(sibling, now))
        })
    }
}

/// The times at which values of `record` expire, or have expired.
pub fn expiries(record: &Record) -> impl Iterator<Item = WallMs> + '_ {
    let together = has_several(record).then(|| current(record)).flatten();
    let together = together.map(|state| state.kind().and(state.expires_at()));
    let may_have_value = move |it: &Sibling| !is_delete(it) || (together.is_some() && is_crdt(it));
    let values =
        record.siblings().filter(move |it| may_have_value(it) && !record.is_stale_touch(it));
    values.filter_map(move |sibling| {
        together.filter(|_| is_crdt(sibling)).unwrap_or_else(|| record.expiry_of(sibling))
    })
}

/// True if a client has requested the expiry of `version`, a sibling of `record`.
pub(crate) fn has_requested_expiry(record: &Record, version: &Sibling) -> bool {
    if is_crdt(version) {
        current(record).is_some_and(Crdt::has_requested_expiry)
    } else {
        record.expiry_source(version).has_requested_expiry()
    }
}

/// The context of a reader who is shown all of `record`; `None` if nothing was ever written.
pub fn read_context(record: &Record, fastest: Option<NodeId>) -> Option<CausalContext> {
    let state = shows_crdt(record).then(|| current(record)).flatten();
    context_with(record, state.map(|state| state.shown(record)), fastest)
}

/// The context of a reader who is shown that `record` has no value. The content of an expired CRDT
/// is not shown, and may have been extended elsewhere.
pub(crate) fn absent_context(record: &Record, fastest: Option<NodeId>) -> Option<CausalContext> {
    context_with(record, shows_crdt(record).then(Default::default), fastest)
}

fn context_with(
    record: &Record,
    shown: Option<(SeenDots, Option<Totals>)>,
    fastest: Option<NodeId>,
) -> Option<CausalContext> {
    let (seen, totals) = shown.unzip();
    (!record.is_empty()).then(|| CausalContext {
        clock: record.shown_clock(),
        stamp: record.latest_stamp(),
        generation: record.generation(),
        fastest,
        seen: seen.map(Box::new),
        totals: totals.flatten().map(Box::new),
        omitted: Vec::new(),
        names: NamedPuts::of_record(record),
        retried: record.retried(),
    })
}

/// The number of values that a reader at `now` is shown.
pub fn distinct_count(record: &Record, now: WallMs) -> usize {
    distinct(record.visible(now)).len()
}

/// One representative of each group of equal siblings: the last to expire, and among those the
/// newest. One CRDT sibling represents all CRDT siblings.
pub(crate) fn distinct(visible: Vec<&Sibling>) -> Vec<&Sibling> {
    let life = |sibling: &Sibling| match &sibling.content {
        Content::Value(Value { expires_at: Some(at), .. }) => (*at, sibling.stamp),
        _ => (WallMs(u64::MAX), sibling.stamp),
    };
    let mut distinct: Vec<&Sibling> = Vec::with_capacity(visible.len());
    for sibling in visible {
        let is_same = |shown: &Sibling| {
            shown.content.is_same_object(&sibling.content) || (is_crdt(shown) && is_crdt(sibling))
        };
        match distinct.iter_mut().find(|shown| is_same(shown)) {
            Some(shown) if life(sibling) > life(shown) => *shown = sibling,
            Some(_) => {}
            None => distinct.push(sibling),
        }
    }
    distinct
}
