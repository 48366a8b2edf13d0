//! `kmsctl backup rehearsals`: the evidence that backups restore, from the audit trails and their archives.

use clap::Args;
use kms_proto::REHEARSAL_EVENT;
use kms_proto::admin::v1::AuditFilter;
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::commands::audit::merged::MergedSearch;
use crate::commands::audit::sites::Sites;
use crate::commands::audit::target::{Scope, Target};
use crate::failure::Failure;
use crate::gap::Gap;
use crate::output::Column;
use crate::output::report::{Report, ReportArgs};
use crate::parse;
use crate::session::Session;

/// The most rehearsals in a listing, which is in memory. Three regions take over three years to reach it.
const LIMIT_MAX: u32 = 100_000;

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

/// Returns the newest rehearsals of all regions, for the console.
pub(crate) async fn newest(session: &Session, limit: u32) -> Result<Value, Failure> {
    let history = History::find(session, true, None, limit.clamp(1, LIMIT_MAX)).await?;
    Ok(json!({ "Rehearsals": history.rows, "Gaps": history.gaps, "Truncated": history.is_truncated }))
}

/// The newest rehearsals.
struct History {
    rows: Vec<Value>,
    gaps: Vec<Gap>,
    is_truncated: bool,
}

impl History {
    async fn find(
        session: &Session,
        all_regions: bool,
        since: Option<Timestamp>,
        limit: u32,
    ) -> Result<Self, Failure> {
        let sites = Box::pin(Sites::find(session)).await?;
        let scope = Scope {
            all_regions,
            with_archive: true,
        };
        // No caller can cause a record with this source and name, because the admin API has no such call.
        let filter = AuditFilter {
            event_source: Some(kms_trail::ADMIN_SOURCE.to_owned()),
            event_name: Some(REHEARSAL_EVENT.to_owned()),
            from: since,
            ..AuditFilter::default()
        };
        let limit = limit as usize;
        let mut search = MergedSearch::new(&sites, scope, &filter, &[Target(None)], limit);

        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some(record) = Box::pin(search.next()).await?
        {
            rows.push(row(&record.text));
        }
        Ok(Self {
            rows,
            is_truncated: search.has_more(),
            gaps: search.into_gaps().into_iter().collect(),
        })
    }
}

fn row(record: &str) -> Value {
    let record: Value = serde_json::from_str(record).unwrap_or_default();
    let details = &record["serviceEventDetails"];

    // A record that cannot be read must not pass for a success.
    let has_restored = record["errorCode"].is_null() && details["logIndex"].is_u64();
    json!({
        "Time": record["eventTime"],
        "Region": record["awsRegion"],
        "Outcome": if has_restored { "restored" } else { "failed" },
        "Keys": details["keys"],
        "LogIndex": details["logIndex"],
        "Backup": details["backup"],
        "BackupTime": details["backupTime"],
        "DurationMs": details["durationMs"],
        "Problem": record["errorMessage"],
        "EventId": record["eventID"],
    })
}
