//! Clients that send an acknowledged write again, as if its response was lost, and delete without a
//! context. One node or all restart in between, and remember the write from their disks. In every
//! fifth run the power fails instead. Nothing else fails.
//!
//! Two rules must hold: a write that is unsafe to repeat is applied once, and a delete without a
//! context finds every value that was acknowledged before it began.

use crate::checks::history::PutEnd;
use crate::checks::known::KnownIssue;
use crate::cluster::founding::object;
use crate::cluster::node::{Node, ProcessState};
use crate::cluster::store::Key;
use crate::cluster::world::{World, index_of};
use crate::config::{SimConfig, Workload};
use dynamo_core::id::PutId;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::idempotency::cache::AppliedPut;
use dynamo_core::versions::idempotency::retry::is_applied;
use dynamo_core::versions::record::Record;

/// Behaviours that the runs of [`SimConfig::retrying`] must reach.
pub(crate) const RETRYING_MUST_COVER: &[&str] = &[
    "acknowledged write sent again",
    "clean restart",
    "put found elsewhere",
    "delete found nothing",
    "delete found values",
    "repeated delete spared a later value",
];

impl SimConfig {
    /// The run of a seed in which clients repeat writes across restarts. The quorums overlap.
    #[must_use]
    pub fn retrying(seed: u64) -> Self {
        let (r, w) = if seed.is_multiple_of(2) { (2, 2) } else { (3, 1) };
        let is_lww = seed.is_multiple_of(3);
        Self {
            nodes: 3,
            keys: 3,
            r,
            w,
            strict: false,
            reconciliation: if is_lww { Reconciliation::Lww } else { Reconciliation::Siblings },
            durability: Durability::Fsync,
            workload: Workload::Retrying,
            conditions: true,
            // Without hints the restarted node stays behind for a while.
            hints_max: (w == 1).then_some(0),
            delay_us: 500,
            flush_us: 300,
            requests: 60,
            pause_ms: 600,
            ..Self::calm(seed)
        }
    }

    fn loses_power(&self) -> bool {
        self.seed % 5 == 4
    }

    /// True if the client has sent an idempotency key with this write.
    pub(crate) fn has_idempotency_key(&self, put: PutId) -> bool {
        let is_ordered = self.orders_its_writes();
        self.workload == Workload::Racing
            || self.is_sent_again(put)
            || ((self.edits() || is_ordered) && put.0.is_multiple_of(4))
    }

    /// True if the client may send this write again after it was acknowledged.
    pub(crate) fn is_sent_again(&self, put: PutId) -> bool {
        self.workload == Workload::Retrying && !put.0.is_multiple_of(3)
    }
}

impl World {
    /// Checks and records the read of a delete without a context, before its put. `has_found` is true
    /// if the delete makes a tombstone.
    pub(crate) fn note_delete(
        &mut self,
        at: usize,
        key: Key,
        id: PutId,
        seen: &Record,
        has_found: bool,
    ) {
        if !self.config.has_crdts() {
            self.demand_found(key, id, seen);
        }
        if !has_found {
            return self.covered("delete found nothing");
        }
        let (local, now) = (self.nodes[at].store.peek(key), self.wall(at));
        let puts = self.nodes[at].memory.of(object(key).position());
        if puts.get(id, local.clock()) == Some(AppliedPut::nothing_to_delete()) {
            self.covered("repeated delete spared a later value");
        } else if !is_applied(&local, id, puts, now) {
            self.covered("delete found values");
            let found = self.audit.puts_within(key, seen.clock());
            if let Some(entry) = self.history.puts.get_mut(&id) {
                // The read may have found the tombstone of another attempt.
                entry.seen.extend(found.into_iter().filter(|put| *put != id));
            }
        }
    }

    /// Checks that a delete has found every value that was acknowledged before it began.
    fn demand_found(&mut self, key: Key, id: PutId, seen: &Record) {
        let Some(began) = self.history.puts.get(&id).map(|entry| entry.began) else { return };
        let found = self.audit.puts_within(key, seen.clock());
        let missed = self.history.promised().find(|(other, put)| {
            put.key == key && put.body.is_some() && put.ended < began && !found.contains(other)
        });
        if let Some((missed, _)) = missed {
            self.violate(format!("spared value: delete {id} of key {key} missed put {missed}"));
        }
    }

    /// Checks that the write of a new version was not acknowledged before, if that does harm.
    pub(crate) fn demand_once(&mut self, key: Key, id: PutId, new: Dot) {
        let is_done = self.history.puts.get(&id).is_some_and(|put| put.end == Some(PutEnd::Ok));
        // A hedge of the first request may still run there. `checks::winners` tells the attempts apart.
        let is_racing = self.config.workload == Workload::Racing;
        if is_done && !is_racing && self.clients.iter().any(|client| client.repeats_harmfully(id)) {
            let what = format!("applied twice: put {id} of key {key} made another version");
            // A hedged retry can reach two coordinators that have both forgotten the write.
            self.duplicates.insert((key, new));
            let remembers = |node: &Node| {
                node.memory
                    .of(object(key).position())
                    .versions(id)
                    .any(|put| !self.duplicates.contains(&(key, put.dot)))
            };
            let running = self.nodes.iter().filter(|node| {
                node.life == ProcessState::Running && !self.is_starting(index_of(node.id))
            });
            let running = running.filter(|node| remembers(node)).count();
            // No commit waits for the outcome of a delete that found nothing.
            let is_unsynced = self.history.puts[&id].has_found_nothing;
            let is_erased = self.config.loses_power() && is_unsynced;
            let is_out_of_reach = if is_erased {
                // A node may have learned it again from a record, but a quorum can miss that node.
                running < self.config.w.into()
            } else {
                // With w=1, writes go on while all nodes that remember it are down.
                self.config.w == 1 && running == 0 && self.nodes.iter().any(remembers)
            };
            if is_out_of_reach {
                if !is_erased {
                    self.covered("retry while all nodes that remember it are down");
                }
                self.findings.entry(KnownIssue::RetryAppliedTwice).or_insert(what);
            } else {
                self.violate(what);
            }
        }
    }

    /// Restarts nodes between a write and its repetition.
    pub(crate) fn restart_before_repetition(&mut self) {
        if self.config.loses_power() {
            return self.power_loss();
        }
        let count = if self.config.seed % 5 == 3 { self.nodes.len() } else { 1 };
        (0..count).for_each(|node| self.stop_cleanly(node));
    }
}
