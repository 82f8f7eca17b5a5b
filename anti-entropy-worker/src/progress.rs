//! The worker's file, `progress.redb`. It has the identity of the worker and the progress of each
//! transfer, so that a new process continues where the last one stopped.
//!
//! Every value has a CRC32C. The file names its format, node and cluster. A file with a newer
//! format, or of another node or cluster, is refused and not changed. The content only saves work:
//! a damaged file is set aside, and the transfers start again from the beginning.
//!
//! Invariant: when a write returns, it survives a crash.

use std::path::{Path, PathBuf};

use dynamo_core::id::{ClusterId, Incarnation, NodeId, PartitionId};
use redb::{ReadTransaction, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};
use service_kit::disk::state_file::{
    self, IDENTITY_KEY, META, StateFile, StateFileError, seal, seal_json, unseal,
};
use service_kit::disk::suspect::{ASIDE, IfDamaged};

use crate::limits::PROGRESS_CACHE_BYTES;

/// The format that this build reads and writes.
const FORMAT: u32 = 1;

/// Name of the file in the data directory.
pub const PROGRESS_FILE: &str = "progress.redb";

const CHECKPOINTS: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("checkpoints");

/// The owner of the progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Identity {
    format: u32,
    node_id: NodeId,
    /// Unknown until a ring has been seen.
    cluster_id: Option<ClusterId>,
    /// The incarnation of the last start that this file knows.
    incarnation: Incarnation,
}

/// The open file.
#[derive(Debug)]
pub struct ProgressFile {
    file: StateFile,
    directory: PathBuf,
}

impl ProgressFile {
    /// Opens or creates the file in `directory`.
    ///
    /// Fails with [`StateFileError`]. A foreign or newer directory is left as it is; a damaged file
    /// is set aside and is not an error.
    pub fn open(directory: &Path) -> Result<Self, StateFileError> {
        let read = |file: &StateFile| read(file, directory);
        let if_damaged = IfDamaged::SetAside(ASIDE);
        let (file, (), damage) =
            state_file::open(directory, PROGRESS_FILE, PROGRESS_CACHE_BYTES, if_damaged, read)?;
        if let Some(why) = damage {
            tracing::warn!(
                why,
                "the progress file was damaged and set aside; transfers start over"
            );
        }
        Ok(Self { file, directory: directory.to_owned() })
    }

    /// The node that the file belongs to; `None` for a new file.
    pub fn node(&self) -> Result<Option<NodeId>, StateFileError> {
        Ok(self.identity()?.map(|identity| identity.node_id))
    }

    /// The cluster that the file belongs to, if known.
    pub fn cluster(&self) -> Result<Option<ClusterId>, StateFileError> {
        Ok(self.identity()?.and_then(|identity| identity.cluster_id))
    }

    /// Begins a new incarnation of the worker of `node`, and returns its number. It is greater than
    /// every earlier one and at least `floor`. So peers accept the worker as newer even if this
    /// file was lost.
    ///
    /// Fails if the file belongs to another node, or cannot be written.
    pub fn begin(&self, node: NodeId, floor: Incarnation) -> Result<Incarnation, StateFileError> {
        let (cluster_id, lived) = match self.identity()? {
            Some(known) if known.node_id != node => {
                let reason = format!("belongs to node {}, not {node}", known.node_id);
                return Err(StateFileError::foreign(&self.directory, reason));
            }
            Some(known) => (known.cluster_id, known.incarnation),
            None => (None, Incarnation(0)),
        };
        let incarnation = Incarnation(lived.0.saturating_add(1)).max(floor);
        let identity = Identity { format: FORMAT, node_id: node, cluster_id, incarnation };
        match self.write_identity(&identity) {
            // The disk is full. The next incarnation is still greater, because of `floor`.
            Err(error) if error.is_full() => Ok(incarnation),
            written => written.map(|()| incarnation),
        }
    }

    /// Notes that the progress belongs to `cluster`.
    ///
    /// Fails if it belongs to another cluster, or cannot be written.
    pub fn join_cluster(&self, cluster: ClusterId) -> Result<(), StateFileError> {
        let Some(known) = self.identity()? else {
            return Err(StateFileError::Damaged("identity"));
        };
        match known.cluster_id {
            Some(ours) if ours == cluster => Ok(()),
            Some(ours) => {
                let reason = format!("belongs to cluster {ours}, not {cluster}");
                Err(StateFileError::foreign(&self.directory, reason))
            }
            None => self.write_identity(&Identity { cluster_id: Some(cluster), ..known }),
        }
    }

    /// Saves the progress of a partition.
    ///
    /// Fails if it cannot be written; the earlier progress then remains.
    pub fn save(&self, partition: PartitionId, checkpoint: &[u8]) -> Result<(), StateFileError> {
        self.file.write(|transaction| {
            let mut table = transaction.open_table(CHECKPOINTS)?;
            let sealed = seal(checkpoint);
            table.insert(partition.0, sealed.as_slice())?;
            Ok(())
        })
    }

    /// Deletes the progress of a partition.
    pub fn forget(&self, partition: PartitionId) -> Result<(), StateFileError> {
        self.file.write(|transaction| {
            transaction.open_table(CHECKPOINTS)?.remove(partition.0)?;
            Ok(())
        })
    }

    /// The saved progress of all partitions. Damaged entries are left out: their transfers start
    /// again from the beginning.
    pub fn checkpoints(&self) -> Result<Vec<(PartitionId, Vec<u8>)>, StateFileError> {
        self.file.read(read_checkpoints)
    }

    fn identity(&self) -> Result<Option<Identity>, StateFileError> {
        state_file::identity(&self.file, FORMAT, &self.directory)
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), StateFileError> {
        self.file.write(|transaction| {
            let mut meta = transaction.open_table(META)?;
            meta.insert(IDENTITY_KEY, seal_json(identity).as_slice())?;
            Ok(())
        })
    }
}

fn read(file: &StateFile, directory: &Path) -> Result<(), StateFileError> {
    state_file::identity::<Identity>(file, FORMAT, directory)?;
    let made = file.write(|transaction| {
        // Creates the table, so that later reads find it.
        transaction.open_table(CHECKPOINTS)?;
        Ok(())
    });
    if let Err(error) = made
        && !error.is_full()
    {
        return Err(error);
    }
    file.read(read_checkpoints).map(drop)
}

fn read_checkpoints(
    transaction: &ReadTransaction,
) -> Result<Vec<(PartitionId, Vec<u8>)>, StateFileError> {
    let table = transaction.open_table(CHECKPOINTS)?;
    let mut all = Vec::new();
    for row in table.iter()? {
        let (partition, sealed) = row?;
        let partition = PartitionId(partition.value());
        match unseal(sealed.value(), "checkpoint") {
            Ok(checkpoint) => all.push((partition, checkpoint.to_vec())),
            Err(error) => {
                tracing::warn!(
                    partition = partition.0,
                    %error,
                    "transfer progress is corrupt; restarting the transfer"
                );
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use dynamo_core::entropy::{Entropy, SplitMix};

    use super::*;

    fn open(directory: &Path) -> ProgressFile {
        ProgressFile::open(directory).unwrap()
    }

    #[test]
    fn lives_are_counted_and_notes_survive() {
        let dir = tempfile::tempdir().unwrap();
        {
            let progress = open(dir.path());
            assert_eq!(progress.node().unwrap(), None);
            assert_eq!(progress.begin(NodeId(7), Incarnation(0)).unwrap(), Incarnation(1));
            progress.join_cluster(ClusterId(1)).unwrap();
            progress.save(PartitionId(3), b"half").unwrap();
            progress.save(PartitionId(3), b"more").unwrap();
            progress.save(PartitionId(9), b"a bit").unwrap();
            progress.forget(PartitionId(9)).unwrap();
        }
        let progress = open(dir.path());
        assert_eq!(progress.begin(NodeId(7), Incarnation(0)).unwrap(), Incarnation(2));
        assert_eq!(progress.begin(NodeId(7), Incarnation(99)).unwrap(), Incarnation(99));
        assert_eq!(progress.cluster().unwrap(), Some(ClusterId(1)));
        let notes = progress.checkpoints().unwrap();
        assert_eq!(notes, [(PartitionId(3), b"more".to_vec())]);
    }

    #[test]
    fn files_of_other_nodes_clusters_and_formats_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let progress = open(dir.path());
        progress.begin(NodeId(7), Incarnation(0)).unwrap();
        progress.join_cluster(ClusterId(1)).unwrap();
        let refused = |error| matches!(error, StateFileError::Foreign { .. });
        assert!(refused(progress.begin(NodeId(8), Incarnation(0)).unwrap_err()));
        assert!(refused(progress.join_cluster(ClusterId(2)).unwrap_err()));
        let second = ProgressFile::open(dir.path());
        assert!(matches!(second, Err(StateFileError::Locked(_))), "two processes");
        let newer = Identity {
            format: FORMAT + 1,
            node_id: NodeId(7),
            cluster_id: None,
            incarnation: Incarnation(1),
        };
        progress.write_identity(&newer).unwrap();
        // Regression: a newer file whose table has other types was taken for damaged and set aside.
        let replaced = progress.file.write(|transaction| {
            transaction.delete_table(CHECKPOINTS)?;
            let notes = TableDefinition::<&str, &str>::new("checkpoints");
            transaction.open_table(notes)?;
            Ok(())
        });
        replaced.unwrap();
        drop(progress);
        assert!(refused(ProgressFile::open(dir.path()).unwrap_err()), "a newer format");
    }

    /// Regression: damage after the first rows made the start fail, which must never happen.
    #[test]
    fn a_flipped_bit_or_a_cut_costs_progress_at_most() {
        let dir = tempfile::tempdir().unwrap();
        let progress = open(dir.path());
        progress.begin(NodeId(7), Incarnation(0)).unwrap();
        for partition in 0..200 {
            progress.save(PartitionId(partition), &[1; 100]).unwrap();
        }
        drop(progress);
        let good = std::fs::read(dir.path().join(PROGRESS_FILE)).unwrap();
        let pages = good.chunks(4096).enumerate();
        let pages: Vec<usize> = pages
            .filter(|(_, page)| page.iter().any(|byte| *byte != 0))
            .map(|(at, _)| at)
            .collect();
        let (mut kept, mut lost) = (0, 0);
        for seed in 0..200 {
            let mut random = SplitMix::new(seed);
            let mut pick = |below: usize| usize::try_from(random.below(below as u64)).unwrap();
            let mut damaged = good.clone();
            if seed % 10 == 0 {
                damaged.truncate(pick(good.len()));
            } else {
                let page = if seed % 4 == 0 { 0 } else { pages[pick(pages.len())] };
                let at = page * 4096 + pick(if page == 0 { 512 } else { 4096 });
                damaged[at] ^= 1 << pick(8);
            }
            std::fs::write(dir.path().join(PROGRESS_FILE), damaged).unwrap();
            let progress = ProgressFile::open(dir.path())
                .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            *(if progress.node().unwrap().is_some() { &mut kept } else { &mut lost }) += 1;
            assert!(progress.checkpoints().unwrap().iter().all(|(_, note)| note == &[1; 100]));
            progress.begin(NodeId(7), Incarnation(0)).unwrap();
            progress.save(PartitionId(3), b"more").unwrap();
        }
        assert!(kept > 0 && lost > 0, "{kept} {lost}");
    }

    #[test]
    fn a_damaged_file_is_set_aside() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path()));
        let file = dir.path().join(PROGRESS_FILE);
        for damage in [&b"not a database"[..], &[0u8; 8192]] {
            std::fs::write(&file, damage).unwrap();
            let progress = open(dir.path());
            assert_eq!(progress.node().unwrap(), None);
            let aside = dir.path().join("progress.redb.damaged");
            assert_eq!(std::fs::read(aside).unwrap(), damage);
        }
    }
}
