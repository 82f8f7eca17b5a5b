//! The part of a storage node in sweeps. It keeps the leader's bulletin for its worker, checks its own
//! hints, and reports on both.

use super::messages::{
    Bulletin, HostReport, Order, Outcome, RegionProgress, SettlingRequest, StoreFacts, Work,
};
use super::obstacle::Obstacle;
use super::{Scope, SettledTimes, Step, layout, leader_of, scopes};
use crate::id::NodeId;
use crate::membership::cluster_view::ClusterView;
use crate::time::{Mono, WallMs};

/// `Mark` stands for the hints that a node has at one moment.
#[derive(Debug)]
pub struct Board<Mark> {
    bulletin: Bulletin,
    work: Work,
    settled: SettledTimes,
    /// The state of each order of [`Step::Hints`], with the hints that it waits for.
    hints: Vec<(Outcome, Mark)>,
    /// The time of the first request, and that of the last bulletin.
    began: Option<Mono>,
    posted: Option<Mono>,
}

impl<Mark> Default for Board<Mark> {
    fn default() -> Self {
        Self {
            bulletin: Bulletin::default(),
            work: Work::default(),
            settled: SettledTimes::default(),
            hints: Vec::new(),
            began: None,
            posted: None,
        }
    }
}

impl<Mark: Clone> Board<Mark> {
    /// Takes a request at the node `me`. `mark` returns the present hints.
    pub fn on_request(
        &mut self,
        (view, me): (&ClusterView, NodeId),
        request: SettlingRequest,
        (mono, wall): (Mono, WallMs),
        mark: impl Fn() -> Mark,
    ) {
        self.began.get_or_insert(mono);
        match request {
            SettlingRequest::Read => {}
            SettlingRequest::Work(work) => {
                self.settled = self.settled.join(work.settled, view, wall);
                self.work = work;
            }
            // A former leader may not know yet that the ring has changed.
            SettlingRequest::Post(bulletin) if bulletin.layout != layout(view) => {}
            SettlingRequest::Post(bulletin) => {
                self.settled = self.settled.join(bulletin.settled, view, wall);
                self.follow(me, &bulletin.orders, mark);
                self.bulletin = bulletin;
                self.posted = Some(mono);
            }
        }
    }

    fn follow(&mut self, me: NodeId, orders: &[Order], mark: impl Fn() -> Mark) {
        self.hints.retain(|(outcome, _)| orders.contains(&outcome.order));
        for order in orders.iter().filter(|order| order.step() == Some(Step::Hints)) {
            if self.hints.iter().all(|(outcome, _)| outcome.order != *order) {
                let unchecked = Outcome { order: *order, obstacle: Some(Obstacle::Unsteady(me)) };
                self.hints.push((unchecked, mark()));
            }
        }
    }

    /// The orders that still wait for hints. The driver looks for those, and calls [`Self::note_hints`].
    pub fn awaited_hints(&self) -> Vec<(Order, Mark)> {
        let open = self.hints.iter().filter(|(outcome, _)| outcome.obstacle.is_some());
        open.map(|(outcome, mark)| (outcome.order, mark.clone())).collect()
    }

    /// `target` is that of a hint which `order` still waits for; `None` if none is left.
    pub fn note_hints(&mut self, me: NodeId, order: Order, target: Option<NodeId>) {
        for (outcome, _) in self.hints.iter_mut().filter(|(outcome, _)| outcome.order == order) {
            outcome.obstacle = target.map(|target| Obstacle::Hints { at: me, target });
        }
    }

    pub fn report(&self, view: &ClusterView, me: NodeId, facts: StoreFacts) -> HostReport {
        let outcome = |order: &Order| {
            let of_hints = self.hints.iter().map(|(outcome, _)| outcome);
            let known = of_hints.chain(&self.work.outcomes).find(|it| it.order == *order);
            let unseen = Outcome { order: *order, obstacle: Some(Obstacle::Worker(me)) };
            known.copied().unwrap_or(unseen)
        };
        let outcomes = self.bulletin.orders.iter().map(outcome).collect();
        HostReport { facts, layout: layout(view), settled: self.settled.under(view), outcomes }
    }

    pub fn settled(&self) -> SettledTimes {
        self.settled
    }

    /// See [`Bulletin::progress`].
    pub fn progress(&self) -> Option<RegionProgress> {
        self.bulletin.progress.clone()
    }

    /// What holds the settled time back, in a sentence; `None` unless it is clearly late.
    pub fn warning(&self, view: &ClusterView, (mono, wall): (Mono, WallMs)) -> Option<String> {
        let pace = self.work.pace;
        let began = self.began?;
        let age = |scope: Scope| match self.settled.under(view).of(scope) {
            WallMs(0) => mono.since(began),
            settled => wall.since(settled),
        };
        let scope = *scopes(view).iter().find(|scope| age(**scope) > pace.late_after())?;
        let is_led = mono.since(self.posted.unwrap_or(began)) < pace.late_after() / 2;
        let obstacle = if is_led {
            self.bulletin.obstacles.iter().find(|(of, _)| *of == scope)?.1
        } else {
            Obstacle::Worker(leader_of(view)?)
        };
        Some(format!(
            "the settled time is late, because {}; requests are not affected",
            obstacle.describe(view)
        ))
    }
}
