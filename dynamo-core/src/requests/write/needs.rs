//! Which writes read before their put, and for which replies they wait.

use std::time::Duration;

use super::{ReadNeeds, WritePlan};
use crate::limits::LATE_PUT_MS;
use crate::params::Reconciliation;
use crate::requests::quorum::PutLookup;
use crate::time::WallMs;
use crate::versions::apply::blind_delete::replies_with_value;
use crate::versions::apply::command::{Action, Attempt, PutCommand};
use crate::versions::apply::delete_wins::follows_deletes;
use crate::versions::apply::edit::{may_hide_crdt, reads_first};
use crate::versions::record::Record;

/// What a write must learn from the other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Nothing,
    /// Whatever they say in time: of an earlier attempt, a winning delete, or its condition.
    Reachable,
    /// The ranks and the expiry at a write quorum. Absence need not be confirmed.
    Quorum,
    /// The value that a get would return.
    Value,
}

/// True if an attempt sent at `sent` took so long that its sender may have turned to another
/// coordinator: it waited for a process that hung, or in the network.
pub(super) fn is_late(sent: WallMs, now: WallMs) -> bool {
    now.since(sent) > Duration::from_millis(LATE_PUT_MS)
}

impl Need {
    /// The need of `command`. `local` reads the coordinator's record.
    pub(super) fn of(
        command: &PutCommand,
        has_condition: bool,
        plan: &WritePlan,
        mut local: impl FnMut() -> Record,
        now: WallMs,
    ) -> Self {
        let Attempt { is_retry, has_idempotency_key, .. } = command.attempt;
        let is_lww = plan.reconciliation == Reconciliation::Lww;
        // A write with `w=1` has chosen not to wait for other replicas.
        let waits = plan.w > 1;
        // Only they may know that a removal would split a sum, and it cannot be refused later.
        let has_seen_crdt = command.context.as_ref().is_some_and(|context| context.seen.is_some());
        let needs_quorum = match (&command.action, command.context.as_ref()) {
            (Action::Touch { .. }, _) | (Action::Delete, None) => return Self::Value,
            (Action::Change(action), context) if reads_first(action, context, &mut local) => {
                return Self::Value;
            }
            (Action::Change(action), _) => {
                waits || has_idempotency_key || (has_seen_crdt && action.change.removes())
            }
            (Action::Delete, Some(context)) => {
                (is_lww && (waits || has_idempotency_key))
                    || has_seen_crdt
                    || may_hide_crdt(&local(), context, now)
            }
            (Action::Put(_), _) => {
                // One copy of one is a majority, whose writes have a guaranteed order.
                let is_ordered = waits || plan.n == 1;
                is_lww && (is_ordered || has_idempotency_key || is_retry || has_condition)
            }
        };
        if needs_quorum {
            Self::Quorum
        } else if is_retry || has_condition || (follows_deletes(command) && !plan.quorums_overlap) {
            Self::Reachable
        } else {
            Self::Nothing
        }
    }

    /// The read that meets the need.
    pub(super) fn read(
        self,
        lookup: PutLookup,
        has_condition: bool,
        plan: &WritePlan,
    ) -> ReadNeeds {
        let (r, pr) = match self {
            Self::Nothing | Self::Reachable => (1, 0),
            Self::Quorum => (plan.w.max(1), plan.pw),
            Self::Value => {
                // A request that lowers `w` in an emergency cannot lower `pr` itself.
                let pr = if plan.w < plan.bucket_w { plan.pr.min(plan.w) } else { plan.pr };
                (replies_with_value(plan.r, plan.w, plan.bucket_w), pr)
            }
        };
        let r = if has_condition { r.max(plan.r) } else { r };
        ReadNeeds {
            r,
            pr,
            // Conditional writes and changes must work while primaries are down.
            notfound_ok: self != Self::Value,
            explain: self == Self::Value || r == 1 || !plan.quorums_overlap,
            lookup: Some(lookup),
        }
    }
}
