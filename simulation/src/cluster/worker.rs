//! The background worker beside each simulated storage node: it moves partitions as the core's
//! [`TransferScheduler`] says, and compares the node with its partners, round after round.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::cluster::compare::RunningExchange;
use crate::cluster::founding::{PARTITIONS, object, partition_of};
use crate::cluster::network::Request;
use crate::cluster::node::{AfterCommit, Purpose};
use crate::cluster::reaping::Reaping;
use crate::cluster::settling::WorkerSweeps;
use crate::cluster::store::Key;
use crate::cluster::work::{Job, Work, WorkResponse};
use crate::cluster::world::{World, index_of};
use crate::config::Paused;
use crate::mutant::Mutant;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::params::Durability;
use dynamo_core::repair::merkle::exchange::{ExchangeMode, ExchangePlan, ExchangeWitness};
use dynamo_core::repair::merkle::partners::partners;
use dynamo_core::repair::reap::must_end_epoch;
use dynamo_core::repair::transfer::{MoveEffect, MoveEvent, Progress, Ticket, TransferScheduler};
use dynamo_core::time::Mono;
use dynamo_core::versions::record::Record;

/// Time between two rounds of comparisons once everything has healed.
const ROUND_HEALED: Duration = Duration::from_secs(3);

/// One round of comparisons with all partners.
#[derive(Debug, Default)]
pub(crate) struct Round {
    due: Mono,
    pub(crate) open: BTreeSet<u64>,
    pub(crate) failed: bool,
    /// Rounds in which all partners were found equal.
    pub(crate) complete: u64,
}

#[derive(Debug)]
pub(crate) struct Worker {
    /// Number of the worker's process.
    pub(crate) life: u64,
    pub(crate) scheduler: TransferScheduler,
    pub(crate) exchanges: BTreeMap<u64, RunningExchange>,
    pub(crate) round: Round,
    pub(crate) reaping: Option<Reaping>,
    pub(crate) sweeps: WorkerSweeps,
}

impl Worker {
    pub(crate) fn new(
        me: NodeId,
        progress: impl IntoIterator<Item = (PartitionId, Progress)>,
        life: u64,
    ) -> Self {
        let scheduler = TransferScheduler::new(me, progress);
        Self {
            life,
            scheduler,
            exchanges: BTreeMap::new(),
            round: Round::default(),
            reaping: None,
            sweeps: WorkerSweeps::default(),
        }
    }
}

/// Rounds and steps.
impl World {
    pub(crate) fn work_on(&mut self, at: usize) {
        if !self.nodes[at].store.is_tree_true() {
            self.violate(format!("wrong tree: the tree of node {at} is not that of its records"));
        }
        let node = &mut self.nodes[at];
        let (Some(view), Some(document)) = (node.agent.view.clone(), node.document()) else {
            return;
        };
        if self.config.crashes && !self.healed && self.rng.chance(1, 300) {
            self.covered("worker killed");
            self.nodes[at].restart_worker();
        }
        self.sweep(at, &view);
        let node = &mut self.nodes[at];
        node.worker.scheduler.on_view(view);
        node.worker.scheduler.on_own(document);
        self.move_on(at, VecDeque::new());
        self.begin_round(at);
        self.reap_alone(at);
        self.shed_expired(at);
        self.keep_up_feeds(at);
    }

    fn begin_round(&mut self, at: usize) {
        let now = self.now;
        let round = &self.nodes[at].worker.round;
        if now < round.due || !round.open.is_empty() || self.is_paused(Paused::Comparisons) {
            return;
        }
        let Some(view) = self.nodes[at].agent.view.clone() else { return };
        let pause = if self.healed {
            ROUND_HEALED
        } else {
            Duration::from_millis(500 + self.rng.below(1_500))
        };
        let round = &mut self.nodes[at].worker.round;
        round.due = now.plus(pause);
        round.failed = false;
        if self.healed || self.rng.chance(1, 4) {
            self.scrub(at);
        }
        let me = self.nodes[at].id;
        let partners = partners(&view, me);
        for (peer, parts) in partners {
            if self.nodes[at].view.reachable(peer) {
                let plan = ExchangePlan::new(PARTITIONS, parts, ExchangeMode::Both);
                self.start_exchange(at, peer, plan, None);
            } else {
                self.nodes[at].worker.round.failed = true;
            }
        }
        self.end_round(at);
    }

    /// Counts the round if it is over and nothing failed.
    pub(crate) fn end_round(&mut self, at: usize) {
        let round = &mut self.nodes[at].worker.round;
        if round.open.is_empty() && !round.failed {
            round.complete += 1;
            // This keeps the round from being counted twice.
            round.failed = true;
            self.begin_reap(at, None);
        }
    }

    /// True if a record is dead, so that it may be removed at any time.
    pub(crate) fn may_be_reaped(&self, at: usize, record: &Record) -> bool {
        self.config.reap.is_some() && record.is_deleted(self.wall(at))
    }

    /// Reads every record, to find those that have become unreadable.
    fn scrub(&mut self, at: usize) {
        let keys: Vec<Key> = self.nodes[at].store.keys().collect();
        for key in keys {
            self.load_fragment(at, key);
        }
    }

    /// Passes events to the scheduler and performs its next steps, until every remaining step takes
    /// time.
    fn move_on(&mut self, at: usize, mut events: VecDeque<MoveEvent>) {
        loop {
            let (now, rng) = (self.now, &mut self.rng);
            let node = &mut self.nodes[at];
            let mut effects = Vec::new();
            let event = events.pop_front();
            let is_last = event.is_none();
            if let Some(event) = event {
                effects = node.worker.scheduler.on_event(event, now, rng);
            }
            effects.extend(node.worker.scheduler.poll(now, |peer| node.view.reachable(peer)));
            if is_last && effects.is_empty() {
                return;
            }
            for effect in effects {
                events.extend(self.perform(at, effect));
            }
        }
    }

    pub(crate) fn move_event(&mut self, at: usize, event: MoveEvent) {
        self.move_on(at, VecDeque::from([event]));
    }

    /// Handles the response to a request of the worker.
    pub(crate) fn worked(&mut self, at: usize, job: Job, answer: WorkResponse) {
        let life = self.nodes[at].worker.life;
        match job {
            Job::Offer { life: of, node } if of == life => {
                let document = match answer {
                    WorkResponse::Document(document) => Some(*document),
                    _ => None,
                };
                self.move_event(at, MoveEvent::Offer { node, document });
            }
            Job::Move { life: of, ticket } if of == life => {
                let refused = dynamo_core::repair::merkle::exchange::MergeResponse::Refused;
                let event = match answer {
                    WorkResponse::Page(page) => MoveEvent::Page { ticket, page: *page },
                    WorkResponse::Merged(all) if !all.contains(&refused) => {
                        MoveEvent::Merged { ticket }
                    }
                    _ => failed(ticket),
                };
                self.move_event(at, event);
            }
            Job::Offer { .. } | Job::Move { .. } => {}
            Job::Reap { id, node } => self.reap_answered(at, id, node, answer),
            Job::Exchange { id, side } => self.exchange_answered(at, id, side, answer),
        }
    }

    /// Performs a step of the scheduler. Returns its event if the step took no time.
    fn perform(&mut self, at: usize, effect: MoveEffect) -> Option<MoveEvent> {
        self.note(|| format!("node {at} moves: {effect:?}"));
        let (me, life, ring) =
            (self.nodes[at].id, self.nodes[at].worker.life, self.nodes[at].agent.version());
        match effect {
            MoveEffect::AskOffer { node } => {
                let job = Job::Offer { life, node };
                self.call(at, node, Request::Work(Work::Document), Purpose::Work(job));
                None
            }
            MoveEffect::Fetch { ticket, source, after } => {
                let work = Work::Page { partition: ticket.partition, for_node: me, after };
                let job = Job::Move { life, ticket };
                self.call(at, source, Request::Work(work), Purpose::Work(job));
                None
            }
            MoveEffect::Merge { ticket, records, puts } => {
                if !records.is_empty() {
                    self.covered("page of a partition merged");
                }
                let (answer, durable) = self.do_work(at, Work::Merge { records, puts, ring });
                let job = Job::Move { life, ticket };
                let durable = durable.unwrap_or_default();
                self.when_durable(at, durable, AfterCommit::Worked { job, answer });
                None
            }
            MoveEffect::Checkpoint { ticket, progress } => {
                let stored = Progress::decode(&progress.encode());
                let stored = stored.expect("what this build has written it can read");
                self.nodes[at].progress.insert(ticket.partition, stored);
                Some(MoveEvent::Saved { ticket })
            }
            MoveEffect::Compare { ticket, peer, classes, mode } => {
                if self.config.is(Mutant::HoldBeforeAgreement) && mode == ExchangeMode::PullOnly {
                    let (near, far) =
                        (self.nodes[at].store_id, self.nodes[index_of(peer)].store_id);
                    let agreed = Some(ExchangeWitness { ring, classes: None, near, far });
                    return Some(MoveEvent::Compared { ticket, agreed });
                }
                let parts = classes.into_iter().map(|class| (class, ticket.partition));
                let plan = ExchangePlan::new(PARTITIONS, parts, mode);
                self.start_exchange(at, peer, plan, Some((ticket, mode)));
                None
            }
            MoveEffect::Hold { ticket, ring: under, buckets } => {
                let held = under == ring && self.hold(at, ticket.partition, &buckets);
                Some(done(ticket, held))
            }
            MoveEffect::Release { ticket, ring: under, buckets } => {
                let released = under == ring && self.release(at, ticket.partition, &buckets);
                Some(done(ticket, released))
            }
            MoveEffect::Drop { ticket, ring: under, buckets } => {
                let dropped = if under == ring {
                    self.drop_page(at, ticket.partition, &buckets)
                } else {
                    None
                };
                Some(match dropped {
                    Some((done, dropped)) => {
                        // All that is left is wanted for hints or writes.
                        let spared = !done && dropped == 0;
                        MoveEvent::Dropped { ticket, done, dropped, spared }
                    }
                    None => failed(ticket),
                })
            }
            MoveEffect::Forget { partition } => {
                self.nodes[at].progress.remove(&partition);
                None
            }
        }
    }

    fn hold(&mut self, at: usize, partition: PartitionId, buckets: &ByBucket<bool>) -> bool {
        self.before_hold(at);
        let Some(inventory) = &mut self.nodes[at].inventory else { return false };
        let held = inventory.hold(partition, buckets).is_ok();
        if held {
            self.covered("partition gained");
            self.audit_held(at, partition);
        }
        held
    }

    fn release(&mut self, at: usize, partition: PartitionId, buckets: &ByBucket<bool>) -> bool {
        if self.puts_off_release(at) {
            return false;
        }
        let Some(inventory) = &mut self.nodes[at].inventory else { return false };
        let released = inventory.release(partition, buckets).is_ok();
        if released {
            self.covered("partition released");
        }
        released
    }

    /// Deletes one record of a leftover partition, unless a hint refers to it. Returns true if
    /// nothing is left, and the number of deleted records. Returns `None` if nothing may be
    /// deleted.
    pub(crate) fn drop_page(
        &mut self,
        at: usize,
        partition: PartitionId,
        buckets: &ByBucket<bool>,
    ) -> Option<(bool, u64)> {
        let below = self.nodes[at].inventory.as_ref()?.may_drop(partition, buckets).ok()?;
        if !self.admit_drop(at, partition) {
            return Some((false, 0));
        }
        let node = &self.nodes[at];
        let is_owed = |key: &Key| node.store.hints().any(|(_, other)| other == *key);
        let (mut owed, mut keys) = (0, Vec::new());
        for key in node.store.keys().filter(|key| partition_of(*key) == partition) {
            if below.is_some_and(|below| node.store.class(key).n() >= below) {
                continue;
            }
            if is_owed(&key) {
                owed += 1;
            } else {
                keys.push(key);
            }
        }
        if let Some(key) = keys.pop() {
            if !self.hand_over_ids(at, key) {
                return None;
            }
            self.audit_drop(at, key);
            self.covered("left-over record deleted");
            self.remove_record(at, key);
            return Some((false, 1));
        }
        if owed > 0 {
            self.covered("left-over record spared for a hint");
            return Some((false, 0));
        }
        // All deletions are flushed before the node notes that nothing is left.
        let last = self.nodes[at].store.last_ticket();
        self.flushed(at, last);
        self.nodes[at].inventory.as_mut()?.dropped(partition);
        self.covered("partition dropped");
        Some((true, 0))
    }

    /// Removes a record, and with it the knowledge of the counters that were minted for its key.
    pub(crate) fn remove_record(&mut self, at: usize, key: Key) {
        let record = self.nodes[at].store.peek(key);
        let keeps = self.config.is(Mutant::KeepsEpochOnRemoval);
        if !keeps && must_end_epoch(&record, self.nodes[at].actor.id()) {
            self.end_epoch(at, 0, "epoch ended: a record that it wrote is removed");
        }
        self.erase_record(at, key, &record);
    }

    /// Removes a dead record, as all replicas do.
    pub(crate) fn reap_record(&mut self, at: usize, key: Key) {
        let record = self.nodes[at].store.peek(key);
        self.audit.reaped(self.nodes[at].actor.id(), record.clock());
        if !self.config.is(Mutant::ReapForgetsCounters) {
            self.nodes[at].actor.on_reaped(record.clock());
        }
        self.erase_record(at, key, &record);
    }

    fn erase_record(&mut self, at: usize, key: Key, record: &Record) {
        self.note(|| format!("node {at} key {key}: removed"));
        self.note_passed_on(at, key, record);
        let is_heard = !self.config.is(Mutant::TreeForgetsRemoval);
        let ticket = self.nodes[at].store.remove(key, is_heard);
        self.note_in_feed(at, key);
        self.flush_soon(at, ticket, Durability::Fsync);
    }

    /// Checks that a node that comes to hold a partition was found equal to a holder
    /// ([`World::audit_agreed`] checks the meaning of that).
    pub(crate) fn audit_held(&mut self, at: usize, partition: PartitionId) {
        let store = self.nodes[at].store_id;
        if !self.agreed.contains(&(store, partition)) {
            let partition = partition.0;
            self.violate(format!(
                "replica completeness: node {at} holds partition {partition}, and agreed with no \
                 holder"
            ));
        }
    }

    /// Checks that a copy is deleted only if every owner holds the partition and has all data of
    /// the copy.
    fn audit_drop(&mut self, at: usize, key: Key) {
        let Some(view) = self.nodes[at].agent.view.clone() else { return };
        let record = self.nodes[at].store.on_disk(key);
        for owner in view.replica_sets(object(key)).owners.iter().map(|id| index_of(*id)) {
            if owner == at || self.config.amnesiac == Some(owner) {
                continue;
            }
            let inventory = self.nodes[owner].inventory.as_ref();
            if !inventory.is_some_and(|all| all.holds(partition_of(key), object(key).bucket())) {
                self.violate(format!(
                    "early removal: node {at} drops key {key}, and {owner} holds it not"
                ));
            }
            let is_there = self.nodes[owner].store.on_disk(key).contains(&record);
            if !is_there && !self.may_be_reaped(at, &record) {
                self.violate(format!(
                    "early removal: node {at} drops key {key}, and {owner} lacks it"
                ));
            }
        }
    }
}

fn failed(ticket: Ticket) -> MoveEvent {
    MoveEvent::Failed { ticket, reason: "refused, or no answer".to_owned() }
}

fn done(ticket: Ticket, is_done: bool) -> MoveEvent {
    if is_done { MoveEvent::Done { ticket } } else { failed(ticket) }
}
