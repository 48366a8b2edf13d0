//! Nodes that cannot decrypt the old ciphertexts of adopted keys.

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let regions = topology.others(region).into_iter().chain([region]);
    // A region's own nodes decide whether it reads through. Its stand-ins must then do the same.
    let mut needed = regions.flat_map(|owner| {
        let configured = owner.node_health().flat_map(|(_, health)| &health.previous_kms);
        configured
            .filter(|entry| entry.rsplit(' ').next() == Some(&owner.name))
            .map(|entry| (&owner.name, entry))
    });
    let missing = needed.find_map(|(owner, entry)| {
        let mut serving = region
            .node_health()
            .filter(|(_, health)| *owner == region.name || health.stand_in_partners.contains_key(owner));
        let (node, _) = serving.find(|(_, health)| !health.previous_kms.contains(entry))?;
        Some((node, format!("[[previous_kms]] is missing for account {entry}")))
    });
    let (node, reason) = missing.or_else(|| {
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
             allow kms:Decrypt there. Remove them when no data needs that service.",
        )
        .run(
            "see who needs it",
            [topology.command(region, &["migrate", "status"])],
        );
    region.is_serving().then_some(problem)
}
