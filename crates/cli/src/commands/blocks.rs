//! `kmsctl blocks`: operators take everything away from somebody in one region, at once.

use clap::Subcommand;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{BlockIdentityRequest, ListBlocksRequest, UnblockIdentityRequest};

use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages};

/// Commands on blocks.
#[derive(Debug, Subcommand)]
pub(crate) enum BlocksCommand {
    /// Refuse everything that somebody asks this region for, also while the home of their account cannot be reached
    Add {
        /// An account's id, an access key's id, or a user's or role's ARN
        who: String,
        /// Why; put on record
        #[arg(long)]
        reason: String,
    },
    /// Let somebody in again
    Remove {
        /// As it was given
        who: String,
    },
    /// List whom this region has blocked
    List,
}

const COLUMNS: &[Column] = &[
    ("WHO", "/Who"),
    ("SINCE", "/Since"),
    ("BY", "/Operator"),
    ("REASON", "/Reason"),
];

impl BlocksCommand {
    /// Runs the command.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.admin(TIMEOUT)?;
        match self {
            Self::Add { who, reason } => {
                let request = BlockIdentityRequest {
                    who: who.clone(),
                    reason: reason.clone(),
                };
                let send = async |channel, request| AdminClient::new(channel).block_identity(request).await;
                let answer = connection.call(Repeat::Safe, request, send).await?;
                if !answer.peers_without_copy.is_empty() {
                    output::tell(&format!(
                        "note: no copy of this block is stored yet in {}. It survives a restore of this region once \
                         a peer has one; copying is retried automatically.",
                        answer.peers_without_copy.join(", ")
                    ));
                }
                output::print(session.format(), &message::of(&answer), || {
                    format!("{who} is blocked in this region, and in no other")
                })
            }
            Self::Remove { who } => {
                let request = UnblockIdentityRequest { who: who.clone() };
                let send = async |channel, request| AdminClient::new(channel).unblock_identity(request).await;
                connection.call(Repeat::Safe, request, send).await?;
                output::done(session.format(), &format!("{who} is not blocked any more"))
            }
            Self::List => {
                let send = async |channel, request| AdminClient::new(channel).list_blocks(request).await;
                let answer = connection.call(Repeat::Reads, ListBlocksRequest {}, send).await?;
                let answer = message::of(&answer);
                output::print(session.format(), &answer, || {
                    output::list(pages::rows(&answer, "Blocks"), COLUMNS)
                })
            }
        }
    }
}
