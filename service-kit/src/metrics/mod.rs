//! Prometheus helpers around an injected registry. The global registry is never used, so that
//! tests can run several services in one process.
//!
//! Labels come from closed sets: declared routes, methods, classes of status.

mod declare;
mod table;

use std::time::Duration;

use http::StatusCode;
use prometheus::{Histogram, IntCounter, IntGauge, Opts, Registry, TextEncoder};

pub use self::declare::{Metric, Spec};
use self::table::RouteFamilies;
pub(crate) use self::table::{
    AddressRateMetrics, AdmissionMetrics, ApiKeyMetrics, CertificateMetrics, DownPeerMetrics,
    HandshakeMetrics, PeerAuthMetrics, PeerGateMetrics,
};
pub use self::table::{PeerMetrics, ReloadMetrics, RingWatchMetrics, ServerMetrics};
use crate::process::ProcessCollector;
use crate::time::Clock;

/// A metric could not be created because a name or label is invalid or taken. This is a bug.
pub type MetricsError = prometheus::Error;

/// Media type of the text that [`encode`] returns.
pub const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Bounds in seconds from 50 µs to about a minute, each √2 times the one before. With them p99.9 is
/// exact to a fifth, at nine nanoseconds per observation.
pub const LATENCY_BUCKETS: [f64; 42] = exponential(50e-6, std::f64::consts::SQRT_2);

/// Bounds in bytes from 64 B to 128 MiB, each 2 times the one before.
pub const SIZE_BUCKETS: [f64; 22] = exponential(64.0, 2.0);

/// Bounds of small counts (siblings, versions per read, batch sizes).
pub const COUNT_BUCKETS: [f64; 12] =
    [0.0, 1.0, 2.0, 3.0, 4.0, 6.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0];

const fn exponential<const N: usize>(first: f64, factor: f64) -> [f64; N] {
    let mut bounds = [first; N];
    let mut i = 1;
    while i < N {
        bounds[i] = bounds[i - 1] * factor;
        i += 1;
    }
    bounds
}

/// Everything in `registry` in the text format of Prometheus.
///
/// Fails if a metric family is inconsistent, which is a bug.
pub fn encode(registry: &Registry) -> Result<String, MetricsError> {
    TextEncoder::new().encode_to_string(&registry.gather())
}

/// Registers CPU, memory, file descriptors and start time of the process.
pub fn register_process(registry: &Registry) -> Result<(), MetricsError> {
    registry.register(Box::new(ProcessCollector::new()?))
}

/// Registers `atoll_build_info`, a constant 1 labelled with service and version.
pub fn register_build_info(registry: &Registry, service: &str) -> Result<(), MetricsError> {
    let opts = Opts::new("atoll_build_info", "Constant 1; the labels identify the build.")
        .const_label("service", service)
        .const_label("version", env!("CARGO_PKG_VERSION"));
    let gauge = IntGauge::with_opts(opts)?;
    gauge.set(1);
    registry.register(Box::new(gauge))
}

/// Registers a gauge with a constant `value`.
pub fn register_constant(
    registry: &Registry,
    name: &str,
    help: &str,
    value: i64,
) -> Result<(), MetricsError> {
    let gauge = IntGauge::with_opts(Opts::new(name, help))?;
    gauge.set(value);
    registry.register(Box::new(gauge))
}

/// Requests by route: rate, duration, in flight, bytes.
#[derive(Debug, Clone)]
pub struct HttpMetrics {
    families: RouteFamilies,
    clock: Clock,
}

impl HttpMetrics {
    /// Registers the metrics of the listener called `listener`.
    ///
    /// Fails if the registry already has a listener of this name.
    pub fn register(
        registry: &Registry,
        listener: &'static str,
        clock: Clock,
    ) -> Result<Self, MetricsError> {
        Ok(Self { families: RouteFamilies::register(registry, listener)?, clock })
    }

    /// Number of requests that are being answered.
    pub fn in_flight(&self) -> i64 {
        self.families.in_flight.get()
    }

    /// The metrics of one route and method.
    pub(crate) fn of_route(&self, route: &str, method: &str) -> RouteMetrics {
        let labels = [route, method];
        RouteMetrics {
            by_class: CLASSES
                .map(|class| self.families.requests.with_label_values(&[route, method, class])),
            overloaded: self.families.overloaded.with_label_values(&labels),
            seconds: self.families.seconds.with_label_values(&labels),
            request_bytes: self.families.request_bytes.with_label_values(&labels),
            response_bytes: self.families.response_bytes.with_label_values(&labels),
        }
    }

    /// Counts a request as in flight until [`Self::ends`].
    pub(crate) fn begins(&self) {
        self.families.in_flight.inc();
    }

    /// Ends the count of a request as in flight.
    pub(crate) fn ends(&self) {
        self.families.in_flight.dec();
    }

    /// The clock that measures durations.
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }
}

/// The metrics of one route and method, looked up once.
#[derive(Debug)]
pub(crate) struct RouteMetrics {
    by_class: [IntCounter; CLASSES.len()],
    pub(crate) overloaded: IntCounter,
    seconds: Histogram,
    request_bytes: IntCounter,
    response_bytes: IntCounter,
}

/// Classes of status, 1xx first.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

impl RouteMetrics {
    /// Counts the bytes of a request's body, if their number is known.
    pub(crate) fn asked(&self, bytes: Option<u64>) {
        self.request_bytes.inc_by(bytes.unwrap_or(0));
    }

    /// Counts the response of a request, and its duration if that is known.
    pub(crate) fn answered(&self, status: StatusCode, took: Option<Duration>, bytes: Option<u64>) {
        let class = usize::from(status.as_u16() / 100).saturating_sub(1);
        if let Some(counter) = self.by_class.get(class) {
            counter.inc();
        }
        if let Some(took) = took {
            self.seconds.observe(took.as_secs_f64());
        }
        self.response_bytes.inc_by(bytes.unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_grow_and_reach_a_minute() {
        for bounds in [&LATENCY_BUCKETS[..], &SIZE_BUCKETS[..], &COUNT_BUCKETS[..]] {
            assert!(bounds.windows(2).all(|pair| pair[0] < pair[1]));
        }
        let last = LATENCY_BUCKETS.last().copied();
        assert!(last.is_some_and(|bound| (60.0..100.0).contains(&bound)), "{last:?}");
    }

    #[test]
    fn a_process_exports_its_build_and_resources() {
        let registry = Registry::new();
        register_process(&registry).unwrap();
        register_build_info(&registry, "test").unwrap();
        let text = encode(&registry).unwrap();
        for name in ["atoll_build_info", "process_cpu_seconds_total"] {
            assert!(text.contains(name), "{name} missing in\n{text}");
        }
    }
}
