//! Writes the changes of the commit log into the main file, with the position in the log that the
//! file has reached.
//!
//! A checkpoint takes several commits, in key order. redb reuses replaced pages only in the next
//! commit, and a nearly full disk has room for one small commit, but not for all changes at once.
//! Between two commits the main file is inconsistent. Readers do not see this: they look in memory
//! first. After a crash the next start replays the log.
//!
//! A durable commit saves redb's allocator state, which grows with the file. So in a large file most
//! commits are not durable, and neither are most checkpoints: the log keeps their changes until one
//! is. Log and pauses between durable commits grow with the file, so a write costs the same in any.
//!
//! A commit takes CPU and disk time from the requests. The replicas of an object have their
//! checkpoints at about the same time. So a checkpoint makes many short commits, with pauses
//! between them. Without the pauses it would determine the latency of the slowest requests.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dynamo_core::binary::{DecodeError, Reader, Writer};
use dynamo_core::entropy::Entropy;
use service_kit::disk::misses;
use service_kit::rng::OsEntropy;

use super::super::error::EngineError;
use super::super::files::NAMES;
use super::super::readers::read_ahead;
use super::super::redb_engine::RedbEngine;
use super::memtable::Changes;
use super::plan::{Change, Planner};
use super::window::window;
use crate::engine::{Commit, Engine, TableId, Tables};
use crate::limits::{
    CHECKPOINT_AHEAD_ROWS, CHECKPOINT_CALM_BYTES, CHECKPOINT_CALM_TIME, CHECKPOINT_HURRY_BYTES,
    CHECKPOINT_LAG, CHECKPOINT_READERS, CHECKPOINT_TIME_LEFT, SPACE_RESERVE_BYTES,
};

/// The version of the form of a [`Position`].
const POSITION_FORMAT: u8 = 1;

pub(super) const POSITION_KEY: &[u8] = b"position";

/// A copy of the position, if each file of the log had a frame at that time.
/// Earlier releases do not update it, so it counts only while it equals the position.
const FRAMES_KEY: &[u8] = b"has_frames";

/// The position in the commit log up to which the main file has all changes. Stored in the engine's
/// own table of the main file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// Identifies the log. Every main file has its own, so a log is never replayed into a newer
    /// file.
    pub(super) log: u64,
    /// The first frame that the main file does not have.
    pub(super) next: u64,
    /// True if the engine was closed with all changes in the main file, so that the log is not needed.
    pub(super) is_closed: bool,
}

impl Position {
    /// The start of a new log.
    pub(super) fn new() -> Self {
        Self { log: OsEntropy.next_u64(), next: 1, is_closed: true }
    }

    fn encode(self) -> Bytes {
        let mut writer = Writer::with_capacity(32);
        writer.u8(POSITION_FORMAT);
        writer.varint(self.log);
        writer.varint(self.next);
        writer.u8(u8::from(self.is_closed));
        let crc = crc32c::crc32c(writer.as_slice());
        writer.raw(&crc.to_be_bytes());
        writer.finish()
    }

    fn decode(stored: &Bytes) -> Result<Self, DecodeError> {
        let length = stored.len().checked_sub(4).ok_or(DecodeError::Truncated)?;
        if stored[length..] != crc32c::crc32c(&stored[..length]).to_be_bytes() {
            return Err(DecodeError::Checksum);
        }
        let mut reader = Reader::new(stored.slice(..length));
        let format = reader.u8()?;
        if format != POSITION_FORMAT {
            return Err(DecodeError::Version(format));
        }
        let (log, next) = (reader.varint()?, reader.varint()?);
        let is_closed = reader.u8()? != 0;
        reader.finish()?;
        Ok(Self { log, next, is_closed })
    }

    /// Stores the position in the engine's own `table`.
    pub(super) fn write(self, tables: &mut dyn Tables, table: TableId) -> Result<(), EngineError> {
        if self.is_closed {
            tables.remove(table, FRAMES_KEY)?;
        } else {
            tables.put(table, FRAMES_KEY, &self.encode())?;
        }
        tables.put(table, POSITION_KEY, &self.encode())
    }

    /// True if a blank file cannot be one of the log that was written.
    pub(super) fn has_frames(self, base: &RedbEngine, table: TableId) -> Result<bool, EngineError> {
        Ok(base.get(table, FRAMES_KEY)? == Some(self.encode()))
    }

    /// The position that a main file names; `None` if it has never had a log.
    pub(super) fn read(base: &RedbEngine, table: TableId) -> Result<Option<Self>, EngineError> {
        Self::of_row(base.get(table, POSITION_KEY)?)
    }

    pub(super) fn of_row(stored: Option<Bytes>) -> Result<Option<Self>, EngineError> {
        let position = stored.map(|stored| Self::decode(&stored)).transpose();
        position.map_err(|error| match error {
            DecodeError::Version(format) => EngineError::Format(format),
            error => {
                EngineError::Damaged(format!("the position of the log cannot be read: {error}"))
            }
        })
    }
}

/// How a checkpoint goes on after a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Continue,
    /// With fewer and longer syncs.
    Hurry,
    /// It ends with [`EngineError::Closed`]. The log still has its changes.
    Abandon,
}

impl Next {
    /// For a checkpoint that must end at `deadline`. A long sync would overrun it.
    pub(super) fn until(deadline: Instant) -> Self {
        if Instant::now() < deadline { Self::Continue } else { Self::Abandon }
    }
}

/// Changes on their way into the main file.
pub(super) struct Checkpoint {
    pub(super) base: Arc<RedbEngine>,
    /// Changes by table. The table after them is the engine's own.
    pub(super) changes: Vec<Arc<Changes>>,
    pub(super) position: Position,
    /// Bytes of pages that one commit may write.
    pub(super) commit_bytes: u64,
    /// True if the last commit must be durable, because the log is overwritten next.
    pub(super) ends_durably: bool,
}

impl Checkpoint {
    /// Returns the free pages to the disk if half of `room` is gone, and little is left. New pages
    /// may fill holes, while the replaced ones keep their blocks. Returns the room now.
    fn regain(&self, room: &mut u64) -> Result<u64, EngineError> {
        let left = self.base.room();
        if left >= (*room / 2).min(SPACE_RESERVE_BYTES) || !self.base.can_release() {
            return Ok(left);
        }
        self.base.release(&|| true)?;
        *room = self.base.room();
        Ok(*room)
    }

    /// Brings the pages of the next `rows` into the cache. Returns the number of these rows.
    fn read_ahead<'a>(&self, rows: impl Iterator<Item = Change<'a>>) -> usize {
        let next = rows.take(CHECKPOINT_AHEAD_ROWS).map(|change| (change.table, change.key));
        let next: Vec<_> = next.collect();
        read_ahead(self.base.as_ref(), &next, CHECKPOINT_READERS);
        next.len()
    }

    /// The fraction of the work that the first `done` rows are. The key index counts for at most half: carried
    /// names may be ten times as many as the other rows, but share their pages.
    fn fraction(&self, done: usize) -> f64 {
        let rows =
            |tables: usize| self.changes.iter().take(tables).map(|it| it.len()).sum::<usize>();
        let before = rows(NAMES.0);
        let names = rows(NAMES.0 + 1) - before;
        let others = rows(usize::MAX) - names;
        let weight = (others.max(1) as f64 / names as f64).min(1.0);
        let names_done = done.saturating_sub(before).min(names);
        let work = (done - names_done) as f64 + weight * names_done as f64;
        work / (others as f64 + weight * names as f64)
    }

    /// Writes the changes. Between two commits it calls `between` with the finished
    /// fraction. After an error the main file may have some of the changes.
    pub(super) fn run(&self, between: impl Fn(f64) -> Next) -> Result<(), EngineError> {
        let total: usize = self.changes.iter().map(|rows| rows.len()).sum();
        let (mut done, mut read_to, mut is_hurried) = (0usize, 0, false);
        let mut planner = Planner::new(&self.base, &self.changes);
        let (mut room, written) = (self.base.room(), self.base.written());
        // The rows until the next durable commit, if the room limits them.
        let mut left = window(room, 0, 0);
        loop {
            let (ahead, begun) = (planner.rest(), done);
            let plan = planner.plan(self.commit_bytes, left.unwrap_or(u64::MAX))?;
            let (count, planned) = (plan.rows, plan.bytes);
            let is_last = done + count == total;
            let work = &mut |tables: &mut dyn Tables| {
                for step in &plan.steps {
                    done += step.write(tables)?;
                    if misses::take().count > 0 && done > read_to {
                        read_to = done + self.read_ahead(ahead.clone().skip(done - begun));
                    }
                }
                if !is_last {
                    return Ok(());
                }
                self.position.write(tables, TableId(self.changes.len()))
            };
            left = left.map(|left| left - count as u64);
            if left == Some(0) || (is_last && (self.ends_durably || left.is_some())) {
                self.base.transact(Commit::Durable, work)?;
            } else {
                let least = if is_hurried && left.is_none() { CHECKPOINT_HURRY_BYTES } else { 0 };
                self.base.transact_paced(planned, least, work)?;
            }
            if is_last {
                return Ok(());
            }
            if left.is_none_or(|left| left == 0) {
                left = window(self.regain(&mut room)?, done as u64, self.base.written() - written);
            }
            is_hurried = match between(self.fraction(done)) {
                Next::Abandon => return Err(EngineError::Closed),
                next => next == Next::Hurry,
            };
        }
    }
}

/// A checkpoint on a thread of its own.
pub(super) struct Running {
    thread: JoinHandle<Result<(), EngineError>>,
    /// Dropped to end the pauses between commits.
    rests: Option<mpsc::Sender<Infallible>>,
    /// See [`Self::end_by`].
    deadline: Arc<OnceLock<Instant>>,
    /// The finished fraction after each commit, and the last one that was received.
    progress: mpsc::Receiver<f64>,
    done: f64,
    begun: Instant,
    /// Can be upgraded until the thread ends.
    pub(super) alive: Weak<()>,
}

impl Running {
    /// Starts `work`, spread over `time`.
    pub(super) fn start(mut work: Checkpoint, time: Duration) -> io::Result<Self> {
        if time >= CHECKPOINT_CALM_TIME {
            work.commit_bytes = work.commit_bytes.min(CHECKPOINT_CALM_BYTES);
        }
        let (rests, hurry) = mpsc::channel();
        let (report, progress) = mpsc::channel();
        let builder = std::thread::Builder::new().name("store-checkpoint".to_owned());
        let (life, begun) = (Arc::new(()), Instant::now());
        let alive = Arc::downgrade(&life);
        let deadline = Arc::new(OnceLock::new());
        let stop = Arc::clone(&deadline);
        let lag = if time < CHECKPOINT_CALM_TIME { Duration::ZERO } else { CHECKPOINT_LAG };
        let thread = builder.spawn(move || {
            let _life = life;
            work.run(|part| {
                // Fails if no caller waits for this checkpoint any more.
                report.send(part).ok();
                let due = time.mul_f64(part);
                let is_late = begun.elapsed() >= due + lag;
                let Err(ended) = hurry.recv_timeout(due.saturating_sub(begun.elapsed()));
                match stop.get() {
                    Some(deadline) => Next::until(*deadline),
                    None if is_late || ended == mpsc::RecvTimeoutError::Disconnected => Next::Hurry,
                    None => Next::Continue,
                }
            })
        })?;
        Ok(Self { thread, rests: Some(rests), deadline, progress, done: 0.0, begun, alive })
    }

    /// Makes it continue without pauses.
    pub(super) fn hurry(&mut self) {
        self.rests = None;
    }

    /// Makes it continue without pauses, and give up at `deadline`.
    pub(super) fn end_by(&mut self, deadline: Instant) {
        self.deadline.get_or_init(|| deadline);
        self.hurry();
    }

    /// Waits until the fraction `part` is written or the checkpoint has ended, at most for `time`.
    pub(super) fn wait_for(&mut self, part: f64, time: Duration) {
        let begun = Instant::now();
        while self.done < part
            && let Ok(done) = self.progress.recv_timeout(time.saturating_sub(begun.elapsed()))
        {
            self.done = done;
        }
    }

    /// The finished fraction.
    pub(super) fn done(&mut self) -> f64 {
        self.done = self.progress.try_iter().last().unwrap_or(self.done);
        self.done
    }

    /// The time that it may still take.
    pub(super) fn time_left(&mut self) -> Duration {
        let (least, most) = CHECKPOINT_TIME_LEFT.into_inner();
        self.begun.elapsed().mul_f64((1.0 / self.done() - 1.0).clamp(least, most))
    }

    /// True if [`Self::end`] returns at once.
    pub(super) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Waits until the checkpoint has ended.
    pub(super) fn end(mut self) -> Result<(), EngineError> {
        self.hurry();
        self.thread.join().unwrap_or_else(|_| {
            Err(EngineError::Damaged("the engine panicked at a checkpoint".to_owned()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::files::LOGGED_TABLES;
    use super::super::memtable::RowKey;
    use super::*;
    use crate::engine::test_disk::FaultyDisk;

    const COMMITS: u64 = 8;

    /// A checkpoint of [`COMMITS`] rows, each with a commit of its own.
    fn checkpoint() -> Checkpoint {
        let value = Some(Bytes::from_static(b"value"));
        let rows = (0..COMMITS).map(|row| (RowKey::of(&row.to_be_bytes()), value.clone()));
        let mut changes = vec![Arc::<Changes>::default(); LOGGED_TABLES.len() - 1];
        changes[0] = Arc::new(rows.collect());
        Checkpoint {
            base: Arc::new(FaultyDisk::default().open_alone(LOGGED_TABLES).unwrap()),
            changes,
            position: Position::new(),
            commit_bytes: 1,
            ends_durably: true,
        }
    }

    #[test]
    fn a_checkpoint_pauses_between_commits_until_it_is_hurried_or_awaited() {
        for hurry in [true, false] {
            check_rests(hurry);
        }
    }

    #[test]
    fn a_wait_ends_with_its_part_or_its_time_or_the_checkpoint() {
        let (work, hour) = (checkpoint(), Duration::from_secs(3600));
        let base = Arc::clone(&work.base);
        let rows = || base.rows(TableId(0)).unwrap();
        let mut running = Running::start(work, 100 * hour).unwrap();
        running.wait_for(1.0 / COMMITS as f64, hour);
        assert_eq!(rows(), 1, "its part");
        running.wait_for(0.5, Duration::from_millis(1));
        assert_eq!(rows(), 1, "its time");
        running.hurry();
        running.wait_for(2.0, hour);
        assert_eq!(rows(), COMMITS);
        running.end().unwrap();
    }

    #[test]
    fn many_names_leave_half_of_the_time_to_the_other_rows() {
        let rows = COMMITS as usize;
        for (names, of_records) in [(0, 1.0), (rows / 2, 2.0 / 3.0), (rows, 0.5), (16 * rows, 0.5)]
        {
            let mut work = checkpoint();
            let removals = (0..names).map(|row| (RowKey::of(&row.to_be_bytes()), None));
            work.changes[NAMES.0] = Arc::new(removals.collect());
            assert_eq!([rows, rows + names].map(|done| work.fraction(done)), [of_records, 1.0]);
        }
    }

    #[test]
    fn a_checkpoint_with_much_time_makes_smaller_commits() {
        for (time, commits) in [(Duration::ZERO, 1), (CHECKPOINT_CALM_TIME, COMMITS)] {
            let mut work = Checkpoint { commit_bytes: u64::MAX, ..checkpoint() };
            let value = Bytes::from(vec![0; CHECKPOINT_CALM_BYTES as usize]);
            Arc::make_mut(&mut work.changes[0])
                .values_mut()
                .for_each(|to| *to = Some(value.clone()));
            let mut running = Running::start(work, time).unwrap();
            running.hurry();
            assert_eq!(1 + running.progress.iter().count() as u64, commits);
            running.end().unwrap();
        }
    }

    #[test]
    fn a_checkpoint_reads_ahead_with_many_threads() {
        let (disk, rows) = (FaultyDisk::default(), 600u64);
        let write = |base| {
            let value = Some(Bytes::from(vec![0; 2000]));
            let rows = (0..rows).map(|row| (RowKey::of(&row.to_be_bytes()), value.clone()));
            let mut work =
                Checkpoint { base: Arc::new(base), commit_bytes: 1 << 20, ..checkpoint() };
            work.changes[0] = Arc::new(rows.collect());
            work.run(|_| Next::Hurry).unwrap();
        };
        write(disk.open_alone(LOGGED_TABLES).unwrap());
        let cold = disk.open_alone(LOGGED_TABLES).unwrap();
        let reads = disk.slow_down();
        write(cold);
        let (all, own) = (reads.all(), reads.by_this_thread());
        assert!(all > 200 && own < all / 5, "{own} of {all} reads");
        assert!(reads.most_at_once() > 1);
    }

    fn check_rests(hurry: bool) {
        let work = checkpoint();
        let base = Arc::clone(&work.base);
        let position = || Position::read(&base, TableId(LOGGED_TABLES.len() - 1)).unwrap();
        // The first pause takes an hour.
        let time = Duration::from_secs(3600 * COMMITS);
        let mut running = Running::start(work, time).unwrap();
        test_support::wait::until(|| base.rows(TableId(0)).unwrap() > 0);
        assert_eq!((base.rows(TableId(0)).unwrap(), position()), (1, None));
        assert!(!running.is_finished());
        if hurry {
            running.hurry();
            test_support::wait::until(|| running.is_finished());
        }
        running.end().unwrap();
        assert_eq!(base.rows(TableId(0)).unwrap(), COMMITS);
        assert!(position().is_some(), "noted with the last rows");
    }

    #[test]
    fn the_form_is_the_golden_one_and_any_flipped_bit_is_noticed() {
        let position = Position { log: 300, next: 7, is_closed: true };
        let stored = position.encode();
        assert_eq!(stored[..5], [1, 0xac, 2, 7, 1]);
        assert_eq!(Position::decode(&stored), Ok(position));
        for bit in 0..stored.len() * 8 {
            let mut flipped = stored.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Position::decode(&flipped.into()), Err(DecodeError::Checksum), "bit {bit}");
        }
        for length in 0..stored.len() {
            assert!(Position::decode(&stored.slice(..length)).is_err());
        }
    }
}
