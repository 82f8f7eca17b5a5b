# As rules_test.yaml, for alerts that wait for days. Evaluating every minute would take long.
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
