//! Finds the rehearsals of a restore in the audit trails and their archives.

use kms_proto::REHEARSAL_EVENT;
use kms_proto::admin::v1::AuditFilter;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::merged::MergedSearch;
use super::target::{Scope, Target};
use crate::failure::Failure;
use crate::gap::Gap;
use crate::session::Session;
use crate::sites::peers::Sites;

/// The most rehearsals in a listing, which is in memory. Three regions take over three years to reach it.
pub(crate) const LIMIT_MAX: u32 = 100_000;

/// The newest rehearsals.
pub(crate) struct History {
    pub(crate) rows: Vec<Value>,
    pub(crate) gaps: Vec<Gap>,
    pub(crate) is_truncated: bool,
}

impl History {
    pub(crate) async fn find(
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
