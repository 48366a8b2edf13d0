//! The parts of the JSON of `kmsctl status` that an operator acts on.

use super::terminal::Terminal;
use anyhow::Context;
use serde::Deserialize;
use std::fmt;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Report {
    pub(super) regions: Vec<Region>,
    pub(super) problems: Vec<Problem>,
    pub(super) plan: Vec<PlannedStep>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct PlannedStep {
    pub(super) action: String,
    pub(super) region: String,
    pub(super) description: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Region {
    pub(super) region: String,
    pub(super) restore_proof_age_s: Option<u64>,
    answers: Vec<Answer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Answer {
    question: String,
    pub(super) text: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Problem {
    pub(super) code: String,
    pub(super) severity: String,
    pub(super) region: String,
    pub(super) summary: String,
    pub(super) commands: Vec<String>,
}

impl Problem {
    /// Whether this is a warning that needs only time, which can be minutes. The claims are tested in spite of it.
    fn ends_by_itself(&self) -> bool {
        match self.code.as_str() {
            "standing_in" | "log_stalled" => self.severity == "warning",
            "restore_unproved" => self.summary.contains("rehearsed one yet"),
            _ => false,
        }
    }
}

impl Report {
    pub(super) fn answer(&self, region: &str, question: &str) -> Option<&Answer> {
        let region = self.regions.iter().find(|found| found.region == region)?;
        region.answers.iter().find(|answer| answer.question == question)
    }
}

/// One line with the problems, the forecasts of failovers, and the plan.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in &self.problems {
            write!(f, "[{} {}: {}] ", problem.severity, problem.code, problem.summary)?;
        }
        for Region { region, .. } in &self.regions {
            if let Some(answer) = self.answer(region, "failover") {
                write!(f, "[failover of {region}: {}] ", answer.text)?;
            }
        }
        self.plan
            .iter()
            .try_for_each(|step| write!(f, "{} ", step.description))
    }
}

/// Runs `kmsctl status`, and omits the warnings that need only time.
pub(super) async fn query(terminal: &Terminal) -> anyhow::Result<Report> {
    let output = terminal.output("alice", "kmsctl status --output json").await?;
    let report = serde_json::from_slice(&output.stdout);
    let mut report: Report =
        report.with_context(|| format!("status failed: {}", String::from_utf8_lossy(&output.stderr)))?;

    report.problems.retain(|problem| !problem.ends_by_itself());
    Ok(report)
}
