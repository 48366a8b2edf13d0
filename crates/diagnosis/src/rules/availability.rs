//! Whether a region is up, who can reach it, and whether to fail over.

use kms_text::{count, plural};

use super::recovery::is_in_split_brain;
use super::seals::is_sealed;
use crate::answers::{describe_automatic_step, stand_in};
use crate::plan::automatic::reported_step;
use crate::plan::{Obstacle, failover};
use crate::standing::LinkState;
use crate::text::{duration, list};
use crate::topology::{Link, Region, Topology};
use crate::{Problem, ProblemKind, Reachability};

const WITNESS_EFFECT: &str =
    "It is a witness, so no call fails. Without its vote, a failover may need break-glass.";

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let mut problems = access_denied(topology, region);
    let links = topology.links_to(region);
    let was_queried = matches!(
        region.reachability(),
        Reachability::Reachable | Reachability::Unreachable
    );
    let is_down_unseen = region.nodes.is_empty() && topology.is_down(region);
    let is_presumed_up = (topology.is_up(region) && !lacks_quorum(region) && !is_down_unseen)
        || region.reachability() == Reachability::Denied;
    let has_sealed_node = region.nodes.iter().any(|node| is_sealed(node));

    if topology.is_failed_over(region) {
        let is_explained = region.is_fenced() || is_in_split_brain(topology, region);
        if !is_explained {
            problems.push(failed_over(topology, region));
        }
    } else if is_presumed_up {
        if was_queried && !region.has_quorum() {
            problems.push(unreachable_from_here(topology, region, &links));
        }
        problems.extend(peer_link_down(topology, region, &links));
    } else if has_sealed_node && region.failures.is_empty() {
        // The sealed nodes are the cause, and have a problem of their own.
    } else if region.best_node().is_some() {
        problems.push(no_quorum(topology, region));
    } else if !region.nodes.is_empty() {
        // A sealed node does not know whether it has data.
        if !has_sealed_node {
            problems.push(not_bootstrapped(topology, region, &links));
        }
    } else if was_queried || links.iter().any(|link| link.state != LinkState::Unknown) {
        problems.push(region_unreachable(topology, region, &links));
    }
    problems
}

/// Whether the region's own nodes show that it has no quorum. That is newer than any peer's heartbeat.
fn lacks_quorum(region: &Region<'_>) -> bool {
    !region.has_quorum() && region.every_majority_has(|_| true)
}

pub(super) fn access_denied(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let is_checked = region.reachability() == Reachability::Reachable;
    let nothing_is_checked = topology
        .regions
        .iter()
        .all(|region| region.reachability() != Reachability::Reachable);

    let mut problems = Vec::new();
    for (endpoint, reason) in region
        .failures
        .iter()
        .filter(|(endpoint, _)| region.is_denied(endpoint))
    {
        let summary = format!("The node at {endpoint} is running, but a certificate was rejected: {reason}.");
        let problem = Problem::warning(ProblemKind::AccessDenied, region, summary)
            .effect("The node was not checked.")
            .advice("Compare its admin certificate, CA and revocation list with those of the other nodes.");
        problems.push(problem);
    }

    for context in &region.contexts {
        let name = &context.name;
        let (summary, is_failing) = match (context.denial(), &context.credentials_error) {
            (Some(reason), _) => (
                format!("The nodes of context {name} are running, but a certificate was rejected: {reason}."),
                !is_checked,
            ),
            // It is normal to have an application's context beside an operator's.
            (None, Some(reason)) if region.operator_context().is_none() => (
                format!("Context {name} was not checked: {reason}."),
                nothing_is_checked,
            ),
            _ => continue,
        };

        let effect = if is_checked {
            "Another context reaches the region, so only this context is affected."
        } else {
            "The effect on callers is unknown. This does not mean that the region is down."
        };
        let problem = Problem::warning(ProblemKind::AccessDenied, region, summary)
            .failing_if(is_failing)
            .effect(effect)
            .advice(
                "Check admin_endpoints, admin_server_ca, admin_certificate and admin_key of this context in \
                 kmsctl.toml, and that neither your certificate nor those of the nodes have expired.",
            );
        problems.push(problem);
    }
    problems
}

fn failed_over(topology: &Topology<'_>, region: &Region<'_>) -> Problem {
    let name = &region.name;
    let (state, advice) = if topology.is_up(region) {
        (
            "It is running again, but has not caught up with its peers yet.",
            "It returns automatically once it reaches them, and has worked without a break for a while.",
        )
    } else {
        (
            "It has not returned.",
            "Start its nodes, with empty data folders if their disks are gone. If it will never return, dismiss it from \
             the council.",
        )
    };

    let links = topology.links_to(region);
    let witness = links.iter().find(|link| link.from.has_quorum() && link.peer.lost);
    let command = witness.and_then(|link| topology.command(link.from, &["disaster", "status"]));
    let next = if links.iter().any(|link| link.peer.automatic_failovers > 0) {
        "With its disks, it fails back automatically. Without them, run `kmsctl recover`."
    } else {
        "Then run `kmsctl recover`."
    };
    let is_cut_off = region.is_serving() && links.iter().all(|link| link.state == LinkState::Silent);
    let effect = if is_cut_off {
        "It still serves requests, but no peer reaches it, so revocations do not apply there. Repair \
         the network or stop its nodes."
            .to_owned()
    } else if topology.is_witness(region) {
        WITNESS_EFFECT.to_owned()
    } else if let Some(partner) = serving_stand_in(topology, region) {
        format!("{partner} serves its callers, who can use protected and replicated keys.")
    } else {
        "Its callers need a stand-in or another region, which serves only protected and replicated keys."
            .to_owned()
    };

    Problem::warning(
        ProblemKind::FailedOver,
        region,
        format!("{name} was failed over. {state}"),
    )
    .failing_if(is_cut_off)
    .effect(effect)
    .advice(format!("{advice} {next}"))
    .run("see the state of the failover", [command])
}

fn unreachable_from_here(topology: &Topology<'_>, region: &Region<'_>, links: &[Link<'_, '_>]) -> Problem {
    let witnesses: Vec<&Region<'_>> = senders(links, |state| state == LinkState::Up);
    let summary = format!(
        "This machine cannot reach a quorum of {}{}, but it has answered the last heartbeat of {}.",
        region.name,
        first_failure(region),
        names(&witnesses),
    );
    let command = witnesses
        .first()
        .and_then(|from| topology.command(from, &["region", "peers"]));
    Problem::warning(ProblemKind::UnreachableFromHere, region, summary)
        .effect("The region was not checked. Callers on your network may be cut off from it too.")
        .advice("Do not fail over. Check your network and admin_endpoints in kmsctl.toml, and repeat this command.")
        .run("see the view of a peer", [command])
}

fn peer_link_down(topology: &Topology<'_>, region: &Region<'_>, links: &[Link<'_, '_>]) -> Option<Problem> {
    let is_down = |link: &&Link<'_, '_>| {
        // Heartbeats to and from a restored region fail until it is paired again.
        let is_restoring = region.is_fenced() || link.from.is_fenced();
        let is_failing = matches!(link.state, LinkState::Faulty | LinkState::Silent);
        is_failing && !is_restoring && link.from.has_quorum() && !topology.is_failed_over(link.from)
    };
    let down: Vec<&Link<'_, '_>> = links.iter().filter(is_down).collect();
    let first = down.first()?;
    let name = &region.name;
    let summary = format!(
        "{name} is running, but {} cannot replicate to it: {}.",
        list(down.iter().map(|link| &link.from.name)),
        first.peer.problem.as_deref().unwrap_or("its heartbeats time out"),
    );
    let is_isolated = links.iter().all(|link| link.state == LinkState::Silent);
    let effect = if topology.is_witness(region) {
        WITNESS_EFFECT.to_owned()
    } else {
        format!(
            "Encrypt and Decrypt still work. Changes to protected and multi-Region keys can fail or wait, and \
             changes to accounts and access keys, including revocations, do not reach {name}."
        )
    };

    let problem = Problem::warning(ProblemKind::PeerLinkDown, region, summary)
        .failing_if(is_isolated)
        .effect(effect)
        .advice(
            "Check the network between the regions and their replication certificates. If the addresses or \
             the replication CA of the region have changed, pair the regions again.",
        );
    Some(problem.run(
        "see the heartbeats",
        [topology.command(first.from, &["region", "peers"])],
    ))
}

fn no_quorum(topology: &Topology<'_>, region: &Region<'_>) -> Problem {
    let name = &region.name;
    let voters = region.voter_count();
    let responding = region.nodes.len();
    let summary = format!(
        "{name} has no quorum: it needs {} of its {}, and {} {}{}.",
        voters / 2 + 1,
        count(voters, "voter"),
        count(responding, "node"),
        plural(responding, "responds", "respond"),
        first_failure(region),
    );
    Problem::failing(ProblemKind::NoQuorum, region, summary)
        .effect(outage_effect(topology, region))
        .advice(
            "Start the nodes that are down, and check that the nodes reach each other's raft addresses. No \
             data is lost while a majority of the disks exists. Do not remove any node.",
        )
        .show_nodes(topology, region)
}

fn not_bootstrapped(topology: &Topology<'_>, region: &Region<'_>, links: &[Link<'_, '_>]) -> Problem {
    let name = &region.name;
    let summary = format!("The nodes of {name} that respond are not bootstrapped: they have no data.");
    let problem = Problem::failing(ProblemKind::NotBootstrapped, region, summary)
        .effect(outage_effect(topology, region));
    match links.first() {
        Some(link) => problem
            .runbook("docs/runbooks/recover.md")
            .advice(format!(
                "Do not bootstrap it: {} is paired with it, so it had data. Check that its data folders are mounted.",
                link.from.name
            ))
            .recover("rebuild it if the disks are gone", topology, region),
        None => problem.advice(
            "If the region is new, run `kmsctl setup apply` to finish its setup. If it had data, do not \
             bootstrap it: check that its data folders are mounted, or restore it with `kmsctl recover`.",
        ),
    }
}

fn region_unreachable(topology: &Topology<'_>, region: &Region<'_>, links: &[Link<'_, '_>]) -> Problem {
    let name = &region.name;
    let silence_ms = links.iter().filter_map(|link| link.peer.last_heard_ms).min();
    let reached = links.iter().filter(|link| link.state == LinkState::Up);
    let outage = reached.filter_map(|link| link.peer.outage.as_ref()).next();
    let summary = match (outage, silence_ms) {
        (Some(outage), _) => {
            format!("{name} is unreachable from this machine, and serves no call: {outage}.")
        }
        (None, Some(ms)) => format!(
            "{name} has been unreachable for {}.{}",
            duration(ms / 1_000),
            dependents(links)
        ),
        (None, None) => format!(
            "{name} is unreachable from this machine{}.",
            first_failure(region)
        ),
    };
    if topology.is_witness(region) {
        return Problem::warning(ProblemKind::RegionUnreachable, region, summary)
            .effect(WITNESS_EFFECT)
            .advice("Start its nodes. If their disks are gone, start them empty, and run `kmsctl recover`.");
    }
    let problem = Problem::failing(ProblemKind::RegionUnreachable, region, summary);
    if silence_ms.is_none() {
        let effect = match stand_in(topology, region) {
            Some(_) => outage_effect(topology, region),
            None => format!(
                "If the region is down, every request to it fails.{}",
                still_working(topology, region)
            ),
        };
        return problem.effect(effect).advice(
            "No peer could confirm the outage. Check your network, admin_endpoints in kmsctl.toml, and \
                 whether kmsd is running on the nodes. If they are only slow, raise --timeout.",
        );
    }
    let problem = problem.effect(outage_effect(topology, region));
    suggest_failover(topology, region, problem)
}

/// Refers to the planned failover, or gives the reason why one would be premature or impossible.
fn suggest_failover(topology: &Topology<'_>, region: &Region<'_>, problem: Problem) -> Problem {
    let failover = match failover(topology, region) {
        Ok(failover) => failover,
        Err(obstacle) => return explain_obstacle(topology, region, &obstacle, problem),
    };

    if let Some((site, step)) = reported_step(topology, region).filter(|(_, step)| step.due_in_s.is_some()) {
        let lead = if step.obstacle.is_none() {
            "No command is needed. Unless"
        } else {
            "Unless"
        };
        return problem
            .advice(format!(
                "{lead} the region returns, {}. For planned work, `kmsctl disaster suspend` prevents that.",
                describe_automatic_step(site, step)
            ))
            .recover("fail over now", topology, failover.successor);
    }

    let advice = match stand_in(topology, region) {
        _ if !failover.has_majority => format!(
            "The remaining regions are not a majority, so a failover needs two operators (break-glass). It \
             declares all regions except {} lost, and causes a split brain if any of them is still running.",
            failover.successor.name
        ),
        Some(partner) if !partner.serving => {
            "A failover does not redirect callers. If they use load balancers, first check that those are running \
             the current haproxy.cfg. Fail over only if changes cannot wait: a failover cannot be cancelled."
                .to_owned()
        }
        Some(_) => {
            "Bring the region back. Fail over only if such changes cannot wait: a failover cannot be cancelled."
                .to_owned()
        }
        None => "If the region will be back soon, you can wait: a failover cannot be cancelled.".to_owned(),
    };
    problem
        .advice(advice)
        .recover("fail over", topology, failover.successor)
}

fn explain_obstacle(
    topology: &Topology<'_>,
    region: &Region<'_>,
    obstacle: &Obstacle<'_, '_>,
    problem: Problem,
) -> Problem {
    let (successor, advice) = match obstacle {
        Obstacle::NoSuccessor => {
            return problem
                .advice("No other region can take over now. Start the nodes, or repair another region first.");
        }
        Obstacle::NotInCouncil(successor) => (
            successor,
            "It cannot fail over, because it is not a member of a council. Start its nodes, or restore it.".to_owned(),
        ),
        Obstacle::Unchecked(successor, unchecked) => (
            successor,
            format!(
                "{} could not be queried, and may still reach {}. Check that before you fail over.",
                names(unchecked),
                region.name
            ),
        ),
        Obstacle::MissingVote(successor, reason) => (
            successor,
            format!("It cannot fail over while {reason}. Repair that, or start its nodes."),
        ),
        Obstacle::MayBeRestarting(successor) => (
            successor,
            "A peer received a response from a missing region only seconds ago, so it may be restarting. Check \
             again shortly before you fail over."
                .to_owned(),
        ),
    };
    let show_peers = [topology.command(successor, &["region", "peers"])];
    problem.advice(advice).run("see the heartbeats", show_peers)
}

/// The sentence that counts the keys and accounts whose primary is in an unreachable region. Each peer counts
/// only the keys of which it has a replica, so the largest count is a lower bound.
fn dependents(links: &[Link<'_, '_>]) -> String {
    let key_counts = || links.iter().filter_map(|link| link.peer.primary_keys);
    let accounts = links
        .iter()
        .filter(|link| !link.peer.witness)
        .filter_map(|link| link.peer.home_accounts)
        .max();
    let (Some(keys), Some(accounts)) = (key_counts().max(), accounts) else {
        return String::new();
    };
    let bound = if key_counts().any(|other| other != keys && other != 0) {
        "at least "
    } else {
        ""
    };
    let waiting = match (keys, accounts) {
        (0, 0) => return String::new(),
        (0, _) => count(accounts, "account"),
        (_, 0) => count(keys, "key"),
        _ => format!("{} and {}", count(keys, "key"), count(accounts, "account")),
    };
    format!(" Most changes to {bound}{waiting} must wait for it, or for a failover.")
}

/// The partner that is known to receive the calls for `region`, which must be down.
pub(super) fn serving_stand_in(topology: &Topology<'_>, region: &Region<'_>) -> Option<String> {
    let partner = stand_in(topology, region)?;
    partner.serving.then_some(partner.region)
}

/// Describes the effect of a region's outage on its callers.
pub(super) fn outage_effect(topology: &Topology<'_>, region: &Region<'_>) -> String {
    let name = &region.name;
    match stand_in(topology, region) {
        Some(partner) if !partner.has_balancer => format!(
            "No load balancer checks {0}, so applications of {name} fail until you give them the endpoint of {0}. \
             They keep their region, access key and ARNs. Keys without a copy there are unavailable.",
            partner.region
        ),
        Some(partner) if partner.serving => format!(
            "{} stands in for {name}, and serves its callers. Only keys with a copy there work, and most changes \
             need {name} or a failover.",
            partner.region
        ),
        Some(partner) => format!(
            "{} can stand in for {name}, but nothing shows that callers reach it. Their requests fail unless a \
             load balancer sends them there. Keys without a copy there are unavailable.",
            partner.region
        ),
        None if topology.is_witness(region) => WITNESS_EFFECT.to_owned(),
        None => format!(
            "Every request to {name} fails.{}",
            still_working(topology, region)
        ),
    }
}

/// The sentence that names the regions to which the callers of `region` can turn.
fn still_working(topology: &Topology<'_>, region: &Region<'_>) -> String {
    let mut serving = topology.others(region);
    serving.retain(|other| other.is_serving() && !topology.is_witness(other));
    if serving.is_empty() {
        String::new()
    } else {
        format!(
            " Its keys still work in {} if they have a copy there. The others are unavailable.",
            names(&serving)
        )
    }
}

/// The first endpoint that failed and the reason, in parentheses.
fn first_failure(region: &Region<'_>) -> String {
    let first = region.failures.first();
    first.map_or_else(String::new, |(endpoint, reason)| {
        format!(" ({endpoint}: {reason})")
    })
}

fn senders<'t, 'a>(links: &[Link<'t, 'a>], has_state: impl Fn(LinkState) -> bool) -> Vec<&'t Region<'a>> {
    let matching = links.iter().filter(|link| has_state(link.state));
    matching.map(|link| link.from).collect()
}

fn names(regions: &[&Region<'_>]) -> String {
    list(regions.iter().map(|region| &region.name))
}
