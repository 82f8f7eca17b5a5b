//! The participants of one request: the place for which each node is asked, its progress, and the
//! fallbacks that are left. Shared by gets and puts. It decides nothing about quorums.
//!
//! Invariant: a node is asked for one place at a time. It is asked again only if it was the
//! fallback for a place that was filled by its own node after all.

use std::collections::VecDeque;
use std::time::Duration;

use crate::id::NodeId;
use crate::limits::HEDGE_DELAY_MS_MIN;
use crate::requests::failure_detector::PeerState;
use crate::requests::quorum::report::{ReplicaFailure, ReplicaReport, Reported};
use crate::requests::quorum::tally::Open;
use crate::ring::Role;
use crate::time::Mono;

/// Says whether a fallback may be asked because the given node is late.
pub(super) type MayBypass<'a> = &'a mut dyn FnMut(NodeId) -> bool;

/// The nodes of a request as its plan lists them.
pub(super) struct ParticipantsPlan<'a> {
    /// The node that coordinates; always reachable for itself.
    pub(super) me: NodeId,
    /// The nodes that should take part, in order.
    pub(super) places: Vec<NodeId>,
    /// Number of places, from the first, that get a fallback if their node fails.
    pub(super) backed: usize,
    /// The fallbacks, in order.
    pub(super) fallbacks: &'a [NodeId],
}

#[derive(Debug)]
enum Progress<T> {
    /// To be asked.
    Planned,
    /// Asked, without a response so far.
    Waiting,
    /// It responded as asked.
    Answered(T),
    /// It failed. It may still respond late.
    Failed(ReplicaFailure),
}

#[derive(Debug)]
struct Ask<T> {
    node: NodeId,
    place: NodeId,
    hedge_delay: Duration,
    /// The time at which it counts as late, or at which a late one is looked at again.
    overdue_at: Option<Mono>,
    is_late: bool,
    progress: Progress<T>,
}

impl<T> Ask<T> {
    fn is_open(&self) -> bool {
        matches!(self.progress, Progress::Planned | Progress::Waiting)
    }

    fn is_prompt(&self) -> bool {
        self.is_open() && !self.is_late
    }
}

/// The state of all participants.
#[derive(Debug)]
pub(super) struct Participants<T> {
    asks: Vec<Ask<T>>,
    places: Vec<NodeId>,
    backed: usize,
    spare: VecDeque<(NodeId, Duration)>,
    /// Nodes of places and fallbacks that were down and have shown activity since, in order. They
    /// are tried if no fallback is left.
    suspects: Vec<(NodeId, Duration)>,
    /// Nodes of places that were unreachable from the start.
    unreachable: Vec<NodeId>,
}

/// A participant that has exceeded its hedge delay.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overdue {
    pub(super) node: NodeId,
    pub(super) place: NodeId,
    /// True if it was given any time at all. A node known to be slow is given none.
    pub(super) was_given_time: bool,
    /// False if it was reported before, and then deferred.
    pub(super) is_new: bool,
}

impl<T> Participants<T> {
    /// Plans to ask the node of every place, unless that node is unreachable.
    pub(super) fn new(
        plan: ParticipantsPlan<'_>,
        state: impl Fn(NodeId) -> PeerState,
        hedge_delay: impl Fn(NodeId) -> Duration,
    ) -> Self {
        let up = |node: &NodeId| *node == plan.me || state(*node) == PeerState::Up;
        let suspect = |node: &NodeId| *node != plan.me && state(*node) == PeerState::Suspect;
        let with_hedge_delay = |node: NodeId| (node, hedge_delay(node));
        let spare = || plan.fallbacks.iter().copied().filter(|node| !plan.places.contains(node));
        let suspects = plan.places.iter().copied().chain(spare()).filter(suspect);
        let suspects = suspects.map(with_hedge_delay).collect();
        let spare = spare().filter(up).map(with_hedge_delay).collect();
        let mut participants = Self {
            asks: Vec::with_capacity(plan.places.len()),
            places: Vec::new(),
            backed: plan.backed,
            spare,
            suspects,
            unreachable: Vec::new(),
        };
        for &place in &plan.places {
            if up(&place) {
                participants.plan(place, place, hedge_delay(place));
            } else {
                participants.unreachable.push(place);
            }
        }
        Self { places: plan.places, ..participants }
    }

    /// Plans to ask the owners of another ring too. They get no place, so no fallback and no hint.
    pub(super) fn add_owners(&mut self, owners: Vec<NodeId>) {
        for node in owners {
            if !self.places.contains(&node) && self.place_of(node).is_none() {
                self.drop_stand_in(node);
                self.suspects.retain(|(other, _)| *other != node);
                self.plan(node, node, Duration::MAX);
            }
        }
    }

    /// Makes `node` the first of the fallbacks.
    pub(super) fn prefer_stand_in(&mut self, node: NodeId) {
        self.drop_stand_in(node);
        self.spare.push_front((node, Duration::MAX));
    }

    /// Removes `node` from the fallbacks.
    pub(super) fn drop_stand_in(&mut self, node: NodeId) {
        self.spare.retain(|(other, _)| *other != node);
    }

    /// Plans to ask the next fallback for every place with an unreachable node.
    pub(super) fn replace_unreachable(&mut self) {
        for place in self.unreachable.clone() {
            self.stand_in(place);
        }
    }

    /// Plans to ask the next fallback for `place`, unless the place gets none. If no fallback is
    /// left, a suspect is asked, first of all the node of the place itself. The request would fail
    /// without it, so it has nothing to lose.
    pub(super) fn stand_in(&mut self, place: NodeId) -> Option<NodeId> {
        if !self.is_backed(place) {
            return None;
        }
        let Some((node, hedge_delay)) = self.spare.pop_front() else {
            return self.recall(place).or_else(|| {
                let is_fallback = |node: &NodeId| !self.places.contains(node);
                let next = self.suspects.iter().map(|(node, _)| *node).find(is_fallback)?;
                self.ask_suspect(next, place)
            });
        };
        self.plan(node, place, hedge_delay);
        Some(node)
    }

    /// Plans to ask a fallback again, now for `place`. It must have stored its copy, and the node
    /// that it replaced must have done so too, so that the copy is not needed there. Returns false
    /// if there is no such fallback. Of use to puts only: a read would be answered as before.
    pub(super) fn reassign_stand_in(&mut self, place: NodeId) -> bool {
        let has_answered = |ask: &Ask<T>| matches!(ask.progress, Progress::Answered(_));
        let is_free = |ask: &Ask<T>| {
            let by_itself = |own: &Ask<T>| own.node == ask.place && has_answered(own);
            ask.node != ask.place && has_answered(ask) && self.asks.iter().any(by_itself)
        };
        let free = self.asks.iter().position(is_free);
        let Some(ask) = free.and_then(|index| self.asks.get_mut(index)) else { return false };
        (ask.place, ask.progress, ask.is_late) = (place, Progress::Planned, false);
        true
    }

    /// Plans to ask the node of `place` after all, if it is a suspect.
    pub(super) fn recall(&mut self, place: NodeId) -> Option<NodeId> {
        self.ask_suspect(place, place)
    }

    fn ask_suspect(&mut self, node: NodeId, place: NodeId) -> Option<NodeId> {
        let index = self.suspects.iter().position(|(other, _)| *other == node)?;
        let (node, hedge_delay) = self.suspects.remove(index);
        self.plan(node, place, hedge_delay);
        Some(node)
    }

    /// The places in order.
    pub(super) fn places(&self) -> &[NodeId] {
        &self.places
    }

    /// The places that get fallbacks, in order.
    pub(super) fn backed_places(&self) -> &[NodeId] {
        self.places.get(..self.backed).unwrap_or(&self.places)
    }

    /// True if the place gets fallbacks.
    pub(super) fn is_backed(&self, place: NodeId) -> bool {
        self.backed_places().contains(&place)
    }

    /// True if the node of any place was unreachable from the start.
    pub(super) fn lacks_any(&self) -> bool {
        !self.unreachable.is_empty()
    }

    /// The nodes that must still be asked, in order.
    pub(super) fn planned(&self) -> Vec<NodeId> {
        let planned = |ask: &&Ask<T>| matches!(ask.progress, Progress::Planned);
        self.asks.iter().filter(planned).map(|ask| ask.node).collect()
    }

    /// The nodes that were asked.
    pub(super) fn asked(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.asks
            .iter()
            .filter(|ask| !matches!(ask.progress, Progress::Planned))
            .map(|ask| ask.node)
    }

    /// Forgets the nodes that were not asked.
    pub(super) fn drop_planned(&mut self) {
        self.asks.retain(|ask| !matches!(ask.progress, Progress::Planned));
    }

    /// True if `node` is known to be slow: it is given no time.
    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        self.asks.iter().any(|ask| ask.node == node && ask.hedge_delay.is_zero())
    }

    /// The circular distance, in places, from `from` to `to`.
    pub(super) fn distance(&self, from: NodeId, to: NodeId) -> usize {
        let count = self.places.len().max(1);
        // Coordinators without a place begin at different ones.
        let anywhere = |node: NodeId| usize::try_from(node.0 % count as u128).unwrap_or(0);
        let place = |node| self.places.iter().position(|place| *place == node);
        let of = |node| place(node).unwrap_or_else(|| anywhere(node));
        (of(to) + count - of(from)) % count
    }

    /// Notes that `node` is being asked.
    pub(super) fn begin(&mut self, node: NodeId, now: Mono) {
        if let Some(ask) = self.ask_mut(node) {
            (ask.progress, ask.is_late) = (Progress::Waiting, false);
            ask.overdue_at = Some(now.plus(ask.hedge_delay));
        }
    }

    /// The place of `node`, if its response is awaited, or would be welcome after a failure.
    pub(super) fn expects(&self, node: NodeId) -> Option<NodeId> {
        let ask = self.asks.iter().find(|ask| ask.node == node)?;
        let welcome = matches!(ask.progress, Progress::Waiting | Progress::Failed(_));
        welcome.then_some(ask.place)
    }

    /// The place for which `node` is asked.
    pub(super) fn place_of(&self, node: NodeId) -> Option<NodeId> {
        self.asks.iter().find(|ask| ask.node == node).map(|ask| ask.place)
    }

    /// Notes a response and returns its place; `None` for an unknown node or a second response. A
    /// response after a failure counts: it was late, not wrong.
    pub(super) fn answer(&mut self, node: NodeId, answer: T) -> Option<NodeId> {
        self.expects(node)?;
        let ask = self.ask_mut(node)?;
        ask.progress = Progress::Answered(answer);
        ask.overdue_at = None;
        Some(ask.place)
    }

    /// Notes a failure and returns its place; `None` unless the node was being asked.
    pub(super) fn fail(&mut self, node: NodeId, failure: ReplicaFailure) -> Option<NodeId> {
        let ask = self.ask_mut(node)?;
        if !matches!(ask.progress, Progress::Waiting) {
            return None;
        }
        ask.progress = Progress::Failed(failure);
        ask.overdue_at = None;
        Some(ask.place)
    }

    /// The participants that exceeded their hedge delay since the last call.
    pub(super) fn take_overdue(&mut self, now: Mono) -> Vec<Overdue> {
        let mut overdue = Vec::new();
        for ask in &mut self.asks {
            if ask.overdue_at.is_some_and(|at| at <= now) {
                ask.overdue_at = None;
                overdue.push(Overdue {
                    node: ask.node,
                    place: ask.place,
                    was_given_time: !ask.hedge_delay.is_zero(),
                    is_new: !std::mem::replace(&mut ask.is_late, true),
                });
            }
        }
        overdue
    }

    /// Asks the next fallback for the place of a late participant, if it `is_needed` and
    /// `may_bypass` allows it. Otherwise the participant is reported again later. Returns false if no
    /// fallback is left.
    pub(super) fn bypass(
        &mut self,
        late: Overdue,
        is_needed: bool,
        may_bypass: MayBypass<'_>,
        now: Mono,
    ) -> bool {
        if self.spare.is_empty() && self.suspects.is_empty() {
            return false;
        }
        if is_needed && (!late.was_given_time || may_bypass(late.node)) {
            return self.stand_in(late.place).is_some();
        }
        if let Some(ask) = self.ask_mut(late.node) {
            ask.overdue_at = Some(now.plus(Duration::from_millis(HEDGE_DELAY_MS_MIN)));
        }
        true
    }

    /// The nodes of `place` that have not responded yet, and are not late.
    pub(super) fn prompt(&self, place: NodeId) -> Open {
        let has = |is_itself| {
            let mut asks = self.asks.iter().filter(|ask| ask.place == place && ask.is_prompt());
            asks.any(|ask| (ask.node == place) == is_itself)
        };
        Open { itself: has(true), stand_in: has(false) }
    }

    /// The time at which the next participant exceeds its hedge delay.
    pub(super) fn next_overdue(&self) -> Option<Mono> {
        self.asks.iter().filter_map(|ask| ask.overdue_at).min()
    }

    /// True if any participant has not responded yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.asks.iter().any(Ask::is_open)
    }

    /// True if any participant has not responded yet and is still within its hedge delay.
    pub(super) fn is_waiting_patiently(&self) -> bool {
        self.asks.iter().any(Ask::is_prompt)
    }

    /// True if any node asked for `place` has not responded yet.
    pub(super) fn is_place_open(&self, place: NodeId) -> bool {
        self.asks.iter().any(|ask| ask.place == place && ask.is_open())
    }

    /// True if `node` has not responded yet.
    pub(super) fn is_node_open(&self, node: NodeId) -> bool {
        self.asks.iter().any(|ask| ask.node == node && ask.is_open())
    }

    /// True if a fallback for `place` has not responded yet.
    pub(super) fn is_stand_in_open(&self, place: NodeId) -> bool {
        self.asks.iter().any(|ask| ask.place == place && ask.node != place && ask.is_open())
    }

    /// The responses so far: node, place, answer.
    pub(super) fn answers(&self) -> impl Iterator<Item = (NodeId, NodeId, &T)> + '_ {
        self.asks.iter().filter_map(|ask| match &ask.progress {
            Progress::Answered(answer) => Some((ask.node, ask.place, answer)),
            _ => None,
        })
    }

    /// The current state of every participant.
    pub(super) fn reports(
        &self,
        holds: impl Fn(NodeId) -> bool,
        answered: impl Fn(&T) -> Reported,
    ) -> Vec<ReplicaReport> {
        let unasked = self.unreachable.iter().filter(|node| self.place_of(**node).is_none());
        let unreachable = unasked.map(|node| ReplicaReport {
            node: *node,
            role: Role::Primary,
            holds: holds(*node),
            reported: Reported::Failed(ReplicaFailure::Unreachable),
        });
        let asked = self.asks.iter().map(|ask| ReplicaReport {
            node: ask.node,
            role: if ask.node == ask.place {
                Role::Primary
            } else {
                Role::Fallback { for_node: ask.place }
            },
            holds: holds(ask.node),
            reported: match &ask.progress {
                Progress::Planned => Reported::NotAsked,
                Progress::Waiting => Reported::Waiting,
                Progress::Answered(answer) => answered(answer),
                Progress::Failed(failure) => Reported::Failed(failure.clone()),
            },
        });
        asked.chain(unreachable).collect()
    }

    fn plan(&mut self, node: NodeId, place: NodeId, hedge_delay: Duration) {
        debug_assert!(self.place_of(node).is_none(), "a node is asked for one place");
        let progress = Progress::Planned;
        self.asks.push(Ask {
            node,
            place,
            hedge_delay,
            overdue_at: None,
            is_late: false,
            progress,
        });
    }

    fn ask_mut(&mut self, node: NodeId) -> Option<&mut Ask<T>> {
        self.asks.iter_mut().find(|ask| ask.node == node)
    }
}
