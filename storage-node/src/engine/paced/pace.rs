//! The size of the next slice, from the times of the last syncs.
//!
//! The *cost* of a slice is its bytes, plus [`SYNC_OPERATION_BYTES`] for each run of neighbours. A sync
//! takes the disk's latency, plus a time that is proportional to that cost.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::limits::{SYNC_OPERATION_BYTES, SYNC_SLICE_OPERATIONS, SYNC_SLICE_TIME};

/// Syncs that are remembered. One of them is a single write, which measures the latency.
const SAMPLES: usize = 64;

/// The speed is that of the last syncs that took this long together. So one slow sync counts at once.
const SPEED_WINDOW: Duration = Duration::from_millis(300);

/// After this pause slices begin small again. The disk may have become slower, or allow a short burst.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// A slice may take this many latencies, so that a disk with slow syncs keeps most of its throughput.
const LATENCIES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Costs and times, the latest first.
    syncs: VecDeque<(u64, Duration)>,
    ended: Option<Instant>,
    /// Slices until the next single write.
    until_probe: usize,
}

impl Pace {
    /// The cost at which the next slice ends.
    pub(super) fn budget(&mut self, now: Instant) -> u64 {
        let (least, most) = SYNC_SLICE_OPERATIONS.into_inner();
        if self.ended.is_none_or(|ended| now - ended >= IDLE_TIME) {
            *self = Self { until_probe: 1, ..Self::default() };
        }
        if self.until_probe == 0 {
            self.until_probe = SAMPLES;
            return 0;
        }
        let latency = self.syncs.iter().map(|(_, time)| *time).min().unwrap_or_default();
        let target = SYNC_SLICE_TIME.max(LATENCIES * latency);
        let (mut costs, mut times, mut largest) = (0, Duration::from_micros(1), 0);
        for (cost, time) in &self.syncs {
            (costs, times, largest) = (costs + cost, times + (*time - latency), largest.max(*cost));
            if times >= SPEED_WINDOW {
                break;
            }
        }
        let expected = (costs as f64 * target.div_duration_f64(times)) as u64;
        expected.min(2 * largest).clamp(least * SYNC_OPERATION_BYTES, most * SYNC_OPERATION_BYTES)
    }

    pub(super) fn record(&mut self, cost: u64, begun: Instant, ended: Instant) {
        // A sync without writes may not reach the disk at all.
        if cost > 0 {
            self.syncs.push_front((cost, ended - begun));
            self.syncs.truncate(SAMPLES);
            (self.ended, self.until_probe) = (Some(ended), self.until_probe.saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs 500 slices on a disk. Returns their times, and the share of its speed that they have used.
    fn run(pace: &mut Pace, iops: u32, latency_ms: u64) -> (Vec<Duration>, f64) {
        let (mut times, mut useful) = (Vec::new(), Duration::ZERO);
        for _ in 0..500 {
            let now = pace.ended.unwrap_or_else(Instant::now);
            let operations = (pace.budget(now) / SYNC_OPERATION_BYTES).max(1);
            let writing = Duration::from_secs(operations) / iops;
            let time = writing + Duration::from_millis(latency_ms);
            pace.record(operations * SYNC_OPERATION_BYTES, now, now + time);
            times.push(time);
            useful += writing;
        }
        let share = useful.div_duration_f64(times.iter().sum());
        (times, share)
    }

    #[test]
    fn slices_are_short_and_keep_most_of_the_throughput_of_any_disk() {
        for (iops, latency_ms) in [(500, 2), (3_000, 1), (50_000, 1), (500, 100), (3_000, 40)] {
            let (times, share) = run(&mut Pace::default(), iops, latency_ms);
            let limit = (SYNC_SLICE_TIME * 3 / 2).max(Duration::from_millis(5 * latency_ms));
            assert!(times.iter().all(|time| *time <= limit), "{iops} {latency_ms}: {times:?}");
            assert!(share > 0.7, "{iops} {latency_ms}: {share}");
        }
    }

    #[test]
    fn a_disk_that_slows_down_gets_one_long_slice() {
        let mut pace = Pace::default();
        run(&mut pace, 50_000, 1);
        let (times, _) = run(&mut pace, 500, 1);
        assert_eq!(times.iter().filter(|time| **time > 2 * SYNC_SLICE_TIME).count(), 1);
    }
}
