//! `kmsctl blocks`: manages a region's deny list of accounts, access keys, users and roles.

mod all_regions;

use clap::{Args, Subcommand};
use kms_proto::admin::v1::ListBlocksRequest;

use crate::actions::blocks::{add, remove};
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
It applies in every region. A stand-in partner that is down gets it before it serves again.

The command uses the context that is named after each region. It fails if a region has neither confirmed
the block nor has a partner that sends it, and is safe to repeat.

Example:
  kmsctl blocks add AKIAIOSFODNN7EXAMPLE --reason INC-4211")]
    Add {
        /// Account ID, access key ID, or ARN of a user or role
        #[arg(value_name = "IDENTITY")]
        who: String,
        /// Reason to write to the audit trail, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        regions: Regions,
    },
    /// Unblock an identity in every region
    Remove {
        /// The identity, as `kmsctl blocks list` shows it
        #[arg(value_name = "IDENTITY")]
        who: String,
        #[command(flatten)]
        regions: Regions,
        /// Like --this-region, and also stop enforcing the stand-in partners' blocks of the identity here
        #[arg(long)]
        lift_partners: bool,
    },
    /// List the identities that this region blocks
    List,
}

/// The regions that a command applies to. By default those are all.
#[derive(Debug, Args)]
pub(crate) struct Regions {
    /// Apply only to this region, and to the calls that a stand-in serves for it
    #[arg(long, conflicts_with = "all_regions")]
    this_region: bool,
    /// Fail unless every region confirms the change now
    #[arg(long)]
    all_regions: bool,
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
            Self::Add { who, reason, regions } if !regions.this_region => {
                all_regions::add(session, who, reason, regions.all_regions).await
            }
            Self::Remove {
                who,
                regions,
                lift_partners,
            } if regions.all_regions || !(regions.this_region || *lift_partners) => {
                all_regions::remove(session, who, regions.all_regions).await
            }
            Self::Add { who, reason, .. } => {
                let response = add(&session.admin(TIMEOUT)?, who, reason, false).await?;
                if !response.partners.is_empty() {
                    output::print_stderr(&format!(
                        "note: {} will still accept this identity, also when callers return there after an outage.",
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
                remove(&session.admin(TIMEOUT)?, who, *lift_partners, false).await?;
                output::done(
                    session.format(),
                    &format!("{who} is no longer blocked in this region"),
                )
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
