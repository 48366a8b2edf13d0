//! `kmsctl recover`: shows the plan of `kms-diagnosis`, and carries it out after a confirmation.

mod terminal;

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use kms_diagnosis::{Action, Decision, Severity, Step};
use serde_json::json;

use self::terminal::Terminal;
use crate::actions::recover::{Choices, Recovery, settled_status};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::{self, Format, status};
use crate::secrets::SecretArgs;
use crate::session::Session;
use crate::sites::survey::Survey;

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
    /// Fail over from a site that refuses changes but still serves, although keys without a copy elsewhere then stop
    #[arg(long, help_heading = "Decisions")]
    although_it_answers: bool,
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

        let survey = Box::pin(Survey::take(session)).await?;
        let plan = &survey.plan;
        say(session, &describe_plan(&survey))?;

        let mut recovery = Recovery::new(session, self.choices(), Terminal::new(self, session, &survey));
        if self.dry_run {
            Box::pin(recovery.inspect_sources(&survey)).await?;
            let value = json!({ "Plan": plan, "Sources": recovery.sources });
            return print_json(session, &value);
        }

        let outcome = Box::pin(self.carry_out(&mut recovery, plan)).await;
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

        say(session, &format!("\n{}", status::report(&report)))?;
        match report.severity {
            Severity::Failing => Err(Failure::Unhealthy),
            Severity::Ok | Severity::Warning => Ok(()),
        }
    }

    fn choices(&self) -> Choices {
        Choices {
            reason: self.reason.clone(),
            break_glass: self.break_glass.clone(),
            adopts_returned_values: self.keep_disputed == Some(Values::Returned),
        }
    }

    /// Has the plan confirmed, and carries it out. A plan that only a person can carry out needs neither.
    async fn carry_out(
        &self,
        recovery: &mut Recovery<'_, Terminal<'_>>,
        shown: &[Step],
    ) -> Result<(), Failure> {
        if shown.iter().all(|step| step.action == Action::ByHand) {
            return Ok(());
        }
        let options: BTreeSet<&str> = shown
            .iter()
            .filter_map(|step| step.decision)
            .map(Decision::option)
            .collect();
        let mut question = "The plan above will be carried out.".to_owned();
        if !options.is_empty() {
            question += &format!(
                " Its decisions are separate: {}.",
                Vec::from_iter(options).join(", ")
            );
        }
        confirm(&question, self.yes)?;
        recovery.carry_out(shown).await
    }
}

fn describe_plan(survey: &Survey) -> String {
    if !survey.plan.is_empty() {
        format!("{}\n", status::plan(&survey.plan))
    } else if survey.sites.iter().all(|site| !site.nodes.is_empty()) {
        "There is nothing to recover.".to_owned()
    } else {
        "Some regions could not be queried. The others have nothing to recover.".to_owned()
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
