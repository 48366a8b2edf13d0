//! Each alert of docs/alerts.yml fires under its condition, and none fires for healthy regions.

use super::prometheus::{Prometheus, SYNTHETIC_REGION, alert_names, binaries};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key};
use kms_harness::certificates::Subject;
use kms_harness::client::Credentials;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::faults::move_clock;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::restore::keep_backups;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::ListKeysRequest;
use kms_proto::kms::v1::kms_client::KmsClient;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";

/// Synthetic metrics for the alerts whose conditions take too long to produce here. `COUNT` stands for a
/// growing number.
const SYNTHETIC: &[(&str, &str)] = &[
    (
        "KmsNodeBehind",
        "kms_raft_applied_index{node=\"a\"} 5000\nkms_raft_applied_index{node=\"b\"} 10\n",
    ),
    (
        "KmsCallsThrottled",
        "kms_operations_total{operation=\"Encrypt\",outcome=\"throttled\"} COUNT\n",
    ),
    (
        "KmsPeerRegionSilent",
        "kms_peer_region_silent_seconds{peer=\"eu-west-1\"} 61\n",
    ),
    (
        "KmsCertificateRevoked",
        "kms_certificate_revoked{listener=\"raft\"} 1\n",
    ),
    ("KmsSplitBrain", "kms_split_brain_peers 1\n"),
    ("KmsRegionFailedOver", "kms_lost_regions 1\n"),
    (
        "KmsCouncilMissing",
        "kms_council_resolution 0\nkms_peer_regions 2\n",
    ),
    (
        "KmsRegionClockOff",
        "kms_peer_region_clock_offset_seconds{peer=\"eu-west-1\"} -6\n",
    ),
    (
        "KmsVersionsDiffer",
        "kms_newest_feature_level{node=\"a\"} 11\nkms_newest_feature_level{node=\"b\"} 12\n",
    ),
    ("KmsKeyStoreUnavailable", "kms_key_stores_unavailable 1\n"),
    ("KmsHsmKeyNearLimit", "kms_hsm_keys_near_limit 1\n"),
    (
        "KmsKeyMaterialExpires",
        "kms_key_material_expires_timestamp_seconds 1\n",
    ),
    (
        "KmsDeletingNeededKey",
        "kms_pending_deletion_calls_total 3\nkms_pending_deletion_needed_keys 1\n",
    ),
    ("KmsNodeSealed", "kms_sealed{node=\"s\"} 1\n"),
    (
        "KmsSealFailing",
        "kms_sealed{node=\"a\"} 0\nkms_seals_failing{node=\"a\"} 1\n",
    ),
    (
        "KmsNoRecoverySeal",
        "kms_seals{node=\"a\"} 2\nkms_seals_self_contained{node=\"a\"} 0\n",
    ),
    ("KmsSealReinstated", "kms_seals_reinstated{node=\"a\"} 1\n"),
    ("KmsSealUntested", "kms_seals_untested{node=\"a\"} 1\n"),
    (
        "KmsSealsDiffer",
        "kms_sealed{node=\"b\"} 0\nkms_seals{node=\"b\"} 1\n",
    ),
    (
        "KmsRevocationMissing",
        "kms_revoked_serial_numbers{listener=\"x\",node=\"a\"} 0\nkms_revoked_serial_numbers{listener=\"x\",node=\"b\"} 1\n",
    ),
    ("KmsSnapshotDamaged", "kms_snapshot_damaged 1\n"),
    ("KmsSnapshotFailing", "kms_snapshot_failing 1\n"),
    ("KmsRestartPending", "kms_config_unloaded_sections 1\n"),
    ("KmsRestartWouldFail", "kms_restart_problems 1\n"),
    ("KmsRotationWaiting", "kms_rotation_waiting 1\n"),
    (
        "KmsApprovalsDiffer",
        "kms_approvals_required{node=\"a\"} 0\nkms_approvals_required{node=\"b\"} 1\n",
    ),
    ("KmsKeysWithoutPrimary", "kms_keys_without_primary 2\n"),
    ("KmsKmipObjectProblems", "kms_kmip_objects_with_problems 2\n"),
    ("KmsRevocationsLost", "kms_lost_revocations 2\n"),
    ("KmsSettingsDisputed", "kms_disputed_resources 2\n"),
    ("KmsChangesUndone", "kms_undone_changes 2\n"),
    ("KmsBackupBehind", "kms_backup_lag_seconds 300\n"),
    ("KmsKeysAwaitBackup", "kms_backup_waiting_materials 2\n"),
    (
        "KmsBackupCheckFailing",
        "kms_backup_check_failing{cause=\"damaged\"} 1\n",
    ),
    (
        "KmsRestoreUnproved",
        "kms_backup_proof_age_seconds 8000\nkms_backup_rehearsal_interval_seconds 3600\n",
    ),
    ("KmsBackupOld", "kms_backup_age_seconds 200000\n"),
    ("KmsLogStalled", "kms_raft_stalled 1\n"),
    ("KmsLogTimeStopped", "kms_log_time_offset_seconds -7200\n"),
    ("KmsRevocationsUnchecked", "kms_partners_unchecked 1\n"),
    (
        "KmsIdentityLimitNear",
        "kms_identity_rows_used_ratio{kind=\"access_keys\"} 0.8\n",
    ),
    ("KmsMigrationImpaired", "kms_migration_impaired 1\n"),
    ("KmsProtectionIncomplete", "kms_protection_incomplete 1\n"),
    ("KmsStandInIncomplete", "kms_stand_in_incomplete 1\n"),
    (
        "KmsAutomaticStep",
        "kms_automatic_steps_total{step=\"failover\"} COUNT\n",
    ),
    ("KmsFailoverPaused", "kms_failover_paused 1\n"),
    ("KmsBalancerSilent", "kms_balancer_silent 1\n"),
    ("KmsStandingIn", "kms_standing_in 1\n"),
    ("KmsRegionFenced", "kms_region_fenced 1\n"),
    ("KmsDiskFills", "kms_disk_free_bytes 1000000\n"),
    ("KmsDiskSlow", "kms_disk_latency_seconds 2\n"),
    ("KmsMembersUnreachable", "kms_raft_unreachable_members 1\n"),
    ("KmsDiskFull", "kms_disk_changes_refused 1\n"),
    ("KmsLogLinesLost", "kms_log_lines_lost_total COUNT\n"),
    ("KmsAuditDiskFills", "kms_audit_free_bytes 1000000\n"),
    ("KmsAuditRemovesEarly", "kms_audit_removed_early_total COUNT\n"),
    ("KmsAuditFilesDamaged", "kms_audit_files_damaged_total COUNT\n"),
    ("KmsAuditRefusesCalls", "kms_audit_refuses_calls 1\n"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_alert_fires_and_healthy_regions_raise_none() -> anyhow::Result<()> {
    let Some(binaries) = binaries() else {
        skipped("alerts", "there is no Prometheus (CONCORD_PROMETHEUS)");
        return Ok(());
    };
    let cluster = TestCluster::start("alerts", &[HERE, THERE], 3).await?;
    for node in cluster.nodes() {
        keep_backups(&cluster, &node, "")?;
        cluster.region_ready(&node.region).await?;
    }
    cluster.kmsctl(&["--context", HERE, "council", "form"])?;
    let prometheus = Prometheus::start(&binaries, &cluster).await?;
    until("healthy regions to raise no alert", SETTLED, || async {
        let firing = prometheus.firing().await?;
        anyhow::ensure!(firing.is_empty(), "these fire: {firing:?}");
        Ok(())
    })
    .await?;
    // The request metrics exist only after the first request.
    create_key(&mut any_kms(&cluster, HERE)?, false).await?;
    let mut fired = BTreeSet::new();
    fired.extend(synthetic(&prometheus).await?);
    fired.extend(clock_and_credential_alerts(&cluster, &prometheus).await?);
    fired.extend(outage_alerts(&cluster, &prometheus).await?);
    let fired: BTreeSet<String> = fired.into_iter().map(str::to_owned).collect();
    assert_eq!(
        fired,
        alert_names()?,
        "an alert is untested, or is missing from the rules"
    );
    cluster.passed();
    Ok(())
}

#[test]
fn disk_trend_and_backup_age_alerts_fire_in_time() -> anyhow::Result<()> {
    let Some(binaries) = binaries() else {
        skipped("alerts over hours", "there is no Prometheus (CONCORD_PROMETHEUS)");
        return Ok(());
    };
    let tried = std::process::Command::new(binaries.join("promtool"))
        .args([
            "test",
            "rules",
            concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/operating/monitoring/hours.yml"
            ),
        ])
        .output()?;
    assert!(tried.status.success(), "{tried:?}");
    Ok(())
}

async fn synthetic(prometheus: &Prometheus) -> anyhow::Result<Vec<&'static str>> {
    let mut fired = Vec::new();
    prometheus.set_synthetic_metrics(&SYNTHETIC.iter().map(|(_, metrics)| *metrics).collect::<String>());
    for (alert, metrics) in SYNTHETIC {
        for metric in metrics.lines().filter_map(|line| line.split(['{', ' ']).next()) {
            anyhow::ensure!(
                prometheus.has_real_metric(metric).await?,
                "no node has the metric {metric}"
            );
        }
        prometheus.wait_for(alert, SYNTHETIC_REGION).await?;
        fired.push(*alert);
    }
    // The backup alerts exclude each other and KmsBackupOld, and only nodes that have a key store or an
    // object store export the metrics of the others.
    for (alert, metrics) in [
        ("KmsBackupsNotConfigured", "kms_region_fenced 0\n"),
        ("KmsBackupMissing", "kms_backup_age_seconds inf\n"),
        (
            "KmsObjectStoreFailing",
            "kms_object_store_failing{purpose=\"backup\"} 1\n",
        ),
        (
            "KmsAuditArchiveIncomplete",
            "kms_audit_archive_lost_records_total COUNT\n",
        ),
        ("KmsHsmDown", "kms_hsm_up{member=\"hsm-a\"} 0\n"),
        (
            "KmsXksCertificateExpires",
            "kms_xks_certificate_expires_timestamp_seconds{store=\"cks-1\"} 1\n",
        ),
    ] {
        prometheus.set_synthetic_metrics(metrics);
        prometheus.wait_for(alert, SYNTHETIC_REGION).await?;
        fired.push(alert);
    }
    prometheus.set_synthetic_metrics("");
    Ok(fired)
}

/// Produces a skewed clock, an expiring certificate, a foreign certificate and invalid signatures.
async fn clock_and_credential_alerts(
    cluster: &Cluster,
    prometheus: &Prometheus,
) -> anyhow::Result<Vec<&'static str>> {
    let node = &cluster.nodes_of(HERE)[2];
    move_clock(cluster, node, 3_600_000)?;
    prometheus.wait_for("KmsClockOff", HERE).await?;
    move_clock(cluster, node, 0)?;

    let tls = cluster.node(node).folder.join("tls");
    let expires_soon = Subject {
        dns: "localhost",
        uri: format!(
            "spiffe://{}/region/{HERE}/node/{}",
            cluster.plan().cluster,
            node.id
        ),
        valid_for: Duration::from_secs(3 * 86_400),
    };
    cluster
        .authority("client")?
        .issue(&tls, "client", &expires_soon)?;
    prometheus.wait_for("KmsCertificateExpires", HERE).await?;

    let stranger = Subject {
        dns: "localhost",
        uri: "spiffe://another-cluster/account/111122223333/user/administrator".to_owned(),
        valid_for: Duration::from_secs(86_400),
    };
    let files =
        cluster
            .authority("client")?
            .issue(&cluster.folder().join("callers"), "stranger", &stranger)?;
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &cluster.client_ca(),
        server_name: "localhost",
    };
    provoke(prometheus, "KmsConnectionsRefused", || async {
        let channel = credentials.lazy_channel(&cluster.address(node, Endpoint::Client))?;
        let refused = KmsClient::new(channel)
            .list_keys(within(ListKeysRequest::default(), CALL))
            .await;
        anyhow::ensure!(refused.is_err(), "a foreign certificate was accepted");
        Ok(())
    })
    .await?;
    provoke(prometheus, "KmsSignaturesRefused", || sign_wrongly(cluster, node)).await?;
    Ok(vec![
        "KmsClockOff",
        "KmsCertificateExpires",
        "KmsConnectionsRefused",
        "KmsSignaturesRefused",
    ])
}

/// Kills the peer region, and then the majority of this region.
async fn outage_alerts(cluster: &Cluster, prometheus: &Prometheus) -> anyhow::Result<Vec<&'static str>> {
    cluster.kill_all(&cluster.nodes_of(THERE))?;
    prometheus.wait_for("KmsNodeDown", THERE).await?;
    prometheus.wait_for("KmsRegionDown", THERE).await?;
    let account = ["accounts", "create", "444455556666", "--name", "Payroll"];
    cluster.kmsctl(&[&["--context", HERE][..], &account].concat())?;
    prometheus.wait_for("KmsPeerRegionBehind", HERE).await?;

    let leader = wait_for_leader(cluster, HERE).await?;
    let others: Vec<NodeName> = cluster
        .nodes_of(HERE)
        .into_iter()
        .filter(|node| *node != leader)
        .collect();
    let survivor = &others[0];
    cluster.kill_all(&[leader, others[1].clone()])?;
    prometheus.wait_for("KmsNodeNotServing", HERE).await?;
    prometheus.wait_for("KmsRegionLeaderless", HERE).await?;
    provoke(prometheus, "KmsCallsFail", || async {
        let refused = create_key(&mut cluster.kms(survivor)?, false).await;
        anyhow::ensure!(refused.is_err(), "a key was created without quorum");
        Ok(())
    })
    .await?;
    Ok(vec![
        "KmsNodeDown",
        "KmsRegionDown",
        "KmsPeerRegionBehind",
        "KmsNodeNotServing",
        "KmsRegionLeaderless",
        "KmsCallsFail",
    ])
}

/// Repeats `act` until `alert` fires. Prometheus detects an increase only between two scrapes.
async fn provoke<F>(prometheus: &Prometheus, alert: &str, act: impl Fn() -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    until(&format!("{alert} to fire"), SETTLED, || async {
        act().await?;
        let firing = prometheus.firing().await?;
        let fires = firing
            .iter()
            .any(|(name, region)| name == alert && region == HERE);
        anyhow::ensure!(fires, "these fire: {firing:?}");
        Ok(())
    })
    .await
}

pub(super) async fn sign_wrongly(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let port = cluster.port(node, Endpoint::Http);
    let request = format!(
        "POST / HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\nContent-Length: 2\r\n\
         Content-Type: application/x-amz-json-1.1\r\nX-Amz-Target: TrentService.ListKeys\r\n\
         X-Amz-Date: 20260101T000000Z\r\nAuthorization: AWS4-HMAC-SHA256 \
         Credential=AKIAIOSFODNN7EXAMPLE/20260101/{HERE}/kms/aws4_request, \
         SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature={}\r\n\r\n{{}}",
        "0".repeat(64)
    );
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    anyhow::ensure!(response.starts_with("HTTP/1.1 400"), "{response}");
    Ok(())
}
