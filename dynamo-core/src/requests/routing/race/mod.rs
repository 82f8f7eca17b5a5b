//! Retries and hedging of one request across coordinators. The next attempt starts when an attempt
//! fails, or in parallel when it is slow. The race ends with a final response, or when no
//! coordinator is left. If a write is outranked, the race starts again for its second round.
//!
//! Invariants:
//! - a write is refused as not applied only if no attempt of it may have been applied;
//! - a node that declines because its host is not current is asked again only as the last resort,
//!   and the last attempt is kept for it;
//! - while rings differ, a node that is no replica of the key uses up no attempt. All new owners
//!   may lack the ring, and the former ones come last in the order.
//!
//! Not here: the order of the coordinators ([`super::coordinator_order`]), and what their responses
//! say about their health.

mod event;

use std::time::Duration;

pub use event::{AttemptCause, AttemptEnd, RaceEffect, RaceEvent, RaceFailure, RaceKind};

use crate::id::NodeId;
use crate::limits::{ATTEMPTS_MAX, DEADLINE_HOP_MS, HEDGE_DELAY_MS_MAX};
use crate::requests::failure_detector::{PeerState, hedge_delay_with_value};
use crate::requests::quorum::Outcome;
use crate::time::Mono;

const HEDGE_DELAY_MAX: Duration = Duration::from_millis(HEDGE_DELAY_MS_MAX);

/// What a router knows of the coordinators.
pub trait Coordinators {
    fn state(&self, node: NodeId) -> PeerState;

    /// The usual time of `node` for a response, with room to spare. It is zero while the node is
    /// slow.
    fn hedge_delay(&self, node: NodeId) -> Duration;

    /// True if `node` is known to be much slower than the others.
    fn is_slow(&self, node: NodeId) -> bool {
        self.hedge_delay(node).is_zero()
    }

    /// True if `node` does not even respond to pings. A node that is only busy does.
    fn is_silent(&self, node: NodeId) -> bool;

    /// Takes one extra attempt out of the budget: a hedge, or a retry after the refusal of a live
    /// node. False if the budget is empty.
    fn may_repeat(&self, now: Mono) -> bool;
}

#[derive(Debug, Clone, Copy)]
struct Attempt {
    node: NodeId,
    cause: AttemptCause,
    /// Time at which it counts as late, or at which a late one is looked at again.
    due: Mono,
    is_late: bool,
    /// False if the node was known to be slow from the start.
    was_given_time: bool,
}

/// The attempts of one request.
#[derive(Debug)]
pub struct Race<R> {
    kind: RaceKind,
    deadline: Mono,
    /// Coordinators in order; those before `next` were tried.
    order: Vec<NodeId>,
    next: usize,
    /// The nodes that have declined; those before `next_declined` were asked again.
    declined: Vec<NodeId>,
    next_declined: usize,
    running: Vec<Attempt>,
    /// Attempts that may have reached a node.
    sent: usize,
    /// Those of them that found no replica while rings differed.
    misdirected: usize,
    /// True if an attempt ended without telling whether it was applied.
    is_unknown: bool,
    /// True once a node has reported another ring than the router's.
    rings_differ: bool,
    /// True once the budget has refused a hedge. It is not asked again.
    is_denied: bool,
    /// The refusal to pass on if no attempt succeeds. It is a final one, or else the first that
    /// another coordinator might not have given.
    refusal: Option<R>,
    /// True if the request itself was refused, so that no further coordinator is asked.
    is_final: bool,
    has_had_round: bool,
    /// True if an attempt of this round may have been applied.
    is_round_unknown: bool,
    /// True for an edit in its last round, or after a round that may have stored it. A further attempt could be
    /// acknowledged in an earlier generation than one that may be applied.
    is_last_chance: bool,
}

impl<R> Race<R> {
    /// Begins a request that tries the distinct nodes of `order` until `deadline`.
    pub fn start(
        kind: RaceKind,
        order: Vec<NodeId>,
        deadline: Mono,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> (Self, Vec<RaceEffect<R>>) {
        let mut race = Self {
            kind,
            deadline,
            order,
            next: 0,
            declined: Vec::new(),
            next_declined: 0,
            running: Vec::with_capacity(1),
            sent: 0,
            misdirected: 0,
            is_unknown: false,
            rings_differ: false,
            is_denied: false,
            refusal: None,
            is_final: false,
            has_had_round: false,
            is_round_unknown: false,
            is_last_chance: false,
        };
        let effect = race.ask_or_fail(AttemptCause::First, nodes, now);
        (race, vec![effect])
    }

    /// The time of the next [`RaceEvent::Timer`]. Every event may change it.
    pub fn timer(&self) -> Mono {
        // An attempt that ends with the deadline says more: it may not have been sent.
        let end = self.deadline.plus(Duration::from_millis(DEADLINE_HOP_MS));
        let last = self.running.last().filter(|last| !last.is_late || self.has_untried());
        last.map_or(end, |last| last.due.min(end))
    }

    /// True if an attempt at `node` must not be declined.
    pub fn is_last_resort(&self, node: NodeId) -> bool {
        self.declined.contains(&node)
    }

    /// True if an attempt for `cause` gives up a slow handshake. An edit has no hedge to leave a frozen
    /// node. Its later attempts wait, because all nodes may be busy.
    pub fn fails_over(&self, cause: AttemptCause) -> bool {
        matches!((self.kind, cause), (RaceKind::Edit(_), AttemptCause::First)) && self.has_untried()
    }

    /// Returns the effects that follow from `event`. No event follows a response or a failure.
    pub fn on_event(
        &mut self,
        event: RaceEvent<R>,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> Vec<RaceEffect<R>> {
        match event {
            RaceEvent::Timer => self.on_timer(nodes, now),
            RaceEvent::Ended { node, end, is_resent } => {
                self.is_unknown |= is_resent && matches!(end, AttemptEnd::Declined);
                let end = if is_resent { end.of_resent() } else { end };
                if let AttemptEnd::Outranked { is_stored } = end {
                    return self.on_outranked(node, is_stored, nodes, now);
                }
                Vec::from_iter(self.on_end(node, end, nodes, now))
            }
            RaceEvent::Order(fresh) => {
                if !fresh.is_empty() {
                    self.order.truncate(self.next);
                    let tried = self.order.clone();
                    self.order.extend(fresh.into_iter().filter(|node| !tried.contains(node)));
                }
                Vec::from_iter(self.go_on(nodes, now))
            }
        }
    }

    /// Asks the next coordinator as well if that may help, because the last one is late.
    fn on_timer(&mut self, nodes: &impl Coordinators, now: Mono) -> Vec<RaceEffect<R>> {
        if now >= self.deadline.plus(Duration::from_millis(DEADLINE_HOP_MS)) {
            return vec![self.give_up(now)];
        }
        let mut effects = Vec::new();
        let Some(last) = self.running.last_mut().filter(|last| last.due <= now) else {
            return effects;
        };
        let (late, was_given_time) = (last.node, last.was_given_time);
        last.due = now.plus(HEDGE_DELAY_MAX);
        if !std::mem::replace(&mut last.is_late, true) {
            effects.push(RaceEffect::Overdue(late));
        }
        let Some(next) = self.next_at(nodes, now) else { return effects };
        if nodes.state(late) == PeerState::Down {
            // This adds no load, so it needs no budget.
            effects.extend(self.ask(AttemptCause::Retry, nodes, now));
        } else if !matches!(self.kind, RaceKind::Edit(_)) && nodes.state(next) != PeerState::Down {
            // New requests avoid a slow node, so only those that it has caught can leave it this way.
            let is_caught = was_given_time && nodes.is_slow(late) && !nodes.is_slow(next);
            if is_caught || (!self.is_denied && nodes.may_repeat(now)) {
                effects.extend(self.ask(AttemptCause::Hedge, nodes, now));
            } else if !std::mem::replace(&mut self.is_denied, true) {
                effects.push(RaceEffect::HedgeDenied);
            }
        }
        effects
    }

    fn on_end(
        &mut self,
        node: NodeId,
        end: AttemptEnd<R>,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> Option<RaceEffect<R>> {
        let at = self.running.iter().position(|attempt| attempt.node == node)?;
        let cause = self.running.remove(at).cause;
        self.is_round_unknown |=
            matches!(end, AttemptEnd::Lost | AttemptEnd::Unable { outcome: Outcome::Unknown, .. });
        match end {
            AttemptEnd::Answered => return Some(RaceEffect::Answer { cause, attempts: self.sent }),
            AttemptEnd::NotSent => self.sent -= 1,
            AttemptEnd::Declined if self.is_last_resort(node) => {}
            AttemptEnd::Declined => {
                self.sent -= 1;
                self.declined.push(node);
            }
            AttemptEnd::Lost | AttemptEnd::Outranked { .. } => self.is_unknown = true,
            AttemptEnd::Unusable => {
                self.is_unknown = true;
                return Some(self.fail(RaceFailure::Unusable));
            }
            AttemptEnd::NotOwner { has_other_ring } => {
                self.misdirected += usize::from(has_other_ring || self.rings_differ);
                if has_other_ring && !std::mem::replace(&mut self.rings_differ, true) {
                    return Some(RaceEffect::RefreshRing);
                }
            }
            AttemptEnd::Unable { refusal, outcome } => {
                self.is_unknown |= outcome == Outcome::Unknown;
                // The first error is more informative than a fallback's.
                self.refusal.get_or_insert(refusal);
                // If all nodes shed load, asking more of them does not help.
                let is_worth = |next| {
                    nodes.state(next) != PeerState::Down
                        && (self.is_last_resort(next) || nodes.may_repeat(now))
                };
                let has_another = || self.next_at(nodes, now).is_some_and(is_worth);
                if self.running.is_empty() && !has_another() {
                    return Some(self.give_up(now));
                }
            }
            AttemptEnd::Unwritable(refusal) => {
                self.refusal.get_or_insert(refusal);
                let is_up = |next| nodes.state(next) != PeerState::Down;
                if self.running.is_empty() && !self.next_at(nodes, now).is_some_and(is_up) {
                    return Some(self.give_up(now));
                }
            }
            AttemptEnd::Refused { refusal, outcome } => {
                self.is_unknown |= outcome == Outcome::Unknown;
                self.refusal = Some(refusal);
                self.is_final = true;
                // A running attempt may still apply a write. Its refusal waits for their end.
                if self.kind == RaceKind::Read {
                    return Some(self.give_up(now));
                }
            }
        }
        self.go_on(nodes, now)
    }

    /// Starts again at `node`, which has just responded.
    fn on_outranked(
        &mut self,
        node: NodeId,
        is_stored: bool,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> Vec<RaceEffect<R>> {
        let Some(at) = self.running.iter().position(|attempt| attempt.node == node) else {
            return Vec::new();
        };
        self.running.remove(at);
        self.is_unknown |= is_stored;
        if self.is_final {
            return Vec::from_iter(self.go_on(nodes, now));
        }
        self.is_unknown |= !self.running.is_empty();
        self.order.retain(|other| *other != node);
        self.order.insert(0, node);
        let is_edit = matches!(self.kind, RaceKind::Edit(_));
        self.is_last_chance = is_edit && (self.is_unknown || self.has_had_round);
        (self.has_had_round, self.is_round_unknown) = (true, false);
        self.running.clear();
        self.declined.clear();
        (self.next, self.next_declined, self.sent) = (0, 0, 0);
        self.misdirected = 0;
        self.refusal = None;
        vec![RaceEffect::SecondRound, self.ask_or_fail(AttemptCause::SecondRound, nodes, now)]
    }

    /// After a failed attempt. While others run, the next one starts only when they are late.
    fn go_on(&mut self, nodes: &impl Coordinators, now: Mono) -> Option<RaceEffect<R>> {
        self.running.is_empty().then(|| self.ask_or_fail(AttemptCause::Retry, nodes, now))
    }

    /// The attempts that count toward [`ATTEMPTS_MAX`].
    fn spent(&self) -> usize {
        self.sent - self.misdirected
    }

    fn may_ask(&self) -> bool {
        let may_be_applied = self.is_round_unknown || !self.running.is_empty();
        !(self.is_final || (self.is_last_chance && may_be_applied))
    }

    fn has_untried(&self) -> bool {
        self.may_ask() && (self.next < self.order.len() || self.next_declined < self.declined.len())
    }

    /// A node that has declined comes before those that are down. It is no hedge for a node that
    /// is merely slow.
    fn untried(&self, nodes: &impl Coordinators) -> Option<NodeId> {
        let next = self.order.get(self.next).copied();
        let Some(&declined) = self.declined.get(self.next_declined) else { return next };
        let is_down = |node| nodes.state(node) == PeerState::Down;
        let has_room = self.spent() + 1 < ATTEMPTS_MAX && self.declined.len() < ATTEMPTS_MAX;
        let is_lost = |attempt: &Attempt| is_down(attempt.node) || nodes.is_silent(attempt.node);
        next.filter(|next| has_room && !is_down(*next))
            .or_else(|| self.running.iter().all(is_lost).then_some(declined))
    }

    /// The coordinator to ask next, if a further attempt is allowed. Unless it is silent too, it may
    /// replace a late attempt at a silent node: a network partition can cut off all owners.
    fn next_at(&self, nodes: &impl Coordinators, now: Mono) -> Option<NodeId> {
        let next = self.untried(nodes).filter(|_| self.may_ask() && now < self.deadline)?;
        let is_replaceable = |attempt: &&Attempt| {
            attempt.is_late && nodes.is_silent(attempt.node) && !nodes.is_silent(next)
        };
        (self.spent() - self.running.iter().filter(is_replaceable).count() < ATTEMPTS_MAX)
            .then_some(next)
    }

    fn ask_or_fail(
        &mut self,
        cause: AttemptCause,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> RaceEffect<R> {
        self.ask(cause, nodes, now).unwrap_or_else(|| self.give_up(now))
    }

    fn ask(
        &mut self,
        cause: AttemptCause,
        nodes: &impl Coordinators,
        now: Mono,
    ) -> Option<RaceEffect<R>> {
        let node = self.next_at(nodes, now)?;
        let usual = nodes.hedge_delay(node);
        let hedge_delay = match self.kind {
            // The slowest part of a write is a disk, and a second coordinator makes a second version.
            RaceKind::Write(bytes) | RaceKind::Edit(bytes) if !usual.is_zero() => {
                hedge_delay_with_value(usual.max(HEDGE_DELAY_MAX), bytes)
            }
            _ => usual,
        };
        let (due, was_given_time) = (now.plus(hedge_delay), !hedge_delay.is_zero());
        self.running.push(Attempt { node, cause, due, is_late: false, was_given_time });
        if self.is_last_resort(node) {
            self.next_declined += 1;
        } else {
            self.next += 1;
        }
        self.sent += 1;
        Some(RaceEffect::Ask { node, cause, is_retry: self.sent > 1 || self.is_unknown })
    }

    fn give_up(&mut self, now: Mono) -> RaceEffect<R> {
        let failure = match self.refusal.take() {
            Some(refusal) => RaceFailure::Refused(refusal),
            None if now >= self.deadline => RaceFailure::Deadline,
            None if self.is_unknown => RaceFailure::Silent,
            None => RaceFailure::Unreachable,
        };
        self.fail(failure)
    }

    fn fail(&self, failure: RaceFailure<R>) -> RaceEffect<R> {
        let is_open = self.is_unknown || !self.running.is_empty();
        let may_be_applied = self.kind != RaceKind::Read && is_open;
        let outcome = if may_be_applied { Outcome::Unknown } else { Outcome::NotApplied };
        RaceEffect::Fail { failure, outcome }
    }
}

#[cfg(test)]
mod tests;
