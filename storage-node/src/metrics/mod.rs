//! The metrics of the storage node, on an injected registry. Labels have a fixed set of values.
//! Every metric is created once, so that the hot path only touches atomics.

mod series;
mod table;

use std::time::Duration;

use dynamo_core::operators::messages::load::LoadWindow;
use dynamo_core::repair::admission::Kind;
use prometheus::Histogram;

pub use self::series::{KindMetrics, RequestEnd, RequestMetrics};
pub use self::table::{
    BackupMetrics, CoordinatorMetrics, EpochMetrics, FileMetrics, FreshnessMetrics, HintMetrics,
    LoadMetrics, Metrics, NamesMetrics, PartitionMetrics, PeerMetricsSet, ReplicaMetrics,
    SliceMetrics, SpaceMetrics, StoreMetrics, TreeMetrics, WatchMetrics,
};

impl CoordinatorMetrics {
    /// Number of requests coordinated so far, with any result.
    pub fn requests(&self) -> u64 {
        let kinds = [&self.get, &self.put, &self.delete];
        kinds.iter().flat_map(|kind| &kind.0).map(Histogram::get_sample_count).sum()
    }
}

impl ReplicaMetrics {
    /// Number of operations so far for requests that other nodes coordinated.
    pub fn for_requests(&self) -> u64 {
        (self.reads.get() + self.merges.get()).saturating_sub(self.background.get())
    }
}

impl FreshnessMetrics {
    /// The probability that a read `after_ms` after the acknowledgement is fresh.
    pub fn ratio(&self, n: usize, r: u8, w: u8, after_ms: u64, ratio: f64) {
        let [n, r, w, after] = [n.to_string(), r.to_string(), w.to_string(), after_ms.to_string()];
        self.ratio.with_label_values(&[&n, &r, &w, &after]).set(ratio);
    }

    /// The time after which 99.9 % of the reads are fresh. `None` if that was never reached.
    pub fn time(&self, n: usize, r: u8, w: u8, time: Option<Duration>) {
        let labels = [n.to_string(), r.to_string(), w.to_string()];
        let seconds = time.map_or(f64::INFINITY, |time| time.as_secs_f64());
        self.after_seconds.with_label_values(&labels).set(seconds);
    }

    /// Number of requests that the estimate is based on.
    pub fn samples(&self, n: usize, puts: usize, gets: usize) {
        for (kind, count) in [("put", puts), ("get", gets)] {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.samples.with_label_values(&[n.to_string().as_str(), kind]).set(count);
        }
    }
}

impl LoadMetrics {
    /// Shows the current windows and the weight of this node, which gives its fair share. Without a
    /// weight it is no member.
    pub fn show(&self, windows: &[LoadWindow], weight: Option<u32>) {
        for window in windows {
            let operations = i64::try_from(window.operations()).unwrap_or(i64::MAX);
            let label = window.window_s.to_string();
            self.operations.with_label_values(&[label.as_str()]).set(operations);
        }
        self.weight.set(i64::from(weight.unwrap_or(0)));
    }
}

impl SliceMetrics {
    /// The metrics of one kind of background work.
    pub fn of(&self, kind: Kind) -> Option<&KindMetrics> {
        let index = Kind::ALL.iter().position(|other| *other == kind)?;
        self.kinds.get(index)
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    #[test]
    fn names_are_distinct_and_a_second_registry_is_independent() {
        let registry = Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        assert!(Metrics::register(&registry).is_err());
        assert!(Metrics::register(&Registry::new()).is_ok());
        metrics.coordinator.get.of(RequestEnd::Ok).observe(0.001);
        let text = service_kit::metrics::encode(&registry).unwrap();
        assert!(
            text.contains("atoll_coordinator_seconds_count{operation=\"get\",outcome=\"ok\"} 1")
        );
    }
}
