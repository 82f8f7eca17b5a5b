//! Decides if a node may stop without any partition losing its quorum. It takes into account which
//! nodes are available, which of them reach each other, which partitions they hold, and which copies
//! are still moving to a new owner. Operators ask this before they restart a host.

use std::collections::BTreeMap;

use super::hosts::Availability;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::limits::{ATTEMPTS_MAX, QUORUM_SURVIVES_FROM};
use crate::membership::cluster_view::ClusterView;
use crate::params::{BucketProps, Quorum, WriteQuorum};
use crate::ring::ReplicaSets;

/// A reason against stopping a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StopReason {
    /// No other reachable node holds the partition: it could not be read at all.
    LastHolder,
    /// Too few holders would be reachable for a majority: absence could not be confirmed.
    Reads,
    /// Too few owners would store writes for a majority: only fallbacks would take writes.
    Writes,
    /// Enough replicas would run, but no coordinator would reach a majority of them.
    BrokenLink,
}

impl StopReason {
    /// Its word in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::LastHolder => "last_holder",
            Self::Reads => "reads",
            Self::Writes => "writes",
            Self::BrokenLink => "broken_link",
        }
    }
}

/// The partitions that are a reason against the stop, grouped by reason and N.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopRisk {
    /// The reason. If a partition has several, only the worst counts.
    pub reason: StopReason,
    /// Copies of the objects concerned.
    pub n: u8,
    /// Number of partitions.
    pub partitions: u32,
    /// The first of them.
    pub first: PartitionId,
    /// Number of these partitions that have no quorum already, while the node runs.
    pub already: u32,
}

/// The consequences of a stop.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StopVerdict {
    /// The reasons against it; empty if the stop is safe.
    pub risks: Vec<StopRisk>,
    /// Partitions at risk, each counted once.
    pub partitions_at_risk: u32,
    /// Partitions of which the node is a holder while an owner still waits for its copy: a stop
    /// delays them.
    pub moves_delayed: u32,
    /// Values of N, in use by some bucket, at which the stop of any replica costs the majority.
    /// They are not judged.
    pub always_short: Vec<u8>,
    /// Quorums of buckets that need every replica. They are not judged either.
    pub full_quorums: Vec<FullQuorum>,
}

/// The quorums of a bucket that the stop of any replica puts out of reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FullQuorum {
    /// `None` for the buckets without properties.
    pub bucket: Option<Bucket>,
    /// The names and values of these properties.
    pub quorums: Vec<(&'static str, u8)>,
}

/// Judges the stop of `node`. Only partitions that it owns or holds count, as a stop changes
/// nothing for the others. `are_linked` is true for two nodes that reach each other.
pub fn stopping(
    view: &ClusterView,
    node: NodeId,
    availability: impl Fn(NodeId) -> Availability,
    are_linked: impl Fn(NodeId, NodeId) -> bool,
) -> StopVerdict {
    let mut verdict = StopVerdict::default();
    if view.ring().is_empty() {
        return verdict;
    }
    // Objects with fewer copies are no reason against stopping, or no node could ever be restarted.
    // That includes the default of a cluster that has grown from one host.
    let has_enough = view.copies().iter().any(|n| *n >= QUORUM_SURVIVES_FROM);
    let judged = |n: u8| n >= QUORUM_SURVIVES_FROM || (n == view.defaults().n && !has_enough);
    verdict.always_short = view.copies().iter().copied().filter(|n| !judged(*n)).collect();
    verdict.full_quorums = full_quorums(view);
    let others =
        |other: NodeId| if other == node { Availability::Down } else { availability(other) };
    let mut risks: BTreeMap<(StopReason, u8), StopRisk> = BTreeMap::new();
    for partition in view.partitions().iter() {
        let mut at_risk = false;
        let mut delays = false;
        let mut counted = Vec::new();
        for bucket in view.replication().values().filter(|bucket| judged(bucket.n)) {
            let (n, sets) = (&bucket.n, bucket.replica_sets(partition));
            let holds = sets.holders.contains(&node);
            if !holds && !sets.owners.contains(&node) {
                continue;
            }
            delays |= holds && !sets.is_settled();
            let Some(reason) = reason(&sets, *n, others, &are_linked) else { continue };
            at_risk = true;
            if counted.contains(&(reason, *n)) {
                continue;
            }
            counted.push((reason, *n));
            let risk = risks.entry((reason, *n)).or_insert(StopRisk {
                reason,
                n: *n,
                partitions: 0,
                first: partition,
                already: 0,
            });
            risk.partitions += 1;
            risk.already +=
                u32::from(self::reason(&sets, *n, &availability, &are_linked).is_some());
        }
        verdict.partitions_at_risk += u32::from(at_risk);
        verdict.moves_delayed += u32::from(delays);
    }
    verdict.risks = risks.into_values().collect();
    verdict
}

fn full_quorums(view: &ClusterView) -> Vec<FullQuorum> {
    let hosts = u8::try_from(view.ring().nodes().len()).unwrap_or(u8::MAX);
    let own = view.buckets().map(|(bucket, props)| (Some(bucket), props));
    let full = own.chain([(None, view.defaults())]).map(|(bucket, props)| FullQuorum {
        bucket: bucket.cloned(),
        quorums: needing_every_replica(props.in_effect(), hosts),
    });
    full.filter(|it| !it.quorums.is_empty()).collect()
}

fn needing_every_replica(props: BucketProps, hosts: u8) -> Vec<(&'static str, u8)> {
    let replicas = props.n.min(hosts);
    // Even a majority needs every replica then, which the verdict says already.
    if replicas < QUORUM_SURVIVES_FROM {
        return Vec::new();
    }
    let count = |quorum: Quorum| quorum.resolve(props.n).unwrap_or(props.n);
    let w = match props.w {
        WriteQuorum::Any => 1,
        WriteQuorum::Of(quorum) => count(quorum),
    };
    // A fallback can store a write for a replica, but cannot confirm that a key is absent.
    let r_limit = if props.notfound_ok { hosts } else { replicas };
    let all = [
        ("r", count(props.r), r_limit),
        ("w", w, hosts),
        ("pr", props.pr, replicas),
        ("pw", props.pw, replicas),
    ];
    let full = all.into_iter().filter(|(_, needed, available)| needed >= available);
    full.map(|(name, needed, _)| (name, needed)).collect()
}

/// The reason for a partition with these nodes; `None` if it has its quorum. One coordinator that
/// reaches a quorum is enough, because a router tries the next after a refusal.
fn reason(
    sets: &ReplicaSets,
    n: u8,
    availability: impl Fn(NodeId) -> Availability,
    are_linked: impl Fn(NodeId, NodeId) -> bool,
) -> Option<StopReason> {
    let reaches_quorum = |from: &NodeId| {
        let seen = |to| if are_linked(*from, to) { availability(to) } else { Availability::Down };
        worst_reason(sets, n, seen).is_none()
    };
    let is_up = |node: &&NodeId| availability(**node) == Availability::Up;
    let attempts = sets.owners.iter().filter(is_up).count().max(ATTEMPTS_MAX);
    let mut coordinators = sets.owners.iter().chain(&sets.fallbacks).filter(is_up).take(attempts);
    worst_reason(sets, n, &availability)
        .or_else(|| (!coordinators.any(reaches_quorum)).then_some(StopReason::BrokenLink))
}

/// The worst reason for a partition of which the nodes have this availability.
fn worst_reason(
    sets: &ReplicaSets,
    n: u8,
    availability: impl Fn(NodeId) -> Availability,
) -> Option<StopReason> {
    let quorum = n / 2 + 1;
    let reachable = |node| availability(node) > Availability::Down;
    let writable = sets.owners.iter().filter(|node| availability(**node) == Availability::Up);
    let count = |nodes: &[NodeId]| nodes.iter().filter(|node| reachable(**node)).count();
    match (count(&sets.holders), writable.count()) {
        (0, _) => Some(StopReason::LastHolder),
        _ if count(sets.readers()) < quorum.into() => Some(StopReason::Reads),
        (_, owners) if owners < quorum.into() => Some(StopReason::Writes),
        _ if !sets.is_heard(quorum, reachable) => Some(StopReason::Reads),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::id::{ClusterId, Incarnation};
    use crate::membership::cluster_view::{Addresses, MemberStatus, NodeInfo, RingSnapshot};

    use crate::ring::{PartitionSet, Partitions, RingVersion};

    const PARTITIONS: u32 = 8;

    /// Nodes 1 to `count`; partition p is owned by node p mod count and the next ones. `holds` says
    /// which node holds which partition.
    fn view(count: u32, n: u8, buckets: &[u8], holds: impl Fn(u128, u32) -> bool) -> ClusterView {
        let partitions = Partitions::new(PARTITIONS).unwrap();
        let node = |id: u128| {
            let mut held = PartitionSet::empty(partitions);
            for partition in (0..PARTITIONS).filter(|partition| holds(id, *partition)) {
                held.insert(PartitionId(partition));
            }
            NodeInfo {
                id: NodeId(id),
                name: format!("host-{id}"),
                zone: None,
                weight: 100,
                addresses: Addresses::default(),
                status: MemberStatus::Member,
                incarnation: Incarnation(1),
                holds: Some(held),
                store_id: None,
                founding_store: None,
                epoch: 1,
                buckets: None,
            }
        };
        let props = |n| BucketProps { n, ..BucketProps::default() };
        let buckets: BTreeMap<String, BucketProps> =
            buckets.iter().map(|n| (format!("b{n}"), props(*n))).collect();
        ClusterView::from_snapshot(RingSnapshot {
            spacing: n,
            nodes: (1..=u128::from(count)).map(node).collect(),
            owners: (0..PARTITIONS).map(|partition| Some(partition % count)).collect(),
            defaults: props(n),
            buckets,
            ..RingSnapshot::empty(ClusterId(1), RingVersion { number: 1, hash: 1 }, partitions)
        })
        .unwrap()
    }

    /// The verdict if all nodes reach each other.
    fn stopping(
        view: &ClusterView,
        node: NodeId,
        availability: impl Fn(NodeId) -> Availability,
    ) -> StopVerdict {
        super::stopping(view, node, availability, |_, _| true)
    }

    fn risks(verdict: &StopVerdict) -> Vec<(StopReason, u8, u32, u32)> {
        verdict.risks.iter().map(|r| (r.reason, r.n, r.partitions, r.already)).collect()
    }

    #[test]
    fn a_node_may_stop_while_the_others_have_a_quorum() {
        use StopReason::{LastHolder, Reads};
        let all = |_: u128, _: u32| true;
        let three = view(3, 3, &[], all);
        let judge = |view: &ClusterView, node: u128, down: &[u128]| {
            stopping(view, NodeId(node), |other| Availability::of(!down.contains(&other.0)))
        };
        assert_eq!(judge(&three, 1, &[]), StopVerdict::default());
        let second = judge(&three, 1, &[2]);
        assert_eq!(risks(&second), [(Reads, 3, PARTITIONS, 0)]);
        assert_eq!(second.partitions_at_risk, PARTITIONS);
        let third = judge(&three, 1, &[2, 3]);
        assert_eq!(risks(&third), [(LastHolder, 3, PARTITIONS, PARTITIONS)]);
        // Stopping a node that is down changes nothing: the risk is the same as before.
        assert_eq!(risks(&judge(&three, 2, &[2])), []);
        assert_eq!(judge(&three, 99, &[2, 3]), StopVerdict::default(), "a node without data");
        assert_eq!(judge(&view(1, 1, &[], all), 1, &[]).partitions_at_risk, PARTITIONS);
    }

    #[test]
    fn some_coordinator_must_reach_a_quorum() {
        let judge = |hosts, node| {
            let are_linked =
                |one: NodeId, other: NodeId| ![(2, 3), (3, 2)].contains(&(one.0, other.0));
            let owns = |node, partition| (node + 7 - u128::from(partition)) % u128::from(hosts) < 3;
            let view = view(hosts, 3, &[], owns);
            risks(&super::stopping(&view, NodeId(node), |_| Availability::Up, are_linked))
        };
        assert_eq!(judge(3, 1), [(StopReason::BrokenLink, 3, PARTITIONS, 0)]);
        assert_eq!(judge(3, 2), []);
        assert_eq!(judge(4, 1), [], "the fallback reaches both");
    }

    #[test]
    fn a_node_that_stores_no_writes_counts_only_for_reads() {
        let three = view(3, 3, &[], |_, _| true);
        let full =
            |node: NodeId| if node.0 == 3 { Availability::ReadOnly } else { Availability::Up };
        let other = stopping(&three, NodeId(2), full);
        assert_eq!(risks(&other), [(StopReason::Writes, 3, PARTITIONS, 0)]);
        assert_eq!(risks(&stopping(&three, NodeId(3), full)), []);
    }

    #[test]
    fn holders_count_for_reads_and_owners_for_writes() {
        // Node 4 owns and holds nothing yet; 1, 2, 3 hold everything.
        let moving = view(4, 3, &[], |node, _| node != 4);
        let of = |node: u128, down: &[u128]| {
            stopping(&moving, NodeId(node), |other| Availability::of(!down.contains(&other.0)))
        };
        let pending = of(4, &[]);
        assert_eq!((risks(&pending), pending.moves_delayed), (vec![], 0));
        let source = of(1, &[]);
        assert_eq!(risks(&source), []);
        assert!(source.moves_delayed > 0, "{source:?}");
        // With the newcomer down, some partitions have two owners left; one more is too many.
        let both = of(1, &[4]);
        assert!(both.risks.iter().any(|risk| risk.reason == StopReason::Writes), "{both:?}");
    }

    #[test]
    fn buckets_that_need_every_replica_are_reported_but_allow_a_restart() {
        let usual = BucketProps::default();
        let all_writes = BucketProps { w: Quorum::All.into(), ..usual };
        let cases = [
            (3, BucketProps { pr: 2, pw: 2, ..usual }, vec![]),
            (3, all_writes, vec![("w", 3)]),
            (4, all_writes, vec![]),
            (4, BucketProps { r: Quorum::Count(3), ..usual }, vec![("r", 3)]),
            (4, BucketProps { pr: 3, pw: 3, ..usual }, vec![("pr", 3), ("pw", 3)]),
            (3, BucketProps { n: 2, pw: 2, ..usual }, vec![]),
        ];
        for (hosts, props, expected) in cases {
            let mut ring = view(hosts, 3, &[], |_, _| true).to_snapshot();
            ring.buckets.insert("orders".to_owned(), props);
            let view = ClusterView::from_snapshot(ring).unwrap();
            let verdict = stopping(&view, NodeId(1), |_| Availability::Up);
            let found: Vec<_> =
                verdict.full_quorums.into_iter().flat_map(|it| it.quorums).collect();
            assert_eq!((found, verdict.partitions_at_risk), (expected, 0), "{hosts}: {props:?}");
        }
    }

    #[test]
    fn buckets_with_few_copies_are_reported_but_allow_a_restart() {
        let mixed = view(5, 3, &[1, 2, 5], |_, _| true);
        let verdict = stopping(&mixed, NodeId(1), |_| Availability::Up);
        assert_eq!((verdict.always_short, verdict.partitions_at_risk), (vec![1, 2], 0));
        let verdict = stopping(&mixed, NodeId(1), |other| Availability::of(other.0 > 3));
        assert!(verdict.risks.iter().any(|risk| risk.n == 5), "{verdict:?}");
    }
}
