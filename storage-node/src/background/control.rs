//! The feedback loop of background work. Once a second the controller gets a sample of the latency
//! and failures that requests see. Its decision sets the number of permits.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::repair::admission::{Sample, SliceController};
use service_kit::shutdown::Shutdown;
use service_kit::window::{Growth, Window};

use crate::metrics::{Metrics, RequestEnd, RequestMetrics};
use crate::node::Node;

/// Pause between two samples.
const TICK: Duration = Duration::from_secs(1);

/// Seconds that a sample looks back on: a minute.
const TICKS: usize = 60;

/// The metrics that samples are taken from.
struct Senses {
    foreground: Window,
    commits: Window,
    waits: Window,
    requests: Growth,
    failures: Growth,
}

impl Senses {
    fn new(metrics: &Metrics) -> Self {
        let coordinator = &metrics.coordinator;
        let ends = [RequestEnd::Ok, RequestEnd::Unavailable, RequestEnd::Deadline];
        let of = |kind: &RequestMetrics| ends.map(|end| kind.of(end).clone());
        let kinds = [&coordinator.get, &coordinator.put, &coordinator.delete];
        let files = [&metrics.records_file, &metrics.hints_file];
        Self {
            foreground: Window::new(kinds.into_iter().flat_map(of).collect(), TICKS),
            commits: Window::new(files.map(|file| file.commit_seconds.clone()).to_vec(), TICKS),
            waits: Window::new(files.map(|file| file.queue_wait_seconds.clone()).to_vec(), TICKS),
            requests: Growth::new(TICKS),
            failures: Growth::new(TICKS),
        }
    }

    fn sample(&mut self, metrics: &Metrics) -> Sample {
        self.foreground.tick();
        self.commits.tick();
        self.waits.tick();
        let files = [&metrics.records_file, &metrics.hints_file];
        let commits: u64 = files.iter().map(|file| file.failures.get() + file.rejected.get()).sum();
        let failures = commits + metrics.store.read_failures.get();
        // Without requests the times of the store are those of the background work itself.
        let requests = metrics.coordinator.requests() + metrics.replica.for_requests();
        let is_felt = self.requests.tick(requests) > 0;
        Sample {
            foreground_p99_ms: ms(&self.foreground, 990),
            store_p99_ms: ms(&self.commits, 990).filter(|_| is_felt),
            failures: self.failures.tick(failures),
            queue_wait_ms: ms(&self.waits, 1000).filter(|_| is_felt).unwrap_or(0),
        }
    }
}

/// A quantile in milliseconds, rounded up.
fn ms(window: &Window, milli: u64) -> Option<u64> {
    let micros = window.quantile(milli)?.as_micros().div_ceil(1000);
    Some(u64::try_from(micros).unwrap_or(u64::MAX))
}

/// Runs the loop until the stop.
pub async fn run(node: Arc<Node>, mut controller: SliceController, shutdown: Shutdown) {
    let mut senses = Senses::new(&node.metrics);
    while shutdown.unless_requested(tokio::time::sleep(TICK)).await.is_some() {
        let sample = senses.sample(&node.metrics);
        let before = controller.slices();
        let slices = controller.step(node.clock.mono(), &sample);
        show(&node.metrics, &sample);
        if slices == before {
            continue;
        }
        let moves = &node.metrics.slices;
        (if slices > before { &moves.raised } else { &moves.lowered }).inc();
        tracing::debug!(before, slices, ?sample, "the number of background permits changed");
        node.slices.set(slices);
    }
}

fn show(metrics: &Metrics, sample: &Sample) {
    let seconds = |ms: u64| Duration::from_millis(ms).as_secs_f64();
    let slices = &metrics.slices;
    slices.foreground_p99_seconds.set(seconds(sample.foreground_p99_ms.unwrap_or(0)));
    slices.store_p99_seconds.set(seconds(sample.store_p99_ms.unwrap_or(0)));
    slices.failures.set(i64::try_from(sample.failures).unwrap_or(i64::MAX));
    slices.queue_wait_seconds.set(seconds(sample.queue_wait_ms));
}

#[cfg(test)]
mod tests {
    use dynamo_core::repair::admission::{Pressure, Thresholds};
    use prometheus::Registry;

    use super::*;

    #[test]
    fn slow_commits_reduce_background_work_only_if_there_are_requests() {
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let mut senses = Senses::new(&metrics);
        let mut pressure = || Thresholds::default().judge(&senses.sample(&metrics));
        pressure();
        metrics.records_file.commit_seconds.observe(1.0);
        metrics.records_file.queue_wait_seconds.observe(1.0);
        metrics.replica.merges.inc();
        metrics.replica.background.inc();
        assert_eq!(pressure(), Pressure::Calm);
        metrics.replica.merges.inc();
        assert_eq!(pressure(), Pressure::Breach);
    }
}
