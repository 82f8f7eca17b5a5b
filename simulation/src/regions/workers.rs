//! The tasks of the workers of all regions. A step is one call, to the own node or to another region.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::{NodeId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::regions::compare::{occasion, plans};
use dynamo_core::regions::far;
use dynamo_core::regions::outbox::{Lane, Row};
use dynamo_core::repair::merkle::exchange::{
    Exchange, ExchangeEffect, ExchangeEnd, ExchangeEvent, MergeResponse, ReadResponse, RecordRead,
    Side,
};
use dynamo_core::repair::messages::reap::{ReapCheckResponse, ReapItem, ReapQuery, ReapResult};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::reap::{Candidate, ReapEffect, ReapEvent, ReapRound};
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::RecentPuts;
use dynamo_core::versions::record::Record;

use super::RegionMutant;
use super::cluster::{Region, viewed};
use super::lifespans::REMOVED_EARLY;
use super::node::{Node, mono};
use super::world::World;

/// A worker gives up what it has read if its next call does not end within this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// One task of one node.
#[derive(Debug)]
pub(super) struct Worker {
    region: usize,
    node: usize,
    task: Task,
    last_step: WallMs,
}

#[derive(Debug)]
enum Task {
    Send {
        to: usize,
        page: Page,
    },
    /// `done` is the occasion for which both of its plans have ended in agreement. `busy_at` is the
    /// time of the last step of a comparison.
    Compare {
        with: usize,
        done: Option<u64>,
        busy_at: WallMs,
        running: Option<Box<Comparison>>,
    },
    Reap(Option<Round>),
}

type Round = Box<(ReapRound, VecDeque<ReapEffect>)>;

/// The progress of a page of the outbox.
#[derive(Debug, Default)]
enum Page {
    #[default]
    None,
    Rows(Vec<(ObjectKey, Row)>),
    Records(Vec<(ObjectKey, Row)>, Vec<Record>),
    Sent(Vec<(ObjectKey, Row)>),
}

#[derive(Debug)]
struct Comparison {
    occasion: u64,
    plan: usize,
    exchange: Exchange,
    effects: VecDeque<ExchangeEffect>,
}

impl Worker {
    pub(super) fn all(regions: usize, hosts: usize) -> Vec<Self> {
        let of_node = |region: usize, node| {
            let others = (0..regions).filter(move |other| *other != region);
            let for_others = others.flat_map(|other| {
                let compare =
                    Task::Compare { with: other, done: None, busy_at: WallMs(0), running: None };
                [Task::Send { to: other, page: Page::None }, compare]
            });
            let tasks = for_others.chain([Task::Reap(None)]);
            tasks.map(move |task| Self { region, node, task, last_step: WallMs(0) })
        };
        (0..regions).flat_map(|r| (0..hosts).flat_map(move |node| of_node(r, node))).collect()
    }

    fn is_busy(&self) -> bool {
        match &self.task {
            Task::Send { page, .. } => !matches!(page, Page::None),
            Task::Compare { running, .. } => running.is_some(),
            Task::Reap(round) => round.is_some(),
        }
    }

    fn give_up(&mut self) {
        match &mut self.task {
            Task::Send { page, .. } => *page = Page::None,
            Task::Compare { running, .. } => *running = None,
            Task::Reap(round) => *round = None,
        }
    }
}

impl World {
    /// Lets a random task take one step.
    pub(crate) fn work_anywhere(&mut self) {
        self.sweep();
        let index = self.below(self.workers.len());
        self.work(index);
    }

    /// Runs every task until it has nothing to do, or cannot go on.
    pub(crate) fn finish_work(&mut self) {
        self.finish_tasks(|_| true);
    }

    /// As [`Self::finish_work`], for a caller that runs the rounds of removals itself.
    pub(crate) fn finish_work_except_reaping(&mut self) {
        self.finish_tasks(|task| !matches!(task, Task::Reap(_)));
    }

    fn finish_tasks(&mut self, is_chosen: fn(&Task) -> bool) {
        self.sweep();
        for index in 0..self.workers.len() {
            if !is_chosen(&self.workers[index].task) {
                continue;
            }
            // What is under way, and then one more page or comparison.
            for _ in 0..2 {
                self.work(index);
                while self.workers[index].is_busy() {
                    self.work(index);
                }
            }
        }
    }

    /// Runs a round of removals for every partition that has candidates.
    pub(crate) fn reap_everywhere(&mut self) {
        let reapers = self.workers.iter().filter(|worker| matches!(worker.task, Task::Reap(_)));
        for at in reapers.map(|worker| (worker.region, worker.node)).collect::<Vec<_>>() {
            for (partition, candidates) in self.candidates(at) {
                let mut running = self.begin_round(at, partition, candidates);
                while let Some(round) = running {
                    running = self.reap(at, round);
                }
            }
        }
    }

    pub(crate) fn restart_workers(&mut self, region: usize, node: usize) {
        let here = self.workers.iter_mut().filter(|w| (w.region, w.node) == (region, node));
        here.for_each(Worker::give_up);
    }

    /// Makes the regular comparisons due.
    pub(crate) fn forget_comparisons(&mut self) {
        for worker in &mut self.workers {
            if let Task::Compare { done, .. } = &mut worker.task {
                *done = None;
            }
        }
    }

    fn work(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        if !self.regions[worker.region].nodes[worker.node].is_up {
            return worker.give_up();
        }
        if self.now.since(std::mem::replace(&mut worker.last_step, self.now)) > CALL_TIMEOUT {
            worker.give_up();
        }
        let at = (worker.region, worker.node);
        self.workers[index].task = match std::mem::replace(&mut worker.task, Task::Reap(None)) {
            Task::Send { to, page } => Task::Send { to, page: self.send(at, to, page) },
            Task::Compare { with, done, busy_at, running } => {
                let is_due = self.handshake(at, with, self.now.since(busy_at));
                let mut done = done.filter(|_| !is_due);
                let running = self.compare(at, with, &mut done, running);
                let busy_at = if running.is_some() { self.now } else { busy_at };
                Task::Compare { with, done, busy_at, running }
            }
            Task::Reap(Some(round)) => Task::Reap(self.reap(at, round)),
            Task::Reap(None) => {
                self.close_gap(at);
                Task::Reap(self.begin_any_round(at))
            }
        };
    }

    pub(super) fn node(&self, (region, node): (usize, usize)) -> &Node {
        &self.regions[region].nodes[node]
    }

    fn send(&mut self, at: (usize, usize), to: usize, page: Page) -> Page {
        let cluster = self.regions[to].view.cluster();
        match page {
            Page::None => {
                let rows = self.node(at).disk.outbox.iter().filter(|((of, _), _)| *of == cluster);
                let rows: Vec<_> = rows.map(|((_, object), row)| (object.clone(), *row)).collect();
                if rows.is_empty() { Page::None } else { Page::Rows(rows) }
            }
            Page::Rows(rows) => {
                let records = rows.iter().map(|(object, _)| self.node(at).record(object)).collect();
                Page::Records(rows, records)
            }
            Page::Records(..) if !self.sends || self.is_cut(at.0, to) => Page::None,
            Page::Records(rows, records) => {
                let objects = rows.iter().map(|(object, _)| object);
                if self
                    .merge_far(at, to, objects.zip(&records))
                    .is_some_and(|all| !all.contains(&MergeResponse::Refused))
                {
                    Page::Sent(rows)
                } else {
                    Page::None
                }
            }
            Page::Sent(rows) => {
                let is_careless = self.is(RegionMutant::RowRemovedAfterWrite);
                let outbox = &mut self.regions[at.0].nodes[at.1].disk.outbox;
                for (object, sent) in rows {
                    let key = (cluster, object);
                    let answered = |row: Row| row.after_answer(Lane::Fresh, sent, false, self.now);
                    let left = outbox.remove(&key).and_then(answered);
                    if let Some((_, left)) = left.filter(|_| !is_careless) {
                        self.covered.insert("write came after its row was read");
                        outbox.insert(key, left);
                    }
                }
                Page::None
            }
        }
    }

    /// Notes whether the link is up. True if the outage of a third region calls for a comparison.
    fn handshake(&mut self, at: (usize, usize), with: usize, idle: Duration) -> bool {
        let is_up = !self.is_cut(at.0, with) || self.is(RegionMutant::LostRegionUnnoticed);
        let (view, cluster) = (&self.regions[at.0].view, self.regions[with].view.cluster());
        let outages = self.outages.entry(at).or_default();
        outages.note_handshake(cluster, is_up, mono(self.now));
        outages.is_comparison_due(view, cluster, idle)
    }

    /// Runs a whole comparison. True if it ends in agreement.
    pub(super) fn compare_now(&mut self, at: (usize, usize), with: usize) -> bool {
        let mut done = None;
        let mut running = self.compare(at, with, &mut done, None);
        while running.is_some() {
            running = self.compare(at, with, &mut done, running);
        }
        done.is_some()
    }

    fn compare(
        &mut self,
        at: (usize, usize),
        with: usize,
        done: &mut Option<u64>,
        running: Option<Box<Comparison>>,
    ) -> Option<Box<Comparison>> {
        let (view, now) = (Arc::clone(&self.regions[at.0].view), mono(self.now));
        let (me, far) = (self.node(at).id(), self.regions[with].view.partitions());
        let begin = |occasion, plan: usize| {
            let (exchange, effects) =
                Exchange::start(plans(&view, me, far, &BTreeSet::new())[plan].clone(), now);
            Some(Box::new(Comparison { occasion, plan, exchange, effects: effects.into() }))
        };
        if !self.compares || self.is_cut(at.0, with) {
            return None;
        }
        let Some(mut running) = running else {
            let cluster = self.regions[with].view.cluster();
            let losses = self.outages.get(&at).map_or(0, |of| of.losses(&view, cluster));
            let present = occasion(&view, |_| true).wrapping_add(losses);
            return if *done == Some(present) { None } else { begin(present, 0) };
        };
        // The effects of one turn are performed together.
        for effect in std::mem::take(&mut running.effects) {
            let (event, now) = match effect {
                ExchangeEffect::Done(result) if result.end != ExchangeEnd::Agreed => return None,
                ExchangeEffect::Done(_) if running.plan == 0 => return begin(running.occasion, 1),
                ExchangeEffect::Done(_) => {
                    *done = Some(running.occasion);
                    self.note_compared(at, with);
                    return None;
                }
                ExchangeEffect::Wait { until } => (ExchangeEvent::Timer, until),
                effect => (self.perform(at, with, effect)?, now),
            };
            running.effects.extend(running.exchange.on_event(event, now));
        }
        Some(running)
    }

    /// The response of the own node, or of the other region.
    fn perform(
        &mut self,
        at: (usize, usize),
        with: usize,
        effect: ExchangeEffect,
    ) -> Option<ExchangeEvent> {
        let far = &self.regions[with];
        let node = |side, position| match side {
            Side::Near => Some(self.node(at)),
            Side::Far => Some(&far.nodes[Region::index(far.holder(position)?)]),
        };
        Some(match effect {
            ExchangeEffect::AskDigests { side, prefixes, .. } => {
                let digests = prefixes.iter().map(|p| Some(node(side, p.range().0)?.digest(*p)));
                ExchangeEvent::Digests {
                    side,
                    ring: far.view.version(),
                    classes: None,
                    store: StoreId(0),
                    state: TreeState::Built,
                    digests: digests.collect::<Option<_>>()?,
                }
            }
            ExchangeEffect::AskKeys { side: Side::Near, leaves, .. } => ExchangeEvent::Keys {
                side: Side::Near,
                keys: self.node(at).keys(&leaves),
                next: None,
            },
            ExchangeEffect::AskKeys { side, leaves, after, .. } => {
                let mut keys = Vec::new();
                for (node, run) in far::runs(&leaves, after.as_ref(), |at| far.holder(at))? {
                    far::join_keys(&mut keys, (far.nodes[Region::index(node)].keys(&run), None));
                }
                ExchangeEvent::Keys { side, keys, next: None }
            }
            ExchangeEffect::ReadRecords { side, reads } => {
                let read = |RecordRead { object, .. }: &RecordRead| {
                    let record = node(side, object.position())?.record(object);
                    Some(ReadResponse::Record(record, RecentPuts::default()))
                };
                ExchangeEvent::Records {
                    side,
                    answers: reads.iter().map(read).collect::<Option<_>>()?,
                }
            }
            ExchangeEffect::Merge { side, records, .. } => {
                assert_eq!(side, Side::Far, "a comparison with a region only pushes");
                self.covered.insert("comparison sent a record");
                let all = records.iter().map(|(object, record)| (object, record));
                ExchangeEvent::Merged { side, answers: self.merge_far(at, with, all)? }
            }
            ExchangeEffect::Wait { .. } | ExchangeEffect::Done(_) => return None,
        })
    }

    fn reap(&mut self, at: (usize, usize), mut running: Round) -> Option<Round> {
        let (round, effects) = &mut *running;
        for effect in std::mem::take(effects) {
            let event = match effect {
                ReapEffect::Over(result) => {
                    let has_removed = result.is_ok_and(|counts| counts.removed > 0);
                    let (done, not) = ("dead record removed in all regions", "removal put off");
                    self.covered.insert(if has_removed { done } else { not });
                    let is_early = result.is_ok_and(|counts| counts.removed_early > 0);
                    self.covered.extend(is_early.then_some(REMOVED_EARLY));
                    return None;
                }
                ReapEffect::Check { node, queries } => {
                    ReapEvent::Checked { node, answer: self.check(at, node, &queries) }
                }
                ReapEffect::Announce { node, spread_by, .. } => {
                    ReapEvent::Reaped { node, results: self.announce(at, node, spread_by) }
                }
                ReapEffect::Reap { node, items, .. } => {
                    ReapEvent::Reaped { node, results: self.order(at, node, &items) }
                }
            };
            effects.extend(round.on_event(event));
        }
        Some(running)
    }

    /// The region that takes part under the id `node`, if the worker `at` reaches all its nodes.
    pub(super) fn region_as(&self, at: (usize, usize), node: NodeId) -> Option<usize> {
        let other = self.regions.iter().position(|region| region.view.cluster().0 == node.0)?;
        (!self.is_cut(at.0, other) && self.regions[other].is_whole()).then_some(other)
    }

    /// The index of `node`, if it is a node of the worker's region, and the worker reaches it.
    pub(super) fn peer_as(&self, at: (usize, usize), node: NodeId) -> Option<usize> {
        let region = &self.regions[at.0];
        let index = region.nodes.iter().position(|peer| peer.id() == node)?;
        region.reaches(at.1, index).then_some(index)
    }

    pub(crate) fn check(
        &self,
        at: (usize, usize),
        node: NodeId,
        queries: &[ReapQuery],
    ) -> Option<ReapCheckResponse> {
        if let Some(peer) = self.peer_as(at, node) {
            return self.node((at.0, peer)).check(&self.regions[at.0].view, queries, self.now);
        }
        let Region { view, nodes, .. } = &self.regions[self.region_as(at, node)?];
        let answers =
            nodes.iter().map(|node| Some((node.id(), node.check(view, queries, self.now)?)));
        let objects: Vec<ObjectKey> = queries.iter().map(|query| query.object.clone()).collect();
        far::presence(view, &objects, &answers.collect::<Option<_>>()?)
    }

    pub(crate) fn order(
        &mut self,
        at: (usize, usize),
        node: NodeId,
        items: &[ReapItem],
    ) -> Option<Vec<ReapResult>> {
        let records: Vec<Record> =
            items.iter().map(|it| self.node(at).record(&it.object)).collect();
        let results = match self.peer_as(at, node) {
            Some(peer) => {
                let Region { view, nodes, .. } = &mut self.regions[at.0];
                nodes[peer].reap(view, items, self.now)
            }
            None => {
                let other = self.region_as(at, node)?;
                let Region { view, nodes, .. } = &mut self.regions[other];
                far::reaped(
                    items.len(),
                    &nodes.iter_mut().map(|n| n.reap(view, items, self.now)).collect::<Vec<_>>(),
                )
            }
        };
        for ((item, record), result) in items.iter().zip(&records).zip(&results) {
            match (item.action.removes(), result) {
                (true, ReapResult::Done) => self.unlog(&item.object, record.clock()),
                (_, ReapResult::Done) => self.covered.extend(["clock shortened"]),
                _ => {}
            }
        }
        Some(results)
    }

    /// The records that a node may remove or shorten, in the partitions whose rounds it leads.
    fn candidates(&self, at: (usize, usize)) -> BTreeMap<PartitionId, Vec<Candidate>> {
        let (view, node) = (&self.regions[at.0].view, self.node(at));
        let mut found = BTreeMap::<_, Vec<Candidate>>::new();
        for (object, stored) in &node.disk.records {
            let partition = view.partitions().of(object.position());
            if view.wanting(partition)[0] == node.id()
                && let Some(due) =
                    Candidate::of_record(object, &stored.record, self.now, self.grace)
                        .or_else(|| self.early_candidate(view, object, stored))
            {
                found.entry(partition).or_default().push(due);
            }
        }
        found
    }

    fn begin_any_round(&mut self, at: (usize, usize)) -> Option<Round> {
        let found = self.candidates(at);
        let chosen = self.below(found.len().max(1));
        let (partition, candidates) = found.into_iter().nth(chosen)?;
        self.begin_round(at, partition, candidates)
    }

    pub(crate) fn begin_round(
        &self,
        at: (usize, usize),
        partition: PartitionId,
        mut candidates: Vec<Candidate>,
    ) -> Option<Round> {
        let cutoff = self.cutoff(at);
        candidates.retain(|candidate| cutoff.is_none_or(|cutoff| candidate.is_due(cutoff)));
        let (mut view, me) = (Arc::clone(&self.regions[at.0].view), self.node(at).id());
        if self.is(RegionMutant::ReapWithoutAsking) {
            let mut alone = view.to_snapshot();
            alone.links.clear();
            view = viewed(alone);
        }
        let started = ReapRound::start(me, view, partition, candidates, self.now);
        let (mut round, effects) = started.ok()?;
        round.set_spread_by(cutoff.and_then(|cutoff| cutoff.spread_by));
        Some(Box::new((round, effects.into())))
    }
}
