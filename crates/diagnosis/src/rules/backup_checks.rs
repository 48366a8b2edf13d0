//! Reports problems from the leader's inspections and rehearsals of the backup store.

use super::backups::{backup_state, continuous_backup};
use crate::text::duration;
use crate::topology::{Region, Topology};
use crate::{BackupState, Problem, ProblemKind};
use kms_proto::admin::v1::BackupChecks;
use std::collections::BTreeMap;

/// The time that a rehearsal may take beyond two intervals, as in `docs/alerts.yml`.
const PROOF_GRACE_S: u64 = 600;

const NOT_COVERED: &str =
    "Changes would be lost with the region's disks. If backups are required, new keys wait.";
const SHARE: &str = "Mount the same shared storage on every node, or use a bucket.";

fn reports<'a>(region: &Region<'a>) -> impl Iterator<Item = &'a BackupChecks> {
    region
        .node_health()
        .filter_map(|(_, health)| health.backup_checks.as_ref())
}

pub(crate) fn proof_age_s(region: &Region<'_>) -> Option<u64> {
    reports(region).filter_map(|checks| checks.proof_age_s).min()
}

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let findings: BTreeMap<_, _> = reports(region).flat_map(|checks| &checks.findings).collect();
    let mut problems: Vec<Problem> = findings
        .into_iter()
        .map(|(cause, text)| explain(topology, region, cause, text))
        .collect();
    if problems.iter().all(|problem| {
        matches!(
            problem.code,
            ProblemKind::BackupStoreLocal | ProblemKind::ObjectStoreFailing
        )
    }) {
        problems.extend(unproved(region));
    }
    problems
}

fn explain(topology: &Topology<'_>, region: &Region<'_>, cause: &str, text: &str) -> Problem {
    let is_required = continuous_backup(region).is_some_and(|report| report.required);
    let problem = |kind| Problem::warning(kind, region, format!("In {}, {text}.", region.name));
    let uncovered = |kind| problem(kind).failing_if(is_required).effect(NOT_COVERED);
    let command = |arguments: &[&str]| [topology.command(region, &[&["backup"], arguments].concat())];
    let take_over = |problem: Problem| {
        problem.run(
            "list the other history's keys and give them up",
            command(&["adopt", "--take-over"]),
        )
    };
    match cause {
        "unknown_store" => uncovered(ProblemKind::BackupStoreUnknown)
            .advice("Mount the store or correct the configuration. The leader then continues automatically.")
            .run("use this store from now on instead", command(&["adopt"])),
        "other_owner" => take_over(
            uncovered(ProblemKind::BackupStoreConflict)
                .advice("Give this region a store of its own, or stop whichever of the two should not run."),
        ),
        "replaced" => take_over(
            problem(ProblemKind::BackupStoreConflict)
                .failing_if(true)
                .effect("The region lacks the keys and revocations of that copy, and is not backed up.")
                .advice("Stop these nodes if the copy has replaced them. If it was for practice, stop the copy."),
        ),
        "other_history" => take_over(
            problem(ProblemKind::BackupStoreConflict)
                .effect("This region is backed up, but a restore may ask which history to give up.")
                .advice("Stop the other one, or give it a store of its own."),
        ),
        "rolled_back" => problem(ProblemKind::BackupStoreConflict)
            .failing_if(true)
            .effect("The region lacks keys and revocations that the store has, and is not backed up.")
            .advice("Stop the nodes. Put the newest disks back, or run `kmsd restore --from-newest`."),
        "not_shared" => uncovered(ProblemKind::BackupStoreLocal).advice(SHARE).run("use that store afterwards", command(&["adopt"])),
        "unseen_by_nodes" => problem(ProblemKind::BackupStoreLocal)
            .effect("The region may not be backed up while such a node is the leader.")
            .advice(SHARE),
        "on_data_disk" => problem(ProblemKind::BackupStoreLocal)
            .effect("The backups, and so every key without a replica, would be lost with that disk.")
            .advice("Move the folder to another machine's storage, or use a bucket."),
        "no_large_uploads" => problem(ProblemKind::ObjectStoreFailing)
            .effect("Backups will fail once they exceed 5 MiB. If backups are required, new keys may then wait.")
            .advice("Correct the permissions or the bucket's policy. The leader checks again within two minutes."),
        "damaged" => problem(ProblemKind::BackupDamaged)
            .failing_if(is_required)
            .effect("A restore would fail or lack keys. If backups are required, new keys wait.")
            .advice("The leader repairs this with a full backup. If it lasts, check the store's space and health.")
            .run("write that backup now", command(&["create", "--to-store"])),
        _ => unproved_because(region, &format!("the last attempt failed: {text}")),
    }
}

fn unproved(region: &Region<'_>) -> Option<Problem> {
    let interval_s = reports(region).map(|checks| checks.rehearsal_interval_s).max()?;
    // A missing backup is reported as such.
    if backup_state(region).is_some_and(|(state, _)| state == BackupState::Missing) {
        return None;
    }
    let reason = match proof_age_s(region) {
        Some(age_s) if age_s <= interval_s.saturating_mul(2).saturating_add(PROOF_GRACE_S) => return None,
        Some(age_s) => format!("the last rehearsal succeeded {} ago", duration(age_s)),
        None => "no running node has rehearsed one yet".to_owned(),
    };
    Some(unproved_because(region, &reason))
}

fn unproved_because(region: &Region<'_>, reason: &str) -> Problem {
    let summary = format!("A restore of {} is not proved, because {reason}.", region.name);
    Problem::warning(ProblemKind::RestoreUnproved, region, summary)
        .effect("Callers are not affected. Old backups are kept until a newer one is proved.")
        .advice(
            "A leader rehearses soon after it starts. If this lasts, run \
             `kmsd verify-backup --config FILE --newest` on a node.",
        )
}
