//! Notices that the router's process was frozen. Its sockets may then hold writes whose clients have
//! given up, and have since written newer values through other routers.
//!
//! Invariant: after a pause, no write is sent before its connection could see that it was closed.

use std::sync::atomic::{AtomicU64, Ordering};

use dynamo_core::time::Mono;
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::Origin;
use crate::limits::{PAUSE_MIN, PAUSE_RECOVERY, PAUSE_WRITE_DELAY};

#[derive(Debug, Default)]
pub(crate) struct Pauses {
    /// Zero before the first tick.
    last_tick: AtomicU64,
    recovered_at: AtomicU64,
}

impl Pauses {
    /// Must be called several times within [`PAUSE_MIN`].
    pub(crate) fn tick(&self, now: Mono) {
        if self.has_missed_ticks(now) {
            self.recovered_at.store(now.plus(PAUSE_RECOVERY).0, Ordering::Release);
        }
        self.last_tick.store(now.0, Ordering::Release);
    }

    /// True just after a pause, also before the first tick that follows it.
    pub(crate) fn is_recovering(&self, now: Mono) -> bool {
        self.has_missed_ticks(now) || now.0 < self.recovered_at.load(Ordering::Acquire)
    }

    fn has_missed_ticks(&self, now: Mono) -> bool {
        let last = self.last_tick.load(Ordering::Acquire);
        last > 0 && now >= Mono(last).plus(PAUSE_MIN)
    }
}

/// Fails if a Redis client has left. A closed HTTP connection drops its request meanwhile.
pub(super) async fn confirm_client(origin: Origin<'_>) -> Result<(), Problem> {
    origin.unless_abandoned(tokio::time::sleep(PAUSE_WRITE_DELAY)).await.ok_or_else(|| {
        let detail = "the client closed its connection while this router was frozen";
        Problem::new(ErrorCode::NotReady, detail).outcome(Outcome::NotApplied)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_begins_without_a_tick_and_ends() {
        let (pauses, start) = (Pauses::default(), Mono(1).plus(PAUSE_MIN));
        pauses.tick(start);
        assert!(!pauses.is_recovering(start));
        let resumed = start.plus(PAUSE_MIN);
        assert!(pauses.is_recovering(resumed));
        for step in 0..=10 {
            let now = resumed.plus(PAUSE_RECOVERY * step / 10);
            pauses.tick(now);
            assert_eq!(pauses.is_recovering(now), step < 10);
        }
    }
}
