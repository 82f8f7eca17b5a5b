//! Rates and latencies of client requests over the last seconds, by operation. They are read from
//! the request metrics once a second, so requests pay nothing for them.

use std::time::Duration;

use parking_lot::Mutex;
use prometheus::IntCounter;
use service_kit::metrics::HttpMetrics;
use service_kit::shutdown::Shutdown;
use service_kit::window::{Growth, Window};

use crate::limits::STATS_WINDOW_S;
use crate::metrics::{OperationKind, OperationMetrics, RouterMetrics};
use crate::request::path::{BUCKET_ROUTE, OBJECT_ROUTE};

/// Pause between two looks at the metrics.
const TICK: Duration = Duration::from_secs(1);

/// Operations, and the routes and methods that make them up, besides batches and Redis commands.
const OPERATIONS: [(OperationKind, &[(&str, &str)]); 3] = [
    (OperationKind::Get, &[(OBJECT_ROUTE, "GET"), (OBJECT_ROUTE, "HEAD")]),
    (
        OperationKind::Put,
        &[
            (OBJECT_ROUTE, "PUT"),
            (OBJECT_ROUTE, "POST"),
            (OBJECT_ROUTE, "PATCH"),
            (BUCKET_ROUTE, "POST"),
        ],
    ),
    (OperationKind::Delete, &[(OBJECT_ROUTE, "DELETE")]),
];

/// Recent rates and latencies of client requests at this router.
#[derive(Debug, serde::Serialize, utoipa::ToSchema)]
pub struct Stats {
    /// Seconds that the figures are about; fewer after a start.
    window_s: u64,
    /// Requests of all kinds that are being answered.
    in_flight: i64,
    /// By operation: `get` (HEAD included), `put` (POST and PATCH included), `delete`. Each item of a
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
    routes: &'static [(&'static str, &'static str)],
    /// Errors among the items of batches and the Redis commands.
    item_errors: Vec<IntCounter>,
    seconds: Window,
    errors: Growth,
}

impl RecentRequests {
    /// Statistics of the requests that `http` measures.
    pub fn new(http: HttpMetrics) -> Self {
        let operations = OPERATIONS.map(|entry| Recent::new(entry, &http, &[]));
        Self { http, operations: Mutex::new(operations.into()) }
    }

    /// Counts the items of batches and the Redis commands, too. What was counted before is forgotten.
    fn add_items(&self, metrics: &RouterMetrics) {
        let items = [&metrics.batch.operations, &metrics.redis.operations];
        let operations = OPERATIONS.map(|entry| Recent::new(entry, &self.http, &items));
        *self.operations.lock() = operations.into();
    }

    /// Takes a snapshot of the metrics. It is called once per second.
    fn tick(&self) {
        for recent in &mut *self.operations.lock() {
            recent.seconds.tick();
            let errors = recent.routes.iter();
            let errors = errors.map(|(route, method)| self.http.server_errors(route, method));
            let of_items: u64 = recent.item_errors.iter().map(IntCounter::get).sum();
            recent.errors.tick(errors.sum::<u64>() + of_items);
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
    fn new(
        (operation, routes): (OperationKind, &'static [(&'static str, &'static str)]),
        http: &HttpMetrics,
        items: &[&OperationMetrics],
    ) -> Self {
        let items = items.iter().map(|items| items.of(operation).clone());
        let (of_items, failed): (Vec<_>, _) = items.unzip();
        let sources = routes.iter().map(|(route, method)| http.seconds(route, method));
        Self {
            operation,
            routes,
            item_errors: failed,
            seconds: Window::new(sources.chain(of_items).collect(), STATS_WINDOW_S),
            errors: Growth::new(STATS_WINDOW_S),
        }
    }

    fn stats(&self, window_s: u64) -> OperationStats {
        let requests = self.seconds.observations();
        let ms = |milli| {
            let micros = self.seconds.quantile(milli)?.as_micros();
            Some(micros as f64 / 1000.0)
        };
        OperationStats {
            operation: self.operation.as_str(),
            requests,
            errors: self.errors.over(STATS_WINDOW_S).0,
            per_s: requests as f64 / window_s.max(1) as f64,
            p50_ms: ms(500),
            p99_ms: ms(990),
            p999_ms: ms(999),
        }
    }
}

/// Takes snapshots until the process stops.
pub async fn run(requests: &RecentRequests, metrics: &RouterMetrics, shutdown: &Shutdown) {
    requests.add_items(metrics);
    loop {
        requests.tick();
        if shutdown.unless_requested(tokio::time::sleep(TICK)).await.is_none() {
            return;
        }
    }
}
