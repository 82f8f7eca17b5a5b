//! Rebuilds the memtable from the log.
//!
//! The file that was written last becomes the current generation, and the other file the previous
//! one, whose checkpoint was interrupted. That is the state before the crash. So the limits of the
//! memtable and of the log hold across any number of crashes.
//!
//! Invariant: a replay keeps no more rows in memory than a running engine with this budget may. A log
//! with more, which a process with more memory has written, goes into the main file in parts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use service_kit::readiness::report_activity;

use super::super::error::EngineError;
use super::super::files::{COMPLETE_KEY, META, NAMES};
use super::super::readers::read_ahead;
use super::checkpoint::{Next, Position};
use super::frame::Change;
use super::log::{Log, SEGMENTS, Span, Tip};
use super::memtable::{Changes, Generation, Memtable, RowKey, change};
use super::{LoggedEngine, counts};
use crate::engine::{Acceptance, Engine, TableId};
use crate::limits::{CHECKPOINT_AHEAD_ROWS, CHECKPOINT_READERS};

/// The changes that only the log has.
pub(super) struct Replayed {
    pub(super) memtable: Memtable,
    /// Their frames, if they do not fit into memory. The memtable then lacks some.
    pub(super) too_large: Option<Vec<Span>>,
    /// True if the log has unreadable blocks that may have frames, but is not needed.
    pub(super) is_unreadable: bool,
}

fn add(generation: &mut Generation, changes: Vec<Change>) {
    for (table, key, to) in changes {
        // A slice would keep the whole buffer of the read in memory.
        generation.set(table, RowKey::of(&key), to.as_deref().map(Bytes::copy_from_slice));
    }
}

impl LoggedEngine {
    /// Reads `log`, which the main file has up to `position`. Fails unless the result meets `acceptance`.
    pub(super) fn replay(
        &self,
        log: &mut Log,
        position: Position,
        tip: Option<Tip>,
        acceptance: Option<Acceptance<'_>>,
    ) -> Result<Replayed, EngineError> {
        let mut files: [_; SEGMENTS] = std::array::from_fn(|_| Generation::new(self.tables));
        let mut counted: [_; SEGMENTS] = Default::default();
        let mut is_needed = !position.is_closed;
        let mut fits = true;
        let read = log.read(tip, &mut |file, frame| {
            is_needed = true;
            fits &= files[file].memory(self.budget.carry_bytes) <= self.budget.memory_max();
            if fits {
                let changes = frame.changes()?;
                counted[file] = changes.last().and_then(|last| counts::read(last, self.tables));
                add(&mut files[file], changes);
            } else if let Some(Acceptance { table, .. }) = acceptance {
                let mut changes = frame.changes()?;
                changes.retain(|change| change.0 == table);
                add(&mut files[file], changes);
            }
            Ok(())
        });
        let is_unreadable = !is_needed && matches!(read, Err(EngineError::Unreadable(_)));
        let spans = if is_unreadable { Vec::new() } else { read? };
        if log.has_blank_file() && position.has_frames(&self.base, TableId(self.tables))? {
            return Err(EngineError::Damaged("a file of its commit log reads as blank".to_owned()));
        }
        let current = log.current();
        files.swap(0, current);
        let [new, old] = files;
        let old = log.needs_other_file().then_some(old);
        let mut memtable = Memtable::new(self.next_generation(), new, old);
        memtable.rows = match counted[current].take() {
            Some(rows) => rows,
            // The short log of an earlier release has no numbers.
            None if fits => {
                let count = |table| self.count_rows(&memtable, TableId(table));
                (0..self.tables).map(count).collect::<Result<_, _>>()?
            }
            None => self.stored_rows()?,
        };
        // Damage to the index must not fail the start. Its rebuild reports that.
        if fits && let Err(error) = self.recount_index(&mut memtable) {
            tracing::debug!(%error, "the rows of the key index could not be counted");
        }
        if let Some(Acceptance { check, .. }) = acceptance {
            // At a start nobody else reads.
            *self.recent_mut() = Some(memtable.clone());
            let checked = check(self);
            *self.recent_mut() = None;
            checked?;
        }
        let too_large = if fits { None } else { Some(spans) };
        Ok(Replayed { memtable, too_large, is_unreadable })
    }

    /// Writes the frames of `spans` into the main file, one memtable at a time. Each part advances
    /// the position, so a start that is interrupted has not worked in vain.
    pub(super) fn write_in_parts(&self, log: &Log, spans: &[Span]) -> Result<(), EngineError> {
        let mut part = Generation::new(self.tables);
        let mut written = 0.0;
        log.read_again(spans, |frame, read| {
            let position = Position { log: log.id, next: frame.number + 1, is_closed: false };
            add(&mut part, frame.changes()?);
            if part.memory(0) >= self.budget.memtable_bytes || position.next == log.next {
                let full = std::mem::replace(&mut part, Generation::new(self.tables));
                self.write_part(full.tables, position, written..read)?;
                written = read;
            }
            Ok(())
        })
    }

    /// Durably writes `changes`, which are this `part` of the log, unless the process stops.
    pub(super) fn write_part(
        &self,
        changes: Vec<Arc<Changes>>,
        position: Position,
        part: Range<f64>,
    ) -> Result<(), EngineError> {
        let between = |done: f64| {
            let percent = 100.0 * (part.start + done * (part.end - part.start));
            report_activity(format!("writing the commit log into the data file: {percent:.0} %"));
            if self.base.is_stopping() { Next::Abandon } else { Next::Hurry }
        };
        if between(0.0) == Next::Abandon {
            return Err(EngineError::Closed);
        }
        self.checkpoint_of(changes, position).run(between)
    }

    /// The number of rows of each table in the main file.
    pub(super) fn stored_rows(&self) -> Result<Vec<u64>, EngineError> {
        (0..self.tables).map(|table| self.base.rows(TableId(table))).collect()
    }

    /// Counts the rows of `table` by looking up each changed one.
    fn count_rows(&self, memtable: &Memtable, table: TableId) -> Result<u64, EngineError> {
        let mut newest = BTreeMap::new();
        for (row, to) in memtable.layers(table).flatten() {
            newest.entry(row).or_insert(to);
        }
        let mut count = self.base.rows(table)? + newest.values().copied().flatten().count() as u64;
        let keys: Vec<_> = newest.keys().map(|row| (table, row.key.as_ref())).collect();
        for part in keys.chunks(CHECKPOINT_AHEAD_ROWS) {
            read_ahead(self.base.as_ref(), part, CHECKPOINT_READERS);
            for (_, key) in part {
                count = count.saturating_sub(self.base.get(table, key)?.is_some().into());
            }
        }
        Ok(count)
    }

    /// Corrects the numbers of rows unless the key index is complete. The log may then have lost
    /// [carried](super::carry) rows that its last frame has counted.
    fn recount_index(&self, memtable: &mut Memtable) -> Result<(), EngineError> {
        let note = match change(memtable.layers(META), &RowKey::of(COMPLETE_KEY)) {
            Some(to) => to.clone(),
            None => self.base.get(META, COMPLETE_KEY)?,
        };
        for table in [NAMES, META].into_iter().filter(|it| note.is_none() && it.0 < self.tables) {
            memtable.rows[table.0] = self.count_rows(memtable, table)?;
        }
        Ok(())
    }
}
