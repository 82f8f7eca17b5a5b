//! Reads and writes of rows in redb's tables.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use redb::{ReadOnlyTable, ReadableTable, ReadableTableMetadata, Table, TableDefinition};

use super::super::error::EngineError;
use super::super::memory::is_empty_range;
use super::errors::storage_error;
use crate::engine::{KeyRange, Rows, Snapshot, TableId, Tables};
use crate::limits::{SHRINK_BYTES_MIN, STORE_PAGE_BYTES};

pub(super) type ReadTable = ReadOnlyTable<&'static [u8], &'static [u8]>;
type WriteTable<'txn> = Table<'txn, &'static [u8], &'static [u8]>;

pub(super) fn definition(name: &str) -> TableDefinition<'_, &'static [u8], &'static [u8]> {
    TableDefinition::new(name)
}

/// The first rows of `range` in a table, see [`Engine::page`].
pub(super) fn page_of(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    range: &KeyRange,
    rows: usize,
    bytes: usize,
) -> Result<Rows, EngineError> {
    let mut page = Rows::new();
    if is_empty_range(range) {
        return Ok(page);
    }
    let found = table.range(bounds(range)).map_err(|error| storage_error(&error))?;
    let mut size = 0usize;
    for row in found.take(rows) {
        let (key, value) = row.map_err(|error| storage_error(&error))?;
        // redb does not verify its checksums on every read. If a damaged key were out of order, a
        // caller that continues after it could loop forever.
        let is_next = match page.last() {
            Some((last, _)) => last.as_ref() < key.value(),
            None => starts_with(range, key.value()),
        };
        if !is_next {
            return Err(EngineError::Damaged("keys are not in order".to_owned()));
        }
        size = size.saturating_add(key.value().len() + value.value().len());
        if !page.is_empty() && size > bytes {
            break;
        }
        let copy = Bytes::copy_from_slice;
        page.push((copy(key.value()), copy(value.value())));
    }
    Ok(page)
}

/// See [`Engine::last_rows`](crate::engine::Engine::last_rows).
pub(super) fn last_rows_of(
    table: &ReadTable,
    range: &KeyRange,
    rows: usize,
) -> Result<Rows, EngineError> {
    let mut page = Rows::new();
    if is_empty_range(range) {
        return Ok(page);
    }
    let found = table.range(bounds(range)).map_err(|error| storage_error(&error))?;
    for row in found.rev().take(rows) {
        let (key, value) = row.map_err(|error| storage_error(&error))?;
        let key = key.value().to_vec();
        if !range.contains(&key) || page.last().is_some_and(|(last, _)| *last <= key) {
            return Err(EngineError::Damaged("keys are not in order".to_owned()));
        }
        page.push((key.into(), Bytes::copy_from_slice(value.value())));
    }
    Ok(page)
}

/// True if `key` is not before the start of `range`.
fn starts_with(range: &KeyRange, key: &[u8]) -> bool {
    match &range.0 {
        Bound::Included(from) => from.as_slice() <= key,
        Bound::Excluded(from) => from.as_slice() < key,
        Bound::Unbounded => true,
    }
}

pub(super) fn value_of(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    key: &[u8],
) -> Result<Option<Bytes>, EngineError> {
    let value = table.get(key).map_err(|error| storage_error(&error))?;
    Ok(value.map(|value| Bytes::copy_from_slice(value.value())))
}

pub(super) fn rows_of(table: &impl ReadableTableMetadata) -> Result<u64, EngineError> {
    table.len().map_err(|error| storage_error(&error))
}

fn bounds(range: &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (range.0.as_ref().map(Vec::as_slice), range.1.as_ref().map(Vec::as_slice))
}

pub(super) fn no_table() -> EngineError {
    EngineError::Damaged("no such table".to_owned())
}

/// All tables in one transaction.
pub(super) struct OpenTables<T> {
    pub(super) tables: Vec<T>,
    /// The changes so far, if a copy of the file needs them.
    pub(super) changes: Option<Vec<Change>>,
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Snapshot for OpenTables<T> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        value_of(self.tables.get(table.0).ok_or_else(no_table)?, key)
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        page_of(self.tables.get(table.0).ok_or_else(no_table)?, &range, rows, bytes)
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        rows_of(self.tables.get(table.0).ok_or_else(no_table)?)
    }
}

impl OpenTables<WriteTable<'_>> {
    fn note(&mut self, change: impl FnOnce() -> Change) {
        if let Some(changes) = &mut self.changes {
            changes.push(change());
        }
    }
}

impl Tables for OpenTables<WriteTable<'_>> {
    fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.note(|| Change::Row(table, key.to_vec(), Some(value.to_vec())));
        put(self.tables.get_mut(table.0).ok_or_else(no_table)?, key, value)
    }

    fn insert_run(&mut self, table: TableId, rows: &[(&[u8], &[u8])]) -> Result<(), EngineError> {
        for (key, value) in rows {
            self.note(|| Change::Row(table, key.to_vec(), Some(value.to_vec())));
        }
        insert_run(self.tables.get_mut(table.0).ok_or_else(no_table)?, rows)
    }

    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), EngineError> {
        self.note(|| Change::Row(table, key.to_vec(), None));
        remove(self.tables.get_mut(table.0).ok_or_else(no_table)?, key)
    }

    fn remove_range(&mut self, table: TableId, range: KeyRange) -> Result<(), EngineError> {
        self.note(|| Change::Range(table, range.clone()));
        remove_range(self.tables.get_mut(table.0).ok_or_else(no_table)?, &range)
    }
}

fn put(table: &mut WriteTable<'_>, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
    let old = table.insert(key, value).map_err(|error| storage_error(&error))?;
    let before = old.map_or(0, |old| old.value().len());
    // redb merges nearly empty leaves only at removals. Without this a tombstone keeps a page.
    if before >= 2 * value.len() + SHRINK_BYTES_MIN {
        remove(table, key)?;
        table.insert(key, value).map_err(|error| storage_error(&error))?;
    }
    Ok(())
}

/// See [`Tables::insert_run`]. The rows fill their pages; one by one they would fill half.
pub(super) fn insert_run(
    table: &mut WriteTable<'_>,
    rows: &[(impl AsRef<[u8]>, impl AsRef<[u8]>)],
) -> Result<(), EngineError> {
    let Some((first, _)) = rows.first() else { return Ok(()) };
    let gap = table.lower_bound_mut(Bound::Included(first.as_ref()));
    let mut gap = gap.map_err(|error| storage_error(&error))?;
    for (key, value) in rows {
        gap.insert_before(key.as_ref(), value.as_ref()).map_err(|error| match error {
            redb::CursorError::Storage(error) => storage_error(&error),
            other => EngineError::Damaged(other.to_string()),
        })?;
    }
    gap.close().map_err(|error| storage_error(&error))
}

fn remove(table: &mut WriteTable<'_>, key: &[u8]) -> Result<(), EngineError> {
    table.remove(key).map(drop).map_err(|error| storage_error(&error))
}

pub(super) fn remove_range(
    table: &mut WriteTable<'_>,
    range: &KeyRange,
) -> Result<(), EngineError> {
    if is_empty_range(range) {
        return Ok(());
    }
    table.retain_in(bounds(range), |_, _| false).map_err(|error| storage_error(&error))
}

/// A change of a table.
pub(super) enum Change {
    /// A key with its new value, or with `None` if it is removed.
    Row(TableId, Vec<u8>, Option<Vec<u8>>),
    /// Removed keys.
    Range(TableId, KeyRange),
}

impl Change {
    pub(super) fn table(&self) -> TableId {
        match self {
            Self::Row(table, ..) | Self::Range(table, _) => *table,
        }
    }

    /// `None` for a range.
    pub(super) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Row(_, key, _) => Some(key),
            Self::Range(..) => None,
        }
    }

    /// Estimated bytes of the pages that it writes.
    pub(super) fn page_bytes(&self) -> u64 {
        match self {
            Self::Row(_, _, Some(value)) => STORE_PAGE_BYTES.max(value.len() as u64),
            Self::Row(..) | Self::Range(..) => STORE_PAGE_BYTES,
        }
    }

    pub(super) fn apply(&self, table: &mut WriteTable<'_>) -> Result<(), EngineError> {
        match self {
            Self::Row(_, key, Some(value)) => put(table, key, value),
            Self::Row(_, key, None) => remove(table, key),
            Self::Range(_, range) => remove_range(table, range),
        }
    }
}
