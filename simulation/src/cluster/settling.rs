//! The settled time of the simulated cluster, by the core's sweeps, and the checks of it.
//!
//! The calls of the leader take no time, but need running processes and an uncut network.

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::repair::merkle::exchange::ExchangeResult;
use dynamo_core::repair::merkle::partners;
use dynamo_core::repair::settling::board::Board;
use dynamo_core::repair::settling::comparisons::{Comparisons, has_delivered};
use dynamo_core::repair::settling::leader::{Leader, Responses};
use dynamo_core::repair::settling::messages::{
    HostReport, Order, SettlingRequest, StoreFacts, Work,
};
use dynamo_core::repair::settling::{Pace, hosts, leader_of};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;

use crate::cluster::founding::object;
use crate::cluster::node::ProcessState;
use crate::cluster::store::Key;
use crate::cluster::world::{World, index_of};
use crate::config::{ClockErrors, Paused, SimConfig};
use crate::mutant::Mutant;

/// The margin covers the deadline of a request, and the tolerated skew.
const PACE: Pace = Pace { interval: Duration::from_secs(1), margin: Duration::from_secs(3) };

/// Virtual time within which the settled time must pass the moment at which all has come to rest.
const ADVANCE_MAX: Duration = Duration::from_secs(60);

/// One of so many runs waits for that. The wait is as long as the rest of a short run.
const AWAITED_ONE_OF: u64 = 4;

/// The length of a burst of faults, and the time from one to the next. Several sweeps fit in between.
const BURST: Duration = Duration::from_secs(10);
const BURST_INTERVAL: Duration = Duration::from_secs(30);

/// Behaviours that the runs of [`SimConfig::sweeping`] must reach.
pub(crate) const SWEEPING_MUST_COVER: &[&str] =
    &["settled time advanced amid faults", "settled time passed the last write"];

impl SimConfig {
    /// The run of a seed that is long enough for several sweeps. Acknowledgements often rest on one
    /// fallback, and hints are dropped.
    #[must_use]
    pub fn sweeping(seed: u64) -> Self {
        Self {
            nodes: 5,
            keys: 12,
            w: 1,
            strict: false,
            reconciliation: Reconciliation::Siblings,
            durability: Durability::Fsync,
            loss: 10,
            delay_us: 5_000,
            flush_us: 5_000,
            restarts: seed.is_multiple_of(3),
            crashes: false,
            freezes: false,
            cuts: true,
            amnesiac: None,
            skew: false,
            hints_max: (seed % 2 == 1).then_some(1),
            paused: Some(if seed % 2 == 1 { Paused::Comparisons } else { Paused::Hints }),
            requests: 120,
            pause_ms: 1_000,
            ..Self::of(seed).settled()
        }
    }

    /// True unless clocks are wrong or a disk forgets. The settled time promises nothing then.
    fn keeps_settled_writes(&self) -> bool {
        self.amnesiac.is_none() && (!self.skew || self.clock_errors == ClockErrors::WithinTolerance)
    }
}

/// What a worker knows of sweeps.
#[derive(Debug, Default)]
pub(crate) struct WorkerSweeps {
    comparisons: Comparisons,
    leader: Option<Leader>,
}

/// The board of a storage node. Its marks are the keys that have hints.
pub(crate) type NodeBoard = Board<BTreeSet<Key>>;

/// A write, as the check of the invariant needs it.
#[derive(Debug)]
pub(crate) struct LoggedWrite {
    key: Key,
    dot: Dot,
    /// The time on the clock of its coordinator.
    at: WallMs,
    /// What its coordinator knew; `None` unless that held the key as an owner.
    known: Option<Dvv>,
}

impl World {
    /// The settled time that a node knows.
    pub(crate) fn settled_time(&self, at: usize) -> WallMs {
        self.nodes[at].board.settled().local
    }

    pub(crate) fn is_paused(&self, work: Paused) -> bool {
        self.config.paused == Some(work) && !self.healed && self.now.since(Mono(0)) < BURST_INTERVAL
    }

    pub(crate) fn is_between_bursts(&self) -> bool {
        let into_interval = self.now.since(Mono(0)).as_secs() % BURST_INTERVAL.as_secs();
        self.config.paused.is_some() && into_interval >= BURST.as_secs()
    }

    /// One tick of the worker at a node.
    pub(crate) fn sweep(&mut self, at: usize, view: &ClusterView) {
        let me = self.nodes[at].id;
        let mut outcomes = self.nodes[at].worker.sweeps.comparisons.outcomes(view, me);
        if self.config.is(Mutant::SettlesWithoutComparing) {
            outcomes.iter_mut().for_each(|outcome| outcome.obstacle = None);
        }
        let work = SettlingRequest::Work(Work { pace: PACE, outcomes, ..Work::default() });
        let Some(own) = self.ask_board(at, work) else { return };
        let sweeps = &mut self.nodes[at].worker.sweeps;
        sweeps.comparisons.follow(own.outcomes.iter().map(|outcome| outcome.order));
        let leader = sweeps.leader.take();
        if leader_of(view) == Some(me) {
            let mut leader = leader.unwrap_or_else(|| Leader::new(PACE));
            self.lead(at, view, &mut leader);
            self.nodes[at].worker.sweeps.leader = Some(leader);
        }
    }

    fn lead(&mut self, at: usize, view: &ClusterView, leader: &mut Leader) {
        let bulletin = leader.bulletin(view);
        let mut responses = Responses::default();
        for host in hosts(view) {
            let index = index_of(host);
            if self.nodes[index].life == ProcessState::Running && self.network.connects(at, index) {
                let report = self.ask_board(index, SettlingRequest::Post(bulletin.clone()));
                responses.hosts.extend(report.map(|report| (host, report)));
            }
        }
        leader.on_responses(view, &responses, self.wall(at));
        let settled = leader.bulletin(view).settled.local;
        let known = responses.hosts.values().map(|report| report.settled.local).max();
        if known.is_some_and(|known| settled > known.max(bulletin.settled.local)) {
            if !self.healed {
                self.covered("settled time advanced amid faults");
            }
            self.demand(self.check_settled(view, settled));
        }
    }

    fn ask_board(&mut self, at: usize, request: SettlingRequest) -> Option<HostReport> {
        let now = (self.now, self.wall(at));
        let ignores_hints = self.config.is(Mutant::SettlesWithoutHints);
        let node = &mut self.nodes[at];
        let view = node.agent.view.as_deref()?;
        let mark = || node.store.hints().map(|(_, key)| key).collect();
        node.board.on_request((view, node.id), request, now, mark);
        for (order, keys) in node.board.awaited_hints() {
            let left = node.store.hints().find(|(_, key)| keys.contains(key) && !ignores_hints);
            node.board.note_hints(node.id, order, left.map(|(target, _)| target));
        }
        let is_in_place = node.inventory.as_ref().is_some_and(|all| !all.has_leftover());
        let facts = StoreFacts {
            store: node.store_id,
            incarnation: node.incarnation,
            is_steady: is_in_place && node.stall.is_none(),
            now: now.1,
        };
        Some(node.board.report(view, node.id, facts))
    }

    /// The orders for which a regular comparison with `peer` counts if it begins now.
    pub(crate) fn orders_awaiting(&self, at: usize, peer: NodeId) -> Vec<Order> {
        let node = &self.nodes[at];
        let awaiting = |view| node.worker.sweeps.comparisons.awaiting(view, peer);
        node.agent.view.as_deref().map(awaiting).unwrap_or_default()
    }

    /// Notes the end of such a comparison, which covered all that the two had in common under `view`.
    pub(crate) fn note_compared(
        &mut self,
        (at, peer): (usize, NodeId),
        (view, orders): (&ClusterView, &[Order]),
        result: &ExchangeResult,
    ) {
        let node = &mut self.nodes[at];
        let parts = partners(view, node.id).remove(&peer).unwrap_or_default();
        if has_delivered(view, (node.id, peer), &parts, result) {
            node.worker.sweeps.comparisons.note_delivered(peer, orders);
        }
    }

    pub(crate) fn log_write(&mut self, at: usize, key: Key, minted: &Minted) {
        let (me, sets) = (self.nodes[at].id, self.sets(at, key));
        let is_owner = sets.owners.contains(&me) && sets.holders.contains(&me);
        let known = is_owner.then(|| minted.record.clock().clone());
        self.logged.push(LoggedWrite { key, dot: minted.dot, at: self.wall(at), known });
    }

    /// Checks the invariant of a new settled time.
    fn check_settled(&self, view: &ClusterView, settled: WallMs) -> Result<(), String> {
        if !self.config.keeps_settled_writes() {
            return Ok(());
        }
        for write in self.logged.iter().filter(|write| self.is_on_its_way(view, write)) {
            let LoggedWrite { key, dot, at, known } = write;
            let has_missed = |earlier: &LoggedWrite| {
                earlier.key == *key
                    && earlier.at < settled
                    && known.as_ref().is_some_and(|known| !known.covers(&earlier.dot))
                    && self.is_at_all_owners(view, earlier)
            };
            if *at < settled || self.logged.iter().any(has_missed) {
                return Err(format!("settled time: an owner lacks the write {dot:?} of key {key}"));
            }
        }
        Ok(())
    }

    /// True if an owner or a hint has the write, and some owner does not know it. A dead record does not
    /// count, as an owner may have removed it.
    fn is_on_its_way(&self, view: &ClusterView, write: &LoggedWrite) -> bool {
        let owners = view.replica_sets(object(write.key)).owners;
        let has_write = |host: NodeId| {
            let at = index_of(host);
            let store = &self.nodes[at].store;
            let own = owners.contains(&host).then(|| store.peek(write.key));
            let is_in = |record: Record| {
                record.sibling(&write.dot).is_some() && !self.may_be_reaped(at, &record)
            };
            let hints = store.hints().filter(|(_, key)| *key == write.key);
            let hinted = hints.filter_map(|(target, key)| store.hinted(target, key));
            own.into_iter().chain(hinted).any(is_in)
        };
        !self.is_at_all_owners(view, write) && hosts(view).any(has_write)
    }

    fn is_at_all_owners(&self, view: &ClusterView, write: &LoggedWrite) -> bool {
        let owners = view.replica_sets(object(write.key)).owners;
        let record = |owner: &NodeId| self.nodes[index_of(*owner)].store.peek(write.key);
        owners.iter().all(|owner| record(owner).clock().covers(&write.dot))
    }

    /// Checks that the settled time advances at every member, once the faults have ended.
    pub(crate) fn await_settled_time(&mut self) {
        if !self.config.seed.is_multiple_of(AWAITED_ONE_OF) {
            return;
        }
        let informed = (0..self.nodes.len()).find(|at| !self.is_given_up(*at));
        let Some(view) = informed.and_then(|at| self.nodes[at].agent.view.clone()) else { return };
        let members: Vec<usize> = view.members().map(|member| index_of(member.id)).collect();
        let Some(goal) = members.iter().map(|at| self.wall(*at)).min() else { return };
        let end = self.now.plus(ADVANCE_MAX);
        let is_behind =
            |world: &Self| members.iter().any(|at| world.nodes[*at].board.settled().local < goal);
        while self.violation.is_none() && is_behind(self) {
            if self.now > end || !self.step() {
                let leader =
                    members.iter().find_map(|at| self.nodes[*at].worker.sweeps.leader.as_ref());
                let bulletin = leader.map(|leader| leader.bulletin(&view));
                self.violate(format!("liveness: the settled time stands still: {bulletin:?}"));
            }
        }
        self.covered("settled time passed the last write");
    }
}
