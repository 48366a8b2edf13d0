//! `kmsctl council refound`: re-forms the council after all regions were restored from backups.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{RefoundCouncilRequest, RefoundCouncilResponse};

use crate::approval::approval_instructions;
use crate::commands::recovery::lost_revocations;
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{json as message, output, pages};

/// The request timeout. The server collects votes, and then waits up to a minute for the keys to have a
/// primary.
const REFOUND_TIMEOUT: Duration = Duration::from_secs(90);

/// Arguments of `kmsctl council refound`.
#[derive(Args, Debug)]
#[command(after_help = "\
First restore the regions and pair each of them with all others again. Changes made after the latest
backup are lost. See docs/operations/recovery-steps.md.

Examples:
  kmsctl council refound --dry-run
  kmsctl council refound --reason INC-4211 --break-glass")]
pub(crate) struct Refound {
    /// Reason to store permanently in the council's resolution; at most 256 characters
    #[arg(long, default_value = "", value_name = "TEXT")]
    reason: String,
    /// Only show which regions would take part
    #[arg(long)]
    dry_run: bool,
    /// Leave out a region that is down and not restored yet; may be repeated. At least half of the regions
    /// must take part, and the others can be restored later
    #[arg(long, value_name = "REGION")]
    without: Vec<String>,
    /// Preferred successor region for the keys, and new home of all accounts; the other regions follow in
    /// alphabetical order
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Required, because two operators must agree. Without a value, prints an approval code with which a
    /// second operator must repeat the command within 15 minutes
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

const REGIONS: &[Column] = &[("REGION", "/Region"), ("TAKES PART", "/Restored")];

const DATA_LOSS_WARNING: &str = "These regions will continue from the combined state of their backups. \
    Changes made after the latest backup are permanently lost. Never start a node from a disk that predates \
    the restore.";

impl Refound {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let changes_nothing = self.dry_run || self.break_glass.as_deref() == Some("");
        if !changes_nothing {
            self.check_lost_revocations(session).await?;
            confirm(DATA_LOSS_WARNING, self.yes)?;
        }
        let request = RefoundCouncilRequest {
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            break_glass: self.break_glass.clone(),
            without: self.without.clone(),
            successor: self.to.clone(),
        };
        let connection = session.admin(REFOUND_TIMEOUT)?;
        let response = connection.call_with(Repeat::Unsafe, request).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let regions = output::list(pages::rows(&value, "Regions"), REGIONS);
            format!("{regions}\n\n{}", self.next_steps(&response))
        })
    }

    /// Shows what each region's restore has undone, because the command lifts all their fences.
    async fn check_lost_revocations(&self, session: &Session) -> Result<(), Failure> {
        let contexts = session.config().contexts.values();
        let regions: BTreeSet<&String> = contexts.filter_map(|context| context.region.as_ref()).collect();
        for region in regions
            .into_iter()
            .filter(|region| !self.without.contains(region))
        {
            output::print_stderr(&format!("Checking {region} for lost revocations."));
            lost_revocations::require_decisions(session, region).await?;
        }
        Ok(())
    }

    /// Describes the outcome and the operator's next step.
    fn next_steps(&self, response: &RefoundCouncilResponse) -> String {
        match &response.approval {
            Some(approval) => format!("{DATA_LOSS_WARNING}\n{}", approval_instructions(approval)),
            None if self.dry_run => {
                format!(
                    "{DATA_LOSS_WARNING}\nRe-forming the council takes two operators. The first one runs \
                     this command with --break-glass."
                )
            }
            None => format!(
                "The council is re-formed (resolution {}). Each region stays fenced until it has caught up \
                 with the others; `kmsctl region unfence --dry-run` shows what it is waiting for. For each \
                 region that was left out, restore it and run `kmsctl disaster readmit`, or run `kmsctl \
                 council dismiss`.",
                response.resolution
            ),
        }
    }
}
