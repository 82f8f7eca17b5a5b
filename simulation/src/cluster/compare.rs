//! Comparisons of a simulated node with its peers: the driver around [`Exchange`].

use std::collections::VecDeque;
use std::sync::Arc;

use crate::cluster::founding::partition_of;
use crate::cluster::network::Request;
use crate::cluster::node::{AfterCommit, Purpose};
use crate::cluster::store::Key;
use crate::cluster::work::{Job, Work, WorkResponse};
use crate::cluster::world::{Event, World, index_of};
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::exchange::{
    Exchange, ExchangeEffect, ExchangeEnd, ExchangeEvent, ExchangeMode, ExchangePlan,
    ExchangeResult, Side,
};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::settling::messages::Order;
use dynamo_core::repair::transfer::{MoveEvent, Ticket};
use dynamo_core::versions::record::Record;

/// A comparison under way.
#[derive(Debug)]
pub(crate) struct RunningExchange {
    machine: Exchange,
    peer: NodeId,
    /// The transfer step that the comparison belongs to, if any.
    step: Option<(Ticket, ExchangeMode)>,
    /// The records that either side had on its disk when the comparison began.
    before: Vec<Stored>,
    /// The classes of the buckets at that time.
    classes: Option<u64>,
    /// Process life of the peer at that time.
    peer_generation: u64,
    /// The orders of sweeps that it counts for, and the view with which it began.
    sweep: Option<(Arc<ClusterView>, Vec<Order>)>,
}

/// One side's record of a key.
#[derive(Debug)]
struct Stored {
    key: Key,
    side: Side,
    record: Record,
    /// True if the node is no replica, and keeps the record only until its hints are delivered.
    is_hint: bool,
}

impl World {
    pub(crate) fn start_exchange(
        &mut self,
        at: usize,
        peer: NodeId,
        plan: ExchangePlan,
        step: Option<(Ticket, ExchangeMode)>,
    ) {
        let id = self.number();
        let before = step.map(|_| self.both_disks(at, index_of(peer), &plan)).unwrap_or_default();
        let (machine, effects) = Exchange::start(plan, self.now);
        let peer_generation = self.nodes[index_of(peer)].generation;
        let classes = self.nodes[at].agent.view.as_ref().map(|view| view.classes_hash());
        let orders = if step.is_none() { self.orders_awaiting(at, peer) } else { Vec::new() };
        let sweep = self.nodes[at].agent.view.clone().zip((!orders.is_empty()).then_some(orders));
        let worker = &mut self.nodes[at].worker;
        if step.is_none() {
            worker.round.open.insert(id);
        }
        worker.exchanges.insert(
            id,
            RunningExchange { machine, peer, step, before, classes, peer_generation, sweep },
        );
        self.drive_exchange(at, id, effects);
    }

    fn both_disks(&self, near: usize, far: usize, plan: &ExchangePlan) -> Vec<Stored> {
        let part = |key: Key| (self.nodes[near].store.class(key), partition_of(key));
        let keys = (0..self.config.keys).filter(|key| plan.covers(part(*key)));
        let both = |key| [(key, Side::Near, near), (key, Side::Far, far)];
        let copy = |(key, side, at): (Key, Side, usize)| {
            let node = &self.nodes[at];
            let has_hint = self.owes(at, key);
            // The removal after a delivery may not be flushed yet.
            let is_hint = (!node.accepts(key) && has_hint) || node.store.peek(key).is_empty();
            Stored { key, side, record: node.store.on_disk(key), is_hint }
        };
        keys.flat_map(both).map(copy).collect()
    }

    pub(crate) fn exchange_event(&mut self, at: usize, id: u64, event: ExchangeEvent) {
        let now = self.now;
        let Some(comparing) = self.nodes[at].worker.exchanges.get_mut(&id) else { return };
        let effects = comparing.machine.on_event(event, now);
        self.drive_exchange(at, id, effects);
    }

    pub(crate) fn exchange_answered(
        &mut self,
        at: usize,
        id: u64,
        side: Side,
        answer: WorkResponse,
    ) {
        self.exchange_event(at, id, event_of(side, answer));
    }

    fn drive_exchange(&mut self, at: usize, id: u64, effects: Vec<ExchangeEffect>) {
        let mut effects = VecDeque::from(effects);
        let running = self.nodes[at].worker.exchanges.get(&id);
        let is_transfer = running.is_some_and(|it| it.step.is_some());
        let kind = if is_transfer { self.transfer_kind() } else { Kind::Exchange };
        while let Some(effect) = effects.pop_front() {
            let ring = self.nodes[at].agent.version();
            let (side, work) = match effect {
                ExchangeEffect::AskDigests { side, class, prefixes } => {
                    (side, Work::Digests { kind, class, prefixes })
                }
                ExchangeEffect::AskKeys { side, class, leaves, after } => {
                    self.covered("exchange compared keys");
                    (side, Work::Keys { kind, class, leaves, after })
                }
                ExchangeEffect::ReadRecords { side, reads } => (side, Work::Records(kind, reads)),
                ExchangeEffect::Merge { side, records, puts } => {
                    (side, Work::Merge { records, puts, ring })
                }
                ExchangeEffect::Wait { until } => {
                    let generation = self.nodes[at].generation;
                    let timer = Event::ExchangeTimer { node: at, generation, exchange: id };
                    self.at(until, timer);
                    continue;
                }
                ExchangeEffect::Done(result) => return self.exchange_done(at, id, &result),
            };
            let Some(comparing) = self.nodes[at].worker.exchanges.get(&id) else { return };
            let (peer, job) = (comparing.peer, Job::Exchange { id, side });
            if side == Side::Far {
                self.call(at, peer, Request::Work(work), Purpose::Work(job));
                continue;
            }
            match self.do_work(at, work) {
                (answer, Some(ticket)) => {
                    self.when_durable(at, ticket, AfterCommit::Worked { job, answer });
                }
                (answer, None) => {
                    let now = self.now;
                    let exchanges = &mut self.nodes[at].worker.exchanges;
                    let Some(comparing) = exchanges.get_mut(&id) else { return };
                    effects.extend(comparing.machine.on_event(event_of(side, answer), now));
                }
            }
        }
    }

    fn exchange_done(&mut self, at: usize, id: u64, result: &ExchangeResult) {
        let Some(comparing) = self.nodes[at].worker.exchanges.remove(&id) else { return };
        let moved = result.counts.pushed + result.counts.pulled;
        self.moved += moved;
        if moved > 0 {
            self.covered("exchange moved a record");
        }
        let agreed = result.end == ExchangeEnd::Agreed;
        self.note(|| format!("node {at} and {}: {result:?}", comparing.peer));
        if let Some((view, orders)) = &comparing.sweep {
            self.note_compared((at, comparing.peer), (view, orders), result);
        }
        match comparing.step {
            Some((ticket, mode)) => {
                let agreed = result.witness.filter(|_| agreed);
                if agreed.is_some_and(|witness| witness.classes == comparing.classes) {
                    self.audit_agreed(at, &comparing, mode);
                    self.agreed.insert((self.nodes[at].store_id, ticket.partition));
                }
                self.move_event(at, MoveEvent::Compared { ticket, agreed });
            }
            None => {
                let round = &mut self.nodes[at].worker.round;
                round.open.remove(&id);
                round.failed |= !agreed;
                self.end_round(at);
            }
        }
    }

    /// Checks the meaning of agreement. Each receiving side has everything that the other side had
    /// on its disk when the comparison began.
    fn audit_agreed(&mut self, at: usize, comparing: &RunningExchange, mode: ExchangeMode) {
        let far = index_of(comparing.peer);
        if self.config.amnesiac.is_some_and(|node| node == at || node == far) {
            return;
        }
        for Stored { key, side, record, is_hint } in &comparing.before {
            let (source, other) = match side {
                Side::Near if mode.fills(Side::Far) => (at, far),
                Side::Far if mode.fills(Side::Near) => (far, at),
                _ => continue,
            };
            // A crash takes only data that was not durable yet. The comparison need not keep that.
            let has_crashed =
                other == far && self.nodes[far].generation != comparing.peer_generation;
            // A node that has nothing of the partition any more has released it since.
            let has_let_go = !self.nodes[other].accepts(*key);
            let is_delivered = *is_hint && !self.nodes[source].store.peek(*key).contains(record);
            if is_delivered {
                self.covered("hinted copy left during a comparison");
            }
            if has_crashed || has_let_go || is_delivered || self.may_be_reaped(other, record) {
                continue;
            }
            if !self.nodes[other].store.peek(*key).contains(record) {
                self.violate(format!(
                    "replica completeness: nodes {at} and {far} agreed, and {other} lacks what the \
                     other had of key {key}"
                ));
            }
        }
    }
}

fn event_of(side: Side, answer: WorkResponse) -> ExchangeEvent {
    match answer {
        WorkResponse::Digests { ring, classes, store, digests } => {
            ExchangeEvent::Digests { side, ring, classes, store, state: TreeState::Built, digests }
        }
        WorkResponse::Keys { keys, next } => ExchangeEvent::Keys { side, keys, next },
        WorkResponse::Records(answers) => ExchangeEvent::Records { side, answers },
        WorkResponse::Merged(answers) => ExchangeEvent::Merged { side, answers },
        WorkResponse::Document(_)
        | WorkResponse::Page(_)
        | WorkResponse::Checked(_)
        | WorkResponse::Reaped(_)
        | WorkResponse::Refused => {
            ExchangeEvent::Failed { side, reason: "refused, or no answer".to_owned() }
        }
    }
}
