//! `kmsctl disaster`: defines the subcommands, and implements failover, readmission and status.

use std::time::Duration;

use clap::Subcommand;
use kms_proto::admin::v1::{PromoteAfterLossRequest, PromoteAfterLossResponse, ReprieveKeyRequest};
use kms_text::count;
use serde_json::{Value, json};

use super::drill::Drill;
use super::failback;
use super::failback::{Discard, GiveBack, KeySelection, Settle};
use super::lost_revocations::{self, RevocationsCommand};
use super::readiness::Readiness;
use crate::actions::failover::{get_losses, promote};
use crate::approval::approval_instructions;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::json as message;
use crate::output::{self, Column, notices};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::warnings::failover_warning;

/// Commands after the loss of a region.
#[derive(Debug, Subcommand)]
pub(crate) enum DisasterCommand {
    /// Fail over: move the primary keys of lost regions to other regions
    #[command(visible_alias = "failover")]
    Promote(Promote),
    /// Readmit a region that was restored from a backup to the council
    Readmit(Readmit),
    /// List, apply or discard the revocations that a restore has undone
    #[command(subcommand)]
    Revocations(RevocationsCommand),
    /// Allow the owner of a restored key to cancel its deletion
    #[command(after_help = "\
A restored region schedules a key for deletion when a peer reports that the key was destroyed after the
backup. The owner cannot cancel that deletion. Run this in the restored region if the report is wrong.")]
    Reprieve {
        /// Key ARN
        #[arg(value_name = "KEY_ARN")]
        key: String,
        /// Reason to write to the audit trail, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Show which regions were lost, whether they have returned, and how many keys have no primary
    Status,
    /// Resolve a split brain after --break-glass by following another region
    Settle(Settle),
    /// List rolled-back changes, disputes and lost revocations, and what was applied when a site returned
    Review(Page),
    /// Apply rolled-back changes again after failback, or take the returned values of disputed settings
    Adopt(KeySelection),
    /// Permanently discard rolled-back changes, or the returned values of disputed settings
    Discard(Discard),
    /// Fail back: return primary keys to a region that was lost and has returned
    #[command(visible_alias = "failback")]
    GiveBack(GiveBack),
    /// Suspend automatic failover and failback in all regions, for planned work
    #[command(after_help = "\
Run this before you stop a whole site for longer than failover.automatic_after_s. A rolling restart needs no
suspension. Repeating the command replaces the time, and `kmsctl recover` still works meanwhile.

Example:
  kmsctl disaster suspend --for 2h")]
    Suspend {
        /// How long the suspension lasts, such as 30m or 2h; at most 7d
        #[arg(long = "for", value_name = "TIME", value_parser = crate::parse::long_duration)]
        duration: Duration,
    },
    /// End the suspension of automatic failover and failback
    Resume,
    /// List the keys, aliases and principals that would fail or gain access if a region were lost
    Readiness(Readiness),
    /// Run a real failover and failback on a healthy region, and report the timings
    Drill(Drill),
}

/// Arguments of `kmsctl disaster promote`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Run this in a surviving region. A majority of the council must be reachable, and its vote cannot be
undone. The region's last changes may be missing until it returns, so repeat your most recent revocations.
See docs/concepts/guarantees.md and docs/operations/recovery-steps.md.

Without a majority, as with two regions, use --break-glass. Any other region that is still running then
keeps accepting writes (split brain) until you run `kmsctl disaster settle` there.

Examples:
  kmsctl -c eu-west-1 disaster failover --lost us-east-1 --to eu-west-1 --dry-run
  kmsctl -c eu-west-1 disaster failover --lost us-east-1 --to eu-west-1 --reason INC-4211")]
pub(crate) struct Promote {
    /// Region that is lost, even if it was already dismissed; repeat for each region that is down
    #[arg(long, value_name = "REGION", required = true)]
    lost: Vec<String>,
    /// Reason to store permanently in the council's resolution; at most 256 characters
    #[arg(long, default_value = "", value_name = "TEXT")]
    reason: String,
    /// Only show how many keys each region would take over; fails if the real command would be rejected
    #[arg(long)]
    dry_run: bool,
    /// Proceed only if this is still the number of the latest resolution, as shown by --dry-run
    #[arg(long, value_name = "RESOLUTION")]
    expect: Option<u64>,
    /// Proceed even if the lost region is reachable; its unacknowledged changes may be rolled back
    #[arg(long)]
    although_it_answers: bool,
    /// Preferred successor region; the other regions follow in alphabetical order
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Fail over without a council majority, declaring all other regions lost. Without a value, prints an
    /// approval code with which a second operator must repeat the command within 15 minutes
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// List each affected key, up to 10,000
    #[arg(long)]
    keys: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[arg(skip)]
    readmits: bool,
}

/// Arguments of `kmsctl disaster readmit`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
First pair the restored region with every other region again, then run this in a surviving region. The
other regions send the restored region the changes that it missed. See docs/operations/recovery-steps.md.

Example:
  kmsctl -c eu-west-1 disaster readmit us-east-1 --reason INC-4211")]
pub(crate) struct Readmit {
    /// Region that was restored
    region: String,
    /// Reason to store permanently in the council's resolution; at most 256 characters
    #[arg(long, default_value = "", value_name = "TEXT")]
    reason: String,
    /// Preferred successor region for the restored region's primary keys and accounts
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Readmit without a council majority, as with two regions; see `kmsctl disaster promote --help`
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Proceed even if the restored incarnation is already a member, for example because the council was
    /// formed after the restore
    #[arg(long)]
    again: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Readmit {
    /// Expresses the readmission as a failover that declares the region lost, even if it already was, and
    /// gives its council seat to the restored incarnation.
    fn promote(&self) -> Promote {
        Promote {
            lost: vec![self.region.clone()],
            reason: self.reason.clone(),
            dry_run: false,
            expect: None,
            although_it_answers: self.again,
            to: self.to.clone(),
            break_glass: self.break_glass.clone(),
            keys: false,
            yes: self.yes,
            readmits: true,
        }
    }
}

const SUCCESSORS: &[Column] = &[("REGION", "/Region"), ("KEYS", "/Keys")];

const KEYS: &[Column] = &[("KEY", "/Key"), ("REGION", "/Region")];

const LOSS: &[Column] = &[
    ("resolution", "/Resolution"),
    ("decided at", "/Time"),
    ("requested by", "/Operator"),
    ("reason", "/Reason"),
    ("keys without a primary", "/Waiting"),
    ("not responding", "/Silent"),
    ("split brain with", "/Unsettled"),
];

const REGIONS: &[Column] = &[
    ("REGION", "/Region"),
    ("RESOLUTION", "/Resolution"),
    ("RETURNED", "/Returned"),
];

impl DisasterCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Promote(promote) => promote.run(session).await,
            Self::Readmit(readmit) => {
                lost_revocations::require_decisions(session, &readmit.region).await?;
                readmit.promote().run(session).await
            }
            Self::Revocations(command) => command.run(session).await,
            Self::Reprieve { key, reason } => reprieve(session, key, reason).await,
            Self::Suspend { duration } => Box::pin(super::suspension::suspend(session, *duration)).await,
            Self::Resume => Box::pin(super::suspension::resume(session)).await,
            Self::Readiness(readiness) => readiness.run(session).await,
            Self::Drill(drill) => drill.run(session).await,
            Self::Status => status(session).await,
            Self::Settle(settle) => settle.run(session).await,
            Self::Review(page) => super::review::run(session, page).await,
            Self::Adopt(selection) => failback::settle(session, selection, true).await,
            Self::Discard(discard) => discard.run(session).await,
            Self::GiveBack(give_back) => give_back.run(session).await,
        }
    }
}

async fn reprieve(session: &Session, key: &str, reason: &str) -> Result<(), Failure> {
    let request = ReprieveKeyRequest {
        key_arn: key.to_owned(),
        reason: reason.to_owned(),
    };
    session.admin(TIMEOUT)?.call(request).await?;
    let message_text =
        format!("{key} is still pending deletion, but its owner can now run `kmsctl keys cancel-deletion`");
    output::done(session.format(), &message_text)
}

impl Promote {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = PromoteAfterLossRequest {
            lost: self.lost.clone(),
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            expected_resolution: self.expect,
            although_it_answers: self.although_it_answers,
            successor: self.to.clone(),
            list_keys: self.keys,
            break_glass: self.break_glass.clone(),
            readmits: self.readmits,
            ..Default::default()
        };
        let changes_nothing = self.dry_run || self.break_glass.as_deref() == Some("");
        if !changes_nothing {
            confirm(&failover_warning(&request), self.yes)?;
        }
        let response = promote(session, request, &mut notices::printer()).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || self.text(&response, &value))
    }

    fn text(&self, response: &PromoteAfterLossResponse, value: &Value) -> String {
        if let Some(approval) = &response.approval {
            return format!(
                "The council has no majority, so this region will continue alone. Warning: other regions \
                 that are still running keep accepting writes (split brain) until you run `kmsctl disaster \
                 settle` in each.\n{}",
                approval_instructions(approval)
            );
        }

        let keys: u64 = response.successors.iter().map(|successor| successor.keys).sum();
        let keys = count(keys, "key");
        let resolution = response.resolution;
        if self.readmits {
            let region = self.lost.join(", ");
            return format!(
                "{region} has rejoined the council (resolution {resolution}). It stays fenced until it has \
                 caught up. To see what it is waiting for, run:\n  \
                 kmsctl --context {region} region unfence --dry-run"
            );
        }

        let mut text = if self.dry_run {
            format!("{keys} would fail over; latest resolution: {resolution}\n\n")
        } else {
            format!("resolution {resolution}: {keys} failing over\n\n")
        };
        text.push_str(&output::list(pages::rows(value, "Successors"), SUCCESSORS));
        if response.waiting > 0 {
            let waiting = count(response.waiting, "key");
            text.push_str(&format!(
                "\n{waiting} cannot fail over: every surviving replica is being created, pending deletion \
                 or pending import"
            ));
        }
        if self.keys {
            text.push_str("\n\n");
            text.push_str(&output::list(pages::rows(value, "Keys"), KEYS));
        }
        text
    }
}

async fn status(session: &Session) -> Result<(), Failure> {
    let response = get_losses(session).await?;
    let value = message::of(&response);
    output::print(session.format(), &json!({ "Losses": value }), || {
        if response.resolution == 0 && response.unsettled.is_empty() {
            return "no region has been declared lost".to_owned();
        }
        let regions = pages::rows(&value, "Regions");
        format!(
            "{}\n\n{}",
            output::record(&value, LOSS),
            output::list(regions, REGIONS)
        )
    })
}
