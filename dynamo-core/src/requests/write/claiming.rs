//! The [claims](crate::versions::claims) of one attempt of a conditional write.
//!
//! Each read has a new claim. The write is stored only after a read whose claim a majority has granted. If the
//! key is busy, the attempt releases its claim, pauses for a random time, and reads again. It never releases a
//! claim under which it has made a version: the next writer must learn of that stamp.
//!
//! A write that the coordinator's own record would refuse reads without a claim first, so that it keeps no other waiting.
//!
//! If the last write wins, the stamp of the claim exceeds all that the read has found. It is the router's proposal
//! as long as that does, so the attempts of a write usually share their rank.
//!
//! A retry that finds an earlier attempt cannot tell from the record whether that was replaced, or has lost.
//! It succeeds if a replica remembers the success. Otherwise it needs a claim and a [proof](is_only_write).
//! An attempt that another region has stored needs none, because each region has its own winner.

use std::time::Duration;

use super::{Now, OwnReplica, WritePlan};
use crate::id::NodeId;
use crate::limits::{HEDGE_DELAY_MS_MIN, KEY_CLAIM_PAUSE_MS_MAX, KEY_CLAIM_TIME};
use crate::membership::buckets::quorums::majority;
use crate::params::Reconciliation;
use crate::requests::quorum::{GetFailure, GetOutcome, Grants};
use crate::time::Mono;
use crate::versions::apply::command::Action;
use crate::versions::claims::{Basis, ClaimId, HeldClaim, KeyClaim, Success};
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::lww::proposal::{Proposal, Round, Subject};
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::{Record, Sibling};

/// True if a write with this condition claims its key: only one of them can be right about one version.
pub(super) fn claims(action: &Action, condition: &Condition, plan: &WritePlan) -> bool {
    let is_exclusive = matches!(
        (action, condition),
        (Action::Put(_) | Action::Change(_), Condition::Matches(_) | Condition::Absent)
            | (Action::Delete, Condition::Matches(_) | Condition::Exists)
    );
    is_exclusive && plan.w.max(plan.pw) >= majority(plan.n)
}

/// A claim to release at these nodes, before the next effect is performed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub id: ClaimId,
    pub nodes: Vec<NodeId>,
}

/// What follows a read for which the condition holds.
#[derive(Debug)]
pub(super) enum Next {
    Store(HeldClaim),
    /// Read again after this time, which may be zero.
    Pause(Duration),
    /// The key has been busy until the deadline.
    Busy,
    /// An earlier attempt is stored, and nothing shows that it has succeeded.
    Unproven,
    /// Too few replicas of a strict write can hold a claim.
    TooFew,
}

#[derive(Debug)]
pub(super) struct Claimant {
    subject: Subject,
    /// The rank of the next claim, or of the present one.
    proposal: Proposal,
    /// False for a delete of whatever is there.
    names_version: bool,
    began: Mono,
    /// The reads that were in vain.
    rounds: u32,
    /// The coordinator's clock of the key before the last read. A fallback's own record is in no read.
    own_clock: Dvv,
    /// True if the next read takes no claim.
    expects_refusal: bool,
    /// True if it has paused for the success of another attempt.
    has_waited: bool,
    open: Option<Release>,
    released: Option<Release>,
}

impl Claimant {
    /// `proposal` is the router's, and `local` is the coordinator's record.
    pub(super) fn new(
        mut subject: Subject,
        proposal: Option<Proposal>,
        condition: &Condition,
        local: &Record,
        now: Now,
    ) -> Self {
        let stored = local.rank_to_exceed();
        // Hosts may disagree about the property, and the attempts of one delete must not.
        subject.delete_wins =
            proposal.map_or(subject.delete_wins, |it| it.rank.begins_generation());
        let mut claimant = Self {
            subject,
            proposal: proposal.unwrap_or_else(|| subject.only_proposal(stored, now.wall)),
            names_version: *condition != Condition::Exists,
            began: now.mono,
            rounds: 0,
            own_clock: local.clock().clone(),
            expects_refusal: false,
            has_waited: false,
            open: None,
            released: None,
        };
        let checked = claimant.proposal.check(local, stored, false, now.wall);
        claimant.exceed(checked.err().unwrap_or(stored));
        claimant
    }

    pub(super) fn proposal(&self) -> Proposal {
        self.proposal
    }

    /// Lets the first read go without a claim.
    pub(super) fn expect_refusal(&mut self) {
        self.expects_refusal = true;
    }

    /// The claim under which no version has been made yet.
    pub(super) fn open_claim(&self) -> Option<ClaimId> {
        self.open.as_ref().map(|open| open.id)
    }

    /// Releases the last claim, and makes the next.
    pub(super) fn claim(&mut self, own: &mut impl OwnReplica) -> Option<KeyClaim> {
        if std::mem::take(&mut self.expects_refusal) {
            return None;
        }
        self.release();
        if self.rounds > 0 {
            let local = own.record();
            self.exceed(local.rank_to_exceed());
            self.own_clock = local.clock().clone();
        }
        let id = ClaimId(own.random());
        self.open = Some(Release { id, nodes: Vec::new() });
        Some(KeyClaim { id, stamp: self.proposal.rank.stamp })
    }

    /// Notes the nodes that may hold the present claim after its read.
    pub(super) fn on_read(&mut self, read: &Result<GetOutcome, GetFailure>) {
        let Some(open) = &mut self.open else { return };
        match read {
            Ok(read) => open.nodes.extend(read.grants.iter().flat_map(|it| &it.may_hold)),
            Err(failure) => open.nodes.extend(failure.replicas.iter().map(|it| it.node)),
        }
    }

    /// Gives up the present claim.
    pub(super) fn release(&mut self) {
        if let Some(open) = self.open.take() {
            self.rounds += 1;
            self.released = Some(open);
        }
    }

    /// Leaves the present claim to the put, which may have made a version.
    pub(super) fn keep(&mut self) {
        self.open = None;
    }

    pub(super) fn take_release(&mut self) -> Option<Release> {
        self.released.take()
    }

    /// Decides on a read that has found `seen`. `is_replay` if that has an earlier attempt.
    pub(super) fn next(
        &mut self,
        (seen, grants): (&Record, Grants),
        is_replay: bool,
        plan: &WritePlan,
        own: &mut impl OwnReplica,
        now: Mono,
    ) -> Next {
        let Some(id) = self.open_claim() else {
            self.exceed(seen.rank_to_exceed());
            return Next::Pause(Duration::ZERO);
        };
        let basis = self.basis(seen, is_replay);
        let store = |granters, is_hinted| Next::Store(HeldClaim { id, granters, basis, is_hinted });
        if let Some(success) = grants.success.filter(|_| is_replay) {
            return store(None, success == Success::Hinted);
        }
        let is_lww = plan.reconciliation == Reconciliation::Lww;
        let is_strict = plan.pw >= majority(plan.n);
        let found = seen.rank_to_exceed().join(Rank { stamp: grants.lapsed, ..Rank::default() });
        let is_low = is_lww && !is_replay && !self.proposal.follows(found);
        if !grants.has_majority {
            self.exceed(found);
            return match (grants.is_busy, is_strict) {
                (true, _) => self.pause(plan.deadline, own, now).unwrap_or(Next::Busy),
                (false, true) => Next::TooFew,
                (false, false) => store(None, true),
            };
        }
        if is_low {
            // Other writes of a busy key could stay ahead of it for ever.
            let lead = if self.rounds > 0 { self.longest_pause() } else { Duration::ZERO };
            let stamp = found.stamp.max(Hlc::at(found.stamp.wall().plus(lead)));
            self.exceed(Rank { stamp, ..found });
            return Next::Pause(Duration::ZERO);
        }
        if !is_replay {
            return store(Some(grants.granters), false);
        }
        // The other request of a double click may be just about to succeed.
        let until = plan.deadline.min(self.began.plus(KEY_CLAIM_TIME));
        if self.names_version && is_only_write(self.subject, seen, is_lww.then_some(grants.lapsed))
        {
            // The earlier attempt may have had no claim, and so have outranked a write that had one.
            let is_hinted = is_lww && !is_strict && (plan.has_fallbacks || has_hinted(seen));
            let waits = is_hinted && !std::mem::replace(&mut self.has_waited, true);
            let pause = waits.then(|| self.pause(until, own, now)).flatten();
            return pause.unwrap_or_else(|| store(Some(grants.granters), is_hinted));
        }
        self.pause(until, own, now).unwrap_or(Next::Unproven)
    }

    fn basis(&self, seen: &Record, is_replay: bool) -> Basis {
        if is_replay {
            return Basis::Replay;
        }
        if !self.names_version {
            return Basis::Any;
        }
        let mut clock = seen.clock().clone();
        clock.merge(&self.own_clock);
        Basis::Checked(clock)
    }

    /// Raises the proposal above `found`. Attempts that find the same get the same rank.
    fn exceed(&mut self, found: Rank) {
        if !self.proposal.follows(found) {
            let round =
                if self.proposal.round == Round::Only { Round::Only } else { Round::Second };
            self.proposal =
                Proposal { round, ..self.subject.second_proposal(self.proposal, found) };
        }
    }

    fn longest_pause(&self) -> Duration {
        Duration::from_millis(2u64.saturating_pow(self.rounds + 1).min(KEY_CLAIM_PAUSE_MS_MAX))
    }

    /// A random pause, if it leaves the time for a write before `end`.
    fn pause(&self, end: Mono, own: &mut impl OwnReplica, now: Mono) -> Option<Next> {
        let longest = self.longest_pause().as_micros() as u64;
        let pause = Duration::from_micros(1 + own.random() % longest);
        let needed = pause + Duration::from_millis(HEDGE_DELAY_MS_MIN);
        (now.plus(needed) < end).then_some(Next::Pause(pause))
    }
}

/// True if no other conditional write can have succeeded in the place of the earlier attempt in `seen`, and none
/// can still replace it. `lapsed` is set if the last write wins.
///
/// Such a write would be beside the attempt, or would have outranked it. Only a delete that begins a generation
/// leaves no trace of it.
fn is_only_write(subject: Subject, seen: &Record, lapsed: Option<Hlc>) -> bool {
    let is_own = |version: &Sibling| {
        version.put_id == subject.id
            && !version.rank().begins_generation()
            && lapsed.is_none_or(|stamp| stamp <= version.stamp)
    };
    seen.sibling_count() > 0 && seen.siblings().all(is_own)
}

fn has_hinted(seen: &Record) -> bool {
    seen.siblings().any(|version| version.provenance.as_ref().is_some_and(|it| it.is_hinted))
}
