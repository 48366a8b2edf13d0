//! Problems within one region: its nodes, disks, audit trails, clocks and versions.
//!
//! The thresholds are those of `docs/alerts.yml`.

use std::collections::BTreeMap;

use kms_proto::admin::v1::{NodeHealth, RegionStatusResponse};
use kms_text::count;

use super::seals::is_sealed;
use crate::text::{duration, nodes, offset};
use crate::topology::{Region, Topology, audit_problem};
use crate::{Build, Problem, ProblemKind};

const LOW_DISK_BYTES: u64 = 2_000_000_000;
const CLOCK_OFFSET_MAX_MS: u64 = 1_000;
const LOG_TIME_AHEAD_MAX_MS: i64 = 60_000;

/// A member that has not responded to its leader for this long is down.
const MEMBER_SILENT_MS: u64 = 5_000;

type Rule = fn(&Topology<'_>, &Region<'_>) -> Option<Problem>;

const RULES: &[Rule] = &[
    log_stalled,
    node_down,
    node_not_serving,
    disk_full,
    disk_low,
    audit_failing,
    audit_disk_low,
    audit_damaged,
    log_time_stopped,
    clock_skew,
    version_skew,
];

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    RULES.iter().filter_map(|rule| rule(topology, region)).collect()
}

/// Applies only the rules for disks that cannot be written.
pub(super) fn check_disks(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let problems = [disk_full(topology, region), audit_failing(topology, region)];
    problems.into_iter().flatten().collect()
}

/// The ids of the nodes whose health report satisfies `test`; `None` if there are none.
pub(super) fn nodes_where(region: &Region<'_>, test: impl Fn(&NodeHealth) -> bool) -> Option<Vec<u64>> {
    let matching = region.node_health().filter(|(_, health)| test(health));
    Some(matching.map(|(id, _)| id).collect::<Vec<_>>()).filter(|ids| !ids.is_empty())
}

/// The members that responded neither to the observer nor to the leader. This finds nodes that no context
/// lists.
pub(crate) fn silent_members(region: &Region<'_>) -> Vec<u64> {
    let leader = region
        .best_node()
        .filter(|node| node.leader_id == Some(node.node_id));
    let members = leader.into_iter().flat_map(|leader| &leader.members);
    members
        .filter(|member| member.last_heard_ms.is_none_or(|ms| ms >= MEMBER_SILENT_MS))
        .map(|member| member.node_id)
        .filter(|id| !region.has_responded(*id))
        .collect()
}

fn log_stalled(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let name = &region.name;
    let mut sentences = Vec::new();
    for (id, health) in region.node_health() {
        if let Some(ms) = health.commits_stalled_ms {
            sentences.push(format!(
                "Node {id} leads {name}, but has committed nothing for {}.",
                duration(ms / 1_000)
            ));
        }
        if let Some(ms) = health.resigned_after_stall_ms {
            sentences.push(format!(
                "Node {id} of {name} resigned {} ago, because its commits had stalled.",
                duration(ms / 1_000)
            ));
        }
        // A damaged snapshot explains why members do not catch up, and is reported as its own problem.
        if !health.stalled_members.is_empty() && health.snapshot_damage.is_none() {
            sentences.push(format!(
                "The log of {name} makes no progress on {}.",
                nodes(&health.stalled_members)
            ));
        }
    }
    if sentences.is_empty() || !region.has_quorum() {
        return None;
    }

    let rejects_changes = nodes_where(region, |health| health.commits_stalled_ms.is_some()).is_some();
    let problem = Problem::warning(ProblemKind::LogStalled, region, sentences.join(" "))
        .failing_if(rejects_changes)
        .effect(if rejects_changes {
            "Every change fails, including revocations."
        } else {
            "Changes succeed, but may stop if another node fails."
        })
        .advice(
            "Check the MTU and the bandwidth of the links between the nodes, and their disks. A node that is \
             receiving a large snapshot needs only time.",
        );
    Some(problem.show_nodes(topology, region))
}

fn node_down(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let name = &region.name;
    let silent = silent_members(region);
    let failures: Vec<_> = region
        .failures
        .iter()
        .filter(|(endpoint, _)| !region.is_denied(endpoint))
        .collect();
    if !region.has_quorum() || (silent.is_empty() && failures.is_empty()) {
        return None;
    }

    let mut sentences = Vec::new();
    if !silent.is_empty() {
        sentences.push(format!("The leader of {name} cannot reach {}.", nodes(&silent)));
    }
    sentences.extend(
        failures
            .iter()
            .map(|(endpoint, reason)| format!("No status from {endpoint}: {reason}.")),
    );

    let voters = region.voter_count();
    let down = silent.len().max(failures.len());
    let effect = match voters.saturating_sub(down + voters / 2 + 1) {
        0 => format!("{name} still has quorum, but may lose it if one more node fails."),
        spare => format!(
            "{name} still has quorum, and tolerates the loss of {}.",
            count(spare, "more node")
        ),
    };

    let problem = Problem::warning(ProblemKind::NodeDown, region, sentences.join(" "))
        .effect(effect)
        .advice(
            "Read the end of the node's log, and start it. If its disk is gone, start it empty, and run \
             `kmsctl recover`.",
        );
    Some(problem.show_nodes(topology, region))
}

fn node_not_serving(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let audited = region
        .nodes
        .iter()
        .filter(|node| audit_problem(node).is_none() && !is_sealed(node));
    let sentences: Vec<String> = audited
        .filter_map(|node| {
            let reason = node.not_serving_reason.as_ref()?;
            Some(format!(
                "Node {} of {} is not serving: {reason}.",
                node.node_id, region.name
            ))
        })
        .collect();
    if sentences.is_empty() || !region.has_quorum() {
        return None;
    }
    let none_serves = region.nodes.iter().all(|node| node.not_serving_reason.is_some());
    let no_majority_serves = region.every_majority_has(|node| node.not_serving_reason.is_some());
    let problem = Problem::warning(ProblemKind::NodeNotServing, region, sentences.join(" "))
        .failing_if(none_serves || no_majority_serves)
        .effect(match (none_serves, no_majority_serves) {
            (true, _) => "No node that responded serves requests.",
            (false, true) => {
                "Requests to such a node fail. No majority serves, so changes may fail on every node."
            }
            (false, false) => "Requests to such a node fail. The other nodes serve requests.",
        })
        .advice("This is normal for a few seconds after a start. If it lasts, read the node's log.");
    Some(problem.show_nodes(topology, region))
}

fn disk_full(_: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let full = nodes_where(region, |health| health.disk_full)?;
    let voters = region.voter_count();
    let writable = voters.saturating_sub(full.len() + silent_members(region).len());
    let rejects_changes = writable * 2 <= voters;
    let summary = format!("The data disk is full on {} of {}.", nodes(&full), region.name);
    let problem = Problem::warning(ProblemKind::DiskFull, region, summary)
        .failing_if(rejects_changes)
        .effect(if rejects_changes {
            "All changes except revocations are rejected. Encrypt and Decrypt work until the space \
             that is reserved for the audit trail runs out."
        } else {
            "Requests still succeed, but changes are rejected once a majority of the disks is full."
        })
        .advice(
            "Free or add space on the disk, but delete nothing in the data folder. The node recovers \
             automatically within 10 seconds.",
        );
    Some(problem)
}

fn is_low(free_bytes: Option<u64>) -> bool {
    free_bytes.is_some_and(|bytes| bytes < LOW_DISK_BYTES)
}

fn disk_low(_: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let low = nodes_where(region, |health| {
        is_low(health.disk_free_bytes) && !health.disk_full
    })?;
    let summary = format!(
        "The data disk has less than 2 GB free on {} of {}.",
        nodes(&low),
        region.name
    );
    let problem = Problem::warning(ProblemKind::DiskLow, region, summary)
        .effect("Callers are not affected yet. Changes are rejected once a majority of the disks is full.")
        .advice("Free or add space on the disk, but delete nothing in the data folder.");
    Some(problem)
}

fn audit_failing(_: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let nodes = region.nodes.iter();
    let sentences: Vec<String> = nodes
        .filter_map(|node| {
            Some(format!(
                "Node {} of {}: {}.",
                node.node_id,
                region.name,
                audit_problem(node)?
            ))
        })
        .collect();
    let summary = (!sentences.is_empty()).then(|| sentences.join(" "))?;
    let problem = Problem::failing(ProblemKind::AuditFailing, region, summary)
        .effect(
            "A node that cannot write its audit trail rejects requests, including Decrypt. On a full disk, \
             revocations and operators' commands still work if they are sent to it directly.",
        )
        .advice("Free space on the disk of the audit trail, or repair it. The node recovers automatically.");
    Some(problem)
}

fn audit_disk_low(_: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    // By default the trail is on the data disk, which has its own problems.
    let low = nodes_where(region, |health| {
        is_low(health.audit_free_bytes) && !is_low(health.disk_free_bytes)
    })?;
    let summary = format!(
        "The disk of the audit trail has less than 2 GB free on {} of {}.",
        nodes(&low),
        region.name
    );
    let problem = Problem::warning(ProblemKind::AuditDiskLow, region, summary)
        .effect("When the disk is full, the node accepts only revocations and operators' commands.")
        .advice(format!(
            "Add space, or lower keep_days or size_max_mib under {}",
            region.how_to_set("[settings.audit]", "[audit]")
        ));
    Some(problem)
}

fn audit_damaged(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let damaged = nodes_where(region, |health| health.audit_files_damaged > 0)?;
    let summary = format!(
        "Audit files were deleted, replaced or truncated on {} of {}.",
        nodes(&damaged),
        region.name
    );
    let problem = Problem::warning(ProblemKind::AuditDamaged, region, summary)
        .effect("Callers are not affected, but audit records may be missing.")
        .advice(
            "Find what changed the files, such as log rotation. This warning lasts until the node restarts.",
        )
        .run(
            "list the missing records",
            [topology.command(region, &["audit", "verify"])],
        );
    Some(problem)
}

/// The clock offset with the largest magnitude among the region's nodes.
pub(crate) fn worst_clock_offset_ms(region: &Region<'_>) -> Option<i64> {
    let offsets = region.nodes.iter().filter_map(|node| node.clock_offset_ms);
    offsets.max_by_key(|ms| ms.unsigned_abs())
}

fn log_time_stopped(_: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    if !region.has_quorum() {
        return None;
    }
    let health = region.health.as_ref()?;
    let name = &region.name;
    let offset_ms = health.log_time_offset_ms?;

    let gap = duration(offset_ms.unsigned_abs() / 1_000);
    let (summary, advice) = match health.log_time_hold_ms {
        Some(ms) => (
            format!(
                "The clocks of {name} are {gap} ahead of its log time, which is held for another {}.",
                duration(ms / 1_000)
            ),
            "This is normal after a long downtime or a restore. Otherwise correct the clocks before the hold ends, \
             because the region then deletes everything that is due by them.",
        ),
        None if offset_ms > LOG_TIME_AHEAD_MAX_MS => (
            format!("The log time of {name} is {gap} ahead of its clocks, and waits for them."),
            "Check NTP. If the clocks are right, they were once ahead: search the audit trail for keys that were \
             deleted early.",
        ),
        None => return None,
    };

    let problem = Problem::warning(ProblemKind::LogTimeStopped, region, summary)
        .effect("Keys work and replicate. Scheduled deletions and automatic rotations wait.")
        .advice(advice);
    Some(problem)
}

fn clock_skew(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    if nodes_where(region, |health| health.clocks_disputed).is_some() {
        let summary = format!(
            "The clocks of the nodes of {} disagree, and no majority decides.",
            region.name
        );
        let problem = Problem::warning(ProblemKind::ClockSkew, region, summary)
            .effect("A node that is more than 5 minutes off may reject the signatures of AWS clients.")
            .advice("Synchronize the machines' clocks with NTP, and start any node that is down.");
        return Some(problem.show_nodes(topology, region));
    }
    let nodes = region.nodes.iter();
    let sentences: Vec<String> = nodes
        .filter_map(|node| {
            let ms = node
                .clock_offset_ms
                .filter(|ms| ms.unsigned_abs() >= CLOCK_OFFSET_MAX_MS)?;
            Some(format!(
                "The clock of node {} is {} the time of {}.",
                node.node_id,
                offset(ms),
                region.name
            ))
        })
        .collect();
    let summary = (!sentences.is_empty()).then(|| sentences.join(" "))?;
    let problem = Problem::warning(ProblemKind::ClockSkew, region, summary)
        .effect("Callers are not affected while most clocks are right: the node uses the region's time.")
        .advice("Synchronize the machine's clock with NTP.");
    Some(problem.show_nodes(topology, region))
}

/// The distinct builds that these nodes run.
pub(crate) fn builds<'a>(responses: impl Iterator<Item = &'a RegionStatusResponse>) -> Vec<Build> {
    let mut ids_by_build: BTreeMap<_, Vec<u64>> = BTreeMap::new();
    for node in responses {
        // A binary that reports no level supports the first.
        let level = node.newest_feature_level.max(1);
        let build = (&node.software_version, level, &node.software_commit);
        ids_by_build.entry(build).or_default().push(node.node_id);
    }
    ids_by_build
        .into_iter()
        .map(|((version, newest_feature_level, commit), nodes)| Build {
            version: version.clone(),
            commit: (!commit.is_empty()).then(|| commit.clone()),
            newest_feature_level,
            nodes,
        })
        .collect()
}

fn describe_build(build: &Build) -> String {
    let commit = match &build.commit {
        Some(commit) => format!("commit {commit}, "),
        None => String::new(),
    };
    format!(
        "{} ({commit}feature level {}) on {}",
        build.version,
        build.newest_feature_level,
        nodes(&build.nodes)
    )
}

fn version_skew(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let builds = builds(region.nodes.iter().copied());
    if builds.len() < 2 {
        return None;
    }
    let descriptions: Vec<String> = builds.iter().map(describe_build).collect();
    let summary = format!(
        "The nodes of {} run different versions: {}.",
        region.name,
        descriptions.join("; ")
    );
    let problem = Problem::warning(ProblemKind::VersionSkew, region, summary)
        .effect("Requests succeed, but fixes and new features are incomplete until every node is upgraded.")
        .advice("Finish the rolling upgrade, one node at a time.");
    Some(problem.show_nodes(topology, region))
}
