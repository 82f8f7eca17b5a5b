//! A small redb database with the state of one process: its identity, and the data that it needs to
//! continue after a restart.
//!
//! The whole file is read when it is opened, because damage that shows later would end a running
//! process. A damaged file is set aside and a new one begun. A file of a newer version, or one that
//! another process has open, is refused and not changed. Every value has a CRC32C.
//!
//! After a failed write the file is opened again for the next one, so that changes work again once
//! the disk has room. If a process starts on a full disk, it works with a copy in memory, and
//! refuses changes until there is room.
//!
//! A commit that fails may be in the file all the same. Its error says so, and a caller that keeps
//! the state in memory must read the file again.
//!
//! Not here: the content of the file, and the consequences for a process that has lost it.

use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use redb::backends::InMemoryBackend;
use redb::{
    Builder, Database, DatabaseError, ReadTransaction, ReadableDatabase, ReadableTable,
    StorageBackend, TableDefinition, TableError, WriteTransaction,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::config::Invalid;
use crate::disk::damage::{Symptom, is_full};
use crate::disk::datadir::create_private_dir;
use crate::disk::suspect::{self, IfDamaged, Mark};
use crate::disk::synced_file::{IfMissing, Unsynced, drop_cached_pages};
use crate::run_error::RunError;

/// The table that every state file has. Its values are JSON with a checksum.
pub const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// The key in [`META`] of the file's owner, and of the format of the whole file.
pub const IDENTITY_KEY: &str = "identity";

/// Reason for which a state file cannot be used or written.
#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    /// The directory belongs to something else, or to a newer version. Another directory would
    /// work.
    #[error("data_dir {}: {reason}", path.display())]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The problem.
        reason: String,
    },
    /// Another process has the file open. It may be an earlier one whose lock has yet to expire.
    #[error("{}: another process has it open", .0.display())]
    Locked(PathBuf),
    #[error("state file: {0}")]
    Database(Box<redb::Error>),
    /// A commit failed. The file has either all of it or nothing.
    #[error("state file: a commit failed, but may have been stored: {0}")]
    Commit(Box<redb::Error>),
    /// An error of the operating system.
    #[error("data_dir {}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        error: io::Error,
    },
    /// A stored value is damaged.
    #[error("state file: damaged {0}")]
    Damaged(&'static str),
    /// The task that used the file panicked, or was dropped with the runtime.
    #[error("state file: the task that used it was interrupted")]
    Abandoned,
    /// An earlier write has not ended.
    #[error("state file: an earlier write is still waiting for the disk")]
    Stalled,
}

impl StateFileError {
    /// An error for the directory `path`, which is not ours, with the reason.
    pub fn foreign(path: &Path, reason: impl Into<String>) -> Self {
        Self::Foreign { path: path.to_owned(), reason: reason.into() }
    }

    /// `None` unless the file itself may be damaged.
    fn symptom(&self) -> Option<Symptom> {
        match self {
            Self::Damaged(_) => Some(Symptom::WrongContent),
            Self::Database(error) | Self::Commit(error) => match &**error {
                redb::Error::Corrupted(_)
                | redb::Error::UpgradeRequired(_)
                | redb::Error::RepairAborted
                | redb::Error::TableTypeMismatch { .. }
                | redb::Error::TableIsMultimap(_)
                | redb::Error::TypeDefinitionChanged { .. }
                | redb::Error::TableDoesNotExist(_) => Some(Symptom::WrongContent),
                redb::Error::Io(error) => Symptom::of(error),
                _ => None,
            },
            Self::Foreign { .. }
            | Self::Locked(_)
            | Self::Io { .. }
            | Self::Abandoned
            | Self::Stalled => None,
        }
    }

    /// True if the write that failed with this error may have changed the file.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, Self::Commit(_) | Self::Abandoned)
    }

    /// True if the disk is full.
    pub fn is_full(&self) -> bool {
        let error = match self {
            Self::Io { error, .. } => error,
            Self::Database(error) | Self::Commit(error) => match &**error {
                redb::Error::Io(error) => error,
                _ => return false,
            },
            Self::Foreign { .. }
            | Self::Locked(_)
            | Self::Damaged(_)
            | Self::Abandoned
            | Self::Stalled => {
                return false;
            }
        };
        is_full(error)
    }
}

/// Converts every error of redb.
impl<E: Into<redb::Error>> From<E> for StateFileError {
    fn from(error: E) -> Self {
        Self::Database(Box::new(error.into()))
    }
}

impl From<StateFileError> for RunError {
    fn from(error: StateFileError) -> Self {
        match error {
            StateFileError::Foreign { .. } => {
                Self::Config(Invalid::new("data_dir", error.to_string()))
            }
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// An open state file.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    cache_bytes: usize,
    unsynced: Unsynced,
    /// `None` after a failure.
    opened: Mutex<Option<Opened>>,
}

#[derive(Debug)]
struct Opened {
    database: Database,
    /// This is a copy of the file in memory, usually because the disk was full.
    is_copy: bool,
}

impl Opened {
    fn checked(mut self) -> Result<Self, StateFileError> {
        self.database.check_integrity()?;
        Ok(self)
    }
}

impl StateFile {
    fn closed(path: PathBuf, cache_bytes: usize) -> Self {
        drop_cached_pages(&path);
        Self { path, cache_bytes, unsynced: Unsynced::default(), opened: Mutex::default() }
    }

    fn open(directory: &Path, name: &str, cache_bytes: usize) -> Result<Self, StateFileError> {
        let file = Self::closed(directory.join(name), cache_bytes);
        let opened =
            file.or_copy(file.open_database(IfMissing::Create).and_then(Opened::checked))?;
        *file.opened.lock() = Some(opened);
        Ok(file)
    }

    /// Falls back to a copy in memory if the disk is too full to open the file.
    fn or_copy(&self, opened: Result<Opened, StateFileError>) -> Result<Opened, StateFileError> {
        match opened {
            Err(error) if error.is_full() => {
                let copy = self.open_copy()?;
                tracing::warn!(path = %self.path.display(), "the disk is full: changes are refused until there is room");
                copy.checked()
            }
            opened => opened,
        }
    }

    /// Reads the last written state.
    ///
    /// # Errors
    /// Those of `work`, and if the file cannot be read.
    pub fn read<T>(
        &self,
        work: impl FnOnce(&ReadTransaction) -> Result<T, StateFileError>,
    ) -> Result<T, StateFileError> {
        self.with(false, |database| work(&database.begin_read()?))
    }

    /// Writes durably: everything survives a crash once this returns.
    ///
    /// # Errors
    /// Those of `work`, and if the file cannot be written. Then nothing is changed, unless the
    /// error [is in doubt](StateFileError::is_in_doubt).
    pub fn write<T>(
        &self,
        work: impl FnOnce(&WriteTransaction) -> Result<T, StateFileError>,
    ) -> Result<T, StateFileError> {
        self.with(true, |database| {
            let mut transaction = database.begin_write()?;
            // Otherwise redb takes a commit that it cannot read for an unfinished one, and drops it.
            transaction.set_two_phase_commit(true);
            let done = work(&transaction)?;
            transaction.commit().map_err(|error| StateFileError::Commit(Box::new(error.into())))?;
            Ok(done)
        })
    }

    fn with<T>(
        &self,
        writes: bool,
        work: impl FnOnce(&Database) -> Result<T, StateFileError>,
    ) -> Result<T, StateFileError> {
        let mut slot = self.opened.lock();
        let opened = match slot.take() {
            Some(opened) if !(writes && opened.is_copy) => opened,
            Some(copy) => match self.open_database(IfMissing::Fail) {
                Ok(opened) => opened,
                Err(error) => {
                    *slot = Some(copy);
                    return Err(error);
                }
            },
            None if writes => self.open_database(IfMissing::Fail)?,
            None => self.or_copy(self.open_database(IfMissing::Fail))?,
        };
        let done = work(&opened.database);
        // After a disk failure redb refuses every operation, so the file must be opened again.
        if !matches!(done, Err(StateFileError::Database(_) | StateFileError::Commit(_))) {
            *slot = Some(opened);
        }
        done
    }

    fn builder(&self) -> Builder {
        let mut builder = Builder::new();
        builder.set_cache_size(self.cache_bytes);
        builder
    }

    fn open_database(&self, if_missing: IfMissing) -> Result<Opened, StateFileError> {
        let opened = self.unsynced.database(&self.builder(), &self.path, if_missing);
        let database = opened.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => StateFileError::Locked(self.path.clone()),
            other => other.into(),
        })?;
        Ok(Opened { database, is_copy: false })
    }

    fn open_copy(&self) -> Result<Opened, StateFileError> {
        let io = |error| StateFileError::Io { path: self.path.clone(), error };
        let bytes = std::fs::read(&self.path).map_err(io)?;
        let copy = InMemoryBackend::new();
        let copied = copy.set_len(bytes.len() as u64).and_then(|()| copy.write(0, &bytes));
        copied.map_err(|error| io(error.into()))?;
        Ok(Opened { database: self.builder().create_with_backend(copy)?, is_copy: true })
    }
}

/// Opens the file `name` in `directory`; `read` reads all of it. If the file is set aside, `read`
/// gets a new one. Then the last part of the result has the reason.
///
/// # Errors
/// [`StateFileError`]; the directory is then unchanged.
pub fn open<T>(
    directory: &Path,
    name: &str,
    cache_bytes: usize,
    if_damaged: IfDamaged,
    read: impl Fn(&StateFile) -> Result<T, StateFileError>,
) -> Result<(StateFile, T, Option<String>), StateFileError> {
    let io = |error| StateFileError::Io { path: directory.to_owned(), error };
    create_private_dir(directory).map_err(io)?;
    let whole = || {
        let file = StateFile::open(directory, name, cache_bytes)?;
        let content = read(&file)?;
        Ok((file, content))
    };
    let path = directory.join(name);
    let opened = suspect::open_or_renew(&path, if_damaged, whole, StateFileError::symptom, io)?;
    let ((file, content), why) = opened;
    Ok((file, content, why))
}

/// Reads a file that was set aside, and leaves it unchanged.
///
/// Fails if it is missing, or still seems damaged.
pub fn read_aside<T>(
    path: &Path,
    cache_bytes: usize,
    read: impl FnOnce(&StateFile) -> Result<T, StateFileError>,
) -> Result<T, StateFileError> {
    let whole = || {
        let file = StateFile::closed(path.to_owned(), cache_bytes);
        let copy = file.open_copy()?.checked()?;
        *file.opened.lock() = Some(copy);
        read(&file)
    };
    let io = |error| StateFileError::Io { path: path.to_owned(), error };
    Mark::of(path).attempt(whole).map_err(io)?
}

/// The identity of the file's owner; `None` for a new file. Must be read first: other data in a
/// file of a newer format looks like damage to this build, and must not be overwritten.
///
/// # Errors
/// [`StateFileError::Foreign`] for a format that is not between 1 and `newest`, and an error if the
/// identity cannot be read.
pub fn identity<T: DeserializeOwned>(
    file: &StateFile,
    newest: u32,
    directory: &Path,
) -> Result<Option<T>, StateFileError> {
    file.read(|transaction| {
        let meta = match transaction.open_table(META) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            opened => opened?,
        };
        let Some(stored) = meta.get(IDENTITY_KEY)? else { return Ok(None) };
        unseal_json::<AnyFormat>(stored.value(), IDENTITY_KEY)?.up_to(newest, directory)?;
        unseal_json(stored.value(), IDENTITY_KEY).map(Some)
    })
}

/// The part of a JSON object that is the same in every version: its format.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct AnyFormat {
    format: u32,
}

impl AnyFormat {
    /// Refuses formats that this build cannot read. It reads those from 1 up to `newest`.
    ///
    /// # Errors
    /// [`StateFileError::Foreign`], with `directory`.
    pub fn up_to(self, newest: u32, directory: &Path) -> Result<(), StateFileError> {
        if (1..=newest).contains(&self.format) {
            return Ok(());
        }
        let reason =
            format!("it has format {}, but this version reads only up to {newest}", self.format);
        Err(StateFileError::foreign(directory, reason))
    }
}

/// Puts a checksum before `content`.
pub fn seal(content: &[u8]) -> Vec<u8> {
    [&crc32c::crc32c(content).to_be_bytes(), content].concat()
}

/// Checks and removes the checksum; `what` names the value in the error.
///
/// # Errors
/// [`StateFileError::Damaged`] if it is wrong.
pub fn unseal<'a>(sealed: &'a [u8], what: &'static str) -> Result<&'a [u8], StateFileError> {
    let parts = sealed.split_first_chunk::<4>();
    let intact =
        parts.filter(|(sum, content)| u32::from_be_bytes(**sum) == crc32c::crc32c(content));
    intact.map(|(_, content)| content).ok_or(StateFileError::Damaged(what))
}

/// Encodes a value as JSON with a checksum. All its maps must have strings as keys.
pub fn seal_json(value: &impl Serialize) -> Vec<u8> {
    seal(&serde_json::to_vec(value).expect("maps have strings as keys"))
}

/// Decodes a value from [`seal_json`]; `what` names it in the error.
///
/// # Errors
/// [`StateFileError::Damaged`] if the checksum or the JSON is wrong.
pub fn unseal_json<T: DeserializeOwned>(
    sealed: &[u8],
    what: &'static str,
) -> Result<T, StateFileError> {
    serde_json::from_slice(unseal(sealed, what)?).map_err(|_| StateFileError::Damaged(what))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RENEW: IfDamaged = IfDamaged::SetAside(suspect::ASIDE);

    #[test]
    fn sealed_values_are_read_back_and_every_damage_is_detected() {
        let sealed = seal_json(&["a", "b"]);
        assert_eq!(unseal_json::<Vec<String>>(&sealed, "x").unwrap(), ["a", "b"]);
        let damaged =
            |bytes: &[u8]| matches!(unseal(bytes, "x"), Err(StateFileError::Damaged("x")));
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(damaged(&flipped), "bit {bit}");
        }
        for length in 0..sealed.len() {
            assert!(damaged(&sealed[..length]), "{length} bytes");
        }
        assert!(unseal_json::<u32>(&sealed, "x").is_err(), "whole, and something else");
    }

    #[test]
    fn a_damaged_file_is_set_aside_and_a_foreign_one_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("state.redb");
        let open_up_to = |newest| {
            open(dir.path(), "state.redb", 1024 * 1024, RENEW, |file| {
                identity::<serde_json::Value>(file, newest, dir.path())
            })
            .map(|(_, found, why)| (found, why))
        };
        let refused =
            |newest| matches!(open_up_to(newest).map_err(RunError::from), Err(RunError::Config(_)));
        assert_eq!(open_up_to(2).unwrap(), (None, None), "a new file");
        let written = serde_json::json!({ "format": 2, "name": "a" });
        let database = Database::create(&file).unwrap();
        let transaction = database.begin_write().unwrap();
        let sealed = seal_json(&written);
        transaction.open_table(META).unwrap().insert(IDENTITY_KEY, sealed.as_slice()).unwrap();
        transaction.commit().unwrap();
        let locked = open_up_to(2).map_err(RunError::from);
        assert!(matches!(locked, Err(RunError::Failed(_))), "a restart may find it free");
        drop(database);
        assert!(refused(1), "a newer format");
        assert_eq!(open_up_to(2).unwrap(), (Some(written), None), "all is still there");
        std::fs::write(&file, b"rot").unwrap();
        let (found, why) = open_up_to(2).unwrap();
        assert!(found.is_none() && why.is_some());
        assert_eq!(std::fs::read(dir.path().join("state.redb.damaged")).unwrap(), b"rot");
    }

    #[test]
    fn an_unreadable_last_commit_is_damage_and_not_undone() {
        let dir = tempfile::tempdir().unwrap();
        let open_as = |name| open(dir.path(), name, 1024 * 1024, RENEW, |_| Ok(())).unwrap();
        let (running, (), _) = open_as("running.redb");
        for value in [&b"the earlier value"[..], b"the last value"] {
            running.write(|it| Ok(it.open_table(META)?.insert("key", value).map(drop)?)).unwrap();
        }
        let mut killed = std::fs::read(&running.path).unwrap();
        let at = killed.windows(14).position(|bytes| bytes == b"the last value").unwrap();
        killed[at] = 0;
        std::fs::write(dir.path().join("killed.redb"), killed).unwrap();
        let (_, (), why) = open_as("killed.redb");
        assert!(why.is_some());
    }

    #[test]
    fn a_file_that_is_gone_after_a_failure_is_not_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let (file, (), _) = open(dir.path(), "state.redb", 1024 * 1024, RENEW, |_| Ok(())).unwrap();
        file.write::<()>(|_| Err(redb::StorageError::PreviousIo.into())).unwrap_err();
        std::fs::remove_file(&file.path).unwrap();
        assert!(file.write(|_| Ok(())).is_err());
        assert!(!file.path.exists());
    }

    #[test]
    fn only_formats_from_first_to_newest_are_accepted() {
        for (format, is_read) in [(0, false), (1, true), (2, true), (3, false)] {
            let read = AnyFormat { format }.up_to(2, Path::new("x"));
            assert_eq!(read.is_ok(), is_read, "format {format}");
        }
    }
}
