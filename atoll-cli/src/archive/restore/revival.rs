//! The report of `--revive-expired` without `--rollback` or `--into`. The writes are those of a
//! rollback, for the objects that [`dynamo_core::repair::survey::restore::revival`] selects.

use dynamo_core::key::Bucket;
use dynamo_core::repair::survey::restore::revival::Fate;
use serde::Serialize;
use serde_json::json;

use super::Job;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Failure, complain};

#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Revived {
    restored: u64,
    /// Those of `restored` that had no record left.
    unverified: u64,
    live: u64,
    changed: u64,
}

impl Revived {
    pub(super) fn count(&mut self, fate: Fate) {
        self.restored += u64::from(fate.is_revived());
        self.unverified += u64::from(fate == Fate::Reaped);
        self.live += u64::from(fate == Fate::Live);
        self.changed += u64::from(fate == Fate::Changed);
    }

    pub(super) fn skipped(&self) -> u64 {
        self.live + self.changed
    }

    pub(super) fn warn_of_unverified(&self) {
        if self.unverified > 0 {
            complain(format!(
                "warning: this includes {} whose record was already purged, so a delete or change \
                 after the backup cannot be ruled out",
                counted(self.unverified, "unverified key")
            ));
        }
    }

    pub(super) fn report(&self, job: &Job<'_>, bucket: &Bucket, failed: u64) -> Done {
        let (Self { restored, live, changed, .. }, mut document) = (*self, json!(self));
        document["failed"] = json!(failed);
        let text = format!(
            "{bucket}: {restored} restored, {failed} failed; skipped {live} live, {changed} deleted \
             or changed"
        );
        let is_whole = job.report(document, &text)? && failed == 0;
        self.warn_of_unverified();
        if restored == 0 {
            job.output.note(
                "a backup can revive only what was live in it; --before selects an earlier one",
            );
        }
        Ok(if is_whole { exit::OK } else { exit::FAILURE })
    }
}

/// A write that has not reached the replicas would lose against the restored value.
pub(super) fn unsettled() -> Failure {
    let message = "nothing was restored: later writes and deletes can still arrive from hints, \
                   unreachable hosts or regions, or rebalancing. Run this again when `atoll health \
                   --strict` and `atoll hints --wait` succeed";
    Failure::new(exit::UNAVAILABLE, message)
}
