//! The threshold and the rate limit of the slow-operation log.

use std::time::Duration;

use dynamo_core::time::Mono;
use parking_lot::Mutex;

use super::TelemetryConfig;
use crate::limits::{SLOW_LOG_BURST, SLOW_LOG_INTERVAL};

/// The result of an operation whose caller stopped waiting.
pub const ABANDONED: &str = "abandoned";

/// Decides which operations of a process are logged.
#[derive(Debug)]
pub struct SlowLog {
    /// Zero if the log is off.
    threshold: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The time at which the whole burst is available again.
    refilled_at: Mono,
    suppressed: u64,
}

impl SlowLog {
    pub fn new(config: &TelemetryConfig) -> Self {
        let state = Mutex::new(State { refilled_at: Mono(0), suppressed: 0 });
        Self { threshold: Duration::from_millis(config.slow_operation_ms), state }
    }

    pub fn is_slow(&self, took: Duration) -> bool {
        took >= self.threshold
    }

    /// If a line may be written now, the number of lines that were suppressed since the last one.
    pub fn admit(&self, now: Mono) -> Option<u64> {
        if self.threshold.is_zero() {
            return None;
        }
        let mut state = self.state.lock();
        let refilled_at = state.refilled_at.max(now).plus(SLOW_LOG_INTERVAL);
        if refilled_at.since(now) > SLOW_LOG_INTERVAL * SLOW_LOG_BURST {
            state.suppressed += 1;
            return None;
        }
        state.refilled_at = refilled_at;
        Some(std::mem::take(&mut state.suppressed))
    }
}

/// Whole milliseconds, in a type that JSON logs write as a number.
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_rate_are_counted_in_the_next_one() {
        let (log, now) = (SlowLog::new(&TelemetryConfig::default()), Mono(1));
        let written = (0..SLOW_LOG_BURST + 7).filter_map(|_| log.admit(now)).count();
        assert_eq!(written, SLOW_LOG_BURST as usize);
        let later = now.plus(SLOW_LOG_INTERVAL);
        assert_eq!([log.admit(later), log.admit(later)], [Some(7), None]);
    }

    #[test]
    fn a_threshold_of_zero_disables_the_log() {
        let config = TelemetryConfig { slow_operation_ms: 0, ..TelemetryConfig::default() };
        assert_eq!(SlowLog::new(&config).admit(Mono(1)), None);
    }
}
