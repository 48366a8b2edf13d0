//! The kinds of problem, each with its stable code, its metric, its alert and its page in the manual.

use serde::{Serialize, Serializer};

macro_rules! catalog {
    ($($(#[$doc:meta])+ $kind:ident = $code:literal, $metric:literal, $alert:literal, $page:literal;)+) => {
        /// A kind of problem. Reports list problems of equal severity in this order, so causes precede their
        /// consequences. It is serialized as its [`code`](Self::code).
        #[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
        pub enum ProblemKind {
            $($(#[$doc])+ $kind,)+
        }

        impl ProblemKind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// The identifier that scripts match on. It never changes.
            pub const fn code(self) -> &'static str {
                match self { $(Self::$kind => $code,)+ }
            }

            /// The Prometheus metric that shows the problem.
            pub const fn metric(self) -> &'static str {
                match self { $(Self::$kind => $metric,)+ }
            }

            /// The rule in `docs/alerts.yml` that fires for the problem.
            pub const fn alert(self) -> &'static str {
                match self { $(Self::$kind => $alert,)+ }
            }

            /// The page of the manual that explains what to do, relative to the root of the repository.
            pub const fn runbook(self) -> &'static str {
                match self { $(Self::$kind => concat!("docs/", $page, ".md"),)+ }
            }
        }
    };
}

catalog! {
    /// Two regions both act as primary after a break-glass failover.
    SplitBrain = "split_brain", "kms_split_brain_peers", "KmsSplitBrain", "runbooks/break-glass";
    /// A region or a node is too old for this release, or the observer is older than a node.
    UpgradeRequired = "upgrade_required", "kms_newest_feature_level", "KmsVersionsDiffer", "operations/upgrades";
    /// The certificate of a listener, a CA or a person has expired or expires soon.
    CertificateExpiry = "certificate_expiry",
        "kms_certificate_expires_timestamp_seconds", "KmsCertificateExpires", "operations/certificates";
    /// A node uses a certificate that it knows to be revoked.
    CertificateRevoked = "certificate_revoked",
        "kms_certificate_revoked", "KmsCertificateRevoked", "operations/certificates";
    /// Neither the observer nor any peer that was queried reaches the region.
    RegionUnreachable = "region_unreachable",
        "kms_peer_region_silent_seconds", "KmsPeerRegionSilent", "runbooks/recover";
    /// A node is waiting for a seal to open.
    NodeSealed = "node_sealed", "kms_sealed", "KmsNodeSealed", "runbooks/sealed-node";
    /// Some nodes respond, but none of them is in contact with a majority.
    NoQuorum = "no_quorum", "kms_raft_leads", "KmsRegionLeaderless", "runbooks/recover";
    /// The nodes that respond have empty data folders.
    NotBootstrapped = "not_bootstrapped", "kms_serving", "KmsRegionDown", "operations/setup";
    /// A restore has undone revocations that no operator has applied or discarded yet.
    LostRevocations = "lost_revocations", "kms_lost_revocations", "KmsRevocationsLost", "runbooks/recover";
    /// The region was restored or rolled back, and may not use its keys yet.
    Fenced = "fenced", "kms_region_fenced", "KmsRegionFenced", "runbooks/recover";
    /// A context has no usable operator certificate, or a certificate was rejected.
    AccessDenied = "access_denied",
        "kms_connections_refused_total", "KmsConnectionsRefused", "operations/certificates";
    /// The observer cannot reach the region, but a peer can.
    UnreachableFromHere = "unreachable_from_here", "up", "KmsNodeDown", "operations/monitoring";
    /// The region is up, but a peer cannot replicate to it.
    PeerLinkDown = "peer_link_down",
        "kms_peer_region_silent_seconds", "KmsPeerRegionSilent", "operations/monitoring";
    /// The council has declared the region lost, and it has not returned.
    FailedOver = "failed_over", "kms_lost_regions", "KmsRegionFailedOver", "runbooks/recover";
    /// Automatic failover is suspended, or waits for the failback after the last one.
    FailoverPaused = "failover_paused", "kms_failover_paused", "KmsFailoverPaused", "concepts/failover";
    /// A stand-in partner may have revocations that the region lacks.
    RevocationsUnchecked = "revocations_unchecked",
        "kms_partners_unchecked", "KmsRevocationsUnchecked", "guides/one-endpoint";
    /// A node, a stand-in partner or a load balancer is not set up to keep revocations in force.
    StandInIncomplete = "stand_in_incomplete",
        "kms_stand_in_incomplete", "KmsStandInIncomplete", "guides/one-endpoint";
    /// Load balancers have stopped checking a node.
    BalancerSilent = "balancer_silent", "kms_balancer_silent", "KmsBalancerSilent", "operations/load-balancer";
    /// A protected account or a witness is not as configured.
    ProtectionIncomplete = "protection_incomplete",
        "kms_protection_incomplete", "KmsProtectionIncomplete", "guides/protected-accounts";
    /// Old ciphertexts cannot be read on some node, or replicas of adopted keys lack their settings.
    MigrationImpaired = "migration_impaired", "kms_migration_impaired", "KmsMigrationImpaired", "guides/migration";
    /// The region serves requests that are signed for another region.
    StandingIn = "standing_in", "kms_standing_in", "KmsStandingIn", "guides/one-endpoint";
    /// A node cannot write its audit trail.
    AuditFailing = "audit_failing", "kms_audit_refuses_calls", "KmsAuditRefusesCalls", "operations/audit";
    /// A node's data disk has only its reserved space left.
    DiskFull = "disk_full", "kms_disk_changes_refused", "KmsDiskFull", "operations/monitoring";
    /// A node cannot read its snapshot, and has not replaced it yet.
    SnapshotDamaged = "snapshot_damaged", "kms_snapshot_damaged", "KmsSnapshotDamaged", "operations/monitoring";
    /// A node keeps failing to write a snapshot.
    SnapshotFailing = "snapshot_failing", "kms_snapshot_failing", "KmsSnapshotFailing", "operations/monitoring";
    /// The leader's entries do not reach nodes that respond.
    LogStalled = "log_stalled", "kms_raft_stalled", "KmsLogStalled", "operations/monitoring";
    /// A node of a region that has quorum does not respond.
    NodeDown = "node_down", "up", "KmsNodeDown", "runbooks/recover";
    /// A running node's files would not start it again.
    RestartWouldFail = "restart_would_fail", "kms_restart_problems", "KmsRestartWouldFail", "operations/monitoring";
    /// A region is not as the topology file declares.
    TopologyDiffers = "topology_differs", "kms_config_unloaded_sections", "KmsRestartPending", "operations/changes";
    /// A node responds to operators, but rejects callers.
    NodeNotServing = "node_not_serving", "kms_serving", "KmsNodeNotServing", "runbooks/recover";
    /// A custom key store has failed, or a node reaches none of its HSMs, or not its proxy.
    KeyStoreUnavailable = "key_store_unavailable",
        "kms_key_stores_unavailable", "KmsKeyStoreUnavailable", "guides/hsm-key-stores";
    /// An HSM of a connected key store is out of service.
    HsmDown = "hsm_down", "kms_hsm_up", "KmsHsmDown", "guides/hsm-key-stores";
    /// An HSM key that still encrypts has used half of its encryptions.
    HsmKeyNearLimit = "hsm_key_near_limit",
        "kms_hsm_keys_near_limit", "KmsHsmKeyNearLimit", "guides/hsm-key-stores";
    /// Imported material expires within 14 days, or is missing while callers need it.
    KeyMaterialExpires = "key_material_expires",
        "kms_key_material_expires_timestamp_seconds", "KmsKeyMaterialExpires", "operations/monitoring";
    /// A key is pending deletion, but was used shortly before, or has refused an authorized cryptographic call.
    DeletingNeededKey = "deleting_needed_key",
        "kms_pending_deletion_calls_total", "KmsDeletingNeededKey", "operations/monitoring";
    /// After a failover, no copy of some keys could become primary.
    KeysWithoutPrimary = "keys_without_primary",
        "kms_keys_without_primary", "KmsKeysWithoutPrimary", "runbooks/recover";
    /// A returning region had other values for some settings, and nobody has chosen yet.
    SettingsDisputed = "settings_disputed",
        "kms_disputed_resources", "KmsSettingsDisputed", "runbooks/recover";
    /// A failover rolled back changes that no operator has reviewed yet.
    RolledBackChanges = "rolled_back_changes",
        "kms_undone_changes", "KmsChangesUndone", "runbooks/recover";
    /// A peer that is up has not acknowledged changes.
    ReplicationLag = "replication_lag",
        "kms_replication_outbox_rows", "KmsPeerRegionBehind", "operations/monitoring";
    /// A new KMIP object has waited two minutes for other regions or the backup store.
    KmipUnconfirmed = "kmip_unconfirmed",
        "kms_kmip_objects_with_problems", "KmsKmipObjectProblems", "operations/kmip";
    /// A region lacks its copy of a KMIP object, and none is requested.
    KmipCopyMissing = "kmip_copy_missing",
        "kms_kmip_objects_with_problems", "KmsKmipObjectProblems", "operations/kmip";
    /// A KMIP object has fewer copies than others of its scope, so searches there need its region.
    KmipTooFewCopies = "kmip_too_few_copies",
        "kms_kmip_objects_with_problems", "KmsKmipObjectProblems", "operations/kmip";
    /// Several KMIP objects of a scope have the same name.
    KmipDuplicateName = "kmip_duplicate_name",
        "kms_kmip_objects_with_problems", "KmsKmipObjectProblems", "operations/kmip";
    /// Regions are paired, but have no council.
    NoCouncil = "no_council", "kms_council_resolution", "KmsCouncilMissing", "concepts/failover";
    /// The region has used 80 % of the accounts, access keys or IAM resources that it can ever have.
    IdentityLimitNear = "identity_limit_near",
        "kms_identity_rows_used_ratio", "KmsIdentityLimitNear", "operations/monitoring";
    /// A node's data disk is nearly full.
    DiskLow = "disk_low", "kms_disk_free_bytes", "KmsDiskFills", "operations/monitoring";
    /// The disk of a node's audit trail is nearly full.
    AuditDiskLow = "audit_disk_low", "kms_audit_free_bytes", "KmsAuditDiskFills", "operations/audit";
    /// Files of an audit trail were deleted, replaced or truncated.
    AuditDamaged = "audit_damaged",
        "kms_audit_files_damaged_total", "KmsAuditFilesDamaged", "operations/audit";
    /// A seal of a running node does not open.
    SealFailing = "seal_failing", "kms_seals_failing", "KmsSealFailing", "runbooks/sealed-node";
    /// A restore has left a seal on a node although it was removed, or may have been.
    SealReinstated = "seal_reinstated", "kms_seals_reinstated", "KmsSealReinstated", "operations/seals";
    /// Every seal of a node depends on an HSM or a KMS.
    NoRecoverySeal = "no_recovery_seal", "kms_seals_self_contained", "KmsNoRecoverySeal", "operations/seals";
    /// A seal has never opened on a node.
    SealUntested = "seal_untested", "kms_seals_untested", "KmsSealUntested", "operations/seals";
    /// The nodes of a region have different seals.
    SealsDiffer = "seals_differ", "kms_seals", "KmsSealsDiffer", "operations/seals";
    /// A node cannot use the bucket of its backups, or its audit archive.
    ObjectStoreFailing = "object_store_failing",
        "kms_object_store_failing", "KmsObjectStoreFailing", "operations/object-storage";
    /// The configured backup store is not the one that the region has adopted.
    BackupStoreUnknown = "backup_store_unknown",
        "kms_backup_check_failing", "KmsBackupCheckFailing", "operations/backups";
    /// The backup store has changes that the region lacks, or another owner.
    BackupStoreConflict = "backup_store_conflict",
        "kms_backup_check_failing", "KmsBackupCheckFailing", "operations/backups";
    /// The nodes do not share their backup store, or the only node has it on its data disk.
    BackupStoreLocal = "backup_store_local",
        "kms_backup_check_failing", "KmsBackupCheckFailing", "operations/backups";
    /// A file that a restore needs is damaged, and no full backup has replaced it yet.
    BackupDamaged = "backup_damaged", "kms_backup_check_failing", "KmsBackupCheckFailing", "operations/backups";
    /// The last rehearsal of a restore failed, or none has succeeded for two intervals.
    RestoreUnproved = "restore_unproved",
        "kms_backup_proof_age_seconds", "KmsRestoreUnproved", "operations/backups";
    /// No node is configured to write backups.
    BackupNotConfigured = "backup_not_configured",
        "kms_backup_age_seconds", "KmsBackupsNotConfigured", "operations/backups";
    /// The backup folders contain no backup.
    BackupMissing = "backup_missing", "kms_backup_age_seconds", "KmsBackupMissing", "operations/backups";
    /// The newest backup is older than two backup intervals.
    BackupOld = "backup_old", "kms_backup_age_seconds", "KmsBackupOld", "operations/backups";
    /// The archived log lacks a change that is over a minute old.
    BackupBehind = "backup_behind", "kms_backup_lag_seconds", "KmsBackupBehind", "operations/backups";
    /// New key material cannot be used, because the backup store lacks it.
    KeysAwaitBackup = "keys_await_backup",
        "kms_backup_waiting_materials", "KmsKeysAwaitBackup", "operations/backups";
    /// Log time is held after a jump of the clocks, or is ahead of them.
    LogTimeStopped = "log_time_stopped", "kms_log_time_offset_seconds", "KmsLogTimeStopped", "operations/monitoring";
    /// A node's clock differs from those of the other nodes in its region.
    ClockSkew = "clock_skew", "kms_clock_offset_seconds", "KmsClockOff", "operations/monitoring";
    /// The clocks of two regions differ.
    RegionClockSkew = "region_clock_skew",
        "kms_peer_region_clock_offset_seconds", "KmsRegionClockOff", "operations/monitoring";
    /// The nodes of a region run different versions.
    VersionSkew = "version_skew", "kms_newest_feature_level", "KmsVersionsDiffer", "operations/upgrades";
    /// A node accepts certificates that another one knows to be revoked.
    RevocationMissing = "revocation_missing",
        "kms_revoked_serial_numbers", "KmsRevocationMissing", "operations/certificates";
    /// Some nodes of the cluster require two-person approval, and others do not.
    ApprovalsDiffer = "approvals_differ", "kms_approvals_required", "KmsApprovalsDiffer", "operations/operators";
    /// A rotation of the root key or the wrapping key, or a destruction, has not finished.
    RotationWaiting = "rotation_waiting", "kms_rotation_waiting", "KmsRotationWaiting", "operations/rotation";
}

impl ProblemKind {
    /// Whether the problem also disrupts the other regions of the cluster.
    pub const fn affects_peers(self) -> bool {
        matches!(
            self,
            Self::SplitBrain
                | Self::UpgradeRequired
                | Self::RegionUnreachable
                | Self::NoQuorum
                | Self::NotBootstrapped
                | Self::Fenced
                | Self::PeerLinkDown
                | Self::FailedOver
                | Self::NoCouncil
        )
    }
}

impl Serialize for ProblemKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}
