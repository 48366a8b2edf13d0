//! `kmsctl recover`: shows the plan of `kms-diagnosis`, and carries it out.
//!
//! The command keeps no state of its own. It takes one step, queries all nodes, and plans again.

mod decisions;
mod nodes;
mod regions;
mod run;
mod sites;

use clap::{Args, ValueEnum};
use kms_diagnosis::{Action, Report, Severity, Step};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

use super::seal::secrets::SecretArgs;
use super::status;
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::session::Session;
use run::Recovery;

/// How long the problems that a finished recovery leaves may take to disappear. Some checks run only every 30 seconds.
const SETTLING_MAX: Duration = Duration::from_secs(45);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

const AFTER_HELP: &str = "\
It replaces a node, restores a site or a witness, fails over and fails back. Start every node first, with an
empty data folder if its disk is gone. The command can be interrupted and repeated at any moment.

--yes confirms the plan, but makes none of its decisions. On a terminal without --yes, the command asks for each.

The exit status is 0 if nothing is failing afterwards, 5 if a decision is missing, 4 if an approval is, and
10 if `kmsctl status` still fails. See docs/runbooks/recover.md.

Examples:
  kmsctl recover --dry-run
  kmsctl recover --yes --disks-are-gone --reason INC-4211";

/// Arguments of `kmsctl recover`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct Recover {
    /// Only show the plan, and what each restore would recover
    #[arg(long)]
    dry_run: bool,
    /// Carry out the plan without asking
    #[arg(long, short)]
    yes: bool,
    /// Reason to store in the council's resolutions and the audit trail, such as an incident number
    #[arg(long, default_value = "kmsctl recover", value_name = "TEXT")]
    reason: String,
    /// Confirm that the old disks of the empty or outdated nodes are gone, and not merely unmounted
    #[arg(long, help_heading = "Decisions")]
    disks_are_gone: bool,
    /// Restore although the source lacks keys or changes, or cannot be checked for that
    #[arg(long, help_heading = "Decisions")]
    accept_loss: bool,
    /// Apply the lost revocations that need a decision; `kmsctl disaster revocations list` shows them
    #[arg(long, help_heading = "Decisions")]
    apply_revocations: bool,
    /// Settle all disputed settings in favour of these values; `kmsctl disaster review` shows both
    #[arg(long, value_name = "VALUES", help_heading = "Decisions")]
    keep_disputed: Option<Values>,
    /// Fail back, although the successor then erases its copy of the key material that was imported there
    #[arg(long, help_heading = "Decisions")]
    move_imported_material: bool,
    /// Act without a majority of the regions. Without a value, prints a code with which a second operator must
    /// repeat the command within 15 minutes
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    #[arg(help_heading = "Decisions")]
    break_glass: Option<String>,
    #[command(flatten)]
    secret: SecretArgs,
}

/// One side of the disputed settings.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Values {
    /// Those that the API shows
    Current,
    /// Those of the site that has returned
    Returned,
}

impl Recover {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if session.has_endpoint() {
            return Err(Failure::Usage(
                "a recovery must see every node, so omit --endpoint".to_owned(),
            ));
        }

        let mut recovery = Recovery::new(self, session);
        let plan = Box::pin(recovery.show_plan()).await?;
        if self.dry_run {
            let value = json!({ "Plan": plan, "Sources": recovery.sources });
            return print_json(session, &value);
        }

        let outcome = Box::pin(recovery.carry_out(&plan)).await;
        let has_finished = outcome.is_ok() && !recovery.done.is_empty();
        let (time, report) = Box::pin(settled_status(session, has_finished)).await?;
        let value = json!({
            "Plan": plan,
            "Sources": recovery.sources,
            "Done": recovery.done,
            "Notes": recovery.notes,
            "Status": status::to_json(&time, &report),
        });
        print_json(session, &value)?;
        outcome?;

        say(session, &format!("\n{}", status::render::report(&report)))?;
        match report.severity {
            Severity::Failing => Err(Failure::Unhealthy),
            Severity::Ok | Severity::Warning => Ok(()),
        }
    }
}

/// Returns the status. After a recovery, it gives the nodes' periodic checks time to notice that.
async fn settled_status(session: &Session, waits: bool) -> Result<(String, Report), Failure> {
    let deadline = Instant::now() + SETTLING_MAX;
    loop {
        let (time, report) = status::check(session).await?;
        let needs_person = report.plan.iter().any(|step| step.action == Action::ByHand);
        if !waits || report.severity != Severity::Failing || needs_person || Instant::now() >= deadline {
            return Ok((time, report));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints a line for a person. With JSON output, the one document at the end has the same facts.
fn say(session: &Session, text: &str) -> Result<(), Failure> {
    match session.format() {
        Format::Table => output::print_text(text),
        Format::Json => Ok(()),
    }
}

fn print_json(session: &Session, value: &serde_json::Value) -> Result<(), Failure> {
    match session.format() {
        Format::Table => Ok(()),
        Format::Json => output::print(Format::Json, value, String::new),
    }
}

/// Whether two steps recover the same region.
fn share_region(one: &Step, other: &Step) -> bool {
    (&one.cluster, &one.region) == (&other.cluster, &other.region)
}
