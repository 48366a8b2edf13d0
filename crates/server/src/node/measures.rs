//! Prometheus: `/metrics` in plain HTTP on loopback. Values that the node knows anyway are read when asked for.

use super::listeners::bind;
use super::{NodeError, ReadinessStatus, Running};
use crate::logging;
use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use kms_domain::multi_region::{RecordId, describe};
use kms_domain::vocabulary::Timestamp;
use kms_raft::Role;
use metrics::{counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

/// Bounds of latency histograms, in seconds: from a cached read to the longest call.
const LATENCY_BUCKETS_S: [f64; 14] = [
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0,
];

/// How often histograms are tidied, so that they do not grow between two scrapes.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// What `/metrics` says of each metric: its name, then a sentence.
const HELP: &str = "\
kms_audit_bytes What the node's audit trail takes on the disk.
kms_audit_files_damaged_total Files of the audit trail that were found deleted, replaced or truncated.
kms_audit_free_bytes What is free on the disk of the node's audit trail.
kms_audit_kept_aside_bytes What is kept aside for the audit trail on its disk.
kms_audit_oldest_timestamp_seconds When the oldest line of the node's audit trail was written, since the Unix epoch.
kms_audit_refuses_calls 1 if the node answers no call because its audit trail cannot be written, else 0.
kms_audit_removed_early_total Lines of the audit trail that were removed before their time, because of its size.
kms_backup_age_seconds Age of the newest backup in the folder of the node's configuration; infinite if there is none.
kms_build_info 1, with the version of the software.
kms_certificate_expires_timestamp_seconds When the certificate of a listener expires, since the Unix epoch.
kms_clock_offset_seconds By how much the node's clock is ahead of its region's.
kms_connections_refused_total Connections refused, by listener and reason.
kms_council_resolution The number of the newest resolution of the council that the region holds, 0 if none.
kms_disk_changes_refused 1 if the node takes no changes because its disk is full, else 0.
kms_disk_free_bytes What is free on the disk of the data folder.
kms_disk_kept_aside_bytes What is kept aside for the log on that disk, and counts as used there.
kms_http_refused_total Requests of AWS clients refused before an operation, by reason.
kms_image_rebuilds_total Starts at which the image of the state was made anew.
kms_key_usages_dropped_total Uses of keys that GetKeyLastUsage will not know of.
kms_keys Keys in the region, in every state.
kms_keys_without_primary Keys whose primary was lost and that no copy has taken yet.
kms_log_lines_lost_total Lines of the log that nobody took in time, or that could not be written.
kms_material_cache_hits_total Uses of key material that was unwrapped already.
kms_material_cache_misses_total Uses of key material that had to be unwrapped.
kms_operation_seconds How long calls took, by operation.
kms_operations_total Calls, by operation and outcome.
kms_outbox_rows Records that wait to reach other regions.
kms_peer_region_clock_offset_seconds By how much the time of a peer region is ahead of this region's.
kms_peer_region_silent_seconds Time since a peer region last answered the node's greetings.
kms_raft_applied_index The last log entry that the node's state holds.
kms_raft_committed_index The last log entry that the node knows to be committed.
kms_raft_last_log_index The last entry in the node's log.
kms_raft_leader_id The id of the region's leader, 0 if the node knows none.
kms_raft_leads 1 if the node leads its region, else 0.
kms_raft_members Members of the region, learners included.
kms_raft_purged_index The last entry that was removed from the node's log.
kms_raft_snapshot_index The last log entry that the node's newest snapshot holds.
kms_raft_term The newest term that the node knows.
kms_region_fenced 1 if the region was restored and uses no key yet, else 0.
kms_replicas_excluded Replicas that are behind, and for which no rotation waits.
kms_replication_bytes_total Bytes sent to a peer region.
kms_replication_failures_total Calls to a peer region that failed.
kms_replication_lag_seconds For how long the oldest record has waited to reach another region.
kms_replication_outbox_rows Records that wait to reach this peer region.
kms_replication_received_total Shipments received from a peer region, by outcome.
kms_replication_shipments_total Shipments that a peer region has answered, by outcome.
kms_rotations_blocked Keys whose rotation waits for a replica that is behind.
kms_serving 1 if the node serves callers, else 0.
kms_snapshot_bytes Size of the node's newest snapshot.
kms_undone_changes Keys with changes that the loss of the region has undone, and that nobody has settled.
kms_uptime_seconds Time since the node was started.
process_cpu_seconds_total Processor time that the process has used.
process_max_fds Files and connections that may be open.
process_open_fds Files and connections that are open.
process_resident_memory_bytes Memory that the process takes.
process_start_time_seconds When the process was started, since the Unix epoch.
process_threads Threads of the process.
process_virtual_memory_bytes Address space of the process; what counts against RLIMIT_MEMLOCK.
";

#[derive(Clone)]
struct Scrape {
    recorder: PrometheusHandle,
    running: Arc<Running>,
}

/// Starts to collect. Must come before anything counts.
pub(super) fn install() -> Result<PrometheusHandle, NodeError> {
    let failed = |error: metrics_exporter_prometheus::BuildError| NodeError::Metrics(error.to_string());
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &LATENCY_BUCKETS_S)
        .map_err(failed)?
        .install_recorder()
        .map_err(failed)?;
    // The recorder keeps a text for a name, whatever the metric's type.
    for (name, text) in HELP.lines().filter_map(|line| line.split_once(' ')) {
        describe_gauge!(name, text);
    }
    gauge!("kms_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    gauge!("process_start_time_seconds").set(now.as_secs_f64());
    Ok(recorder)
}

/// Serves `/metrics` until the process ends.
pub(super) async fn serve(recorder: PrometheusHandle, running: Arc<Running>) -> Result<(), NodeError> {
    let listener = bind("metrics", running.config.metrics.listen).await?;
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            upkeep.run_upkeep();
        }
    });
    let app = Router::new()
        .route("/metrics", get(scrape))
        .with_state(Scrape { recorder, running });
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, app).await {
            tracing::error!(%error, "the metrics listener has failed");
        }
    });
    Ok(())
}

async fn scrape(State(scrape): State<Scrape>) -> impl IntoResponse {
    read_gauges(&scrape.running);
    let (view, now) = (scrape.running.raft.view(), scrape.running.clock.now());
    if let Err(error) = tokio::task::spawn_blocking(move || read_outbox(&view.state, now)).await {
        tracing::warn!(%error, "figures of replication cannot be read");
    }
    counter!("kms_log_lines_lost_total").absolute(logging::lines_lost());
    if let Err(error) = read_process() {
        tracing::warn!(%error, "figures of the process cannot be read");
    }
    let headers = [(CONTENT_TYPE, "text/plain; version=0.0.4")];
    (headers, scrape.recorder.render())
}

fn read_gauges(running: &Running) {
    let status = running.raft.status();
    let view = running.raft.view();
    let serving = running.readiness.status() == ReadinessStatus::Serving;
    gauge!("kms_serving").set(flag(serving));
    gauge!("kms_raft_term").set(number(status.term));
    gauge!("kms_raft_leads").set(flag(status.role == Role::Leader));
    gauge!("kms_raft_leader_id").set(number(status.leader.unwrap_or(0)));
    gauge!("kms_raft_last_log_index").set(number(status.last_log_index.unwrap_or(0)));
    gauge!("kms_raft_committed_index").set(number(status.committed_index.unwrap_or(0)));
    gauge!("kms_raft_applied_index").set(number(view.applied_index().unwrap_or(0)));
    gauge!("kms_raft_snapshot_index").set(number(status.snapshot_index.unwrap_or(0)));
    gauge!("kms_raft_purged_index").set(number(status.purged_index.unwrap_or(0)));
    gauge!("kms_raft_members").set(number(status.members.len() as u64));
    gauge!("kms_snapshot_bytes").set(number(status.snapshot_bytes));
    gauge!("kms_keys").set(number(view.state.key_count() as u64));
    gauge!("kms_keys_without_primary").set(number(view.state.orphans().count() as u64));
    gauge!("kms_undone_changes").set(number(view.state.changes_aside().count() as u64));
    gauge!("kms_outbox_rows").set(number(view.state.outbox_len() as u64));
    let resolution = view.state.newest_resolution();
    gauge!("kms_council_resolution").set(number(resolution.map_or(0, |newest| newest.number)));
    gauge!("kms_uptime_seconds").set(running.started_at.elapsed().as_secs_f64());
    if let Some(offset_ms) = running.clock.offset_ms() {
        let size = number(offset_ms.unsigned_abs()) / 1_000.0;
        gauge!("kms_clock_offset_seconds").set(if offset_ms < 0 { -size } else { size });
    }
    for tls in running.tls.all() {
        let expires_at = tls.expires_at().duration_since(UNIX_EPOCH).unwrap_or_default();
        gauge!("kms_certificate_expires_timestamp_seconds", "listener" => tls.name())
            .set(expires_at.as_secs_f64());
    }
    gauge!("kms_region_fenced").set(flag(view.state.region().is_some_and(|region| region.fenced)));
    let trail = running.audit.standing();
    gauge!("kms_audit_refuses_calls").set(flag(trail.problem.is_some()));
    counter!("kms_audit_removed_early_total").absolute(trail.removed_early);
    counter!("kms_audit_files_damaged_total").absolute(trail.files_damaged);
    gauge!("kms_audit_bytes").set(number(trail.bytes));
    let disk = running.audit.space();
    gauge!("kms_audit_kept_aside_bytes").set(number(disk.kept_aside_bytes));
    if let Some(free_bytes) = disk.free_bytes {
        gauge!("kms_audit_free_bytes").set(number(free_bytes));
    }
    gauge!("kms_audit_oldest_timestamp_seconds").set(number(trail.oldest_ms.unwrap_or(0)) / 1_000.0);
    let disk = running.disk.space();
    gauge!("kms_disk_changes_refused").set(flag(disk.refuses_changes));
    gauge!("kms_disk_kept_aside_bytes").set(number(disk.kept_aside_bytes));
    if let Some(free_bytes) = disk.free_bytes {
        gauge!("kms_disk_free_bytes").set(number(free_bytes));
    }
}

/// Goes through all that waits for other regions, which is much while one is down.
fn read_outbox(state: &kms_domain::State, now: Timestamp) {
    let (mut lag_ms, mut excluded, mut blocked) = (0, 0, BTreeSet::new());
    for row in state.peers().flat_map(|peer| state.outbox_of(&peer.name, None)) {
        lag_ms = now.since_ms(row.since).max(lag_ms);
        let RecordId::Key(name) = &row.record else {
            continue;
        };
        let Some(key) = state.key(name) else { continue };
        let replica = key
            .multi_region
            .as_ref()
            .and_then(|copy| copy.replicas.get(&row.peer));
        excluded += u64::from(replica.is_some_and(|replica| replica.excluded));
        let rotating = key.rotation.pending.as_ref().and_then(|_| describe(state, name));
        if rotating.is_some_and(|key| key.rotation_blocked_by.contains(&row.peer)) {
            blocked.insert(name);
        }
    }
    gauge!("kms_replication_lag_seconds").set(number(lag_ms) / 1_000.0);
    gauge!("kms_replicas_excluded").set(number(excluded));
    gauge!("kms_rotations_blocked").set(number(blocked.len() as u64));
}

/// Figures of the process, under the names that all software gives them.
fn read_process() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let figure = |name: &str| {
        let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<f64>().ok()
    };
    let memory = |name: &str| figure(name).unwrap_or_default() * 1024.0;
    gauge!("process_resident_memory_bytes").set(memory("VmRSS:"));
    gauge!("process_virtual_memory_bytes").set(memory("VmSize:"));
    gauge!("process_threads").set(figure("Threads:").unwrap_or_default());
    gauge!("process_open_fds").set(number(fs::read_dir("/proc/self/fd")?.count() as u64));
    gauge!("process_max_fds").set(number(getrlimit(Resource::RLIMIT_NOFILE)?.0));
    let used = getrusage(UsageWho::RUSAGE_SELF)?;
    let seconds = (used.user_time() + used.system_time()).tv_sec();
    counter!("process_cpu_seconds_total").absolute(seconds.try_into().unwrap_or_default());
    Ok(())
}

const fn flag(set: bool) -> f64 {
    if set { 1.0 } else { 0.0 }
}

/// Prometheus has floating point only; indexes stay exact up to 2^53.
#[allow(clippy::cast_precision_loss)]
const fn number(value: u64) -> f64 {
    value as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Names of metrics in the sources below a folder.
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
    fn each_metric_has_a_help_text_and_each_text_a_metric() {
        let mut found = Vec::new();
        names(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &mut found);
        found.sort();
        found.dedup();
        let told: Vec<&str> = HELP
            .lines()
            .filter_map(|line| Some(line.split_once(' ')?.0))
            .collect();
        assert_eq!(found, told);
    }
}
