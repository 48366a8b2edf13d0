//! The console's search of the audit trails.

use kms_proto::admin::v1::AuditFilter;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::actions::audit::activity::Callers;
use crate::actions::audit::merged::MergedSearch;
use crate::actions::audit::record::Record;
use crate::actions::audit::search::read;
use crate::actions::audit::target::{Scope, Target};
use crate::failure::Failure;
use crate::parse;
use crate::session::Session;
use crate::sites::peers::Sites;

/// The most records that an audit search returns, and the most that it sums up.
const RECORDS_MAX: usize = 2_000;
const SUMMED_RECORDS_MAX: usize = 100_000;

/// The criteria of an audit search. Times are in RFC 3339.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Filter {
    account_id: Option<String>,
    user_name: Option<String>,
    access_key_id: Option<String>,
    resource: Option<String>,
    event_name: Option<String>,
    request_id: Option<String>,
    read_only: Option<bool>,
    failed: Option<bool>,
    error_code: Option<String>,
    from: Option<String>,
    to: Option<String>,
}

/// Returns up to `limit` records or, without a limit, their summary by caller.
pub(super) async fn search(
    session: &Session,
    filter: Filter,
    all_regions: bool,
    limit: Option<usize>,
) -> Result<Value, Failure> {
    let filter = AuditFilter {
        account_id: filter.account_id,
        user_name: filter.user_name,
        access_key_id: filter.access_key_id,
        resource: filter.resource,
        event_name: filter.event_name,
        request_id: filter.request_id,
        read_only: filter.read_only,
        failed: filter.failed,
        error_code: filter.error_code,
        from: time(filter.from)?,
        to: time(filter.to)?,
        ..AuditFilter::default()
    };
    let by_caller = limit.is_none();
    let limit = limit.map_or(SUMMED_RECORDS_MAX, |limit| limit.min(RECORDS_MAX));

    let scope = Scope {
        all_regions,
        with_archive: true,
    };
    let sites = Box::pin(Sites::find(session)).await?;
    let targets = Box::pin(Target::resolve(&sites, scope, &filter)).await?;

    let (mut records, mut callers) = (Vec::new(), Callers::default());
    let keep = |record: Record| {
        if by_caller {
            callers.add(&record);
        } else {
            records.push(record.text);
        }
        Ok(())
    };
    let search = MergedSearch::new(&sites, scope, &filter, &targets, limit);
    let ending = Box::pin(read(search, &filter, limit, keep)).await?;

    Ok(json!({
        "Records": records,
        "Callers": callers.into_rows(),
        "Gaps": ending.gaps,
        "Truncated": ending.is_truncated,
    }))
}

/// Parses a page's time, which is in RFC 3339.
pub(super) fn time(text: Option<String>) -> Result<Option<prost_types::Timestamp>, Failure> {
    text.as_deref()
        .map(parse::time)
        .transpose()
        .map_err(Failure::Usage)
}
