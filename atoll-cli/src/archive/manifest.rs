//! The manifest of a backup from before 0.4.0. A directory that has one is complete. Its form
//! is a line with version and checksum, then JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use crc32c::crc32c;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, PartitionId};
use dynamo_core::params::BucketProps;
use dynamo_core::ring::RingVersion;
use serde::{Deserialize, Serialize};

/// Name of the manifest's file.
pub const FILE: &str = "MANIFEST";

/// Maximum bytes of a manifest: 65,536 partitions of a hundred bytes each, and the buckets. Larger
/// ones are refused.
pub const BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The beginning of the first line.
const MARK: &str = "atoll-backup 1 crc32c=";

/// A manifest that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// An error of the file system.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// There is no manifest: the backup was not finished, or the directory is not a backup.
    #[error("there is no {FILE}: the backup is unfinished, or this is not a backup")]
    Missing,
    /// Larger than [`BYTES_MAX`].
    #[error("{FILE} is too large")]
    TooLarge,
    /// The first line does not have the mark of this version.
    #[error("{FILE} does not describe a backup of version 1")]
    Mark,
    /// The checksum does not match.
    #[error("the checksum of {FILE} does not match")]
    Checksum,
    /// The content is not the JSON of a manifest.
    #[error("{FILE}: {0}")]
    Json(#[from] serde_json::Error),
    /// The list of files does not have every partition once, under its name.
    #[error("{FILE} does not list every partition once, under its name")]
    Partitions,
}

/// One archive file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    pub partition: PartitionId,
    /// Its name in the directory.
    pub file: String,
    pub records: u64,
    /// Its size.
    pub bytes: u64,
    /// CRC32C of the whole file, 8 hexadecimal digits.
    pub crc32c: String,
}

/// The content of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// Decides the formats of its records. Releases before 0.4.0 refuse a backup that states one.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
    /// Its ring when the backup began.
    pub ring: RingVersion,
    /// Time when the backup began, RFC 3339.
    pub began_at: String,
    /// Time when it ended.
    pub ended_at: String,
    /// The version of Atoll that wrote the backup.
    pub written_by: String,
    /// Number of partitions.
    pub partitions: u32,
    /// Properties of buckets that have none of their own.
    pub defaults: BucketProps,
    /// Properties of the other buckets.
    pub buckets: BTreeMap<String, BucketProps>,
    /// The region-local buckets. An earlier release refuses a backup that has any.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub local_buckets: BTreeSet<String>,
    /// Buckets in which a delete wins over every write that has not seen it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub delete_wins: BTreeSet<String>,
    /// Writes that waited on fallback nodes as hints when the backup began. The backup has them
    /// only if another replica had them too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hints: Option<u64>,
    /// Records that a holder could not read and left out. The backup has the copies of the other
    /// holders.
    pub unreadable: u64,
    /// The files, one for each partition.
    pub files: Vec<FileEntry>,
}

/// The name of a partition's file.
pub fn file_name(partition: PartitionId) -> String {
    format!("p{:05}.atar", partition.0)
}

impl Manifest {
    /// The number of records in all files.
    pub fn records(&self) -> u64 {
        self.files.iter().map(|file| file.records).sum()
    }

    /// The bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    /// Reads the text form.
    pub fn decode(text: &[u8]) -> Result<Self, ManifestError> {
        let rest = text.strip_prefix(MARK.as_bytes()).ok_or(ManifestError::Mark)?;
        let end = rest.iter().position(|byte| *byte == b'\n').ok_or(ManifestError::Mark)?;
        let (stated, json) = rest.split_at(end);
        let json = json.strip_prefix(b"\n").ok_or(ManifestError::Mark)?;
        if stated != format!("{:08x}", crc32c(json)).as_bytes() {
            return Err(ManifestError::Checksum);
        }
        let manifest: Self = serde_json::from_slice(json)?;
        let listed: BTreeSet<u32> = manifest.files.iter().map(|file| file.partition.0).collect();
        let complete = listed.len() == manifest.files.len()
            && listed.iter().copied().eq(0..manifest.partitions)
            && manifest.files.iter().all(|file| file.file == file_name(file.partition));
        if complete { Ok(manifest) } else { Err(ManifestError::Partitions) }
    }

    /// Reads the manifest of a backup.
    pub fn read(directory: &Path) -> Result<Self, ManifestError> {
        let path = directory.join(FILE);
        let length = match std::fs::metadata(&path) {
            Ok(metadata) => metadata.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(ManifestError::Missing);
            }
            Err(error) => return Err(error.into()),
        };
        if length > BYTES_MAX {
            return Err(ManifestError::TooLarge);
        }
        Self::decode(&std::fs::read(path)?)
    }
}
