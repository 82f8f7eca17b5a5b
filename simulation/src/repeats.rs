//! Puts of which another attempt may have been applied. A simulated node asks the other replicas
//! first.

use std::time::Duration;

use crate::founding::object;
use crate::mutant::Mutant;
use crate::network::{Reply, Request};
use crate::node::{CatchUpRun, Purpose, Requester, Resume};
use crate::store::Key;
use crate::world::{Event, World};
use dynamo_core::id::{KeyHash, NodeId, PutId};
use dynamo_core::limits::CATCH_UP_MS;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{CatchUp, ReplicaReply};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::record::{Record, Sibling};
use dynamo_core::versions::dedup_cache::{AppliedPut, DedupCache, fingerprint};
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::replica::{Minted, PutCommand};

impl World {
    /// Asks the other replicas for their records of the key and their memory of the put, and then
    /// puts.
    pub(super) fn catch_up(
        &mut self,
        at: usize,
        asker: Requester,
        (key, command, condition): (Key, PutCommand, Option<Condition>),
        (stand_in, deadline, resume): (bool, Mono, Resume),
    ) {
        let (id, put) = (self.number(), command.put_id);
        let node = &self.nodes[at];
        let op = CatchUp::start(node.id, self.sets(at, key), |peer| node.view.may_answer(peer));
        let others: Vec<NodeId> = op.open().collect();
        let run = CatchUpRun { op, resume, asker, key, command, condition, stand_in, deadline };
        self.nodes[at].catch_ups.insert(id, run);
        for other in &others {
            self.call(at, *other, Request::FindPut { key, put }, Purpose::CatchUp(id));
        }
        if others.is_empty() {
            return self.caught_up(at, id);
        }
        let generation = self.nodes[at].generation;
        let wait = Duration::from_millis(CATCH_UP_MS);
        self.after(wait, Event::CatchUpTimer { node: at, generation, op: id });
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
        if run.op.is_over() {
            self.caught_up(at, id);
        }
    }

    /// Merges the answers, if the put still waits for them, and continues with the put.
    pub(super) fn caught_up(&mut self, at: usize, id: u64) {
        let Some(run) = self.nodes[at].catch_ups.remove(&id) else { return };
        let CatchUpRun { op, resume, asker, key, command, condition, stand_in, deadline } = run;
        let (record, applied) = op.finish();
        if !applied.is_empty() {
            self.covered("put found elsewhere");
        }
        let told: Vec<_> = applied.into_iter().map(|applied| (command.put_id, applied)).collect();
        self.remember(at, key, &record, &told);
        if !record.is_empty() {
            self.merge(at, key, &record, Durability::Buffered);
        }
        match resume {
            Resume::Begin => {
                self.begin_put(at, asker, (key, command, condition), stand_in, deadline)
            }
            Resume::Write => self.start_put(at, asker, (key, command), stand_in, deadline),
        }
    }

    pub(super) fn find_put(&mut self, at: usize, key: Key, put: PutId) -> Reply {
        let record = match self.read(at, key) {
            Err(()) => return Reply::Failed,
            Ok(ReplicaReply::Record(record)) => record,
            Ok(_) => Record::default(),
        };
        let puts = self.nodes[at].memory.of(object(key).position());
        let applied = puts.get(put, record.clock());
        Reply::Found { record, applied }
    }

    /// Notes that a process has ended, and with it its memory of puts.
    pub(super) fn forget_puts(&mut self, at: usize) {
        let forgotten = std::mem::take(&mut self.nodes[at].memory);
        for put in forgotten.puts() {
            if let Some(entry) = self.history.puts.get_mut(&put) {
                entry.forgotten = true;
            }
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
        let (now, key) = (self.now, object(key).position());
        let memory = &mut self.nodes[at].memory;
        match self.config.mutant {
            Some(Mutant::PutsForgotten) => {}
            Some(Mutant::FirstVersionRemembered) => learn_first(memory, key, incoming, told, now),
            _ => memory.learn(key, incoming, told, now),
        }
    }

    /// Remembers a put for which this node has minted a dot.
    pub(super) fn remember_own(
        &mut self,
        at: usize,
        key: Key,
        command: &PutCommand,
        minted: &Minted,
    ) {
        let applied = AppliedPut { dot: minted.dot, content: fingerprint(&command.content) };
        let (key, now) = (object(key).position(), self.now);
        if !self.config.is(Mutant::PutsForgotten) {
            self.nodes[at].memory.insert(command.put_id, key, applied, now);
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
