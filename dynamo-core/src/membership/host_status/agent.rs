//! The status of a host as its agent decides it.

use std::time::Duration;

use super::{HostStatus, is_overdue, is_recent, is_too_small};
use crate::cluster_time::ClusterTime;
use crate::entropy::Entropy;
use crate::id::NodeId;
use crate::limits::{AGENT_START_MS, START_PEERS_MAX};
use crate::membership::gossip::audience;
use crate::membership::view::{Delta, Membership};
use crate::time::Mono;

/// The evidence that an agent has gathered from its gossip.
#[derive(Debug, Clone, Default)]
pub struct AgentStatus {
    /// The time at which it first had a ring.
    began: Option<Mono>,
    /// True once the peers that it asked first have had their time to respond.
    has_greeted: bool,
    /// True once it has applied the result of a whole round.
    has_gossiped: bool,
    has_started: bool,
    /// The oldest change of the settings that it has received and not applied, with its arrival.
    pending: Option<(Delta, Mono)>,
    /// The last peer that responded as a current one, with the time.
    current_peer: Option<(NodeId, Mono)>,
}

impl AgentStatus {
    /// The peers that a starting agent *greets*: it gossips with them at once.
    pub fn peers_to_greet(view: &Membership, entropy: &mut impl Entropy) -> Vec<NodeId> {
        let mut peers = audience(view);
        peers.sort_by_cached_key(|_| entropy.next_u64());
        peers.truncate(START_PEERS_MAX);
        peers
    }

    /// The greeted peers have responded, failed or are late. The first response alone does not
    /// end the start, because that peer may have just started too.
    pub fn on_greeted(&mut self) {
        self.has_greeted = true;
    }

    /// A round of this agent is over, and its result is applied.
    pub fn on_round_done(&mut self) {
        self.has_gossiped = true;
    }

    /// `peer` has responded with its [`Self::stated_to_peers`].
    pub fn on_response(&mut self, peer: NodeId, stated: HostStatus, now: Mono) {
        if stated == HostStatus::Current {
            self.current_peer = Some((peer, now));
        } else {
            self.current_peer.take_if(|(known, _)| *known == peer);
        }
    }

    /// Gossip has brought `news`, which now wait for the disk.
    pub fn on_news(&mut self, news: &Delta, now: Mono) {
        if self.pending.is_none() && changes_settings(news) {
            self.pending = Some((news.clone(), now));
        }
    }

    /// The peer to gossip with in every interval, besides the random one. If few hosts are
    /// current, chance alone would not find one often enough.
    pub fn peer_to_follow(&self, now: Mono) -> Option<NodeId> {
        self.pending.as_ref().and(self.reached_peer(now))
    }

    fn reached_peer(&self, now: Mono) -> Option<NodeId> {
        self.current_peer.filter(|(_, heard)| is_recent(*heard, now)).map(|(peer, _)| peer)
    }

    /// The status at `now`.
    pub fn decide(&mut self, view: &Membership, time: &ClusterTime, now: Mono) -> HostStatus {
        self.pending.take_if(|(news, _)| !changes_settings(&view.judge(news.clone(), true).accept));
        let Some(fold) = view.fold() else { return HostStatus::Starting };
        let waited = now.since(*self.began.get_or_insert(now));
        let is_small = is_too_small(fold.members.len());
        let is_informed = is_small || (time.is_compared() && self.has_gossiped);
        self.has_started |= self.has_greeted && is_informed;
        self.has_started |= waited >= Duration::from_millis(AGENT_START_MS);
        // A change that it finds at its start may be of any age.
        let is_stuck = |(_, since): &(Delta, Mono)| !self.has_gossiped || is_overdue(*since, now);
        if !self.has_started {
            HostStatus::Starting
        } else if !is_small && !time.is_compared() {
            HostStatus::Unchecked
        } else if self.pending.as_ref().is_some_and(is_stuck) && self.reached_peer(now).is_some() {
            HostStatus::Outdated
        } else {
            HostStatus::Current
        }
    }

    /// What an agent with `status` tells its peers. A host that lacks a change, or is no member,
    /// cannot take the place of another.
    pub fn stated_to_peers(&self, view: &Membership, status: HostStatus) -> HostStatus {
        let is_member = view.fold().is_some_and(|fold| fold.members.contains_key(&view.me()));
        let is_fit = is_member && self.pending.is_none();
        if status == HostStatus::Current && !is_fit { HostStatus::Outdated } else { status }
    }
}

fn changes_settings(delta: &Delta) -> bool {
    !delta.events.is_empty() || !delta.buckets.is_empty() || !delta.api_keys.is_empty()
}
