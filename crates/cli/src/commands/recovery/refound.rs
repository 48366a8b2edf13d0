//! `kmsctl council refound`: regions that were all restored decide together again.

use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{RefoundCouncilRequest, RefoundCouncilResponse};

use crate::commands::council::to_be_repeated;
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{json as message, output, pages};

/// The server waits for votes, and for a minute at most until the keys have a primary again.
const PATIENCE: Duration = Duration::from_secs(90);

/// How the council is to be founded.
#[derive(Args, Debug)]
pub(crate) struct Refound {
    /// Why, at most 256 characters; it is kept for ever
    #[arg(long, default_value = "")]
    reason: String,
    /// Change nothing, and show which regions take part
    #[arg(long)]
    dry_run: bool,
    /// A region that is not restored, and does not live; at least half of them have to be. It can be restored later
    #[arg(long, value_name = "REGION")]
    without: Vec<String>,
    /// The region that is asked first to take the keys, and gets the accounts; the others follow in order of name
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Two operators have to want it: without a value it gives an approval, with which another one repeats the command within 15 minutes
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

const REGIONS: &[Column] = &[("REGION", "/Region"), ("TAKES PART", "/Restored")];

const UNDONE: &str = "These regions go on with what any of their backups has. What was done since the newest one is undone for good, and no \
                      disk from before may ever be started again.";

impl Refound {
    /// Runs the command.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let asks_only = self.dry_run || self.break_glass.as_deref() == Some("");
        if !asks_only {
            confirm(UNDONE, self.yes)?;
        }
        let request = RefoundCouncilRequest {
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            break_glass: self.break_glass.clone(),
            without: self.without.clone(),
            successor: self.to.clone(),
        };
        let send = async |channel, request| AdminClient::new(channel).refound_council(request).await;
        let connection = session.admin(PATIENCE)?;
        let answer = connection.call(Repeat::Unsafe, request, send).await?;
        let value = message::of(&answer);
        output::print(session.format(), &value, || {
            let regions = output::list(pages::rows(&value, "Regions"), REGIONS);
            format!("{regions}\n\n{}", self.next(&answer))
        })
    }

    /// What is to be done now.
    fn next(&self, answer: &RefoundCouncilResponse) -> String {
        match &answer.approval {
            Some(approval) => format!("{UNDONE}\n{}", to_be_repeated(approval)),
            None if self.dry_run => {
                format!("{UNDONE}\nTwo operators found the council: the first one asks with --break-glass.")
            }
            None => format!(
                "resolution {}: the regions decide together again. Each serves when it has heard what the others know: `kmsctl region unfence \
                 --dry-run` shows what it waits for. Regions that take no part yet: restore them, and `kmsctl disaster readmit` each, or \
                 `kmsctl council dismiss`",
                answer.resolution
            ),
        }
    }
}
