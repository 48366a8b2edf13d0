//! `kmsctl disaster settle`, `adopt`, `discard` and `give-back`: the steps after a lost region has
//! returned.

use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{
    DescribeReplicationRequest, GiveBackKeysRequest, GiveBackKeysResponse, ListUndoneChangesRequest,
    SettleLossRequest, SettleLossResponse, SettleUndoneChangesRequest, UndoneChanges,
};
use kms_text::count;
use serde_json::{Value, json};

use super::disputes;
use crate::commands::multi_region::replication::REFUSED;
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::progress::ProgressLines;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// The time limit for `settle`, which fetches and verifies all resolutions.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit for one `give-back` request, which starts up to a thousand moves.
const GIVE_BACK_TIMEOUT: Duration = Duration::from_secs(60);

/// The text that the operator confirms before rolled-back changes are discarded.
pub(crate) const DISCARD_WARNING: &str =
    "The rolled-back changes will be discarded, and cannot be adopted afterwards.";

/// The rolled-back changes or disputes that are adopted or discarded.
#[derive(Args, Debug, Default)]
pub(crate) struct KeySelection {
    /// Keys with rolled-back changes as ACCOUNT/KEY_ID, or resources with disputes as ARNs
    #[arg(required_unless_present_any = ["all", "all_disputes"], value_name = "RESOURCE")]
    pub(crate) keys: Vec<String>,
    /// Select all rolled-back changes, but no disputes
    #[arg(long, conflicts_with = "keys")]
    pub(crate) all: bool,
    /// Select all disputes of the resources that this region manages
    #[arg(long, conflicts_with_all = ["keys", "all"])]
    pub(crate) all_disputes: bool,
    /// Settle only this disputed setting, such as `policy` or `tag:KEY`
    #[arg(long, conflicts_with_all = ["all", "all_disputes"])]
    pub(crate) setting: Option<String>,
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
pub(crate) async fn fetch(session: &Session, page: &Page) -> Result<Value, Failure> {
    let connection = session.admin(TIMEOUT)?;
    let fetched = page.fetch("Keys", async |limit, marker| {
        let request = ListUndoneChangesRequest { limit, marker };
        Ok(message::of(&connection.call(request).await?))
    });
    fetched.await
}

/// Adds the member `Undone` to a row: a short description of each rolled-back change.
pub(crate) fn describe_changes(row: &Value) -> Value {
    let mut undone = Vec::new();
    match row["RotationPeriodDays"].as_u64() {
        Some(0) => undone.push("automatic rotation turned off".to_owned()),
        Some(days) => undone.push(format!("automatic rotation every {days} days")),
        None => {}
    }
    match row["OnDemandRotations"].as_u64() {
        None | Some(0) => {}
        Some(rotations) => undone.push(count(rotations, "on-demand rotation")),
    }
    for region in pages::rows(row, "ReplicaRegions")
        .iter()
        .filter_map(Value::as_str)
    {
        undone.push(format!("a replica in {region}"));
    }
    if let Some(region) = row["MovedTo"].as_str() {
        undone.push(format!("the move to {region}"));
    }
    if let Some(id) = row["ImportedMaterialId"].as_str() {
        undone.push(format!("the import of material {id}"));
    }
    for setting in pages::rows(row, "Settings").iter().filter_map(Value::as_str) {
        undone.push(format!("the {setting}"));
    }
    let mut row = row.clone();
    row["Undone"] = json!(undone.join(", "));
    row
}

/// Applies the selected keys' rolled-back changes again if `adopt` is true, and otherwise discards them.
/// Returns the changes that remain.
pub(crate) async fn settle_keys(
    session: &Session,
    selection: &KeySelection,
    adopt: bool,
) -> Result<Vec<Value>, Failure> {
    let all = if selection.all {
        fetch(session, &Page::ALL).await?
    } else {
        Value::Null
    };
    let all = pages::rows(&all, "Keys").iter();
    let all = all.filter_map(|row| row["Key"].as_str().map(str::to_owned));

    let connection = session.admin(TIMEOUT)?;
    let mut left: Vec<UndoneChanges> = Vec::new();
    let mut refused = None;
    for key in all.chain(selection.keys.iter().cloned()) {
        let request = SettleUndoneChangesRequest { key, adopt };
        match connection.call(request).await {
            Ok(response) => left.extend(response.left),
            // Continue with the other keys when the service rejects one.
            Err(failure @ Failure::Service { .. }) => {
                let earlier = refused.replace(failure);
                if let Some(earlier) = earlier {
                    output::print_stderr(&earlier.to_string());
                }
            }
            Err(failure) => return Err(failure),
        }
    }

    if let Some(failure) = refused {
        return Err(failure);
    }
    Ok(left.iter().map(message::of).collect())
}

/// Runs `adopt` or `discard`, and prints the changes that remain.
pub(crate) async fn settle(session: &Session, selection: &KeySelection, adopt: bool) -> Result<(), Failure> {
    if selection.selects_disputes()? {
        return disputes::settle(session, selection, adopt).await;
    }

    let left = settle_keys(session, selection, adopt).await?;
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
            disputes::DISCARD_WARNING
        } else {
            DISCARD_WARNING
        };
        confirm(warning, self.yes)?;
        settle(session, &self.selection, false).await
    }
}

/// Describes what resolving a split brain does, for the operator to confirm.
pub(crate) fn split_brain_warning(keep: &str) -> String {
    format!(
        "This region will take over the state of keys, accounts and access keys from {keep}. Key settings \
         that were changed only here are rolled back (see `kmsctl disaster review`), and access keys that \
         were created only here become inactive. Data encrypted here can still be decrypted, but the owner \
         of an imported key may have to reimport its material."
    )
}

/// Makes the region follow `keep`, without asking for confirmation.
pub(crate) async fn settle_split_brain(session: &Session, keep: &str) -> Result<SettleLossResponse, Failure> {
    let request = SettleLossRequest {
        keep: keep.to_owned(),
    };
    session.admin(SETTLE_TIMEOUT)?.call(request).await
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

/// Describes what a failback does, for the operator to confirm.
pub(crate) fn give_back_warning(region: &str) -> String {
    format!(
        "The primary keys and the accounts that this region took over from {region} will move back to it."
    )
}

/// Fails back to `region`, without asking for confirmation.
pub(crate) async fn fail_back(session: &Session, region: &str) -> Result<GiveBackKeysResponse, Failure> {
    give_back(&session.admin(GIVE_BACK_TIMEOUT)?, region).await
}

impl GiveBack {
    /// Moves back all primary keys and accounts that were taken over from the region. Fails unless all have moved.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let region = &self.region;
        confirm(&give_back_warning(region), self.yes)?;
        let outcome = fail_back(session, region).await?;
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

/// Fails if repeating the failback can still move accounts.
pub(crate) fn check_accounts_arrived(outcome: &GiveBackKeysResponse, region: &str) -> Result<(), Failure> {
    if outcome.unfinished_accounts == 0 {
        return Ok(());
    }
    Err(Failure::NotYet(format!(
        "{region} does not manage {} yet ({}): repeat the command",
        count(outcome.unfinished_accounts, "account"),
        outcome.accounts_problem()
    )))
}

/// Requests the failback of all keys and accounts, page by page, and returns the totals of the responses. Stops early if the
/// region answers none of the moves that a page has started, because a key cannot change while it moves.
pub(crate) async fn give_back(
    connection: &Connection,
    region: &str,
) -> Result<GiveBackKeysResponse, Failure> {
    require_floor(connection).await?;

    let mut sum = GiveBackKeysResponse::default();
    let mut progress = ProgressLines::start();
    loop {
        let request = GiveBackKeysRequest {
            region: region.to_owned(),
            marker: sum.next_marker.take(),
            keeps_imported_material: false,
        };
        let page = connection.call(request).await?;
        let has_stalled = page.moving > 0 && page.unfinished > 0 && page.moved() == 0 && page.declined == 0;

        sum.moving += page.moving;
        sum.moved = Some(sum.moved() + page.moved());
        sum.unfinished += page.unfinished;
        sum.declined += page.declined;
        sum.refused.extend(page.refused);
        sum.moved_accounts += page.moved_accounts;
        sum.unfinished_accounts += page.unfinished_accounts;
        sum.accounts_problem = page.accounts_problem;

        let Some(marker) = page.next_marker.filter(|_| !has_stalled) else {
            return Ok(sum);
        };
        let line = if marker.is_empty() {
            describe_catch_up(connection, region).await
        } else {
            format!("{} moved to {region}", count(sum.moved(), "key"))
        };
        progress.report(&format!("In progress: {line}"));
        sum.next_marker = Some(marker);
    }
}

/// Says how far `region` is behind, or only that it is if the number cannot be read.
async fn describe_catch_up(connection: &Connection, region: &str) -> String {
    let request = DescribeReplicationRequest {
        limit: Some(1),
        ..Default::default()
    };
    let peers = connection.call(request).await.unwrap_or_default().peers;

    match peers.iter().find(|peer| peer.region == region) {
        Some(peer) => format!(
            "{region} is catching up, with {} left",
            count(peer.outbox_depth, "record")
        ),
        None => format!("{region} is catching up"),
    }
}
