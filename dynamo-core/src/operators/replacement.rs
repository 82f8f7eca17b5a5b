//! Decides if a node that started with an empty volume may replace its former self without an
//! operator. The replacement force-removes the old node, so its volume is rejected if it returns.
//!
//! Invariants:
//! - The same host means the same name and the same storage address, at which the new node responds.
//! - The old node is given up only if each write that reached a quorum, of at least two replicas, is
//!   on a store that has just confirmed it. Advertisements do not count: a node whose volume is lost
//!   too still advertises its partitions.
//! - A node is not ready while it stands in the place of a replica whose data it lacks. That depends
//!   on its own store only: rebalancing, a full disk and other hosts add no condition.
//!
//! Not here: the event ([`crate::membership::auto_join::replace`]).

use std::collections::{BTreeMap, BTreeSet};

use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::membership::auto_join::Waiting;
use crate::membership::cluster_view::{ClusterView, MemberStatus};
use crate::params::WriteQuorum;
use crate::repair::messages::partition::PartitionsDocument;
use crate::repair::transfer::Inventory;

/// The responses of the storage nodes that were asked for their partitions.
pub type Inventories = BTreeMap<NodeId, PartitionsDocument>;

/// The nodes to ask before `new` replaces `old`: both, and all that share a partition with `old`.
pub fn witnesses(view: &ClusterView, old: NodeId, new: NodeId) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::from([old, new]);
    for bucket in view.replication().values() {
        for partition in view.partitions().iter() {
            let replicas = bucket.replica_sets(partition).write_targets();
            if replicas.contains(&old) {
                nodes.extend(replicas);
            }
        }
    }
    nodes
}

/// Checks that `new` may replace `old`, given the responses of the [`witnesses`].
pub fn check(
    view: &ClusterView,
    old: NodeId,
    new: NodeId,
    inventories: &Inventories,
) -> Result<(), Waiting> {
    let address = |node| view.node(node).and_then(|info| info.addresses.storage.as_ref());
    if inventories.contains_key(&old) {
        return Err(Waiting::StillRunning(old));
    }
    if address(old).is_none() || address(old) != address(new) {
        return Err(Waiting::OtherAddress(old));
    }
    if !inventories.contains_key(&new) {
        return Err(Waiting::OwnAddress);
    }
    // A store may know a bucket whose properties have not arrived here.
    let reported = inventories.values().flat_map(|all| &all.buckets).flat_map(ByBucket::names);
    let known = view.buckets().map(|(name, _)| name).chain(view.replication().names());
    let named: BTreeSet<&Bucket> = known.chain(reported).collect();
    let mut checked = Vec::new();
    for bucket in std::iter::once(None).chain(named.into_iter().map(Some)) {
        let evidence = Evidence::of(view, bucket, inventories);
        if checked.contains(&evidence.key()) {
            continue;
        }
        checked.push(evidence.key());
        let at_risk = view.partitions().iter().filter(|p| !evidence.survives(*p, old)).count();
        if at_risk > 0 {
            return Err(Waiting::OnlyCopy { partitions: at_risk, bucket: bucket.cloned() });
        }
    }
    Ok(())
}

/// True if a store that began empty is complete. A candidate's is not, although it needs nothing.
pub fn is_rebuilt(view: &ClusterView, node: NodeId, inventory: &Inventory) -> bool {
    let is_member = view.node(node).is_some_and(|info| info.status == MemberStatus::Member);
    is_member && inventory.is_complete()
}

/// The reason why `node` is not ready, if any. `is_rebuilding` is true if its store began empty, and
/// has not been [complete](is_rebuilt) since.
pub fn unready_reason(
    view: &ClusterView,
    node: NodeId,
    is_rebuilding: bool,
) -> Option<&'static str> {
    match view.node(node)?.status {
        MemberStatus::Member if is_rebuilding => Some("the store is still copying its partitions"),
        MemberStatus::Candidate if view.namesake(node).is_some() => {
            Some("this node has not replaced the node with its name (see `atoll health`)")
        }
        MemberStatus::Removed => Some("this node was removed from the ring"),
        MemberStatus::Member | MemberStatus::Candidate | MemberStatus::Leaving => None,
    }
}

/// The copies of one bucket.
struct Evidence<'a> {
    view: &'a ClusterView,
    bucket: Option<&'a Bucket>,
    inventories: &'a Inventories,
    n: u8,
    /// The fewest replicas that have a write which must survive.
    w: u8,
}

impl<'a> Evidence<'a> {
    fn of(view: &'a ClusterView, bucket: Option<&'a Bucket>, inventories: &'a Inventories) -> Self {
        let props = bucket.map_or_else(|| view.defaults(), |bucket| view.bucket(bucket));
        let majority = props.n / 2 + 1;
        let w = match props.w {
            WriteQuorum::Any => 1,
            WriteQuorum::Of(quorum) => quorum.resolve(props.n).unwrap_or(majority),
        };
        Self { view, bucket, inventories, n: props.n, w: w.min(majority).max(2) }
    }

    /// Equal for buckets with the same verdict. Most buckets differ only in their names.
    fn key(&self) -> impl PartialEq + use<'a> {
        let bucket = self.bucket;
        let held = self.inventories.values().map(|all| Some(all.buckets.as_ref()?.get(bucket)));
        (self.w, self.view.replication().get(bucket), held.collect::<Vec<_>>())
    }

    /// True if each set of `w` replicas includes a confirmed holder, or if `old` is no replica.
    fn survives(&self, partition: PartitionId, old: NodeId) -> bool {
        let sets = self.view.replication().get(self.bucket).replica_sets(partition);
        let confirms = |node: &&NodeId| {
            self.inventories.get(node).is_some_and(|all| {
                all.ring == self.view.version()
                    && all.check().is_ok()
                    && all.holds(partition, self.bucket, self.n)
            })
        };
        let confirmed = sets.readers().iter().filter(confirms).count();
        !sets.write_targets().contains(&old)
            || confirmed > sets.owners.len().saturating_sub(self.w.into())
    }
}
