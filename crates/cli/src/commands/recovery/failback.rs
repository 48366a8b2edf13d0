//! `kmsctl disaster settle`, `adopt`, `discard` and `give-back`: the steps after a lost region has
//! returned.

use clap::Args;
use kms_proto::admin::v1::ListUndoneChangesRequest;
use kms_text::count;
use serde_json::{Value, json};

use super::disputes;
use crate::actions::failback::{check_accounts_arrived, fail_back, settle_split_brain};
use crate::actions::rolled_back::{Keys, settle_keys};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::json as message;
use crate::output::keys::REFUSED;
use crate::output::rolled_back::describe_changes;
use crate::output::{self, Column, notices};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::warnings::{
    DISCARD_CHANGES_WARNING, DISCARD_VALUES_WARNING, give_back_warning, split_brain_warning,
};

/// The rolled-back changes or disputes that are adopted or discarded.
#[derive(Args, Debug)]
pub(crate) struct KeySelection {
    /// Keys with rolled-back changes as ACCOUNT/KEY_ID, or resources with disputes as ARNs
    #[arg(required_unless_present_any = ["all", "all_disputes"], value_name = "RESOURCE")]
    pub(super) keys: Vec<String>,
    /// Select all rolled-back changes, but no disputes
    #[arg(long, conflicts_with = "keys")]
    all: bool,
    /// Select all disputes of the resources that this region manages
    #[arg(long, conflicts_with_all = ["keys", "all"])]
    pub(super) all_disputes: bool,
    /// Settle only this disputed setting, such as `policy` or `tag:KEY`
    #[arg(long, conflicts_with_all = ["all", "all_disputes"])]
    pub(super) setting: Option<String>,
}

impl KeySelection {
    /// Whether disputes are meant. `ACCOUNT/KEY_ID` never selects one, so that a script which discards
    /// rolled-back changes cannot drop a returned Deny.
    fn selects_disputes(&self) -> Result<bool, Failure> {
        let arns = self.keys.iter().filter(|key| key.starts_with("arn:")).count();
        if (arns > 0 || self.setting.is_some()) && arns < self.keys.len() {
            let text = "name disputes by their ARN, and settle rolled-back changes in a separate command";
            return Err(Failure::Usage(text.to_owned()));
        }
        Ok(self.all_disputes || arns > 0)
    }
}

/// Arguments of `kmsctl disaster discard`.
#[derive(Args, Debug)]
pub(crate) struct Discard {
    #[command(flatten)]
    selection: KeySelection,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Arguments of `kmsctl disaster give-back`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run this in each region that took over keys or accounts. Exits with status 5 if some keys cannot move, and
with status 6 if some moves have not finished; the command is safe to repeat.

Example:
  kmsctl -c eu-west-1 disaster failback us-east-1")]
pub(crate) struct GiveBack {
    /// Region that was lost and has returned
    region: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Arguments of `kmsctl disaster settle`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run this in each region that is to give up its own decisions. Key settings that were changed only there
are rolled back; `kmsctl disaster review` lists them.

Example:
  kmsctl -c us-east-1 disaster settle --keep eu-west-1")]
pub(crate) struct Settle {
    /// Region whose decisions are kept
    #[arg(long, value_name = "REGION")]
    keep: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

const UNDONE: &[Column] = &[
    ("KEY", "/Key"),
    ("PRIMARY", "/PrimaryRegion"),
    ("SINCE", "/Since"),
    ("ROLLED BACK", "/Undone"),
];

/// Formats the rolled-back changes of a response. Returns `None` if there are none.
pub(super) fn report(response: &Value) -> Option<String> {
    let rows: Vec<Value> = pages::rows(response, "Keys")
        .iter()
        .map(describe_changes)
        .collect();
    (!rows.is_empty()).then(|| output::list(&rows, UNDONE))
}

/// Returns the rolled-back changes as the JSON of ListUndoneChanges.
pub(super) async fn fetch(session: &Session, page: &Page) -> Result<Value, Failure> {
    let connection = session.admin(TIMEOUT)?;
    let fetched = page.fetch("Keys", async |limit, marker| {
        let request = ListUndoneChangesRequest { limit, marker };
        Ok(message::of(&connection.call(request).await?))
    });
    fetched.await
}

/// Runs `adopt` or `discard`, and prints the changes that remain.
pub(super) async fn settle(session: &Session, selection: &KeySelection, adopt: bool) -> Result<(), Failure> {
    if selection.selects_disputes()? {
        return disputes::settle(session, selection, adopt).await;
    }

    let keys = if selection.all {
        Keys::All
    } else {
        Keys::Named(&selection.keys)
    };
    let left = settle_keys(session, keys, adopt, &mut notices::printer()).await?;
    let left: Vec<Value> = left.iter().map(message::of).collect();
    disputes::mention_open(session).await;
    output::print(session.format(), &json!({ "Left": left }), || {
        let rows: Vec<Value> = left.iter().map(describe_changes).collect();
        if rows.is_empty() {
            "done".to_owned()
        } else {
            format!(
                "done, except for these changes, which the key owners must repeat themselves:\n\n{}",
                output::list(&rows, UNDONE)
            )
        }
    })
}

impl Discard {
    /// Discards the selected rolled-back changes or returned values.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let warning = if self.selection.selects_disputes()? {
            DISCARD_VALUES_WARNING
        } else {
            DISCARD_CHANGES_WARNING
        };
        confirm(warning, self.yes)?;
        settle(session, &self.selection, false).await
    }
}

impl Settle {
    /// Resolves a split brain: this region replaces its own resolutions with those of the `--keep` region.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let keep = &self.keep;
        confirm(&split_brain_warning(keep), self.yes)?;
        let response = settle_split_brain(session, keep).await?;
        output::print(session.format(), &message::of(&response), || {
            format!(
                "split brain resolved: this region now follows {keep} (resolution {})",
                response.resolution
            )
        })
    }
}

impl GiveBack {
    /// Moves back all primary keys and accounts that were taken over from the region. Fails unless all have moved.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let region = &self.region;
        confirm(&give_back_warning(region), self.yes)?;
        let outcome = fail_back(session, region, &mut notices::printer()).await?;
        let value = message::of(&outcome);
        output::print(session.format(), &value, || {
            let mut lines = Vec::new();
            if outcome.moved_accounts > 0 {
                lines.push(format!(
                    "{} moved to {region}",
                    count(outcome.moved_accounts, "account")
                ));
            }
            if let (Some(problem), 0) = (&outcome.accounts_problem, outcome.unfinished_accounts) {
                lines.push(format!("The accounts stay here, because {problem}"));
            }

            let done = format!("{} moved to {region}", count(outcome.moved(), "key"));
            lines.push(match pages::rows(&value, "Refused") {
                [] => done,
                refused => format!("{done}; not moved:\n\n{}", output::list(refused, REFUSED)),
            });
            lines.join("\n")
        })?;
        disputes::mention_open(session).await;

        check_accounts_arrived(&outcome, region)?;
        match (outcome.unfinished, outcome.refused.len()) {
            (0, 0) => Ok(()),
            (0, staying) => Err(Failure::PartlyDone(format!(
                "{} did not move to {region}: fix the causes shown above, and repeat the command",
                count(staying, "key")
            ))),
            (unfinished, _) => Err(Failure::NotYet(format!(
                "{region} has neither accepted nor declined {} yet: repeat the command",
                count(unfinished, "key")
            ))),
        }
    }
}
