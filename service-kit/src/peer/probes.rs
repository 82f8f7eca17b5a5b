//! The loop that probes unavailable peers in the background, so that no request has to find out
//! whether one is back.

use std::collections::HashMap;
use std::time::Duration;

use dynamo_core::id::NodeId;
use tokio::task::{self, JoinSet};

use crate::shutdown::Shutdown;

/// The running probes: at most one for each node.
#[derive(Debug)]
pub struct Probes {
    running_max: usize,
    tasks: JoinSet<()>,
    nodes: HashMap<task::Id, NodeId>,
}

impl Default for Probes {
    /// Only the number of nodes limits the probes.
    fn default() -> Self {
        Self::at_most(usize::MAX)
    }
}

impl Probes {
    pub fn at_most(running_max: usize) -> Self {
        Self { running_max, tasks: JoinSet::new(), nodes: HashMap::new() }
    }

    /// Calls `start_due` after each `pause`, until the shutdown.
    pub async fn run(
        mut self,
        pause: Duration,
        shutdown: &Shutdown,
        mut start_due: impl FnMut(&mut Self),
    ) {
        while shutdown.unless_requested(tokio::time::sleep(pause)).await.is_some() {
            self.forget_ended();
            start_due(&mut self);
        }
    }

    fn forget_ended(&mut self) {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            let ended = ended.inspect_err(|error| tracing::error!(%error, "a probe panicked"));
            self.nodes.remove(&ended.map_or_else(|error| error.id(), |(task, ())| task));
        }
    }

    /// Starts a probe of `node`, unless one is running already or there are too many.
    pub fn start(&mut self, node: NodeId, probe: impl Future<Output = ()> + Send + 'static) {
        let is_busy = self.nodes.values().any(|busy| *busy == node);
        if !is_busy && self.nodes.len() < self.running_max {
            self.nodes.insert(self.tasks.spawn(probe).id(), node);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use test_support::wait;

    use super::*;

    #[tokio::test]
    async fn node_is_probed_again_after_its_probe_panicked() {
        let mut probes = Probes::default();
        probes.start(NodeId(1), async { panic!("a bug") });
        probes.start(NodeId(1), ready(()));
        assert_eq!(probes.tasks.len(), 1, "one probe for each node");
        let deadline = wait::Deadline::start();
        while !probes.tasks.is_empty() {
            deadline.check();
            task::yield_now().await;
            probes.forget_ended();
        }
        probes.start(NodeId(1), pending());
        assert_eq!(probes.tasks.len(), 1);
    }
}
