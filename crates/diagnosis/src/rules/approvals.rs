//! Nodes at which one operator can avoid the two-person approval that other nodes require.

use crate::text::nodes;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

/// Compares the whole cluster, because an operator's certificate is valid in every region.
pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let is_required = topology
        .regions
        .iter()
        .filter(|other| other.cluster == region.cluster)
        .any(|other| other.nodes.iter().any(|node| node.approvals));
    let exempt: Vec<u64> = region
        .nodes
        .iter()
        .filter(|node| !node.approvals)
        .map(|node| node.node_id)
        .collect();
    if !is_required || exempt.is_empty() {
        return None;
    }
    let summary = format!(
        "Two-person approval is off on {} of {}, but other nodes require it.",
        nodes(&exempt),
        region.name
    );
    let problem = Problem::warning(ProblemKind::ApprovalsDiffer, region, summary)
        .effect("Callers are not affected. One operator alone can obtain a root key or an access key there.")
        .advice(format!(
            "Set `approvals = true` {}",
            region.how_to_set("at the top", "under [admin]")
        ));
    Some(problem)
}
