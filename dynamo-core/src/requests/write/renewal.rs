//! Touches that write nothing: the bucket property `touch_interval_s`.
//!
//! Invariant: after a skipped touch, a write quorum has the value, with an expiry that is not later
//! than the requested one, and earlier by less than the interval and a tenth of the time to live.

use std::sync::Arc;
use std::time::Duration;

use super::{WritePlan, Written};
use crate::limits::TOUCH_SKIP_PART_OF_TTL;
use crate::requests::quorum::{GetOutcome, PutOutcome, Reported};
use crate::ring::Role;
use crate::time::WallMs;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::delete_wins;
use crate::versions::apply::put::Minted;
use crate::versions::crdt::visible::has_requested_expiry;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;
use crate::versions::record::expired::written_expiry;
use crate::versions::record::expiry::{AskedExpiry, ExpiryRule};

/// The result of `command`, if it is a touch that needs no put after `read` has found its value.
pub(super) fn skip_touch(
    command: &PutCommand,
    plan: &WritePlan,
    read: &GetOutcome,
    now: WallMs,
) -> Option<Written> {
    let Action::Touch { expires_at: Some(asked) } = command.action else { return None };
    // A retry writes, so that a delayed first attempt finds it and cannot undo a later shortening.
    if !command.deletes.hints.is_renewal || command.attempt.is_retry {
        return None;
    }
    let version = read.record.siblings().next().filter(|_| read.record.sibling_count() == 1)?;
    let stored = written_expiry(&version.content).filter(|stored| *stored <= asked)?;
    let interval = Duration::from_secs(plan.touch_interval_s.into());
    if asked.since(stored) >= interval.min(asked.since(now) / TOUCH_SKIP_PART_OF_TTL) {
        return None;
    }
    // Only a put can record another origin of the expiry.
    let hints = command.deletes.hints;
    let was_requested = has_requested_expiry(&read.record, version);
    let changes_origin = match hints.asked {
        Some(asked) => was_requested != (asked == AskedExpiry::Fixed),
        None => hints.expiry == ExpiryRule::Requested && !was_requested,
    };
    if changes_origin {
        return None;
    }
    // The put refuses a touch from before a logout.
    delete_wins::check(&read.record, command, now).ok()?;
    let acks = equal_copies(read).filter(|copies| *copies >= plan.w.max(plan.pw).max(1))?;
    let minted = Minted {
        record: read.record.clone(),
        delta: Record::default(),
        dot: version.dot,
        replayed: false,
        request: command.action.fingerprint(),
        entries: 0,
        told: Vec::new(),
    };
    let (asked, n, replicas) = (plan.w, read.n, Vec::new());
    Some(Written {
        outcome: PutOutcome { acks, asked, primaries: acks, n, hinted: 0, replicas },
        minted: Arc::new(minted),
        context: command.context.clone(),
        checked: None,
        is_skipped: true,
    })
}

/// The number of primaries that have the record of `read`. `None` if a replica differs: the read of a
/// write repairs nothing, so the put must.
fn equal_copies(read: &GetOutcome) -> Option<u8> {
    let (newest, mut copies) = (RecordDigest::of(&read.record), 0);
    for replica in &read.replicas {
        let is_primary = replica.role == Role::Primary;
        match replica.reported {
            Reported::Record { digest, .. } if digest != newest => return None,
            Reported::Absent { .. } if is_primary => return None,
            Reported::Record { .. } => copies += u8::from(is_primary && replica.holds),
            _ => {}
        }
    }
    Some(copies)
}
