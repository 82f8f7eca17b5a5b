//! The files of a store, and the engines that open them.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prometheus::Gauge;
use redb::{DatabaseError, StorageError};
use rustix::fs::statvfs;
use service_kit::disk::suspect::Mark;
use service_kit::disk::synced_file::{IfMissing, Unsynced};

use super::aside::sync_dir;
use super::disk_file::DiskFile;
use super::error::EngineError;
use super::logged::{Budget, LoggedEngine, OpenSegment, SEGMENTS};
use super::memory::MemoryEngine;
use super::redb_engine::RedbEngine;
use super::space::{DirVolume, ReservedFile};
use super::timed::TimedFile;
use crate::config::StoreSettings;
use crate::engine::{Acceptance, Check, Engine, TableId};

/// The tables of the main file. redb finds them by name. The commit log has only their places in
/// this list, so a new one comes last: an earlier build then skips its changes in the log.
pub(crate) const TABLES: &[&str] =
    &["records", "meta", "tree", "names", "expiries", "outbox", "feed", "puts"];

/// The tables of the main file with a commit log, which needs a table of its own.
pub(crate) const LOGGED_TABLES: &[&str] =
    &["records", "meta", "tree", "names", "expiries", "outbox", "feed", "puts", "log"];

/// The table with the facts about the store.
pub(crate) const META: TableId = TableId(1);

/// The key index, see [`names`](crate::store::names). The commit log carries its changes across checkpoints.
pub(crate) const NAMES: TableId = TableId(3);

/// The key of the row in [`META`] that says that the key index is complete.
pub(crate) const COMPLETE_KEY: &[u8] = b"names";

/// Name of the main file in the data directory.
pub const RECORDS_FILE: &str = "records.redb";

/// The storage engine for records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineKind {
    /// A redb file behind a commit log.
    #[default]
    Logged,
    /// A redb file alone.
    Redb,
    /// Memory only: all data is lost when the process ends.
    Memory,
}

/// Opens one file of a data directory.
pub(crate) fn open_engine(
    kind: EngineKind,
    path: PathBuf,
    cache_bytes: usize,
    tables: &'static [&'static str],
) -> Result<Arc<dyn Engine>, EngineError> {
    Ok(match kind {
        EngineKind::Memory => Arc::new(MemoryEngine::new(tables.len())),
        EngineKind::Logged | EngineKind::Redb => {
            Arc::new(open_redb(DiskFile::new(path), cache_bytes, tables, None)?)
        }
    })
}

fn open_redb(
    file: DiskFile,
    cache_bytes: usize,
    tables: &'static [&'static str],
    checked: Option<&Gauge>,
) -> Result<RedbEngine, EngineError> {
    let path = file.path().to_owned();
    let mark = Some(Mark::of(&path));
    let open = || RedbEngine::open(Box::new(file), cache_bytes, tables, mark, checked.cloned());
    unless_replaced(&path, open)
}

/// Runs `open`, which opens and locks the file at `path`. If a compaction by another process has
/// replaced the file meanwhile, the lock is that of the old file, and the store is in use.
fn unless_replaced<T>(
    path: &Path,
    open: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let before = File::open(path);
    let opened = open();
    match before.and_then(|file| file.metadata()) {
        Ok(metadata) if metadata.nlink() == 0 => Err(EngineError::Locked),
        _ => opened,
    }
}

/// Opens the main file of a data directory, if it passes `check`. `checked` shows the finished fraction of its checks.
pub fn open_records(
    settings: &StoreSettings,
    data_dir: &Path,
    checked: Option<&Gauge>,
    check: &Check<'_>,
) -> Result<Arc<dyn Engine>, EngineError> {
    let kind = settings.engine;
    let cache_bytes = settings.cache_bytes;
    let path = data_dir.join(RECORDS_FILE);
    let logged = || open_logged(path.clone(), data_dir, settings, checked, check);
    let alone = || {
        let mut file = open_redb(DiskFile::new(path.clone()), cache_bytes, TABLES, checked)?;
        file.number_commits(META).map(|()| file)
    };
    match kind {
        EngineKind::Logged => Ok(Arc::new(logged()?)),
        EngineKind::Redb => {
            let file = alone()?;
            if !LoggedEngine::is_log_needed(&file, LOGGED_TABLES[TABLES.len()])? {
                check(&file)?;
                return Ok(Arc::new(file));
            }
            drop(file);
            logged()?.close_by(None)?;
            Ok(Arc::new(alone()?))
        }
        EngineKind::Memory => open_engine(kind, path, cache_bytes, TABLES),
    }
}

/// Opens the main file of a data directory at `path` with its commit log.
fn open_logged(
    path: PathBuf,
    data_dir: &Path,
    settings: &StoreSettings,
    checked: Option<&Gauge>,
    check: &Check<'_>,
) -> Result<LoggedEngine, EngineError> {
    let main_file = DiskFile::paced(path);
    let calls = main_file.calls.clone();
    let base = open_redb(main_file, settings.cache_bytes, LOGGED_TABLES, checked)?;
    let (directory, unsynced) = (data_dir.to_owned(), <[Unsynced; SEGMENTS]>::default());
    let open: OpenSegment = Box::new(move |segment, if_missing: IfMissing| {
        let path = log_path(&directory, segment);
        let is_new = !path.exists();
        let unsynced = unsynced.get(segment).cloned().unwrap_or_default();
        let file = unsynced.open(&path, if_missing).map_err(io_error)?;
        if is_new {
            sync_dir(&directory)?;
        }
        let file = ReservedFile { file, volume: DirVolume::of_file(&path) };
        Ok(Box::new(TimedFile { file, calls: calls.clone() }))
    });
    let disk = statvfs(data_dir).map_or(u64::MAX, |disk| disk.f_blocks * disk.f_frsize);
    let budget = Budget::new(settings.cache_bytes as u64, settings.memtable_bytes, disk);
    tracing::info!(memtable_bytes = budget.memtable_bytes, "opening the commit log");
    LoggedEngine::open(base, TABLES.len(), open, budget, Some(Acceptance { table: META, check }))
}

fn io_error(error: DatabaseError) -> io::Error {
    match error {
        DatabaseError::Storage(StorageError::Io(error)) => error,
        other => io::Error::other(other),
    }
}

/// A file of the commit log.
pub(crate) fn log_path(data_dir: &Path, segment: usize) -> PathBuf {
    data_dir.join(format!("records.log.{segment}"))
}

/// All files of the commit log.
pub(crate) fn log_paths(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    (0..SEGMENTS).map(|segment| log_path(data_dir, segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_replaced_while_it_is_opened_is_in_use() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(RECORDS_FILE);
        let copy = directory.path().join("copy");
        let replace = || {
            std::fs::write(&copy, "").unwrap();
            std::fs::rename(&copy, &path).unwrap();
            Ok(())
        };
        assert_eq!(unless_replaced(&path, replace), Ok(()), "there was no file");
        assert_eq!(unless_replaced(&path, || Ok(())), Ok(()));
        assert_eq!(unless_replaced(&path, replace), Err(EngineError::Locked));
    }
}
