//! Sets the metrics that mirror the state of the node and of its process.

use super::MetricSources;
use crate::node::{ListenerTls, ReadinessStatus};
use kms_admin::{is_split_brain, kmip_problems};
use kms_domain::State;
use kms_domain::model::multi_region::RecordId;
use kms_domain::multi_region::describe;
use kms_domain::vocabulary::Timestamp;
use kms_platform::clock::Clock;
use kms_raft::{Node, NodeStatus, Role, View};
use kms_service::audit::Audit;
use kms_service::needed_keys::needed_keys;
use kms_service::refused_keys::{RefusalCause, RefusedKeys};
use kms_service::usage::KeyUsages;
use metrics::{counter, gauge};
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;
use std::{fs, io};

/// Sets the gauges of every part of the node.
pub(super) fn read_gauges(node: &MetricSources) {
    let status = node.raft.status();
    let view = node.raft.view();
    read_serving(node, &view.state);
    read_raft(&node.raft, &status, &view);
    read_rows(&view.state);
    read_backup(node, &view.state);
    read_regions(node, &view.state);
    read_clock(&node.clock, &view.state);
    read_certificates(&node.tls);
    read_audit(&node.audit);
    read_disk(node);

    let now = node.clock.now();
    read_outbox(&view.state, now);
    read_key_warnings(&node.refused_keys, &node.usage, &view, now);
    gauge!("kms_kmip_objects_with_problems").set(number(kmip_problems(&view.state, now).len() as u64));
}

/// Sets the gauges of what the node can serve, for its own region and in place of others.
fn read_serving(node: &MetricSources, state: &State) {
    let serving = node.readiness.status() == ReadinessStatus::Serving;
    gauge!("kms_serving").set(flag(serving));
    gauge!("kms_region_fenced").set(flag(state.region().is_some_and(|region| region.fenced)));
    gauge!("kms_region_witness").set(flag(state.region().is_some_and(|region| region.is_witness)));
    gauge!("kms_uptime_seconds").set(node.started_at.elapsed().as_secs_f64());

    let mut unchecked = node.replication.unchecked_partners(&node.raft.view().state);
    unchecked.extend(node.replication.undelivered_partners(&node.raft.view().state));
    unchecked.sort();
    unchecked.dedup();
    gauge!("kms_partners_unchecked").set(number(unchecked.len() as u64));
    let partners = node.replication.stand_in_partners(&node.raft.view().state);
    let is_incomplete =
        partners.values().any(|is_set_up| !is_set_up) || node.readiness.has_outdated_balancer();
    gauge!("kms_stand_in_incomplete").set(flag(is_incomplete));
    gauge!("kms_balancer_silent").set(flag(node.readiness.has_silent_balancer()));
    gauge!("kms_standing_in").set(number(node.readiness.standing_in_for().len() as u64));

    gauge!("kms_protection_incomplete")
        .set(flag(kms_admin::protection_problem(&node.config, state).is_some()));
    gauge!("kms_migration_impaired").set(flag(node.key_stores.previous.problem(state).is_some()));
}

fn read_raft(raft: &Node, status: &NodeStatus, view: &View) {
    gauge!("kms_raft_stalled").set(flag(raft.log_stalls() != kms_raft::LogStalls::default()));
    gauge!("kms_raft_term").set(number(status.term));
    gauge!("kms_raft_leads").set(flag(status.role == Role::Leader && raft.has_quorum()));
    gauge!("kms_raft_unreachable_members").set(number(raft.unreachable_members().len() as u64));
    gauge!("kms_raft_leader_id").set(number(status.leader.unwrap_or(0)));
    gauge!("kms_raft_members").set(number(status.members.len() as u64));
    gauge!("kms_newest_feature_level").set(raft.feature_level());

    gauge!("kms_raft_last_log_index").set(number(status.last_log_index.unwrap_or(0)));
    gauge!("kms_raft_committed_index").set(number(status.committed_index.unwrap_or(0)));
    gauge!("kms_raft_applied_index").set(number(view.applied_index().unwrap_or(0)));
    gauge!("kms_raft_snapshot_index").set(number(status.snapshot_index.unwrap_or(0)));
    gauge!("kms_raft_purged_index").set(number(status.purged_index.unwrap_or(0)));
    gauge!("kms_snapshot_bytes").set(number(status.snapshot_bytes));

    let snapshot = raft.snapshot_health();
    gauge!("kms_snapshot_damaged").set(flag(snapshot.damage.is_some()));
    gauge!("kms_snapshot_failing").set(flag(snapshot.write_failure.is_some()));
    counter!("kms_snapshot_failures_total").absolute(snapshot.times_damaged);
}

fn read_rows(state: &State) {
    gauge!("kms_keys").set(number(state.key_count() as u64));
    for (kind, rows, rows_max) in state.identity_rows() {
        gauge!("kms_identity_rows_used_ratio", "kind" => kind)
            .set(number(rows as u64) / number(rows_max as u64));
    }
    gauge!("kms_keys_without_primary").set(number(state.orphan_count() as u64));
    gauge!("kms_lost_revocations").set(number(state.outstanding_revocations(None).count() as u64));
    gauge!("kms_disputed_resources").set(number(state.disputed_records(None).count() as u64));
    gauge!("kms_undone_changes").set(number(state.rolled_back_changes().count() as u64));
    gauge!("kms_outbox_rows").set(number(state.outbox_len() as u64));
}

fn read_key_warnings(refused: &RefusedKeys, usages: &KeyUsages, view: &View, now: Timestamp) {
    let needed = needed_keys(refused, usages, view, now);
    gauge!("kms_pending_deletion_needed_keys").set(number(needed.len() as u64));
    // The counter must exist before the first refusal, or Prometheus would see no increase.
    counter!("kms_pending_deletion_calls_total").increment(0);

    // The state forgets an expiry once it has passed, so the time of a refusal takes its place.
    let expired = refused.current(RefusalCause::MissingMaterial, view, now);
    let next = view.state.key_expiries().next().map(|(_, at)| at);
    let earliest = expired.iter().map(|refusal| refusal.at).chain(next).min();
    gauge!("kms_key_material_expires_timestamp_seconds")
        .set(earliest.map_or(f64::INFINITY, |at| number(at.0) / 1_000.0));
}

fn read_backup(node: &MetricSources, state: &State) {
    gauge!("kms_backup_covered_index").set(number(state.covered_index()));
    gauge!("kms_backup_required").set(flag(state.is_backup_required()));
    gauge!("kms_backup_waiting_materials").set(number(state.waiting_material_count() as u64));
    if let Some(every_h) = node.backup_every_h {
        gauge!("kms_backup_interval_seconds").set(f64::from(every_h) * 3_600.0);
    }
}

fn read_regions(node: &MetricSources, state: &State) {
    let resolution = state.newest_resolution();
    gauge!("kms_council_resolution").set(number(resolution.map_or(0, |newest| newest.number)));

    let peers = || state.peers().map(|peer| &peer.name);
    let lost = peers().filter(|peer| state.is_member(peer) && state.is_lost(peer));
    let split = peers().filter(|peer| {
        let heartbeat = node.replication.heartbeat(peer);
        heartbeat.is_some_and(|heartbeat| is_split_brain(state, peer, &heartbeat))
    });
    gauge!("kms_peer_regions").set(number(peers().count() as u64));
    gauge!("kms_lost_regions").set(number(lost.count() as u64));
    gauge!("kms_split_brain_peers").set(number(split.count() as u64));
}

fn read_clock(clock: &Clock, state: &State) {
    if state.log_time().0 > 0 {
        let offset_ms = number(state.log_time().0) - number(clock.now().0);
        gauge!("kms_log_time_offset_seconds").set(offset_ms / 1_000.0);
    }
    if let Some(offset_ms) = clock.offset_ms() {
        let size = number(offset_ms.unsigned_abs()) / 1_000.0;
        gauge!("kms_clock_offset_seconds").set(if offset_ms < 0 { -size } else { size });
    }
}

fn read_certificates(listeners: &ListenerTls) {
    for tls in listeners.all() {
        let expires_at = tls.expires_at().duration_since(UNIX_EPOCH).unwrap_or_default();
        gauge!("kms_certificate_expires_timestamp_seconds", "listener" => tls.name())
            .set(expires_at.as_secs_f64());
        gauge!("kms_certificate_revoked", "listener" => tls.name()).set(flag(tls.is_revoked()));
        gauge!("kms_revoked_serial_numbers", "listener" => tls.name()).set(number(
            tls.revoked()
                .iter()
                .map(|revoked| revoked.count as u64)
                .sum::<u64>(),
        ));
        if let Some(end) = tls.ca_expires_at() {
            gauge!("kms_ca_expires_timestamp_seconds", "listener" => tls.name())
                .set(end.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());
        }
    }
}

fn read_audit(audit: &Audit) {
    let trail = audit.status();
    gauge!("kms_audit_refuses_calls").set(flag(trail.problem.is_some()));
    counter!("kms_audit_removed_early_total").absolute(trail.removed_early);
    counter!("kms_audit_files_damaged_total").absolute(trail.files_damaged);
    gauge!("kms_audit_bytes").set(number(trail.bytes));
    gauge!("kms_audit_oldest_timestamp_seconds").set(number(trail.oldest_ms.unwrap_or(0)) / 1_000.0);

    if let Some(archive) = audit.archive_status() {
        gauge!("kms_audit_archive_backlog_records").set(number(archive.backlog_records));
        gauge!("kms_audit_archive_lag_seconds").set(number(archive.lag_s));
        counter!("kms_audit_archive_lost_records_total").absolute(archive.lost_records);
    }

    let disk = audit.space();
    gauge!("kms_audit_kept_aside_bytes").set(number(disk.kept_aside_bytes));
    if let Some(free_bytes) = disk.free_bytes {
        gauge!("kms_audit_free_bytes").set(number(free_bytes));
    }
}

fn read_disk(node: &MetricSources) {
    let disk = node.disk.space();
    gauge!("kms_disk_latency_seconds").set(node.raft.disk_latency().as_secs_f64());
    gauge!("kms_disk_changes_refused").set(flag(disk.refuses_changes));
    gauge!("kms_disk_kept_aside_bytes").set(number(disk.kept_aside_bytes));
    if let Some(free_bytes) = disk.free_bytes {
        gauge!("kms_disk_free_bytes").set(number(free_bytes));
    }
}

/// Sets the replication gauges. This scans the whole outbox, which grows large while a peer region is down.
fn read_outbox(state: &State, now: Timestamp) {
    let mut lag_ms = 0;
    let mut excluded = 0;
    let mut blocked = BTreeSet::new();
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

/// Sets the process metrics, under their standard Prometheus names.
pub(super) fn read_process() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let field = |name: &str| {
        let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<f64>().ok()
    };
    let memory = |name: &str| field(name).unwrap_or_default() * 1024.0;
    gauge!("process_resident_memory_bytes").set(memory("VmRSS:"));
    gauge!("process_virtual_memory_bytes").set(memory("VmSize:"));
    gauge!("process_threads").set(field("Threads:").unwrap_or_default());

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

/// Converts to Prometheus's only number type. Values up to 2^53 stay exact.
#[allow(clippy::cast_precision_loss)]
const fn number(value: u64) -> f64 {
    value as f64
}
