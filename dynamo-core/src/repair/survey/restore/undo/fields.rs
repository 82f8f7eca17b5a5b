//! The change that takes a span of time out of a map that has other writes too.
//!
//! Invariant: it changes only fields that are present, and whose writes since the backup are all in the
//! span. It adds no field and no member, because the application may have moved them elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::timeline::Timeline;
use crate::versions::clock::dot::Dot;
use crate::versions::crdt::Crdt;
use crate::versions::crdt::change::Change;
use crate::versions::crdt::history::{Effect, Entry};
use crate::versions::record::Record;

/// A field before the span, after it, and now. Each is the change that creates its value.
type Values<'a> = [Option<&'a Change>; 3];

enum Fix {
    Drop,
    Replace(Change),
    Update(Change),
}

pub(super) struct Fields<'a> {
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) saved: &'a Record,
    /// Before the span, after it, and now.
    pub(super) states: [Option<&'a Crdt>; 3],
    /// True if the backup may lack writes from before the span.
    pub(super) is_outdated: bool,
    pub(super) missing: Vec<Vec<Bytes>>,
    pub(super) changed: Vec<Vec<Bytes>>,
}

/// The change that creates the value of `state`.
pub(super) fn value_of(state: &Crdt) -> Option<Change> {
    state.kind().and_then(|_| Change::parse(&state.to_change()).ok())
}

fn fields_of(value: Option<&Change>) -> Option<&BTreeMap<Bytes, Change>> {
    if let Some(Change::Map { update, .. }) = value { update.as_ref() } else { None }
}

fn change_of(fixes: impl Iterator<Item = (Bytes, Fix)>) -> Option<Change> {
    let (mut update, mut drop) = (BTreeMap::new(), BTreeSet::new());
    for (name, fix) in fixes {
        if matches!(fix, Fix::Drop | Fix::Replace(_)) {
            drop.insert(name.clone());
        }
        if let Fix::Replace(change) | Fix::Update(change) = fix {
            update.insert(name, change);
        }
    }
    let update = Some(update).filter(|it| !it.is_empty());
    (update.is_some() || !drop.is_empty()).then_some(Change::Map { update, drop })
}

/// The change that removes the fields and members that `earlier` has and `later` lacks.
pub(super) fn removals(earlier: &Change, later: Option<&Change>) -> Option<Change> {
    if let (Change::Set { add: Some(old), .. }, Some(Change::Set { add: Some(new), .. })) =
        (earlier, later)
    {
        let remove = old - new;
        return (!remove.is_empty()).then_some(Change::Set { add: None, remove });
    }
    change_of(fields_of(Some(earlier))?.iter().filter_map(|(name, old)| {
        let fix = match fields_of(later).and_then(|fields| fields.get(name)) {
            None => Fix::Drop,
            new => Fix::Update(removals(old, new)?),
        };
        Some((name.clone(), fix))
    }))
}

impl Fields<'_> {
    pub(super) fn change(&mut self) -> Option<Change> {
        let values = self.states.map(|state| state.and_then(value_of));
        self.in_map(&[], values.each_ref().map(Option::as_ref))
    }

    fn in_map(&mut self, path: &[Bytes], values: Values<'_>) -> Option<Change> {
        let maps = values.map(fields_of);
        let names: BTreeSet<_> = maps.iter().flatten().flat_map(|map| map.keys()).collect();
        change_of(names.into_iter().filter_map(|name| {
            let path = [path, std::slice::from_ref(name)].concat();
            let fix = self.fix(path, maps.map(|map| map?.get(name)))?;
            Some((name.clone(), fix))
        }))
    }

    fn fix(&mut self, path: Vec<Bytes>, values: Values<'_>) -> Option<Fix> {
        let [before, after, now] = values;
        let [old, then, entries] =
            self.states.map(|state| state.map(|it| it.entries_at(&path)).unwrap_or_default());
        // A removal leaves no entry, and so no time.
        let lacks_members = before.is_some_and(|before| removals(before, after).is_some());
        let has_lost = (lacks_members || !keeps(&old, &then)) && !self.assigns(&then);
        let was_hit = after != before
            && (after.is_none() || has_lost || self.timeline.of_entries(&then).possible > 0);
        if now.is_none() {
            self.missing.extend(was_hit.then_some(path));
            return None;
        }
        let position = self.timeline.of_entries(&entries);
        let (is_kept, assigns) = (keeps(&old, &entries), self.assigns(&entries));
        // Only additions are sure to hide no write that the backup lacks.
        let is_bad = position.is_inside() && (!self.is_outdated || (is_kept && !assigns));
        // Otherwise the application may have removed the saved value after the span.
        let is_own_loss = is_kept || assigns || before.map(Change::kind) != now.map(Change::kind);
        let is_map = |value| fields_of(value).is_some();
        match (before, now) {
            (None, _) if is_bad => return Some(Fix::Drop),
            _ if is_map(now) && (before.is_none() || is_map(before)) => {
                return self.in_map(&path, values).map(Fix::Update);
            }
            _ if before == now => {}
            (Some(old @ Change::Set { .. }), Some(new @ Change::Set { .. })) if is_bad => {
                self.missing.extend(removals(old, now).map(|_| path));
                return removals(new, before).map(Fix::Update);
            }
            (Some(before), _) if is_bad && is_own_loss && after == now => {
                return Some(Fix::Replace(before.clone()));
            }
            _ => self.changed.extend((was_hit || position.possible > 0).then_some(path)),
        }
        None
    }

    /// True if a write since the backup has replaced the value.
    fn assigns(&self, entries: &[Entry]) -> bool {
        let mut assignments = entries.iter().filter(|it| it.effect == Effect::Assignment);
        assignments.any(|it| !self.saved.clock().covers(&it.first))
    }
}

/// True if no content of the `old` entries has been removed from the `new` ones.
fn keeps(old: &[Entry], new: &[Entry]) -> bool {
    let content = |it: &&Entry| it.effect != Effect::Type;
    let lasts: BTreeMap<Dot, u64> =
        new.iter().filter(content).map(|it| (it.first, it.last)).collect();
    old.iter().filter(content).all(|Entry { first, .. }| {
        let mut earlier = lasts.range(Dot { counter: 0, ..*first }..=*first).rev();
        earlier.any(|(_, last)| *last >= first.counter)
    })
}
