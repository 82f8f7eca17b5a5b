//! The leader of a region's sweeps. In each tick its driver posts the [`Bulletin`] to all hosts, asks
//! the other regions for their progress, and passes on the responses.

use std::collections::{BTreeMap, VecDeque};

use super::messages::{Bulletin, HostReport, Order, RegionProgress};
use super::obstacle::Obstacle;
use super::{Pace, Scope, SettledTimes, hash, hosts, layout, scopes, steps};
use crate::id::{ClusterId, NodeId};
use crate::limits::SWEEPS_UNCONFIRMED_MAX;
use crate::membership::cluster_view::ClusterView;
use crate::membership::moves::Moves;
use crate::repair::reap::round::may_miss_leaving_node;
use crate::time::WallMs;

/// The responses in one tick. Hosts and regions that have not responded are absent.
#[derive(Debug, Default)]
pub struct Responses {
    pub hosts: BTreeMap<NodeId, HostReport>,
    /// `None` for a region whose leader has posted no progress.
    pub regions: BTreeMap<ClusterId, Option<RegionProgress>>,
}

#[derive(Debug)]
pub struct Leader {
    pace: Pace,
    settled: SettledTimes,
    sweeps: BTreeMap<Scope, Sweeps>,
    /// This region's part of the premise; `None` until all hosts have been steady at once.
    own_premise: Option<u64>,
}

/// The sweeps of one scope.
#[derive(Debug, Default)]
struct Sweeps {
    premise: u64,
    /// The time at which the premise was first seen.
    since: WallMs,
    /// See [`RegionProgress::passed`].
    passed: Vec<WallMs>,
    order: Option<Order>,
    obstacle: Option<Obstacle>,
    /// The latest goal that all regions have reached.
    reached: WallMs,
    /// Such goals, each with a time after all writes that did not know the writes before it.
    unconfirmed: VecDeque<(WallMs, WallMs)>,
}

/// What a step is decided on.
struct Round<'a> {
    scope: Scope,
    pace: Pace,
    layout: u64,
    premise: u64,
    reports: &'a BTreeMap<NodeId, HostReport>,
    /// The other regions that take part.
    regions: Vec<(ClusterId, &'a RegionProgress)>,
    now: WallMs,
}

impl Leader {
    pub fn new(pace: Pace) -> Self {
        Self { pace, settled: SettledTimes::default(), sweeps: BTreeMap::new(), own_premise: None }
    }

    pub fn bulletin(&self, view: &ClusterView) -> Bulletin {
        let obstacle = |(scope, sweeps): (&Scope, &Sweeps)| Some((*scope, sweeps.obstacle?));
        let progress = |(own_premise, sweeps): (u64, &Sweeps)| RegionProgress {
            own_premise,
            premise: sweeps.premise,
            passed: sweeps.passed.clone(),
        };
        Bulletin {
            layout: layout(view),
            settled: self.settled,
            orders: self.sweeps.values().filter_map(|sweeps| sweeps.order).collect(),
            obstacles: self.sweeps.iter().filter_map(obstacle).collect(),
            progress: self.own_premise.zip(self.sweeps.get(&Scope::Shared)).map(progress),
        }
    }

    /// The goal of the latest sweep that has ended everywhere. It is not settled yet.
    pub fn reached(&self, scope: Scope) -> WallMs {
        self.sweeps.get(&scope).map_or(WallMs(0), |sweeps| sweeps.reached)
    }

    /// Takes the responses to the last bulletin. `now` is a time after all of them.
    pub fn on_responses(&mut self, view: &ClusterView, responses: &Responses, now: WallMs) {
        if self.settled.sharing != view.sharing_hash() {
            self.sweeps.remove(&Scope::Shared);
        }
        let known = responses.hosts.values().map(|report| report.settled);
        let mut settled = known.fold(self.settled.under(view), |all, one| all.join(one, view, now));
        let own_premise = own_premise(view, &responses.hosts);
        self.own_premise = own_premise.ok().or(self.own_premise);
        for scope in scopes(view) {
            let round = own_premise
                .and_then(|own| Round::new((*scope, self.pace), view, own, responses, now));
            let sweeps = self.sweeps.entry(*scope).or_default();
            let round = match round {
                Ok(round) => round,
                Err(obstacle) => {
                    sweeps.obstacle = Some(obstacle);
                    continue;
                }
            };
            sweeps.advance(&round);
            let time = match scope {
                Scope::Local => &mut settled.local,
                Scope::Shared => &mut settled.shared,
            };
            *time = sweeps.confirm(&round).max(*time);
        }
        self.settled = settled;
    }
}

/// This region's part of the premise, if every host can take part.
fn own_premise(
    view: &ClusterView,
    reports: &BTreeMap<NodeId, HostReport>,
) -> Result<u64, Obstacle> {
    let layout = layout(view);
    let report = |node| reports.get(&node).map(|it| (node, it)).ok_or(Obstacle::Silent(node));
    let all: Vec<(NodeId, &HostReport)> = hosts(view).map(report).collect::<Result<_, _>>()?;
    for (node, report) in &all {
        let is_unknown = view.node(*node).is_some_and(|info| info.store_id.is_none());
        if report.layout != layout || (is_unknown && may_miss_leaving_node(view)) {
            return Err(Obstacle::OtherLayout(*node));
        }
        if !report.facts.is_steady {
            return Err(Obstacle::Unsteady(*node));
        }
    }
    let moves = Moves::of(view);
    if let Some((_, node)) = moves.incoming.first().or(moves.outgoing.first()) {
        return Err(Obstacle::Unsteady(*node));
    }
    let stores =
        all.iter().map(|(node, report)| (node, report.facts.store, report.facts.incarnation));
    Ok(hash(&(layout, stores.collect::<Vec<_>>())))
}

impl<'a> Round<'a> {
    fn new(
        (scope, pace): (Scope, Pace),
        view: &ClusterView,
        own_premise: u64,
        responses: &'a Responses,
        now: WallMs,
    ) -> Result<Self, Obstacle> {
        let mut parts = BTreeMap::from([(view.cluster(), own_premise)]);
        let mut regions = Vec::new();
        for cluster in view.links().map(|link| link.cluster).filter(|_| scope == Scope::Shared) {
            let response = responses.regions.get(&cluster).ok_or(Obstacle::Link(cluster))?;
            let progress = response.as_ref().ok_or(Obstacle::Far(cluster))?;
            parts.insert(cluster, progress.own_premise);
            regions.push((cluster, progress));
        }
        let premise = hash(&Vec::from_iter(parts));
        let reports = &responses.hosts;
        Ok(Self { scope, pace, layout: layout(view), premise, reports, regions, now })
    }

    /// What keeps some host from ending the step.
    fn obstacle(&self, order: Order) -> Option<Obstacle> {
        self.reports.iter().find_map(|(node, report)| {
            let outcome = report.outcomes.iter().find(|outcome| outcome.order == order);
            outcome.map_or(Some(Obstacle::OtherLayout(*node)), |outcome| outcome.obstacle)
        })
    }

    /// The goal for which a region has ended the step at `place`, under the present premise.
    fn passed_at(&self, progress: &RegionProgress, place: usize) -> WallMs {
        let passed = progress.passed.get(place).filter(|_| progress.premise == self.premise);
        passed.copied().unwrap_or_default()
    }

    /// The latest goal before which every write has been stored somewhere, by the slowest clock.
    fn newest_goal(&self) -> WallMs {
        let clocks = self.reports.values().map(|report| report.facts.now);
        let slowest = clocks.fold(self.now, WallMs::min);
        let millis =
            |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let stored = slowest.0.saturating_sub(millis(self.pace.margin));
        WallMs(stored - stored % millis(self.pace.interval).max(1))
    }
}

impl Sweeps {
    /// Ends the step if all hosts have, and orders the next one.
    fn advance(&mut self, round: &Round<'_>) {
        let is_clock_set_back = self.passed.iter().chain([&self.since]).any(|at| *at > round.now);
        if is_clock_set_back {
            *self = Self::default();
        }
        if self.premise != round.premise || self.passed.is_empty() {
            self.premise = round.premise;
            self.since = round.now;
            self.passed = vec![WallMs(0); steps(round.scope).len()];
            self.order = None;
        }
        if let Some(order) = self.order {
            self.obstacle = round.obstacle(order);
            if self.obstacle.is_some() {
                return;
            }
            if let Some(passed) = self.passed.get_mut(order.place) {
                *passed = order.goal;
            }
        }
        self.order = self.next_order(round);
        self.obstacle = self.slower_region(round).map(Obstacle::Far);
    }

    /// The latest step that has a new goal, so that no sweep waits for a newer one.
    fn next_order(&self, round: &Round<'_>) -> Option<Order> {
        // Changes come in groups, and each would waste the comparisons so far.
        if round.now.since(self.since) < round.pace.margin {
            return None;
        }
        let Round { scope, premise, layout, .. } = *round;
        self.passed.iter().enumerate().rev().find_map(|(place, passed)| {
            let goal = match place.checked_sub(1) {
                Some(before) => self.passed_everywhere(round, before),
                None => round.newest_goal(),
            };
            (goal > *passed).then_some(Order { scope, place, goal, premise, layout })
        })
    }

    fn passed_everywhere(&self, round: &Round<'_>, place: usize) -> WallMs {
        let here = self.passed.get(place).copied().unwrap_or_default();
        let there = round.regions.iter().map(|(_, progress)| round.passed_at(progress, place));
        there.fold(here, WallMs::min)
    }

    /// A region that has yet to end a step that this one has ended.
    fn slower_region(&self, round: &Round<'_>) -> Option<ClusterId> {
        let is_slower = |progress: &RegionProgress| {
            let mut places = self.passed.iter().enumerate();
            places.any(|(place, here)| round.passed_at(progress, place) < *here)
        };
        round.regions.iter().find(|(_, progress)| is_slower(progress)).map(|(cluster, _)| *cluster)
    }

    /// Returns the latest goal that has just been confirmed by a later sweep, or 0.
    fn confirm(&mut self, round: &Round<'_>) -> WallMs {
        let reached = self.passed_everywhere(round, self.passed.len().saturating_sub(1));
        if reached <= self.reached {
            return WallMs(0);
        }
        self.reached = reached;
        let confirmed = self.unconfirmed.iter().filter(|(_, ended)| *ended <= reached);
        let settled = confirmed.map(|(goal, _)| *goal).max().unwrap_or_default();
        self.unconfirmed.retain(|(goal, _)| *goal > settled);
        if self.unconfirmed.len() >= SWEEPS_UNCONFIRMED_MAX {
            self.unconfirmed.pop_front();
        }
        self.unconfirmed.push_back((reached, round.now.plus(round.pace.margin)));
        settled
    }
}
