//! Clients that give up on a router, and send their write to another one. The first attempt goes on, and so
//! the write can get two ranks.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;

use crate::cluster::world::{Event, World};
use crate::config::SimConfig;

/// Behaviours that the runs of [`SimConfig::hedging`] must reach.
pub(crate) const HEDGING_MUST_COVER: &[&str] = &[
    "read asked about a put",
    "write sent to another router",
    "void attempt dropped",
    "write kept in reserve",
];

/// Microseconds within which a client sends its write again, if it does.
const PATIENCE_US_MAX: u64 = 30_000;

impl SimConfig {
    /// The run of a seed with stalling disks and wrong clocks, in which clients send writes twice.
    #[must_use]
    pub fn hedging(seed: u64) -> Self {
        Self { hedges: true, requests: 60, ..Self::stalling(seed) }
    }
}

impl World {
    /// Decides whether a client will send the write that it has just begun again.
    pub(crate) fn plan_hedge(&mut self, client: usize, put: PutId) {
        if self.config.hedges && self.rng.chance(1, 3) {
            let patience = Duration::from_micros(self.rng.below(PATIENCE_US_MAX));
            self.after(patience, Event::ClientHedge { client, put });
        }
    }

    /// Sends the write `put` to another router, unless it has ended.
    pub(crate) fn hedge(&mut self, client: usize, put: PutId) {
        let host = usize::try_from(self.rng.below(self.config.nodes as u64)).unwrap_or(0);
        if self.is_starting(host) {
            return;
        }
        let Some((key, task)) = self.clients[client].repeat(put, host) else { return };
        self.covered("write sent to another router");
        self.forward(client, key, task);
    }
}
