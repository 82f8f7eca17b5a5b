//! Puts of which another attempt may have been applied. A simulated node asks the other replicas
//! first.

use crate::founding::object;
use crate::mutant::Mutant;
use crate::network::{Reply, Request};
use crate::node::{CatchUpRun, Purpose};
use crate::store::Key;
use crate::world::{Event, World};
use dynamo_core::id::{KeyHash, NodeId, PutId};
use dynamo_core::requests::quorum::{CatchUp, ReplicaReply};
use dynamo_core::requests::write::{ReplicaQuery, WriteEvent};
use dynamo_core::time::Mono;
use dynamo_core::versions::crdt::stored::fingerprint;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::{Record, Sibling};

impl World {
    /// Asks the other replicas for their records of the key and their memory of a put.
    pub(super) fn catch_up(&mut self, at: usize, write: u64, key: Key, question: ReplicaQuery) {
        let ReplicaQuery { put, unless, wait, .. } = question;
        let (id, node) = (self.number(), &self.nodes[at]);
        let op = CatchUp::start(node.id, self.sets(at, key), |peer| node.view.may_answer(peer));
        let others: Vec<NodeId> = op.open().collect();
        self.nodes[at].catch_ups.insert(id, CatchUpRun { op, write, wait });
        for other in others {
            self.call(at, other, Request::FindPut { key, put, unless }, Purpose::CatchUp(id));
        }
        self.continue_catch_up(at, id);
    }

    pub(super) fn catch_up_answered(
        &mut self,
        at: usize,
        id: u64,
        from: NodeId,
        found: Option<(Record, Option<AppliedPut>)>,
    ) {
        let Some(run) = self.nodes[at].catch_ups.get_mut(&id) else { return };
        match found {
            Some((record, applied)) => run.op.on_answer(from, &record, applied),
            None => run.op.on_silence(from),
        }
        self.continue_catch_up(at, id);
    }

    /// Hands the responses to the write, or waits for more.
    pub(super) fn continue_catch_up(&mut self, at: usize, id: u64) {
        let Some(run) = self.nodes[at].catch_ups.remove(&id) else { return };
        let end = run.wait.end(&run.op);
        if !run.op.is_over() && self.now < end {
            let generation = self.nodes[at].generation;
            self.nodes[at].catch_ups.insert(id, run);
            return self.at(end, Event::CatchUpTimer { node: at, generation, op: id });
        }
        let (found, applied) = run.op.finish();
        if !applied.is_empty() {
            self.covered("put found elsewhere");
        }
        self.write_event(at, run.write, WriteEvent::CatchUp(found, applied));
    }

    /// The deduplication cache of a node, without the puts that are too old.
    pub(super) fn cache(&mut self, at: usize) -> &mut DedupCache {
        self.nodes[at].memory.expire(self.now);
        &mut self.nodes[at].memory
    }

    pub(super) fn find_put(
        &mut self,
        at: usize,
        key: Key,
        put: PutId,
        unless: Option<RecordDigest>,
    ) -> Reply {
        let record = match self.read(at, key) {
            Err(()) => return Reply::Failed,
            Ok(ReplicaReply::Record(record)) => record,
            Ok(_) => Record::default(),
        };
        let puts = self.nodes[at].memory.of(object(key).position());
        let applied = puts.get(put, record.clock());
        let is_same = applied.is_none() && unless == Some(RecordDigest::of(&record));
        Reply::Found { record: if is_same { Record::default() } else { record }, applied }
    }

    /// Notes that a process has ended, and with it its memory of puts.
    pub(super) fn forget_puts(&mut self, at: usize) {
        let forgotten = std::mem::take(&mut self.nodes[at].memory);
        for put in forgotten.puts() {
            if let Some(entry) = self.history.puts.get_mut(&put) {
                entry.forgotten = true;
                entry.is_loss_hidden |= entry.end.is_none();
            }
        }
    }

    /// Notes the running puts of which a merge tells a replica only that they are superseded.
    pub(super) fn note_hidden_losses(&mut self, key: Key, local: &Record, incoming: &Record) {
        if !self.config.orders_its_writes() {
            return;
        }
        for put in self.audit.puts_superseded_unseen(key, local, incoming) {
            self.note_hidden_loss(put);
        }
    }

    pub(super) fn note_hidden_loss(&mut self, put: PutId) {
        if let Some(entry) = self.history.puts.get_mut(&put) {
            entry.is_loss_hidden |= entry.end.is_none();
        }
    }

    /// Remembers the puts in a record that another replica sent, and the puts that it told of.
    pub(super) fn remember(
        &mut self,
        at: usize,
        key: Key,
        incoming: &Record,
        told: &[(PutId, AppliedPut)],
    ) {
        let (now, wall, key) = (self.now, self.wall(at), object(key).position());
        let (mutant, memory) = (self.config.mutant, self.cache(at));
        match mutant {
            Some(Mutant::PutsForgotten) => {}
            Some(Mutant::FirstVersionRemembered) => learn_first(memory, key, incoming, told, now),
            _ => memory.learn_at(key, incoming, told, now, wall),
        }
    }
}

/// Like [`DedupCache::learn`], with the bug that a second version of a put is not remembered.
fn learn_first(
    memory: &mut DedupCache,
    key: KeyHash,
    incoming: &Record,
    told: &[(PutId, AppliedPut)],
    now: Mono,
) {
    let shown = |sibling: &Sibling| {
        let (dot, content) = (sibling.dot, fingerprint(&sibling.content));
        (sibling.put_id, AppliedPut { dot, content })
    };
    for (put, applied) in told.iter().copied().chain(incoming.siblings().map(shown)) {
        if memory.of(key).versions(put).next().is_none() {
            memory.insert(put, key, applied, now);
        }
    }
}
