//! The metadata of one backup. It lists all its layers, so it depends on no other snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::params::BucketProps;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use super::Repository;
use super::layer::{LAYERS_MAX, Layer};
use crate::exit;
use crate::human::parse_rfc3339;
use crate::output::Failure;

/// Snapshots that a listing reads at once, to hide the latency of the store.
pub(crate) const READS_MAX: usize = 16;

/// The factor by which backups may shrink. Expiry and deletes seldom explain more, and data loss does.
const SHRINK_FACTOR_MAX: u64 = 2;

/// What the commands print about a backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) id: String,
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_version: ClusterVersion,
    pub(crate) began_at: String,
    pub(crate) ended_at: String,
    pub(crate) written_by: String,
    pub(crate) partitions: u32,
    /// Tombstones included.
    pub(crate) records: u64,
    /// The size of all its layers.
    pub(crate) bytes: u64,
    /// The size of the layers that it added.
    pub(crate) new_bytes: u64,
    /// Undelivered hints at its start; `None` if unknown.
    pub(crate) hints: Option<u64>,
    /// Records that one of their replicas could not read.
    pub(crate) unreadable: u64,
    /// True if a partition was read from too few replicas.
    pub(crate) partial: bool,
}

impl Summary {
    /// True if a later backup with only this many records was probably made after a data loss.
    pub(crate) fn suggests_loss(&self, later_records: u64) -> bool {
        self.records > SHRINK_FACTOR_MAX * later_records
    }

    pub(crate) fn ended(&self) -> SystemTime {
        parse_rfc3339(&self.ended_at).unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

/// The properties of all buckets.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Buckets {
    pub(crate) defaults: BucketProps,
    pub(crate) own: BTreeMap<String, BucketProps>,
    pub(crate) local: BTreeSet<String>,
    /// True if buckets without properties of their own are region-local.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) local_by_default: bool,
    pub(crate) delete_wins: BTreeSet<String>,
}

impl Buckets {
    pub(crate) fn of(ring: RingSnapshot) -> Self {
        let (own, local) = (ring.buckets, ring.local_buckets);
        Self {
            defaults: ring.defaults,
            own,
            local,
            local_by_default: ring.local_by_default,
            delete_wins: ring.delete_wins,
        }
    }

    pub(crate) fn is_local(&self, bucket: &str) -> bool {
        self.local.contains(bucket) || (self.local_by_default && !self.own.contains_key(bucket))
    }

    pub(crate) fn props(&self, bucket: &str) -> BucketProps {
        *self.own.get(bucket).unwrap_or(&self.defaults)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) summary: Summary,
    pub(crate) buckets: Buckets,
    /// Equal ranges of the hash space, each with its layers from old to new.
    pub(crate) shards: Vec<Vec<Layer>>,
}

pub(crate) fn snapshot_name(id: &str) -> String {
    format!("backups/{id}")
}

impl Repository {
    pub(crate) async fn snapshot_ids(&self) -> Result<Vec<String>, Failure> {
        let mut names = self.children("backups").await?;
        // File managers and NFS leave hidden files.
        names.retain(|name| !name.starts_with('.'));
        Ok(names)
    }

    pub(crate) fn no_such_backup(&self, id: &str) -> Failure {
        let message = format!("{} has no backup {id}; see `atoll backup list`", self.location);
        Failure::new(exit::NOT_FOUND, message)
    }

    pub(crate) async fn snapshot(&self, id: &str) -> Result<Snapshot, Failure> {
        let name = snapshot_name(id);
        let snapshot: Snapshot = self.load(&name).await?.ok_or_else(|| self.no_such_backup(id))?;
        let shards = &snapshot.shards;
        if !shards.len().is_power_of_two() || shards.iter().any(|it| it.len() > LAYERS_MAX) {
            return Err(self.error(&name, "invalid shards"));
        }
        Ok(snapshot)
    }

    /// The backups from old to new, and the failures to read others.
    pub(crate) async fn summaries(&self) -> Result<(Vec<Summary>, Vec<Failure>), Failure> {
        let (ids, mut all, mut failures) = (self.snapshot_ids().await?, Vec::new(), Vec::new());
        let mut reads = stream::iter(&ids).map(|id| self.snapshot(id)).buffered(READS_MAX);
        while let Some(read) = reads.next().await {
            match read {
                Ok(snapshot) => all.push(snapshot.summary),
                Err(pruned) if pruned.exit == exit::NOT_FOUND => {}
                Err(failure) => failures.push(failure),
            }
        }
        all.sort_by_cached_key(Summary::ended);
        Ok((all, failures))
    }
}
