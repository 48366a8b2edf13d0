//! Regions that are running out of identities. Deleted ones count too, because their rows prevent their return.

use crate::topology::Region;
use crate::{Problem, ProblemKind};
use kms_proto::admin::v1::IdentityRows;

const WARNING_PERCENT: u64 = 80;

pub(super) fn check(region: &Region<'_>) -> Option<Problem> {
    let percent = |used: &IdentityRows| used.rows.saturating_mul(100).checked_div(used.rows_max);
    let fullest = region
        .node_health()
        .flat_map(|(_, health)| &health.identity_rows)
        .max_by_key(|used| percent(used))
        .filter(|used| percent(used) >= Some(WARNING_PERCENT))?;
    let kind = fullest.kind.replace('_', " ");
    let summary = format!(
        "{} has used {} of the {} {kind} that it can ever have, including deleted ones.",
        region.name, fullest.rows, fullest.rows_max
    );
    let problem = Problem::warning(ProblemKind::IdentityLimitNear, region, summary)
        .failing_if(fullest.rows >= fullest.rows_max)
        .effect(format!("At the limit, it can neither create {kind} nor receive new ones from other regions."))
        .advice(
            "Search the audit trail for the program that keeps creating them. Let it assume a role instead, because \
             sessions do not count.",
        );
    Some(problem)
}
