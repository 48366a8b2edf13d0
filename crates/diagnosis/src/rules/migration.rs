//! Nodes that cannot decrypt the old ciphertexts of adopted keys.

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let regions = topology.others(region).into_iter().chain([region]);
    // A region's own nodes decide whether it reads through. Its stand-ins must then do the same.
    let mut needed = regions.flat_map(|owner| {
        let configured = owner
            .node_health()
            .flat_map(|(_, health)| health.previous_kms_accounts.clone());
        configured
            .filter(move |entry| entry.region == owner.name)
            .map(move |entry| (owner, entry))
    });
    let mismatch = needed.find_map(|(owner, entry)| {
        let mut serving = region.node_health().filter(|(_, health)| {
            owner.name == region.name || health.stand_in_partners.contains_key(&owner.name)
        });
        let is_paused = owner
            .node_health()
            .any(|(_, health)| health.paused_previous_kms_accounts.contains(&entry));
        serving.find_map(|(node, health)| {
            // During a pause, the section may be removed one node at a time.
            let reason = if !is_paused && !health.previous_kms_accounts.contains(&entry) {
                format!("[[previous_kms]] is missing for account {entry}")
            } else if owner.name != region.name && health.paused_previous_kms_accounts.contains(&entry) != is_paused {
                format!(
                    "reading through for account {entry} is {}, unlike in that region; repeat `kmsctl migrate {}`",
                    if is_paused { "not paused" } else { "paused" },
                    if is_paused { "pause" } else { "resume" }
                )
            } else {
                return None;
            };
            Some((node, reason))
        })
    });
    let (node, reason) = mismatch.or_else(|| {
        region
            .node_health()
            .find_map(|(node, health)| Some((node, health.migration_problem.clone()?)))
    })?;

    let summary = format!(
        "On node {node} of {}, {}.",
        region.name,
        reason.trim_end_matches('.')
    );
    let problem = Problem::warning(ProblemKind::MigrationImpaired, region, summary)
        .effect("Callers may be unable to decrypt data from the previous KMS.")
        .advice(
            "Every node that serves a region needs its [[previous_kms]] sections, with credentials that \
             allow kms:Decrypt there. `kmsctl migrate resume` ends a pause. If no data needs that service \
             or one of its keys, say so with `kmsctl migrate pause`.",
        )
        .run(
            "see who needs it",
            [topology.command(region, &["migrate", "status"])],
        );
    region.is_serving().then_some(problem)
}
