//! Whether applications continue without a node or a region. They need both a server and a way to reach it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kms_proto::admin::v1::OutageForecast;
use kms_proto::balancer::is_check_recent;
use kms_proto::outage::{KMIP_DOUBT, Mismatch};
use kms_text::{count, plural};

use super::{Outcome, StandIn, Verdict, unknown};
use crate::HttpEndpoint;
use crate::rules::has_wrong_clock;
use crate::text::list;
use crate::topology::{Region, Topology};

pub(super) fn now(topology: &Topology<'_>, region: &Region<'_>) -> Verdict {
    if topology.is_witness(region) {
        return lose_witness();
    }

    if region.is_serving() && has_wrong_clock(topology, region) {
        return (
            Outcome::Unsafe,
            "it rejects AWS clients, and its load balancer still sends them to it".to_owned(),
        );
    }

    let is_unchecked =
        |other: &Region<'_>| other.nodes.is_empty() && topology.is_up(other) && !topology.is_witness(other);
    match stand_in(topology, region) {
        Some(StandIn {
            region,
            has_balancer: false,
            ..
        }) => (
            Outcome::Unknown,
            format!("point its applications at {region}, because no load balancer does"),
        ),
        Some(StandIn {
            region,
            serving: true,
            ..
        }) => (
            // Only the region that is down knows which of its keys have no copy.
            Outcome::Partial,
            format!("{region} stands in, and serves its callers"),
        ),
        Some(StandIn {
            region,
            serving: false,
            ..
        }) => (
            Outcome::Unknown,
            format!("{region} can stand in, but nothing shows that callers reach it"),
        ),
        None if topology.others(region).into_iter().any(is_unchecked) => (
            Outcome::Unknown,
            "no region that was checked serves its callers".to_owned(),
        ),
        None => (Outcome::Unsafe, "no partner serves its callers".to_owned()),
    }
}

pub(super) fn lose_witness() -> Verdict {
    (
        Outcome::Safe,
        "applications continue; a failover may need break-glass".to_owned(),
    )
}

pub(super) fn lose_node(topology: &Topology<'_>, region: &Region<'_>) -> Verdict {
    let voters = region.voter_count();
    let serves = |id: u64| {
        region
            .nodes
            .iter()
            .any(|node| node.node_id == id && node.not_serving_reason.is_none())
    };
    let members = region.best_node().into_iter().flat_map(|node| &node.members);
    let serving = members
        .filter(|member| member.voter && serves(member.node_id))
        .count();

    if serving.saturating_sub(1) > voters / 2 {
        return match missing_route(topology, region, &[]) {
            Some(reason) => (Outcome::Unknown, format!("the region continues, but {reason}")),
            None => (Outcome::Safe, "applications continue".to_owned()),
        };
    }
    if region.nodes.len() + region.failures.len() < voters {
        return unknown("not every node was queried");
    }

    let reason = if serving == voters {
        format!("the region has {}", count(voters, "node"))
    } else {
        format!(
            "{serving} of {voters} nodes {}",
            plural(serving, "serves", "serve")
        )
    };
    match lose_region(topology, region) {
        (Outcome::Unsafe, _) => (Outcome::Unsafe, format!("applications stop ({reason})")),
        (outcome, _) => (outcome, format!("the same as losing the region ({reason})")),
    }
}

pub(super) fn lose_region(topology: &Topology<'_>, region: &Region<'_>) -> Verdict {
    let forecast = forecast_of(region);
    let stopping = forecast.and_then(|forecast| stopping_keys(&forecast.stopping_keys));
    if region
        .node_health()
        .all(|(_, health)| health.stand_in_partners.is_empty())
    {
        return (
            Outcome::Unsafe,
            stopping.unwrap_or_else(|| "applications stop (no stand-in)".to_owned()),
        );
    }

    let partners = ready_partners(topology, region);
    if partners.is_empty() {
        let is_unchecked = |other: &Region<'_>| {
            region.stands_in_for(other) && other.nodes.is_empty() && topology.is_up(other)
        };
        if topology.others(region).into_iter().any(is_unchecked) {
            return unknown("its partner was not checked");
        }
        return (
            Outcome::Unsafe,
            "applications stop (no partner is ready)".to_owned(),
        );
    }
    let Some(mut doubts) = doubts(region, &partners) else {
        return unknown("a region has reported no forecast");
    };

    let has_kmip = doubts.remove(KMIP_DOUBT);
    let names = list(partners.iter().map(|partner| &partner.name));
    let route = missing_route(topology, region, &partners);
    let outcome = match (&stopping, &route) {
        (Some(_), _) => Outcome::Partial,
        (None, None) if doubts.is_empty() && has_kmip => Outcome::Partial,
        (None, None) if doubts.is_empty() => Outcome::Safe,
        (None, _) => Outcome::Unknown,
    };

    let has_stopping_keys = stopping.is_some();
    let needs_report = has_stopping_keys || !doubts.is_empty();
    let mut phrases = Vec::from_iter(stopping);
    phrases.push(match route {
        Some(reason) => format!("{names} can stand in, but {reason}"),
        None if outcome == Outcome::Safe => format!("applications continue at {names}"),
        None if has_stopping_keys => format!("other keys continue at {names}"),
        None if outcome == Outcome::Partial => format!("AWS clients continue at {names}"),
        None => format!("{names} can stand in"),
    });
    if !doubts.is_empty() {
        phrases.push(format!(
            "some calls may fail ({})",
            Vec::from_iter(doubts).join(", ")
        ));
    }
    if needs_report && let Some(partner) = partners.first() {
        let (lost, to) = (&region.name, &partner.name);
        phrases.push(format!("see `kmsctl disaster readiness --lost {lost} --to {to}`"));
    }
    if has_kmip {
        phrases
            .push("KMIP clients need another region's address, and copies of their objects there".to_owned());
    }
    (outcome, phrases.join("; "))
}

/// The region that would receive the calls for `region`, preferably one that does so now.
pub(crate) fn stand_in(topology: &Topology<'_>, region: &Region<'_>) -> Option<StandIn> {
    let endpoints = http_endpoints(topology, region);
    let reaches_balancer = endpoints
        .iter()
        .any(|endpoint| endpoint.problem.is_none() && !is_node(region, endpoint));

    let candidates = ready_partners(topology, region).into_iter().map(|partner| {
        let has_calls = partner
            .node_health()
            .any(|(_, health)| health.standing_in_for.contains(&region.name));
        let has_balancer = is_checked(partner, region);
        StandIn {
            region: partner.name.clone(),
            serving: has_balancer && (has_calls || reaches_balancer),
            has_balancer,
        }
    });
    candidates.min_by_key(|candidate| (!candidate.serving, !candidate.has_balancer))
}

/// The time since a balancer last checked any node of the region.
pub(crate) fn balancer_check_age_ms(region: &Region<'_>) -> Option<u64> {
    region
        .node_health()
        .filter_map(|(_, health)| health.balancer_check_age_ms)
        .min()
}

pub(crate) fn http_endpoints(topology: &Topology<'_>, region: &Region<'_>) -> Vec<HttpEndpoint> {
    let all = topology.observations.http_endpoints.iter();
    all.filter(|endpoint| region.has_context(&endpoint.context))
        .cloned()
        .collect()
}

fn forecast_of<'r>(region: &'r Region<'_>) -> Option<&'r OutageForecast> {
    region.health.as_ref()?.outage_forecast.as_ref()
}

fn stopping_keys(by_reason: &BTreeMap<String, u64>) -> Option<String> {
    let total = by_reason.values().copied().reduce(u64::saturating_add)?;
    let reasons: Vec<String> = match by_reason.len() {
        1 => by_reason.keys().cloned().collect(),
        _ => by_reason
            .iter()
            .map(|(reason, keys)| format!("{reason}: {keys}"))
            .collect(),
    };
    Some(format!(
        "{total} {} ({})",
        plural(total, "key stops", "keys stop"),
        reasons.join(", ")
    ))
}

/// The reasons why the partners may decide some calls differently. `None` if a region has reported no forecast.
fn doubts<'r>(region: &'r Region<'_>, partners: &[&Region<'_>]) -> Option<BTreeSet<&'r str>> {
    let own = forecast_of(region)?;
    let mut doubts: BTreeSet<&str> = own.doubts.iter().map(String::as_str).collect();

    for partner in partners {
        if own.copies_checksums.get(&partner.name) != forecast_of(partner)?.copies_checksums.get(&region.name)
        {
            doubts.insert(Mismatch::Copies.as_str());
        }

        for (_, health) in partner.node_health() {
            if health.stand_in_partners.get(&region.name) != Some(&true) {
                doubts.insert(Mismatch::IncompleteStandIn.as_str());
            }
            if own.accepts_guests
                && health
                    .outage_forecast
                    .as_ref()
                    .is_some_and(|theirs| !theirs.accepts_guests)
            {
                doubts.insert(Mismatch::GuestSessions.as_str());
            }
            if health.disputed_resources.is_some_and(|resources| resources > 0) {
                doubts.insert(Mismatch::DisputedSettings.as_str());
            }
        }

        if region
            .peer(&partner.name)
            .is_some_and(|peer| peer.problem.is_some())
        {
            doubts.insert(Mismatch::InterruptedReplication.as_str());
        }
    }
    Some(doubts)
}

/// The regions that stand in for `region`, and would pass a balancer's check.
fn ready_partners<'t, 'a>(topology: &'t Topology<'a>, region: &Region<'_>) -> Vec<&'t Region<'a>> {
    let mut partners = topology.others(region);
    partners.retain(|other| {
        let is_superseded = other
            .node_health()
            .any(|(_, health)| health.superseded_by.is_some());
        let serves = other.is_serving() && !has_wrong_clock(topology, other);
        other.stands_in_for(region) && serves && !is_superseded && !topology.is_failed_over(other)
    });
    partners
}

/// Whether a balancer for the callers of `region` checks `site`. One that does not describe itself may serve any region.
fn is_checked(site: &Region<'_>, region: &Region<'_>) -> bool {
    let is_recent = balancer_check_age_ms(site)
        .map(Duration::from_millis)
        .is_some_and(is_check_recent);
    let balancers = || site.node_health().flat_map(|(_, health)| &health.balancers);
    let has_only_others = balancers().next().is_some()
        && balancers().all(|balancer| !balancer.region.is_empty() && balancer.region != region.name);
    is_recent && !has_only_others
}

/// Why the callers of `region` may not be moved to its other nodes, or to `partners`.
fn missing_route(
    topology: &Topology<'_>,
    region: &Region<'_>,
    partners: &[&Region<'_>],
) -> Option<&'static str> {
    let endpoints = http_endpoints(topology, region);
    let mut differences = topology.observations.differences.iter();
    let reason = if partners.is_empty() && !is_checked(region, region) {
        "no balancer checks it"
    } else if differences.any(|difference| difference.outdated_balancer.as_ref() == Some(&region.name)) {
        "its load balancer has an outdated file"
    } else if !is_checked(region, region) || !partners.iter().all(|partner| is_checked(partner, region)) {
        plural(
            partners.len(),
            "no balancer checks both regions",
            "no balancer checks all of these regions",
        )
    } else if endpoints.iter().any(|endpoint| endpoint.problem.is_some()) {
        "this machine cannot connect to the http_endpoint"
    } else if endpoints.iter().any(|endpoint| is_node(region, endpoint)) {
        // The checks may come from the balancer of a partner.
        "the http_endpoint is a single node"
    } else {
        return None;
    };
    Some(reason)
}

/// Whether an endpoint is the listener of one node, instead of a balancer.
fn is_node(region: &Region<'_>, endpoint: &HttpEndpoint) -> bool {
    let Some((host, port)) = host_and_port(&endpoint.url) else {
        return false;
    };

    let mut nodes = region.contexts.iter().flat_map(|context| &context.nodes);
    nodes.any(|node| {
        let health = node
            .result
            .as_ref()
            .ok()
            .and_then(|status| status.health.as_ref());
        host_and_port(&node.endpoint).is_some_and(|(own, _)| own == host)
            && health.is_some_and(|health| health.http_port == Some(port))
    })
}

fn host_and_port(url: &str) -> Option<(&str, u32)> {
    let (_, address) = url.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}
