//! Messages of an incremental backup. It compares leaf sums, lists the keys of the leaves that
//! differ, and reads the records of the keys that differ. A router joins the replicas for each step.

use serde::{Deserialize, Serialize};

use crate::id::PartitionId;
use crate::repair::merkle::TreeDigest;
use crate::repair::messages::tree::ObjectDto;
use crate::versions::record::digest::RecordDigest;

/// `POST` of a [`SumsRequest`]; the response is a [`LeafSums`].
pub const BACKUP_SUMS_PATH: &str = "/v1/admin/backup/sums";

/// `POST` of a [`LeafKeysRequest`]; the response is a [`LeafKeys`].
pub const BACKUP_KEYS_PATH: &str = "/v1/admin/backup/keys";

/// `POST` of a [`FetchRequest`]; the response is a page. If it has `next`, the objects after that
/// one did not fit and were not read.
pub const BACKUP_RECORDS_PATH: &str = "/v1/admin/backup/records";

/// `POST` of a [`BackupReport`], to a router and from there to every storage node.
pub const BACKUP_REPORT_PATH: &str = "/v1/admin/backup/report";

/// `GET` at a router returns a [`Horizon`](crate::repair::messages::reap::Horizon).
pub const BACKUP_HORIZON_PATH: &str = "/v1/admin/backup/horizon";

/// `POST` to this path and a bucket records the start of a rollback in the audit log.
pub const BACKUP_ROLLBACK_PREFIX: &str = "/v1/admin/backup/rollback/";

/// Asks for the leaf sums of the partitions from `first` to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SumsRequest {
    pub first: PartitionId,
    pub last: PartitionId,
}

/// Leaf sums over all buckets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LeafSums {
    /// The hash of the bucket classes in all trees. `None` if the trees cannot be used now. A key
    /// listing is complete only if this is the same before and after it.
    pub classes: Option<u64>,
    /// One for each leaf; `None` where replicas differ.
    pub sums: Vec<Option<TreeDigest>>,
}

/// Asks for a page of the keys in some leaves of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeafKeysRequest {
    pub partition: PartitionId,
    /// Ascending, at most [`crate::limits::TREE_LEAVES_MAX`].
    pub leaves: Vec<u16>,
    pub after: Option<ObjectDto>,
}

/// A page of keys in scan order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafKeys {
    /// Each with the digest of its record; `None` if replicas have different records.
    pub keys: Vec<(ObjectDto, Option<RecordDigest>)>,
    /// The end of this page, if there may be more.
    pub next: Option<ObjectDto>,
}

/// Asks for records, at most [`crate::limits::REPLICA_BATCH_MAX`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FetchRequest {
    pub objects: Vec<ObjectDto>,
}

/// The start or the end of a backup, for the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    /// True if a backup has just completed.
    pub succeeded: bool,
    /// Sets the age of the last backup that raises the alert; 0 turns the alert off.
    pub max_age_s: Option<u32>,
}
