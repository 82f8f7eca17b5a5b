//! Decides whether a get succeeds, fails or keeps waiting, given the replies so far.

use super::{GetFailureKind, GetOp};
use crate::id::NodeId;
use crate::requests::quorum::tally::{Open, Tally};
use crate::time::Mono;

pub(super) enum GetDecision {
    Answer,
    Fail(GetFailureKind),
}

impl GetOp {
    pub(super) fn verdict(&self, now: Mono) -> Option<GetDecision> {
        let decision = self.verdict_in_own_ring(now)?;
        let is_short = |tally: Tally| tally.primaries() < self.pr;
        match decision {
            GetDecision::Answer if self.discounted(&self.confirmed).is_some_and(is_short) => {
                if now >= self.deadline {
                    return Some(GetDecision::Fail(GetFailureKind::Deadline));
                }
                let failure = GetDecision::Fail(GetFailureKind::QuorumUnavailable);
                (!self.participants.is_waiting()).then_some(failure)
            }
            decision => Some(decision),
        }
    }

    /// `tally` without the primaries whose own rings lack a quorum, if there are any.
    pub(super) fn discounted(&self, tally: &Tally) -> Option<Tally> {
        self.other_rings.discount(tally, |node| self.has_replied(node))
    }

    fn has_replied(&self, node: NodeId) -> bool {
        self.participants.answers().any(|(from, _, _)| from == node)
    }

    fn verdict_in_own_ring(&self, now: Mono) -> Option<GetDecision> {
        let late = now >= self.deadline;
        let claims = self.claim_replies.is_some();
        let waits_for_all = ((self.explain || claims) && self.participants.is_waiting_patiently())
            || (self.lookup_until.is_some() && self.participants.is_waiting())
            || self.waits_for_primaries();
        let has_found_put = || self.applied.iter().any(|put| put.is_within(self.merged.clock()));
        // Only one replica may know that the put has succeeded.
        if waits_for_all && !late && (claims || !has_found_put()) {
            return None;
        }
        let counted = self.counted();
        if counted.is_reached() {
            return self.verdict_of_quorum(late);
        }
        let possible = counted.is_possible(|place| self.open(place));
        let replied = self.replied.is_reached();
        if possible && !late && !replied {
            return None;
        }
        // A write must not need more than its put: any replies make up its sloppy quorum.
        if !(self.is_for_write && self.notfound_ok) && self.has_value() {
            return match (possible, late) {
                (false, _) => Some(GetDecision::Fail(GetFailureKind::QuorumUnavailable)),
                (true, true) => Some(GetDecision::Fail(GetFailureKind::Deadline)),
                (true, false) => None,
            };
        }
        if self.notfound_ok && replied && (late || !self.participants.is_waiting_patiently()) {
            return Some(GetDecision::Answer);
        }
        let may_reply = self.replied.is_possible(|place| self.open(place));
        if late {
            let kind = match (replied, may_reply) {
                (true, _) => GetFailureKind::AbsenceUnconfirmed,
                (false, true) => GetFailureKind::Deadline,
                (false, false) => GetFailureKind::QuorumUnavailable,
            };
            return Some(GetDecision::Fail(kind));
        }
        if possible || (self.notfound_ok && may_reply) {
            return None;
        }
        let unconfirmed = GetFailureKind::AbsenceUnconfirmed;
        let kind = if may_reply { unconfirmed } else { GetFailureKind::QuorumUnavailable };
        Some(GetDecision::Fail(kind))
    }

    fn waits_for_primaries(&self) -> bool {
        let may_reply = |place: &NodeId| self.open(*place).itself;
        let lacks_grants = || self.grants().is_some_and(|it| !it.has_majority && !it.is_busy);
        self.primaries_until.is_some()
            && self.participants.places().iter().any(may_reply)
            && (self.missing_primaries() > 0 || lacks_grants())
    }

    /// The number of primaries that a quorum without fallbacks still lacks.
    pub(super) fn missing_primaries(&self) -> u8 {
        self.replicas.readers_needed(self.r).saturating_sub(self.confirmed.primaries())
    }

    /// The verdict once enough replies count. While the partition moves, a write may be only on
    /// nodes whose replies do not.
    fn verdict_of_quorum(&self, late: bool) -> Option<GetDecision> {
        let is_heard = |r| self.replicas.is_heard(r, |node| self.has_replied(node));
        if self.replicas.is_at_rest() || is_heard(self.r.max(self.pr)) {
            return Some(GetDecision::Answer);
        }
        let is_sloppy_enough = self.replied.is_reached() && (self.pr == 0 || is_heard(self.pr));
        let kind = match (!self.notfound_ok && !self.has_value(), is_sloppy_enough) {
            (true, _) => GetFailureKind::AbsenceUnconfirmed,
            (false, false) if late => GetFailureKind::Deadline,
            (false, false) => GetFailureKind::QuorumUnavailable,
            (false, true) => {
                return (late || !self.participants.is_waiting_patiently())
                    .then_some(GetDecision::Answer);
            }
        };
        (late || !self.participants.is_waiting()).then_some(GetDecision::Fail(kind))
    }

    /// The replies that count. Once a value was found, they include fallbacks that have nothing,
    /// as in any sloppy quorum. Until then only replies that confirm absence count.
    pub(super) fn counted(&self) -> &Tally {
        if self.found != self.confirmed && self.has_value() { &self.found } else { &self.confirmed }
    }

    pub(super) fn open(&self, place: NodeId) -> Open {
        Open {
            itself: self.participants.is_node_open(place) && self.replicas.confirmable(place),
            stand_in: self.participants.is_place_open(place),
        }
    }
}
