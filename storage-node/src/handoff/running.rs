//! The running deliveries. Each one ends exactly once, even if its task panics. Otherwise its
//! target would never get another delivery.

use std::collections::HashMap;

use dynamo_core::id::NodeId;
use dynamo_core::repair::handoff::hint::BatchEnd;
use tokio::task::{Id, JoinSet};

/// Running deliveries, one task each.
#[derive(Debug, Default)]
pub(super) struct Running {
    tasks: JoinSet<BatchEnd>,
    targets: HashMap<Id, NodeId>,
}

impl Running {
    /// Number of running deliveries.
    pub(super) fn len(&self) -> usize {
        self.targets.len()
    }

    /// Starts a delivery to `target`.
    pub(super) fn start(
        &mut self,
        target: NodeId,
        delivery: impl Future<Output = BatchEnd> + Send + 'static,
    ) {
        let task = self.tasks.spawn(delivery);
        self.targets.insert(task.id(), target);
    }

    /// Waits for the next delivery that ends. One that panicked has failed. `None` if none is
    /// running. The wait can be cancelled without losing a result.
    pub(super) async fn next(&mut self) -> Option<(NodeId, BatchEnd)> {
        loop {
            let (id, end) = match self.tasks.join_next_with_id().await? {
                Ok(ended) => ended,
                Err(error) => {
                    tracing::error!(%error, "hint delivery ended abnormally");
                    (error.id(), BatchEnd::Failed)
                }
            };
            if let Some(target) = self.targets.remove(&id) {
                return Some((target, end));
            }
        }
    }

    /// Cancels all running deliveries.
    pub(super) async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
        self.targets.clear();
    }
}
