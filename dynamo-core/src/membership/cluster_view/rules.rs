//! The [`MergeRules`] of each bucket: which formats its writes may use, and what has settled.

use xxhash_rust::xxh3::xxh3_64;

use super::ClusterView;
use crate::cluster_version::Format;
use crate::id::ClusterId;
use crate::key::Bucket;
use crate::membership::settled_times::SettledTimes;
use crate::versions::rules::MergeRules;

impl ClusterView {
    /// The rules for writes to `bucket`. Once they are those of version 8, they stay so. Nothing has
    /// settled in a view that is not [given the times](Self::with_settled), as only storage nodes do.
    pub fn merge_rules(&self, bucket: &Bucket) -> MergeRules {
        let is_local = self.links().next().is_none() || self.class(bucket).is_local();
        if is_local && self.cluster_version.allows(Format::SettledMerges) {
            MergeRules::Version8 { settled: self.settled.local }
        } else if self.shares_version8() {
            MergeRules::Version8 { settled: self.settled.shared }
        } else {
            MergeRules::Version7
        }
    }

    /// The rules that hold for every bucket, with the earliest of their settled times.
    pub fn common_rules(&self) -> MergeRules {
        if !self.shares_version8() {
            MergeRules::Version7
        } else if self.links().next().is_none() {
            MergeRules::Version8 { settled: self.settled.local }
        } else {
            MergeRules::Version8 { settled: self.settled.local.min(self.settled.shared) }
        }
    }

    /// True if this cluster and all linked regions have cluster version 8.
    pub fn shares_version8(&self) -> bool {
        self.cluster_version.allows(Format::SettledMerges)
            && (self.regions_finalized || self.links().next().is_none())
    }

    /// A hash of the linked regions, and of the buckets that they do not get.
    pub fn sharing_hash(&self) -> u64 {
        let links: Vec<ClusterId> = self.links().map(|link| link.cluster).collect();
        let is_exception =
            |name: &&Bucket| self.class(name).is_local() != self.default_class.is_local();
        let exceptions: Vec<&str> =
            self.buckets.keys().filter(is_exception).map(Bucket::as_str).collect();
        let all = (links, self.default_class.is_local(), exceptions);
        xxh3_64(&serde_json::to_vec(&all).expect("ids and names are always JSON"))
    }

    pub fn settled(&self) -> SettledTimes {
        self.settled
    }

    /// A copy with these times, as far as they hold under it. They are no part of a snapshot.
    #[must_use]
    pub fn with_settled(&self, settled: SettledTimes) -> Self {
        Self { settled: settled.under(self), ..self.clone() }
    }
}
