//! `kmsctl backup rehearsals`: the evidence that backups restore, from the audit trails and their archives.

use clap::Args;
use prost_types::Timestamp;

use crate::actions::audit::rehearsals::{History, LIMIT_MAX};
use crate::failure::Failure;
use crate::output::Column;
use crate::output::report::{Report, ReportArgs};
use crate::parse;
use crate::session::Session;

const TABLE: &[Column] = &[
    ("TIME", "/Time"),
    ("REGION", "/Region"),
    ("OUTCOME", "/Outcome"),
    ("KEYS", "/Keys"),
    ("LOG INDEX", "/LogIndex"),
    ("BACKUP OF", "/BackupTime"),
    ("PROBLEM", "/Problem"),
];

/// The console's export has the same columns.
const CSV: &[Column] = &[
    ("Time", "/Time"),
    ("Region", "/Region"),
    ("Outcome", "/Outcome"),
    ("Keys", "/Keys"),
    ("Log index", "/LogIndex"),
    ("Backup", "/Backup"),
    ("Backup time", "/BackupTime"),
    ("Duration (ms)", "/DurationMs"),
    ("Problem", "/Problem"),
    ("Event ID", "/EventId"),
];

/// Arguments of `kmsctl backup rehearsals`.
#[derive(Args, Debug)]
#[command(after_help = "\
It needs the role auditor or operator, and lists every region unless you select a context. Each rehearsal is
a record in the region's audit trail, which `kmsctl audit verify` checks. Where the nodes lack records, as
after a restore, they read the audit archive, which can take long.

Example:
  kmsctl backup rehearsals --since 365d --limit 30000 --csv > rehearsals.csv")]
pub(crate) struct Rehearsals {
    /// Only rehearsals since this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    since: Option<Timestamp>,
    /// Maximum number of rehearsals to show
    #[arg(long, default_value_t = 100, value_name = "REHEARSALS")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(LIMIT_MAX)))]
    limit: u32,
    #[command(flatten)]
    report: ReportArgs,
}

impl Rehearsals {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let columns = if self.report.csv { CSV } else { TABLE };
        let mut report = Report::new(session.format(), self.report, "Rehearsals", columns)?;

        let all_regions = !session.selects_context_or_node();
        let history = History::find(session, all_regions, self.since, self.limit).await?;

        report.rows(&history.rows)?;
        let more = report.limit(
            history.is_truncated,
            "there may be older rehearsals: raise --limit to see them",
        );
        report.finish(&history.gaps, more)
    }
}
