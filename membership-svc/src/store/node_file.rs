//! `node.json`: the identity of this agent, a summary of its history and the cluster version. They
//! survive the loss of the membership file. It has a checksum.
//! A damaged one is rewritten from the membership file.

use std::io::ErrorKind;
use std::path::Path;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::history::{Event, Outline};
use serde::{Deserialize, Serialize};
use service_kit::disk::checked_json;
use service_kit::disk::damage::{Examined, Symptom, examine};
use service_kit::disk::datadir::write_atomic;
use service_kit::disk::state_file::{AnyFormat, StateFileError};

/// The format of the file. Format 2 lacks the cluster version.
const FORMAT: u32 = 3;

/// The format without checksum and history. This build still reads it.
const UNCHECKED_FORMAT: u32 = 1;

/// Name of the file in the data directory.
pub(super) const NODE_FILE: &str = "node.json";

/// Content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeFile {
    format: u32,
    pub(super) node_id: NodeId,
    /// Incarnation of the latest start.
    pub(super) incarnation: Incarnation,
    /// Summary of the history. Absent before the founding.
    #[serde(default)]
    pub(super) history: Option<Outline>,
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub(super) cluster_version: ClusterVersion,
}

/// The cluster version in a file of this or a later format.
#[derive(Deserialize)]
struct AnyVersion {
    #[serde(default)]
    cluster_version: ClusterVersion,
}

/// Refuses a directory whose cluster was finalized by a newer release.
pub(super) fn check_supported(
    version: ClusterVersion,
    directory: &Path,
) -> Result<(), StateFileError> {
    version.check_supported().map_err(|error| StateFileError::foreign(directory, error.to_string()))
}

impl NodeFile {
    pub(super) fn new(node_id: NodeId, incarnation: Incarnation, history: Option<Outline>) -> Self {
        let cluster_version = ClusterVersion::FIRST;
        Self { format: FORMAT, node_id, incarnation, history, cluster_version }
    }

    /// Notes a cluster version.
    pub(super) fn raise(&mut self, version: ClusterVersion) {
        self.cluster_version = self.cluster_version.max(version);
    }

    /// Reads the file of `directory`. `None` if it is missing or damaged. This happens before any
    /// write, so that the directory of a newer version stays unchanged.
    ///
    /// # Errors
    /// The directory does not belong to an agent, or belongs to a newer version.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, StateFileError> {
        let path = directory.join(NODE_FILE);
        let text = match examine(&path, || std::fs::read(&path), Symptom::of) {
            Ok(Examined::Intact(text)) => text,
            Ok(Examined::Damaged(_)) => Vec::new(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StateFileError::Io { path, error }),
        };
        let Some(json) = checked_json::verified(&text) else {
            let unchecked = serde_json::from_slice::<Self>(&text).ok();
            let unchecked = unchecked.filter(|file| file.format == UNCHECKED_FORMAT);
            if unchecked.is_none() {
                tracing::error!(?path, "the file is damaged and is replaced");
            }
            return Ok(unchecked);
        };
        let unreadable = |_| {
            StateFileError::foreign(directory, "node.json does not belong to a membership agent")
        };
        let AnyVersion { cluster_version } = serde_json::from_slice(&json).map_err(unreadable)?;
        check_supported(cluster_version, directory)?;
        let format: AnyFormat = serde_json::from_slice(&json).map_err(unreadable)?;
        format.up_to(FORMAT, directory)?;
        serde_json::from_slice(&json).map(Some).map_err(unreadable)
    }

    /// Writes and syncs the file of `directory`.
    ///
    /// Fails with [`StateFileError::Io`]. The file then has the old content or the new.
    pub(super) fn write(&self, directory: &Path) -> Result<(), StateFileError> {
        let path = directory.join(NODE_FILE);
        let text = checked_json::encode(self).expect("ids and numbers are always JSON");
        write_atomic(&path, &text).map_err(|error| StateFileError::Io { path, error })
    }

    /// Notes events that were added to the history.
    pub(super) fn note(&mut self, events: &[Event]) {
        for event in events {
            if let Some(cluster) = event.cluster() {
                self.history.get_or_insert_with(|| Outline { cluster, events: Default::default() });
            }
            if let Some(history) = &mut self.history {
                let last = history.events.entry(event.id.issuer).or_default();
                *last = event.seq.max(*last);
            }
        }
    }
}
