//! Whether a cluster may have forgotten deletes that a backup lacks. It then cannot tell a saved value
//! that it has lost from one that it has deleted, and a merge would bring back both.

use std::time::Duration;

use crate::limits::{TOMBSTONE_GRACE_MS_DEFAULT, TOMBSTONE_GRACE_MS_MIN};
use crate::repair::messages::reap::Horizon;
use crate::time::WallMs;

/// The time by which the clock of a backup's machine may be ahead of the cluster's.
const CLOCK_TOLERANCE_MS: u64 = 5 * 60 * 1000;

/// A backup, and the cluster that it is merged into.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    /// The time at which the backup began.
    pub began_at: WallMs,
    /// False if the backup may also lack deletes from before that time.
    pub is_complete: bool,
    /// True if the cluster has had the saved objects, is linked to one that may have had them, or may
    /// have been filled from a later backup.
    pub is_related: bool,
    /// The time at which the cluster was founded, if that is known.
    pub founded_at: Option<WallMs>,
}

impl Origin {
    /// `horizon` must have been read after the records in question.
    pub fn may_have_forgotten(&self, horizon: Horizon, now: WallMs) -> bool {
        let lacks_from = match self.is_complete {
            true => WallMs(self.began_at.0.saturating_sub(CLOCK_TOLERANCE_MS)),
            false => WallMs(0),
        };
        // A new cluster soon removes the restored records that had expired before its founding.
        let lacks_from = lacks_from.max(self.founded_at.unwrap_or_default());
        if horizon.removed_until.is_some_and(|until| until >= lacks_from) {
            return true;
        }
        // A horizon is lost with its store, and does not reach a region that is linked later.
        let grace_ms =
            if horizon.complete { TOMBSTONE_GRACE_MS_DEFAULT } else { TOMBSTONE_GRACE_MS_MIN };
        self.is_related && now.since(self.began_at) > Duration::from_millis(grace_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    const OWN: Origin = Origin {
        began_at: WallMs(100 * HOUR),
        is_complete: true,
        is_related: true,
        founded_at: Some(WallMs(HOUR)),
    };

    #[test]
    fn a_delete_may_be_forgotten_once_a_later_one_was_removed() {
        let partial = Origin { is_complete: false, ..OWN };
        let foreign = Origin { is_related: false, founded_at: Some(WallMs(200 * HOUR)), ..OWN };
        // The hour of the horizon, whether all hosts have reported it, and the present hour.
        let cases = [
            ("a recent backup", OWN, Some(86), true, 110, false),
            ("a short grace period", OWN, Some(101), true, 102, true),
            ("all hosts were replaced", OWN, None, true, 125, true),
            ("a silent host", OWN, None, false, 101, true),
            ("a silent host, and a backup of just now", OWN, None, false, 100, false),
            ("a backup that lacks earlier deletes", partial, Some(86), true, 110, true),
            ("a new cluster", foreign, None, false, 201, false),
            ("a new cluster has removed restored records", foreign, Some(150), true, 201, false),
            ("a rebuilt cluster has removed its own", foreign, Some(210), true, 240, true),
        ];
        for (name, origin, until, complete, now, expected) in cases {
            let removed_until = until.map(|hour| WallMs(hour * HOUR));
            let horizon = Horizon { removed_until, complete, expired_until: None };
            assert_eq!(origin.may_have_forgotten(horizon, WallMs(now * HOUR)), expected, "{name}");
        }
    }
}
