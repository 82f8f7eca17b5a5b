# As rules_test.yaml, for alerts that wait for hours or days. Evaluating every minute would take long.
rule_files: [../../helm/atoll/rules/atoll.rules.yaml]
evaluation_interval: 1h
tests:
  - name: AtollBackupOverdue fires
    interval: 1h
    input_series:
      - {series: 'atoll_backup_last_success_timestamp_seconds{namespace="shop",pod="atoll-0"}', values: '0x30'}
      - {series: 'atoll_backup_max_age_seconds{namespace="shop",pod="atoll-0"}', values: '93600x30'}
      - {series: 'atoll_backup_last_success_timestamp_seconds{namespace="shop",pod="other-release-0"}', values: '86400x30'}
      - {series: 'atoll_backup_max_age_seconds{namespace="shop",pod="other-release-0"}', values: '93600x30'}
    alert_rule_test:
      - eval_time: 29h
        alertname: AtollBackupOverdue
        exp_alerts:
          - exp_labels: {namespace: shop, statefulset: atoll, severity: warning}
            exp_annotations:
              summary: "The last backup is too old"
              description: "No scheduled backup has completed in time. A restore would lose all writes since the last one. Look at the log of the backup job."
              runbook_url: docs/runbooks/AtollBackupOverdue.md
  - name: AtollBackupOverdue rests
    interval: 1h
    input_series:
      - {series: 'atoll_backup_last_success_timestamp_seconds{namespace="shop",pod="atoll-0"}', values: '0x30'}
      - {series: 'atoll_backup_last_success_timestamp_seconds{namespace="shop",pod="atoll-1"}', values: '86400x30'}
      - {series: 'atoll_backup_max_age_seconds{namespace="shop",pod="atoll-0"}', values: '93600x30'}
      - {series: 'atoll_backup_last_success_timestamp_seconds{namespace="unscheduled",pod="atoll-0"}', values: '0x30'}
      - {series: 'atoll_backup_max_age_seconds{namespace="unscheduled",pod="atoll-0"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 29h
        alertname: AtollBackupOverdue
        exp_alerts: []
  - name: AtollUpgradeUnfinalized fires
    interval: 1h
    input_series:
      - {series: 'atoll_membership_upgrade_unfinalized{namespace="shop",pod="atoll-0"}', values: '1x170'}
    alert_rule_test:
      - eval_time: 169h
        alertname: AtollUpgradeUnfinalized
        exp_alerts:
          - exp_labels: {namespace: shop, severity: warning}
            exp_annotations:
              summary: "An upgrade is not finalized"
              description: "The cluster has kept the formats of the previous release for a week. If no downgrade is planned, run `atoll upgrade finalize`."
              runbook_url: docs/runbooks/AtollUpgradeUnfinalized.md
  - name: AtollUpgradeUnfinalized rests
    interval: 1h
    input_series:
      - {series: 'atoll_membership_upgrade_unfinalized{namespace="shop",pod="atoll-0"}', values: '1x48 0x122'}
    alert_rule_test:
      - eval_time: 169h
        alertname: AtollUpgradeUnfinalized
        exp_alerts: []
  - name: AtollSpaceReclaimable fires
    interval: 1m
    input_series:
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '6442450944x420'}
      - {series: 'atoll_store_data_bytes{namespace="shop",pod="atoll-0"}', values: '10737418240x420'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '21474836480x420'}
    alert_rule_test:
      - eval_time: 400m
        alertname: AtollSpaceReclaimable
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning}
            exp_annotations:
              summary: "Compaction would reclaim significant space"
              description: "6GiB of the data files on atoll-0 are unused. Reclaim the space with `atoll compact`."
              runbook_url: docs/runbooks/AtollSpaceReclaimable.md
  - name: AtollSpaceReclaimable rests while most pages are in use
    interval: 1m
    input_series:
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '4294967296x420'}
      - {series: 'atoll_store_data_bytes{namespace="shop",pod="atoll-0"}', values: '10737418240x420'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '21474836480x420'}
    alert_rule_test:
      - eval_time: 400m
        alertname: AtollSpaceReclaimable
        exp_alerts: []
  - name: AtollSpaceReclaimable rests on a disk that is nearly empty
    interval: 1m
    input_series:
      - {series: 'atoll_store_reclaimable_bytes{namespace="shop",pod="atoll-0"}', values: '6442450944x420'}
      - {series: 'atoll_store_data_bytes{namespace="shop",pod="atoll-0"}', values: '10737418240x420'}
      - {series: 'atoll_store_disk_bytes{namespace="shop",pod="atoll-0"}', values: '107374182400x420'}
    alert_rule_test:
      - eval_time: 400m
        alertname: AtollSpaceReclaimable
        exp_alerts: []
  - name: TreeIncomplete fires
    interval: 1m
    input_series:
      - {series: 'atoll_tree_built{namespace="shop",pod="atoll-0"}', values: '0x200'}
    alert_rule_test:
      - eval_time: 180m
        alertname: AtollScrubSlow
        exp_alerts:
          - exp_labels: {namespace: shop, pod: atoll-0, severity: warning, condition: TreeIncomplete}
            exp_annotations:
              summary: "A Merkle tree is incomplete"
              description: "The Merkle tree of atoll-0 has been incomplete for two hours. The host cannot run anti-entropy or receive partitions."
              runbook_url: docs/runbooks/AtollScrubSlow.md
  - name: TreeIncomplete rests
    interval: 1m
    input_series:
      - {series: 'atoll_tree_built{namespace="shop",pod="atoll-0"}', values: '0x60 1x140'}
    alert_rule_test:
      - eval_time: 180m
        alertname: AtollScrubSlow
        exp_alerts: []
