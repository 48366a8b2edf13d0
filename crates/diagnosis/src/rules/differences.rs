//! Regions that differ from the topology file. The observer has compared them.

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    // The runbooks of these states come first, and the nodes' reports may be stale. A balancer's checks never are.
    let is_recovering = !region.has_quorum() || region.is_fenced() || topology.is_failed_over(region);
    let differences = topology.observations.differences.iter().filter(|difference| {
        let is_own = difference.region == region.name && region.cluster.as_ref() == Some(&difference.cluster);
        is_own && (!is_recovering || difference.outdated_balancer.is_some())
    });

    let has_outdated_balancer = differences
        .clone()
        .any(|difference| difference.outdated_balancer.is_some());
    let mut messages: Vec<&str> = differences
        .map(|difference| difference.message.trim_end_matches('.'))
        .collect();
    messages.dedup();
    if messages.is_empty() {
        return None;
    }

    let summary = format!("{} does not match your copy of the topology.", region.name);
    let problem = Problem::warning(ProblemKind::TopologyDiffers, region, summary)
        .failing_if(has_outdated_balancer)
        .effect(if has_outdated_balancer {
            "A load balancer may lack the addresses of some nodes, so its callers may fail when another node or site does."
        } else {
            "What the topology declares may not be in force."
        })
        .advice(format!(
            "`kmsctl setup apply` makes the changes that it can, and lists the others. At present, {}.",
            messages.join(". Also, ")
        ));
    Some(problem)
}
