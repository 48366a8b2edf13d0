//! The data that a region signs when it reports its log position to a peer, for rollback detection.

use super::RegionIncarnation;
use crate::fields::Fields;

const LABEL: &str = "concord.kms/log-reach/v1";

/// Returns the fields of a statement that this incarnation's log reached `log_index` in `term`, whose first
/// entry is at `term_start_index`.
pub fn log_position_fields(
    cluster: &str,
    owner: &RegionIncarnation,
    log_index: u64,
    term: u64,
    term_start_index: u64,
) -> Fields {
    Fields::new(LABEL)
        .text(cluster)
        .region(&owner.region)
        .incarnation(&owner.incarnation)
        .number(log_index)
        .number(term)
        .number(term_start_index)
}
