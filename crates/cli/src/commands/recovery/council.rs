//! `kmsctl council`: manages the set of regions that vote on membership and failover.

use clap::{Args, Subcommand};
use kms_proto::admin::v1::{AdmitToCouncilRequest, Council, DismissFromCouncilRequest, FormCouncilRequest};
use serde_json::{Value, json};

use super::refound::Refound;
use crate::actions::council::get_council;
use crate::approval::approval_instructions;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages};

/// Commands on the council.
#[derive(Debug, Subcommand)]
pub(crate) enum CouncilCommand {
    /// Form the council from all regions; each must be reachable and paired with all others
    Form {
        #[command(flatten)]
        why: Reason,
    },
    /// Show the members, whether they are reachable, and the newest resolution
    Status,
    /// Add a region to the council; this needs its vote and a majority of the members
    Admit {
        /// Region to admit; it must be paired with every member
        region: String,
        #[command(flatten)]
        why: Reason,
    },
    /// Remove a region from the council; this needs a majority of the members
    Dismiss {
        /// Region to dismiss; it does not have to be reachable, but must not manage accounts or keys
        region: String,
        #[command(flatten)]
        why: Reason,
        /// Without a majority, dismiss all lost regions. Without a value, this prints an approval with which
        /// a second operator repeats the command
        #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
        break_glass: Option<String>,
        /// After a failover, dismiss a running site although keys exist only there
        #[arg(long, conflicts_with = "break_glass")]
        accept_loss: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Re-form the council after all its regions were restored from backups and paired again
    Refound(Refound),
}

/// The reason that is recorded in the resolution.
#[derive(Args, Debug)]
pub(crate) struct Reason {
    /// Reason to record permanently in the resolution, at most 256 characters
    #[arg(long, default_value = "")]
    reason: String,
}

const LINES: &[Column] = &[
    ("resolution", "/Resolution"),
    ("decided at", "/Time"),
    ("requested by", "/Operator"),
    ("reason", "/Reason"),
    ("votes needed", "/VotesNeeded"),
    ("unfinished", "/Unfinished"),
];

const MEMBERS: &[Column] = &[
    ("MEMBER", "/Region"),
    ("LAST HEARD", "/Heard"),
    ("PROBLEM", "/Problem"),
];

impl CouncilCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if let Self::Refound(refound) = self {
            return refound.run(session).await;
        }

        let connection = session.admin(TIMEOUT.max(std::time::Duration::from_secs(20)))?;
        let council = match self {
            Self::Form { why } => {
                let request = FormCouncilRequest {
                    reason: why.reason.clone(),
                };
                connection.call(request).await?.council
            }
            Self::Status | Self::Refound(_) => get_council(&connection).await?,
            Self::Admit { region, why } => {
                let request = AdmitToCouncilRequest {
                    region: region.clone(),
                    reason: why.reason.clone(),
                };
                connection.call(request).await?.council
            }
            Self::Dismiss {
                region,
                why,
                break_glass,
                accept_loss,
                yes,
            } => {
                // A request for an approval changes nothing.
                if !*yes && break_glass.as_deref() != Some("") {
                    let council = get_council(&connection).await?;
                    confirm(&dismissal_warning(council, region, break_glass.is_some()), false)?;
                }

                let request = DismissFromCouncilRequest {
                    region: region.clone(),
                    reason: why.reason.clone(),
                    break_glass: break_glass.clone(),
                    accept_loss: *accept_loss,
                };
                let response = connection.call(request).await?;
                if let Some(approval) = &response.approval {
                    return output::print(session.format(), &message::of(&response), || {
                        approval_instructions(approval)
                    });
                }
                response.council
            }
        };

        show(session, council)
    }
}

fn dismissal_warning(council: Option<Council>, region: &str, dismisses_all_lost: bool) -> String {
    let members = council.unwrap_or_default().members;
    let is_live = members
        .iter()
        .any(|member| member.region == region && member.problem.is_none());
    let live = if is_live {
        format!("Warning: {region} is running and reachable. ")
    } else {
        String::new()
    };
    let who = if dismisses_all_lost {
        format!("{region} and every other lost region")
    } else {
        region.to_owned()
    };
    format!(
        "{live}This removes {who} from the council. A dismissed region does not vote, and its keys cannot \
         fail over. A region that is dismissed after a failover, without a failback, is fenced and can never \
         return with its old disks. The keys that exist only there are then lost."
    )
}

fn show(session: &Session, council: Option<Council>) -> Result<(), Failure> {
    let council = council.ok_or(Failure::Incomplete("Council"))?;
    let value = message::of(&council);
    output::print(session.format(), &json!({ "Council": value }), || {
        if council.resolution == 0 {
            return "there is no council yet: run `kmsctl council form`".to_owned();
        }
        let members: Vec<Value> = pages::rows(&value, "Members")
            .iter()
            .map(with_last_heard)
            .collect();
        format!(
            "{}\n\n{}",
            output::record(&value, LINES),
            output::list(&members, MEMBERS)
        )
    })
}

fn with_last_heard(member: &Value) -> Value {
    let mut member = member.clone();
    member["Heard"] = match member["LastHeardMs"].as_u64() {
        Some(ms) => format!("{} s ago", ms / 1_000).into(),
        None => "-".into(),
    };
    member
}
