//! The weight of each record of a node in the counts of the cluster.

use super::tally::{BucketTally, SLICES, slice_of};
use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::operators::messages::usage::{BucketShare, Coverage};
use crate::ring::{PartitionSet, Replication};
use crate::time::WallMs;

/// The weights of one node, for all buckets.
#[derive(Debug)]
pub struct Weights(ByBucket<SliceWeights>);

#[derive(Debug, PartialEq)]
struct SliceWeights {
    slices: Vec<f64>,
    coverage: Coverage,
}

impl Weights {
    /// The weights of the node `me`, whose store holds `held` and has counted its first `slices`.
    /// The nodes in `absent` take no part. Records of partitions that are arriving or were given up
    /// weigh nothing.
    pub fn new(
        view: &ClusterView,
        me: NodeId,
        held: &ByBucket<PartitionSet>,
        slices: usize,
        absent: &[NodeId],
    ) -> Self {
        let copies = view.replication().map(|bucket| {
            let partitions = view.partitions().iter();
            partitions.map(|partition| copies(bucket, partition, me, absent)).collect::<Vec<_>>()
        });
        Self(copies.zip(held).map(|(copies, held)| SliceWeights::new(copies, held, slices)))
    }

    /// The partitions that have a weight.
    pub fn coverage(&self) -> ByBucket<Coverage> {
        self.0.map(|weights| weights.coverage.clone())
    }

    /// The part that this node has in the counts of a bucket; `None` if it has none.
    pub fn share(&self, bucket: &Bucket, tally: &BucketTally, now: WallMs) -> Option<BucketShare> {
        let living = Some(tally.living(now)).filter(|living| living.objects > 0)?;
        let weight = tally.mean_weight(&self.0.get(Some(bucket)).slices);
        (weight > 0.0).then(|| BucketShare {
            bucket: bucket.clone(),
            objects: living.objects as f64 * weight,
            bytes: living.bytes as f64 * weight,
        })
    }
}

/// The counted copies of a partition, including the copy on `me`. 0 if writes do not reach `me`.
fn copies(bucket: &Replication, partition: PartitionId, me: NodeId, absent: &[NodeId]) -> usize {
    let with_mine = |holders: &[NodeId]| {
        1 + holders.iter().filter(|node| **node != me && !absent.contains(node)).count()
    };
    if !bucket.placement.is_at_rest(partition, bucket.n) {
        let is_current = bucket.writes_to(me, partition);
        return if is_current { with_mine(&bucket.replica_sets(partition).holders) } else { 0 };
    }
    let owners = bucket.owners(partition);
    if owners.contains(&me) { with_mine(owners) } else { 0 }
}

impl SliceWeights {
    fn new(copies: &[usize], held: &PartitionSet, counted_slices: usize) -> Self {
        let all = held.partitions();
        let mut coverage = Coverage { partitions: PartitionSet::empty(all), share: 0.0 };
        let mut sums = vec![(0.0, 0.0); SLICES];
        for partition in held.iter() {
            let (first, last) = all.range(partition);
            let copies = copies.get(partition.0 as usize).copied().unwrap_or(0);
            if copies == 0 || slice_of(last) >= counted_slices {
                continue;
            }
            let weight = 1.0 / copies as f64;
            coverage.partitions.insert(partition);
            coverage.share += weight / f64::from(all.get());
            for (sum, partitions) in sums.iter_mut().take(slice_of(last) + 1).skip(slice_of(first))
            {
                (*sum, *partitions) = (*sum + weight, *partitions + 1.0);
            }
        }
        let mean = |(sum, partitions): (f64, f64)| sum / partitions.max(1.0);
        Self { slices: sums.into_iter().map(mean).collect(), coverage }
    }
}
