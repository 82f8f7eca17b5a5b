//! Decides whether a put succeeds, fails or keeps waiting, given the acknowledgements so far.

use super::{Local, Outcome, PutEffect, PutFailure, PutFailureKind, PutOp, PutOutcome};
use crate::requests::quorum::report::{ReplicaReport, Reported};
use crate::requests::quorum::tally::{Open, Tally, WriteGoal};
use crate::time::Mono;

impl PutOp {
    pub(super) fn conclude(&mut self, now: Mono, effects: &mut Vec<PutEffect>) {
        if self.concluded {
            return;
        }
        let tallies = || [&self.tally].into_iter().chain(self.claimed.as_ref().map(|it| &it.tally));
        let is_short = tallies().filter_map(|it| self.discounted(it)).any(|it| !it.is_reached());
        let kind = if self.minted && tallies().all(Tally::is_reached) && !is_short {
            effects.push(PutEffect::Answer(self.outcome()));
            self.concluded = true;
            return;
        } else if !self.is_possible() || (is_short && !self.participants.is_waiting()) {
            PutFailureKind::QuorumUnavailable
        } else if self.claimed.as_ref().is_some_and(|it| !it.is_possible(|at| self.open(at))) {
            PutFailureKind::Overtaken
        } else if now >= self.deadline {
            PutFailureKind::Deadline
        } else {
            return;
        };
        self.concluded = true;
        // The local write was started, so it may happen even if it was not reported yet.
        effects.push(PutEffect::Fail(self.failure(kind, Outcome::Unknown)));
    }

    /// `tally` without the primaries whose own rings lack a quorum, if there are any.
    fn discounted(&self, tally: &Tally) -> Option<Tally> {
        self.other_rings.discount(tally, |node| tally.by_itself(node))
    }

    pub(super) fn is_possible(&self) -> bool {
        let own_copy = self.w == WriteGoal::Any && self.pw == 0 && self.local == Local::Writing;
        own_copy || self.tally.is_possible(|place| self.open(place))
    }

    fn outcome(&self) -> PutOutcome {
        let hinted = self.participants.places().iter().filter(|place| {
            let by_stand_in = self.tally.is_filled(**place) && !self.tally.by_itself(**place);
            by_stand_in
                || (self.kept.contains(place) && !self.tally.is_filled(**place))
                || self.claimed.as_ref().is_some_and(|claimed| claimed.is_hinted(**place))
        });
        let least = self.tally.given_up().max(self.is_hinted.into());
        PutOutcome {
            acks: self.tally.acks(),
            asked: self.w.count(),
            primaries: self.tally.primaries(),
            n: self.n,
            hinted: u8::try_from(hinted.count()).unwrap_or(u8::MAX).max(least),
            replicas: self.reports(),
        }
    }

    /// A refusal before anything was written. If too few replicas are reachable, `got` is the
    /// number of those that are.
    pub(super) fn refusal(&self, kind: PutFailureKind) -> PutFailure {
        let failure = self.failure(kind, Outcome::NotApplied);
        if failure.kind != PutFailureKind::QuorumUnavailable {
            return failure;
        }
        let (required, got) = self.tally.prospects(|place| self.open(place));
        PutFailure { required, got, ..failure }
    }

    fn failure(&self, kind: PutFailureKind, outcome: Outcome) -> PutFailure {
        let claimed = self.claimed.as_ref().filter(|_| self.tally.is_reached());
        let lacking = claimed.map_or(&self.tally, |claimed| &claimed.tally);
        let tally = self.discounted(lacking).unwrap_or_else(|| lacking.clone());
        let (required, got) = tally.prospects(|_| Open::default());
        PutFailure { kind, outcome, required, got, replicas: self.reports() }
    }

    fn reports(&self) -> Vec<ReplicaReport> {
        self.participants.reports(|node| self.holders.contains(&node), |()| Reported::Acked)
    }
}
