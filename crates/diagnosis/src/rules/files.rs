//! Files of a running node that would prevent its next start, or that it cannot write.

use super::nodes::nodes_where;
use crate::text::nodes;
use crate::topology::Region;
use crate::{Problem, ProblemKind};
use kms_proto::admin::v1::NodeHealth;

pub(super) fn check(region: &Region<'_>) -> Vec<Problem> {
    [
        snapshot_damaged(region),
        snapshot_failing(region),
        restart_would_fail(region),
    ]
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

/// Returns why a node cannot write snapshots, unless another problem covers that.
fn snapshot_failure(health: &NodeHealth) -> Option<&String> {
    let is_explained = health.disk_full || health.snapshot_damage.is_some();
    health.snapshot_failure.as_ref().filter(|_| !is_explained)
}

fn snapshot_failing(region: &Region<'_>) -> Option<Problem> {
    let ids = nodes_where(region, |health| snapshot_failure(health).is_some())?;
    let first = region
        .node_health()
        .find_map(|(_, health)| snapshot_failure(health))?;
    let summary = format!(
        "Snapshots keep failing on {} of {}: {first}.",
        nodes(&ids),
        region.name
    );

    let problem = Problem::warning(ProblemKind::SnapshotFailing, region, summary)
        .effect(
            "The log grows until the disk is full, a restart takes longer, and a destruction cannot finish.",
        )
        .advice(
            "Correct the cause, such as the owner of the folder or a lack of space. The node keeps trying.",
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
