//! `kmsctl migrate`: adopts the keys of a previous KMS, and shows who still needs it.

mod apply;
mod pause;
mod plan;
mod source;
mod status;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Subcommand;
use kms_proto::admin::v1::RegionStatusResponse;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::progress::ProgressLines;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::{query_node, require_site};
use crate::{output, output_file};
use pause::PauseTarget;
use plan::Plan;

/// Commands that move keys in.
#[derive(Debug, Subcommand)]
pub(crate) enum MigrateCommand {
    /// Read one account and region of AWS KMS, write a plan, and check it against this region
    #[command(after_help = "\
This changes nothing in either service. The credentials come from AWS_ACCESS_KEY_ID and its companions, or from
AWS_PROFILE, which may have a credential_process. See docs/guides/migration.md.

Example:
  kmsctl migrate plan --out plan.json")]
    Plan {
        /// File to create. It has no secrets, and you can edit it
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// URL of the source [default: AWS KMS in the region with this region's name]
        #[arg(long, value_name = "URL")]
        from: Option<String>,
        /// CA of the source (PEM) [default: the system's trust store]
        #[arg(long, value_name = "FILE")]
        from_ca: Option<PathBuf>,
    },
    /// Adopt the keys of a plan, if all of them pass their checks
    #[command(after_help = "\
A repeated run adopts the remaining keys. It never changes a key that exists, nor revives one that was deleted.

Example:
  kmsctl migrate apply plan.json")]
    Apply {
        /// File that `kmsctl migrate plan` wrote
        plan: PathBuf,
        /// Only check the plan, and print the digest that an approval names
        #[arg(long)]
        dry_run: bool,
    },
    /// List the keys and callers that have needed the previous KMS, here and at the stand-ins
    #[command(after_help = "\
Example:
  kmsctl migrate status")]
    Status,
    /// Stop reading through, as a trial of life without the previous KMS
    #[command(after_help = "\
Old ciphertexts get AccessDeniedException, here and at the stand-ins. `kmsctl status` warns when a caller
presents one, and `kmsctl migrate status` lists those callers. Nothing changes in the previous KMS.

Example:
  kmsctl migrate pause 111122223333")]
    Pause(PauseTarget),
    /// End a pause, and read through again
    #[command(after_help = "\
Without --key, this also ends the pauses of the account's keys.

Example:
  kmsctl migrate resume 111122223333")]
    Resume(PauseTarget),
}

impl MigrateCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Plan { out, from, from_ca } => {
                output_file::require_absent(out)?;
                let region = query_node(&session.admin(TIMEOUT)?).await?.region;
                let plan = source::read(&region, from.as_deref(), from_ca.as_deref()).await?;
                plan.write(out)?;
                output::print_stderr(&format!("Wrote {}.", out.display()));
                apply::run(session, &plan, true).await
            }
            Self::Apply { plan, dry_run } => apply::run(session, &Plan::read(plan)?, *dry_run).await,
            Self::Status => status::run(session).await,
            Self::Pause(target) => target.pause(session).await,
            Self::Resume(target) => target.resume(session).await,
        }
    }
}

/// Returns the names of the regions that stand in for the node's region.
fn stand_ins(node: &RegionStatusResponse) -> BTreeSet<&String> {
    let health = node.health.iter();
    health
        .flat_map(|health| health.stand_in_partners.keys())
        .collect()
}

/// Connects to a stand-in of the node's region, through the context that is named after it.
async fn connect_to_stand_in(
    session: &Session,
    node: &RegionStatusResponse,
    name: &str,
) -> Result<Connection, Failure> {
    let admin = session.admin_of(name, TIMEOUT)?;
    require_site(&admin, &node.cluster, name).await?;
    Ok(admin)
}

/// Reports the progress of a long step on standard error.
struct Progress {
    verb: &'static str,
    done: usize,
    total: usize,
    lines: ProgressLines,
}

impl Progress {
    fn start(verb: &'static str, total: usize) -> Self {
        Self {
            verb,
            done: 0,
            total,
            lines: ProgressLines::start(),
        }
    }

    fn advance(&mut self, keys: usize) {
        self.done += keys;
        self.lines
            .report(&format!("{} {} of {} keys", self.verb, self.done, self.total));
    }
}
