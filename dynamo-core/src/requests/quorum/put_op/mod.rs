//! One put (paper sections 4.5 and 4.6): write locally first, send to the N highest-ranked
//! reachable nodes, answer at W, and go on until every replica has its place.
//!
//! A put that cannot reach its quorum is refused before anything is written. After the coordinator
//! minted the dot, the delta goes to all others at once, in parallel with the local fsync. (If the
//! fsync never happens and the node restarts, its epoch ends, so the dot is not reused.)
//!
//! If a node fails, the next fallback takes its place within the request and keeps the replica with
//! a hint. A node that exceeds its hedge delay is replaced only if the quorum needs it, and counts again
//! if it responds late. If no fallback is left, one is asked again whose place was filled by its
//! own node after all. If there is none either, the coordinator owes a hint *by reference*: key and
//! dot, delivered from its own copy. Replication may outlast the client's deadline. When its time is
//! over, the coordinator owes such a hint to every place that is still empty. The result of the local
//! write may be unknown at that time. The store reports it in the end, and the operation lasts until
//! then.
//!
//! While a partition is rebuilt or moves, there may be no fallback for a holder that fails. A pending owner
//! then [stands in](Tally::with_pending_stand_ins) for it, so that three hosts take the writes that four take.
//! A former holder that has released the partition refuses the put before gossip has told the coordinator.
//! The put then goes on as if it had known.
//!
//! A coordinator may itself be a fallback, because its primaries are down. It then keeps the
//! replica in its main store, which has its counters, and a hint by reference for the primary that
//! it replaces.
//!
//! Invariants: nothing is sent and no hint is kept before the dot is minted; a refusal is "not
//! applied" only if nothing can have been written.

mod event;
mod outcome;
mod verdict;

use std::time::Duration;

pub use event::{PutEffect, PutEvent, PutPlan};
pub use outcome::{LocalFailure, Outcome, PutFailure, PutFailureKind, PutOutcome};

use crate::id::NodeId;
use crate::limits::REPLICATION_MS_MIN;
use crate::params::Durability;
use crate::requests::failure_detector::PeerState;
use crate::requests::quorum::claims::ClaimedAcks;
use crate::requests::quorum::invariants::{are_distinct, ends_in_order};
use crate::requests::quorum::other_rings::OtherRings;
use crate::requests::quorum::participants::{MayBypass, Participants, ParticipantsPlan};
use crate::requests::quorum::report::ReplicaFailure;
use crate::requests::quorum::tally::{FilledBy, Open, Tally, WriteGoal};
use crate::ring::ReplicaSets;
use crate::time::Mono;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Local {
    Writing,
    Durable,
    Failed,
}

/// The state of one put.
#[derive(Debug)]
pub struct PutOp {
    me: NodeId,
    n: u8,
    w: WriteGoal,
    pw: u8,
    durability: Durability,
    deadline: Mono,
    replication_deadline: Mono,
    holders: Vec<NodeId>,
    /// The nodes of a partition that is not at rest.
    moving: Option<Box<ReplicaSets>>,
    is_conditional: bool,
    participants: Participants<()>,
    tally: Tally,
    /// Set if the write must also prove its claim.
    claimed: Option<Box<ClaimedAcks>>,
    /// True if its claim makes it hinted.
    is_hinted: bool,
    other_rings: OtherRings,
    local: Local,
    minted: bool,
    /// Places that need a fallback when none was left.
    lacking: Vec<NodeId>,
    /// Places for which a hint by reference is kept.
    kept: Vec<NodeId>,
    concluded: bool,
    done: bool,
    timer: Option<Mono>,
}

fn tally_of(replicas: &ReplicaSets, (w, pw): (WriteGoal, u8), is_conditional: bool) -> Tally {
    let tally = Tally::of_write(replicas, w, pw);
    if is_conditional { tally } else { tally.with_pending_stand_ins(replicas) }
}

impl PutOp {
    /// Plans a put.
    ///
    /// Fails without writing anything if this node may not coordinate the put, too few replicas are
    /// reachable, or the deadline has passed.
    pub fn start(
        plan: &PutPlan<'_>,
        state: impl Fn(NodeId) -> PeerState,
        hedge_delay: impl Fn(NodeId) -> Duration,
        now: Mono,
    ) -> Result<(Self, Vec<PutEffect>), PutFailure> {
        let places = plan.replicas.write_targets();
        debug_assert!(are_distinct(&places), "replica sets name no node twice");
        let backed = places.len();
        let fallbacks = &plan.replicas.fallbacks;
        let is_fallback = fallbacks.contains(&plan.me);
        let participants_plan = ParticipantsPlan { me: plan.me, places, backed, fallbacks };
        let mut participants = Participants::new(participants_plan, state, hedge_delay);
        let is_place = participants.places().contains(&plan.me);
        let is_active = is_place || (is_fallback && participants.lacks_any()) || plan.stand_in;
        if !is_place {
            // This node writes a copy anyway, so it is the first fallback.
            participants.prefer_stand_in(plan.me);
        }
        participants.replace_unreachable();
        let mut tally = tally_of(plan.replicas, (plan.w, plan.pw), plan.is_conditional);
        if tally.takes_pending() {
            let holders = plan.replicas.holders.iter().copied();
            holders.filter(|it| !participants.is_place_open(*it)).for_each(|it| tally.give_up(it));
        }
        let granters = plan.claim.and_then(|claim| claim.granters.clone());
        let claimed = |nodes| Box::new(ClaimedAcks::new(nodes, plan.replicas, plan.n, plan.pw));
        let op = Self {
            me: plan.me,
            n: plan.n,
            w: plan.w,
            pw: plan.pw,
            durability: plan.durability,
            deadline: plan.deadline,
            replication_deadline: now
                .plus(Duration::from_millis(REPLICATION_MS_MIN))
                .max(plan.deadline),
            holders: plan.replicas.holders.clone(),
            moving: (!plan.replicas.is_at_rest()).then(|| Box::new(plan.replicas.clone())),
            is_conditional: plan.is_conditional,
            tally,
            claimed: granters.map(claimed),
            is_hinted: plan.claim.is_some_and(|claim| claim.is_hinted),
            participants,
            other_rings: OtherRings::new(&plan.replicas.owners, plan.pw),
            local: Local::Writing,
            minted: false,
            lacking: Vec::new(),
            kept: Vec::new(),
            concluded: false,
            done: false,
            timer: None,
        };
        if is_active { op.begin(now) } else { Err(op.refusal(PutFailureKind::NotOwner)) }
    }

    /// The deadline of every [`PutEffect::Send`].
    pub fn replication_deadline(&self) -> Mono {
        self.replication_deadline
    }

    /// Takes one event. Returns the effects in order; nothing once the operation is done.
    /// `may_bypass` says whether a fallback may be asked because the given node is late.
    pub fn on_event(
        &mut self,
        event: PutEvent,
        mut may_bypass: impl FnMut(NodeId) -> bool,
        now: Mono,
    ) -> Vec<PutEffect> {
        let mut effects = Vec::new();
        if self.done {
            return effects;
        }
        match event {
            PutEvent::Minted => self.minted = true,
            PutEvent::LocalDone => self.on_local_done(),
            PutEvent::LocalFailed(failure) => self.on_local_failure(failure, &mut effects),
            PutEvent::Acked { from } => self.on_ack(from),
            PutEvent::Failed { from, failure } => self.on_failure(from, failure),
            PutEvent::Owners(report) => {
                if !self.concluded
                    && let Some(owners) = self.other_rings.note(report)
                {
                    self.participants.add_owners(owners);
                }
                return effects;
            }
            PutEvent::Overtaken { from } => {
                self.claimed.iter_mut().for_each(|claimed| claimed.on_overtaken(from));
                return effects;
            }
            PutEvent::Timer => {}
        }
        if !self.done {
            self.proceed(&mut may_bypass, now, &mut effects);
        }
        effects
    }

    fn begin(mut self, now: Mono) -> Result<(Self, Vec<PutEffect>), PutFailure> {
        if now >= self.deadline {
            return Err(self.refusal(PutFailureKind::Deadline));
        }
        if !self.is_possible() {
            return Err(self.refusal(PutFailureKind::QuorumUnavailable));
        }
        let mut effects = vec![PutEffect::WriteLocal];
        self.participants.begin(self.me, now);
        self.set_timer(&mut effects);
        Ok((self, effects))
    }

    fn on_local_done(&mut self) {
        // A durable write was minted, even if the driver did not say so before.
        self.minted = true;
        if self.local != Local::Writing {
            return;
        }
        self.local = Local::Durable;
        match self.participants.place_of(self.me) {
            Some(_) => self.on_ack(self.me),
            None => self.tally.fill_none(),
        }
    }

    fn on_local_failure(&mut self, failure: LocalFailure, effects: &mut Vec<PutEffect>) {
        if self.local != Local::Writing {
            return;
        }
        self.local = Local::Failed;
        if self.minted {
            self.participants.drop_stand_in(self.me);
            let code = match failure {
                LocalFailure::Store { code } => code,
                LocalFailure::Refused(_) => "refused".to_owned(),
            };
            return self.on_failure(self.me, ReplicaFailure::Refused(code));
        }
        if !self.concluded {
            effects.push(PutEffect::Fail(self.refusal(PutFailureKind::Local(failure))));
            self.concluded = true;
        }
        self.end(effects);
    }

    fn on_ack(&mut self, from: NodeId) {
        if let Some(place) = self.participants.answer(from, ()) {
            let filler = if from == place { FilledBy::Itself } else { FilledBy::StandIn };
            self.tally.fill(place, filler);
            self.claimed.iter_mut().for_each(|claimed| claimed.on_ack(place, filler));
        }
        for place in std::mem::take(&mut self.lacking) {
            let wanted = !self.concluded && !self.tally.is_filled(place);
            if wanted && !self.participants.is_stand_in_open(place) {
                self.stand_in(place);
            }
        }
    }

    fn on_failure(&mut self, from: NodeId, failure: ReplicaFailure) {
        let has_released = self.moving.is_some() && failure == ReplicaFailure::not_owner();
        let Some(place) = self.participants.fail(from, failure) else { return };
        if has_released {
            self.forget_holder(from);
        }
        let is_wanted = self.participants.is_backed(place) && !self.tally.is_filled(place);
        if is_wanted && !self.participants.is_place_open(place) && !self.stand_in(place) {
            self.tally.give_up(place);
        }
    }

    /// Takes a former holder out of the quorums. One that has released the partition for other owners stays
    /// in them: without it, a strict put could miss those owners.
    fn forget_holder(&mut self, node: NodeId) {
        let Some(replicas) = &mut self.moving else { return };
        if !replicas.owners.contains(&node) && !self.other_rings.differs_at(node) {
            replicas.holders.retain(|holder| *holder != node);
            let tally = tally_of(replicas, (self.w, self.pw), self.is_conditional);
            self.tally = tally.continuing(&self.tally);
            self.claimed.iter_mut().for_each(|claimed| claimed.recount(replicas, self.n, self.pw));
        }
    }

    /// Returns false if no fallback is left.
    fn stand_in(&mut self, place: NodeId) -> bool {
        let found = self.participants.stand_in(place).is_some()
            || self.participants.reassign_stand_in(place);
        if !found && !self.lacking.contains(&place) {
            self.lacking.push(place);
        }
        found
    }

    /// Moves on as far as possible. Only this function decides how the put ends.
    fn proceed(&mut self, may_bypass: MayBypass<'_>, now: Mono, effects: &mut Vec<PutEffect>) {
        if self.minted {
            self.send_planned(now, effects);
            self.note_overdue(may_bypass, now, effects);
            self.send_planned(now, effects);
            self.keep_hints(now, effects);
        }
        self.conclude(now, effects);
        // If the dot is minted late, the others still get hints.
        let late =
            now >= self.replication_deadline && (self.minted || self.local != Local::Writing);
        let placed = self.participants.places().iter().all(|place| self.is_settled(*place));
        if self.concluded && (late || (placed && self.local != Local::Writing)) {
            self.end(effects);
        } else {
            self.set_timer(effects);
        }
    }

    fn end(&mut self, effects: &mut Vec<PutEffect>) {
        effects.push(PutEffect::Done);
        self.done = true;
        debug_assert!(ends_in_order(self.concluded, self.done));
    }

    fn send_planned(&mut self, now: Mono, effects: &mut Vec<PutEffect>) {
        if now >= self.replication_deadline {
            return;
        }
        let planned = self.participants.planned();
        let durable_one = self.one_durable(&planned);
        for node in planned {
            self.participants.begin(node, now);
            if node == self.me {
                if self.local == Local::Durable {
                    self.on_ack(node);
                }
                continue;
            }
            let hint_for = self.participants.place_of(node).filter(|place| *place != node);
            let durable = durable_one == Some(node);
            let durability = if durable { Durability::Fsync } else { self.durability };
            effects.push(PutEffect::Send { node, hint_for, durability });
        }
    }

    /// One of the first sends of a buffered put must be durable all the same. It is the one to the
    /// last primary, as the response rarely waits for it (paper section 6.1).
    fn one_durable(&self, planned: &[NodeId]) -> Option<NodeId> {
        let buffered = self.durability == Durability::Buffered;
        let mut remote = planned.iter().rev().filter(|node| **node != self.me);
        remote.find(|node| buffered && self.participants.place_of(**node) == Some(**node)).copied()
    }

    fn note_overdue(&mut self, may_bypass: MayBypass<'_>, now: Mono, effects: &mut Vec<PutEffect>) {
        for late in self.participants.take_overdue(now) {
            if late.is_new && late.was_given_time && late.node != self.me {
                effects.push(PutEffect::Overdue { node: late.node });
            }
            // After the response, a slow replica is waited for: more copies would only add load.
            let is_open =
                !self.concluded && now < self.deadline && !self.tally.is_filled(late.place);
            if is_open && !self.participants.is_stand_in_open(late.place) {
                let is_needed = !self.tally.is_possible(|place| self.participants.prompt(place));
                let is_replaced = self.participants.bypass(late, is_needed, may_bypass, now)
                    || self.stand_in(late.place);
                if !is_replaced
                    && self.tally.takes_pending()
                    && (!late.was_given_time || may_bypass(late.node))
                {
                    self.tally.give_up(late.place);
                }
            }
        }
    }

    /// Keeps a hint by reference for every place that no other node will fill, as soon as the local
    /// copy is durable. When replication ends, it does so for every place that is still empty.
    ///
    /// With `w=any`, a response may rely on a copy that fills no place. Then one place gets its
    /// hint from the start. Otherwise a crash would leave the copy on a node that no request reads.
    fn keep_hints(&mut self, now: Mono, effects: &mut Vec<PutEffect>) {
        let late = now >= self.replication_deadline;
        if self.local == Local::Failed || (self.local == Local::Writing && !late) {
            return;
        }
        let mine = self.participants.place_of(self.me);
        for place in self.participants.places().to_vec() {
            let filled = self.tally.is_filled(place);
            let stands_in = mine == Some(place) && !self.tally.by_itself(place);
            let lost = !filled && (late || !self.participants.is_place_open(place));
            let lost = lost || self.rests_on_own_copy();
            if place != self.me && (stands_in || lost) && !self.kept.contains(&place) {
                self.kept.push(place);
                effects.push(PutEffect::KeepHint { for_node: place });
            }
        }
    }

    fn rests_on_own_copy(&self) -> bool {
        let is_filled = |place: &NodeId| self.tally.is_filled(*place);
        let may_be_alone = self.w == WriteGoal::Any && self.local == Local::Durable;
        may_be_alone && self.kept.is_empty() && !self.participants.places().iter().any(is_filled)
    }

    fn open(&self, place: NodeId) -> Open {
        Open {
            itself: self.participants.is_node_open(place),
            stand_in: self.participants.is_stand_in_open(place),
        }
    }

    /// True if nothing more must be done for the place.
    fn is_settled(&self, place: NodeId) -> bool {
        let open = self.participants.is_place_open(place);
        let hopeless = !open && (place == self.me || self.local == Local::Failed);
        self.tally.is_filled(place) || self.kept.contains(&place) || hopeless
    }

    fn set_timer(&mut self, effects: &mut Vec<PutEffect>) {
        let overdue = self.participants.next_overdue().filter(|_| self.minted);
        let end = if self.concluded { self.replication_deadline } else { self.deadline };
        let next = overdue.map_or(end, |at| at.min(end));
        if self.timer != Some(next) {
            self.timer = Some(next);
            effects.push(PutEffect::SetTimer(next));
        }
    }
}
