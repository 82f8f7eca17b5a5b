//! The pace of the [settled time](crate::repair::settling).

use std::time::Duration;

use super::{REGION_CLOCK_SKEW_MS_MAX, TIMEOUT_MS_MAX};

/// Default seconds between two sweeps. Each sweep compares every host with every other region once.
/// The settled time is two to four intervals old.
pub const SETTLE_INTERVAL_S_DEFAULT: u64 = 300;

/// Longest time from the start of a write until some host has stored it: the longest request, and the
/// skew between clocks. A shorter interval is its own margin, which only suits tests.
pub const SETTLE_MARGIN: Duration =
    Duration::from_millis(TIMEOUT_MS_MAX + REGION_CLOCK_SKEW_MS_MAX);

/// Messages of the leader to each host in one interval. A step of a sweep takes about three.
pub const SETTLE_TICKS: u32 = 60;

/// Shortest pause between two such messages.
pub const SETTLE_TICK_MIN: Duration = Duration::from_millis(200);

/// Age of the settled time, in intervals, beyond which `atoll health` says what holds it back.
pub const SETTLE_LATE_INTERVALS: u32 = 6;

/// The least such age. A sweep takes some seconds, however short its interval is.
pub const SETTLE_LATE_MIN: Duration = Duration::from_secs(20);

/// Completed sweeps that wait for a later one to confirm them. There are two or three unless clocks
/// jump. Beyond it the oldest is dropped, which only delays the settled time.
pub const SWEEPS_UNCONFIRMED_MAX: usize = 16;

/// Losers that a last-write-wins record keeps in reserve after a retry. A write is lost to a void attempt only
/// if so many other versions have outranked it too, and all of them are void.
pub const RESERVE_LEVELS: usize = 2;
