//! What a router knows of the cluster's speed from the operations that it runs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::MEMORY;
use crate::time::Mono;

/// Averages cover two round trips of the running operations, within these numbers of samples.
const SAMPLES_MIN: f64 = 16.0;
const SAMPLES_MAX: f64 = 256.0;

/// A moving geometric mean. Unlike an arithmetic one, it is not dominated by a few slow operations.
#[derive(Debug, Default)]
struct Mean {
    value: Option<f64>,
    samples: f64,
}

impl Mean {
    fn observe(&mut self, sample: f64, concurrency: f64) {
        self.samples =
            (self.samples + 1.0).min((2.0 * concurrency).clamp(SAMPLES_MIN, SAMPLES_MAX));
        let moved = |mean: f64| mean * (sample / mean).powf(1.0 / self.samples);
        self.value = Some(self.value.map_or(sample, moved));
    }
}

/// The least sample of the present period of [`MEMORY`], and of the one before.
#[derive(Debug, Default)]
pub(super) struct RecentMin {
    present: Duration,
    before: Duration,
    since: Option<Mono>,
}

impl RecentMin {
    pub(super) fn observe(&mut self, sample: Duration, now: Mono) {
        let age = self.since.map_or(Duration::MAX, |since| now.since(since));
        if age >= MEMORY {
            self.before = if age < 2 * MEMORY { self.present } else { sample };
            (self.present, self.since) = (sample, Some(now));
        }
        self.present = self.present.min(sample);
    }

    pub(super) fn get(&self) -> Duration {
        self.present.min(self.before)
    }
}

/// An operation that counts as running until it ends, or at most until `expires`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lease {
    pub(super) expires: Mono,
    pub(super) id: u64,
}

#[derive(Debug, Default)]
pub(super) struct Estimate {
    /// The start of each running operation, and `busy_us` at that time.
    running: BTreeMap<Lease, (Mono, u64)>,
    /// The sum of the running times of all operations up to `counted_until`. It wraps.
    busy_us: u64,
    counted_until: Mono,
    rate: Mean,
    latency_s: Mean,
}

impl Estimate {
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Operations per second, by Little's law. It is too low while the cluster has spare capacity,
    /// and rises as more operations run.
    pub(super) fn rate(&self) -> Option<f64> {
        self.rate.value
    }

    pub(super) fn latency(&self) -> Duration {
        Duration::from_secs_f64(self.latency_s.value.unwrap_or_default())
    }

    pub(super) fn start(&mut self, lease: Lease, now: Mono) {
        self.count_until(now);
        self.running.insert(lease, (now, self.busy_us));
    }

    /// Ends a lease, unless it has expired.
    pub(super) fn end(&mut self, lease: Lease, is_sample: bool, now: Mono) {
        self.count_until(now);
        let Some((since, busy_us)) = self.running.remove(&lease).filter(|_| is_sample) else {
            return;
        };
        let latency_us = now.0.saturating_sub(since.0).max(1) as f64;
        let concurrency = (self.busy_us.wrapping_sub(busy_us) as f64 / latency_us).max(1.0);
        self.rate.observe(concurrency / latency_us * 1e6, concurrency);
        self.latency_s.observe(latency_us / 1e6, concurrency);
    }

    /// Ends the leases that have expired.
    pub(super) fn expire(&mut self, now: Mono) {
        while let Some(&lease) = self.running.keys().next().filter(|lease| lease.expires <= now) {
            self.end(lease, true, lease.expires.max(self.counted_until));
        }
    }

    fn count_until(&mut self, now: Mono) {
        let passed_us = now.0.saturating_sub(self.counted_until.0);
        self.busy_us = self.busy_us.wrapping_add(passed_us.wrapping_mul(self.running() as u64));
        self.counted_until = self.counted_until.max(now);
    }
}
