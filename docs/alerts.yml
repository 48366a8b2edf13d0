# Prometheus alert rules for Concord KMS. Load this file with `rule_files`, and give each target a `region` label:
#
#   scrape_configs:
#     - job_name: concord-kms
#       static_configs:
#         - targets: ["127.0.0.1:7105"]
#           labels: { region: us-east-1 }
#
# When an alert fires, run `kmsctl status`: it shows the effect on callers and the next command. The `runbook`
# annotation gives the first step and the page of the manual. See docs/operations/monitoring.md.
groups:
  - name: concord-kms
    rules:
      - alert: KmsNodeDown
        expr: up{job="concord-kms"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.region }} is down."
          runbook: "Read the end of its log, and start it. If its disk is gone, start it empty and run `kmsctl recover`: docs/runbooks/recover.md."
      - alert: KmsNodeNotServing
        expr: kms_serving == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.region }} is rejecting requests."
          runbook: "`kmsctl status` shows the reason."
      - alert: KmsNodeSealed
        expr: kms_sealed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.region }} is sealed."
          runbook: "`kmsctl seal status` shows why. Do not restart other nodes: docs/runbooks/sealed-node.md."
      - alert: KmsSealFailing
        expr: (kms_seals_failing > 0 or kms_seals == 0) and kms_sealed == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A seal of node {{ $labels.instance }} of {{ $labels.region }} does not open, so the node may not start again."
          runbook: "Do not restart the node. Repair or replace the seal: docs/runbooks/sealed-node.md."
      - alert: KmsSealReinstated
        expr: kms_seals_reinstated > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A restore has left a seal on node {{ $labels.instance }} of {{ $labels.region }} that was removed, or may have been."
          runbook: "Remove the seal again, or keep it: docs/operations/seals.md."
      - alert: KmsNoRecoverySeal
        expr: kms_seals_self_contained == 0 and kms_seals > 0 and kms_sealed == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Every seal of node {{ $labels.instance }} of {{ $labels.region }} depends on an HSM or a KMS."
          runbook: "Create recovery shares: docs/operations/seals.md."
      - alert: KmsSealUntested
        expr: kms_seals_untested > 0 and kms_sealed == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A seal of node {{ $labels.instance }} of {{ $labels.region }} has never been tested."
          runbook: "Run `kmsctl seal test NAME`: docs/operations/seals.md."
      - alert: KmsSealsDiffer
        expr: max by (region) (kms_seals and kms_sealed == 0) != min by (region) (kms_seals and kms_sealed == 0)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.region }} have different seals."
          runbook: "Repeat the `kmsctl seal add` or `kmsctl seal remove` that did not reach every node: docs/operations/seals.md."
      - alert: KmsRegionDown
        expr: sum by (region) (kms_serving) == 0 or count by (region) (up{job="concord-kms"} == 0) == count by (region) (up{job="concord-kms"})
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.region }} is serving requests."
          runbook: "Start the nodes that are down: a majority restores service. Do not remove any node. If most disks are gone, start those nodes empty and run `kmsctl recover`: docs/runbooks/recover.md."
      - alert: KmsRegionLeaderless
        expr: sum by (region) (kms_raft_leads) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} has no leader, or more than one node claims to be the leader."
          runbook: "Check that a majority of the nodes is up and can reach each other's raft addresses: docs/runbooks/recover.md."
      - alert: KmsNodeBehind
        expr: max by (region) (kms_raft_applied_index) - on (region) group_right () kms_raft_applied_index > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is {{ $value }} log entries behind its region."
          runbook: "Check the node's disk and CPU. Do not stop or remove another node until it has caught up."
      - alert: KmsMembersUnreachable
        expr: kms_raft_unreachable_members > 0 unless on (region) up{job="concord-kms"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} cannot call {{ $value }} of the other nodes of {{ $labels.region }}."
          runbook: "Check the network and the firewall between the raft addresses, in both directions. The node's log names the peers."
      - alert: KmsDiskSlow
        expr: avg_over_time(kms_disk_latency_seconds[2m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The data disk or the audit disk of {{ $labels.instance }} is slow or hangs."
          runbook: "Check the disk and the kernel's log. If the disk is failing, replace it and run `kmsctl recover`: docs/runbooks/recover.md."
      - alert: KmsRotationWaiting
        expr: max by (region) (kms_rotation_waiting) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A key rotation in {{ $labels.region }} is waiting for an operator or a node."
          runbook: "`kmsctl status` names what it is waiting for. Callers are not affected: docs/operations/rotation.md."
      - alert: KmsVersionsDiffer
        expr: >-
          count by (region) (count by (region, version, commit) (kms_build_info)) > 1
          or max by (region) (kms_newest_feature_level) != min by (region) (kms_newest_feature_level)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.region }} run different versions."
          runbook: "Finish the rolling upgrade: docs/operations/upgrades.md."
      - alert: KmsSnapshotDamaged
        expr: kms_snapshot_damaged == 1 or increase(kms_snapshot_failures_total[1h]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "The snapshot of {{ $labels.instance }} is unreadable, or was in the last hour."
          runbook: "Do not restart the node while `kmsctl status` reports it. Then check the disk: docs/operations/monitoring.md."
      - alert: KmsSnapshotFailing
        expr: kms_snapshot_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps failing to write a snapshot, so its log grows."
          runbook: "`kmsctl status` names the cause: docs/operations/monitoring.md."
      - alert: KmsRestartPending
        expr: kms_config_unloaded_sections > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs with other settings than its kmsd.toml has."
          runbook: "Check the new settings, and restart the node: docs/operations/changes.md."
      - alert: KmsRestartWouldFail
        expr: kms_restart_problems > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The files on {{ $labels.instance }} would prevent a restart."
          runbook: "Do not restart the node. `kmsctl status` names the file: docs/operations/monitoring.md."
      - alert: KmsRevocationMissing
        expr: kms_revoked_serial_numbers{listener!="raft"} < on (job, listener) group_left max by (job, listener) (kms_revoked_serial_numbers)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A node of {{ $labels.region }} accepts {{ $labels.listener }} certificates that other nodes reject."
          runbook: "Send the revocation lists again: docs/operations/certificates.md."
      - alert: KmsApprovalsDiffer
        expr: min by (job, region) (kms_approvals_required) == 0 and on (job) kms_approvals_required == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Two-person approval is off on a node of {{ $labels.region }}, but other nodes require it."
          runbook: "Set admin.approvals on every node: docs/operations/operators.md."
      - alert: KmsCallsFail
        expr: sum by (region, instance) (increase(kms_operations_total{outcome=~"timeout|unavailable|unknown|internal"}[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Requests to {{ $labels.instance }} of {{ $labels.region }} are failing with server errors."
          runbook: "The node's log lists the requests. After `unknown` or `timeout`, a change may have been applied: retry it with the same request id."
      - alert: KmsCallsThrottled
        expr: sum by (region, instance) (increase(kms_operations_total{outcome="throttled"}[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} is throttling requests."
          runbook: "Find the caller whose load has grown, or give the nodes more CPUs. The usual cause is generating RSA keys in bulk."
      - alert: KmsPeerRegionBehind
        expr: kms_replication_outbox_rows > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is not acknowledging changes from {{ $labels.region }}."
          runbook: "`kmsctl -c {{ $labels.region }} replication status` shows the reason. Until it is fixed, keys with a replica there cannot rotate."
      - alert: KmsPeerRegionSilent
        expr: min by (region, peer) (kms_peer_region_silent_seconds) > 60
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} has not reached {{ $labels.peer }} for {{ $value | humanizeDuration }}."
          runbook: "Encrypt and Decrypt still work in {{ $labels.region }}, but keys whose primary is in {{ $labels.peer }} cannot be changed. `kmsctl status` shows whether and how to fail over: docs/runbooks/recover.md."
      - alert: KmsCouncilMissing
        expr: max by (region) (kms_council_resolution) == 0 and max by (region) (kms_peer_regions) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} is paired with other regions, but is in no council, so it cannot fail over."
          runbook: "Run `kmsctl council form`, or `kmsctl council admit {{ $labels.region }}` if a council exists: docs/concepts/failover.md."
      - alert: KmsRegionFailedOver
        expr: max by (region) (kms_lost_regions) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A peer of {{ $labels.region }} was failed over and has not returned."
          runbook: "Start the lost region, empty if its disks are gone, and run `kmsctl recover`: docs/runbooks/recover.md."
      - alert: KmsAutomaticStep
        expr: sum by (region, step) (increase(kms_automatic_steps_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} has carried out an automatic {{ $labels.step }}."
          runbook: "`kmsctl status` shows what is left to do: docs/runbooks/recover.md."
      - alert: KmsFailoverPaused
        expr: max by (region) (kms_failover_paused) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Automatic failover is suspended, or waits for a failback from {{ $labels.region }}."
          runbook: "`kmsctl status` says for how long, or what blocks the failback: docs/concepts/failover.md."
      - alert: KmsSplitBrain
        expr: max by (region) (kms_split_brain_peers) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Split brain: {{ $labels.region }} and another region can both act as primary for the same keys."
          runbook: "`kmsctl status` prints the `disaster settle` command that resolves it: docs/runbooks/break-glass.md."
      - alert: KmsKeyStoreUnavailable
        expr: kms_key_stores_unavailable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} cannot use the keys of {{ $value }} custom key stores."
          runbook: "`kmsctl key-stores status` shows the cause: docs/guides/hsm-key-stores.md, docs/guides/external-key-stores.md."
      - alert: KmsHsmDown
        expr: kms_hsm_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "HSM {{ $labels.member }} is out of service for {{ $labels.instance }} of {{ $labels.region }}."
          runbook: "`kmsctl key-stores status` shows the cause. CreateKey needs two HSMs: docs/guides/hsm-key-stores.md."
      - alert: KmsHsmKeyNearLimit
        expr: kms_hsm_keys_near_limit > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "An HSM key in {{ $labels.region }} has used half of its 2^32 encryptions, and still encrypts."
          runbook: "`kmsctl status` names the key. Its account must switch to a new one: docs/guides/hsm-key-stores.md."
      - alert: KmsKeysWithoutPrimary
        expr: max by (region) (kms_keys_without_primary) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Keys in {{ $labels.region }} have no primary after a failover (count: {{ $value }})."
          runbook: "`kmsctl disaster failover --lost REGION --dry-run --keys` lists them. Cancel the deletion of a copy, or import its key material: docs/operations/recovery-steps.md."
      - alert: KmsKmipObjectProblems
        expr: max by (region) (kms_kmip_objects_with_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "KMIP objects in {{ $labels.region }} are unconfirmed, lack a copy or share a name (count: {{ $value }})."
          runbook: "`kmsctl kmip list --problems` lists them: docs/operations/kmip.md."
      - alert: KmsSettingsDisputed
        expr: max by (region) (kms_disputed_resources) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Resources in {{ $labels.region }} have disputed settings, which can deny calls (count: {{ $value }})."
          runbook: "`kmsctl -c {{ $labels.region }} disaster review` shows both values: docs/runbooks/recover.md."
      - alert: KmsChangesUndone
        expr: max by (region) (kms_undone_changes) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A failover rolled back changes that {{ $labels.region }} had made to keys (count: {{ $value }})."
          runbook: "`kmsctl -c {{ $labels.region }} disaster review` lists them. Resolve them with `disaster adopt` or `disaster discard`: docs/operations/recovery-steps.md."
      - alert: KmsRevocationsLost
        expr: max by (region) (kms_lost_revocations) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A restore of {{ $labels.region }} has undone revocations (count: {{ $value }})."
          runbook: "`kmsctl -c {{ $labels.region }} disaster revocations list` shows them. `kmsctl recover` applies them: docs/runbooks/recover.md."
      - alert: KmsRegionFenced
        expr: max by (region) (kms_region_fenced) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} is fenced after a restore or rollback, and rejects all cryptographic requests."
          runbook: "`kmsctl recover` takes the remaining steps: docs/runbooks/recover.md."
      # The limit is two backup intervals, or two days in a region that exports no interval.
      - alert: KmsBackupOld
        expr: >-
          (min by (region) (kms_backup_age_seconds) < +Inf)
          > (2 * max by (region) (kms_backup_interval_seconds) or 2 * 86400 * group by (region) (kms_backup_age_seconds))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The newest backup of {{ $labels.region }} is {{ $value | humanizeDuration }} old."
          runbook: "The leader's log gives the reason, such as a full disk or a missing folder: docs/operations/backups.md."
      - alert: KmsBackupCheckFailing
        expr: max by (region, cause) (kms_backup_check_failing) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A check of the backup store of {{ $labels.region }} reports {{ $labels.cause }}."
          runbook: "A restore may fail or lack keys. `kmsctl status` gives the next command: docs/operations/backups.md."
      - alert: KmsRestoreUnproved
        expr: min by (region) (kms_backup_proof_age_seconds) > 2 * max by (region) (kms_backup_rehearsal_interval_seconds)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.region }} has recently proved that its backups restore."
          runbook: "`kmsctl status` gives the reason: docs/operations/backups.md."
      - alert: KmsBackupBehind
        expr: max by (region) (kms_backup_lag_seconds < +Inf) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The backup store of {{ $labels.region }} lacks the changes of up to {{ $value | humanizeDuration }}."
          runbook: "They would be lost with the region's disks. `kmsctl status` gives the reason: docs/operations/backups.md."
      - alert: KmsKeysAwaitBackup
        expr: >-
          min by (region) (kms_backup_waiting_materials) > 0
          unless max by (region) (changes(kms_backup_covered_index[1m])) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "New keys in {{ $labels.region }} cannot be used, because the backup store lacks their material."
          runbook: "Existing keys work. `kmsctl status` gives the reason: docs/operations/backups.md."
      - alert: KmsObjectStoreFailing
        expr: kms_object_store_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} in {{ $labels.region }} cannot use its object store for {{ $labels.purpose }}."
          runbook: "Existing keys are not affected. `kmsctl status` gives the reason: docs/operations/object-storage.md."
      - alert: KmsBackupsNotConfigured
        expr: count by (region) (kms_region_fenced) unless count by (region) (kms_backup_age_seconds or kms_region_witness == 1)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.region }} is configured to write backups."
          runbook: "Add a [backup] section to the configuration of every node: docs/operations/backups.md. Silence this alert if you schedule `kmsctl backup create` yourself."
      - alert: KmsBackupMissing
        expr: min by (region) (kms_backup_age_seconds) == +Inf
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.region }} finds a backup in its backup folder or bucket."
          runbook: "Check that the folder is mounted, and read the leader's log for the reason: docs/operations/backups.md."
      - alert: KmsConnectionsRefused
        expr: sum by (region, instance, listener) (increase(kms_connections_refused_total{reason="identity"}[10m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.listener }} listener of {{ $labels.instance }} is rejecting client certificates."
          runbook: "The node's log gives the client's address and the reason: the certificate has expired, or belongs to another CA, cluster or listener."
      - alert: KmsRevocationsUnchecked
        expr: max by (region) (kms_partners_unchecked) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} and its stand-in partner may not know of each other's revocations."
          runbook: "Run `kmsctl status`, and bring back the partner or another region: docs/guides/one-endpoint.md."
      - alert: KmsStandInIncomplete
        expr: max by (region) (kms_stand_in_incomplete) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A switch between {{ $labels.region }} and its stand-in partner may undo revocations."
          runbook: "`kmsctl status` names the partner or the load balancer's fault: docs/guides/one-endpoint.md."
      - alert: KmsBalancerSilent
        expr: max by (region) (kms_balancer_silent) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Every load balancer has stopped checking a node of {{ $labels.region }}."
          runbook: "Start the balancers, and check that they reach the probes: docs/operations/load-balancer.md."
      - alert: KmsProtectionIncomplete
        expr: max by (region) (kms_protection_incomplete) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Keys of a protected account may stop working in an outage of {{ $labels.region }}."
          runbook: "`kmsctl status` gives the reason: docs/guides/protected-accounts.md."
      - alert: KmsMigrationImpaired
        expr: max by (region) (kms_migration_impaired) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Callers in {{ $labels.region }} may be unable to decrypt data from the previous KMS."
          runbook: "`kmsctl status` gives the reason: docs/guides/migration.md."
      - alert: KmsIdentityLimitNear
        expr: max by (region, kind) (kms_identity_rows_used_ratio) >= 0.8
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} has used 80 % of the {{ $labels.kind }} that it can ever have."
          runbook: "Deleted ones count too. `kmsctl status` gives the numbers: docs/operations/monitoring.md."
      - alert: KmsStandingIn
        expr: max by (region) (kms_standing_in) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.region }} is serving the callers of another region, who cannot use unprotected keys."
          runbook: "Run `kmsctl status`. If no region is down, check the load balancer: docs/guides/one-endpoint.md."
      - alert: KmsSignaturesRefused
        expr: sum by (region, instance) (increase(kms_http_refused_total{reason="signature"}[10m])) > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} is rejecting the signatures of AWS clients."
          runbook: "Look for a wrong or deleted access key, a client that signs for another region, or a clock that is more than five minutes off."
      - alert: KmsCertificateExpires
        expr: kms_certificate_expires_timestamp_seconds - time() < 30 * 86400 or kms_ca_expires_timestamp_seconds - time() < 30 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the {{ $labels.listener }} listener of {{ $labels.instance }}, or its CA, has expired or expires within 30 days."
          runbook: "Run `kmsctl status` to see which, and renew it. No restart is needed: docs/operations/certificates.md."
      - alert: KmsCertificateRevoked
        expr: kms_certificate_revoked == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.listener }} listener of {{ $labels.instance }} uses a revoked certificate."
          runbook: "Run `kmsctl setup` in the current output folder, and install the node's files: docs/operations/certificates.md."
      - alert: KmsKeyMaterialExpires
        expr: min by (region) (kms_key_material_expires_timestamp_seconds) - time() < 14 * 86400
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "Imported key material in {{ $labels.region }} expires within two weeks, or is missing while callers need it."
          runbook: "`kmsctl status` names the keys. Have their owners import the material again: docs/operations/monitoring.md."
      - alert: KmsDeletingNeededKey
        expr: sum by (region) (kms_pending_deletion_calls_total and kms_pending_deletion_needed_keys > 0)
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "Callers in {{ $labels.region }} may still need a key that is pending deletion."
          runbook: "`kmsctl status` names the keys. Find the callers, or have the deletion cancelled: docs/operations/monitoring.md."
      - alert: KmsXksCertificateExpires
        expr: min by (region, store) (kms_xks_certificate_expires_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the proxy of key store {{ $labels.store }} expires within two weeks."
          runbook: "Have the proxy's owner renew it. Once it expires, the key store's keys cannot be used: docs/guides/external-key-stores.md."
      - alert: KmsLogStalled
        expr: kms_raft_stalled == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The log entries of {{ $labels.instance }} do not reach nodes that respond."
          runbook: "Run kmsctl status. Check the MTU and the bandwidth of the links between the nodes, and their disks."
      - alert: KmsLogTimeStopped
        expr: kms_log_time_offset_seconds < -3600 or kms_log_time_offset_seconds > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The log time of {{ $labels.instance }} is {{ $value }} s off its region's clocks."
          runbook: "Check the clocks now. After an hour, the region deletes whatever is due by them: docs/operations/monitoring.md."
      - alert: KmsClockOff
        expr: abs(kms_clock_offset_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off its region's time."
          runbook: "Synchronize the machine's clock with NTP. Until then, the node uses the region's time."
      - alert: KmsRegionClockOff
        expr: min by (region, peer) (abs(kms_peer_region_clock_offset_seconds)) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.region }} and {{ $labels.peer }} differ by {{ $value | humanizeDuration }}."
          runbook: "Most clocks in one of the two regions are wrong. Check NTP on their nodes."
      - alert: KmsDiskFills
        expr: kms_disk_free_bytes < 2e9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The data disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B free."
          runbook: "Free or add space before changes are rejected: docs/operations/monitoring.md."
      - alert: KmsDiskFull
        expr: kms_disk_changes_refused == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "The data disk of {{ $labels.instance }} of {{ $labels.region }} is full, so the node accepts no changes except revocations."
          runbook: "Free or add space. Encrypt and Decrypt still work, and the node recovers automatically: docs/operations/monitoring.md."
      - alert: KmsLogLinesLost
        expr: increase(kms_log_lines_lost_total[10m]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} has dropped log lines, because its standard output is read too slowly."
          runbook: "Check the log collector. Requests are not affected."
      - alert: KmsAuditDiskFills
        expr: >-
          kms_audit_free_bytes < 2e9
          or (kms_audit_free_bytes and predict_linear(kms_audit_free_bytes[30m], 6 * 3600) < 0 and kms_audit_free_bytes offset 15m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The audit disk of {{ $labels.instance }} of {{ $labels.region }} has {{ $value | humanize1024 }}B free, which lasts for less than two million requests, or less than six hours at this rate."
          runbook: "Add space, or lower the retention under `[audit]`. When the disk is full, the node rejects all requests: docs/operations/audit.md."
      - alert: KmsAuditRemovesEarly
        expr: increase(kms_audit_removed_early_total[1d]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "The audit trail of {{ $labels.instance }} of {{ $labels.region }} has reached its size limit, and deletes records younger than `keep_days`."
          runbook: "Run `kmsctl audit export` now. Then raise `size_max_mib`, or export more often: docs/operations/audit.md."
      - alert: KmsAuditArchiveIncomplete
        expr: increase(kms_audit_archive_lost_records_total[1d]) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "The audit trail of {{ $labels.instance }} of {{ $labels.region }} has reached its size limit, and has deleted records that were not archived."
          runbook: "`kmsctl status` shows why the uploads fail. Repair that, or raise `size_max_mib`: docs/operations/audit.md."
      - alert: KmsAuditFilesDamaged
        expr: increase(kms_audit_files_damaged_total[1d]) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "Audit files of {{ $labels.instance }} of {{ $labels.region }} were deleted, replaced or truncated."
          runbook: "`kmsctl audit verify` lists the missing records. Find what changed the files, such as log rotation: docs/operations/audit.md."
      - alert: KmsAuditRefusesCalls
        expr: kms_audit_refuses_calls == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.region }} is rejecting all requests, because it cannot write its audit trail."
          runbook: "`kmsctl status` shows the reason. Free space on the audit disk, or replace it. The node recovers automatically."
