//! Load balancers that have stopped checking the nodes.

use crate::text::nodes;
use crate::topology::Region;
use crate::{Problem, ProblemKind};

pub(super) fn check(region: &Region<'_>) -> Option<Problem> {
    let unchecked = region.node_health().filter(|(_, health)| health.balancer_silent);
    let ids: Vec<u64> = unchecked.map(|(id, _)| id).collect();
    if ids.is_empty() {
        return None;
    }

    let summary = format!(
        "Every load balancer has stopped checking {} of {}.",
        nodes(&ids),
        region.name
    );
    let problem = Problem::warning(ProblemKind::BalancerSilent, region, summary)
        .effect("Callers that use a balancer may not reach these nodes.")
        .advice(
            "Start the balancers, and check that they reach the nodes' probes. If you have removed them for good, \
             restart the nodes one at a time to end this warning.",
        );
    Some(problem)
}
