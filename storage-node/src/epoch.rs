//! Keeps the actor epoch of this node on disk, and gives access to the actor that mints dots.
//!
//! Invariant: nothing is minted under an epoch that is not on disk. If an epoch has ended and the
//! new one cannot be written, minting is refused until it can. Otherwise a start after a crash
//! could reuse an epoch.
//!
//! If the disk is full when a process starts, the records may not be sealed for it, and the file
//! may not be written. The store is then read only until both are done ([`EpochKeeper::make_up`]).

use std::path::{Path, PathBuf};

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ActorId, ClusterId, StoreId};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;
use parking_lot::Mutex;

use crate::engine::error::EngineError;
use crate::engine::space::is_full;
use crate::metrics::EpochMetrics;
use crate::node_file::{NodeFile, NodeFileError, write_node_file};

/// The new epoch could not be written, so nothing can be minted now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the actor epoch cannot be written")]
pub struct EpochUnwritten;

/// The reason why the node file lacks the epoch or the cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteFailure {
    /// The disk has no free block or inode.
    NoSpace,
    Other,
}

/// The files that were written at the start of a process. A full disk can prevent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StartupWrites {
    /// The records are sealed for this process, and `node.json` is written.
    All,
    /// The records are sealed. `node.json` is as the last process left it.
    SealOnly,
    /// Neither is written.
    None,
}

/// The actor of this node with its file.
#[derive(Debug)]
pub struct EpochKeeper {
    data_dir: PathBuf,
    inner: Mutex<Inner>,
    metrics: EpochMetrics,
}

#[derive(Debug)]
struct Inner {
    actor: Actor,
    file: NodeFile,
    /// True if the file on disk lacks the actor's epoch or the cluster version.
    unwritten: bool,
    /// True if the records are sealed for an earlier process. The file must not be ahead of them:
    /// the next start would take the records for an older state.
    unsealed: bool,
    /// The last failure to write the file. It counts while `unwritten` is true.
    failure: Option<WriteFailure>,
}

impl EpochKeeper {
    /// Takes over the actor of a store. `file` is its node file, already on disk and marked
    /// unclean.
    pub fn new(data_dir: &Path, actor: Actor, file: NodeFile, metrics: EpochMetrics) -> Self {
        metrics.epoch.set(i64::try_from(actor.id().epoch).unwrap_or(i64::MAX));
        let inner =
            Mutex::new(Inner { actor, file, unwritten: false, unsealed: false, failure: None });
        Self { data_dir: data_dir.to_owned(), inner, metrics }
    }

    /// Notes that the disk was full at the start.
    pub fn begins_unwritten(&self, beginning: StartupWrites) {
        let mut inner = self.inner.lock();
        inner.unwritten = beginning != StartupWrites::All;
        inner.unsealed = beginning == StartupWrites::None;
        inner.failure = inner.unwritten.then_some(WriteFailure::NoSpace);
    }

    /// The reason why nothing can be minted; `None` if minting works.
    pub(crate) fn write_failure(&self) -> Option<WriteFailure> {
        let inner = self.inner.lock();
        if inner.unwritten { inner.failure } else { None }
    }

    /// Writes the file if an earlier attempt has failed. [`Self::write_failure`] has the result.
    pub(crate) fn retry_write(&self) {
        self.write_if_needed(&mut self.inner.lock()).ok();
    }

    /// Seals the records and writes the file, if the disk was full at the start.
    pub fn make_up(
        &self,
        seal: impl FnOnce(&NodeFile) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut inner = self.inner.lock();
        if inner.unsealed {
            let epoch = inner.actor.id().epoch;
            seal(&NodeFile { epoch, ..inner.file })?;
            inner.unsealed = false;
            let written = self.write_if_needed(&mut inner);
            return written.map_err(|error| EngineError::Full(error.to_string()));
        }
        Ok(())
    }

    /// Lends the actor to `mint`. If a new epoch is not on disk yet, it is written first. `mint`
    /// must not end the epoch itself, see [`Self::end`].
    ///
    /// Fails before calling `mint` if the epoch is not persisted.
    pub fn mint<T>(&self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, EpochUnwritten> {
        let mut inner = self.inner.lock();
        self.write_if_needed(&mut inner)?;
        Ok(mint(&mut inner.actor))
    }

    /// Ends the epoch because data was lost. `seen` is the highest known epoch of this node. If the
    /// new epoch cannot be written, this is logged and minting stops.
    pub fn end(&self, seen: u64, why: &str) {
        if let Some((before, epoch)) = self.next(seen) {
            self.metrics.losses.inc();
            tracing::warn!(before, epoch, why, "the actor epoch ended");
        }
    }

    /// As [`Self::end`], because the clock `shown` has a dot that the local record lacks. No loss is
    /// reported if a reaped record may have had it.
    pub fn end_for_missing_dot(&self, seen: u64, shown: Option<&Dvv>, why: &str) {
        if shown.is_some_and(|shown| self.inner.lock().actor.may_have_reaped(seen, shown)) {
            self.end_in_order("a write refers to a record whose tombstone was removed");
        } else {
            self.end(seen, why);
        }
    }

    /// Ends the epoch because partitions move. No data is lost, but records that show which numbers
    /// were used leave or come back. If the new epoch cannot be written, this is logged and minting
    /// stops.
    pub fn end_in_order(&self, why: &str) {
        if let Some((before, epoch)) = self.next(0) {
            tracing::info!(before, epoch, why, "the actor epoch ended without data loss");
        }
    }

    /// Notes that a dead record is removed from all replicas.
    pub fn on_reaped(&self, record: &Record) {
        self.inner.lock().actor.on_reaped(record.clock());
    }

    /// Begins the next epoch. Returns the last one and the new one, or `None` if nothing was minted
    /// in the last.
    fn next(&self, seen: u64) -> Option<(u64, u64)> {
        let mut inner = self.inner.lock();
        let before = inner.actor.id().epoch;
        if !inner.actor.on_loss(seen) {
            return None;
        }
        inner.unwritten = true;
        self.metrics.ended.inc();
        let epoch = inner.actor.id().epoch;
        if let Err(error) = self.write_if_needed(&mut inner) {
            tracing::error!(%error, epoch, "puts are refused until the new epoch is written");
        }
        Some((before, epoch))
    }

    /// Begins an empty store called `store`, because all data is lost. Its name and the new epoch
    /// are written at once.
    ///
    /// After an error, no dot can be minted until the caller retries successfully.
    pub fn renew(&self, store: StoreId) -> Result<(), NodeFileError> {
        let mut inner = self.inner.lock();
        if inner.actor.on_loss(0) {
            inner.unwritten = true;
            self.metrics.ended.inc();
            self.metrics.losses.inc();
        }
        let epoch = inner.actor.id().epoch;
        let file = NodeFile { store_id: store, epoch, ..inner.file };
        write_node_file(&self.data_dir, &file)?;
        tracing::warn!(before = %inner.file.store_id, %store, epoch, "the store starts empty");
        inner.file = file;
        (inner.unwritten, inner.unsealed) = (false, false);
        self.metrics.epoch.set(i64::try_from(epoch).unwrap_or(i64::MAX));
        Ok(())
    }

    /// The current actor.
    pub fn actor(&self) -> ActorId {
        self.inner.lock().actor.id()
    }

    /// The content of the node file.
    pub fn file(&self) -> NodeFile {
        self.inner.lock().file
    }

    /// Writes the cluster into the file, once.
    ///
    /// Fails if the file already belongs to another cluster, or cannot be written.
    pub fn join_cluster(&self, cluster: ClusterId) -> Result<(), NodeFileError> {
        let mut inner = self.inner.lock();
        inner.file.check_cluster(&self.data_dir, cluster)?;
        if inner.file.cluster_id.is_some() {
            return Ok(());
        }
        let file = NodeFile { cluster_id: Some(cluster), ..inner.file };
        if !inner.unsealed {
            write_node_file(&self.data_dir, &file)?;
        }
        inner.file = file;
        Ok(())
    }

    /// Writes a higher cluster version into the file, so that older releases refuse the directory.
    /// If it cannot be written, this is logged and minting stops until it can.
    pub fn raise_version(&self, version: ClusterVersion) {
        let mut inner = self.inner.lock();
        if version <= inner.file.cluster_version {
            return;
        }
        inner.file = inner.file.at_version(version);
        inner.unwritten = true;
        if self.write_if_needed(&mut inner).is_err() {
            tracing::error!(%version, "puts are refused until the cluster version is written");
        }
    }

    /// Notes that the store was closed cleanly. This is the last action of a process.
    ///
    /// After an error, the next start begins a new epoch, which is safe.
    pub fn close_clean(&self) -> Result<(), NodeFileError> {
        let mut inner = self.inner.lock();
        if inner.unsealed {
            // This process wrote nothing, so the file still describes the end of the last one.
            return Ok(());
        }
        let epoch = inner.actor.id().epoch;
        let file = NodeFile { clean: true, epoch, ..inner.file };
        write_node_file(&self.data_dir, &file)?;
        inner.file = file;
        Ok(())
    }

    fn write_if_needed(&self, inner: &mut Inner) -> Result<(), EpochUnwritten> {
        let epoch = inner.actor.id().epoch;
        if !inner.unwritten {
            return Ok(());
        }
        if inner.unsealed {
            return Err(EpochUnwritten);
        }
        let file = NodeFile { epoch, ..inner.file };
        if let Err(error) = write_node_file(&self.data_dir, &file) {
            let failure = match &error {
                NodeFileError::Io { source, .. } if is_full(source) => WriteFailure::NoSpace,
                _ => WriteFailure::Other,
            };
            if inner.failure.replace(failure) != Some(failure) {
                tracing::error!(%error, "the node file could not be written");
            }
            return Err(EpochUnwritten);
        }
        inner.failure = None;
        inner.file = file;
        inner.unwritten = false;
        self.metrics.epoch.set(i64::try_from(epoch).unwrap_or(i64::MAX));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::{Incarnation, NodeId};
    use dynamo_core::limits::FORGOTTEN_EPOCHS_MAX;

    use super::*;
    use crate::node_file::{NODE_FILE_FORMAT, read_node_file};

    fn keeper(dir: &Path, actor: Actor) -> EpochKeeper {
        let file = NodeFile {
            format: NODE_FILE_FORMAT,
            cluster_version: ClusterVersion::FIRST,
            cluster_id: None,
            node_id: NodeId(1),
            store_id: StoreId(2),
            epoch: actor.id().epoch,
            clean: false,
            incarnation: Incarnation(1),
        };
        let metrics = EpochMetrics::register(&prometheus::Registry::new()).unwrap();
        EpochKeeper::new(dir, actor, file, metrics)
    }

    /// Regression: an alert reported a bad disk whenever hosts joined or left.
    #[test]
    fn data_that_moves_is_no_loss() {
        for (moves, losses) in [(true, 0), (false, 1)] {
            let dir = tempfile::tempdir().unwrap();
            let keeper = keeper(dir.path(), Actor::resumed(NodeId(1), 5));
            if moves {
                keeper.end_in_order("test")
            } else {
                keeper.end(0, "test")
            }
            assert_eq!((keeper.metrics.ended.get(), keeper.metrics.losses.get()), (1, losses));
        }
    }

    #[test]
    fn an_ended_epoch_is_on_disk_before_it_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let keeper = keeper(dir.path(), Actor::resumed(NodeId(1), 4));
        let next = 14 + FORGOTTEN_EPOCHS_MAX;
        keeper.end(9, "test");
        assert_eq!(read_node_file(dir.path()).unwrap().unwrap().epoch, next);
        assert_eq!(keeper.mint(|actor| actor.id().epoch), Ok(next));
        keeper.end(3, "test");
        assert_eq!(keeper.actor().epoch, next, "nothing was minted under it, so it stays");
        keeper.join_cluster(ClusterId(7)).unwrap();
        assert!(keeper.join_cluster(ClusterId(8)).is_err());
        keeper.close_clean().unwrap();
        let file = read_node_file(dir.path()).unwrap().unwrap();
        assert_eq!((file.clean, file.epoch, file.cluster_id), (true, next, Some(ClusterId(7))));
    }

    #[test]
    fn nothing_is_minted_while_the_epoch_cannot_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let gone = dir.path().join("gone");
        let keeper = keeper(&gone, Actor::resumed(NodeId(1), 4));
        keeper.end(4, "test");
        assert_eq!(keeper.mint(|actor| actor.id()), Err(EpochUnwritten));
        assert_eq!(keeper.write_failure(), Some(WriteFailure::Other));
        std::fs::create_dir(&gone).unwrap();
        keeper.retry_write();
        assert_eq!(keeper.write_failure(), None);
        assert_eq!(keeper.mint(|actor| actor.id().epoch), Ok(5));
        assert_eq!(read_node_file(&gone).unwrap().unwrap().epoch, 5);
    }
}
