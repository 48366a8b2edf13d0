//! Certificates that expire soon or have expired: those of nodes, CAs, other people and the observer. Also the
//! revoked ones that nodes still use.

use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::CertificateExpiry;
use kms_text::{count, plural};

use super::nodes::nodes_where;
use crate::text::{duration, nodes};
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

/// How long before its expiry a certificate is a problem. `docs/alerts.yml` has the same threshold.
pub const CERTIFICATE_WARNING_S: i64 = 30 * 86_400;

const EXPIRED_RUNBOOK: &str = "docs/runbooks/expired-certificates.md";

/// The Unix time at which each certificate expires, and its description as the subject of a sentence.
type Expiries = BTreeSet<(i64, String)>;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let now_s = topology.observations.now_s;
    let report = |expiries: Expiries, is_essential: bool, effect: &str, advice: &str| {
        let (summary, has_expired) = summarize(expiries, now_s)?;
        let problem = Problem::warning(ProblemKind::CertificateExpiry, region, summary).effect(effect);
        Some(if has_expired && is_essential {
            problem
                .failing_if(true)
                .advice("Run `kmsctl setup` again and install the new files. No restart is needed.")
                .runbook(EXPIRED_RUNBOOK)
        } else {
            problem.advice(advice)
        })
    };
    // People use one certificate in all regions, so only the first region reports it.
    let mut personal = of_people(topology, region);
    for earlier in &topology.regions {
        if earlier.name == region.name && earlier.cluster == region.cluster {
            break;
        }
        personal = &personal - &of_people(topology, earlier);
    }
    let is_locked_out =
        region.nodes.is_empty() && region.contexts.iter().any(|context| context.denial().is_some());
    [
        revoked(region),
        report(
            of_nodes(region),
            true,
            "Callers, operators and other nodes reject a listener whose certificate has expired.",
            "Run `kmsctl certificates renew`. It needs no restart.",
        ),
        report(
            of_listeners(region, |_, listener| {
                let description = format!("The {} CA of {}", listener.listener, region.name);
                Some((listener.ca_expires_at?.seconds, description))
            }),
            true,
            "Most AWS clients and browsers reject every certificate from a CA that has expired.",
            "Run `kmsctl setup` again, which renews a CA for the same key. Give it to all nodes and clients.",
        ),
        report(
            personal,
            is_locked_out,
            "The nodes reject a person whose certificate has expired. Other callers are not affected.",
            "Run `kmsctl certificates renew`, and give each person the renewed file.",
        ),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Open connections and peers without the list can hide this until the node restarts, so it fails
/// immediately.
fn revoked(region: &Region<'_>) -> Option<Problem> {
    let ids = nodes_where(region, |health| {
        health.certificates.iter().any(|listener| listener.revoked)
    })?;
    let listeners: BTreeSet<&str> = region
        .node_health()
        .flat_map(|(_, health)| &health.certificates)
        .filter(|listener| listener.revoked)
        .map(|listener| listener.listener.as_str())
        .collect();
    let summary = format!(
        "Revoked certificates are in use on {} of {}: {}.",
        nodes(&ids),
        region.name,
        Vec::from_iter(listeners).join(", ")
    );

    let problem = Problem::warning(ProblemKind::CertificateRevoked, region, summary)
        .failing_if(true)
        .effect("Other nodes reject such a node, and whoever has its key can pose as it to callers.")
        .advice("Run `kmsctl setup` in the current output folder, and install the node's files. No restart is needed.");
    Some(problem)
}

/// Describes the certificates that need renewal, if any do, and returns whether one has expired.
fn summarize(mut expiries: Expiries, now_s: i64) -> Option<(String, bool)> {
    expiries.retain(|(at_s, _)| at_s.saturating_sub(now_s) < CERTIFICATE_WARNING_S);
    let (at_s, description) = expiries.pop_first()?;
    let when = match duration(at_s.abs_diff(now_s)) {
        time if at_s < now_s => format!("expired {time} ago"),
        time => format!("expires in {time}"),
    };
    let others = match expiries.len() {
        0 => String::new(),
        more => format!(
            " {} also {} renewal.",
            count(more, "other certificate"),
            plural(more, "needs", "need")
        ),
    };
    Some((format!("{description} {when}.{others}"), at_s < now_s))
}

/// The seconds until the first certificate of the region's nodes expires.
pub(crate) fn first_certificate_expiry(topology: &Topology<'_>, region: &Region<'_>) -> Option<i64> {
    let (at_s, _) = of_nodes(region).pop_first()?;
    Some(at_s.saturating_sub(topology.observations.now_s))
}

fn of_listeners(
    region: &Region<'_>,
    select: impl Fn(u64, &CertificateExpiry) -> Option<(i64, String)>,
) -> Expiries {
    let mut found = Expiries::new();
    for (id, health) in region.node_health() {
        found.extend(
            health
                .certificates
                .iter()
                .filter_map(|listener| select(id, listener)),
        );
    }
    found
}

fn of_nodes(region: &Region<'_>) -> Expiries {
    let mut found = of_listeners(region, |id, listener| {
        let description = format!(
            "The {} certificate of node {id} of {}",
            listener.listener, region.name
        );
        Some((listener.expires_at?.seconds, description))
    });
    for (endpoint, at_s) in region
        .contexts
        .iter()
        .flat_map(|context| &context.expired_endpoints)
    {
        found.insert((*at_s, format!("The admin certificate of the node at {endpoint}")));
    }
    found
}

fn of_people(topology: &Topology<'_>, region: &Region<'_>) -> Expiries {
    // A person may have shown a renewed certificate to only one node so far.
    let mut latest: BTreeMap<&str, i64> = BTreeMap::new();
    for other in topology
        .regions
        .iter()
        .filter(|other| other.cluster == region.cluster)
    {
        for person in other
            .node_health()
            .flat_map(|(_, health)| &health.personal_certificates)
        {
            let at_s = person.expires_at.map_or(i64::MAX, |time| time.seconds);
            let known = latest.entry(person.uri.as_str()).or_insert(at_s);
            *known = at_s.max(*known);
        }
    }
    let mut found = Expiries::new();
    for own in region
        .contexts
        .iter()
        .flat_map(|context| &context.own_certificates)
    {
        latest.remove(own.uri.as_str());
        // A short-lived certificate would otherwise warn from its first day.
        if own.expires_at_s.saturating_sub(topology.observations.now_s) < own.lifetime_s / 3 {
            found.insert((own.expires_at_s, format!("Your certificate {}", own.path)));
        }
    }
    found.extend(
        latest
            .into_iter()
            .map(|(uri, at_s)| (at_s, format!("The certificate of {uri}"))),
    );
    found
}
