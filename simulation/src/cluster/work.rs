//! Requests of background workers to a simulated storage node, their own or a peer's. They ask for
//! the state of the partitions, for pages, digests, keys and records, and for merges.

use std::borrow::Cow;

use crate::cluster::founding::{PARTITIONS, key_of, object, partition_of};
use crate::cluster::network::{Endpoint, Merge, Reply};
use crate::cluster::node::{AfterCommit, Node};
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::World;
use dynamo_core::class::Class;
use dynamo_core::id::{NodeId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::exchange::{MergeResponse, ReadResponse, RecordRead, Side};
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Prefix, TreeDigest, scan_order};
use dynamo_core::repair::messages::partition::{Page, PartitionsDocument};
use dynamo_core::repair::messages::reap::{ReapCheckResponse, ReapItem, ReapQuery, ReapResult};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::repair::transfer::{Inventory, Ticket as MoveTicket};
use dynamo_core::replica::accept::Accepted;
use dynamo_core::replica::damage::Exposure;
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::messages::replica::{PutsByKey, RecentPuts};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

/// Keys in one page of keys; small, so that there are several.
const KEYS_PAGE: usize = 2;

/// Records in one page of a partition.
const RECORDS_PAGE: usize = 1;

/// A request of a worker.
#[derive(Debug, Clone)]
pub(crate) enum Work {
    Document,
    Page { partition: PartitionId, for_node: NodeId, after: Option<ObjectKey> },
    Digests { kind: Kind, class: Class, prefixes: Vec<Prefix> },
    Keys { kind: Kind, class: Class, leaves: Vec<Leaf>, after: Option<ObjectKey> },
    Records(Kind, Vec<RecordRead>),
    Merge { records: Vec<(ObjectKey, Record)>, puts: PutsByKey, ring: RingVersion },
    ReapCheck(Vec<ReapQuery>),
    Reap { ring: RingVersion, items: Vec<ReapItem> },
}

#[derive(Debug, Clone)]
pub(crate) enum WorkResponse {
    Document(Box<PartitionsDocument>),
    Page(Box<Page>),
    Digests {
        ring: RingVersion,
        classes: Option<u64>,
        store: StoreId,
        digests: Vec<TreeDigest>,
    },
    Keys {
        keys: Vec<KeyEntry>,
        next: Option<ObjectKey>,
    },
    Records(Vec<ReadResponse>),
    Merged(Vec<MergeResponse>),
    Checked(ReapCheckResponse),
    Reaped(Vec<ReapResult>),
    /// The request was refused, or nobody answered.
    Refused,
}

/// The request that a worker waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Job {
    /// The partitions that a peer has; `life` is that of the worker.
    Offer { life: u64, node: NodeId },
    /// A step of a partition on the move.
    Move { life: u64, ticket: MoveTicket },
    /// A step of an exchange.
    Exchange { id: u64, side: Side },
    /// A step of a round of reaping, at a node.
    Reap { id: u64, node: NodeId },
}

impl Node {
    /// True if a record of `key` belongs here.
    pub(crate) fn accepts(&self, key: Key) -> bool {
        let inventory = self.inventory.as_ref();
        inventory
            .is_some_and(|inventory| inventory.accepts(partition_of(key), object(key).bucket()))
    }

    /// True if everything of the partition of `key` is here.
    pub(crate) fn confirms(&self, key: Key) -> bool {
        let (Some(view), Some(inventory)) = (&self.agent.view, &self.inventory) else {
            return false;
        };
        inventory.confirms(view, self.id, partition_of(key), object(key).bucket())
    }

    /// True if the partition of `key` is being given up.
    pub(crate) fn is_dropping_partition(&self, key: Key) -> bool {
        let inventory = self.inventory.as_ref();
        let leftover = inventory.is_some_and(|inventory| inventory.is_leftover(partition_of(key)));
        leftover && !self.accepts(key)
    }

    /// True if this node has data that others are to get.
    pub(crate) fn has_leftovers(&self) -> bool {
        let inventory = self.inventory.as_ref();
        inventory.is_some_and(Inventory::has_leftover) || self.store.hints().next().is_some()
    }

    /// The node's report about its partitions, if it knows a ring.
    pub(crate) fn document(&self) -> Option<PartitionsDocument> {
        let (view, inventory) = (self.agent.view.as_ref()?, self.inventory.as_ref()?);
        Some(PartitionsDocument {
            ring: view.version(),
            store: self.store_id,
            epoch: self.actor.id().epoch,
            tree: TreeState::Built,
            partitions: inventory.infos(),
            buckets: inventory.held(),
        })
    }
}

impl World {
    pub(crate) fn serve_work(&mut self, at: usize, from: Endpoint, call: u64, work: Work) {
        match self.do_work(at, work) {
            (answer, None) => self.reply(at, from, call, Reply::Work(answer)),
            (answer, Some(ticket)) => {
                self.when_durable(at, ticket, AfterCommit::Reply { to: from, call, answer });
            }
        }
    }

    /// Performs a worker's request. If there is a ticket, the response waits until that ticket is
    /// durable.
    pub(crate) fn do_work(&mut self, at: usize, work: Work) -> (WorkResponse, Option<Ticket>) {
        let Some(document) = self.nodes[at].document() else {
            return (WorkResponse::Refused, None);
        };
        let answer = match work {
            Work::Document => WorkResponse::Document(Box::new(document)),
            Work::Page { partition, for_node, after } => {
                let page = self.page(at, partition, for_node, after.as_ref());
                WorkResponse::Page(Box::new(page))
            }
            Work::Digests { kind, class, prefixes } => {
                let digests = self.digests(at, kind, class, &prefixes);
                let classes = self.nodes[at].agent.view.as_ref().map(|view| view.classes_hash());
                WorkResponse::Digests {
                    ring: document.ring,
                    classes,
                    store: document.store,
                    digests,
                }
            }
            Work::Keys { kind, class, leaves, after } => {
                let store = &self.nodes[at].store;
                let of_class: Vec<Key> =
                    (0..self.config.keys).filter(|k| store.class(*k) == class).collect();
                let is_asked = |object: &ObjectKey| {
                    key_of(object).is_some_and(|key| of_class.contains(&key))
                        && leaves.contains(&Leaf::of(object.position()))
                };
                let (keys, next) = self.scan(at, kind, is_asked, after.as_ref(), KEYS_PAGE);
                WorkResponse::Keys { keys, next }
            }
            Work::Records(kind, reads) => {
                let answers = reads.iter().map(|read| self.read_stored(at, kind, read)).collect();
                WorkResponse::Records(answers)
            }
            Work::ReapCheck(queries) => self.reap_check(at, &queries),
            Work::Reap { ring, items } => {
                let answer = self.reap_items(at, ring, &items);
                return (answer, Some(self.nodes[at].store.last_ticket()));
            }
            Work::Merge { records, puts, ring } => {
                let answers = self.merge_all(at, records, &puts, ring);
                return (WorkResponse::Merged(answers), Some(self.nodes[at].store.last_ticket()));
            }
        };
        (answer, None)
    }

    fn digests(&self, at: usize, kind: Kind, class: Class, prefixes: &[Prefix]) -> Vec<TreeDigest> {
        let store = &self.nodes[at].store;
        let mut tree = Cow::Borrowed(store.tree());
        for key in self.shown_losses(at, kind) {
            tree.to_mut().change(
                store.class(key),
                object(key),
                None,
                Some(RecordDigest::UNREADABLE),
            );
        }
        prefixes.iter().map(|prefix| tree.digest(class, *prefix)).collect()
    }

    /// The keys of the records that are asked for, in the order of a scan.
    fn scan(
        &mut self,
        at: usize,
        kind: Kind,
        is_asked: impl Fn(&ObjectKey) -> bool,
        after: Option<&ObjectKey>,
        most: usize,
    ) -> (Vec<KeyEntry>, Option<ObjectKey>) {
        let is_after = |object: &ObjectKey| after.is_none_or(|a| scan_order(a, object).is_lt());
        let mut keys: Vec<Key> = self.nodes[at].store.keys().collect();
        keys.extend(self.shown_losses(at, kind));
        keys.retain(|key| is_asked(object(*key)) && is_after(object(*key)));
        keys.sort_by(|a, b| scan_order(object(*a), object(*b)));
        keys.dedup();
        let next = keys.get(most.saturating_sub(1)).filter(|_| keys.len() > most);
        let next = next.map(|key| object(*key).clone());
        keys.truncate(most);
        let now = self.wall(at);
        let mut entries = Vec::with_capacity(keys.len());
        for key in keys {
            let record = self.load_fragment(at, key);
            if self.shown_losses(at, kind).contains(&key) {
                let digest = RecordDigest::UNREADABLE;
                entries.push(KeyEntry { object: object(key).clone(), digest, dead_since: None });
            } else if !record.is_empty() {
                entries.push(KeyEntry {
                    object: object(key).clone(),
                    digest: RecordDigest::of(&record),
                    dead_since: dead_since(&record, now),
                });
            }
        }
        (entries, next)
    }

    fn page(
        &mut self,
        at: usize,
        partition: PartitionId,
        for_node: NodeId,
        after: Option<&ObjectKey>,
    ) -> Page {
        let view = self.nodes[at].agent.view.clone();
        let is_asked = |object: &ObjectKey| {
            PARTITIONS.of(object.position()) == partition
                && view.as_ref().is_some_and(|v| v.needs(for_node, partition, object.bucket()))
        };
        let (keys, next) = self.scan(at, Kind::Exchange, is_asked, after, RECORDS_PAGE);
        let node = &self.nodes[at];
        let record = |entry: KeyEntry| {
            let key = key_of(&entry.object).filter(|key| !node.store.is_missing(*key))?;
            Some((entry.object, node.store.peek(key)))
        };
        let records: Vec<_> = keys.into_iter().filter_map(record).collect();
        let recent = |(object, record): &(ObjectKey, Record)| {
            (object.clone(), RecentPuts(node.memory.of(object.position()).superseded(record)))
        };
        let puts = records.iter().map(recent).collect();
        Page {
            ring: node.agent.version(),
            store: node.store_id,
            records,
            puts,
            unreadable: 0,
            next,
        }
    }

    /// Reads a record from the main store. Hints kept for others do not count.
    fn read_stored(&mut self, at: usize, kind: Kind, read: &RecordRead) -> ReadResponse {
        let Some(key) = key_of(&read.object) else { return ReadResponse::Absent };
        let loaded = self.load(at, key).or_else(|()| match Exposure::of(Some(kind), None) {
            Exposure::Refusal => Err(()),
            Exposure::Fragment => Ok(self.load_fragment(at, key)),
            Exposure::Absence => Ok(Record::default()),
        });
        match loaded {
            Err(()) => ReadResponse::Refused,
            Ok(record) if record.is_empty() => ReadResponse::Absent,
            Ok(record) if read.unless == Some(RecordDigest::of(&record)) => ReadResponse::Same,
            Ok(record) => {
                let puts = RecentPuts(self.superseded_puts(at, key, &record));
                ReadResponse::Record(record, puts)
            }
        }
    }

    fn merge_all(
        &mut self,
        at: usize,
        records: Vec<(ObjectKey, Record)>,
        puts: &PutsByKey,
        ring: RingVersion,
    ) -> Vec<MergeResponse> {
        let mut answers = Vec::with_capacity(records.len());
        for (object, record) in records {
            let Some(key) = key_of(&object) else {
                answers.push(MergeResponse::Refused);
                continue;
            };
            if let Some(puts) = puts.get(&object).filter(|puts| !puts.is_empty()) {
                self.remember(at, key, &record, &puts.0);
            }
            let merge = self.merge_request(at, key, record, None, Durability::Fsync);
            let merge = Merge { ring, buckets_changed: None, ..merge };
            let accepted = self.accept_record(at, &merge);
            if accepted == Ok(Accepted::Merge) {
                self.merge(at, key, &merge.record, merge.durability);
            }
            answers.push(accepted.map_or(MergeResponse::Refused, |_| MergeResponse::Merged));
        }
        answers
    }
}
