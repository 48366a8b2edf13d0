//! `kmsctl access-keys revoke`: stops a leaked access key everywhere, and offers to revoke what descends from it.

use clap::Args;
use prost_types::Timestamp;
use serde_json::Map;

use crate::actions::leak::{Descendant, Leak};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::report::{Report, ReportArgs};
use crate::output::{self, Column};
use crate::parse;
use crate::session::Session;

const COLUMNS: &[Column] = &[
    ("KIND", "/Kind"),
    ("ID", "/Id"),
    ("PRINCIPAL", "/Principal"),
    ("FROM", "/From"),
    ("CREATED", "/CreationDate"),
    ("STATUS", "/Status"),
    ("CALLS", "/Calls"),
    ("LAST CALL", "/LastCall"),
    ("SOURCES", "/Sources"),
    ("OPERATIONS", "/Operations"),
    ("RESOURCES", "/Resources"),
];

/// Arguments of `kmsctl access-keys revoke`.
#[derive(Args, Debug)]
#[command(after_help = "\
Blocks the access key in every region, which also ends its sessions, and disables it. Then lists the
sessions, access keys and grants that descend from it, what they did, and their other changes. If you
confirm, it blocks and disables those access keys too, and revokes the grants.

It is safe to repeat. It exits with status 5 if a descendant may still work.

Examples:
  kmsctl access-keys revoke AKIAIOSFODNN7EXAMPLE --reason INC-4211
  kmsctl access-keys revoke AKIAIOSFODNN7EXAMPLE --dry-run --since 30d --csv")]
pub(crate) struct Revoke {
    /// Access key ID, such as AKIAIOSFODNN7EXAMPLE
    access_key_id: String,
    /// Reason to write to the audit trail, such as an incident number
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Follow only what the key did since this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    since: Option<Timestamp>,
    /// Only list; auditors may do this
    #[arg(long)]
    dry_run: bool,
    /// Revoke the descendants without asking
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    report: ReportArgs,
}

impl Revoke {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut report = Report::new(session.format(), self.report, "Descendants", COLUMNS)?;
        let leak = Leak::new(&self.access_key_id, self.since)?;

        let trace = match self.reason.as_deref().filter(|_| !self.dry_run) {
            Some(reason) => {
                Box::pin(leak.revoke(session, reason, |descendants| self.ask(descendants))).await?
            }
            None => Box::pin(leak.trace(session)).await?,
        };
        report.rows(&trace.rows())?;
        let gaps = Vec::from_iter(trace.gaps.iter().cloned());
        if self.dry_run {
            return report.finish(&gaps, Map::new());
        }
        report.end(&gaps, Map::new())?;

        let id = &self.access_key_id;
        let working = trace
            .descendants()
            .filter(|each| each.id != *id && each.may_work());
        match working.count() {
            0 if trace.is_complete() => Ok(()),
            0 => Err(Failure::PartlyDone(format!(
                "{id} is blocked, but the result is incomplete. If a site is down, repeat the command when it responds"
            ))),
            working => Err(Failure::PartlyDone(format!(
                "{id} is blocked, but {working} of its descendants may still work. Repeat the command, and confirm or \
                 add --yes"
            ))),
        }
    }

    /// Returns whether to revoke these descendants. Without a terminal, the block must still be reported.
    fn ask(&self, descendants: &[&Descendant]) -> Result<bool, Failure> {
        let rows = Vec::from_iter(descendants.iter().map(|each| each.row()));
        let question = format!(
            "{} is blocked. These descend from it:\n{}\nBlock and disable these access keys, and permanently revoke \
             these grants? Applications that use them will be rejected.",
            self.access_key_id,
            output::list(&rows, COLUMNS)
        );
        match confirm(&question, self.yes) {
            Ok(()) => Ok(true),
            Err(Failure::NotConfirmed | Failure::Usage(_)) => Ok(false),
            Err(failure) => Err(failure),
        }
    }
}
