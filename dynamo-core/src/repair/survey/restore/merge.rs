//! What the merge of a saved record does with an object.

use super::{Author, is_miscounted};
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::would_undo;
use crate::versions::apply::merge::{joined, reconciled};
use crate::versions::crdt::stored::{self, is_crdt};
use crate::versions::crdt::tombstones::joins_crdts;
use crate::versions::record::{Record, Sibling};

/// What a merge changes for the readers of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeEffect {
    Changed,
    /// Nothing: the key has the state of the backup.
    Identical,
    /// Nothing: a later write or delete wins.
    Superseded,
    /// Nothing: the value has expired.
    Expired,
    /// Nothing: the merge would miscount increments that a rollback has restored or undone.
    Refused,
}

/// The merge of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergePlan {
    pub effect: MergeEffect,
    /// True if saved content loses against a write that has never seen it.
    pub is_conflict: bool,
    /// True if it adds a saved value of which the key has no trace: it was lost, or its delete is
    /// [forgotten](super::forgotten).
    pub brings_back: bool,
    /// The record to send to the replicas.
    pub record: Option<Record>,
}

/// Plans the merge of `saved` into the `present` record.
pub fn plan_merge(
    present: &Record,
    saved: &Record,
    rule: Reconciliation,
    now: WallMs,
    random: u64,
) -> MergePlan {
    let present = &reconciled(present.clone(), rule);
    let record = if is_outdated(saved, present, now) {
        in_generation_of(present, saved, now, random)
    } else {
        Some(saved.clone())
    };
    let merge = |record| reconciled(joined(present, record, rule), rule);
    let result = record.as_ref().map_or_else(|| present.clone(), merge);
    let shown = |record: &Record| -> Vec<_> {
        let values = record.visible(now).into_iter();
        values.map(|it| (it.dot, it.stamp, record.expiry_source(it).dot)).collect()
    };
    let saved = &reconciled(saved.clone(), rule);
    let effect = if shown(&result) != shown(present) {
        if is_miscounted(present, &result) || is_miscounted(saved, &result) {
            let effect = MergeEffect::Refused;
            return MergePlan { effect, is_conflict: false, brings_back: false, record: None };
        }
        MergeEffect::Changed
    } else if shown(saved) != shown(present) {
        MergeEffect::Superseded
    } else if saved.is_deleted(now) && !saved.has_only_deletes() {
        MergeEffect::Expired
    } else {
        MergeEffect::Identical
    };
    let is_conflict = is_conflict(present, saved, &result, now);
    let brings_back = effect == MergeEffect::Changed && !saved.is_deleted(now);
    // Such a session hides no live version. A revival would take it for proof that nothing has replaced it.
    let is_over = present.is_empty() && saved.lifespan().is_some_and(|end| end < now);
    let record = record.filter(|_| !is_over);
    MergePlan { effect, is_conflict, brings_back, record }
}

/// True if `saved` may be merged without a look at the present record.
pub fn is_safe_unseen(saved: &Record) -> bool {
    stored::joined(saved).is_none_or(|state| !state.has_sum())
}

/// True if `saved` would win by its generation against a value that was written later.
pub fn is_outdated(saved: &Record, present: &Record, now: WallMs) -> bool {
    present.generation() < saved.generation()
        && present.visible(now).iter().any(|value| would_undo(saved, value.stamp.wall()))
}

/// The CRDTs of an outdated record as new versions that merge with those of `present`.
fn in_generation_of(present: &Record, saved: &Record, now: WallMs, random: u64) -> Option<Record> {
    let is_new = |it: &&Sibling| joins_crdts(it) && !present.clock().covers(&it.dot);
    let states: Vec<_> = saved.parts_of_value(now).into_iter().filter(is_new).collect();
    if states.is_empty() || !present.visible(now).into_iter().all(is_crdt) {
        return None;
    }
    let (author, generation) = (Author::after([present, saved], now, random), present.generation());
    let versions = (1..).zip(states).map(|(at, state)| {
        let (dot, put_id) = author.version(at);
        Sibling { dot, put_id, generation, ..state.clone() }
    });
    Some(Record::new(saved.clock().clone(), versions))
}

fn is_conflict(present: &Record, saved: &Record, result: &Record, now: WallMs) -> bool {
    let shown = result.visible(now);
    let is_lost = |version: &&Sibling| {
        if shown.iter().all(|it| it.dot == version.dot) && !shown.is_empty() {
            return false;
        }
        match stored::joined(saved).zip(stored::joined(result)).filter(|_| is_crdt(version)) {
            Some((state, all)) => state.is_hidden_in(&all, stored::joined(present).as_ref()),
            None => !shown.iter().any(|it| it.content.is_same_object(&version.content)),
        }
    };
    saved.visible(now).iter().filter(|version| !present.clock().covers(&version.dot)).any(is_lost)
}
