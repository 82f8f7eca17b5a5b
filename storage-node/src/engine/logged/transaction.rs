//! A write transaction. Others see its changes only after the engine has applied them.

use std::cell::RefCell;
use std::ops::Bound;

use bytes::Bytes;

use super::super::error::EngineError;
use super::super::redb_engine::RedbEngine;
use super::frame::FrameBuffer;
use super::memtable::{Changes, Memtable, Over, Row, RowKey, change, changes, page};
use crate::engine::{Engine, KeyRange, Newest, Rows, Snapshot, TableId, Tables};
use crate::limits::{SCAN_BYTES_MAX, SCAN_ROWS_MAX};

/// Changes over a memtable that nobody else changes meanwhile.
pub(super) struct Transaction<'a> {
    base: &'a RedbEngine,
    memtable: &'a Memtable,
    /// The frame for the log. It gets the same changes, in order.
    frame: &'a mut FrameBuffer,
    /// Changes by table.
    pub(super) changes: Vec<Changes>,
    pub(super) rows: Vec<u64>,
    /// The row that was read last, and true if it exists. Usually it is written next.
    seen: RefCell<Option<(TableId, RowKey, bool)>>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(
        base: &'a RedbEngine,
        memtable: &'a Memtable,
        frame: &'a mut FrameBuffer,
    ) -> Self {
        let (changes, rows) = (vec![Changes::new(); memtable.rows.len()], memtable.rows.clone());
        Self { base, memtable, frame, changes, rows, seen: RefCell::default() }
    }

    fn layers(&self, table: TableId) -> impl Iterator<Item = &Changes> {
        self.changes.get(table.0).into_iter().chain(self.memtable.layers(table))
    }

    fn find(&self, table: TableId, key: &RowKey) -> Result<Option<Bytes>, EngineError> {
        change(self.layers(table), key)
            .map_or_else(|| self.base.get(table, &key.key), |to| Ok(to.clone()))
    }

    /// Sets the value of `key`, or removes the key.
    fn set(&mut self, table: TableId, key: &[u8], to: Option<Bytes>) -> Result<(), EngineError> {
        let (key, was_there) = match self.seen.take() {
            Some((of, seen, was_there)) if of == table && seen.key == key => (seen, was_there),
            _ => {
                let key = RowKey::of(key);
                let found = self.find(table, &key)?;
                (key, found.is_some())
            }
        };
        self.write(table, key, was_there, to)
    }

    /// As [`Self::set`], if the caller knows that the row exists (`was_there`) or not.
    fn write(
        &mut self,
        table: TableId,
        key: RowKey,
        was_there: bool,
        to: Option<Bytes>,
    ) -> Result<(), EngineError> {
        self.frame.add(table, &key.key, to.as_deref())?;
        if let Some(rows) = self.rows.get_mut(table.0) {
            // In a damaged file the number of rows may be wrong.
            *rows = (*rows + u64::from(to.is_some())).saturating_sub(u64::from(was_there));
        }
        if let Some(changes) = self.changes.get_mut(table.0) {
            changes.insert(key, to);
        }
        Ok(())
    }
}

impl Snapshot for Transaction<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let key = RowKey::of(key);
        let value = self.find(table, &key)?;
        self.seen.replace(Some((table, key, value.is_some())));
        Ok(value)
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        page(self, &Newest(self.base), table, range, rows, bytes)
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        let no_table = || EngineError::Damaged("no such table".to_owned());
        self.rows.get(table.0).copied().ok_or_else(no_table)
    }
}

impl Over for Transaction<'_> {
    fn changes(
        &self,
        table: TableId,
        range: &KeyRange,
        rows: usize,
        with_removals: bool,
    ) -> Result<Vec<Row>, EngineError> {
        Ok(changes(&self.layers(table).collect::<Vec<_>>(), range, rows, with_removals))
    }
}

impl Tables for Transaction<'_> {
    fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.put_owned(table, key, Bytes::copy_from_slice(value))
    }

    fn put_owned(&mut self, table: TableId, key: &[u8], value: Bytes) -> Result<(), EngineError> {
        self.set(table, key, Some(value))
    }

    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        // The row that was read last may be this one.
        self.seen.take();
        self.write(table, RowKey::of(key), false, Some(Bytes::copy_from_slice(value)))
    }

    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        to: Option<&[u8]>,
    ) -> Result<(), EngineError> {
        self.seen.take();
        self.write(table, RowKey::of(key), true, to.map(Bytes::copy_from_slice))
    }

    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), EngineError> {
        self.set(table, key, None)
    }

    fn remove_range(&mut self, table: TableId, range: KeyRange) -> Result<(), EngineError> {
        // The row that was read last may be in the range.
        self.seen.take();
        let (mut from, to) = range;
        loop {
            let rows = self.page(table, (from, to.clone()), SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
            let Some((last, _)) = rows.last() else { return Ok(()) };
            from = Bound::Excluded(last.to_vec());
            for (key, _) in rows {
                self.write(table, RowKey::new(key), true, None)?;
            }
        }
    }
}
