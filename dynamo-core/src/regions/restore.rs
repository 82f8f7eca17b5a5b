//! The check of a store that may have been restored from a snapshot, from its start until it is
//! known to hold no deleted values. Both the storage node and the simulation drive it.
//!
//! | who knows of the removals that it has missed | check | outcome |
//! |---|---|---|
//! | the other hosts | [`AgeCheck`] | the store is discarded, and rebuilt |
//! | only hosts that its ring lacked | [`Pauses`] | the same |
//! | only other regions | [`Gap`] | they supersede what they have removed |
//!
//! Invariants:
//! - A store that was unused for a grace period serves nothing until a peer with data has responded, and no
//!   replicated bucket until its gap is closed.
//! - A store gives records to a node only after that node has told its horizon. So what restored hosts serve
//!   while they are alone does not reach a host with current data. A new store that only such hosts have
//!   filled takes over their [last-use time](inherited_last_use).
//! - Until all nodes of the ring have responded, an answer lasts only [`AGE_ANSWER_LIFETIME`], and an outdated store passes
//!   its proof on for as long before it is discarded. After a wipe, the [new store waits](wait_of_empty_store)
//!   instead. So the answers of a store never admit the one that replaces it.
//! - The check trusts nothing that comes with the snapshot. Its ring may lack nodes, so the store remembers its
//!   pauses. Its clock may be wrong, so only the cluster's time can show that no check is needed.
//! - A node that joins later waits for that time only if the ring is large enough to have one. In a smaller
//!   ring it is compared at once, unless its own clock would give another result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::recovery::{Gap, Recovery};
use crate::cluster_version::ClusterVersion;
use crate::id::{NodeId, StoreId};
use crate::limits::{AGE_ANSWER_LIFETIME, RESTORED_MS};
use crate::membership::cluster_view::ClusterView;
use crate::membership::host_status::is_too_small;
use crate::repair::messages::reap::HorizonResponse;
use crate::repair::reap::age::{AgeCheck, SetBack, is_note_due};
use crate::repair::reap::pauses::{Pause, Pauses};
use crate::repair::reap::spread::{
    inherited, inherited_future_use, inherited_last_use, inherited_pause,
};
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

/// The times that a store has noted. It has none if it has no partition, record or hint, or if an earlier release has used
/// it last.
#[derive(Debug, Clone, Default)]
pub struct UseTimes {
    pub in_use: Option<WallMs>,
    /// Later than `in_use` if it has served while it was [`DataStatus::Checking`].
    pub served: Option<WallMs>,
    pub set_back: Option<SetBack>,
    /// Even a store without the other times may have these.
    pub pauses: Pauses,
}

/// What a new store takes over from its peers. It must note these durably, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inheritance {
    pub last_use: Option<InheritedUse>,
    pub pauses: Option<Pauses>,
    pub spread_by: WallMs,
}

/// The last-use time of a new store, if that is not the present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InheritedUse {
    /// All its sources may be snapshots. These are its [`UseTimes`].
    Unchecked { in_use: WallMs, served: WallMs },
    /// The cluster's time was set back from this one.
    Future(WallMs),
}

/// The clocks of a process at one moment.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    pub mono: Mono,
    pub wall: WallMs,
    /// False while `wall` may be from the unchecked clock of the host.
    pub is_cluster_time: bool,
}

/// See [the module](self). The default is the check of a store that cannot be a snapshot.
#[derive(Debug, Default)]
pub struct RestoreCheck {
    age: Option<AgeCheck>,
    pauses: Pauses,
    /// True if a node of the last ring has yet to be compared with the pauses.
    awaits_node: bool,
    /// The time of the start, until the cluster's time has dated it.
    undated_start: Option<Mono>,
    /// True once all nodes of a ring have responded.
    is_complete: bool,
    responses: BTreeMap<NodeId, HorizonResponse>,
    /// The end of the lifetime of each peer's last answer.
    admitted_until: BTreeMap<NodeId, Mono>,
    /// The response that has shown the store to be too old.
    proof: Option<HorizonResponse>,
    /// The latest `spread_by` of the store.
    told: Option<WallMs>,
    restored_until: Mono,
    grace_ms: Option<u64>,
    set_back: Option<SetBack>,
    me: Option<NodeId>,
    /// A recent time of the cluster, and the nodes that the store knew then.
    last_seen: Option<(WallMs, BTreeSet<NodeId>)>,
}

impl RestoreCheck {
    /// Begins the check of the store of `me`. Also returns the gap that the store must note.
    pub fn start(
        me: NodeId,
        times: UseTimes,
        recovery: &Recovery,
        view: &ClusterView,
        now: ClockReading,
    ) -> (Self, Option<Gap>) {
        let set_back = times.set_back.filter(|_| times.in_use.is_some());
        let corrected = set_back.map(|it| it.in_use);
        let served = corrected.or(times.served).or(times.in_use);
        let age = corrected.or(times.in_use).map(|in_use| AgeCheck::new(me, in_use, now.wall));
        let mut check = Self {
            age: age.zip(served).map(|(age, served)| age.served_until(served)),
            pauses: times.pauses,
            undated_start: Some(now.mono),
            grace_ms: recovery.grace_ms,
            set_back,
            me: Some(me),
            ..Self::default()
        };
        check.date_start(now);
        (check, recovery.gap_at_start(view, served, now.wall))
    }

    fn date_start(&mut self, now: ClockReading) {
        let (Some(age), Some(start)) = (&mut self.age, self.undated_start) else { return };
        let passed_ms = u64::try_from(now.mono.since(start).as_millis()).unwrap_or(u64::MAX);
        age.set_start(WallMs(now.wall.0.saturating_sub(passed_ms)));
        if now.is_cluster_time {
            self.undated_start = None;
            self.age.take_if(|age| age.is_recent());
        }
    }

    /// Notes a long step of the cluster's time as a pause. Restored hosts may have begun with the time of
    /// their snapshot, and have confirmed it to each other.
    fn note_step(&mut self, view: &ClusterView, now: ClockReading) {
        let last = self.last_seen.as_ref().map(|(time, _)| *time).filter(|time| *time <= now.wall);
        let Some(me) = self.me.filter(|_| now.is_cluster_time && is_note_due(last, now.wall))
        else {
            return;
        };
        let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
        let seen = (now.wall, nodes.chain([me]).collect());
        if let Some((from, mut known)) = self.last_seen.replace(seen) {
            known.retain(|node| self.pauses.has_compared(*node));
            self.pauses.add(Pause { from, until: now.wall }, known);
        }
    }

    /// The comparison of the times, while it decides the status of the store.
    fn pending(&self) -> Option<&AgeCheck> {
        self.age.as_ref().filter(|_| !self.is_complete)
    }

    /// The peers to ask for their horizon. An unconfirmed store asks all of them again and again.
    pub fn open(&self, me: NodeId, view: &ClusterView) -> Vec<NodeId> {
        if self.proof.is_some() {
            return Vec::new();
        }
        let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
        let asks_all = self.pending().is_some() || self.pauses.awaits_node(view);
        nodes.filter(|node| *node != me && (asks_all || !self.has_answered(*node))).collect()
    }

    fn has_answered(&self, peer: NodeId) -> bool {
        self.age.as_ref().is_none_or(|age| age.has_answered(peer)) && self.pauses.has_compared(peer)
    }

    /// True if the store may give records to `peer`. While it is unconfirmed, a new store must first inherit
    /// either its last-use time, or the proof against it.
    pub fn may_share_with(&self, peer: NodeId, now: Mono) -> bool {
        let is_admitted = || self.admitted_until.get(&peer).is_some_and(|until| now < *until);
        let is_confirmed = self.pending().is_none() && !self.awaits_node;
        self.proof.is_none() && self.has_answered(peer) && (is_confirmed || is_admitted())
    }

    /// True if the store may give records to any node, whatever its ring.
    pub fn is_over(&self) -> bool {
        self.age.is_none() && self.pauses.is_empty() && self.proof.is_none()
    }

    /// All pauses, including that before this start. They must be on disk before the last-use time advances.
    pub fn pauses(&self) -> Pauses {
        let mut pauses = self.pauses.clone();
        if let Some(age) = &self.age {
            pauses.add(age.pause(), age.answered().clone());
        }
        pauses
    }

    /// See [`HorizonResponse::paused`].
    pub fn paused(&self) -> Option<Pause> {
        Pause::covering(self.pauses().iter())
    }

    /// Lets the new store of `me` take over what its peers know of earlier removals. `responses` are from some
    /// of its [`sources_of_spread`]. `None` if it must ask again.
    pub fn inherit(
        &mut self,
        me: NodeId,
        responses: &[HorizonResponse],
        recovery: &Recovery,
        view: &ClusterView,
        now: ClockReading,
    ) -> Option<Inheritance> {
        let spread_by = inherited(responses, sources_of_spread(me, view)?.len(), now.wall)?;
        let last_use = if let Some(in_use) = inherited_last_use(responses) {
            let served = now.wall;
            let times =
                UseTimes { in_use: Some(in_use), served: Some(served), ..UseTimes::default() };
            *self = Self::start(me, times, recovery, view, now).0;
            Some(InheritedUse::Unchecked { in_use, served })
        } else {
            // Only a checked store may advance its last-use time.
            let is_checked = self.conclude(view, now).is_checked();
            inherited_future_use(responses, now.wall)
                .filter(|_| is_checked)
                .map(InheritedUse::Future)
        };
        let pauses = inherited_pause(responses).map(|pause| {
            self.pauses.add(pause, BTreeSet::from([me]));
            self.conclude(view, now);
            self.pauses()
        });
        Some(Inheritance { last_use, pauses, spread_by })
    }

    /// The last-use time, while the store serves although some node has yet to respond. After the time was set
    /// back, no other store could compare it with a horizon.
    pub fn unchecked_since(&self) -> Option<WallMs> {
        self.pending().map(|age| age.pause().from).filter(|_| self.set_back.is_none())
    }

    /// The response that has shown the store to be too old. The store, its hints and its gap must be discarded.
    /// Until then it gives these times as its own, so that the hosts that were restored with it learn of them.
    pub fn proof(&self) -> Option<HorizonResponse> {
        self.proof
    }

    /// Takes a `spread_by` of the store. Call it before a peer can learn that time from the store.
    pub fn on_spread(&mut self, told: Option<WallMs>) {
        self.told = self.told.max(told);
        self.pauses.forget_before(self.told);
    }

    /// True if the store may take part in a round. That would raise the horizons of the nodes of `view`, so
    /// each must have told its own before.
    pub fn may_reap(&self, view: &ClusterView) -> bool {
        self.proof.is_none()
            && self.age.as_ref().is_none_or(|age| age.open(view).is_empty())
            && !self.pauses.awaits_node(view)
    }

    /// Takes the response of `peer`, which may become the [proof](Self::proof). `now` is the time of the
    /// question, because the process may have been paused since.
    pub fn on_response(
        &mut self,
        peer: NodeId,
        response: HorizonResponse,
        view: &ClusterView,
        now: ClockReading,
    ) {
        self.date_start(now);
        let response = self.set_back.map_or(response, |it| it.evidence(response));
        let depends_on_clock = |age: &AgeCheck| age.depends_on_clock(response, now.wall);
        let can_date = !is_too_small(view.members().count());
        let needs_date = |age: &AgeCheck| can_date && self.is_complete && !age.has_answered(peer);
        let is_undecided = |age| (!now.is_cluster_time && depends_on_clock(age)) || needs_date(age);
        if self.age.as_ref().is_some_and(is_undecided) {
            // Either clock may be the wrong one, so the peer is asked again.
            return;
        }
        if response.is_damaged || response.is_uninformed {
            self.admitted_until.remove(&peer);
        } else {
            self.admitted_until.insert(peer, now.mono.plus(AGE_ANSWER_LIFETIME));
        }
        // While a node is awaited, the others may learn of a removal from it.
        let pauses = if self.is_complete { self.pauses() } else { self.pauses.clone() };
        let is_open = !pauses.has_compared(peer) || pauses.awaits_node(view);
        let has_missed = is_open && pauses.is_proof(response, self.told);
        if self.is_too_old(peer, response, view, now.wall) || has_missed {
            self.proof.get_or_insert(response);
        } else if !response.is_damaged {
            self.pauses.on_compared(peer);
        }
    }

    /// Passes `response` to the age check. Once that is complete, only the pauses count.
    fn is_too_old(
        &mut self,
        peer: NodeId,
        response: HorizonResponse,
        view: &ClusterView,
        now: WallMs,
    ) -> bool {
        let Some(age) = &mut self.age else { return false };
        if !response.is_damaged {
            self.responses.insert(peer, response);
        }
        let responses = Vec::from_iter(self.responses.values().copied());
        let is_too_old =
            age.on_horizon(peer, response) || age.should_rebuild(view, &responses, now);
        is_too_old && !self.is_complete
    }

    /// See [`HorizonResponse::is_checked`]. Call it after [`Self::conclude`].
    pub fn can_vouch(&self, view: &ClusterView, mono: Mono) -> bool {
        mono >= self.restored_until
            && self.proof.is_none()
            && self.pending().is_none_or(|age| age.is_recent() || age.awaits_only_damaged(view))
    }

    /// The status after the responses so far.
    pub fn conclude(&mut self, view: &ClusterView, now: ClockReading) -> DataStatus {
        self.date_start(now);
        self.note_step(view, now);
        let responses = || Vec::from_iter(self.responses.values().copied());
        if self.pending().is_some_and(|age| age.has_missed_round(&responses())) {
            self.restored_until = now.mono.plus(Duration::from_millis(RESTORED_MS));
        }
        self.is_complete |= self.age.as_ref().is_some_and(|age| age.open(view).is_empty());
        // Until the start is dated, the end of the pause may change.
        if self.is_complete && self.undated_start.is_none() {
            self.pauses = self.pauses();
            self.age = None;
        }
        self.awaits_node = self.pauses.awaits_node(view);
        match self.pending() {
            _ if self.proof.is_some() => DataStatus::Unverified,
            Some(age) if age.must_wait(view, self.grace_ms) => DataStatus::Unverified,
            Some(_) => DataStatus::Checking,
            None if now.mono < self.restored_until => DataStatus::Restored,
            None => DataStatus::Verified,
        }
    }
}

/// The peers from which the store of `me` [inherits](RestoreCheck::inherit), if it has no
/// `spread_by`. `None` while rounds leave the node out.
pub fn sources_of_spread(me: NodeId, view: &ClusterView) -> Option<Vec<NodeId>> {
    let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
    let (own, peers): (Vec<NodeId>, Vec<NodeId>) = nodes.partition(|node| *node == me);
    (!own.is_empty()).then_some(peers)
}

/// The time from the start of its process in which an empty `store` takes no records, because a snapshot may
/// still rely on an answer of the store that it has replaced. `view` is the first ring, once there is one.
pub fn wait_of_empty_store(me: NodeId, store: StoreId, view: Option<&ClusterView>) -> Duration {
    let may_replace = view.is_none_or(|view| {
        sources_of_spread(me, view).is_some_and(|peers| !peers.is_empty())
            && !view.is_founding_store(me, store)
    });
    if may_replace { AGE_ANSWER_LIFETIME } else { Duration::ZERO }
}

/// True if a store that has known cluster version `known` so far is older than every announcement, and
/// takes the earliest time as its `spread_by` before it notes a later version. Otherwise no store would have
/// one if a host died just after the founding, or after the [upgrade](crate::operators::cold_upgrade).
pub fn predates_announcements(known: ClusterVersion, is_founder: bool, has_data: bool) -> bool {
    known < ClusterVersion::V0_10 && (is_founder || has_data)
}
