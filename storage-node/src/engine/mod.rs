//! Bytes on disk (paper section 5, "local persistence engine"): a file of ordered tables with one
//! writer, atomic commits, and reads that never wait for the writer.
//!
//! | module | subject |
//! |---|---|
//! | [`Engine`] | the contract of an engine |
//! | `logged` | redb behind a commit log; the engine of records |
//! | `redb_engine`, `memory` | redb alone; tables in memory |
//! | `files`, `disk_file` | opening the files of a data directory; a redb file on a real disk |
//! | `paced` | syncing the main file in slices, between which the log gets the disk |
//! | `timed` | reads, writes and syncs that have not returned |
//! | [`writer`], `queue` | one writer for each file, group commit, behaviour after failures |
//! | `readers` | threads that wait for the disk in place of requests and the writer |
//! | [`space`] | free space on the disk |
//! | [`compaction`] | returning free space to the file system |
//! | `aside`, [`custody`] | damaged files, kept under another name; the consent that a store of records needs for that |
//!
//! No other module names redb. Not here: the content of the tables ([`crate::store`]).
//!
//! Invariants:
//! - Space for a value is preallocated in the `reserve` file before the value is accepted.
//! - A reopened store is the same store, with all its acknowledged writes.
//! - An opening that fails changes neither the log nor a row, so a later one can succeed.
//! - The log keeps every change until a durable checkpoint contains it.
//! - A page is hole-punched only if it is durably free and unwritten since. Compaction syncs its copy
//!   before the rename, and the rename before the next commit.
//! - The engine parses redb's file format to find free pages and check files, but never writes it.

pub mod compaction;
pub mod custody;
pub mod error;
pub mod space;
pub mod writer;

pub(crate) mod aside;
mod disk_file;
pub(crate) mod files;
pub(crate) mod logged;
pub(crate) mod memory;
mod paced;
mod queue;
pub(crate) mod readers;
mod redb_engine;
#[cfg(test)]
pub(crate) mod slow_reads;
#[cfg(test)]
pub(crate) mod test_disk;
pub(crate) mod timed;

use std::fmt::Debug;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use self::error::EngineError;
use self::redb_engine::RedbEngine;

/// One table of a file, by its place in the file's list of tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableId(pub usize);

/// When a commit is allowed to return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Commit {
    /// After everything committed so far has reached the disk.
    Durable,
    /// At once; the data is visible, and durable with the next durable commit.
    Buffered,
}

/// Rows in key order.
pub type Rows = Vec<(Bytes, Bytes)>;

/// The range of keys of a page.
pub type KeyRange = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// The tables as one transaction sees them: all of the same moment.
pub trait Snapshot {
    /// The value under `key`.
    ///
    /// On error, a write transaction must be aborted.
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// The first rows of `range`, as [`Engine::page`].
    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError>;

    /// Number of rows of a table.
    fn rows(&self, table: TableId) -> Result<u64, EngineError>;
}

/// The newest rows at each call, so not all of the same moment.
pub(crate) struct Newest<'a>(pub(crate) &'a dyn Engine);

impl Snapshot for Newest<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(table, key)
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        self.0.page(table, range, rows, bytes)
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.0.rows(table)
    }
}

/// The tables inside one write transaction.
pub trait Tables: Snapshot {
    /// Writes `value` under `key`.
    fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError>;

    /// As [`Self::put`]. Saves a copy if the engine keeps the value in memory.
    fn put_owned(&mut self, table: TableId, key: &[u8], value: Bytes) -> Result<(), EngineError> {
        self.put(table, key, &value)
    }

    /// Writes `value` under `key`, which must have no row yet. Saves the search for it.
    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.put(table, key, value)
    }

    /// Changes the row of `key`, which must exist, or removes it. Saves the search for it.
    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        to: Option<&[u8]>,
    ) -> Result<(), EngineError> {
        match to {
            Some(value) => self.put(table, key, value),
            None => self.remove(table, key),
        }
    }

    /// Adds new `rows`, which ascend, and between which the table has no row.
    fn insert_run(&mut self, table: TableId, rows: &[(&[u8], &[u8])]) -> Result<(), EngineError> {
        rows.iter().try_for_each(|(key, value)| self.insert(table, key, value))
    }

    /// Removes `key`.
    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), EngineError>;

    /// Removes every key of `range`.
    fn remove_range(&mut self, table: TableId, range: KeyRange) -> Result<(), EngineError>;
}

/// The changes that a write transaction makes.
pub type Work<'a> = dyn FnMut(&mut dyn Tables) -> Result<(), EngineError> + 'a;

/// A function that reads a snapshot.
pub type Look<'a> = dyn FnMut(&dyn Snapshot) -> Result<(), EngineError> + 'a;

/// The check that a start makes of a store, before anything in it is changed.
#[derive(Clone, Copy)]
pub(crate) struct Acceptance<'a> {
    /// The only table whose latest rows it needs.
    pub(crate) table: TableId,
    pub(crate) check: &'a Check<'a>,
}

/// A function that fails if a store must not be used.
pub type Check<'a> = dyn Fn(&dyn Engine) -> Result<(), EngineError> + 'a;

/// The writes that an engine takes while a checkpoint runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Headroom {
    /// Bytes that are committed without waiting for the checkpoint.
    pub free: u64,
    /// The rate at which a larger commit is accepted.
    pub bytes_per_s: u64,
}

/// One open file.
pub trait Engine: Debug + Send + Sync {
    /// The committed value under `key`.
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// The first rows of `range`, at most `rows` and about `bytes`, and at least one if there is
    /// any.
    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError>;

    /// The last `rows` of `range`, the greatest key first. For tables of small rows.
    fn last_rows(&self, table: TableId, range: KeyRange, rows: usize) -> Result<Rows, EngineError>;

    /// Runs `look` on several tables as they are at one moment. Keep it short: until it ends, the
    /// disk also keeps the old versions of overwritten rows.
    fn snapshot(&self, look: &mut Look<'_>) -> Result<(), EngineError>;

    /// Runs `work` in a write transaction and commits it. If `work` or the commit fails, no change
    /// is visible. After a failed commit the changes may still appear when the file is reopened.
    ///
    /// After an error, no write may be attempted before [`Self::reopen`].
    fn transact(&self, commit: Commit, work: &mut Work<'_>) -> Result<(), EngineError>;

    /// Closes the file and opens it again after a failure. It creates nothing, and an engine of records
    /// fails unless it finds the same file with its last durable commit.
    ///
    /// May be retried after an error.
    fn reopen(&self) -> Result<(), EngineError>;

    /// Opens an empty file in the place of one that was set aside.
    ///
    /// May be retried after an error.
    fn create(&self) -> Result<(), EngineError> {
        self.reopen()
    }

    /// Closes the file and opens it again for reads, while it cannot be written. After a failed
    /// write the engine can read only what it has in memory.
    ///
    /// May be retried after an error.
    fn reopen_for_reads(&self) -> Result<(), EngineError> {
        self.reopen()
    }

    /// Reads the whole file and compares it with its checksums. Until then, other calls return
    /// [`EngineError::Closed`].
    ///
    /// Returns [`EngineError::Damaged`] if any part of the file differs from what was written.
    fn verify(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Number of rows of a table.
    fn rows(&self, table: TableId) -> Result<u64, EngineError>;

    /// Bytes of the commit log that are not on their way into the file yet; 0 without a log.
    fn log_bytes(&self) -> u64 {
        0
    }

    /// Notes the bytes that the disk can spare. If they are few, the log returns most of its space,
    /// at this call or at the first one after its next checkpoint.
    fn fit_log(&self, _spare_bytes: u64) {}

    /// Time for which the last commit waited for a checkpoint; `None` if none was behind.
    fn checkpoint_wait(&self) -> Option<Duration> {
        None
    }

    /// `None` if no commit would wait for a checkpoint.
    fn headroom(&self) -> Option<Headroom> {
        None
    }

    /// Notes that `bytes` of the next write to the log have already waited for the checkpoint.
    fn note_waited(&self, _bytes: u64) {}

    /// True if writes will soon have to wait for a checkpoint. It does not block.
    fn is_checkpoint_behind(&self) -> bool {
        false
    }

    /// The redb file, for compaction; `None` if the tables are in memory.
    fn file(&self) -> Option<&RedbEngine> {
        None
    }

    /// Bytes by which [`Self::flush`] may make the file grow.
    fn unflushed(&self) -> u64 {
        0
    }

    /// [`Self::unflushed`], less the bytes by which a running checkpoint has made the file grow.
    fn unwritten(&self) -> u64 {
        0
    }

    /// Writes the changes that only the commit log has into the file, so that they free its pages.
    /// It returns early if the process stops.
    ///
    /// Returns [`EngineError`], if the engine accepts no writes.
    fn flush(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// As [`Self::flush`], but changes of the key index may stay in the log while more of them arrive.
    fn checkpoint(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// As [`Self::flush`], and then removes all earlier changes from the files of the commit log.
    fn empty_log(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Closes the file; later calls return [`EngineError::Closed`].
    fn close(&self);

    /// As [`Self::close`], for files that may be damaged: nothing moves from the log into the file,
    /// and the log stays as it is.
    fn abandon(&self) {
        self.close();
    }

    /// Deletes the data that a closed store keeps outside of its file.
    fn discard(&self) {}
}
