//! Counts and logs traces that are not delivered: the library itself drops them silently.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use prometheus::IntCounter;

/// Counter of undelivered spans. It is global because the exporter is created before any registry.
static UNDELIVERED: LazyLock<IntCounter> = LazyLock::new(|| {
    let name = "atoll_spans_undelivered_total";
    let counter = IntCounter::new(name, "Trace spans that the collector did not accept.");
    counter.expect("a constant and valid name")
});

/// The counter of undelivered spans.
pub(crate) fn undelivered() -> IntCounter {
    UNDELIVERED.clone()
}

/// An exporter that counts its failures, and logs the first of a series.
#[derive(Debug)]
pub(super) struct CountingExporter<E> {
    exporter: E,
    failing: AtomicBool,
}

impl<E> CountingExporter<E> {
    pub(super) fn new(exporter: E) -> Self {
        Self { exporter, failing: AtomicBool::new(false) }
    }

    fn note(&self, spans: usize, result: &OTelSdkResult) {
        let failed = self.failing.swap(result.is_err(), Ordering::Relaxed);
        match result {
            Err(error) => {
                UNDELIVERED.inc_by(spans as u64);
                if !failed {
                    tracing::warn!(%error, "traces cannot be delivered, and are dropped");
                }
            }
            Ok(()) if failed => tracing::info!("traces are delivered again"),
            Ok(()) => {}
        }
    }
}

impl<E: SpanExporter> SpanExporter for CountingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let result = self.exporter.export(batch).await;
        self.note(spans, &result);
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
