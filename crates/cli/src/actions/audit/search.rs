//! Reads the records of a search up to a limit, and says what they omit.

use kms_proto::admin::v1::AuditFilter;

use super::merged::MergedSearch;
use super::record::Record;
use crate::failure::Failure;
use crate::gap::Gap;

/// The omissions from a search's results.
pub(crate) struct Ending {
    pub(crate) gaps: Vec<Gap>,
    pub(crate) is_truncated: bool,
}

/// Passes up to `limit` records to `on_record`.
pub(crate) async fn read(
    mut search: MergedSearch<'_>,
    filter: &AuditFilter,
    limit: usize,
    mut on_record: impl FnMut(Record) -> Result<(), Failure>,
) -> Result<Ending, Failure> {
    let mut has_untraced_sessions = false;
    for _ in 0..limit {
        let Some(record) = search.next().await? else { break };
        has_untraced_sessions |= record.starts_untraced_session();
        on_record(record)?;
    }

    let is_truncated = search.has_more();
    let mut gaps = Vec::from_iter(search.into_gaps());
    if let Some(id) = filter.access_key_id.as_ref().filter(|_| has_untraced_sessions) {
        gaps.push(Gap::new(format!(
            "the calls of sessions from before the upgrade to 0.7.0 may be missing: `kmsctl access-keys revoke {id} \
             --dry-run` follows those too"
        )));
    }
    Ok(Ending { gaps, is_truncated })
}
