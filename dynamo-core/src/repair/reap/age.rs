//! Detects a store that was restored from an old snapshot.
//!
//! A tombstone or expired record is reaped only after every node has responded, so a node that was
//! merely down has missed no removal. A restored store may hold a value whose tombstone has been
//! reaped, and would resurrect it. Two persisted timestamps distinguish these cases:
//!
//! - *in use*: the store notes the time now and then, and before it answers for a removal;
//! - *horizon*: the latest time at which a reaped record was deleted or expired.
//!
//! A reaped record was deleted or expired at least one grace period before the round. No horizon is
//! therefore later than the last-use time of a store that took part. If a horizon is later, that
//! store has lost at least its last day.
//!
//! A snapshot from after the horizon can still lack a tombstone, if its node was lagging then. So
//! every node also knows by when the reaped records had [spread](super::spread),
//! and that time counts like a horizon. For the cases that this does not cover, a store that has missed
//! any round is rebuilt too, provided that the peers have all its data.
//!
//! The last-use time never goes back, or a store could be taken for older than a horizon that it has
//! seen. After the cluster's time was set back, it therefore says nothing of a snapshot. The store then
//! notes the [right time](SetBack) too, until that has caught up.
//!
//! A peer with a damaged store is asked until that opens or is set aside, because it may know of a
//! removal. But it does not keep this store from vouching, or the two would wait for each other.

use std::collections::BTreeSet;
use std::time::Duration;

use super::pauses::Pause;
use crate::id::NodeId;
use crate::limits::{
    AGE_CHECK_REBUILD_MS, CLOCKS_AGREE_MS, IN_USE_INTERVAL_MS, REAP_ROUND_MS_MAX,
    TOMBSTONE_GRACE_MS_DEFAULT, TOMBSTONE_GRACE_MS_MIN,
};
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::reap::HorizonResponse;
use crate::time::WallMs;

/// The state of a store whose last-use time is in the future.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetBack {
    /// The time at which it was last in use, by the corrected clock.
    pub in_use: WallMs,
    /// The last `spread_by` that it was told.
    pub spread_by: Option<WallMs>,
}

impl SetBack {
    /// True if a store with the last-use time `in_use`, which has last `noted` the right time, must note `now`.
    pub fn is_due(in_use: WallMs, noted: Option<WallMs>, now: WallMs) -> bool {
        in_use.since(now) > Duration::from_millis(CLOCKS_AGREE_MS)
            && is_note_due(noted.filter(|noted| *noted <= now), now)
    }

    /// The part of `response` that is evidence against the store: a `spread_by` which it was not told. The
    /// other times may be from the wrong clock.
    pub fn evidence(self, response: HorizonResponse) -> HorizonResponse {
        let spread_by = response.spread_by.filter(|time| Some(*time) != self.spread_by);
        HorizonResponse { horizon: None, reaped_at: None, spread_by, ..response }
    }
}

/// The comparison of a store's last-use time with the horizons of its peers.
#[derive(Debug, Clone)]
pub struct AgeCheck {
    in_use: WallMs,
    served: WallMs,
    started: WallMs,
    /// Includes the node itself.
    answered: BTreeSet<NodeId>,
    /// The peers that have reported a damaged store.
    damaged: BTreeSet<NodeId>,
    /// True if a peer has responded that would know of a removal.
    has_informed_peer: bool,
}

impl AgeCheck {
    /// The check for the store of `me`, which was last used at `in_use`, and has `started` again.
    pub fn new(me: NodeId, in_use: WallMs, started: WallMs) -> Self {
        Self {
            in_use,
            served: in_use,
            started,
            answered: BTreeSet::from([me]),
            damaged: BTreeSet::new(),
            has_informed_peer: false,
        }
    }

    /// Counts the store as unused only from `served`. The last-use time does not advance while a
    /// peer has yet to respond, although the store may serve for weeks meanwhile.
    #[must_use]
    pub fn served_until(self, served: WallMs) -> Self {
        Self { served: served.max(self.in_use), ..self }
    }

    pub fn pause(&self) -> Pause {
        Pause { from: self.in_use, until: self.started }
    }

    pub fn answered(&self) -> &BTreeSet<NodeId> {
        &self.answered
    }

    /// Corrects the time of the start. A store that has begun to serve does not [wait](Self::must_wait)
    /// because of a later one: a clock that steps forward looks the same as one that was slow.
    pub fn set_start(&mut self, started: WallMs) {
        self.served = self.served.plus(started.since(self.started));
        self.started = started;
    }

    /// True if the pause was so short that no record can have been deleted or expired, and then reaped.
    pub fn is_recent(&self) -> bool {
        self.in_use.0.abs_diff(self.started.0) < TOMBSTONE_GRACE_MS_MIN
    }

    pub fn has_answered(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// The nodes that must still tell their horizon.
    pub fn open(&self, view: &ClusterView) -> Vec<NodeId> {
        let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
        nodes.filter(|node| !self.has_answered(*node)).collect()
    }

    /// True if only peers with a damaged store must still tell their horizon.
    pub fn awaits_only_damaged(&self, view: &ClusterView) -> bool {
        self.open(view).iter().all(|node| self.damaged.contains(node))
    }

    /// True if the store must not serve its data yet: it was unused for a whole grace period, and
    /// no peer has responded that would know of a removal. Waiting for all peers would let one dead host
    /// stop a cold start.
    pub fn must_wait(&self, view: &ClusterView, grace_ms: Option<u64>) -> bool {
        self.started.0.saturating_sub(self.served.0)
            >= grace_ms.unwrap_or(TOMBSTONE_GRACE_MS_DEFAULT)
            && !self.has_informed_peer
            && !self.open(view).is_empty()
    }

    /// Takes the horizon of `node`. Returns true if it proves the store too old. A horizon after the
    /// start comes from a wrong clock, and proves nothing.
    #[must_use]
    pub fn on_horizon(&mut self, node: NodeId, response: HorizonResponse) -> bool {
        if response.is_damaged {
            self.damaged.insert(node);
            return false;
        }
        self.answered.insert(node);
        self.has_informed_peer |= !response.is_empty && !response.is_uninformed;
        self.has_missed(response, self.started)
    }

    /// True if `response` proves nothing at `now`, but would by the clock of its sender.
    pub fn depends_on_clock(&self, response: HorizonResponse, now: WallMs) -> bool {
        let lead = response.clock.unwrap_or(now).since(now);
        !self.has_missed(response, self.started)
            && self.has_missed(response, self.started.plus(lead))
    }

    fn has_missed(&self, response: HorizonResponse, started: WallMs) -> bool {
        let mut horizons = [response.horizon, response.spread_by].into_iter().flatten();
        horizons.any(|horizon| self.in_use < horizon && horizon <= started)
    }

    /// True if a peer has reaped without this store, which is therefore a snapshot.
    pub fn has_missed_round(&self, responses: &[HorizonResponse]) -> bool {
        let missed = self.in_use.plus(Duration::from_millis(REAP_ROUND_MS_MAX))..=self.started;
        responses.iter().filter_map(|peer| peer.reaped_at).any(|at| missed.contains(&at))
    }

    /// True if the store has missed a round of reaping, and rebuilding it loses nothing: all peers
    /// are complete, and every bucket has another replica. `responses` has one entry per peer.
    pub fn should_rebuild(
        &self,
        view: &ClusterView,
        responses: &[HorizonResponse],
        now: WallMs,
    ) -> bool {
        let nodes = view.nodes().filter(|node| node.status.may_hold()).count();
        self.has_missed_round(responses)
            && responses.iter().filter(|peer| peer.is_complete).count() + 1 == nodes
            && !view.copies().contains(&1)
            && now.since(self.started) < Duration::from_millis(AGE_CHECK_REBUILD_MS)
    }
}

/// True if a store that last noted `in_use` must note `now`.
pub fn is_note_due(in_use: Option<WallMs>, now: WallMs) -> bool {
    in_use.is_none_or(|noted| now.since(noted) >= Duration::from_millis(IN_USE_INTERVAL_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    #[test]
    fn a_store_is_too_old_if_a_record_has_died_and_gone_since_its_last_use() {
        let (in_use, now) = (WallMs(10 * DAY), WallMs(40 * DAY));
        let is_too_old = |horizon: Option<u64>| {
            let mut check = AgeCheck::new(NodeId(1), in_use, now);
            let response = HorizonResponse { horizon: horizon.map(WallMs), ..Default::default() };
            check.on_horizon(NodeId(2), response)
        };
        assert!(is_too_old(Some(10 * DAY + 1)));
        assert!(!is_too_old(Some(9 * DAY)), "the node was away, and nothing was removed meanwhile");
        assert!(!is_too_old(None));
        assert!(!is_too_old(Some(400 * DAY)), "a wrong clock");
        assert!(AgeCheck::new(NodeId(1), in_use, WallMs(10 * DAY + 60_000)).is_recent());
    }

    #[test]
    fn times_from_a_wrong_clock_prove_nothing_against_a_store_that_was_set_back() {
        let (wrong, now) = (Some(WallMs(20 * DAY)), WallMs(40 * DAY));
        let store = SetBack { in_use: WallMs(10 * DAY), spread_by: wrong };
        let is_too_old = |spread_by| {
            let response = HorizonResponse {
                horizon: wrong,
                reaped_at: wrong,
                spread_by,
                ..Default::default()
            };
            let mut check = AgeCheck::new(NodeId(1), store.in_use, now);
            check.on_horizon(NodeId(2), store.evidence(response))
        };
        assert!(!is_too_old(wrong) && !is_too_old(Some(WallMs(9 * DAY))));
        assert!(is_too_old(Some(WallMs(11 * DAY))));
    }

    #[test]
    fn any_step_back_beyond_the_skew_of_clocks_is_noted() {
        let is_due = |lead| SetBack::is_due(WallMs(DAY + lead), None, WallMs(DAY));
        assert!(is_due(CLOCKS_AGREE_MS + 1) && !is_due(CLOCKS_AGREE_MS));
    }

    #[test]
    fn the_time_in_use_is_never_a_grace_period_old() {
        let noted = Some(WallMs(DAY));
        assert!(is_note_due(None, WallMs(DAY)));
        assert!(!is_note_due(noted, WallMs(DAY + 1)) && !is_note_due(noted, WallMs(0)));
        assert!(is_note_due(noted, WallMs(DAY + TOMBSTONE_GRACE_MS_MIN / 2)));
    }
}
