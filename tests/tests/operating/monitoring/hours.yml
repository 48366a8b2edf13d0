# Input for `promtool test rules`.
rule_files: [../../../../docs/alerts.yml]
tests:
  # A backup is old after two intervals, or after two days if the interval is not exported.
  - interval: 1m
    input_series:
      - { series: 'kms_backup_age_seconds{region="hourly"}', values: 7300x30 }
      - { series: 'kms_backup_interval_seconds{region="hourly"}', values: 3600x30 }
      - { series: 'kms_backup_age_seconds{region="weekly"}', values: 200000x30 }
      - { series: 'kms_backup_interval_seconds{region="weekly"}', values: 604800x30 }
      - { series: 'kms_backup_age_seconds{region="older-release"}', values: 200000x30 }
    promql_expr_test:
      - expr: count by (alertname, region) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KmsBackupOld", region="hourly"}', value: 1 }
          - { labels: '{alertname="KmsBackupOld", region="older-release"}', value: 1 }
  # 100 GB are free. One node writes 200 MB a minute, so its disk is full after 8 h 20 min.
  - interval: 1m
    input_series:
      - { series: 'kms_audit_free_bytes{instance="busy"}', values: 100000000000-200000000x200 }
      - { series: 'kms_audit_free_bytes{instance="calm"}', values: 100000000000-1000000x200 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 2h, exp_samples: [] }
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2h30m
        exp_samples:
          - { labels: '{alertname="KmsAuditDiskFills", instance="busy"}', value: 1 }
