//! Answers what happens if a region loses a node, its site or its disks, or restarts.
//!
//! An answer is [`Outcome::Safe`] only on evidence. It never changes the severity of a report, because an
//! installation may do without a protection deliberately.

mod callers;
mod disks;
mod failover;
mod restart;

pub(crate) use callers::{balancer_check_age_ms, http_endpoints, stand_in};
pub(crate) use failover::describe as describe_automatic_step;

use std::collections::BTreeSet;

use serde::Serialize;

use crate::rules::has_wrong_clock;
use crate::text::list;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind, Severity};

/// The answer to one question about one region.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Answer {
    /// The event.
    pub question: Question,
    /// How well the region would come through it.
    pub outcome: Outcome,
    /// The consequences, as a phrase for people.
    pub text: String,
}

/// An event that an operator must plan for.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// The region is down now. Its only other answer is then that to [`Question::Failover`].
    Now,
    /// One more node stops.
    LoseNode,
    /// All nodes stop.
    LoseRegion,
    /// The region stays down, so that its keys and accounts need another manager.
    Failover,
    /// The data disks of all nodes are lost.
    LoseDisks,
    /// All nodes restart at once.
    Restart,
}

/// The verdict of an answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Applications continue, no used key is lost, or no operator is needed.
    Safe,
    /// That holds only for some keys, or under a condition.
    Partial,
    /// Applications stop, keys may be lost, or a node does not start.
    Unsafe,
    /// The evidence is missing.
    Unknown,
}

/// The region that stands in for one that is down.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct StandIn {
    /// Its name.
    pub region: String,
    /// Whether the callers reach it: their balancer checks it, and has sent it their calls or responds.
    pub serving: bool,
    /// Whether a load balancer of those callers checks it. Without one, only the callers that know its endpoint reach it.
    #[serde(skip)]
    pub has_balancer: bool,
}

/// An answer without its question.
type Verdict = (Outcome, String);

/// Returns the answers for a region, given its own problems.
pub(crate) fn answer(topology: &Topology<'_>, region: &Region<'_>, problems: &[&Problem]) -> Vec<Answer> {
    let mut verdicts = if is_down(topology, region, problems) {
        vec![(Question::Now, callers::now(topology, region))]
    } else if region.health.is_none() {
        vec![(Question::LoseRegion, unknown("the region was not checked"))]
    } else if topology.is_witness(region) {
        vec![
            (Question::LoseRegion, callers::lose_witness()),
            (Question::Restart, restart::answer(region, problems)),
        ]
    } else {
        vec![
            (Question::LoseNode, callers::lose_node(topology, region)),
            (Question::LoseRegion, callers::lose_region(topology, region)),
            (Question::LoseDisks, disks::answer(region, problems)),
            (Question::Restart, restart::answer(region, problems)),
        ]
    };
    verdicts.extend(failover::answer(topology, region).map(|verdict| (Question::Failover, verdict)));

    verdicts
        .into_iter()
        .map(|(question, (outcome, text))| Answer {
            question,
            outcome,
            text,
        })
        .collect()
}

/// Whether the region is known to serve no AWS client.
pub(crate) fn is_down(topology: &Topology<'_>, region: &Region<'_>, problems: &[&Problem]) -> bool {
    let shows_outage = |problem: &&Problem| match problem.code {
        ProblemKind::NoQuorum
        | ProblemKind::NotBootstrapped
        | ProblemKind::Fenced
        | ProblemKind::FailedOver => true,
        // Unless a peer names the region, the fault may be in the observer's network.
        ProblemKind::RegionUnreachable => region.cluster.is_some(),
        ProblemKind::NodeSealed => problem.severity == Severity::Failing,
        ProblemKind::AuditFailing | ProblemKind::NodeNotServing => region.nodes.len() >= region.voter_count(),
        _ => false,
    };
    let has_outage =
        !region.is_serving() && !topology.is_below_floor(region) && problems.iter().any(shows_outage);
    has_outage || has_wrong_clock(topology, region)
}

fn unknown(reason: &str) -> Verdict {
    (Outcome::Unknown, format!("unknown ({reason})"))
}

/// Lists the codes of the problems that satisfy `test`, if there are any.
fn codes_where(problems: &[&Problem], test: impl Fn(&Problem) -> bool) -> Option<String> {
    let matching = problems.iter().filter(|problem| test(problem));
    let codes: BTreeSet<&str> = matching.map(|problem| problem.code.code()).collect();
    (!codes.is_empty()).then(|| list(codes))
}
