//! What depends on whether other regions get a bucket: its formats, and its settled time.

use xxhash_rust::xxh3::xxh3_64;

use super::ClusterView;
use crate::cluster_version::{ClusterVersion, Unsupported};
use crate::id::ClusterId;
use crate::key::Bucket;
use crate::membership::settled_times::SettledTimes;
use crate::time::WallMs;

impl ClusterView {
    pub fn is_shared(&self, bucket: &Bucket) -> bool {
        self.links().next().is_some() && !self.class(bucket).is_local()
    }

    /// The cluster version whose formats the writes to `bucket` may use. It never falls.
    pub fn version_of(&self, bucket: &Bucket) -> ClusterVersion {
        if self.is_shared(bucket) { self.shared_version() } else { self.cluster_version }
    }

    /// The version that this cluster and all [linked regions](crate::regions::finalizing) have.
    pub fn shared_version(&self) -> ClusterVersion {
        if self.links().next().is_none() {
            return self.cluster_version;
        }
        self.cluster_version.min(self.regions_version)
    }

    /// Checks that this build writes the formats of every bucket.
    pub fn check_current(&self) -> Result<(), Unsupported> {
        if !self.cluster_version.is_current() {
            return Err(Unsupported::Unfinalized(self.cluster_version));
        }
        self.shared_version().is_current().ok_or(Unsupported::RegionsUnfinalized)
    }

    /// The [settled time](crate::repair::settling) of `bucket`. Nothing has settled in a view that is not
    /// [given the times](Self::with_settled), as only storage nodes do.
    pub fn settled_time(&self, bucket: &Bucket) -> WallMs {
        if self.is_shared(bucket) { self.settled.shared } else { self.settled.local }
    }

    /// The earliest settled time of any bucket.
    pub fn earliest_settled_time(&self) -> WallMs {
        let SettledTimes { local, shared, .. } = self.settled;
        if self.links().next().is_none() { local } else { local.min(shared) }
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
