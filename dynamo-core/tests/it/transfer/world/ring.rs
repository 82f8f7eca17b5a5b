//! The ring of the hosts, as the agents would publish it, and the objects stored in it.

use std::collections::BTreeMap;

use dynamo_core::id::{ClusterId, Incarnation};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::params::BucketProps;
use dynamo_core::ring::{Partitions, RingVersion};

use super::{Host, Q};

pub(crate) fn partitions() -> Partitions {
    Partitions::new(Q).unwrap()
}

pub(super) fn props(n: u8) -> BucketProps {
    let quorum = u8::from(n > 1) + 1;
    BucketProps { n, r: quorum.into(), w: quorum.into(), ..BucketProps::default() }
}

pub(super) fn view_of(
    hosts: &[Host],
    owners: &[usize],
    number: u64,
    buckets: &BTreeMap<String, BucketProps>,
) -> ClusterView {
    let info = |(index, host): (usize, &Host)| {
        let advertised = host.inventory.advertised();
        let is_member = owners.contains(&index) || host.stays_member;
        let status = if is_member { MemberStatus::Member } else { MemberStatus::Leaving };
        NodeInfo {
            id: host.id,
            name: format!("n{index}"),
            zone: None,
            weight: 100,
            addresses: Addresses::default(),
            status,
            incarnation: Incarnation(1),
            holds: (!advertised.is_empty()).then_some(advertised),
            store_id: Some(host.store),
            founding_store: None,
            epoch: 1,
            buckets: host.inventory.held(),
        }
    };
    let index = |owner: &usize| Some(u32::try_from(*owner).unwrap());
    ClusterView::from_snapshot(RingSnapshot {
        nodes: hosts.iter().enumerate().map(info).collect(),
        owners: owners.iter().map(index).collect(),
        defaults: props(3),
        buckets: buckets.clone(),
        ..RingSnapshot::empty(ClusterId(1), RingVersion { number, hash: number }, partitions())
    })
    .unwrap()
}

/// Objects of both buckets, several in each partition.
pub(crate) fn objects() -> Vec<ObjectKey> {
    let mut objects = Vec::new();
    for bucket in ["three", "two"] {
        objects.extend((0..12).map(|key| ObjectKey::parse(bucket, &format!("k{key}")).unwrap()));
    }
    objects
}
