//! Keeps the [`SpreadLog`] of the local store up to date, and tells that store the grace period.

use std::time::Duration;

use dynamo_core::regions::recovery::RecoveryUpdate;
use dynamo_core::repair::reap::spread::{Cutoff, Observation, SpreadLog, sample_interval};
use dynamo_core::repair::settling::Scope;
use dynamo_core::repair::settling::messages::{HostReport, SETTLING_PATH, SettlingRequest};
use dynamo_core::time::{Mono, WallMs};

use crate::exchange::run::Runner;
use crate::peers::call::CallError;

/// The reaper's copy of the log.
#[derive(Debug)]
pub(crate) struct Spread {
    grace: Duration,
    log: SpreadLog,
    /// The time at which the store is told the grace period again, because it may have been replaced.
    next_update: Mono,
}

impl Spread {
    pub(crate) fn new(grace: Duration) -> Self {
        Self { grace, log: SpreadLog::default(), next_update: Mono(0) }
    }

    pub(crate) fn cutoff(&self, scope: Scope, now: WallMs) -> Cutoff {
        self.log.cutoff(scope, now, self.grace)
    }

    /// Updates the store if that is due. Rounds are possible in the `scopes`.
    pub(crate) async fn update(
        &mut self,
        Runner { stores, clock, .. }: &Runner,
        mut scopes: Vec<Scope>,
    ) -> Result<(), CallError> {
        let me = stores.caller().me();
        scopes.retain(|scope| self.log.is_due(*scope, clock.wall(), self.grace));
        if scopes.is_empty() && clock.mono() < self.next_update {
            return Ok(());
        }
        let mut observed = Vec::new();
        if !scopes.is_empty() {
            let report: HostReport =
                stores.in_foreground().post(me, SETTLING_PATH, &SettlingRequest::Read).await?;
            let at = clock.wall();
            let observe = |scope| Observation { scope, settled: report.settled.of(scope), at };
            observed.extend(scopes.into_iter().map(observe));
        }
        let grace_ms = self.grace.as_millis().try_into().ok();
        let update = RecoveryUpdate { grace_ms, observed, ..RecoveryUpdate::default() };
        self.log = stores.recovery(me, update).await?.recovery.spread;
        self.next_update = clock.mono().plus(sample_interval(self.grace));
        Ok(())
    }
}
