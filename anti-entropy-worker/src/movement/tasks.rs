//! Runs each effect in its own task. Every task yields one result, even if it panics. Otherwise the
//! transfer scheduler would wait forever for the step.

use std::collections::HashMap;

use dynamo_core::id::NodeId;
use dynamo_core::repair::messages::partition::PartitionsDocument;
use dynamo_core::repair::transfer::{MoveEffect, MoveEvent, Ticket};
use dynamo_core::time::Mono;
use tokio::task::{Id, JoinSet};

#[derive(Debug)]
pub(super) enum TaskResult {
    /// The result of an effect.
    Event(MoveEvent),
    /// The inventory of the local store, and the value of [`Tasks::changes`] when it was asked.
    Own(Option<PartitionsDocument>, u64),
    /// Nothing to report.
    Nothing,
}

/// The purpose of a task.
#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    /// A step of a partition.
    Step(Ticket),
    /// Asking a node for its inventory.
    Offer(NodeId),
    /// Asking the local store for its inventory.
    Own,
    /// Nothing to report.
    Forget,
}

impl Task {
    /// The task that performs `effect`.
    pub(super) fn of(effect: &MoveEffect) -> Self {
        match effect {
            MoveEffect::AskOffer { node } => Self::Offer(*node),
            MoveEffect::Forget { .. } => Self::Forget,
            MoveEffect::Fetch { ticket, .. }
            | MoveEffect::Merge { ticket, .. }
            | MoveEffect::Checkpoint { ticket, .. }
            | MoveEffect::Compare { ticket, .. }
            | MoveEffect::Hold { ticket, .. }
            | MoveEffect::Release { ticket, .. }
            | MoveEffect::Drop { ticket, .. } => Self::Step(*ticket),
        }
    }

    /// The result to report if the task panicked.
    fn failed(self, reason: String) -> TaskResult {
        match self {
            Self::Step(ticket) => TaskResult::Event(MoveEvent::Failed { ticket, reason }),
            Self::Offer(node) => TaskResult::Event(MoveEvent::Offer { node, document: None }),
            // With 0 changes the result counts as outdated, so the store is queried again.
            Self::Own => TaskResult::Own(None, 0),
            Self::Forget => TaskResult::Nothing,
        }
    }
}

/// The running tasks.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    running: JoinSet<TaskResult>,
    whose: HashMap<Id, Task>,
    /// The time at which to ask the local store for its inventory.
    pub(super) own_due: Mono,
    /// True while the local store is being asked.
    pub(super) asking_own: bool,
    /// Number of commands sent to the local store, and of commands it completed, that change its
    /// inventory.
    pub(super) changes: u64,
}

impl Tasks {
    /// Starts a task.
    pub(super) fn spawn(
        &mut self,
        task: Task,
        work: impl Future<Output = TaskResult> + Send + 'static,
    ) {
        let id = self.running.spawn(work).id();
        self.whose.insert(id, task);
    }

    /// Waits for the next task to end, and returns its result. `None` if no task is running.
    pub(super) async fn next(&mut self) -> Option<TaskResult> {
        let (id, found) = match self.running.join_next_with_id().await? {
            Ok((id, found)) => (id, Ok(found)),
            Err(error) => (error.id(), Err(error.to_string())),
        };
        let task = self.whose.remove(&id);
        Some(found.unwrap_or_else(|reason| {
            tracing::error!(reason, ?task, "transfer step ended abnormally");
            task.map_or(TaskResult::Nothing, |task| task.failed(reason))
        }))
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::PartitionId;

    use super::*;

    #[tokio::test]
    async fn a_step_that_panics_has_failed() {
        let mut tasks = Tasks::default();
        assert!(tasks.next().await.is_none());
        let ticket = Ticket { partition: PartitionId(3), number: 7 };
        tasks.spawn(Task::Step(ticket), async { panic!("expected") });
        let Some(TaskResult::Event(MoveEvent::Failed { ticket: failed, .. })) = tasks.next().await
        else {
            panic!("no answer");
        };
        assert_eq!(failed, ticket);
        tasks.spawn(
            Task::Step(ticket),
            async move { TaskResult::Event(MoveEvent::Saved { ticket }) },
        );
        assert!(matches!(tasks.next().await, Some(TaskResult::Event(MoveEvent::Saved { .. }))));
    }
}
