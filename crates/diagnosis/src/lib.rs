//! Turns the status responses of a cluster's nodes into one summary per region, a list of problems, and a plan
//! that leads back to health.
//!
//! The crate is pure: the caller queries the nodes, passes the [`Observations`] to [`diagnose`], and presents
//! the [`Report`]. `kmsctl status` is such a caller. Strings in a report can contain text from servers, so
//! the caller must escape them for its medium.
//!
//! To add a problem, list it in `catalog.rs`, detect it in `rules/`, and add its alert to `docs/alerts.yml`,
//! its entry to `docs/reference/problems.md` and a scenario to `tests/tests/operating/status/`. Tests check
//! all three.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod answers;
mod catalog;
mod heartbeats;
mod layout;
mod observation;
mod plan;
mod report;
mod rules;
mod standing;
mod summary;
#[cfg(test)]
mod tests;
mod text;
mod topology;
mod upgrade;
mod votes;

pub use answers::{Answer, Outcome, Question, StandIn};
pub use catalog::ProblemKind;
pub use heartbeats::contexts_with_stale_heartbeats;
pub use layout::{RegionLayout, layout};
pub use observation::{
    ContextObservation, HttpEndpoint, NodeError, NodeObservation, Observations, OwnCertificate,
    TopologyDifference,
};
pub use plan::automatic::{Candidate, Wait, automatic_steps, may_need_automatic_step};
pub use plan::{Action, Decision, Step, has_no_data};
pub use report::{
    AuditState, BackupState, Build, DiskState, Problem, Reachability, RegionSummary, Report, Severity,
};
pub use rules::CERTIFICATE_WARNING_S;
pub use standing::{LinkState, NoVote, Standing};
pub use text::short_duration;
pub use upgrade::{RequiredUpgrade, is_too_old};
pub use votes::{LossProposal, check_founders, too_old};

/// Summarizes each region and lists its problems, the most severe first.
pub fn diagnose(observations: &Observations) -> Report {
    let topology = topology::Topology::new(observations);
    let mut problems = rules::find_problems(&topology);
    problems.sort_by_key(|problem| (std::cmp::Reverse(problem.severity), problem.code));
    let regions = topology.regions.iter();
    Report {
        severity: report::worst(&problems),
        regions: regions
            .map(|region| summary::summarize(&topology, region, &problems))
            .collect(),
        problems,
        plan: plan::steps(&topology),
    }
}
