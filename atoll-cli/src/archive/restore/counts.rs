//! The result of a rollback, a revival or an undo.

use dynamo_core::key::Bucket;
use dynamo_core::repair::survey::restore::revival::Fate;
use dynamo_core::repair::survey::restore::rollback::Step;
use serde::Serialize;
use serde_json::json;

use super::Job;
use super::revival::Revived;
use super::undone::Undone;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, complain};

#[derive(Debug, Default, Serialize)]
pub(super) struct Counts {
    restored: u64,
    deleted: u64,
    identical: u64,
    expired: u64,
    pub(super) failed: u64,
    #[serde(skip)]
    pub(super) revived: Revived,
    #[serde(skip)]
    pub(super) undone: Undone,
}

impl Counts {
    /// Returns the word with which a dry run lists the object.
    pub(super) fn count(&mut self, step: &Step, fate: Option<Fate>) -> Option<&'static str> {
        fate.into_iter().for_each(|fate| self.revived.count(fate));
        let (count, verb) = match step {
            Step::Absent => return None,
            Step::Identical => (&mut self.identical, None),
            Step::Expired => (&mut self.expired, None),
            Step::Restore(_) if fate == Some(Fate::Reaped) => {
                (&mut self.restored, Some("restore-unverified"))
            }
            Step::Restore(_) => (&mut self.restored, Some("restore")),
            Step::Delete(_) => (&mut self.deleted, Some("delete")),
        };
        *count += 1;
        verb
    }

    /// The counts as the question before the restore has them.
    pub(super) fn forecast(&self, job: &Job<'_>) -> String {
        if job.options.undoes() {
            return self.undone.forecast();
        }
        let (restored, deleted) = (counted(self.restored, "object"), self.deleted);
        let left = match job.options.only_revives() {
            true => self.revived.skipped(),
            false => self.identical + self.expired,
        };
        format!("restore {restored}, delete {deleted}, and leave {left} unchanged")
    }

    /// `is_complete` is false if a write that is to be undone may have been missed.
    pub(super) fn report(&self, job: &Job<'_>, bucket: &Bucket, is_complete: bool) -> Done {
        let exit = if job.options.undoes() {
            self.undone.report(job, bucket)?
        } else if job.options.only_revives() {
            self.revived.report(job, bucket, self.failed)?
        } else {
            self.report_rollback(job, bucket)?
        };
        if !job.options.reverts() || is_complete {
            return Ok(exit);
        }
        complain(
            "the result may be incomplete: later writes can still arrive from hints, unreachable \
             hosts or regions, or rebalancing. Run this again when `atoll health --strict` and \
             `atoll hints --wait` succeed",
        );
        Ok(if exit == exit::FAILURE { exit } else { exit::UNAVAILABLE })
    }

    fn report_rollback(&self, job: &Job<'_>, bucket: &Bucket) -> Done {
        let Self { restored, deleted, identical, expired, failed, .. } = *self;
        let text = format!(
            "{bucket}: {restored} restored, {deleted} deleted, {identical} identical, {expired} \
             expired, {failed} failed"
        );
        let is_whole = job.report(json!(self), &text)? && failed == 0;
        if expired > 0 {
            job.output.note(format!(
                "the keys of values that have expired since the backup ({expired}) were left alone; \
                 --revive-expired restores them"
            ));
        } else if restored + deleted == 0 && is_whole {
            let advice =
                job.options.source.is_default().then_some("; --before selects an earlier one");
            job.output
                .note(format!("nothing differs from this backup{}", advice.unwrap_or_default()));
        }
        Ok(if is_whole { exit::OK } else { exit::FAILURE })
    }
}
