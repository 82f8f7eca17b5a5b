//! Carries the changes of the key index across checkpoints.
//!
//! Names arrive in random order, and a generation has fewer of them than the index has leaves. So a
//! checkpoint would rewrite a leaf for each name. Instead, the changes stay in the memtable, and are
//! logged again in the next generation. The checkpoint gets only the excess over a budget, taken at a
//! cursor that goes round the keys. The changes there have gathered longest, so many share a leaf.
//!
//! Logging them at once would pause the writes for tens of milliseconds. So each commit of the new generation
//! is followed by a slice of them, and the checkpoint starts after the last slice.
//!
//! Invariant: a checkpoint starts only when the new generation has synced each carried row, or a later
//! change of it. A carried row never follows a later change. These are ordinary frames, and a replay treats
//! them like any other.
//!
//! Invariant: the main file says that the index is complete only if it lacks no carried row. So the
//! checkpoint removes that note, and no frame before the last slice restores it. If damage takes the end of
//! the log, the index is counted and built again.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::super::error::EngineError;
use super::super::files::{COMPLETE_KEY, META, NAMES};
use super::LoggedEngine;
use super::journal::Journal;
use super::memtable::{Changes, Memtable, RowKey, Size, change};
use crate::engine::Engine;
use crate::limits::{CARRY_SLICES, CARRY_TIMES_COMMIT, COMMIT_BYTES_MAX};

/// Changes of the key index from earlier generations. Writes leave them alone, so a snapshot of the
/// memtable does not make the next write copy them.
#[derive(Debug, Clone, Default)]
pub(super) struct Carried {
    pub(super) rows: Arc<Changes>,
    pub(super) size: Size,
    /// The last row that was given to a checkpoint.
    cursor: Option<RowKey>,
}

impl Carried {
    /// Takes the `newer` changes. Returns those that must be written, so that the others need at most
    /// `bytes` of memory.
    pub(super) fn exchange(&mut self, newer: Changes, bytes: u64) -> Changes {
        let rows = Arc::make_mut(&mut self.rows);
        for (row, to) in newer {
            self.size.insert(rows, row, to);
        }
        if bytes == 0 {
            self.size = Size::default();
            return std::mem::take(rows);
        }
        let mut written = Changes::new();
        while self.size.memory > bytes {
            let after = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
            let mut next = rows.extract_if((after, Bound::Unbounded), |_, _| true);
            while self.size.memory > bytes
                && let Some((row, to)) = next.next()
            {
                self.size -= Size::of_row(row.key.len(), to.as_ref());
                self.cursor = Some(row.clone());
                written.insert(row, to);
            }
        }
        written
    }
}

/// A checkpoint that waits until the carried rows have been logged again.
#[derive(Debug)]
pub(super) struct Carrying {
    /// The start of the next slice.
    from: Bound<RowKey>,
    /// The time over which the checkpoint is spread.
    time: Duration,
}

impl LoggedEngine {
    /// Begins a generation of the memtable, and a checkpoint that is spread over `time`. That leaves out up
    /// to `bytes` of the key index's changes.
    pub(super) fn turn_memtable(&self, journal: &mut Journal, bytes: u64, time: Duration) {
        let carry = |bytes| self.recent_mut().iter_mut().for_each(|memtable| memtable.carry(bytes));
        carry(bytes);
        let mut note = None;
        if self.with(|memtable| Ok(memtable.carried.rows.is_empty())) == Ok(false) {
            match self.get(META, COMPLETE_KEY) {
                Ok(stored) => note = stored,
                Err(_) => carry(0),
            }
        }
        if let Some(memtable) = self.recent_mut().as_mut() {
            match note {
                Some(note) => memtable.turn_with_note(self.next_generation(), note),
                None => memtable.turn(self.next_generation()),
            }
        }
        journal.carrying = Some(Carrying { from: Bound::Unbounded, time });
        self.continue_carrying(journal, 0);
    }

    /// Logs the slice that follows a commit of `bytes`. After the last one it starts the checkpoint.
    pub(super) fn continue_carrying(&self, journal: &mut Journal, bytes: u64) {
        let Some(Carrying { from, time }) = journal.carrying.take() else { return };
        let least = self.budget.carry_bytes / CARRY_SLICES;
        let slice = least.saturating_add(bytes.saturating_mul(CARRY_TIMES_COMMIT));
        match self.with(|memtable| journal.append_carried(memtable, from, slice)) {
            Ok(Some(from)) => journal.carrying = Some(Carrying { from, time }),
            Ok(None) => self.spawn_checkpoint(journal, time),
            Err(error) => journal.log = Err(error),
        }
    }
}

impl Journal {
    /// Writes and syncs the carried rows `from` a key, until they take `bytes` of memory. Returns the start
    /// of the rest. If there is none, the note that the index is complete follows them.
    fn append_carried(
        &mut self,
        memtable: &Memtable,
        from: Bound<RowKey>,
        bytes: u64,
    ) -> Result<Option<Bound<RowKey>>, EngineError> {
        if memtable.carried.rows.is_empty() {
            return Ok(None);
        }
        let newest = |table, row| change(memtable.layers(table).take(1), row);
        let mut taken = 0;
        for (row, to) in memtable.carried.rows.range((from, Bound::Unbounded)) {
            if taken > bytes {
                self.append(&memtable.rows)?;
                return Ok(Some(Bound::Included(row.clone())));
            }
            taken += Size::of_row(row.key.len(), to.as_ref()).memory;
            if newest(NAMES, row).is_none() {
                self.change_log(|_, frame| frame.add(NAMES, &row.key, to.as_deref()))?;
            }
            if self.frame.len() >= COMMIT_BYTES_MAX {
                self.append(&memtable.rows)?;
            }
        }
        let note = RowKey::of(COMPLETE_KEY);
        if let Some(to) = newest(META, &note) {
            self.change_log(|_, frame| frame.add(META, COMPLETE_KEY, to.as_deref()))?;
        }
        self.append(&memtable.rows).map(|()| None)
    }

    /// Leaves the note that the index is complete to the last slice, if a transaction with these `changes`
    /// has written it before that. Returns true if so.
    pub(super) fn postpone_note(&mut self, changes: &[Changes]) -> Result<bool, EngineError> {
        let has_note = |meta: &Changes| meta.contains_key(&RowKey::of(COMPLETE_KEY));
        if self.carrying.is_none() || !changes.get(META.0).is_some_and(has_note) {
            return Ok(false);
        }
        self.change_log(|_, frame| frame.add(META, COMPLETE_KEY, None)).map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::entropy::{Entropy, SplitMix};
    use simulation::strategy::count;

    use super::super::super::files::LOGGED_TABLES;
    use super::super::{Budget, SEGMENTS};
    use super::*;
    use crate::engine::memory::MemoryEngine;
    use crate::engine::test_disk::{FaultyDisk, places};
    use crate::engine::{Commit, Rows, TableId};

    const KIB: u64 = 1024;

    /// About 20 records fill the memtable, and about 190 names are carried.
    const BUDGET: Budget = Budget {
        memtable_bytes: 64 * KIB,
        excess_bytes: 64 * KIB,
        long_log_bytes: 512 * KIB,
        short_log_bytes: 32 * KIB,
        carry_bytes: 32 * KIB,
        stop_time: std::time::Duration::ZERO,
    };

    /// An engine that carries nothing, like that of release 0.9.0.
    const EARLIER: Budget = Budget { carry_bytes: 0, ..BUDGET };

    fn open(disk: &FaultyDisk, budget: Budget) -> LoggedEngine {
        disk.open_logged(LOGGED_TABLES, budget).unwrap()
    }

    /// Writes a record, and changes three names. The same `seed` gives the same changes.
    fn change(engine: &dyn Engine, seed: u64) -> Result<(), EngineError> {
        let mut random = SplitMix::new(seed);
        engine.transact(Commit::Durable, &mut |tables| {
            let mut name = || random.below(600).to_be_bytes();
            tables.put(TableId(0), &name(), &[0; 3_000])?;
            tables.remove(NAMES, &name())?;
            tables.put(NAMES, &name(), &seed.to_be_bytes())?;
            tables.put(NAMES, &name(), &seed.to_be_bytes())
        })
    }

    fn names(engine: &dyn Engine) -> (u64, Rows) {
        let all = (Bound::Unbounded, Bound::Unbounded);
        (engine.rows(NAMES).unwrap(), engine.page(NAMES, all, usize::MAX, usize::MAX).unwrap())
    }

    fn carried(engine: &LoggedEngine) -> Carried {
        engine.with(|memtable| Ok(memtable.carried.clone())).unwrap()
    }

    #[test]
    fn the_excess_is_taken_in_turn_from_all_keys() {
        let rows = |keys: &[u8]| keys.iter().map(|key| (RowKey::of(&[*key]), None)).collect();
        let three = 3 * Size::of_row(1, None).memory;
        let mut carried = Carried::default();
        assert_eq!(carried.exchange(rows(&[2, 4, 6]), three), rows(&[]));
        assert_eq!(carried.exchange(rows(&[3, 4, 8]), three), rows(&[2, 3]));
        assert_eq!(carried.exchange(rows(&[1, 2]), three), rows(&[4, 6]));
        assert_eq!(carried.exchange(rows(&[3, 5]), three), rows(&[8, 1]));
        assert_eq!(carried.exchange(rows(&[]), 0), rows(&[2, 3, 5]));
        assert_eq!(carried.size.memory, 0);
    }

    #[test]
    fn names_wait_for_a_flush_or_for_a_generation_that_changes_none() {
        let ends: [fn(&LoggedEngine); 3] = [
            |engine| engine.flush().unwrap(),
            |engine| engine.checkpoint().unwrap(),
            |engine| engine.close_by(None).unwrap(),
        ];
        for end in ends {
            let disk = FaultyDisk::default();
            let engine = open(&disk, BUDGET);
            (0..50).for_each(|seed| change(&engine, seed).unwrap());
            engine.checkpoint().unwrap();
            let expected = names(&engine);
            assert_eq!(engine.base.rows(TableId(0)), engine.rows(TableId(0)));
            assert!(engine.base.rows(NAMES) == Ok(0) && expected.0 > 50);
            end(&engine);
            assert_eq!(engine.unflushed(), 0);
            disk.lose_power(&mut SplitMix::new(1));
            assert!(names(&disk.open_alone(LOGGED_TABLES).unwrap()) == expected);
        }
    }

    #[test]
    fn the_index_is_not_complete_if_the_log_has_lost_carried_names() {
        const NAME: &[u8] = b"a carried name";
        for is_damaged in [false, true] {
            let disk = FaultyDisk::default();
            let engine = open(&disk, BUDGET);
            let write = &mut |tables: &mut dyn crate::engine::Tables| {
                tables.put(META, COMPLETE_KEY, b"complete")?;
                tables.put(NAMES, NAME, b"alive")
            };
            engine.transact(Commit::Durable, write).unwrap();
            engine.checkpoint().unwrap();
            engine.base.transact(Commit::Durable, &mut |_| Ok(())).unwrap();
            assert!(engine.get(META, COMPLETE_KEY).unwrap().is_some());
            assert_eq!(engine.rows(META), Ok(1));
            let current = engine.journal().log.as_ref().unwrap().current();
            disk.lose_power(&mut SplitMix::new(1));
            drop(engine);
            if is_damaged {
                disk.change_log(current, |log| {
                    let last = *places(log, NAME).last().unwrap();
                    log[last] ^= 1;
                });
            }
            let engine = open(&disk, BUDGET);
            assert_eq!(engine.get(NAMES, NAME).unwrap().is_none(), is_damaged);
            assert_eq!(engine.get(META, COMPLETE_KEY).unwrap().is_none(), is_damaged);
        }
    }

    /// An engine with a complete index, whose checkpoint waits for most of the carried names.
    fn carrying(disk: &FaultyDisk) -> LoggedEngine {
        let engine = open(disk, BUDGET);
        write_note(&engine, b"first");
        for seed in 0.. {
            change(&engine, seed).unwrap();
            if engine.journal().carrying.is_some() && carried(&engine).size.memory > 30 * KIB {
                break;
            }
        }
        engine
    }

    fn write_note(engine: &LoggedEngine, note: &[u8]) {
        engine.transact(Commit::Durable, &mut |it| it.put(META, COMPLETE_KEY, note)).unwrap();
    }

    /// Loses the power once the checkpoint is durable, and returns the next engine.
    fn restarted(engine: LoggedEngine, disk: &FaultyDisk) -> LoggedEngine {
        engine.end_checkpoint(&mut engine.journal(), true);
        engine.base.transact(Commit::Durable, &mut |_| Ok(())).unwrap();
        disk.lose_power(&mut SplitMix::new(1));
        drop(engine);
        open(disk, BUDGET)
    }

    #[test]
    fn a_carried_name_does_not_undo_a_change_between_the_slices() {
        let disk = FaultyDisk::default();
        let engine = carrying(&disk);
        let rows = carried(&engine).rows;
        let mut live = rows.iter().rev().filter(|(_, to)| to.is_some());
        let mut commits = 0;
        while engine.journal().carrying.is_some() {
            assert!(engine.journal().checkpoint.is_none());
            let (row, _) = live.next().unwrap();
            engine.transact(Commit::Durable, &mut |it| it.remove(NAMES, &row.key)).unwrap();
            commits += 1;
        }
        assert!((2..=CARRY_SLICES).contains(&commits), "{commits}");
        let expected = names(&engine);
        let engine = restarted(engine, &disk);
        assert!(names(&engine) == expected);
        assert_eq!(engine.get(META, COMPLETE_KEY).unwrap().unwrap(), "first");
    }

    #[test]
    fn a_note_between_the_slices_is_logged_after_the_last_one() {
        const NOTE: &[u8] = b"the second note";
        for is_damaged in [false, true] {
            let disk = FaultyDisk::default();
            let engine = carrying(&disk);
            write_note(&engine, NOTE);
            assert!(engine.journal().carrying.is_none());
            let current = engine.journal().log.as_ref().unwrap().current();
            if is_damaged {
                disk.change_log(current, |log| {
                    let last = *places(log, NOTE).last().unwrap();
                    log[last] ^= 1;
                });
            }
            let engine = restarted(engine, &disk);
            let note = engine.get(META, COMPLETE_KEY).unwrap();
            assert_eq!(note.as_deref(), (!is_damaged).then_some(NOTE));
            let (counted, listed) = names(&engine);
            assert_eq!(counted, listed.len() as u64, "a rebuild goes by this number");
            assert_eq!(engine.rows(META), Ok(note.is_some().into()));
        }
    }

    #[test]
    fn a_flush_does_not_wait_for_the_commits_that_would_carry_the_rest() {
        let engine = carrying(&FaultyDisk::default());
        engine.flush().unwrap();
        assert_eq!(engine.unflushed(), 0);
    }

    #[test]
    fn nothing_is_carried_on_a_low_disk() {
        let engine = open(&FaultyDisk::default(), BUDGET);
        (0..50).for_each(|seed| change(&engine, seed).unwrap());
        engine.fit_log(0);
        engine.checkpoint().unwrap();
        assert_eq!(engine.unflushed(), 0);
    }

    #[test]
    fn an_emptied_log_has_no_carried_name() {
        let disk = FaultyDisk::default();
        let engine = open(&disk, BUDGET);
        engine.transact(Commit::Durable, &mut |it| it.remove(NAMES, b"a deleted name")).unwrap();
        engine.checkpoint().unwrap();
        change(&engine, 1).unwrap();
        engine.empty_log().unwrap();
        for file in 0..SEGMENTS {
            disk.change_log(file, |log| assert!(places(log, b"a deleted name").is_empty()));
        }
    }

    #[test]
    fn a_power_cut_at_any_point_leaves_exactly_the_committed_names() {
        let mut most = 0;
        for seed in 0..u64::from(count(8)) {
            let mut random = SplitMix::new(seed);
            let disk = FaultyDisk::default();
            disk.claim_length(if seed % 3 == 0 { 2 << 30 } else { 0 });
            let model = MemoryEngine::new(NAMES.0 + 1);
            let mut failed = None;
            for life in 0..30 {
                let engine = open(&disk, if random.chance(1, 6) { EARLIER } else { BUDGET });
                // The commit that failed may have happened.
                if let Some(changes) = failed.take().filter(|_| names(&engine) != names(&model)) {
                    change(&model, changes).unwrap();
                }
                assert!(names(&engine) == names(&model), "seed {seed}, life {life}");
                disk.fail_power_after(random.below(if life % 3 == 0 { 600 } else { 100 }));
                while failed.is_none() {
                    let changes = random.next_u64();
                    match change(&engine, changes) {
                        Ok(()) => change(&model, changes).unwrap(),
                        Err(_) => failed = Some(changes),
                    }
                    most = most.max(carried(&engine).size.memory);
                }
                disk.lose_power(&mut random);
            }
        }
        assert!((31 * KIB..=BUDGET.carry_bytes).contains(&most), "{most} bytes were carried");
    }
}
