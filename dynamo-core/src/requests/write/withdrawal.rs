//! How a change or touch of a session leaves a coordinator whose disk has stalled.
//!
//! Routers do not hedge these writes: an attempt that resumed after its hedge would be applied to
//! an old record, and could undo a later write. Instead the coordinator *withdraws* a write that its
//! store has not begun. It refuses the write as not applied, and the router asks the next one.
//! A write that the store has begun is already on its way to the other replicas, and succeeds there.
//!
//! Invariants:
//! - a withdrawn attempt is never applied;
//! - only a first attempt is withdrawn, so a write still succeeds if all disks are slow.

use super::Write;
use crate::id::NodeId;
use crate::limits::WITHDRAWAL_DELAY;
use crate::requests::failure_detector::PeerState;
use crate::requests::quorum::PutPlan;
use crate::time::Mono;

/// The time at which a write that arrived at `started` is withdrawn. `None` if it is hedged, or if
/// no other coordinator could complete it.
pub fn withdrawal_time(
    write: &Write,
    plan: &PutPlan<'_>,
    is_session_bucket: bool,
    state: impl Fn(NodeId) -> PeerState,
    started: Mono,
) -> Option<Mono> {
    if !is_session_bucket || !write.action.is_edit() || write.attempt.is_retry {
        return None;
    }
    let can_store = |node: &&NodeId| **node != plan.me && state(**node) != PeerState::Down;
    let others = plan.replicas.owners.iter().filter(can_store).count();
    let needed = plan.w.count().max(plan.pw).max(1);
    let at = started.plus(WITHDRAWAL_DELAY);
    (others >= needed.into() && at.plus(WITHDRAWAL_DELAY / 2) <= plan.deadline).then_some(at)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::id::PutId;
    use crate::params::Durability;
    use crate::requests::quorum::WriteGoal;
    use crate::ring::ReplicaSets;
    use crate::versions::apply::command::{Action, Attempt};
    use crate::versions::apply::delete_wins::SessionHints;

    #[test]
    fn only_a_first_attempt_that_others_can_complete_is_withdrawn() {
        let replicas =
            ReplicaSets { owners: [1, 2, 3].map(NodeId).into(), ..ReplicaSets::default() };
        let plan = PutPlan {
            me: NodeId(1),
            n: 3,
            w: WriteGoal::Count(2),
            pw: 0,
            durability: Durability::Fsync,
            stand_in: false,
            replicas: &replicas,
            deadline: Mono(0).plus(Duration::from_secs(2)),
        };
        let touch = || Write {
            id: PutId(1),
            action: Action::Touch { expires_at: None },
            context: None,
            condition: None,
            attempt: Attempt::default(),
            session: SessionHints::default(),
        };
        let time = |write, plan| withdrawal_time(&write, &plan, true, |_| PeerState::Up, Mono(0));
        let due = Mono(0).plus(WITHDRAWAL_DELAY);
        assert_eq!(time(touch(), plan.clone()), Some(due));

        let attempt = Attempt { is_retry: true, ..Attempt::default() };
        assert_eq!(time(Write { attempt, ..touch() }, plan.clone()), None);
        assert_eq!(time(Write { action: Action::Delete, ..touch() }, plan.clone()), None);
        assert_eq!(time(touch(), PutPlan { pw: 3, ..plan }), None);
        assert_eq!(time(touch(), PutPlan { deadline: due, ..plan }), None);
        assert_eq!(withdrawal_time(&touch(), &plan, true, |_| PeerState::Down, Mono(0)), None);
    }
}
