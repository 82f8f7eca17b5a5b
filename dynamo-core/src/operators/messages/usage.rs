//! The buckets with their sizes: the reports of the storage nodes, and the response to clients.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::by_bucket::ByBucket;
use crate::id::NodeId;
use crate::key::Bucket;
use crate::membership::messages::membership::BucketsDocument;
use crate::operators::usage::estimate::Estimate;
use crate::params::BucketProps;
use crate::ring::PartitionSet;

/// `POST` of a [`UsageRequest`] at a storage node; returns a [`UsageDocument`]. Hosts of earlier
/// releases return 404.
pub const USAGE_PATH: &str = "/v1/usage";

/// Asks a node for its part in the counts of all buckets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct UsageRequest {
    /// The nodes that take no part.
    pub absent: Vec<NodeId>,
}

/// The part of one node in the counts of all buckets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UsageDocument {
    /// True while it counts its records in the background.
    pub counting: bool,
    /// True if it has more buckets than it counts.
    pub truncated: bool,
    pub coverage: ByBucket<Coverage>,
    /// The buckets of which it has objects.
    pub buckets: Vec<BucketShare>,
}

/// The partitions of a bucket that a node reports on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Coverage {
    pub partitions: PartitionSet,
    /// The sum of their weights, as a part of the whole ring.
    pub share: f64,
}

/// The objects and bytes that a node has of a bucket, each times its weight.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BucketShare {
    pub bucket: Bucket,
    pub objects: f64,
    pub bytes: f64,
}

/// One bucket of a [`BucketList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketEntry {
    pub bucket: String,
    /// True if the bucket has its own properties; false if these are the cluster's defaults.
    pub own: bool,
    pub props: BucketProps,
    /// Keys that have a value, approximately.
    pub objects: u64,
    /// Bytes of their values in one copy, approximately.
    pub bytes: u64,
}

/// The buckets of a cluster. It extends [`BucketsDocument`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BucketList {
    /// Properties of buckets that have none of their own.
    pub defaults: BucketProps,
    /// Properties of the other buckets.
    pub buckets: BTreeMap<String, BucketProps>,
    /// Each bucket that has objects or properties of its own, by name.
    #[serde(default)]
    pub list: Vec<BucketEntry>,
    /// False if some partitions were not counted. Then buckets may be missing.
    #[serde(default)]
    pub complete: bool,
    /// Names of the hosts that are counting their objects.
    #[serde(default)]
    pub counting: Vec<String>,
    /// Names of the hosts that gave no counts.
    #[serde(default)]
    pub silent: Vec<String>,
    /// Names of the hosts whose release has no counts.
    #[serde(default)]
    pub outdated: Vec<String>,
    /// True if there are more buckets than hosts count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

impl BucketList {
    /// Joins properties and counts of the buckets that are `visible`. It names no hosts yet.
    pub fn new(props: BucketsDocument, counts: &Estimate, visible: impl Fn(&str) -> bool) -> Self {
        let BucketsDocument { defaults, mut buckets } = props;
        buckets.retain(|name, _| visible(name));
        let counted = counts.buckets.keys().map(Bucket::as_str).filter(|name| visible(name));
        let names: BTreeSet<&str> = counted.chain(buckets.keys().map(String::as_str)).collect();
        let entry = |name: &str| {
            let (own, amount) = (buckets.get(name), counts.buckets.get(name));
            BucketEntry {
                bucket: name.to_owned(),
                own: own.is_some(),
                props: own.copied().unwrap_or(defaults),
                objects: amount.map_or(0, |amount| amount.objects),
                bytes: amount.map_or(0, |amount| amount.bytes),
            }
        };
        let list = names.into_iter().map(entry).collect();
        let (complete, truncated) = (counts.complete, counts.truncated);
        Self { defaults, buckets, list, complete, truncated, ..Self::default() }
    }
}
