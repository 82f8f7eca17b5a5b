//! Every metric of the storage node.

use dynamo_core::limits::{LOAD_WINDOWS_S, PEER_SIGHT_MESSAGES_MIN, PEER_SIGHT_WINDOW_S};
use dynamo_core::operators::size::SIZE_LIMITS;
use dynamo_core::repair::admission::Kind;
use prometheus::{
    Gauge, GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
};
use service_kit::metrics;
use service_kit::metrics::COUNT_BUCKETS;

use super::series::{KindMetrics, RequestMetrics};

metrics! {
    pub struct Metrics {
        pub records_file: FileMetrics("records");
        pub hints_file: FileMetrics("hints");
        pub space: SpaceMetrics;
        pub store: StoreMetrics;
        pub hints: HintMetrics;
        pub coordinator: CoordinatorMetrics;
        pub watch: WatchMetrics;
        pub freshness: FreshnessMetrics;
        pub replica: ReplicaMetrics;
        pub peers: PeerMetricsSet;
        pub slices: SliceMetrics;
        pub load: LoadMetrics;
        pub epochs: EpochMetrics;
        pub backup: BackupMetrics;
        pub host_problem: IntGaugeVec = "atoll_host_problem",
            "1 while this host has the problem, as `atoll health` reports it.", by(&["problem"]);
        pub settled_age: GaugeVec = "atoll_settled_age_seconds",
            "Age of the settled time of region-local and of shared buckets; -1 while none is known.",
            by(&["buckets"]);
        pub ring_version: IntGauge = "atoll_ring_version", "Version number of the current ring.";
        pub partitions_held: IntGauge = "atoll_partitions_held",
            "Partitions that this node holds completely.";
    }

    /// One file and its writer.
    pub struct FileMetrics(file) {
        pub commit_seconds: Histogram = "atoll_store_commit_seconds",
            "Duration of a group commit, including fsync.";
        pub checkpoint_wait_seconds: Histogram = "atoll_store_checkpoint_wait_seconds",
            "Time that a commit stalled waiting for a checkpoint (memtable flush).";
        pub batch_jobs: Histogram = "atoll_store_batch_jobs",
            "Writes per group commit.", buckets(&COUNT_BUCKETS);
        pub queue_wait_seconds: Histogram = "atoll_store_queue_wait_seconds",
            "Queue time of the oldest write in a batch.";
        pub queue_depth: IntGauge = "atoll_store_queue_depth",
            "Writes queued for the file's writer thread.";
        pub miss_seconds: Histogram = "atoll_store_page_miss_seconds",
            "Time that a reader thread waited for an uncached page.";
        pub blocking_miss_seconds: Histogram = "atoll_store_blocking_page_miss_seconds",
            "Time that a request thread or the writer waited for an uncached page, blocking other \
             work.";
        pub readers_busy: IntGauge = "atoll_store_readers_busy",
            "Reads in progress on reader threads.";
        pub log_bytes: IntGauge = "atoll_store_log_bytes",
            "Commit log bytes waiting for a checkpoint to start.";
        pub rejected: IntCounter = "atoll_store_rejected_total",
            "Writes refused because the queue was full.";
        pub failures: IntCounter = "atoll_store_commit_failures_total",
            "Failed commits. After a failure the file is read-only until it is reopened.";
        pub state: IntGauge = "atoll_store_state",
            "0 healthy, 1 read-only after a failure, 2 reopening, 3 quarantined, 4 disk full.";
        pub reopens: IntCounter = "atoll_store_reopens_total",
            "Attempts to reopen the file after a failure.";
        pub quarantines: IntCounter = "atoll_store_quarantines_total",
            "Times that the file was damaged and replaced by an empty one.";
        pub refused_full: IntCounter = "atoll_store_refused_full_total",
            "Writes refused because the disk was full.";
    }

    pub struct SpaceMetrics {
        pub free_bytes: IntGauge = "atoll_store_free_bytes",
            "Free bytes on the data disk, excluding reserved space.";
        pub total_bytes: IntGauge = "atoll_store_disk_bytes",
            "Size of the data disk.";
        pub data_bytes: IntGauge = "atoll_store_data_bytes",
            "Disk bytes used by the files in the data directory.";
        pub log_disk_bytes: IntGauge = "atoll_store_log_disk_bytes",
            "Disk bytes used by the files of the commit log.";
        pub reclaimable_bytes: IntGauge = "atoll_store_reclaimable_bytes",
            "Bytes of free pages in the files. A compaction returns at least these to the disk.";
        pub renewals_at_risk: IntGauge = "atoll_store_renewals_at_risk",
            "1 while less than a third of the disk is free, including free pages. A session that is \
             renewed during an outage can then expire.";
        pub compacting: IntGauge = "atoll_store_compacting", "1 while a compaction runs.";
        pub checked: Gauge = "atoll_store_check_ratio",
            "Progress of the integrity check of a suspect data file, from 0 to 1; 1 if no check \
             is running.";
        pub reserve_bytes: IntGauge = "atoll_store_reserve_bytes",
            "Bytes reserved for deletes on a full disk, and for changes that are only in the commit log.";
        pub ran_out: IntCounter = "atoll_store_ran_out_total",
            "Writes that ran out of disk space.";
        pub set_aside: IntGauge = "atoll_store_set_aside_files",
            "Quarantined damaged files that are still on disk. A data file and its log count as one.";
    }

    pub struct StoreMetrics {
        pub corrupt_records: IntCounter = "atoll_corrupt_records_total",
            "Stored records that failed their checksum.";
        pub shed_bytes: IntCounter = "atoll_store_expired_bytes_total",
            "Bytes reclaimed from expired values.";
        pub expiries_built: IntGauge = "atoll_expiry_index_built",
            "1 if the expiry index is complete. Until then, older tombstones may stay.";
        pub feeds_building: IntGauge = "atoll_feed_indexes_building",
            "Feed indexes that are being built or cleared. Polls need built ones on most replicas.";
        pub outbox_overflows: IntCounter = "atoll_store_outbox_overflows_total",
            "Writes not queued because the outbox was full. Anti-entropy replicates them to the \
             other regions.";
        pub corrupt_keys: IntGauge = "atoll_corrupt_keys",
            "Keys whose stored data is unreadable and not repaired yet.";
        pub read_failures: IntCounter = "atoll_store_read_failures_total",
            "Failed reads of the file.";
        pub siblings_warned: IntCounter = "atoll_siblings_warned_total",
            "Keys with many siblings (concurrent versions).";
        pub idempotency_window: IntGauge = "atoll_idempotency_window_seconds",
            "Retention of idempotency keys: 600, or less if their cache is full.";
        pub idempotency_bytes: IntGauge = "atoll_idempotency_bytes",
            "Bytes of memory used by the idempotency keys of recent writes.";
        pub idempotency_evicted: IntCounter = "atoll_idempotency_evicted_total",
            "Idempotency keys that a full cache has dropped before they had settled.";
        pub tree: TreeMetrics;
        pub names: NamesMetrics;
        pub partitions: PartitionMetrics;
    }

    /// The Merkle tree and the scrub.
    pub struct TreeMetrics {
        pub built: IntGauge = "atoll_tree_built",
            "1 if the Merkle tree is complete, 0 while it is being built.";
        pub log_entries: IntGauge = "atoll_tree_log_entries",
            "Pending updates not yet flushed into the stored Merkle tree.";
        pub folds: IntCounter = "atoll_tree_folds_total",
            "Flushes of pending updates into the stored Merkle tree.";
        pub scrubbed_leaves: IntCounter = "atoll_scrub_leaves_total",
            "Merkle tree leaves verified against their records.";
        pub scrubbed_records: IntCounter = "atoll_scrub_records_total",
            "Records whose checksum was verified.";
        pub scrubbed_bytes: IntCounter = "atoll_scrub_bytes_total",
            "Bytes of records that were verified.";
        pub mismatches: IntCounter = "atoll_scrub_mismatches_total",
            "Leaves of a complete tree that differed from their records.";
        pub scrub_failures: IntCounter = "atoll_scrub_failures_total",
            "Failed scrub steps.";
        pub passes: IntCounter = "atoll_scrub_passes_total", "Completed scrub passes.";
        pub pass_leaves: IntGauge = "atoll_scrub_pass_leaves",
            "Leaves verified in the current scrub pass, out of 65,536.";
        pub last_full: IntGauge = "atoll_scrub_last_full_timestamp_seconds",
            "Time at which the last full scrub pass completed; 0 if none has.";
    }

    pub struct NamesMetrics {
        pub rows: IntGauge = "atoll_names_rows",
            "Keys in the key index, including tombstones.";
        pub built: IntGauge = "atoll_names_built",
            "1 if the key index is complete, 0 while it is being built.";
        pub examined: IntCounter = "atoll_names_examined_total",
            "Keys scanned for listings.";
    }

    /// Partitions that this node gains and gives up.
    pub struct PartitionMetrics {
        pub wanted: IntGauge = "atoll_partitions_wanted", "Partitions assigned to this node.";
        pub leftover: IntGauge = "atoll_partitions_leftover",
            "Handed-off partitions whose data is not fully deleted yet.";
        pub page_records: IntCounter = "atoll_page_records_total",
            "Records streamed to other nodes.";
        pub page_bytes: IntCounter = "atoll_page_bytes_total",
            "Bytes of records streamed to other nodes.";
        pub page_unreadable: IntCounter = "atoll_page_unreadable_total",
            "Unreadable records skipped while streaming.";
        pub dropped: IntCounter = "atoll_records_dropped_total",
            "Records deleted from handed-off partitions.";
        let orders: IntCounterVec = "atoll_reap_orders_total",
            "Requests to purge a tombstone or shorten its vector clock.", by(&["result"]);
        pub reaped: IntCounter = orders["removed"];
        pub truncated: IntCounter = orders["truncated"];
        /// Orders refused because the record had changed.
        pub reap_changed: IntCounter = orders["changed"];
    }

    pub struct HintMetrics {
        pub held: IntGauge = "atoll_hints", "Hints held for other nodes.";
        pub held_bytes: IntGauge = "atoll_hint_bytes", "Bytes of the hints held.";
        pub stored: IntCounter = "atoll_hints_stored_total", "Hints stored.";
        pub delivered: IntCounter = "atoll_hints_delivered_total", "Hints delivered and removed.";
        let dropped: IntCounterVec = "atoll_hints_dropped_total",
            "Hints dropped undelivered and left to anti-entropy.", by(&["reason"]);
        pub dropped_full: IntCounter = dropped["full"];
        pub dropped_expired: IntCounter = dropped["expired"];
        pub dropped_corrupt: IntCounter = dropped["corrupt"];
        pub delivery_failures: IntCounter = "atoll_hint_delivery_failures_total",
            "Failed hint delivery messages.";
    }

    pub struct CoordinatorMetrics {
        pub near_limit: IntCounterVec = "atoll_writes_near_limit_total",
            "Writes that left their object at 80 % or more of a size limit.",
            by(&["limit"]), values(SIZE_LIMITS);
        let seconds: HistogramVec = "atoll_coordinator_seconds",
            "Request latency at the coordinator, from arrival to response.",
            by(&["operation", "outcome"]);
        pub get: RequestMetrics => RequestMetrics::new(&seconds, "get");
        pub put: RequestMetrics => RequestMetrics::new(&seconds, "put");
        pub delete: RequestMetrics => RequestMetrics::new(&seconds, "delete");
        let edits: IntCounterVec = "atoll_coordinator_changes_total",
            "CRDT updates and TTL renewals that this node coordinated. They also \
             count as puts.", by(&["kind", "outcome"]);
        pub changes: RequestMetrics<IntCounter> => RequestMetrics::new(&edits, "change");
        pub touches: RequestMetrics<IntCounter> => RequestMetrics::new(&edits, "touch");
        pub touches_skipped: IntCounter = "atoll_touches_skipped_total",
            "Touches that wrote nothing, because of the bucket's touch interval.";
        pub withdrawn: IntCounter = "atoll_coordinator_withdrawn_total",
            "Writes to session buckets that were left to another coordinator, because the disk was late.";
        pub acks: Histogram = "atoll_coordinator_acks",
            "Replica replies or acknowledgements received when the response was sent.",
            buckets(&COUNT_BUCKETS);
        pub versions_per_read: Histogram = "atoll_versions_per_read",
            "Live versions that a get returned.", buckets(&COUNT_BUCKETS);
        pub fallbacks_used: IntCounter = "atoll_fallbacks_used_total",
            "Requests in which a fallback node stood in for a replica (sloppy quorum).";
        pub hints_sent: IntCounter = "atoll_hints_sent_total",
            "Writes sent to a fallback node as hints.";
        pub replayed: IntCounter = "atoll_puts_replayed_total",
            "Retries of puts that had been applied before.";
        pub repeated: IntCounter = "atoll_puts_repeated_total",
            "Reads before a write that waited for all replicas, as those of retries do.";
        pub query_timeouts: IntCounter = "atoll_put_query_timeouts_total",
            "Reads before a write that took more than 250 ms, or reached their deadline.";
        pub outdone: IntCounter = "atoll_puts_outdone_total",
            "Last-write-wins writes that needed a second round, because a replica had a later \
             version or an earlier delete.";
        pub read_repairs: IntCounter = "atoll_read_repairs_total",
            "Stale replicas repaired after a get.";
        pub read_repairs_skipped: IntCounter = "atoll_read_repairs_skipped_total",
            "Read repairs skipped because background work was throttled.";
        pub replication_lag_seconds: Histogram = "atoll_replication_lag_seconds",
            "Time from the response to a put until all N replicas had the write.";
    }

    pub struct WatchMetrics {
        pub waiting: IntGauge = "atoll_watches", "Watch requests waiting for their key to change.";
        let wakes: IntCounterVec = "atoll_watch_wakes_total",
            "Watch wake-ups caused by a change, by result.", by(&["result"]);
        pub news: IntCounter = wakes["news"];
        pub nothing: IntCounter = wakes["nothing"];
    }

    /// The latest estimate. Labels have few values: N up to its limit, few quorums, few times.
    pub struct FreshnessMetrics {
        pub(super) ratio: GaugeVec = "atoll_freshness_ratio",
            "Probability that a read sees a put the given number of milliseconds after it was \
             acknowledged.",
            by(&["n", "r", "w", "after_ms"]);
        pub(super) after_seconds: GaugeVec = "atoll_freshness_after_seconds",
            "Time from the acknowledgement of a put until 99.9% of reads see it.",
            by(&["n", "r", "w"]);
        pub(super) samples: IntGaugeVec = "atoll_freshness_samples",
            "Requests sampled for the latest read freshness estimate.",
            by(&["n", "operation"]);
    }

    /// Work done for other coordinators.
    pub struct ReplicaMetrics {
        pub message_seconds: Histogram = "atoll_replica_message_seconds",
            "Time to process a replica message, including the commit.";
        pub message_ops: Histogram = "atoll_replica_message_ops",
            "Operations in one replica message.", buckets(&COUNT_BUCKETS);
        let ops: IntCounterVec = "atoll_replica_ops_total",
            "Replica operations executed for other coordinators.", by(&["operation"]);
        pub merges: IntCounter = ops["merge"];
        pub reads: IntCounter = ops["read"];
        pub reads_same: IntCounter = ops["read_same"];
        /// Those reads and merges that were background work.
        pub background: IntCounter = ops["background"];
        pub refused: IntCounter = ops["refused"];
    }

    /// The other nodes as this one sees them.
    pub struct PeerMetricsSet {
        let states: IntGaugeVec = "atoll_peers",
            "Peers by their state in this node's failure detector.", by(&["state"]);
        pub up: IntGauge = states["up"];
        pub down: IntGauge = states["down"];
        let changes: IntCounterVec = "atoll_peer_changes_total",
            "Peer state transitions in this node's failure detector.", by(&["to"]);
        pub went_down: IntCounter = changes["down"];
        pub came_up: IntCounter = changes["up"];
        pub batch_ops: Histogram = "atoll_peer_batch_ops",
            "Operations per message sent to a peer.", buckets(&COUNT_BUCKETS);
        pub queue_full: IntCounter = "atoll_peer_queue_full_total",
            "Operations not sent because the peer's queue was full.";
        pub p99: GaugeVec = "atoll_peer_p99_seconds",
            format!(
                "p99 latency of replica messages to a peer over {PEER_SIGHT_WINDOW_S} s; only for \
                 peers that were sent at least {PEER_SIGHT_MESSAGES_MIN} messages."
            ),
            by(&["peer_name"]);
    }

    /// Permits for background work.
    pub struct SliceMetrics {
        pub slices: IntGauge = "atoll_slices", "Current concurrency limit for background work, in permits.";
        pub slices_max: IntGauge = "atoll_slices_max",
            "Maximum number of background permits.";
        pub in_use: IntGauge = "atoll_slices_in_use", "Background permits in use.";
        pub waiting: IntGauge = "atoll_slices_waiting", "Background tasks waiting for a permit.";
        pub wait_seconds: Histogram = "atoll_slices_wait_seconds",
            "Time spent waiting for a background permit.";
        let granted: IntCounterVec = "atoll_slices_granted_total",
            "Permits granted to background work.", by(&["kind"]);
        let refused: IntCounterVec = "atoll_slices_refused_total",
            "Background work that was refused a permit.", by(&["kind", "reason"]);
        pub(super) kinds: Vec<KindMetrics> =>
            Kind::ALL.map(|kind| KindMetrics::new(&granted, &refused, kind)).to_vec();
        pub foreground_p99_seconds: Gauge = "atoll_slices_foreground_p99_seconds",
            "Foreground p99 over the last minute, as measured by admission control.";
        pub store_p99_seconds: Gauge = "atoll_slices_store_p99_seconds",
            "Commit p99 over the last minute, as measured by admission control.";
        pub failures: IntGauge = "atoll_slices_failures",
            "Failures over the last minute, as measured by admission control.";
        pub queue_wait_seconds: Gauge = "atoll_slices_queue_wait_seconds",
            "Longest wait for a writer in the last minute, as measured by admission control.";
        let changes: IntCounterVec = "atoll_slices_changes_total",
            "Adjustments to the number of background permits.", by(&["to"]);
        pub raised: IntCounter = changes["more"];
        pub lowered: IntCounter = changes["fewer"];
    }

    /// This node's share of the load. The router compares the same numbers for `/v1/cluster/load`.
    pub struct LoadMetrics {
        pub(super) operations: IntGaugeVec = "atoll_load_operations",
            "Operations on this node's replicas within the window, whether coordinated by this \
             node or by others.", by(&["window_s"]), values(LOAD_WINDOWS_S);
        pub(super) weight: IntGauge = "atoll_load_weight",
            "Ring weight of this node, which determines its fair share of the load; 0 if it is \
             not a member.";
    }

    pub struct BackupMetrics {
        pub last_success: IntGauge = "atoll_backup_last_success_timestamp_seconds",
            "Time at which the last backup of the cluster completed; 0 if none was reported.";
        pub max_age: IntGauge = "atoll_backup_max_age_seconds",
            "Age of the last backup that raises the alert; 0 if backups are not scheduled.";
    }

    pub struct EpochMetrics {
        pub epoch: IntGauge = "atoll_actor_epoch", "Generation number (actor epoch) of this node's current vector clock entry.";
        pub ended: IntCounter = "atoll_actor_epochs_ended_total",
            "Times that this node started a new vector clock entry, because data was lost or has moved.";
        pub losses: IntCounter = "atoll_actor_losses_total",
            "Times that data of this node was found missing or unreadable.";
    }
}
