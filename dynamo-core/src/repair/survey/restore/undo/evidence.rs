//! The writes that a backup proves to have, or to lack.
//!
//! A backup reads each object at some moment between its beginning and its end. So it has no write from after
//! its end. It has every write from before its beginning, unless one was still in a hint or in another region.

use std::time::Duration;

use super::{Undo, Witness};
use crate::repair::survey::restore::rollback::Rollback;
use crate::time::WallMs;
use crate::versions::record::Record;

/// The time by which the clock of a host may be ahead of that of a backup, without any doubt.
const STAMP_LEAD_MAX: Duration = Duration::from_millis(50);

/// What a backup states about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupRun {
    pub began: WallMs,
    pub ended: WallMs,
    /// The undelivered hints at its beginning; `None` if that is unknown.
    pub hints: Option<u64>,
}

/// The time that an undo reverts.
#[derive(Debug, Clone, Copy)]
pub struct Span {
    /// Its first and its last moment.
    pub from: WallMs,
    pub to: WallMs,
    /// The end as the operator has written it. Without a fraction, that stands for a whole second.
    pub stated_to: WallMs,
    /// True if a backup may lack writes that another region has taken before it.
    pub may_lag: bool,
}

impl Span {
    /// The undo by a `rollback` to the backup `earlier`, which has ended before the span.
    pub fn undo(&self, rollback: Rollback, earlier: BackupRun) -> Undo {
        let Self { from, to, .. } = *self;
        // With the time of the backup as the beginning, the operator includes all that it lacks.
        let unsaved_from = if earlier.ended >= from { from } else { earlier.began };
        let saved_until = earlier.ended.plus(STAMP_LEAD_MAX);
        Undo {
            rollback: Rollback { saved_at: from, ..rollback },
            from,
            to,
            unsaved_from,
            saved_until,
        }
    }

    /// The indexes of the witnesses among the `later` backups, which are in the order of their times: the first
    /// that began in the span, and the first after it.
    pub fn choose_witnesses(&self, later: &[BackupRun]) -> Vec<usize> {
        let first_since = |time| later.iter().position(|backup| backup.began >= time);
        let mut chosen: Vec<_> = [self.from, self.to].into_iter().filter_map(first_since).collect();
        // The operator may have made it within the last second of the span.
        if chosen.len() < 2 {
            chosen.extend(first_since(self.stated_to));
        }
        chosen.dedup();
        chosen
    }

    /// What the `record` of an object in a later `backup` proves.
    pub fn witness(&self, backup: BackupRun, record: Record) -> Witness {
        let has_all = backup.hints == Some(0) && !self.may_lag;
        let complete_until = if has_all { backup.began } else { WallMs(0) };
        // One that began in the last second of the span counts as the backup after it.
        let least = WallMs(if backup.began >= self.stated_to { self.to.0 + 1 } else { 0 });
        Witness { record, complete_until, ended_at: backup.ended.max(least) }
    }
}
