//! Regions that differ from the topology file. The observer has compared them.

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    // The runbooks of these states come first, and the nodes' reports may be stale.
    if !region.has_quorum() || region.is_fenced() || topology.is_failed_over(region) {
        return None;
    }

    let mut messages = Vec::new();
    for difference in &topology.observations.differences {
        if difference.region == region.name && region.cluster.as_ref() == Some(&difference.cluster) {
            messages.push(difference.message.trim_end_matches('.'));
        }
    }
    messages.dedup();
    if messages.is_empty() {
        return None;
    }

    let summary = format!("{} does not match your copy of the topology.", region.name);
    let problem = Problem::warning(ProblemKind::TopologyDiffers, region, summary)
        .effect("What the topology declares may not be in force.")
        .advice(format!(
            "`kmsctl setup apply` makes the changes that it can, and lists the others. At present, {}.",
            messages.join(". Also, ")
        ));
    Some(problem)
}
