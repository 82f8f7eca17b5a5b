//! Bootstraps a run's cluster with one event that lists all founders. Each founder holds its share
//! of an empty cluster. Also defines the names and placement used in a run.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;

use crate::cluster::store::Key;
use crate::cluster::world::{WALL_START_MS, id_of};
use crate::config::SimConfig;
use crate::workloads::copies::first_entries;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, NodeId, PartitionId, StoreId};
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::fold::Fold;
use dynamo_core::membership::history::{Change, Event, History, Joiner};
use dynamo_core::membership::member::Addresses;
use dynamo_core::membership::plan::FoundingParams;
use dynamo_core::membership::state::{NodeState, Stamp, StoreState};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::BucketProps;
use dynamo_core::ring::{PartitionSet, Partitions, Ring};
use dynamo_core::time::{Mono, WallMs};

/// Partitions of the simulated ring.
pub(crate) const PARTITIONS: Partitions = match Partitions::new(16) {
    Ok(partitions) => partitions,
    Err(_) => panic!("16 is a power of two"),
};

/// Replicas that the ring spreads.
const SPACING: u8 = 3;

/// The parameters of the founding.
pub(crate) fn params() -> FoundingParams {
    FoundingParams { partitions: PARTITIONS, spacing: SPACING, defaults: BucketProps::default() }
}

/// Address of the agent of a node.
pub(crate) fn address(node: usize) -> String {
    format!("10.0.0.{node}:7720")
}

/// The node that listens at an address.
pub(crate) fn endpoint_of(address: &str) -> Option<usize> {
    address.strip_prefix("10.0.0.")?.strip_suffix(":7720")?.parse().ok()
}

/// Keys of the first bucket. Most runs have no others.
const FIRST_BUCKET_KEYS: usize = 12;

/// The buckets of further keys, in turn.
const MORE_BUCKETS: [&str; 3] = ["a", "b", "c"];

/// A key of each bucket.
pub(crate) fn bucket_keys() -> impl Iterator<Item = Key> {
    std::iter::once(0).chain(FIRST_BUCKET_KEYS..FIRST_BUCKET_KEYS + MORE_BUCKETS.len())
}

/// All buckets.
pub(crate) fn buckets() -> impl Iterator<Item = &'static Bucket> {
    bucket_keys().map(|key| object(key).bucket())
}

/// More than the keys of any run.
const KEYS: usize = 64;

/// The objects of all keys.
static OBJECTS: LazyLock<Vec<ObjectKey>> = LazyLock::new(|| {
    let object = |key: usize| {
        let further = key.checked_sub(FIRST_BUCKET_KEYS);
        let bucket = further.map_or("sim", |index| MORE_BUCKETS[index % MORE_BUCKETS.len()]);
        let bucket = bucket.parse().expect("a legal name");
        ObjectKey::new(bucket, Bytes::from(format!("key {key}"))).expect("a legal key")
    };
    (0..KEYS).map(object).collect()
});

/// The object of a key.
pub(crate) fn object(key: Key) -> &'static ObjectKey {
    &OBJECTS[key]
}

/// The key of an object.
pub(crate) fn key_of(object: &ObjectKey) -> Option<Key> {
    OBJECTS.iter().position(|known| known == object)
}

/// The partition of a key.
pub(crate) fn partition_of(key: Key) -> PartitionId {
    PARTITIONS.of(object(key).position())
}

/// The first store of a node.
pub(crate) fn first_store(node: usize) -> StoreId {
    StoreId(0xd15c_0000 + node as u128)
}

/// The founding event, and the partitions of each founder. No later view may contradict it.
#[derive(Debug)]
pub(crate) struct Founding {
    event: Event,
    ring: Arc<Ring>,
    /// The replicas of each partition at the founding.
    n: u8,
}

impl Founding {
    pub(crate) fn new(config: &SimConfig) -> Self {
        let params = params();
        let joins = (0..config.nodes).map(|index| {
            let state = state(index, None, config);
            let joiner = Joiner {
                node: state.node,
                name: state.name,
                zone: state.zone,
                weight: state.weight,
                addresses: state.addresses,
                store: Some(first_store(index)),
            };
            Change::Join { joiner }
        });
        let init = Change::Init {
            cluster: ClusterId(7),
            partitions: params.partitions,
            spacing: params.spacing,
            defaults: params.defaults,
        };
        let (id, seq) = History::new().next_id(id_of(0));
        let event = Event {
            id,
            seq,
            issued_at: WallMs(WALL_START_MS),
            parent: History::new().version(),
            changes: std::iter::once(init).chain(joins).collect(),
        };
        let mut history = History::new();
        history.insert(event.clone()).expect("a founding event opens a history");
        let fold = Fold::after(None, &event, history.version()).expect("the event founds");
        Self { event, ring: Arc::clone(&fold.ring), n: SPACING.max(config.n) }
    }

    /// The partitions of which a node was a replica at the founding.
    pub(crate) fn share_of(&self, node: NodeId) -> PartitionSet {
        self.share_within(node, self.n)
    }

    fn share_within(&self, node: NodeId, n: u8) -> PartitionSet {
        let mut share = PartitionSet::empty(PARTITIONS);
        for partition in PARTITIONS.iter() {
            if self.ring.preference_list(partition).is_primary(node, n) {
                share.insert(partition);
            }
        }
        share
    }

    /// The share of each bucket, as a store reports it. Without that, a host that lowers N before
    /// its first gossip would not know the former replicas.
    fn shares_by_bucket(&self, node: NodeId, config: &SimConfig) -> ByBucket<PartitionSet> {
        let entries = first_entries(config);
        ByBucket::from_fn(buckets(), |bucket| {
            let props = bucket.and_then(|bucket| entries.get(bucket.as_str())?.props);
            self.share_within(node, props.map_or(self.n, |props| props.n.min(self.n)))
        })
    }

    /// The initial knowledge of a node's agent. Founders know everything except the report of a
    /// late founder. Candidates know nothing.
    pub(crate) fn membership(&self, index: usize, config: &SimConfig) -> Membership {
        let state_of = |index: usize| {
            let share = self.share_of(id_of(index));
            let here = index < config.nodes && config.late != Some(index);
            let mut state = state(index, here.then_some(share), config);
            if let Some(store) = state.store.as_mut().filter(|_| here && config.copies) {
                store.buckets = Some(self.shares_by_bucket(id_of(index), config));
            }
            state
        };
        let mut membership = Membership::new(state_of(index), Mono(0));
        if index < config.nodes {
            let states = (0..config.nodes).map(state_of).collect();
            let (events, buckets) = (vec![self.event.clone()], first_entries(config));
            let cluster_version = Some(ClusterVersion::LATEST);
            let delta = Delta { events, states, buckets, cluster_version, ..Delta::default() };
            membership.apply(delta, Mono(0)).expect("a founding event fits an empty history");
        }
        membership
    }
}

/// The name of a zone.
pub(crate) fn zone(number: usize) -> String {
    format!("z{number}")
}

fn state(index: usize, holds: Option<PartitionSet>, config: &SimConfig) -> NodeState {
    let membership = Some(address(index));
    let host = (config.lost_volumes > 0).then_some(config.host_of(index));
    let storage = host.map(|host| format!("host-{host}:7710"));
    NodeState {
        node: id_of(index),
        stamp: Stamp { incarnation: Incarnation(1), life: index as u64, version: 1 },
        name: format!("n{}", host.unwrap_or(index)),
        zone: (config.zones > 0).then(|| zone(index % config.zones)),
        weight: 100,
        addresses: Addresses { membership, storage, ..Addresses::default() },
        store: Some(StoreState {
            store_id: first_store(index),
            epoch: 1,
            incarnation: Incarnation(1),
            holds,
            buckets: None,
            leftover: false,
            bytes: None,
        }),
    }
}
