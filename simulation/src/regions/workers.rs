//! The tasks of the workers of all regions. A step is one call, to the own node or to another region.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::{NodeId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::regions::compare::{occasion, plans};
use dynamo_core::regions::far;
use dynamo_core::regions::outbox::{Lane, Row};
use dynamo_core::repair::merkle::exchange::{
    Exchange, ExchangeEffect, ExchangeEnd, ExchangeEvent, MergeAnswer, ReadAnswer, RecordRead, Side,
};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::reap::{Candidate, ReapEffect, ReapEvent, ReapRound};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::record::Record;

use super::cluster::{NODES, Node, Region, viewed};
use super::{GRACE, RegionMutant, World};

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
    /// `done` is the occasion for which both of its plans have ended in agreement.
    Compare {
        with: usize,
        done: Option<u64>,
        running: Option<Box<Comparison>>,
    },
    Reap(Option<Box<(ReapRound, VecDeque<ReapEffect>)>>),
}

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
    pub(super) fn all(regions: usize) -> Vec<Self> {
        let of_node = |region: usize, node| {
            let others = (0..regions).filter(move |other| *other != region);
            let for_others = others.flat_map(|other| {
                let compare = Task::Compare { with: other, done: None, running: None };
                [Task::Send { to: other, page: Page::None }, compare]
            });
            let tasks = for_others.chain([Task::Reap(None)]);
            tasks.map(move |task| Self { region, node, task, last_step: WallMs(0) })
        };
        (0..regions).flat_map(|r| (0..NODES).flat_map(move |node| of_node(r, node))).collect()
    }

    pub(super) fn restart_if_at(&mut self, region: usize, node: usize) {
        if (self.region, self.node) == (region, node) {
            self.give_up();
        }
    }

    pub(super) fn forget_comparison(&mut self) {
        if let Task::Compare { done, .. } = &mut self.task {
            *done = None;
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
    /// Lets a task take one step.
    pub(super) fn work(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        if self.now.since(std::mem::replace(&mut worker.last_step, self.now)) > CALL_TIMEOUT {
            worker.give_up();
        }
        let at = (worker.region, worker.node);
        self.workers[index].task = match std::mem::replace(&mut worker.task, Task::Reap(None)) {
            Task::Send { to, page } => Task::Send { to, page: self.send(at, to, page) },
            Task::Compare { with, mut done, running } => {
                let running = self.compare(at, with, &mut done, running);
                Task::Compare { with, done, running }
            }
            Task::Reap(round) => Task::Reap(self.reap(at, round)),
        };
    }

    fn node(&self, (region, node): (usize, usize)) -> &Node {
        &self.regions[region].nodes[node]
    }

    fn send(&mut self, at: (usize, usize), to: usize, page: Page) -> Page {
        let cluster = self.regions[to].view.cluster();
        match page {
            Page::None => {
                let rows = self.node(at).outbox.iter().filter(|((of, _), _)| *of == cluster);
                let rows: Vec<_> = rows.map(|((_, object), row)| (object.clone(), *row)).collect();
                if rows.is_empty() { Page::None } else { Page::Rows(rows) }
            }
            Page::Rows(rows) => {
                let records = rows.iter().map(|(object, _)| self.node(at).record(object)).collect();
                Page::Records(rows, records)
            }
            Page::Records(..) if self.is_cut(at.0, to) => Page::None,
            Page::Records(rows, records) => {
                self.merge_far(to, rows.iter().map(|(object, _)| object).zip(&records));
                Page::Sent(rows)
            }
            Page::Sent(rows) => {
                let is_careless = self.is(RegionMutant::RowRemovedAfterWrite);
                let outbox = &mut self.regions[at.0].nodes[at.1].outbox;
                for (object, sent) in rows {
                    let key = (cluster, object);
                    let answered =
                        |row: Row| row.after_answer(Lane::Fresh, (sent, false), self.now);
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

    fn merge_far<'a>(
        &mut self,
        to: usize,
        records: impl Iterator<Item = (&'a ObjectKey, &'a Record)>,
    ) {
        for record in records.filter(|(_, record)| !record.is_empty()) {
            let skipped = self.below(2 * NODES);
            self.regions[to].merge_at_quorum(record, skipped, self.now);
            self.moved += 1;
        }
    }

    fn compare(
        &mut self,
        at: (usize, usize),
        with: usize,
        done: &mut Option<u64>,
        running: Option<Box<Comparison>>,
    ) -> Option<Box<Comparison>> {
        let (view, now) = (Arc::clone(&self.regions[at.0].view), Mono(self.now.0 * 1_000));
        let (me, far) = (self.node(at).actor.id().node, self.regions[with].view.partitions());
        let begin = |occasion, plan: usize| {
            let (exchange, effects) = Exchange::start(plans(&view, me, far)[plan].clone(), now);
            Some(Box::new(Comparison { occasion, plan, exchange, effects: effects.into() }))
        };
        if !self.loses_disks || self.is_cut(at.0, with) {
            return None;
        }
        let Some(mut running) = running else {
            let present = occasion(&view, |_| true);
            return if *done == Some(present) { None } else { begin(present, 0) };
        };
        // The effects of one turn are performed together.
        for effect in std::mem::take(&mut running.effects) {
            let (event, now) = match effect {
                ExchangeEffect::Done(result) if result.end != ExchangeEnd::Agreed => return None,
                ExchangeEffect::Done(_) if running.plan == 0 => return begin(running.occasion, 1),
                ExchangeEffect::Done(_) => {
                    *done = Some(running.occasion);
                    return None;
                }
                ExchangeEffect::Wait { until } => (ExchangeEvent::Timer, until),
                effect => (self.perform(at, with, effect)?, now),
            };
            running.effects.extend(running.exchange.on_event(event, now));
        }
        Some(running)
    }

    /// The answer of the own node, or of the other region.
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
                    Some(ReadAnswer::Record(node(side, object.position())?.record(object)))
                };
                ExchangeEvent::Records {
                    side,
                    answers: reads.iter().map(read).collect::<Option<_>>()?,
                }
            }
            ExchangeEffect::Merge { side, records } => {
                assert_eq!(side, Side::Far, "a comparison with a region only pushes");
                self.covered.insert("comparison sent a record");
                self.merge_far(with, records.iter().map(|(object, record)| (object, record)));
                ExchangeEvent::Merged { side, answers: vec![MergeAnswer::Merged; records.len()] }
            }
            ExchangeEffect::Wait { .. } | ExchangeEffect::Done(_) => return None,
        })
    }

    fn reap(
        &mut self,
        at: (usize, usize),
        running: Option<Box<(ReapRound, VecDeque<ReapEffect>)>>,
    ) -> Option<Box<(ReapRound, VecDeque<ReapEffect>)>> {
        let Some(mut running) = running else { return self.begin_round(at) };
        let (round, effects) = &mut *running;
        for effect in std::mem::take(effects) {
            let event = match effect {
                ReapEffect::Over(result) => {
                    let has_removed = result.is_ok_and(|counts| counts.removed > 0);
                    let (done, not) = ("dead record removed in all regions", "removal put off");
                    self.covered.insert(if has_removed { done } else { not });
                    return None;
                }
                ReapEffect::Check { node, objects } => {
                    let answer = match self.region_as(node) {
                        None => {
                            Some(self.regions[at.0].check(Region::index(node), &objects, self.now))
                        }
                        Some(other) if self.is_cut(at.0, other) => None,
                        Some(other) => {
                            let region = &self.regions[other];
                            let of = |id| (id, region.check(Region::index(id), &objects, self.now));
                            let answers = region.view.nodes().map(|node| of(node.id)).collect();
                            far::presence(&region.view, &objects, &answers)
                        }
                    };
                    ReapEvent::Checked { node, answer }
                }
                ReapEffect::Reap { node, items, .. } => {
                    let results = match self.region_as(node) {
                        None => Some(self.regions[at.0].nodes[Region::index(node)].reap(&items)),
                        Some(other) if self.is_cut(at.0, other) => None,
                        Some(other) => {
                            let nodes = self.regions[other].nodes.iter_mut();
                            let all: Vec<_> = nodes.map(|node| node.reap(&items)).collect();
                            Some(far::reaped(items.len(), &all))
                        }
                    };
                    ReapEvent::Reaped { node, results }
                }
            };
            effects.extend(round.on_event(event));
        }
        Some(running)
    }

    /// The region that takes part under this id.
    fn region_as(&self, node: NodeId) -> Option<usize> {
        self.regions.iter().position(|region| region.view.cluster().0 == node.0)
    }

    fn begin_round(
        &mut self,
        at: (usize, usize),
    ) -> Option<Box<(ReapRound, VecDeque<ReapEffect>)>> {
        let (mut view, me) = (Arc::clone(&self.regions[at.0].view), self.node(at).actor.id().node);
        if self.is(RegionMutant::ReapWithoutAsking) {
            let mut alone = view.to_snapshot();
            alone.links.clear();
            view = viewed(alone);
        }
        let mut found = BTreeMap::<_, Vec<Candidate>>::new();
        for (object, (record, _)) in &self.node(at).records {
            let partition = view.partitions().of(object.position());
            let dead = Candidate::of_record(object, record, self.now, GRACE);
            if let Some(dead) = dead.filter(|c| c.is_dead() && view.wanting(partition)[0] == me) {
                found.entry(partition).or_default().push(dead);
            }
        }
        let chosen = self.below(found.len().max(1));
        let (partition, candidates) = found.into_iter().nth(chosen)?;
        let (round, effects) = ReapRound::start(me, view, partition, candidates, self.now).ok()?;
        Some(Box::new((round, effects.into())))
    }
}
