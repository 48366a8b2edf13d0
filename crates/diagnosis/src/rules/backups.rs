//! Missing and old backups, and changes that the archived log lacks.

use crate::text::{duration, nodes};
use crate::topology::{Region, Topology};
use crate::{BackupState, Problem, ProblemKind};
use kms_proto::admin::v1::ContinuousBackup;
use kms_text::count;

/// The age at which a change that the backup store lacks is a problem, as in `docs/alerts.yml`.
const LAG_MAX_MS: u64 = 60_000;

/// The same limit while key material waits, which is longer than a caller's retries last.
const WAITING_MAX_MS: u64 = 10_000;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    // Backups are paused in these states, which are reported separately.
    if region.is_fenced() || !region.has_quorum() {
        return Vec::new();
    }
    [
        backup(topology, region),
        behind(topology, region),
        unconfigured_nodes(region),
    ]
    .into_iter()
    .flatten()
    .chain(super::backup_checks::check(topology, region))
    .collect()
}

/// The leader's report on the archived log, or else the most recent one.
pub(crate) fn continuous_backup(region: &Region<'_>) -> Option<ContinuousBackup> {
    let reports = region
        .node_health()
        .filter_map(|(_, health)| health.continuous_backup);
    reports.max_by_key(|report| (report.lag_ms.is_some(), report.covered_index))
}

fn behind(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let report = continuous_backup(region)?;
    let name = &region.name;
    let advice =
        "Repair the backup store, or the leader's access to it. The leader then catches up by itself.";

    if report.waiting_materials > 0 && report.lag_ms.is_none_or(|ms| ms > WAITING_MAX_MS) {
        let summary = format!(
            "The backup store of {name} lacks {}.",
            count(report.waiting_materials, "new key material")
        );
        let problem = Problem::failing(ProblemKind::KeysAwaitBackup, region, summary)
            .effect("New keys cannot be used yet. Existing keys work, and rotated keys use their previous material.")
            .advice(advice)
            .run("use new keys at the risk of losing them", [topology.command(region, &["backup", "require", "off"])]);
        return Some(problem);
    }

    let lag = duration(report.lag_ms.filter(|ms| *ms > LAG_MAX_MS)? / 1_000);
    let summary = format!("The backup store of {name} lacks the changes of up to {lag}.");
    let problem = Problem::warning(ProblemKind::BackupBehind, region, summary)
        .effect("These changes, including revocations, would be lost with the region's disks.")
        .advice(advice);
    Some(problem)
}

/// Finds nodes that could not archive the log as the leader, although other nodes do and new keys depend on it.
fn unconfigured_nodes(region: &Region<'_>) -> Option<Problem> {
    let lacking = region
        .node_health()
        .filter(|(_, health)| health.backup_interval_s.is_none());
    let ids: Vec<u64> = lacking.map(|(id, _)| id).collect();
    if !continuous_backup(region)?.required || ids.is_empty() || ids.len() == region.nodes.len() {
        return None;
    }
    let summary = format!(
        "{} requires backups, but they are not configured on {}.",
        region.name,
        nodes(&ids)
    );
    let problem = Problem::warning(ProblemKind::BackupNotConfigured, region, summary)
        .effect("New keys cannot be used while such a node is the leader.")
        .advice(region.how_to_set("Put [backup]", "Put [backup], with a `folder` or a `url`,"));
    Some(problem)
}

/// The state of the region's backups and the age of the newest one. Only the leader writes backups, and the
/// nodes need not share a folder, so the newest backup that any node sees counts.
pub(crate) fn backup_state(region: &Region<'_>) -> Option<(BackupState, Option<u64>)> {
    let reports = || region.node_health().map(|(_, health)| health);
    let interval_s = reports().filter_map(|health| health.backup_interval_s).max();
    let age_s = reports().filter_map(|health| health.backup_age_s).min();
    // A sealed node may hold backups that it does not report.
    let all_report = region.best_node().is_some() && reports().count() == region.nodes.len();
    let state = match (interval_s, age_s) {
        (Some(interval_s), Some(age_s)) if age_s <= interval_s.saturating_mul(2) => BackupState::Ok,
        _ if !all_report => return None,
        (None, _) => BackupState::NotConfigured,
        (Some(_), Some(_)) => BackupState::Old,
        (Some(_), None) if reports().any(|health| health.backup_missing) => BackupState::Missing,
        (Some(_), None) => return None,
    };
    Some((state, age_s))
}

fn backup(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let name = &region.name;
    let effect = "Callers are not affected. If the region loses its disks, keys that have no replica and \
                  are in no backup are lost.";
    let (kind, summary) = match backup_state(region)? {
        (BackupState::Ok, _) => return None,
        // A witness has no keys, and is recreated if it loses its disk.
        (BackupState::NotConfigured, _) if topology.is_witness(region) => return None,
        (BackupState::NotConfigured, _) => {
            let summary = format!("No node of {name} is configured to write backups.");
            let problem = Problem::warning(ProblemKind::BackupNotConfigured, region, summary)
                .effect(effect)
                .advice(region.how_to_set("Put [backup]", "Put [backup], with a `folder` or a `url`,"));
            return Some(problem);
        }
        (BackupState::Missing, _) if super::object_stores::is_backup_store_failing(region) => return None,
        (BackupState::Missing, _) => (
            ProblemKind::BackupMissing,
            format!("No node of {name} finds a backup in its backup folder or bucket."),
        ),
        (BackupState::Old, age_s) => (
            ProblemKind::BackupOld,
            format!("The newest backup of {name} is {} old.", duration(age_s?)),
        ),
    };
    let file = format!("{name}-{}.backup", topology.observations.now_s);
    let command = topology.command(region, &["backup", "create", "--out", &file]);
    let problem = Problem::warning(kind, region, summary)
        .effect(effect)
        .advice(
            "A new or restored region writes its first backup within seconds. Otherwise check that the \
             backup folder is mounted and has space. The leader's log gives the reason.",
        )
        .run("save a backup on this machine now", [command]);
    Some(problem)
}
