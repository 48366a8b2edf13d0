//! Regions that serve the callers of another region.

use crate::text::list;
use crate::topology::Region;
use crate::{Problem, ProblemKind};
use std::collections::BTreeSet;

pub(super) fn check(region: &Region<'_>) -> Option<Problem> {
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
            "These callers can use multi-Region keys, but not the other keys of {addressed}."
        ))
        .advice("If no region is down, check the load balancer's health checks and the callers' endpoint.");
    Some(problem)
}
