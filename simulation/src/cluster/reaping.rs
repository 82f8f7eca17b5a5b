//! Tombstone reaping with a short grace period: the driver of [`ReapRound`], and the store's side
//! of it.

use std::collections::BTreeMap;

use crate::cluster::founding::{key_of, object, partition_of};
use crate::cluster::network::Request;
use crate::cluster::node::{AfterCommit, Purpose};
use crate::cluster::store::Key;
use crate::cluster::work::{Job, Work, WorkResponse};
use crate::cluster::world::World;
use crate::config::SimConfig;
use crate::mutant::Mutant;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::params::Durability;
use dynamo_core::regions::restore::DataStatus;
use dynamo_core::repair::messages::reap::{
    ReapCheckResponse, ReapItem, ReapPresence, ReapQuery, ReapResult,
};
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::repair::reap::{Candidate, ReapEffect, ReapEvent, ReapRound};
use dynamo_core::replica::read::with_hints;
use dynamo_core::replica::reap::{Reaped, reap};
use dynamo_core::replica::stray::{Finder, is_search_due};
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

impl SimConfig {
    /// A reaping run without restarts, so that nodes write again in the epoch in which they have reaped.
    #[must_use]
    pub fn reaping_in_one_epoch(seed: u64) -> Self {
        Self {
            restarts: false,
            crashes: false,
            freezes: false,
            cuts: false,
            keys: 4,
            clients: 1,
            requests: 60,
            ..Self::reaping(seed).settled()
        }
    }
}

/// A round under way.
#[derive(Debug)]
pub(crate) struct Reaping {
    id: u64,
    machine: ReapRound,
}

/// The worker's part.
impl World {
    /// Begins a round for the next partition after `after` that has a deleted or expired record and
    /// whose first owner is this node. Its partners have just been found equal.
    pub(crate) fn begin_reap(&mut self, at: usize, after: Option<PartitionId>) {
        let Some(grace) = self.config.reap else { return };
        if self.nodes[at].worker.reaping.is_some() || !self.has_cluster_time(at) {
            return;
        }
        let (me, now) = (self.nodes[at].id, self.wall(at));
        let Some(view) = self.nodes[at].agent.view.clone() else { return };
        let mut found: BTreeMap<PartitionId, Vec<Candidate>> = BTreeMap::new();
        for key in self.nodes[at].store.keys() {
            let partition = partition_of(key);
            let record = self.nodes[at].store.peek(key);
            let candidate = Candidate::of_record(object(key), &record, now, grace);
            let is_led = view.wanting(partition).first() == Some(&me);
            let is_next = after.is_none_or(|after| partition > after);
            if let Some(candidate) = candidate.filter(|_| is_led && is_next) {
                found.entry(partition).or_default().push(candidate);
            }
        }
        let Some((partition, candidates)) = found.pop_first() else { return };
        if let Ok((machine, effects)) = ReapRound::start(me, view, partition, candidates, now) {
            let id = self.number();
            self.nodes[at].worker.reaping = Some(Reaping { id, machine });
            self.drive_reap(at, id, effects);
        }
    }

    pub(crate) fn reap_answered(&mut self, at: usize, id: u64, node: NodeId, answer: WorkResponse) {
        let Some(reaping) = &mut self.nodes[at].worker.reaping else { return };
        if reaping.id != id {
            return;
        }
        let events = match answer {
            WorkResponse::Checked(answer) => {
                vec![ReapEvent::Checked { node, answer: Some(answer) }]
            }
            WorkResponse::Reaped(results) => {
                vec![ReapEvent::Reaped { node, results: Some(results) }]
            }
            // Sends both failures. Nothing waits for the wrong one of the two.
            _ => vec![
                ReapEvent::Checked { node, answer: None },
                ReapEvent::Reaped { node, results: None },
            ],
        };
        for event in events {
            let Some(reaping) = &mut self.nodes[at].worker.reaping else { return };
            let effects = reaping.machine.on_event(event);
            self.drive_reap(at, id, effects);
        }
    }

    fn drive_reap(&mut self, at: usize, id: u64, effects: Vec<ReapEffect>) {
        for effect in effects {
            let (node, work) = match effect {
                ReapEffect::Check { node, queries } => (node, Work::ReapCheck(queries)),
                ReapEffect::Reap { node, ring, items } => (node, Work::Reap { ring, items }),
                ReapEffect::Announce { .. } => unreachable!("only runs with snapshots announce"),
                ReapEffect::Over(result) => {
                    let over = self.nodes[at].worker.reaping.take();
                    self.covered(match result {
                        Ok(counts) if counts.removed > 0 => "dead record reaped everywhere",
                        _ => "reaping put off",
                    });
                    let partition = over.map(|over| over.machine.partition());
                    return self.begin_reap(at, partition);
                }
            };
            let job = Job::Reap { id, node };
            if node != self.nodes[at].id {
                self.call(at, node, Request::Work(work), Purpose::Work(job));
                continue;
            }
            let (answer, ticket) = self.do_work(at, work);
            self.when_durable(at, ticket.unwrap_or_default(), AfterCommit::Worked { job, answer });
        }
    }

    /// Removes deleted and expired records without asking, which no correct worker does (a bug, see
    /// [`Mutant::ReapWithoutEvidence`]).
    pub(crate) fn reap_alone(&mut self, at: usize) {
        let (Some(grace), true) = (self.config.reap, self.config.is(Mutant::ReapWithoutEvidence))
        else {
            return;
        };
        let now = self.wall(at);
        let keys: Vec<Key> = self.nodes[at].store.keys().collect();
        for key in keys {
            let since = dead_since(&self.nodes[at].store.peek(key), now);
            if since.is_some_and(|since| now.since(since) > grace) {
                self.remove_record(at, key);
            }
        }
    }
}

/// The store's part.
impl World {
    /// True if the node received the record only recently, whatever its stamps say.
    fn is_recent(&mut self, at: usize, key: Key, record: &Record) -> bool {
        let (now, age) = (self.now, self.config.reap.unwrap_or_default());
        let node = &self.nodes[at];
        let is_recent = node.memory.of(object(key).position()).is_recent(record, now, age);
        let wall = self.wall(at);
        if is_recent && Candidate::of_record(object(key), record, wall, age).is_some() {
            self.covered("older by its stamp than it is");
        }
        is_recent
    }

    pub(crate) fn owes(&self, at: usize, key: Key) -> bool {
        self.nodes[at].store.hints().any(|(_, other)| other == key)
    }

    pub(crate) fn reap_check(&mut self, at: usize, queries: &[ReapQuery]) -> WorkResponse {
        let mut presence = Vec::with_capacity(queries.len());
        for query in queries {
            let Some(key) = key_of(&query.object) else { return WorkResponse::Refused };
            let record = self.load(at, key);
            let digest = match &record {
                Ok(record) if query.is_about_epochs() => {
                    let copies = self.nodes[at].store.copies(key);
                    query.digest(&with_hints(record.clone(), copies, self.config.reconciliation))
                }
                Ok(record) => query.digest(record),
                Err(()) => Some(RecordDigest(0)),
            };
            let retained = self.feed_retains(at, key);
            let recent = retained || record.is_ok_and(|record| self.is_recent(at, key, &record));
            let found = ReapPresence { digest, hint: self.owes(at, key), recent, retained };
            self.hand_over_stray(at, key, found);
            presence.push(found);
        }
        let node = &self.nodes[at];
        let (ring, store, epoch) = (node.agent.version(), node.store_id, node.actor.id().epoch);
        WorkResponse::Checked(ReapCheckResponse {
            ring,
            store,
            epoch,
            presence,
            actors: Vec::new(),
        })
    }

    fn stray_targets(&self, at: usize, key: Key, presence: ReapPresence) -> Vec<NodeId> {
        let node = &self.nodes[at];
        let (Some(view), Some(inventory)) = (&node.agent.view, &node.inventory) else {
            return Vec::new();
        };
        let status = DataStatus::Verified;
        let finder = Finder { me: node.id, view, inventory, status, gap: None };
        finder.hint_targets(object(key), presence)
    }

    /// True if `record` is a [stray copy](dynamo_core::replica::stray) on this node.
    pub(crate) fn is_stray(&self, at: usize, key: Key, record: &Record) -> bool {
        let (digest, hint) = (Some(RecordDigest::of(record)), self.owes(at, key));
        !self.stray_targets(at, key, ReapPresence { digest, hint, ..Default::default() }).is_empty()
    }

    /// Hands over the stray copies of a node. That repairs what other faults leave behind. So half of the
    /// runs search only after the faults have ended, and none with a mutant does.
    pub(crate) fn find_strays(&mut self, at: usize) {
        let store = &self.nodes[at].store;
        let is_on = self.config.mutant.is_none() && (self.healed || self.config.seed % 2 == 1);
        if !is_on || !is_search_due(store.hints().next().is_some(), DataStatus::Verified) {
            return;
        }
        for key in store.keys().filter(|key| !self.nodes[at].accepts(*key)).collect::<Vec<_>>() {
            let digest = Some(RecordDigest::of(&self.nodes[at].store.peek(key)));
            self.hand_over_stray(at, key, ReapPresence { digest, ..ReapPresence::default() });
        }
    }

    fn hand_over_stray(&mut self, at: usize, key: Key, presence: ReapPresence) {
        for target in self.stray_targets(at, key, presence) {
            self.covered("stray copy handed over");
            self.keep_reference(at, target, key);
        }
    }

    pub(crate) fn reap_items(
        &mut self,
        at: usize,
        ring: RingVersion,
        items: &[ReapItem],
    ) -> WorkResponse {
        if ring != self.nodes[at].agent.version() || !self.has_cluster_time(at) {
            return WorkResponse::Refused;
        }
        let mut results = Vec::with_capacity(items.len());
        for item in items {
            results.push(self.reap_item(at, item));
        }
        WorkResponse::Reaped(results)
    }

    fn reap_item(&mut self, at: usize, item: &ReapItem) -> ReapResult {
        let Some(key) = key_of(&item.object) else { return ReapResult::Absent };
        let Ok(record) = self.load(at, key) else { return ReapResult::Changed };
        match reap(item, &record, self.owes(at, key), self.wall(at)) {
            Ok(Reaped { left: None, .. }) => self.reap_record(at, key),
            // Clock skew can make an entry look old enough to be retired, even in a short run.
            Ok(Reaped { left: Some(shorter), .. }) => {
                self.covered("clock shortened");
                self.demand(self.audit.record(key, &shorter));
                let ticket = self.nodes[at].store.put(key, shorter);
                self.flush_soon(at, ticket, Durability::Fsync);
            }
            Err(result) => return result,
        }
        self.reaped.entry(key).or_default().extend(self.audit.puts_within(key, record.clock()));
        ReapResult::Done
    }
}
