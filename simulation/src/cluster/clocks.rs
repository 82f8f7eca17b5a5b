//! Clock skew: each host's clock, and the time that its processes use.
//!
//! A clock is off by up to a day, runs too fast or too slow, and is set now and then. The processes
//! of a host start with its time. From then on they use the time that their agent computes from all
//! clocks ([`ClusterTime`]), as the real ones do.

use crate::cluster::world::{WALL_START_MS, World};
use crate::config::{ClockErrors, SimConfig};
use crate::mutant::Mutant;
use dynamo_core::cluster_time::{ClusterTime, Reading};
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::NodeId;
use dynamo_core::limits::CLOCK_TOLERANCE_MS;
use dynamo_core::time::{Mono, WallMs};

const DAY_MS: u64 = 86_400_000;

/// Largest error of a clock's speed, in millionths.
const DRIFT_MAX: u64 = 1_000;

/// The clock of one host, and the time that its processes derive from it.
#[derive(Debug)]
pub(crate) struct HostClock {
    /// Milliseconds by which the clock leads, plus a day.
    off_ms: u64,
    /// Millionths by which the clock is too fast, plus [`DRIFT_MAX`].
    drift: u64,
    pub(crate) others: ClusterTime,
    /// Milliseconds by which the time of the processes leads that of the simulation.
    pub(crate) lead_ms: u64,
}

impl HostClock {
    pub(crate) fn new(host: usize, config: &SimConfig, rng: &mut SplitMix) -> Self {
        let mut clock = Self {
            off_ms: DAY_MS,
            drift: DRIFT_MAX,
            others: ClusterTime::new(WallMs(WALL_START_MS + DAY_MS), Mono(0)),
            lead_ms: WALL_START_MS + DAY_MS,
        };
        if config.skew {
            clock.set(host, config.clock_errors, rng);
            clock.drift = rng.below(2 * DRIFT_MAX);
        }
        clock.restart(Mono(0));
        clock
    }

    /// Sets the clock to a time that may be wrong.
    fn set(&mut self, host: usize, errors: ClockErrors, rng: &mut SplitMix) {
        self.off_ms = match rng.below(3) {
            _ if errors == ClockErrors::WithinTolerance => DAY_MS + rng.below(CLOCK_TOLERANCE_MS),
            _ if errors == ClockErrors::AtFirstHost && host > 0 => DAY_MS,
            _ if errors == ClockErrors::AtFirstHost => rng.below(2 * DAY_MS),
            0 => DAY_MS,
            1 => DAY_MS - 60_000 + rng.below(120_000),
            _ => rng.below(2 * DAY_MS),
        };
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        self.off_ms += ms;
    }

    fn shown(&self, now: Mono) -> WallMs {
        let passed = now.0 / 1_000;
        let drifted = passed + passed * self.drift / 1_000_000 - passed * DRIFT_MAX / 1_000_000;
        WallMs(WALL_START_MS + self.off_ms + drifted)
    }

    /// Starts new processes, which know no other clock yet.
    pub(crate) fn restart(&mut self, now: Mono) {
        self.others = ClusterTime::new(self.shown(now), now);
        self.follow(self.shown(now), now);
    }

    fn follow(&mut self, time: WallMs, now: Mono) {
        self.lead_ms = time.0 - now.0 / 1_000;
    }
}

impl World {
    /// The time on a correct clock.
    pub(crate) fn true_time(&self) -> WallMs {
        WallMs(WALL_START_MS + DAY_MS + self.now.0 / 1_000)
    }

    /// The time that the processes of a node use.
    pub(crate) fn wall(&self, node: usize) -> WallMs {
        self.wall_at(node, self.now)
    }

    /// The same at another time, if the clock is not set in between.
    pub(crate) fn wall_at(&self, node: usize, at: Mono) -> WallMs {
        WallMs(at.0 / 1_000 + self.nodes[node].clock.lead_ms)
    }

    /// The times that the agent of a node states with its gossip.
    pub(crate) fn host_clock(&self, node: usize) -> Reading {
        let clock = &self.nodes[node].clock;
        clock.others.reading(clock.shown(self.now), self.now)
    }

    /// Passes the clock of `from` to the agent at `at`, which had asked for it at `asked`.
    pub(crate) fn clock_read(&mut self, at: usize, from: NodeId, reading: Reading, asked: Mono) {
        let now = self.now;
        self.nodes[at].clock.others.on_reading(from, reading, asked, now);
    }

    pub(crate) fn follow_time(&mut self, at: usize) {
        let (now, before) = (self.now, self.wall(at));
        let peers = self.nodes[at].agent.membership.peers();
        let clock = &mut self.nodes[at].clock;
        let own = clock.shown(now);
        let compared = clock.others.compare(&peers, own, now).time;
        let time = if self.config.is(Mutant::OwnClockOnly) { own } else { compared };
        clock.follow(time, now);
        if self.wall(at).0.abs_diff(before.0) > CLOCK_TOLERANCE_MS {
            self.covered("time of a host set");
        }
    }

    /// Makes the clock of one host jump, or the clocks of all hosts, as a bad time server does.
    pub(crate) fn jump(&mut self, at: usize) {
        if !self.config.skew {
            return;
        }
        if self.config.clock_errors == ClockErrors::Any && self.rng.chance(1, 4) {
            self.covered("all clocks jumped");
            let off = self.rng.below(2 * DAY_MS);
            self.nodes.iter_mut().for_each(|node| node.clock.off_ms = off);
        } else {
            self.covered("a clock jumped");
            self.nodes[at].clock.set(at, self.config.clock_errors, &mut self.rng);
        }
    }
}
