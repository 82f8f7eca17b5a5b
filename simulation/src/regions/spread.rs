//! The driver of [`dynamo_core::repair::reap::spread`].

use dynamo_core::id::NodeId;
use dynamo_core::regions::recovery::RecoveryUpdate;
use dynamo_core::repair::messages::reap::ReapResult;
use dynamo_core::repair::reap::spread::{Cutoff, Observation, raised};
use dynamo_core::repair::settling::Scope;
use dynamo_core::time::WallMs;

use super::world::World;

impl World {
    /// All buckets of these runs are replicated.
    fn scope(&self) -> Scope {
        if self.regions.len() > 1 { Scope::Shared } else { Scope::Local }
    }

    /// Every worker tells its store the grace period, and the settled time if rounds are possible.
    pub(super) fn observe_settled(&mut self) {
        let scope = self.scope();
        let is_possible = self.is_whole();
        for region in &mut self.regions {
            let settled = region.view.settled().of(scope);
            let observation = Observation { scope, settled, at: self.now };
            let update = RecoveryUpdate {
                grace_ms: self.grace.as_millis().try_into().ok(),
                observed: Vec::from_iter(is_possible.then_some(observation)),
                ..RecoveryUpdate::default()
            };
            let running = region.nodes.iter_mut().filter(|node| node.is_up);
            running.for_each(|node| node.disk.recovery.update(&update));
        }
    }

    /// What the worker `at` may remove, if the run waits for the spread.
    pub(super) fn cutoff(&self, at: (usize, usize)) -> Option<Cutoff> {
        let log = &self.node(at).disk.recovery.spread;
        self.waits_for_spread.then(|| log.cutoff(self.scope(), self.now, self.grace))
    }

    /// Tells a node of the worker's region, or all nodes of another one.
    pub(super) fn announce(
        &mut self,
        at: (usize, usize),
        node: NodeId,
        spread_by: WallMs,
    ) -> Option<Vec<ReapResult>> {
        let told = match self.peer_as(at, node) {
            Some(peer) => &mut self.regions[at.0].nodes[peer..=peer],
            None => {
                let other = self.region_as(at, node)?;
                &mut self.regions[other].nodes[..]
            }
        };
        for node in told {
            node.disk.spread_by = Some(raised(node.disk.spread_by, spread_by, self.now));
        }
        Some(Vec::new())
    }
}
