//! Records that may be removed or truncated if all nodes agree.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::id::ActorId;
use crate::key::ObjectKey;
use crate::limits::CLOCK_ACTORS_THRESHOLD;
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::KeyEntry;
use crate::repair::messages::reap::ReapAction;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::written_at;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;
use crate::versions::record::expired::written_expiry;
use crate::versions::record::truncate::truncatable;

/// The reason why a record is a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Reason {
    Dead,
    /// With the grace period.
    LongClock(Box<Record>, Duration),
}

/// One record that may be removed or truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    object: ObjectKey,
    digest: RecordDigest,
    reason: Reason,
}

impl Candidate {
    /// The listed key, if it has been deleted or expired for longer than `grace` at `now`.
    pub fn of_entry(entry: &KeyEntry, now: WallMs, grace: Duration) -> Option<Self> {
        let since = entry.dead_since?;
        (now.since(since) > grace).then(|| Self {
            object: entry.object.clone(),
            digest: entry.digest,
            reason: Reason::Dead,
        })
    }

    /// The record, if it has been deleted or expired for longer than `grace` at `now`, or its clock
    /// has more than [`CLOCK_ACTORS_THRESHOLD`] actors.
    pub fn of_record(
        object: &ObjectKey,
        record: &Record,
        now: WallMs,
        grace: Duration,
    ) -> Option<Self> {
        let reason = match dead_since(record, now) {
            Some(since) if now.since(since) > grace => Reason::Dead,
            _ if has_long_clock(record) => Reason::LongClock(Box::new(record.clone()), grace),
            _ => return None,
        };
        Some(Self { object: object.clone(), digest: RecordDigest::of(record), reason })
    }

    pub fn object(&self) -> &ObjectKey {
        &self.object
    }

    /// Digest of the record that all owners must have.
    pub fn digest(&self) -> RecordDigest {
        self.digest
    }

    /// True if another region may have the key.
    pub fn is_in_other_regions(&self, view: &ClusterView) -> bool {
        view.links().next().is_some() && !view.class(self.object.bucket()).is_local()
    }

    /// True if it is to be removed, not truncated.
    pub fn is_dead(&self) -> bool {
        self.reason == Reason::Dead
    }

    /// True if its clock has entries to drop, other than those of the `current` actors.
    pub fn is_truncatable(&self, current: &BTreeSet<ActorId>, now: WallMs) -> bool {
        matches!(self.action(current, now), Some(ReapAction::Truncate(_)))
    }

    /// The removal that is allowed if all nodes agree; `None` for nothing. `current`: the current
    /// actors of all nodes.
    pub fn action(&self, current: &BTreeSet<ActorId>, now: WallMs) -> Option<ReapAction> {
        match &self.reason {
            Reason::Dead => Some(ReapAction::Remove),
            Reason::LongClock(record, grace) => {
                let mut actors = truncatable(record, current, now);
                // The grace period may be longer than the minimum age.
                let is_old = |at| now.since(at) > *grace;
                actors.retain(|actor| record.clock().updated_at(*actor).is_some_and(is_old));
                (!actors.is_empty()).then_some(ReapAction::Truncate(actors))
            }
        }
    }
}

/// True if the clock of `record` has more than [`CLOCK_ACTORS_THRESHOLD`] actors.
pub fn has_long_clock(record: &Record) -> bool {
    record.clock().vector().count() > CLOCK_ACTORS_THRESHOLD
}

/// The [`dead_since`] that `record` has or will have; `None` if a value in it never expires.
pub fn dead_at(record: &Record) -> Option<WallMs> {
    dead_since(record, WallMs(u64::MAX))
}

/// The latest time at which a version in `record` was written or expired. `None` if a version is
/// live at `now`, or the record is empty.
pub fn dead_since(record: &Record, now: WallMs) -> Option<WallMs> {
    if !record.is_deleted(now) {
        return None;
    }
    let ends = record.siblings().map(|sibling| {
        written_expiry(&sibling.content).unwrap_or_default().max(written_at(sibling))
    });
    // A write that meets a half-retired generation can leave no version at all.
    ends.max().or_else(|| record.clock().vector().map(|(_, entry)| entry.at).max())
}

/// True if the node of the actor `present` must end its epoch before it deletes its copy of a
/// `record` that lives on elsewhere. The node has minted counters for the key under this epoch. Without the record it would mint the same
/// counter again. An old context, or a replica that is one step behind, would then already cover
/// the new version.
pub fn must_end_epoch(record: &Record, present: ActorId) -> bool {
    record.clock().highest(present) > 0
}
