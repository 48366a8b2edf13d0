//! `kmsctl blocks`: manages a region's deny list of accounts, access keys, users and roles.

mod all_regions;

use clap::Subcommand;
use kms_proto::admin::v1::{
    BlockIdentityRequest, BlockIdentityResponse, ListBlocksRequest, UnblockIdentityRequest,
};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages};

/// Commands on blocks.
#[derive(Debug, Subcommand)]
pub(crate) enum BlocksCommand {
    /// Reject all requests of an identity
    #[command(after_help = "\
A block takes effect immediately, even if the home region of the identity's account is unreachable.
It applies to this region, and to the calls that a stand-in serves for it.

--all-regions uses the context that is named after each region. It fails if a region has not confirmed
the block, and is safe to repeat.

Example:
  kmsctl blocks add AKIAIOSFODNN7EXAMPLE --all-regions --reason INC-4211")]
    Add {
        /// Account ID, access key ID, or ARN of a user or role
        #[arg(value_name = "IDENTITY")]
        who: String,
        /// Reason to write to the audit trail, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Block the identity in every paired region too
        #[arg(long)]
        all_regions: bool,
    },
    /// Unblock an identity
    Remove {
        /// The identity, as `kmsctl blocks list` shows it
        #[arg(value_name = "IDENTITY")]
        who: String,
        /// Unblock the identity in every paired region too; implies --lift-partners
        #[arg(long)]
        all_regions: bool,
        /// Also stop enforcing the stand-in partners' blocks of the identity in this region
        #[arg(long)]
        lift_partners: bool,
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
            Self::Add {
                who,
                reason,
                all_regions: true,
            } => all_regions::add(session, who, reason).await,
            Self::Remove {
                who,
                all_regions: true,
                ..
            } => all_regions::remove(session, who).await,
            Self::Add { who, reason, .. } => {
                let response = add(&session.admin(TIMEOUT)?, who, reason, false).await?;
                if !response.partners.is_empty() {
                    output::print_stderr(&format!(
                        "note: {} will still accept this identity, also when callers return there after an outage. \
                         To prevent that, repeat the command with --all-regions.",
                        response.partners.join(", ")
                    ));
                }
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
            Self::Remove {
                who, lift_partners, ..
            } => {
                remove(&session.admin(TIMEOUT)?, who, *lift_partners).await?;
                output::done(session.format(), &format!("{who} is no longer blocked"))
            }
            Self::List => {
                let connection = session.admin(TIMEOUT)?;
                let response = connection.call(ListBlocksRequest {}).await?;
                let response = message::of(&response);
                output::print(session.format(), &response, || {
                    let own = output::list(pages::rows(&response, "Blocks"), COLUMNS);
                    match pages::rows(&response, "PartnerBlocks") {
                        [] => own,
                        copies => format!(
                            "{own}\n\nBlocked when this region stands in:\n{}",
                            output::list(copies, &[&[("PARTNER", "/Partner")], COLUMNS].concat())
                        ),
                    }
                })
            }
        }
    }
}

/// Adds an identity to the region's deny list.
pub(crate) async fn add(
    region: &Connection,
    who: &str,
    reason: &str,
    all_regions: bool,
) -> Result<BlockIdentityResponse, Failure> {
    let request = BlockIdentityRequest {
        who: who.to_owned(),
        reason: reason.to_owned(),
        all_regions,
    };
    region.call(request).await
}

/// Removes an identity from the region's deny list.
pub(crate) async fn remove(region: &Connection, who: &str, lift_partners: bool) -> Result<(), Failure> {
    let request = UnblockIdentityRequest {
        who: who.to_owned(),
        lift_partners,
    };
    region.call(request).await?;
    Ok(())
}
