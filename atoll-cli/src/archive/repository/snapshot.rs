//! The metadata of one backup. It lists all its layers, so it depends on no other snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::params::BucketProps;
use dynamo_core::time::WallMs;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use super::layer::{LAYERS_MAX, Layer};
use super::lock::Lock;
use super::{Repository, damage, is_damage};
use crate::archive::failed;
use crate::archive::unreadable::UnreadableKeys;
use crate::exit;
use crate::human::parse_rfc3339;
use crate::output::Failure;

/// Snapshots that a listing reads at once, to hide the latency of the store.
pub(crate) const READS_MAX: usize = 16;

/// The size of a summary that names no keys, with room to spare.
const SUMMARY_BYTES: u64 = 1_024;

/// The factor by which backups may shrink. Expiry and deletes seldom explain more, and data loss does.
const SHRINK_FACTOR_MAX: u64 = 2;

/// The time by which the clocks of two machines may differ, before a backup is from the future.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(300);

/// The folders that have a file of each snapshot.
const FOLDERS: [&str; 2] = ["backups", "copies"];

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
    /// The live objects among them, approximately. Releases before 0.6.0 did not count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) objects: Option<u64>,
    /// The size of all its layers.
    pub(crate) bytes: u64,
    /// The size of the layers that it added.
    pub(crate) new_bytes: u64,
    /// Undelivered hints at its start; `None` if unknown.
    pub(crate) hints: Option<u64>,
    /// Records that one of their replicas could not read.
    pub(crate) unreadable: u64,
    /// The keys that no replica could read. It has their copies from the backup before it, or nothing.
    #[serde(default, skip_serializing_if = "UnreadableKeys::is_empty")]
    pub(crate) unreadable_keys: UnreadableKeys,
    /// True if a partition was read from too few replicas.
    pub(crate) partial: bool,
    /// The number of complete backups of its cluster up to this one. It selects the shards to renew.
    #[serde(default)]
    pub(crate) run: u64,
    /// Earlier backups of its cluster that have later times: a clock was wrong.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) follows: BTreeSet<String>,
    /// The time of the cluster up to which it may lack the bytes of expired values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expired_until_ms: Option<WallMs>,
}

/// True if the later of two backups with these sizes was probably made after a data loss.
pub(crate) fn suggests_loss(earlier: u64, later: u64) -> bool {
    earlier > SHRINK_FACTOR_MAX * later
}

impl Summary {
    /// True if it has read every record.
    pub(crate) fn is_complete(&self) -> bool {
        !self.partial && self.unreadable_keys.is_empty()
    }

    /// Its live objects, or its records if that is all that is known.
    pub(crate) fn size(&self) -> u64 {
        self.objects.unwrap_or(self.records)
    }

    pub(crate) fn is_from_future(&self, now: SystemTime) -> bool {
        self.ended() > now + CLOCK_TOLERANCE
    }

    /// True if one of `others` was made after this backup, and has an earlier time.
    pub(crate) fn is_overtaken<'a>(&self, others: impl IntoIterator<Item = &'a Self>) -> bool {
        others.into_iter().any(|other| other.follows.contains(&self.id))
    }

    pub(crate) fn began(&self) -> SystemTime {
        parse_rfc3339(&self.began_at).unwrap_or(SystemTime::UNIX_EPOCH)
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
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) touch_interval_s: BTreeMap<String, u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) feed_s: BTreeMap<String, u32>,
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
            touch_interval_s: ring.touch_interval_s,
            feed_s: ring.feeds.into_iter().map(|(name, feed)| (name, feed.seconds)).collect(),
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

/// A backup that cannot be read, by its id.
pub(crate) type Unreadable = (String, Failure);

impl Repository {
    pub(crate) async fn snapshot_ids(&self) -> Result<BTreeSet<String>, Failure> {
        let mut ids = BTreeSet::new();
        for folder in FOLDERS {
            // File managers and NFS leave hidden files.
            ids.extend(self.children(folder).await?.into_iter().filter(|it| !it.starts_with('.')));
        }
        Ok(ids)
    }

    /// True if a snapshot can be read. Like the marker, that shows that the key is right.
    pub(super) async fn has_snapshot(&self) -> Result<bool, Failure> {
        for id in self.snapshot_ids().await? {
            match self.snapshot(&id).await {
                Err(failure) if is_damage(&failure) || failure.exit == exit::NOT_FOUND => {}
                read => return read.map(|_| true),
            }
        }
        Ok(false)
    }

    /// Returns the size of its files.
    pub(crate) async fn save_snapshot(&self, it: &Snapshot, lock: &Lock) -> Result<u64, Failure> {
        let mut bytes = 0;
        let json = Bytes::from(serde_json::to_vec(it).map_err(failed)?);
        for folder in FOLDERS {
            let name = format!("{folder}/{}", it.summary.id);
            let saving = self.write(&name, json.clone());
            bytes += lock.guard(saving).await?;
        }
        Ok(bytes)
    }

    pub(crate) async fn delete_snapshot(&self, id: &str, lock: &Lock) -> Result<(), Failure> {
        for folder in FOLDERS.iter().rev() {
            lock.guard(self.delete(&format!("{folder}/{id}"))).await?;
        }
        Ok(())
    }

    pub(crate) fn no_such_backup(&self, id: &str) -> Failure {
        let message = format!("{} has no backup {id}; see `atoll backup list`", self.location);
        Failure::new(exit::NOT_FOUND, message)
    }

    pub(crate) async fn snapshot(&self, id: &str) -> Result<Snapshot, Failure> {
        let mut failure = self.no_such_backup(id);
        let mut is_missing = false;
        for name in FOLDERS.map(|folder| format!("{folder}/{id}")) {
            match self.load::<Snapshot>(&name).await {
                // Release 0.4.0 prunes a backup without its copy.
                Ok(Some(snapshot)) if is_missing && !self.has_layers(&snapshot).await? => {}
                Ok(Some(snapshot)) => {
                    let shards = &snapshot.shards;
                    let is_valid = shards.len().is_power_of_two()
                        && shards.iter().all(|layers| layers.len() <= LAYERS_MAX);
                    let invalid = || damage(self.error(&name, "invalid shards"));
                    return is_valid.then_some(snapshot).ok_or_else(invalid);
                }
                Ok(None) => is_missing = true,
                Err(damaged) if is_damage(&damaged) => failure = damaged,
                Err(failure) => return Err(failure),
            }
        }
        Err(failure)
    }

    /// True if no file of its layers is missing.
    pub(crate) async fn has_layers(&self, snapshot: &Snapshot) -> Result<bool, Failure> {
        let is_intact = async |layers: &Vec<Layer>| Ok(self.intact(layers).await? == layers.len());
        stream::iter(&snapshot.shards).map(is_intact).buffered(READS_MAX).try_all(ready).await
    }

    /// What is wrong with the files of a snapshot, of which one suffices.
    pub(crate) async fn spare_damage(&self, id: &str) -> Vec<Failure> {
        let mut failures = Vec::new();
        for folder in FOLDERS {
            failures.extend(self.read(&format!("{folder}/{id}")).await.err());
        }
        failures
    }

    /// The summary comes first in a snapshot. Decoding only that keeps hundreds of backups cheap.
    async fn summary(&self, id: &str) -> Result<Summary, Failure> {
        let start = match self.read_start(&format!("{}/{id}", FOLDERS[0]), SUMMARY_BYTES).await {
            Err(failure) if is_damage(&failure) => None,
            start => start?,
        };
        let json = start.as_ref().and_then(|start| start.strip_prefix(br#"{"summary":"#));
        match json.and_then(|json| serde_json::Deserializer::from_slice(json).into_iter().next()) {
            Some(Ok(summary)) => Ok(summary),
            _ => Ok(self.snapshot(id).await?.summary),
        }
    }

    /// The backups from old to new, and the failures to read others.
    pub(crate) async fn summaries(&self) -> Result<(Vec<Summary>, Vec<Unreadable>), Failure> {
        let (ids, mut all, mut failures) = (self.snapshot_ids().await?, Vec::new(), Vec::new());
        let mut reads =
            stream::iter(&ids).map(async |id| (id, self.summary(id).await)).buffered(READS_MAX);
        while let Some((id, read)) = reads.next().await {
            match read {
                Ok(summary) => all.push(summary),
                Err(pruned) if pruned.exit == exit::NOT_FOUND => {}
                Err(failure) => failures.push((id.clone(), failure)),
            }
        }
        all.sort_by_cached_key(Summary::ended);
        Ok((all, failures))
    }
}
