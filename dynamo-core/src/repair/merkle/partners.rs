//! The replicas with which a node is compared.
//!
//! Two nodes have the keys of a class in a partition in common if both should have these keys and
//! both hold the partition. If an owner does not hold its partition yet,
//! [`crate::repair::transfer`] brings it: a comparison would only copy it key by key.

use std::collections::{BTreeMap, BTreeSet};

use crate::class::Class;
use crate::id::NodeId;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::exchange::ClassPart;
use crate::repair::messages::worker::RepairRequest;

/// The nodes with which `me` has keys in common, and these parts.
pub fn partners(view: &ClusterView, me: NodeId) -> BTreeMap<NodeId, BTreeSet<ClassPart>> {
    let mut partners: BTreeMap<NodeId, BTreeSet<ClassPart>> = BTreeMap::new();
    for partition in view.partitions().iter() {
        let Some(from) = view.needs_from(me, partition) else { continue };
        for (place, other) in (1u8..).zip(view.wanting(partition)).filter(|(_, node)| **node != me)
        {
            let is_held = |n| [me, *other].iter().all(|node| view.holds_class(*node, partition, n));
            let is_common = |class: &&Class| class.n() >= from.max(place) && is_held(class.n());
            let classes = view.classes().iter().filter(is_common);
            let parts = classes.map(|class| (*class, partition));
            partners.entry(*other).or_default().extend(parts);
        }
    }
    partners.retain(|_, parts| !parts.is_empty());
    partners
}

/// The part of `common` that is in the scope of a repair. The keys of a bucket are compared
/// together with those of its class, as the tree does not separate them.
pub fn within(
    view: &ClusterView,
    common: &BTreeSet<ClassPart>,
    scope: &RepairRequest,
) -> BTreeSet<ClassPart> {
    let bucket = scope.bucket.as_ref().map(|name| name.parse::<Bucket>());
    let class = match bucket {
        None => None,
        Some(Ok(bucket)) => Some(view.class(&bucket)),
        // No object can be in a bucket with an invalid name.
        Some(Err(_)) => return BTreeSet::new(),
    };
    let is_meant = |(of_class, partition): &&ClassPart| {
        class.is_none_or(|class| class == *of_class)
            && scope.partition.is_none_or(|meant| meant == *partition)
    };
    common.iter().filter(is_meant).copied().collect()
}

/// The other owners of the keys of one class in a partition. `None` if `me` is not the first owner,
/// which acts for all.
pub fn led(view: &ClusterView, me: NodeId, (class, partition): ClassPart) -> Option<Vec<NodeId>> {
    let owners = view.ring().preference_list(partition).primaries(class.n());
    let (first, others) = owners.split_first()?;
    (*first == me).then(|| others.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ClusterId, Incarnation, PartitionId};
    use crate::membership::cluster_view::{Addresses, MemberStatus, NodeInfo, RingSnapshot};

    use crate::params::BucketProps;
    use crate::ring::{PartitionSet, Partitions, RingVersion};

    /// Four nodes own four partitions in turn; node `lacking` holds nothing yet.
    fn view(lacking: u128) -> ClusterView {
        let partitions = Partitions::new(4).unwrap();
        let node = |id: u128| NodeInfo {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: None,
            weight: 1,
            addresses: Addresses::default(),
            status: MemberStatus::Member,
            incarnation: Incarnation(1),
            holds: (id != lacking).then(|| PartitionSet::full(partitions)),
            store_id: None,
            founding_store: None,
            epoch: 0,
            buckets: None,
        };
        let two = BucketProps { n: 2, ..BucketProps::default() };
        let snapshot = RingSnapshot {
            nodes: (0..4).map(node).collect(),
            owners: (0..4).map(Some).collect(),
            buckets: BTreeMap::from([("two".to_owned(), two)]),
            ..RingSnapshot::empty(ClusterId(1), RingVersion { number: 1, hash: 1 }, partitions)
        };
        ClusterView::from_snapshot(snapshot).unwrap()
    }

    #[test]
    fn replicas_are_compared_if_both_hold_the_keys() {
        let view = view(3);
        let part = |n, partition| (Class::of(n), PartitionId(partition));
        // Node 0 is first in partition 0, second in 3 and third in 2.
        let expected = BTreeMap::from([
            (NodeId(1), BTreeSet::from([part(2, 0), part(3, 0), part(3, 3)])),
            (NodeId(2), BTreeSet::from([part(3, 0), part(3, 2)])),
        ]);
        assert_eq!(partners(&view, NodeId(0)), expected);
        assert_eq!(partners(&view, NodeId(3)), BTreeMap::new(), "nothing is held");
        assert_eq!(partners(&view, NodeId(9)), BTreeMap::new(), "a stranger");
    }

    #[test]
    fn partners_agree_on_the_parts_in_common() {
        let view = view(9);
        for near in (0..4).map(NodeId) {
            for (far, parts) in partners(&view, near) {
                assert_eq!(partners(&view, far).get(&near), Some(&parts), "{near} and {far}");
            }
        }
    }

    #[test]
    fn a_repair_covers_only_its_scope() {
        let view = view(9);
        let common = partners(&view, NodeId(0)).remove(&NodeId(1)).unwrap();
        let check = |partition: Option<u32>, bucket: Option<&str>, expected: &[(u8, u32)]| {
            let partition = partition.map(PartitionId);
            let scope = RepairRequest { partition, bucket: bucket.map(str::to_owned) };
            let expected = expected.iter().map(|(n, p)| (Class::of(*n), PartitionId(*p))).collect();
            assert_eq!(within(&view, &common, &scope), expected, "{scope:?}");
        };
        check(None, None, &[(2, 0), (3, 0), (3, 3)]);
        check(Some(0), None, &[(2, 0), (3, 0)]);
        check(Some(1), None, &[]);
        check(None, Some("two"), &[(2, 0)]);
        check(None, Some("other"), &[(3, 0), (3, 3)]);
        check(None, Some("NO BUCKET"), &[]);
    }

    #[test]
    fn the_first_owner_leads() {
        let view = view(9);
        let part = (Class::of(2), PartitionId(1));
        assert_eq!(led(&view, NodeId(1), part), Some(vec![NodeId(2)]));
        assert_eq!(led(&view, NodeId(2), part), None);
    }
}
