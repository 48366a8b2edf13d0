//! `kmsctl disaster`: a region is lost, and others take the primary roles of its keys.

use std::time::Duration;

use clap::Subcommand;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{
    GetLossesRequest, PromoteAfterLossRequest, PromoteAfterLossResponse, ReprieveKeyRequest,
};
use serde_json::{Value, json};

use super::drill::Drill;
use super::failback;
use super::failback::{Discard, GiveBack, Settle, Which};
use crate::commands::council::to_be_repeated;
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// The server waits for a minute at most until the keys have a primary again, and for votes before.
pub(crate) const PROMOTION_TIMEOUT: Duration = Duration::from_secs(90);

/// Commands after the loss of a region.
#[derive(Debug, Subcommand)]
pub(crate) enum DisasterCommand {
    /// Give the primary roles of lost regions to others, by a majority of the council
    #[command(visible_alias = "failover")]
    Promote(Promote),
    /// Take a region back that was restored from a backup, and tell it what it has missed. Pair it anew with every region before
    Readmit(Readmit),
    /// In a restored region, let the owner of a key cancel its deletion although another region says that it was destroyed after the backup
    Reprieve {
        /// Key ARN
        key: String,
        /// Why; put on record
        #[arg(long)]
        reason: String,
    },
    /// Show which regions were lost, whether they have returned, and how many keys wait for a primary
    Status,
    /// Give way to another region after one was named lost with --break-glass; run it in the region that gives way
    Settle(Settle),
    /// List what a loss or a restore of this region has undone, or may have
    Review(Page),
    /// Ask for undone changes again; the keys must have been given back
    Adopt(Which),
    /// Let undone changes go
    Discard(Discard),
    /// Move the primary roles back that came here when another region was lost
    #[command(visible_alias = "failback")]
    GiveBack(GiveBack),
    /// Try it while all is well: a real promotion, the return, and the keys given back; says how long each took
    Drill(Drill),
}

/// Which regions, and how.
#[derive(clap::Args, Debug)]
pub(crate) struct Promote {
    /// A region that is lost; repeat it for each one that is down
    #[arg(long, value_name = "REGION", required = true)]
    lost: Vec<String>,
    /// Why, at most 256 characters; it is kept for ever
    #[arg(long, default_value = "")]
    reason: String,
    /// Change nothing, and show who would take how many keys; fails where the real command would be refused
    #[arg(long)]
    dry_run: bool,
    /// Go on only if this is still the newest resolution, as a dry run has shown it
    #[arg(long, value_name = "RESOLUTION")]
    expect: Option<u64>,
    /// Go on although the region answers; its unfinished changes are lost
    #[arg(long)]
    although_it_answers: bool,
    /// The region that is asked first to take the keys; the others follow in order of name
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Go on alone where no majority is left, as with two regions. Without a value it gives an approval, with which another operator
    /// repeats the command within 15 minutes. All other regions are lost then, and do not believe it until `disaster settle`
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Show every key, at most 10,000
    #[arg(long)]
    keys: bool,
    /// Do not ask
    #[arg(long)]
    yes: bool,
    #[arg(skip)]
    readmits: bool,
}

/// Which region, and why.
#[derive(clap::Args, Debug)]
pub(crate) struct Readmit {
    /// The region that was restored
    region: String,
    /// Why, at most 256 characters; it is kept for ever
    #[arg(long, default_value = "")]
    reason: String,
    /// The region that is asked first to take what the restored one decided for
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// As with `disaster promote`: where no majority is left, as with two regions
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Although the council has it in this life already, as when it was formed after the region was restored
    #[arg(long)]
    again: bool,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

impl Readmit {
    /// It is named lost, whatever it was before, and its place is given to its new life.
    fn promote(&self) -> Promote {
        Promote {
            lost: vec![self.region.clone()],
            reason: self.reason.clone(),
            dry_run: false,
            expect: None,
            although_it_answers: self.again,
            to: self.to.clone(),
            break_glass: self.break_glass.clone(),
            keys: false,
            yes: self.yes,
            readmits: true,
        }
    }
}

const SUCCESSORS: &[Column] = &[("REGION", "/Region"), ("KEYS", "/Keys")];

const KEYS: &[Column] = &[("KEY", "/Key"), ("REGION", "/Region")];

const LOSS: &[Column] = &[
    ("resolution", "/Resolution"),
    ("decided at", "/Time"),
    ("asked for by", "/Operator"),
    ("reason", "/Reason"),
    ("keys without a primary", "/Waiting"),
    ("silent", "/Silent"),
    ("not settled with", "/Unsettled"),
];

const REGIONS: &[Column] = &[
    ("REGION", "/Region"),
    ("RESOLUTION", "/Resolution"),
    ("RETURNED", "/Returned"),
];

impl DisasterCommand {
    /// Runs the command.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Promote(promote) => promote.run(session).await,
            Self::Readmit(readmit) => readmit.promote().run(session).await,
            Self::Reprieve { key, reason } => reprieve(session, key, reason).await,
            Self::Drill(drill) => drill.run(session).await,
            Self::Status => status(session).await,
            Self::Settle(settle) => settle.run(session).await,
            Self::Review(page) => failback::review(session, page).await,
            Self::Adopt(which) => failback::settle(session, which, true).await,
            Self::Discard(discard) => discard.run(session).await,
            Self::GiveBack(give_back) => give_back.run(session).await,
        }
    }
}

async fn reprieve(session: &Session, key: &str, reason: &str) -> Result<(), Failure> {
    let request = ReprieveKeyRequest {
        key_arn: key.to_owned(),
        reason: reason.to_owned(),
    };
    let send = async |channel, request| AdminClient::new(channel).reprieve_key(request).await;
    session.admin(TIMEOUT)?.call(Repeat::Safe, request, send).await?;
    let told =
        format!("{key} is still pending deletion: its owner can cancel that now (`keys cancel-deletion`)");
    output::done(session.format(), &told)
}

impl Promote {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let asks_only = self.dry_run || self.break_glass.as_deref() == Some("");
        if !asks_only {
            let lost = self.lost.join(", ");
            let question = match self.break_glass {
                None if self.readmits => format!(
                    "{lost} gets its place back, and takes over what the others have decided since; its primary roles and accounts are theirs. No vote can be taken back."
                ),
                Some(_) => "ALL other regions are named lost. Those that live do not know it, and go on changing the same keys, until \
                            you run `disaster settle` in each."
                    .to_owned(),
                None => format!(
                    "{lost} will decide nothing for its keys any more, even if it lives; what it has changed and not told others \
                     may be undone. No vote can be taken back."
                ),
            };
            confirm(&question, self.yes)?;
        }
        let request = PromoteAfterLossRequest {
            lost: self.lost.clone(),
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            expected_resolution: self.expect,
            although_it_answers: self.although_it_answers,
            successor: self.to.clone(),
            list_keys: self.keys,
            break_glass: self.break_glass.clone(),
            readmits: self.readmits,
        };
        let connection = session.admin(PROMOTION_TIMEOUT)?;
        let send = async |channel, request| AdminClient::new(channel).promote_after_loss(request).await;
        let answer = connection.call(Repeat::Unsafe, request, send).await?;
        let value = message::of(&answer);
        output::print(session.format(), &value, || self.text(&answer, &value))
    }

    fn text(&self, answer: &PromoteAfterLossResponse, value: &Value) -> String {
        if let Some(approval) = &answer.approval {
            return format!(
                "No majority is left: this region will go on alone. Others that live go on as before, until they give way to it.\n{}",
                to_be_repeated(approval)
            );
        }
        let taken: u64 = answer.successors.iter().map(|successor| successor.keys).sum();
        let resolution = answer.resolution;
        if self.readmits {
            let region = self.lost.join(", ");
            return format!(
                "resolution {resolution}: {region} has its place again. It serves when it has heard what it missed: `kmsctl --context \
                 {region} region unfence --dry-run` shows what it waits for"
            );
        }
        let mut text = match self.dry_run {
            true => format!("{taken} keys would get another primary; newest resolution: {resolution}\n\n"),
            false => format!("resolution {resolution}: {taken} keys get another primary\n\n"),
        };
        text.push_str(&output::list(pages::rows(value, "Successors"), SUCCESSORS));
        if answer.waiting > 0 {
            let waiting = answer.waiting;
            text.push_str(&format!(
                "\n{waiting} keys wait: no copy elsewhere may be primary (creating, pending deletion or pending import)"
            ));
        }
        if self.keys {
            text.push_str("\n\n");
            text.push_str(&output::list(pages::rows(value, "Keys"), KEYS));
        }
        text
    }
}

async fn status(session: &Session) -> Result<(), Failure> {
    let connection = session.admin(Duration::from_secs(20))?;
    let send = async |channel, request| AdminClient::new(channel).get_losses(request).await;
    let answer = connection.call(Repeat::Reads, GetLossesRequest {}, send).await?;
    let value = message::of(&answer);
    output::print(session.format(), &json!({ "Losses": value }), || {
        if answer.resolution == 0 && answer.unsettled.is_empty() {
            return "no region was ever named lost".to_owned();
        }
        let regions = pages::rows(&value, "Regions");
        format!(
            "{}\n\n{}",
            output::record(&value, LOSS),
            output::list(regions, REGIONS)
        )
    })
}
