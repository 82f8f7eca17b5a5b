//! Deferred removals, which wait for writes that their clients have observed.
//!
//! A client may read at one host, and remove at a host or in a region that has not received all of
//! that yet. The CRDT then keeps the removal, and every join applies it again.
//!
//! Invariant: a delete is never refused for the number of waiting removals. It may wait for a plain
//! value, which never arrives in the CRDT, so the deletes become one when there is no room.

use bytes::Bytes;

use super::change::Change;
use super::floors::Observed;
use super::life::Life;
use super::retention::{Retention, seconds};
use super::{Crdt, EditRefusal, SeenDots};
use crate::limits::{CRDT_REMOVALS_BYTES_MAX, CRDT_REMOVALS_MAX};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::totals::Totals;

/// The part of a field that is removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Part {
    All,
    Member(Bytes),
    /// The number that an assignment replaces.
    Number,
}

/// One place from which entries are removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    /// The names of the fields from the object down. It is empty for the object itself.
    pub(super) path: Vec<Bytes>,
    pub(super) part: Part,
}

impl Change {
    /// True if it removes or overwrites the entries that its context has seen.
    pub(crate) fn takes_seen_entries(&self) -> bool {
        !Target::all_of(Some(self)).is_empty()
    }
}

impl Target {
    /// The targets of a change, or of a delete.
    pub(super) fn all_of(change: Option<&Change>) -> Vec<Self> {
        let here = |part| Self { path: Vec::new(), part };
        let below = |name: &Bytes, mut target: Self| {
            target.path.insert(0, name.clone());
            target
        };
        match change {
            None => vec![here(Part::All)],
            Some(change) if change.assigned().is_some() => vec![here(Part::Number)],
            Some(Change::Counter(_) | Change::Register(_)) => Vec::new(),
            Some(Change::Set { remove, .. }) => {
                remove.iter().map(|member| here(Part::Member(member.clone()))).collect()
            }
            Some(Change::Map { update, drop }) => {
                let updated = update.iter().flatten().flat_map(|(name, change)| {
                    Self::all_of(Some(change)).into_iter().map(|target| below(name, target))
                });
                drop.iter().map(|name| below(name, here(Part::All))).chain(updated).collect()
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Removal {
    pub(super) at: WallMs,
    /// What its client has seen.
    pub(super) seen: SeenDots,
    /// Its totals of the shares that had not arrived.
    pub(super) totals: Totals,
    pub(super) targets: Vec<Target>,
}

impl Crdt {
    /// Keeps the `removal` of the write `dot` until all that it has seen has arrived.
    pub(super) fn defer(
        &mut self,
        dot: Dot,
        mut removal: Removal,
        retention: Retention<'_>,
    ) -> Result<(), EditRefusal> {
        if self.lacks_room_for(&removal) {
            self.waiting.retain(|_, waiting| !retention.is_settled(seconds(waiting.at)));
        }
        if self.lacks_room_for(&removal) {
            if !removal.is_delete() {
                return Err(EditRefusal::TooManyRemovals);
            }
            for (_, earlier) in self.waiting.extract_if(.., |_, waiting| waiting.is_delete()) {
                removal.at = removal.at.max(earlier.at);
                removal.seen.merge(&earlier.seen);
                removal.totals.known.extend(earlier.totals.known);
            }
        }
        removal.totals.known.retain(|(_, dot), _| !self.has_seen(*dot));
        self.waiting.insert(dot, removal);
        Ok(())
    }

    fn lacks_room_for(&self, removal: &Removal) -> bool {
        let bytes: usize = self.waiting.values().chain([removal]).map(Removal::bytes).sum();
        self.waiting.len() >= CRDT_REMOVALS_MAX || bytes > CRDT_REMOVALS_BYTES_MAX
    }
}

impl Removal {
    /// True if it is for the whole object.
    fn is_delete(&self) -> bool {
        matches!(self.targets.as_slice(), [Target { path, part: Part::All }] if path.is_empty())
    }

    /// The bytes of its names.
    pub(super) fn bytes(&self) -> usize {
        let names = self.targets.iter().flat_map(|Target { path, part }| {
            path.iter().chain(if let Part::Member(member) = part { Some(member) } else { None })
        });
        names.map(|name| 1 + name.len()).sum()
    }

    /// True if it may take increments.
    pub(super) fn may_take_counters(&self) -> bool {
        self.targets.iter().any(|target| !matches!(target.part, Part::Member(_)))
    }

    /// Removes what has arrived. It is too late to refuse, so a sum whose total it lacks stays.
    pub(super) fn apply(&self, life: &mut Life) {
        let has_seen = |dot| self.seen.covers(dot);
        let all = Observed::everything(seconds(self.at));
        let observed = Observed { has_seen: &has_seen, totals: Some(&self.totals), ..all };
        life.remove(observed, |root, observed, floors| {
            for Target { path, part } in &self.targets {
                root.remove(path, part, observed, floors);
            }
        });
        life.after_removal(&has_seen);
    }
}
