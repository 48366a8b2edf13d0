//! What a region signs when it tells another one how far its log goes.

use super::RegionLife;
use crate::fields::Fields;

const LABEL: &str = "concord.kms/log-reach/v1";

/// The fields of a region's word that in this life its log had this entry, of a term that began at that one.
pub fn reach_fields(
    cluster: &str,
    life: &RegionLife,
    log_index: u64,
    term: u64,
    term_start_index: u64,
) -> Fields {
    Fields::new(LABEL)
        .text(cluster)
        .region(&life.region)
        .incarnation(&life.incarnation)
        .number(log_index)
        .number(term)
        .number(term_start_index)
}
