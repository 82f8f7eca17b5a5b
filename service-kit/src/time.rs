//! The only clock of a process. All code that needs the time gets a [`Clock`]; nothing else in the
//! services asks the operating system (a lint in the workspace's tests checks this).
//!
//! Invariant: all system clocks of one process share one monotonic origin, so that a [`Mono`] read
//! from one handle may be compared with a [`Mono`] read from another.
//!
//! At the start the wall clock of a process is that of the operating system. From then on it
//! advances with the monotonic time, so that a jump of the system clock has no effect. This changes
//! when the host's agent states the time of the cluster ([`dynamo_core::cluster_time`]).

use std::fmt;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use dynamo_core::limits::CLOCK_TOLERANCE_MS;
use dynamo_core::time::{Mono, WallMs};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Start of the monotonic time of this process.
static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Milliseconds by which the wall clock is ahead of the monotonic time.
static LEAD_MS: AtomicI64 = AtomicI64::new(0);

/// Value of the monotonic clock at the start of the process. Not zero, so that "an hour ago" is a
/// valid time.
const MONO_START_US: u64 = 3_600_000_000;

/// A handle on the time: the operating system's, or one that a test controls.
#[derive(Debug, Clone, Default)]
pub struct Clock {
    manual: Option<Arc<ManualTime>>,
}

#[derive(Debug)]
struct ManualTime {
    mono_us: AtomicU64,
    wall_ms: AtomicU64,
}

/// Controls the time of the [`Clock`] it was made with.
#[derive(Debug, Clone)]
pub struct ManualClock(Arc<ManualTime>);

impl Clock {
    /// The clock of the operating system.
    pub fn system() -> Self {
        let clock = Self { manual: None };
        ORIGIN.get_or_init(|| {
            let now = Instant::now();
            LEAD_MS.store(lead(clock.own_wall(), Mono(MONO_START_US)), Ordering::Relaxed);
            now
        });
        clock
    }

    /// A clock that stands still until its [`ManualClock`] moves it. Starts at `wall`.
    pub fn manual(wall: WallMs) -> (Self, ManualClock) {
        let time = Arc::new(ManualTime {
            mono_us: AtomicU64::new(MONO_START_US),
            wall_ms: AtomicU64::new(wall.0),
        });
        (Self { manual: Some(Arc::clone(&time)) }, ManualClock(time))
    }

    /// Monotonic time now.
    pub fn mono(&self) -> Mono {
        match &self.manual {
            Some(time) => Mono(time.mono_us.load(Ordering::Relaxed)),
            None => {
                let passed = ORIGIN.get_or_init(Instant::now).elapsed();
                Mono(MONO_START_US).plus(passed)
            }
        }
    }

    /// Wall-clock time now, according to the cluster.
    pub fn wall(&self) -> WallMs {
        match &self.manual {
            Some(time) => WallMs(time.wall_ms.load(Ordering::Relaxed)),
            None => {
                let passed = i64::try_from(self.mono().0 / 1000).unwrap_or(i64::MAX);
                let wall = passed.saturating_add(LEAD_MS.load(Ordering::Relaxed));
                WallMs(u64::try_from(wall).unwrap_or(0))
            }
        }
    }

    /// Uses `time` as the wall clock from now on, or the operating system's clock if both are close
    /// enough.
    pub fn follow(&self, time: WallMs) {
        let own = self.own_wall();
        let time = if own.0.abs_diff(time.0) <= CLOCK_TOLERANCE_MS { own } else { time };
        match &self.manual {
            Some(manual) => manual.wall_ms.store(time.0, Ordering::Relaxed),
            None => LEAD_MS.store(lead(time, self.mono()), Ordering::Relaxed),
        }
    }

    /// The time of the operating system's clock; the epoch if it is set to an earlier time.
    pub fn own_wall(&self) -> WallMs {
        match &self.manual {
            Some(time) => WallMs(time.wall_ms.load(Ordering::Relaxed)),
            None => {
                let passed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                WallMs(u64::try_from(passed.as_millis()).unwrap_or(u64::MAX))
            }
        }
    }

    /// The moment `budget` from now.
    pub fn deadline(&self, budget: Duration) -> Mono {
        self.mono().plus(budget)
    }

    /// Time left until `deadline`; zero if it has passed.
    pub fn remaining(&self, deadline: Mono) -> Duration {
        deadline.since(self.mono())
    }
}

fn lead(wall: WallMs, at: Mono) -> i64 {
    let ms = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    ms(wall.0).saturating_sub(ms(at.0 / 1000))
}

impl ManualClock {
    /// Moves the monotonic and the wall clock forward.
    pub fn advance(&self, by: Duration) {
        let us = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.0.mono_us.fetch_add(us, Ordering::Relaxed);
        self.0.wall_ms.fetch_add(us / 1000, Ordering::Relaxed);
    }

    /// Sets the wall clock, also backwards, as an administrator or NTP may.
    pub fn set_wall(&self, wall: WallMs) {
        self.0.wall_ms.store(wall.0, Ordering::Relaxed);
    }
}

/// A time in UTC with milliseconds.
pub fn rfc3339(at: WallMs) -> String {
    rfc3339_since_epoch(Duration::from_millis(at.0))
}

/// A Unix time in UTC. A time after the year 9999 becomes the last second of that year.
pub fn rfc3339_since_epoch(since: Duration) -> String {
    let time =
        since.try_into().ok().and_then(|since| OffsetDateTime::UNIX_EPOCH.checked_add(since));
    let text = time.and_then(|time| time.format(&Rfc3339).ok());
    text.unwrap_or_else(|| "9999-12-31T23:59:59Z".to_owned())
}

/// A moment, written as RFC 3339.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub WallMs);

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&rfc3339_since_epoch(Duration::from_secs(self.0.0 / 1000)))
    }
}

impl std::str::FromStr for Timestamp {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let moment = OffsetDateTime::parse(text, &Rfc3339)
            .map_err(|_| "a time is written as 2027-01-31T12:00:00Z".to_owned())?;
        let ms = moment.unix_timestamp_nanos() / 1_000_000;
        Ok(Self(WallMs(u64::try_from(ms.max(0)).unwrap_or(u64::MAX))))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_clocks_share_an_origin() {
        let first = Clock::system();
        let early = first.mono();
        let second = Clock::system();
        assert!(second.mono() >= early);
        assert!(first.wall() > WallMs(1_600_000_000_000));
        assert_eq!(first.remaining(early), Duration::ZERO);
        assert!(first.remaining(first.deadline(Duration::from_secs(60))) > Duration::from_secs(1));
    }

    /// This moves the clock of all tests in this process. The others only need a plausible current
    /// time.
    #[test]
    fn the_system_clock_follows_a_time_that_is_far_from_its_own() {
        let clock = Clock::system();
        let near = |time: WallMs| clock.wall().0.abs_diff(time.0) < 60_000;
        assert!(near(clock.own_wall()));
        let other = WallMs(clock.own_wall().0 + 86_400_000);
        clock.follow(other);
        assert!(near(other));
        // A stall between two readings of a clock adds to their difference.
        let began = Instant::now();
        clock.follow(WallMs(clock.own_wall().0 + CLOCK_TOLERANCE_MS / 2));
        let apart = Duration::from_millis(clock.wall().0.abs_diff(clock.own_wall().0));
        assert!(apart < Duration::from_millis(CLOCK_TOLERANCE_MS / 4) + began.elapsed());
    }

    #[test]
    fn a_manual_clock_moves_only_by_hand() {
        let (clock, hand) = Clock::manual(WallMs(5_000));
        let start = clock.mono();
        hand.advance(Duration::from_millis(250));
        assert_eq!(clock.mono().since(start), Duration::from_millis(250));
        assert_eq!(clock.wall(), WallMs(5_250));
        hand.set_wall(WallMs(1));
        assert_eq!(clock.wall(), WallMs(1));
    }

    #[test]
    fn times_are_rfc3339() {
        assert_eq!(rfc3339(WallMs(1_785_542_400_123)), "2026-08-01T00:00:00.123Z");
        assert_eq!(rfc3339(WallMs(0)), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(WallMs(u64::MAX)), "9999-12-31T23:59:59Z");
    }
}
