//! A whole cluster that responds to another region as if it were one node.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::finalizing::version_beside;
use super::messages::{CALLER_NODE_HEADER, Caller, HandshakeResponse, Rules};
use crate::class::Class;
use crate::id::{ClusterId, KeyHash, NodeId, StoreId};
use crate::key::{Bucket, ObjectKey};
use crate::limits::TREE_KEYS_MAX;
use crate::membership::cluster_view::ClusterView;
use crate::membership::links::RegionsVersion;
use crate::membership::moves::Moves;
use crate::repair::merkle::{KeyEntry, Leaf, Prefix};
use crate::repair::messages::reap::{ReapCheckResponse, ReapItem, ReapPresence, ReapResult};
use crate::repair::reap::round::may_miss_leaving_node;
use crate::ring::ReplicaSets;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::record::digest::RecordDigest;
use crate::versions::record::{Content, Record};

/// Why a request of another region is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkRefusal {
    #[error("the request is for the cluster {0}, and this is another one")]
    OtherCluster(ClusterId),
    #[error(
        "this cluster has forgotten the cluster {0}, which may have objects that were deleted \
         since; wipe it and create a new cluster"
    )]
    Forgotten(ClusterId),
    #[error(
        "this cluster has no link with the cluster {0}; `atoll region list` there shows why, and `atoll region link` makes one"
    )]
    Unlinked(ClusterId),
    #[error("the two clusters are not linked with the same regions")]
    OtherLinks,
    #[error(
        "the node {0} was force-removed from its cluster, and may have objects that were deleted \
         since; shut its host down"
    )]
    Removed(NodeId),
    #[error(
        "the request has no header {CALLER_NODE_HEADER}, so it may come from a force-removed host; \
         let proxies pass the header"
    )]
    Unnamed,
}

/// A hash of this cluster and all that it is linked with. It is the same in each of them if all are
/// linked with each other.
pub fn mesh(view: &ClusterView) -> u64 {
    let mut all: Vec<ClusterId> = view.links().map(|link| link.cluster).collect();
    all.push(view.cluster());
    all.sort_unstable();
    xxh3_64(&all.iter().flat_map(|cluster| cluster.0.to_be_bytes()).collect::<Vec<u8>>())
}

/// Checks that `cluster` was not forgotten here.
pub fn check_remembered(view: &ClusterView, cluster: ClusterId) -> Result<(), LinkRefusal> {
    let is_gone = view.forgotten_links().any(|link| link.cluster == cluster);
    if is_gone { Err(LinkRefusal::Forgotten(cluster)) } else { Ok(()) }
}

/// Checks that `caller` may use the link. A removal must also have asked every region that this one
/// knows.
pub fn admit(view: &ClusterView, caller: Caller, is_removal: bool) -> Result<(), LinkRefusal> {
    if caller.to != view.cluster() {
        return Err(LinkRefusal::OtherCluster(caller.to));
    }
    check_remembered(view, caller.from)?;
    if !view.links().any(|link| link.cluster == caller.from) {
        return Err(LinkRefusal::Unlinked(caller.from));
    }
    if is_removal && caller.mesh != mesh(view) { Err(LinkRefusal::OtherLinks) } else { Ok(()) }
}

/// The response to a handshake from the cluster `from`.
pub fn hello(view: &ClusterView, from: ClusterId) -> HandshakeResponse {
    let rules = |(bucket, _)| (format!("{bucket}"), bucket_rules(view, Some(bucket)));
    HandshakeResponse {
        cluster: view.cluster(),
        partitions: view.partitions(),
        defaults: bucket_rules(view, None),
        time_ms: None,
        without_quorum: BTreeSet::new(),
        hosts: Some(view.ring().nodes().len()),
        is_moving: Moves::of(view).unsettled() > 0,
        buckets: view.buckets().map(rules).collect(),
        is_linked: view.links().any(|link| link.cluster == from),
        cluster_version: view.cluster_version(),
        regions: RegionsVersion::of(version_beside(view, from)),
        links: view.links().chain(view.forgotten_links()).cloned().collect(),
        force_removed: super::removed::of_cluster(view),
    }
}

/// True if the nodes that respond are a majority of the replicas.
pub fn has_majority(sets: &ReplicaSets, responds: impl Fn(NodeId) -> bool) -> bool {
    sets.is_read_quorum(u8::try_from(sets.owners.len() / 2 + 1).unwrap_or(u8::MAX), responds)
}

/// Each `n`, other than the default, at which some partition of a replicated bucket lacks a majority.
/// Other regions leave those buckets out, so that they do not block the rest.
pub fn without_quorum(view: &ClusterView, is_up: impl Fn(NodeId) -> bool) -> BTreeSet<u8> {
    let lacks_quorum = view.replication().map(|replication| {
        replication.n != view.defaults().n
            && view.partitions().iter().any(|p| !has_majority(&replication.replica_sets(p), &is_up))
    });
    let classes = lacks_quorum.names().map(|bucket| view.class(bucket));
    classes.filter(|class| !class.is_local()).map(Class::n).collect()
}

/// The name of the buckets without properties.
pub const OTHER_BUCKETS: &str = crate::membership::buckets::DEFAULTS;

/// The rules of a bucket; with `None`, of those without properties.
pub(super) fn bucket_rules(view: &ClusterView, bucket: Option<&Bucket>) -> Rules {
    match bucket {
        Some(name) => Rules::new(view.class(name), view.bucket(name), view.delete_wins(name)),
        None => Rules::new(view.default_class(), view.defaults(), false),
    }
}

/// Why a record of another region is not merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordRefusal {
    /// Its bucket stays in this region.
    LocalBucket,
    /// It has a plain value beyond the limit of this region.
    TooLarge,
}

/// Checks a record of another region. CRDTs are exempt from `value_bytes`: merges let them grow.
pub fn check_record(
    view: &ClusterView,
    object: &ObjectKey,
    record: &Record,
    value_bytes: usize,
) -> Result<(), RecordRefusal> {
    if view.class(object.bucket()).is_local() {
        return Err(RecordRefusal::LocalBucket);
    }
    let mut plain = record.siblings().filter(|sibling| !is_crdt(sibling));
    let is_large =
        |content: &Content| matches!(content, Content::Value(v) if v.bytes.len() > value_bytes);
    if plain.any(|sibling| is_large(&sibling.content)) {
        Err(RecordRefusal::TooLarge)
    } else {
        Ok(())
    }
}

/// Why a read from another region fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unservable {
    #[error("these buckets are region-local")]
    LocalBucket,
    #[error("a subtree is larger than a partition")]
    WideSubtree,
    #[error("a partition has no reachable replica")]
    NoHolder,
}

/// Checks that the buckets of `class` take part.
pub fn check_class(class: Class) -> Result<(), Unservable> {
    if class.is_local() { Err(Unservable::LocalBucket) } else { Ok(()) }
}

/// Checks that another region may order these removals.
pub fn check_removals(view: &ClusterView, items: &[ReapItem]) -> Result<(), Unservable> {
    items.iter().try_for_each(|item| check_class(view.class(item.object.bucket())))
}

/// The node that sends another region the digest of a subtree.
pub fn subtree_holder(
    view: &ClusterView,
    class: Class,
    prefix: Prefix,
    is_up: impl Fn(NodeId) -> bool,
) -> Result<NodeId, Unservable> {
    check_class(class)?;
    let (first, last) = prefix.range();
    if view.partitions().of(first) != view.partitions().of(last) {
        return Err(Unservable::WideSubtree);
    }
    holder(view, class.n(), first, is_up).ok_or(Unservable::NoHolder)
}

/// The node that shows another region the record of `object`.
pub fn record_holder(
    view: &ClusterView,
    object: &ObjectKey,
    is_up: impl Fn(NodeId) -> bool,
) -> Result<NodeId, Unservable> {
    let class = view.class(object.bucket());
    check_class(class)?;
    holder(view, class.n(), object.position(), is_up).ok_or(Unservable::NoHolder)
}

/// The node that responds for the keys with `n` copies at `position`: the first that holds them and is
/// up. So the requests of one comparison mostly go to one node.
pub fn holder(
    view: &ClusterView,
    n: u8,
    position: KeyHash,
    is_up: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let partition = view.partitions().of(position);
    let owners = view.ring().preference_list(partition).primaries(n).iter().copied();
    let all = owners.chain(view.nodes().map(|node| node.id));
    all.filter(|node| is_up(*node)).find(|node| view.holds_class(*node, partition, n))
}

/// The leaves from that of `after` on, in runs of which one node has all.
pub fn runs(
    leaves: &[Leaf],
    after: Option<&ObjectKey>,
    holder: impl Fn(KeyHash) -> Option<NodeId>,
) -> Option<Vec<(NodeId, Vec<Leaf>)>> {
    let first = after.map(|object| Leaf::of(object.position()));
    let mut runs: Vec<(NodeId, Vec<Leaf>)> = Vec::new();
    for leaf in leaves.iter().filter(|leaf| Some(**leaf) >= first) {
        let node = holder(leaf.range().0)?;
        match runs.last_mut() {
            Some((last, run)) if *last == node => run.push(*leaf),
            _ => runs.push((node, vec![*leaf])),
        }
    }
    Some(runs)
}

/// Adds the page of one run to `keys`. Returns the end of the joined page, unless the next run
/// belongs to it too.
pub fn join_keys(
    keys: &mut Vec<KeyEntry>,
    (page, next): (Vec<KeyEntry>, Option<ObjectKey>),
) -> Option<ObjectKey> {
    keys.extend(page);
    if keys.len() <= TREE_KEYS_MAX {
        return next;
    }
    keys.truncate(TREE_KEYS_MAX);
    keys.last().map(|last| last.object.clone())
}

/// The state of `objects` in the whole cluster, from the `answers` of its nodes. An object has a
/// digest only if its bucket takes part, all its owners have that record, and no node has another.
/// `None` unless every node that may hold anything has responded under this ring.
pub fn presence(
    view: &ClusterView,
    objects: &[ObjectKey],
    answers: &BTreeMap<NodeId, ReapCheckResponse>,
) -> Option<ReapCheckResponse> {
    let fits = |answer: &ReapCheckResponse| {
        answer.ring == view.version() && answer.check(objects.len()).is_ok()
    };
    let mut nodes = view.nodes().filter(|node| node.status.may_hold());
    if may_miss_leaving_node(view) || !nodes.all(|node| answers.get(&node.id).is_some_and(fits)) {
        return None;
    }
    let of = |(index, object): (usize, &ObjectKey)| {
        let at = |node: &NodeId| answers.get(node)?.presence.get(index)?.digest;
        let all = || answers.values().filter_map(|answer| answer.presence.get(index));
        let sets = view.replica_sets(object);
        let digest = sets.owners.first().and_then(at).filter(|digest| {
            !view.class(object.bucket()).is_local()
                && sets.is_settled()
                && sets.owners.iter().all(|owner| at(owner) == Some(*digest))
                && all().all(|found| found.digest.is_none_or(|other| other == *digest))
        });
        ReapPresence {
            digest: Some(digest.unwrap_or(RecordDigest(0))),
            hint: all().any(|found| found.hint),
            recent: all().any(|found| found.recent),
            retained: all().any(|found| found.retained),
        }
    };
    Some(ReapCheckResponse {
        ring: view.version(),
        store: StoreId(view.cluster().0),
        epoch: 0,
        presence: objects.iter().enumerate().map(of).collect(),
        actors: answers.iter().map(|(node, answer)| (*node, answer.epoch)).collect(),
    })
}

/// The result of each of `count` removals in the whole cluster, from those of all its nodes.
pub fn reaped(count: usize, results: &[Vec<ReapResult>]) -> Vec<ReapResult> {
    let has = |index, wanted| results.iter().any(|of_node| of_node.get(index) == Some(&wanted));
    let of = |index| [ReapResult::Changed, ReapResult::Done].into_iter().find(|r| has(index, *r));
    (0..count).map(|index| of(index).unwrap_or(ReapResult::Absent)).collect()
}
