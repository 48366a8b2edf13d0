//! Regions that serve the callers of another region, or may lack its revocations.

use crate::text::list;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};
use std::collections::BTreeSet;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> impl Iterator<Item = Problem> {
    let outdated = match region
        .node_health()
        .find_map(|(_, health)| health.superseded_by.as_ref())
    {
        Some(partner) => superseded(topology, region, partner),
        None => unchecked(region),
    };
    outdated
        .into_iter()
        .chain(undelivered(region))
        .chain(incomplete(region))
        .chain(unprotected(topology, region))
        .chain(standing_in(region))
}

fn incomplete(region: &Region<'_>) -> Option<Problem> {
    let name = &region.name;
    let reports = || {
        region
            .node_health()
            .flat_map(|(_, health)| &health.stand_in_partners)
    };
    let partners: BTreeSet<&String> = reports().map(|(partner, _)| partner).collect();
    let (summary, advice) = if let Some((node, _)) = region
        .node_health()
        .find(|(_, health)| health.stand_in_partners.len() < partners.len())
    {
        (
            format!("Node {node} of {name} lacks stand-in partners that other nodes have."),
            "Give all nodes the same [stand_in] section.",
        )
    } else if let Some((partner, _)) = reports().find(|(_, is_set_up)| !**is_set_up) {
        (
            format!("{name} stands in for {partner}, but the two do not exchange all revocations."),
            "The regions must be paired, and list each other under [stand_in] on every node.",
        )
    } else if region.node_health().any(|(_, health)| health.balancer_outdated) {
        (
            format!(
                "A load balancer checked {name} during the last minute without reporting on its stand-in partners."
            ),
            "Run `kmsctl setup`, and install its haproxy.cfg on every balancer. Other monitors should check /readyz instead of /readyz/keys.",
        )
    } else {
        return None;
    };
    let problem = Problem::warning(ProblemKind::StandInIncomplete, region, summary)
        .effect("A revoked credential or key may work again when callers move between the regions.")
        .advice(advice);
    region.is_serving().then_some(problem)
}

fn unprotected(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    // A setting can be missing because the region was left out, or was restored from an older backup.
    let missing = topology
        .others(region)
        .into_iter()
        .flat_map(|other| other.node_health())
        .flat_map(|(_, health)| &health.protected_accounts)
        .find(|(account, partners)| {
            partners.split(',').any(|partner| partner == region.name)
                && region.node_health().all(|(_, health)| {
                    let settings = &health.protected_accounts;
                    !settings.contains_key(*account) && !settings.contains_key(kms_proto::EVERY_ACCOUNT)
                })
        });
    let reason = (region
        .node_health()
        .find_map(|(_, health)| health.protection_problem.clone()))
    .or(missing.map(|(account, _)| {
        let account = kms_text::shell_word(account);
        format!("only its partners protect account {account}, so run `kmsctl accounts protect {account}` in this region")
    }))?;
    let summary = format!("Protection is incomplete in {}: {reason}.", region.name);
    let problem = Problem::warning(ProblemKind::ProtectionIncomplete, region, summary)
.effect("Keys may be unavailable in an outage, or cannot be fully managed.")
.advice("Keys are copied while all members of the council respond. After a change to the topology, run `kmsctl setup apply`.");
    region.is_serving().then_some(problem)
}

/// While the partner responds, the rules for recovery report the split brain.
fn superseded(topology: &Topology<'_>, region: &Region<'_>, partner: &str) -> Option<Problem> {
    let observed = topology
        .others(region)
        .into_iter()
        .find(|other| other.name == partner);
    if observed.is_some_and(|other| other.best_node().is_some()) {
        return None;
    }

    let name = &region.name;
    let summary = format!("{partner} declared {name} lost with break-glass, and cannot be queried now.");
    let problem = Problem::failing(ProblemKind::SplitBrain, region, summary).effect(format!(
        "Load balancers send no callers to {name}, because it lacks the revocations of {partner}."
    ));
    if observed.is_some_and(|other| topology.is_below_floor(other)) {
        return Some(problem.advice(format!("Upgrade {partner}, which is running, and then settle.")));
    }

    let promote = ["disaster", "promote", "--lost", partner, "--break-glass"];
    let problem = problem
        .advice(format!(
            "Settle when {partner} returns. Otherwise, two operators can break the glass here too, and must then repeat \
             the revocations that were made there."
        ))
        .run(&format!("continue without {partner}"), [topology.command(region, &promote)]);
    Some(problem)
}

fn unchecked(region: &Region<'_>) -> Option<Problem> {
    let partners: BTreeSet<&String> = region
        .node_health()
        .flat_map(|(_, health)| &health.unchecked_partners)
        .collect();
    if partners.is_empty() || !region.is_serving() {
        return None;
    }
    let partners = list(partners);
    let summary = format!(
        "{} serves callers, but has not caught up with {partners}.",
        region.name
    );
    let problem = Problem::failing(ProblemKind::RevocationsUnchecked, region, summary)
        .effect(format!("Credentials and keys that were revoked in {partners} may still work here."))
        .advice("Repeat recent revocations here. The problem ends when this region reaches that partner, or a majority of the regions.");
    Some(problem)
}

fn undelivered(region: &Region<'_>) -> Option<Problem> {
    let partners: BTreeSet<&String> = region
        .node_health()
        .flat_map(|(_, health)| &health.undelivered_partners)
        .collect();
    if partners.is_empty() {
        return None;
    }

    let (name, partners) = (&region.name, list(partners));
    let summary =
        format!("{name} has changes that have reached neither {partners} nor a majority of the regions.");
    let problem = Problem::failing(ProblemKind::RevocationsUnchecked, region, summary)
        .effect(format!(
            "If {name} is lost now, credentials and keys that it has revoked may work in {partners}."
        ))
        .advice("Bring back the partner or another region. The changes are then delivered automatically.");
    Some(problem)
}

fn standing_in(region: &Region<'_>) -> Option<Problem> {
    let addressed: BTreeSet<&String> = region
        .node_health()
        .flat_map(|(_, health)| &health.standing_in_for)
        .collect();
    if addressed.is_empty() {
        return None;
    }
    let addressed = list(addressed);
    let summary = format!(
        "{} has stood in for {addressed} during the last minute.",
        region.name
    );
    let problem = Problem::warning(ProblemKind::StandingIn, region, summary)
        .effect(format!(
            "These callers can use protected and multi-Region keys, but the other keys of {addressed} only if their calls can be forwarded."
        ))
        .advice("If no region is down, check the load balancer's health checks and the callers' endpoint.");
    Some(problem)
}
