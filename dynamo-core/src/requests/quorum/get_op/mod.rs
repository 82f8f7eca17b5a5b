//! One get (paper section 4.5): query the replicas, respond after R replies, then run read repair.
//!
//! The coordinator's own replica is read first, as that is cheap. The others are asked for their
//! record *unless* it equals the local one, so that equal replicas return "same".
//!
//! Only as many replicas are queried as the quorum needs. All are queried if the plan says so, if a
//! replica is down, slow or failing, if two replicas differ, or while the partition moves.
//!
//! Replies count as follows:
//! - A node is a primary only if both the coordinator's view and its own reply say that it holds the
//!   partition. It may have lost its disk since it last gossiped.
//! - A record fills the place for which its node was asked. "Absent" from a primary does too.
//! - "Absent" from a fallback proves nothing. It is a reply of the sloppy quorum if another node
//!   found a value, and no confirmation if none did.
//! - A deleted or expired record is a confirmation only from a primary. Elsewhere it may be an old hint, or
//!   the copy of a former holder, and the key may have been written again since.
//! - "Absent" from a node that is still copying the partition never counts.
//!
//! A key is therefore reported absent only after R confirmations. If these are unavailable, the get
//! fails, unless the request allows an unconfirmed "absent".
//!
//! Places are the first N holders. If there are fewer, pending owners fill the gap with the records
//! they have. They never confirm absence and never count as primaries. Other owners and holders are
//! queried too, and their records are merged. Enough of all these nodes must respond
//! ([`ReplicaSets::is_heard`]). A get that found a record waits for them until their adaptive
//! timeouts (*hedge delay*) expire. An absent key or a strict read waits until the deadline.
//!
//! The read of a write ([`PutLookup`]) ends with its response. The put that follows is its repair. In a
//! last-write-wins bucket it waits briefly for slow primaries: no fallback knows what the write must
//! outrank.
//!
//! Invariants: the repair is the join of the replies and creates no version; fallbacks and pending
//! owners are never repaired.

mod event;
mod look_up;
mod outcome;
mod plan;
mod repair;
mod verdict;

use std::time::Duration;

pub use event::{GetEffect, GetEvent, ReplicaReply};
use look_up::LookUps;
pub use outcome::{GetFailure, GetFailureKind, GetOutcome};
pub use plan::{GetPlan, PutLookup, asks_all};
use verdict::GetDecision;

use crate::id::NodeId;
use crate::limits::{LOOKUP_WAIT_MS, READ_REPAIR_WAIT_MS};
use crate::params::Reconciliation;
use crate::requests::failure_detector::PeerState;
use crate::requests::quorum::invariants::{are_distinct, ends_in_order};
use crate::requests::quorum::other_rings::OtherRings;
use crate::requests::quorum::participants::{MayBypass, Participants, ParticipantsPlan};
use crate::requests::quorum::report::ReplicaFailure;
use crate::requests::quorum::tally::{FilledBy, Tally};
use crate::ring::ReplicaSets;
use crate::time::{Mono, WallMs};
use crate::versions::apply::merge::{joined, reconciled};
use crate::versions::claims::ClaimReply;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

#[derive(Debug)]
enum Answer {
    Record(Record),
    /// The same record as the local one.
    Same,
    Absent {
        holds: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Not answered yet.
    Open,
    /// Answered; late replies are accepted until then.
    Answered {
        until: Mono,
    },
    /// Refused.
    Failed,
    Done,
}

/// The state of one get.
#[derive(Debug)]
pub struct GetOp {
    me: NodeId,
    n: u8,
    r: u8,
    pr: u8,
    notfound_ok: bool,
    explain: bool,
    is_for_write: bool,
    /// The time until which a lookup waits for all replicas.
    lookup_until: Option<Mono>,
    /// The time until which the read of a last-write-wins or claiming write waits for a quorum of primaries.
    primaries_until: Option<Mono>,
    applied: Vec<AppliedPut>,
    /// See [`GetFailure::is_put_under_way`].
    is_put_under_way: bool,
    /// The replies to the claim, if it has one.
    claim_replies: Option<Vec<(NodeId, ClaimReply)>>,
    look_ups: Option<Box<LookUps>>,
    reconciliation: Reconciliation,
    deadline: Mono,
    replicas: ReplicaSets,
    participants: Participants<Answer>,
    other_rings: OtherRings,
    /// Places filled by records and confirmed absence.
    tally: Tally,
    /// Places in `tally` that their own holders have filled.
    confirmed: Tally,
    /// Places in `tally`, and places whose fallback replied that it has nothing.
    found: Tally,
    /// Places filled by any reply at all.
    replied: Tally,
    /// True if other replicas are asked, not only the local one.
    asks_others: bool,
    /// Replies that are waited for while nothing speaks for asking more replicas. `None` if all are
    /// asked.
    enough: Option<u8>,
    /// Digest of the local record, once it was read.
    local: Option<RecordDigest>,
    /// The nodes that were asked with the digest of the local record.
    asked_unless: Vec<NodeId>,
    merged: Record,
    wall: WallMs,
    fastest: Option<NodeId>,
    phase: Phase,
    timer: Option<Mono>,
}

impl GetOp {
    /// Plans a get. The local replica is read first, if it is one of the places.
    ///
    /// Fails without contacting any node if too few replicas are reachable or the deadline has
    /// passed.
    pub fn start(
        plan: &GetPlan<'_>,
        state: impl Fn(NodeId) -> PeerState,
        hedge_delay: impl Fn(NodeId) -> Duration,
        now: Mono,
    ) -> Result<(Self, Vec<GetEffect>), GetFailure> {
        let places = plan.replicas.read_targets();
        debug_assert!(are_distinct(&places), "replica sets name no node twice");
        let backed = plan.replicas.owners.len();
        let fallbacks = &plan.replicas.fallbacks;
        let participants_plan = ParticipantsPlan { me: plan.me, places, backed, fallbacks };
        let mut participants = Participants::new(participants_plan, state, hedge_delay);
        participants.replace_unreachable();
        let at_rest = plan.replicas.is_at_rest() && !participants.lacks_any();
        let soon =
            now.plus(Duration::from_millis(LOOKUP_WAIT_MS).min(plan.deadline.since(now) / 2));
        let lookup_until = plan.lookup.filter(|lookup| lookup.waits_for_all).map(|_| soon);
        let is_optional = plan.lookup.is_some_and(|lookup| lookup.is_optional);
        let is_ranked = plan.lookup.is_some() && plan.reconciliation == Reconciliation::Lww;
        let claims = plan.lookup.is_some_and(|lookup| lookup.claim.is_some());
        let enough = at_rest && !plan.all && !plan.explain && !claims && lookup_until.is_none();
        let needed = plan.replicas.readers_needed(plan.r);
        let tally = Tally::of_read(participants.backed_places(), needed, plan.pr);
        let op = Self {
            me: plan.me,
            n: plan.n,
            r: plan.r,
            pr: plan.pr,
            notfound_ok: plan.notfound_ok,
            explain: plan.explain,
            is_for_write: plan.lookup.is_some(),
            lookup_until,
            primaries_until: (is_ranked || claims).then_some(soon),
            applied: Vec::new(),
            is_put_under_way: false,
            claim_replies: claims.then(Vec::new),
            look_ups: None,
            reconciliation: plan.reconciliation,
            deadline: if is_optional { soon } else { plan.deadline },
            replicas: plan.replicas.clone(),
            confirmed: tally.clone(),
            found: tally.clone(),
            tally,
            replied: Tally::of_read(participants.backed_places(), plan.r, plan.pr),
            asks_others: !participants.places().contains(&plan.me),
            enough: enough.then_some(plan.r.max(plan.pr)),
            participants,
            other_rings: OtherRings::new(&plan.replicas.owners, plan.pr),
            local: None,
            asked_unless: Vec::new(),
            merged: Record::default(),
            wall: plan.wall,
            fastest: None,
            phase: Phase::Open,
            timer: None,
        };
        op.begin(now)
    }

    /// Takes one event. Returns the effects in order; nothing once the operation is done.
    /// `may_bypass` says whether a fallback may be asked because the given node is late.
    pub fn on_event(
        &mut self,
        event: GetEvent,
        mut may_bypass: impl FnMut(NodeId) -> bool,
        now: Mono,
    ) -> Vec<GetEffect> {
        if self.phase == Phase::Done {
            return Vec::new();
        }
        match event {
            _ if self.takes_look_up(&event) => {}
            GetEvent::Reply { from, reply } => self.on_reply(from, reply),
            GetEvent::Failed { from, failure } => self.on_failure(from, failure),
            GetEvent::Owners(report) => {
                if self.phase == Phase::Open
                    && let Some(owners) = self.other_rings.note(report)
                {
                    self.enough = None;
                    self.participants.add_owners(owners);
                }
                return Vec::new();
            }
            GetEvent::Claim { from, reply } => {
                self.claim_replies.iter_mut().for_each(|replies| replies.push((from, reply)));
                return Vec::new();
            }
            GetEvent::Timer => {}
        }
        let mut effects = Vec::new();
        self.proceed(&mut may_bypass, now, &mut effects);
        effects
    }

    fn begin(mut self, now: Mono) -> Result<(Self, Vec<GetEffect>), GetFailure> {
        if now >= self.deadline {
            return Err(self.failure(GetFailureKind::Deadline));
        }
        if !self.tally.is_possible(|place| self.open(place)) {
            let (required, got) = self.tally.prospects(|place| self.open(place));
            let failure = self.failure(GetFailureKind::QuorumUnavailable);
            return Err(GetFailure { required, got, ..failure });
        }
        let mut effects = Vec::new();
        if !self.asks_others {
            self.participants.begin(self.me, now);
            effects.push(GetEffect::Read { node: self.me, unless: None });
        }
        self.proceed(&mut |_| false, now, &mut effects);
        Ok((self, effects))
    }

    fn on_reply(&mut self, from: NodeId, reply: ReplicaReply) {
        let (record, holds) = match reply {
            ReplicaReply::Record { record, .. } if record.is_empty() => (record, false),
            ReplicaReply::Record { record, holds } => (record, holds),
            ReplicaReply::Applied { record, put, holds } => {
                self.applied.push(put);
                // A delete that found nothing has had the absence confirmed.
                let holds =
                    if record.is_empty() { put == AppliedPut::nothing_to_delete() } else { holds };
                self.is_put_under_way |= record.is_empty() && !holds;
                (record, holds)
            }
            ReplicaReply::Absent { holds } => (Record::default(), holds),
            ReplicaReply::Same { holds } if self.asked_unless.contains(&from) => {
                return self.on_answer(from, Answer::Same, holds);
            }
            ReplicaReply::Same { .. } => {
                // "Same" from a node that was given no record to compare with: a broken peer.
                let failure = ReplicaFailure::Refused("bad_reply".to_owned());
                return self.on_failure(from, failure);
            }
        };
        let answer =
            if record.is_empty() { Answer::Absent { holds } } else { Answer::Record(record) };
        self.on_answer(from, answer, holds);
    }

    fn on_answer(&mut self, from: NodeId, answer: Answer, holds: bool) {
        let Some(place) = self.participants.expects(from) else { return };
        if !holds || !self.agrees(&answer) {
            self.enough = None;
        }
        if let Answer::Record(record) = &answer {
            if self.merged.is_empty() {
                self.merged = record.clone();
            } else if self.merged.sibling_count() > 1 || !self.merged.contains(record) {
                self.merged = joined(&self.merged, record, self.reconciliation);
            }
            if from == self.me {
                self.local = Some(RecordDigest::of(record));
            }
        }
        let absent = matches!(answer, Answer::Absent { .. });
        let is_primary = holds && from == place && self.replicas.confirmable(from);
        let counts = !absent || is_primary;
        self.participants.answer(from, answer);
        let filler = if is_primary { FilledBy::Itself } else { FilledBy::StandIn };
        self.replied.fill(place, filler);
        if counts || from != place {
            self.found.fill(place, filler);
        }
        if counts {
            self.tally.fill(place, filler);
        }
        if is_primary {
            self.confirmed.fill(place, filler);
            self.fastest.get_or_insert(from);
        } else if from == place && !counts {
            // The node of the place cannot answer for it, but a fallback may have a hint.
            self.replace(place);
        } else if from != place && !counts && self.phase == Phase::Open {
            // "Absent" from a fallback proves nothing, but the node itself may be back.
            self.participants.recall(place);
        }
        if !absent && self.phase == Phase::Open {
            // Without a value, the records of fallbacks prove nothing either.
            for place in self.participants.places().to_vec() {
                if self.tally.is_filled(place)
                    && !self.confirmed.is_filled(place)
                    && !self.has_value()
                {
                    self.participants.recall(place);
                }
            }
        }
    }

    /// True if `merged` is neither empty, deleted nor expired at `wall`. That may take a join of
    /// CRDTs, so callers ask last.
    fn has_value(&self) -> bool {
        if self.merged.sibling_count() > 1 {
            return !reconciled(self.merged.clone(), self.reconciliation).is_deleted(self.wall);
        }
        !self.merged.is_empty() && !self.merged.is_deleted(self.wall)
    }

    /// True if `answer` says the same as those before it.
    fn agrees(&self, answer: &Answer) -> bool {
        let is_first = self.participants.answers().next().is_none();
        match answer {
            Answer::Same => true,
            Answer::Record(record) => is_first || self.merged == *record,
            Answer::Absent { .. } => self.merged.is_empty(),
        }
    }

    fn on_failure(&mut self, from: NodeId, failure: ReplicaFailure) {
        self.enough = None;
        if let Some(place) = self.participants.fail(from, failure) {
            self.replace(place);
        }
    }

    /// Asks the next fallback for a place that is neither filled nor waited for.
    fn replace(&mut self, place: NodeId) {
        let wanted = self.phase == Phase::Open && !self.tally.is_filled(place);
        if wanted && !self.participants.is_place_open(place) {
            self.participants.stand_in(place);
        }
    }

    /// Moves on as far as possible. Only this function decides how the get ends.
    fn proceed(&mut self, may_bypass: MayBypass<'_>, now: Mono, effects: &mut Vec<GetEffect>) {
        self.lookup_until.take_if(|until| *until <= now);
        self.primaries_until.take_if(|until| *until <= now);
        self.end_look_ups(now);
        self.note_overdue(may_bypass, now, effects);
        self.conclude(now, effects);
        self.ask_planned(now, effects);
        if self.phase == Phase::Open {
            // Nodes that were just asked may be known to be slow: then their fallbacks are asked
            // along.
            self.note_overdue(may_bypass, now, effects);
            self.ask_planned(now, effects);
        }
        self.finish(now, effects);
        self.set_timer(effects);
    }

    fn note_overdue(&mut self, may_bypass: MayBypass<'_>, now: Mono, effects: &mut Vec<GetEffect>) {
        let late = self.participants.take_overdue(now);
        // Replicas that were not asked so far come before fallbacks.
        let mut spared = 0;
        if !late.is_empty() && self.enough.take().is_some() {
            spared = self.participants.planned().len();
        }
        for overdue in late {
            if overdue.node == self.me {
                self.asks_others = true;
            } else if overdue.is_new && overdue.was_given_time {
                effects.push(GetEffect::Overdue { node: overdue.node });
            }
            let wanted = self.phase == Phase::Open && !self.tally.is_filled(overdue.place);
            if wanted && spared > 0 {
                spared -= 1;
            } else if wanted && !self.participants.is_stand_in_open(overdue.place) {
                self.participants.bypass(overdue, true, may_bypass, now);
            }
        }
        if !self.participants.is_node_open(self.me) {
            self.asks_others = true;
        }
    }

    fn ask_planned(&mut self, now: Mono, effects: &mut Vec<GetEffect>) {
        if !self.asks_others || matches!(self.phase, Phase::Failed | Phase::Done) {
            return;
        }
        if self.enough.is_some_and(|enough| self.participants.asked().count() >= enough.into()) {
            return;
        }
        let mut planned = self.participants.planned();
        if let Some(enough) = self.enough {
            let after_me = |node: &NodeId| self.participants.distance(self.me, *node);
            planned.sort_by_key(|node| (self.participants.is_slow(*node), after_me(node)));
            planned.truncate(usize::from(enough).saturating_sub(self.participants.asked().count()));
        }
        for node in planned {
            self.participants.begin(node, now);
            let unless = self.local.filter(|_| node != self.me);
            if unless.is_some() {
                self.asked_unless.push(node);
            }
            effects.push(GetEffect::Read { node, unless });
        }
    }

    fn conclude(&mut self, now: Mono, effects: &mut Vec<GetEffect>) {
        if self.phase != Phase::Open {
            return;
        }
        match self.verdict(now) {
            Some(GetDecision::Answer) if self.looks_up(now, effects) => {}
            Some(GetDecision::Answer) => {
                let wait = if self.is_for_write { 0 } else { READ_REPAIR_WAIT_MS };
                let until = now.plus(Duration::from_millis(wait)).min(self.deadline);
                self.phase = Phase::Answered { until };
                if self.enough.is_some() || self.is_for_write {
                    self.participants.drop_planned();
                }
                effects.push(GetEffect::Answer(self.outcome()));
            }
            Some(GetDecision::Fail(kind)) => {
                self.phase = Phase::Failed;
                effects.push(GetEffect::Fail(self.failure(kind)));
            }
            None => {}
        }
    }

    fn finish(&mut self, now: Mono, effects: &mut Vec<GetEffect>) {
        let over = match self.phase {
            Phase::Open | Phase::Done => false,
            Phase::Failed => true,
            Phase::Answered { until } => now >= until || !self.participants.is_waiting(),
        };
        if !over {
            return;
        }
        self.repair(effects);
        effects.push(GetEffect::Done);
        debug_assert!(ends_in_order(self.phase != Phase::Open, true));
        self.phase = Phase::Done;
    }

    fn set_timer(&mut self, effects: &mut Vec<GetEffect>) {
        let next = match self.phase {
            Phase::Open => {
                let due =
                    [self.participants.next_overdue(), self.lookup_until, self.primaries_until];
                due.into_iter().flatten().chain(self.look_up_timer()).fold(self.deadline, Mono::min)
            }
            Phase::Answered { until } => until,
            Phase::Failed | Phase::Done => return,
        };
        if self.timer != Some(next) {
            self.timer = Some(next);
            effects.push(GetEffect::SetTimer(next));
        }
    }
}
