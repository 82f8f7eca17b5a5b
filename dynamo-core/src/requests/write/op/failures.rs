//! What a write does after its read has failed, or the store has refused it.

use super::{Step, WriteOp};
use crate::limits::{TWIN_PAUSE_MAX, TWIN_PAUSE_MIN};
use crate::requests::quorum::{
    GetFailure, LocalFailure, Outcome, PutFailure, PutFailureKind, PutLookup,
};
use crate::requests::write::needs::Need;
use crate::requests::write::{
    Now, Outranked, OwnReplica, ReadNeeds, STORE_DEADLINE, WriteEffect, WriteFailure,
};
use crate::versions::apply::delete_wins;
use crate::versions::apply::put::PutRefusal;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::visible::read_context;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::lww::proposal::Round;

impl WriteOp {
    /// After a double click, a replica can know the other attempt just before it has stored that.
    pub(super) fn on_failed_read(&mut self, failure: GetFailure, now: Now) -> WriteEffect {
        let pause = (2 * self.twin_pause).max(TWIN_PAUSE_MIN);
        let has_time = pause <= TWIN_PAUSE_MAX && now.mono.plus(2 * pause) < self.plan.deadline;
        if !(failure.is_put_under_way && has_time) {
            return self.fail(WriteFailure::Read(failure));
        }
        self.release();
        self.twin_pause = pause;
        self.step = Step::Pause;
        WriteEffect::Pause(pause)
    }

    /// The store has refused the proposal. A put or delete gets only one more, so that must exceed a whole
    /// quorum. A change gets a third if a delete comes in between.
    pub(super) fn on_outranked(&mut self, stored: Rank, own: &mut impl OwnReplica) -> WriteEffect {
        if !self.is_in_round(Round::First) && !delete_wins::is_behind(&self.command, stored) {
            return self.fail(WriteFailure::Store(STORE_DEADLINE.to_owned()));
        }
        if self.need >= Need::Quorum {
            return self.report(stored, own);
        }
        let lookup = PutLookup {
            put: self.command.put_id,
            waits_for_all: false,
            is_optional: false,
            claim: None,
        };
        let needs = Need::Quorum.read(lookup, false, &self.plan);
        self.step = Step::ReadRank(stored);
        // With w = 1, any one replica is a quorum. A coordinator that is no replica must still ask one.
        WriteEffect::Read(ReadNeeds { explain: needs.explain && self.plan.w > 1, ..needs })
    }

    pub(super) fn report(&mut self, stored: Rank, own: &mut impl OwnReplica) -> WriteEffect {
        let deletes_all = self.is_delete() && self.command.context.is_none();
        let context = deletes_all.then(|| read_context(&own.record(), None)).flatten();
        let rank = context.iter().map(CausalContext::rank).fold(stored, Rank::join);
        self.fail(WriteFailure::Outranked(Outranked {
            rank: rank.join(self.rank_to_exceed),
            hinted: self.read_fallbacks,
            context: context.map(Box::new),
        }))
    }

    pub(super) fn on_refused(
        &mut self,
        failure: PutFailure,
        own: &mut impl OwnReplica,
    ) -> WriteEffect {
        let id = self.command.put_id;
        if failure.outcome == Outcome::Unknown {
            self.claimant.iter_mut().for_each(|claimant| claimant.keep());
            return self.fail(WriteFailure::Put(failure));
        }
        if self.has_found_nothing {
            let dot = AppliedPut::nothing_to_delete().dot;
            own.with_cache(|cache| cache.remove(id, self.plan.key, dot));
        }
        match failure.kind {
            PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Outranked(rank))) => {
                self.on_outranked(rank, own)
            }
            // If another attempt was acknowledged before that write, the next read finds it.
            PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Replaced(rank))) => {
                self.read_rank = rank;
                self.rank_to_exceed = self.rank_to_exceed.max(rank);
                self.read_again(own)
            }
            // A busy counter has outrun the context. Unless the next read finds another attempt, the
            // write is not acknowledged yet, and may delete all that is there.
            PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(_)))
                if self.has_found_context() =>
            {
                self.command.context = None;
                self.read_again(own)
            }
            // A replica that the read has not asked may have a record that takes the write.
            PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(_)))
                if !self.is_refusal_final =>
            {
                self.read(self.ask_all(id), own)
            }
            _ => self.fail(WriteFailure::Put(failure)),
        }
    }
}
