//! Tells operators about commands that Redis would run and Atoll refuses. Many frameworks ignore
//! the error, so a queue or a rate limiter that points here would otherwise fail unnoticed.

use std::collections::HashMap;
use std::net::IpAddr;

use dynamo_core::time::Mono;
use parking_lot::Mutex;

use super::Redis;
use super::failure::Failure;
use super::table::Name;
use crate::limits::REDIS_REFUSAL_LOG_INTERVAL;

/// The time of the last log line for each command. Names are a closed set, so this is bounded.
#[derive(Debug, Default)]
pub(super) struct RefusalLog(Mutex<HashMap<&'static str, Mono>>);

impl RefusalLog {
    fn is_due(&self, command: &'static str, now: Mono) -> bool {
        let mut logged = self.0.lock();
        if logged.get(command).is_some_and(|at| now.since(*at) < REDIS_REFUSAL_LOG_INTERVAL) {
            return false;
        }
        logged.insert(command, now);
        true
    }
}

impl Redis {
    /// Counts and logs an unsupported command, and returns the failure as its client gets it. A
    /// second call for that result does nothing.
    pub(super) fn report(&self, name: Name, client: IpAddr, mut failure: Failure) -> Failure {
        if failure.is_unsupported {
            self.app.metrics.redis.unsupported.inc();
            let command = name.as_str();
            if self.refusal_log.is_due(command, self.app.clock.mono()) {
                let reason = failure.summary();
                tracing::warn!(command, %client, reason, "a Redis command was refused");
            }
        }
        if self.app.config.redis.distinct_errors {
            failure = failure.with_distinct_prefix();
        }
        Failure { is_unsupported: false, ..failure }
    }
}
