//! The view of the cluster that every process works from: ring, nodes, their partitions, bucket
//! properties. It is immutable and built from a [`RingSnapshot`]. A newer view replaces it as a
//! whole, so one request never sees two rings.
//!
//! Not here: which nodes are reachable. Each process judges that for itself.

mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::by_bucket::ByBucket;
use crate::class::Class;
use crate::cluster_version::{ClusterVersion, Unsupported};
use crate::id::{ClusterId, NodeId, PartitionId, StoreId};
use crate::key::{Bucket, NameError, ObjectKey};
use crate::limits::{BUCKETS_MAX, NODES_KNOWN_MAX};
use crate::membership::links::{Link, RegionsVersion};
use crate::membership::member::MemberError;
use crate::membership::messages::ring::RING_FORMAT;
use crate::membership::registers::Feed;
use crate::membership::settled_times::SettledTimes;
use crate::params::{BucketProps, ParamError};
use crate::ring::{
    Holdings, PartitionSet, Partitions, Placement, ReplicaSets, Replication, Ring, RingError,
};
use crate::ring::{RingVersion, token::PartitionsError};

pub use crate::membership::member::{Addresses, MemberStatus, check_address, check_name};
pub use crate::membership::messages::ring::{NodeInfo, RingSnapshot};

/// A snapshot that does not describe a cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// This build does not read the format.
    #[error("ring snapshot format {0} is not supported by this build (it reads {RING_FORMAT})")]
    Format(u32),
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// More nodes or buckets than a cluster may have.
    #[error("ring snapshot has too many {0}")]
    TooMany(&'static str),
    /// Nodes are not sorted by id, or one occurs twice.
    #[error("ring snapshot nodes must be unique and sorted by id")]
    NodeOrder,
    /// The owner table does not fit.
    #[error(transparent)]
    Ring(#[from] RingError),
    /// No ring has this number of partitions.
    #[error(transparent)]
    Partitions(#[from] PartitionsError),
    /// A node's name, zone, weight or address is invalid.
    #[error("node {node}: {error}")]
    Node {
        node: NodeId,
        /// The rule that it breaks.
        error: MemberError,
    },
    /// An owner that is not a member.
    #[error("node {0} owns partitions and is not a member")]
    Owner(NodeId),
    /// A bucket's name is invalid.
    #[error("bucket name: {0}")]
    BucketName(#[from] NameError),
    /// A bucket's properties are invalid.
    #[error("bucket properties: {0}: {1}")]
    Props(&'static str, ParamError),
}

/// One cluster as one process knows it.
#[derive(Debug, Clone)]
pub struct ClusterView {
    cluster: ClusterId,
    cluster_version: ClusterVersion,
    spacing: u8,
    ring: Arc<Ring>,
    replication: ByBucket<Replication>,
    nodes: BTreeMap<NodeId, NodeInfo>,
    force_removed: BTreeSet<NodeId>,
    defaults: BucketProps,
    buckets: BTreeMap<Bucket, BucketProps>,
    /// Buckets whose objects stay in this region.
    local: BTreeSet<Bucket>,
    default_class: Class,
    links_revision: Option<u64>,
    delete_wins: BTreeSet<String>,
    touch_interval_s: BTreeMap<String, u32>,
    feeds: BTreeMap<String, Feed>,
    /// The other regions, forgotten ones included.
    links: Vec<Link>,
    regions_version: ClusterVersion,
    settled: SettledTimes,
    /// Every N in use, including the default, in ascending order.
    copies: Vec<u8>,
    /// Every class in use, ascending.
    classes: Vec<Class>,
    classes_hash: u64,
    buckets_changed: Option<u64>,
}

impl ClusterView {
    /// Checks a snapshot and indexes it.
    ///
    /// Fails if the snapshot exceeds a limit or is inconsistent.
    pub fn from_snapshot(snapshot: RingSnapshot) -> Result<Self, SnapshotError> {
        if snapshot.format != RING_FORMAT {
            return Err(SnapshotError::Format(snapshot.format));
        }
        if snapshot.nodes.len().max(snapshot.force_removed.len()) > NODES_KNOWN_MAX {
            return Err(SnapshotError::TooMany("nodes"));
        }
        if snapshot.buckets.len() > BUCKETS_MAX {
            return Err(SnapshotError::TooMany("buckets"));
        }
        let ids: Vec<NodeId> = snapshot.nodes.iter().map(|node| node.id).collect();
        if !ids.is_sorted_by(|a, b| a < b) {
            return Err(SnapshotError::NodeOrder);
        }
        let ring =
            Ring::from_indexes(snapshot.partitions, &ids, &snapshot.owners, snapshot.version)?;
        let mut nodes = BTreeMap::new();
        for node in snapshot.nodes {
            check_node(&node).map_err(|error| SnapshotError::Node { node: node.id, error })?;
            nodes.insert(node.id, node);
        }
        let is_member =
            |id: &NodeId| nodes.get(id).is_some_and(|node| node.status == MemberStatus::Member);
        if let Some(stranger) = ring.nodes().iter().find(|id| !is_member(id)) {
            return Err(SnapshotError::Owner(*stranger));
        }
        let props = |props: BucketProps| {
            props.validated().map_err(|(name, error)| SnapshotError::Props(name, error))
        };
        let mut buckets = BTreeMap::new();
        for (name, own) in snapshot.buckets {
            buckets.insert(name.parse()?, props(own)?);
        }
        let defaults = props(snapshot.defaults)?;
        let local = snapshot.local_buckets.iter().map(|name| name.parse());
        let local = local.collect::<Result<BTreeSet<Bucket>, _>>()?;
        let class_of = if snapshot.local_by_default { Class::local } else { Class::of };
        let default_class = class_of(defaults.n);
        let of = |name: Option<&Bucket>| {
            let own = name.and_then(|name| Some(class(&local, name, buckets.get(name)?)));
            own.unwrap_or(default_class)
        };
        let by_bucket = ByBucket::from_fn(buckets.keys(), of);
        let classes: BTreeSet<Class> = by_bucket.values().copied().collect();
        let copies: BTreeSet<u8> = classes.iter().map(|class| class.n()).collect();
        let n_max = copies.last().copied().unwrap_or_default().max(snapshot.spacing);
        let ring = Arc::new(ring);
        Ok(Self {
            cluster: snapshot.cluster,
            cluster_version: snapshot.cluster_version,
            spacing: snapshot.spacing,
            replication: replication(&ring, nodes.values(), &by_bucket, n_max),
            ring,
            buckets_changed: snapshot.buckets_changed,
            classes_hash: Class::hash_of(&by_bucket),
            nodes,
            force_removed: snapshot.force_removed,
            defaults,
            buckets,
            local,
            default_class,
            links_revision: snapshot.links_revision,
            delete_wins: snapshot.delete_wins,
            touch_interval_s: snapshot.touch_interval_s,
            feeds: snapshot.feeds,
            links: snapshot.links,
            regions_version: snapshot.regions.version(),
            settled: SettledTimes::default(),
            copies: copies.into_iter().collect(),
            classes: classes.into_iter().collect(),
        })
    }

    /// As [`Self::from_snapshot`], for a process of the cluster. Unlike a client, it must support
    /// the cluster version.
    pub fn for_process(snapshot: RingSnapshot) -> Result<Self, SnapshotError> {
        snapshot.cluster_version.check_supported()?;
        let view = Self::from_snapshot(snapshot)?;
        view.check_current()?;
        Ok(view)
    }

    /// The snapshot that this view was built from.
    pub fn to_snapshot(&self) -> RingSnapshot {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let index = |owner: NodeId| ids.binary_search(&owner).ok().and_then(|i| i.try_into().ok());
        RingSnapshot {
            format: RING_FORMAT,
            cluster: self.cluster,
            cluster_version: self.cluster_version,
            version: self.version(),
            partitions: self.partitions(),
            spacing: self.spacing,
            owners: self.ring().owners().map(|owner| owner.and_then(index)).collect(),
            nodes: self.nodes.values().cloned().collect(),
            force_removed: self.force_removed.clone(),
            defaults: self.defaults,
            buckets: self.buckets.iter().map(|(b, props)| (b.to_string(), *props)).collect(),
            buckets_changed: self.buckets_changed,
            local_buckets: self.local.iter().map(Bucket::to_string).collect(),
            delete_wins: self.delete_wins.clone(),
            touch_interval_s: self.touch_interval_s.clone(),
            feeds: self.feeds.clone(),
            links: self.links.clone(),
            regions: RegionsVersion::of(self.regions_version),
            local_by_default: self.default_class.is_local(),
            links_revision: self.links_revision,
        }
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Decides which formats may be written, in the buckets that [no region gets](Self::version_of).
    pub fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// True if a delete in this bucket begins a [generation](crate::versions::apply::delete_wins).
    pub fn delete_wins(&self, bucket: &Bucket) -> bool {
        self.delete_wins.contains(bucket.as_str())
    }

    /// True if some bucket has `delete_wins`.
    pub fn has_session_buckets(&self) -> bool {
        !self.delete_wins.is_empty()
    }

    /// The bucket's `touch_interval_s`; 0 if every touch writes.
    pub fn touch_interval_s(&self, bucket: &Bucket) -> u32 {
        self.touch_interval_s.get(bucket.as_str()).copied().unwrap_or(0)
    }

    /// The bucket's change feed, if it has one.
    pub fn feed(&self, bucket: &Bucket) -> Option<Feed> {
        self.feeds.get(bucket.as_str()).copied()
    }

    /// The buckets that have one.
    pub fn feed_buckets(&self) -> impl Iterator<Item = Bucket> {
        self.feeds.keys().filter_map(|name| name.parse().ok())
    }

    /// The other regions.
    pub fn links(&self) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(|link| !link.forgotten)
    }

    /// See [`RingSnapshot::links_revision`].
    pub fn links_revision(&self) -> Option<u64> {
        self.links_revision
    }

    /// The regions that were given up.
    pub fn forgotten_links(&self) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(|link| link.forgotten)
    }

    /// The ring's version.
    pub fn version(&self) -> RingVersion {
        self.ring().version()
    }

    /// See [`RingSnapshot::buckets_changed`].
    pub fn buckets_changed(&self) -> Option<u64> {
        self.buckets_changed
    }

    /// True if a process with this ring and this time of its buckets knows of a change that this
    /// view lacks. It may then know better where a record belongs.
    pub fn is_behind(&self, ring: Option<RingVersion>, buckets_changed: Option<u64>) -> bool {
        ring.is_some_and(|ring| ring.number > self.version().number)
            || buckets_changed > self.buckets_changed
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The number of partitions.
    pub fn partitions(&self) -> Partitions {
        self.ring().partitions()
    }

    /// The spacing of the ring.
    pub fn spacing(&self) -> u8 {
        self.spacing
    }

    /// The entry of a node; `None` if it is unknown.
    pub fn node(&self, id: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(&id)
    }

    /// True if the node takes part or may do so: it is known, and was not removed permanently.
    pub fn is_present(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.status != MemberStatus::Removed)
    }

    /// True if replicas must refuse the node's reads and writes. Tombstones are removed without
    /// asking it, so its records and hints may contain deleted values.
    pub fn is_force_removed(&self, id: NodeId) -> bool {
        self.force_removed.contains(&id)
    }

    /// Every known node, by id: members, candidates and former members.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes.values()
    }

    /// The members of the ring, by id.
    pub fn members(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes().filter(|node| node.status == MemberStatus::Member)
    }

    /// The node with this id or name. If several nodes have the name, the one nearest to the ring
    /// is returned (member before leaving before candidate); `None` if two are equally near.
    pub fn resolve(&self, name_or_id: &str) -> Option<NodeId> {
        if let Ok(id) = name_or_id.parse::<NodeId>() {
            return self.nodes.contains_key(&id).then_some(id);
        }
        for status in [MemberStatus::Member, MemberStatus::Leaving, MemberStatus::Candidate] {
            let mut named =
                self.nodes().filter(|node| node.status == status && node.name == name_or_id);
            if let Some(first) = named.next() {
                return named.next().is_none().then_some(first.id);
            }
        }
        None
    }

    /// The member, or else the leaving node, that has the name of the candidate `node`.
    pub fn namesake(&self, node: NodeId) -> Option<&NodeInfo> {
        let candidate = self.node(node).filter(|info| info.status == MemberStatus::Candidate)?;
        let named = self.nodes().filter(|info| info.name == candidate.name);
        named.filter(|info| info.status.may_hold()).min_by_key(|info| info.status)
    }

    /// True if `node` founded the cluster with `store`. If that store has never held anything, it
    /// holds what the node owns: an empty cluster has no data that could be missing.
    pub fn is_founding_store(&self, node: NodeId, store: StoreId) -> bool {
        self.node(node).is_some_and(|info| info.founding_store == Some(store))
    }

    /// N and holders of every bucket. Candidates and removed nodes hold nothing.
    pub fn replication(&self) -> &ByBucket<Replication> {
        &self.replication
    }

    /// The nodes that take part in requests for an object.
    pub fn replica_sets(&self, object: &ObjectKey) -> ReplicaSets {
        let partition = self.ring.partition_of(object.position());
        self.replication.get(Some(object.bucket())).replica_sets(partition)
    }

    /// True if `node` advertises the partition for every bucket with `n` copies.
    pub fn holds_class(&self, node: NodeId, partition: PartitionId, n: u8) -> bool {
        self.replication.values().filter(|of| of.n == n).all(|of| of.holds(node, partition))
    }

    /// Properties of a bucket: its own, or the defaults.
    pub fn bucket(&self, bucket: &Bucket) -> BucketProps {
        self.buckets.get(bucket).copied().unwrap_or(self.defaults)
    }

    /// The buckets that have properties of their own, by name.
    pub fn buckets(&self) -> impl Iterator<Item = (&Bucket, BucketProps)> {
        self.buckets.iter().map(|(bucket, props)| (bucket, *props))
    }

    /// Properties of buckets that have none of their own.
    pub fn defaults(&self) -> BucketProps {
        self.defaults
    }

    /// Every number of copies (N) that some bucket has, ascending.
    pub fn copies(&self) -> &[u8] {
        &self.copies
    }

    /// The classes that the buckets have, ascending.
    pub fn classes(&self) -> &[Class] {
        &self.classes
    }

    /// See [`Class::hash_of`].
    pub fn classes_hash(&self) -> u64 {
        self.classes_hash
    }

    /// The class of a bucket.
    pub fn class(&self, bucket: &Bucket) -> Class {
        match self.buckets.get(bucket) {
            None if self.default_class.is_local() => self.default_class,
            own => class(&self.local, bucket, own.unwrap_or(&self.defaults)),
        }
    }

    /// The class of buckets without properties.
    pub fn default_class(&self) -> Class {
        self.default_class
    }

    /// The largest N of any bucket, and at least the spacing. This many nodes, from the start of
    /// its preference list, are to have a partition.
    pub fn n_max(&self) -> u8 {
        self.copies.last().copied().unwrap_or_default().max(self.spacing)
    }

    /// The nodes that are to have a partition. The first is to have all buckets, the k-th those
    /// with N ≥ k.
    pub fn wanting(&self, partition: PartitionId) -> &[NodeId] {
        self.ring().preference_list(partition).primaries(self.n_max())
    }

    /// True if `node` is to have keys of `partition` from any bucket.
    pub fn wants(&self, node: NodeId, partition: PartitionId) -> bool {
        self.wanting(partition).contains(&node)
    }

    /// The least N of the buckets of which `node` is to have the keys in `partition`: one more than
    /// its place (from 0) in the preference list. `None` if it is to have none.
    pub fn needs_from(&self, node: NodeId, partition: PartitionId) -> Option<u8> {
        let place = self.wanting(partition).iter().position(|other| *other == node)?;
        u8::try_from(place + 1).ok()
    }

    /// True if `node` is to have the keys of `bucket` in `partition`.
    pub fn needs(&self, node: NodeId, partition: PartitionId, bucket: &Bucket) -> bool {
        self.ring().preference_list(partition).is_primary(node, self.bucket(bucket).n)
    }
}

fn class(local: &BTreeSet<Bucket>, bucket: &Bucket, props: &BucketProps) -> Class {
    if local.contains(bucket) { Class::local(props.n) } else { Class::of(props.n) }
}

/// N and holders of every bucket. Buckets that are equal in both share one entry.
fn replication<'a>(
    ring: &Arc<Ring>,
    nodes: impl Iterator<Item = &'a NodeInfo>,
    classes: &ByBucket<Class>,
    n_max: u8,
) -> ByBucket<Replication> {
    let nodes: Vec<&NodeInfo> = nodes.filter(|node| node.status.may_hold()).collect();
    let named = nodes.iter().flat_map(|node| &node.buckets).flat_map(ByBucket::names);
    let told = ByBucket::from_fn(classes.names().chain(named), |bucket| {
        let sets = nodes.iter().map(|node| node.buckets.as_ref().map(|all| all.get(bucket)));
        (classes.get(bucket).n(), sets.collect::<Vec<_>>())
    });
    told.map(|(n, sets)| {
        let held = |(node, set): (&&NodeInfo, &Option<&PartitionSet>)| {
            Some((node.id, set.cloned().or_else(|| presumed(ring, node, *n, n_max))?))
        };
        let holdings: Holdings = nodes.iter().zip(sets).filter_map(held).collect();
        Replication { n: *n, placement: Placement::new(Arc::clone(ring), holdings) }
    })
}

/// The partitions of a bucket with `n` copies that a node probably holds, if it has not reported
/// them. A node that is on the list of a partition only for buckets with more copies has none of
/// this one.
fn presumed(ring: &Ring, node: &NodeInfo, n: u8, n_max: u8) -> Option<PartitionSet> {
    let mut held = node.holds.clone().filter(|held| held.partitions() == ring.partitions())?;
    for partition in ring.partitions().iter().filter(|_| n < n_max) {
        let list = ring.preference_list(partition);
        if list.is_primary(node.id, n_max) && !list.is_primary(node.id, n) {
            held.remove(partition);
        }
    }
    Some(held)
}

fn check_node(node: &NodeInfo) -> Result<(), MemberError> {
    use crate::membership::member::{check_weight, check_zone};
    check_name(&node.name)?;
    check_zone(node.zone.as_deref())?;
    check_weight(node.weight)?;
    node.addresses.check()
}
