# For `promtool test rules`: 100 GB are free; one node takes 200 MB a minute, and is full after 8 h 20 min.
rule_files: [../../../docs/alerts.yml]
tests:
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
