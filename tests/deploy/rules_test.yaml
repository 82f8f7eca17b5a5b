# Each condition of each alert: input with which it fires, and input with which it does not.
rule_files: [../../helm/atoll/rules/atoll.rules.yaml]
evaluation_interval: 1m
tests:
  - name: AtollClusterDown fires after the pods have left discovery
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",pod="atoll-0",container="request-router"}', values: '1x5 stale'}
      - {series: 'up{namespace="other",pod="atoll-0",container="request-router"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollClusterDown
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical}
            exp_annotations:
              summary: "No router is up"
              description: "Prometheus has reached no router for 2 minutes. Unless only monitoring is broken, all requests fail."
              runbook_url: docs/runbooks/AtollClusterDown.md
  - name: AtollClusterDown rests
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",pod="atoll-0",container="request-router"}', values: '1x60'}
      - {series: 'up{namespace="shop",pod="atoll-1",container="request-router"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollClusterDown
        exp_alerts: []
  - name: ProcessDown fires once for a whole host
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",pod="atoll-1",container="request-router"}', values: '1x60'}
      - {series: 'up{namespace="shop",pod="atoll-1",container="storage-node"}', values: '0x60'}
      - {series: 'up{namespace="shop",pod="atoll-2",container="request-router"}', values: '0x60'}
      - {series: 'up{namespace="shop",pod="atoll-2",container="storage-node"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-1, container: storage-node, severity: warning, condition: ProcessDown}
            exp_annotations:
              summary: "An Atoll process cannot be scraped"
              description: "storage-node on atoll-1 has been down for 2 minutes. Requests succeed while enough replicas remain."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
          - exp_labels: {namespace: shop, pod: atoll-2, severity: warning, condition: ProcessDown}
            exp_annotations:
              summary: "An Atoll process cannot be scraped"
              description: "atoll-2 has been down for 2 minutes. Requests succeed while enough replicas remain."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: ProcessDown rests
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",pod="atoll-1",container="request-router"}', values: '1x60'}
      - {series: 'up{container="other"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: RequestsRefused fires
    interval: 1m
    input_series:
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="ok"}', values: '0+900x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="failed"}', values: '0+40x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="batch",operation="get",result="failed"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRequestsFail
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical, condition: RequestsRefused}
            exp_annotations:
              summary: "More than 1 % of the object requests fail"
              description: "10% of object requests and batch items fail with 5xx or 429 `overloaded`. See `atoll_router_refusals_total` for error codes, and `atoll health` for partitions without a quorum."
              runbook_url: docs/runbooks/AtollRequestsFail.md
  - name: RequestsRefused rests while only Redis commands fail
    interval: 1m
    input_series:
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="ok"}', values: '0+1000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="failed"}', values: '0+1x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="redis",operation="get",result="failed"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRequestsFail
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical, condition: RedisCommandsFail}
            exp_annotations:
              summary: "More than 1 % of the Redis commands fail"
              description: "100% of Redis commands fail with a server error. `atoll health` lists partitions without a quorum."
              runbook_url: docs/runbooks/AtollRequestsFail.md
  - name: RedisCommandsFail fires
    interval: 1m
    input_series:
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="redis",operation="get",result="ok"}', values: '0+900x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="redis",operation="get",result="failed"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRequestsFail
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical, condition: RedisCommandsFail}
            exp_annotations:
              summary: "More than 1 % of the Redis commands fail"
              description: "10% of Redis commands fail with a server error. `atoll health` lists partitions without a quorum."
              runbook_url: docs/runbooks/AtollRequestsFail.md
  - name: RedisCommandsFail rests while only HTTP requests fail
    interval: 1m
    input_series:
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="redis",operation="get",result="ok"}', values: '0+1000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="redis",operation="get",result="failed"}', values: '0+1x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="failed"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRequestsFail
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical, condition: RequestsRefused}
            exp_annotations:
              summary: "More than 1 % of the object requests fail"
              description: "100% of object requests and batch items fail with 5xx or 429 `overloaded`. See `atoll_router_refusals_total` for error codes, and `atoll health` for partitions without a quorum."
              runbook_url: docs/runbooks/AtollRequestsFail.md
  - name: AtollRedisCommandsRefused fires for a single command
    interval: 1m
    input_series:
      - {series: 'atoll_redis_unsupported_total{namespace="shop"}', values: '0 0 1x8'}
      - {series: 'atoll_redis_unsupported_total{namespace="earlier"}', values: '5x10'}
    alert_rule_test:
      - eval_time: 8m
        alertname: AtollRedisCommandsRefused
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning}
            exp_annotations:
              summary: "An application sends Redis commands that Atoll does not support"
              description: "Atoll has refused commands that Redis would run, and the application may ignore that. Search the logs for `a Redis command was refused`."
              runbook_url: docs/runbooks/AtollRedisCommandsRefused.md
  - name: ConnectionsRefused fires, but not for a burst or the metrics port
    interval: 1m
    input_series:
      - {series: 'atoll_http_connections_over_cap_total{namespace="shop",container="request-router",listener="redis"}', values: '0+10x10'}
      - {series: 'atoll_http_connections_over_cap_total{namespace="burst",container="request-router",listener="api"}', values: '0 0 0 500 1000x6'}
      - {series: 'atoll_http_connections_over_cap_total{namespace="metrics",container="request-router",listener="admin"}', values: '0+10x10'}
    alert_rule_test:
      - eval_time: 8m
        alertname: AtollTooManyConnections
        exp_alerts:
          - exp_labels: {namespace: shop, container: request-router, severity: critical, condition: ConnectionsRefused}
            exp_annotations:
              summary: "A client listener keeps refusing connections"
              description: "request-router has been refusing new connections for 5 minutes because too many are open. Look for an application that leaks them."
              runbook_url: docs/runbooks/AtollTooManyConnections.md
  - name: ClientsLockedOut fires if requests halve or are absent, and ApiKeyRefused otherwise
    interval: 1m
    input_series:
      # After 40 minutes, 60% of the requests are refused.
      - {series: 'atoll_auth_refused_total{namespace="halved",reason="expired"}', values: '0x40 60+60x35'}
      - {series: 'atoll_coordinator_seconds_count{namespace="halved"}', values: '0+100x40 4040+40x35'}
      # The same, until the application gets a new key 15 minutes later.
      - {series: 'atoll_auth_refused_total{namespace="repaired",reason="expired"}', values: '0x40 60+60x14 900x20'}
      - {series: 'atoll_coordinator_seconds_count{namespace="repaired"}', values: '0+100x40 4040+40x14 4700+100x20'}
      # No request has ever been served.
      - {series: 'atoll_auth_refused_total{namespace="absent",reason="revoked"}', values: '0+1x75'}
      - {series: 'atoll_coordinator_seconds_count{namespace="absent"}', values: '0x75'}
      # A leaked key is refused far more often than requests are served, and these fall by 40%.
      - {series: 'atoll_auth_refused_total{namespace="leaked",reason="revoked"}', values: '0+5000x75'}
      - {series: 'atoll_coordinator_seconds_count{namespace="leaked"}', values: '0+100x40 4060+60x35'}
      # In an idle cluster, a rotation closes some connections, and a stranger guesses keys.
      - {series: 'atoll_auth_refused_total{namespace="idle",reason="revoked"}', values: '0x45 20x30'}
      - {series: 'atoll_auth_refused_total{namespace="idle",reason="unknown"}', values: '0+100x75'}
      - {series: 'atoll_coordinator_seconds_count{namespace="idle"}', values: '0x75'}
    alert_rule_test:
      - eval_time: 52m
        alertname: AtollApiKeyOutdated
        exp_alerts:
          - exp_labels: {namespace: halved, severity: critical, condition: ClientsLockedOut}
            exp_annotations: &locked-out
              summary: "Clients are locked out by an expired or revoked API key"
              description: "Expired or revoked API keys are refused, and served requests have halved or stopped. Search the logs for `credentials were refused` to find the key."
              runbook_url: docs/runbooks/AtollApiKeyOutdated.md
          - exp_labels: {namespace: repaired, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: absent, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: leaked, reason: revoked, severity: warning, condition: ApiKeyRefused}
            exp_annotations: &refused
              summary: "An expired or revoked API key is still in use"
              description: "Clients keep presenting revoked API keys. Search the logs for `credentials were refused` to find the key and the address."
              runbook_url: docs/runbooks/AtollApiKeyOutdated.md
      - eval_time: 58m
        alertname: AtollApiKeyOutdated
        exp_alerts:
          - exp_labels: {namespace: halved, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: absent, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: leaked, reason: revoked, severity: warning, condition: ApiKeyRefused}
            exp_annotations: *refused
      - eval_time: 75m
        alertname: AtollApiKeyOutdated
        exp_alerts:
          - exp_labels: {namespace: halved, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: absent, severity: critical, condition: ClientsLockedOut}
            exp_annotations: *locked-out
          - exp_labels: {namespace: leaked, reason: revoked, severity: warning, condition: ApiKeyRefused}
            exp_annotations: *refused
  - name: RequestsAbandoned fires for writes among many reads
    interval: 1m
    input_series:
      - {series: 'atoll_client_hedges_completed_total{namespace="shop",protocol="http",operation="put"}', values: '0+0x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="ok"}', values: '0+9000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="put",result="ok"}', values: '0+50x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="put",result="abandoned"}', values: '0+50x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollLatencyHigh
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical, condition: RequestsAbandoned}
            exp_annotations:
              summary: "Clients give up on more than 20 % of their reads or writes"
              description: "Clients disconnect before the response to 50% of the requests of one kind. Search the logs for `slow operation`."
              runbook_url: docs/runbooks/AtollLatencyHigh.md
  - name: RequestsAbandoned rests if every hedge wins
    interval: 1m
    input_series:
      - {series: 'atoll_client_hedges_completed_total{namespace="shop",protocol="http",operation="get"}', values: '0+5000x60'}
      - {series: 'atoll_client_hedges_completed_total{namespace="shop",protocol="http",operation="delete"}', values: '0+0x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="ok"}', values: '0+5000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="get",result="abandoned"}', values: '0+5000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",protocol="http",operation="delete",result="abandoned"}', values: '0+1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollLatencyHigh
        exp_alerts: []
  - name: RequestsSlow fires
    interval: 1m
    input_series:
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.1"}', values: '0+50x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.4"}', values: '0+90x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.8"}', values: '0+100x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLatencyHigh
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: RequestsSlow}
            exp_annotations:
              summary: "The p99.9 of object requests is above 300 ms"
              description: "p99.9 is 796ms. Search the logs for `slow operation` to find the host or the bucket."
              runbook_url: docs/runbooks/AtollLatencyHigh.md
  - name: RequestsSlow rests
    interval: 1m
    input_series:
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.1"}', values: '0+100x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.4"}', values: '0+100x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="0.8"}', values: '0+100x60'}
      - {series: 'atoll_client_request_seconds_bucket{namespace="shop",operation="get",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLatencyHigh
        exp_alerts: []
  - name: PeerDown names only the host that is cut off
    interval: 1m
    input_series:
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-2"}', values: '1x60'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-1",peer_name="atoll-2"}', values: '1x60'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-2",peer_name="atoll-0"}', values: '1x60'}
      - {series: 'atoll_router_not_serving{namespace="shop",pod="atoll-0",reason="no_quorum"}', values: '0x60'}
      - {series: 'atoll_router_not_serving{namespace="shop",pod="atoll-2",reason="no_quorum"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, peer_name: atoll-2, severity: warning, condition: PeerDown}
            exp_annotations:
              summary: "A peer is unreachable"
              description: "atoll-2 has been unreachable for 5 minutes, from 2 of the hosts. Its writes are stored as hints."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: PeerDown names the forced removal of a host that is drained or leaving
    interval: 1m
    input_series:
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-3"}', values: '1x3 stale'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-3",departure="drained"}', values: '_x4 1x60'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-4",departure="leaving"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, peer_name: atoll-3, departure: drained, severity: warning, condition: PeerDown}
            exp_annotations:
              summary: "A peer is unreachable"
              description: "atoll-3 has been unreachable for 5 minutes, from 1 of the hosts. It is drained, but counts as a failed replica until it has handed over its data. Start it. Only if it is lost for good, run the `force-remove` command that `atoll health` prints: that is final, and loses any write that only this host has."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
          - exp_labels: {namespace: shop, peer_name: atoll-4, departure: leaving, severity: warning, condition: PeerDown}
            exp_annotations:
              summary: "A peer is unreachable"
              description: "atoll-4 has been unreachable for 5 minutes, from 1 of the hosts. It is leaving, but counts as a failed replica until it has handed over its data. Start it. Only if it is lost for good, run the `force-remove` command that `atoll health` prints: that is final, and loses any write that only this host has."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: PeerDown rests
    interval: 1m
    input_series:
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-2"}', values: '1x3 stale'}
    alert_rule_test:
      - eval_time: 7m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: HintsGrowing rests while a peer is down
    interval: 1m
    input_series:
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-2"}', values: '1x60'}
      - {series: 'atoll_hints{namespace="shop",pod="atoll-0"}', values: '0+10x60'}
    alert_rule_test:
      - eval_time: 50m
        alertname: AtollHintsUndelivered
        exp_alerts: []
  - name: ClusterBusy fires
    interval: 1m
    input_series:
      - {series: 'atoll_router_forwards_total{namespace="shop",pod="atoll-0"}', values: '0+1000x60'}
      - {series: 'atoll_router_queue_seconds_count{namespace="shop",pod="atoll-0"}', values: '0+500x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: ClusterBusy}
            exp_annotations:
              summary: "The cluster is at its capacity"
              description: "50% of operations wait at a router, or are refused. Add hosts, unless one host or one key is the cause."
              runbook_url: docs/runbooks/AtollOverloaded.md
  - name: ClusterBusy fires when operations are refused without waiting
    interval: 1m
    input_series:
      - {series: 'atoll_router_forwards_total{namespace="shop",pod="atoll-0"}', values: '0+1000x60'}
      - {series: 'atoll_router_queue_seconds_count{namespace="shop",pod="atoll-0"}', values: '0+5x60'}
      - {series: 'atoll_admission_shed_total{namespace="shop",pod="atoll-0",pool="objects"}', values: '0+1000x60'}
      - {series: 'atoll_client_requests_total{namespace="shop",pod="atoll-0"}', values: '0+2000x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: ClusterBusy}
            exp_annotations:
              summary: "The cluster is at its capacity"
              description: "50% of operations wait at a router, or are refused. Add hosts, unless one host or one key is the cause."
              runbook_url: docs/runbooks/AtollOverloaded.md
          - exp_labels: {namespace: shop, pool: objects, severity: warning, condition: Shedding}
            exp_annotations:
              summary: "A process is shedding load"
              description: "The pool objects sheds 16.67 requests per second."
              runbook_url: docs/runbooks/AtollOverloaded.md
  - name: ClusterBusy rests
    interval: 1m
    input_series:
      - {series: 'atoll_router_forwards_total{namespace="shop",pod="atoll-0"}', values: '0+1000x60'}
      - {series: 'atoll_router_queue_seconds_count{namespace="shop",pod="atoll-0"}', values: '0+20x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts: []
  - name: Shedding fires
    interval: 1m
    input_series:
      - {series: 'atoll_admission_shed_total{namespace="shop",pod="atoll-0",pool="objects"}', values: '0+10x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts:
          - exp_labels: {namespace: shop, pool: objects, severity: warning, condition: Shedding}
            exp_annotations:
              summary: "A process is shedding load"
              description: "The pool objects sheds 166.7m requests per second."
              runbook_url: docs/runbooks/AtollOverloaded.md
  - name: Shedding rests
    interval: 1m
    input_series:
      - {series: 'atoll_admission_shed_total{namespace="shop",pod="atoll-0",pool="objects"}', values: '5x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts: []
  - name: HintsGrowing fires
    interval: 1m
    input_series:
      - {series: 'atoll_hints{namespace="shop",pod="atoll-0"}', values: '0+10x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollHintsUndelivered
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: HintsGrowing}
            exp_annotations:
              summary: "The hint backlog is growing"
              description: "atoll-0 has 600 undelivered hints. See `atoll hints`."
              runbook_url: docs/runbooks/AtollHintsUndelivered.md
  - name: HintsGrowing rests
    interval: 1m
    input_series:
      - {series: 'atoll_hints{namespace="shop",pod="atoll-0"}', values: '900-10x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollHintsUndelivered
        exp_alerts: []
  - name: HintsDropped fires
    interval: 1m
    input_series:
      - {series: 'atoll_hints_dropped_total{namespace="shop",pod="atoll-0",reason="full"}', values: '0+1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHintsUndelivered
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, reason: full, severity: warning, condition: HintsDropped}
            exp_annotations:
              summary: "Hints were dropped undelivered"
              description: "atoll-0 dropped 15 hints (full); replicas are behind until they are repaired."
              runbook_url: docs/runbooks/AtollHintsUndelivered.md
  - name: HintsDropped rests
    interval: 1m
    input_series:
      - {series: 'atoll_hints_dropped_total{namespace="shop",pod="atoll-0",reason="full"}', values: '7x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHintsUndelivered
        exp_alerts: []
  - name: PartitionsPending fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_partitions_pending{namespace="shop",pod="atoll-0"}', values: '4x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollRebalancingSlow
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: PartitionsPending}
            exp_annotations:
              summary: "Rebalancing has not finished after an hour"
              description: "4 partitions are still rebalancing after an hour. Their previous owners keep serving them. See `atoll status`."
              runbook_url: docs/runbooks/AtollRebalancingSlow.md
  - name: PartitionsPending rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_partitions_pending{namespace="shop",pod="atoll-0"}', values: '4x30 0x90'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollRebalancingSlow
        exp_alerts: []
  - name: ReplicationSlow fires
    interval: 1m
    input_series:
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="0.5"}', values: '0+50x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="2"}', values: '0+90x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="8"}', values: '0+100x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: AtollLatencyHigh
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: ReplicationSlow}
            exp_annotations:
              summary: "Replication lag is above one second"
              description: "The p99 time from acknowledging a put until all N replicas have it is 7.4s."
              runbook_url: docs/runbooks/AtollLatencyHigh.md
  - name: ReplicationSlow rests
    interval: 1m
    input_series:
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="0.5"}', values: '0+100x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="2"}', values: '0+100x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="8"}', values: '0+100x60'}
      - {series: 'atoll_replication_lag_seconds_bucket{namespace="shop",pod="atoll-0",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: AtollLatencyHigh
        exp_alerts: []
  - name: RegionClockSkew fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_clock_offset_seconds{namespace="shop",pod="a",region="us"}', values: '-600x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning, condition: RegionClockSkew}
            exp_annotations:
              summary: "The clocks of two regions differ"
              description: "The clock of us differs from this one by more than 2 seconds. `atoll region list` has details."
              runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: RegionClockSkew rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_clock_offset_seconds{namespace="shop",pod="a",region="us"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts: []
  - name: RegionSecretsDiffer fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_secrets_differ{namespace="shop",pod="a",region="us"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning, condition: RegionSecretsDiffer}
            exp_annotations:
              summary: "Contexts from another region are refused"
              description: "us has a different cluster secret, and this cluster has not accepted its context key. `atoll region list` has details."
              runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: RegionSecretsDiffer rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_secrets_differ{namespace="shop",pod="a",region="us"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts: []
  - name: RegionBucketsDiffer fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_buckets{namespace="shop",pod="a",region="us"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning, condition: RegionBucketsDiffer}
            exp_annotations:
              summary: "Bucket properties differ between regions"
              description: "Some buckets have different properties in us, and may not replicate. `atoll region list` has details."
              runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: RegionBucketsDiffer rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_buckets{namespace="shop",pod="a",region="us"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts: []
  - name: RegionLinksDiffer fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_links{namespace="shop",pod="a",region="us"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning, condition: RegionLinksDiffer}
            exp_annotations:
              summary: "Two regions are not linked with the same regions"
              description: "A third region is linked with only one of this region and us. `atoll region list` names the command to run."
              runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: RegionLinksDiffer rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_links{namespace="shop",pod="a",region="us"}', values: '1x10 0x50'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts: []
  - name: RegionKeyNotRevoked fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_api_keys{namespace="shop",pod="a",region="us"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning, condition: RegionKeyNotRevoked}
            exp_annotations:
              summary: "An API key is revoked in only one region"
              description: "An API key is revoked either here or in us, and still valid in the other. `atoll region list` has details."
              runbook_url: docs/runbooks/AtollRegionsDiffer.md
  - name: RegionKeyNotRevoked rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_mismatched_api_keys{namespace="shop",pod="a",region="us"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionsDiffer
        exp_alerts: []
  - name: AtollRegionDown fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_up{namespace="shop",pod="a",region="us"}', values: '1x60'}
      - {series: 'atoll_region_up{namespace="shop",pod="b",region="us"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionDown
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: critical}
            exp_annotations:
              summary: "A link with another region is down"
              description: "Replication to us has stopped, and writes are queued. `atoll region list` shows the cause."
              runbook_url: docs/runbooks/AtollRegionDown.md
  - name: AtollRegionDown rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_up{namespace="shop",pod="a",region="us"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionDown
        exp_alerts: []
  - name: AtollRegionBehind fires
    interval: 1m
    input_series:
      - {series: 'atoll_region_up{namespace="shop",pod="a",region="us"}', values: '1x60'}
      - {series: 'atoll_region_lag_seconds{namespace="shop",pod="a",region="us"}', values: '120x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionBehind
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning}
            exp_annotations:
              summary: "Cross-region replication is lagging"
              description: "us is reachable, but lags by more than a minute or rejects records. `atoll region list` shows the backlog."
              runbook_url: docs/runbooks/AtollRegionBehind.md
  - name: AtollRegionBehind fires for refused records
    interval: 1m
    input_series:
      - {series: 'atoll_region_up{namespace="shop",pod="a",region="us"}', values: '1x60'}
      - {series: 'atoll_region_sent_total{namespace="shop",pod="a",region="us",result="refused"}', values: '0+1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionBehind
        exp_alerts:
          - exp_labels: {namespace: shop, region: us, severity: warning}
            exp_annotations:
              summary: "Cross-region replication is lagging"
              description: "us is reachable, but lags by more than a minute or rejects records. `atoll region list` shows the backlog."
              runbook_url: docs/runbooks/AtollRegionBehind.md
  - name: AtollRegionBehind rests
    interval: 1m
    input_series:
      - {series: 'atoll_region_up{namespace="shop",pod="b",region="us"}', values: '0x60'}
      - {series: 'atoll_region_lag_seconds{namespace="shop",pod="a",region="us"}', values: '120x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollRegionBehind
        exp_alerts: []
  - name: StoreUnhealthy fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_state{namespace="shop",pod="atoll-0",file="records"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, file: records, severity: critical, condition: StoreUnhealthy}
            exp_annotations:
              summary: "A store is rejecting writes"
              description: "The file records of atoll-0 is in state 1 (1 read-only, 2 reopening, 3 damaged). Look at the disk, and at the log of storage-node."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: StoreUnhealthy rests
    interval: 1m
    input_series:
      - {series: 'atoll_store_state{namespace="shop",pod="atoll-0",file="records"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: CommitsFail fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_commit_failures_total{namespace="shop",pod="atoll-0",file="records"}', values: '0x5 1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, file: records, severity: critical, condition: CommitsFail}
            exp_annotations:
              summary: "Disk commits are failing"
              description: "1 commits of records on atoll-0 failed: a full or failing disk."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: CommitsFail rests
    interval: 1m
    input_series:
      - {series: 'atoll_store_commit_failures_total{namespace="shop",pod="atoll-0",file="records"}', values: '3x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: CorruptRecords fires
    interval: 1m
    input_series:
      - {series: 'atoll_corrupt_records_total{namespace="shop",pod="atoll-0"}', values: '0x5 2x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollDataDamaged
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: CorruptRecords}
            exp_annotations:
              summary: "Stored records failed their checksum"
              description: "atoll-0 found 2 damaged records. They are never served and are repaired from peers; suspect the disk."
              runbook_url: docs/runbooks/AtollDataDamaged.md
  - name: CorruptRecords rests
    interval: 1m
    input_series:
      - {series: 'atoll_corrupt_records_total{namespace="shop",pod="atoll-0"}', values: '2x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollDataDamaged
        exp_alerts: []
  - name: StoreQueueFull fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_rejected_total{namespace="shop",pod="atoll-0",file="records"}', values: '0+5x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, file: records, severity: warning, condition: StoreQueueFull}
            exp_annotations:
              summary: "A write queue is full"
              description: "atoll-0 refuses 83.33m writes per second to records."
              runbook_url: docs/runbooks/AtollOverloaded.md
  - name: StoreQueueFull rests
    interval: 1m
    input_series:
      - {series: 'atoll_store_rejected_total{namespace="shop",pod="atoll-0",file="records"}', values: '5x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollOverloaded
        exp_alerts: []
  - name: GossipStuck fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_convergence_age_seconds{namespace="shop",pod="atoll-0"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollGossipFails
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: GossipStuck}
            exp_annotations:
              summary: "Gossip is not converging"
              description: "The membership of atoll-0 last matched a peer's 20m 0s ago."
              runbook_url: docs/runbooks/AtollGossipFails.md
  - name: GossipStuck rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_convergence_age_seconds{namespace="shop",pod="atoll-0"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollGossipFails
        exp_alerts: []
  - name: RingVersionsDiffer fires
    interval: 1m
    input_series:
      - {series: 'atoll_ring_version{namespace="shop",pod="atoll-0"}', values: '4x60'}
      - {series: 'atoll_ring_version{namespace="shop",pod="atoll-1"}', values: '5x60'}
      - {series: 'atoll_ring_version{namespace="shop",pod="other-release-0"}', values: '9x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollGossipFails
        exp_alerts:
          - exp_labels: {namespace: shop, statefulset: atoll, severity: warning, condition: RingVersionsDiffer}
            exp_annotations:
              summary: "Hosts have different ring versions"
              description: "Storage nodes have differed by 1 ring versions for 5 minutes."
              runbook_url: docs/runbooks/AtollGossipFails.md
  - name: RingVersionsDiffer rests
    interval: 1m
    input_series:
      - {series: 'atoll_ring_version{namespace="shop",pod="atoll-0"}', values: '5x60'}
      - {series: 'atoll_ring_version{namespace="shop",pod="atoll-1"}', values: '4x2 5x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollGossipFails
        exp_alerts: []
  - name: AtollNodeFenced fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_fenced{namespace="shop",pod="atoll-0"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: AtollNodeFenced
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical}
            exp_annotations:
              summary: "Two processes have the same node ID"
              description: "atoll-0 was fenced by a newer process with the same identity: a copied disk, or a pod that was presumed dead."
              runbook_url: docs/runbooks/AtollNodeFenced.md
  - name: AtollNodeFenced rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_fenced{namespace="shop",pod="atoll-0"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: AtollNodeFenced
        exp_alerts: []
  - name: HostNotReplaced fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_replaced"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostOutsideRing
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: HostNotReplaced}
            exp_annotations:
              summary: "A host with an empty volume waits for a decision"
              description: "atoll-0 has an empty volume, and its old one may have the only copy of some data. Bring that back, or run `atoll replace atoll-0 --lost`. `atoll health` has the reason, and the command for several hosts."
              runbook_url: docs/runbooks/AtollHostOutsideRing.md
  - name: HostNotReplaced rests while a pod replaces its former self
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_replaced"}', values: '0x17 1x2 0x10'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostOutsideRing
        exp_alerts: []
  - name: HostNotMember fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_member"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostOutsideRing
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: HostNotMember}
            exp_annotations:
              summary: "A host has not joined the cluster"
              description: "atoll-0 has been running for 15 minutes without being a member, so it stores no data. `atoll health` has the reason."
              runbook_url: docs/runbooks/AtollHostOutsideRing.md
  - name: HostNotMember rests while a host joins
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_member"}', values: '1x10 0x20'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostOutsideRing
        exp_alerts: []
  - name: NodeRemoved fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="removed"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostOutsideRing
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-3, severity: warning, condition: NodeRemoved}
            exp_annotations:
              summary: "A removed node is still running"
              description: "atoll-3 was removed from the ring but is still running. It was not shut down, or it returned with its old disk."
              runbook_url: docs/runbooks/AtollHostOutsideRing.md
  - name: NodeRemoved rests while a host that has left is switched off
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="removed"}', values: '0x5 1x8'}
    alert_rule_test:
      - eval_time: 13m
        alertname: AtollHostOutsideRing
        exp_alerts: []
  - name: GossipFlood fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_gossip_rate_alarm{namespace="shop",pod="atoll-0"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPeersRejected
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: GossipFlood}
            exp_annotations:
              summary: "A host is receiving excessive gossip"
              description: "atoll-0: look for a host that restarts in a loop, or for a foreign cluster on these addresses."
              runbook_url: docs/runbooks/AtollPeersRejected.md
  - name: GossipFlood rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_gossip_rate_alarm{namespace="shop",pod="atoll-0"}', values: '0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPeersRejected
        exp_alerts: []
  - name: AgentUnresponsive fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="agent_unresponsive"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: AgentUnresponsive}
            exp_annotations:
              summary: "A membership agent does not respond"
              description: "The storage node of atoll-0 cannot reach its agent, so the host misses changes of the ring and of buckets. Restart the agent."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: AgentUnresponsive rests while an agent restarts
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="agent_unresponsive"}', values: '0x18 1 0x10'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: StorageSilent fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_storage_report_age_seconds{namespace="shop",pod="atoll-0"}', values: '0+60x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: StorageSilent}
            exp_annotations:
              summary: "A storage node does not report to its agent"
              description: "The storage node of atoll-0 last reported 20m 0s ago."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: StorageSilent rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_storage_report_age_seconds{namespace="shop",pod="atoll-0"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: AtollKeysStale fires
    interval: 1m
    input_series:
      - {series: 'atoll_file_stale{namespace="shop",pod="atoll-0",file="api_keys"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollKeysStale
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, file: api_keys, severity: warning}
            exp_annotations:
              summary: "A key or certificate file failed to reload"
              description: "atoll-0 failed to reload api_keys, and uses the last valid version. Its log has the error."
              runbook_url: docs/runbooks/AtollKeysStale.md
  - name: AtollKeysStale rests
    interval: 1m
    input_series:
      - {series: 'atoll_file_stale{namespace="shop",pod="atoll-0",file="api_keys"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollKeysStale
        exp_alerts: []
  - name: AtollCertificateExpires fires
    interval: 1m
    input_series:
      - {series: 'atoll_tls_certificate_expires_timestamp_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '174000x30'}
      - {series: 'atoll_tls_certificate_lifetime_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '864000x30'}
      - {series: 'atoll_tls_certificate_expires_timestamp_seconds{namespace="shop",pod="atoll-1",container="storage-node"}', values: '8640000x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollCertificateExpires
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, container: storage-node, severity: critical}
            exp_annotations:
              summary: "A certificate expires within a week"
              description: "The certificate or CA of storage-node on atoll-0 expires in 2d 0h 0m 0s. New connections will then fail."
              runbook_url: docs/runbooks/AtollCertificateExpires.md
  - name: AtollCertificateExpires rests
    interval: 1m
    input_series:
      - {series: 'atoll_tls_certificate_expires_timestamp_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '8640000x30'}
      - {series: 'atoll_tls_certificate_expires_timestamp_seconds{namespace="shop",pod="atoll-1",container="storage-node"}', values: '40000x30'}
      - {series: 'atoll_tls_certificate_lifetime_seconds{namespace="shop",pod="atoll-1",container="storage-node"}', values: '86400x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollCertificateExpires
        exp_alerts: []
  - name: ApiKeyExpires fires
    interval: 1m
    input_series:
      - {series: 'atoll_api_key_expires_timestamp_seconds{namespace="shop",pod="atoll-0",key="app",version="1"}', values: '174000x30'}
      - {series: 'atoll_api_key_expires_timestamp_seconds{namespace="shop",pod="atoll-1",key="app",version="1"}', values: '174000x30'}
      - {series: 'atoll_api_key_lifetime_seconds{namespace="shop",pod="atoll-0",key="app",version="1"}', values: '864000x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollApiKeyOutdated
        exp_alerts:
          - exp_labels: {namespace: shop, key: app, version: "1", severity: warning, condition: ApiKeyExpires}
            exp_annotations:
              summary: "An API key expires within a week"
              description: "Version 1 of the API key app expires in 2d 0h 0m 0s. Its requests will then fail."
              runbook_url: docs/runbooks/AtollApiKeyOutdated.md
  - name: ApiKeyExpires rests
    interval: 1m
    input_series:
      - {series: 'atoll_api_key_expires_timestamp_seconds{namespace="shop",pod="atoll-0",key="app",version="2"}', values: '8640000x30'}
      - {series: 'atoll_api_key_expires_timestamp_seconds{namespace="shop",pod="atoll-0",key="job",version="1"}', values: '40000x30'}
      - {series: 'atoll_api_key_lifetime_seconds{namespace="shop",pod="atoll-0",key="job",version="1"}', values: '86400x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollApiKeyOutdated
        exp_alerts: []
  - name: AtollClockWrong fires
    interval: 1m
    input_series:
      - {series: 'atoll_clock_offset_seconds{namespace="shop",pod="atoll-0"}', values: '-300x30'}
      - {series: 'atoll_clock_offset_seconds{namespace="shop",pod="atoll-1"}', values: '0.02x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollClockWrong
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning}
            exp_annotations:
              summary: "A host's clock is skewed"
              description: "The clock of atoll-0 is off by 5m 0s. The host uses its peers' time until the clock is corrected."
              runbook_url: docs/runbooks/AtollClockWrong.md
  - name: PeersNotBelieved fires
    interval: 1m
    input_series:
      - {series: 'atoll_peer_auth_refused_total{namespace="shop",pod="atoll-0",reason="missing"}', values: '0+6x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPeersRejected
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, reason: missing, severity: warning, condition: PeersNotBelieved}
            exp_annotations:
              summary: "Peer authentication is failing"
              description: "atoll-0 rejects peer messages (missing). Look for mismatched keys or certificates, a wrong clock or an unauthorized caller."
              runbook_url: docs/runbooks/AtollPeersRejected.md
  - name: PeersNotBelieved fires for certificates
    interval: 1m
    input_series:
      - {series: 'atoll_tls_handshakes_failed_total{namespace="shop",pod="atoll-0",listener="api",reason="certificate"}', values: '0+6x30'}
      - {series: 'atoll_tls_handshakes_failed_total{namespace="shop",pod="atoll-0",listener="api",reason="not_tls"}', values: '0+6x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPeersRejected
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, reason: certificate, severity: warning, condition: PeersNotBelieved}
            exp_annotations:
              summary: "Peer authentication is failing"
              description: "atoll-0 rejects peer messages (certificate). Look for mismatched keys or certificates, a wrong clock or an unauthorized caller."
              runbook_url: docs/runbooks/AtollPeersRejected.md
  - name: PeersNotBelieved rests
    interval: 1m
    input_series:
      - {series: 'atoll_peer_auth_refused_total{namespace="shop",pod="atoll-0",reason="other_receiver"}', values: '0+6x30'}
      - {series: 'atoll_peer_auth_refused_total{namespace="shop",pod="atoll-0",reason="missing"}', values: '3x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPeersRejected
        exp_alerts: []
  - name: ProcessRestarts fires
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '0 0 100 100 200 200 300 300 400 400 400x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, container: storage-node, severity: warning, condition: ProcessRestarts}
            exp_annotations:
              summary: "An Atoll process keeps restarting"
              description: "storage-node on atoll-0 restarted 4 times in an hour. Check its last log lines and the termination reason in Kubernetes."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: ProcessRestarts rests
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '100x10 200x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: AtollHandlerPanics fires
    interval: 1m
    input_series:
      - {series: 'atoll_http_panics_total{namespace="shop",pod="atoll-0",container="storage-node",listener="api"}', values: '0x5 1x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollHandlerPanics
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, container: storage-node, severity: warning}
            exp_annotations:
              summary: "A request handler panicked"
              description: "storage-node on atoll-0 panicked in 1 requests, which returned 500. The process is still running; see its log."
              runbook_url: docs/runbooks/AtollHandlerPanics.md
  - name: AtollHandlerPanics rests
    interval: 1m
    input_series:
      - {series: 'atoll_http_panics_total{namespace="shop",pod="atoll-0",container="storage-node",listener="api"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollHandlerPanics
        exp_alerts: []
  - name: DescriptorsRunOut fires
    interval: 1m
    input_series:
      - {series: 'process_open_fds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '900x60'}
      - {series: 'process_max_fds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '1000x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollTooManyConnections
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, container: storage-node, severity: warning, condition: DescriptorsRunOut}
            exp_annotations:
              summary: "A process is running out of file descriptors"
              description: "storage-node on atoll-0 uses 90% of its file descriptors. At the limit, it cannot accept connections."
              runbook_url: docs/runbooks/AtollTooManyConnections.md
  - name: DescriptorsRunOut rests
    interval: 1m
    input_series:
      - {series: 'process_open_fds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '100x60'}
      - {series: 'process_max_fds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '1000x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollTooManyConnections
        exp_alerts: []
  - name: PeerMessagesRefused fires
    interval: 1m
    input_series:
      - {series: 'atoll_peer_refused_total{namespace="shop",pod="atoll-0",code="wrong_cluster"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollPeersRejected
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, code: wrong_cluster, severity: warning, condition: PeerMessagesRefused}
            exp_annotations:
              summary: "A host is rejecting peer messages"
              description: "atoll-0 rejects 1 peer messages per second (wrong_cluster). Look for another cluster on these addresses, a stale process or incompatible versions."
              runbook_url: docs/runbooks/AtollPeersRejected.md
  - name: PeerMessagesRefused rests
    interval: 1m
    input_series:
      - {series: 'atoll_peer_refused_total{namespace="shop",pod="atoll-0",code="wrong_cluster"}', values: '7x60'}
      - {series: 'atoll_membership_gossip_refused_total{namespace="shop",pod="atoll-0",reason="overloaded"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollPeersRejected
        exp_alerts: []
  - name: AtollPartitionWithoutHolder fires
    interval: 1m
    input_series:
      - {series: 'atoll_transfer_partitions{namespace="shop",pod="atoll-0",state="no_holder"}', values: '2x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPartitionWithoutHolder
        exp_alerts:
          - exp_labels: {namespace: shop, severity: critical}
            exp_annotations:
              summary: "Partitions have no known replica"
              description: "2 partitions have no known replica, so reads cannot confirm that a key is absent. Bring back a host that had them; see `atoll transfers`."
              runbook_url: docs/runbooks/AtollPartitionWithoutHolder.md
  - name: AtollPartitionWithoutHolder rests
    interval: 1m
    input_series:
      - {series: 'atoll_transfer_partitions{namespace="shop",pod="atoll-0",state="no_holder"}', values: '2x2 0x60'}
      - {series: 'atoll_transfer_partitions{namespace="shop",pod="atoll-0",state="copying"}', values: '2x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollPartitionWithoutHolder
        exp_alerts: []
  - name: TransferStalled fires
    interval: 1m
    input_series:
      - {series: 'atoll_transfer_stalled_seconds{namespace="shop",pod="atoll-0"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollRebalancingSlow
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: TransferStalled}
            exp_annotations:
              summary: "A partition transfer has stalled"
              description: "A transfer on atoll-0 has made no progress for 30m 0s. `atoll transfers` shows the partition and its last error."
              runbook_url: docs/runbooks/AtollRebalancingSlow.md
  - name: TransferStalled rests
    interval: 1m
    input_series:
      - {series: 'atoll_transfer_stalled_seconds{namespace="shop",pod="atoll-0"}', values: '500x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollRebalancingSlow
        exp_alerts: []
  - name: ExchangesStale fires
    interval: 1m
    input_series:
      - {series: 'atoll_anti_entropy_lag_seconds{namespace="shop",pod="atoll-0"}', values: '2000x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollRepairBehind
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: ExchangesStale}
            exp_annotations:
              summary: "Anti-entropy has not completed for 30 minutes"
              description: "atoll-0 has not been fully in sync with its peers for 2000 seconds (-1: never). Stale replicas are repaired only by reads. See `atoll anti-entropy`."
              runbook_url: docs/runbooks/AtollRepairBehind.md
  - name: ExchangesStale rests
    interval: 1m
    input_series:
      - {series: 'atoll_anti_entropy_lag_seconds{namespace="shop",pod="atoll-0"}', values: '-1x20 90x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollRepairBehind
        exp_alerts: []
  - name: WorkerPaused fires
    interval: 1m
    input_series:
      - {series: 'atoll_anti_entropy_paused{namespace="shop",pod="atoll-0"}', values: '1x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollRepairBehind
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: WorkerPaused}
            exp_annotations:
              summary: "Anti-entropy is paused"
              description: "The worker on atoll-0 has been paused for an hour. Repair, rebalancing and tombstone removal are stopped there."
              runbook_url: docs/runbooks/AtollRepairBehind.md
  - name: WorkerPaused rests
    interval: 1m
    input_series:
      - {series: 'atoll_anti_entropy_paused{namespace="shop",pod="atoll-0"}', values: '1x30 0x90'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollRepairBehind
        exp_alerts: []
  - name: RecordsUnrepaired fires
    interval: 1m
    input_series:
      - {series: 'atoll_corrupt_keys{namespace="shop",pod="atoll-0"}', values: '3x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollDataDamaged
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: RecordsUnrepaired}
            exp_annotations:
              summary: "Corrupt records have not been repaired"
              description: "atoll-0 has had 3 unreadable records for an hour. Automatic repair is failing, or no peer has a copy."
              runbook_url: docs/runbooks/AtollDataDamaged.md
  - name: RecordsUnrepaired rests
    interval: 1m
    input_series:
      - {series: 'atoll_corrupt_keys{namespace="shop",pod="atoll-0"}', values: '3x30 0x90'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollDataDamaged
        exp_alerts: []
  - name: TombstonesNotReaped fires
    interval: 1m
    input_series:
      - {series: 'atoll_reap_overdue_seconds{namespace="shop",pod="atoll-0"}', values: '20000+60x60'}
    alert_rule_test:
      - eval_time: 50m
        alertname: AtollRepairBehind
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning, condition: TombstonesNotReaped}
            exp_annotations:
              summary: "Tombstones cannot be removed"
              description: "For six hours, tombstones and expired objects of some partition could not be removed, so they use more and more disk. A host or region is down, a worker is paused, or replicas differ."
              runbook_url: docs/runbooks/AtollRepairBehind.md
  - name: TombstonesNotReaped rests
    interval: 1m
    input_series:
      - {series: 'atoll_reap_overdue_seconds{namespace="shop",pod="atoll-0"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 50m
        alertname: AtollRepairBehind
        exp_alerts: []
  - name: AtollObjectsNearLimit fires
    interval: 1m
    input_series:
      - {series: 'atoll_writes_near_limit_total{namespace="shop",pod="atoll-0",limit="entries"}', values: '0x5 2x60'}
    alert_rule_test:
      - eval_time: 50m
        alertname: AtollObjectsNearLimit
        exp_alerts:
          - exp_labels: {namespace: shop, limit: entries, severity: warning}
            exp_annotations:
              summary: "Objects are near their size limit"
              description: "A write in the last hour left an object at 80% or more of the limit `entries`. Beyond the limit, writes are refused, or for `clock_entries` no longer replicated. The log of storage-node names the bucket."
              runbook_url: docs/runbooks/AtollObjectsNearLimit.md
  - name: AtollObjectsNearLimit rests
    interval: 1m
    input_series:
      - {series: 'atoll_writes_near_limit_total{namespace="shop",pod="atoll-0",limit="entries"}', values: '2x60'}
    alert_rule_test:
      - eval_time: 50m
        alertname: AtollObjectsNearLimit
        exp_alerts: []
  - name: AtollSiblingsMany fires
    interval: 1m
    input_series:
      - {series: 'atoll_siblings_warned_total{namespace="shop",pod="atoll-0"}', values: '0x5 2x60'}
    alert_rule_test:
      - eval_time: 15m
        alertname: AtollSiblingsMany
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning}
            exp_annotations:
              summary: "Keys have many siblings"
              description: "2 keys reached 25 or more siblings. A client is writing without a context; at 100 siblings, writes fail with `too_many_siblings`."
              runbook_url: docs/runbooks/AtollSiblingsMany.md
  - name: AtollSiblingsMany rests
    interval: 1m
    input_series:
      - {series: 'atoll_siblings_warned_total{namespace="shop",pod="atoll-0"}', values: '2x60'}
    alert_rule_test:
      - eval_time: 15m
        alertname: AtollSiblingsMany
        exp_alerts: []
  - name: AtollIdempotencyWindowShort fires
    interval: 1m
    input_series:
      - {series: 'atoll_idempotency_window_seconds{namespace="shop",pod="atoll-0"}', values: '240x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollIdempotencyWindowShort
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning}
            exp_annotations:
              summary: "Idempotency keys are evicted early"
              description: "atoll-0 keeps idempotency keys for 240 seconds instead of 600, because their memory is full. A later retry of a write may be applied again."
              runbook_url: docs/runbooks/AtollIdempotencyWindowShort.md
  - name: AtollIdempotencyWindowShort rests
    interval: 1m
    input_series:
      - {series: 'atoll_idempotency_window_seconds{namespace="shop",pod="atoll-0"}', values: '240x10 600x20'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollIdempotencyWindowShort
        exp_alerts: []
  - name: DiskStalled fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_stalled"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: DiskStalled}
            exp_annotations:
              summary: "A disk is stalled"
              description: "The disk of atoll-0 does not respond. Requests use the other replicas. Check its volume."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: DiskStalled rests after a short stall, and on a full disk
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_stalled"}', values: '0x19 1 0x10'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: DiskFull}
            exp_annotations:
              summary: "A disk is full"
              description: "The disk of atoll-0 is full. Reads and deletes still work, and writes go to the other replicas."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: AtollHostUnhealthy fires for each problem without an alert of its own
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="no_ring"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-1",problem="data_unverified"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-2",problem="awaits_regions"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="inodes_exhausted"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-4",problem="membership_lost"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-5",problem="store_failed"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnhealthy
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, problem: no_ring, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-0 has had the problem `no_ring` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
          - exp_labels: {namespace: shop, pod: atoll-1, problem: data_unverified, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-1 has had the problem `data_unverified` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
          - exp_labels: {namespace: shop, pod: atoll-2, problem: awaits_regions, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-2 has had the problem `awaits_regions` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
          - exp_labels: {namespace: shop, pod: atoll-3, problem: inodes_exhausted, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-3 has had the problem `inodes_exhausted` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
          - exp_labels: {namespace: shop, pod: atoll-4, problem: membership_lost, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-4 has had the problem `membership_lost` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
          - exp_labels: {namespace: shop, pod: atoll-5, problem: store_failed, severity: critical}
            exp_annotations:
              summary: "A host cannot do all of its work"
              description: "atoll-5 has had the problem `store_failed` for 5 minutes. `atoll health` has the consequence and the remedy. Do not stop another host meanwhile."
              runbook_url: docs/runbooks/AtollHostUnhealthy.md
  - name: AtollHostUnhealthy rests if another alert has the problem
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_stalled"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="agent_unresponsive"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_member"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="not_replaced"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="removed"}', values: '1x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-1",problem="store_failed"}', values: '1x30'}
      - {series: 'atoll_store_state{namespace="shop",pod="atoll-1",file="records"}', values: '2x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnhealthy
        exp_alerts: []
  - name: No host is reported during a rolling restart
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="no_ring"}', values: '0x2 stale _ 1 1 0x30'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-1",peer_name="atoll-0"}', values: '_x3 1 1 1 stale'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-1",problem="no_ring"}', values: '0x6 stale _ 1 1 0x30'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-2",peer_name="atoll-1"}', values: '_x7 1 1 1 stale'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-2",problem="no_ring"}', values: '0x10 stale _ 1 1 0x30'}
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-2"}', values: '_x11 1 1 1 stale'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnhealthy
        exp_alerts: []
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertname=~"AtollHostUnhealthy|AtollHostUnresponsive",alertstate="firing"}[1h])
        eval_time: 40m
        exp_samples: []
  - name: No host is reported during a join
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="not_member"}', values: '1x8 0x30'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="no_ring"}', values: '0x7 1 0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnhealthy
        exp_alerts: []
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertname=~"AtollHostUnhealthy|AtollHostUnresponsive",alertstate="firing"}[1h])
        eval_time: 40m
        exp_samples: []
  - name: No host is reported during a leave, in which the host restarts once
    interval: 1m
    input_series:
      - {series: 'atoll_peer_down{namespace="shop",pod="atoll-0",peer_name="atoll-3",departure="leaving"}', values: '_x5 1 1 1 stale'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="no_ring"}', values: '0x4 stale _ 1 1 0x10 stale'}
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-3",problem="removed"}', values: '0x15 1x3 stale'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollHostUnhealthy
        exp_alerts: []
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertname=~"AtollHostUnhealthy|AtollHostUnresponsive",alertstate="firing"}[1h])
        eval_time: 40m
        exp_samples: []
  - name: DiskFull fires
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="disk_full"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: DiskFull}
            exp_annotations:
              summary: "A disk is full"
              description: "The disk of atoll-0 is full. Reads and deletes still work, and writes go to the other replicas."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: DiskFull rests
    interval: 1m
    input_series:
      - {series: 'atoll_host_problem{namespace="shop",pod="atoll-0",problem="store_failed"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskAlmostFull fires 20 minutes after tombstone removal stops, at 2,000 deletes per second
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '3000000000x600 3000000000-33600000x89'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 622m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: DiskAlmostFull}
            exp_annotations:
              summary: "A disk will be full within four hours"
              description: "The disk of atoll-0 is three quarters full, and will be full within four hours. A host that is down stops tombstone removal on all others: see `atoll health`."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: DiskAlmostFull rests on a disk that is steadily 90% full
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '1000000000x700'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 622m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskAlmostFull rests while the data file grows by free pages
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '3000000000x600 3000000000-33600000x89'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x600 0+33600000x89'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 622m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskAlmostFull rests during an import that leaves room
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '9000000000x600 9000000000-100000000x40'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 622m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskAlmostFull rests while the log and the reserve grow
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '1000000000x600 1000000000-40000000x20 200000000x80'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x600 0+25000000x20 500000000x80'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x600 0+15000000x20 300000000x80'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 620m
        alertname: AtollDiskProblem
        exp_alerts: []
      - eval_time: 677m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskAlmostFull fires if the data grows beside the log
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '2000000000x600 2000000000-60000000x20'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x600 0+25000000x20 500000000x80'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x600 0+15000000x20 300000000x80'}
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '10000000000x700'}
    alert_rule_test:
      - eval_time: 620m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: critical, condition: DiskAlmostFull}
            exp_annotations:
              summary: "A disk will be full within four hours"
              description: "The disk of atoll-0 is three quarters full, and will be full within four hours. A host that is down stops tombstone removal on all others: see `atoll health`."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: DiskFillsUp fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '1000000000-1000000x600'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
    alert_rule_test:
      - eval_time: 420m
        alertname: AtollDiskProblem
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: DiskFillsUp}
            exp_annotations:
              summary: "A disk will be full within a day"
              description: "The disk of atoll-0 will be full within 24 hours, based on both the last hour and the last six hours."
              runbook_url: docs/runbooks/AtollDiskProblem.md
  - name: DiskFillsUp rests
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '1000000000-10000x600'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
    alert_rule_test:
      - eval_time: 420m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: DiskFillsUp rests after an import of two hours
    interval: 1m
    input_series:
      - {series: 'atoll_store_free_bytes{namespace="shop",pod="atoll-0"}', values: '1000000000-5000000x120 400000000x480'}
      - {series: 'atoll_store_log_disk_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
      - {series: 'atoll_store_reserve_bytes{namespace="shop",pod="atoll-0"}', values: '0x700'}
    alert_rule_test:
      - eval_time: 240m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: AtollFilesSetAside fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_set_aside_files{namespace="shop",pod="atoll-0"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollFilesSetAside
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning}
            exp_annotations:
              summary: "Damaged files were quarantined"
              description: "atoll-0 quarantined 1 damaged files, and restores their data from peers. Find the cause, then delete the files."
              runbook_url: docs/runbooks/AtollFilesSetAside.md
  - name: AtollFilesSetAside rests
    interval: 1m
    input_series:
      - {series: 'atoll_store_set_aside_files{namespace="shop",pod="atoll-0"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AtollFilesSetAside
        exp_alerts: []
  - name: EpochEnded fires
    interval: 1m
    input_series:
      - {series: 'atoll_actor_losses_total{namespace="shop",pod="atoll-0"}', values: '0x5 1x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollDataDamaged
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: EpochEnded}
            exp_annotations:
              summary: "A node detected local data loss"
              description: "atoll-0 detected missing or unreadable data 1 times. The other replicas have it; check the disk."
              runbook_url: docs/runbooks/AtollDataDamaged.md
  - name: EpochEnded rests
    interval: 1m
    input_series:
      - {series: 'atoll_actor_losses_total{namespace="shop",pod="atoll-0"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollDataDamaged
        exp_alerts: []
  - name: ScrubMismatches fires
    interval: 1m
    input_series:
      - {series: 'atoll_scrub_mismatches_total{namespace="shop",pod="atoll-0"}', values: '0x5 2x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollDataDamaged
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: ScrubMismatches}
            exp_annotations:
              summary: "Records did not match the Merkle tree"
              description: "The scrub on atoll-0 corrected 2 Merkle leaves that did not match their records. This indicates silent corruption; check the disk."
              runbook_url: docs/runbooks/AtollDataDamaged.md
  - name: ScrubMismatches rests
    interval: 1m
    input_series:
      - {series: 'atoll_scrub_mismatches_total{namespace="shop",pod="atoll-0"}', values: '2x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollDataDamaged
        exp_alerts: []
  - name: ScrubOverdue fires
    interval: 1m
    input_series:
      - {series: 'atoll_scrub_last_full_timestamp_seconds{namespace="shop",pod="atoll-0"}', values: '-1900000x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollScrubSlow
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: ScrubOverdue}
            exp_annotations:
              summary: "No scrub has completed for three weeks"
              description: "atoll-0 has not completed a scrub for 22d 1h 16m 40s. A pass takes a week by default."
              runbook_url: docs/runbooks/AtollScrubSlow.md
  - name: ScrubOverdue fires where no scrub has ever ended
    interval: 1m
    input_series:
      - {series: 'atoll_scrub_last_full_timestamp_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '0x120'}
      - {series: 'process_start_time_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '-1900000x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollScrubSlow
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: ScrubOverdue}
            exp_annotations:
              summary: "No scrub has completed for three weeks"
              description: "atoll-0 has not completed a scrub for 22d 1h 16m 40s. A pass takes a week by default."
              runbook_url: docs/runbooks/AtollScrubSlow.md
  - name: ScrubOverdue rests
    interval: 1m
    input_series:
      - {series: 'atoll_scrub_last_full_timestamp_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '0x120'}
      - {series: 'process_start_time_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '0x120'}
      - {series: 'process_start_time_seconds{namespace="shop",pod="atoll-0",container="request-router"}', values: '-1900000x120'}
    alert_rule_test:
      - eval_time: 90m
        alertname: AtollScrubSlow
        exp_alerts: []
  - name: RingStale fires
    interval: 1m
    input_series:
      - {series: 'atoll_ring_watch_age_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollHostUnresponsive
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, container: storage-node, severity: warning, condition: RingStale}
            exp_annotations:
              summary: "A process cannot refresh its ring"
              description: "storage-node on atoll-0 last reached its agent 30m 0s ago. It uses a cached ring, and misses membership changes."
              runbook_url: docs/runbooks/AtollHostUnresponsive.md
  - name: RingStale rests
    interval: 1m
    input_series:
      - {series: 'atoll_ring_watch_age_seconds{namespace="shop",pod="atoll-0",container="storage-node"}', values: '10x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollHostUnresponsive
        exp_alerts: []
  - name: StoreUnhealthy rests while the disk is full
    interval: 1m
    input_series:
      - {series: 'atoll_store_state{namespace="shop",pod="atoll-0",file="records"}', values: '4x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AtollDiskProblem
        exp_alerts: []
  - name: ExchangesStale fires where nothing was ever compared
    interval: 1m
    input_series:
      - {series: 'atoll_anti_entropy_lag_seconds{namespace="shop",pod="atoll-0"}', values: '-1x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: AtollRepairBehind
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: ExchangesStale}
            exp_annotations:
              summary: "Anti-entropy has not completed for 30 minutes"
              description: "atoll-0 has not been fully in sync with its peers for -1 seconds (-1: never). Stale replicas are repaired only by reads. See `atoll anti-entropy`."
              runbook_url: docs/runbooks/AtollRepairBehind.md
  - name: PeerMessagesRefused fires for gossip
    interval: 1m
    input_series:
      - {series: 'atoll_membership_gossip_refused_total{namespace="shop",pod="atoll-0",reason="wrong_cluster"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollPeersRejected
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, code: wrong_cluster, severity: warning, condition: PeerMessagesRefused}
            exp_annotations:
              summary: "A host is rejecting peer messages"
              description: "atoll-0 rejects 1 peer messages per second (wrong_cluster). Look for another cluster on these addresses, a stale process or incompatible versions."
              runbook_url: docs/runbooks/AtollPeersRejected.md
  - name: ReadsStale fires
    interval: 1m
    input_series:
      - {series: 'atoll_freshness_ratio{namespace="shop",pod="atoll-0",n="3",r="1",w="1",after_ms="1000"}', values: '0.98x60'}
      - {series: 'atoll_freshness_ratio{namespace="shop",pod="atoll-1",n="3",r="1",w="1",after_ms="1000"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLatencyHigh
        exp_alerts:
          - exp_labels: {namespace: shop, n: "3", r: "1", w: "1", severity: warning, condition: ReadsStale}
            exp_annotations:
              summary: "Low-quorum reads are stale"
              description: "For reads with r=1 one second after a put with w=1 (n=3), estimated freshness is 98%. A replica is lagging."
              runbook_url: docs/runbooks/AtollLatencyHigh.md
  - name: ReadsStale rests
    interval: 1m
    input_series:
      - {series: 'atoll_freshness_ratio{namespace="shop",pod="atoll-0",n="3",r="1",w="1",after_ms="0"}', values: '0.4x60'}
      - {series: 'atoll_freshness_ratio{namespace="shop",pod="atoll-0",n="3",r="1",w="1",after_ms="1000"}', values: '0.9999x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLatencyHigh
        exp_alerts: []
  - name: AtollReplicasCrowded fires
    interval: 1m
    input_series:
      - {series: 'atoll_membership_placement_violations{namespace="shop",pod="atoll-0",kind="zones"}', values: '12x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollReplicasCrowded
        exp_alerts:
          - exp_labels: {namespace: shop, kind: zones, severity: warning}
            exp_annotations:
              summary: "Replicas share a failure domain"
              description: "The zones are too few or too uneven to spread all replicas, so one failure can lose more replicas than planned. See `atoll plan`."
              runbook_url: docs/runbooks/AtollReplicasCrowded.md
  - name: AtollReplicasCrowded rests
    interval: 1m
    input_series:
      - {series: 'atoll_membership_placement_violations{namespace="shop",pod="atoll-0",kind="zones"}', values: '0x60'}
      - {series: 'atoll_membership_placement_violations{namespace="shop",pod="atoll-0",kind="weight"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollReplicasCrowded
        exp_alerts: []
  - name: RouterNotServing fires
    interval: 1m
    input_series:
      - {series: 'atoll_router_not_serving{namespace="shop",pod="atoll-0",reason="no_quorum"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollRequestsFail
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, reason: no_quorum, severity: critical, condition: RouterNotServing}
            exp_annotations:
              summary: "A router cannot serve"
              description: "The router of atoll-0 fails /servingz with the reason no_quorum."
              runbook_url: docs/runbooks/AtollRequestsFail.md
  - name: RouterNotServing rests
    interval: 1m
    input_series:
      - {series: 'atoll_router_not_serving{namespace="shop",pod="atoll-0",reason="no_quorum"}', values: '0x27 1x2 0x10'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollRequestsFail
        exp_alerts: []
  - name: AtollLeaseUnavailable fires
    interval: 1m
    input_series:
      - {series: 'atoll_router_lease_errors_total{namespace="shop",pod="atoll-0"}', values: '0+15x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLeaseUnavailable
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning}
            exp_annotations:
              summary: "A router cannot use its Kubernetes Lease"
              description: "A pod that is cut off may stay in the Service. The router's log on atoll-0 has the error."
              runbook_url: docs/runbooks/AtollLeaseUnavailable.md
  - name: AtollLeaseUnavailable rests
    interval: 1m
    input_series:
      - {series: 'atoll_router_lease_errors_total{namespace="shop",pod="atoll-0"}', values: '0+1x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: AtollLeaseUnavailable
        exp_alerts: []
