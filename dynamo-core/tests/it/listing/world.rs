//! A cluster whose nodes have arbitrary names, and answer for them as storage nodes do.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynamo_core::id::{ClusterId, Incarnation, NodeId, PartitionId};
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::requests::listing::message::{Name, NamesPage, NamesRequest};
use dynamo_core::ring::{PartitionSet, Partitions, ReplicaSets, RingVersion};
use simulation::values::node;

pub(super) const PARTITIONS: u32 = 4;

/// The state of a key at one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Absent,
    Living,
    Deleted,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) view: ClusterView,
    /// For each node, the partitions that it says it holds, and its names.
    nodes: BTreeMap<NodeId, (PartitionSet, BTreeMap<Bytes, State>)>,
    /// Names that a node looks at for one page.
    pub(super) examined: usize,
}

pub(super) fn partitions() -> Partitions {
    Partitions::new(PARTITIONS).expect("a power of two")
}

pub(crate) fn bucket() -> Bucket {
    "b".parse().expect("a legal name")
}

pub(super) fn partition_of(key: &Bytes) -> PartitionId {
    partitions().of(ObjectKey::new(bucket(), key.clone()).expect("a legal key").position())
}

fn set_of(bits: u8) -> PartitionSet {
    let mut set = PartitionSet::empty(partitions());
    for partition in partitions().iter().filter(|partition| bits >> partition.0 & 1 == 1) {
        set.insert(partition);
    }
    set
}

pub(crate) fn view(held: &[u8], members: usize) -> ClusterView {
    let info = |(index, held): (usize, &u8)| NodeInfo {
        id: node(index as u128),
        name: format!("n{index}"),
        zone: None,
        weight: 100,
        addresses: Addresses::default(),
        status: if index < members { MemberStatus::Member } else { MemberStatus::Leaving },
        incarnation: Incarnation(1),
        holds: Some(set_of(*held)),
        store_id: None,
        founding_store: None,
        epoch: 1,
        buckets: None,
    };
    let snapshot = RingSnapshot {
        owners: (0..PARTITIONS).map(|partition| Some(partition % members as u32)).collect(),
        nodes: held.iter().enumerate().map(info).collect(),
        ..RingSnapshot::empty(ClusterId(7), RingVersion { number: 1, hash: 1 }, partitions())
    };
    ClusterView::from_snapshot(snapshot).expect("a legal snapshot")
}

impl World {
    /// A cluster of `members`, and of further nodes that are leaving. `held` has the partitions that
    /// each advertises, as bits; `keys` the state of each key at each node.
    pub(super) fn new(members: usize, held: &[u8], keys: &[Vec<State>], examined: usize) -> Self {
        let states = |index: usize| {
            let states = keys.iter().enumerate().map(|(key, states)| (name(key), states[index]));
            states.filter(|(_, state)| *state != State::Absent).collect()
        };
        let node_of =
            |(index, held): (usize, &u8)| (node(index as u128), (set_of(*held), states(index)));
        let nodes = held.iter().enumerate().map(node_of).collect();
        Self { view: view(held, members), nodes, examined }
    }

    /// The node stops to hold everything, and the cluster has not heard of it.
    pub(super) fn forget(&mut self, index: usize) {
        if let Some((held, _)) = self.nodes.get_mut(&node(index as u128)) {
            *held = PartitionSet::empty(partitions());
        }
    }

    /// The answer of a storage node.
    pub(super) fn page(&self, at: NodeId, request: &NamesRequest) -> NamesPage {
        assert!(request.is_within_limits(), "{request:?}");
        let (held, all) = &self.nodes[&at];
        let is_asked = |name: &&Bytes| {
            **name >= request.from && request.to.as_ref().is_none_or(|to| **name < to.0)
        };
        let mut asked: Vec<_> = all.keys().filter(is_asked).collect();
        if request.reverse {
            asked.reverse();
        }
        let mut left = asked.into_iter().peekable();
        let (mut names, mut living, mut end) = (Vec::new(), 0, None);
        while let Some(key) = left.next() {
            let lives = all[key] == State::Living;
            names.push(Name { key: key.clone(), living: lives });
            living += usize::from(lives);
            let is_full = living >= request.living || names.len() >= self.examined;
            if is_full && left.peek().is_some() {
                end = Some(key.clone());
                break;
            }
        }
        let page = NamesPage {
            ring: self.view.version(),
            held: held.clone(),
            names,
            end,
            doubts_clock: false,
        };
        let frame = page.encode().expect("a page fits a frame");
        let sent = NamesPage::decode(frame, request.reverse).expect("what was encoded can be read");
        assert_eq!(sent, page);
        sent
    }

    /// The states of a key at the holders of its partition that hold it by their own account.
    pub(super) fn at_holders(&self, key: &Bytes) -> Vec<State> {
        let state = |node: &NodeId| self.nodes[node].1.get(key).copied().unwrap_or(State::Absent);
        self.holders(partition_of(key)).iter().map(state).collect()
    }

    /// True if the key lives at any owner or holder of its partition.
    pub(super) fn lives_anywhere(&self, key: &Bytes) -> bool {
        let lives = |node: &NodeId| self.nodes[node].1.get(key) == Some(&State::Living);
        self.sets(partition_of(key)).read_targets().iter().any(lives)
    }

    pub(super) fn sets(&self, partition: PartitionId) -> ReplicaSets {
        self.view.replication().get(None).replica_sets(partition)
    }

    /// The holders of a partition, by the ring and by their own account.
    pub(super) fn holders(&self, partition: PartitionId) -> Vec<NodeId> {
        let mut holders = self.sets(partition).readers().to_vec();
        holders.retain(|node| self.nodes[node].0.contains(partition));
        holders
    }
}

/// The name of the `key`-th key. Some begin with others.
pub(super) fn name(key: usize) -> Bytes {
    let digits = format!("{key:b}");
    Bytes::from(digits.into_bytes())
}
