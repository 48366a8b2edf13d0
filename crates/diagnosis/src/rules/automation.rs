//! Automatic failover that is configured, but would not happen now.

use crate::answers::describe_automatic_step;
use crate::plan::automatic::{delay_of, reported_step, suspended_s};
use crate::text::duration;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

const EFFECT: &str =
    "If a site is lost now, no key can be created or changed for it until you run `kmsctl recover`.";

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    suspended(topology, region).or_else(|| awaiting_failback(topology, region))
}

/// A suspension holds for the whole cluster, so only the first region that has one reports it.
fn suspended(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let cluster = || {
        topology
            .regions
            .iter()
            .filter(|other| other.cluster == region.cluster)
    };
    let first = cluster().find(|other| suspended_s(other).is_some())?;
    if first.name != region.name || cluster().all(|site| delay_of(site).is_none()) {
        return None;
    }

    let left = duration(cluster().filter_map(suspended_s).max()?);
    let summary = format!("Automatic failover and failback are suspended for another {left}.");
    let problem = Problem::warning(ProblemKind::FailoverPaused, region, summary)
        .effect(EFFECT)
        .run(
            "end the suspension earlier",
            [topology.command(region, &["disaster", "resume"])],
        );
    Some(problem)
}

fn awaiting_failback(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let links = topology.links_to(region);
    let link = links
        .iter()
        .find(|link| link.peer.awaits_automatic_failback && delay_of(link.from).is_some())?;

    let mut summary = format!(
        "{} still manages keys or accounts of {} after an automatic failover",
        link.from.name, region.name
    );
    if let Some((site, step)) = reported_step(topology, region).filter(|(_, step)| step.is_failback) {
        summary += &format!(": {}", describe_automatic_step(site, step));
    }
    let problem = Problem::warning(ProblemKind::FailoverPaused, region, summary + ".")
        .effect(format!(
            "If {} is lost now, no key can be created or changed for it until you run `kmsctl recover`.",
            link.from.name
        ))
        .recover("fail back now", topology, link.from);
    Some(problem)
}
