//! The settled time of the simulated regions, by the core's sweeps, and the check of its invariant.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::{Incarnation, NodeId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::settling::board::Board;
use dynamo_core::repair::settling::comparisons::Comparisons;
use dynamo_core::repair::settling::leader::{Leader, Responses};
use dynamo_core::repair::settling::messages::{
    HostReport, RegionProgress, SettlingRequest, StoreFacts, Work,
};
use dynamo_core::repair::settling::{Pace, Scope, SettledTimes};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Content;

use super::RegionMutant;
use super::cluster::Region;
use super::node::mono;
use super::world::World;

/// Requests take no time, so the margin covers only the skew. Writes settle in about a minute.
pub(crate) const PACE: Pace =
    Pace { interval: Duration::from_secs(20), margin: Duration::from_secs(1) };

/// The pause between two ticks of the leaders.
const TICK: Duration = Duration::from_secs(1);

/// The index of the node that leads the sweeps of its region.
const LEADER: usize = 0;

/// What the processes of one host know of sweeps.
#[derive(Debug)]
pub(super) struct Settling {
    /// Its marks are the hints by their target and key.
    board: Board<BTreeSet<(usize, ObjectKey)>>,
    pub(super) comparisons: Comparisons,
    leader: Leader,
    started: WallMs,
}

impl Settling {
    pub(super) fn new(started: WallMs) -> Self {
        let leader = Leader::new(PACE);
        Self { board: Board::default(), comparisons: Comparisons::default(), leader, started }
    }
}

/// A write, as the check of the invariant needs it.
#[derive(Debug)]
pub(super) struct LoggedWrite {
    pub(super) object: ObjectKey,
    pub(super) dot: Dot,
    /// The time on the clock of its coordinator.
    pub(super) at: WallMs,
    /// What its coordinator knew; `None` if that was no owner.
    pub(super) known: Option<Dvv>,
}

impl Region {
    /// Sends a request of a worker to the storage node `at`.
    fn ask_board(&mut self, at: usize, request: SettlingRequest, now: WallMs) -> HostReport {
        let ids: Vec<NodeId> = self.nodes.iter().map(|node| node.id()).collect();
        let node = &mut self.nodes[at];
        let wall = node.wall(now);
        let (board, hints) = (&mut node.settling.board, &node.disk.hints);
        let mark = || hints.keys().cloned().collect();
        board.on_request((&self.view, ids[at]), request, (mono(now), wall), mark);
        for (order, mark) in board.awaited_hints() {
            let left = mark.iter().find(|hint| hints.contains_key(hint));
            board.note_hints(ids[at], order, left.map(|(target, _)| ids[*target]));
        }
        let store = self.view.node(ids[at]).and_then(|info| info.store_id).unwrap_or(StoreId(0));
        let incarnation = Incarnation(node.settling.started.0);
        let facts = StoreFacts { store, incarnation, is_steady: true, now: wall };
        board.report(&self.view, ids[at], facts)
    }

    /// Notes the comparisons of a [repair](Self::repair). Each pair in `refused` still differs.
    pub(super) fn note_repair(&mut self, refused: &BTreeSet<(usize, usize)>) {
        for at in 0..self.nodes.len() {
            for partner in 0..self.nodes.len() {
                if self.reaches(at, partner) && !refused.contains(&(at, partner)) {
                    let peer = self.nodes[partner].id();
                    let comparisons = &mut self.nodes[at].settling.comparisons;
                    let orders = comparisons.awaiting(&self.view, peer);
                    comparisons.note_delivered(peer, &orders);
                }
            }
        }
    }

    /// The progress that a router of this region reports to another.
    fn progress(&self) -> Option<RegionProgress> {
        self.nodes[LEADER].settling.board.progress().filter(|_| self.is_behind_link(LEADER))
    }
}

impl World {
    /// Runs a tick of the sweeps in every region, unless the last one was just now.
    pub(crate) fn sweep(&mut self) {
        if !self.sweeps || self.now.since(self.swept) < TICK {
            return;
        }
        self.swept = self.now;
        for region in 0..self.regions.len() {
            if self.regions[region].nodes[LEADER].is_up {
                self.lead(region);
            }
        }
    }

    fn lead(&mut self, index: usize) {
        let view = Arc::clone(&self.regions[index].view);
        let bulletin = self.regions[index].nodes[LEADER].settling.leader.bulletin(&view);
        let mut responses = Responses::default();
        for at in 0..self.regions[index].nodes.len() {
            if self.regions[index].reaches(LEADER, at) {
                let post = SettlingRequest::Post(bulletin.clone());
                let posted = self.regions[index].ask_board(at, post, self.now);
                let report = self.work_on_orders((index, at), &posted);
                responses.hosts.insert(self.node((index, at)).id(), report);
            }
        }
        for other in (0..self.regions.len()).filter(|it| *it != index && !self.is_cut(index, *it)) {
            let region = &self.regions[other];
            responses.regions.insert(region.view.cluster(), region.progress());
        }
        let is_hasty = self.is(RegionMutant::SettlesAfterOneSweep);
        let region = &mut self.regions[index];
        let wall = region.nodes[LEADER].wall(self.now);
        let Settling { leader, board, .. } = &mut region.nodes[LEADER].settling;
        leader.on_responses(&view, &responses, wall);
        let mut settled = board.settled().join(view.settled(), &view, wall);
        if is_hasty {
            settled = SettledTimes { shared: leader.reached(Scope::Shared), ..settled };
        }
        if settled != view.settled() {
            region.view = Arc::new(view.with_settled(settled));
        }
    }

    /// The worker of a host reads its orders, compares its node with other regions, and reports.
    fn work_on_orders(&mut self, at: (usize, usize), posted: &HostReport) -> HostReport {
        let view = Arc::clone(&self.regions[at.0].view);
        let orders = posted.outcomes.iter().map(|outcome| outcome.order);
        self.comparisons(at).follow(orders);
        for other in (0..self.regions.len()).filter(|other| *other != at.0) {
            let peer = NodeId(self.regions[other].view.cluster().0);
            let orders = self.comparisons(at).awaiting(&view, peer);
            let trusts_outbox = self.is(RegionMutant::SettlesWithoutComparingRegions);
            // Hosts compare at different times, and clients write in between.
            let is_due = !orders.is_empty() && self.below(4) == 0;
            if is_due && (trusts_outbox || self.compare_now(at, other)) {
                self.comparisons(at).note_delivered(peer, &orders);
            }
        }
        let me = self.node(at).id();
        let outcomes = self.comparisons(at).outcomes(&view, me);
        let work = Work { pace: PACE, outcomes, ..Work::default() };
        self.regions[at.0].ask_board(at.1, SettlingRequest::Work(work), self.now)
    }

    fn comparisons(&mut self, (region, node): (usize, usize)) -> &mut Comparisons {
        &mut self.regions[region].nodes[node].settling.comparisons
    }

    /// The settled time of shared buckets in each region.
    pub(crate) fn settled_times(&self) -> impl Iterator<Item = WallMs> + '_ {
        let scope = if self.regions.len() > 1 { Scope::Shared } else { Scope::Local };
        self.regions.iter().map(move |region| region.view.settled().of(scope))
    }

    /// Ends the checks for the writes in the `clock` of a record that all owners had, and that is being
    /// removed. No later coordinator knows them, although a later dot of their actor covers them again.
    pub(super) fn unlog(&mut self, object: &ObjectKey, clock: &Dvv) {
        for log in self.regions.iter_mut().filter_map(|region| region.log.as_mut()) {
            log.retain(|write| write.object != *object || !clock.covers(&write.dot));
        }
    }

    /// Checks the invariant of the settled time for the writes that the regions have logged.
    pub(super) fn check_settled(&self, settled: WallMs) -> Result<(), String> {
        let writes = || self.regions.iter().flat_map(|region| region.log.iter().flatten());
        for write in writes().filter(|write| self.is_on_its_way(write)) {
            let LoggedWrite { object, known, at, .. } = write;
            if *at < settled {
                return Err(format!("a settled write of {object:?} is missing at an owner"));
            }
            let is_unknown = |earlier: &LoggedWrite| {
                earlier.object == *object
                    && earlier.at < settled
                    && known.as_ref().is_some_and(|known| !known.covers(&earlier.dot))
                    && self.is_covered_everywhere(earlier)
            };
            if writes().any(is_unknown) {
                return Err(format!("a write of {object:?} that missed a settled one is missing"));
            }
        }
        Ok(())
    }

    /// True if some node has the value of a write, and some owner does not know it. Tombstones do not
    /// count, as an owner may have removed them.
    fn is_on_its_way(&self, write: &LoggedWrite) -> bool {
        let mut nodes = self.regions.iter().flat_map(|region| &region.nodes);
        let is_stored = nodes.any(|node| {
            let stored = node.disk.records.get(&write.object);
            let mut siblings = stored.iter().flat_map(|stored| stored.record.siblings());
            siblings.any(|it| it.dot == write.dot && matches!(it.content, Content::Value(_)))
        });
        is_stored && !self.is_covered_everywhere(write)
    }

    fn is_covered_everywhere(&self, write: &LoggedWrite) -> bool {
        let mut replicas = self.regions.iter().flat_map(|region| region.replicas(&write.object));
        replicas.all(|replica| replica.clock().covers(&write.dot))
    }
}
