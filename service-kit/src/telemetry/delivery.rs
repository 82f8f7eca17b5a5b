//! Counts and logs traces that are not delivered: the library itself drops them silently, when an
//! export fails and when its queue is full.
//!
//! Invariant: the library's queue never overflows, because spans beyond its size are dropped here.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Once};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanExporter, SpanProcessor,
};
use prometheus::IntCounter;

/// Counter of undelivered spans. It is global because the exporter is created before any registry.
static UNDELIVERED: LazyLock<IntCounter> = LazyLock::new(|| {
    let name = "atoll_spans_undelivered_total";
    let counter = IntCounter::new(
        name,
        "Trace spans that were dropped because the collector failed or was too slow.",
    );
    counter.expect("a constant and valid name")
});

/// The counter of undelivered spans.
pub(crate) fn undelivered() -> IntCounter {
    UNDELIVERED.clone()
}

/// The state of the library's queue.
#[derive(Debug, Default)]
struct Queue {
    /// Spans that have not reached the exporter yet.
    waiting: AtomicUsize,
    has_overflowed: AtomicBool,
}

/// Exports spans in batches, and counts those that are lost on the way.
#[derive(Debug)]
pub(super) struct CountingProcessor {
    batches: BatchSpanProcessor,
    queue: Arc<Queue>,
    queue_size: usize,
    lost: IntCounter,
}

impl CountingProcessor {
    pub(super) fn new(
        exporter: impl SpanExporter + 'static,
        queue_size: usize,
        lost: IntCounter,
    ) -> Self {
        let queue = Arc::<Queue>::default();
        let exporter = CountingExporter {
            exporter,
            queue: Arc::clone(&queue),
            lost: lost.clone(),
            failing: AtomicBool::new(false),
            overflow_warning: Once::new(),
        };
        let config = BatchConfigBuilder::default().with_max_queue_size(queue_size).build();
        let batches = BatchSpanProcessor::new(exporter, config);
        Self { batches, queue, queue_size, lost }
    }
}

impl SpanProcessor for CountingProcessor {
    fn on_start(&self, span: &mut Span, cx: &Context) {
        self.batches.on_start(span, cx);
    }

    fn on_end(&self, span: SpanData) {
        if self.queue.waiting.fetch_add(1, Ordering::AcqRel) < self.queue_size {
            return self.batches.on_end(span);
        }
        self.queue.waiting.fetch_sub(1, Ordering::AcqRel);
        self.lost.inc();
        // The exporter logs it: this code runs inside the subscriber.
        self.queue.has_overflowed.store(true, Ordering::Relaxed);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.batches.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.batches.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.batches.set_resource(resource);
    }
}

/// An exporter that counts its failures, and logs the first of a series.
#[derive(Debug)]
struct CountingExporter<E> {
    exporter: E,
    queue: Arc<Queue>,
    lost: IntCounter,
    failing: AtomicBool,
    overflow_warning: Once,
}

impl<E> CountingExporter<E> {
    fn note(&self, spans: usize, result: &OTelSdkResult) {
        let failed = self.failing.swap(result.is_err(), Ordering::Relaxed);
        match result {
            Err(error) => {
                self.lost.inc_by(spans as u64);
                if !failed {
                    tracing::warn!(%error, "traces cannot be delivered, and are dropped");
                }
            }
            Ok(()) if failed => tracing::info!("traces are delivered again"),
            Ok(()) => {}
        }
        if self.queue.has_overflowed.load(Ordering::Relaxed) {
            self.overflow_warning.call_once(|| {
                tracing::warn!("the collector is too slow; atoll_spans_undelivered_total counts the dropped spans");
            });
        }
    }
}

impl<E: SpanExporter> SpanExporter for CountingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.queue.waiting.fetch_sub(spans, Ordering::AcqRel);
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

#[cfg(test)]
mod tests {
    use opentelemetry::trace::{Span as _, Tracer, TracerProvider};
    use opentelemetry_sdk::trace::SdkTracerProvider;
    use parking_lot::Mutex;
    use test_support::wait::LIMIT;

    use super::*;

    /// Counts the spans that it gets. It stalls while the count is locked.
    #[derive(Debug, Clone, Default)]
    struct Collector(Arc<Mutex<u64>>);

    impl SpanExporter for Collector {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            *self.0.lock() += batch.len() as u64;
            Ok(())
        }
    }

    #[test]
    fn every_span_reaches_a_slow_collector_or_is_counted() {
        let collector = Collector::default();
        let lost = IntCounter::new("lost", "Lost spans.").unwrap();
        let processor = CountingProcessor::new(collector.clone(), 8, lost.clone());
        let provider = SdkTracerProvider::builder().with_span_processor(processor).build();
        let emit = |spans| (0..spans).for_each(|_| provider.tracer("test").start("span").end());
        let stall = collector.0.lock();
        emit(100);
        drop(stall);
        let dropped = lost.get();
        assert!(dropped >= 84, "one batch and a full queue are kept, but {dropped} were dropped");
        while provider.force_flush().is_err() {}
        emit(8);
        provider.shutdown_with_timeout(LIMIT).unwrap();
        assert_eq!(lost.get(), dropped, "the queue has room again");
        assert_eq!(*collector.0.lock() + dropped, 108);
    }
}
