//! Page misses: reads of a file for which the thread had to wait for the disk.
//!
//! The database between a caller and its file hides which reads took place. So each thread keeps
//! its own tally, and a caller looks at it after its work.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Shortest read that can be a miss. One from the page cache takes a few microseconds.
const MISS_TIME_MIN: Duration = Duration::from_micros(40);

/// The misses of one thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Misses {
    pub count: u32,
    /// The time of all of them.
    pub time: Duration,
}

thread_local! {
    static TALLY: Cell<Misses> = Cell::default();
}

/// The misses of this thread since the last call.
pub fn take() -> Misses {
    TALLY.take()
}

/// Runs one read of a file, and adds it to the tally if it was a miss.
pub(super) fn tallied<T>(read: impl FnOnce() -> T) -> T {
    let (sleeps_before, begun) = (sleeps(), Instant::now());
    let result = read();
    let time = begun.elapsed();
    // On a busy processor a read also takes long if another thread gets its turn.
    if time >= MISS_TIME_MIN && sleeps_before.is_none_or(|before| sleeps() != Some(before)) {
        let before = TALLY.get();
        TALLY.set(Misses { count: before.count.saturating_add(1), time: before.time + time });
    }
    result
}

/// Number of times that this thread has given up the processor by itself, if the system tells.
#[cfg(target_os = "linux")]
fn sleeps() -> Option<std::ffi::c_long> {
    use nix::sys::resource::{UsageWho, getrusage};
    getrusage(UsageWho::RUSAGE_THREAD).ok().map(|usage| usage.voluntary_context_switches())
}

#[cfg(not(target_os = "linux"))]
fn sleeps() -> Option<std::ffi::c_long> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_sleeps_is_a_miss_and_is_reported_once() {
        let wait = Duration::from_millis(2);
        tallied(|| std::thread::sleep(wait));
        let misses = take();
        assert!(misses.count == 1 && misses.time >= wait, "{misses:?}");
        assert_eq!(take(), Misses::default());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_read_that_only_takes_long_is_none() {
        let spin = || {
            let begun = Instant::now();
            while begun.elapsed() < 2 * MISS_TIME_MIN {}
        };
        // A page fault of the test's own code may put the thread to sleep.
        (0..100).for_each(|_| tallied(spin));
        assert!(take().count < 50);
    }
}
