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
        pub ring_version: IntGauge = "atoll_ring_version", "Number of the ring in use.";
        pub partitions_held: IntGauge = "atoll_partitions_held",
            "Partitions that this node holds completely.";
    }

    /// One file and its writer.
    pub struct FileMetrics(file) {
        pub commit_seconds: Histogram = "atoll_store_commit_seconds",
            "Time of one group commit, the sync included.";
        pub checkpoint_wait_seconds: Histogram = "atoll_store_checkpoint_wait_seconds",
            "Time for which a commit waited for a checkpoint that was behind.";
        pub batch_jobs: Histogram = "atoll_store_batch_jobs",
            "Writes that shared one commit.", buckets(&COUNT_BUCKETS);
        pub queue_wait_seconds: Histogram = "atoll_store_queue_wait_seconds",
            "Time that the oldest write of a batch had waited for the writer.";
        pub queue_depth: IntGauge = "atoll_store_queue_depth",
            "Writes waiting for the writer of the file.";
        pub miss_seconds: Histogram = "atoll_store_page_miss_seconds",
            "Time for which a reader waited for a page that was in no cache.";
        pub blocking_miss_seconds: Histogram = "atoll_store_blocking_page_miss_seconds",
            "The same for a thread of requests or the writer, so that others waited too.";
        pub readers_busy: IntGauge = "atoll_store_readers_busy",
            "Reads that the readers have under way.";
        pub log_bytes: IntGauge = "atoll_store_log_bytes",
            "Bytes of the commit log that are not on their way into the file yet.";
        pub rejected: IntCounter = "atoll_store_rejected_total",
            "Writes refused because the queue was full.";
        pub failures: IntCounter = "atoll_store_commit_failures_total",
            "Commits that failed; the file takes no writes until it was opened anew.";
        pub state: IntGauge = "atoll_store_state",
            "0 healthy, 1 read-only after a failure, 2 reopening, 3 quarantined, 4 disk full.";
        pub reopens: IntCounter = "atoll_store_reopens_total",
            "Times that the file was opened anew after a failure, or that it was tried.";
        pub quarantines: IntCounter = "atoll_store_quarantines_total",
            "Times that the file was damaged and replaced by an empty one.";
        pub refused_full: IntCounter = "atoll_store_refused_full_total",
            "Writes refused because the disk was full.";
    }

    pub struct SpaceMetrics {
        pub free_bytes: IntGauge = "atoll_store_free_bytes",
            "Bytes free on the disk of the data directory, the reserve not counted.";
        pub total_bytes: IntGauge = "atoll_store_disk_bytes",
            "Size of the disk of the data directory.";
        pub data_bytes: IntGauge = "atoll_store_data_bytes",
            "Bytes that the files of the data directory take on the disk.";
        pub reclaimable_bytes: IntGauge = "atoll_store_reclaimable_bytes",
            "Bytes of free pages in the files. A compaction returns at least these to the disk.";
        pub compacting: IntGauge = "atoll_store_compacting", "1 while a compaction runs.";
        pub checked: Gauge = "atoll_store_check_ratio",
            "Finished fraction of the check of a suspect file of records; 1 if none runs.";
        pub reserve_bytes: IntGauge = "atoll_store_reserve_bytes",
            "Bytes reserved for deletes on a full disk, and for changes that are only in the commit log.";
        pub ran_out: IntCounter = "atoll_store_ran_out_total",
            "Writes that found no space on the disk.";
        pub set_aside: IntGauge = "atoll_store_set_aside_files",
            "Damaged files that were set aside and are still there.";
    }

    pub struct StoreMetrics {
        pub corrupt_records: IntCounter = "atoll_corrupt_records_total",
            "Stored records that failed their checksum.";
        pub shed_bytes: IntCounter = "atoll_store_expired_bytes_total",
            "Bytes that expired values have given up.";
        pub outbox_overflows: IntCounter = "atoll_store_outbox_overflows_total",
            "Writes that a full outbox did not take. A comparison brings them to the other regions.";
        pub corrupt_keys: IntGauge = "atoll_corrupt_keys",
            "Keys whose record is unreadable and not repaired yet.";
        pub read_failures: IntCounter = "atoll_store_read_failures_total",
            "Reads that the file refused.";
        pub siblings_warned: IntCounter = "atoll_siblings_warned_total",
            "Keys that came to have many siblings.";
        pub idempotency_window: IntGauge = "atoll_idempotency_window_seconds",
            "Time for which idempotency keys are kept: 600, or less if their memory is full.";
        pub idempotency_bytes: IntGauge = "atoll_idempotency_bytes",
            "Bytes of memory that the idempotency keys of recent writes take.";
        pub tree: TreeMetrics;
        pub names: NamesMetrics;
        pub partitions: PartitionMetrics;
    }

    /// The Merkle tree and the scrub.
    pub struct TreeMetrics {
        pub built: IntGauge = "atoll_tree_built",
            "1 if the Merkle tree is complete, 0 while it is being built.";
        pub log_entries: IntGauge = "atoll_tree_log_entries",
            "Changes of the Merkle tree that are not folded into its blocks yet.";
        pub folds: IntCounter = "atoll_tree_folds_total",
            "Times the tree's log was folded into blocks.";
        pub scrubbed_leaves: IntCounter = "atoll_scrub_leaves_total",
            "Leaves of the tree compared with their records.";
        pub scrubbed_records: IntCounter = "atoll_scrub_records_total",
            "Records whose checksum was verified.";
        pub scrubbed_bytes: IntCounter = "atoll_scrub_bytes_total",
            "Bytes of records that were verified.";
        pub mismatches: IntCounter = "atoll_scrub_mismatches_total",
            "Leaves of a complete tree that differed from their records.";
        pub scrub_failures: IntCounter = "atoll_scrub_failures_total",
            "Steps of the scrub that failed.";
        pub passes: IntCounter = "atoll_scrub_passes_total", "Full passes of the scrub.";
        pub pass_leaves: IntGauge = "atoll_scrub_pass_leaves",
            "Leaves that the present pass of the scrub has compared, of 65,536.";
        pub last_full: IntGauge = "atoll_scrub_last_full_timestamp_seconds",
            "When the last full pass of the scrub ended; 0 for never.";
    }

    pub struct NamesMetrics {
        pub rows: IntGauge = "atoll_names_rows",
            "Keys in the index of names, deleted ones included.";
        pub built: IntGauge = "atoll_names_built",
            "1 if the index of names is complete, 0 while it is being built.";
        pub examined: IntCounter = "atoll_names_examined_total",
            "Keys examined for pages of listings.";
    }

    /// Partitions that this node gains and gives up.
    pub struct PartitionMetrics {
        pub wanted: IntGauge = "atoll_partitions_wanted", "Partitions that this node is to have.";
        pub leftover: IntGauge = "atoll_partitions_leftover",
            "Partitions given up whose data is not dropped to the end yet.";
        pub page_records: IntCounter = "atoll_page_records_total",
            "Records given to other nodes in pages.";
        pub page_bytes: IntCounter = "atoll_page_bytes_total",
            "Bytes of records given to other nodes.";
        pub page_unreadable: IntCounter = "atoll_page_unreadable_total",
            "Records left out of pages because they were unreadable.";
        pub dropped: IntCounter = "atoll_records_dropped_total",
            "Records dropped with partitions given up.";
        let orders: IntCounterVec = "atoll_reap_orders_total",
            "Orders of the reaper.", by(&["result"]);
        pub reaped: IntCounter = orders["removed"];
        pub truncated: IntCounter = orders["truncated"];
        /// Orders refused because the record had changed.
        pub reap_changed: IntCounter = orders["changed"];
    }

    pub struct HintMetrics {
        pub held: IntGauge = "atoll_hints", "Hints held for other nodes.";
        pub held_bytes: IntGauge = "atoll_hint_bytes", "Bytes of the hints held.";
        pub stored: IntCounter = "atoll_hints_stored_total", "Hints taken in.";
        pub delivered: IntCounter = "atoll_hints_delivered_total", "Hints delivered and removed.";
        let dropped: IntCounterVec = "atoll_hints_dropped_total",
            "Hints dropped undelivered and left to anti-entropy.", by(&["reason"]);
        pub dropped_full: IntCounter = dropped["full"];
        pub dropped_expired: IntCounter = dropped["expired"];
        pub dropped_corrupt: IntCounter = dropped["corrupt"];
        pub delivery_failures: IntCounter = "atoll_hint_delivery_failures_total",
            "Delivery messages that failed.";
    }

    pub struct CoordinatorMetrics {
        pub near_limit: IntCounterVec = "atoll_writes_near_limit_total",
            "Writes that left their object at 80 % or more of a size limit.",
            by(&["limit"]), values(SIZE_LIMITS);
        let seconds: HistogramVec = "atoll_coordinator_seconds",
            "Time from a request's arrival at its coordinator to the answer.",
            by(&["operation", "outcome"]);
        pub get: RequestMetrics => RequestMetrics::new(&seconds, "get");
        pub put: RequestMetrics => RequestMetrics::new(&seconds, "put");
        pub delete: RequestMetrics => RequestMetrics::new(&seconds, "delete");
        let edits: IntCounterVec = "atoll_coordinator_changes_total",
            "Changes of sets and counters, and touches, that this node coordinated. They also \
             count as puts.", by(&["kind", "outcome"]);
        pub changes: RequestMetrics<IntCounter> => RequestMetrics::new(&edits, "change");
        pub touches: RequestMetrics<IntCounter> => RequestMetrics::new(&edits, "touch");
        pub acks: Histogram = "atoll_coordinator_acks",
            "Replies or acknowledgements when the answer was given.", buckets(&COUNT_BUCKETS);
        pub versions_per_read: Histogram = "atoll_versions_per_read",
            "Live versions that a get returned.", buckets(&COUNT_BUCKETS);
        pub fallbacks_used: IntCounter = "atoll_fallbacks_used_total",
            "Requests in which a fallback stood in for a primary.";
        pub hints_sent: IntCounter = "atoll_hints_sent_total",
            "Replicas handed to a fallback as a hint.";
        pub replayed: IntCounter = "atoll_puts_replayed_total",
            "Retries of puts that had been applied before.";
        pub repeated: IntCounter = "atoll_puts_repeated_total",
            "Puts that asked the other replicas first, as another attempt may have been applied.";
        pub outdone: IntCounter = "atoll_puts_outdone_total",
            "Last-write-wins puts made again: replicas had a later version that the coordinator \
             did not know.";
        pub read_repairs: IntCounter = "atoll_read_repairs_total",
            "Stale replicas repaired after a get.";
        pub read_repairs_skipped: IntCounter = "atoll_read_repairs_skipped_total",
            "Repairs left undone because no permit for background work was free.";
        pub replication_lag_seconds: Histogram = "atoll_replication_lag_seconds",
            "From the answer of a put until all of its N replicas had it.";
    }

    pub struct WatchMetrics {
        pub waiting: IntGauge = "atoll_watches", "Requests that wait for a change of their key.";
        let wakes: IntCounterVec = "atoll_watch_wakes_total",
            "Times that a change woke a watching request, by what it found.", by(&["result"]);
        pub news: IntCounter = wakes["news"];
        pub nothing: IntCounter = wakes["nothing"];
    }

    /// The latest estimate. Labels have few values: N up to its limit, few quorums, few times.
    pub struct FreshnessMetrics {
        pub(super) ratio: GaugeVec = "atoll_freshness_ratio",
            "Probability that a read so many milliseconds after the answer of a put sees it.",
            by(&["n", "r", "w", "after_ms"]);
        pub(super) after_seconds: GaugeVec = "atoll_freshness_after_seconds",
            "Time after the answer of a put from which on 99.9 % of the reads see it.",
            by(&["n", "r", "w"]);
        pub(super) samples: IntGaugeVec = "atoll_freshness_samples",
            "Requests that the last estimate of the freshness of reads rests on.",
            by(&["n", "operation"]);
    }

    /// Work done for other coordinators.
    pub struct ReplicaMetrics {
        pub message_seconds: Histogram = "atoll_replica_message_seconds",
            "Time of one replica message, the commit included.";
        pub message_ops: Histogram = "atoll_replica_message_ops",
            "Operations in one replica message.", buckets(&COUNT_BUCKETS);
        let ops: IntCounterVec = "atoll_replica_ops_total",
            "Operations done for other coordinators.", by(&["operation"]);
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
            "Other nodes by how this one sees them.", by(&["state"]);
        pub up: IntGauge = states["up"];
        pub down: IntGauge = states["down"];
        let changes: IntCounterVec = "atoll_peer_changes_total",
            "Changes of how this node sees a peer.", by(&["to"]);
        pub went_down: IntCounter = changes["down"];
        pub came_up: IntCounter = changes["up"];
        pub batch_ops: Histogram = "atoll_peer_batch_ops",
            "Operations that travelled to a peer in one message.", buckets(&COUNT_BUCKETS);
        pub queue_full: IntCounter = "atoll_peer_queue_full_total",
            "Operations not sent because the peer's queue was full.";
        pub p99: GaugeVec = "atoll_peer_p99_seconds",
            format!(
                "99 of 100 messages to the replicas of a peer took at most this long, over \
                 {PEER_SIGHT_WINDOW_S} s; only for peers that were sent {PEER_SIGHT_MESSAGES_MIN}."
            ),
            by(&["peer_name"]);
    }

    /// Permits for background work.
    pub struct SliceMetrics {
        pub slices: IntGauge = "atoll_slices", "Permits of background work there are now.";
        pub slices_max: IntGauge = "atoll_slices_max",
            "Permits of background work there may be at most.";
        pub in_use: IntGauge = "atoll_slices_in_use", "Permits of background work in use.";
        pub waiting: IntGauge = "atoll_slices_waiting", "Background work that waits for a permit.";
        pub wait_seconds: Histogram = "atoll_slices_wait_seconds",
            "Time from the request of a permit to its grant.";
        let granted: IntCounterVec = "atoll_slices_granted_total",
            "Permits granted to background work.", by(&["kind"]);
        let refused: IntCounterVec = "atoll_slices_refused_total",
            "Background work that was refused a permit.", by(&["kind", "reason"]);
        pub(super) kinds: Vec<KindMetrics> =>
            Kind::ALL.map(|kind| KindMetrics::new(&granted, &refused, kind)).to_vec();
        pub foreground_p99_seconds: Gauge = "atoll_slices_foreground_p99_seconds",
            "Foreground p99 of the last minute, as the controller sees it.";
        pub store_p99_seconds: Gauge = "atoll_slices_store_p99_seconds",
            "Commit p99 of the last minute, as the controller sees it.";
        pub failures: IntGauge = "atoll_slices_failures",
            "Failures of the last minute, as the controller sees them.";
        pub queue_wait_seconds: Gauge = "atoll_slices_queue_wait_seconds",
            "Longest wait for a writer in the last minute, as the controller sees it.";
        let changes: IntCounterVec = "atoll_slices_changes_total",
            "Decisions of the controller of background work.", by(&["to"]);
        pub raised: IntCounter = changes["more"];
        pub lowered: IntCounter = changes["fewer"];
    }

    /// This node's share of the load. The router compares the same numbers for `/v1/cluster/load`.
    pub struct LoadMetrics {
        pub(super) operations: IntGaugeVec = "atoll_load_operations",
            "Operations on this node's replicas within the window: requests that it coordinated, \
             and those of other coordinators.", by(&["window_s"]), values(LOAD_WINDOWS_S);
        pub(super) weight: IntGauge = "atoll_load_weight",
            "Weight of this node in the ring: its fair share of the load is its part of all \
             weights; 0 where it is no member.";
    }

    pub struct BackupMetrics {
        pub last_success: IntGauge = "atoll_backup_last_success_timestamp_seconds",
            "Time at which the last backup of the cluster completed; 0 if none was reported.";
        pub max_age: IntGauge = "atoll_backup_max_age_seconds",
            "Age of the last backup that raises the alert; 0 if backups are not scheduled.";
    }

    pub struct EpochMetrics {
        pub epoch: IntGauge = "atoll_actor_epoch", "Epoch under which this node mints dots.";
        pub ended: IntCounter = "atoll_actor_epochs_ended_total",
            "Epochs ended because data was lost or has moved.";
        pub losses: IntCounter = "atoll_actor_losses_total",
            "Times that data of this node was found missing or unreadable.";
    }
}
