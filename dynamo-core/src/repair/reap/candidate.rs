//! Records that may be removed or shortened if all nodes agree.

use std::time::Duration;

use crate::id::ActorId;
use crate::key::ObjectKey;
use crate::limits::CLOCK_ACTORS_THRESHOLD;
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::KeyEntry;
use crate::repair::messages::reap::{ReapAction, ReapItem};
use crate::repair::reap::early;
use crate::repair::reap::retirement::proposal;
use crate::repair::reap::spread::Cutoff;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::written_at;
use crate::versions::clock::dvv::Dvv;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;
use crate::versions::record::expired::written_expiry;

/// The reason why a record is a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Reason {
    /// With the time at which it was deleted or expired.
    Dead(RecordDigest, WallMs),
    /// A session that is removed [`early`].
    Expired(RecordDigest),
    LongClock(Dvv),
}

/// One record that may be removed or shortened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    object: ObjectKey,
    reason: Reason,
}

impl Candidate {
    /// The listed key, if it has been deleted or expired for longer than `grace` at `now`.
    pub fn of_entry(entry: &KeyEntry, now: WallMs, grace: Duration) -> Option<Self> {
        let since = entry.dead_since?;
        (now.since(since) > grace).then(|| Self {
            object: entry.object.clone(),
            reason: Reason::Dead(entry.digest, since),
        })
    }

    /// The listed key, which its store has found [due](early::EarlyRemoval::is_due).
    pub fn of_expired(entry: &KeyEntry) -> Option<Self> {
        let reason = entry.dead_since.map(|_| Reason::Expired(entry.digest))?;
        Some(Self { object: entry.object.clone(), reason })
    }

    /// The record, if it has been deleted or expired for longer than `grace` at `now`, or if it
    /// [has a long clock](has_long_clock).
    pub fn of_record(
        object: &ObjectKey,
        record: &Record,
        now: WallMs,
        grace: Duration,
    ) -> Option<Self> {
        let reason = match dead_since(record, now) {
            Some(since) if now.since(since) > grace => {
                Reason::Dead(RecordDigest::of(record), since)
            }
            _ if has_long_clock(record) => Reason::LongClock(record.clock().clone()),
            _ => return None,
        };
        Some(Self { object: object.clone(), reason })
    }

    pub fn object(&self) -> &ObjectKey {
        &self.object
    }

    /// True if another region may have the key.
    pub fn is_in_other_regions(&self, view: &ClusterView) -> bool {
        view.links().next().is_some() && !view.class(self.object.bucket()).is_local()
    }

    /// True if it is to be removed because its grace period is over.
    pub fn is_dead(&self) -> bool {
        matches!(self.reason, Reason::Dead(..))
    }

    /// False if it is to be removed, and must wait beyond `cutoff`.
    pub fn is_due(&self, cutoff: Cutoff) -> bool {
        !matches!(self.reason, Reason::Dead(_, died) if died >= cutoff.died_before)
    }

    /// The order to give if all nodes agree; `None` if there is nothing to do yet.
    pub fn order(&self, view: &ClusterView, now: WallMs) -> Option<ReapItem> {
        let (digest, action) = match &self.reason {
            Reason::Dead(digest, _) => (*digest, ReapAction::Remove),
            Reason::Expired(digest) => early::is_allowed(view, self.object.bucket())
                .then_some((*digest, ReapAction::RemoveExpired))?,
            Reason::LongClock(clock) => {
                let epochs = proposal(clock, view, now);
                (RecordDigest::of_epochs(clock, &epochs)?, ReapAction::Retire(epochs))
            }
        };
        Some(ReapItem { object: self.object.clone(), digest, action })
    }
}

/// True if the clock of `record` has more than [`CLOCK_ACTORS_THRESHOLD`] entries that are no markers.
pub fn has_long_clock(record: &Record) -> bool {
    let entries = record.clock().vector().filter(|(_, entry)| !entry.is_marker());
    entries.count() > CLOCK_ACTORS_THRESHOLD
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
    // A write that meets a half-reset generation can leave no version at all.
    ends.max().or_else(|| record.clock().vector().map(|(_, entry)| entry.at).max())
}

/// True if the node of the actor `present` must end its epoch before it deletes its copy of a
/// `record` that lives on elsewhere. The node has minted counters for the key under this epoch. Without the record it would mint the same
/// counter again. An old context, or a replica that is one step behind, would then already cover
/// the new version.
pub fn must_end_epoch(record: &Record, present: ActorId) -> bool {
    record.clock().highest(present) > 0
}
