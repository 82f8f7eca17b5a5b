//! The simulated store of one node: tables in memory, a disk that follows with each flush, and the
//! damage that a crash does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::cluster::founding::object;
use crate::feed_table::FeedTable;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::Tree;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

/// An object, by its number in the run.
pub(crate) type Key = usize;

/// A replica kept for another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Hint {
    /// The record itself.
    Copy(Record),
    /// The record of the main store under the same key.
    Reference,
}

#[derive(Debug, Clone, Default)]
struct Tables {
    records: BTreeMap<Key, Record>,
    /// Updated in the same change as the records.
    tree: Tree,
    /// The classes by which the tree sums; `None` before the first view.
    classes: Option<ByBucket<Class>>,
    hints: BTreeMap<(NodeId, Key), Hint>,
    feed: FeedTable,
    /// Records that were found unreadable and are not repaired yet, each with the number of its loss.
    lost: BTreeMap<Key, u64>,
}

#[derive(Debug, Clone)]
enum Change {
    Record(Key, Option<Record>),
    /// A removal that does not update the tree (a bug, see
    /// [`super::mutant::Mutant::TreeForgetsRemoval`]).
    Unheard(Key),
    Hint(NodeId, Key, Option<Hint>),
    /// The end of the loss with this number.
    Repaired(Key, u64),
    /// A commit that changes only the feed indexes.
    Feed,
}

impl Tables {
    fn class(&self, key: Key) -> Class {
        let classes = self.classes.as_ref();
        classes.map_or(Class::of(1), |classes| *classes.get(Some(object(key).bucket())))
    }

    fn scanned_tree(&self) -> Tree {
        let mut tree = Tree::new();
        for (key, record) in &self.records {
            tree.change(self.class(*key), object(*key), None, Some(RecordDigest::of(record)));
        }
        tree
    }

    fn set(&mut self, key: Key, record: Option<Record>) {
        let new = record.as_ref().map(RecordDigest::of);
        let old = match record {
            Some(record) => self.records.insert(key, record),
            None => self.records.remove(&key),
        };
        self.tree.change(self.class(key), object(key), old.as_ref().map(RecordDigest::of), new);
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Record(key, record) => self.set(key, record),
            Change::Repaired(key, loss) => self.lost.retain(|at, it| (*at, *it) != (key, loss)),
            Change::Feed => {}
            Change::Unheard(key) => {
                self.records.remove(&key);
            }
            Change::Hint(target, key, Some(hint)) => {
                self.hints.insert((target, key), hint);
            }
            Change::Hint(target, key, None) => {
                self.hints.remove(&(target, key));
            }
        }
    }
}

/// Number of a write. A write is durable once its ticket was flushed. All earlier writes are
/// durable then too.
pub(crate) type Ticket = u64;

/// A record that has reached the disk, with its target if it is a hint.
pub(crate) type Flushed = (Key, Record, Option<NodeId>);

#[derive(Debug, Default)]
pub(crate) struct Store {
    memory: Tables,
    disk: Tables,
    /// Written and not flushed, in order.
    pending: VecDeque<(Ticket, Change)>,
    /// The feed indexes after those of them that changed these.
    pending_feeds: BTreeMap<Ticket, FeedTable>,
    last: Ticket,
    /// Records that have become unreadable. The store notices this only when it reads one.
    rotten: BTreeSet<Key>,
    /// The number of the last loss.
    losses: u64,
}

impl Store {
    /// The record under `key`. Returns `Err` once if it is found unreadable. After that it is gone.
    pub(crate) fn load(&mut self, key: Key) -> Result<Record, ()> {
        if self.rotten.remove(&key) {
            self.losses += 1;
            for tables in [&mut self.memory, &mut self.disk] {
                tables.set(key, None);
                tables.lost.insert(key, self.losses);
            }
            return Err(());
        }
        Ok(self.peek(key))
    }

    /// The record under `key` as it is, without looking for damage.
    pub(crate) fn peek(&self, key: Key) -> Record {
        self.memory.records.get(&key).cloned().unwrap_or_default()
    }

    /// The record that the disk has under `key`.
    pub(crate) fn on_disk(&self, key: Key) -> Record {
        self.disk.records.get(&key).cloned().unwrap_or_default()
    }

    /// True if something is damaged and was not noticed yet.
    pub(crate) fn is_damaged(&self) -> bool {
        !self.rotten.is_empty()
    }

    pub(crate) fn is_missing(&self, key: Key) -> bool {
        self.memory.lost.contains_key(&key)
    }

    /// The keys that are missing, each with the number of its loss.
    pub(crate) fn lost(&self) -> &BTreeMap<Key, u64> {
        &self.memory.lost
    }

    /// Ends the loss of `key`, if there is one.
    pub(crate) fn end_loss(&mut self, key: Key) -> Ticket {
        let loss = self.memory.lost.get(&key).copied();
        loss.map_or(self.last, |loss| self.write(Change::Repaired(key, loss)))
    }

    pub(crate) fn put(&mut self, key: Key, record: Record) -> Ticket {
        self.write(Change::Record(key, Some(record)))
    }

    /// Removes a record.
    pub(crate) fn remove(&mut self, key: Key, is_heard: bool) -> Ticket {
        self.rotten.remove(&key);
        self.write(if is_heard { Change::Record(key, None) } else { Change::Unheard(key) })
    }

    /// The tree of the records in memory.
    pub(crate) fn tree(&self) -> &Tree {
        &self.memory.tree
    }

    /// True if the tree matches a scan of the records.
    pub(crate) fn is_tree_true(&self) -> bool {
        [&self.memory, &self.disk].iter().all(|tables| tables.scanned_tree() == tables.tree)
    }

    /// Builds the tree again if the classes of the buckets have changed.
    pub(crate) fn sort_buckets(&mut self, classes: &ByBucket<Class>) {
        for tables in [&mut self.memory, &mut self.disk] {
            if tables.classes.as_ref() != Some(classes) {
                tables.classes = Some(classes.clone());
                tables.tree = tables.scanned_tree();
            }
        }
    }

    /// The class by which the tree sums a key.
    pub(crate) fn class(&self, key: Key) -> Class {
        self.memory.class(key)
    }

    /// The keys of all records, by number.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        self.memory.records.keys().copied()
    }

    pub(crate) fn put_hint(&mut self, target: NodeId, key: Key, hint: Hint) -> Ticket {
        self.write(Change::Hint(target, key, Some(hint)))
    }

    pub(crate) fn drop_hint(&mut self, target: NodeId, key: Key) -> Ticket {
        self.write(Change::Hint(target, key, None))
    }

    pub(crate) fn feed(&self) -> &FeedTable {
        &self.memory.feed
    }

    /// Changes the feed indexes in the commit of the last write.
    pub(crate) fn amend_feed(&mut self, change: impl FnOnce(&mut FeedTable)) {
        if !self.memory.feed.0.is_empty() {
            change(&mut self.memory.feed);
            self.pending_feeds.insert(self.last, self.memory.feed.clone());
        }
    }

    /// Replaces them in a commit of its own.
    pub(crate) fn put_feed(&mut self, feed: FeedTable) -> Ticket {
        let ticket = self.write(Change::Feed);
        self.pending_feeds.insert(ticket, feed.clone());
        self.memory.feed = feed;
        ticket
    }

    /// Changes them on the disk at once, as the simulation does with the inventory.
    pub(crate) fn change_feed_durably(&mut self, change: impl FnMut(&mut FeedTable)) {
        self.pending_feeds
            .values_mut()
            .chain([&mut self.memory.feed, &mut self.disk.feed])
            .for_each(change);
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = (&'static ObjectKey, &Record)> {
        self.memory.records.iter().map(|(key, record)| (object(*key), record))
    }

    fn write(&mut self, change: Change) -> Ticket {
        self.last += 1;
        self.memory.apply(change.clone());
        self.pending.push_back((self.last, change));
        self.last
    }

    /// The ticket of the last write, flushed or not. If there is nothing new to write, callers wait
    /// for this ticket.
    pub(crate) fn last_ticket(&self) -> Ticket {
        self.last
    }

    pub(crate) fn hint(&self, target: NodeId, key: Key) -> Option<&Hint> {
        self.memory.hints.get(&(target, key))
    }

    /// The record that a hint stands for.
    pub(crate) fn hinted(&self, target: NodeId, key: Key) -> Option<Record> {
        match self.hint(target, key)? {
            Hint::Copy(record) => Some(record.clone()),
            Hint::Reference => Some(self.peek(key)),
        }
    }

    pub(crate) fn hints(&self) -> impl Iterator<Item = (NodeId, Key)> + '_ {
        self.memory.hints.keys().copied()
    }

    /// Copies of `key` kept for others.
    pub(crate) fn copies(&self, key: Key) -> impl Iterator<Item = &Record> + '_ {
        self.memory.hints.iter().filter_map(move |((_, other), hint)| match hint {
            Hint::Copy(record) if *other == key => Some(record),
            _ => None,
        })
    }

    /// Flushes everything up to `ticket`; returns the records that reached the disk.
    pub(crate) fn flush(&mut self, ticket: Ticket) -> Vec<Flushed> {
        let count = self.pending.iter().take_while(|(number, _)| *number <= ticket).count();
        self.flush_first(count)
    }

    /// Flushes everything.
    pub(crate) fn flush_all(&mut self) -> Vec<Flushed> {
        self.flush_first(self.pending.len())
    }

    fn flush_first(&mut self, count: usize) -> Vec<Flushed> {
        let mut stored = Vec::new();
        for (ticket, change) in self.pending.drain(..count) {
            if let Some(feed) = self.pending_feeds.remove(&ticket) {
                self.disk.feed = feed;
            }
            match &change {
                Change::Record(key, Some(record)) => stored.push((*key, record.clone(), None)),
                Change::Hint(target, key, Some(Hint::Copy(record))) => {
                    stored.push((*key, record.clone(), Some(*target)));
                }
                Change::Hint(target, key, Some(Hint::Reference)) => {
                    let record = self.disk.records.get(key).cloned();
                    stored.extend(record.map(|record| (*key, record, Some(*target))));
                }
                Change::Record(_, None)
                | Change::Unheard(_)
                | Change::Hint(.., None)
                | Change::Repaired(..)
                | Change::Feed => {}
            }
            self.disk.apply(change);
        }
        stored
    }

    /// Treats all writes as flushed, although the disk has none of them.
    pub(crate) fn forget_unflushed(&mut self) {
        self.pending.clear();
    }

    pub(crate) fn unflushed(&self) -> usize {
        self.pending.len()
    }

    /// Simulates a crash: the first `kept` unflushed writes reached the disk, and the rest is lost.
    pub(crate) fn crash(&mut self, kept: usize) -> Vec<Flushed> {
        let stored = self.flush_first(kept.min(self.pending.len()));
        self.pending.clear();
        self.memory = self.disk.clone();
        stored
    }

    /// Forgets all records (a bug, see [`super::mutant::Mutant::LeaverDropsAll`]).
    pub(crate) fn drop_records(&mut self) {
        for tables in [&mut self.memory, &mut self.disk] {
            tables.records.clear();
            tables.tree = Tree::new();
        }
    }

    pub(crate) fn rot(&mut self, key: Key) {
        // A record that is being removed is never read again.
        let remains = self.memory.records.contains_key(&key);
        if remains && self.disk.records.contains_key(&key) {
            self.rotten.insert(key);
        }
    }

    /// A new, empty disk.
    pub(crate) fn wipe(&mut self) {
        *self = Self { last: self.last, ..Self::default() };
    }
}
