//! The time from which a put or delete in a last-write-wins bucket gets its stamp.
//!
//! Routers hedge these writes. One attempt can wait for a stalled disk while the other is
//! acknowledged, and the client writes again. If the waiting attempt took its stamp when it resumed,
//! it would undo that later write.
//!
//! Invariant: all attempts that a router makes of one write are dated when the first one began.

use super::needs::Need;
use crate::limits::BACKDATE_MS_MAX;
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::command::{Action, PutCommand};

/// The date of `command`, which has arrived at `now`. `None` dates it when the store applies it.
///
/// An early date loses no acknowledged write: a put has read its quorum or is made again, and a
/// delete gets a date only if it reads its quorum. A client's clock is not trusted, so its attempts
/// are dated at their arrival.
pub(super) fn written_at(command: &PutCommand, need: Need, now: WallMs) -> Option<WallMs> {
    let is_dated = match command.action {
        Action::Put(_) => true,
        Action::Delete => need >= Need::Quorum,
        Action::Change(_) | Action::Touch { .. } => false,
    };
    if !is_dated || command.reconciliation != Reconciliation::Lww {
        return None;
    }
    let sent = command.attempt.sent?;
    let earliest = WallMs(now.0.saturating_sub(BACKDATE_MS_MAX));
    Some(if command.attempt.is_from_router { sent.clamp(earliest, now) } else { now })
}
