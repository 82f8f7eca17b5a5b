//! One simulated region: its ring, its network, and the repair among its nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, KeyHash, NodeId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::membership::links::{Link, RegionsVersion};
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::regions::far;
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::Record;

use super::node::Node;
use super::restores::RestoreMutant;
use super::settling::LoggedWrite;

/// The touch interval of the last-write-wins bucket.
pub(crate) const TOUCH_INTERVAL_S: u32 = 2 * 3_600;

/// The bucket in which the last write wins. All others keep siblings.
pub(crate) const LWW_BUCKET: &str = "sessions";

/// The bucket with `delete_wins`.
pub(crate) const LOGIN_BUCKET: &str = "logins";

/// The copies of every object.
const CLASS: Class = Class::of(3);

/// The id of a node has its region, its index there, and the number of hosts that it has replaced.
const REGION_SHIFT: u32 = 48;
const INDEX_SHIFT: u32 = 32;

#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) view: Arc<ClusterView>,
    pub(crate) nodes: Vec<Node>,
    /// The writes that it has coordinated, if the run checks the settled time.
    pub(super) log: Option<Vec<LoggedWrite>>,
    pub(super) mutant: Option<RestoreMutant>,
}

fn cluster_id(region: usize) -> ClusterId {
    ClusterId((1 << 64) + region as u128)
}

/// A member that has advertised nothing.
pub(crate) fn info(id: NodeId) -> NodeInfo {
    NodeInfo {
        id,
        name: format!("n{}", Region::index(id)),
        zone: None,
        weight: 1,
        addresses: Addresses::default(),
        status: MemberStatus::Member,
        incarnation: Incarnation(1),
        holds: None,
        store_id: Some(StoreId(0)),
        founding_store: None,
        epoch: 0,
        buckets: None,
    }
}

pub(crate) fn viewed(snapshot: RingSnapshot) -> Arc<ClusterView> {
    Arc::new(ClusterView::from_snapshot(snapshot).expect("the ring of a simulated region"))
}

/// The view in which every node holds the partitions that it owns.
fn with_holders(mut snapshot: RingSnapshot) -> Arc<ClusterView> {
    let ring = viewed(snapshot.clone());
    for node in &mut snapshot.nodes {
        let holds = node.holds.insert(PartitionSet::empty(ring.partitions()));
        for partition in ring.partitions().iter().filter(|p| ring.wants(node.id, *p)) {
            holds.insert(partition);
        }
    }
    viewed(snapshot)
}

/// The ring.
impl Region {
    /// The region `index` of `count`, with `hosts` nodes.
    pub(super) fn new((index, count): (usize, usize), hosts: usize, now: WallMs) -> Self {
        let partitions = Partitions::new([8, 32, 4][index]).expect("a power of two");
        let node = |node| {
            Node::new(NodeId((index as u128) << REGION_SHIFT | (node as u128) << INDEX_SHIFT), now)
        };
        let mut nodes: Vec<Node> = (0..hosts).map(node).collect();
        // Empty regions are equal.
        for node in &mut nodes {
            node.disk.recovery.horizons =
                (0..count).map(|other| (cluster_id(other), Default::default())).collect();
        }
        let link = |other| Link {
            name: format!("r{other}"),
            cluster: cluster_id(other),
            forgotten: false,
            made_finalized: false,
            force_removed: [].into(),
        };
        let lww = BucketProps { reconciliation: Reconciliation::Lww, ..BucketProps::default() };
        let snapshot = RingSnapshot {
            cluster_version: ClusterVersion::LATEST,
            regions: RegionsVersion::of(ClusterVersion::LATEST),
            nodes: nodes.iter().map(Node::id).map(info).collect(),
            owners: partitions.iter().map(|p| Some(p.0 % hosts as u32)).collect(),
            buckets: [LWW_BUCKET, LOGIN_BUCKET].map(|name| (name.to_owned(), lww)).into(),
            delete_wins: [LOGIN_BUCKET.to_owned()].into(),
            touch_interval_s: [(LWW_BUCKET.to_owned(), TOUCH_INTERVAL_S)].into(),
            links: (0..count).filter(|other| *other != index).map(link).collect(),
            ..RingSnapshot::empty(
                cluster_id(index),
                RingVersion { number: 1, hash: index as u64 },
                partitions,
            )
        };
        Self { view: with_holders(snapshot), nodes, log: None, mutant: None }
    }

    /// Gives every partition to the next node. A node that is no owner any more hands its copy over.
    pub(super) fn rebalance(&mut self, now: WallMs) {
        let mut snapshot = self.view.to_snapshot();
        snapshot.version.number += 1;
        for owner in snapshot.owners.iter_mut().flatten() {
            *owner = (*owner + 1) % self.nodes.len() as u32;
        }
        self.view = Arc::new(with_holders(snapshot).with_settled(self.view.settled()));
        self.hand_over_strays(now);
    }

    /// The index of a node of this region.
    pub(crate) fn index(node: NodeId) -> usize {
        usize::from((node.0 >> INDEX_SHIFT) as u16)
    }

    pub(crate) fn owners(&self, object: &ObjectKey) -> Vec<usize> {
        self.view.replica_sets(object).owners.into_iter().map(Self::index).collect()
    }

    pub(crate) fn replicas(&self, object: &ObjectKey) -> Vec<Record> {
        self.owners(object).into_iter().map(|node| self.nodes[node].record(object)).collect()
    }

    pub(super) fn rule(&self, object: &ObjectKey) -> Reconciliation {
        self.view.bucket(object.bucket()).reconciliation
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        let (from, to) = (&self.nodes[from], &self.nodes[to]);
        from.is_up && to.is_up && from.side == to.side
    }

    /// True if every node reaches every other.
    pub(crate) fn is_whole(&self) -> bool {
        (0..self.nodes.len()).all(|node| self.reaches(0, node))
    }

    /// True if the router that serves other regions reaches the node.
    pub(super) fn is_behind_link(&self, node: usize) -> bool {
        let router = self.nodes.iter().position(|node| node.is_up);
        router.is_some_and(|router| self.reaches(router, node))
    }

    /// The node that responds to another region for this position.
    pub(super) fn holder(&self, position: KeyHash) -> Option<NodeId> {
        far::holder(&self.view, CLASS.n(), position, |node| self.is_behind_link(Self::index(node)))
    }

    /// Publishes the id, the store and the epoch of a node.
    pub(super) fn publish(&mut self, index: usize, store: Option<StoreId>) {
        let (mut snapshot, node) = (self.view.to_snapshot(), &self.nodes[index]);
        let place = snapshot.nodes.iter_mut().find(|info| info.id == node.id());
        let info = place.expect("every node is a member");
        info.epoch = node.actor.id().epoch;
        info.store_id = store.or(info.store_id);
        self.view = Arc::new(viewed(snapshot).with_settled(self.view.settled()));
    }
}

/// Repair.
impl Region {
    fn accepts(&self, node: usize, record: (&ObjectKey, &Record)) -> bool {
        self.nodes[node].accept(&self.view, record, None).is_ok()
    }

    /// Merges a record of another region at the owners, apart from `skipped`. Returns true if a
    /// quorum has it.
    pub(crate) fn merge_at_quorum(
        &mut self,
        record: (&ObjectKey, &Record),
        skipped: usize,
        now: WallMs,
    ) -> bool {
        let (mut owners, rule) = (self.owners(record.0), self.rule(record.0));
        owners.retain(|node| {
            *node != skipped && self.is_behind_link(*node) && self.accepts(*node, record)
        });
        for node in &owners {
            self.nodes[*node].merge(record, rule, now);
        }
        2 * owners.len() > usize::from(CLASS.n())
    }

    /// Delivers hints, and makes the replicas that reach each other equal. The simulation of one
    /// cluster covers the messages of both.
    pub(crate) fn repair(&mut self, now: WallMs) {
        self.continue_checks(now);
        self.inherit(now);
        self.exchange(now);
    }

    /// The same between two rounds of the nodes' age checks.
    pub(super) fn exchange(&mut self, now: WallMs) {
        for node in 0..self.nodes.len() {
            self.deliver_hints(node, now);
        }
        let mut refused = BTreeSet::new();
        let all = self.nodes.iter().flat_map(|node| node.disk.records.keys().cloned());
        for object in all.collect::<BTreeSet<ObjectKey>>() {
            let (owners, rule) = (self.owners(&object), self.rule(&object));
            for (from, to) in owners.iter().flat_map(|from| owners.iter().map(|to| (*from, *to))) {
                let digest = |at: usize| self.nodes[at].disk.records.get(&object).map(|s| s.digest);
                if self.reaches(from, to) && digest(from).is_some() && digest(from) != digest(to) {
                    let may_send = self.admits(from, to, now);
                    let record = self.nodes[from].record(&object);
                    if may_send && self.accepts(to, (&object, &record)) {
                        self.nodes[to].merge((&object, &record), rule, now);
                    } else {
                        refused.insert((from, to));
                    }
                }
            }
        }
        self.note_repair(&refused);
    }

    /// Lets every node give the records of which it is no owner to the owners.
    pub(super) fn hand_over_strays(&mut self, now: WallMs) {
        for at in 0..self.nodes.len() {
            for object in Vec::from_iter(self.nodes[at].disk.records.keys().cloned()) {
                let owners = self.owners(&object);
                let rule = self.rule(&object);
                for owner in owners.iter().filter(|_| !owners.contains(&at)) {
                    self.nodes[at].keep_reference(*owner, &object, rule);
                }
            }
            self.deliver_hints(at, now);
        }
    }

    pub(crate) fn deliver_hints(&mut self, at: usize, now: WallMs) {
        let hints = self.nodes[at].disk.hints.keys().filter(|(owed, _)| self.reaches(at, *owed));
        for key in hints.cloned().collect::<Vec<_>>() {
            let (record, (owed, object)) = (self.nodes[at].hinted(&key), &key);
            if !self.accepts(*owed, (object, &record)) {
                continue;
            }
            let rule = self.rule(object);
            self.nodes[*owed].merge((object, &record), rule, now);
            self.nodes[at].disk.hints.remove(&key);
            if !self.nodes[at].owes(object) && !self.owners(object).contains(&at) {
                self.nodes[at].remove(object);
            }
        }
    }
}

/// The lives of hosts.
impl Region {
    /// Gives a node an empty disk. It gets its partitions back from the other nodes.
    pub(crate) fn lose_disk(&mut self, index: usize, is_noticed: bool, now: WallMs) {
        self.nodes[index] = Node::new(self.nodes[index].id(), now);
        if is_noticed { self.refill(index, now) } else { self.repair(now) }
    }

    /// Replaces a host that is lost by a host with another id.
    pub(crate) fn replace(&mut self, index: usize, now: WallMs) {
        let old = self.nodes[index].id();
        self.nodes[index] = Node::new(NodeId(old.0 + 1), now);
        let mut snapshot = self.view.to_snapshot();
        let place = snapshot.nodes.partition_point(|info| info.id < old);
        snapshot.nodes[place].id = self.nodes[index].id();
        snapshot.nodes.insert(place, NodeInfo { status: MemberStatus::Removed, ..info(old) });
        for owner in snapshot.owners.iter_mut().flatten() {
            *owner += u32::from(*owner as usize >= place);
        }
        self.view = Arc::new(viewed(snapshot).with_settled(self.view.settled()));
        self.refill(index, now);
    }

    pub(super) fn refill(&mut self, index: usize, now: WallMs) {
        self.publish(index, Some(StoreId(now.0.into())));
        self.repair(now);
    }
}
