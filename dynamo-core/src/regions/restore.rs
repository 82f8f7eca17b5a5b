//! The check of a store that may have been restored from a snapshot, from its start until it is
//! known to hold no deleted values. Both the storage node and the simulation drive it.
//!
//! | who knows of the removals that it has missed | check | outcome |
//! |---|---|---|
//! | the other hosts | [`AgeCheck`] | the store is discarded, and rebuilt |
//! | only other regions | [`Gap`] | they supersede what they have removed |
//!
//! Invariant: a store that was unused for a grace period serves nothing until a peer with data has
//! responded, and no replicated bucket until its gap is closed.

use std::time::Duration;

use super::recovery::{Gap, Recovery};
use crate::cluster_version::{ClusterVersion, Format};
use crate::id::NodeId;
use crate::limits::RESTORED_MS;
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::reap::HorizonResponse;
use crate::repair::reap::age::{AgeCheck, SetBack};
use crate::time::{Mono, WallMs};

/// What is known about the age of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataStatus {
    /// It may contain deleted values, and must not be served.
    Unverified,
    /// It is served, but some peer has yet to respond. Its last-use time must not advance.
    Checking,
    /// It is a snapshot that was kept. No peer may discard a newer one in its favour.
    Restored,
    Verified,
}

impl DataStatus {
    /// True if every peer has responded.
    pub fn is_checked(self) -> bool {
        matches!(self, Self::Restored | Self::Verified)
    }
}

/// The times that a store has noted. It has none if it is empty, or if an earlier release has used
/// it last.
#[derive(Debug, Clone, Copy, Default)]
pub struct UseTimes {
    pub in_use: Option<WallMs>,
    /// Later than `in_use` if it has served while it was [`DataStatus::Checking`].
    pub served: Option<WallMs>,
    pub set_back: Option<SetBack>,
}

/// See [the module](self).
#[derive(Debug)]
pub struct RestoreCheck {
    age: Option<AgeCheck>,
    responses: Vec<HorizonResponse>,
    restored_until: Mono,
    grace_ms: Option<u64>,
    set_back: Option<SetBack>,
}

impl RestoreCheck {
    /// Begins the check of the store of `me`. Also returns the gap that the store must note.
    pub fn start(
        me: NodeId,
        times: UseTimes,
        recovery: &Recovery,
        view: &ClusterView,
        now: WallMs,
    ) -> (Self, Option<Gap>) {
        let has_spread = view.cluster_version().allows(Format::SettledMerges);
        let set_back = times.set_back.filter(|_| has_spread && times.in_use.is_some());
        let corrected = set_back.map(|it| it.in_use);
        let served = corrected.or(times.served).or(times.in_use);
        let age = corrected.or(times.in_use).and_then(|in_use| AgeCheck::start(me, in_use, now));
        let age = age.zip(served).map(|(age, served)| age.served_until(served));
        let check = Self {
            age,
            responses: Vec::new(),
            restored_until: Mono(0),
            grace_ms: recovery.grace_ms,
            set_back,
        };
        (check, recovery.gap_at_start(view, served, now))
    }

    /// The peers to ask for their horizon.
    pub fn open(&self, view: &ClusterView) -> Vec<NodeId> {
        self.age.as_ref().map_or_else(Vec::new, |age| age.open(view))
    }

    /// Takes the response of `peer`. Returns true if the store, its hints and its gap must be
    /// discarded, which ends the check.
    #[must_use]
    pub fn on_response(
        &mut self,
        peer: NodeId,
        response: HorizonResponse,
        view: &ClusterView,
        now: WallMs,
    ) -> bool {
        let response = self.set_back.map_or(response, |it| it.evidence(response));
        let responses = &mut self.responses;
        let is_outdated = |age: &mut AgeCheck| {
            if !response.is_damaged {
                responses.push(response);
            }
            age.on_horizon(peer, response, now) || age.should_rebuild(view, responses, now)
        };
        self.age.take_if(is_outdated).is_some()
    }

    /// See [`HorizonResponse::is_checked`]. Call it after [`Self::conclude`].
    pub fn can_vouch(&self, view: &ClusterView, mono: Mono) -> bool {
        mono >= self.restored_until
            && self.age.as_ref().is_none_or(|age| age.awaits_only_damaged(view))
    }

    /// Ends a round of requests.
    pub fn conclude(&mut self, view: &ClusterView, mono: Mono, wall: WallMs) -> DataStatus {
        if self.age.as_ref().is_some_and(|age| age.has_missed_round(&self.responses, wall)) {
            self.restored_until = mono.plus(Duration::from_millis(RESTORED_MS));
        }
        self.age.take_if(|age| age.open(view).is_empty());
        match &self.age {
            Some(age) if age.must_wait(view, self.grace_ms) => DataStatus::Unverified,
            Some(_) => DataStatus::Checking,
            None if mono < self.restored_until => DataStatus::Restored,
            None => DataStatus::Verified,
        }
    }
}

/// The peers from which the store of `me` [inherits](crate::repair::reap::spread::inherited), if it has no
/// `spread_by`. `None` under cluster version 7, and while rounds leave the node out.
pub fn sources_of_spread(me: NodeId, view: &ClusterView) -> Option<Vec<NodeId>> {
    let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
    let (own, peers): (Vec<NodeId>, Vec<NodeId>) = nodes.partition(|node| *node == me);
    (view.cluster_version().allows(Format::SettledMerges) && !own.is_empty()).then_some(peers)
}

/// True if a store that has known cluster version `known` so far is older than every announcement, and
/// takes the earliest time as its `spread_by` before it notes the version of `view`. Otherwise no store
/// would have one if a host died just after the founding or the finalization.
pub fn predates_announcements(
    known: ClusterVersion,
    view: &ClusterView,
    is_founder: bool,
    has_data: bool,
) -> bool {
    !known.allows(Format::SettledMerges)
        && view.cluster_version().allows(Format::SettledMerges)
        && (is_founder || has_data)
}
