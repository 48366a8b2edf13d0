//! Whether the backup store would bring back a region's keys.

use super::{Outcome, Verdict, codes_where, unknown};
use crate::rules::{backup_state, continuous_backup, proof_age_s};
use crate::text::short_duration;
use crate::topology::Region;
use crate::{BackupState, Problem, ProblemKind, Severity};

pub(super) fn answer(region: &Region<'_>, problems: &[&Problem]) -> Verdict {
    let Some((state, _)) = backup_state(region) else {
        return unknown("the nodes have not reported their backups");
    };
    if matches!(state, BackupState::NotConfigured | BackupState::Missing) {
        let loss = if region.peers().any(|peer| !peer.witness) {
            "keys without a copy elsewhere are lost"
        } else {
            "every key is lost"
        };
        return (Outcome::Unsafe, format!("{loss} (no backup)"));
    }

    let is_unproved = problems
        .iter()
        .any(|problem| problem.code == ProblemKind::RestoreUnproved);
    let proof = match proof_age_s(region) {
        Some(age_s) if !is_unproved => format!("; restore tested {} ago", short_duration(age_s)),
        _ => String::new(),
    };

    if let Some(codes) = codes_where(problems, |problem| endangers_restore(region, problem)) {
        return (Outcome::Unsafe, format!("keys may be lost (see {codes}){proof}"));
    }
    if proof.is_empty() {
        return unknown("no recent rehearsal of a restore has succeeded");
    }

    let (outcome, loss) = if continuous_backup(region).is_some_and(|report| report.required) {
        (Outcome::Safe, "no used key is lost")
    } else {
        (
            Outcome::Partial,
            "the newest keys may be lost (backups are not required)",
        )
    };
    let mut text = format!("{loss}{proof}");

    let reports = region.nodes.iter().flat_map(|node| &node.seals);
    if reports
        .flat_map(|report| &report.seals)
        .all(|seal| seal.provider == "file")
    {
        text.push_str("; a restore needs your copy of the root key");
    }
    (outcome, text)
}

fn endangers_restore(region: &Region<'_>, problem: &Problem) -> bool {
    match problem.code {
        ProblemKind::RestoreUnproved => false,
        ProblemKind::SealFailing => problem.severity == Severity::Failing,
        ProblemKind::ObjectStoreFailing => region
            .node_health()
            .flat_map(|(_, health)| &health.object_store_failures)
            .any(|failure| failure.purpose != "audit_archive"),
        // A new problem of the backups counts without being listed here.
        code => code.runbook() == ProblemKind::BackupMissing.runbook(),
    }
}
