//! `kmsctl blocks add` and `remove` in every region.

use kms_proto::admin::v1::UnblockIdentityResponse;
use serde_json::{Value, json};

use crate::actions::blocks;
use crate::failure::Failure;
use crate::session::Session;
use crate::sites::all_regions::{Outcomes, in_all_regions};
use crate::{json as message, output};

/// With `is_strict`, a region that will get the change later counts as a failure.
pub(super) async fn add(session: &Session, who: &str, reason: &str, is_strict: bool) -> Result<(), Failure> {
    let outcomes = in_all_regions(session, async |region| {
        blocks::add(region, who, reason, true).await
    })
    .await?;

    let responses = || outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
    let change = Change {
        result: format!("{who} is blocked"),
        shared_with: responses()
            .flat_map(|response| response.partners.clone())
            .collect(),
        details: responses().next().map_or_else(|| json!({}), message::of),
        is_strict,
    };
    change.report(session, outcomes)
}

pub(super) async fn remove(session: &Session, who: &str, is_strict: bool) -> Result<(), Failure> {
    let outcomes = in_all_regions(session, async |region| {
        blocks::remove(region, who, true, true).await
    })
    .await?;

    // The identity may be mistyped. A repeated command with `--all-regions` must succeed, though.
    let is_absent = |(_, outcome): &(String, Result<UnblockIdentityResponse, _>)| {
        outcome.as_ref().is_ok_and(|response| response.was_absent)
    };
    if !is_strict && outcomes.iter().all(is_absent) {
        return Err(Failure::Usage(format!("{who} is not blocked in any region")));
    }

    let responses = outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
    let change = Change {
        result: format!("{who} is no longer blocked"),
        shared_with: responses.flat_map(|response| response.partners.clone()).collect(),
        details: json!({}),
        is_strict,
    };
    change.report(session, outcomes)
}

/// A change that was sent to every region.
struct Change {
    result: String,
    /// The regions that receive it from a stand-in partner, even if they are down now.
    shared_with: Vec<String>,
    /// The further members of the JSON output.
    details: Value,
    is_strict: bool,
}

impl Change {
    /// Prints the regions that have confirmed the change, and fails if another may never get it.
    fn report<T>(mut self, session: &Session, outcomes: Outcomes<T>) -> Result<(), Failure> {
        let mut confirmed = Vec::new();
        let mut failed = Vec::new();
        let mut approvals = Vec::new();
        for (region, outcome) in outcomes {
            match outcome {
                Ok(_) => confirmed.push(region),
                Err(Failure::ApprovalRequired(requests)) => approvals.extend(requests),
                Err(failure) => failed.push((region, failure)),
            }
        }

        let summary = format!("{} in {}", self.result, confirmed.join(", "));
        if !approvals.is_empty() {
            if !confirmed.is_empty() {
                output::print_stderr(&format!("note: {summary}"));
            }
            return Err(Failure::ApprovalRequired(approvals));
        }
        if confirmed.is_empty() && !failed.is_empty() {
            return Err(failed.swap_remove(0).1);
        }

        self.details["Confirmed"] = json!(confirmed);
        self.details["Unconfirmed"] = failed.iter().map(|(region, _)| region.as_str()).collect();
        output::print(session.format(), &self.details, || summary)?;

        let lines = failed.iter().map(|(region, failure)| {
            let next = if self.shared_with.contains(region) {
                "Its stand-in partner sends it the change."
            } else {
                "Repeat the command when it is reachable."
            };
            format!("{region} has not confirmed: {failure}\n  {next}")
        });
        let lines: Vec<String> = lines.collect();

        if failed
            .iter()
            .any(|(region, _)| self.is_strict || !self.shared_with.contains(region))
        {
            return Err(Failure::Unconfirmed(lines.join("\n")));
        }
        for line in lines {
            output::print_stderr(&format!("note: {line}"));
        }
        Ok(())
    }
}
