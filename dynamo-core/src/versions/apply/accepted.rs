//! A write that has its dot, and the parts of its version that do not depend on its kind.

use std::sync::Arc;

use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::apply::merge::reconciled;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::apply::{delete_wins, growth};
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::tombstones;
use crate::versions::idempotency::cache::PutsOf;
use crate::versions::idempotency::duplicate::seen_by_duplicate;
use crate::versions::lww::proposal::Round;
use crate::versions::lww::reserve::retry_mark;
use crate::versions::record::expiry::{AskedExpiry, ExpiryOrigin};
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::provenance::Provenance;
use crate::versions::record::{Content, Record, Sibling};

/// A write that its coordinator has accepted.
pub(super) struct Accepted<'a> {
    /// The record before it.
    pub(super) local: &'a Record,
    pub(super) command: &'a PutCommand,
    pub(super) request: Fingerprint,
    pub(super) puts: PutsOf<'a>,
    /// The clock that it supersedes. At first, that is what its client has seen.
    pub(super) past: Dvv,
    pub(super) dot: Dot,
    pub(super) now: WallMs,
}

impl Accepted<'_> {
    /// The rank of its context.
    pub(super) fn shown(&self) -> Rank {
        self.command.context.as_ref().map(CausalContext::rank).unwrap_or_default()
    }

    /// Its time, as a stamp.
    pub(super) fn time(&self) -> Hlc {
        self.command.attempt.proposal.map_or_else(|| Hlc::at(self.now), |it| it.rank.stamp)
    }

    /// The rank of a version with this stamp, if it has no proposal.
    pub(super) fn rank_at(&self, stamp: Hlc) -> Rank {
        Rank { generation: delete_wins::of_write(self.local, self.command, stamp), stamp }
    }

    /// A rank above the context and the `superseded` versions, for a write without a proposal.
    pub(super) fn rank_above<'s>(&self, superseded: impl Iterator<Item = &'s Sibling>) -> Rank {
        let times = superseded.map(|version| version.stamp.max(version.renewed_at()));
        self.rank_at(Hlc::after(times.fold(self.shown().stamp, Hlc::max), self.now))
    }

    /// Supersedes the other versions of the puts that its client has seen.
    pub(super) fn supersede_duplicates(&mut self) {
        for duplicate in seen_by_duplicate(self.local, &self.past, self.puts) {
            self.past.insert(duplicate.dot, duplicate.stamp.wall());
        }
    }

    /// Supersedes the counters that its dot skips. They name only reaped versions, and would stay in the
    /// clock as a gap.
    pub(super) fn supersede_skipped_counters(&mut self) {
        let Dot { actor, counter } = self.dot;
        if counter > 1 && self.local.clock().highest(actor) == 0 {
            self.past.insert_up_to(actor, counter - 1, self.now);
        }
    }

    pub(super) fn provenance(&self) -> Provenance {
        Provenance { retried: self.retried(), ..Provenance::of(self.command.key) }
    }

    /// The provenance of a value or a tombstone.
    pub(super) fn plain_provenance(&self) -> Provenance {
        let is_hinted = self.command.is_hinted;
        let expiry = self.expiry_origin();
        Provenance { observed: self.observed(), is_hinted, expiry, ..self.provenance() }
    }

    /// The origin of the expiry that a put or touch gives a plain value.
    pub(super) fn expiry_origin(&self) -> Option<ExpiryOrigin> {
        let asked = self.command.deletes.hints.asked;
        asked.filter(|_| self.command.action != Action::Delete).map(AskedExpiry::origin)
    }

    /// What a tombstone records as [observed](tombstones). The clock in the context of a CRDT covers more
    /// than was shown.
    fn observed(&self) -> Option<Arc<Dvv>> {
        let observes = self.command.action == Action::Delete
            && self.command.context.as_ref().is_some_and(|context| context.seen.is_none())
            && !delete_wins::begins(self.command);
        observes.then(|| tombstones::observed(self.local, &self.past))
    }

    fn retried(&self) -> Option<WallMs> {
        let command = self.command;
        if command.reconciliation != Reconciliation::Lww {
            return None;
        }
        let may_differ = match command.attempt.proposal {
            // All attempts of one router have the same first proposal.
            Some(first) if first.round == Round::First => first.is_repeated,
            _ => command.attempt.is_retry,
        };
        let own = (may_differ && !command.action.is_edit()).then_some(self.now);
        let shown = command.context.as_ref().and_then(|context| context.retried);
        retry_mark(own, self.local.retried().max(shown), command.settled)
    }

    pub(super) fn version(&self, rank: Rank, provenance: Provenance, content: Content) -> Sibling {
        let Rank { generation, stamp } = rank;
        let put_id = self.command.put_id;
        Sibling { dot: self.dot, put_id, stamp, generation, provenance: Some(provenance), content }
    }

    /// Joins `version`, which supersedes [`Self::past`], with the record.
    pub(super) fn store(self, version: Sibling) -> Minted {
        let Self { local, command, request, past, dot, .. } = self;
        let delta = Record::new(past, [version]);
        let record = reconciled(local.sync(&delta), command.reconciliation);
        Minted { record, delta, dot, replayed: false, request, entries: 0, told: Vec::new() }
    }

    /// The same for a value or a tombstone, which must not take the record beyond its limits.
    pub(super) fn store_plain(self, version: Sibling) -> Result<Minted, PutRefusal> {
        let Self { local, now, .. } = self;
        let mut minted = self.store(version.with_clock(now));
        if minted.record.sibling_count() > 1 && growth::is_full(&minted.record) {
            growth::absorb_dead(local, minted.delta.clock_mut(), now);
            minted.record = local.sync(&minted.delta);
            if growth::outgrows_limits(local, &minted.record, now) {
                return Err(PutRefusal::TooManySiblings { record: Box::new(local.clone()) });
            }
        }
        Ok(minted)
    }
}
