//! The start of a host: the driver of [`dynamo_core::membership::host_status`].
//!
//! A starting host greets its peers, and serves no read and no client until it has compared clocks
//! or has given up. A simulated agent applies changes at once, so no host is ever outdated.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::limits::{AGENT_START_MS, CLOCK_READING_MS_MAX, CLOCK_TOLERANCE_MS};
use dynamo_core::membership::gossip::GossipEvent;
use dynamo_core::membership::host_status::{AgentStatus, HostStatus, ProcessStatus, SettingsHash};
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::time::{Mono, WallMs};

use crate::checks::edits::FIRST_SESSION;
use crate::cluster::network::{Answer, ClientOp};
use crate::cluster::node::{ProcessState, Requester};
use crate::cluster::world::World;
use crate::config::{ClockErrors, SimConfig};
use crate::mutant::Mutant;

/// Time for which a greeting waits for silent peers.
const GREETING_MAX: Duration = Duration::from_millis(500);

/// The TTL in these runs. It outlasts a run, but most clock errors are larger.
const TTL: Duration = Duration::from_secs(3_600);

/// Behaviours that the runs of [`SimConfig::starting`] must reach.
pub(crate) const STARTING_MUST_COVER: &[&str] = &[
    "start with a fast clock",
    "start with a slow clock",
    "starting host refused a request",
    "unchecked host declined",
    "unchecked host refused an expiry",
    "unchecked host was the last resort",
];

impl SimConfig {
    /// The run of a seed in which one host keeps restarting with a wrong clock, while clients change
    /// CRDTs that have a TTL.
    #[must_use]
    pub fn starting(seed: u64) -> Self {
        Self {
            skew: true,
            clock_errors: ClockErrors::AtFirstHost,
            keys: FIRST_SESSION,
            pause_ms: 500,
            ..Self::editing(seed)
        }
    }

    pub(crate) fn has_one_wrong_clock(&self) -> bool {
        self.clock_errors == ClockErrors::AtFirstHost
    }
}

/// What the processes of a host know about its status.
#[derive(Debug)]
pub(crate) struct Status {
    pub(crate) agent: AgentStatus,
    process: ProcessStatus,
    /// The time at which the running greeting stops waiting.
    greeting_ends: Option<Mono>,
}

impl Status {
    pub(crate) fn new(now: Mono) -> Self {
        Self {
            agent: AgentStatus::default(),
            process: ProcessStatus::new(now),
            greeting_ends: None,
        }
    }
}

impl World {
    pub(crate) fn status(&self, at: usize) -> HostStatus {
        if self.config.is(Mutant::TrustsOwnClockAtStart) {
            return HostStatus::Current;
        }
        self.nodes[at].status.process.status(self.now)
    }

    pub(crate) fn is_starting(&self, at: usize) -> bool {
        self.nodes[at].life == ProcessState::Running && self.status(at) == HostStatus::Starting
    }

    /// True if the host may reap, and expire hints and timers.
    pub(crate) fn has_cluster_time(&self, at: usize) -> bool {
        self.nodes[at].status.process.has_cluster_time()
            || self.config.is(Mutant::TrustsOwnClockAtStart)
    }

    /// True if the router of `host` lets coordinators decline.
    pub(crate) fn prefers_current(&self, host: usize) -> bool {
        let reached = (0..self.nodes.len()).filter(|peer| self.responds(host, *peer)).count();
        self.nodes[host].status.process.prefers_current(2 * reached > self.nodes.len())
    }

    /// Lets a starting agent gossip with several peers at once, unless it still waits for them.
    pub(crate) fn greet(&mut self, at: usize) {
        if !self.is_starting(at) || self.nodes[at].agent.view.is_none() {
            return;
        }
        if self.review_status(at) == HostStatus::Starting
            && self.nodes[at].status.greeting_ends.is_none()
        {
            self.nodes[at].status.greeting_ends = Some(self.now.plus(GREETING_MAX));
            for peer in AgentStatus::peers_to_greet(&self.nodes[at].agent.membership, &mut self.rng)
            {
                self.gossip_event(at, GossipEvent::Announce(peer));
            }
        }
    }

    /// Sets the time of a host, and then passes its agent's status to the other processes.
    pub(crate) fn review_status(&mut self, at: usize) -> HostStatus {
        self.follow_time(at);
        let node = &mut self.nodes[at];
        let Status { agent, process, greeting_ends } = &mut node.status;
        if greeting_ends.take_if(|end| *end <= self.now || node.agent.is_idle()).is_some() {
            agent.on_greeted();
        }
        let stated = agent.decide(&node.agent.membership, &node.clock.others, self.now);
        if let Some(view) = &node.agent.view {
            process.on_ring(view.members().count(), SettingsHash(0));
        }
        process.on_seconded(node.clock.others.is_seconded());
        process.on_agent(stated);
        if process.has_cluster_time() && self.uses_the_wrong_clock(at) {
            self.violate(format!("wrong time: one wrong clock has set the time of node {at}"));
        }
        stated
    }

    fn uses_the_wrong_clock(&self, at: usize) -> bool {
        let error_ms = self.wall(at).0.abs_diff(self.true_time().0);
        self.config.has_one_wrong_clock() && error_ms > CLOCK_TOLERANCE_MS + CLOCK_READING_MS_MAX
    }

    /// Restarts the first host. In every third run, its agent may then hear no peer for longer than
    /// it waits.
    pub(crate) fn restart_with_wrong_clock(&mut self) {
        self.jump(0);
        self.stop_cleanly(0);
        if self.config.seed % 3 == 2 {
            let silence = Duration::from_millis(self.rng.below(5 * AGENT_START_MS));
            self.nodes[0].stalled_until = self.now.plus(silence);
        }
    }

    pub(crate) fn note_clock_at_start(&mut self, at: usize) {
        if self.uses_the_wrong_clock(at) {
            let is_fast = self.wall(at) > self.true_time();
            self.covered(if is_fast {
                "start with a fast clock"
            } else {
                "start with a slow clock"
            });
        }
    }

    /// The response of a host that does not coordinate a request because of its status.
    pub(crate) fn refusal_by_status(
        &mut self,
        at: usize,
        ask: &ClientOp,
        may_decline: bool,
    ) -> Option<Answer> {
        match self.status(at) {
            HostStatus::Current => None,
            HostStatus::Starting => {
                self.covered("starting host refused a request");
                Some(Answer::Unable(Outcome::NotApplied))
            }
            _ if may_decline => {
                self.covered("unchecked host declined");
                Some(Answer::Declined)
            }
            _ => {
                self.covered("unchecked host was the last resort");
                if self.uses_the_wrong_clock(at) {
                    self.note_use_of_wrong_clock(ask);
                }
                None
            }
        }
    }

    /// Notes a request that a wrong clock may spoil, because it needs no other host.
    fn note_use_of_wrong_clock(&mut self, ask: &ClientOp) {
        match ask {
            ClientOp::Put { key, .. } if self.config.w <= 1 => {
                self.history.served_with_wrong_clock.insert(*key);
            }
            ClientOp::Get { key } if self.config.r <= 1 => {
                self.history.read_with_wrong_clock.insert(*key);
            }
            _ => {}
        }
    }

    pub(crate) fn doubts_clock(&self, at: usize) -> bool {
        self.nodes[at].status.process.doubts_clock()
            && !self.config.is(Mutant::TrustsOwnClockAtStart)
            && !self.config.is(Mutant::UncheckedClockDecidesExpiry)
    }

    /// The guard of a request that node `at` coordinates with these quorums.
    pub(crate) fn expiry_guard(&self, at: usize, replicas: u8, primaries: u8) -> ExpiryGuard {
        ExpiryGuard::new(self.doubts_clock(at), replicas, primaries)
    }

    /// The response to a request that its guard has refused.
    pub(crate) fn refuse_expiry(&mut self, at: usize, asker: Requester) {
        self.covered("unchecked host refused an expiry");
        self.answer(at, asker, Answer::Unable(Outcome::NotApplied));
    }

    /// The expiry of every change and touch in a run of [`SimConfig::starting`].
    pub(crate) fn short_expiry(&self) -> Option<WallMs> {
        self.config.has_one_wrong_clock().then(|| self.true_time().plus(TTL))
    }
}
