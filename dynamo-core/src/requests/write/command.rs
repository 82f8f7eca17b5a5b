//! The command that a coordinator makes of a client's write.

use super::{Write, WritePlan};
use crate::cluster_version::ClusterVersion;
use crate::params::Reconciliation;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::delete_wins::DeleteRule;
use crate::versions::lww::proposal::Round;
use crate::versions::messages::coordinate::Condition;

/// The command of `write`, and its condition.
pub(super) fn command_of(write: Write, plan: &WritePlan) -> (PutCommand, Option<Condition>) {
    let Write { id, mut action, context, condition, mut attempt, session: mut hints } = write;
    hints.asked.take_if(|_| plan.bucket_version < ClusterVersion::V0_11);
    attempt.proposal.take_if(|_| plan.reconciliation != Reconciliation::Lww);
    if let Action::Change(change) = &mut action {
        change.is_initial = change.converts && condition == Some(Condition::Absent);
    }
    let WritePlan { key, reconciliation, delete_wins: wins, settled, .. } = *plan;
    // A router of 0.10.0 takes no third round, and its coordinators carry deleted content into a second.
    let keeps_generation = plan.cluster_version >= ClusterVersion::V0_11
        && matches!(action, Action::Change(_))
        && attempt.proposal.is_some_and(|it| it.round != Round::Last);
    let deletes = DeleteRule { wins, hints, keeps_generation, ..DeleteRule::default() };
    // With `w=1`, no read tells what the other replicas have. Only in an outage is it worth listing more.
    let replicated = (!plan.reaches_owners && !matches!(action, Action::Put(_))).then(Box::default);
    let first = PutCommand { replicated, ..PutCommand::new(id, action) };
    (PutCommand { key, context, attempt, reconciliation, deletes, settled, ..first }, condition)
}
