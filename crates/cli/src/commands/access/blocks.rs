//! `kmsctl blocks`: manages a region's deny list of accounts, access keys, users and roles.

use clap::Subcommand;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{
    BlockIdentityRequest, BlockIdentityResponse, ListBlocksRequest, UnblockIdentityRequest,
};

use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages};

/// Commands on blocks.
#[derive(Debug, Subcommand)]
pub(crate) enum BlocksCommand {
    /// Reject all requests of an identity in this region
    #[command(after_help = "\
A block applies to this region only. It takes effect immediately, even if the home region of the
identity's account is unreachable.

Example:
  kmsctl -c eu-west-1 blocks add AKIAIOSFODNN7EXAMPLE --reason INC-4211")]
    Add {
        /// Account ID, access key ID, or ARN of a user or role
        #[arg(value_name = "IDENTITY")]
        who: String,
        /// Reason to write to the audit trail, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Unblock an identity
    Remove {
        /// The identity, as `kmsctl blocks list` shows it
        #[arg(value_name = "IDENTITY")]
        who: String,
    },
    /// List the identities that this region blocks
    List,
}

const COLUMNS: &[Column] = &[
    ("IDENTITY", "/Who"),
    ("SINCE", "/Since"),
    ("OPERATOR", "/Operator"),
    ("REASON", "/Reason"),
];

impl BlocksCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Add { who, reason } => {
                let response = add(session, who, reason).await?;
                if !response.peers_without_copy.is_empty() {
                    output::print_stderr(&format!(
                        "note: no copy of this block is stored yet in {}. It survives a restore of this \
                         region once a peer has one; copying is retried automatically.",
                        response.peers_without_copy.join(", ")
                    ));
                }
                output::print(session.format(), &message::of(&response), || {
                    format!("{who} is blocked in this region only")
                })
            }
            Self::Remove { who } => {
                remove(session, who).await?;
                output::done(session.format(), &format!("{who} is no longer blocked"))
            }
            Self::List => {
                let send = async |channel, request| AdminClient::new(channel).list_blocks(request).await;
                let connection = session.admin(TIMEOUT)?;
                let response = connection.call(Repeat::Reads, ListBlocksRequest {}, send).await?;
                let response = message::of(&response);
                output::print(session.format(), &response, || {
                    output::list(pages::rows(&response, "Blocks"), COLUMNS)
                })
            }
        }
    }
}

/// Adds an identity to the region's deny list.
pub(crate) async fn add(
    session: &Session,
    who: &str,
    reason: &str,
) -> Result<BlockIdentityResponse, Failure> {
    let request = BlockIdentityRequest {
        who: who.to_owned(),
        reason: reason.to_owned(),
    };
    let send = async |channel, request| AdminClient::new(channel).block_identity(request).await;
    session.admin(TIMEOUT)?.call(Repeat::Safe, request, send).await
}

/// Removes an identity from the region's deny list.
pub(crate) async fn remove(session: &Session, who: &str) -> Result<(), Failure> {
    let request = UnblockIdentityRequest { who: who.to_owned() };
    let send = async |channel, request| AdminClient::new(channel).unblock_identity(request).await;
    session.admin(TIMEOUT)?.call(Repeat::Safe, request, send).await?;
    Ok(())
}
