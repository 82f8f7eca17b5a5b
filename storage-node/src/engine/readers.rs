//! Reader threads for blocking disk reads, so that request threads and the writer do not block.
//!
//! redb has no read that says "would block". So a caller first has its rows *preloaded*: a reader
//! reads them and throws them away. The caller's own read then finds their pages in a cache.
//!
//! Switching threads costs more than a cached read, so requests preload only while the file is
//! *cold*. Background work always preloads, with fewer readers. Preloading is only an optimization: no
//! result depends on it.
//!
//! Invariant: requests and the writer wait for the disk for about one part in [`INLINE_WAIT_PART`] of the
//! time at most. Each wait adds that multiple of its time to a *debt*, which passing time pays off. So does
//! a reader's wait for a request. The file is cold while the debt exceeds that of [`INLINE_WAIT_BURST`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use dynamo_core::time::Mono;
use prometheus::Histogram;
use service_kit::disk::misses::{self, Misses};
use service_kit::time::Clock;
use tokio::sync::Semaphore;

use super::{Engine, TableId};
use crate::limits::{
    BACKGROUND_READERS_MAX, COLD_TIME, INLINE_READS_COLD, INLINE_READS_MAX, INLINE_WAIT_BURST,
    INLINE_WAIT_PART, PRELOADED_ROWS, PRELOADED_TIME, READER_WAIT, READERS_MAX,
};
use crate::metrics::FileMetrics;

/// Rows over which the wait for the disk is averaged. A reader takes no more on that evidence.
const SAMPLES: u64 = 16;

/// The kind of work that rows are preloaded for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    Request,
    Background,
}

/// The readers of one file. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Readers(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    engine: Arc<dyn Engine>,
    clock: Clock,
    for_requests: Arc<Semaphore>,
    for_background: Arc<Semaphore>,
    /// The time in microseconds at which the debt is paid; 0 if there is none.
    paid_at: AtomicU64,
    /// Calls of [`Readers::inline`] that are under way.
    inline: AtomicUsize,
    /// Marks of the rows that were preloaded lately, see [`Pool::mark`].
    preloaded: Box<[AtomicU64]>,
    /// Moving average of the microseconds for which a preloaded row has waited for the disk.
    wait_us: AtomicU64,
    metrics: FileMetrics,
}

impl Readers {
    pub(crate) fn new(engine: Arc<dyn Engine>, clock: Clock, metrics: FileMetrics) -> Self {
        Self(Arc::new(Pool {
            engine,
            clock,
            for_requests: Arc::new(Semaphore::new(READERS_MAX)),
            for_background: Arc::new(Semaphore::new(BACKGROUND_READERS_MAX)),
            paid_at: AtomicU64::new(0),
            inline: AtomicUsize::new(0),
            preloaded: (0..PRELOADED_ROWS).map(|_| AtomicU64::new(0)).collect(),
            wait_us: AtomicU64::new(READER_WAIT.as_micros() as u64),
            metrics,
        }))
    }

    /// True if work of this kind should preload its rows now.
    pub(crate) fn are_wanted(&self, urgency: Urgency) -> bool {
        urgency == Urgency::Background
            || self.0.debt() > INLINE_WAIT_BURST * INLINE_WAIT_PART
            || self.0.inline.load(Ordering::Relaxed) >= INLINE_READS_COLD
    }

    /// True if so many threads of requests wait for the disk that no further one may.
    pub(crate) fn is_hung(&self) -> bool {
        self.0.inline.load(Ordering::Relaxed) >= INLINE_READS_MAX
    }

    /// Runs `work` on a thread that should not wait for the disk. If it did, that adds to the debt.
    pub(crate) fn inline<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.inline.fetch_add(1, Ordering::Relaxed);
        let (result, misses) = counted(&self.0.metrics.blocking_miss_seconds, work);
        self.0.inline.fetch_sub(1, Ordering::Relaxed);
        if misses.count > 0 {
            self.0.add_debt(misses.time);
        }
        result
    }

    /// Runs `read` for all `rows`, many at once, and waits for them. Each row comes with a hash. It
    /// is left out if a row with that hash was preloaded a moment ago, so a key that is much in use
    /// waits for no reader.
    pub(crate) async fn preload<T: Send + 'static>(
        &self,
        urgency: Urgency,
        mut rows: Vec<(u64, T)>,
        read: fn(&dyn Engine, &T),
    ) {
        rows.retain(|(hash, _)| {
            let (slot, mark) = self.0.mark(*hash);
            slot.load(Ordering::Relaxed) != mark
        });
        // One message of many rows leaves readers for others.
        let (permits, threads) = match urgency {
            Urgency::Request => (&self.0.for_requests, READERS_MAX / 2),
            Urgency::Background => (&self.0.for_background, BACKGROUND_READERS_MAX),
        };
        let share = rows.len().div_ceil(threads).max(self.0.rows_per_reader());
        let mut running = Vec::new();
        while !rows.is_empty() {
            let Ok(permit) = Arc::clone(permits).acquire_owned().await else { break };
            let part = rows.split_off(rows.len().saturating_sub(share));
            let pool = Arc::clone(&self.0);
            running.push(tokio::task::spawn_blocking(move || {
                part.iter().for_each(|(hash, row)| pool.preload(urgency, *hash, row, read));
                drop(permit);
            }));
        }
        for reader in running {
            // The caller's own read reports what went wrong.
            reader.await.ok();
        }
    }

    /// Runs `read` for all `parts` on the background readers that are free, and blocks until then.
    /// Does nothing if none is.
    pub(crate) fn preload_blocking<T: Sync>(&self, parts: &[T], read: impl Fn(&T) + Sync) {
        let free = std::iter::from_fn(|| self.0.for_background.try_acquire().ok());
        let permits: Vec<_> = free.take(parts.len()).collect();
        if !permits.is_empty() {
            in_parallel(parts, permits.len(), read);
        }
    }
}

impl Pool {
    fn preload<T>(&self, urgency: Urgency, hash: u64, row: &T, read: fn(&dyn Engine, &T)) {
        self.metrics.readers_busy.inc();
        let ((), misses) = counted(&self.metrics.miss_seconds, || read(&*self.engine, row));
        self.metrics.readers_busy.dec();
        // Concurrent updates may lose a sample.
        let (before, wait) = (self.wait_us.load(Ordering::Relaxed), misses.time.as_micros() as u64);
        self.wait_us.store((before * (SAMPLES - 1) + wait) / SAMPLES, Ordering::Relaxed);
        if misses.count > 0 && urgency == Urgency::Request {
            self.add_debt(misses.time);
        }
        let (slot, mark) = self.mark(hash);
        slot.store(mark, Ordering::Relaxed);
    }

    /// The number of rows that are expected to wait for the disk for [`READER_WAIT`] together.
    fn rows_per_reader(&self) -> usize {
        let wait = self.wait_us.load(Ordering::Relaxed).max(1);
        (READER_WAIT.as_micros() as u64 / wait).min(SAMPLES) as usize
    }

    fn debt(&self) -> Duration {
        let paid_at = self.paid_at.load(Ordering::Relaxed);
        let debt = if paid_at == 0 { Duration::ZERO } else { self.clock.remaining(Mono(paid_at)) };
        if paid_at > 0 && debt.is_zero() {
            // Spares the next callers the clock. It fails if there was a miss meanwhile.
            self.paid_at.compare_exchange(paid_at, 0, Ordering::Relaxed, Ordering::Relaxed).ok();
        }
        debt
    }

    /// Concurrent calls may lose a wait.
    fn add_debt(&self, wait: Duration) {
        let debt = (self.debt() + wait * INLINE_WAIT_PART).min(COLD_TIME);
        self.paid_at.store(self.clock.deadline(debt).0, Ordering::Relaxed);
    }

    /// The slot of a row, and what it holds if the row was preloaded in the current period of
    /// [`PRELOADED_TIME`].
    fn mark(&self, hash: u64) -> (&AtomicU64, u64) {
        let period = self.clock.mono().0 / PRELOADED_TIME.as_micros() as u64;
        (&self.preloaded[hash as usize % PRELOADED_ROWS], hash ^ period.rotate_right(32))
    }
}

/// Brings the pages of `rows` into the cache with so many threads, and blocks until then. For work
/// that has a thread of its own. Errors show when the rows are used.
pub(crate) fn read_ahead(engine: &dyn Engine, rows: &[(TableId, &[u8])], threads: usize) {
    in_parallel(rows, threads, |(table, key)| drop(engine.get(*table, key)));
}

fn in_parallel<T: Sync>(items: &[T], threads: usize, read: impl Fn(&T) + Sync) {
    std::thread::scope(|scope| {
        let mut started = Vec::new();
        for part in items.chunks(items.len().div_ceil(threads).max(1)) {
            let builder = std::thread::Builder::new();
            started.extend(builder.spawn_scoped(scope, || part.iter().for_each(&read)).ok());
        }
        // Dropping a handle would detach its thread. If that thread ends at the same moment, glibc
        // reads its freed stack, and the process crashes.
        for thread in started {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
}

/// Runs `work`, and shows its misses in `seconds`.
fn counted<T>(seconds: &Histogram, work: impl FnOnce() -> T) -> (T, Misses) {
    misses::take();
    let result = work();
    let misses = misses::take();
    for _ in 0..misses.count {
        seconds.observe(misses.time.as_secs_f64() / f64::from(misses.count));
    }
    (result, misses)
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;
    use crate::engine::test_disk::FaultyDisk;
    use crate::engine::{Commit, Tables};
    use crate::metrics::Metrics;

    #[test]
    fn reads_that_do_not_end_make_the_file_cold_and_are_bounded() {
        fn within(readers: &Readers, reads: usize) -> (bool, bool) {
            match reads {
                0 => (readers.are_wanted(Urgency::Request), readers.is_hung()),
                _ => readers.inline(|| within(readers, reads - 1)),
            }
        }
        let metrics = Metrics::register(&Registry::new()).unwrap().records_file;
        let readers = Readers::new(FaultyDisk::default().open().unwrap(), Clock::system(), metrics);
        assert_eq!(within(&readers, INLINE_READS_MAX), (true, true));
        assert_eq!(within(&readers, INLINE_READS_COLD), (true, false));
        assert_eq!(within(&readers, 1), (false, false));
    }

    #[test]
    fn the_file_is_cold_only_while_misses_take_much_of_the_time() {
        let metrics = Metrics::register(&Registry::new()).unwrap().records_file;
        let (clock, time) = Clock::manual(Clock::system().wall());
        let readers = Readers::new(FaultyDisk::default().open().unwrap(), clock, metrics);
        let is_cold_after = |wait_us, pause_us| {
            readers.0.add_debt(Duration::from_micros(wait_us));
            time.advance(Duration::from_micros(pause_us));
            readers.are_wanted(Urgency::Request)
        };
        assert!(!(0..1_000).any(|_| is_cold_after(200, 5_000)), "rare misses");
        assert!((0..1_000).filter(|_| is_cold_after(200, 2_000)).count() > 990, "frequent ones");
        assert!(is_cold_after(60_000_000, 4_000_000), "a stall");
        assert!(!is_cold_after(0, 1_000_000));
    }

    #[tokio::test]
    async fn rows_share_a_reader_only_while_they_do_not_wait_for_the_disk() {
        let (disk, rows) = (FaultyDisk::default(), 0..400u64);
        let fill = &mut |tables: &mut dyn Tables| {
            rows.clone().try_for_each(|row| tables.put(TableId(0), &row.to_be_bytes(), &[0; 3_000]))
        };
        disk.open().unwrap().transact(Commit::Durable, fill).unwrap();
        let metrics = Metrics::register(&Registry::new()).unwrap().records_file;
        let readers = Readers::new(disk.open().unwrap(), Clock::system(), metrics);
        let all = |salt: u64| rows.clone().map(|row| (row + salt, row)).collect();
        disk.slow_down();
        readers.preload(Urgency::Request, all(0), |_, _| ()).await;
        assert_eq!(readers.0.rows_per_reader(), SAMPLES as usize);
        let read =
            |engine: &dyn Engine, row: &u64| drop(engine.get(TableId(0), &row.to_be_bytes()));
        readers.preload(Urgency::Request, all(1_000), read).await;
        assert!(readers.0.rows_per_reader() <= 1);
    }
}
