//! The memtable: committed changes that are not in the main file yet, and reads of both together.
//!
//! Invariant: a checkpoint writes the changes of a generation only after the next generation has
//! begun. They stay here until the main file has all of them. So there are two ways to get a
//! consistent read:
//!
//! - Copy the memtable, then read the main file. This is consistent if the generation is still the
//!   same afterwards.
//! - Read the main file, then the memtable. This is consistent if no changes were dropped in
//!   between.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::{AddAssign, Bound, SubAssign};
use std::sync::Arc;

use bytes::Bytes;

use super::super::error::EngineError;
use super::super::files::{COMPLETE_KEY, META, NAMES};
use super::super::memory::is_empty_range;
use super::super::space::page_bytes_of_row;
use super::carry::Carried;
use crate::engine::{KeyRange, Rows, Snapshot, TableId};
use crate::limits::MEMTABLE_ROW_BYTES;

/// The key of a row. Its first bytes are stored inline. Most keys differ in them, and comparing the
/// rest costs another memory access.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowKey {
    /// The first 16 bytes, big-endian and padded with zeros, so that they sort like the keys.
    first: u128,
    pub(super) key: Bytes,
}

impl RowKey {
    pub(super) fn new(key: Bytes) -> Self {
        let mut first = [0; 16];
        let length = key.len().min(first.len());
        first[..length].copy_from_slice(&key[..length]);
        Self { first: u128::from_be_bytes(first), key }
    }

    pub(super) fn of(key: &[u8]) -> Self {
        Self::new(Bytes::copy_from_slice(key))
    }
}

/// The changed rows of a table: the new value, or `None` if the key is removed.
pub(super) type Changes = BTreeMap<RowKey, Option<Bytes>>;

/// Estimated bytes that changes take in memory, and as pages of the main file.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) memory: u64,
    pub(super) page_bytes: u64,
}

impl Size {
    pub(super) fn of_row(key_length: usize, to: Option<&Bytes>) -> Self {
        let length = key_length + to.map_or(0, Bytes::len);
        Self { memory: length as u64 + MEMTABLE_ROW_BYTES, page_bytes: page_bytes_of_row(length) }
    }

    /// Adds a change to `changes`, which have this size.
    pub(super) fn insert(&mut self, changes: &mut Changes, row: RowKey, to: Option<Bytes>) {
        let key_length = row.key.len();
        *self += Self::of_row(key_length, to.as_ref());
        if let Some(replaced) = changes.insert(row, to) {
            *self -= Self::of_row(key_length, replaced.as_ref());
        }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.memory += other.memory;
        self.page_bytes += other.page_bytes;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.memory -= other.memory;
        self.page_bytes -= other.page_bytes;
    }
}

/// The changes between the beginnings of two checkpoints.
#[derive(Debug, Clone)]
pub(super) struct Generation {
    pub(super) tables: Vec<Arc<Changes>>,
    /// The size of the changes of the key index, and that of the others.
    names: Size,
    others: Size,
    /// Number of rows by table that the main file has after its checkpoint, as far as that is known.
    final_rows: Vec<Option<u64>>,
}

impl Generation {
    pub(super) fn new(tables: usize) -> Self {
        let tables = (0..tables).map(|_| Arc::default()).collect();
        Self { tables, names: Size::default(), others: Size::default(), final_rows: Vec::new() }
    }

    /// Adds a change. The log may have changes of unknown tables, which are ignored.
    pub(super) fn set(&mut self, table: TableId, row: RowKey, to: Option<Bytes>) {
        let Some(changes) = self.tables.get_mut(table.0) else { return };
        let size = if table == NAMES { &mut self.names } else { &mut self.others };
        size.insert(Arc::make_mut(changes), row, to);
    }

    /// Bytes of memory that it takes. Changes of the key index count only beyond `carry_bytes`.
    pub(super) fn memory(&self, carry_bytes: u64) -> u64 {
        self.others.memory + self.names.memory.saturating_sub(carry_bytes)
    }

    /// Bytes by which its changes may make the main file grow.
    pub(super) fn page_bytes(&self) -> u64 {
        self.others.page_bytes + self.names.page_bytes
    }
}

/// The memtable. A copy is cheap, but the next change must then copy the current generation.
#[derive(Debug, Clone)]
pub(super) struct Memtable {
    /// Changes with every checkpoint and every opening.
    pub(super) generation: u64,
    new: Generation,
    /// Older than the current generation, and newer than the previous one.
    pub(super) carried: Carried,
    /// The previous generation, until the main file has it.
    pub(super) old: Option<Generation>,
    /// Number of rows by table, including those in the main file.
    pub(super) rows: Vec<u64>,
}

impl Memtable {
    /// A memtable whose `rows` are yet to be set.
    pub(super) fn new(generation: u64, new: Generation, old: Option<Generation>) -> Self {
        Self { generation, new, carried: Carried::default(), old, rows: Vec::new() }
    }

    /// Decides which changes of the key index are carried when this generation ends: up to `bytes` of
    /// memory, or none if it has changed no name. The others become part of the generation.
    pub(super) fn carry(&mut self, bytes: u64) {
        let Some(names) = self.new.tables.get_mut(NAMES.0) else { return };
        let bytes = if names.is_empty() { 0 } else { bytes };
        if bytes == 0 && self.carried.rows.is_empty() {
            return;
        }
        let written = self.carried.exchange(Arc::unwrap_or_clone(std::mem::take(names)), bytes);
        self.new.names = Size::default();
        for (row, to) in &written {
            self.new.names += Size::of_row(row.key.len(), to.as_ref());
        }
        *names = Arc::new(written);
    }

    /// Begins the next generation. The changes of this one are read until [`Self::forget_old`].
    pub(super) fn turn(&mut self, generation: u64) {
        self.generation = generation;
        let is_known = |table| ![NAMES.0, META.0].contains(&table) || self.carried.rows.is_empty();
        let rows = self.rows.iter().enumerate();
        self.new.final_rows = rows.map(|(table, rows)| is_known(table).then_some(*rows)).collect();
        self.old = Some(std::mem::replace(&mut self.new, Generation::new(self.rows.len())));
    }

    /// Does the same, and moves the `note` that the key index is complete into the next generation.
    pub(super) fn turn_with_note(&mut self, generation: u64, note: Bytes) {
        self.new.set(META, RowKey::of(COMPLETE_KEY), None);
        self.turn(generation);
        self.new.set(META, RowKey::of(COMPLETE_KEY), Some(note));
    }

    /// Drops the previous generation, after which the main file has `stored` rows. These correct
    /// numbers that damage has made wrong, which the log would otherwise pass from start to start.
    pub(super) fn forget_old(&mut self, stored: &[u64]) -> Option<Generation> {
        let old = self.old.take()?;
        for ((rows, stored), expected) in self.rows.iter_mut().zip(stored).zip(&old.final_rows) {
            *rows = rows.saturating_add(*stored).saturating_sub(expected.unwrap_or(*stored));
        }
        Some(old)
    }

    /// The newest change of each row, by table.
    pub(super) fn into_changes(mut self) -> Vec<Arc<Changes>> {
        self.carry(0);
        let Some(Generation { mut tables, .. }) = self.old else { return self.new.tables };
        for (all, newer) in tables.iter_mut().zip(self.new.tables) {
            Arc::make_mut(all).extend(Arc::unwrap_or_clone(newer));
        }
        tables
    }

    /// Bytes of memory that the current generation takes, beyond the `carry_bytes` of the key index.
    pub(super) fn memory(&self, carry_bytes: u64) -> u64 {
        self.new.memory(carry_bytes.saturating_sub(self.carried.size.memory))
    }

    /// Bytes by which the changes may make the main file grow.
    pub(super) fn page_bytes(&self) -> u64 {
        let old = self.old.as_ref().map_or(0, Generation::page_bytes);
        self.new.page_bytes() + self.carried.size.page_bytes + old
    }

    /// A value that differs if changes were dropped since. It may also differ without that.
    pub(super) fn mark(&self) -> (u64, bool) {
        (self.generation, self.old.is_none())
    }

    /// The changes of a table, the newest first.
    pub(super) fn layers(&self, table: TableId) -> impl Iterator<Item = &Changes> {
        let carried = (table == NAMES).then_some(&self.carried.rows);
        let old = self.old.as_ref().and_then(|old| old.tables.get(table.0));
        [self.new.tables.get(table.0), carried, old].into_iter().flatten().map(Arc::as_ref)
    }

    /// Applies the changes to `below`, which are the last `rows` of `range` in the main file. Returns the
    /// result, the greatest key first, and the key down to which it is complete: `None` for all of `range`.
    pub(super) fn last_rows(
        &self,
        table: TableId,
        range: &KeyRange,
        rows: usize,
        below: Rows,
    ) -> (Rows, Option<Bytes>) {
        let key = |key: &Vec<u8>| RowKey::of(key);
        let range = (range.0.as_ref().map(key), range.1.as_ref().map(key));
        let last_of = |layer: &Changes| -> Vec<Row> {
            let last = layer.range(range.clone()).rev().take(rows);
            last.map(|(row, to)| (row.key.clone(), to.clone())).collect()
        };
        let mut layers: Vec<_> = self.layers(table).map(last_of).collect();
        layers.push(below.into_iter().map(|(key, value)| (key, Some(value))).collect());
        let full = layers.iter().filter(|layer| layer.len() == rows);
        let least = full.filter_map(|layer| layer.last()).map(|(key, _)| key.clone()).max();
        let mut newest = BTreeMap::new();
        newest.extend(layers.into_iter().rev().flatten());
        let known = newest.into_iter().rev().take_while(|(key, _)| Some(key) >= least.as_ref());
        (known.filter_map(|(key, value)| Some((key, value?))).collect(), least)
    }

    /// Number of rows of a table.
    pub(super) fn rows_of(&self, table: TableId) -> Result<u64, EngineError> {
        let no_table = || EngineError::Damaged("no such table".to_owned());
        self.rows.get(table.0).copied().ok_or_else(no_table)
    }

    /// Takes over the changes of a transaction, after which the tables have so many `rows`.
    /// Returns the bytes of memory that this adds.
    pub(super) fn apply(&mut self, changes: Vec<Changes>, rows: Vec<u64>) -> u64 {
        let before = self.new.memory(0);
        for (table, changes) in changes.into_iter().enumerate() {
            changes.into_iter().for_each(|(row, to)| self.new.set(TableId(table), row, to));
        }
        self.rows = rows;
        self.new.memory(0).saturating_sub(before)
    }
}

/// The newest change of `key`; `None` if it is unchanged since the last checkpoint.
pub(super) fn change<'a>(
    mut layers: impl Iterator<Item = &'a Changes>,
    key: &RowKey,
) -> Option<&'a Option<Bytes>> {
    layers.find_map(|changes| changes.get(key))
}

/// A key with its value, or with `None` if the key is removed.
pub(super) type Row = (Bytes, Option<Bytes>);

/// A source of changes that hide rows of the main file.
pub(super) trait Over {
    /// The changes of a table in `range`, in order. Stops after `rows` changes that are not
    /// removals. Unless `with_removals`, it may omit those: a table that serves as a queue has many.
    fn changes(
        &self,
        table: TableId,
        range: &KeyRange,
        rows: usize,
        with_removals: bool,
    ) -> Result<Vec<Row>, EngineError>;
}

impl Over for Memtable {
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

/// As [`Over::changes`]. The first of `layers` is the newest.
pub(super) fn changes(
    layers: &[&Changes],
    range: &KeyRange,
    rows: usize,
    with_removals: bool,
) -> Vec<Row> {
    let key = |key: &Vec<u8>| RowKey::of(key);
    let range = (range.0.as_ref().map(key), range.1.as_ref().map(key));
    let mut merged: Box<dyn Iterator<Item = Row>> = Box::new(std::iter::empty());
    for (depth, layer) in layers.iter().rev().enumerate() {
        let may_hide = with_removals || depth > 0;
        let upper = layer.range(range.clone()).filter(move |(_, to)| may_hide || to.is_some());
        let upper = upper.map(|(row, to)| (row.key.clone(), to.clone()));
        merged = Box::new(Merged { upper: upper.peekable(), lower: merged.peekable() });
    }
    let mut left = rows;
    let mut found = Vec::new();
    while left > 0
        && let Some(row) = merged.next()
    {
        left -= usize::from(row.1.is_some());
        found.push(row);
    }
    found
}

/// The first rows of `range` in a table, with the changes of `over` applied to the rows of `below`;
/// see [`Snapshot::page`]. Reads `below` first.
pub(super) fn page(
    over: &dyn Over,
    below: &dyn Snapshot,
    table: TableId,
    range: KeyRange,
    rows: usize,
    bytes: usize,
) -> Result<Rows, EngineError> {
    let (mut from, to) = range;
    let (mut page, mut size) = (Rows::new(), 0usize);
    while page.len() < rows && !is_empty_range(&(from.clone(), to.clone())) {
        let (range, left) = ((from.clone(), to.clone()), rows - page.len());
        let found = below.page(table, range, left, bytes.saturating_sub(size))?;
        // There may be more rows after the last of these. The next round reads them.
        let last = found.last().map(|(key, _)| key.to_vec());
        let within = (from, last.clone().map_or(to.clone(), Bound::Included));
        let upper = over.changes(table, &within, left, !found.is_empty())?.into_iter().peekable();
        let lower = found.into_iter().map(|(key, value)| (key, Some(value))).peekable();
        for (key, value) in (Merged { upper, lower }) {
            let Some(value) = value else { continue };
            size = size.saturating_add(key.len() + value.len());
            if page.len() >= rows || (!page.is_empty() && size > bytes) {
                return Ok(page);
            }
            page.push((key, value));
        }
        match last {
            Some(last) if size < bytes || page.is_empty() => from = Bound::Excluded(last),
            _ => break,
        }
    }
    Ok(page)
}

/// Merges two sources in key order. A row of `upper` hides the row of `lower` with the same key.
struct Merged<U: Iterator, L: Iterator> {
    upper: Peekable<U>,
    lower: Peekable<L>,
}

impl<U: Iterator<Item = Row>, L: Iterator<Item = Row>> Iterator for Merged<U, L> {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        let Some((upper, _)) = self.upper.peek() else { return self.lower.next() };
        match self.lower.peek() {
            Some((lower, _)) if lower < upper => self.lower.next(),
            Some((lower, _)) if lower == upper => {
                self.lower.next();
                self.upper.next()
            }
            _ => self.upper.next(),
        }
    }
}
