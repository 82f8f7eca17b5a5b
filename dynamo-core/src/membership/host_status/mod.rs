//! Whether a host is *current*: it goes by the cluster's time and settings. The *settings* are the
//! membership history, the bucket properties and the API keys.
//!
//! The agent decides ([`AgentStatus`]), and states the result with the ring. The other processes
//! follow it, and ask the agent of another host only while it is silent ([`ProcessStatus`]).
//!
//! | status | has a ring | coordinates | reaps, expires, judges cursors | `/servingz` |
//! |---|---|---|---|---|
//! | `starting` | no | no | no | fails |
//! | `unchecked` | yes | last | no | unaffected |
//! | `outdated` | yes | last | if it has compared clocks | fails |
//! | `current` | yes | yes | yes | unaffected |
//!
//! Invariants:
//! - `starting` ends after a bounded time, and no other status makes a request fail that only this
//!   host can coordinate, except [for an expiry](crate::requests::expiry_guard);
//! - a host is `outdated` only while it reaches a current one, so never all hosts are;
//! - a process that has the cluster's time keeps it while its agent restarts.

mod agent;
mod process;

use std::time::Duration;

use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64;

pub use self::agent::AgentStatus;
pub use self::process::ProcessStatus;
use super::api_keys::KeyFacts;
use super::member::MemberStatus;
use super::messages::ring::NodeInfo;
use crate::id::NodeId;
use crate::limits::{CLOCKS_COMPARED_MIN, CURRENT_PEER_MS, OUTDATED_AFTER_MS};
use crate::ring::RingVersion;
use crate::time::Mono;

/// What a host knows of the cluster's time and settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostStatus {
    /// It waits for its first gossip.
    Starting,
    /// It has stopped waiting, and goes by its own clock and its stored ring.
    Unchecked,
    /// It cannot apply a change of the settings.
    Outdated,
    Current,
}

impl HostStatus {
    pub const ALL: [Self; 4] = [Self::Starting, Self::Unchecked, Self::Outdated, Self::Current];

    /// Its name in headers and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Unchecked => "unchecked",
            Self::Outdated => "outdated",
            Self::Current => "current",
        }
    }

    pub fn parse(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.as_str().as_bytes() == name)
    }
}

/// A hash of the settings. It shows that two hosts differ, but not which one is behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettingsHash(pub u64);

/// The parts of a [`RingDocument`](super::messages::ring::RingDocument) that the status depends on.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct RingSummary {
    version: RingVersion,
    buckets_changed: u64,
    api_keys: KeyFacts,
    nodes: Vec<NodeInfo>,
}

impl RingSummary {
    pub fn members(&self) -> usize {
        self.nodes.iter().filter(|node| node.status == MemberStatus::Member).count()
    }

    /// The members, with the addresses of their storage nodes.
    pub fn storage_nodes(&self) -> Vec<(NodeId, String)> {
        let members = self.nodes.iter().filter(|node| node.status == MemberStatus::Member);
        members.filter_map(|node| Some((node.id, node.addresses.storage.clone()?))).collect()
    }

    /// The members, with the addresses of their agents.
    pub fn agents(self) -> Vec<(NodeId, String)> {
        let members = self.nodes.into_iter().filter(|node| node.status == MemberStatus::Member);
        members.filter_map(|node| Some((node.id, node.addresses.membership?))).collect()
    }

    pub fn settings(&self) -> SettingsHash {
        let text = format!("{} {} {}", self.version, self.buckets_changed, self.api_keys.hash());
        SettingsHash(xxh3_64(text.as_bytes()))
    }
}

/// True if so few `members` cannot outvote a wrong clock. They do not wait for each other.
pub(crate) fn is_too_small(members: usize) -> bool {
    members < CLOCKS_COMPARED_MIN
}

fn is_recent(heard: Mono, now: Mono) -> bool {
    now.since(heard) < Duration::from_millis(CURRENT_PEER_MS)
}

/// True if a change that has waited `since` then makes a host outdated.
pub fn is_overdue(since: Mono, now: Mono) -> bool {
    now.since(since) >= Duration::from_millis(OUTDATED_AFTER_MS)
}
