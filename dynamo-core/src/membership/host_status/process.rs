//! The status of a host as its router, storage node and worker know it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{HostStatus, SettingsHash, is_overdue, is_recent, is_too_small};
use crate::id::NodeId;
use crate::limits::{NEAR_CLOCKS_MIN, PROCESS_START_MS};
use crate::time::Mono;

/// What a process has heard from its agent, and from other hosts.
#[derive(Debug, Clone)]
pub struct ProcessStatus {
    began: Mono,
    has_started: bool,
    has_time: bool,
    /// True if the clock of some peer is near its own.
    is_seconded: bool,
    /// Storage nodes whose clocks were near its own.
    near_nodes: BTreeSet<NodeId>,
    /// True once its own agent has compared clocks. Until then, its ring may be of any age.
    was_confirmed: bool,
    /// The agent's last statement; `None` while it does not respond.
    stated: Option<HostStatus>,
    is_small: bool,
    settings: Option<SettingsHash>,
    difference: Option<Difference>,
}

/// A period in which current hosts had other settings than this process.
#[derive(Debug, Clone, Copy)]
struct Difference {
    first: Mono,
    last: Mono,
}

impl ProcessStatus {
    /// A process that begins to ask its agent at `now`.
    pub fn new(now: Mono) -> Self {
        Self {
            began: now,
            has_started: false,
            has_time: false,
            is_seconded: false,
            near_nodes: BTreeSet::new(),
            was_confirmed: false,
            stated: None,
            is_small: false,
            settings: None,
            difference: None,
        }
    }

    /// It has a ring with so many `members`, from its cache or its agent.
    pub fn on_ring(&mut self, members: usize, settings: SettingsHash) {
        self.is_small = is_too_small(members);
        self.has_started |= self.is_small;
        if self.settings.replace(settings) != Some(settings) {
            self.difference = None;
        }
    }

    /// True if the process takes the time of an agent that has `stated` this.
    pub fn takes_time(&self, stated: HostStatus) -> bool {
        !self.has_time || has_compared(stated)
    }

    /// The agent has `stated` its status. The process has already taken its time and its ring.
    pub fn on_agent(&mut self, stated: HostStatus) {
        self.has_started |= stated != HostStatus::Starting;
        self.has_time |= has_compared(stated);
        self.was_confirmed |= has_compared(stated);
        self.difference.take_if(|_| has_compared(stated));
        self.stated = Some(stated);
    }

    /// Its agent has stated whether the clock of some peer is near that of this host. While that agent
    /// is silent, the process may find such a peer itself.
    pub fn on_seconded(&mut self, is_seconded: bool) {
        self.is_seconded = is_seconded;
    }

    /// The clock of a storage node is near its own. That is enough where no agents run.
    pub fn on_near_node(&mut self, node: NodeId) {
        self.near_nodes.insert(node);
    }

    pub fn on_agent_silent(&mut self) {
        self.stated = None;
    }

    pub fn is_agent_silent(&self) -> bool {
        self.stated.is_none()
    }

    /// The agent of a current host has stated its settings. The process has already taken its time.
    pub fn on_peer(&mut self, theirs: SettingsHash, now: Mono) {
        self.has_time = true;
        let first = self.difference.map_or(now, |difference| difference.first);
        self.difference =
            (self.settings != Some(theirs)).then_some(Difference { first, last: now });
    }

    /// True if the process may act on its time for good: reap, expire a hint or a timer, or judge
    /// a cursor.
    pub fn has_cluster_time(&self) -> bool {
        self.has_time || self.is_small
    }

    /// True if its time is that of a majority. In a small cluster, it may yet follow a later clock.
    pub fn has_majority_time(&self) -> bool {
        self.has_time && !self.is_small
    }

    /// True if no other clock supports its own ([`crate::requests::expiry_guard`]).
    pub fn doubts_clock(&self) -> bool {
        !self.has_cluster_time() && !self.is_seconded && self.near_nodes.len() < NEAR_CLOCKS_MIN
    }

    /// The time at which the start ends at the latest.
    pub fn start_deadline(&self) -> Mono {
        self.began.plus(Duration::from_millis(PROCESS_START_MS))
    }

    pub fn status(&self, now: Mono) -> HostStatus {
        let is_lasting = |it: Difference| {
            (!self.was_confirmed || is_overdue(it.first, now)) && is_recent(it.last, now)
        };
        let is_outdated = match self.stated {
            Some(HostStatus::Outdated) => true,
            Some(HostStatus::Current) => false,
            _ => self.difference.is_some_and(is_lasting),
        };
        if !self.has_started && now < self.start_deadline() {
            HostStatus::Starting
        } else if is_outdated {
            HostStatus::Outdated
        } else if self.has_cluster_time() {
            HostStatus::Current
        } else {
            HostStatus::Unchecked
        }
    }

    /// True if a router asks current hosts first. One that has started without its peers does not:
    /// it would wait for them before it asks its own host.
    pub fn prefers_current(&self, reaches_quorums: bool) -> bool {
        self.has_cluster_time() || reaches_quorums
    }
}

fn has_compared(stated: HostStatus) -> bool {
    matches!(stated, HostStatus::Outdated | HostStatus::Current)
}
