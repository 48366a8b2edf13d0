//! The Prometheus endpoint `/metrics`, served over plain HTTP. Gauges that mirror the node's
//! state are set at each scrape.

mod gauges;

use super::{ListenerTls, NodeError, Readiness, Running, plain_http};
use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use kms_key_stores::KeyStores;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::logging;
use kms_service::audit::Audit;
use kms_service::refused_keys::RefusedKeys;
use kms_service::usage::KeyUsages;
use kms_storage::DataFolder;
use metrics::{counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// The bucket bounds of latency histograms, in seconds. They range from a cached read to the longest call.
const LATENCY_BUCKETS_S: [f64; 14] = [
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0,
];

/// How often the recorder drains its histograms, which would otherwise grow until the next scrape.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The help text of each metric, sorted by name. Each line has the name, a space and the text.
const HELP: &str = "\
kms_approvals_required 1 if the node requires two-person approval, else 0.
kms_audit_archive_backlog_records Audit records that wait for their upload to the archive.
kms_audit_archive_lag_seconds Time since the archive last had all of the node's records; 0 without a backlog.
kms_audit_archive_lost_records_total Audit records that the size limit deleted before they were archived.
kms_audit_bytes Disk space that the node's audit trail uses.
kms_audit_files_damaged_total Audit files that were found deleted, replaced or truncated.
kms_audit_free_bytes Free space on the disk of the node's audit trail.
kms_audit_kept_aside_bytes Space that is reserved for the audit trail on its disk.
kms_audit_oldest_timestamp_seconds Unix time of the oldest record in the node's audit trail.
kms_audit_refuses_calls 1 if the node rejects all requests because it cannot write its audit trail, else 0.
kms_audit_removed_early_total Audit records deleted before their retention ended, because of the size limit.
kms_automatic_steps_total Failovers and failbacks that the node has carried out without an operator.
kms_backup_age_seconds Age of the newest backup in the node's backup folder or bucket; infinite if there is none.
kms_backup_check_failing On the leader, 1 if a check of the backup store has found this cause, else 0.
kms_backup_covered_index The last log entry that a restore from the backup store would recover.
kms_backup_interval_seconds Configured time between backups; absent if backups are not configured.
kms_backup_lag_seconds On the leader, the age of the oldest change that the backup store lacks; 0 on other nodes.
kms_backup_proof_age_seconds Time since this node last rehearsed a restore successfully; infinite if it has not.
kms_backup_rehearsal_interval_seconds Configured time between rehearsals of a restore.
kms_backup_required 1 if new key material waits for the backup store, else 0.
kms_backup_waiting_materials Key materials that cannot be used until the backup store has them.
kms_balancer_silent 1 if load balancers have checked the node, but none has for 30 seconds, else 0.
kms_build_info Always 1. The labels give the version and the commit of kmsd.
kms_ca_expires_timestamp_seconds Unix time at which the CA of a listener's certificate expires.
kms_certificate_expires_timestamp_seconds Unix time at which a listener's certificate expires.
kms_certificate_revoked 1 if a listener's own certificate is revoked, else 0.
kms_clock_offset_seconds How far the node's clock is ahead of its region's time.
kms_config_unloaded_sections Sections of the configuration file that have changed, and await a restart.
kms_connections_refused_total Rejected connections, by listener and reason.
kms_council_resolution Number of the newest council resolution in this region; 0 if there is no council.
kms_destroyed_before_timestamp_seconds Unix time before which deleted key material has been destroyed, or 0.
kms_disk_changes_refused 1 if the data disk is full and the node accepts only revocations, else 0.
kms_disk_free_bytes Free space on the disk of the data folder.
kms_disk_kept_aside_bytes Space that is reserved for the Raft log on the data disk. It counts as used.
kms_disk_latency_seconds The current duration of a synced write on the data disk or the audit disk, whichever is slower.
kms_disputed_resources Keys, KMIP objects and IAM resources with settings that are disputed since a failover.
kms_failover_paused 1 if automatic failover is suspended, or waits for a failback from this region, else 0.
kms_hsm_call_duration_seconds Time that an HSM took for an operation, including failed ones.
kms_hsm_calls_total Operations sent to an HSM, by outcome.
kms_hsm_keys_near_limit HSM keys that have used half of their 2^32 encryptions, and still encrypt on this node.
kms_hsm_up 1 if the node has the HSM in service, 0 if not, and NaN after its key store was disconnected.
kms_hsm_worker_starts_total Worker processes that the node has started for an HSM.
kms_http_refused_total Requests of AWS clients that were rejected before reaching an operation, by reason.
kms_identity_rows_used_ratio The share of its lifetime limit that a kind of identity has used, including deleted ones.
kms_image_rebuilds_total Starts at which the state image was rebuilt from the snapshot and the log.
kms_key_material_expires_timestamp_seconds Unix time of the earliest expiry of imported material; infinite if there is none.
kms_key_stores_unavailable Custom key stores with keys that have failed, or that the node cannot use.
kms_key_usages_dropped_total Key uses that were dropped, and that GetKeyLastUsage will not report.
kms_keys Keys in the region, in any state.
kms_keys_without_primary Keys whose primary was lost and that have no new primary yet.
kms_kmip_objects_with_problems KMIP objects that are unconfirmed, lack a copy or share a name.
kms_kmip_rejections_total KMIP requests that failed before their operation or caller was known, by reason.
kms_log_lines_lost_total Log lines that were dropped because standard output was blocked or failed.
kms_log_time_offset_seconds How far log time is ahead of the time of the region.
kms_lost_regions Council members that were declared lost and have not returned.
kms_lost_revocations Revocations that a restore has undone, and that were not applied or discarded yet.
kms_material_cache_hits_total Uses of key material that was already unwrapped.
kms_material_cache_misses_total Uses of key material that had to be unwrapped.
kms_migration_impaired 1 if callers cannot read through to a previous KMS, or replicas of adopted keys lack their settings.
kms_newest_feature_level Newest feature level that the node's version supports.
kms_object_store_failing 1 if the node's last use of an object store failed, else 0, by purpose.
kms_operation_seconds Request duration, by operation.
kms_operations_total Requests, by operation and outcome.
kms_outbox_rows Records that other regions have not acknowledged.
kms_partners_unchecked Stand-in partners that may have revocations which this region lacks.
kms_peer_region_clock_offset_seconds How far a peer region's time is ahead of this region's.
kms_peer_region_silent_seconds Time since a peer region last responded to the node's heartbeats.
kms_peer_regions Regions that this region is paired with.
kms_pending_deletion_calls_total Authorized cryptographic calls that were refused because their key is pending deletion.
kms_pending_deletion_needed_keys Keys that are pending deletion, and were used shortly before or have refused a call on this node.
kms_previous_kms_calls_total Ciphertexts for a previous KMS, by outcome.
kms_protection_incomplete 1 if a protected account or a witness is not as configured.
kms_raft_applied_index Index of the last log entry that the node has applied.
kms_raft_committed_index Index of the last log entry that the node knows to be committed.
kms_raft_last_log_index Index of the last entry in the node's log.
kms_raft_leader_id Node id of the region's leader; 0 if the node knows of none.
kms_raft_leads 1 if the node is its region's leader and a majority confirms that, else 0.
kms_raft_members Members of the region, including learners.
kms_raft_purged_index Index of the last entry that was purged from the node's log.
kms_raft_snapshot_index Index of the last log entry in the node's newest snapshot.
kms_raft_stalled 1 if the log does not reach responding nodes, or the node recently resigned for that reason, else 0.
kms_raft_term The node's current Raft term.
kms_raft_unreachable_members Members of the region that did not respond to this node's latest probe.
kms_region_fenced 1 if the region was restored or rolled back and may not use its keys yet, else 0.
kms_region_witness 1 if the region is a witness, else 0.
kms_replicas_excluded Lagging replicas that an operator has excluded, so that rotations do not wait for them.
kms_replication_bytes_total Bytes sent to a peer region.
kms_replication_failures_total Failed calls to a peer region.
kms_replication_lag_seconds Age of the oldest record that another region has not acknowledged.
kms_replication_outbox_rows Records that this peer region has not acknowledged.
kms_replication_received_total Replication messages received from a peer region, by outcome.
kms_replication_shipments_total Replication messages that a peer region has responded to, by outcome.
kms_restart_problems Problems in the node's files that would prevent its next start.
kms_revoked_serial_numbers Serial numbers of certificates that a listener rejects.
kms_rotation_waiting 1 if a root key rotation, a destruction or re-wrapping is waiting, else 0.
kms_rotations_blocked Keys whose rotation is waiting for a lagging replica.
kms_seal_wrong_secrets_total Shares and passphrases that did not open a seal.
kms_sealed 1 if the node is waiting for a seal to open, else 0.
kms_seals Seals of the root key that the node uses.
kms_seals_failing Automatic seals that did not open at the last attempt. An unreadable seal file or root key file counts as one.
kms_seals_reinstated Seals that a restore has left on this node although they were removed, or may have been.
kms_seals_self_contained Seals that open without an HSM or a KMS.
kms_seals_untested Seals that have never opened on this node.
kms_secrets_to_rewrap Secrets that a replaced wrapping key still wraps.
kms_serving 1 if the node serves callers, else 0.
kms_snapshot_bytes Size of the node's newest snapshot.
kms_snapshot_damaged 1 if the node cannot read its snapshot and has not replaced it yet, else 0.
kms_snapshot_failing 1 if the node keeps failing to write a snapshot, else 0.
kms_snapshot_failures_total Times that the running node has found its snapshot unreadable.
kms_split_brain_peers Reachable peer regions whose failover decisions conflict with this region's.
kms_stand_in_incomplete 1 if a stand-in partner or a load balancer is not set up to keep revocations in force.
kms_stand_in_requests_total Requests that the node handled in place of the region that they were signed for.
kms_standing_in Regions for which the node has stood in during the last minute.
kms_undone_changes Keys with changes that a failover rolled back, and that were not adopted or discarded yet.
kms_uptime_seconds Time since the node started.
kms_wrapping_keys_retiring Wrapping keys that have been replaced, but not erased yet.
kms_xks_call_seconds Duration of calls to external key store proxies, by key store and operation.
kms_xks_calls_total Calls to external key store proxies, by key store, operation and outcome.
kms_xks_certificate_expires_timestamp_seconds Unix time at which the certificate of a key store's proxy expires.
kms_xks_credential_set_timestamp_seconds Unix time at which an external key store's credential was set.
kms_xks_proxy_request_seconds Duration of requests to this node's XKS proxy, by operation.
kms_xks_proxy_requests_total Requests to this node's XKS proxy, by proxy store, operation and outcome.
process_cpu_seconds_total CPU time that the process has used.
process_max_fds Limit on open file descriptors.
process_open_fds Open file descriptors.
process_resident_memory_bytes Resident memory of the process.
process_start_time_seconds Unix time at which the process started.
process_threads Threads of the process.
process_virtual_memory_bytes Address space of the process, which counts against RLIMIT_MEMLOCK.
";

/// The parts of the node whose state is read at each scrape.
pub(super) struct MetricSources {
    key_stores: Arc<KeyStores>,
    config: Config,
    raft: kms_raft::Node,
    replication: kms_replication::Handle,
    disk: Arc<DataFolder>,
    clock: Clock,
    audit: Arc<Audit>,
    refused_keys: Arc<RefusedKeys>,
    usage: Arc<KeyUsages>,
    readiness: Readiness,
    tls: ListenerTls,
    started_at: Instant,
    backup_every_h: Option<u32>,
}

impl From<&Running> for MetricSources {
    fn from(running: &Running) -> Self {
        Self {
            key_stores: Arc::clone(&running.key_stores),
            config: running.config.clone(),
            raft: running.raft.clone(),
            replication: running.replication.clone(),
            disk: Arc::clone(&running.disk),
            clock: running.clock.clone(),
            audit: Arc::clone(&running.audit),
            refused_keys: Arc::clone(&running.refused_keys),
            usage: Arc::clone(&running.usage),
            readiness: running.readiness.clone(),
            tls: running.tls.clone(),
            started_at: running.started_at,
            backup_every_h: running.config.backup.as_ref().map(|backup| backup.every_h),
        }
    }
}

#[derive(Clone)]
struct Scrape {
    recorder: PrometheusHandle,
    node: Arc<MetricSources>,
    /// Scrapes need no credentials, so they run one at a time.
    turn: Arc<Mutex<()>>,
}

/// Installs the global recorder. Call this first: metrics that are recorded earlier are lost.
pub(super) fn install() -> Result<PrometheusHandle, NodeError> {
    let failed = |error: metrics_exporter_prometheus::BuildError| NodeError::Metrics(error.to_string());
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &LATENCY_BUCKETS_S)
        .map_err(failed)?
        .install_recorder()
        .map_err(failed)?;
    // The recorder stores descriptions by name, so `describe_gauge!` works for every type of metric.
    for (name, text) in HELP.lines().filter_map(|line| line.split_once(' ')) {
        describe_gauge!(name, text);
    }
    gauge!("kms_build_info", "version" => kms_version::VERSION, "commit" => crate::version::commit())
        .set(1.0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    gauge!("process_start_time_seconds").set(now.as_secs_f64());
    Ok(recorder)
}

/// Serves `/metrics` in the background until the process exits.
pub(super) fn serve(
    recorder: PrometheusHandle,
    config: &Config,
    node: MetricSources,
) -> Result<(), NodeError> {
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            upkeep.run_upkeep();
        }
    });
    let app = Router::new().route("/metrics", get(scrape)).with_state(Scrape {
        recorder,
        node: Arc::new(node),
        turn: Arc::default(),
    });
    let never = CancellationToken::new();
    tokio::spawn(plain_http::listen(
        "metrics",
        config.metrics.listen,
        app,
        &config.limits,
        never,
    )?);
    Ok(())
}

/// Renders the page away from the threads that serve calls.
async fn scrape(State(scrape): State<Scrape>) -> impl IntoResponse {
    let _turn = scrape.turn.lock().await;
    let page = tokio::task::block_in_place(|| {
        gauges::read_gauges(&scrape.node);
        counter!("kms_log_lines_lost_total").absolute(logging::lines_lost());
        if let Err(error) = gauges::read_process() {
            tracing::warn!(%error, "cannot read the process metrics");
        }
        scrape.recorder.render()
    });
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Collects the metric names that the sources below `folder` use.
    fn names(folder: &Path, found: &mut Vec<String>) {
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                names(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source = std::fs::read_to_string(&path).unwrap();
                let calls = ["counter!", "gauge!", "histogram!"];
                let calls = calls.iter().flat_map(|call| source.split(call).skip(1));
                let literals = calls.filter_map(|call| {
                    let name = call.strip_prefix('(')?.trim_start().strip_prefix('"')?;
                    name.split_once('"')
                });
                found.extend(literals.map(|(name, _)| name.to_owned()));
            }
        }
    }

    #[test]
    fn help_texts_match_the_metrics_in_the_sources() {
        let mut found = Vec::new();
        names(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &mut found);
        found.sort();
        found.dedup();
        let documented: Vec<&str> = HELP
            .lines()
            .filter_map(|line| Some(line.split_once(' ')?.0))
            .collect();
        assert_eq!(found, documented);
    }

    #[test]
    fn every_status_problem_has_a_metric() {
        for kind in kms_diagnosis::ProblemKind::ALL {
            let is_exported = HELP
                .lines()
                .any(|line| line.split(' ').next() == Some(kind.metric()));
            // Prometheus generates `up` for each target.
            assert!(is_exported || kind.metric() == "up", "{}", kind.code());
        }
    }
}
