//! Decides whether a region that is down can fail over now, and to which site.

use crate::topology::{Link, LinkState, Region, Topology};

/// A failover that can be proposed now.
pub(crate) struct Failover<'t, 'a> {
    pub(crate) successor: &'t Region<'a>,
    /// Every member that is down, because a failover must name them all.
    pub(crate) lost: Vec<String>,
    pub(crate) has_majority: bool,
}

/// Why a failover would be premature or impossible. Each variant but the first names the site that would take over.
pub(crate) enum Obstacle<'t, 'a> {
    NoSuccessor,
    NotInCouncil(&'t Region<'a>),
    /// These members could not be queried, and may still reach the region.
    Unchecked(&'t Region<'a>, Vec<&'t Region<'a>>),
    /// A missing region responded only seconds ago.
    MayBeRestarting(&'t Region<'a>),
}

/// Returns the view of `region` from the site that is best placed to take over.
pub(super) fn from_successor<'t, 'a>(
    topology: &'t Topology<'a>,
    region: &Region<'_>,
) -> Option<Link<'t, 'a>> {
    let candidates = topology.links_to(region).into_iter().filter(|link| {
        link.from.is_serving() && !topology.is_failed_over(link.from) && !topology.is_witness(link.from)
    });

    // Among equals, `max_by_key` returns the last one.
    candidates.rev().max_by_key(|link| {
        let has_space = link.from.node_health().all(|(_, health)| !health.disk_full);
        (
            link.peer.council_member,
            has_space,
            topology.is_preferred(link.from),
            link.from.stands_in_for(region),
            link.peer.primary_keys,
        )
    })
}

pub(crate) fn failover<'t, 'a>(
    topology: &'t Topology<'a>,
    region: &Region<'_>,
) -> Result<Failover<'t, 'a>, Obstacle<'t, 'a>> {
    let best = from_successor(topology, region).ok_or(Obstacle::NoSuccessor)?;
    let successor = best.from;
    if !best.peer.council_member {
        return Err(Obstacle::NotInCouncil(successor));
    }

    let mut members = topology.others(successor);
    members.retain(|other| {
        successor
            .peer(&other.name)
            .is_some_and(|peer| peer.council_member)
    });
    let active = members
        .iter()
        .copied()
        .filter(|member| !topology.is_failed_over(member));
    let (up, down): (Vec<_>, Vec<_>) = active.partition(|member| topology.is_up(member));

    let is_uncertain = |member: &&Region<'_>| member.health.is_none() || !member.has_quorum();
    let unchecked: Vec<_> = up.iter().copied().filter(is_uncertain).collect();
    if !unchecked.is_empty() {
        return Err(Obstacle::Unchecked(successor, unchecked));
    }
    let mut links_to_lost = down.iter().flat_map(|member| topology.links_to(member));
    if links_to_lost.any(|link| link.state != LinkState::Silent) {
        return Err(Obstacle::MayBeRestarting(successor));
    }

    // The sites come first, because a witness needs no failover of its own.
    let mut lost = down;
    lost.sort_by_key(|member| topology.is_witness(member));
    Ok(Failover {
        successor,
        lost: lost.iter().map(|member| member.name.clone()).collect(),
        has_majority: (up.len() + 1) * 2 > members.len() + 1,
    })
}
