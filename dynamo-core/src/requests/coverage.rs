//! How much of a bucket can be served with a given set of nodes. Routers use it to tell load
//! balancers whether to send them clients.
//!
//! Not here: which nodes are reachable.

use crate::id::NodeId;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::params::{BucketProps, WriteQuorum};
use crate::ring::possession::ReplicaSets;

/// The keys of a bucket that can be read and written with its quorums, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coverage {
    /// No key, even with fallbacks.
    Nothing,
    /// Some keys, but most lack a read quorum of their own replicas. In a network partition the
    /// other side may serve more.
    Minority,
    /// At least half of the keys, including reads that must confirm an absence.
    Majority,
}

impl Coverage {
    /// The coverage of `bucket`, or of buckets with the default properties.
    pub fn of(
        view: &ClusterView,
        bucket: Option<&Bucket>,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Self {
        let props = bucket.map_or_else(|| view.defaults(), |bucket| view.bucket(bucket));
        let replication = view.replication().get(bucket);
        let sets = view.partitions().iter().map(|partition| replication.replica_sets(partition));
        Self::of_partitions(sets, &props.in_effect(), &is_reachable)
    }

    fn of_partitions(
        partitions: impl Iterator<Item = ReplicaSets>,
        props: &BucketProps,
        is_reachable: &dyn Fn(NodeId) -> bool,
    ) -> Self {
        let r = props.r.resolve(props.n).unwrap_or(props.n);
        let w = match props.w {
            WriteQuorum::Any => 1,
            WriteQuorum::Of(quorum) => quorum.resolve(props.n).unwrap_or(props.n),
        };
        let reachable = |nodes: &[NodeId]| nodes.iter().filter(|node| is_reachable(**node)).count();
        let (mut all, mut sloppy, mut strict) = (0_usize, 0_usize, 0_usize);
        for sets in partitions {
            let own = reachable(&sets.write_targets());
            let has_quorum = own >= props.pr.max(props.pw).into()
                && own + reachable(&sets.fallbacks) >= r.max(w).into();
            all += 1;
            sloppy += usize::from(has_quorum);
            strict += usize::from(has_quorum && sets.is_read_quorum(r, is_reachable));
        }
        match sloppy {
            0 => Self::Nothing,
            _ if 2 * strict < all => Self::Minority,
            _ => Self::Majority,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Coverage::{Majority, Minority, Nothing};
    use super::*;

    #[test]
    fn coverage_follows_the_quorums_and_the_reachable_replicas() {
        let default = BucketProps::default();
        let one = BucketProps { r: 1.into(), w: WriteQuorum::Any, ..default };
        let strict = BucketProps { pw: 3, ..default };
        let cases: [(u128, &[u128], BucketProps, Coverage); 9] = [
            (3, &[0, 1], default, Majority),
            (3, &[0], default, Nothing),
            (3, &[0], one, Majority),
            (3, &[], one, Nothing),
            (3, &[0, 1], strict, Nothing),
            (4, &[0, 1], default, Majority),
            (5, &[0, 1, 2], default, Majority),
            (5, &[3, 4], default, Minority),
            (5, &[4], default, Nothing),
        ];
        for (hosts, reachable, props, expected) in cases {
            let partitions = (0..hosts).map(|first| {
                let mut owners: Vec<_> = (0..hosts).map(|k| NodeId((first + k) % hosts)).collect();
                let fallbacks = owners.split_off(3);
                ReplicaSets { holders: owners.clone(), owners, pending: Vec::new(), fallbacks }
            });
            let found = Coverage::of_partitions(partitions, &props, &|n| reachable.contains(&n.0));
            assert_eq!(found, expected, "{reachable:?} of {hosts}, {props:?}");
        }
    }
}
