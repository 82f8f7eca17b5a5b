//! One simulated region: its ring, its nodes, and their answers to workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::class::Class;
use dynamo_core::id::{ClusterId, Incarnation, NodeId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::membership::links::Link;
use dynamo_core::membership::messages::ring::RING_FORMAT;
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::regions::far;
use dynamo_core::regions::outbox::Row;
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Prefix, TreeDigest, entry_digest, scan_order};
use dynamo_core::repair::messages::reap::{ReapCheckAnswer, ReapItem, ReapPresence, ReapResult};
use dynamo_core::repair::reap::must_end_epoch;
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use dynamo_core::time::WallMs;
use dynamo_core::versions::actor::Actor;
use dynamo_core::versions::clock::digest::RecordDigest;
use dynamo_core::versions::clock::record::Record;
use dynamo_core::versions::replica::merge;

use super::clients::{LWW_BUCKET, objects};

pub(super) const NODES: usize = 4;

/// The copies of every object.
pub(super) const CLASS: Class = Class::of(3);

/// Time after its last change in which a record is not removed. A record that a worker has read is
/// delivered sooner, or never.
pub(super) const RECENT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Node {
    pub(super) actor: Actor,
    /// Each record with the time of its last change.
    pub(super) records: BTreeMap<ObjectKey, (Record, WallMs)>,
    pub(super) outbox: BTreeMap<(ClusterId, ObjectKey), Row>,
}

impl Node {
    pub(super) fn record(&self, object: &ObjectKey) -> Record {
        self.records.get(object).map(|(record, _)| record.clone()).unwrap_or_default()
    }

    pub(super) fn end_epoch(&mut self) {
        self.actor = Actor::restarted(self.actor.id().node, self.actor.id().epoch);
    }

    /// The sum of the records in a subtree.
    pub(super) fn digest(&self, prefix: Prefix) -> TreeDigest {
        let inside =
            self.records.iter().filter(|(key, _)| prefix.contains(Leaf::of(key.position())));
        let sums =
            inside.map(|(key, (r, _))| entry_digest(&key.storage_key(), RecordDigest::of(r)));
        TreeDigest(sums.fold(0, u128::wrapping_add))
    }

    pub(super) fn keys(&self, leaves: &[Leaf]) -> Vec<KeyEntry> {
        let inside =
            self.records.iter().filter(|(key, _)| leaves.contains(&Leaf::of(key.position())));
        let entry = |(object, (record, _)): (&ObjectKey, &(Record, WallMs))| KeyEntry {
            object: object.clone(),
            digest: RecordDigest::of(record),
            dead_since: None,
        };
        let mut keys: Vec<KeyEntry> = inside.map(entry).collect();
        keys.sort_by(|a, b| scan_order(&a.object, &b.object));
        keys
    }

    pub(super) fn reap(&mut self, items: &[ReapItem]) -> Vec<ReapResult> {
        let mut one = |item: &ReapItem| match self.record(&item.object) {
            record if record.is_empty() => ReapResult::Absent,
            record if RecordDigest::of(&record) != item.digest => ReapResult::Changed,
            record => {
                if must_end_epoch(&record, self.actor.id()) {
                    self.end_epoch();
                }
                self.records.remove(&item.object);
                ReapResult::Done
            }
        };
        items.iter().map(&mut one).collect()
    }
}

#[derive(Debug)]
pub(super) struct Region {
    pub(super) view: Arc<ClusterView>,
    pub(super) nodes: Vec<Node>,
}

fn cluster_id(region: usize) -> ClusterId {
    ClusterId(1_000 + region as u128)
}

impl Region {
    pub(super) fn new(index: usize, count: usize) -> Self {
        let partitions = Partitions::new([8, 32, 4][index]).expect("a power of two");
        let id = |node: usize| NodeId((index * NODES + node) as u128);
        let info = |node: usize| {
            let mut holds = PartitionSet::full(partitions);
            // The owners of a partition are three nodes in a row.
            for partition in partitions.iter().filter(|p| (p.0 as usize + 3) % NODES == node) {
                holds.remove(partition);
            }
            NodeInfo {
                id: id(node),
                name: format!("n{node}"),
                zone: None,
                weight: 1,
                addresses: Addresses::default(),
                status: MemberStatus::Member,
                incarnation: Incarnation(1),
                holds: Some(holds),
                store_id: Some(StoreId(0)),
                founding_store: None,
                epoch: 0,
                buckets: None,
                reads_states: true,
            }
        };
        let link = |other| Link {
            name: format!("r{other}"),
            cluster: cluster_id(other),
            forgotten: false,
        };
        let lww = BucketProps { reconciliation: Reconciliation::Lww, ..BucketProps::default() };
        let snapshot = RingSnapshot {
            format: RING_FORMAT,
            cluster_version: Default::default(),
            cluster: cluster_id(index),
            version: RingVersion { number: 1, hash: index as u64 },
            partitions,
            spacing: 3,
            nodes: (0..NODES).map(info).collect(),
            owners: partitions.iter().map(|p| Some(p.0 % NODES as u32)).collect(),
            defaults: BucketProps::default(),
            buckets: [(LWW_BUCKET.to_owned(), lww)].into(),
            local_buckets: [].into(),
            links: (0..count).filter(|other| *other != index).map(link).collect(),
            buckets_changed: None,
        };
        let node = |node| Node {
            actor: Actor::restarted(id(node), 0),
            records: BTreeMap::new(),
            outbox: BTreeMap::new(),
        };
        Self { view: viewed(snapshot), nodes: (0..NODES).map(node).collect() }
    }

    /// The index of a node of this region.
    pub(super) fn index(node: NodeId) -> usize {
        node.0 as usize % NODES
    }

    pub(super) fn owners(&self, object: &ObjectKey) -> Vec<usize> {
        self.view.replica_sets(object).owners.into_iter().map(Self::index).collect()
    }

    pub(super) fn replicas(&self, object: &ObjectKey) -> Vec<Record> {
        self.owners(object).into_iter().map(|node| self.nodes[node].record(object)).collect()
    }

    /// The node that answers another region for this position.
    pub(super) fn holder(&self, position: dynamo_core::id::KeyHash) -> Option<NodeId> {
        far::holder(&self.view, CLASS.n(), position, |_| true)
    }

    pub(super) fn merge(&mut self, node: usize, object: &ObjectKey, record: &Record, now: WallMs) {
        let (rule, node) =
            (self.view.bucket(object.bucket()).reconciliation, &mut self.nodes[node]);
        let merged = merge(&node.record(object), record, node.actor.id().node, rule);
        if merged.lost_epoch.is_some_and(|seen| seen >= node.actor.id().epoch) {
            node.end_epoch();
        }
        if merged.changed {
            node.records.insert(object.clone(), (merged.record, now));
        }
    }

    /// Merges at all owners but the one with the index `skipped`, if there is one.
    pub(super) fn merge_at_quorum(
        &mut self,
        (object, record): (&ObjectKey, &Record),
        skipped: usize,
        now: WallMs,
    ) {
        for node in self.owners(object).into_iter().filter(|node| *node != skipped) {
            self.merge(node, object, record, now);
        }
    }

    /// Makes the replicas of this region equal, as its own comparisons do.
    pub(super) fn repair(&mut self, now: WallMs) {
        for object in objects() {
            for record in self.replicas(&object) {
                self.merge_at_quorum((&object, &record), NODES, now);
            }
        }
    }

    /// The node begins empty, and gets its partitions back from the others.
    pub(super) fn lose_disk(&mut self, index: usize, is_noticed: bool, now: WallMs) {
        let node = &mut self.nodes[index];
        (node.records, node.outbox) = (BTreeMap::new(), BTreeMap::new());
        node.end_epoch();
        self.repair(now);
        if is_noticed {
            let mut snapshot = self.view.to_snapshot();
            snapshot.nodes[index].store_id = Some(StoreId(now.0.into()));
            self.view = viewed(snapshot);
        }
    }

    pub(super) fn check(&self, node: usize, objects: &[ObjectKey], now: WallMs) -> ReapCheckAnswer {
        let node = &self.nodes[node];
        let of = |object| {
            node.records.get(object).map_or_else(ReapPresence::default, |(record, changed)| {
                let (digest, recent) =
                    (Some(RecordDigest::of(record)), now.since(*changed) < RECENT);
                ReapPresence { digest, hint: false, recent }
            })
        };
        ReapCheckAnswer {
            ring: self.view.version(),
            store: StoreId(0),
            epoch: node.actor.id().epoch,
            presence: objects.iter().map(of).collect(),
            actors: Vec::new(),
        }
    }
}

pub(super) fn viewed(snapshot: RingSnapshot) -> Arc<ClusterView> {
    Arc::new(ClusterView::from_snapshot(snapshot).expect("the ring of a simulated region"))
}
