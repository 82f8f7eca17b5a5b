//! `node.json`: the owner of a data directory, and the current incarnation of its store.
//!
//! The file is replaced as a whole and synced. `clean` is false while the process runs. So `clean:
//! true` means an orderly stop, and after any other stop data may be lost. A directory of another
//! cluster, another node or a newer format is refused and left unmodified.
//!
//! Invariant: the content is used only if its checksum is right. A flipped digit of `epoch` could
//! bring back an epoch that has ended, and the same dots would name other values.
//! [`crate::data_dir`] decides what to do if the file is damaged or missing.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use dynamo_core::cluster_version::{ClusterVersion, Unsupported};
use dynamo_core::id::{ClusterId, Incarnation, NodeId, StoreId};
use serde::{Deserialize, Serialize};
use service_kit::disk::checked_json;
use service_kit::disk::damage::{Examined, Symptom, examine};
use service_kit::disk::datadir::{read_bounded, write_atomic};

use crate::engine::space::{DirVolume, with_reserve};
use crate::limits::NODE_FILE_BYTES_MAX;

/// The format without a cluster version: before the first ring, and in the copy that the records have.
pub const NODE_FILE_FORMAT: u32 = 2;

/// The format with the cluster version. A release that does not support that version refuses the
/// directory, instead of treating the new forms in its other files as damage.
const VERSIONED_FORMAT: u32 = 3;

/// The format without a checksum. This build still reads it, but does not continue its epoch.
const UNCHECKED_FORMAT: u32 = 1;

/// Name of the file in the data directory.
pub const NODE_FILE_NAME: &str = "node.json";

/// Content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeFile {
    pub format: u32,
    /// The cluster that the data belongs to. Unknown until the node has seen a ring.
    pub cluster_id: Option<ClusterId>,
    /// The node that the data belongs to.
    pub node_id: NodeId,
    /// Id of this store. Every empty directory gets a new one.
    pub store_id: StoreId,
    /// The actor epoch, see [`dynamo_core::versions::clock::actor`].
    pub epoch: u64,
    /// True if the store was closed cleanly.
    pub clean: bool,
    /// Incarnation of the process. Every start gets a higher one.
    pub incarnation: Incarnation,
    /// The highest cluster version that the node has seen.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
}

/// Reasons why a data directory is refused. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
pub enum NodeFileError {
    /// The file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    #[error("{path} is damaged")]
    Damaged { path: PathBuf },
    /// The file was written by another program.
    #[error("{path} is not a node file of this program: {reason}")]
    Unreadable {
        path: PathBuf,
        /// The mismatch.
        reason: String,
    },
    /// The file was written by a newer build.
    #[error("{path} has format {found}; this build knows up to {VERSIONED_FORMAT}")]
    Newer {
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// The cluster was finalized by a newer release.
    #[error("{path}: {source}")]
    Unsupported { path: PathBuf, source: Unsupported },
    /// The data belongs to another node or cluster.
    #[error("{path} belongs to {what} {found}, not {expected}")]
    Foreign {
        path: PathBuf,
        /// `cluster` or `node`.
        what: &'static str,
        /// The owner in the file.
        found: String,
        /// The expected owner.
        expected: String,
    },
}

/// Path of the node file in a data directory.
pub fn node_file_path(data_dir: &Path) -> PathBuf {
    data_dir.join(NODE_FILE_NAME)
}

/// Reads the node file of `data_dir`. `None` if there is none.
///
/// A file that the disk cannot read counts as damaged.
pub fn read_node_file(data_dir: &Path) -> Result<Option<NodeFile>, NodeFileError> {
    let path = node_file_path(data_dir);
    match read_bounded(&path, NODE_FILE_BYTES_MAX) {
        Ok(Some(text)) => parse(&text, &path).map(Some),
        Ok(None) => Ok(None),
        Err(source) => Err(NodeFileError::Io { path, source }),
    }
}

/// As [`read_node_file`], but reports damage only once it has proved to last. Blocks.
pub fn examine_node_file(data_dir: &Path) -> Result<Examined<Option<NodeFile>>, NodeFileError> {
    let symptom = |error: &NodeFileError| match error {
        NodeFileError::Damaged { .. } => Some(Symptom::WrongContent),
        NodeFileError::Io { source, .. } => Symptom::of(source),
        _ => None,
    };
    examine(&node_file_path(data_dir), || read_node_file(data_dir), symptom)
}

/// Parses the text of the file at `path`.
fn parse(text: &[u8], path: &Path) -> Result<NodeFile, NodeFileError> {
    /// The part that all formats have in common, also later ones.
    #[derive(Deserialize)]
    struct Common {
        format: u32,
        #[serde(default)]
        cluster_version: ClusterVersion,
    }
    let path = path.to_owned();
    let Some(json) = checked_json::verified(text) else {
        let unchecked = serde_json::from_slice::<NodeFile>(text).ok();
        let unchecked = unchecked.filter(|file| file.format == UNCHECKED_FORMAT);
        return unchecked.ok_or(NodeFileError::Damaged { path });
    };
    let unreadable = |error: serde_json::Error| NodeFileError::Unreadable {
        path: path.clone(),
        reason: error.to_string(),
    };
    let Common { format, cluster_version } = serde_json::from_slice(&json).map_err(unreadable)?;
    if let Err(source) = cluster_version.check_supported() {
        return Err(NodeFileError::Unsupported { path, source });
    }
    if format > VERSIONED_FORMAT {
        return Err(NodeFileError::Newer { path, found: format });
    }
    serde_json::from_slice(&json).map_err(unreadable)
}

/// Writes and syncs the node file of `data_dir`.
///
/// On error, the old content is intact.
pub fn write_node_file(data_dir: &Path, file: &NodeFile) -> Result<(), NodeFileError> {
    let path = node_file_path(data_dir);
    let (volume, text) = (DirVolume::of_file(&path), file.encode());
    let written = with_reserve(&volume, 0, || write_atomic(&path, &text));
    written.map_err(|source| NodeFileError::Io { path, source })
}

impl NodeFile {
    /// The same file at `cluster_version`.
    pub fn at_version(self, cluster_version: ClusterVersion) -> Self {
        let format = if cluster_version.is_first() { NODE_FILE_FORMAT } else { VERSIONED_FORMAT };
        Self { format, cluster_version, ..self }
    }

    /// Encodes the text of the file.
    pub fn encode(&self) -> Vec<u8> {
        checked_json::encode(self).expect("ids, numbers and truth are always JSON")
    }

    /// Decodes the text of a file of [`NODE_FILE_FORMAT`]. `None` for everything else.
    pub fn decode(text: &[u8]) -> Option<Self> {
        let file: Self = serde_json::from_slice(&checked_json::verified(text)?).ok()?;
        (file.format == NODE_FILE_FORMAT).then_some(file)
    }

    /// True if the file had a checksum when it was read.
    pub fn is_checked(&self) -> bool {
        self.format != UNCHECKED_FORMAT
    }

    /// Refuses a file that belongs to another node.
    pub fn check_node(&self, data_dir: &Path, node: NodeId) -> Result<(), NodeFileError> {
        check(data_dir, "node", self.node_id, node)
    }

    /// Refuses a file that belongs to another cluster. A file without a cluster is accepted.
    pub fn check_cluster(&self, data_dir: &Path, cluster: ClusterId) -> Result<(), NodeFileError> {
        self.cluster_id.map_or(Ok(()), |found| check(data_dir, "cluster", found, cluster))
    }
}

fn check<T: PartialEq + fmt::Display>(
    data_dir: &Path,
    what: &'static str,
    found: T,
    expected: T,
) -> Result<(), NodeFileError> {
    if found == expected {
        return Ok(());
    }
    Err(NodeFileError::Foreign {
        path: node_file_path(data_dir),
        what,
        found: found.to_string(),
        expected: expected.to_string(),
    })
}

#[cfg(test)]
impl NodeFile {
    /// A file for tests.
    pub(crate) fn sample() -> Self {
        Self {
            format: NODE_FILE_FORMAT,
            cluster_id: None,
            node_id: NodeId(1),
            store_id: StoreId(2),
            epoch: 3,
            clean: true,
            incarnation: Incarnation(4),
            cluster_version: ClusterVersion::FIRST,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_form_is_the_golden_one() {
        let golden = |format, end| {
            format!(
                "{{\n  \"format\": {format},\n  \"cluster_id\": null,\n  \
                 \"node_id\": \"00000000000000000000000000000001\",\n  \
                 \"store_id\": \"00000000000000000000000000000002\",\n  \
                 \"epoch\": 3,\n  \"clean\": true,\n  \"incarnation\": 4{end}\n}}\n"
            )
        };
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(read_node_file(dir.path()), Ok(None)));
        write_node_file(dir.path(), &NodeFile::sample()).unwrap();
        let written = std::fs::read_to_string(node_file_path(dir.path())).unwrap();
        assert_eq!(written, golden(2, ",\n  \"crc32c\": \"385a8e69\""));
        assert_eq!(read_node_file(dir.path()).unwrap(), Some(NodeFile::sample()));
        assert_eq!(NodeFile::decode(written.as_bytes()), Some(NodeFile::sample()));
        let finalized = NodeFile::sample().at_version(ClusterVersion(2));
        write_node_file(dir.path(), &finalized).unwrap();
        let written = std::fs::read_to_string(node_file_path(dir.path())).unwrap();
        assert_eq!(written, golden(3, ",\n  \"cluster_version\": 2,\n  \"crc32c\": \"7a4999d1\""));
        assert_eq!(read_node_file(dir.path()).unwrap(), Some(finalized));
        // The first format, without a checksum.
        std::fs::write(node_file_path(dir.path()), golden(1, "")).unwrap();
        let old = read_node_file(dir.path()).unwrap().unwrap();
        assert_eq!(old, NodeFile { format: 1, ..NodeFile::sample() });
        assert!(!old.is_checked() && NodeFile::sample().is_checked());
    }

    #[test]
    fn foreign_files_are_refused_and_damaged_ones_are_reported_as_damaged() {
        let checked = |json: &serde_json::Value| checked_json::encode(json).unwrap();
        let newer = checked(&serde_json::json!({ "format": 4, "something": "else" }));
        let finalized = checked(&serde_json::json!({ "format": 4, "cluster_version": 99 }));
        let foreign = checked(&serde_json::json!({ "format": 2, "surprise": 1 }));
        let unchecked = br#"{"format":3,"something":"else"}"#.to_vec();
        let extra = br#"{"format":1,"node_id":"00000000000000000000000000000001","x":1}"#.to_vec();
        let cases = [
            (newer, "newer"),
            (finalized, "unsupported"),
            (foreign, "unreadable"),
            (unchecked, "damaged"),
            (extra, "damaged"),
            (b"".to_vec(), "damaged"),
            (b"[]".to_vec(), "damaged"),
        ];
        for (text, expected) in cases {
            let dir = tempfile::tempdir().unwrap();
            let path = node_file_path(dir.path());
            std::fs::write(&path, &text).unwrap();
            let found = match read_node_file(dir.path()).unwrap_err() {
                NodeFileError::Newer { .. } => "newer",
                NodeFileError::Unsupported { .. } => "unsupported",
                NodeFileError::Unreadable { .. } => "unreadable",
                NodeFileError::Damaged { .. } => "damaged",
                other => panic!("{other}"),
            };
            assert_eq!((found, std::fs::read(&path).unwrap()), (expected, text));
        }
        let dir = Path::new("d");
        let file = NodeFile { cluster_id: Some(ClusterId(9)), ..NodeFile::sample() };
        assert!(file.check_node(dir, NodeId(1)).is_ok());
        assert!(file.check_node(dir, NodeId(2)).is_err());
        assert!(file.check_cluster(dir, ClusterId(9)).is_ok());
        assert!(file.check_cluster(dir, ClusterId(8)).is_err());
        assert!(NodeFile::sample().check_cluster(dir, ClusterId(8)).is_ok());
    }
}
