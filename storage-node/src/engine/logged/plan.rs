//! Divides the changes of a checkpoint into commits.
//!
//! A change usually rewrites a page of its own. But a transfer brings *runs*: many new rows with no
//! stored row between them. A run is inserted at once, into full pages.
//!
//! Invariant: only its checkpoint changes the rows of the main file, so a gap that is found here is
//! still there in the commit.

use std::collections::btree_map;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::super::error::EngineError;
use super::super::redb_engine::RedbEngine;
use super::memtable::{Changes, RowKey};
use crate::engine::{Engine, TableId, Tables};
use crate::limits::{CHECKPOINT_RUN_PAUSE_ROWS, CHECKPOINT_RUN_ROWS_MIN, STORE_PAGE_BYTES};

/// The new value of a row, or `None` if it is removed.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) table: TableId,
    pub(super) key: &'a [u8],
    to: Option<&'a [u8]>,
}

impl Change<'_> {
    fn bytes(&self) -> u64 {
        (self.key.len() + self.to.map_or(0, <[u8]>::len)) as u64
    }
}

/// The changes of all tables, in order.
#[derive(Clone)]
pub(super) struct Rest<'a> {
    tables: &'a [Arc<Changes>],
    /// The number of tables that were begun, and the remaining rows of the last one.
    begun: usize,
    rows: btree_map::Iter<'a, RowKey, Option<Bytes>>,
}

impl<'a> Iterator for Rest<'a> {
    type Item = Change<'a>;

    fn next(&mut self) -> Option<Change<'a>> {
        loop {
            if let Some((row, to)) = self.rows.next() {
                let table = TableId(self.begun - 1);
                return Some(Change { table, key: &row.key, to: to.as_deref() });
            }
            self.rows = self.tables.get(self.begun)?.iter();
            self.begun += 1;
        }
    }
}

/// One write of a commit.
pub(super) enum Step<'a> {
    One(Change<'a>),
    Run(TableId, Vec<(&'a [u8], &'a [u8])>),
}

impl Step<'_> {
    /// Performs it, and returns its number of rows.
    pub(super) fn write(&self, tables: &mut dyn Tables) -> Result<usize, EngineError> {
        match *self {
            Self::One(Change { table, key, to: Some(to) }) => tables.put(table, key, to)?,
            Self::One(Change { table, key, to: None }) => tables.remove(table, key)?,
            Self::Run(table, ref rows) => tables.insert_run(table, rows)?,
        }
        Ok(if let Self::Run(_, rows) = self { rows.len() } else { 1 })
    }
}

/// One commit.
#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<Step<'a>>,
    pub(super) rows: usize,
    /// Estimated bytes of the pages that it writes.
    pub(super) bytes: u64,
}

/// Plans the commits of one checkpoint, each after the previous one has ended.
pub(super) struct Planner<'a> {
    base: &'a RedbEngine,
    rest: Rest<'a>,
    /// Rows until the next look for a run.
    pause: usize,
}

impl<'a> Planner<'a> {
    pub(super) fn new(base: &'a RedbEngine, tables: &'a [Arc<Changes>]) -> Self {
        Self { base, rest: Rest { tables, begun: 0, rows: btree_map::Iter::default() }, pause: 0 }
    }

    /// The changes that are not planned yet.
    pub(super) fn rest(&self) -> Rest<'a> {
        self.rest.clone()
    }

    /// The next commit, which ends after `bytes` of pages or `rows`.
    pub(super) fn plan(&mut self, bytes: u64, rows: u64) -> Result<Plan<'a>, EngineError> {
        let mut plan = Plan::default();
        while plan.bytes < bytes && (plan.rows as u64) < rows {
            if self.pause == 0 {
                let run = self.run(bytes - plan.bytes, rows - plan.rows as u64)?;
                if let Some(first) = run.first().filter(|_| run.len() >= CHECKPOINT_RUN_ROWS_MIN) {
                    self.rest.nth(run.len() - 1);
                    plan.rows += run.len();
                    plan.bytes += STORE_PAGE_BYTES + run.iter().map(Change::bytes).sum::<u64>();
                    let rows = run.iter().map(|it| (it.key, it.to.unwrap_or_default()));
                    plan.steps.push(Step::Run(first.table, rows.collect()));
                    continue;
                }
                self.pause = CHECKPOINT_RUN_PAUSE_ROWS;
            }
            let Some(change) = self.rest.next() else { break };
            self.pause -= 1;
            plan.rows += 1;
            plan.bytes += STORE_PAGE_BYTES.max(change.bytes());
            plan.steps.push(Step::One(change));
        }
        Ok(plan)
    }

    /// The next changes as far as they are new rows in one gap, up to about `bytes` or `rows`.
    fn run(&self, bytes: u64, rows: u64) -> Result<Vec<Change<'a>>, EngineError> {
        let Some(first) = self.rest().next() else { return Ok(Vec::new()) };
        let range = (Bound::Included(first.key.to_vec()), Bound::Unbounded);
        let stored = self.base.page(first.table, range, 1, 0)?.pop();
        let is_in_gap = |key: &[u8]| stored.as_ref().is_none_or(|(end, _)| key < end.as_ref());
        let (mut run, mut size) = (Vec::new(), 0);
        for change in self.rest() {
            let is_new =
                change.table == first.table && change.to.is_some() && is_in_gap(change.key);
            if !is_new || size >= bytes || run.len() as u64 >= rows {
                break;
            }
            size += change.bytes();
            run.push(change);
        }
        Ok(run)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::super::files::LOGGED_TABLES;
    use super::super::checkpoint::{Checkpoint, Next, Position};
    use super::*;
    use crate::engine::test_disk::FaultyDisk;

    fn base() -> Arc<RedbEngine> {
        Arc::new(FaultyDisk::default().open_alone(LOGGED_TABLES).unwrap())
    }

    /// A checkpoint of the same changes to the first two tables.
    fn write(base: &Arc<RedbEngine>, rows: &BTreeMap<u16, Option<Bytes>>, commit_bytes: u64) {
        let rows = rows.iter().map(|(key, to)| (RowKey::of(&key.to_be_bytes()), to.clone()));
        let mut changes = vec![Arc::<Changes>::default(); LOGGED_TABLES.len() - 1];
        changes[..2].fill(Arc::new(rows.collect()));
        let (base, position) = (Arc::clone(base), Position::new());
        let work = Checkpoint { base, changes, position, commit_bytes, ends_durably: true };
        work.run(|_| Next::Hurry).unwrap();
    }

    #[test]
    fn new_rows_in_one_gap_fill_their_pages() {
        let (base, value) = (base(), Some(Bytes::from(vec![1; 1_200])));
        // Rows at the very end of a table fill their pages in any case.
        write(&base, &(60_000..60_010).map(|key| (key, value.clone())).collect(), 1 << 20);
        write(&base, &(0..900).map(|key| (key, value.clone())).collect(), 1 << 20);
        let pages = base.usage(true, true).unwrap().used / STORE_PAGE_BYTES;
        assert!(pages < 2 * 900 * 2 / 5, "{pages} pages for three rows each");
    }

    proptest! {
        #![proptest_config(simulation::strategy::cases(48))]

        #[test]
        fn runs_between_other_changes_leave_the_same_rows(
            checkpoints in prop::collection::vec(
                prop::collection::vec((0..400u16, 1..60u16, prop::option::of(0..3_000usize)), 0..6),
                1..5,
            ),
            commit_bytes in 1..200_000u64,
        ) {
            let (base, mut model) = (base(), BTreeMap::new());
            for spans in checkpoints {
                let mut rows = BTreeMap::new();
                for (first, count, length) in spans {
                    let value = |key: u16| length.map(|length| vec![key as u8; length].into());
                    rows.extend((first..first + count).map(|key| (key, value(key))));
                }
                write(&base, &rows, commit_bytes);
                model.extend(rows);
            }
            let row = |(key, to): (u16, Option<Bytes>)| Some((key.to_be_bytes().to_vec().into(), to?));
            let expected: Vec<(Bytes, Bytes)> = model.into_iter().filter_map(row).collect();
            for table in [TableId(0), TableId(1)] {
                let all = (Bound::Unbounded, Bound::Unbounded);
                prop_assert!(base.page(table, all, usize::MAX, usize::MAX).unwrap() == expected);
                prop_assert_eq!(base.rows(table).unwrap(), expected.len() as u64);
            }
        }
    }
}
