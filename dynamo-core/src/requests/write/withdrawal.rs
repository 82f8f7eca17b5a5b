//! How a write to a session bucket leaves a coordinator whose disk has stalled.
//!
//! Routers hedge puts and deletes only within a budget, and never hedge changes and touches: an
//! attempt that resumed after its hedge would be applied to an old record, and could undo a later
//! write. So the coordinator *withdraws* a write that its store has not begun. It refuses the write as
//! not applied, and the router asks the next coordinator. A write that the store has begun is already
//! on its way to the other replicas, and succeeds there.
//!
//! Invariants:
//! - a withdrawn attempt is never applied;
//! - only a first attempt is withdrawn, so if all disks are slow, a write loses this wait only once.

use crate::id::NodeId;
use crate::limits::WITHDRAWAL_DELAY;
use crate::requests::failure_detector::PeerState;
use crate::requests::quorum::PutPlan;
use crate::time::Mono;
use crate::versions::apply::command::Attempt;

/// The time at which a write that arrived at `started` is withdrawn. `None` if it must stay, for
/// example because no other coordinator could complete it.
pub fn withdrawal_time(
    attempt: Attempt,
    plan: &PutPlan<'_>,
    is_session_bucket: bool,
    state: impl Fn(NodeId) -> PeerState,
    started: Mono,
) -> Option<Mono> {
    if !is_session_bucket || attempt.is_retry {
        return None;
    }
    let can_store = |node: &&NodeId| **node != plan.me && state(**node) != PeerState::Down;
    let others = plan.replicas.owners.iter().filter(can_store).count();
    let needed = plan.w.count().max(plan.pw).max(1);
    let at = started.plus(WITHDRAWAL_DELAY);
    (others >= needed.into() && at.plus(WITHDRAWAL_DELAY / 2) <= plan.deadline).then_some(at)
}

/// The time until which a step that begins `now` waits for the store. A slow read of the replicas
/// does not use it all up.
pub fn step_deadline(withdraw_at: Mono, now: Mono) -> Mono {
    withdraw_at.max(now.plus(WITHDRAWAL_DELAY / 2))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::params::Durability;
    use crate::requests::quorum::WriteGoal;
    use crate::ring::ReplicaSets;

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
            is_conditional: false,
            claim: None,
            replicas: &replicas,
            deadline: Mono(0).plus(Duration::from_secs(2)),
        };
        let first = Attempt::default();
        let time =
            |attempt, plan| withdrawal_time(attempt, &plan, true, |_| PeerState::Up, Mono(0));
        let due = Mono(0).plus(WITHDRAWAL_DELAY);
        assert_eq!(time(first, plan.clone()), Some(due));

        assert_eq!(time(Attempt { is_retry: true, ..first }, plan.clone()), None);
        assert_eq!(time(first, PutPlan { pw: 3, ..plan }), None);
        assert_eq!(time(first, PutPlan { deadline: due, ..plan }), None);
        assert_eq!(withdrawal_time(first, &plan, true, |_| PeerState::Down, Mono(0)), None);
    }
}
