//! Translates redb's errors: the file is damaged, the disk is full or unreadable, or the engine
//! must be reopened.

use redb::{DatabaseError, StorageError, TableError};
use service_kit::disk::damage::Symptom;

use super::super::error::EngineError;
use super::super::space::is_full;

impl EngineError {
    /// `None` unless the file itself may be damaged.
    pub(crate) fn symptom(&self) -> Option<Symptom> {
        match self {
            Self::Damaged(_) => Some(Symptom::WrongContent),
            Self::Unreadable(_) => Some(Symptom::Unreadable),
            Self::Io(_) | Self::Full(_) | Self::Locked | Self::Format(_) | Self::Closed => None,
        }
    }
}

pub(in super::super) fn storage_error(error: &StorageError) -> EngineError {
    match error {
        StorageError::Corrupted(what) => EngineError::Damaged(what.clone()),
        StorageError::DatabaseClosed => EngineError::Closed,
        StorageError::Io(error) if is_full(error) => EngineError::Full(error.to_string()),
        StorageError::Io(error) => match Symptom::of(error) {
            // redb reports a senseless header as invalid data. A truncated file, or a damaged
            // reference to a page, gives an unexpected end of file.
            Some(Symptom::WrongContent) => EngineError::Damaged(error.to_string()),
            Some(Symptom::Unreadable) => EngineError::Unreadable(error.to_string()),
            None => EngineError::Io(error.to_string()),
        },
        other => EngineError::Io(other.to_string()),
    }
}

pub(in super::super) fn write_error(error: impl Into<std::io::Error>) -> EngineError {
    let error = error.into();
    if is_full(&error) {
        EngineError::Full(error.to_string())
    } else {
        EngineError::Io(error.to_string())
    }
}

/// A file that ends early is damaged.
pub(in super::super) fn read_error(error: impl Into<std::io::Error>) -> EngineError {
    storage_error(&StorageError::Io(error.into()))
}

pub(super) fn transaction_error(error: &redb::TransactionError) -> EngineError {
    match error {
        redb::TransactionError::Storage(error) => storage_error(error),
        other => EngineError::Io(other.to_string()),
    }
}

pub(super) fn table_error(error: TableError) -> EngineError {
    match error {
        TableError::Storage(error) => storage_error(&error),
        other => EngineError::Damaged(other.to_string()),
    }
}

pub(in super::super) fn open_error(error: DatabaseError) -> EngineError {
    match error {
        DatabaseError::DatabaseAlreadyOpen => EngineError::Locked,
        // No Atoll build ever wrote an older redb format, so the version byte is damaged.
        DatabaseError::UpgradeRequired(version) => {
            EngineError::Damaged(format!("file format {version} does not exist"))
        }
        DatabaseError::Storage(error) => storage_error(&error),
        DatabaseError::RepairAborted => EngineError::Damaged("repair was not possible".to_owned()),
        other => EngineError::Io(other.to_string()),
    }
}
