//! Regions and nodes that are too old for this release, and nodes for which the observer is too old.

use crate::text::nodes;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind, RequiredUpgrade};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let problems = [too_old(topology, region), observer_too_old(topology, region)];
    problems.into_iter().flatten().collect()
}

fn too_old(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let RequiredUpgrade {
        mut summary,
        step,
        is_region_below_floor,
    } = topology.required_upgrade(region)?;

    let effect = if is_region_below_floor {
        // No other rule reports these nodes, and the upgrade may need them.
        for (endpoint, reason) in &region.failures {
            summary += &format!(" No status from {endpoint}: {reason}.");
        }
        "The region was not checked. Nodes of this release serve no callers in it, and exchange no changes or \
         revocations with it."
    } else {
        "Such a node was not checked, and cannot follow the other nodes."
    };

    let problem = Problem::failing(ProblemKind::UpgradeRequired, region, summary)
        .effect(effect)
        .advice(step);
    Some(problem)
}

/// This is only a warning, because it is normal while an upgrade is in progress.
fn observer_too_old(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let own_version = &topology.observations.own_version;
    let own_release = release_of(own_version)?;
    let newer: Vec<u64> = region
        .responses()
        .filter(|node| release_of(&node.software_version) > Some(own_release))
        .map(|node| node.node_id)
        .collect();
    if newer.is_empty() {
        return None;
    }

    let summary = format!(
        "This kmsctl has version {own_version}, which is older than the release on {} of {}.",
        nodes(&newer),
        region.name
    );
    let problem = Problem::warning(ProblemKind::UpgradeRequired, region, summary)
        .effect("Callers are not affected, but status may miss problems that the newer release reports.")
        .advice("Upgrade kmsctl to the release of the nodes.");
    Some(problem)
}

/// The major and the minor number of a version. A patch adds no checks.
fn release_of(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
