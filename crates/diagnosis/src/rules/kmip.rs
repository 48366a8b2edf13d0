//! KMIP objects that clients cannot use, or cannot find in every region.

use kms_text::count;

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, objects) in region.health.iter().flat_map(|health| &health.kmip_problems) {
        let warning = |kind, condition: &str| {
            let summary = format!(
                "{} has {} {condition}.",
                region.name,
                count(*objects, "KMIP object")
            );
            Problem::warning(kind, region, summary)
        };
        let problem = match name.as_str() {
            "Unconfirmed" => warning(ProblemKind::KmipUnconfirmed, "waiting for confirmation")
                .effect("Clients can neither use such an object here nor reuse its name.")
                .advice("Check replication and the backup store."),
            "MissingCopy" => warning(ProblemKind::KmipCopyMissing, "with a missing copy")
                .effect("Clients do not find such an object in the region that lacks it.")
                .advice("Check the account's key quota there, and then use `kmsctl kmip replicate`."),
            "TooFewCopies" => warning(ProblemKind::KmipTooFewCopies, "with too few copies in a replicated scope")
                .effect("Clients in other regions cannot list that scope, nor name a new key there while this region is down.")
                .advice("Copy the objects with `kmsctl kmip replicate`. Give regional keys a scope of their own."),
            "DuplicateName" => warning(ProblemKind::KmipDuplicateName, "with duplicate names")
                .effect("A client that searches by name may fail, or use the wrong key.")
                .advice("Rename one with a KMIP client. Destroy neither, because both may protect data."),
            _ => continue,
        };
        let command = topology.command(region, &["kmip", "list", "--problems"]);
        problems.push(problem.run("list the objects", [command]));
    }
    problems
}
