//! The Prometheus metrics of the worker. An age is -1 if the event has never happened.

use std::collections::{BTreeMap, BTreeSet};

use dynamo_core::id::PartitionId;
use dynamo_core::regions::messages::RegionStatus;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::exchange::{ExchangeCounts, ExchangeEnd, ExchangeResult};
use dynamo_core::repair::messages::worker::TransferState;
use prometheus::core::Collector;
use prometheus::{
    Gauge, GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
};
use service_kit::metrics;

/// The kinds of work that a worker does.
pub const KINDS: [Kind; 4] = [Kind::Exchange, Kind::Transfer, Kind::Repair, Kind::Reap];

/// A partition that is out of sync, and the name of the peer concerned.
pub type Behind = (PartitionId, String);

metrics! {
    pub struct Metrics {
        pub calls: CallMetrics;
        pub exchanges: ExchangeMetrics;
        pub transfers: TransferMetrics;
        pub reap: ReapMetrics;
        pub regions: RegionMetrics;
    }

    pub struct RegionMetrics {
        up: IntGaugeVec = "atoll_region_up", "1 if the link with the region is up.", by(&["region"]);
        recovering: IntGaugeVec = "atoll_region_recovering",
            "1 while this host rejects requests for a replicated bucket until it has synced with the region.",
            by(&["region"]);
        lag: GaugeVec = "atoll_region_lag_seconds",
            "Age of the oldest write that is being replicated to the region.", by(&["region"]);
        waiting: IntGaugeVec = "atoll_region_waiting",
            "Keys in the outbox (replication queue) for the region.", by(&["region"]);
        last_equal: GaugeVec = "atoll_region_last_equal_timestamp_seconds",
            "Time up to which the region has all of this host's data; 0 if not yet confirmed.",
            by(&["region"]);
        dead_kept: IntGaugeVec = "atoll_region_dead_kept",
            "Tombstones and expired objects kept past the grace period because a region is \
             unreachable.",
            by(&["region"]);
        clock_skew: GaugeVec = "atoll_region_clock_offset_seconds",
            "Lower bound on the region's clock offset: positive if ahead, negative if behind.",
            by(&["region"]);
        secrets_differ: IntGaugeVec = "atoll_region_secrets_differ",
            "1 if causal contexts from the region are rejected because its signing key (cluster secret) differs.",
            by(&["region"]);
        without_quorum: IntGaugeVec = "atoll_region_without_quorum",
            "1 if a bucket cannot be replicated because it has no quorum in the region.",
            by(&["region"]);
        mismatched: IntGaugeVec = "atoll_region_mismatched_buckets",
            "Buckets whose properties differ in the region.", by(&["region"]);
        revoked: IntGaugeVec = "atoll_region_mismatched_api_keys",
            "API keys that are revoked in one of the two regions and valid in the other.",
            by(&["region"]);
        mismatched_links: IntGaugeVec = "atoll_region_mismatched_links",
            "Third regions that only one of the two regions is linked with.", by(&["region"]);
        sent: IntCounterVec = "atoll_region_sent_total",
            "Records sent to the region, by result: ok or refused (outbox), repaired \
             (anti-entropy). Also counts failed messages.", by(&["region", "result"]);
        delivery: HistogramVec = "atoll_region_delivery_seconds",
            "Time from the first unsent write of a key until a quorum of the region has it.",
            by(&["region"]);
    }

    /// Calls to the storage nodes of other hosts.
    pub struct CallMetrics {
        let traffic: IntCounterVec = "atoll_worker_bytes_total",
            "Bytes exchanged with remote storage nodes, by kind of work and direction.",
            by(&["kind", "direction"]);
        bytes: [(Kind, IntCounter, IntCounter); KINDS.len()] => KINDS.map(|kind| {
            let of = |direction| traffic.with_label_values(&[kind.as_str(), direction]);
            (kind, of("sent"), of("received"))
        });
        pub overloaded: IntCounter = "atoll_worker_overloaded_total",
            "Calls that a storage node deferred because no background permit was free.";
    }

    pub struct ExchangeMetrics {
        let rounds: IntCounterVec = "atoll_anti_entropy_rounds_total",
            "Repair sessions with another node, by result.", by(&["result"]);
        agreed: IntCounter = rounds["agreed"];
        left: IntCounter = rounds["differences_left"];
        failed: IntCounter = rounds["failed"];
        /// Rounds skipped because the peer was unreachable.
        pub skipped: IntCounter = rounds["skipped"];
        seconds: Histogram = "atoll_anti_entropy_round_seconds", "Duration of repair sessions.";
        compared: IntCounter = "atoll_anti_entropy_keys_compared_total",
            "Keys compared individually.";
        differing: IntCounter = "atoll_anti_entropy_keys_differing_total",
            "Keys that differed on the first check.";
        settled: IntCounter = "atoll_anti_entropy_keys_settled_total",
            "Keys that differed only because a write was in flight.";
        refused: IntCounter = "atoll_anti_entropy_keys_refused_total",
            "Keys that differ and could not be read or merged.";
        let repaired: IntCounterVec = "atoll_anti_entropy_keys_repaired_total",
            "Keys repaired, by direction: pulled to this node, pushed to others.",
            by(&["direction"]);
        pulled: IntCounter = repaired["pulled"];
        pushed: IntCounter = repaired["pushed"];
        let bytes: IntCounterVec = "atoll_anti_entropy_record_bytes_total",
            "Bytes of objects moved by anti-entropy, by direction.", by(&["direction"]);
        bytes_pulled: IntCounter = bytes["pulled"];
        bytes_pushed: IntCounter = bytes["pushed"];
        pub running: IntGauge = "atoll_anti_entropy_rounds_running", "Repair sessions in progress.";
        pub partners: IntGauge = "atoll_anti_entropy_partners", "Peers that share partitions.";
        pub agreed_age: GaugeVec = "atoll_anti_entropy_agreed_age_seconds",
            "Seconds since all shared partitions (token ranges) were last in sync; -1 if never.", by(&["peer"]);
        pub lag: Gauge = "atoll_anti_entropy_lag_seconds",
            "Upper bound on replica staleness: seconds since every partition was in sync with \
             every other fully bootstrapped replica; -1 before the first full round.", starts_at(-1.0);
        pub keys_behind: IntGauge = "atoll_anti_entropy_keys_behind",
            "Keys still out of sync after the latest repair sessions.";
        pub partitions_behind: IntGauge = "atoll_anti_entropy_partitions_behind",
            "Partitions out of sync with a peer after the latest repair sessions.";
        behind: GaugeVec = "atoll_anti_entropy_partition_behind_seconds",
            "Seconds since a partition was in sync with a peer, for the stalest partitions; -1 if \
             never. Absent while all are in sync.", by(&["partition", "peer_name"]);
        pub paused: IntGauge = "atoll_anti_entropy_paused",
            "1 while the worker is paused by an operator.";
    }

    pub struct TransferMetrics {
        let by_state: IntGaugeVec = "atoll_transfer_partitions",
            "Partitions being transferred, by state.", by(&["state"]);
        states: BTreeMap<TransferState, IntGauge> =>
            TransferState::ALL.map(|state| (state, by_state.with_label_values(&[state.as_str()]))).into();
        pub records: IntCounter = "atoll_transfer_records_total", "Records copied.";
        pub bytes: IntCounter = "atoll_transfer_bytes_total", "Bytes of records copied.";
        pub unreadable: IntCounter = "atoll_transfer_unreadable_records_total",
            "Records that a source could not read.";
        pub held: IntCounter = "atoll_transfer_held_partitions_total", "Partitions taken over.";
        pub released: IntCounter = "atoll_transfer_released_partitions_total",
            "Partitions handed off.";
        pub dropped: IntCounter = "atoll_transfer_dropped_records_total",
            "Records deleted from handed-off partitions.";
        pub failures: IntCounter = "atoll_transfer_failures_total",
            "Transfer steps that failed and will be retried.";
        pub stalled: Gauge = "atoll_transfer_stalled_seconds",
            "Longest time that a running transfer has been stalled, in seconds.";
    }

    pub struct ReapMetrics {
        pub examined: IntCounter = "atoll_reap_examined_keys_total",
            "Keys that were old enough to be removed.";
        pub removed: IntCounter = "atoll_reap_removed_keys_total",
            "Deleted or expired keys purged on all replicas.";
        pub removed_early: IntCounter = "atoll_reap_early_keys_total",
            "Expired sessions purged without a grace period. They also count as removed keys.";
        pub truncated: IntCounter = "atoll_reap_truncated_keys_total",
            "Keys whose vector clock was shortened.";
        pub postponed: IntCounter = "atoll_reap_postponed_keys_total",
            "Keys not confirmed safe to purge.";
        pub retained: IntGauge = "atoll_feed_retained_tombstones",
            "Deleted or expired keys that change feeds keep beyond the grace period, as of the last \
             scans. Each key counts at one host.";
        pub overdue: IntGauge = "atoll_reap_overdue_seconds",
            "Longest time for which a partition has waited for a scan that removes all its old \
             tombstones.";
    }
}

/// The counts of what is sent to one region.
#[derive(Debug)]
pub struct SentMetrics {
    pub sent: IntCounter,
    pub refused: IntCounter,
    pub repaired: IntCounter,
    pub failed: IntCounter,
    pub delivery: Histogram,
}

impl RegionMetrics {
    pub fn of(&self, region: &str) -> SentMetrics {
        let [sent, refused, repaired, failed] = ["ok", "refused", "repaired", "failed"]
            .map(|result| self.sent.with_label_values(&[region, result]));
        let delivery = self.delivery.with_label_values(&[region]);
        SentMetrics { sent, refused, repaired, failed, delivery }
    }

    /// Shows these regions, and no others.
    pub fn show(&self, regions: &[RegionStatus]) {
        // A scrape at this moment misses the gauges once. They are reset only if a region has gone.
        if self.up.collect().iter().map(|family| family.get_metric().len()).sum::<usize>()
            > regions.len()
        {
            [
                &self.up,
                &self.recovering,
                &self.waiting,
                &self.dead_kept,
                &self.secrets_differ,
                &self.without_quorum,
                &self.mismatched,
                &self.revoked,
                &self.mismatched_links,
            ]
            .into_iter()
            .for_each(IntGaugeVec::reset);
            [&self.lag, &self.last_equal, &self.clock_skew].into_iter().for_each(GaugeVec::reset);
        }
        let count = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        for status in regions {
            let region = [status.region.as_str()];
            self.up.with_label_values(&region).set(status.reachable.into());
            self.recovering.with_label_values(&region).set(status.recovering.into());
            self.lag.with_label_values(&region).set(status.lag_ms as f64 / 1000.0);
            self.waiting.with_label_values(&region).set(count(status.waiting));
            let equal_ms = status.last_equal_ms.unwrap_or_default().0;
            self.last_equal.with_label_values(&region).set(equal_ms as f64 / 1000.0);
            self.dead_kept.with_label_values(&region).set(count(status.dead_kept));
            let skew_ms = status.clock_skew_ms.unwrap_or(0);
            self.clock_skew.with_label_values(&region).set(skew_ms as f64 / 1000.0);
            self.secrets_differ.with_label_values(&region).set(status.secrets_differ.into());
            let lacks_quorum = !status.without_quorum.is_empty();
            self.without_quorum.with_label_values(&region).set(lacks_quorum.into());
            let buckets: BTreeSet<_> = status.unlike.iter().chain(&status.held_back).collect();
            self.mismatched.with_label_values(&region).set(count(buckets.len() as u64));
            let keys = status.revoked_only_here.union(&status.revoked_only_there).count();
            self.revoked.with_label_values(&region).set(count(keys as u64));
            let links = status.mismatched_links.len();
            self.mismatched_links.with_label_values(&region).set(count(links as u64));
            self.of(&status.region);
        }
    }
}

impl CallMetrics {
    pub fn count(&self, kind: Kind, sent: usize, received: usize) {
        if let Some((_, out, back)) = self.bytes.iter().find(|(known, ..)| *known == kind) {
            out.inc_by(sent as u64);
            back.inc_by(received as u64);
        }
    }
}

impl ExchangeMetrics {
    /// Shows the partitions that are out of sync, each with the peer and the seconds since both
    /// were equal. `before` has the series shown last, and is replaced by those shown now.
    pub fn show_behind(&self, before: &mut BTreeSet<Behind>, now: BTreeMap<Behind, f64>) {
        let labels = |(partition, peer): &Behind| [partition.0.to_string(), peer.clone()];
        for gone in before.iter().filter(|shown| !now.contains_key(shown)) {
            // This cannot fail, since the series was shown.
            drop(self.behind.remove_label_values(&labels(gone)));
        }
        for (behind, seconds) in &now {
            self.behind.with_label_values(&labels(behind)).set(*seconds);
        }
        *before = now.into_keys().collect();
    }

    /// Counts a comparison that has ended.
    pub fn ended(&self, result: &ExchangeResult, seconds: f64) {
        match &result.end {
            ExchangeEnd::Agreed => self.agreed.inc(),
            ExchangeEnd::DifferencesLeft => self.left.inc(),
            ExchangeEnd::Failed { .. } => self.failed.inc(),
        }
        self.seconds.observe(seconds);
        self.moved(&result.counts);
    }

    /// Counts the keys and bytes of a comparison.
    pub fn moved(&self, counts: &ExchangeCounts) {
        self.compared.inc_by(counts.keys);
        self.differing.inc_by(counts.differing);
        self.settled.inc_by(counts.settled);
        self.refused.inc_by(counts.refused);
        self.pulled.inc_by(counts.pulled);
        self.pushed.inc_by(counts.pushed);
        self.bytes_pulled.inc_by(counts.bytes_pulled);
        self.bytes_pushed.inc_by(counts.bytes_pushed);
    }
}

impl TransferMetrics {
    /// Shows the number of partitions in each state.
    pub fn show(&self, totals: &BTreeMap<TransferState, usize>) {
        for (state, gauge) in &self.states {
            let count = totals.get(state).copied().unwrap_or(0);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
