//! `kmsctl disaster readiness`: prints where a region and its stand-in would decide calls differently.

use std::path::Path;

use kms_text::{count, shell_word};
use serde_json::Value;

use crate::actions::readiness::{Outage, TIMEOUT};
use crate::failure::Failure;
use crate::output::{self, Column};
use crate::pages;
use crate::session::Session;
use crate::sites::nodes::previous_services;

/// The rows of one finding that the text shows.
const PRINTED_ROWS_MAX: usize = 10;

const COLUMNS: &[Column] = &[
    ("KEY", "/Key"),
    ("LAST USED", "/LastUsedAt"),
    ("ALIAS", "/Alias"),
    ("PRINCIPAL", "/Principal"),
    ("EXAMPLE", "/Example"),
    ("ACTIONS", "/Actions"),
];

/// Arguments of `kmsctl disaster readiness`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
This changes nothing. Both regions must be up, and each needs a context with its name and the role auditor
or operator. The exit code is 10 if anything is listed. See docs/operations/prepare.md.

Example:
  kmsctl disaster readiness --lost us-east-1 --to eu-west-1")]
pub(crate) struct Readiness {
    /// Region whose loss to examine
    #[arg(long, value_name = "REGION")]
    lost: String,
    /// Region that would stand in for it
    #[arg(long, value_name = "REGION")]
    to: String,
}

impl Readiness {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if session.has_endpoint() {
            return Err(Failure::Usage(
                "--endpoint cannot be used, because this command calls two regions".to_owned(),
            ));
        }
        let outage = Outage {
            lost: self.lost.clone(),
            to: self.to.clone(),
        };
        let mut report = Box::pin(outage.report(session, &self.lost, &self.to)).await?;
        let previous = previous_services(&session.admin_of(&self.lost, TIMEOUT)?).await?;
        report["PreviousKms"] = previous.clone().into();
        output::print(session.format(), &report, || {
            let notes = previous.iter().map(|account| format!("Old ciphertexts of account {account} also depend on the previous KMS: see `kmsctl migrate status`.\n"));
            notes.chain([text(&report, session.config_argument())]).collect()
        })?;
        if pages::rows(&report, "Findings").is_empty() {
            Ok(())
        } else {
            Err(Failure::Unhealthy)
        }
    }
}

fn string<'a>(value: &'a Value, member: &str) -> &'a str {
    value[member].as_str().unwrap_or_default()
}

/// Formats a report for the terminal. Its commands pass `config` as `--config`.
fn text(report: &Value, config: Option<&Path>) -> String {
    let findings = pages::rows(report, "Findings");
    let mut paragraphs: Vec<String> = findings
        .iter()
        .map(|finding| finding_text(finding, config))
        .collect();
    let next = if report["Truncated"] == true {
        "The report is incomplete: fix these, and run it again."
    } else if findings.is_empty() {
        "Both regions decided all of them alike."
    } else {
        "Review each command before you run it, and then run the report again."
    };
    paragraphs.push(format!(
        "{} for {} standing in for {}, from {}.\n{next}",
        count(findings.len(), "finding"),
        string(report, "To"),
        string(report, "Lost"),
        count(&report["Samples"], "sample call"),
    ));
    paragraphs.join("\n\n")
}

fn finding_text(finding: &Value, config: Option<&Path>) -> String {
    let effect = string(finding, "Effect").replace('_', " ").to_uppercase();
    let mut lines = vec![format!("{effect}: {}", string(finding, "Summary"))];

    let rows = pages::rows(finding, "Affected");
    let (shown, hidden) = rows.split_at(rows.len().min(PRINTED_ROWS_MAX));
    if !shown.is_empty() {
        lines.extend(output::list(shown, COLUMNS).lines().map(str::to_owned));
    }
    if !hidden.is_empty() {
        lines.push(format!("`--output json` lists {} more.", hidden.len()));
    }

    lines.push(string(finding, "Advice").to_owned());
    let commands = pages::rows(finding, "Commands");
    if let Some(account) = finding["AccountId"].as_str()
        && !commands.is_empty()
    {
        lines.push(format!("With a context of account {account}:"));
    }

    let config = config.map(|path| path.display().to_string());
    for command in commands {
        let mut words = vec!["kmsctl"];
        if let Some(path) = &config {
            words.extend(["--config", path.as_str()]);
        }
        words.extend(["-c", string(command, "Region")]);
        words.extend(pages::rows(command, "Arguments").iter().filter_map(Value::as_str));
        let quoted: Vec<String> = words.into_iter().map(shell_word).collect();
        lines.push(format!("  {}", quoted.join(" ")));
    }
    lines.join("\n  ")
}
