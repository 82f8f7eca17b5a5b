//! Runs in which members are drained, leave, and get their partitions back, while former holders are
//! slow to give up their copies.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::params::Durability;

use crate::cluster::changes::pick;
use crate::cluster::world::{World, index_of};
use crate::config::SimConfig;

/// Behaviours that the runs of [`SimConfig::draining`] must reach.
pub(crate) const DRAINING_MUST_COVER: &[&str] = &[
    "member drained",
    "drain undone",
    "node left",
    "release put off",
    "sloppy read checked",
    "strict read checked",
];

/// The longest time for which a worker puts off its releases after a change.
const PAUSE_MS_MAX: u64 = 12_000;

impl SimConfig {
    /// The run of a seed with such changes, and majorities. They are strict in every third run.
    #[must_use]
    pub fn draining(seed: u64) -> Self {
        let run = Self::strict(4 * seed + 2);
        Self {
            seed,
            drains: true,
            nodes: 5,
            changes: 8,
            late: None,
            strict: seed.is_multiple_of(3),
            stalled_agents: seed.is_multiple_of(5),
            durability: Durability::Fsync,
            keys: 8,
            ..run
        }
    }
}

impl World {
    /// A change among `members`, of which the node `at` knows.
    pub(crate) fn choose_drain(&mut self, at: usize, members: &[NodeId]) -> Option<StagedChange> {
        let view = self.nodes[at].agent.view.clone()?;
        let is_drained = |node: &&NodeId| view.node(**node).is_some_and(|info| info.weight == 0);
        let (drained, owning): (Vec<NodeId>, Vec<NodeId>) = members.iter().partition(is_drained);
        for node in members {
            if self.rng.chance(1, 2) {
                let pause = Duration::from_millis(self.rng.below(PAUSE_MS_MAX));
                self.nodes[index_of(*node)].releases_from = self.now.plus(pause);
            }
        }
        let has_spare = owning.len() > usize::from(self.config.n);
        if !drained.is_empty() && (!has_spare || self.rng.chance(1, 3)) {
            self.covered("drain undone");
            let node = pick(&drained, &mut self.rng)?;
            return Some(StagedChange::SetWeight { node, weight: 100 });
        }
        if !has_spare {
            return None;
        }
        let node = pick(&owning, &mut self.rng)?;
        if self.rng.chance(1, 3) {
            return Some(StagedChange::Leave { node });
        }
        self.covered("member drained");
        Some(StagedChange::SetWeight { node, weight: 0 })
    }

    /// True if the worker of node `at` does not get to release a partition yet.
    pub(crate) fn puts_off_release(&mut self, at: usize) -> bool {
        let is_paused = !self.healed && self.now < self.nodes[at].releases_from;
        if is_paused {
            self.covered("release put off");
        }
        is_paused
    }
}
