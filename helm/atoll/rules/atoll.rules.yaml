# Alert rules for any Prometheus; the chart wraps them in a PrometheusRule. Each alert states its impact and what to
# check first, and has a runbook in docs/runbooks. `tests/deploy` tests the rules, and checks that their metrics and
# runbooks exist. A rule with `unless ... ALERTS` is silent while that alert explains it.
#
# Conditions that have the same remedy are one alert, with one runbook. Each is a rule of its own, because it has its own
# `for` and severity, and the label `condition` names it.
groups:
  - name: atoll.availability
    rules:
      - alert: AtollClusterDown
        # Pods that have left discovery have no `up` series. The range remembers their namespace.
        expr: |
          (group by (namespace) (max_over_time(up{container="request-router"}[1d])) unless on (namespace) up{container="request-router"} == 1)
            or on () absent(up{container="request-router"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No router is up
          description: "Prometheus has reached no router for 2 minutes. Unless only monitoring is broken, all requests fail."
          runbook_url: docs/runbooks/AtollClusterDown.md
      - alert: AtollHostUnresponsive
        # A host whose processes are all down has one alert, without `container`.
        expr: |
          (max by (namespace, pod) (up{container=~"request-router|storage-node|membership-svc|anti-entropy-worker"}) == 0
            or on (namespace, pod) up{container=~"request-router|storage-node|membership-svc|anti-entropy-worker"} == 0)
          unless on (namespace) ALERTS{alertname="AtollClusterDown"}
        for: 2m
        labels: {severity: warning, condition: ProcessDown}
        annotations:
          summary: An Atoll process cannot be scraped
          description: "{{ with $labels.container }}{{ . }} on {{ end }}{{ $labels.pod }} has been down for 2 minutes. Requests succeed while enough replicas remain."
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollHostUnresponsive
        expr: |
          max by (namespace, pod, container) (changes(process_start_time_seconds{container=~"request-router|storage-node|membership-svc|anti-entropy-worker"}[1h])) > 3
        labels: {severity: warning, condition: ProcessRestarts}
        annotations:
          summary: An Atoll process keeps restarting
          description: "{{ $labels.container }} on {{ $labels.pod }} restarted {{ $value }} times in an hour. Check its last log lines and the termination reason in Kubernetes."
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollHostUnresponsive
        # A host that is cut off from a working cluster would name all the others.
        expr: |
          count by (namespace, peer_name, departure) (
            group by (namespace, pod, peer_name, departure) (atoll_peer_down)
              unless on (namespace, pod) (atoll_router_not_serving == 1 and on (namespace) max by (namespace, pod) (atoll_router_not_serving) == 0)
          )
        for: 5m
        labels: {severity: warning, condition: PeerDown}
        annotations:
          summary: A peer is unreachable
          description: "{{ $labels.peer_name }} has been unreachable for 5 minutes, from {{ $value }} of the hosts. {{ with $labels.departure }}It is {{ . }}, but counts as a failed replica until it has handed over its data. Start it. Only if it is lost for good, run the `force-remove` command that `atoll health` prints: that is final, and loses any write that only this host has.{{ else }}Its writes are stored as hints.{{ end }}"
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollHostUnresponsive
        expr: max by (namespace, pod) (atoll_host_problem{problem="agent_unresponsive"}) > 0
        for: 2m
        labels: {severity: warning, condition: AgentUnresponsive}
        annotations:
          summary: A membership agent does not respond
          description: "The storage node of {{ $labels.pod }} cannot reach its agent, so the host misses changes of the ring and of buckets. Restart the agent."
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollHostUnresponsive
        expr: max by (namespace, pod, container) (atoll_ring_watch_age_seconds) > 120
        for: 5m
        labels: {severity: warning, condition: RingStale}
        annotations:
          summary: A process cannot refresh its ring
          description: "{{ $labels.container }} on {{ $labels.pod }} last reached its agent {{ $value | humanizeDuration }} ago. It uses a cached ring, and misses membership changes."
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollHostUnresponsive
        expr: max by (namespace, pod) (atoll_membership_storage_report_age_seconds) > 60
        for: 5m
        labels: {severity: warning, condition: StorageSilent}
        annotations:
          summary: A storage node does not report to its agent
          description: "The storage node of {{ $labels.pod }} last reported {{ $value | humanizeDuration }} ago."
          runbook_url: docs/runbooks/AtollHostUnresponsive.md
      - alert: AtollRequestsFail
        expr: |
          sum by (namespace) (rate(atoll_client_requests_total{protocol!="redis",result="failed"}[5m]))
            / sum by (namespace) (rate(atoll_client_requests_total{protocol!="redis"}[5m])) > 0.01
        for: 5m
        labels: {severity: critical, condition: RequestsRefused}
        annotations:
          summary: More than 1 % of the object requests fail
          description: "{{ $value | humanizePercentage }} of object requests and batch items fail with 5xx or 429 `overloaded`. See `atoll_router_refusals_total` for error codes, and `atoll health` for partitions without a quorum."
          runbook_url: docs/runbooks/AtollRequestsFail.md
      - alert: AtollRequestsFail
        # A failure with an unknown outcome counts; client errors do not.
        expr: |
          sum by (namespace) (rate(atoll_client_requests_total{protocol="redis",result="failed"}[5m]))
            / sum by (namespace) (rate(atoll_client_requests_total{protocol="redis"}[5m])) > 0.01
        for: 5m
        labels: {severity: critical, condition: RedisCommandsFail}
        annotations:
          summary: More than 1 % of the Redis commands fail
          description: "{{ $value | humanizePercentage }} of Redis commands fail with a server error. `atoll health` lists partitions without a quorum."
          runbook_url: docs/runbooks/AtollRequestsFail.md
      - alert: AtollRequestsFail
        expr: atoll_router_not_serving == 1
        for: 5m
        labels: {severity: critical, condition: RouterNotServing}
        annotations:
          summary: A router cannot serve
          description: "The router of {{ $labels.pod }} fails /servingz with the reason {{ $labels.reason }}."
          runbook_url: docs/runbooks/AtollRequestsFail.md
      - alert: AtollTooManyConnections
        # The range is shorter than `for`, here and for ClientsLockedOut, so that one burst pages nobody.
        expr: sum by (namespace, container) (rate(atoll_http_connections_over_cap_total{container=~"request-router|storage-node",listener!="admin"}[2m])) > 0
        for: 5m
        labels: {severity: critical, condition: ConnectionsRefused}
        annotations:
          summary: A client listener keeps refusing connections
          description: "{{ $labels.container }} has been refusing new connections for 5 minutes because too many are open. Look for an application that leaks them."
          runbook_url: docs/runbooks/AtollTooManyConnections.md
      - alert: AtollTooManyConnections
        expr: |
          max by (namespace, pod, container) (process_open_fds{container=~"request-router|storage-node|membership-svc|anti-entropy-worker"} / process_max_fds{container=~"request-router|storage-node|membership-svc|anti-entropy-worker"}) > 0.8
        for: 5m
        labels: {severity: warning, condition: DescriptorsRunOut}
        annotations:
          summary: A process is running out of file descriptors
          description: "{{ $labels.container }} on {{ $labels.pod }} uses {{ $value | humanizePercentage }} of its file descriptors. At the limit, it cannot accept connections."
          runbook_url: docs/runbooks/AtollTooManyConnections.md
      - alert: AtollLeaseUnavailable
        expr: rate(atoll_router_lease_errors_total[5m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A router cannot use its Kubernetes Lease
          description: "A pod that is cut off may stay in the Service. The router's log on {{ $labels.pod }} has the error."
          runbook_url: docs/runbooks/AtollLeaseUnavailable.md
      - alert: AtollLatencyHigh
        # A hedge that wins leaves an abandoned first attempt. Each protocol and operation has its own share, so that many
        # reads do not hide the writes. The least rate ignores a few interrupted commands.
        expr: |
          max by (namespace) (
            (sum by (namespace, protocol, operation) (rate(atoll_client_requests_total{result="abandoned"}[5m]))
              - sum by (namespace, protocol, operation) (rate(atoll_client_hedges_completed_total[5m])) > 0.05)
            / sum by (namespace, protocol, operation) (rate(atoll_client_requests_total[5m]))
          ) > 0.2
        for: 5m
        labels: {severity: critical, condition: RequestsAbandoned}
        annotations:
          summary: Clients give up on more than 20 % of their reads or writes
          description: "Clients disconnect before the response to {{ $value | humanizePercentage }} of the requests of one kind. Search the logs for `slow operation`."
          runbook_url: docs/runbooks/AtollLatencyHigh.md
      - alert: AtollLatencyHigh
        expr: |
          histogram_quantile(0.999, sum by (namespace, le) (rate(atoll_client_request_seconds_bucket[5m]))) > 0.3
        for: 10m
        labels: {severity: warning, condition: RequestsSlow}
        annotations:
          summary: The p99.9 of object requests is above 300 ms
          description: "p99.9 is {{ $value | humanizeDuration }}. Search the logs for `slow operation` to find the host or the bucket."
          runbook_url: docs/runbooks/AtollLatencyHigh.md
      - alert: AtollLatencyHigh
        expr: |
          histogram_quantile(0.99, sum by (namespace, le) (rate(atoll_replication_lag_seconds_bucket[10m]))) > 1
        for: 15m
        labels: {severity: warning, condition: ReplicationSlow}
        annotations:
          summary: Replication lag is above one second
          description: "The p99 time from acknowledging a put until all N replicas have it is {{ $value | humanizeDuration }}."
          runbook_url: docs/runbooks/AtollLatencyHigh.md
      - alert: AtollLatencyHigh
        expr: |
          min by (namespace, n, r, w) (atoll_freshness_ratio{after_ms="1000"}) < 0.999
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
        for: 15m
        labels: {severity: warning, condition: ReadsStale}
        annotations:
          summary: Low-quorum reads are stale
          description: "For reads with r={{ $labels.r }} one second after a put with w={{ $labels.w }} (n={{ $labels.n }}), estimated freshness is {{ $value | humanizePercentage }}. A replica is lagging."
          runbook_url: docs/runbooks/AtollLatencyHigh.md
      - alert: AtollOverloaded
        # Operations queue first, and Redis commands only queue. Far above capacity, most are refused without waiting.
        expr: |
          sum by (namespace) (rate(atoll_router_queue_seconds_count[5m]))
            / sum by (namespace) (rate(atoll_router_forwards_total[5m])) > 0.1
          or sum by (namespace) (rate(atoll_admission_shed_total{pool="objects"}[5m]))
            / sum by (namespace) (rate(atoll_client_requests_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning, condition: ClusterBusy}
        annotations:
          summary: The cluster is at its capacity
          description: "{{ $value | humanizePercentage }} of operations wait at a router, or are refused. Add hosts, unless one host or one key is the cause."
          runbook_url: docs/runbooks/AtollOverloaded.md
      - alert: AtollOverloaded
        expr: sum by (namespace, pool) (rate(atoll_admission_shed_total[5m])) > 0
        for: 5m
        labels: {severity: warning, condition: Shedding}
        annotations:
          summary: A process is shedding load
          description: "The pool {{ $labels.pool }} sheds {{ $value | humanize }} requests per second."
          runbook_url: docs/runbooks/AtollOverloaded.md
      - alert: AtollOverloaded
        expr: sum by (namespace, pod, file) (rate(atoll_store_rejected_total[5m])) > 0
        for: 5m
        labels: {severity: warning, condition: StoreQueueFull}
        annotations:
          summary: A write queue is full
          description: "{{ $labels.pod }} refuses {{ $value | humanize }} writes per second to {{ $labels.file }}."
          runbook_url: docs/runbooks/AtollOverloaded.md
      - alert: AtollHandlerPanics
        expr: sum by (namespace, pod, container) (increase(atoll_http_panics_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A request handler panicked
          description: "{{ $labels.container }} on {{ $labels.pod }} panicked in {{ $value | humanize }} requests, which returned 500. The process is still running; see its log."
          runbook_url: docs/runbooks/AtollHandlerPanics.md
  - name: atoll.replication
    rules:
      - alert: AtollHintsUndelivered
        expr: |
          sum by (namespace, pod) (atoll_hints) > 0 and sum by (namespace, pod) (deriv(atoll_hints[15m])) > 0
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
        for: 30m
        labels: {severity: warning, condition: HintsGrowing}
        annotations:
          summary: The hint backlog is growing
          description: "{{ $labels.pod }} has {{ $value }} undelivered hints. See `atoll hints`."
          runbook_url: docs/runbooks/AtollHintsUndelivered.md
      - alert: AtollHintsUndelivered
        expr: |
          sum by (namespace, pod, reason) (increase(atoll_hints_dropped_total[15m])) > 0
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
          or sum by (namespace, pod, reason) (increase(atoll_hints_dropped_total{reason="corrupt"}[15m])) > 0
        labels: {severity: warning, condition: HintsDropped}
        annotations:
          summary: Hints were dropped undelivered
          description: "{{ $labels.pod }} dropped {{ $value | humanize }} hints ({{ $labels.reason }}); replicas are behind until they are repaired."
          runbook_url: docs/runbooks/AtollHintsUndelivered.md
      - alert: AtollRebalancingSlow
        expr: |
          max by (namespace) (atoll_membership_partitions_pending) > 0
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
        for: 1h
        labels: {severity: warning, condition: PartitionsPending}
        annotations:
          summary: Rebalancing has not finished after an hour
          description: "{{ $value }} partitions are still rebalancing after an hour. Their previous owners keep serving them. See `atoll status`."
          runbook_url: docs/runbooks/AtollRebalancingSlow.md
      - alert: AtollRebalancingSlow
        expr: |
          max by (namespace, pod) (atoll_transfer_stalled_seconds) > 600
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
        for: 5m
        labels: {severity: warning, condition: TransferStalled}
        annotations:
          summary: A partition transfer has stalled
          description: "A transfer on {{ $labels.pod }} has made no progress for {{ $value | humanizeDuration }}. `atoll transfers` shows the partition and its last error."
          runbook_url: docs/runbooks/AtollRebalancingSlow.md
      - alert: AtollPartitionWithoutHolder
        expr: max by (namespace) (atoll_transfer_partitions{state="no_holder"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Partitions have no known replica
          description: "{{ $value }} partitions have no known replica, so reads cannot confirm that a key is absent. Bring back a host that had them; see `atoll transfers`."
          runbook_url: docs/runbooks/AtollPartitionWithoutHolder.md
      - alert: AtollRepairBehind
        expr: |
          (max by (namespace, pod) (atoll_anti_entropy_lag_seconds) > 1800
            or max by (namespace, pod) (atoll_anti_entropy_lag_seconds) < 0)
          unless on (namespace) ALERTS{alertname="AtollHostUnresponsive",condition="PeerDown",alertstate="firing"}
        for: 30m
        labels: {severity: warning, condition: ExchangesStale}
        annotations:
          summary: Anti-entropy has not completed for 30 minutes
          description: "{{ $labels.pod }} has not been fully in sync with its peers for {{ $value }} seconds (-1: never). Stale replicas are repaired only by reads. See `atoll anti-entropy`."
          runbook_url: docs/runbooks/AtollRepairBehind.md
      - alert: AtollRepairBehind
        expr: max by (namespace, pod) (atoll_anti_entropy_paused) > 0
        for: 1h
        labels: {severity: warning, condition: WorkerPaused}
        annotations:
          summary: Anti-entropy is paused
          description: "The worker on {{ $labels.pod }} has been paused for an hour. Repair, rebalancing and tombstone removal are stopped there."
          runbook_url: docs/runbooks/AtollRepairBehind.md
      - alert: AtollRepairBehind
        expr: max by (namespace) (atoll_reap_overdue_seconds) > 6 * 3600
        labels: {severity: warning, condition: TombstonesNotReaped}
        annotations:
          summary: Tombstones cannot be removed
          description: "For six hours, tombstones and expired objects of some partition could not be removed, so they use more and more disk. A host or region is down, a worker is paused, or replicas differ."
          runbook_url: docs/runbooks/AtollRepairBehind.md
      - alert: AtollUpgradeUnfinalized
        expr: max by (namespace) (atoll_membership_upgrade_unfinalized) > 0
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: An upgrade is not finalized
          description: "The cluster has kept the formats of the previous release for a week. If no downgrade is planned, run `atoll upgrade finalize`."
          runbook_url: docs/runbooks/AtollUpgradeUnfinalized.md
      - alert: AtollObjectsNearLimit
        expr: sum by (namespace, limit) (increase(atoll_writes_near_limit_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Objects are near their size limit
          description: "A write in the last hour left an object at 80% or more of the limit `{{ $labels.limit }}`. Beyond the limit, writes are refused, or for `clock_entries` no longer replicated. The log of storage-node names the bucket."
          runbook_url: docs/runbooks/AtollObjectsNearLimit.md
      - alert: AtollSiblingsMany
        expr: sum by (namespace) (increase(atoll_siblings_warned_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Keys have many siblings
          description: "{{ $value | humanize }} keys reached 25 or more siblings. A client is writing without a context; at 100 siblings, writes fail with `too_many_siblings`."
          runbook_url: docs/runbooks/AtollSiblingsMany.md
      - alert: AtollIdempotencyWindowShort
        expr: min by (namespace, pod) (atoll_idempotency_window_seconds) < 600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Idempotency keys are evicted early
          description: "{{ $labels.pod }} keeps idempotency keys for {{ $value }} seconds instead of 600, because their memory is full. A later retry of a write may be applied again."
          runbook_url: docs/runbooks/AtollIdempotencyWindowShort.md
      - alert: AtollRegionDown
        expr: min by (namespace, region) (atoll_region_up) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A link with another region is down
          description: "Replication to {{ $labels.region }} has stopped, and writes are queued. `atoll region list` shows the cause."
          runbook_url: docs/runbooks/AtollRegionDown.md
      - alert: AtollRegionBehind
        expr: |
          (max by (namespace, region) (atoll_region_lag_seconds) > 60
            or sum by (namespace, region) (rate(atoll_region_sent_total{result="refused"}[5m])) > 0)
          and min by (namespace, region) (atoll_region_up) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cross-region replication is lagging
          description: "{{ $labels.region }} is reachable, but lags by more than a minute or rejects records. `atoll region list` shows the backlog."
          runbook_url: docs/runbooks/AtollRegionBehind.md
      - alert: AtollRegionsDiffer
        expr: max by (namespace, region) (abs(atoll_region_clock_offset_seconds)) > 2
        for: 5m
        labels: {severity: warning, condition: RegionClockSkew}
        annotations:
          summary: The clocks of two regions differ
          description: "The clock of {{ $labels.region }} differs from this one by more than 2 seconds. `atoll region list` has details."
          runbook_url: docs/runbooks/AtollRegionsDiffer.md
      - alert: AtollRegionsDiffer
        expr: max by (namespace, region) (atoll_region_secrets_differ) > 0
        for: 5m
        labels: {severity: warning, condition: RegionSecretsDiffer}
        annotations:
          summary: Contexts from another region are refused
          description: "{{ $labels.region }} has a different cluster secret, and this cluster has not accepted its context key. `atoll region list` has details."
          runbook_url: docs/runbooks/AtollRegionsDiffer.md
      - alert: AtollRegionsDiffer
        expr: max by (namespace, region) (atoll_region_mismatched_buckets) > 0
        for: 5m
        labels: {severity: warning, condition: RegionBucketsDiffer}
        annotations:
          summary: Bucket properties differ between regions
          description: "Some buckets have different properties in {{ $labels.region }}, and may not replicate. `atoll region list` has details."
          runbook_url: docs/runbooks/AtollRegionsDiffer.md
      - alert: AtollRegionsDiffer
        expr: max by (namespace, region) (atoll_region_mismatched_links) > 0
        for: 15m
        labels: {severity: warning, condition: RegionLinksDiffer}
        annotations:
          summary: Two regions are not linked with the same regions
          description: "A third region is linked with only one of this region and {{ $labels.region }}. `atoll region list` names the command to run."
          runbook_url: docs/runbooks/AtollRegionsDiffer.md
      - alert: AtollRegionsDiffer
        expr: max by (namespace, region) (atoll_region_mismatched_api_keys) > 0
        for: 5m
        labels: {severity: warning, condition: RegionKeyNotRevoked}
        annotations:
          summary: An API key is revoked in only one region
          description: "An API key is revoked either here or in {{ $labels.region }}, and still valid in the other. `atoll region list` has details."
          runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: atoll.storage
    rules:
      - alert: AtollDiskProblem
        expr: max by (namespace, pod, file) (atoll_store_state) > 0 != 4
        for: 1m
        labels: {severity: critical, condition: StoreUnhealthy}
        annotations:
          summary: A store is rejecting writes
          description: "The file {{ $labels.file }} of {{ $labels.pod }} is in state {{ $value }} (1 read-only, 2 reopening, 3 damaged). Look at the disk, and at the log of storage-node."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDiskProblem
        expr: sum by (namespace, pod, file) (increase(atoll_store_commit_failures_total[10m])) > 0
        labels: {severity: critical, condition: CommitsFail}
        annotations:
          summary: Disk commits are failing
          description: "{{ $value | humanize }} commits of {{ $labels.file }} on {{ $labels.pod }} failed: a full or failing disk."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDiskProblem
        expr: max by (namespace, pod) (atoll_host_problem{problem="disk_stalled"}) > 0
        for: 1m
        labels: {severity: critical, condition: DiskStalled}
        annotations:
          summary: A disk is stalled
          description: "The disk of {{ $labels.pod }} does not respond. Requests use the other replicas. Check its volume."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDiskProblem
        expr: max by (namespace, pod) (atoll_host_problem{problem="disk_full"}) > 0
        for: 1m
        labels: {severity: critical, condition: DiskFull}
        annotations:
          summary: A disk is full
          description: "The disk of {{ $labels.pod }} is full. Reads and deletes still work, and writes go to the other replicas."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDiskProblem
        # For a sudden change, which the long trend of DiskFillsUp would show too late.
        # Both trends leave out the commit log and the reserve, whose sizes are bounded.
        expr: >-
          min by (namespace, pod) (atoll_store_free_bytes + atoll_store_reclaimable_bytes < atoll_store_disk_bytes / 4)
          and min by (namespace, pod) (predict_linear(atoll_store_free_bytes[20m], 14400) + predict_linear(atoll_store_reclaimable_bytes[20m], 14400)
          + 14400 * (deriv(atoll_store_log_disk_bytes[20m]) + deriv(atoll_store_reserve_bytes[20m]))) < 0
        for: 5m
        labels: {severity: critical, condition: DiskAlmostFull}
        annotations:
          summary: A disk will be full within four hours
          description: "The disk of {{ $labels.pod }} is three quarters full, and will be full within four hours. A host that is down stops tombstone removal on all others: see `atoll health`."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDiskProblem
        # Also checks the last hour: an import or a join fills a disk only temporarily.
        expr: >-
          min by (namespace, pod) (predict_linear(atoll_store_free_bytes[6h], 86400)
          + 86400 * (deriv(atoll_store_log_disk_bytes[6h]) + deriv(atoll_store_reserve_bytes[6h]))) < 0
          and min by (namespace, pod) (predict_linear(atoll_store_free_bytes[1h], 86400)
          + 86400 * (deriv(atoll_store_log_disk_bytes[1h]) + deriv(atoll_store_reserve_bytes[1h]))) < 0
        for: 1h
        labels: {severity: warning, condition: DiskFillsUp}
        annotations:
          summary: A disk will be full within a day
          description: "The disk of {{ $labels.pod }} will be full within 24 hours, based on both the last hour and the last six hours."
          runbook_url: docs/runbooks/AtollDiskProblem.md
      - alert: AtollDataDamaged
        expr: sum by (namespace, pod) (increase(atoll_corrupt_records_total[1h])) > 0
        labels: {severity: critical, condition: CorruptRecords}
        annotations:
          summary: Stored records failed their checksum
          description: "{{ $labels.pod }} found {{ $value | humanize }} damaged records. They are never served and are repaired from peers; suspect the disk."
          runbook_url: docs/runbooks/AtollDataDamaged.md
      - alert: AtollDataDamaged
        expr: max by (namespace, pod) (atoll_corrupt_keys) > 0
        for: 1h
        labels: {severity: critical, condition: RecordsUnrepaired}
        annotations:
          summary: Corrupt records have not been repaired
          description: "{{ $labels.pod }} has had {{ $value }} unreadable records for an hour. Automatic repair is failing, or no peer has a copy."
          runbook_url: docs/runbooks/AtollDataDamaged.md
      - alert: AtollDataDamaged
        expr: sum by (namespace, pod) (increase(atoll_actor_losses_total[1h])) > 0
        labels: {severity: warning, condition: EpochEnded}
        annotations:
          summary: A node detected local data loss
          description: "{{ $labels.pod }} detected missing or unreadable data {{ $value | humanize }} times. The other replicas have it; check the disk."
          runbook_url: docs/runbooks/AtollDataDamaged.md
      - alert: AtollDataDamaged
        expr: sum by (namespace, pod) (increase(atoll_scrub_mismatches_total[1h])) > 0
        labels: {severity: warning, condition: ScrubMismatches}
        annotations:
          summary: Records did not match the Merkle tree
          description: "The scrub on {{ $labels.pod }} corrected {{ $value | humanize }} Merkle leaves that did not match their records. This indicates silent corruption; check the disk."
          runbook_url: docs/runbooks/AtollDataDamaged.md
      - alert: AtollHostUnhealthy
        # Every problem that has no alert of its own.
        expr: |
          max by (namespace, pod, problem) (atoll_host_problem{problem!~"disk_stalled|disk_full|records_unreadable|agent_unresponsive|not_member|not_replaced|removed"}) > 0
          unless on (namespace, pod) ALERTS{alertname="AtollDiskProblem",condition="StoreUnhealthy"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A host cannot do all of its work
          description: "{{ $labels.pod }} has had the problem `{{ $labels.problem }}` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
          runbook_url: docs/runbooks/AtollHostUnhealthy.md
      - alert: AtollSpaceReclaimable
        # A store reuses its free pages, so a few of them are no reason to act.
        expr: >-
          max by (namespace, pod) (atoll_store_reclaimable_bytes) > max by (namespace, pod) (atoll_store_data_bytes) / 2
          and max by (namespace, pod) (atoll_store_reclaimable_bytes) > max by (namespace, pod) (atoll_store_disk_bytes) / 10
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Compaction would reclaim significant space
          description: "{{ $value | humanize1024 }}B of the data files on {{ $labels.pod }} are unused. Reclaim the space with `atoll compact`."
          runbook_url: docs/runbooks/AtollSpaceReclaimable.md
      - alert: AtollFilesSetAside
        expr: max by (namespace, pod) (atoll_store_set_aside_files) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Damaged files were quarantined
          description: "{{ $labels.pod }} quarantined {{ $value }} damaged files, and restores their data from peers. Find the cause, then delete the files."
          runbook_url: docs/runbooks/AtollFilesSetAside.md
      - alert: AtollBackupOverdue
        # A namespace can have several releases. The names of their pods tell them apart.
        expr: |
          time() - max by (namespace, job, statefulset) (label_replace(atoll_backup_last_success_timestamp_seconds, "statefulset", "$1", "pod", "(.+)-[0-9]+"))
            > (max by (namespace, job, statefulset) (label_replace(atoll_backup_max_age_seconds, "statefulset", "$1", "pod", "(.+)-[0-9]+")) > 0)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The last backup is too old
          description: "No scheduled backup has completed in time. A restore would lose all writes since the last one. Look at the log of the backup job."
          runbook_url: docs/runbooks/AtollBackupOverdue.md
      - alert: AtollScrubSlow
        expr: |
          max by (namespace, pod) (time() - (atoll_scrub_last_full_timestamp_seconds != 0)) > 1814400
            or max by (namespace, pod) (time() - process_start_time_seconds and on (namespace, pod, container) atoll_scrub_last_full_timestamp_seconds == 0) > 1814400
        for: 1h
        labels: {severity: warning, condition: ScrubOverdue}
        annotations:
          summary: No scrub has completed for three weeks
          description: "{{ $labels.pod }} has not completed a scrub for {{ $value | humanizeDuration }}. A pass takes a week by default."
          runbook_url: docs/runbooks/AtollScrubSlow.md
      - alert: AtollScrubSlow
        expr: min by (namespace, pod) (atoll_tree_built) == 0
        for: 2h
        labels: {severity: warning, condition: TreeIncomplete}
        annotations:
          summary: A Merkle tree is incomplete
          description: "The Merkle tree of {{ $labels.pod }} has been incomplete for two hours. The host cannot run anti-entropy or receive partitions."
          runbook_url: docs/runbooks/AtollScrubSlow.md
  - name: atoll.membership
    rules:
      - alert: AtollGossipFails
        expr: max by (namespace, pod) (atoll_membership_convergence_age_seconds) > 120
        for: 5m
        labels: {severity: warning, condition: GossipStuck}
        annotations:
          summary: Gossip is not converging
          description: "The membership of {{ $labels.pod }} last matched a peer's {{ $value | humanizeDuration }} ago."
          runbook_url: docs/runbooks/AtollGossipFails.md
      - alert: AtollGossipFails
        expr: |
          max by (namespace, statefulset) (label_replace(atoll_ring_version, "statefulset", "$1", "pod", "(.+)-[0-9]+"))
            - min by (namespace, statefulset) (label_replace(atoll_ring_version, "statefulset", "$1", "pod", "(.+)-[0-9]+")) > 0
        for: 5m
        labels: {severity: warning, condition: RingVersionsDiffer}
        annotations:
          summary: Hosts have different ring versions
          description: "Storage nodes have differed by {{ $value }} ring versions for 5 minutes."
          runbook_url: docs/runbooks/AtollGossipFails.md
      - alert: AtollNodeFenced
        expr: max by (namespace, pod) (atoll_membership_fenced) > 0
        labels: {severity: critical}
        annotations:
          summary: Two processes have the same node ID
          description: "{{ $labels.pod }} was fenced by a newer process with the same identity: a copied disk, or a pod that was presumed dead."
          runbook_url: docs/runbooks/AtollNodeFenced.md
      - alert: AtollHostOutsideRing
        expr: max by (namespace, pod) (atoll_host_problem{problem="not_replaced"}) > 0
        for: 5m
        labels: {severity: critical, condition: HostNotReplaced}
        annotations:
          summary: A host with an empty volume waits for a decision
          description: "{{ $labels.pod }} has an empty volume, and its old one may have the only copy of some data. Bring that back, or run `atoll replace {{ $labels.pod }} --lost`. `atoll health` has the reason, and the command for several hosts."
          runbook_url: docs/runbooks/AtollHostOutsideRing.md
      - alert: AtollHostOutsideRing
        expr: max by (namespace, pod) (atoll_host_problem{problem="not_member"}) > 0
        for: 15m
        labels: {severity: warning, condition: HostNotMember}
        annotations:
          summary: A host has not joined the cluster
          description: "{{ $labels.pod }} has been running for 15 minutes without being a member, so it stores no data. `atoll health` has the reason."
          runbook_url: docs/runbooks/AtollHostOutsideRing.md
      - alert: AtollHostOutsideRing
        expr: max by (namespace, pod) (atoll_host_problem{problem="removed"}) > 0
        for: 15m
        labels: {severity: warning, condition: NodeRemoved}
        annotations:
          summary: A removed node is still running
          description: "{{ $labels.pod }} was removed from the ring but is still running. It was not shut down, or it returned with its old disk."
          runbook_url: docs/runbooks/AtollHostOutsideRing.md
      - alert: AtollClockWrong
        expr: abs(max by (namespace, pod) (atoll_clock_offset_seconds)) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A host's clock is skewed
          description: "The clock of {{ $labels.pod }} is off by {{ $value | humanizeDuration }}. The host uses its peers' time until the clock is corrected."
          runbook_url: docs/runbooks/AtollClockWrong.md
      - alert: AtollReplicasCrowded
        expr: max by (namespace, kind) (atoll_membership_placement_violations{kind=~"nodes|zones"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Replicas share a failure domain
          description: "The {{ $labels.kind }} are too few or too uneven to spread all replicas, so one failure can lose more replicas than planned. See `atoll plan`."
          runbook_url: docs/runbooks/AtollReplicasCrowded.md
  - name: atoll.security
    rules:
      - alert: AtollKeysStale
        expr: max by (namespace, pod, file) (atoll_file_stale) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A key or certificate file failed to reload
          description: "{{ $labels.pod }} failed to reload {{ $labels.file }}, and uses the last valid version. Its log has the error."
          runbook_url: docs/runbooks/AtollKeysStale.md
      - alert: AtollCertificateExpires
        expr: |
          min by (namespace, pod, container) (atoll_tls_certificate_expires_timestamp_seconds) - time() < 7 * 86400
          unless on (namespace, pod, container)
          atoll_tls_certificate_expires_timestamp_seconds - time() > atoll_tls_certificate_lifetime_seconds / 4
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: A certificate expires within a week
          description: "The certificate or CA of {{ $labels.container }} on {{ $labels.pod }} expires in {{ $value | humanizeDuration }}. New connections will then fail."
          runbook_url: docs/runbooks/AtollCertificateExpires.md
      - alert: AtollApiKeyOutdated
        # Routers count a 401 as `ok`, so served requests are counted at the coordinators, which it never reaches.
        # The last part keeps the alert firing when the earlier rate is itself that of the outage.
        expr: |
          sum by (namespace) (rate(atoll_auth_refused_total{reason=~"expired|revoked"}[2m])) > 0
            unless (
              sum by (namespace) (rate(atoll_coordinator_seconds_count[5m])) > 0
                unless sum by (namespace) (rate(atoll_coordinator_seconds_count[5m])) <= sum by (namespace) (rate(atoll_coordinator_seconds_count[30m] offset 15m)) / 2
            )
          or sum by (namespace) (rate(atoll_auth_refused_total{reason=~"expired|revoked"}[2m])) > sum by (namespace) (rate(atoll_coordinator_seconds_count[5m]))
            and on (namespace) ALERTS{alertname="AtollApiKeyOutdated",condition="ClientsLockedOut",alertstate="firing"}
        for: 5m
        labels: {severity: critical, condition: ClientsLockedOut}
        annotations:
          summary: Clients are locked out by an expired or revoked API key
          description: "Expired or revoked API keys are refused, and served requests have halved or stopped. Search the logs for `credentials were refused` to find the key."
          runbook_url: docs/runbooks/AtollApiKeyOutdated.md
      - alert: AtollApiKeyOutdated
        # `for` outlasts the range, because even an orderly rotation can refuse idle Redis connections once.
        expr: |
          sum by (namespace, reason) (rate(atoll_auth_refused_total{reason=~"expired|revoked"}[15m])) > 0
          unless on (namespace) ALERTS{alertname="AtollApiKeyOutdated",condition="ClientsLockedOut",alertstate="firing"}
        for: 20m
        labels: {severity: warning, condition: ApiKeyRefused}
        annotations:
          summary: An expired or revoked API key is still in use
          description: "Clients keep presenting {{ $labels.reason }} API keys. Search the logs for `credentials were refused` to find the key and the address."
          runbook_url: docs/runbooks/AtollApiKeyOutdated.md
      - alert: AtollApiKeyOutdated
        expr: |
          min by (namespace, key, version) (atoll_api_key_expires_timestamp_seconds) - time() < 7 * 86400
          unless on (namespace, key, version)
          atoll_api_key_expires_timestamp_seconds - time() > atoll_api_key_lifetime_seconds / 4
        for: 10m
        labels: {severity: warning, condition: ApiKeyExpires}
        annotations:
          summary: An API key expires within a week
          description: "Version {{ $labels.version }} of the API key {{ $labels.key }} expires in {{ $value | humanizeDuration }}. Its requests will then fail."
          runbook_url: docs/runbooks/AtollApiKeyOutdated.md
      - alert: AtollRedisCommandsRefused
        # One refusal is enough: it can be a lost job.
        expr: sum by (namespace) (increase(atoll_redis_unsupported_total[30m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An application sends Redis commands that Atoll does not support
          description: "Atoll has refused commands that Redis would run, and the application may ignore that. Search the logs for `a Redis command was refused`."
          runbook_url: docs/runbooks/AtollRedisCommandsRefused.md
      - alert: AtollPeersRejected
        expr: >-
          sum by (namespace, pod, reason) (rate(atoll_peer_auth_refused_total{reason!="other_receiver"}[5m])) > 0
          or sum by (namespace, pod, reason) (rate(atoll_tls_handshakes_failed_total{reason=~"no_certificate|certificate|expired"}[5m])) > 0
        for: 5m
        labels: {severity: warning, condition: PeersNotBelieved}
        annotations:
          summary: Peer authentication is failing
          description: "{{ $labels.pod }} rejects peer messages ({{ $labels.reason }}). Look for mismatched keys or certificates, a wrong clock or an unauthorized caller."
          runbook_url: docs/runbooks/AtollPeersRejected.md
      - alert: AtollPeersRejected
        expr: |
          sum by (namespace, pod, code) (rate(atoll_peer_refused_total[5m])) > 0.01
            or sum by (namespace, pod, code) (label_replace(rate(atoll_membership_gossip_refused_total{reason!~"overloaded|conflict"}[5m]), "code", "$1", "reason", "(.*)")) > 0.01
        for: 10m
        labels: {severity: warning, condition: PeerMessagesRefused}
        annotations:
          summary: A host is rejecting peer messages
          description: "{{ $labels.pod }} rejects {{ $value | humanize }} peer messages per second ({{ $labels.code }}). Look for another cluster on these addresses, a stale process or incompatible versions."
          runbook_url: docs/runbooks/AtollPeersRejected.md
      - alert: AtollPeersRejected
        expr: max by (namespace, pod) (atoll_membership_gossip_rate_alarm) > 0
        for: 10m
        labels: {severity: warning, condition: GossipFlood}
        annotations:
          summary: A host is receiving excessive gossip
          description: "{{ $labels.pod }}: look for a host that restarts in a loop, or for a foreign cluster on these addresses."
          runbook_url: docs/runbooks/AtollPeersRejected.md
