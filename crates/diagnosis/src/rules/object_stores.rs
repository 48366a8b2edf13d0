//! Object stores that nodes cannot use for backups or for the audit archive.

use crate::text::{duration, nodes};
use crate::topology::Region;
use crate::{Problem, ProblemKind};
use kms_proto::admin::v1::ObjectStoreFailure;

/// Each purpose as nodes report it, the name of its store, and what its failure puts at risk.
const PURPOSES: [(&str, &str, &str); 4] = [
    (
        BACKUP,
        "the backup store",
        "Changes that it lacks would be lost with the region's disks.",
    ),
    (
        "log_archive",
        "continuous backup",
        "If backups are required, new keys cannot be used.",
    ),
    ("backup_check", "the check of the backups", "A restore may fail."),
    (
        "audit_archive",
        "the audit archive",
        "Audit records that are not archived yet exist only on the nodes' disks.",
    ),
];

const BACKUP: &str = "backup";

/// Reports one problem for all purposes, because they usually share a server and so a cause.
pub(super) fn check(region: &Region<'_>) -> Option<Problem> {
    let mut sentences = Vec::new();
    let mut effects = vec!["Calls on existing keys are not affected."];
    for (purpose, store, effect) in PURPOSES {
        let (ids, failures): (Vec<u64>, Vec<_>) = failures(region, purpose).unzip();
        if let Some(longest) = failures.into_iter().max_by_key(|failure| failure.failing_s) {
            sentences.push(format!(
                "In {}, {store} has been failing on {} for {}: {}.",
                region.name,
                nodes(&ids),
                duration(longest.failing_s),
                longest.error
            ));
            effects.push(effect);
        }
    }
    let summary = (!sentences.is_empty()).then(|| sentences.join(" "))?;
    let problem = Problem::warning(ProblemKind::ObjectStoreFailing, region, summary)
        .effect(effects.join(" "))
        .advice(
            "Repair the store, or the nodes' access to it. The nodes retry and catch up automatically, and use \
             a changed credentials file without a restart.",
        );
    Some(problem)
}

/// Whether a node cannot use its backup store, and so may not see the backups in it.
pub(super) fn is_backup_store_failing(region: &Region<'_>) -> bool {
    failures(region, BACKUP).next().is_some()
}

fn failures<'a>(region: &Region<'a>, purpose: &str) -> impl Iterator<Item = (u64, &'a ObjectStoreFailure)> {
    region.node_health().filter_map(move |(id, health)| {
        let mut failures = health.object_store_failures.iter();
        Some((id, failures.find(|failure| failure.purpose == purpose)?))
    })
}
