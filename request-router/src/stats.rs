//! Rates and latencies of client requests over the last seconds, by operation. They are read from
//! the request metrics once a second, so requests pay nothing for them.

use std::time::Duration;

use dynamo_core::operators::messages::top::RequestRates;
use parking_lot::Mutex;
use service_kit::metrics::HttpMetrics;
use service_kit::shutdown::Shutdown;
use service_kit::window::{Growth, Window};

use crate::limits::STATS_WINDOW_S;
use crate::metrics::OperationKind;
use crate::outcomes::{Outcome, Outcomes};

/// Pause between two looks at the metrics.
const TICK: Duration = Duration::from_secs(1);

/// Recent rates and latencies of client requests at this router.
#[derive(Debug, serde::Serialize, utoipa::ToSchema)]
pub struct Stats {
    /// Seconds that the figures are about; fewer after a start.
    window_s: u64,
    /// Requests of all kinds that are being answered.
    in_flight: i64,
    /// By operation: `get` (HEAD and listings included), `put` (POST and PATCH included), `delete`. Each item of a
    /// batch counts, and each Redis command.
    operations: Vec<OperationStats>,
}

/// Recent rate and latency of one operation.
#[derive(Debug, serde::Serialize, utoipa::ToSchema)]
pub struct OperationStats {
    /// Its name.
    operation: &'static str,
    /// Requests that ended within the window.
    requests: u64,
    /// Of those: answered with 5xx, or refused as `overloaded`.
    errors: u64,
    /// Of those: abandoned by their client.
    abandoned: u64,
    /// Requests per second.
    per_s: f64,
    /// Half of them took at most this long, from the head of the request to that of the response,
    /// in milliseconds; rounded up to a bucket of the histogram. Null without requests.
    p50_ms: Option<f64>,
    /// 99 of 100 took at most this long.
    p99_ms: Option<f64>,
    /// 999 of 1,000 took at most this long.
    p999_ms: Option<f64>,
}

/// The last seconds of every operation.
pub struct RecentRequests {
    http: HttpMetrics,
    operations: Mutex<Vec<Recent>>,
}

struct Recent {
    operation: OperationKind,
    seconds: Window,
    ok: Growth,
    failed: Growth,
    abandoned: Growth,
}

impl RecentRequests {
    pub(crate) fn new(http: HttpMetrics, outcomes: &Outcomes) -> Self {
        let operations = OperationKind::ALL.map(|operation| Recent {
            operation,
            seconds: Window::new(vec![outcomes.seconds(operation)], STATS_WINDOW_S),
            ok: Growth::new(STATS_WINDOW_S),
            failed: Growth::new(STATS_WINDOW_S),
            abandoned: Growth::new(STATS_WINDOW_S),
        });
        Self { http, operations: Mutex::new(operations.into()) }
    }

    /// Takes a snapshot of the metrics. It is called once per second.
    fn tick(&self, outcomes: &Outcomes) {
        for recent in &mut *self.operations.lock() {
            recent.seconds.tick();
            recent.ok.tick(outcomes.count(recent.operation, Outcome::Ok));
            recent.failed.tick(outcomes.count(recent.operation, Outcome::Failed));
            recent.abandoned.tick(outcomes.count(recent.operation, Outcome::Abandoned));
        }
    }

    /// The rates of all operations together.
    pub(crate) fn rates(&self) -> RequestRates {
        let Stats { window_s, operations, .. } = self.stats();
        let rate = |count: fn(&OperationStats) -> u64| {
            operations.iter().map(count).sum::<u64>() as f64 / window_s.max(1) as f64
        };
        RequestRates {
            routers: 1,
            window_s,
            per_s: rate(|one| one.requests),
            failed_per_s: rate(|one| one.errors),
            abandoned_per_s: rate(|one| one.abandoned),
        }
    }

    /// The statistics of the last seconds.
    pub fn stats(&self) -> Stats {
        let operations = self.operations.lock();
        let window_s = operations.first().map_or(0, |recent| recent.seconds.ticks() as u64);
        Stats {
            window_s,
            in_flight: self.http.in_flight(),
            operations: operations.iter().map(|recent| recent.stats(window_s)).collect(),
        }
    }
}

impl Recent {
    fn stats(&self, window_s: u64) -> OperationStats {
        let [ok, errors, abandoned] =
            [&self.ok, &self.failed, &self.abandoned].map(|count| count.over(STATS_WINDOW_S).0);
        let requests = ok + errors + abandoned;
        let ms = |milli| {
            let micros = self.seconds.quantile(milli)?.as_micros();
            Some(micros as f64 / 1000.0)
        };
        OperationStats {
            operation: self.operation.as_str(),
            requests,
            errors,
            abandoned,
            per_s: requests as f64 / window_s.max(1) as f64,
            p50_ms: ms(500),
            p99_ms: ms(990),
            p999_ms: ms(999),
        }
    }
}

/// Takes snapshots until the process stops.
pub(crate) async fn run(requests: &RecentRequests, outcomes: &Outcomes, shutdown: &Shutdown) {
    loop {
        requests.tick(outcomes);
        if shutdown.unless_requested(tokio::time::sleep(TICK)).await.is_none() {
            return;
        }
    }
}
