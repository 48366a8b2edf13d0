//! Problems between regions that are up: replication lag, a missing council, and clocks that disagree.

use crate::standing::LinkState;
use crate::text::{duration, list, offset};
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

/// Replication normally takes milliseconds, but nodes can overstate the lag by 10 seconds.
const LAG_MAX_MS: u64 = 45_000;

/// The offset is measured with one heartbeat, so it includes the network's latency.
const REGION_CLOCK_OFFSET_MAX_MS: u64 = 5_000;

/// A node rejects the signature of an AWS client whose clock differs by more than this.
const SIGNATURE_OFFSET_MAX_MS: u64 = 300_000;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    if !region.has_quorum() || region.is_fenced() {
        return Vec::new();
    }
    let problems = [
        replication_lag(topology, region),
        no_council(topology, region),
        region_clock_skew(topology, region),
    ];
    problems.into_iter().flatten().collect()
}

fn replication_lag(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let lagging: Vec<(&String, u64)> = topology
        .others(region)
        .into_iter()
        .filter(|other| topology.is_up(other) && !other.is_fenced() && !topology.is_failed_over(other))
        .filter(|other| !topology.is_below_floor(other))
        .filter_map(|other| Some((&other.name, region.peer(&other.name)?.lag_ms?)))
        .filter(|(_, lag_ms)| *lag_ms >= LAG_MAX_MS)
        .collect();
    let lag_ms = lagging.iter().map(|(_, lag_ms)| *lag_ms).max()?;
    let summary = format!(
        "Replication from {} to {} is {} behind.",
        region.name,
        list(lagging.iter().map(|(name, _)| name)),
        duration(lag_ms / 1_000)
    );
    let problem = Problem::warning(ProblemKind::ReplicationLag, region, summary)
        .effect("Rotations wait for the replicas there, and revoked access keys may still work there.")
        .run(
            "see the reason",
            [topology.command(region, &["replication", "status"])],
        );
    Some(problem)
}

fn lacks_council(region: &Region<'_>) -> bool {
    let has_none = region
        .health
        .as_ref()
        .is_some_and(|health| health.council_resolution == 0);
    has_none && region.peers().next().is_some() && region.has_quorum() && !region.is_fenced()
}

/// If no region has a council, the first region by name reports that for all of them.
fn no_council(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let mut others = topology.others(region);
    others.retain(|other| !topology.is_witness(other));
    if !lacks_council(region) {
        return None;
    }

    let has_council = |other: &&Region<'_>| {
        other
            .health
            .as_ref()
            .is_some_and(|health| health.council_resolution > 0)
    };
    let name = &region.name;
    let problem = |summary| {
        Problem::warning(ProblemKind::NoCouncil, region, summary).effect(
            "Callers are not affected now, but a region outside the council cannot fail over, or rejoin after a restore.",
        )
    };

    if let Some(member) = others.iter().copied().find(has_council) {
        let problem = problem(format!(
            "{name} is paired, but has not been admitted to the council."
        ))
        .advice(
            "If `kmsctl setup apply` was interrupted, run it again. Otherwise the region must first be \
             paired with every member.",
        );
        return Some(problem.run(
            "admit it",
            [topology.command(member, &["council", "admit", name])],
        ));
    }

    let is_reported_by_another = others
        .iter()
        .any(|other| lacks_council(other) && other.name < *name);
    if topology.is_witness(region) || is_reported_by_another {
        return None;
    }

    let peers = list(region.peers().map(|peer| &peer.region));
    let problem = problem(format!("{name} is paired with {peers}, but there is no council.")).advice(
        "If `kmsctl setup apply` was interrupted, run it again. Otherwise all regions must be up, and \
             paired with each other.",
    );
    Some(problem.run(
        "form the council",
        [topology.command(region, &["council", "form"])],
    ))
}

/// How far the clock of `to` is ahead of that of `from`, if that exceeds the limit.
fn skew_ms(from: &Region<'_>, to: &Region<'_>) -> Option<i64> {
    let link = from
        .link_to(&to.name)
        .filter(|link| link.state == LinkState::Up)?;
    link.peer
        .clock_offset_ms
        .filter(|ms| ms.unsigned_abs() > REGION_CLOCK_OFFSET_MAX_MS)
}

/// Whether a site rejects the signatures of AWS clients. Another region must contradict its clocks, and so must the
/// observer, who stands for the clients.
pub(crate) fn has_wrong_clock(topology: &Topology<'_>, region: &Region<'_>) -> bool {
    let is_far = |ms: i64| ms.unsigned_abs() > SIGNATURE_OFFSET_MAX_MS;
    let own_ms = region.best_node().and_then(|node| {
        let log_time_ms = node.log_time?.seconds.saturating_mul(1_000);
        log_time_ms.checked_sub(node.health.as_ref()?.log_time_offset_ms?)
    });

    let now_ms = topology.observations.now_s.saturating_mul(1_000);
    let is_contradicted = |other: &&Region<'_>| {
        let mut offsets = [skew_ms(region, other), skew_ms(other, region)]
            .into_iter()
            .flatten();
        offsets.any(is_far)
    };
    !topology.is_witness(region)
        && own_ms.is_some_and(|ms| is_far(ms.saturating_sub(now_ms)))
        && topology.others(region).iter().any(is_contradicted)
}

/// Both regions of a pair measure the skew. It is reported for a site that rejects its clients, and otherwise for the
/// region that disagrees with more regions.
fn region_clock_skew(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let disagreements = |region: &Region<'_>| {
        let others = topology.others(region);
        others
            .iter()
            .filter(|other| skew_ms(region, other).is_some())
            .count()
    };
    let rank = |region: &Region<'_>| {
        (
            has_wrong_clock(topology, region),
            disagreements(region),
            region.name.clone(),
        )
    };
    let skews: Vec<String> = topology
        .others(region)
        .into_iter()
        .filter(|other| rank(other) < rank(region))
        .filter_map(|other| {
            Some(format!(
                "{} {}",
                offset(skew_ms(other, region).or_else(|| Some(skew_ms(region, other)?.saturating_neg()))?),
                other.name
            ))
        })
        .collect();
    let summary =
        (!skews.is_empty()).then(|| format!("The clocks of {} are {}.", region.name, list(&skews)))?;
    let problem = Problem::warning(ProblemKind::RegionClockSkew, region, summary)
        .failing_if(has_wrong_clock(topology, region))
        .effect(
            "Deletions and rotations happen at the wrong time. A region that is more than 5 minutes off \
             rejects the signatures of AWS clients.",
        )
        .advice("Check NTP on the nodes of these regions.")
        .run(
            "see the offsets",
            [topology.command(region, &["region", "peers"])],
        );
    Some(problem)
}
