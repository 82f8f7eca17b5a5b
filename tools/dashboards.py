"""The dashboards of the chart. `just generate dashboards` writes them into helm/atoll/dashboards; the test of
the chart holds the files to this description."""

import pathlib

from tools.panels import Panel, dashboard, quantiles, runbook_base, stat, text

OURS = 'container=~"request-router|storage-node|membership-svc|anti-entropy-worker",@'
BAD_IF_ANY = (("green", None), ("red", 1))
WARN_IF_ANY = (("green", None), ("orange", 1))


def per_second(metric: str, by: str = "", matchers: str = "@") -> str:
    """Rate of a counter, summed over all but `by`."""
    group = f" by ({by})" if by else ""
    return f"sum{group} (rate({metric}{{{matchers}}}[R]))"


def errors_per_second(metric: str, by: str, matchers: str = "@") -> str:
    """`per_second` for a counter whose series appear with their first event. `rate` misses what the first sample has counted."""
    series = f"{metric}{{{matchers}}}"
    was_scraped = "on (namespace, pod, container) up{@} offset $__interval == 1"
    new = f"(last_over_time({series}[$__interval]) unless {series} offset $__interval and {was_scraped})"
    return f"sum by ({by}) ({new} * 1000 / $__interval_ms or rate({series}[R]))"


def peak(metric: str) -> str:
    """The highest value of a gauge since the previous point, so that a long range hides no short failure."""
    return f"max_over_time({metric}{{@}}[R])"


def deviation(window_s: int) -> str:
    """How far each host's load is from its fair share by weight, as part of that share."""
    operations = f'atoll_load_operations{{@,window_s="{window_s}"}}'
    share = f"sum by (pod) (atoll_load_weight{{@}}) * on () group_left () (sum ({operations}) / sum (atoll_load_weight{{@}}))"
    return f"sum by (pod) ({operations}) / ({share}) - 1"


def share(le: str) -> str:
    """Share of the reads that returned more versions than `le`. Prometheus 3 writes 1 as 1.0."""
    return (f'1 - sum(rate(atoll_versions_per_read_bucket{{le=~"{le}([.]0)?",@}}[R])) / sum(rate(atoll_versions_per_read_count{{@}}[R]))')


REQUESTS = per_second("atoll_client_requests_total")
ROUTER_UP = 'up{container="request-router",@}'
SERVED = per_second("atoll_client_requests_total", matchers='result="ok",@') + f" / ({REQUESTS} > 0)"
# While no router is up, nobody counts the requests that fail. That time counts as unavailable.
AVAILABILITY = f"0 * absent({ROUTER_UP} == 1) or {SERVED}"
TIME_UP = f"avg_over_time((max({ROUTER_UP}) or vector(0))[$__rate_interval:15s])"
AVAILABILITY_OVER_TIME = f"{TIME_UP} * {SERVED} or {TIME_UP} < 1"
ABOUT_AVAILABILITY = "Share of requests without a server error or a refusal for overload, and whose client waited for the response."
OUTAGES = ("AtollClusterDown", "AtollRequestsFail", "AtollLatencyHigh")

OVERVIEW = {
    "Now": [[
        stat("Requests", "reqps", "HTTP object requests, batch items and Redis commands per second, all routers.", REQUESTS),
        stat("Availability", "percentunit", ABOUT_AVAILABILITY, AVAILABILITY, maximum=1,
             steps=(("red", None), ("orange", 0.99), ("green", 0.999)), alerts=OUTAGES),
        stat("p99.9", "s", "p99.9 latency of all requests, abandoned ones included.", quantiles("atoll_client_request_seconds", of=("0.999",))[0][1],
             steps=(("green", None), ("orange", 0.1), ("red", 0.3)), alerts=("AtollLatencyHigh",)),
        stat("Members", "none", "Members of the ring.", 'max(atoll_membership_nodes{status="member",@})'),
        stat("Unreachable", "none", "Peers that at least one host cannot reach.", "count(group by (peer_name) (atoll_peer_down{@})) or 0 * count(atoll_peers{@})",
             steps=BAD_IF_ANY, alerts=("AtollHostUnresponsive",)),
        stat("Pending", "none", "Partitions whose owner does not hold the data yet.", "max(atoll_membership_partitions_pending{@})",
             steps=WARN_IF_ANY, alerts=("AtollRebalancingSlow",)),
    ]],
    "Requests": [[
        Panel("Requests by outcome", "reqps", "HTTP object requests, batch items and Redis commands. Client errors count as ok.",
              ("{{protocol}} {{operation}} {{result}}", per_second("atoll_client_requests_total", "protocol, operation, result") + " > 0"), alerts=OUTAGES),
        Panel("Latency", "s", "Latency of all requests at the routers, abandoned ones included.",
              *quantiles("atoll_client_request_seconds"), alerts=("AtollLatencyHigh",)),
        Panel("Availability over time", "percentunit", f"{ABOUT_AVAILABILITY} Time without a router counts as unavailable.",
              ("available", AVAILABILITY_OVER_TIME), minimum=None, maximum=1, alerts=OUTAGES),
    ], [
        Panel("Errors by code", "reqps", "Errors by code, and whether the write may have been applied. See docs/errors.md.",
              ("{{code}}, {{outcome}}", errors_per_second("atoll_router_refusals_total", "code, outcome") + " > 0"), alerts=("AtollRequestsFail",)),
        Panel("p99.9 by operation and host", "s", "Latency of completed requests at each coordinator. Use it to find a slow host.",
              *quantiles("atoll_coordinator_seconds", "pod, operation", 'outcome="ok",@', ("0.999",)), alerts=("AtollLatencyHigh",)),
        Panel("Coordinated requests by outcome", "reqps", "How requests ended at their coordinators.",
              ("{{operation}} {{outcome}}", per_second("atoll_coordinator_seconds_count", "operation, outcome") + " > 0"),
              alerts=("AtollRequestsFail",)),
    ]],
    "Failover": [[
        Panel("Routers that cannot serve", "none", "1 while a router fails /servingz, so that load balancers and Sentinel clients avoid it.",
              ("{{pod}}", f"sum by (pod) ({peak('atoll_router_not_serving')})"), alerts=("AtollRequestsFail",)),
        Panel("Lease errors", "reqps", "Failed requests for the Kubernetes Lease that takes a partitioned pod out of the Service.",
              ("{{pod}}", per_second("atoll_router_lease_errors_total", "pod")), alerts=("AtollLeaseUnavailable",)),
    ]],
    "Redis": [[
        Panel("Redis commands", "reqps", "Commands on the Redis port. This row is empty while that is off.",
              ("{{command}}", per_second("atoll_redis_commands_total", "command") + " > 0")),
        Panel("Redis commands that did not succeed", "reqps",
              "refused: invalid or unsupported. denied: API key or rate limit. unavailable: not applied. unknown: may have been applied.",
              ("{{command}} {{result}}", errors_per_second("atoll_redis_commands_total", "command, result", 'result!="ok",@') + " > 0"),
              ("unsupported, in total", per_second("atoll_redis_unsupported_total") + " > 0"),
              alerts=("AtollRequestsFail", "AtollRedisCommandsRefused")),
        Panel("Redis latency", "s", "Latency of read and write commands at the routers.",
              *quantiles("atoll_redis_command_seconds", "operation"), alerts=("AtollLatencyHigh",)),
        Panel("Redis connections", "none", "Open connections by host.", ("{{pod}}", "sum by (pod) (atoll_redis_connections{@})")),
    ]],
    "Versions and quorums": [[
        Panel("Versions per read", "percentunit", "Share of the reads that returned more than one version, and more than two.",
              ("more than 1", share("1")), ("more than 2", share("2")), alerts=("AtollSiblingsMany",)),
        Panel("Objects near a limit", "reqps", "Writes that left their object at 80% or more of a size limit.",
              ("{{limit}}", per_second("atoll_writes_near_limit_total", "limit")), alerts=("AtollObjectsNearLimit",)),
        Panel("Acknowledgements", "percentunit", "Share of responses by the number of replicas that had responded.",
              *((name, f"sum(rate(atoll_coordinator_acks_bucket{{le=~\"{le}([.]0)?\",@}}[R])) / sum(rate(atoll_coordinator_acks_count{{@}}[R]))")
                for name, le in (("at most 1", "1"), ("at most 2", "2"), ("at most 3", "3"))), maximum=1),
        Panel("Fallbacks", "reqps", "Requests that used a fallback instead of a primary, and writes sent as hints.",
              ("requests with a fallback", per_second("atoll_fallbacks_used_total")),
              ("replicas sent as hints", per_second("atoll_hints_sent_total")), alerts=("AtollHostUnresponsive",)),
    ], [
        Panel("Read repairs", "reqps", "Stale replicas repaired by reads, or left to anti-entropy.",
              ("repaired", per_second("atoll_read_repairs_total")), ("left undone", per_second("atoll_read_repairs_skipped_total"))),
        Panel("Retries and hedges", "reqps", "Requests sent to an additional coordinator, duplicate puts, and puts that a slow replica delayed.",
              ("retries", per_second("atoll_router_retries_total")), ("hedges", per_second("atoll_router_hedges_total")),
              ("withdrawn from a late disk", per_second("atoll_coordinator_withdrawn_total")),
              ("hedges that won", per_second("atoll_router_hedges_won_total")),
              ("puts repeated", per_second("atoll_puts_repeated_total")), ("puts known already", per_second("atoll_puts_replayed_total")),
              ("replica query timeouts", per_second("atoll_put_query_timeouts_total"))),
        Panel("Load shedding", "reqps", "Requests rejected because of overload, by pool.",
              ("{{pod}} {{container}} {{pool}}", per_second("atoll_admission_shed_total", "pod, container, pool") + " > 0"), alerts=("AtollOverloaded",)),
    ]],
    "Load": [[
        Panel("Coordinators chosen", "reqps", "Coordinator selections by reason.",
              ("{{reason}}", per_second("atoll_router_coordinator_choices_total", "reason"))),
        Panel("Value sizes", "bytes", "Bytes of the values written and read.",
              *((f"written {n}", q) for n, q in quantiles("atoll_router_value_bytes_in", of=("0.5", "0.99"))),
              *((f"read {n}", q) for n, q in quantiles("atoll_router_value_bytes_out", of=("0.5", "0.99")))),
        Panel("In flight", "none", "HTTP requests in progress, by process.",
              ("{{container}}", "sum by (container) (atoll_http_requests_in_flight{@})"), alerts=("AtollOverloaded",)),
    ], [
        Panel("Operations that queue", "percentunit", "Share of operations that wait for admission. If it stays above 10%, add hosts.",
              ("queued", per_second("atoll_router_queue_seconds_count") + " / " + per_second("atoll_router_forwards_total")),
              alerts=("AtollOverloaded",)),
        Panel("Time in the queue", "s", "Wait for admission, of the operations that had to wait.",
              *quantiles("atoll_router_queue_seconds", of=("0.5", "0.99")), alerts=("AtollOverloaded",)),
        Panel("Waits for response memory", "reqps", "Operations that waited for memory for a large value. Give the routers more memory.",
              ("{{pod}}", per_second("atoll_router_response_memory_waits_total", "pod"))),
    ]],
}

REPLICATION = {
    "Now": [[
        stat("Lag, p99", "s", "Time from acknowledging a put until all N replicas have it.",
             quantiles("atoll_replication_lag_seconds", of=("0.99",))[0][1],
             steps=(("green", None), ("orange", 0.5), ("red", 1)), alerts=("AtollLatencyHigh",)),
        stat("Fresh after 10 ms", "percentunit", "Probability that a read of one replica sees a put that one replica acknowledged 10 ms before.",
             'min(atoll_freshness_ratio{r="1",w="1",after_ms="10",@})', maximum=1,
             steps=(("red", None), ("orange", 0.9), ("green", 0.99)), alerts=("AtollLatencyHigh",)),
        stat("Hints", "none", "Writes stored for unavailable hosts.", "sum(atoll_hints{@})", steps=WARN_IF_ANY,
             alerts=("AtollHintsUndelivered",)),
        stat("Moving", "none", "Partitions being rebalanced.",
             'sum(atoll_transfer_partitions{state!~"held|no_holder",@})', steps=WARN_IF_ANY, alerts=("AtollRebalancingSlow",)),
        stat("Without holder", "none", "Partitions with no known replica.",
             'max(atoll_transfer_partitions{state="no_holder",@})', steps=BAD_IF_ANY, alerts=("AtollPartitionWithoutHolder",)),
        stat("Repair lag", "s", "Longest time since a host was fully in sync with its peers; -1 before the first round.",
             "max(atoll_anti_entropy_lag_seconds{@})", minimum=None, steps=(("green", None), ("orange", 600), ("red", 1800)),
             alerts=("AtollRepairBehind",)),
    ]],
    "How fresh": [[
        Panel("Replication lag", "s", "Time from acknowledging a put until all N replicas have it, while all hosts are up.",
              *quantiles("atoll_replication_lag_seconds"), alerts=("AtollLatencyHigh",)),
        Panel("Replication lag by coordinator, p99", "s", "The coordinator whose replicas are slow to get its writes.",
              *quantiles("atoll_replication_lag_seconds", "pod", of=("0.99",)), alerts=("AtollLatencyHigh",)),
        Panel("Read repairs", "reqps", "Stale replicas that reads found.",
              ("{{pod}}", per_second("atoll_read_repairs_total", "pod"))),
    ], [
        Panel("Freshness over time, r=1 w=1", "percentunit",
              "Probability that an r=1 read sees a w=1 put, by milliseconds since its acknowledgement (PBS).",
              ("{{after_ms}} ms", 'min by (after_ms) (atoll_freshness_ratio{r="1",w="1",@})'), minimum=None, maximum=1,
              alerts=("AtollLatencyHigh",)),
        Panel("Immediate freshness by quorum", "percentunit", "Probability that a read sees a put right after its acknowledgement, for non-overlapping quorums.",
              ("n={{n}} r={{r}} w={{w}}", 'min by (n, r, w) (atoll_freshness_ratio{after_ms="0",@})'), minimum=None, maximum=1,
              alerts=("AtollLatencyHigh",)),
        Panel("Time until 99.9 % are fresh", "s", "Time until 99.9% of reads see an acknowledged put, for non-overlapping quorums.",
              ("n={{n}} r={{r}} w={{w}}", "max by (n, r, w) (atoll_freshness_after_seconds{@})"), alerts=("AtollLatencyHigh",)),
    ]],
    "Hints": [[
        Panel("Hints held", "none", "By the host that keeps them.", ("{{pod}}", "sum by (pod) (atoll_hints{@})"),
              alerts=("AtollHintsUndelivered",)),
        Panel("Hinted handoff", "cps", "Hints stored, delivered and dropped, and failed deliveries.",
              ("stored", per_second("atoll_hints_stored_total")), ("delivered", per_second("atoll_hints_delivered_total")),
              ("dropped, {{reason}}", per_second("atoll_hints_dropped_total", "reason")),
              ("failed messages", per_second("atoll_hint_delivery_failures_total")), alerts=("AtollHintsUndelivered",)),
        Panel("Hint bytes", "bytes", "By the host that keeps them.", ("{{pod}}", "sum by (pod) (atoll_hint_bytes{@})"),
              alerts=("AtollHintsUndelivered",)),
    ]],
    "Partitions on the move": [[
        Panel("Partitions by state", "none", "Partitions by transfer state. See docs/operations.md.",
              ("{{state}}", 'sum by (state) (atoll_transfer_partitions{state!="held",@})'), stack=True,
              alerts=("AtollRebalancingSlow", "AtollPartitionWithoutHolder")),
        Panel("Records copied and dropped", "cps", "Records that new owners copied, and that former owners deleted.",
              ("copied to {{pod}}", per_second("atoll_transfer_records_total", "pod")),
              ("dropped by {{pod}}", per_second("atoll_transfer_dropped_records_total", "pod"))),
        Panel("Bytes copied", "Bps", "Bytes of records that new owners copied.",
              ("{{pod}}", per_second("atoll_transfer_bytes_total", "pod"))),
    ], [
        Panel("Held and assigned", "none", "Partitions that each host holds, and partitions assigned to it.",
              ("{{pod}} holds", "sum by (pod) (atoll_partitions_held{@})"), ("{{pod}} wants", "sum by (pod) (atoll_partitions_wanted{@})"),
              alerts=("AtollRebalancingSlow",)),
        Panel("Stalled transfers", "s", "Longest time that a running transfer has been stalled.",
              ("{{pod}}", "max by (pod) (atoll_transfer_stalled_seconds{@})"), alerts=("AtollRebalancingSlow",)),
        Panel("Failed steps", "cps", "Transfer steps that failed and are retried, and records that a source could not read.",
              ("failed at {{pod}}", per_second("atoll_transfer_failures_total", "pod")),
              ("unreadable for {{pod}}", per_second("atoll_transfer_unreadable_records_total", "pod")),
              alerts=("AtollRebalancingSlow",)),
    ]],
    "Anti-entropy": [[
        Panel("Repair lag", "s", "Time since each host was fully in sync with its peers; -1 before the first round.",
              ("{{pod}}", "max by (pod) (atoll_anti_entropy_lag_seconds{@})"), minimum=None, alerts=("AtollRepairBehind",)),
        Panel("Exchanges", "cps", "Anti-entropy comparisons by result.",
              ("{{result}}", per_second("atoll_anti_entropy_rounds_total", "result")), alerts=("AtollRepairBehind",)),
        Panel("Duration of exchanges", "s", "Duration of anti-entropy comparisons.",
              *quantiles("atoll_anti_entropy_round_seconds", of=("0.5", "0.99"))),
        Panel("Age of the settled time", "s", "Normally 10 to 20 minutes; -1 while none is known. If it keeps growing, `atoll health` names the host or link.",
              ("{{buckets}}", "max by (buckets) (atoll_settled_age_seconds{@})"), minimum=None),
    ], [
        Panel("Keys that differed", "cps", "Keys that differed initially, had a write in flight, or could not be repaired.",
              ("differing", per_second("atoll_anti_entropy_keys_differing_total")),
              ("settled", per_second("atoll_anti_entropy_keys_settled_total")),
              ("refused", per_second("atoll_anti_entropy_keys_refused_total"))),
        Panel("Keys repaired", "cps", "Keys repaired by anti-entropy, by direction.",
              ("{{direction}}", per_second("atoll_anti_entropy_keys_repaired_total", "direction"))),
        Panel("Worker traffic", "Bps", "Worker traffic with remote storage nodes, by purpose.",
              ("{{kind}} {{direction}}", per_second("atoll_worker_bytes_total", "kind, direction"))),
    ], [
        Panel("Partitions behind", "none", "Partitions that were out of sync at the last comparison, by host.",
              ("{{pod}}", "max by (pod) (atoll_anti_entropy_partitions_behind{@})"), alerts=("AtollRepairBehind", "AtollDataDamaged")),
        Panel("Which partition is behind, and where", "none",
              "For the worst partitions, the number of peers that disagree with each host. Check the host with the highest count.",
              ("{{partition}} at {{peer_name}}", "count by (partition, peer_name) (atoll_anti_entropy_partition_behind_seconds{@})"),
              alerts=("AtollRepairBehind", "AtollDataDamaged")),
        Panel("How long it has been behind", "s", "Longest time since two replicas of a partition were in sync; -1 for never.",
              ("{{partition}}", "max by (partition) (atoll_anti_entropy_partition_behind_seconds{@})"), minimum=None,
              alerts=("AtollRepairBehind",)),
    ]],
    "Regions": [[
        Panel("Links with regions", "none", "Hosts with a working link to each region, and hosts that wait for it before they serve. This row is empty without regions.",
              ("{{region}}", "sum by (region) (atoll_region_up{@})"),
              ("{{region}} recovering", "sum by (region) (atoll_region_recovering{@})"), alerts=("AtollRegionDown",)),
        Panel("Lag of regions", "s", "Time until a write is in the other region, and the age of the oldest write that is being sent.",
              *quantiles("atoll_region_delivery_seconds", "region", of=("0.5", "0.99")),
              ("{{region}} oldest", "max by (region) (atoll_region_lag_seconds{@})"), alerts=("AtollRegionBehind",)),
        Panel("Waiting for regions", "none", "Keys queued for replication, and tombstones retained for an unreachable region.",
              ("{{region}} outbox", "sum by (region) (atoll_region_waiting{@})"),
              ("{{region}} dead", "sum by (region) (atoll_region_dead_kept{@})"), alerts=("AtollRegionDown",)),
        Panel("Sent to regions", "cps", "Outbox records accepted or rejected, records sent by anti-entropy, and failed messages.",
              ("{{region}} {{result}}", errors_per_second("atoll_region_sent_total", "region, result")), alerts=("AtollRegionBehind",)),
    ], [
        Panel("Clock skew of regions", "s", "Lower bound of the clock difference to each region.",
              ("{{region}}", "max by (region) (abs(atoll_region_clock_offset_seconds{@}))"), alerts=("AtollRegionsDiffer",)),
        Panel("Mismatches between regions", "none", "Differing buckets and links, API keys revoked in only one region, and 1 for rejected contexts or no quorum.",
              ("{{region}} buckets", "max by (region) (atoll_region_mismatched_buckets{@})"),
              ("{{region}} API keys", "max by (region) (atoll_region_mismatched_api_keys{@})"),
              ("{{region}} links", "max by (region) (atoll_region_mismatched_links{@})"),
              ("{{region}} secret", "max by (region) (atoll_region_secrets_differ{@})"),
              ("{{region}} no quorum", "max by (region) (atoll_region_without_quorum{@})"),
              alerts=("AtollRegionsDiffer",)),
    ]],
    "Tombstones and scrub": [[
        Panel("Reaped", "cps", "Tombstone removal: keys examined, removed, truncated and postponed.",
              *((name, per_second(f"atoll_reap_{name}_keys_total")) for name in ("examined", "removed", "truncated", "postponed"))),
        Panel("Tombstone removal requests", "cps", "Tombstone removal requests at storage nodes, by result.",
              ("{{result}}", per_second("atoll_reap_orders_total", "result"))),
        Panel("Scrub", "cps", "Records verified, and Merkle leaves that did not match their records.",
              ("verified by {{pod}}", per_second("atoll_scrub_records_total", "pod")),
              ("mismatches at {{pod}}", per_second("atoll_scrub_mismatches_total", "pod")), alerts=("AtollDataDamaged", "AtollScrubSlow")),
    ], [
        Panel("Tombstone removal overdue", "s", "By host: the longest time for which a partition has waited for the removal of its old tombstones.",
              ("{{pod}}", "max by (pod) (atoll_reap_overdue_seconds{@})"), alerts=("AtollRepairBehind",)),
        Panel("Tombstones retained by feeds", "short", "Deleted or expired keys that change feeds keep beyond the grace period.",
              ("keys", "sum(atoll_feed_retained_tombstones{@})")),
    ]],
}

STATES = {0: "healthy", 1: "read-only", 2: "reopening", 3: "damaged", 4: "full"}

NODE = {
    "Now": [[
        stat("Store", "none", "State of the worst file.", "max(atoll_store_state{@})", mappings=STATES, steps=BAD_IF_ANY,
             alerts=("AtollDiskProblem",)),
        stat("Processes down", "none", "Processes that cannot be scraped.", f"sum(1 - up{{{OURS}}})", steps=BAD_IF_ANY,
             alerts=("AtollHostUnresponsive",)),
        stat("Ring", "none", "Ring version in use. It should be the same on all hosts.", "max(atoll_ring_version{@})",
             alerts=("AtollGossipFails",)),
        stat("Held", "none", "Partitions held completely.", "sum(atoll_partitions_held{@})"),
        stat("Free", "bytes", "Free space on the fullest disk, excluding reserved space.", "min(atoll_store_free_bytes{@})",
             alerts=("AtollDiskProblem",)),
        stat("Uptime", "s", "Time since the most recent process start.", f"min(time() - process_start_time_seconds{{{OURS}}})",
             alerts=("AtollHostUnresponsive",)),
    ]],
    "Store": [[
        Panel("Problems", "none", "Hosts that cannot do all of their job, by reason, as `atoll health` reports them.",
              ("{{problem}}", f"sum by (problem) ({peak('atoll_host_problem')})"),
              alerts=("AtollHostUnhealthy", "AtollDiskProblem", "AtollHostUnresponsive", "AtollHostOutsideRing")),
    ], [
        Panel("State", "none", "0 healthy, 1 read-only after a failure, 2 reopening, 3 damaged, 4 disk full.",
              ("{{pod}} {{file}}", f"max by (pod, file) ({peak('atoll_store_state')})"), mappings=STATES, maximum=4, alerts=("AtollDiskProblem",)),
        Panel("Commits, p99", "s", "Group commit latency, including fsync.",
              *quantiles("atoll_store_commit_seconds", "pod, file", of=("0.99",)), alerts=("AtollLatencyHigh",)),
        Panel("Writes per commit", "none", "Mean number of writes that shared one commit.",
              ("{{pod}} {{file}}", "sum by (pod, file) (rate(atoll_store_batch_jobs_sum{@}[R])) / sum by (pod, file) (rate(atoll_store_batch_jobs_count{@}[R]))")),
    ], [
        Panel("Write queue", "none", "Writes that wait for a commit.",
              ("{{pod}} {{file}}", "max by (pod, file) (atoll_store_queue_depth{@})"), alerts=("AtollOverloaded",)),
        Panel("Write queue wait, p99", "s", "Time that the oldest write of a commit had waited.",
              *quantiles("atoll_store_queue_wait_seconds", "pod, file", of=("0.99",)), alerts=("AtollOverloaded",)),
        Panel("Refused and failed", "cps", "Writes refused by a full queue or a full disk, commits and reads that failed.",
              ("queue full, {{pod}}", per_second("atoll_store_rejected_total", "pod")),
              ("disk full, {{pod}}", per_second("atoll_store_refused_full_total", "pod")),
              ("commits failed, {{pod}}", per_second("atoll_store_commit_failures_total", "pod")),
              ("reads failed, {{pod}}", per_second("atoll_store_read_failures_total", "pod")), alerts=("AtollDiskProblem",)),
    ], [
        Panel("Page misses", "cps", "Pages that requests and writes needed from the disk. Blocking ones made other requests wait.",
              ("{{pod}}", per_second("atoll_store_page_miss_seconds_count", "pod")),
              ("blocking, {{pod}}", per_second("atoll_store_blocking_page_miss_seconds_count", "pod")), alerts=("AtollLatencyHigh",)),
        Panel("Page miss latency", "s", "Mean disk read latency; 0 without misses. It rises when the disk is saturated.",
              ("{{pod}}", f'{per_second("atoll_store_page_miss_seconds_sum", "pod")} / clamp_min({per_second("atoll_store_page_miss_seconds_count", "pod")}, 0.001)'),
              alerts=("AtollLatencyHigh",)),
        Panel("Disk reads in flight", "none", "Concurrent disk reads. Each file allows 64 for requests and 8 for background work.",
              ("{{pod}} {{file}}", "max by (pod, file) (atoll_store_readers_busy{@})")),
    ], [
        Panel("Free space", "bytes", "Free disk space excluding the reserve, and free pages within the data files.",
              ("{{pod}}", "min by (pod) (atoll_store_free_bytes{@})"),
              ("{{pod}} reclaimable", "max by (pod) (atoll_store_reclaimable_bytes{@})"),
              alerts=("AtollDiskProblem", "AtollSpaceReclaimable")),
        Panel("Damage", "none", "Unreadable keys awaiting repair, and quarantined files.",
              ("{{pod}} keys", "sum by (pod) (atoll_corrupt_keys{@})"),
              ("{{pod}} files", "sum by (pod) (atoll_store_set_aside_files{@})"), alerts=("AtollDataDamaged", "AtollFilesSetAside")),
        Panel("Tree", "none", "Pending Merkle tree updates, and 1 if the tree is complete.",
              ("{{pod}} changes", "max by (pod) (atoll_tree_log_entries{@})"), ("{{pod}} complete", "min by (pod) (atoll_tree_built{@})"),
              alerts=("AtollScrubSlow",)),
    ], [
        Panel("Idempotency window", "s", "Time for which each host keeps idempotency keys. Below ten minutes, their memory is full.",
              ("{{pod}}", "min by (pod) (atoll_idempotency_window_seconds{@})"), alerts=("AtollIdempotencyWindowShort",)),
        Panel("Idempotency memory", "bytes", "Memory for the idempotency keys of recent writes. Its limit is store.idempotency_bytes.",
              ("{{pod}}", "max by (pod) (atoll_idempotency_bytes{@})")),
        Panel("Idempotency keys dropped", "ops", "Keys that a full memory has dropped before they had settled. A late duplicate of such a write is not recognized.",
              ("{{pod}}", per_second("atoll_idempotency_evicted_total", "pod"))),
    ]],
    "Replica work": [[
        Panel("Peer latency, p99", "s", "Each host's p99 replica latency, as the lowest figure that its peers measured. Use it to find a slow host.",
              ("{{peer_name}}", "min by (peer_name) (atoll_peer_p99_seconds{@})"), alerts=("AtollLatencyHigh",)),
        Panel("Share of the load", "percentunit", "Deviation of each host's load from its weighted share, over 30 minutes. 15% or more is out of balance.",
              ("{{pod}}", deviation(1800)), minimum=None),
        Panel("Hosts out of balance", "percentunit", "Fraction of hosts whose load deviates by 15% or more from their weighted share.",
              ("over a minute", f"(count (abs ({deviation(60)}) >= 0.15) or vector(0)) / count ({deviation(60)})"),
              ("over half an hour", f"(count (abs ({deviation(1800)}) >= 0.15) or vector(0)) / count ({deviation(1800)})"), maximum=1),
    ], [
        Panel("Operations for other coordinators", "cps", "Replica operations served for other coordinators.",
              ("{{operation}}", per_second("atoll_replica_ops_total", "operation"))),
        Panel("Replica messages, p99", "s", "Time to process a replica message, including the commit.",
              *quantiles("atoll_replica_message_seconds", "pod", of=("0.99",)), alerts=("AtollLatencyHigh",)),
        Panel("Operations per message", "none", "Mean batch size of messages to peers.",
              ("{{pod}}", "sum by (pod) (rate(atoll_peer_batch_ops_sum{@}[R])) / sum by (pod) (rate(atoll_peer_batch_ops_count{@}[R]))")),
    ], [
        Panel("Peers", "none", "Peers that each host considers up or down.",
              ("{{pod}} {{state}}", "sum by (pod, state) (atoll_peers{@})"), alerts=("AtollHostUnresponsive",)),
        Panel("Calls to peers", "cps", "Calls between processes, by result.",
              ("{{container}} {{result}}", errors_per_second("atoll_peer_calls_total", "container, result"))),
        Panel("Refused messages", "cps", "Rejected peer messages and gossip.",
              ("{{container}} {{code}}", per_second("atoll_peer_refused_total", "container, code")),
              ("gossip {{reason}}", per_second("atoll_membership_gossip_refused_total", "reason")),
              ("queue of a peer full", per_second("atoll_peer_queue_full_total")), alerts=("AtollPeersRejected",)),
    ], [
        Panel("Credentials refused", "cps", "Failed API key and peer authentication.",
              ("clients {{reason}}", errors_per_second("atoll_auth_refused_total", "reason")),
              ("hosts {{container}} {{reason}}", errors_per_second("atoll_peer_auth_refused_total", "container, reason")),
              alerts=("AtollApiKeyOutdated", "AtollPeersRejected")),
        Panel("Key and certificate reloads", "none", "1 if a file failed to reload, so that its last valid version is in use.",
              ("{{pod}} {{container}} {{file}}", f"max by (pod, container, file) ({peak('atoll_file_stale')})"), maximum=1, alerts=("AtollKeysStale",)),
    ], [
        Panel("TLS handshakes", "cps", "Successful handshakes, and failures by reason.",
              ("{{container}} ok", per_second("atoll_tls_handshakes_total", "container")),
              ("{{container}} {{reason}}", errors_per_second("atoll_tls_handshakes_failed_total", "container, reason")),
              alerts=("AtollPeersRejected",)),
        Panel("Clocks", "s", "Each host's clock offset from the median; negative if it is behind.",
              ("{{pod}}", "max by (pod) (atoll_clock_offset_seconds{@})"), minimum=None, alerts=("AtollClockWrong",)),
        Panel("Hosts that are not current", "none", "Hosts that have not compared clocks, or cannot apply a change of the settings. They coordinate last.",
              ("{{pod}} {{status}}", 'max by (pod, status) (atoll_host_status{@,status!="current"})')),
    ], [
        Panel("Certificate expiry", "s", "Time until the certificate in use, or its CA, expires.",
              ("{{pod}} {{container}}", "min by (pod, container) (atoll_tls_certificate_expires_timestamp_seconds{@}) - time()"),
              ("lifetime", "min(atoll_tls_certificate_lifetime_seconds{@})"), minimum=None, alerts=("AtollCertificateExpires",)),
        Panel("API key expiry", "s", "Time until each valid API key expires, if it does.",
              ("{{key}} {{version}}", "min by (key, version) (atoll_api_key_expires_timestamp_seconds{@}) - time()"),
              ("lifetime", "min(atoll_api_key_lifetime_seconds{@})"), minimum=None, alerts=("AtollApiKeyOutdated",)),
    ]],
    "Background work": [[
        Panel("Background throttle", "none", "Background work permits: total, in use and awaited.",
              ("{{pod}} there are", "sum by (pod) (atoll_slices{@})"), ("{{pod}} in use", "sum by (pod) (atoll_slices_in_use{@})"),
              ("{{pod}} waiting", "sum by (pod) (atoll_slices_waiting{@})")),
        Panel("Throttling inputs", "s", "p99 of requests and of commits, and the longest wait for a writer, over the last minute.",
              ("{{pod}} requests", "max by (pod) (atoll_slices_foreground_p99_seconds{@})"),
              ("{{pod}} commits", "max by (pod) (atoll_slices_store_p99_seconds{@})"),
              ("{{pod}} wait", "max by (pod) (atoll_slices_queue_wait_seconds{@})")),
        Panel("Permits granted", "cps", "Background work permits granted by type, and denied.",
              ("{{kind}}", per_second("atoll_slices_granted_total", "kind")),
              ("refused, {{reason}}", per_second("atoll_slices_refused_total", "reason"))),
    ]],
    "Membership and gossip": [[
        Panel("Gossip", "cps", "Gossip rounds started, by result.",
              ("{{result}}", per_second("atoll_membership_gossip_rounds_total", "result")), alerts=("AtollGossipFails",)),
        Panel("Gossip traffic", "Bps", "Bytes of gossip messages by direction.",
              ("{{direction}}", per_second("atoll_membership_gossip_bytes_total", "direction")), alerts=("AtollPeersRejected",)),
        Panel("Time since convergence", "s", "Time since each host's membership matched a peer's; -1 if it never has.",
              ("{{pod}}", "max by (pod) (atoll_membership_convergence_age_seconds{@})"), minimum=None, alerts=("AtollGossipFails", "AtollHostUnresponsive")),
    ], [
        Panel("Ring in use", "none", "Ring version by process. All should converge.",
              ("{{pod}} {{container}}", "max by (pod, container) (atoll_ring_watch_version{@})"), alerts=("AtollGossipFails",)),
        Panel("Ring age", "s", "Time since the agent confirmed the ring to the processes of its host, as of the last poll.",
              ("{{pod}} {{container}}", "max by (pod, container) (atoll_ring_watch_age_seconds{@})"), minimum=None,
              alerts=("AtollHostUnresponsive", "AtollNodeFenced")),
        Panel("Placement", "none", "Replica placement violations by kind.",
              ("{{kind}}", "max by (kind) (atoll_membership_placement_violations{@})"), alerts=("AtollReplicasCrowded",)),
    ], [
        Panel("Membership", "none", "Nodes that are known, by status.",
              ("{{status}}", "max by (status) (atoll_membership_nodes{@})"), alerts=("AtollHostOutsideRing",)),
        Panel("History", "none", "Membership events, staged changes, the cluster version, and 1 while an upgrade is not finalized.",
              ("events", "max(atoll_membership_history_events{@})"), ("staged", "max(atoll_membership_staged_changes{@})"),
              ("cluster version", "max(atoll_membership_cluster_version{@})"),
              ("upgrade not finalized", "max(atoll_membership_upgrade_unfinalized{@})"), alerts=("AtollUpgradeUnfinalized",)),
        Panel("Epochs", "none", "Epochs ended, in total and because of missing or unreadable data.",
              ("{{pod}}", "sum by (pod) (atoll_actor_epochs_ended_total{@})"),
              ("{{pod}}, data missing", "sum by (pod) (atoll_actor_losses_total{@})"), alerts=("AtollDataDamaged",)),
        Panel("Backups", "s", "Age of the last backup, and the age that raises the alert.",
              ("age", "time() - max(atoll_backup_last_success_timestamp_seconds{@} > 0)"),
              ("limit", "max(atoll_backup_max_age_seconds{@})"), alerts=("AtollBackupOverdue",)),
    ]],
    "Processes": [[
        Panel("CPU", "percentunit", "Cores in use, by process.",
              ("{{pod}} {{container}}", f"sum by (pod, container) (rate(process_cpu_seconds_total{{{OURS}}}[R]))")),
        Panel("Memory", "bytes", "Resident memory, by process.",
              ("{{pod}} {{container}}", f"sum by (pod, container) (process_resident_memory_bytes{{{OURS}}})")),
        Panel("File descriptors", "percentunit", "Share of the permitted descriptors that is in use.",
              ("{{pod}} {{container}}", f"max by (pod, container) (process_open_fds{{{OURS}}} / process_max_fds{{{OURS}}})"), maximum=1,
              alerts=("AtollTooManyConnections",)),
    ], [
        Panel("Connections", "none", "Open connections by process.",
              ("{{pod}} {{container}}", "sum by (pod, container) (atoll_http_connections{@})")),
        Panel("Connections refused", "cps", "New connections over the limit of their listener or address.",
              ("{{pod}} {{container}} {{listener}}", per_second("atoll_http_connections_over_cap_total", "pod, container, listener")),
              alerts=("AtollTooManyConnections",)),
    ], [
        Panel("Requests in flight", "none", "HTTP requests in progress, by process.",
              ("{{pod}} {{container}}", "sum by (pod, container) (atoll_http_requests_in_flight{@})"), alerts=("AtollOverloaded",)),
        Panel("Panics and refused clients", "cps",
              "Handler panics, connections that are too slow, and rate-limited requests.",
              ("{{container}} panics", per_second("atoll_http_panics_total", "container")),
              ("{{container}} dropped", per_second("atoll_http_connections_dropped_total", "container")),
              ("address over its rate", per_second("atoll_http_address_over_rate_total")), alerts=("AtollHandlerPanics",)),
    ]],
}

ALL = {
    "overview": ("Overview", "What users of the cluster see.", OVERVIEW),
    "replication": ("Replication", "Whether replicas keep up: lag, hints, transfers, anti-entropy, removal of what is dead.", REPLICATION),
    "node": ("Hosts", "What each host does: store, background work, gossip, processes.", NODE),
}


def files(root: pathlib.Path) -> dict[str, str]:
    """Every dashboard by the name of its file."""
    base = runbook_base(root)
    return {f"{name}.json": text(dashboard(name, title, about, rows, base)) for name, (title, about, rows) in ALL.items()}
