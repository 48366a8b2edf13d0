//! Condenses the observations and problems of a region into one [`RegionSummary`].

use std::collections::BTreeSet;

use crate::plan::automatic::reported_step;
use crate::report::worst;
use crate::topology::{Region, Topology};
use crate::{AuditState, DiskState, Problem, ProblemKind, RegionSummary, answers, rules};

pub(crate) fn summarize(topology: &Topology<'_>, region: &Region<'_>, problems: &[Problem]) -> RegionSummary {
    let is_own = |problem: &&Problem| problem.cluster == region.cluster && problem.region == region.name;
    let problems: Vec<&Problem> = problems.iter().filter(is_own).collect();
    let has = |kind| problems.iter().any(|problem| problem.code == kind);

    let disk = if has(ProblemKind::DiskFull) {
        Some(DiskState::Full)
    } else if has(ProblemKind::DiskLow) {
        Some(DiskState::Low)
    } else {
        region.node_health().next().map(|_| DiskState::Ok)
    };
    let audit = if has(ProblemKind::AuditFailing) {
        Some(AuditState::Failing)
    } else if has(ProblemKind::AuditDamaged) {
        Some(AuditState::Damaged)
    } else if has(ProblemKind::AuditDiskLow) {
        Some(AuditState::Low)
    } else {
        let is_reported = region.nodes.iter().any(|node| node.audit_trail.is_some());
        is_reported.then_some(AuditState::Ok)
    };

    let split_brain = rules::is_in_split_brain(topology, region);
    let lags: Option<Vec<u64>> = if region.health.is_some() {
        region.peers().map(|peer| peer.lag_ms).collect()
    } else {
        None
    };
    let backup = rules::backup_state(region);
    let continuous = rules::continuous_backup(region);
    let builds = rules::builds(region.responses());
    let versions: BTreeSet<String> = builds
        .iter()
        .map(|build| format!("{}/{}", build.version, build.newest_feature_level))
        .collect();
    let trails = || region.nodes.iter().filter_map(|node| node.audit_trail.as_ref());
    let seals = region
        .nodes
        .iter()
        .flat_map(|node| &node.seals)
        .flat_map(|node| &node.seals);

    let stand_in = if answers::is_down(topology, region, &problems) {
        answers::stand_in(topology, region)
    } else {
        None
    };
    let unprotected_keys = region.health.as_ref().and_then(|health| {
        if health.stand_in_partners.is_empty() {
            Some(health.outage_forecast.as_ref()?.stopping_keys.clone())
        } else {
            Some(health.unprotected_keys.clone())
        }
    });

    RegionSummary {
        witness: topology.is_witness(region),
        answers: answers::answer(topology, region, &problems),
        stand_in,
        is_failover_scheduled: reported_step(topology, region)
            .is_some_and(|(_, step)| !step.is_failback && step.due_in_s.is_some() && step.obstacle.is_none()),
        balancer_check_age_s: answers::balancer_check_age_ms(region).map(|ms| ms / 1_000),
        http_endpoints: answers::http_endpoints(topology, region),
        seal_providers: BTreeSet::from_iter(seals.map(|seal| seal.provider.clone()))
            .into_iter()
            .collect(),
        approvals: region.nodes.iter().map(|node| node.approvals).min(),
        unprotected_keys,
        audit_retention_s: trails().filter_map(|trail| trail.retention_s).min(),
        audit_archived: trails().map(|trail| trail.archive.is_some()).min(),
        cluster: region.cluster.clone(),
        region: region.name.clone(),
        contexts: region
            .contexts
            .iter()
            .map(|context| context.name.clone())
            .collect(),
        severity: worst(problems.iter().copied()),
        reachability: region.reachability(),
        nodes_reachable: region.responses().count(),
        nodes_queried: region.responses().count() + region.failures.len(),
        quorum: if topology.is_below_floor(region) {
            None
        } else if topology.is_up(region) {
            Some(true)
        } else {
            region.nodes.first().map(|_| false)
        },
        disk,
        audit,
        fenced: region.best_node().map(|_| region.is_fenced()),
        split_brain: (split_brain || region.health.is_some()).then_some(split_brain),
        replication_lag_ms: lags.map(|lags| lags.into_iter().max().unwrap_or(0)),
        backup: backup.map(|(state, _)| state),
        backup_age_s: backup.and_then(|(_, age_s)| age_s),
        backup_lag_ms: continuous.and_then(|report| report.lag_ms),
        backup_covered_index: continuous
            .map(|report| report.covered_index)
            .filter(|index| *index > 0),
        backup_required: continuous.map(|report| report.required),
        restore_proof_age_s: rules::proof_age_s(region),
        certificate_expires_in_s: rules::first_certificate_expiry(topology, region),
        clock_offset_ms: rules::worst_clock_offset_ms(region),
        versions: versions.into_iter().collect(),
        builds,
    }
}
