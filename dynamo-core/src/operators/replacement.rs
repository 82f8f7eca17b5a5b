//! Decides if a node that started with an empty volume may replace its former self without an
//! operator. The replacement force-removes the old node, so its volume is rejected if it returns.
//!
//! Invariants:
//! - The same host means the same name and the same storage address, at which the new node responds.
//! - The old node is given up only if it is the only one that is missing. A sloppy quorum can be any
//!   two nodes, so every other node that may have data must respond. Advertisements do not count: a
//!   node whose volume is lost too still advertises its partitions.
//! - The rebuild must restore all redundancy, or the next loss would be allowed too early. It copies
//!   only the partitions that the new node owns, from their holders. So no other copy of the old node
//!   may matter: as the holder of a partition that moves, or as a fallback.
//! - A node is not ready while it stands in the place of a replica whose data it lacks. That depends
//!   on its own store only: rebalancing, a full disk and other hosts add no condition.
//!
//! Not here: the event ([`crate::membership::auto_join::replace`]).

use std::collections::{BTreeMap, BTreeSet};

use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::membership::auto_join::Waiting;
use crate::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo};
use crate::repair::messages::partition::PartitionsDocument;
use crate::repair::transfer::Inventory;

/// The responses of the storage nodes that were asked for their partitions.
pub type Inventories = BTreeMap<NodeId, PartitionsDocument>;

/// The nodes besides `old` that may have data.
pub fn witnesses(view: &ClusterView, old: NodeId) -> impl Iterator<Item = &NodeInfo> {
    view.nodes().filter(move |node| node.id != old && node.status.may_hold())
}

/// True if a node whose hints are for these targets keeps none that [`check`] waits for.
pub fn has_handed_off(old: NodeId, mut targets: impl Iterator<Item = NodeId>) -> bool {
    targets.all(|target| target == old)
}

/// Checks that `new` may replace `old`, given the responses of both and of the [`witnesses`].
/// `handed_off` are the witnesses for which [`has_handed_off`] has held since `old` fell silent.
pub fn check(
    view: &ClusterView,
    old: NodeId,
    new: NodeId,
    inventories: &Inventories,
    handed_off: &BTreeSet<NodeId>,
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
    if let Some(silent) = witnesses(view, old).find(|node| !inventories.contains_key(&node.id)) {
        return Err(Waiting::OtherSilent(silent.name.clone()));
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
    // Without fallbacks, every copy is on an owner, and the rebuild compares all of those.
    let nodes = witnesses(view, old).count() + 1;
    let has_fallbacks = view.replication().values().any(|bucket| usize::from(bucket.n) < nodes);
    match witnesses(view, old).find(|node| has_fallbacks && !handed_off.contains(&node.id)) {
        Some(keeper) => Err(Waiting::Hints(keeper.name.clone())),
        None => Ok(()),
    }
}

/// True if a store that began empty is complete. A candidate's is not, although it needs nothing.
pub fn is_rebuilt(view: &ClusterView, node: NodeId, inventory: &Inventory) -> bool {
    let is_member = view.node(node).is_some_and(|info| info.status == MemberStatus::Member);
    is_member && inventory.is_complete()
}

/// True if `node` stands at the address of another one, so that requests for that one reach it. It
/// must not coordinate them: it would count as a replica, and its copy may be discarded.
pub fn has_wrong_identity(view: &ClusterView, node: NodeId) -> bool {
    let is_candidate = view.node(node).is_some_and(|info| info.status == MemberStatus::Candidate);
    view.is_force_removed(node) || (is_candidate && view.namesake(node).is_some())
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
}

impl<'a> Evidence<'a> {
    fn of(view: &'a ClusterView, bucket: Option<&'a Bucket>, inventories: &'a Inventories) -> Self {
        let props = bucket.map_or_else(|| view.defaults(), |bucket| view.bucket(bucket));
        Self { view, bucket, inventories, n: props.n }
    }

    /// Equal for buckets with the same verdict. Most buckets differ only in their names.
    fn key(&self) -> impl PartialEq + use<'a> {
        let bucket = self.bucket;
        let held = self.inventories.values().map(|all| Some(all.buckets.as_ref()?.get(bucket)));
        (self.n, self.view.replication().get(bucket), held.collect::<Vec<_>>())
    }

    /// True if `old` is no replica, or if the partition lacks no other copy than the one to rebuild.
    fn survives(&self, partition: PartitionId, old: NodeId) -> bool {
        let sets = self.view.replication().get(self.bucket).replica_sets(partition);
        let confirms = |node: &&NodeId| {
            self.inventories.get(node).is_some_and(|all| {
                all.ring == self.view.version()
                    && all.check().is_ok()
                    && all.holds(partition, self.bucket, self.n)
            })
        };
        if sets.owners.contains(&old) {
            sets.readers().iter().filter(confirms).count() >= (sets.owners.len() - 1).max(1)
        } else {
            !sets.write_targets().contains(&old) || sets.owners.iter().all(|node| confirms(&node))
        }
    }
}
