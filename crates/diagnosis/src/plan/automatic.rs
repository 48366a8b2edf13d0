//! Decides which steps of the plan a site may take without an operator: a failover by majority, and the failback after it.
//!
//! This module sees one moment. The site's leader asks again every second, and acts once a step's conditions have held
//! for long enough. An obstacle is a clause that can follow "because".

use std::time::Duration;

use kms_proto::admin::v1::{AutomaticFailover, AutomaticStep, PeerHealth};
use kms_proto::heartbeat::VALID_MS;

use super::failover::{failover, from_successor};
use super::{Action, Step, steps};
use crate::Observations;
use crate::standing::{LinkState, Standing};
use crate::text::duration;
use crate::topology::{Link, Region, Topology};

/// A returned site must be healthy for this many delays. Each further recent failover doubles that.
const FAILBACK_DELAYS: u32 = 3;

/// The most doublings. With the shortest delay, the longest wait is about a day.
const DOUBLINGS_MAX: u32 = 10;

/// Leaders send a heartbeat every second, and balancers check more often. An older contact has therefore ended.
const CONTACT_VALID_MS: u64 = 2_000;

/// A site that has not acknowledged a change for this long has not caught up. A reported lag can be 10 s too high.
const LAG_MS_MAX: u64 = 15_000;

/// A failover or a failback that a site is to consider.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Candidate {
    /// The region that is down, or has returned.
    pub region: String,
    /// Whether the step is a failback.
    pub is_failback: bool,
    /// The remaining wait, or else the condition that blocks the step.
    pub wait: Result<Wait, String>,
}

/// What must happen before a step.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Wait {
    /// How long nothing must have blocked the step. After all regions have lost contact, this gives each the same
    /// time to return.
    pub unblocked: Duration,
    /// Whether the step could be taken now. A site that has only just stopped is not yet down.
    pub is_ready: bool,
}

/// Returns the steps that `site` is to consider. The observations must not prefer a context, so that all sites agree
/// on the successor.
pub fn automatic_steps(observations: &Observations, site: &str) -> Vec<Candidate> {
    let topology = &Topology::new(observations);
    let plan = &steps(topology);
    let Some(site) = topology.regions.iter().find(|region| region.name == site) else {
        return Vec::new();
    };
    let Some(delay) = delay_of(site) else {
        return Vec::new();
    };

    let mut candidates = Vec::new();
    for region in topology.others(site) {
        let Some(link) = site.link_to(&region.name).filter(|link| can_fail_over(link.peer)) else {
            continue;
        };

        let is_failback = link.state == LinkState::Up && link.standing().works();
        let wait = if !is_failback {
            // If another site is better placed, that one reports the step.
            if from_successor(topology, region).is_some_and(|best| best.from.name != site.name) {
                continue;
            }
            wait_for_failover(topology, region, delay)
        } else if link.peer.awaits_automatic_failback {
            wait_for_failback(topology, plan, &link, region, delay)
        } else {
            continue;
        };

        candidates.push(Candidate {
            region: region.name.clone(),
            is_failback,
            wait,
        });
    }
    candidates
}

/// Whether a site's own view of a peer gives it a reason to ask the other members for theirs.
pub fn may_need_automatic_step(peer: &PeerHealth) -> bool {
    can_fail_over(peer) && (!Standing::of(peer).works() || peer.awaits_automatic_failback)
}

fn can_fail_over(peer: &PeerHealth) -> bool {
    peer.council_member && !peer.witness && !peer.lost
}

fn wait_for_failover(topology: &Topology<'_>, region: &Region<'_>, delay: Duration) -> Result<Wait, String> {
    let name = &region.name;
    let links = topology.links_to(region);
    if let Some(up) = links.iter().find(|link| link.standing().works()) {
        return Err(format!("{} still reaches {name}", up.from.name));
    }
    if region.is_serving() || topology.is_below_floor(region) {
        return Err(format!("{name} still responds"));
    }
    check_can_fail_over(topology, region)?;

    let is_recent = |link: &Link<'_, '_>| link.peer.last_heard_ms.is_none_or(|ms| ms < CONTACT_VALID_MS);
    if links
        .iter()
        .any(|link| is_recent(link) && !link.standing().is_down)
    {
        return Err(format!("{name} responded only a moment ago"));
    }

    // After a failover, such a balancer would leave the region, and stop the keys that work only there.
    let nodes = links.iter().flat_map(|link| link.from.node_health());
    let unused_ms = nodes
        .flat_map(|(_, health)| &health.peers)
        .filter(|view| view.region == *name)
        .filter_map(|view| view.balancer_reached_ms)
        .min();
    if unused_ms.is_some_and(|ms| ms < CONTACT_VALID_MS) {
        return Err(format!(
            "a load balancer still uses {name}, or does not report otherwise"
        ));
    }

    // Other balancers than the generated one may check only every few seconds.
    let is_unused = unused_ms.is_none_or(|ms| ms >= VALID_MS || Duration::from_millis(ms) >= delay);
    let planned = failover(topology, region);
    Ok(Wait {
        unblocked: delay,
        is_ready: is_unused
            && topology.is_down(region)
            && planned.is_ok_and(|step| step.has_majority && step.lost.len() == 1),
    })
}

/// Checks the conditions of a failover from `region` that do not depend on its being down.
pub(crate) fn check_can_fail_over(topology: &Topology<'_>, region: &Region<'_>) -> Result<(), String> {
    let members = other_members(topology, region);
    if members.len() < 2 {
        return Err("no majority would be left".to_owned());
    }
    check_members(topology, &members)?;

    let Some(Link { from: successor, .. }) = from_successor(topology, region) else {
        return Err("no other site serves callers and accepts changes".to_owned());
    };
    if settings_of(successor).is_some_and(|settings| settings.awaits_failback) {
        return Err(format!(
            "{} has not failed back since its last failover",
            successor.name
        ));
    }

    // The observer may reach a member that the successor does not.
    for (member, link) in topology.fellow_members(successor) {
        if let Some(no_vote) = link.standing().no_vote.filter(|_| member.name != region.name) {
            return Err(format!("{} {}", member.name, no_vote.phrase()));
        }
    }
    Ok(())
}

/// The members of the council other than `region`, according to any region that responded.
fn other_members<'t, 'a>(topology: &'t Topology<'a>, region: &Region<'_>) -> Vec<&'t Region<'a>> {
    let mut others = topology.others(region);
    others.retain(|other| {
        // A member sees itself in no link, and may be the only one that responded.
        let mut links = topology.links_to(other).into_iter();
        links.any(|link| link.peer.council_member) || other.peers().any(|peer| peer.council_member)
    });
    others
}

/// Fails unless each of these members responds, is in good standing, and has no suspension.
fn check_members(topology: &Topology<'_>, members: &[&Region<'_>]) -> Result<(), String> {
    if let Some(left_s) = members.iter().filter_map(|member| suspended_s(member)).max() {
        return Err(format!(
            "an operator has suspended it for another {}",
            duration(left_s)
        ));
    }

    for member in members {
        let problem = if topology.is_failed_over(member) {
            "is lost"
        } else if !topology.is_up(member) {
            "is unreachable"
        } else if !member.has_quorum() {
            "could not be asked, or needs an upgrade"
        } else if member.is_fenced() {
            "is fenced"
        } else {
            continue;
        };
        return Err(format!("{} {problem}", member.name));
    }
    Ok(())
}

fn wait_for_failback(
    topology: &Topology<'_>,
    plan: &[Step],
    link: &Link<'_, '_>,
    region: &Region<'_>,
    delay: Duration,
) -> Result<Wait, String> {
    let name = &region.name;
    let mut members = other_members(topology, region);
    members.push(region);
    check_members(topology, &members)?;

    if let Some(decision) = plan.iter().find_map(|step| step.decision) {
        return Err(format!(
            "`kmsctl recover` needs the decision {}",
            decision.option()
        ));
    }
    let mut own_steps = plan.iter().filter(|step| step.region == *name);
    if own_steps.any(|step| !matches!(step.action, Action::FailBack { .. } | Action::AdoptChanges)) {
        return Err(format!("the plan has other steps for {name}"));
    }

    let is_healthy = region.nodes.iter().all(|node| node.not_serving_reason.is_none())
        && region
            .node_health()
            .all(|(_, health)| !health.disk_full && health.unchecked_partners.is_empty());
    if !is_healthy {
        return Err(format!("not every node of {name} is healthy"));
    }

    let is_current = |link: &Link<'_, '_>| {
        link.state == LinkState::Up && link.peer.lag_ms.is_some_and(|lag_ms| lag_ms < LAG_MS_MAX)
    };
    if !is_current(link)
        || !region
            .link_to(&link.from.name)
            .is_some_and(|back| is_current(&back))
    {
        return Err(format!("{name} has not caught up"));
    }

    Ok(Wait {
        unblocked: healthy_time(link.peer, delay),
        is_ready: true,
    })
}

/// How long a returned site must be healthy before its failback.
fn healthy_time(peer: &PeerHealth, delay: Duration) -> Duration {
    let doublings = peer.automatic_failovers.saturating_sub(1).min(DOUBLINGS_MAX);
    delay * (FAILBACK_DELAYS << doublings)
}

fn settings_of<'r>(region: &'r Region<'_>) -> Option<&'r AutomaticFailover> {
    region.health.as_ref()?.automatic_failover.as_ref()
}

/// How long a site lets another be down. `None` if it takes no automatic step.
pub(crate) fn delay_of(site: &Region<'_>) -> Option<Duration> {
    Some(Duration::from_secs(settings_of(site)?.after_s?.into()))
}

pub(crate) fn suspended_s(region: &Region<'_>) -> Option<u64> {
    settings_of(region)?.suspended_s
}

/// The step that some site's leader reports for `region`, and that site. One that counts down is preferred.
pub(crate) fn reported_step<'t, 'a>(
    topology: &'t Topology<'a>,
    region: &Region<'_>,
) -> Option<(&'t Region<'a>, &'t AutomaticStep)> {
    let reports = topology.others(region).into_iter().filter_map(|site| {
        let mut steps = settings_of(site)?.steps.iter();
        Some((site, steps.find(|step| step.region == region.name)?))
    });
    reports.min_by_key(|(_, step)| step.due_in_s.is_none())
}
