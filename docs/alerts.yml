# Alerts of Concord KMS for Prometheus. Load the file with `rule_files`, and give each target the label `region`:
#
#   scrape_configs:
#     - job_name: concord-kms
#       static_configs:
#         - targets: ["127.0.0.1:7105"]
#           labels: { region: us-east-1 }
#
# `runbook` says what to do first; what the metrics mean is in OPERATIONS.md.
groups:
  - name: concord-kms
    rules:
      - alert: KmsNodeDown
        expr: up{job="concord-kms"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.region }} does not answer."
          runbook: "Read the last lines of its log and start it. If its disk is gone, replace the node: OPERATIONS.md, Replacing a node."
      - alert: KmsNodeNotServing
        expr: kms_serving == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.region }} refuses calls."
          runbook: "`kmsctl region status` shows the reason in the column NOTE."
      - alert: KmsRegionDown
        expr: sum by (region) (kms_serving) == 0 or count by (region) (up{job="concord-kms"} == 0) == count by (region) (up{job="concord-kms"})
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.region }} serves."
          runbook: "Start the nodes that are down: a majority brings the region back. Remove no member while it is down. If the disks of a majority are gone: BACKUP.md."
      - alert: KmsRegionLeaderless
        expr: sum by (region) (kms_raft_leads) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} has no leader, or more than one that is scraped."
          runbook: "`kmsctl region status`: a majority of the members must reach each other's raft addresses."
      - alert: KmsNodeBehind
        expr: max by (region) (kms_raft_applied_index) - on (region) group_right () kms_raft_applied_index > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is {{ $value }} log entries behind its region."
          runbook: "Look at the node's disk and processor. Stop and remove no other node until it has caught up."
      - alert: KmsCallsFail
        expr: sum by (region, instance) (increase(kms_operations_total{outcome=~"timeout|unavailable|unknown|internal"}[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Calls to {{ $labels.instance }} of {{ $labels.region }} fail for reasons that are not the caller's."
          runbook: "The node's log names the calls. `unknown` and `timeout`: a change may have happened; repeat it with its request id."
      - alert: KmsCallsThrottled
        expr: sum by (region, instance) (increase(kms_operations_total{outcome="throttled"}[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} refuses calls because it has too many at a time."
          runbook: "Find the caller that grew, or give the nodes more processors. RSA keys that are made in bulk are the usual cause."
      - alert: KmsPeerRegionBehind
        expr: kms_replication_outbox_rows > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} does not take what {{ $labels.region }} sends it."
          runbook: "`kmsctl replication status` in {{ $labels.region }} says why. Until it is mended, rotations of keys with a replica there wait."
      - alert: KmsPeerRegionSilent
        expr: min by (region, peer) (kms_peer_region_silent_seconds) > 60
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.peer }} has not answered {{ $labels.region }} for {{ $value | humanizeDuration }}."
          runbook: "`kmsctl region peers` in {{ $labels.region }} says why. Encrypt and Decrypt go on here; keys whose primary is in {{ $labels.peer }} cannot be changed. If it will not be back soon: REGION-LOST.md."
      - alert: KmsKeysWithoutPrimary
        expr: max by (region) (kms_keys_without_primary) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} keys in {{ $labels.region }} have no primary after the loss of a region."
          runbook: "`kmsctl disaster promote --lost REGION --dry-run --keys` names them. Cancel the deletion of a copy, or import its material: REGION-LOST.md."
      - alert: KmsChangesUndone
        expr: max by (region) (kms_undone_changes) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} was lost, and has returned; changes of {{ $value }} keys are undone."
          runbook: "`kmsctl --context {{ $labels.region }} disaster review` lists them; `disaster adopt` or `discard` ends this: REGION-LOST.md."
      - alert: KmsRegionFenced
        expr: max by (region) (kms_region_fenced) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} goes on from an older state than it has had, and uses no key."
          runbook: "`kmsctl --context {{ $labels.region }} region unfence --dry-run` says what it waits for: BACKUP.md."
      - alert: KmsBackupOld
        expr: min by (region) (kms_backup_age_seconds) > 2 * 86400 < +Inf
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The newest backup of {{ $labels.region }} is {{ $value | humanizeDuration }} old."
          runbook: "The log of the node that leads says why: a full disk, or a folder that is not there. BACKUP.md."
      - alert: KmsBackupsNotConfigured
        expr: count by (region) (kms_region_fenced) unless count by (region) (kms_backup_age_seconds)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.region }} is configured to write backups."
          runbook: "Add a [backup] section to the configuration of every node: BACKUP.md. Silence this alert if you schedule `kmsctl backup create` yourself."
      - alert: KmsBackupMissing
        expr: min by (region) (kms_backup_age_seconds) == +Inf
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The backup folders of {{ $labels.region }} contain no backup."
          runbook: "Check that the folder is mounted, and read the leader's log for the reason: BACKUP.md."
      - alert: KmsConnectionsRefused
        expr: sum by (region, instance, listener) (increase(kms_connections_refused_total{reason="identity"}[10m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Somebody connects to the {{ $labels.listener }} listener of {{ $labels.instance }} with a certificate that is not admitted."
          runbook: "The node's log names the address and the reason: an expired certificate, another CA, another cluster or listener."
      - alert: KmsSignaturesRefused
        expr: sum by (region, instance) (increase(kms_http_refused_total{reason="signature"}[10m])) > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "AWS clients sign wrongly at {{ $labels.instance }} of {{ $labels.region }}."
          runbook: "A wrong or deleted access key, another region's endpoint, or a clock that is off by more than five minutes."
      - alert: KmsCertificateExpires
        expr: kms_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the {{ $labels.listener }} listener of {{ $labels.instance }} ends within two weeks."
          runbook: "Replace its files; they are taken over without a restart. OPERATIONS.md, Certificates."
      - alert: KmsClockOff
        expr: abs(kms_clock_offset_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off its region's."
          runbook: "Set the machine's clock by NTP. The node dates by the region's time meanwhile; a majority of wrong clocks would not be noticed here."
      - alert: KmsDiskFills
        expr: kms_disk_free_bytes < 2e9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left."
          runbook: "Make room before changes are refused. OPERATIONS.md, Full disks."
      - alert: KmsDiskFull
        expr: kms_disk_changes_refused == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} refuses changes: only the room kept aside is left on its disk."
          runbook: "Make room on the disk of the data folder. Decrypt and Encrypt go on; the rest does by itself once there is space."
      - alert: KmsLogLinesLost
        expr: increase(kms_log_lines_lost_total[10m]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} has lost log lines: nobody reads its standard output fast enough."
          runbook: "Look at what collects the logs. The service does not wait for it."
      - alert: KmsAuditDiskFills
        expr: >-
          kms_audit_free_bytes < 2e9
          or (kms_audit_free_bytes and predict_linear(kms_audit_free_bytes[30m], 6 * 3600) < 0 and kms_audit_free_bytes offset 15m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The audit trail of {{ $labels.instance }} of {{ $labels.region }} has {{ $value | humanize1024 }}B left on its disk: less than two million calls take, or than six hours at this rate."
          runbook: "Make room, or let it keep less: `[audit]` in the configuration, AUDIT.md. When the disk is full the node answers no calls."
      - alert: KmsAuditRemovesEarly
        expr: increase(kms_audit_removed_early_total[1d]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "The audit trail of {{ $labels.instance }} of {{ $labels.region }} is at its size, and loses lines before `keep_days` are over."
          runbook: "`kmsctl audit export` now, then raise `size_max_mib` or export more often: AUDIT.md."
      - alert: KmsAuditFilesDamaged
        expr: increase(kms_audit_files_damaged_total[1d]) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "Files of the audit trail of {{ $labels.instance }} of {{ $labels.region }} were deleted, replaced or truncated."
          runbook: "`kmsctl audit verify` names the missing lines. Find out what changed the files, such as a log rotation job: AUDIT.md."
      - alert: KmsAuditRefusesCalls
        expr: kms_audit_refuses_calls == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} answers no calls: its audit trail cannot be written."
          runbook: "`kmsctl region status` says why. Make room on that disk, or replace it; the node goes on by itself."
