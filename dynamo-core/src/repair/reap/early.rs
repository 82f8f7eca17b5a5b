//! The removal of expired sessions without a grace period.
//!
//! A dead record stays for the grace period because a snapshot or a backup may have an older version that
//! is still alive. The settled time does not rule that out: a short-lived value may have replaced a
//! long-lived one. A [lifespan](crate::versions::record::lifespan) does.
//!
//! Invariant: a record is removed early only if every version that it has ever replaced has expired too.
//! Whatever a snapshot, a hint, a region or a backup of any age brings back is then expired. So such a removal
//! raises no [horizon](super::age), and makes no snapshot too old.
//!
//! | condition | excludes |
//! |---|---|
//! | the lifespan has ended before the settled time | a replaced version that is alive; a renewal that is under way; one wrong clock |
//! | so has the time for retries of its last write | a retry that is taken for a new login; a reserve that may win |
//! | the usual [round](super::round) | a version that its clock does not cover, on any disk or in a hint |
//!
//! The round does not wait because a replica has only just received its copy, since the settled time covers
//! the writes that are in flight. Logouts, CRDTs and the keys of buckets with a feed take the usual way, and so
//! does a session that is still there after [`EARLY_REMOVAL_PERIOD`].

use std::time::Duration;

use crate::key::Bucket;
use crate::limits::EARLY_REMOVAL_PERIOD;
use crate::membership::cluster_view::ClusterView;
use crate::time::WallMs;
use crate::versions::apply::shed::early_removal_limit;
use crate::versions::record::Record;

/// True if the sessions in `bucket` may be removed early.
pub fn is_allowed(view: &ClusterView, bucket: &Bucket) -> bool {
    view.delete_wins(bucket) && view.feed(bucket).is_none()
}

/// Selects the sessions to remove at a node whose `view` has the settled times.
#[derive(Debug, Clone, Copy)]
pub struct EarlyRemoval<'v> {
    pub view: &'v ClusterView,
    /// See [`Pace::retry_period`](crate::repair::settling::Pace::retry_period).
    pub retry_period: Duration,
}

impl EarlyRemoval<'_> {
    fn settled(&self, bucket: &Bucket) -> Option<WallMs> {
        is_allowed(self.view, bucket).then(|| self.view.settled_time(bucket))
    }

    /// True if a record of `bucket` that has expired at `died` is worth reading.
    pub fn may_be_due(&self, bucket: &Bucket, died: WallMs) -> bool {
        let is_in_period = |settled| died < settled && settled <= died.plus(EARLY_REMOVAL_PERIOD);
        self.settled(bucket).is_some_and(is_in_period)
    }

    /// True if `record` may be removed now, provided that all nodes agree.
    pub fn is_due(&self, bucket: &Bucket, record: &Record) -> bool {
        let end = early_removal_limit(record).and(record.lifespan());
        let stamps =
            record.versions().map(|version| version.stamp.max(version.touched_at()).wall());
        let written = stamps.chain(record.retried()).max().unwrap_or_default();
        let needed_until = end.map(|end| end.max(written.plus(self.retry_period)));
        needed_until.zip(self.settled(bucket)).is_some_and(|(until, settled)| until < settled)
    }
}
