//! Whether another site takes over from a region without an operator, and when.

use kms_proto::admin::v1::AutomaticStep;

use super::{Outcome, Verdict, unknown};
use crate::plan::automatic::{check_can_fail_over, delay_of, reported_step};
use crate::rules::has_wrong_clock;
use crate::text::duration;
use crate::topology::{Region, Topology};

/// Returns `None` for a region that no council could fail over.
pub(super) fn answer(topology: &Topology<'_>, region: &Region<'_>) -> Option<Verdict> {
    let mut links = topology.links_to(region);
    links.retain(|link| link.peer.council_member && !topology.is_witness(link.from));
    if topology.is_witness(region) || links.is_empty() {
        return None;
    }

    if let Some((site, step)) = reported_step(topology, region) {
        return Some((Outcome::Partial, describe(site, step)));
    }
    if topology.is_failed_over(region) {
        let text = if links.iter().any(|link| link.peer.automatic_failovers > 0) {
            "done automatically; the failback follows once the site is back with its disks"
        } else {
            "done; the failback needs `kmsctl recover`"
        };
        return Some((Outcome::Partial, text.to_owned()));
    }

    // An automatic failover must not stop the calls that still work.
    let is_impaired = topology.write_problem(region).is_some() || has_wrong_clock(topology, region);
    if is_impaired && region.is_serving() {
        let text = format!("none follows, because {} still serves some calls", region.name);
        return Some((Outcome::Partial, text));
    }

    let Some(delay) = links.iter().filter_map(|link| delay_of(link.from)).max() else {
        return Some((Outcome::Partial, "needs `kmsctl recover`".to_owned()));
    };
    if let Some(link) = links.iter().find(|link| delay_of(link.from).is_none()) {
        return Some(unknown(&format!("{} runs without [failover]", link.from.name)));
    }
    let mut nodes = links.iter().flat_map(|link| link.from.node_health());
    if nodes.any(|(_, health)| health.balancer_outdated) {
        return Some(unknown("a load balancer's checks lack the current headers"));
    }
    Some(match check_can_fail_over(topology, region) {
        Ok(()) => (
            Outcome::Safe,
            format!("automatic after {}", duration(delay.as_secs())),
        ),
        Err(obstacle) => (Outcome::Partial, format!("not automatic, because {obstacle}")),
    })
}

/// Says when a step is due, or what blocks it.
pub(crate) fn describe(site: &Region<'_>, step: &AutomaticStep) -> String {
    let (verb, noun) = if step.is_failback {
        ("fails back", "failback")
    } else {
        ("takes over", "failover")
    };

    match (step.due_in_s, &step.obstacle) {
        (Some(due_in_s), None) => format!("{} {verb} in {}", site.name, duration(due_in_s)),
        (Some(due_in_s), Some(failure)) => format!(
            "{} tries the {noun} again in {} ({failure})",
            site.name,
            duration(due_in_s)
        ),
        (None, _) => format!("the automatic {noun} is blocked, because {}", step.obstacle()),
    }
}
