//! `kmsctl disaster revocations`: lists, applies or discards the revocations that a restore has undone.

use clap::{Args, Subcommand};
use kms_proto::admin::v1::SettleLostRevocationsRequest;
use kms_text::count;
use serde_json::Value;

use crate::actions::lost_revocations;
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::lost_revocations::{COLUMNS, show};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// The subcommands of `kmsctl disaster revocations`.
#[derive(Debug, Subcommand)]
pub(crate) enum RevocationsCommand {
    /// List the lost revocations that are not in force; --output json includes their policies
    List(Page),
    /// Make lost revocations again; a deleted key or a destroyed KMIP object is only disabled
    #[command(after_help = "\
An item whose key or identity the restored region lacks is accepted, and applied if a peer sends it.
Exits with status 5 if some items cannot be applied. They stay listed, with a note that says what to do.")]
    Apply(Selection),
    /// Permanently discard lost revocations, and keep the access that they took away
    Discard {
        #[command(flatten)]
        selection: Selection,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// The lost revocations to apply or discard.
#[derive(Args, Debug)]
pub(crate) struct Selection {
    /// Numbers that `kmsctl disaster revocations list` shows
    #[arg(required_unless_present = "all", value_name = "ID")]
    ids: Vec<u64>,
    /// Select everything that `kmsctl disaster revocations list` shows
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

impl RevocationsCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List(page) => {
                let response = fetch(&session.admin(TIMEOUT)?, page).await?;
                output::print(session.format(), &response, || {
                    match pages::rows(&response, "Revocations") {
                        [] => "no lost revocations are known".to_owned(),
                        rows => output::list(rows, COLUMNS),
                    }
                })
            }
            Self::Apply(selection) => selection.settle(session, true).await,
            Self::Discard { selection, yes } => {
                confirm(
                    "The revocations will be discarded, and callers keep the access that was revoked.",
                    *yes,
                )?;
                selection.settle(session, false).await
            }
        }
    }
}

impl Selection {
    async fn settle(&self, session: &Session, apply: bool) -> Result<(), Failure> {
        let request = SettleLostRevocationsRequest {
            ids: self.ids.clone(),
            all: self.all,
            apply,
        };
        let response = lost_revocations::settle(session, request).await?;

        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let verb = if apply { "applied" } else { "discarded" };
            let waiting = response.settled.iter().filter(|item| item.accepted).count();
            let mut done = format!("{verb} {}", count(response.settled.len() - waiting, "revocation"));
            if waiting > 0 {
                done = format!("{done}, and accepted {waiting} for the readmission");
            }
            match pages::rows(&value, "Left") {
                [] => done,
                left => format!("{done}; not applied:\n\n{}", output::list(left, COLUMNS)),
            }
        })?;

        match response.left.len() {
            0 => Ok(()),
            left => Err(Failure::PartlyDone(format!(
                "{} could not be applied: follow the notes above",
                count(left, "revocation")
            ))),
        }
    }
}

/// Returns the selected pages as the JSON of ListLostRevocations.
pub(super) async fn fetch(connection: &Connection, page: &Page) -> Result<Value, Failure> {
    let fetched = page.fetch("Revocations", async |limit, marker| {
        Ok(message::of(
            &lost_revocations::fetch_page(connection, limit, marker).await?,
        ))
    });
    fetched.await
}

/// Shows the lost revocations of a region that is about to join the council again, and fails if some are undecided. Its
/// keys then get other primaries, so it could no longer apply their policies, tags and aliases.
pub(crate) async fn require_decisions(session: &Session, region: &str) -> Result<(), Failure> {
    let listed = async { lost_revocations::fetch_all(&connect_to(session, region)?).await }.await;
    show(&listed);

    // Only the items that an operator could apply now count.
    let undecided = listed
        .iter()
        .flatten()
        .filter(|item| item.holds_fence && !item.accepted && item.obstacle.is_none());
    match undecided.count() {
        0 => Ok(()),
        undecided => Err(Failure::Undecided(format!(
            "{region} has {} to apply or discard first; nothing was changed",
            count(undecided, "lost revocation")
        ))),
    }
}

/// Connects to a region through the context of that name, or else through another operator context of the
/// region.
fn connect_to(session: &Session, region: &str) -> Result<Connection, Failure> {
    let contexts = session.config().contexts.iter();
    let of_region = contexts.filter(|(_, context)| {
        context.region.as_deref() == Some(region) && !context.admin_endpoints.is_empty()
    });
    let name = of_region
        .map(|(name, _)| name.as_str())
        .min_by_key(|name| *name != region);
    session.admin_of(name.unwrap_or(region), TIMEOUT)
}
