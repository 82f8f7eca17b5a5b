//! Observations that depend on a fixed timer of the router, which no setting can lengthen.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use test_support::wait;

const TICK: Duration = Duration::from_millis(10);

/// Shorter than the timers that the tests depend on.
const STALL: Duration = Duration::from_millis(150);

/// The result of the first run of `observe` during which this process did not stall. The result has
/// no part in that choice, so the assertions belong after this call. On a machine that stalls
/// all the time, the run at the end of [`wait::LIMIT`] counts.
pub(crate) fn undisturbed<T>(mut observe: impl FnMut() -> T) -> T {
    let began = Instant::now();
    loop {
        let (running, ended) = channel::<()>();
        let mut last = Instant::now();
        let has_stalled = std::thread::spawn(move || {
            loop {
                let is_over = ended.recv_timeout(TICK) == Err(RecvTimeoutError::Disconnected);
                let now = Instant::now();
                if now - last > STALL || is_over {
                    return now - last > STALL;
                }
                last = now;
            }
        });
        let observed = observe();
        drop(running);
        if !has_stalled.join().unwrap() || began.elapsed() > wait::LIMIT {
            return observed;
        }
    }
}
