//! Files of a running node that would prevent its next start.

use super::nodes::nodes_where;
use crate::text::nodes;
use crate::topology::Region;
use crate::{Problem, ProblemKind};

pub(super) fn check(region: &Region<'_>) -> Vec<Problem> {
    [snapshot_damaged(region), restart_would_fail(region)]
        .into_iter()
        .flatten()
        .collect()
}

fn snapshot_damaged(region: &Region<'_>) -> Option<Problem> {
    let ids = nodes_where(region, |health| health.snapshot_damage.is_some())?;
    let first = region
        .node_health()
        .find_map(|(_, health)| health.snapshot_damage.as_ref())?;
    let summary = format!(
        "The snapshot is unreadable on {} of {}: {first}.",
        nodes(&ids),
        region.name
    );

    let problem = Problem::warning(ProblemKind::SnapshotDamaged, region, summary)
        .failing_if(region.every_majority_has(|node| ids.contains(&node.node_id)))
        .effect("Such a node may not start again. While it leads, a follower that is far behind cannot catch up.")
        .advice(
            "Do not restart: the node rewrites the snapshot from its memory. If this lasts, its log says why, \
             such as a full disk or a folder that it cannot write.",
        );
    Some(problem)
}

fn restart_would_fail(region: &Region<'_>) -> Option<Problem> {
    let ids = nodes_where(region, |health| !health.restart_problems.is_empty())?;
    let first = region
        .node_health()
        .find_map(|(_, health)| health.restart_problems.first())?;
    let summary = format!(
        "The files on {} of {} would prevent a restart: {first}.",
        nodes(&ids),
        region.name
    );
    let problem = Problem::warning(ProblemKind::RestartWouldFail, region, summary)
        .failing_if(region.every_majority_has(|node| ids.contains(&node.node_id)))
        .effect("Callers are not affected until such a node stops.")
        .advice(
            "Do not restart until this is corrected. For a configuration or a certificate, install the node's \
             complete folder, and check it with `kmsd check-config --files`.",
);
    Some(problem)
}
