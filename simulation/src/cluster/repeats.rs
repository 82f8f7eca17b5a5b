//! The deduplication cache of a simulated node, and its journal.

use crate::cluster::founding::object;
use crate::cluster::node::{Node, PutRun};
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::mutant::Mutant;
use dynamo_core::id::{KeyHash, NodeId, PutId};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::crdt::stored::fingerprint;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::record::{Record, Sibling};
use std::collections::BTreeSet;

impl World {
    /// The deduplication cache of a node, without the puts that are too old.
    pub(crate) fn cache(&mut self, at: usize) -> &mut DedupCache {
        self.nodes[at].memory.expire(self.now);
        &mut self.nodes[at].memory
    }

    pub(crate) fn write_journal(&mut self, at: usize) {
        let (node, now) = (&mut self.nodes[at], self.now);
        node.journal.extend(node.memory.take_journal().into_iter().map(|entry| (now, entry)));
    }

    /// Notes that a process has ended. The next one remembers the puts in the journal.
    pub(crate) fn forget_puts(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let before = std::mem::take(&mut node.memory);
        for (written, entry) in &node.journal {
            node.memory.restore(*entry, self.now.since(*written), self.now);
        }
        node.memory.take_journal();
        let kept: BTreeSet<PutId> = node.memory.puts().collect();
        for put in before.puts().filter(|put| !kept.contains(put)) {
            if self.is_only_witness(at, &before, put) {
                self.history.puts.entry(put).and_modify(|entry| entry.is_unjournaled = true);
            }
        }
    }

    /// True if node `at` has made a version of `put` that is in its `memory`, and in no other node's.
    fn is_only_witness(&self, at: usize, memory: &DedupCache, put: PutId) -> bool {
        let Some(entry) = self.history.puts.get(&put) else { return false };
        let key = object(entry.key).position();
        let is_known_elsewhere = |dot: Dot| {
            let knows = |node: &Node| node.memory.of(key).versions(put).any(|it| it.dot == dot);
            self.nodes.iter().any(knows)
        };
        let is_own = |dot: Dot| dot.actor.node == self.nodes[at].id;
        memory.of(key).versions(put).any(|it| is_own(it.dot) && !is_known_elsewhere(it.dot))
    }

    /// Notes that a node has lost power, and with it its journal.
    pub(crate) fn lose_journal(&mut self, at: usize) {
        for put in self.nodes[at].memory.puts() {
            self.history.puts.entry(put).and_modify(|entry| entry.forgotten = true);
        }
        self.nodes[at].journal.clear();
        self.forget_puts(at);
    }

    /// Notes the replaced puts that only this node knows, before it drops a key that has moved.
    pub(crate) fn leave_puts_behind(&mut self, at: usize, key: Key) {
        let record = &self.nodes[at].store.peek(key);
        let others = (0..self.nodes.len()).filter(|node| *node != at);
        let told = others.flat_map(|node| self.superseded_puts(node, key, record));
        let known: BTreeSet<PutId> = told.map(|(put, _)| put).collect();
        for (put, _) in self.superseded_puts(at, key, record) {
            if !known.contains(&put) {
                self.history.puts.entry(put).and_modify(|entry| entry.is_left_behind = true);
            }
        }
    }

    /// The puts that a node sends with `record`, which reflects them without naming them.
    pub(crate) fn superseded_puts(
        &self,
        at: usize,
        key: Key,
        record: &Record,
    ) -> Vec<(PutId, AppliedPut)> {
        self.nodes[at].memory.of(object(key).position()).superseded(record)
    }

    /// The puts that a coordinator sends with a new version that is meant for `replica`.
    pub(crate) fn forwarded_ids(
        &self,
        at: usize,
        run: &PutRun,
        replica: NodeId,
    ) -> Vec<(PutId, AppliedPut)> {
        let put = run.command.put_id;
        match run.minted.as_ref().filter(|_| !self.config.is(Mutant::EmptyDeleteForgotten)) {
            Some(minted) if self.sets(at, run.key).pending.contains(&replica) => {
                let puts = self.nodes[at].memory.of(object(run.key).position());
                minted.ids_for_pending_owner(put, puts)
            }
            Some(minted) => minted.forwarded_ids(put),
            None => Vec::new(),
        }
    }

    /// Remembers the puts in a record that another replica sent, and the puts that it told of.
    pub(crate) fn remember(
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
