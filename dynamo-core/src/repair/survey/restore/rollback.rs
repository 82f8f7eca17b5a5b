//! The one record that returns an object to its state in a backup.

use std::time::Duration;

use super::{Author, is_miscounted};
use crate::id::KeyHash;
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::merge::reconciled;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::Crdt;
use crate::versions::crdt::restore::Replacement;
use crate::versions::crdt::stored::{is_crdt, joined};
use crate::versions::crdt::visible::distinct;
use crate::versions::record::expiry::{ExpiryOrigin, ExpiryRule};
use crate::versions::record::provenance::Provenance;
use crate::versions::record::{Content, Record, Sibling, Value};

/// What is equal for all objects of a rollback.
#[derive(Debug, Clone, Copy)]
pub struct Rollback {
    /// The reconciliation of the bucket in the backup.
    pub saved_rule: Reconciliation,
    /// The reconciliation of the target.
    pub rule: Reconciliation,
    /// The `delete_wins` of the target.
    pub delete_wins: bool,
    /// The time at which the objects of the backup were current.
    pub saved_at: WallMs,
    /// False if the target is another bucket. Its dots then name other writes.
    pub is_in_place: bool,
    /// True if an object that the backup lacks is deleted.
    pub deletes: bool,
    /// True if an object that has replaced an expired one stays, also with a `revival`.
    pub keeps_new: bool,
    /// The time to live of values that have expired since the backup, if they are restored.
    pub revival: Option<Duration>,
}

/// What a rollback does with an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the backup has no value.
    Absent,
    /// Nothing: the object has the saved versions.
    Identical,
    /// Nothing: the saved versions have expired.
    Expired,
    /// Merges this record, which has the saved versions.
    Restore(Record),
    /// Merges this record, which has a delete.
    Delete(Record),
}

impl Step {
    /// Marks its new versions as writes to `key`.
    #[must_use]
    pub fn written_to(self, key: KeyHash) -> Self {
        match self {
            Self::Restore(record) => Self::Restore(record.written_to(key)),
            Self::Delete(record) => Self::Delete(record.written_to(key)),
            Self::Absent | Self::Identical | Self::Expired => self,
        }
    }
}

/// A version as a reader sees it. The bytes of a CRDT are the change that makes its value.
struct Shown {
    value: Value,
    state: Option<Crdt>,
    /// The rule under which a plain value is written again.
    expiry: ExpiryRule,
    origin: Option<ExpiryOrigin>,
}

impl Shown {
    fn all_of(record: &Record, at: WallMs) -> Vec<Self> {
        let show = |sibling: &Sibling| {
            let Content::Value(mut value) = sibling.content.clone() else { return None };
            value.expires_at = record.expiry_of(sibling);
            let state = is_crdt(sibling).then(|| joined(record)).flatten();
            if let Some(state) = &state {
                (value.bytes, value.expires_at) = (state.to_change(), state.expires_at());
            }
            let source = record.expiry_source(sibling);
            let origin =
                state.as_ref().map_or(source.expiry_origin(), |it| Some(it.expiry_origin()));
            let expiry = ExpiryRule::of_copy(origin.is_none() && source.has_requested_expiry());
            Some(Self { value, state, expiry, origin })
        };
        distinct(record.visible(at)).into_iter().filter_map(show).collect()
    }

    /// An origin counts only if both record it.
    fn is_equal_to(&self, other: &Self) -> bool {
        self.value == other.value && self.origin.zip(other.origin).is_none_or(|(a, b)| a == b)
    }

    fn has_content_of(&self, other: &Self) -> bool {
        self.value == Value { expires_at: self.value.expires_at, ..other.value.clone() }
    }
}

impl Rollback {
    /// `present` is the join of the replicas, and `now` is from before they were read, so that later
    /// writes win. A record that does not exist is empty.
    pub fn step(&self, present: &Record, saved: &Record, now: WallMs, random: u64) -> Step {
        let present = reconciled(present.clone(), self.rule);
        let (shown, wanted) = (Shown::all_of(&present, now), self.saved_versions(saved));
        let history = &if self.is_in_place { saved.clone() } else { Record::default() };
        let write = |versions| self.record(&present, history, versions, now, random);
        if wanted.is_empty() {
            let deletes = self.deletes && !shown.is_empty();
            return if deletes { Step::Delete(write(Vec::new())) } else { Step::Absent };
        }
        let wanted: Vec<_> =
            wanted.into_iter().filter_map(|it| self.with_expiry(it, &shown, now)).collect();
        let is_shown = |wanted: &Shown| shown.iter().any(|shown| shown.is_equal_to(wanted));
        // An equal value of another origin is written too, or else a merge would add the saved one.
        let is_known = history.siblings().all(|sibling| present.clock().covers(&sibling.dot));
        if wanted.is_empty() {
            Step::Expired
        } else if is_known && wanted.len() == shown.len() && wanted.iter().all(is_shown) {
            Step::Identical
        } else {
            Step::Restore(write(wanted))
        }
    }

    /// As [`Self::step`], for an object that no replica can read. It may have a value.
    pub fn step_for_unreadable(&self, saved: &Record, now: WallMs, random: u64) -> Step {
        match self.step(&Record::default(), saved, now, random) {
            Step::Absent if self.deletes => Step::Delete(blind_delete(now, random)),
            step => step,
        }
    }

    fn saved_versions(&self, saved: &Record) -> Vec<Shown> {
        let mut record = reconciled(saved.clone(), self.saved_rule);
        if self.saved_rule != self.rule {
            // A concurrent delete did not hide the value, and must not do so in the target.
            let values = record.parts_of_value(self.saved_at).into_iter();
            let live = values.flat_map(|it| [it, record.expiry_source(it)]).cloned();
            record = reconciled(Record::new(record.clock().clone(), live), self.rule);
        }
        Shown::all_of(&record, self.saved_at)
    }

    /// A saved version with the expiry that it gets; `None` if it stays expired. It keeps a later
    /// expiry only if the application has extended this very value.
    fn with_expiry(&self, mut saved: Shown, present: &[Shown], now: WallMs) -> Option<Shown> {
        let Some(expiry) = saved.value.expires_at else { return Some(saved) };
        let is_renewal = |present: &&Shown| {
            let states = present.state.as_ref().zip(saved.state.as_ref());
            present.has_content_of(&saved)
                || (self.is_in_place && states.is_some_and(|(it, old)| it.continues(old, expiry)))
        };
        let renewal = present.iter().find(is_renewal);
        saved.value.expires_at = match renewal.map(|it| it.value.expires_at) {
            Some(Some(later)) if later > expiry => Some(later),
            _ if expiry > now => Some(expiry),
            Some(renewed) => renewed,
            None if self.keeps_new && !present.is_empty() => return None,
            None => Some(now.plus(self.revival?)),
        };
        if let Some(renewal) = renewal.filter(|_| saved.value.expires_at != Some(expiry)) {
            saved.origin = renewal.origin.or(saved.origin);
        }
        Some(saved)
    }

    /// The record that supersedes `present` and `history` with these versions, or with a delete.
    fn record(
        &self,
        present: &Record,
        history: &Record,
        versions: Vec<Shown>,
        now: WallMs,
        random: u64,
    ) -> Record {
        let (author, mut clock) =
            (Author::after([present, history], now, random), present.clock().clone());
        clock.merge(history.clock());
        let mut stamp = present.latest_stamp();
        let begins_generation = versions.is_empty() && self.delete_wins;
        let deletes = versions.is_empty().then_some(None);
        let siblings = (1..).zip(versions.into_iter().map(Some).chain(deletes)).map(|(at, it)| {
            stamp = Hlc::after(stamp, now);
            let (dot, put_id) = author.version(at);
            let put_id = it.as_ref().map_or(put_id, |shown| shown.expiry.put_id(put_id));
            // `Step::written_to` adds the key.
            let provenance = it
                .as_ref()
                .filter(|shown| shown.state.is_none())
                .and_then(|shown| shown.origin)
                .map(|origin| Provenance {
                    expiry: Some(origin),
                    ..Provenance::of(KeyHash::default())
                });
            let write = Replacement { dot, stamp, put_id, now };
            let replace = |state: Crdt, saved| {
                Content::Value(state.replaced(saved, joined(history).as_ref(), write))
            };
            let content = match (it, joined(present)) {
                (Some(Shown { value, state: None, .. }), _) => Content::Value(value),
                (Some(Shown { value, state: Some(saved), origin, .. }), state) => {
                    replace(state.unwrap_or_default(), Some((&saved, value.expires_at, origin)))
                }
                (None, Some(state)) if !begins_generation => replace(state, None),
                (None, _) => Content::Tombstone,
            };
            let generation =
                if begins_generation { Generation(stamp) } else { present.generation() };
            Sibling { dot, put_id, stamp, generation, provenance, content }
        });
        Record::new(clock, siblings)
    }
}

/// A delete that has seen no version. Its merge ends the [loss](crate::replica::damage) of a record.
pub fn blind_delete(now: WallMs, random: u64) -> Record {
    let none = Record::default();
    let (dot, put_id) = Author::after([&none, &none], now, random).version(1);
    let delete = Sibling {
        dot,
        put_id,
        stamp: Hlc::at(now),
        generation: none.generation(),
        provenance: None,
        content: Content::Tombstone,
    };
    Record::new(none.clock().clone(), [delete])
}

/// True if the record of a [`Step`] has had its effect on the object that is now `later`. If not, the
/// object was changed at the same time, and needs another step.
pub fn has_taken_effect(written: &Record, later: &Record) -> bool {
    written.siblings().all(|version| later.clock().covers(&version.dot))
        && !is_miscounted(written, later)
}
