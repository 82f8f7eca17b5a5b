//! The deduplication cache of a simulated node, and the ids on its disk.

use crate::cluster::founding::object;
use crate::cluster::node::{ProcessState, PutRun};
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::{World, index_of};
use crate::mutant::Mutant;
use dynamo_core::id::{KeyHash, NodeId, PutId};
use dynamo_core::limits::{DUPLICATE_SPAN_MAX, FORWARDED_IDS_MAX};
use dynamo_core::params::Durability;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::names::NamedPuts;
use dynamo_core::versions::crdt::stored::fingerprint;
use dynamo_core::versions::idempotency::cache::{AppliedPut, CacheChange, DedupCache};
use dynamo_core::versions::idempotency::hand_over::heir;
use dynamo_core::versions::record::{Record, Sibling};

/// A change of a node's cache on its disk.
#[derive(Debug)]
pub(crate) struct SavedChange {
    /// The commit that has it; 0 for the journal.
    ticket: Ticket,
    at: Mono,
    change: CacheChange,
}

impl World {
    /// The deduplication cache of a node, without the puts that are too old.
    pub(crate) fn cache(&mut self, at: usize) -> &mut DedupCache {
        let ignores_settling = self.config.is(Mutant::PutIdsExpireUnsettled);
        let wall = self.wall(at);
        let settled = if ignores_settling { wall } else { self.settled_time(at) };
        self.nodes[at].memory.follow(settled, self.now, wall);
        &mut self.nodes[at].memory
    }

    /// True if ids are part of commits. Otherwise a journal follows these, and is not synced.
    pub(crate) fn commits_ids(&self) -> bool {
        !self.config.is(Mutant::PutIdsJournaled)
    }

    /// Adds the new ids of a node to its last write.
    pub(crate) fn commit_ids(&mut self, at: usize) {
        if self.commits_ids() {
            self.save_ids(at);
        }
    }

    /// Saves the new ids of a node, also those that came without a write.
    pub(crate) fn save_ids(&mut self, at: usize) {
        let ticket = if self.commits_ids() { self.nodes[at].store.last_ticket() } else { 0 };
        self.cache(at);
        let node = &mut self.nodes[at];
        let saved = |change: &CacheChange| SavedChange { ticket, at: self.now, change: *change };
        node.saved_ids.extend(node.memory.unsaved().iter().map(saved));
        node.memory.mark_saved(usize::MAX);
    }

    /// Notes that a process has ended, and that its last `lost` writes have not reached the disk. The
    /// next one remembers the saved puts.
    pub(crate) fn forget_puts(&mut self, at: usize, lost: u64) {
        self.nodes[at].memory = DedupCache::default();
        self.cache(at);
        let node = &mut self.nodes[at];
        let last = node.store.last_ticket() - lost;
        node.saved_ids.retain(|saved| saved.ticket <= last);
        for saved in &node.saved_ids {
            node.memory.restore(saved.change, self.now.since(saved.at), self.now);
        }
        node.memory.list_changes();
    }

    /// Notes that a node has lost power, and with it any journal.
    pub(crate) fn lose_journal(&mut self, at: usize) {
        if self.commits_ids() {
            return;
        }
        self.nodes[at].saved_ids.clear();
        self.forget_puts(at, 0);
    }

    /// Gives the ids of a key that is about to be removed to an owner. False if none has stored
    /// them. The calls take no time, but need a running process and an uncut network.
    pub(crate) fn hand_over_ids(&mut self, at: usize, key: Key) -> bool {
        if self.config.is(Mutant::PutIdsLeftBehind) {
            return true;
        }
        let record = self.nodes[at].store.peek(key);
        let position = object(key).position();
        let ids: Vec<_> = self.cache(at).of(position).hidden_in(&record).collect();
        if ids.is_empty() {
            return true;
        }
        let node = &self.nodes[at];
        let owners = &self.sets(at, key).owners;
        let to = heir(node.id, owners, |peer| node.view.reachable(peer)).map(index_of);
        let Some(to) = to.filter(|to| self.takes_ids(at, *to, key)) else { return false };
        for page in ids.chunks(FORWARDED_IDS_MAX) {
            self.remember(to, key, &Record::default(), page);
        }
        if self.nodes[to].store.peek(key).is_empty() {
            self.commit_ids(to);
        } else {
            self.merge(to, key, &Record::default(), Durability::Fsync);
        }
        let ticket = self.nodes[to].store.last_ticket();
        self.flushed(to, ticket);
        self.covered("ids handed over");
        self.nodes[to].durable >= ticket
    }

    fn takes_ids(&self, from: usize, at: usize, key: Key) -> bool {
        self.nodes[at].life == ProcessState::Running
            && self.network.connects(from, at)
            && self.nodes[at].accepts(key)
            && !self.is_stalled(at)
    }

    /// Does the same before a hint is delivered, unless the node stays a replica or the hint has room
    /// for all ids.
    pub(crate) fn hand_over_more_ids(&mut self, at: usize, key: Key) -> bool {
        let node = &self.nodes[at];
        let record = node.store.peek(key);
        let puts = node.memory.of(object(key).position());
        let has_more = puts.hidden_in(&record).nth(FORWARDED_IDS_MAX).is_some();
        node.accepts(key) || !has_more || self.hand_over_ids(at, key)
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
        self.note_misdated(at, incoming);
        let (now, wall, key) = (self.now, self.wall(at), object(key).position());
        let (mutant, memory) = (self.config.mutant, self.cache(at));
        match mutant {
            Some(Mutant::PutsForgotten) => {}
            Some(Mutant::FirstVersionRemembered) => learn_first(memory, key, incoming, told, now),
            Some(Mutant::ForwardedIdsUndated) => {
                let undated = |it: &AppliedPut| AppliedPut::undated(it.dot, it.content);
                let told: Vec<_> = told.iter().map(|(put, it)| (*put, undated(it))).collect();
                memory.learn_at(key, incoming, &told, now, wall);
            }
            _ => memory.learn_at(key, incoming, told, now, wall),
        }
    }

    /// Notes the puts that are older by the clock of a node than they are, and by so much that another
    /// version of them looks like a new write.
    pub(crate) fn note_misdated(&mut self, at: usize, record: &Record) {
        let wall = self.wall(at);
        for sibling in record.siblings() {
            let Some(put) = self.history.puts.get_mut(&sibling.put_id) else { continue };
            let earliest = put.stamps.0.min(sibling.stamp).wall();
            let age = wall.max(sibling.stamp.wall()).since(earliest);
            put.forgotten |= age > DUPLICATE_SPAN_MAX && self.now.since(put.began) < age / 2;
        }
    }

    /// The command that [`Mutant::ContextNamesNoPuts`] applies instead.
    pub(crate) fn without_names(&self, command: &PutCommand) -> Option<PutCommand> {
        self.config.is(Mutant::ContextNamesNoPuts).then(|| {
            let mut command = command.clone();
            command.context.iter_mut().for_each(|it| it.names = NamedPuts::default());
            command
        })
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
        (sibling.put_id, AppliedPut::of(sibling, fingerprint(&sibling.content)))
    };
    for (put, applied) in told.iter().copied().chain(incoming.siblings().map(shown)) {
        if memory.of(key).versions(put).next().is_none() {
            memory.insert(put, key, applied, now);
        }
    }
}
