//! Decides whether a region can fail over now, to which site, and with whose votes.

use crate::standing::NoVote;
use crate::topology::{Link, Region, Topology};

/// A failover that can be proposed now.
pub(crate) struct Failover<'t, 'a> {
    pub(crate) successor: &'t Region<'a>,
    /// The region and every other member that is down, because a failover must name them all.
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
    /// A member runs, but cannot vote. The text is a clause that says why.
    MissingVote(&'t Region<'a>, String),
}

/// How a site can have the council declare regions lost.
pub(super) enum Vote {
    Majority,
    /// The other members are down, so only two operators can decide.
    BreakGlass,
    /// A member has only just stopped or returned.
    Soon,
    /// A member runs, but cannot vote. The text is a clause that says why.
    Missing(String),
}

/// Returns the view of `region` from the site that is best placed to take over.
pub(super) fn from_successor<'t, 'a>(
    topology: &'t Topology<'a>,
    region: &Region<'_>,
) -> Option<Link<'t, 'a>> {
    let candidates = topology.links_to(region).into_iter().filter(|link| {
        let site = link.from;
        let is_able = site.is_serving() && topology.can_write(site);
        is_able && !topology.is_failed_over(site) && !topology.is_witness(site)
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

/// Plans the failover of a region that is down, or that serves but cannot write.
pub(crate) fn failover<'t, 'a>(
    topology: &'t Topology<'a>,
    region: &Region<'_>,
) -> Result<Failover<'t, 'a>, Obstacle<'t, 'a>> {
    let best = from_successor(topology, region).ok_or(Obstacle::NoSuccessor)?;
    let successor = best.from;
    if !best.peer.council_member {
        return Err(Obstacle::NotInCouncil(successor));
    }

    let members = topology.fellow_members(successor).into_iter();
    let active = members
        .filter(|(_, link)| !link.peer.lost)
        .map(|(member, _)| member);
    let (mut lost, others): (Vec<_>, Vec<_>) =
        active.partition(|member| member.name == region.name || topology.is_down(member));

    let is_unchecked = |member: &&Region<'_>| topology.is_up(member) && !member.has_quorum();
    let unchecked = Vec::from_iter(others.into_iter().filter(is_unchecked));
    if !unchecked.is_empty() {
        return Err(Obstacle::Unchecked(successor, unchecked));
    }
    if !topology.is_down(region) && best.standing().no_vote != Some(NoVote::CannotWrite) {
        return Err(Obstacle::MayBeRestarting(successor));
    }

    // The sites come first, because a witness needs no failover of its own.
    lost.sort_by_key(|member| topology.is_witness(member));
    let lost = Vec::from_iter(lost.iter().map(|member| member.name.clone()));
    let has_majority = match vote(topology, successor, &lost) {
        Vote::Majority => true,
        Vote::BreakGlass => false,
        Vote::Soon => return Err(Obstacle::MayBeRestarting(successor)),
        Vote::Missing(reason) => return Err(Obstacle::MissingVote(successor, reason)),
    };
    Ok(Failover {
        successor,
        lost,
        has_majority,
    })
}

/// Counts the votes for a proposal that names these regions. It uses the proposer's own view, as the admin API does.
pub(super) fn vote(topology: &Topology<'_>, proposer: &Region<'_>, named: &[String]) -> Vote {
    let members = topology.fellow_members(proposer);
    let is_majority = |votes: usize| votes * 2 > members.len() + 1;

    let mut votes = 1;
    let mut absent = Vec::new();
    for (member, link) in members.iter().filter(|(member, _)| !named.contains(&member.name)) {
        match link.standing().no_vote {
            None => votes += 1,
            Some(no_vote) => absent.push((*member, link, no_vote)),
        }
    }

    // A majority needs no member that is lost, but every other one must yield its copies.
    if is_majority(votes) {
        absent.retain(|(_, _, no_vote)| *no_vote != NoVote::Lost);
    } else {
        // Break-glass against a member that works would cause a split brain.
        absent.retain(|(member, ..)| !topology.is_down(member));
    }

    match absent.first() {
        None if is_majority(votes) => Vote::Majority,
        None => Vote::BreakGlass,
        Some((member, link, no_vote)) => missing_vote(topology, member, link, *no_vote),
    }
}

/// Tells a vote that needs only time from one that needs a person.
fn missing_vote(topology: &Topology<'_>, member: &Region<'_>, link: &Link<'_, '_>, no_vote: NoVote) -> Vote {
    let (name, standing) = (&member.name, link.standing());
    match no_vote {
        NoVote::Lost if link.peer.split_brain => Vote::Missing(format!("{name} is in a split brain")),
        NoVote::Lost if link.peer.write_problem.is_some() => {
            Vote::Missing(format!("{name} {}", NoVote::CannotWrite.phrase()))
        }
        NoVote::Lost | NoVote::Unreachable if !standing.is_down => Vote::Soon,
        NoVote::Lost | NoVote::Unreachable if topology.is_up(member) => {
            Vote::Missing(format!("{} does not reach {name}", link.from.name))
        }
        _ => Vote::Missing(format!("{name} {}", no_vote.phrase())),
    }
}
