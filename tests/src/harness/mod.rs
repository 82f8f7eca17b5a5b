//! A real cluster. The `atoll` binary starts its child processes in a temporary directory, on free
//! loopback ports. Nothing is simulated, and everything ends with the value that owns it.
//!
//! Not here: the scenarios themselves, which are in `tests/smoke` and `tests/integration`.

mod checks;
mod cluster;
mod http;
mod ports;
mod process;
pub mod redis;
mod writers;

pub use checks::{Check, run_checks};
pub use cluster::{Cluster, Service};
pub use http::{Answer, Http, send};
pub use process::{Process, command};
pub use test_support::wait::LIMIT;
pub use writers::{Report, Writers, all_read_back, findings, hints_drain};

use std::time::{Duration, Instant};

/// Timeout of requests and commands that set none. The product's default of 2 s is too short for a
/// machine that stalls.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of the traffic that runs during a fault, and the time that a process has to drain. The
/// nightly run has the machine to itself, so it checks that the 2 s of `atoll dev` are enough.
pub fn failover_timeout() -> Duration {
    scaled(REQUEST_TIMEOUT, Duration::from_secs(2))
}

/// Bounds of the pause between two probes. It grows, because most probes cost the cluster CPU time.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Waits until `probe` holds.
///
/// # Panics
/// After [`LIMIT`], with `what` in the message.
#[track_caller]
pub fn eventually(what: &str, probe: impl FnMut() -> bool) {
    eventually_within(what, LIMIT, probe);
}

/// Like [`eventually`], for the few states that need another limit.
///
/// # Panics
/// After `limit`, with `what` in the message.
#[track_caller]
pub fn eventually_within(what: &str, limit: Duration, mut probe: impl FnMut() -> bool) {
    let start = Instant::now();
    while !probe() {
        assert!(start.elapsed() < limit, "not within {limit:?}: {what}");
        std::thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Returns `nightly` if `CASES_FACTOR` is at least 4, as in the nightly run, and otherwise `usual`.
///
/// # Panics
/// If the variable is no number.
pub fn scaled<T>(usual: T, nightly: T) -> T {
    let factor = std::env::var("CASES_FACTOR").unwrap_or_else(|_| "1".to_owned());
    if factor.parse::<u32>().expect("CASES_FACTOR: a number") >= 4 { nightly } else { usual }
}
